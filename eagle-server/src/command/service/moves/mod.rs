//! The work of [atomic slot migration](crate::cluster::moves).
//!
//! ```text
//!   watch      one thread: starts the others, ends jobs that cannot go on, has copies deleted
//!   export     a thread for each job of the source: its attempts, and the handover
//!   attempt    one connection to the target, from ESTABLISH to the grant
//!   copier     the keys and their changes as requests; `pieces` for large values
//!   fetch      a thread of the target that asks the source to begin (CLUSTER MIGRATION IMPORT)
//!   libraries  the functions that such a target takes from the source
//!   refusal    finds out why a Valkey has ended an import
//!   replicas   tells replicas which slots are hidden
//! ```

mod attempt;
mod begin;
mod changes;
mod copier;
mod elements;
mod export;
mod fetch;
mod libraries;
mod link;
mod members;
mod outgoing;
mod pause;
mod pieces;
mod refusal;
mod replicas;
mod watch;

pub(in crate::command) use begin::{begin, forget_ended, keep};
pub(in crate::command) use libraries::dump_libraries;
pub(in crate::command) use pause::paused_slot;
pub(in crate::command) use replicas::{announce, hear_ping};
pub use watch::{restore, watch};

/// Why an attempt has ended early.
#[derive(Debug)]
enum Failure {
    /// Another attempt may succeed.
    Passing(String),
    /// None will.
    Lasting(String),
    /// The job was ended by others, or the server shuts down.
    Stopped,
}

/// The capability by which two EagleDB nodes know each other (`CLUSTER SYNCSLOTS CAPA`). Valkey ignores it.
pub(in crate::command) const CAPABILITY: &str = "eagledb";
