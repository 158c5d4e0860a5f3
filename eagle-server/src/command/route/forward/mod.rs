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

pub(in crate::command) use flows::{hung_up_if_lost, silenced};
pub use listen::serve_relay;
pub(super) use track::is_tracked;
pub(in crate::command) use transaction::queue;
