//! TLS on the client port, where most connections and most requests are.
//!
//! rustls makes the handshake. Then it hands over the keys, as it does for TLS in the kernel, and the records are
//! framed here and encrypted by its ciphers. A connection of rustls would do that too, but this way:
//!
//! - An idle connection has no buffer. Records are decrypted in one buffer of the thread.
//! - No copy of a request stays behind unwiped. It may have a password.
//! - Reading never writes, and a write is complete only when the socket has all of it. So the reactor, `io_uring`, and
//!   the threads that send to replicas can treat the connection like a socket.
//! - A key's use is counted in bytes. rustls counts records, and would end a busy client of TLS 1.2 after 16 million
//!   replies, however short.

mod handshake;
mod keys;
mod open;
mod records;
mod seal;
#[cfg(test)]
mod tests;

pub use handshake::{Accepted, Handshake};
pub use open::RECORD_BYTES_MAX;
pub use records::{Records, Wire};
