//! The line of one sample, which is the same in both text formats.

use std::fmt::Write as _;

/// Below this, a float holds every whole number.
const EXACT: u64 = 1 << 53;

/// Appends the line. `name`: its parts.
pub fn write<'a>(
    out: &mut String,
    name: &[&str],
    labels: impl Iterator<Item = (&'a str, &'a str)>,
    value: f64,
) {
    out.extend(name.iter().copied());
    let mut before = '{';
    for (name, value) in labels {
        out.push(before);
        out.push_str(name);
        out.push_str("=\"");
        escape(out, value);
        out.push('"');
        before = ',';
    }
    if before == ',' {
        out.push('}');
    }
    let whole = value as u64;
    // A String takes all.
    let _ = match value {
        f64::INFINITY => writeln!(out, " +Inf"),
        f64::NEG_INFINITY => writeln!(out, " -Inf"),
        // The same digits, but quicker.
        _ if whole < EXACT && (whole as f64).to_bits() == value.to_bits() => {
            writeln!(out, " {whole}")
        }
        _ => writeln!(out, " {value}"),
    };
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
