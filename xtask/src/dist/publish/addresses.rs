//! Where a release is published, and the placeholders that these addresses replace.

use anyhow::{Result, ensure};

use crate::dist::oci;

/// The address of the project in the checkout's files.
const PLACEHOLDER: &str = "https://tracer.example";

/// None ends with a slash.
pub struct Addresses {
    /// `HOST[:PORT][/PATH]`
    pub registry: String,
    /// The folder with the files of this version.
    pub downloads: String,
    /// The root of the source tree.
    pub source: String,
}

impl Addresses {
    /// The image's repository.
    pub fn image(&self) -> String {
        format!("{}/tracer", self.registry)
    }

    /// Where helm pushes the chart. It appends the chart's name, which is also the name of the image.
    pub fn charts(&self) -> String {
        format!("oci://{}/charts", self.registry)
    }

    /// Replaces the placeholders in a text of the chart or of krew's manifest.
    pub fn fill_in(&self, text: &str, version: &str) -> String {
        let repository = |name: &str| format!("repository: {name}\n");
        let releases = format!("{PLACEHOLDER}/releases/v{version}");
        text.replace(&releases, &self.downloads)
            .replace(PLACEHOLDER, &self.source)
            .replace(&repository(oci::REPOSITORY), &repository(&self.image()))
    }
}

/// Parses `--registry`.
pub fn registry(text: &str) -> Result<String> {
    let text = text.trim_end_matches('/');
    let (host, path) = text.split_once('/').unwrap_or((text, "none"));
    let is_name = |name: &str, more: &str| {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || more.contains(c);
        name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
    };
    // Container runtimes look any other name up at Docker Hub.
    let is_host = is_name(host, ".-:") && (host.contains(['.', ':']) || host == "localhost");
    ensure!(
        is_host && path.split('/').all(|part| is_name(part, "._-")),
        "expected HOST[:PORT][/PATH] in lower case and without a scheme, such as ghcr.io/my-team"
    );
    Ok(text.to_owned())
}

/// Parses a web address. It goes into YAML and into templates without quoting.
pub fn url(text: &str) -> Result<String> {
    let text = text.trim_end_matches('/');
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~:/%+@".contains(c);
    ensure!(
        (text.starts_with("https://") || text.starts_with("http://"))
            && text.chars().all(is_allowed),
        "expected an http:// or https:// address without a query, spaces or quotes"
    );
    ensure!(
        !text.starts_with(PLACEHOLDER),
        "this is the placeholder; use your own address"
    );
    Ok(text.to_owned())
}

/// Parses `--github`.
pub fn repository(text: &str) -> Result<String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_name = |name: &str| !name.is_empty() && name.chars().all(is_allowed);
    let names = text.split_once('/');
    ensure!(
        names.is_some_and(|(owner, name)| is_name(owner) && is_name(name)),
        "expected OWNER/REPOSITORY"
    );
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_addresses_are_refused() {
        assert_eq!(registry("ghcr.io/a-b/c/").unwrap(), "ghcr.io/a-b/c");
        assert!(registry("127.0.0.1:5000").is_ok());
        for wrong in ["", "team", "oci://ghcr.io", "ghcr.io/Team", "ghcr.io/a:1"] {
            assert!(registry(wrong).is_err(), "{wrong}");
        }
        assert_eq!(url("https://a.org/v1/").unwrap(), "https://a.org/v1");
        for wrong in ["a.org", "https://", "https://a.org/\"", PLACEHOLDER] {
            assert!(url(wrong).is_err(), "{wrong}");
        }
        for wrong in ["tracer", "a/", "a/b/c"] {
            assert!(repository(wrong).is_err(), "{wrong}");
        }
    }
}
