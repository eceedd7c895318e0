//! The official MCP SDK for Python, which the cluster's scenes use as a client. pip installs it into the user's cache.

use std::{path::PathBuf, process::Command};

use anyhow::{Context as _, Result};

use super::{kubernetes, unpacked};
use crate::sh;

const VERSION: &str = "2.4.1";

pub struct McpSdk {
    /// The interpreter that it was installed for.
    pub python: PathBuf,
    /// For `PYTHONPATH`.
    pub folder: PathBuf,
}

/// Installs it unless it is in the cache.
pub fn ensure() -> Result<McpSdk> {
    super::ensure_tools(kubernetes::PYTHON)?;
    // Some of its dependencies are compiled for one version of Python.
    let script = r#"import sys; print("%d.%d" % sys.version_info[:2], sys.executable)"#;
    let found = sh::output(Command::new("python3").args(["-c", script]))?;
    let (version, python) = found.split_once(' ').context("python3 prints no version")?;
    let folder = unpacked::cache()?.join(format!("mcp-{VERSION}-python{version}"));
    let _lock = (!folder.exists()).then(unpacked::lock).transpose()?;
    if !folder.exists() {
        sh::step(format!("installing the MCP SDK into {}", folder.display()));
        kubernetes::complete(&folder, |into| {
            kubernetes::pip_install(&format!("mcp=={VERSION}"), into)
        })?;
    }
    Ok(McpSdk {
        python: python.into(),
        folder,
    })
}
