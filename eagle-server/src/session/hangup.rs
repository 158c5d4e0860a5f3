//! Asking the kernel which clients have closed their connections.
//!
//! Redis has one thread, which sees events of all connections in order: if A disconnects and then B sends a command,
//! A is gone when that command runs. Here each thread sees only its own connections, so another thread's client may
//! have disconnected unnoticed. Ask the kernel before serving or counting such a client.

use super::ClientInfo;
use eagle_core::process;
use std::os::fd::RawFd;
use std::sync::Arc;

/// Whether a client has closed its side of the connection.
///
/// The check goes by the socket's number. If the client's thread closes that socket meanwhile, the number may belong
/// to another client, so the caller must prevent that where it matters.
pub fn has_hung_up(client: &ClientInfo) -> bool {
    !process::hung_up(&[client.fd]).is_empty()
}

/// Those of `clients` that have closed their side.
pub fn hung_up(clients: &[Arc<ClientInfo>]) -> impl Iterator<Item = &Arc<ClientInfo>> {
    let sockets: Vec<RawFd> = clients.iter().map(|client| client.fd).collect();
    let ended = process::hung_up(&sockets);
    ended.into_iter().map(|at| &clients[at])
}
