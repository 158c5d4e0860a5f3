//! Fences keep unanswered writes of a broken connection from running after later requests to the same node.
//!
//! When a connection is abandoned, its writes may still be in buffers of the network or of the other node, and may run
//! at any later time. Their clients are told that the outcome is unknown. Later requests, of these clients or of any
//! client that they inform, must run after these writes, unless the writes never run. So
//!
//! 1. the connection is reset, which drops the undelivered data in this machine's socket and TLS buffers;
//! 2. the fence of the node's address is raised before any client gets its error: no thread sends requests to that
//!    address, on any connection. Requests wait within their timeouts;
//! 3. over another connection, the node is told to close the broken one (`CLIENT KILL`). Its reply lowers the fence.
//!
//! A connection is identified by both its ID and its address, as the other node sees them, because that node reuses IDs
//! after a restart. If this node's login lacks permission for CLIENT KILL, the error reply still lowers the fence. Then
//! only writes that had already reached that node, or a proxy on the way, can still run late.
//!
//! The address of a node that is gone for good may keep its fence. Attempts to reach the node end soon after the last
//! request for it.

use super::Dialect;
use super::connect::{ConnectionName, connect};
use super::forwarded_request::encode;
use super::pool::Pool;
use crate::outbound::{ConnectError, error_text};
use bytes::Bytes;
use eagle_tls::Stream;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// How often waiting requests check the fence.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(2);
/// The time limits of successive attempts to reach the node. The first is short, as TCP retransmits ever more rarely on
/// a broken network; the last is long enough for a slow network.
const ATTEMPTS_MAX: [Duration; 3] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
];
/// The shortest pause between two attempts, and the longest pause while requests for the node keep coming.
const REST: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
/// Without any request for the node in this time, there are no further attempts until one comes.
const UNWANTED_MAX: Duration = Duration::from_secs(60);

/// Why requests were not sent in time.
pub(super) const UNCONFIRMED: &str =
    "the node has not confirmed the end of a broken connection, whose requests may still run";

/// The fences of all addresses, shared by all threads.
#[derive(Debug, Default)]
pub struct Fences(Mutex<HashMap<SocketAddr, Arc<Fence>>>);

impl Fences {
    /// The fence of an address. Fences that are down and used by no connection are forgotten.
    pub(super) fn at(&self, address: SocketAddr) -> Arc<Fence> {
        let mut fences = self.0.lock();
        if !fences.contains_key(&address) {
            fences.retain(|_, fence| fence.is_up() || Arc::strong_count(fence) > 1);
        }
        let fence = fences.entry(address);
        fence
            .or_insert_with(|| Arc::new(Fence::new(address)))
            .clone()
    }
}

/// Holds back requests to one address while that node may still run requests of a broken connection.
#[derive(Debug)]
pub(super) struct Fence {
    address: SocketAddr,
    is_up: AtomicBool,
    state: Mutex<FenceState>,
    /// Notified when a request is waiting for the fence.
    wanted: Notify,
}

#[derive(Debug, Default)]
struct FenceState {
    /// How often the fence was raised.
    raised: u64,
    /// Broken connections that the node has not ended yet.
    broken: Vec<ConnectionName>,
    /// Set if the node runs a slow script: when the node was asked, and its BUSY error.
    busy: Option<(Instant, String)>,
}

impl Fence {
    fn new(address: SocketAddr) -> Fence {
        Fence {
            address,
            is_up: AtomicBool::new(false),
            state: Mutex::default(),
            wanted: Notify::new(),
        }
    }

    /// Whether requests must wait.
    #[inline]
    pub fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Acquire)
    }

    /// The node's BUSY error, if it gave one to a question sent after `since`: the node would also reject a request
    /// that has waited since then. Call it while requests wait, as only waiting requests make the fence ask again
    /// promptly.
    pub fn refusal(&self, since: Instant) -> Option<String> {
        self.wanted.notify_one();
        let state = self.state.lock();
        let busy = state
            .busy
            .as_ref()
            .filter(|(asked_at, _)| *asked_at > since);
        busy.map(|(_, text)| text.clone())
    }

    /// Completes when requests may be sent. Fails with the reason if the node is busy, or the fence is still up at
    /// `until`.
    pub async fn passed(&self, until: Instant) -> Result<(), String> {
        let since = Instant::now();
        while self.is_up() {
            if let Some(busy) = self.refusal(since) {
                return Err(busy);
            }
            if Instant::now() >= until {
                return Err(UNCONFIRMED.to_owned());
            }
            sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Abandons a connection with unanswered writes. Call it inside a `LocalSet`, before their clients get an error.
    pub fn raise(
        self: &Arc<Fence>,
        stream: &Stream,
        name: Option<ConnectionName>,
        pool: &Rc<Pool>,
    ) {
        // Fails only if the connection is closed already.
        let _ = stream.socket().set_zero_linger();
        let mut state = self.state.lock();
        state.raised += 1;
        state.broken.extend(name);
        let was_up = self.is_up.swap(true, Ordering::AcqRel);
        drop(state);
        if !was_up {
            tokio::task::spawn_local(self.clone().lower(pool.clone()));
        }
    }

    /// Makes the node close the broken connections, and then lowers the fence.
    async fn lower(self: Arc<Fence>, pool: Rc<Pool>) {
        let mut wanted_at = Instant::now();
        for time_max in ATTEMPTS_MAX.iter().cycle() {
            let raised = self.state.lock().raised;
            let attempt = timeout(*time_max, self.end_broken(&pool)).await;
            if matches!(attempt, Ok(Ok(()))) && self.take_down(raised) {
                return;
            }
            sleep(REST.0).await;
            let rest = match wanted_at.elapsed() < UNWANTED_MAX {
                true => REST.1,
                false => Duration::MAX,
            };
            if timeout(rest, self.wanted.notified()).await.is_ok() {
                wanted_at = Instant::now();
            }
        }
    }

    /// Takes the fence down, unless it was raised again meanwhile.
    fn take_down(&self, raised: u64) -> bool {
        let mut state = self.state.lock();
        let is_done = state.raised == raised && state.broken.is_empty();
        if is_done {
            state.busy = None;
            self.is_up.store(false, Ordering::Release);
        }
        is_done
    }

    /// Sends the node a CLIENT KILL for each broken connection.
    async fn end_broken(&self, pool: &Pool) -> Result<(), ConnectError> {
        let (host, port) = (self.address.ip().to_string(), self.address.port());
        let mut client = connect(&host, port, Dialect::default(), &pool.login())
            .await?
            .client;
        let names = self.state.lock().broken.clone();
        let asked_at = Instant::now();
        let requests: Vec<Bytes> = names.iter().map(ConnectionName::encode_kill).collect();
        client.send(&requests.concat()).await?;
        for name in names {
            if let Some(text) = error_text(&client.receive_short().await?) {
                if text.starts_with("BUSY ") {
                    let refusal = ConnectError::Refused(text);
                    self.state.lock().busy = Some((asked_at, refusal.to_string()));
                    return Err(refusal);
                }
                tracing::warn!(
                    "{} does not let this node end a broken connection, whose requests may still run: {text}",
                    self.address
                );
            }
            self.state.lock().broken.retain(|other| *other != name);
        }
        Ok(())
    }
}

impl ConnectionName {
    /// The request that ends the connection.
    fn encode_kill(&self) -> Bytes {
        let (id, addr) = (self.id.to_string(), self.addr.as_bytes());
        encode(&[b"CLIENT", b"KILL", b"ID", id.as_bytes(), b"ADDR", addr])
    }
}
