//! Compares generated text with the files of the repository, or writes it. Paths start at the repository's root.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// The absolute path.
pub fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(file)
}

/// The text of a file.
pub fn read(file: &str) -> String {
    fs::read_to_string(path(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// The whole file must be this text.
pub fn expect(file: &str, text: &str) {
    let found = fs::read_to_string(path(file)).unwrap_or_default();
    if found == text {
        return;
    }
    let mut lines = found.lines().zip(text.lines());
    let (old, new) = lines.find(|(old, new)| old != new).unwrap_or_default();
    assert!(
        env::var_os("TRACER_UPDATE_REFERENCE").is_some(),
        "{file} is stale: run `cargo xtask reference`\n-{old}\n+{new}"
    );
    fs::write(path(file), text).unwrap_or_else(|error| panic!("{file}: {error}"));
}

/// The page must have this text between `<!-- generated from SOURCE -->` and `<!-- end -->`. Tests run in parallel, so
/// one test must cover all blocks of a page.
pub fn expect_block(file: &str, source: &str, text: &str) {
    let page = with_block(&read(file), source, text);
    let page = page.unwrap_or_else(|| panic!("{file} has no block for {source}"));
    expect(file, &page);
}

fn with_block(page: &str, source: &str, text: &str) -> Option<String> {
    let (start, end) = (format!("<!-- generated from {source} -->"), "<!-- end -->");
    let (before, rest) = page.split_once(&start)?;
    let (old, after) = rest.split_once(end)?;
    // If this block had lost its end, the prose up to the next block would be overwritten.
    (!old.contains("<!-- generated"))
        .then(|| format!("{before}{start}\n\n{}\n\n{end}{after}", text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_block_is_replaced() {
        let page = "<!-- generated from a -->prose<!-- generated from b -->old<!-- end -->more";
        let replaced = page.replace("old", "\n\nnew\n\n");
        assert_eq!(with_block(page, "b", "new"), Some(replaced));
        assert_eq!(with_block(page, "a", "new"), None);
        assert_eq!(with_block(page, "c", "new"), None);
    }
}
