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

/// Leaves out the clients that have closed their side, except `own`, whose request is being answered.
pub(crate) fn without_gone(mut clients: Vec<Arc<ClientInfo>>, own: u64) -> Vec<Arc<ClientInfo>> {
    if clients.iter().any(|client| client.id != own) {
        let gone: Vec<u64> = hung_up(&clients).map(|client| client.id).collect();
        clients.retain(|client| client.id == own || !gone.contains(&client.id));
    }
    clients
}
