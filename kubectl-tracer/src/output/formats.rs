//! JSON, YAML and Markdown.

use std::{
    io::{self, Write},
    mem,
};

use anyhow::Result;
use serde::Serialize;
use tracer_model::text::{plain_json, printable};

use super::filter::plain;

/// The characters that could start markup or HTML.
const MARKUP: &str = "\\`*_[]<>|~$#&";
/// Forges notify the person behind `@name`, and a backslash does not prevent it.
const AT: &str = "&#64;";
/// The bytes of JSON that are written at once.
const PIECE: usize = 64 << 10;

pub fn json(value: &impl Serialize) -> Result<String> {
    Ok(plain_json(serde_json::to_string_pretty(value)? + "\n"))
}

/// Writes the text of [`json`] in pieces.
pub fn write_json(value: &impl Serialize, out: &mut dyn Write) -> Result<()> {
    let mut pieces = Pieces(Vec::new(), out);
    serde_json::to_writer_pretty(&mut pieces, value).map_err(io::Error::from)?;
    pieces.write_all(b"\n")?;
    Ok(pieces.flush()?)
}

/// Collects JSON, and passes it on escaped. Each write must have whole characters.
struct Pieces<'a>(Vec<u8>, &'a mut dyn Write);

impl Write for Pieces<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.extend_from_slice(bytes);
        if self.0.len() >= PIECE {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let text = String::from_utf8(mem::take(&mut self.0)).map_err(io::Error::other)?;
        self.1.write_all(plain_json(text).as_bytes())
    }
}

/// The same data as [`json`], with sorted keys as kubectl prints them.
pub fn yaml(value: &impl Serialize) -> Result<String> {
    Ok(plain(&serde_saphyr::to_string(&serde_json::to_value(
        value,
    )?)?))
}

/// The first line of a text as a heading, and the rest in a code block that it cannot close.
pub fn fenced(text: &str) -> String {
    let text = plain(text);
    let (first, rest) = text.split_once('\n').unwrap_or((&text, ""));
    let heading = escaped(first);
    let rest = rest.trim_matches('\n');
    if rest.is_empty() {
        return format!("### {heading}\n");
    }
    let longest = rest
        .split(|c| c != '`')
        .map(str::len)
        .max()
        .unwrap_or_default();
    let fence = "`".repeat(longest.max(2) + 1);
    format!("### {heading}\n\n{fence}text\n{rest}\n{fence}\n")
}

/// One line of Markdown that shows this text.
pub fn escaped(text: &str) -> String {
    let mut out = String::new();
    printable(text)
        .chars()
        .for_each(|character| push_escaped(character, &mut out));
    out
}

/// Keeps of an agent's Markdown only what tracer writes: bold type, tables and escaped text.
pub fn only_tables(markdown: &str) -> String {
    let markdown = plain(markdown);
    let (mut out, mut rest) = (String::new(), markdown.as_str());
    while let Some(character) = rest.chars().next() {
        let is_escape = character == '\\' && rest[1..].starts_with(|next| MARKUP.contains(next));
        let kept = [AT, "**", "|"]
            .into_iter()
            .find(|kept| rest.starts_with(kept))
            .map(str::len);
        if let Some(length) = kept.or(is_escape.then_some(2)) {
            out.push_str(&rest[..length]);
            rest = &rest[length..];
        } else {
            push_escaped(character, &mut out);
            rest = &rest[character.len_utf8()..];
        }
    }
    out
}

fn push_escaped(character: char, out: &mut String) {
    match character {
        '@' => out.push_str(AT),
        _ if MARKUP.contains(character) => out.extend(['\\', character]),
        _ => out.push(character),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn text_cannot_leave_its_code_block() {
        assert_eq!(
            fenced("pod <b>@all: fails\n\n````\n<img src=x>\x1b\n"),
            "### pod \\<b\\>&#64;all: fails\n\n`````text\n````\n<img src=x>\\u001b\n`````\n"
        );
    }

    #[test]
    fn markdown_of_an_agent_keeps_only_tables() {
        let honest = "**node a\\_b**\n\n| time | what |\n|---|---|\n| 13:29 | a\\|b\\\\n&#64;all \\[x\\](y) |\n";
        assert_eq!(only_tables(honest), honest);
        assert_eq!(
            only_tables("![x](y) \\\\<img> @all"),
            "!\\[x\\](y) \\\\\\<img\\> &#64;all"
        );
    }

    #[test]
    fn json_in_pieces_is_the_same_text() {
        let (value, mut written) = (vec!["\u{202e}\u{1f600}\x1b"; PIECE / 4], Vec::new());
        write_json(&value, &mut written).unwrap();
        assert!(written.is_ascii() && written == json(&value).unwrap().as_bytes());
    }

    #[test]
    fn yaml_has_the_same_data_without_control_characters() {
        let value = json!({"a": ["no", "1.10", "x: y\n- z", "\x1b[2J", "# c", ""], "b": {"c": null, "d": 1.5}});
        let text = yaml(&value).unwrap();
        assert!(!text.contains('\x1b'), "{text}");
        assert_eq!(
            serde_saphyr::from_str::<Value>(&text).unwrap(),
            value,
            "{text}"
        );
    }
}
