//! Asking the kernel which clients have closed their connections.
//!
//! Redis has one thread, which sees events of all connections in order: if A disconnects and then B sends a command,
//! A is gone when that command runs. Here each thread sees only its own connections, so another thread's client may
//! have disconnected unnoticed. Ask the kernel before serving or counting such a client.

use super::ClientInfo;
use eagle_core::process;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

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

/// Leaves out the clients that have closed their side and have no more requests to run, except `own`, whose request is being
/// answered.
pub(crate) fn without_gone(mut clients: Vec<Arc<ClientInfo>>, own: u64) -> Vec<Arc<ClientInfo>> {
    if clients.iter().any(|client| client.id != own) {
        let sockets: Vec<RawFd> = clients.iter().map(|client| client.fd).collect();
        // A client's thread may have closed the socket since the list was made.
        let ended = process::hung_up_or_closed(&sockets).into_iter();
        let gone: hashbrown::HashSet<u64> = (ended.map(|at| &clients[at]))
            .filter(|client| !has_requests(client))
            .map(|client| client.id)
            .collect();
        clients.retain(|client| client.id == own || !gone.contains(&client.id));
    }
    clients
}

/// Whether requests that a client has sent may still run. Those behind a blocked command never do.
fn has_requests(client: &ClientInfo) -> bool {
    // In this order: the bytes go from the socket into the buffer.
    !client.blocked.load(Relaxed)
        && (process::has_unread(client.fd) || client.query_bytes.load(Relaxed) > 0)
}
