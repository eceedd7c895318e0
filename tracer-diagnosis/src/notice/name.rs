//! The only text in a notice.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A namespace, a slash and a name.
const LONGEST: usize = 63 + 1 + 253;

/// One word, such as an object's name, a label or a DNS name. It has nothing that a shell or a terminal interprets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Name(String);

impl Name {
    /// `None` for any other text.
    pub fn new(text: &str) -> Option<Self> {
        let is_letter = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let is_valid = text.len() <= LONGEST
            && text.starts_with(is_letter)
            && text.chars().all(|c| is_letter(c) || "-./=".contains(c));
        is_valid.then(|| Self(text.to_owned()))
    }
}

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::new(&text).ok_or("not a name")
    }
}

impl AsRef<str> for Name {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.0)
    }
}
