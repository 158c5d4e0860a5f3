//! Listening sockets: TCP on every bind address, and the unix socket.

use crate::net::accept::acceptor::Acceptor;
use crate::net::workers::worker::{Incoming, Pool};
use crate::node::Node;
use eagle_base::config::Config;
use socket2::{Socket, TcpKeepalive};
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, UnixListener};

/// A bound socket, not yet accepting.
pub enum Listener {
    Tcp(TcpListener),
    /// Its clients speak TLS.
    Tls(TcpListener),
    Unix(UnixListener, PathBuf),
}

/// The two TCP ports for clients.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::net) enum ClientPort {
    Plain,
    Tls,
}

impl ClientPort {
    pub(in crate::net) const ALL: [ClientPort; 2] = [ClientPort::Plain, ClientPort::Tls];

    pub(in crate::net) fn directive(self) -> &'static str {
        match self {
            ClientPort::Plain => "port",
            ClientPort::Tls => "tls-port",
        }
    }

    fn number(self, config: &Config) -> u16 {
        match self {
            ClientPort::Plain => config.network.port,
            ClientPort::Tls => config.tls.tls_port,
        }
    }

    /// The additional ports of this kind (plain or TLS) that a cluster node listens on for `cluster-announce-networks`.
    pub(in crate::net) fn of_networks(self, config: &Config) -> BTreeSet<u16> {
        let networks = config.cluster.cluster_announce_networks.iter();
        let numbers = networks.map(|network| match self {
            ClientPort::Plain => network.listen,
            ClientPort::Tls => network.tls_listen,
        });
        let is_further = |number: &u16| ![0, self.number(config)].contains(number);
        let is_node = config.cluster.cluster_enabled;
        numbers.filter(|n| is_node && is_further(n)).collect()
    }

    /// Binds this port and its additional ports on every address of the `bind` directive. Port 0 is not bound.
    pub(in crate::net) fn bind(self, config: &Config) -> io::Result<Vec<Listener>> {
        let backlog = i32::try_from(config.network.tcp_backlog).unwrap_or(i32::MAX);
        let bind =
            |number| eagle_base::process::socket::bind_all(&config.network.bind, number, backlog);
        let mut sockets = bind(self.number(config))?;
        for number in self.of_networks(config) {
            let further = match self {
                ClientPort::Tls if config.tls.tls_port == 0 => {
                    Err(io::Error::other("tls-listen needs tls-port"))
                }
                _ => bind(number),
            };
            sockets.extend(further.map_err(|error| {
                io::Error::other(format!(
                    "Port {number} of cluster-announce-networks: {error}"
                ))
            })?);
        }
        let listener = match self {
            ClientPort::Plain => Listener::Tcp,
            ClientPort::Tls => Listener::Tls,
        };
        Ok(sockets.into_iter().map(listener).collect())
    }
}

/// Binds all sockets for clients that the configuration names. The error is a line for the log.
pub fn bind_configured(config: &Config) -> Result<Vec<Listener>, String> {
    let mut listeners = Vec::new();
    for (port, name) in ClientPort::ALL.into_iter().zip(["tcp", "tls"]) {
        listeners.extend(port.bind(config).map_err(|error| {
            let number = port.number(config);
            format!("Failed listening on port {number} ({name}), aborting. {error}")
        })?);
    }
    let network = &config.network;
    if !network.unixsocket.is_empty() {
        let listener = bind_unix(Path::new(&network.unixsocket), network.unixsocketperm)
            .map_err(|error| format!("Failed opening Unix socket: bind: {error}"))?;
        eagle_base::process::socket::give_to_group(&network.unixsocket, &network.unixsocketgroup)
            .map_err(|error| format!("Failed opening Unix socket: unixsocketgroup: {error}"))?;
        listeners.push(listener);
    }
    if listeners.is_empty() {
        return Err("Configured to not listen anywhere, exiting.".to_owned());
    }
    Ok(listeners)
}

/// Binds the unix socket, replacing one that a dead server left behind.
pub fn bind_unix(path: &Path, mode: u32) -> io::Result<Listener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    if mode != 0 {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    } else {
        eagle_base::whole_file::access::open_to_others(path, 0o777);
    }
    Ok(Listener::Unix(listener, path.to_owned()))
}

impl Listener {
    /// Accepts connections until the listener is dropped or shutdown is requested.
    pub async fn accept_all(self, node: Arc<Node>, pool: Arc<Pool>) {
        let team = pool.team().clone();
        let watched = match self {
            Listener::Tcp(listener) => {
                let incoming = |socket: Socket| Incoming::Tcp(socket.into());
                Acceptor::run(listener.into_std(), node, team, incoming).await
            }
            Listener::Tls(listener) => {
                let incoming = |socket: Socket| Incoming::Tls(socket.into());
                Acceptor::run(listener.into_std(), node, team, incoming).await
            }
            Listener::Unix(listener, path) => {
                let name = path.display().to_string();
                let incoming = move |socket: Socket| Incoming::Unix(socket.into(), name.clone());
                let watched = Acceptor::run(listener.into_std(), node, team, incoming).await;
                let _ = std::fs::remove_file(path);
                watched
            }
        };
        if let Err(error) = watched {
            tracing::error!("Can't wait for client connections: {error}");
        }
    }
}

/// Sets the options of TCP for clients, with the seconds of `tcp-keepalive`. A Unix socket refuses them.
pub(in crate::net) fn set_options(socket: &Socket, keepalive_s: u64) {
    let _ = socket.set_tcp_nodelay(true);
    let probes = TcpKeepalive::new()
        .with_time(Duration::from_secs(keepalive_s))
        .with_interval(Duration::from_secs((keepalive_s / 3).max(1)))
        .with_retries(3);
    let _ = match keepalive_s {
        0 => socket.set_keepalive(false),
        _ => socket.set_tcp_keepalive(&probes),
    };
}
