//! Text for a terminal: escaping of what others chose, line breaks and durations.

use std::{borrow::Cow, cell::Cell, fmt::Write as _};

/// Escapes everything in the JSON except printable ASCII and line ends, because it can contain text from others and be
/// read on a terminal.
pub fn plain_json(line: String) -> String {
    let safe = |c: char| matches!(c, ' ' | '\n') || c.is_ascii_graphic();
    if line.chars().all(safe) {
        return line;
    }
    let mut plain = String::with_capacity(line.len() + 16);
    for c in line.chars() {
        match c {
            _ if safe(c) => plain.push(c),
            // Line ends occur only between values: JSON does not allow them in a string.
            '\t' | '\r' => plain.push(' '),
            _ => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    let _ = write!(plain, "\\u{unit:04x}"); // a String takes all
                }
            }
        }
    }
    plain
}

/// Makes text safe for a terminal. Names come from packets, the network and other processes. Everything except
/// printable ASCII is escaped, so that a name cannot move the cursor, change the writing direction or look like another
/// one.
pub fn printable(text: &str) -> Cow<'_, str> {
    let safe = |c: char| c == ' ' || c.is_ascii_graphic();
    if text.chars().all(safe) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if safe(c) {
            out.push(c);
        } else {
            out.extend(c.escape_default());
        }
    }
    out.into()
}

/// Width at which sentences are broken. Longer lines are hard to read.
const WIDTH: usize = 100;
/// Below this, little would be left beside the indentation.
const LEAST_WIDTH: usize = 40;

thread_local! {
    static CURRENT_WIDTH: Cell<usize> = const { Cell::new(WIDTH) };
}

/// The width at which [`wrap`] breaks lines.
pub fn width() -> usize {
    CURRENT_WIDTH.get()
}

/// Runs `write` with the [`width`] for a terminal with so many columns.
pub fn with_width<T>(columns: usize, write: impl FnOnce() -> T) -> T {
    let before = CURRENT_WIDTH.replace(columns.clamp(LEAST_WIDTH, WIDTH));
    let written = write();
    CURRENT_WIDTH.set(before);
    written
}

/// Appends `first` and a text, broken into lines of at most [`width`]. `rest` begins each line after the first.
pub fn wrap(out: &mut String, first: &str, rest: &str, text: &str) {
    let width = width();
    let mut column = first.len();
    out.push_str(first);
    for (i, word) in printable(text).split(' ').enumerate() {
        if i > 0 && column + 1 + word.len() > width {
            out.push('\n');
            out.push_str(rest);
            column = rest.len();
        } else if i > 0 {
            out.push(' ');
            column += 1;
        }
        out.push_str(word);
        column += word.len();
    }
    out.push('\n');
}

/// The same as an argument of a command that is pasted into a shell. Names in parentheses need quotes, and a network
/// namespace may have any name.
pub fn argument(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    if !name.is_empty() && name.chars().all(is_plain) {
        name.into()
    } else {
        format!("'{}'", name.replace('\'', r"'\''"))
    }
}

/// A duration with two or three significant digits.
pub fn seconds(s: f64) -> String {
    let mut out = String::new();
    let result = match s {
        _ if s >= 100.0 => write!(out, "{s:.0}s"),
        _ if s >= 1.0 => write!(out, "{s:.1}s"),
        _ if s >= 0.01 => write!(out, "{:.0}ms", s * 1e3),
        _ => write!(out, "{:.2}ms", s * 1e3),
    };
    result.expect("a String takes every text");
    out
}

/// Says when a table is full, from the forecast in seconds: `full now` or `full in 42.0s`. `duration` formats the time.
pub fn until_full(forecast: f64, duration: fn(f64) -> String) -> String {
    match forecast {
        left if left <= 0.0 => "full now".into(),
        left if left < 1.0 => "full in under 1 s".into(),
        left => format!("full in {}", duration(left)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminals_get_plain_text() {
        assert_eq!(printable("api.shop.svc (x)"), "api.shop.svc (x)");
        assert_eq!(
            printable("a\u{1b}]0;t\u{7}b\u{9b}c\u{202e}d\r\n\u{7f}é"),
            "a\\u{1b}]0;t\\u{7}b\\u{9b}c\\u{202e}d\\r\\n\\u{7f}\\u{e9}"
        );
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let json = "{\n  \"node\": \"n\u{9b}2J\u{202e}\u{1f600}\"\n}\n";
        let plain = plain_json(json.into());
        assert_eq!(
            plain,
            "{\n  \"node\": \"n\\u009b2J\\u202e\\ud83d\\ude00\"\n}\n"
        );
        let read = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
        assert_eq!(read(&plain), read(json));
    }

    #[test]
    fn long_texts_are_broken_between_words() {
        let mut out = String::new();
        wrap(&mut out, "1  ", "   ", &"word ".repeat(40));
        let lines: Vec<&str> = out.lines().collect();
        assert!(lines[0].starts_with("1  word") && lines[1].starts_with("   word"));
        assert!(lines.len() == 3 && lines.iter().all(|line| line.len() <= WIDTH));
    }

    #[test]
    fn durations_are_short() {
        let texts = [0.0, 0.000_5, 0.012, 1.0, 5.04, 240.0].map(seconds);
        assert_eq!(texts, ["0.00ms", "0.50ms", "12ms", "1.0s", "5.0s", "240s"]);
    }

    #[test]
    fn forecast_of_zero_seconds_reads_full_now() {
        let texts = [0.0, 0.001, 42.0].map(|left| until_full(left, seconds));
        let expected = ["full now", "full in under 1 s", "full in 42.0s"];
        assert_eq!(texts, expected);
    }
}
