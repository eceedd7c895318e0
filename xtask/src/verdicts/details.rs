//! Compares whole answers: JSON by its paths, and text by its lines.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use clap::ValueEnum;
use serde_json::Value;

/// Most characters of a value or a line that are shown.
const WIDTH: usize = 110;
/// So many characters are shown before the first that differs.
const CONTEXT: usize = 25;
/// Most paths in the totals.
const MOST_PATHS: usize = 15;

/// What can be compared besides the causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Part {
    /// All of `--output json`
    Json,
    /// The text of `--output wide`
    Wide,
    /// Each node's findings for alerts, Kubernetes Events and the history
    Alerts,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// One changed value or line.
#[derive(Debug)]
pub struct Difference {
    /// The names of the fields that lead to it, joined by dots. Empty for a line.
    fields: String,
    pub text: String,
}

/// `ignored`: names of fields, such as `next`, or the ends of their paths, such as `findings.next`.
pub fn between(base: &Value, new: &Value, ignored: &[String]) -> Vec<Difference> {
    if let (Value::String(base), Value::String(new)) = (base, new) {
        return lines(base, new);
    }
    let [base, new] = [base, new].map(|value| without(value, "", ignored));
    let mut all = Vec::new();
    values(("", ""), [Some(&base), Some(&new)], &mut all);
    all
}

fn without(value: &Value, fields: &str, ignored: &[String]) -> Value {
    match value {
        Value::Array(items) => items
            .iter()
            .map(|of| without(of, fields, ignored))
            .collect(),
        Value::Object(object) => {
            let kept = object.iter().filter_map(|(name, value)| {
                let fields = format!("{fields}.{name}");
                let is_ignored = ignored
                    .iter()
                    .any(|end| fields.ends_with(&format!(".{end}")));
                (!is_ignored).then(|| (name.clone(), without(value, &fields, ignored)))
            });
            Value::Object(kept.collect())
        }
        other => other.clone(),
    }
}

fn values((path, fields): (&str, &str), both: [Option<&Value>; 2], all: &mut Vec<Difference>) {
    let text = match both {
        [base, new] if base == new => return,
        [Some(Value::Object(base)), Some(Value::Object(new))] => {
            for name in base.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
                let place = (&*format!("{path}.{name}"), &*format!("{fields}.{name}"));
                values(place, [base.get(name), new.get(name)], all);
            }
            return;
        }
        [Some(Value::Array(base)), Some(Value::Array(new))] => {
            // One more item must not make all later ones differ.
            let equal = base.iter().rev().zip(new.iter().rev());
            let end = equal.take_while(|(base, new)| base == new).count();
            let [base, new] = [base, new].map(|items| &items[..items.len() - end]);
            for at in 0..base.len().max(new.len()) {
                let place = (&*format!("{path}[{at}]"), fields);
                values(place, [base.get(at), new.get(at)], all);
            }
            return;
        }
        [Some(base), Some(new)] => {
            let [base, new] = excerpts([&base.to_string(), &new.to_string()]);
            format!("{base} -> {new}")
        }
        [Some(base), None] => format!("removed {}", excerpt(&base.to_string(), 0)),
        [None, new] => format!("added {}", excerpt(&new.unwrap_or_default().to_string(), 0)),
    };
    all.push(Difference {
        fields: fields.to_owned(),
        text: format!("{path}: {text}"),
    });
}

/// Both texts from shortly before the first character that differs.
fn excerpts([base, new]: [&str; 2]) -> [String; 2] {
    let equal = base.chars().zip(new.chars()).take_while(|(a, b)| a == b);
    let start = equal.count().saturating_sub(CONTEXT);
    [base, new].map(|text| excerpt(text, start))
}

fn excerpt(text: &str, start: usize) -> String {
    let dots = |is_cut: bool| if is_cut { "..." } else { "" };
    let shown: String = text.chars().skip(start).take(WIDTH).collect();
    let is_longer = text.chars().count() > start + WIDTH;
    format!("{}{shown}{}", dots(start > 0), dots(is_longer))
}

/// The lines that are not in the longest sequence that both texts share.
fn lines(base: &str, new: &str) -> Vec<Difference> {
    let [base, new] = [base, new].map(|text| text.lines().collect::<Vec<_>>());
    let mut shared = vec![vec![0; new.len() + 1]; base.len() + 1];
    for from in (0..base.len()).rev() {
        for to in (0..new.len()).rev() {
            shared[from][to] = if base[from] == new[to] {
                shared[from + 1][to + 1] + 1
            } else {
                shared[from + 1][to].max(shared[from][to + 1])
            };
        }
    }
    let (mut all, mut from, mut to) = (Vec::new(), 0, 0);
    while from < base.len() || to < new.len() {
        let text = if base.get(from) == new.get(to) {
            (from, to) = (from + 1, to + 1);
            continue;
        } else if to == new.len() || from < base.len() && shared[from][to] == shared[from + 1][to] {
            from += 1;
            format!("- {}", base[from - 1])
        } else {
            to += 1;
            format!("+ {}", new[to - 1])
        };
        let fields = String::new();
        all.push(Difference { fields, text });
    }
    all
}

/// The last lines about one part.
#[derive(Default)]
pub struct Totals {
    compared: usize,
    differing: usize,
    /// The number of answers in which each path differs.
    paths: BTreeMap<String, usize>,
}

impl Totals {
    /// Counts one question.
    pub fn add(&mut self, differences: &[Difference]) {
        self.compared += 1;
        self.differing += usize::from(!differences.is_empty());
        let paths: BTreeSet<&String> = differences.iter().map(|of| &of.fields).collect();
        for path in paths.into_iter().filter(|path| !path.is_empty()) {
            *self.paths.entry(path.clone()).or_default() += 1;
        }
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.compared == 0 {
            return f.write_str("not compared, because a build does not print them");
        }
        write!(f, "{} compared, {} differ", self.compared, self.differing)?;
        let mut paths: Vec<_> = self.paths.iter().collect();
        paths.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        for (path, count) in paths.iter().take(MOST_PATHS) {
            write!(f, "\n  {count:5} {path}")?;
        }
        match paths.len().saturating_sub(MOST_PATHS) {
            0 => Ok(()),
            more => write!(f, "\n        and {more} more paths"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn texts(base: &Value, new: &Value, ignored: &[&str]) -> Vec<String> {
        let ignored: Vec<String> = ignored.iter().map(ToString::to_string).collect();
        let all = between(base, new, &ignored).into_iter();
        all.map(|of| of.text).collect()
    }

    #[test]
    fn json_differs_by_path() {
        let base = json!({"a": [{"b": 1}, 7, 8], "c": true});
        let new = json!({"a": [{"b": 2}, 6, 7, 8], "d": null});
        let expected = [
            ".a[0].b: 1 -> 2",
            ".a[1]: added 6",
            ".c: removed true",
            ".d: added null",
        ];
        assert_eq!(texts(&base, &new, &[]), expected);
        assert!(texts(&base, &base, &[]).is_empty());
    }

    #[test]
    fn fields_are_ignored_by_name_or_by_the_end_of_their_path() {
        let of = |n| json!({"next": n, "findings": [{"next": n, "context": n}]});
        let left = |ignored| texts(&of(1), &of(2), ignored).len();
        assert_eq!(left(&["next"]), 1);
        assert_eq!(left(&["findings.next"]), 2);
        assert_eq!(left(&["text"]), 3);
    }

    #[test]
    fn a_long_value_is_shown_where_it_differs() {
        let of = |end| json!([format!("{}{end}", "ä".repeat(300))]);
        let kept = "ä".repeat(CONTEXT);
        let expected = format!("[0]: ...{kept}x\" -> ...{kept}y\"");
        assert_eq!(texts(&of("x"), &of("y"), &[]), [expected]);
    }

    #[test]
    fn text_differs_by_line() {
        let between = |base: &str, new: &str| texts(&base.into(), &new.into(), &[]);
        assert_eq!(between("a\nb\nc", "a\nx\nc\nd"), ["- b", "+ x", "+ d"]);
        assert_eq!(between("a\nb", "b\na"), ["- a", "+ a"]);
    }

    #[test]
    fn totals_count_answers_and_say_if_nothing_was_compared() {
        let mut totals = Totals::default();
        assert!(totals.to_string().starts_with("not compared"));
        totals.add(&between(&json!({"a": [1, 2]}), &json!({"a": [3, 4]}), &[]));
        totals.add(&[]);
        assert_eq!(totals.to_string(), "2 compared, 1 differ\n      1 .a");
    }
}
