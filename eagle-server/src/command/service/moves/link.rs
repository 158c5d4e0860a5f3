//! A connection to the other node of a move. It never blocks for long: its thread must keep reading the log ring.

use super::Failure;
use super::outgoing::Outgoing;
use crate::node::{Node, unix_ms};
use crate::session::ClientInfo;
use eagle_base::propagation::request;
use eagle_cluster::moves::{Job, Phase, Role};
use eagle_core::resp::{Reply, ReplyLimits};
use eagle_tls::BlockingStream;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);

/// The most bytes of a reply. The longest is the list of all migrations.
const REPLY_BYTES_MAX: usize = 64 << 20;

/// The time between two looks at the socket while a reply is awaited.
const LOOK: Duration = Duration::from_micros(500);

/// Errors of a node that will soon be ready.
const PASSING_ERRORS: [&str; 3] = ["TRYAGAIN", "LOADING", "BUSY"];

/// How the reason of a failure begins if the connection was closed or has broken.
pub(super) const LOST: &str = "Connection lost";

pub(super) struct Link<'a> {
    node: &'a Node,
    job: &'a Job,
    stream: BlockingStream,
    received: Vec<u8>,
    /// What the other node said to this one's password, if it refused it.
    login_error: Option<String>,
    /// Writers may be waiting, so replies are awaited only briefly.
    is_in_haste: bool,
    /// The entry in CLIENT LIST, if the connection carries the slots.
    listed: Option<Arc<ClientInfo>>,
}

impl Drop for Link<'_> {
    fn drop(&mut self) {
        if let Some(client) = &self.listed {
            self.node.clients.remove(client.id);
        }
    }
}

impl<'a> Link<'a> {
    /// Connects to the job's other node, and logs in as for forwarded commands.
    pub fn open(node: &'a Node, job: &'a Job) -> Result<Link<'a>, Failure> {
        Link::connect(node, job, false)
    }

    /// The same for a question whose answer is not worth a long wait.
    pub fn open_in_haste(node: &'a Node, job: &'a Job) -> Result<Link<'a>, Failure> {
        Link::connect(node, job, true)
    }

    fn connect(node: &'a Node, job: &'a Job, is_in_haste: bool) -> Result<Link<'a>, Failure> {
        let login = node.login();
        // Valkey encrypts moves if `tls-replication` is set. Here `tls-cluster` alone does it too.
        let connector = node.tls.replication_connector();
        let connector = connector.as_ref().or(login.connector.as_ref());
        let connect = || {
            let address = address_of(node, job, connector.is_some());
            let address = address.ok_or(ErrorKind::AddrNotAvailable)?;
            let socket = TcpStream::connect_timeout(&address, CONNECT_TIME_MAX)?;
            socket.set_nodelay(true)?;
            let host = address.ip().to_string();
            let stream = BlockingStream::connect(socket, connector, &host)?;
            stream.socket().set_nonblocking(true)?;
            io::Result::Ok(stream)
        };
        let peer = peer_of(job);
        let failed = |error| Failure::Passing(format!("Unable to connect to {peer} node: {error}"));
        let mut link = Link {
            node,
            job,
            stream: connect().map_err(failed)?,
            received: Vec::new(),
            login_error: None,
            is_in_haste,
            listed: None,
        };
        if !login.password.is_empty() {
            let user = Some(&login.username[..]).filter(|name| !name.is_empty());
            let words = [Some(&b"AUTH"[..]), user, Some(&login.password[..])];
            match link.call(&words.into_iter().flatten().collect::<Vec<_>>()) {
                // The other node may need no password.
                Err(Failure::Lasting(error)) => link.login_error = Some(error),
                reply => drop(reply?),
            }
        }
        Ok(link)
    }

    /// Shows the connection in CLIENT LIST, with the flag `E`. CLIENT KILL then breaks it.
    pub fn list_as_export(&mut self) -> Result<(), Failure> {
        let (socket, clients) = (self.stream.socket(), &self.node.clients);
        let ends = socket
            .peer_addr()
            .and_then(|peer| Ok((peer, socket.local_addr()?)));
        let (peer, own) = ends.map_err(|error| lost(self.job, &error))?;
        let client = ClientInfo::new(
            clients.next_id(),
            peer.to_string(),
            own.to_string(),
            Some(peer),
            socket.as_raw_fd(),
            unix_ms(),
        );
        client.sends_slots.store(true, Relaxed);
        client.set_user(&self.node.acl.primary());
        clients.insert(self.listed.insert(Arc::new(client)).clone(), usize::MAX);
        Ok(())
    }

    /// Sends a request and waits for its reply. An error reply is a failure.
    pub fn call(&mut self, words: &[&[u8]]) -> Result<Reply, Failure> {
        let mut bytes = Zeroizing::new(Vec::new());
        request(&mut bytes, words);
        let (began, mut sent) = (Instant::now(), 0);
        let timeout = match self.job.phase() {
            // Writers wait, and the bus may tell meanwhile what was asked.
            Phase::Granted => CONNECT_TIME_MAX,
            _ if self.is_in_haste => CONNECT_TIME_MAX,
            _ => Duration::from_secs(self.node.config.load().replication.repl_timeout.into()),
        };
        loop {
            sent += self.write(&bytes[sent..])?;
            match self.receive()? {
                Some(Reply::Error(error)) => return Err(self.refusal(&error)),
                Some(reply) => return Ok(reply),
                None => std::thread::sleep(LOOK),
            }
            if self.job.is_over() || self.node.shutdown.is_requested() {
                return Err(Failure::Stopped);
            }
            if began.elapsed() >= timeout {
                return Err(silence());
            }
        }
    }

    fn refusal(&self, error: &[u8]) -> Failure {
        let error = String::from_utf8_lossy(error).into_owned();
        match &self.login_error {
            _ if is_not_ready(&error) => Failure::Passing(error),
            Some(why) if error.starts_with("NOAUTH") || error.starts_with("NOPERM") => {
                let peer = peer_of(self.job);
                Failure::Lasting(format!("Failed to AUTH to {peer} node: {why}"))
            }
            _ => Failure::Lasting(error),
        }
    }

    /// Sends as much of `out` as the socket takes. Returns whether that was anything.
    pub fn send(&mut self, out: &mut Outgoing) -> Result<bool, Failure> {
        let count = self.write(out.unsent())?;
        out.advance(count);
        Ok(count > 0)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<usize, Failure> {
        let mut count = 0;
        while count < bytes.len() {
            match unless_waiting(self.job, self.stream.write(&bytes[count..]))? {
                Some(written @ 1..) => count += written,
                _ => break,
            }
        }
        // TLS may have kept bytes of this write or of an earlier one.
        unless_waiting(self.job, self.stream.flush())?;
        Ok(count)
    }

    /// The next reply or message of the other node, if one has arrived.
    pub fn receive(&mut self) -> Result<Option<Reply>, Failure> {
        if self
            .listed
            .as_ref()
            .is_some_and(|client| client.is_killed())
        {
            return Err(lost(self.job, &"CLIENT KILL has closed it"));
        }
        let mut bytes = [0; 4096];
        loop {
            let parsed = Reply::parse(&self.received, &ReplyLimits::default());
            match parsed {
                Ok(Some((reply, len))) => {
                    self.received.drain(..len);
                    return Ok(Some(reply));
                }
                Ok(None) if self.received.len() <= REPLY_BYTES_MAX => {}
                _ => {
                    return Err(Failure::Lasting(
                        "The other node sends no valid reply".into(),
                    ));
                }
            }
            // All that has arrived, so that a long reply is not parsed again for each part.
            let before = self.received.len();
            while self.received.len() <= REPLY_BYTES_MAX {
                match unless_waiting(self.job, self.stream.read(&mut bytes)) {
                    Ok(Some(count @ 1..)) => self.received.extend_from_slice(&bytes[..count]),
                    _ if self.received.len() > before => break,
                    Ok(None) => return Ok(None),
                    Ok(Some(0)) => return Err(lost(self.job, &"it was closed")),
                    Err(failure) => return Err(failure),
                }
            }
        }
    }
}

/// `None` if the socket is not ready.
fn unless_waiting<T>(job: &Job, outcome: io::Result<T>) -> Result<Option<T>, Failure> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
            Ok(None)
        }
        Err(error) => Err(lost(job, &error)),
    }
}

fn lost(job: &Job, error: &dyn std::fmt::Display) -> Failure {
    let peer = peer_of(job);
    Failure::Passing(format!(
        "{LOST} to {peer} ({error}). CLUSTER GETSLOTMIGRATIONS there may tell why"
    ))
}

/// The role of the job's other node.
fn peer_of(job: &Job) -> &'static str {
    match job.role {
        Role::Source => "target",
        Role::Target | Role::Replica => "source",
    }
}

/// Whether an error reply says that the other node will soon be ready.
pub(super) fn is_not_ready(error: &str) -> bool {
    PASSING_ERRORS.iter().any(|code| error.starts_with(code))
}

/// The other node has said nothing for `repl-timeout` seconds.
pub(super) fn silence() -> Failure {
    Failure::Passing("Timed out after too long with no interaction".into())
}

fn address_of(node: &Node, job: &Job, has_tls: bool) -> Option<SocketAddr> {
    let topology = node.cluster.as_ref()?.topology();
    let (index, peer) = topology.nodes().find(|(_, other)| other.id == job.peer)?;
    let port = topology.ports(index).of_kind(has_tls);
    Some(SocketAddr::new(peer.ip.as_str().parse().ok()?, port))
}

/// Sends `CLUSTER`, then `before`, the job's slots as `SLOTSRANGE first last ...`, and `after`.
pub(super) fn call_with_slots(
    link: &mut Link<'_>,
    before: &[&[u8]],
    after: &[&[u8]],
) -> Result<Reply, Failure> {
    let bounds = link.job.slots.ranges().flat_map(<[u16; 2]>::from);
    let bounds: Vec<String> = bounds.map(|slot| slot.to_string()).collect();
    let mut words: Vec<&[u8]> = vec![b"CLUSTER"];
    words.extend(before);
    words.push(b"SLOTSRANGE");
    words.extend(bounds.iter().map(String::as_bytes));
    words.extend(after);
    link.call(&words)
}

/// Waits a moment before the next attempt.
pub(super) fn rest() {
    std::thread::sleep(Duration::from_millis(100));
}
