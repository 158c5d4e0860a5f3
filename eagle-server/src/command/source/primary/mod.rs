//! Following a primary, on a thread of its own.
//!
//! ```text
//!   run    connects, introduces this node, and asks for the stream (PSYNC); again after each disconnect
//!   load   full synchronisation: a snapshot replaces the dataset                        (all or nothing)
//!   apply  the stream: runs each request like a client's, and adds it to the log ring   (both or neither)
//! ```
//!
//! The log ring holds the primary's stream byte for byte. So its head is the offset that this node has applied, even
//! after a crash of either process. Only a request that this node has refused is replaced, by a
//! [filler](eagle_base::propagation::filler) of the same length. An unsupported command or value [ends the link](obstacle).
//! A write that fails here makes the copy [incomplete].

mod apply;
mod framing;
mod incomplete;
mod load;
mod lossless;
mod obstacle;
mod run;
mod shortage;

pub(in crate::command) use run::run;

use crate::node::Node;
use crate::repl::Link;
use eagle_core::store::{Access, Guard};
use std::io;

/// Changes the history, unless the link has ended.
fn while_followed(
    node: &Node,
    link: &Link,
    change: impl FnOnce(&Guard) -> io::Result<()>,
) -> io::Result<()> {
    let keyspace = &node.keyspace;
    let (guard, mut worker) = (keyspace.pin(), keyspace.worker());
    // Whether the link has ended does not change while any slot is locked.
    let _locked = keyspace.view(&mut worker, &guard, Access::Slots(&[0]), 0);
    if link.has_ended() {
        return Err(io::ErrorKind::Interrupted.into());
    }
    change(&guard)
}
