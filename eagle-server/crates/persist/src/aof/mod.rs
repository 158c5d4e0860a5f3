//! The append-only files: every change to the dataset, in a format that redis-server and `redis-check-aof` can read.
//!
//! ```text
//! dir/appendonlydir/appendonly.aof.manifest       the list of files, in their order
//!                   appendonly.aof.2.base.rdb     the base: the dataset at one instant
//!                   appendonly.aof.2.incr.aof     an incremental file: the changes since, as requests
//!                   appendonly.aof.3.incr.aof     the next one
//! dir/appendonly.aof                              a single file, up to Redis 6: moved into the folder
//! ```
//!
//! # What the pool notes
//!
//! A start must decide whether to use the pool or these files. The pool wins if it has all their data. The files win if
//! somebody else wrote to them or copied them into place: redis-server, or a restored backup. Their content does not
//! show that, so the pool holds a note on the files ([`written`]), which must always match them:
//!
//! - [`Ledger::begin`](written::Ledger::begin) makes the note once the dataset is open or loaded, before the first
//!   write;
//! - [`Ledger::wrote`](written::Ledger::wrote) updates it after each `write` to the last incremental file, with the
//!   bytes and the position in the log ring that the files now reach;
//! - [`Ledger::change`](written::Ledger::change) makes every change of the manifest, so that the note fits even after
//!   a crash in between.
//!
//! The files contain the replication stream as it is in the log ring, with two differences: they have `#` lines and a
//! SELECT at the start of a file, and may lack PING and REPLCONF. After a crash the last file may have more than the
//! note says; [`Resume`](written::Resume) tells where to cut it off, and where in the ring to continue.
//!
//! # Writing
//!
//! ```text
//!   log ring --writer--> last incremental file --durable--> replies that wait for the disk
//!   keyspace --rewrite--> new base, and a new incremental file from its cut on
//!                 log: settings and state
//! ```

mod durable;
mod files;
mod gathering;
mod growing;
mod left_at;
mod log;
mod on_disk;
pub mod requests;
mod rewrite;
mod spare_room;
pub mod sum;
mod watch;
mod writer;

pub mod content;
pub mod form;
pub mod found_files;
pub mod lost_end;
pub mod manifest;
pub mod newer;
pub mod offset;
pub mod read;
pub mod tail;
pub mod verify;
pub mod written;

pub use durable::Durable;
pub use log::{AppendLog, Figures, Mode, Terms};
pub use on_disk::OnDisk;
pub use rewrite::Job;

pub use found_files::FoundFiles;
pub use left_at::{leave, leave_late};
pub use manifest::{AofPlace, Manifest, ManifestError, Part};
