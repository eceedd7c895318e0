//! Adds colour to a finished text in the layout of a verdict. It changes no word, and commands stay plain.

const BOLD: &str = "1";
const RED: &str = "1;31";
const GREEN: &str = "1;32";
const YELLOW: &str = "1;33";
const CYAN: &str = "36";

/// The states in the first line, after the subject.
const STATES: [(&str, &str); 7] = [
    (": sick", RED),
    (": fails", RED),
    (": warning", YELLOW),
    (": fine", GREEN),
    (": nothing was seen", CYAN),
    (": only probes or calls inside a pod were seen", CYAN),
    (": could not watch", YELLOW),
];
const SEVERITIES: [(&str, &str); 3] = [("critical", RED), ("warning", YELLOW), ("info", CYAN)];
const HOPS: [(&str, &str); 2] = [("BROKEN", RED), ("SUSPECT", YELLOW)];
/// Where the text after a label begins.
const LABEL: usize = 10;

/// The text must be free of control characters, as that of a verdict is.
pub fn coloured(text: &str) -> String {
    let mut out = String::new();
    let (mut is_in_block, mut is_headline, mut label) = (false, false, "");
    for (place, line) in text.lines().enumerate() {
        let severity = |rest: &str, next| {
            let mut all = SEVERITIES.into_iter();
            all.find(|(name, _)| {
                rest.strip_prefix(name)
                    .is_some_and(|of| of.starts_with(next))
            })
        };
        is_headline &= line.starts_with("    ");
        is_in_block &= !line.is_empty();
        out += &if place == 0 {
            first_line(line)
        } else if let Some((name, colour)) = severity(line, '[') {
            (is_in_block, is_headline) = (true, true);
            paint(colour, name) + &paint(BOLD, &line[name.len()..])
        } else if is_headline {
            paint(BOLD, line)
        } else if is_in_block && let Some((start, rest)) = line.split_at_checked(LABEL) {
            if start.trim().is_empty() {
                start.to_owned() + &item(label, rest)
            } else {
                label = start.trim();
                paint(CYAN, start) + &item(label, rest)
            }
        } else if let Some((name, colour)) =
            line.strip_prefix("  ").and_then(|of| severity(of, ' '))
        {
            line.replacen(name, &paint(colour, name), 1)
        } else {
            line.to_owned()
        };
        out.push('\n');
    }
    out
}

fn first_line(line: &str) -> String {
    let state = STATES
        .into_iter()
        .find_map(|(state, colour)| Some((line.find(state)? + 2, colour)));
    match state {
        Some((start, colour)) => paint(BOLD, &line[..start]) + &paint(colour, &line[start..]),
        None => paint(BOLD, line),
    }
}

fn item(label: &str, text: &str) -> String {
    let hops = HOPS.into_iter().filter(|_| label == "path");
    hops.fold(text.to_owned(), |text, (state, colour)| {
        text.replace(state, &paint(colour, state))
    })
}

fn paint(style: &str, text: &str) -> String {
    format!("\x1b[{style}m{text}\x1b[0m")
}
