//! Following a primary, on a thread of its own.
//!
//! ```text
//!   run    connects, introduces this node, and asks for the stream (PSYNC); again after each disconnect
//!   load   full synchronisation: a snapshot replaces the dataset                        (all or nothing)
//!   apply  the stream: runs each request like a client's, and adds it to the log ring   (both or neither)
//! ```
//!
//! The log ring holds the primary's stream byte for byte. So its head is the offset that this node has applied, even
//! after a crash of either process. Only where this node has refused a request, [something else](crate::propagation::filler) of the
//! same length stands there. What this server does not have at all [ends the link](obstacle).

mod apply;
mod framing;
mod load;
mod obstacle;
mod run;
mod shortage;

pub(in crate::command) use run::run;
