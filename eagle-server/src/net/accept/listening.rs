//! The TCP sockets that clients connect to. CONFIG SET of a port or of `bind` replaces them.
//!
//! The old sockets must go before the new ones are bound: an address may be in both sets, and `*` conflicts with every
//! other address. The task that owns a socket closes it whenever it runs next, which may be too late. So the socket is
//! also shut down, which frees its address at once. If the new addresses cannot be bound, the old ones are bound
//! again.

use crate::net::accept::listener::{ClientPort, Listener};
use crate::net::workers::worker::Pool;
use crate::node::Node;
use eagle_base::config::{Change, Config, Reject};
use parking_lot::Mutex;
use socket2::{SockRef, Socket};
use std::io;
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio_util::task::TaskTracker;

const DIRECTIVES: &[&str] = &["port", "tls-port", "bind", "cluster-announce-networks"];

/// The listening sockets and the tasks that accept on them.
pub struct Listening {
    runtime: Handle,
    node: Weak<Node>,
    pool: Weak<Pool>,
    tasks: TaskTracker,
    open: Mutex<Vec<Open>>,
}

struct Open {
    port: ClientPort,
    /// A second descriptor of the task's socket.
    socket: Socket,
    task: AbortHandle,
}

impl Listening {
    /// Accepts on `listeners`, in the runtime of the caller.
    pub fn start(
        node: &Arc<Node>,
        pool: &Arc<Pool>,
        listeners: Vec<Listener>,
    ) -> io::Result<Arc<Listening>> {
        let listening = Arc::new(Listening {
            runtime: Handle::current(),
            node: Arc::downgrade(node),
            pool: Arc::downgrade(pool),
            tasks: TaskTracker::new(),
            open: Mutex::new(Vec::new()),
        });
        listening.accept_on(listeners)?;
        let rebound = Arc::downgrade(&listening);
        node.config
            .on_apply(DIRECTIVES, move |change| match rebound.upgrade() {
                Some(listening) => listening.rebind(change),
                None => Ok(()),
            });
        Ok(listening)
    }

    /// Completes when no task accepts any more, which is after shutdown was requested.
    pub async fn ended(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn accept_on(&self, listeners: Vec<Listener>) -> io::Result<()> {
        let (Some(node), Some(pool)) = (self.node.upgrade(), self.pool.upgrade()) else {
            return Ok(());
        };
        for listener in listeners {
            let tcp = match &listener {
                Listener::Tcp(tcp) => Some((ClientPort::Plain, SockRef::from(tcp).try_clone()?)),
                Listener::Tls(tcp) => Some((ClientPort::Tls, SockRef::from(tcp).try_clone()?)),
                Listener::Unix(..) => None,
            };
            let accepting = listener.accept_all(node.clone(), pool.clone());
            let task = self.tasks.spawn_on(accepting, &self.runtime).abort_handle();
            self.open
                .lock()
                .extend(tcp.map(|(port, socket)| Open { port, socket, task }));
        }
        Ok(())
    }

    /// Replaces the sockets of the ports that the change concerns by those of the new configuration.
    fn rebind(&self, change: &mut Change<'_>) -> Result<(), Reject> {
        let _runtime = self.runtime.enter();
        let mut ports = ClientPort::ALL.to_vec();
        ports.retain(|port| {
            change.touches(&["bind", port.directive()])
                || port.of_networks(change.old) != port.of_networks(change.new)
        });
        let is_replaced = |open: &mut Open| ports.contains(&open.port);
        for Open { socket, task, .. } in self.open.lock().extract_if(.., is_replaced) {
            task.abort();
            // Fails only if the socket is not listening any more. Then it has no address to free.
            let _ = socket.shutdown(std::net::Shutdown::Both);
        }
        let Err(error) = self.listen(&ports, change.new) else {
            return Ok(());
        };
        tracing::warn!("Failed listening on the new addresses: {error}");
        if let Err(error) = self.listen(&ports, change.old) {
            tracing::error!("The server does not listen any more: {error}");
        }
        let text = if change.touches(&["port", "tls-port", "cluster-announce-networks"]) {
            "Unable to listen on this port. Check server logs."
        } else {
            "Failed to bind to specified addresses."
        };
        Err(text.into())
    }

    /// Listens on all of `ports`, or on none.
    fn listen(&self, ports: &[ClientPort], config: &Config) -> io::Result<()> {
        let mut listeners = Vec::new();
        for port in ports {
            listeners.extend(port.bind(config)?);
        }
        self.accept_on(listeners)
    }
}
