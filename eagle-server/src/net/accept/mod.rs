//! Listening sockets, and a new connection until it is a client.

pub(super) mod admitted;
pub(super) mod arrival;
pub(super) mod handshake;
pub(super) mod listener;
pub(super) mod listening;
