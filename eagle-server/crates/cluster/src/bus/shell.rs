//! The network side of the cluster bus (on tokio): accepts and opens connections, and moves frames between sockets
//! and the state machine.

use super::FrameSplitter;
use super::complaints::Complaints;
use super::gate::End;
use super::secret::{Admission, Guard};
use super::send_queue::SendQueue;
use super::source::source_for;
use crate::outbound::{ConnectError, Dial};
use crate::service::Cluster;
use crate::sharing::{Sharing, wire};
use crate::state::{ClusterState, LinkId};
use bytes::Bytes;
use eagle_base::process::descriptors::{self, Use};
use eagle_base::ticks::Ticks;
use eagle_tls::{Acceptor, LiveTls, Stream};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Buffer space to reserve before each read.
const READ_BYTES: usize = 16 * 1024;
/// The most links at one time, in both directions: far more than two for each node of the largest cluster.
const LINKS_MAX: usize = 8192;
/// The most TLS handshakes at one time, for each address that the bus listens on.
const HANDSHAKES_MAX: usize = 1024;
/// The first bytes that a TLS client sends.
const TLS_HELLO: &[u8] = &[0x16, 0x03];
/// The time limit for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The output queues of all links, and the settings for new links.
#[derive(Default)]
pub(crate) struct Links {
    queues: Mutex<BTreeMap<LinkId, Queue>>,
    /// The bus port. It stays when the client port changes.
    port: AtomicU16,
    /// The addresses at which the bus listens.
    addresses: OnceLock<Vec<IpAddr>>,
    tls: OnceLock<Arc<LiveTls>>,
    /// Tells whether protected mode refuses an address.
    protection: OnceLock<Box<dyn Fn(IpAddr) -> bool + Send + Sync>>,
    complaints: Complaints,
    pub admission: Admission,
    pub sharing: Sharing,
}

struct Queue {
    frames: Arc<SendQueue>,
    /// Dropping it closes the link.
    _open: oneshot::Sender<Infallible>,
}

/// The receiving end of a link's queue.
pub(crate) struct Frames {
    queue: Arc<SendQueue>,
    /// Completes when the link is closed.
    closed: oneshot::Receiver<Infallible>,
}

impl Links {
    pub fn listen_at(&self, addresses: Vec<IpAddr>, port: u16) {
        let _ = self.addresses.set(addresses);
        self.port.store(port, Ordering::Relaxed);
    }

    pub fn port(&self) -> u16 {
        self.port.load(Ordering::Relaxed)
    }

    /// From now on `tls-cluster` applies. Later calls do nothing.
    pub fn use_tls(&self, tls: Arc<LiveTls>) {
        let _ = self.tls.set(tls);
    }

    pub fn tls(&self) -> Option<&Arc<LiveTls>> {
        self.tls.get()
    }

    /// Makes the queue of a new link.
    pub fn open(&self, link: LinkId) -> Frames {
        let (queue, (open, closed)) = (Arc::<SendQueue>::default(), oneshot::channel());
        let frames = queue.clone();
        self.queues.lock().insert(
            link,
            Queue {
                frames,
                _open: open,
            },
        );
        Frames { queue, closed }
    }

    pub fn len(&self) -> usize {
        self.queues.lock().len()
    }

    pub fn close(&self, link: LinkId) {
        self.queues.lock().remove(&link);
    }

    pub fn send(&self, link: LinkId, frame: Bytes) {
        if let Some(queue) = self.queue(link, frame) {
            queue.wake();
        }
    }

    /// Like `send`, but leaves it to the caller to wake the link's task. Returns the link's queue if that is necessary.
    pub fn queue(&self, link: LinkId, frame: Bytes) -> Option<Arc<SendQueue>> {
        let queues = self.queues.lock();
        let frames = &queues.get(&link)?.frames;
        frames.push(frame).then(|| frames.clone())
    }

    pub fn queued_bytes(&self, link: LinkId) -> u64 {
        self.queues
            .lock()
            .get(&link)
            .map_or(0, |queue| queue.frames.bytes())
    }

    pub fn all_queued_bytes(&self) -> u64 {
        let queues = self.queues.lock();
        let bytes = queues.values().map(|queue| queue.frames.bytes());
        bytes.sum()
    }

    /// Links with more than `bytes_max` bytes in their queue.
    pub fn longer_than(&self, bytes_max: u64) -> Vec<LinkId> {
        let queues = self.queues.lock();
        let long = queues
            .iter()
            .filter(|(_, queue)| queue.frames.bytes() > bytes_max);
        long.map(|(link, _)| *link).collect()
    }
}

impl Cluster {
    /// Lets the bus refuse the addresses for which `is_refused` holds, unless it requires a secret or a certificate.
    pub fn protect_bus(&self, is_refused: impl Fn(IpAddr) -> bool + Send + Sync + 'static) {
        self.links().protection.get_or_init(|| Box::new(is_refused));
    }
}

/// Takes a connection without TLS, unless protected mode refuses it.
fn take_in_plain(cluster: &Arc<Cluster>, socket: TcpStream, peer: IpAddr) {
    let links = cluster.links();
    let protection = links.protection.get();
    match !links.admission.is_closed() && protection.is_some_and(|is_refused| is_refused(peer)) {
        true => links.complaints.warn(format!(
            "Protected mode refuses the cluster bus link from {peer}. To admit other machines, set a password on all nodes"
        )),
        false => take_in(cluster, socket.into(), peer),
    }
}

/// Accepts links from other nodes, for as long as the task runs.
pub async fn accept_all(cluster: Arc<Cluster>, listener: TcpListener) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    loop {
        match listener.accept().await {
            Ok((socket, _)) if descriptors::check(&socket, Use::Server).is_err() => {}
            Ok((socket, peer)) => {
                let _ = socket.set_nodelay(true);
                let Some(acceptor) = cluster.links().tls().and_then(|tls| tls.bus_acceptor())
                else {
                    take_in_plain(&cluster, socket, peer.ip());
                    continue;
                };
                match handshakes.clone().try_acquire_owned() {
                    Ok(turn) => {
                        let from = (socket, peer.ip());
                        tokio::spawn(accept_tls(cluster.clone(), from, acceptor, turn));
                    }
                    Err(_) => cluster.links().complaints.warn(
                        "Too many TLS handshakes on the cluster bus: refusing connections"
                            .to_owned(),
                    ),
                }
            }
            Err(error) => {
                tracing::debug!("Error accepting cluster node: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// The link is reported to the state machine only after the peer has presented its certificate.
async fn accept_tls(
    cluster: Arc<Cluster>,
    (socket, peer): (TcpStream, IpAddr),
    acceptor: Acceptor,
    _turn: OwnedSemaphorePermit,
) {
    use io::ErrorKind::{InvalidData, TimedOut};
    match Stream::accept(socket, Some(&acceptor)).await {
        Ok(stream) => take_in(&cluster, stream, peer),
        Err(error) => {
            let text = format!("Error accepting cluster node connection from {peer}: {error}");
            match error.kind() {
                InvalidData | TimedOut => cluster.links().complaints.warn(text),
                // Health checks connect and leave.
                _ => tracing::debug!("{text}"),
            }
        }
    }
}

/// Makes a connection an inbound link.
fn take_in(cluster: &Arc<Cluster>, stream: Stream, peer: IpAddr) {
    if cluster.links().len() >= LINKS_MAX {
        return tracing::debug!("Too many links of the cluster bus: refusing one from {peer}");
    }
    let Ok(local) = stream.socket().local_addr() else {
        return;
    };
    let link = cluster.act(|state, now_ms| state.on_accept(peer, local.ip(), now_ms));
    let frames = cluster.links().open(link);
    let (cluster, name) = (cluster.clone(), format!("from {peer}"));
    tokio::spawn(async move {
        run_and_report(&cluster, link, End::Acceptor, stream, frames, &name).await
    });
}

/// Calls the state machine's tick, for as long as the task runs.
pub async fn tick(cluster: Arc<Cluster>) {
    let ticks = Ticks::every(Duration::from_millis(100));
    loop {
        ticks.next().await;
        cluster.act(|state, now_ms| state.tick(now_ms));
        cluster.enforce_link_limit();
        cluster.note_heard();
    }
}

/// Opens an outbound link and serves it until it ends.
pub(crate) async fn connect(
    cluster: Arc<Cluster>,
    link: LinkId,
    ip: String,
    cport: u16,
    mut frames: Frames,
) {
    let stream = tokio::select! {
        stream = open(&cluster, &ip, cport) => stream,
        _ = &mut frames.closed => None,
    };
    let Some(stream) = stream else {
        return report_down(&cluster, link);
    };
    if let Ok(local) = stream.socket().local_addr() {
        cluster.act(|state, now_ms| state.on_connected(link, local.ip(), now_ms));
    }
    let name = format!("to {ip}:{cport}");
    run_and_report(&cluster, link, End::Connector, stream, frames, &name).await;
}

/// Connects, and makes the handshake if `tls-cluster` is set.
async fn open(cluster: &Cluster, ip: &str, cport: u16) -> Option<Stream> {
    let links = cluster.links();
    // The bus resolves no names.
    let peer = SocketAddr::new(ip.parse().ok()?, cport);
    let connector = links.tls().and_then(|tls| tls.cluster_connector());
    let mut dial = Dial::new(ip, cport, connector.as_ref(), CONNECT_TIMEOUT);
    dial.source = dial.source.or_else(|| {
        let source = source_for(peer, links.addresses.get()?)?;
        (!cluster.look(ClusterState::announces_ip)).then_some(source)
    });
    let complain = |error| match error {
        ConnectError::Tls(error) => links.complaints.warn(format!(
            "Unable to connect to cluster node {ip}:{cport} with TLS: {error}"
        )),
        _ => tracing::trace!("Unable to connect to cluster node {ip}:{cport}"),
    };
    dial.open_for(Use::Server).await.map_err(complain).ok()
}

/// `name` identifies the link's peer in the log.
async fn run_and_report(
    cluster: &Arc<Cluster>,
    link: LinkId,
    end: End,
    stream: Stream,
    frames: Frames,
    name: &str,
) {
    let hear = |frame: &Bytes| {
        if !wire::is_frame(frame) {
            cluster.act(|state, now_ms| state.on_frame(link, frame, now_ms));
        } else if !wire::needs_proof(frame) || cluster.links().admission.is_proved(link) {
            cluster.links().sharing.receive(frame);
        }
    };
    let guard = Guard::new(&cluster.links().admission, link, end);
    let is_meeting = end == End::Connector && cluster.look(|state| state.is_meeting_on(link));
    let error = match run(stream, frames, &guard, hear).await {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Some(error),
        ended => guard.unanswered().or(ended.err()),
    };
    if let Some(error) = error {
        let text = format!("Error on the cluster bus link {name}: {error}");
        match error.kind() {
            // A failure of TLS or of the secret does not go away by itself, so it deserves a warning.
            io::ErrorKind::InvalidData => {
                guard.note_stranger(name, is_meeting);
                if let Some(address) = name.strip_prefix("from ") {
                    let (event, action, outcome) = ("refused", "connect_bus", "not_admitted");
                    tracing::info!(target: eagle_base::log::AUDIT, event, address, action, outcome);
                }
                cluster.links().complaints.warn(text);
            }
            _ => tracing::trace!("{text}"),
        }
    }
    report_down(cluster, link);
}

fn report_down(cluster: &Arc<Cluster>, link: LinkId) {
    cluster.links().close(link);
    cluster.act(|state, now_ms| state.on_link_down(link, now_ms));
}

/// Moves frames in both directions until the peer or this node closes the link. The rest of the queue is then sent only as far as the
/// socket takes it at once: the link may have been closed because the peer reads nothing.
async fn run(
    stream: Stream,
    frames: Frames,
    guard: &Guard<'_>,
    hear: impl Fn(&Bytes),
) -> io::Result<()> {
    let Frames { queue, closed } = frames;
    let (mut reader, mut writer) = tokio::io::split(stream);
    let sending = async {
        loop {
            let (own, is_open) = guard.to_send();
            if let Some(frame) = own {
                writer.write_all(&frame).await?;
                writer.flush().await?;
                continue;
            }
            let Some(frames) = is_open.then(|| queue.take()).flatten() else {
                tokio::select! {
                    biased;
                    () = guard.news.notified() => {}
                    () = queue.filled(), if is_open => {}
                }
                continue;
            };
            writer.write_all(&frames).await?;
            writer.flush().await?;
            queue.note_written(frames.len());
        }
    };
    let receiving = async {
        let (mut splitter, mut changes) = (FrameSplitter::new(), guard.changes());
        loop {
            let (held, deadline) = guard.judge()?;
            held.iter().for_each(&hear);
            let buffer = splitter.buffer_mut();
            buffer.reserve(READ_BYTES);
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => guard.note_change(),
                read = reader.read_buf(buffer) => match read? {
                    0 => return Ok(()),
                    count => guard.note_read(count),
                },
                () = wait_until(deadline) => {}
            }
            if buffer.starts_with(TLS_HELLO) {
                let text = "the peer speaks TLS, but tls-cluster is off here";
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            while let Some(frame) = splitter.next_frame().map_err(io::Error::other)? {
                guard.pass(frame).iter().for_each(&hear);
            }
        }
    };
    let mut sending = pin!(sending);
    tokio::select! {
        ended = &mut sending => return ended,
        ended = receiving => return ended,
        _ = closed => queue.wake(),
    }
    let _ = sending.poll(&mut Context::from_waker(Waker::noop()));
    Ok(())
}

/// Never ends if there is no deadline.
async fn wait_until(deadline: Option<tokio::time::Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{ClusterState, Config};

    /// A link closed because of its long queue must end at once, even if its peer reads nothing. Otherwise it keeps
    /// the queue and the connection, and so does the next link to the same node.
    #[test]
    fn a_closed_link_ends_although_its_peer_takes_nothing() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let peer = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = peer.local_addr().unwrap();
            let stream = TcpStream::connect(address).await.unwrap();
            let mut state = ClusterState::new(Config::default(), None, [0; 32], 1);
            let link = state.on_accept(address.ip(), address.ip(), 1);
            let links = Links::default();
            let frames = links.open(link);
            // More than the socket buffers on both sides hold.
            links.send(link, vec![0; 64 << 20].into());
            let close = async {
                tokio::task::yield_now().await;
                links.close(link);
            };
            let guard = Guard::new(&links.admission, link, End::Connector);
            let ended = async { tokio::join!(run(stream.into(), frames, &guard, |_| ()), close).0 };
            let ended = tokio::time::timeout(Duration::from_secs(60), ended).await;
            assert!(ended.is_ok_and(|ended| ended.is_ok()), "it still stands");
        });
    }
}
