//! What a name may look like.

/// True for a Kubernetes name. Names become parts of URLs, words of commands and lines of recordings.
pub fn is_name(name: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    name.len() <= 253
        && name.starts_with(is_alphanumeric)
        && name
            .chars()
            .all(|c| is_alphanumeric(c) || c == '.' || c == '-')
}
