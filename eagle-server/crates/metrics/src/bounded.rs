//! A listener with a limited number of connections, which nevertheless accepts every new one at once.
//!
//! A health check must be answered at once, even while other clients keep connections open and send nothing, or half
//! a request. So a new connection never waits. If the limit is reached, the connection that has gone without a reply
//! for longest is closed instead.

use eagle_base::process::descriptors::{self, Use};
use eagle_tls::{LiveTls, Stream};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::time::{Instant, Sleep};

/// The most connections at one time.
pub(super) const CONNECTIONS_MAX: usize = 64;
/// The longest life of a connection, however slow it is.
const LIFE_MAX: Duration = Duration::from_secs(60);

/// The open connections.
#[derive(Default)]
struct Connections {
    next: u64,
    open: BTreeMap<u64, OpenConnection>,
}

/// An open connection.
struct OpenConnection {
    /// When it was opened, or last sent a reply.
    answered_at: Instant,
    waker: Waker,
}

impl Connections {
    /// Adds a connection and returns its number. If the limit is reached, the connection longest without a reply is
    /// closed.
    fn add(&mut self) -> u64 {
        if self.open.len() >= CONNECTIONS_MAX {
            let open = self.open.iter();
            let longest = open.min_by_key(|(_, connection)| connection.answered_at);
            let longest = longest.map(|(number, _)| *number);
            if let Some(connection) = longest.and_then(|number| self.open.remove(&number)) {
                connection.waker.wake();
            }
        }
        self.next += 1;
        let connection = OpenConnection {
            answered_at: Instant::now(),
            waker: Waker::noop().clone(),
        };
        self.open.insert(self.next, connection);
        self.next
    }
}

pub struct BoundedListener {
    listener: TcpListener,
    tls: Arc<LiveTls>,
    connections: Arc<Mutex<Connections>>,
}

impl BoundedListener {
    pub fn new(listener: TcpListener, tls: Arc<LiveTls>) -> BoundedListener {
        BoundedListener {
            listener,
            tls,
            connections: Arc::default(),
        }
    }
}

impl axum::serve::Listener for BoundedListener {
    type Io = BoundedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (BoundedStream, SocketAddr) {
        loop {
            match self.listener.accept().await {
                Ok((socket, _)) if descriptors::check(&socket, Use::Server).is_err() => {}
                Ok((socket, peer)) => {
                    let tls = self.tls.clone();
                    let opening = async move {
                        let opened = Stream::accept(socket, tls.metrics_acceptor().as_ref()).await;
                        opened.inspect_err(|error| {
                            tls.tally.log(format_args!("Error accepting a connection to the metrics port: {error} (addr={peer})"));
                        })
                    };
                    let stream = BoundedStream {
                        stage: Stage::Opening(Box::pin(opening)),
                        end: Box::pin(tokio::time::sleep(LIFE_MAX)),
                        number: self.connections.lock().add(),
                        connections: self.connections.clone(),
                    };
                    return (stream, peer);
                }
                // Probably there are no file descriptors left. Give others time to close some.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A TLS handshake is made when the connection is first used, so that it holds up no other.
enum Stage {
    Opening(Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>),
    Open(Stream),
    Failed,
}

/// A connection that fails after its time limit, or when a new one needs its place.
pub struct BoundedStream {
    stage: Stage,
    end: Pin<Box<Sleep>>,
    number: u64,
    connections: Arc<Mutex<Connections>>,
}

impl BoundedStream {
    /// Fails if the connection has timed out or was displaced. Otherwise registers the task to be woken when either
    /// happens.
    fn check(&mut self, cx: &mut Context<'_>, answers: bool) -> io::Result<()> {
        if self.end.as_mut().poll(cx).is_ready() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let mut connections = self.connections.lock();
        let Some(connection) = connections.open.get_mut(&self.number) else {
            return Err(io::ErrorKind::ConnectionAborted.into());
        };
        connection.waker.clone_from(cx.waker());
        if answers {
            connection.answered_at = Instant::now();
        }
        Ok(())
    }

    /// The stream, once its handshake is complete.
    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Stream>>> {
        if let Stage::Opening(opening) = &mut self.stage {
            self.stage = ready!(opening.as_mut().poll(cx)).map_or(Stage::Failed, Stage::Open);
        }
        Poll::Ready(match &mut self.stage {
            Stage::Open(stream) => Ok(Pin::new(stream)),
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

impl Drop for BoundedStream {
    fn drop(&mut self) {
        self.connections.lock().open.remove(&self.number);
    }
}

impl AsyncRead for BoundedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Err(error) = self.check(cx, false) {
            return Poll::Ready(Err(error));
        }
        ready!(self.poll_open(cx))?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for BoundedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Err(error) = self.check(cx, true) {
            return Poll::Ready(Err(error));
        }
        ready!(self.poll_open(cx))?.poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(cx))?.poll_shutdown(cx)
    }
}
