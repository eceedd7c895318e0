//! What the live views share: the terminal, the event loop, the keys, and parts of the picture.

pub mod event_loop;
pub mod export;
mod input;
mod job_control;
pub mod keys;
pub mod terminal;
pub mod theme;
pub mod view;
pub mod widgets;
