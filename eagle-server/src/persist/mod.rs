//! Data in files: the RDB format, snapshots, append-only files, and loading them.

pub mod aof;
pub mod encoder;
pub mod lineage;
pub mod load;
pub mod loading;
pub(crate) mod member_expiry;
pub(crate) mod pace;
pub mod rdb;
pub mod saving;
pub mod snapshot;
mod staged;

pub use loading::Loading;
pub use saving::Saving;
