//! Sockets: accepting connections, spreading them over the workers, moving bytes.

mod accept;
mod connection;
mod sentinel_port;
mod workers;

pub(crate) use accept::arrival::protect_bus;
pub use accept::listener::{Listener, bind_configured};
pub use accept::listening::Listening;
pub(crate) use sentinel_port::SentinelPort;
pub use workers::worker::Pool;
