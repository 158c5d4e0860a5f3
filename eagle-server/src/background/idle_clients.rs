//! Implements the directive `timeout`, which closes idle client connections.

use crate::node::Node;
use crate::session::{ClientInfo, ClientKind};
use eagle_core::process::has_unread;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Closes clients that have been idle for longer than `timeout`, except those that only listen (pub/sub and the
/// like).
pub(super) fn close_idle(node: &Node, clients: &[Arc<ClientInfo>], now_ms: u64) {
    /// While a script has been running for this long, a client with a pending request does not count as idle.
    const SLOW_SCRIPT: Duration = Duration::from_millis(100);
    let idle_max_ms = u64::from(node.config.load().clients.timeout) * 1000;
    if idle_max_ms == 0 {
        return;
    }
    let has_slow_script = (Instant::now().checked_sub(SLOW_SCRIPT))
        .is_some_and(|time| node.scripts.running.runs_since(time));
    for client in clients {
        let has_request =
            || client.query_bytes.load(Ordering::Relaxed) > 0 || has_unread(client.fd);
        let idle_ms = idle_ms(client, now_ms, has_slow_script && has_request());
        let may_be_silent = client.kind() != ClientKind::Normal
            || client.monitors.load(Ordering::Relaxed)
            || client.sends_slots.load(Ordering::Relaxed);
        if idle_ms > idle_max_ms && !may_be_silent && !client.blocked.load(Ordering::Relaxed) {
            tracing::debug!("Closing idle client: id={} addr={}", client.id, client.addr);
            client.kill();
        }
    }
}

/// Returns for how many milliseconds a client has been idle. A client counts as active when it starts a command, when it transfers bytes,
/// and while it waits for a reply (`awaits_reply`).
fn idle_ms(client: &ClientInfo, now_ms: u64, awaits_reply: bool) -> u64 {
    let bytes = client.bytes_in.value() + client.bytes_out.value();
    let (seen, seen_at_ms) = &mut *client.last_traffic.lock();
    if std::mem::replace(seen, bytes) != bytes || awaits_reply {
        *seen_at_ms = now_ms;
    }
    now_ms.saturating_sub(client.last_active_ms().max(*seen_at_ms))
}
