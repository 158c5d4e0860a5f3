//! The checks before a request runs: whether it may run now, and for this client.

pub(in crate::command) mod admit;
pub(in crate::command) mod headroom;
mod importing;
mod perform;
pub(in crate::command) mod slot_usage;
mod young_script;

pub use perform::run;
pub use slot_usage::{Counted, counted, follow_slot_stats};
