//! Which address and port of a node a client is told, in MOVED, ASK, CLUSTER SLOTS, SHARDS and NODES.
//!
//! That depends on the client's [`Entrance`] at the node that it asks:
//!
//! 1. If it came in from one of that node's networks (`cluster-announce-networks`), it is told each node's address in
//!    the network of the same name. A node that has none is named as to everybody.
//! 2. It is told the port of its own kind, with or without TLS. If the node has no such port, it is told the other.

use super::address::{HostName, IpText};
use crate::config::client_networks::{ClientNetwork, is_host, is_network_name};
use std::fmt;
use std::net::SocketAddr;

/// How a client came in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Entrance {
    pub has_tls: bool,
    /// This node's end of the connection; `None` for a unix socket.
    pub local: Option<SocketAddr>,
}

impl From<bool> for Entrance {
    /// A client of no special network, with or without TLS.
    fn from(has_tls: bool) -> Entrance {
        Entrance {
            has_tls,
            local: None,
        }
    }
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
    /// From the two ports of the bus: the first is of the kind that the bus itself speaks.
    pub fn from_bus((port, pport): (u16, u16), tls_cluster: bool) -> Ports {
        let (plain, tls) = if tls_cluster {
            (pport, port)
        } else {
            (port, pport)
        };
        Ports { plain, tls }
    }

    /// The two ports of the bus.
    pub fn to_bus(self, tls_cluster: bool) -> (u16, u16) {
        match tls_cluster {
            true => (self.tls, self.plain),
            false => (self.plain, self.tls),
        }
    }

    /// The port of this kind, or else the other.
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
    /// This node's address in `network`. `announced` are the ports that it tells everybody.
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
}

/// What one client is told of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Endpoint<'n> {
    /// Which of the two names below is to be used.
    pub preferred: PreferredEndpoint,
    /// What stands in the place of the IP address.
    pub ip: &'n str,
    /// Empty if there is none.
    pub host_name: &'n str,
    /// The port to use.
    pub port: u16,
    pub ports: Ports,
}

impl<'n> Endpoint<'n> {
    /// The host to use; empty for "the one that you are using".
    pub fn host(&self) -> &'n str {
        match self.preferred {
            PreferredEndpoint::Ip => self.ip,
            PreferredEndpoint::HostName if self.host_name.is_empty() => "?",
            PreferredEndpoint::HostName => self.host_name,
            PreferredEndpoint::Unknown => "",
        }
    }
}

/// The clients that are told the same.
#[derive(Clone, Copy, Debug)]
pub(super) struct Audience<'c> {
    has_tls: bool,
    network: Option<&'c str>,
    preferred: PreferredEndpoint,
}

impl<'c> Audience<'c> {
    /// Those who came in by `entrance`. The first of this node's `networks` that fits is theirs.
    pub fn at(
        entrance: Entrance,
        networks: &'c [ClientNetwork],
        preferred: PreferredEndpoint,
    ) -> Audience<'c> {
        let fits = |network: &&ClientNetwork| entrance.local.is_some_and(|at| network.admits(at));
        Audience {
            has_tls: entrance.has_tls,
            network: networks.iter().find(fits).map(|found| found.name.as_str()),
            preferred,
        }
    }

    /// The name of their network, if it is a special one.
    pub fn network(&self) -> Option<&'c str> {
        self.network
    }

    pub fn endpoint<'n>(&self, node: &Announced<'n>) -> Endpoint<'n> {
        let mut networks = node.networks.iter();
        match networks.find(|address| Some(address.network()) == self.network) {
            // The node's other names are of no use there.
            Some(address) => Endpoint {
                preferred: PreferredEndpoint::Ip,
                ip: address.host(),
                host_name: "",
                port: address.ports.of_kind(self.has_tls),
                ports: address.ports,
            },
            None => Endpoint {
                preferred: self.preferred,
                ip: node.ip.as_str(),
                host_name: node.host_name.as_str(),
                port: node.ports.of_kind(self.has_tls),
                ports: node.ports,
            },
        }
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
