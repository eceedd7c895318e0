//! The file of `--config`: one flat table with a key for each flag, spelled like the flag. All commands share the file,
//! so each command ignores the keys of the others. A key that no command knows is an error.

use std::fmt;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde::de::{SeqAccess, Visitor, value::StrDeserializer};
use serde::{Deserialize, Deserializer};
use tracer_model::{
    event::Kind,
    question::{PodName, Span, TraceTime},
    text::printable,
    typo,
};

use super::{
    AgentAddr, Api, At, Collect, Color, CriEndpoint, DaemonSetName, DnsTimeout, DropReasons,
    Interval, LogFormat, LogLevel, NodeName, OutputFormat, PodSeries, Pods, ProtocolHeaders, Range,
    Secret, SharedKernel, SilentAfter, Sort, StateDir, Timeout, UsageError, Window,
};

/// The expected value of a port setting, for error messages.
const PORTS: &str = "a port or a list of ports";

/// The values of the file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
#[expect(clippy::struct_field_names, reason = "keys are spelt as the flags")]
pub struct File {
    /// The keys and values as they were written.
    #[serde(skip)]
    pub(super) given: Given,
    pub(super) print_config: Option<bool>,
    pub(super) log_format: Option<LogFormat>,
    pub(super) log_level: Option<LogLevel>,
    pub(super) listen: Option<SocketAddr>,
    pub(super) metrics_token_file: Option<PathBuf>,
    #[serde(deserialize_with = "text")]
    pub(super) daemonset: Option<DaemonSetName>,
    #[serde(deserialize_with = "text")]
    pub(super) api: Option<Api>,
    #[serde(deserialize_with = "text")]
    pub(super) node: Option<NodeName>,
    #[serde(deserialize_with = "text")]
    pub(super) pods: Option<Pods>,
    #[serde(deserialize_with = "text")]
    pub(super) cri_endpoint: Option<CriEndpoint>,
    #[serde(deserialize_with = "on_or_off")]
    pub(super) shared_kernel: Option<SharedKernel>,
    #[serde(deserialize_with = "one_or_more")]
    pub(super) dns_port: Vec<u16>,
    #[serde(deserialize_with = "text")]
    pub(super) dns_timeout: Option<DnsTimeout>,
    #[serde(deserialize_with = "text")]
    pub(super) dns_slow: Option<DnsTimeout>,
    #[serde(deserialize_with = "one_or_more")]
    pub(super) silent_port: Vec<u16>,
    #[serde(deserialize_with = "text")]
    pub(super) silent_after: Option<SilentAfter>,
    #[serde(deserialize_with = "on_or_off")]
    pub(super) protocol_headers: Option<ProtocolHeaders>,
    #[serde(deserialize_with = "text")]
    pub(super) drop_reasons: Option<DropReasons>,
    #[serde(deserialize_with = "texts")]
    pub(super) ignore_name: Vec<super::NamePattern>,
    #[serde(deserialize_with = "texts")]
    pub(super) expect: Vec<super::ExpectedPeer>,
    pub(super) redact: Option<bool>,
    pub(super) redact_names: Option<bool>,
    #[serde(deserialize_with = "text")]
    pub(super) window: Option<Window>,
    #[serde(deserialize_with = "text")]
    pub(super) state_dir: Option<StateDir>,
    #[serde(default)]
    pub(super) detach_all: Option<bool>,
    pub(super) kubernetes_events: Option<bool>,
    pub(super) collect: Option<Collect>,
    pub(super) pod_series: Option<PodSeries>,
    pub(super) history_dir: Option<PathBuf>,
    pub(super) history_file: Option<PathBuf>,
    pub(super) log_events: Option<bool>,
    pub(super) tracing: Option<bool>,
    #[serde(deserialize_with = "text")]
    pub(super) trace: Option<TraceTime>,
    pub(super) event_rate: Option<u64>,
    pub(super) max_pods: Option<usize>,
    pub(super) limit: Option<usize>,
    pub(super) observations: Option<usize>,
    #[serde(deserialize_with = "text")]
    pub(super) agent: Option<AgentAddr>,
    pub(super) once: Option<bool>,
    pub(super) each: Option<bool>,
    pub(super) end_with_stdin: Option<bool>,
    pub(super) color: Option<Color>,
    #[serde(deserialize_with = "text")]
    pub(super) interval: Option<Interval>,
    #[serde(deserialize_with = "text")]
    pub(super) sort: Option<Sort>,
    pub(super) prometheus: Option<String>,
    #[serde(deserialize_with = "one_or_more_texts")]
    pub(super) header: Vec<Secret>,
    #[serde(deserialize_with = "secret")]
    pub(super) bearer_token: Option<Secret>,
    pub(super) bearer_token_file: Option<PathBuf>,
    pub(super) ca_file: Option<PathBuf>,
    #[serde(deserialize_with = "text")]
    pub(super) range: Option<Range>,
    pub(super) r#match: Option<String>,
    #[serde(deserialize_with = "text")]
    pub(super) timeout: Option<Timeout>,
    #[serde(deserialize_with = "text")]
    pub(super) since: Option<Span>,
    #[serde(deserialize_with = "text")]
    pub(super) at: Option<At>,
    #[serde(deserialize_with = "text")]
    pub(super) fail_on: Option<tracer_diagnosis::calls::gate::Gate>,
    pub(super) from: Option<PathBuf>,
    #[serde(deserialize_with = "text")]
    pub(super) to: Option<tracer_diagnosis::calls::to::To>,
    pub(super) error: Option<String>,
    pub(super) output: Option<OutputFormat>,
    #[serde(deserialize_with = "text")]
    pub(super) pod: Option<PodName>,
    #[serde(deserialize_with = "text")]
    pub(super) kind: Option<Kind>,
    #[serde(deserialize_with = "text")]
    pub(super) r#for: Option<Span>,
}

/// Some values are secret, so they are not in debug output.
#[derive(Clone, Default)]
pub(super) struct Given(toml::Table);

impl Given {
    pub(super) fn get(&self, key: &str) -> Option<&toml::Value> {
        self.0.get(key)
    }
}

impl fmt::Debug for Given {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

impl File {
    /// Reads the file. Without a path, returns an empty configuration.
    pub fn load(path: Option<&PathBuf>) -> Result<Self, UsageError> {
        let Some(path) = path else {
            return Ok(Self::default());
        };
        let text = read_text(path).map_err(|e| {
            UsageError(format!(
                "cannot read {}, the file of --config: {e}",
                path.display()
            ))
        })?;
        Self::parse(&text, path)
    }

    pub(crate) fn parse(text: &str, path: &Path) -> Result<Self, UsageError> {
        let file = toml::from_str(text).and_then(|file| {
            let given = Given(toml::from_str(text)?);
            Ok(Self { given, ..file })
        });
        file.map_err(|e| {
            let place = e.span().map(|span| place(text, span.start));
            let message = e
                .span()
                .and_then(|span| explain_space(line_at(text, span.start)))
                .or_else(|| explain_key(e.message()))
                .or_else(|| explain_string(e.message()))
                .unwrap_or_else(|| printable(e.message()).into_owned());
            UsageError(format!(
                "{}{}: {message}",
                path.display(),
                place.unwrap_or_default()
            ))
        })
    }
}

/// Reads a file of settings or a token, of at most 1 MiB.
pub(super) fn read_text(path: &Path) -> io::Result<String> {
    const LIMIT: u64 = 1 << 20;
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path)?;
    if file.take(LIMIT + 1).read_to_end(&mut bytes)? as u64 > LIMIT {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    io::read_to_string(&*bytes)
}

/// The line that contains this byte.
fn line_at(text: &str, at: usize) -> &str {
    let before = &text[..text.floor_char_boundary(at)];
    let start = before.rfind('\n').map_or(0, |i| i + 1);
    text[start..].lines().next().unwrap_or_default()
}

/// The message for a non-ASCII space outside strings and comments. Text copied from a web page often has one.
fn explain_space(line: &str) -> Option<String> {
    let mut quote: Option<char> = None;
    let mut chars = line.chars().zip(1_usize..);
    while let Some((c, column)) = chars.next() {
        match (quote, c) {
            (None, '#') => break,
            (None, '"' | '\'') => quote = Some(c),
            (None, _) if c.is_whitespace() && !c.is_ascii() => {
                let kind = if c == '\u{a0}' {
                    "no-break"
                } else {
                    "non-ASCII"
                };
                return Some(format!(
                    "column {column} has a {kind} space (U+{:04X}): replace it with a normal space",
                    u32::from(c)
                ));
            }
            (Some('"'), '\\') => {
                chars.next();
            }
            (Some(open), _) if open == c => quote = None,
            _ => {}
        }
    }
    None
}

/// Rewrites serde's message for an unknown key, which lists all keys.
fn explain_key(message: &str) -> Option<String> {
    let rest = message.strip_prefix("unknown field `")?;
    let (key, known) = rest.rsplit_once("`, expected one of ")?;
    let known = || known.split(", ").map(|name| name.trim_matches('`'));
    let plain = key.trim_start_matches('-').to_lowercase().replace('_', "-");
    let meant = known()
        .find(|name| *name == plain)
        .or_else(|| typo::closest(&plain, known()));
    Some(format!(
        "unknown key `{}`{}; keys are spelled like the flags in --help",
        printable(key),
        typo::hint(meant)
    ))
}

/// Rewrites the messages for missing and for needless quotes, which name the parser's types.
fn explain_string(message: &str) -> Option<String> {
    if message == "wanted string or table" {
        return Some("expected a word in quotes; --help lists the values".into());
    }
    let rest = message.strip_prefix("invalid type: string ")?;
    let expected = match rest.rsplit_once(", expected ")?.1 {
        "u16" | "u64" | "usize" => "a whole number",
        "a boolean" => "true or false",
        PORTS => PORTS,
        _ => return None,
    };
    Some(format!("expected {expected}, without quotes"))
}

/// Describes the line at this byte: its number and its text, because toml's message does not name the key.
fn place(text: &str, at: usize) -> String {
    let at = text.floor_char_boundary(at);
    let before = &text[..at];
    let number = before.matches('\n').count() + 1;
    let line = line_at(text, at).trim_ascii();
    // Parts of keys, because a key may be misspelled.
    let secret = ["bearer", "token", "header", "prometheus"];
    if secret.iter().any(|key| line.to_lowercase().contains(key)) || is_in_list_of_headers(before) {
        return format!(" line {number} (not shown, because it may hold a secret)");
    }
    let cut: String = line.chars().take(60).collect();
    format!(" line {number} (`{}`)", printable(&cut))
}

/// True if the text ends inside a list of headers that started on an earlier line.
fn is_in_list_of_headers(before: &str) -> bool {
    before
        .rfind("header")
        .is_some_and(|at| before[at..].contains('[') && !before[at..].contains(']'))
}

/// Reads a value from a string and checks it.
fn text<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err = String>,
{
    let text = String::deserialize(deserializer)?;
    text.parse().map(Some).map_err(serde::de::Error::custom)
}

/// As with the flags, `true` and `false` stand for `"on"` and `"off"`.
fn on_or_off<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    let value = toml::Value::deserialize(deserializer)?;
    let word = match &value {
        toml::Value::Boolean(true) => "on",
        toml::Value::Boolean(false) => "off",
        toml::Value::String(word) => word.as_str(),
        _ => return Err(serde::de::Error::custom(r#"expected "on" or "off""#)),
    };
    T::deserialize(StrDeserializer::<D::Error>::new(word)).map(Some)
}

fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Secret>, D::Error> {
    String::deserialize(deserializer).map(|text| Some(Secret(text)))
}

/// `"a:b"` or `["a:b", "c:d"]`.
fn one_or_more_texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Secret>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a text or a list of texts")]
    enum Texts {
        One(String),
        More(Vec<String>),
    }

    Ok(match Texts::deserialize(deserializer)? {
        Texts::One(text) => vec![Secret(text)],
        Texts::More(texts) => texts.into_iter().map(Secret).collect(),
    })
}

fn texts<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err = String>,
{
    let texts = one_or_more_texts(deserializer)?;
    let parse = |text: &Secret| text.0.parse::<T>().map_err(serde::de::Error::custom);
    texts.iter().map(parse).collect()
}

/// `53` or `[53, 5353]`.
fn one_or_more<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u16>, D::Error> {
    struct Ports;

    impl<'de> Visitor<'de> for Ports {
        type Value = Vec<u16>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(PORTS)
        }

        fn visit_i64<E: serde::de::Error>(self, port: i64) -> Result<Vec<u16>, E> {
            let port = u16::try_from(port).map_err(|_| E::custom("expected a port, 1 to 65535"))?;
            Ok(vec![port])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut ports: A) -> Result<Vec<u16>, A::Error> {
            let mut all = Vec::new();
            while let Some(port) = ports.next_element()? {
                all.push(port);
            }
            Ok(all)
        }
    }

    deserializer.deserialize_any(Ports)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn parse(text: &str) -> Result<File, String> {
        File::parse(text, Path::new("/etc/tracer.toml")).map_err(|e| e.to_string())
    }

    #[test]
    fn keys_are_spelt_as_the_flags() {
        let file = parse(
            "listen = \"0.0.0.0:9773\"\napi = \"none\"\nnode = \"n1\"\npods = \"file:/p\"\n\
             cri-endpoint = \"unix:///run/x\"\ndns-port = [53, 5353]\ndns-timeout = \"2s\"\n\
             window = \"30s\"\nstate-dir = \"none\"\nhistory-file = \"/h\"\nlog-events = true\ntracing = false\ntrace = \"0\"\nevent-rate = 5\nmax-pods = 7\npod-series = \"failing\"\n\
             log-format = \"json\"\nlog-level = \"debug\"\nagent = \"http://a:1\"\nonce = true\n\
             interval = \"2s\"\nsort = \"p99\"\ncolor = \"never\"\nsince = \"30m\"\nat = \"13:35\"\noutput = \"json\"\n\
             pod = \"a/b\"\nkind = \"drop\"\nfor = \"1m\"\nprometheus = \"http://p:9090\"\n\
             header = [\"a:b\", \"c:d\"]\nbearer-token = \"t\"\nbearer-token-file = \"/t\"\n\
             ca-file = \"/c\"\nrange = \"1m\"\nmatch = 'a=\"b\"'\ntimeout = \"5s\"\n",
        )
        .unwrap();
        assert_eq!(file.header.len(), 2);
        assert_eq!(parse("header = \"a:b\"").unwrap().header.len(), 1);
        assert!(!format!("{file:?}").contains("\"t\""));
        assert_eq!(file.dns_port, [53, 5353]);
        assert_eq!(file.dns_timeout, Some(Span(Duration::from_secs(2))));
        assert_eq!(file.r#for, Some(Span(Duration::from_mins(1))));
        assert_eq!(parse("dns-port = 5353").unwrap().dns_port, [5353]);
        assert_eq!(parse("").unwrap().listen, None);
    }

    #[test]
    fn quoted_number_or_boolean_is_explained() {
        for (bad, expected) in [
            ("max-pods = \"300\"", "a whole number"),
            ("event-rate = '5'", "a whole number"),
            ("dns-port = [\"53\"]", "a whole number"),
            ("dns-port = \"53\"", "a port or a list of ports"),
            ("redact = \"true\"", "true or false"),
        ] {
            assert_eq!(
                parse(bad).unwrap_err(),
                format!("/etc/tracer.toml line 1 (`{bad}`): expected {expected}, without quotes")
            );
        }
    }

    #[test]
    fn no_break_space_is_reported_with_its_column() {
        for (bad, column) in [
            ("\u{a0}max-pods = 300", 1),
            ("max-pods\u{a0}= 300", 9),
            ("max-pods =\u{a0}300", 11),
            ("once = true\nmax-pods = 300\u{a0}", 15),
            ("node = \"a\"\u{a0}", 11),
        ] {
            let error = parse(bad).unwrap_err();
            let expected = format!("column {column} has a no-break space (U+00A0)");
            assert!(error.contains(&expected), "{error}");
        }
    }

    #[test]
    fn no_break_space_in_a_string_or_comment_is_not_reported() {
        for bad in ["max-pods = -1 #\u{a0}", "unknown = \"\\\"\u{a0}\""] {
            let error = parse(bad).unwrap_err();
            assert!(!error.contains("no-break"), "{error}");
        }
    }

    #[test]
    fn errors_show_no_secret() {
        for bad in [
            "bearer-token = \"s3cret",
            "bearer_token = \"s3cret\"",
            "bearer-token = [\"s3cret\"]",
            "header = [\n  \"X-Key: s3cret\",\n  \"X-Other: s3cret\n]",
            "prometheus = \"http://me:s3cret@host",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(!error.contains("s3cret"), "{error}");
            assert!(error.starts_with("/etc/tracer.toml line "), "{error}");
        }
    }

    #[test]
    fn errors_are_one_line_with_file_and_place() {
        let unknown =
            parse("# head\nlisten = \"127.0.0.1:1\"\ndns_timeout = \"5s\"\n").unwrap_err();
        assert!(
            unknown.starts_with(
                "/etc/tracer.toml line 3 (`dns_timeout = \"5s\"`): unknown key `dns_timeout`"
            ),
            "{unknown}"
        );
        assert!(unknown.contains("did you mean dns-timeout?"), "{unknown}");
        for bad in [
            "dns-timeout = \"5\"",
            "dns-timeout = 5",
            "dns-timeout = \"2h\"",
            "dns-port = 70000",
            "dns-port = [-1]",
            "dns-port = \"53\"",
            "event-rate = -1",
            "listen = \"here\"",
            "log-level = \"loud\"",
            "a = \"\u{1b}[31m\"",
            "listen",
            "[agent]\nlisten = \"127.0.0.1:1\"",
            "window = \"1s\"\nwindow = \"2s\"",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(error.starts_with("/etc/tracer.toml line "), "{error}");
            assert!(!error.contains(['\n', '\u{1b}']), "{error}");
        }
    }
}
