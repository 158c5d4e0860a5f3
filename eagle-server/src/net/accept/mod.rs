//! Listening sockets, and a new connection until it is a client.

mod acceptor;
pub(super) mod admitted;
pub(super) mod arrival;
pub(super) mod handshake;
pub(super) mod listener;
pub(super) mod listening;
