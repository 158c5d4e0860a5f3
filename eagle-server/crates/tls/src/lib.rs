//! TLS, on rustls: from the `tls-*` directives to encrypted connections.
//!
//! ```text
//!   directives --> context: certificates, authorities, suites --> live: the context in force
//!                    ^                                              |
//!   files ------> renewal                  port: clients <----------+
//!                    stream: links between nodes, metrics port <----+
//! ```
//!
//! As in Redis, a peer is trusted if one of the configured authorities vouches for its certificate, and OpenSSL
//! decides that. The names in the certificate are not compared with the peer's address: nodes know each other by IP
//! addresses that change.

#![forbid(unsafe_code)]

mod authorities;
mod certificate;
mod context;
mod failure;
mod issuing;
mod key;
mod live;
mod pem;
mod port;
mod renewal;
mod resumption;
mod signature;
mod stream;
mod suites;
mod tally;
mod verify;

pub use certificate::Summary;
pub use context::{ClientFiles, Context};
pub use failure::explained;
pub use issuing::{Issued, Purpose};
pub use live::LiveTls;
pub use port::{
    Accepted, Handshake, HandshakeQueue, RECORD_BYTES_MAX, Records, Wire, accept_client,
};
pub use stream::{Acceptor, BlockingStream, Connector, HANDSHAKE_TIME_MAX, Stream};
pub use tally::{Count, Tally};
