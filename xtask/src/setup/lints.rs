//! What formats and lints: components of a toolchain that rustup's smallest profile lacks.

use anyhow::Result;

use super::rustc;
use crate::sh;

/// cargo's verbs, and the components that have them.
const COMPONENTS: &[(&str, &str)] = &[("fmt", "rustfmt"), ("clippy", "clippy")];

/// Adds those that the toolchain of this xtask lacks.
pub fn ensure() -> Result<()> {
    let missing = missing();
    if missing.is_empty() {
        return Ok(());
    }
    rustc::add_components(&missing)
}

fn missing() -> Vec<&'static str> {
    let lacks = |verb: &str| sh::output(sh::cargo().args([verb, "--version"])).is_err();
    COMPONENTS
        .iter()
        .filter(|(verb, _)| lacks(verb))
        .map(|(_, component)| *component)
        .collect()
}
