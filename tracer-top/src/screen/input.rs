//! Reads the terminal on a thread of its own.
//!
//! When the terminal is gone, crossterm's reader spins on the failing read and never returns. On the thread of the view, that
//! would keep the program from seeing SIGHUP, and it would use a CPU forever.

use std::{io, thread};

use futures_util::StreamExt as _;
use ratatui::crossterm::event::{Event, EventStream};
use tokio::{
    runtime,
    sync::mpsc::{Receiver, channel},
};

/// The keys, clicks and changes of size. The reading ends when the receiver is dropped.
pub(super) fn read() -> io::Result<Receiver<io::Result<Event>>> {
    let (sender, receiver) = channel(1);
    let runtime = runtime::Builder::new_current_thread().build()?;
    let forward = async move {
        let mut events = EventStream::new().take_until(Box::pin(sender.closed()));
        while let Some(event) = events.next().await {
            // If the receiver is gone, the stream ends.
            let _ = sender.send(event).await;
        }
    };
    thread::Builder::new()
        .name("tracer-keys".to_owned())
        .spawn(move || runtime.block_on(forward))?;
    Ok(receiver)
}
