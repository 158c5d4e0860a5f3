//! The one way to another server.
//!
//! [`Dial`] connects from `bind-source-addr` and makes the TLS handshake. On its stream, [`Client`] serves tasks and
//! [`BlockingClient`] serves threads. The bus, the replication stream and the pipelines of forwarding read their streams themselves.

mod blocking;
mod client;
mod dial;
mod login;

pub use blocking::BlockingClient;
pub use client::{Client, error_text};
pub use dial::{ConnectError, Dial, follow_source, source};
pub(crate) use dial::{REFUSED, within};
pub use login::{Login, auth_request, configured_auth, needs_no_password};
