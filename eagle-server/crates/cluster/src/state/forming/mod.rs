//! `cluster-form`: nodes find each other through seeds, form one cluster, and join it.
//!
//! ```text
//!              all seeds are empty, and the node with the lowest ID proposes
//!  empty ---------------------------------------------------------------------> promised (saved)
//!   |  ^------------------- the founder has given that attempt up -----------------'   |
//!   |                                                                                  |
//!   '--- a member's table: as a replica ---> member <--- a table with this node in it -'
//! ```
//! A *table* is the text of a member's `nodes.conf`. The founder makes the first one when all have promised (`founding.rs`).
//! Every other node enters by copying a table (`entering.rs`). Members find nodes that have moved, admit new replicas, and
//! forget replaced nodes (`member.rs`). `eagle-server/docs/bus.md` has the argument for safety.
//!
//! Invariants:
//! 1. A node consents to one attempt at a time. Its promise is saved before it is sent, and ends only when the attempt has ended.
//! 2. A node consents only if each address of its seeds belongs to an empty node that takes part in the same attempt.
//! 3. Only the founder's table gives slots to a node. Every later node is a replica, which is elected only with a copy of the data.
//! 4. No MEET is sent. A member adds only nodes that already share a node ID with its cluster, so two clusters never merge.

mod entering;
mod founding;
mod member;
mod message;
mod placement;
mod probes;
mod progress;

pub(super) use progress::Forming;
pub use progress::{Line, Lookup};
