//! `eagledb move --by-scan`: a move from a server or a cluster that forbids replication.
//!
//! ```text
//!   1. collect the names of the keys that change   3. copy those keys again and again, and compare both sides
//!   2. copy all keys, by SCAN, DUMP and RESTORE    4. the writers stop; copy the rest, and compare again
//! ```
//! A key is read after its change was reported, so its last copy has its last value. Until the writers have stopped, the copies of
//! two keys may be of different moments. The old side is only read. Each key goes from the old to the new owner of its slot.
//!
//! The change reports only drive the copying; they do not prove that the copy is complete. The last comparison proves that. It counts only
//! if no old primary has a write while it runs, and if both sides have kept the same primaries and slots throughout the move.

mod changes;
mod copier;
mod hot_keys;
mod libraries;
mod new_primaries;
mod old_primary;
mod pieces;
mod side;
mod steps;
mod witness;

pub(super) use steps::run;
