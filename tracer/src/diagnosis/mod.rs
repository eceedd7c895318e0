//! What is wrong on a node or with a pod, from measured figures only: evidence, rules and the verdict. The rules are
//! described in `docs/why.md`.

mod drops;
pub mod evidence;
pub mod failure;
pub mod finding;
mod joined;
mod refusals;
pub mod rule;
pub mod rules;
pub mod sentence;
pub mod signal;
pub(crate) mod text;
pub mod verdict;
pub mod words;

pub use verdict::{Health, Verdict, judge, reported};
