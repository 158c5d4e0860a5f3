//! Serves the sockets of `cluster-sentinel-port` on a separate thread. So the sentinel answers while the workers are busy, and its clients
//! cannot delay the cluster bus.

use super::accept::listener::set_options;
use crate::command::family::sentinel::{After, PortClient, PortFacts};
use crate::node::Node;
use crate::node::sentinel::SentinelEvent;
use crate::repl::random_hex_id;
use eagle_base::config::Config;
use eagle_base::process::descriptors::{self, Use};
use eagle_base::process::{socket, threads};
use eagle_cluster::Entrance;
use eagle_core::resp::{Limits, Parser, Protocol, Step, Writer};
use eagle_tls::Stream;
use socket2::SockRef;
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::broadcast;
use tokio::task::{LocalSet, spawn_local};
use tokio_util::sync::CancellationToken;

/// The limits on the size of one request. They are small, because the arguments on this port are only names and passwords.
const WORDS_MAX: usize = 128;
const WORD_BYTES_MAX: usize = 1024;

const READ_BYTES: usize = 4096;

/// A subscriber that falls behind by more than this many events is disconnected, and so asks for the primary again.
const EVENTS_MAX: usize = 256;

/// The sentinel port after its sockets were bound, and before it accepts connections.
pub(crate) struct SentinelPort {
    listeners: Vec<TcpListener>,
    runtime: Runtime,
}

/// A handle for the thread that serves the sentinel port. Dropping the handle closes the port and all its connections.
pub(crate) struct Serving {
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

/// The state that the connections share.
struct Port {
    node: Arc<Node>,
    events: broadcast::Sender<SentinelEvent>,
    facts: RefCell<PortFacts>,
    last_id: Cell<u64>,
}

impl Port {
    fn count_clients(&self, change: isize) {
        let clients = &mut self.facts.borrow_mut().clients;
        *clients = clients.saturating_add_signed(change);
        self.node
            .stats
            .measured
            .set_sentinel_port_clients(*clients as u64);
    }
}

impl SentinelPort {
    /// Binds `cluster-sentinel-port`. Returns `None` if that directive is not set. The error is a message for the log.
    pub fn bind(settings: &Config) -> Result<Option<SentinelPort>, String> {
        let (port, network) = (settings.sentinel.cluster_sentinel_port, &settings.network);
        let bind = || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let backlog = i32::try_from(network.tcp_backlog).unwrap_or(i32::MAX);
            let listeners = {
                let _inside = runtime.enter();
                socket::bind_all(&network.bind, port, backlog)?
            };
            io::Result::Ok(SentinelPort { listeners, runtime })
        };
        ((port != 0).then(bind).transpose()).map_err(|error| {
            format!("Failed listening on port {port} (sentinel), aborting. {error}")
        })
    }

    pub fn serve(self, node: &Arc<Node>) -> Result<Serving, String> {
        let (node, events) = (node.clone(), broadcast::Sender::new(EVENTS_MAX));
        node.clients.sentinel.lock().port = Some(events.clone());
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let thread = threads::start("sentinel", move || {
            let facts = PortFacts {
                run_id: random_hex_id(),
                clients: 0,
            };
            let port = Rc::new(Port {
                node,
                events,
                facts: RefCell::new(facts),
                last_id: Cell::new(0),
            });
            let tasks = LocalSet::new();
            for listener in self.listeners {
                tasks.spawn_local(accept_all(listener, port.clone()));
            }
            tasks.block_on(&self.runtime, stopped.cancelled());
        });
        let thread =
            thread.map_err(|error| format!("Can't start the sentinel's thread: {error}"))?;
        Ok(Serving {
            stop,
            thread: Some(thread),
        })
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        self.stop.cancel();
        self.thread.take().map(JoinHandle::join);
    }
}

async fn accept_all(listener: TcpListener, port: Rc<Port>) {
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            // Pause after a failed accept, because the connection stays in the listen backlog and accepting would fail again at once. The
            // health report shows a lack of file descriptors.
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        let config = port.node.config.load();
        let is_full = port.facts.borrow().clients >= config.clients.maxclients as usize;
        if is_full || descriptors::check(&socket, Use::Client).is_err() {
            let _ = SockRef::from(&socket).send(b"-ERR max number of clients reached\r\n");
            continue;
        }
        set_options(&SockRef::from(&socket), config.network.tcp_keepalive as u64);
        port.count_clients(1);
        let port = port.clone();
        spawn_local(async move {
            // Ignore an error, because it only ends this one connection.
            let _ = serve(socket, &port).await;
            port.count_clients(-1);
        });
    }
}

async fn serve(socket: TcpStream, port: &Port) -> io::Result<()> {
    let node = &port.node;
    let entrance = Entrance {
        has_tls: node.config.load().sentinel.cluster_sentinel_tls,
        local: Some(socket.local_addr()?),
    };
    let acceptor = (entrance.has_tls).then(|| {
        node.process
            .tls
            .client_acceptor()
            .ok_or(io::ErrorKind::Unsupported)
    });
    let address = socket.peer_addr()?.to_string();
    let mut stream = Stream::accept(socket, acceptor.transpose()?.as_ref()).await?;
    port.last_id.update(|id| id + 1);
    let mut client = PortClient::new(node, port.last_id.get(), entrance, address);
    let (mut parser, mut input, mut out) =
        (Parser::new(), Vec::new(), Writer::new(Protocol::Resp2));
    let limits = Limits {
        args_max: WORDS_MAX,
        bulk_bytes_max: WORD_BYTES_MAX,
        ..Limits::default()
    };
    let mut events: Option<broadcast::Receiver<SentinelEvent>> = None;
    let mut is_open = true;
    while is_open {
        let mut piece = [0; READ_BYTES];
        tokio::select! {
            read = stream.read(&mut piece) => match read? {
                0 => return Ok(()),
                bytes => input.extend_from_slice(&piece[..bytes]),
            },
            Some(event) = async { Some(events.as_mut()?.recv().await) } => {
                client.tell(&event.map_err(io::Error::other)?, &mut out);
            }
        }
        while is_open {
            let (consumed, after) = match parser.next(&input, &limits) {
                Ok(Step::Incomplete { .. }) => break,
                Ok(Step::Blank { consumed }) => (consumed, After::GoOn),
                Ok(Step::Command { consumed }) => {
                    let argv = Vec::from_iter(parser.argv(&input).iter());
                    (
                        consumed,
                        client.run(node, &port.facts.borrow(), &argv, &mut out),
                    )
                }
                Err(error) => {
                    out.error(error.line());
                    (0, After::Close)
                }
            };
            input.drain(..consumed);
            events =
                (client.is_subscriber()).then(|| events.unwrap_or_else(|| port.events.subscribe()));
            match after {
                After::GoOn => {}
                After::Close => is_open = false,
                After::Wait(reply) => out.raw(&reply.await),
            }
        }
        stream.write_all(&out.take()).await?;
        stream.flush().await?;
        // Let the other connections run, so that one busy client cannot keep them waiting.
        tokio::task::yield_now().await;
    }
    Ok(())
}
