//! Operations on keys of any type: scans, random keys, copies, and whole databases.

mod clock;
mod copy;
pub(super) mod cost;
mod databases;
pub(super) mod density;
mod prefixed;
pub(super) mod sample;
mod scan;
