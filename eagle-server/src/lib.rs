//! EagleDB's server: everything between the sockets and the storage engine.
//!
//! [`main`] is the interface of this crate. The lower layers are the crates in `crates/`; `docs/architecture.md` has the map.

#![forbid(unsafe_code)]

mod audit;
mod background;
mod command;
mod exposition;
mod indexing;
mod memory;
mod net;
mod node;
mod opening;
mod pubsub;
#[cfg(feature = "testing")]
pub mod reference;
mod repl;
mod server;
mod session;
mod tracking;

pub use server::startup::main;
