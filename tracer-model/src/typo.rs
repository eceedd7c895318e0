//! Suggestions for misspelled words.

/// The most similar candidate, if at most one letter in three differs.
pub fn closest<T: AsRef<str>>(word: &str, candidates: impl IntoIterator<Item = T>) -> Option<T> {
    let most = (word.trim_start_matches('-').len() / 3).clamp(1, 3);
    let distances = candidates
        .into_iter()
        .filter(|of| of.as_ref().len().abs_diff(word.len()) <= most)
        .map(|of| (strsim::damerau_levenshtein(word, of.as_ref()), of));
    let (distance, best) = distances.min_by_key(|(distance, _)| *distance)?;
    (1..=most).contains(&distance).then_some(best)
}

/// A sentence to append to an error. Empty without a suggestion.
pub fn hint(suggestion: Option<impl AsRef<str>>) -> String {
    suggestion.map_or_else(String::new, |of| {
        format!(" (did you mean {}?)", of.as_ref())
    })
}
