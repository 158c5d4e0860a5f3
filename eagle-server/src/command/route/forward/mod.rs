//! `cluster-routing proxy`: forwarding commands whose keys other nodes serve.
//!
//! [`Forwarding`] says what is done with each command; it stands in the command's row. How requests get to other nodes, and
//! why a client still sees its commands in order, stands at the head of [`eagle_cluster::proxy`].
//!
//! ```text
//!   call --decision--> forward --Owner, Script--> lane, pipelined       [owner]
//!                        |-------Split----------> part by part          [split]
//!                        |-------Wait, Errand---> a link of its own     [wait]
//!                        |-------WATCH, EXEC----> link, or lane         [transaction]
//!                        |-------Listen---------> the node's relay      [listen]
//!                        |-------Confirm--------> the nodes it wrote to [confirm]
//!                        |-------Whole----------> all nodes             [whole]
//!                        |-------Kill-----------> the node with a script [kill]
//! ```
//!
//! ACL rules are checked here, before anything is sent: the other node sees only this node as its client. A script's
//! calls can be checked only where it runs, so a restricted user's script runs there as that user.

mod await_sync;
mod confirm;
mod exact;
mod flows;
mod gather;
mod kill;
mod lane;
mod listen;
mod merge;
mod owner;
mod scan;
mod split;
mod track;
mod transaction;
mod wait;
mod wait_stay;
mod watch;
mod whole;

pub(in crate::command) use confirm::confirm;
pub(in crate::command) use flows::{hung_up_if_lost, silenced};
pub(in crate::command) use kill::kill;
pub use listen::serve_relay;
pub(in crate::command) use listen::{listen, subscribe_to_events};
pub(in crate::command) use owner::{forward, pass_on, tries_again};
pub(in crate::command) use split::split;
pub(in crate::command) use track::{is_tracked, track};
pub(in crate::command) use transaction::{ExecOutcome, exec, queue};
pub(in crate::command) use wait::follow;
pub(in crate::command) use whole::{ask_all_shards, whole};
