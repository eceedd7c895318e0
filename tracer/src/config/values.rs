//! Types of the values of flags, environment variables and keys. Each is checked while it is parsed, so that the error
//! can name the flag or the line of the file.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::ValueEnum;
use serde::Deserialize;
use tracer_model::question::Span;
use tracing::level_filters::LevelFilter;

/// The agent's default API socket.
pub const DEFAULT_SOCKET: &str = "/run/tracer.sock";

/// `sun_path` of `struct sockaddr_un` holds 108 bytes, one of them NUL.
const MAX_SOCKET_PATH: usize = 107;

/// Parses the path after `unix:`.
pub(crate) fn socket_path(path: &str) -> Result<PathBuf, String> {
    if !path.starts_with('/') {
        return Err("the path of a socket must begin with /, as in unix:/run/tracer.sock".into());
    }
    if path.len() > MAX_SOCKET_PATH {
        let len = path.len();
        return Err(format!(
            "the path of a socket may have {MAX_SOCKET_PATH} bytes, this one has {len}"
        ));
    }
    Ok(path.into())
}

/// Address at which the agent serves its API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Api {
    /// A socket in the file system, mode 0600.
    Unix(PathBuf),
    /// TCP, only if the user asks for it.
    Tcp(SocketAddr),
    /// The API is off.
    None,
}

impl Default for Api {
    fn default() -> Self {
        Self::Unix(DEFAULT_SOCKET.into())
    }
}

impl FromStr for Api {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        if s == "none" {
            return Ok(Self::None);
        }
        if let Some(path) = s.strip_prefix("unix:") {
            return socket_path(path).map(Self::Unix);
        }
        s.parse()
            .map(Self::Tcp)
            .map_err(|_| "expected unix:PATH, ADDR:PORT or none".into())
    }
}

/// Changes to the drop reasons that count as failures: names as in the metrics, with true for reasons that count and
/// false for those that do not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DropReasons(pub Vec<(String, bool)>);

impl FromStr for DropReasons {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        let change = |name: &str| {
            let (name, is_failure) = match name.strip_prefix('-') {
                Some(name) => (name, false),
                None => (name, true),
            };
            let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
            if name.is_empty() || !name.chars().all(plain) {
                return Err(format!(
                    "expected names such as tcp_close or -no_socket, with commas between, not \
                     {name:?}"
                ));
            }
            Ok((name.to_owned(), is_failure))
        };
        s.split(',').map(change).collect::<Result<_, _>>().map(Self)
    }
}

/// Source of pod names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Pods {
    /// The best available source.
    #[default]
    Auto,
    /// The Kubernetes API server.
    Kubernetes,
    /// The container runtime.
    Cri,
    /// Named network namespaces and systemd units.
    Local,
    /// A TOML file.
    File(PathBuf),
    /// No source: pods have no names.
    None,
}

impl FromStr for Pods {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        match s {
            "auto" => Ok(Self::Auto),
            "kubernetes" => Ok(Self::Kubernetes),
            "cri" => Ok(Self::Cri),
            "local" => Ok(Self::Local),
            "none" => Ok(Self::None),
            _ => match s.strip_prefix("file:") {
                Some("") => Err("file: needs a path, as in file:/etc/tracer/pods.toml".into()),
                Some(path) => Ok(Self::File(path.into())),
                None => Err("expected auto, kubernetes, cri, local, file:PATH or none".into()),
            },
        }
    }
}

/// Whether other nodes share this node's kernel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SharedKernel {
    /// On if the node is a container and the pod source is kubernetes or cri
    #[default]
    Auto,
    /// Count only this node's network namespace and its pods
    // YAML reads `on` and `off` as booleans.
    #[value(alias = "true")]
    On,
    /// Count everything in this kernel
    #[value(alias = "false")]
    Off,
}

/// Whether the programs read the headers of protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProtocolHeaders {
    /// Read headers in the kernel; only numbers leave it
    // YAML reads `on` and `off` as booleans.
    #[value(alias = "true")]
    On,
    /// Read no TCP payload other than DNS
    #[value(alias = "false")]
    Off,
}

/// Which pods have Prometheus series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PodSeries {
    /// Every pod with traffic
    #[default]
    All,
    /// A pod from its first failure until 10 minutes after its last
    Failing,
}

/// The container runtime's socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CriEndpoint(pub PathBuf);

impl FromStr for CriEndpoint {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        // The kubelet and crictl also accept the path with or without the scheme.
        let path = s.strip_prefix("unix:").unwrap_or(s);
        let path = path.strip_prefix("//").unwrap_or(path);
        if s.contains("://") && !s.starts_with("unix:") || !path.starts_with('/') {
            return Err(
                "expected unix:///PATH, such as unix:///run/containerd/containerd.sock".into(),
            );
        }
        socket_path(path).map(Self)
    }
}

/// Directory for what survives a restart; `None` turns this off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateDir(pub Option<PathBuf>);

impl Default for StateDir {
    fn default() -> Self {
        Self(Some("/sys/fs/bpf/tracer".into()))
    }
}

impl FromStr for StateDir {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        match s {
            "none" => Ok(Self(None)),
            _ if s.starts_with('/') => Ok(Self(Some(s.into()))),
            _ => Err("expected an absolute path or none".into()),
        }
    }
}

/// Name of a node. It is used as a label value and in headings, so it must be printable and short.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeName(pub String);

impl FromStr for NodeName {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        // Kubernetes allows up to 253 characters.
        if s.is_empty() || s.len() > 253 || !s.chars().all(|c| c.is_ascii_graphic()) {
            return Err("expected 1 to 253 printable characters without spaces".into());
        }
        Ok(Self(s.into()))
    }
}

/// `--dns-timeout` and `--dns-slow`: at most 60 s, because every waiting lookup takes space in a BPF map.
pub type DnsTimeout = Span<1, 60_000>;
/// `--silent-after`.
pub type SilentAfter = Span<1_000, 3_600_000>;
/// `--window`: whole seconds, because failures are counted per second.
pub type Window = Span<1_000, 3_600_000, 1_000>;
/// `--interval`.
pub type Interval = Span<100, 3_600_000>;

/// Colours of the live view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Color {
    /// Colours unless `NO_COLOR` is set.
    #[default]
    Auto,
    /// Always colours.
    Always,
    /// No colours: only bold, reversed and dim text.
    Never,
}

impl Color {
    /// Returns true if there should be colours. `no_color` is the value of the variable `NO_COLOR`: any value that is
    /// not empty turns colours off.
    pub fn wanted(self, no_color: Option<&std::ffi::OsStr>) -> bool {
        match self {
            Self::Auto => no_color.is_none_or(std::ffi::OsStr::is_empty),
            Self::Always => true,
            Self::Never => false,
        }
    }
}

/// Output format of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OutputFormat {
    /// Readable text.
    #[default]
    Text,
    /// JSON, for programs.
    Json,
}

/// Format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Minimum severity of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// No log lines.
    Off,
    /// Errors that end tracer or a part of it.
    Error,
    /// Problems that the user should look at.
    Warn,
    /// Rare and important events.
    #[default]
    Info,
    /// Details that help to find a bug.
    Debug,
    /// Everything.
    Trace,
}

impl From<LogLevel> for LevelFilter {
    fn from(level: LogLevel) -> Self {
        match level {
            LogLevel::Off => Self::OFF,
            LogLevel::Error => Self::ERROR,
            LogLevel::Warn => Self::WARN,
            LogLevel::Info => Self::INFO,
            LogLevel::Debug => Self::DEBUG,
            LogLevel::Trace => Self::TRACE,
        }
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        LevelFilter::from(*self).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tracer_model::{event::Kind, question::PodName};

    use super::*;

    fn error<T: FromStr<Err = String> + fmt::Debug>(s: &str) -> String {
        s.parse::<T>().unwrap_err()
    }

    #[test]
    fn api_takes_three_forms() {
        assert_eq!(
            "unix:/run/a.sock".parse(),
            Ok(Api::Unix("/run/a.sock".into()))
        );
        assert_eq!("none".parse(), Ok(Api::None));
        let tcp: Api = "[::1]:9774".parse().unwrap();
        assert_eq!(tcp, Api::Tcp("[::1]:9774".parse().unwrap()));
        for bad in ["", "unix", "localhost", "127.0.0.1", "127.0.0.1:70000"] {
            assert_eq!(error::<Api>(bad), "expected unix:PATH, ADDR:PORT or none");
        }
        assert!(error::<Api>("unix:").contains("must begin with /"));
        assert!(error::<Api>("unix:run/a").contains("must begin with /"));
        let long = format!("unix:/{}", "a".repeat(107));
        assert!(error::<Api>(&long).ends_with("this one has 108"));
    }

    #[test]
    fn pod_source_values_are_parsed() {
        assert_eq!("file:/a b".parse(), Ok(Pods::File("/a b".into())));
        assert_eq!("auto".parse(), Ok(Pods::Auto));
        assert!(error::<Pods>("file:").contains("needs a path"));
        assert!(error::<Pods>("k8s").starts_with("expected auto"));
    }

    #[test]
    fn runtimes_are_reached_by_a_socket() {
        let expected = CriEndpoint("/run/crio/crio.sock".into());
        for good in [
            "unix:///run/crio/crio.sock",
            "unix:/run/crio/crio.sock",
            "/run/crio/crio.sock",
        ] {
            assert_eq!(good.parse(), Ok(expected.clone()));
        }
        for bad in [
            "",
            "unix:",
            "run/crio.sock",
            "tcp://127.0.0.1:1",
            "npipe:////./pipe/x",
        ] {
            assert!(
                error::<CriEndpoint>(bad).starts_with("expected unix:///PATH"),
                "{bad}"
            );
        }
        let long = format!("unix:///{}", "a".repeat(107));
        assert!(error::<CriEndpoint>(&long).ends_with("this one has 108"));
    }

    #[test]
    fn spans_have_bounds_and_steps() {
        assert_eq!("5s".parse(), Ok(Span::<1>(Duration::from_secs(5))));
        assert!(error::<DnsTimeout>("5").contains("unit"));
        assert_eq!(error::<DnsTimeout>("0s"), "expected 1ms to 1m");
        assert_eq!(error::<DnsTimeout>("61s"), "expected 1ms to 1m");
        assert_eq!(error::<Window>("1500ms"), "expected a multiple of 1s");
        assert_eq!(error::<Window>("999ms"), "expected 1s to 1h");
        assert!("1h".parse::<Window>().is_ok());
        assert!(error::<Span>("99999999999999999999y").contains("large"));
    }

    #[test]
    fn drop_reasons_are_names() {
        let DropReasons(changes) = "tcp_close,-no_socket".parse().unwrap();
        let expected = [("tcp_close", true), ("no_socket", false)];
        assert!(
            changes
                .iter()
                .map(|(name, on)| (name.as_str(), *on))
                .eq(expected)
        );
        for bad in ["", ",", "a,", "A", "a b", "--a", "-"] {
            assert!(error::<DropReasons>(bad).contains("-no_socket"), "{bad}");
        }
    }

    #[test]
    fn names_are_checked() {
        assert!("worker-1".parse::<NodeName>().is_ok());
        for bad in ["", "a b", "a\nb", "\u{1b}[31m"] {
            assert!(bad.parse::<NodeName>().is_err());
        }
        let pod: PodName = "(netns)/a/b".parse().unwrap();
        assert_eq!(
            (pod.namespace.as_str(), pod.name.as_str()),
            ("(netns)", "a/b")
        );
        for bad in ["", "a", "/a", "a/"] {
            assert!(bad.parse::<PodName>().is_err());
        }
        assert!(error::<Kind>("dns").contains("dns_failure"));
        assert_eq!("none".parse(), Ok(StateDir(None)));
        assert!(error::<StateDir>("bpf").contains("absolute"));
    }
}
