//! What an agent knows, as plain types: events, the snapshot with its facts about the node, recordings and the history.
//!
//! The agent writes these types, and the diagnosis reads them. Nothing here reads the host, so the crate builds on any
//! operating system.

pub mod change;
pub mod data_path;
pub mod directory;
pub mod each;
pub mod event;
pub mod facts;
pub mod fails;
pub mod flow;
pub mod history;
pub mod hook;
pub mod looked_up;
pub mod name_pattern;
pub mod neighbour_limits;
pub mod neighbours;
pub mod nodes;
pub mod observation;
pub mod owner;
pub mod past;
pub mod peer_counts;
pub mod peer_rows;
pub mod platform;
pub mod protocol;
pub mod question;
pub mod range;
pub mod recording;
pub mod rule;
pub mod setting;
pub mod snapshot;
pub mod text;
pub mod time;
pub mod trace;
pub mod typo;
pub mod watch;
