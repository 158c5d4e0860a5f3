//! Tests this node's addresses in the networks of clients (`cluster-announce-networks`), and logs where each leads.
//!
//! The test connects only to those addresses, and sends no password, since another server may be listening.

use super::outbound::{Client, error_text, within};
use super::{Cluster, Entrance, NetworkAddress};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// How often to look for changed addresses, and the pause between two attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// A port may be published a moment after the node has started.
const ATTEMPTS_MAX: u32 = 3;
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(5);
/// Error codes that this node itself might reply with, so they do not show that another server answered.
const RETICENT: [&str; 4] = ["NOAUTH", "NOPERM", "DENIED", "BUSY"];

/// Where an address leads.
enum Finding {
    /// To this node, which counts the connection as a client of the given network.
    Here(Option<String>),
    /// To a server that could not be identified, for the given reason.
    Unknown(String),
    Elsewhere,
    Silence(io::Error),
}

/// Tests the addresses at the start and whenever they change, for as long as the task runs.
pub(super) async fn watch(cluster: Arc<Cluster>) {
    let (mut tested, mut tests) = (Vec::new(), JoinSet::new());
    loop {
        let topology = cluster.topology().clone();
        let addresses = &topology.node(topology.myself()).networks;
        if *addresses != tested {
            tested.clone_from(addresses);
            tests.shutdown().await;
            for address in addresses {
                let ports = address.ports();
                for (port, has_tls) in [(ports.plain, false), (ports.tls, true)] {
                    let probe = Probe {
                        cluster: cluster.clone(),
                        address: address.clone(),
                        port,
                        has_tls,
                    };
                    if port != 0 {
                        tests.spawn(probe.run());
                    }
                }
            }
        }
        drop(topology);
        sleep(PAUSE).await;
    }
}

/// The test of one port.
struct Probe {
    cluster: Arc<Cluster>,
    address: NetworkAddress,
    port: u16,
    has_tls: bool,
}

impl Probe {
    async fn run(self) {
        for attempt in 1..=ATTEMPTS_MAX {
            match within(ATTEMPT_TIME_MAX, self.attempt()).await {
                Ok(finding) => return self.report(finding),
                Err(error) if attempt == ATTEMPTS_MAX => self.report(Finding::Silence(error)),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    async fn attempt(&self) -> io::Result<Finding> {
        let tls = self.cluster.links().tls().filter(|_| self.has_tls);
        let connector = tls.and_then(|tls| tls.connector());
        let asking = async {
            let client = Client::open(self.address.host(), self.port, connector.as_ref()).await?;
            if self.has_tls && connector.is_none() {
                return Ok(Finding::Unknown("this node has no TLS".to_owned()));
            }
            self.ask(client).await
        };
        match asking.await {
            // Clients may trust other certificate authorities than nodes do, so a TLS error proves nothing.
            Err(error) if self.has_tls && error.kind() == io::ErrorKind::InvalidData => {
                Ok(Finding::Unknown(error.to_string()))
            }
            finding => finding,
        }
    }

    async fn ask(&self, mut client: Client) -> io::Result<Finding> {
        let answer = client.call(&[b"CLUSTER", b"MYID"]).await?;
        let error = error_text(&answer).unwrap_or_default();
        if let Some(code) = RETICENT.iter().find(|code| error.starts_with(**code)) {
            return Ok(Finding::Unknown(format!("it replies {code}")));
        }
        let id = self.cluster.look(|state| state.my_id());
        if answer != format!("$40\r\n{id}\r\n") {
            return Ok(Finding::Elsewhere);
        }
        let answer = client.call(&[b"CLIENT", b"INFO"]).await?;
        let info = String::from_utf8_lossy(&answer);
        let local = info
            .split(' ')
            .find_map(|field| field.strip_prefix("laddr="));
        let network = match local {
            Some(local) => {
                let client = Entrance {
                    has_tls: self.has_tls,
                    local: local.parse().ok(),
                };
                self.cluster
                    .topology()
                    .network_of(client)
                    .map(str::to_owned)
            }
            // The default user may lack permission for CLIENT INFO. Assume that the network is the expected one.
            None => Some(self.address.network().to_owned()),
        };
        Ok(Finding::Here(network))
    }

    fn report(&self, finding: Finding) {
        let (name, host, port) = (self.address.network(), self.address.host(), self.port);
        let address = format!("The address {host}:{port} of the network '{name}'");
        match finding {
            Finding::Here(Some(found)) if found == name => {
                tracing::info!("{address} leads to this node");
            }
            Finding::Here(found) => {
                let found = found.map_or("the nodes".to_owned(), |found| format!("'{found}'"));
                tracing::warn!(
                    "{address} leads to this node, but into the network of {found}: its clients will be told the wrong \
                     addresses. Check local and listen in cluster-announce-networks"
                );
            }
            Finding::Unknown(why) => {
                tracing::info!("{address} answers, but cannot be shown to be this node: {why}");
            }
            Finding::Elsewhere => tracing::warn!(
                "{address} leads to another server. Check host and port in cluster-announce-networks"
            ),
            Finding::Silence(error) => tracing::warn!(
                "{address} does not answer this node: {error}. Unless it answers its clients, they cannot use the cluster"
            ),
        }
    }
}
