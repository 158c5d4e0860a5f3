//! Connections for MIGRATE. They are kept for a while after use, because a resharding sends thousands of MIGRATEs to
//! one node.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep_until};

use crate::outbound::{Client, within};
use eagle_tls::Connector;

/// The most unused connections per thread.
const IDLE_MAX: usize = 64;
/// How long an unused connection is kept.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);
/// The most bytes per write. The time limit applies to each write.
const WRITE_BYTES_MAX: usize = 64 * 1024;

/// The key of the connection cache: a request can only use a connection with the same target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Host name or address.
    pub host: String,
    /// Client port; `None` if the given one is invalid.
    pub port: Option<u16>,
    /// Whether AUTH is sent. A connection that was authenticated is never reused for a request without credentials.
    pub with_auth: bool,
}

/// One connection.
#[derive(Debug)]
pub struct Socket {
    client: Client,
    /// The database selected on this connection, if known.
    pub db: Option<i64>,
    /// The versions of payloads that the other server has refused.
    pub refused_versions: Vec<u16>,
}

impl Socket {
    /// Connects and encrypts within `limit`. Each transfer logs in itself, with the credentials of its request.
    pub async fn connect(
        target: &Target,
        connector: Option<&Connector>,
        limit: Duration,
    ) -> io::Result<Socket> {
        let port = target.port.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(Socket {
            client: within(limit, Client::open(&target.host, port, connector)).await?,
            db: None,
            refused_versions: Vec::new(),
        })
    }

    pub fn is_tls(&self) -> bool {
        self.client.stream.is_tls()
    }

    /// Sends all of `bytes`.
    pub async fn write(&mut self, bytes: &[u8], limit: Duration) -> io::Result<()> {
        for chunk in bytes.chunks(WRITE_BYTES_MAX) {
            within(limit, self.client.send(chunk)).await?;
        }
        Ok(())
    }

    /// Reads one line, without its end.
    pub async fn read_line(&mut self, limit: Duration) -> io::Result<Bytes> {
        within(limit, self.client.receive_line()).await
    }
}

/// The unused connections of one thread.
#[derive(Debug, Default)]
pub struct SocketCache {
    /// Oldest first.
    idle: Vec<(Target, Socket, Instant)>,
    /// A task is waiting to close old connections.
    swept: bool,
    /// How many unused connections all threads have.
    kept: Arc<AtomicUsize>,
    /// How many of them are in this cache.
    counted: usize,
}

impl SocketCache {
    /// An empty cache. `kept` counts the connections of all caches.
    pub fn new(kept: Arc<AtomicUsize>) -> SocketCache {
        SocketCache {
            kept,
            ..SocketCache::default()
        }
    }

    /// Takes an unused connection to `target` out of the cache.
    pub fn take(&mut self, target: &Target) -> Option<Socket> {
        let at = self.idle.iter().rposition(|(to, ..)| to == target)?;
        let (_, socket, _) = self.idle.remove(at);
        self.count();
        Some(socket)
    }

    /// Keeps a connection for the next transfer to `target`. If the cache is full, the oldest one is closed.
    ///
    /// Call it inside a `LocalSet`: a task there closes old connections.
    pub fn keep(cache: &Rc<RefCell<SocketCache>>, target: &Target, socket: Socket) {
        let mut this = cache.borrow_mut();
        if this.idle.len() == IDLE_MAX {
            this.idle.remove(0);
        }
        this.idle.push((target.clone(), socket, Instant::now()));
        this.count();
        if !std::mem::replace(&mut this.swept, true) {
            tokio::task::spawn_local(sweep(cache.clone()));
        }
    }

    fn count(&mut self) {
        let before = std::mem::replace(&mut self.counted, self.idle.len());
        self.kept.fetch_add(self.idle.len(), Ordering::Relaxed);
        self.kept.fetch_sub(before, Ordering::Relaxed);
    }

    /// Closes connections that are too old at `now`. Returns when the next connection expires.
    fn close_old(&mut self, now: Instant) -> Option<Instant> {
        self.idle
            .retain(|(_, _, since)| *since + IDLE_TIME_MAX > now);
        self.count();
        let next = self
            .idle
            .first()
            .map(|(_, _, since)| *since + IDLE_TIME_MAX);
        self.swept = next.is_some();
        next
    }
}

async fn sweep(cache: Rc<RefCell<SocketCache>>) {
    let mut next = Some(Instant::now() + IDLE_TIME_MAX);
    while let Some(at) = next {
        sleep_until(at).await;
        next = cache.borrow_mut().close_old(Instant::now());
    }
}
