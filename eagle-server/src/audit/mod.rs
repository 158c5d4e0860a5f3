//! The audit log: who has logged in, who was refused, and who has changed what.
//!
//! [`record`] emits a `tracing` event, `line` turns it into JSON, `floods` sums up what comes too often, and a thread in `file` writes the
//! rest. No caller waits for the disk. Callers pass names only: no secret, no key and no value.

mod file;
mod floods;
mod line;

pub(crate) use file::{finish, is_on, loss, start};
pub(crate) use line::{Entry, Kind, record};
