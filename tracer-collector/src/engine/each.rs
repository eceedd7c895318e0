//! Follows single calls for `tracer calls --each --for`: the failures from the events, and the others from a ring of their own.
//!
//! One thread serves all followers, and sleeps while there is none. Its lines go only to the followers, so the names of successful
//! lookups reach no log, metric or history. The kernel reports the calls of all containers at first, so that a new pod loses none.
//! The thread then mutes those that nobody has asked for.

mod connections;
mod ends;
mod follower;
mod parts;
mod pods;
mod session;

use std::{
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result};
use tokio::sync::mpsc::Receiver;
use tracer_model::{each::Line, question::Scope};

pub(super) use self::parts::Parts;
use self::{follower::Follower, session::Session};
use crate::bpf::maps::EachMaps;

/// See the module.
pub struct Each(mpsc::Sender<Follower>);

impl Each {
    pub(super) fn start(mut maps: EachMaps, parts: Parts) -> Result<Self> {
        // An agent that was killed may have left them in use.
        maps.close();
        let (sender, followers) = mpsc::channel();
        let run = move || {
            while let Ok(first) = followers.recv() {
                match Session::open(&mut maps, &parts) {
                    Ok(session) => session.run(first, &followers),
                    Err(error) => tracing::error!("cannot follow single calls: {error:#}"),
                }
                maps.close();
                crate::sys::trim_memory();
            }
        };
        let thread = thread::Builder::new().name("tracer-each".to_owned());
        thread.spawn(run).context("cannot start a thread")?;
        Ok(Self(sender))
    }

    /// The lines about the calls of the next `duration`. The head comes once the kernel reports calls. The end has only what no gap
    /// has reported, and is missing after an error. Dropping the receiver ends the work.
    pub fn follow(&self, scope: Scope, duration: Duration) -> Receiver<Arc<Line>> {
        let (follower, lines) = Follower::new(scope, duration);
        let _ = self.0.send(follower); // without the thread, the lines end at once
        lines
    }
}
