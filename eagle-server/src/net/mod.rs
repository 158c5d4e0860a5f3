//! Sockets: accepting connections, spreading them over the workers, moving bytes.

mod accept;
mod connection;
mod workers;

pub use accept::listener::{Listener, bind_all, bind_configured, bind_unix};
pub use accept::listening::Listening;
pub use workers::worker::{Incoming, Pool};
