//! Saves what a live view shows as a file.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde_json::Value;

/// Saves a value as JSON, as [`save_text`] does.
pub fn save(value: &Value, name: &str, folder: &Path) -> io::Result<PathBuf> {
    save_text(&format!("{value:#}\n"), name, "json", folder)
}

/// Writes the text to a new file in the folder, or in the temporary folder if that fails, and returns its path.
/// `name` becomes part of the file's name. Only the user can read the file, because the DNS names that pods look up are
/// private.
pub fn save_text(text: &str, name: &str, extension: &str, folder: &Path) -> io::Result<PathBuf> {
    let name = format!("tracer-top-{}.{extension}", plain(name));
    let try_in = |folder: &Path| {
        let path = folder.join(&name);
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.write(true).create_new(true).open(&path)?;
        file.write_all(text.as_bytes())?;
        Ok(path)
    };
    try_in(folder).or_else(|_: io::Error| try_in(&std::env::temp_dir()))
}

/// Replaces characters that have a meaning in file names.
fn plain(text: &str) -> String {
    let keep = |c: char| c.is_ascii_alphanumeric() || "-.".contains(c);
    text.chars()
        .map(|c| if keep(c) { c } else { '-' })
        .collect()
}
