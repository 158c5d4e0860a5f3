//! MIGRATE: sends serialized keys to another node, and reads one reply for each.
//!
//! # Why no acknowledged write is lost
//!
//! Redis blocks the whole server while it sends keys. Here, only clients that write to the same hash slots wait:
//!
//! ```text
//!   1  slots locked     values are serialized; the slots are added to `SlotsInTransfer`
//!   2  no lock          keys are sent, replies are read                        (this module)
//!   3  slots locked     keys accepted by the other node are deleted, if they have not changed
//!   4                   the slots are removed from `SlotsInTransfer`
//! ```
//!
//! Between 1 and 4, a write command finds its slot in transfer, releases the lock and tries again a little later.
//! Reads continue, as clients are sent here for these keys until step 3. The transfer is a task of its own, so it
//! continues even if its client disconnects.
//!
//! Large values are serialized between 1 and 2, on a separate thread: see `command::run::bulk`. Such a value is
//! serialized completely before it is sent, and received completely before the other node creates the key. That needs
//! memory besides the pool: on this side the size of the payload, on the other side up to six times the size of the
//! value, as all elements are decoded first. At most two values are serialized or decoded at the same time.
//!
//! Keys can still change between 1 and 3 by expiry, or by a command on all slots (FLUSHALL, SWAPDB). So step 3
//! compares the expiry and, after such a command, also the value. If a key is gone, nothing is left to do: the result
//! is the same as if it had been deleted after MIGRATE. If a key differs, it stays and MIGRATE returns an error. So
//! no write is deleted here before it was sent.
//!
//! While clients are paused, step 3 waits, because a pause guarantees that the data does not change.
//!
//! If a step fails or the process dies, the key is still here. At worst both nodes have it, and the slot's owner in
//! the cluster decides which copy counts. Redis promises the same.

mod slots;
mod socket;
mod transfer;
mod version;

pub use slots::{SlotClaim, SlotsInTransfer};
pub use socket::{SocketCache, Target};
pub use transfer::{Credentials, Item, Report, Transfer, TransferError};
