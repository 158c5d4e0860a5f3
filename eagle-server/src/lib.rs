//! EagleDB's server: everything between the sockets and the storage engine.
//!
//! Layers; each uses only those to its right:
//! `main, server, cron -> net -> command -> {cluster, persist, session, acl} -> {config, metrics} -> eagle-core`.

#![forbid(unsafe_code)]

pub mod acl;
mod admin;
mod affinity;
mod bus_error;
mod clock;
pub mod cluster;
pub mod command;
pub mod config;
mod cron;
mod debug_sleep;
mod defrag;
mod eviction;
mod exposition;
mod give_back;
mod log;
mod memory_bound;
mod memory_release;
pub mod metrics;
pub mod net;
pub mod node;
mod oom_score;
mod opening;
mod ordered;
mod paging;
pub mod persist;
mod pool_disk;
pub mod pressure;
mod proc_title;
mod propagation;
pub mod pubsub;
mod read_ahead;
mod reconfigure;
#[cfg(test)]
mod reference;
pub mod repl;
pub mod script;
mod server;
mod service_manager;
pub mod session;
mod shared;
pub mod shutdown;
mod signals;
mod socket;
mod spare_time;
mod startup;
pub mod tls;
pub mod tracking;
mod whole_file;

pub use startup::main;
