//! The numbers that decide a verdict: one name, one value and one reason for each. Times are in seconds.
//!
//! Facts of a protocol, such as ports, and limits of what is displayed stay next to the code that uses them.

mod connections;
mod counts;
mod names;
mod node;
mod pods;
mod timing;
mod traces;
mod traffic;
mod work;

pub use connections::*;
pub use counts::*;
pub use names::*;
pub use node::*;
pub use pods::*;
pub use timing::*;
pub use traces::*;
pub use traffic::*;
pub use work::*;
