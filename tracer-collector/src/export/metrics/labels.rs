//! Labels that several metrics share.

use crate::aggregate::Figures;

/// The label of everything without a series of its own.
pub const OTHER: &str = "(other)";

/// The failure ratios by the label `signal`.
pub fn ratios(figures: &Figures) -> [(&'static str, Option<f64>); 3] {
    [
        ("dns", figures.dns_ratio),
        ("neighbour", figures.neigh_ratio),
        ("connect", figures.connect_ratio),
    ]
}
