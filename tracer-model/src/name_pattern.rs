//! A pattern for DNS names, as in `--ignore-name` and `--expect`.

use std::str::FromStr;

/// A DNS name in which `*` stands for any text, dots included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePattern(String);

impl NamePattern {
    /// `name` is in lower case and has no final dot.
    pub fn matches(&self, name: &str) -> bool {
        matches(&self.0, name)
    }
}

impl From<NamePattern> for String {
    fn from(pattern: NamePattern) -> Self {
        pattern.0
    }
}

/// [`NamePattern::matches`] for the text of a pattern.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let rest = parts.next().and_then(|first| name.strip_prefix(first));
    let Some(last) = parts.next_back() else {
        return rest == Some("");
    };
    let rest = rest.and_then(|rest| rest.strip_suffix(last));
    rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

impl FromStr for NamePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let pattern = text.trim().trim_end_matches('.');
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "*.-_".contains(c);
        if !(1..=253).contains(&pattern.len()) || !pattern.chars().all(is_allowed) {
            return Err(
                "expected a DNS name in which * stands for any text, such as *.example.com".into(),
            );
        }
        Ok(Self(pattern.to_ascii_lowercase()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name, matches) in [
            ("Jaeger.", "jaeger", true),
            ("jaeger", "jaeger.tracing", false),
            ("*.example.com", "a.b.example.com", true),
            ("*.example.com", "example.com", false),
            ("db-*.*.local", "db-1.shop.local", true),
            ("ab*ba", "aba", false),
            ("*", "any", true),
        ] {
            let pattern: NamePattern = pattern.parse().unwrap();
            assert_eq!(pattern.matches(name), matches, "{pattern:?} {name}");
        }
        for bad in ["", ".", "a b", "^a.*$"] {
            assert!(bad.parse::<NamePattern>().is_err(), "{bad}");
        }
    }
}
