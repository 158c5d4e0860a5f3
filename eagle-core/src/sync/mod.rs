//! Synchronisation primitives of the storage engine: atomics that loom can replace, the sequence lock of a slot, the
//! biased lock, the lock queue, epoch-based reclamation, and the time spent waiting for locks. Prefetching and the choice of vector
//! instructions are here too.
//!
//! This module imports nothing from the crate. With `--cfg loom`, only what the models need is compiled. (The epochs
//! of crossbeam are not modelled; they are trusted.)

mod bias;
#[cfg(not(loom))]
pub(crate) mod hold;
#[cfg(not(loom))]
pub(crate) mod loan;
pub(crate) mod lock_queue;
mod prefetch;
pub mod primitive;
#[cfg(not(loom))]
pub(crate) mod scratch;
pub(crate) mod six_bits;
mod slot_seq;
mod vectors;
#[cfg(not(loom))]
pub mod waiting;

pub use bias::Bias;
pub use prefetch::prefetch;
pub use slot_seq::{ReadStamp, SlotSeq, WriteGuard};
pub(crate) use vectors::vectorised;

#[cfg(not(loom))]
pub use crossbeam_epoch::{Guard, pin};
