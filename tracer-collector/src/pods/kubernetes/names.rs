//! Names and uids of Kubernetes objects.

/// True if the text has 1 to `max_len` bytes and consists of letters, digits, `-` and `.`, as all names and uids in
/// Kubernetes do.
pub(super) fn is_plain(text: &str, max_len: usize) -> bool {
    (1..=max_len).contains(&text.len())
        && text
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'.')
}
