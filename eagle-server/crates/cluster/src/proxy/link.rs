//! Links: dedicated connections to other nodes. A link serves one client while that client blocks on, or watches, keys
//! of the other node.
//!
//! A link is taken for one purpose, and returned when nothing is pending on it. Dropping a link closes the connection,
//! which also ends the blocking or watching at the other node. Some unused links are kept for reuse.
//! `cluster-proxy-dedicated-connections` limits how many are in use, over all threads.

use super::Dialect;
use super::connect::{ConnectionName, connect};
use super::fence::Fence;
use super::forwarded_request::encode;
use super::pool::{Pool, ProxyShared};
use crate::outbound::{Client, Login};
use bytes::Bytes;
use eagle_core::resp::{Protocol, ReplyLimits};
use eagle_core::text::integer::parse_i64;
use eagle_tls::Stream;
use memchr::{memchr, memmem};
use std::cell::{Cell, RefCell};
use std::fmt;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout_at};

/// How long an unused link is kept.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// The most unused links of one thread to one node.
const IDLE_MAX: usize = 16;

/// Why there is no link.
#[derive(Debug)]
pub enum LinkError {
    /// The configured number of links is in use.
    TooMany,
    /// The connection failed.
    Failed(String),
}

impl fmt::Display for LinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkError::TooMany => f.write_str(
                "too many clients need a connection of their own (cluster-proxy-dedicated-connections)",
            ),
            LinkError::Failed(why) => f.write_str(why),
        }
    }
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> LinkError {
        LinkError::Failed(error.to_string())
    }
}

/// Gets the connection's ID by HELLO. Unlike CLIENT INFO, HELLO works while a slow script runs, and for users with few
/// permissions.
async fn id_by_greeting(client: &mut Client, protocol: Protocol) -> Result<i64, LinkError> {
    let version: &[u8] = match protocol {
        Protocol::Resp2 => b"2",
        Protocol::Resp3 => b"3",
    };
    let answer = client.call(&[b"HELLO", version]).await?;
    id_said(&answer)
        .ok_or_else(|| LinkError::Failed("the node's reply to HELLO has no client ID".to_owned()))
}

/// The connection ID in a reply to HELLO.
fn id_said(answer: &[u8]) -> Option<i64> {
    const NAME: &[u8] = b"$2\r\nid\r\n:";
    let rest = &answer[memmem::find(answer, NAME)? + NAME.len()..];
    parse_i64(&rest[..memchr(b'\r', rest)?])
}

/// Counts a link as in use until it is dropped.
#[derive(Debug)]
struct Counted(Arc<ProxyShared>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.links_in_use.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A connection to another node for one client.
#[derive(Debug)]
pub struct Link {
    wire: Wire,
    _counted: Counted,
}

#[derive(Debug)]
struct Wire {
    client: Client,
    host: String,
    port: u16,
    dialect: Dialect,
    /// The login used for it.
    login: Login,
    /// The ID of this connection at the other node (CLIENT ID).
    id: i64,
    name: Option<ConnectionName>,
    fence: Arc<Fence>,
    unused_since: Instant,
}

impl Wire {
    /// Whether nothing unexpected has arrived, and the connection has not ended.
    fn is_quiet(&self) -> bool {
        // TLS may have read ahead: data after the last reply, or the peer's close notification.
        if matches!(&self.client.stream, Stream::Tls(tls) if !tls.get_ref().1.wants_read()) {
            return false;
        }
        let nothing = self.client.stream.socket().try_read(&mut [0]);
        nothing.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}

impl Link {
    /// Whether the connection still seems to be open. Call it only while nothing is pending on it.
    pub fn is_alive(&self) -> bool {
        self.wire.is_quiet()
    }

    /// Completes when the node can no longer run requests of an earlier broken connection. Fails with the reason if
    /// that is not certain by `until`. Call it before sending a client's request.
    pub async fn passes_fence(&self, until: Instant) -> Result<(), String> {
        self.wire.fence.passed(until).await
    }

    pub(super) fn abandon(self, pool: &Rc<Pool>) {
        let wire = self.wire;
        wire.fence.raise(&wire.client.stream, wire.name, pool);
    }

    /// Sends encoded requests.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.wire.client.send(bytes).await
    }

    /// Tells the other node that no more requests come. Replies can still arrive.
    pub async fn close_sending_side(&mut self) -> io::Result<()> {
        self.wire.client.stream.shutdown().await
    }

    /// The next reply. This may be cancelled and called again.
    pub async fn receive(&mut self) -> io::Result<Bytes> {
        self.wire.client.receive(&ReplyLimits::default()).await
    }

    /// The request that selects database `db`, unless that is selected. It must be sent next.
    pub fn select(&mut self, db: u8) -> Option<Bytes> {
        if self.wire.dialect.db == db {
            return None;
        }
        self.wire.dialect.db = db;
        Some(encode(&[b"SELECT", db.to_string().as_bytes()]))
    }

    /// The ID of this connection at the other node.
    pub fn id(&self) -> i64 {
        self.wire.id
    }

    /// `host:port`.
    pub fn name(&self) -> String {
        format!("{}:{}", self.wire.host, self.wire.port)
    }

    /// Whether it is connected to this address.
    pub fn leads_to(&self, host: &str, port: u16) -> bool {
        self.wire.host == host && self.wire.port == port
    }
}

/// The links of one thread.
pub(super) struct Links {
    idle: RefCell<Vec<Wire>>,
    shared: Arc<ProxyShared>,
    is_sweeping: Cell<bool>,
}

impl Links {
    pub fn new(shared: Arc<ProxyShared>) -> Links {
        Links {
            idle: RefCell::default(),
            shared,
            is_sweeping: Cell::new(false),
        }
    }

    /// Takes a link with nothing pending, or opens one.
    pub async fn take(
        &self,
        (host, port): (&str, u16),
        dialect: Dialect,
        login: &Login,
        in_use_max: usize,
        until: Instant,
    ) -> Result<Link, LinkError> {
        let counted = Counted(self.shared.clone());
        if self.shared.links_in_use.fetch_add(1, Ordering::AcqRel) >= in_use_max {
            return Err(LinkError::TooMany);
        }
        while let Some(wire) = self.take_idle(host, port, dialect, login) {
            if wire.is_quiet() {
                return Ok(Link {
                    wire,
                    _counted: counted,
                });
            }
        }
        let connecting = async {
            let connected = connect(host, port, dialect, login).await;
            let mut connected = connected.map_err(|error| LinkError::Failed(error.to_string()))?;
            let id = match &connected.name {
                Ok(name) => name.id,
                Err(_) => id_by_greeting(&mut connected.client, dialect.protocol).await?,
            };
            Ok(Wire {
                client: connected.client,
                name: connected.name.ok(),
                fence: self.shared.fences.at(connected.address),
                host: host.to_owned(),
                port,
                dialect,
                login: login.clone(),
                id,
                unused_since: Instant::now(),
            })
        };
        let wire = timeout_at(until, connecting).await.unwrap_or_else(|_| {
            Err(LinkError::Failed(
                "the node did not accept a connection in time".to_owned(),
            ))
        })?;
        Ok(Link {
            wire,
            _counted: counted,
        })
    }

    fn take_idle(&self, host: &str, port: u16, dialect: Dialect, login: &Login) -> Option<Wire> {
        let mut idle = self.idle.borrow_mut();
        let fits = |wire: &Wire| {
            wire.host == host
                && wire.port == port
                && wire.dialect == dialect
                && wire.login == *login
                && wire.unused_since.elapsed() < IDLE_TIME_MAX
        };
        let position = idle.iter().rposition(fits)?;
        Some(idle.swap_remove(position))
    }

    /// Keeps a link with nothing pending for reuse.
    pub fn give_back(self: &Rc<Links>, link: Link) {
        let mut wire = link.wire;
        if wire.client.has_unread() {
            return;
        }
        wire.unused_since = Instant::now();
        let mut idle = self.idle.borrow_mut();
        let mut to_node =
            (0..idle.len()).filter(|at| idle[*at].port == wire.port && idle[*at].host == wire.host);
        if let Some(surplus) = to_node.nth_back(IDLE_MAX - 1) {
            idle.remove(surplus);
        }
        idle.push(wire);
        if !self.is_sweeping.replace(true) {
            tokio::task::spawn_local(self.clone().sweep());
        }
    }

    /// Closes links that have been unused for long, until none is left.
    async fn sweep(self: Rc<Links>) {
        while !self.idle.borrow().is_empty() {
            sleep(IDLE_TIME_MAX).await;
            let mut idle = self.idle.borrow_mut();
            idle.retain(|wire| wire.unused_since.elapsed() < IDLE_TIME_MAX);
        }
        self.is_sweeping.set(false);
    }
}

/// The request that unblocks client `id`.
pub fn encode_unblock(id: i64) -> Bytes {
    let id = id.to_string();
    encode(&[b"CLIENT", b"UNBLOCK", id.as_bytes(), b"TIMEOUT"])
}
