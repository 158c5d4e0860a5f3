//! Atomic slot migration: slots move to another node with all their keys, and change their owner in one step.
//!
//! ```text
//!   source                                                  target
//!   ESTABLISH --------------------------------------------> hides the slots
//!   the keys as requests, and their changes meanwhile ----> runs them
//!   SNAPSHOT-EOF -----------------------------------------> gets them to its disk and its replicas
//!            <--------------------------------------------- REQUEST-PAUSE
//!   holds writers of these slots; the rest; PAUSED -------> the same for the rest
//!            <--------------------------------------------- REQUEST-FAILOVER
//!   saves the grant; FAILOVER-GRANTED --------------------> holds writers; claims the slots in a new epoch
//!   gives the slots up <------------- the bus ------------> hears that the claim stands, and serves the slots
//!   deletes their keys <----------------------------------- CONFIRMED
//! ```
//!
//! The upper-case words are subcommands of `CLUSTER SYNCSLOTS`, as in Valkey 9. The code is in three places:
//!
//! - `state/moves/` decides who owns the slots, and keeps what must survive a restart ([`SavedMoves`]).
//! - This module has the [jobs](Job): the progress of each move, for operators and for the threads that do the work.
//! - `command/service/moves` sends the keys; `command/gate/importing.rs` admits them on the target.

mod job;
mod jobs;
mod saved;

pub use job::{Inbound, Job, Phase, Role, Status};
pub use jobs::Jobs;
pub use saved::{Move, SavedMoves, Stage, parse_ranges, ranges_text};
