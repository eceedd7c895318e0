//! The findings that last, as metrics show them.

/// A finding that lasts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpenFinding {
    /// The rule's name.
    pub rule: String,
    /// The rules of its other symptoms.
    pub other_rules: Vec<String>,
    /// The id of its cause.
    pub cause: String,
    /// Where the path is broken.
    pub hop: String,
    /// The cause in a few words.
    pub headline: String,
    /// Namespace of the only pod that is affected; empty for several.
    pub namespace: String,
    /// Its name.
    pub pod: String,
    /// Namespace of the only pod at which the calls fail; else empty.
    pub blamed_namespace: String,
    /// Its name.
    pub blamed_pod: String,
    /// `info`, `warning` or `critical`.
    pub severity: &'static str,
}
