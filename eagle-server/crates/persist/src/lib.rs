//! Data in files: the RDB format, snapshots, append-only files, and loading them.

pub mod aof;
mod backlog;
pub mod encoder;
mod large_key;
pub mod lineage;
pub mod load;
pub mod loading;
pub(crate) mod member_expiry;
pub(crate) mod pace;
mod pieces;
pub mod rdb;
pub mod saving;
mod sink;
pub mod snapshot;
mod spool;
mod staged;

pub use loading::Loading;
pub use saving::Saving;
