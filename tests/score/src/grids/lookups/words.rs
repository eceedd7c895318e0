//! Searches a finding's text for names, phrases and numbers.

/// A text, split so that DNS names, pods' names and IPv4 addresses are single words.
pub struct Words(Vec<String>);

impl Words {
    pub fn of(text: &str) -> Self {
        let words = text.split(|c: char| !c.is_alphanumeric() && !".-".contains(c));
        let words = words.map(|word| word.trim_matches('.').to_owned());
        Self(words.filter(|word| !word.is_empty()).collect())
    }

    /// True if it has the words of one of the phrases, in any case. A word that ends with `*` is a prefix.
    pub fn has(&self, phrases: &[impl AsRef<str>]) -> bool {
        (0..self.0.len()).any(|at| self.has_at(at, phrases))
    }

    /// True if a word starts with the prefix, and is not one of `own`.
    pub fn has_other(&self, prefix: &str, own: &[String]) -> bool {
        self.0
            .iter()
            .any(|word| word.starts_with(prefix) && !own.contains(word))
    }

    fn has_at(&self, at: usize, phrases: &[impl AsRef<str>]) -> bool {
        phrases.iter().any(|phrase| {
            phrase.as_ref().split(' ').zip(at..).all(|(wanted, at)| {
                self.0
                    .get(at)
                    .is_some_and(|word| match wanted.strip_suffix('*') {
                        Some(prefix) => word.to_lowercase().starts_with(prefix),
                        None => word.eq_ignore_ascii_case(wanted),
                    })
            })
        })
    }

    /// True if it mentions the query type `A` or `AAAA`. The article "A" does not count.
    pub fn has_type(&self, kind: &str) -> bool {
        let nouns = [
            "quer*", "lookup*", "record*", "answers", "and AAAA", "or AAAA",
        ];
        let is_type = |at: usize| {
            kind != "A"
                || (at > 0
                    && (self.has_at(at + 1, &nouns)
                        || self.has_at(at - 1, &["type", "for", "only"])))
        };
        (0..self.0.len()).any(|at| self.0[at] == kind && is_type(at))
    }

    /// The numbers that come before one of the units, with at most two words in between.
    pub fn numbers_before(&self, units: &[&str]) -> Vec<f64> {
        let number = |at: usize| self.0[at].parse::<f64>().ok();
        let ends = (0..self.0.len()).filter(|at| self.has_at(*at, units));
        ends.filter_map(|end| (end.saturating_sub(3)..end).rev().find_map(number))
            .collect()
    }
}
