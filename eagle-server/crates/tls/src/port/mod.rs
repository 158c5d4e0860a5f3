//! TLS on the client port, where most connections and most requests are.
//!
//! rustls performs the handshake and then hands over the keys, as it does for kernel TLS. This module frames the
//! records and encrypts them with the ciphers of rustls. The advantages over a rustls connection:
//!
//! - An idle connection has no buffer. Records are decrypted in one buffer per thread.
//! - No unwiped copy of a request, which may contain a password, stays in memory.
//! - Reading never writes, and a write is complete only when the socket has all of it. So the reactor, `io_uring`, and
//!   the threads that send to replicas can treat the connection like a socket.
//! - A key's use is counted in bytes. rustls counts records, and would disconnect a busy TLS 1.2 client after 16
//!   million replies, however short.

mod handshake;
mod keys;
mod open;
mod queue;
mod records;
mod seal;
#[cfg(all(test, feature = "openssl"))]
mod tests;

pub use handshake::{Accepted, Handshake, accept_client};
pub use open::RECORD_BYTES_MAX;
pub use queue::HandshakeQueue;
pub use records::{Records, Wire};
