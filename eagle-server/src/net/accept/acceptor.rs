//! Accepts the connections of one listening socket.
//!
//! The main thread does that, so that a slow command delays no new connection. But the main thread must then wake a worker for each
//! connection, which is a sixth of the cost of a short connection. So while connections arrive at a high rate and one worker serves all
//! clients, that worker accepts them itself. The main thread takes over again after a [`PERIOD`] in which the worker has accepted few
//! connections: either the rate has fallen, or the worker is stalled.

use crate::net::accept::arrival;
use crate::net::accept::listener::set_options;
use crate::net::workers::team::{Arrival, Team};
use crate::net::workers::worker::Incoming;
use crate::node::Node;
use eagle_base::clock::steady_ms;
use eagle_base::process::descriptors::{self, Use};
use socket2::Socket;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::oneshot;

/// The rate is high if `HIGH_COUNT` connections arrive within this time. A stalled worker delays a new connection by two periods at most.
const PERIOD: Duration = Duration::from_millis(10);
const HIGH_COUNT: usize = 8;

/// The pause after the kernel has refused to watch the listener, for example for lack of memory.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Why a thread has ended its accepting.
enum End {
    /// Another thread is to go on.
    Stopped,
    /// The listener was shut down, or the server is shutting down.
    Closed,
}

pub(super) struct Acceptor {
    listener: Arc<Socket>,
    node: Arc<Node>,
    team: Arc<Team>,
    incoming: Box<dyn Fn(Socket) -> Incoming + Send + Sync>,
    /// The seconds of `tcp-keepalive` in the listener's options, which connections inherit.
    inherited_keepalive: u64,
    /// Set once the listener's queue has been empty. The connections that waited before that have not inherited the options.
    was_empty: AtomicBool,
    /// The connections that were accepted in the present period.
    count: AtomicUsize,
}

impl Acceptor {
    /// Accepts connections until the listener is shut down, or shutdown is requested. `incoming` says what kind they are.
    pub(super) async fn run(
        listener: io::Result<impl Into<Socket>>,
        node: Arc<Node>,
        team: Arc<Team>,
        incoming: impl Fn(Socket) -> Incoming + Send + Sync + 'static,
    ) -> io::Result<()> {
        let acceptor = Arc::new(Acceptor {
            listener: Arc::new(listener?.into()),
            inherited_keepalive: keepalive(&node),
            node,
            team,
            incoming: Box::new(incoming),
            was_empty: AtomicBool::new(false),
            count: AtomicUsize::new(0),
        });
        set_options(&acceptor.listener, acceptor.inherited_keepalive);
        let mut began = Instant::now();
        let mut is_for_worker = || {
            if acceptor.count.load(Relaxed) < HIGH_COUNT {
                return false;
            }
            acceptor.count.store(0, Relaxed);
            let took = std::mem::replace(&mut began, Instant::now()).elapsed();
            // A stalled worker still has its last task, and with it a reference to the acceptor.
            took < PERIOD && Arc::strong_count(&acceptor) == 1 && acceptor.team.has_one_in_use()
        };
        loop {
            match acceptor.accept_until(&mut is_for_worker).await {
                Ok(End::Stopped) => acceptor.leave_to_worker().await,
                Ok(End::Closed) => return Ok(()),
                Err(_) if acceptor.node.process.shutdown.is_requested() => return Ok(()),
                Err(error) => {
                    tracing::error!("Can't wait for client connections: {error}");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Lets the worker accept the connections, for as long as it accepts many.
    async fn leave_to_worker(self: &Arc<Self>) {
        // Dropping the sender ends the worker's task.
        let ((_lease, lease_ended), acceptor) = (oneshot::channel::<()>(), self.clone());
        self.team.assign(Arrival::Accepting(Box::pin(async move {
            tokio::select! {
                biased;
                _ = lease_ended => {}
                _ = acceptor.accept_until(|| false) => {}
            }
        })));
        loop {
            tokio::time::sleep(PERIOD).await;
            if self.count.swap(0, Relaxed) < HIGH_COUNT || !self.team.has_one_in_use() {
                return;
            }
        }
    }

    /// Accepts connections on this thread until `stop`, which is called after each one, returns true. Fails if the runtime cannot watch
    /// the listener.
    ///
    /// Tokio's own `accept` would register each socket with this thread's runtime, which may never serve it.
    async fn accept_until(&self, mut stop: impl FnMut() -> bool) -> io::Result<End> {
        #[expect(deprecated, reason = "the descriptor of a `Socket` never changes")]
        let listener = AsyncFd::with_interest(self.listener.clone(), Interest::READABLE)?;
        let accept = |listener: &Arc<Socket>| {
            listener.accept().inspect_err(|error| {
                if error.kind() == io::ErrorKind::WouldBlock {
                    self.was_empty.store(true, Relaxed);
                }
            })
        };
        loop {
            let accepted = tokio::select! {
                biased;
                () = self.node.process.shutdown.requested() => return Ok(End::Closed),
                accepted = listener.async_io(Interest::READABLE, accept) => accepted,
            };
            match accepted {
                Ok((socket, _)) => self.hand_over(socket),
                // CONFIG SET of a port or of `bind` has shut the socket down.
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) => return Ok(End::Closed),
                Err(error) => {
                    self.report(&error);
                    // The connection stays in the backlog, so do not spin on it.
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
            if stop() {
                return Ok(End::Stopped);
            }
        }
    }

    /// Queues a new connection for a worker, or refuses it.
    fn hand_over(&self, socket: Socket) {
        let keepalive = keepalive(&self.node);
        if !self.was_empty.load(Relaxed) || keepalive != self.inherited_keepalive {
            set_options(&socket, keepalive);
        }
        let (has_room, incoming) = (self.has_room(&socket), (self.incoming)(socket));
        // TLS handshakes are spread over all workers, so one worker would gain nothing by accepting them.
        if !matches!(incoming, Incoming::Tls(_)) {
            self.count.fetch_add(1, Relaxed);
        }
        match has_room {
            true => self.team.assign(Arrival::New(incoming)),
            false => arrival::turn_away(&self.node, incoming),
        }
    }

    /// Whether a new connection may be queued for a worker. This is a rough check; the worker checks `maxclients` exactly.
    fn has_room(&self, socket: &Socket) -> bool {
        /// This many connections beyond `maxclients` may wait for a worker, because the workers may not have noticed yet that some clients
        /// have left.
        const SPARE: usize = 32;
        let node = &self.node;
        if descriptors::check(socket, Use::Client).is_err() {
            let shortage = node.stats.measured.descriptor_shortage();
            shortage.note(steady_ms());
            return false;
        }
        let clients_max = node.config.load().clients.maxclients as usize;
        // The system gives out the lowest free descriptor, so a descriptor below `maxclients` proves that there is room. Only for a higher
        // one, count the connections that wait for a worker, which takes one lock for each worker.
        (socket.as_raw_fd() as usize) < clients_max
            || self.team.arrivals()
                < SPARE + clients_max.saturating_sub(node.clients.registry.len())
    }

    #[cold]
    fn report(&self, error: &io::Error) {
        let shortage = self.node.stats.measured.descriptor_shortage();
        let now_ms = steady_ms();
        let lacks_descriptors = matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE));
        if !(lacks_descriptors && shortage.are_recent(now_ms)) {
            tracing::warn!("Accepting client connection: {error}");
        }
        if lacks_descriptors {
            shortage.note(now_ms);
        }
    }
}

fn keepalive(node: &Node) -> u64 {
    node.config.load().network.tcp_keepalive as u64
}
