//! The line of one sample, which is the same in both text formats.

use std::fmt::Write as _;

/// Below this, a float holds every whole number.
const EXACT: u64 = 1 << 53;

/// The text of labels that many lines begin with.
pub fn labels<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = String::new();
    for (name, value) in labels {
        add_label(&mut text, name, value);
    }
    text
}

/// Appends a label and the comma after it.
pub fn add_label(out: &mut String, name: &str, value: &str) {
    out.push_str(name);
    out.push_str("=\"");
    escape(out, value);
    out.push_str("\",");
}

/// Appends the line. `name`: its parts. `common`: its first labels, from [`labels`].
pub fn write<'a>(
    out: &mut String,
    name: &[&str],
    common: &str,
    labels: impl Iterator<Item = (&'a str, &'a str)>,
    value: f64,
) {
    out.extend(name.iter().copied());
    out.push('{');
    out.push_str(common);
    for (name, value) in labels {
        add_label(out, name, value);
    }
    // Removes the last comma, or the opening brace if there is no label.
    if out.pop() == Some(',') {
        out.push('}');
    }
    out.push(' ');
    let whole = value as u64;
    match value {
        f64::INFINITY => out.push_str("+Inf"),
        f64::NEG_INFINITY => out.push_str("-Inf"),
        // The same digits, but quicker.
        _ if whole < EXACT && (whole as f64).to_bits() == value.to_bits() => {
            out.push_str(itoa::Buffer::new().format(whole));
        }
        _ => {
            let _ = write!(out, "{value}"); // a String takes all
        }
    }
    out.push('\n');
}

/// Appends the text of a label's value, or of help in OpenMetrics.
pub fn escape(out: &mut String, mut text: &str) {
    while let Some(at) = text
        .bytes()
        .position(|byte| matches!(byte, b'\\' | b'"' | b'\n'))
    {
        out.push_str(&text[..at]);
        out.push_str(match text.as_bytes()[at] {
            b'\\' => "\\\\",
            b'"' => "\\\"",
            _ => "\\n",
        });
        text = &text[at + 1..];
    }
    out.push_str(text);
}
