//! EagleDB's server: everything between the sockets and the storage engine.
//!
//! [`main`] is the interface of this crate. The hidden modules are public only because released versions had them.
//! The lower floors are the crates in `crates/`; `docs/architecture.md` has the map.

#![forbid(unsafe_code)]

mod background;
mod exposition;
mod indexing;
mod memory;
mod opening;
mod released;
mod server;

#[doc(hidden)]
pub mod command;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod pubsub;
#[doc(hidden)]
pub mod repl;
#[doc(hidden)]
pub mod session;
#[doc(hidden)]
pub mod tracking;

#[doc(hidden)]
pub use released::*;
pub use server::startup::main;
