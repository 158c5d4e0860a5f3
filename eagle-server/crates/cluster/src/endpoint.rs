//! Chooses the address and port of a node that a client gets in MOVED, ASK, CLUSTER SLOTS, SHARDS and NODES.
//!
//! The choice depends on the client's [`Entrance`] at the node that it asks:
//!
//! 1. A client that connected from one of that node's networks (`cluster-announce-networks`) gets each node's address
//!    in the network of the same name. For a node without such an address, it gets the default address.
//! 2. Any other client gets the node's address for its IP version and the node's ports for clients, where the node has announced
//!    them (`cluster-announce-client-*`). A client on a unix socket gets the default address.
//! 3. A TLS client gets the TLS port, any other client the plain port. If a node lacks that port, the other is used.

use super::address::{HostName, IpText};
use super::bus::details::Details;
use eagle_base::config::client_networks::{ClientNetwork, is_host, is_network_name};
use std::fmt;
use std::net::SocketAddr;

/// How a client has connected to this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Entrance {
    pub has_tls: bool,
    /// This node's end of the connection; `None` for a unix socket.
    pub local: Option<SocketAddr>,
}

/// The address that clients are told to connect to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PreferredEndpoint {
    /// The node's IP address.
    #[default]
    Ip,
    /// The node's announced host name, `?` if it has none.
    HostName,
    /// None: the client must use the address that it is connected to.
    Unknown,
}

/// A node's client ports; 0 if it has none of a kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ports {
    pub plain: u16,
    pub tls: u16,
}

impl Ports {
    /// Converts the two port fields of a bus message: `port` is the TLS port if `tls_cluster` is set, else the plain
    /// one.
    pub fn from_bus((port, pport): (u16, u16), tls_cluster: bool) -> Ports {
        let (plain, tls) = if tls_cluster {
            (pport, port)
        } else {
            (port, pport)
        };
        Ports { plain, tls }
    }

    /// The two port fields of a bus message, `port` and `pport`.
    pub fn to_bus(self, tls_cluster: bool) -> (u16, u16) {
        match tls_cluster {
            true => (self.tls, self.plain),
            false => (self.plain, self.tls),
        }
    }

    /// The TLS port if `has_tls`, else the plain port. Falls back to the other one if that port is 0.
    pub fn of_kind(self, has_tls: bool) -> u16 {
        match self.to_bus(has_tls) {
            (0, other) => other,
            (own, _) => own,
        }
    }
}

/// A node's address in one network of clients. On the bus and in `nodes.conf` it is `network/host/port/tls-port`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NetworkAddress {
    network: Box<str>,
    host: Box<str>,
    ports: Ports,
}

impl NetworkAddress {
    /// This node's address in `network`. `announced` holds the node's default announced ports.
    pub fn own(network: &ClientNetwork, announced: Ports) -> NetworkAddress {
        let arrival = match network.listens() {
            true => Ports {
                plain: network.listen,
                tls: network.tls_listen,
            },
            false => announced,
        };
        let given = |port: u16, otherwise: u16| if port == 0 { otherwise } else { port };
        NetworkAddress {
            network: network.name.as_str().into(),
            host: network.host.as_str().into(),
            ports: Ports {
                plain: given(network.port, arrival.plain),
                tls: given(network.tls_port, arrival.tls),
            },
        }
    }

    /// Reads the text form. Further fields are left to later versions.
    pub fn parse(text: &str) -> Option<NetworkAddress> {
        let mut fields = text.split('/');
        Some(NetworkAddress {
            network: fields.next().filter(|name| is_network_name(name))?.into(),
            host: fields.next().filter(|host| is_host(host))?.into(),
            ports: Ports {
                plain: fields.next()?.parse().ok()?,
                tls: fields.next()?.parse().ok()?,
            },
        })
    }

    /// The network's name.
    pub fn network(&self) -> &str {
        &self.network
    }

    /// An IP address or a host name.
    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn ports(&self) -> Ports {
        self.ports
    }
}

impl fmt::Display for NetworkAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ports { plain, tls } = self.ports;
        write!(f, "{}/{}/{plain}/{tls}", self.network, self.host)
    }
}

/// All addresses that a node has announced.
pub(super) struct Announced<'n> {
    pub ip: &'n IpText,
    pub host_name: &'n HostName,
    pub ports: Ports,
    pub networks: &'n [NetworkAddress],
    pub details: &'n Details,
}

/// A node's address, as reported to one client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Endpoint<'n> {
    /// Which of the two names below is to be used.
    pub preferred: PreferredEndpoint,
    /// The text for the IP address field; in a client network it may be a host name.
    pub ip: &'n str,
    /// Empty if there is none.
    pub host_name: &'n str,
    /// The port to use.
    pub port: u16,
    pub ports: Ports,
}

impl<'n> Endpoint<'n> {
    /// The host to connect to. Empty means the host that the client is already connected to.
    pub fn host(&self) -> &'n str {
        match self.preferred {
            PreferredEndpoint::Ip => self.ip,
            PreferredEndpoint::HostName if self.host_name.is_empty() => "?",
            PreferredEndpoint::HostName => self.host_name,
            PreferredEndpoint::Unknown => "",
        }
    }
}

/// A class of clients that all get the same addresses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Audience<'c> {
    has_tls: bool,
    /// `None` for a client on a unix socket.
    has_ipv6: Option<bool>,
    network: Option<&'c str>,
    preferred: PreferredEndpoint,
}

impl<'c> Audience<'c> {
    /// The clients that connect through `entrance`. They belong to the first of this node's `networks` that matches.
    pub fn at(
        entrance: Entrance,
        networks: &'c [ClientNetwork],
        preferred: PreferredEndpoint,
    ) -> Audience<'c> {
        let fits = |network: &&ClientNetwork| entrance.local.is_some_and(|at| network.admits(at));
        Audience {
            has_tls: entrance.has_tls,
            has_ipv6: entrance.local.map(|at| at.ip().to_canonical().is_ipv6()),
            network: networks.iter().find(fits).map(|found| found.name.as_str()),
            preferred,
        }
    }

    /// The name of these clients' network, if it is one of the announced networks.
    pub fn network(&self) -> Option<&'c str> {
        self.network
    }

    pub fn endpoint<'n>(&self, node: &Announced<'n>) -> Endpoint<'n> {
        let mut networks = node.networks.iter();
        match networks.find(|address| Some(address.network()) == self.network) {
            // The node's default IP address and host name are of no use in that network.
            Some(address) => Endpoint {
                preferred: PreferredEndpoint::Ip,
                ip: address.host(),
                host_name: "",
                port: address.ports.of_kind(self.has_tls),
                ports: address.ports,
            },
            None => {
                let (ip, ports) = self.address(node);
                Endpoint {
                    preferred: self.preferred,
                    ip: ip.as_str(),
                    host_name: node.host_name.as_str(),
                    port: ports.of_kind(self.has_tls),
                    ports,
                }
            }
        }
    }

    /// A node's IP address and ports outside of the announced networks.
    fn address<'n>(&self, node: &Announced<'n>) -> (&'n IpText, Ports) {
        let details = node.details;
        let ip = match self.has_ipv6 {
            None => return (node.ip, node.ports),
            Some(true) => &details.ipv6,
            Some(false) => &details.ipv4,
        };
        // A node that does not listen for a kind of connection has no port for it, whatever it announces.
        let port = |told: u16, own: u16| if told == 0 || own == 0 { own } else { told };
        let ports = Ports {
            plain: port(details.ports.plain, node.ports.plain),
            tls: port(details.ports.tls, node.ports.tls),
        };
        (ip.as_ref().unwrap_or(node.ip), ports)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_client_is_told_its_own_kind_of_port_if_there_is_one() {
        let both = Ports::from_bus((1, 2), true);
        assert_eq!((both.of_kind(true), both.of_kind(false)), (1, 2));
        assert_eq!(both.to_bus(false), (2, 1));
        assert_eq!(Ports::from_bus((1, 0), true).of_kind(false), 1);
        assert_eq!(Ports::from_bus((1, 0), false).of_kind(true), 1);
    }

    #[test]
    fn a_network_with_ports_of_its_own_is_not_told_the_common_ones() {
        let mut network = ClientNetwork {
            name: "a".to_owned(),
            host: "h".to_owned(),
            ..ClientNetwork::default()
        };
        let told = |network: &ClientNetwork| {
            NetworkAddress::own(network, Ports { plain: 1, tls: 2 }).to_string()
        };
        assert_eq!(told(&network), "a/h/1/2");
        network.listen = 3;
        assert_eq!(told(&network), "a/h/3/0");
        network.port = 4;
        assert_eq!(told(&network), "a/h/4/0");
    }

    proptest! {
        #[test]
        fn no_address_can_forge_a_field_of_nodes_conf(text in "[a ,=]{1,2}/[a:. ,=@\n]{1,3}/[0-9+]{1,5}/[0-9]{1,5}(/.{0,3})?") {
            if let Some(address) = NetworkAddress::parse(&text) {
                let written = address.to_string();
                prop_assert!(!written.contains([' ', ',', '=', '@', '\n']));
                prop_assert_eq!(NetworkAddress::parse(&written), Some(address));
            }
        }
    }
}
