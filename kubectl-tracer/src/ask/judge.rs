//! Runs the judge in another thread, so that Ctrl-C works meanwhile. That thread also parses the observations, so that the
//! connections to other nodes do not wait for that.
//!
//! It is always the same thread. The allocator keeps freed memory for the thread that used it, so each further thread would
//! add the judge's memory to the peak.

use std::{io, mem, sync::LazyLock};

use anyhow::{Context as _, Result};
use tokio::runtime::{Builder, Runtime};
use tracer_diagnosis::Answers;

static THREAD: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).build());

/// Runs this after the work that the thread already has.
pub async fn in_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let thread = THREAD.as_ref().context("cannot start a thread")?;
    Ok(thread.spawn(async { work() }).await?)
}

/// The answers are empty until it returns.
pub async fn judge<T: Send + 'static>(
    answers: &mut Answers,
    work: impl FnOnce(&Answers) -> T + Send + 'static,
) -> Result<T> {
    let taken = mem::take(answers);
    let result;
    (result, *answers) = in_thread(move || (work(&taken), taken)).await?;
    Ok(result)
}
