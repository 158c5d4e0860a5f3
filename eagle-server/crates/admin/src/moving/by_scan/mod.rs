//! `eagledb move --by-scan`: a move from a server or a cluster that forbids replication.
//!
//! ```text
//!   1. collect the names of the keys that change   3. copy those keys again and again, and compare both sides
//!   2. copy all keys, by SCAN, DUMP and RESTORE    4. the writers stop; copy the rest, and compare again
//! ```
//! A key is read again after each report of a change, so its last copy has its last value. Until the clients stop writing, two keys may
//! have been copied at different moments. The move never writes to the old servers. Each key is copied from the old owner of its slot
//! to the new owner.
//!
//! The reports of changed keys only tell which keys to copy. The proof that the copy is complete is the last comparison of both sides. That
//! comparison is valid only if no client writes to an old primary while it runs, and if both sides have kept the same primaries and slots
//! during the whole move.

mod changes;
mod copier;
mod hot_keys;
mod indexes;
mod libraries;
mod new_primaries;
mod old_primary;
mod pieces;
mod side;
mod steps;
mod witness;

pub(super) use steps::run;
