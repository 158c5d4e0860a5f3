//! TLS, on rustls: from the `tls-*` directives to encrypted connections.
//!
//! ```text
//!   directives --> setup: certificates, authorities, suites ----> live: the context in force
//!                    ^                                              |
//!   files ------> renewal                  port: clients <----------+
//!                    stream: links between nodes, metrics port <----+
//! ```
//!
//! As in Redis, a peer is trusted if one of the configured authorities vouches for its certificate, and OpenSSL
//! decides that. The names in the certificate are not compared with the peer's address: nodes know each other by IP
//! addresses that change.

#![forbid(unsafe_code)]

mod context;
mod failure;
mod live;
mod port;
mod renewal;
#[cfg_attr(not(feature = "openssl"), path = "without_openssl.rs")]
mod setup;
mod stream;
mod tally;

pub use context::{ClientFiles, Context, Summary};
pub use failure::explained;
pub use live::LiveTls;
pub use port::{
    Accepted, Handshake, HandshakeQueue, RECORD_BYTES_MAX, Records, Wire, accept_client,
};
#[cfg(feature = "openssl")]
pub use setup::{Issued, Purpose};
pub use stream::{Acceptor, BlockingStream, Connector, HANDSHAKE_TIME_MAX, Stream};
pub use tally::{Count, Tally};

/// The error text with which a build without OpenSSL refuses to use TLS.
#[cfg(not(feature = "openssl"))]
pub const NO_OPENSSL: &str = "this build lacks OpenSSL; `cargo build --release` includes it";
