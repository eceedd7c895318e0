//! Renews `tests/verified.toml` from the machines. A guest cannot write the host's files, so it prints its own copy.

use std::{collections::BTreeMap, env, path::PathBuf};

use anyhow::Result;

use crate::{disk, sh};

/// True if the tests are to renew the file instead of comparing with it (`tests/src/verified.rs`).
pub fn is_renewed() -> bool {
    env::var_os("UPDATE").is_some()
}

pub fn path() -> PathBuf {
    sh::root().join("tests/verified.toml")
}

/// Takes over the sections that the guests have changed or added.
pub fn renew<'a>(copies: impl IntoIterator<Item = &'a str>) -> Result<()> {
    let path = path();
    let old = String::from_utf8(disk::read(&path)?)?;
    let new = merge(&old, copies);
    if new != old {
        disk::write(&path, new)?;
        sh::step(format!("renewed {}", path.display()));
    }
    Ok(())
}

fn merge<'a>(old: &str, copies: impl IntoIterator<Item = &'a str>) -> String {
    let before = sections(old);
    let mut merged = before.clone();
    for copy in copies {
        for (series, section) in sections(copy) {
            if before.get(series) != Some(&section) {
                merged.insert(series, section);
            }
        }
    }
    merged.into_values().collect::<Vec<_>>().join("\n\n") + "\n"
}

/// The paragraphs of the file by series. The comment at the top has an empty name, so it stays first.
fn sections(text: &str) -> BTreeMap<&str, &str> {
    let paragraphs = text.split_terminator("\n\n").map(str::trim_end);
    paragraphs
        .map(|paragraph| {
            let header = paragraph.strip_prefix("[\"");
            let series = header.and_then(|rest| rest.split('"').next());
            (series.unwrap_or_default(), paragraph)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_guest_renews_only_its_own_sections() {
        let file = |old: u32, more: &str, new: u32| {
            format!("# Top\n\n[\"6.1\"]\na = {old}\n{more}\n[\"6.12\"]\na = {new}\n")
        };
        let more = "\n[\"6.1 without b\"]\na = 5\n";
        let copies = [&*file(3, more, 2), &file(1, "", 4), ""];
        assert_eq!(merge(&file(1, "", 2), copies), file(3, more, 4));
    }

    #[test]
    fn the_real_file_stays_the_same_without_changes() {
        let text = std::fs::read_to_string(path()).unwrap();
        assert_eq!(merge(&text, [&*text]), text);
    }
}
