//! What was wrong in the past, from the [`history`] of one agent ([`since`], [`moment`]) or of several ([`timelines`]).
//! `judged` gives the findings the causes of the verdicts of their time, `join` finds the findings of one fault,
//! `story` sums them up, and `lines` puts that into words.

mod changed;
pub mod complaint;
pub mod history;
mod join;
mod judged;
mod lines;
pub mod markdown;
pub mod moment;
pub mod page;
pub mod part;
pub mod since;
mod story;
#[cfg(test)]
mod tests;
pub mod timelines;
pub mod times;
pub mod totals;
mod upgrade;

pub use self::upgrade::upgrade_total;
