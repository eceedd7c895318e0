//! Reads the entries of `--expect` and of the annotation for expected failures.

use std::{
    net::{IpAddr, SocketAddr},
    num::NonZeroU16,
    str::FromStr,
};

use tracer_model::{facts::Expected, name_pattern::NamePattern, range::Range, text::printable};

/// Most bytes of an annotation.
const LONGEST: usize = 4096;
/// Most characters of a bad entry that an error quotes.
const QUOTED: usize = 80;
const FORMS: &str =
    "expected svc/[NS/]NAME[:PORT], IP[:PORT], CIDR, :PORT or a DNS name such as *.example.com";

/// A value of `--expect`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedPeer(pub Expected);

impl ExpectedPeer {
    /// Most entries of the setting, and of one annotation.
    pub const MOST: usize = 64;
}

impl FromStr for ExpectedPeer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        entry(text.trim(), None).map(Self).map_err(str::to_owned)
    }
}

/// The valid entries of an annotation in this namespace, and what is wrong with the others.
pub fn parse_annotation(text: &str, namespace: &str) -> (Vec<Expected>, Option<String>) {
    let is_separator = |c: char| c == ',' || c.is_whitespace();
    let (mut entries, mut errors, mut bytes) = (Vec::new(), Vec::new(), 0);
    let words = text.split(is_separator).filter(|word| !word.is_empty());
    for (place, word) in words.enumerate() {
        let quoted: String = printable(word).chars().take(QUOTED).collect();
        bytes += word.len();
        if place == ExpectedPeer::MOST || bytes > LONGEST {
            let most = ExpectedPeer::MOST;
            let limit = format!("the limit is {most} entries and {LONGEST} bytes");
            errors.insert(
                0,
                format!("\"{quoted}\" and all after it are ignored: {limit}"),
            );
            break;
        }
        match entry(word, Some(namespace)) {
            Ok(entry) => entries.push(entry),
            Err(why) => errors.push(format!("\"{quoted}\" is ignored: {why}")),
        }
    }
    let message = errors.first().map(|first| match errors.len() - 1 {
        0 => first.clone(),
        more => format!("{first} (and {more} more)"),
    });
    (entries, message)
}

/// `namespace` is that of a Service for which the entry names none.
fn entry(text: &str, namespace: Option<&str>) -> Result<Expected, &'static str> {
    let port = |text: &str| {
        let port = text.parse().map(NonZeroU16::get);
        port.map_err(|_| "expected a port from 1 to 65535")
    };
    let mut entry = Expected::default();
    if let Some(service) = text.strip_prefix("svc/") {
        let (service, number) = service
            .split_once(':')
            .map_or((service, None), |(name, number)| (name, Some(number)));
        let (namespace, name) = (service.split_once('/'))
            .or_else(|| Some((namespace?, service)))
            .ok_or("expected svc/NS/NAME, with the Service's namespace")?;
        if !is_label(namespace) || !is_label(name) {
            return Err("expected a Service's name, with only a-z, 0-9 and -");
        }
        entry.service = Some(format!("{namespace}/{name}"));
        entry.port = number.map(port).transpose()?;
    } else if let Ok(address) = text.parse::<IpAddr>() {
        entry.ranges.push(address.to_canonical().to_string());
    } else if let Ok(address) = text.parse::<SocketAddr>() {
        entry.ranges.push(address.ip().to_canonical().to_string());
        entry.port = Some(port(&address.port().to_string())?);
    } else if let Some(range) = Range::parse(text) {
        if range.bits > Range::from(range.first).bits {
            return Err("the prefix is longer than the address");
        }
        entry.ranges.push(range.to_string());
    } else if let Some(number) = text.strip_prefix(':') {
        entry.port = Some(port(number)?);
    } else {
        // Such as 8080 or 10.0.*, which no lookup would match.
        let is_numeric = text.contains(|c: char| c.is_ascii_digit())
            && text.chars().all(|c| c.is_ascii_digit() || ".*".contains(c));
        let pattern = text.parse::<NamePattern>().ok().filter(|_| !is_numeric);
        entry.patterns.push(pattern.ok_or(FORMS)?.into());
    }
    Ok(entry)
}

fn is_label(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=63).contains(&text.len()) && text.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use tracer_model::facts::Called;

    use super::*;

    #[test]
    fn an_entry_covers_only_the_calls_that_it_names() {
        let to = |address: &str, port, service| Called {
            address: address.parse().ok(),
            port: Some(port),
            service,
            name: None,
        };
        let lookup = |name| Called {
            name: Some(name),
            ..Called::default()
        };
        let (db, server_end) = (to("10.0.0.1", 5432, Some("shop/db")), to("", 5432, None));
        for (text, called, covers) in [
            ("svc/db", db, true),
            ("svc/shop/db:5432", db, true),
            ("svc/db:80", db, false),
            ("svc/bank/db", db, false),
            ("svc/db:5432", server_end, false),
            ("10.0.0.1", db, true),
            ("10.0.0.1:5432", db, true),
            ("10.0.0.1:5432", server_end, false),
            ("10.0.0.0/8", db, true),
            ("10.1.0.0/16", db, false),
            ("::1", to("::1", 1, None), true),
            ("[fd00::1]:80", to("fd00::1", 80, None), true),
            (":5432", server_end, true),
            (":80", db, false),
            ("*.Tracing", lookup("Jaeger.tracing."), true),
            ("*.tracing", lookup("db"), false),
            ("*", db, false),
        ] {
            let entry = entry(text, Some("shop")).unwrap();
            assert_eq!(entry.covers(called), covers, "{text} {called:?}");
        }
    }

    #[test]
    fn bad_values_are_errors() {
        let bad = "svc/db svc/ svc/a/b/c svc/a/B svc/a/b: :0 :65536 : 8080 10.0.* 10.0.0.300 \
                   10.0.0.1:0 10.0.0.0/33 db:5432 service/db";
        for text in bad.split(' ').chain([""]) {
            assert!(text.parse::<ExpectedPeer>().is_err(), "{text}");
        }
    }

    #[test]
    fn good_entries_apply_beside_bad_ones() {
        let (entries, message) = parse_annotation("svc/db,\n :x\u{1b}  :80, 80", "shop");
        let message = message.unwrap();
        assert_eq!(entries.len(), 2);
        assert!(message.starts_with("\":x") && !message.contains('\u{1b}'));
        assert!(message.ends_with("65535 (and 1 more)"), "{message}");
        assert_eq!(parse_annotation(" ", "shop"), (Vec::new(), None));
    }

    #[test]
    fn entries_and_length_are_limited() {
        let long = format!("{} ", "a".repeat(250));
        for (text, kept) in [(":80 ".repeat(65), 64), (long.repeat(20), 16)] {
            let (entries, message) = parse_annotation(&text, "shop");
            assert_eq!(entries.len(), kept);
            assert!(message.unwrap().contains("the limit is"));
        }
    }
}
