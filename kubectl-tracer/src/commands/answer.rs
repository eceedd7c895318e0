//! Prints an answer that the plugin has made, in the chosen format, and with the cluster that it is about.

use anyhow::Result;
use serde::Serialize;
use tracer_top::answer::{fitted, styled};

use crate::{
    api::Target,
    args::Format,
    output::{self, formats, print},
};

pub struct Printer<'a> {
    pub target: &'a Target,
    pub format: Format,
}

impl Printer<'_> {
    /// As Markdown, the text is a code block.
    pub async fn print(&self, data: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        self.print_with(data, text, styled).await
    }

    /// The same without the colours of a verdict.
    pub async fn print_table(
        &self,
        data: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<()> {
        self.print_with(data, text, fitted).await
    }

    async fn print_with<'t>(
        &'t self,
        data: &impl Serialize,
        text: impl FnOnce() -> String + 't,
        style: fn(Box<dyn FnOnce() -> String + 't>) -> String,
    ) -> Result<()> {
        let text = || text() + "\n" + &self.target.line() + "\n";
        self.finish(match self.format {
            Format::Json => formats::json(&self.target.with(data))?,
            Format::Yaml => formats::yaml(&self.target.with(data))?,
            Format::Text | Format::Wide => style(Box::new(text)),
            Format::Markdown => formats::fenced(&text()),
        })
        .await
    }

    /// For an answer that has its own Markdown.
    pub async fn print_markdown(&self, markdown: &str) -> Result<()> {
        self.finish(format!(
            "{markdown}\n{}\n",
            formats::escaped(&self.target.line())
        ))
        .await
    }

    async fn finish(&self, text: String) -> Result<()> {
        output::cancel_announcement();
        print(text).await
    }
}
