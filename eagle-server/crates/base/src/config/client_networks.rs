//! `cluster-announce-networks`: the networks that clients come from, and this node's address in each.
//!
//! ```text
//! outside,listen=7001,host=db.example.com   office,local=10.2.0.0/16,host=10.2.0.5
//! ```

use super::kind::{Reject, ValueSyntax};
use super::special::{joined, without_lone_empty};
use ipnet::IpNet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// The most networks of one node. Each heartbeat carries them.
pub const NETWORKS_MAX: usize = 8;

/// A network that clients come from. A port of 0 is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientNetwork {
    /// The network's name, the same on all nodes.
    pub name: String,
    /// Clients of this network connect to an address of this node in this range.
    pub local: Option<IpNet>,
    /// Clients of this network connect to this port, without TLS. The node listens on it.
    pub listen: u16,
    /// Like `listen`, for TLS.
    pub tls_listen: u16,
    /// The address or host name announced to clients of this network.
    pub host: String,
    /// The port announced to clients without TLS, if it differs from the port they connect to.
    pub port: u16,
    /// Like `port`, for TLS.
    pub tls_port: u16,
}

/// Whether this may be the name of a network.
pub fn is_network_name(name: &str) -> bool {
    is_word(name, 32, b"-_")
}

/// Whether `host` may be an IP address or a host name. The characters that separate fields in `nodes.conf` are not
/// allowed.
pub fn is_host(host: &str) -> bool {
    is_word(host, 255, b".:-_")
}

/// Whether an address on the cluster bus may contain this byte. The bytes that separate fields or lines in `nodes.conf`
/// are not allowed.
pub(crate) fn is_address_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b".:%-_".contains(byte)
}

fn is_word(text: &str, bytes_max: usize, marks: &[u8]) -> bool {
    let may_be = |byte: u8| byte.is_ascii_alphanumeric() || marks.contains(&byte);
    (1..=bytes_max).contains(&text.len()) && text.bytes().all(may_be)
}

impl ClientNetwork {
    /// Whether the network has its own listening ports.
    pub fn listens(&self) -> bool {
        self.listen != 0 || self.tls_listen != 0
    }

    /// Whether a client that connects to the node's address `local` belongs to this network.
    pub fn admits(&self, local: SocketAddr) -> bool {
        let ip = local.ip().to_canonical();
        self.local.is_none_or(|range| range.contains(&ip))
            && (!self.listens() || [self.listen, self.tls_listen].contains(&local.port()))
    }

    fn parse(text: &str) -> Result<ClientNetwork, String> {
        let mut parts = text.split(',');
        let name = parts.next().unwrap_or_default();
        if !is_network_name(name) {
            return Err(
                "Each network begins with its name (1 to 32 letters, digits, dashes and underscores), as in \
                 outside,listen=7001,host=127.0.0.1"
                    .to_owned(),
            );
        }
        let mut network = ClientNetwork {
            name: name.to_owned(),
            ..ClientNetwork::default()
        };
        let in_network = |fault: &str| format!("Network {name}: {fault}");
        for part in parts {
            network.set(part).map_err(in_network)?;
        }
        if network.local.is_none() && !network.listens() {
            return Err(in_network(
                "local, listen or tls-listen must say where its clients arrive",
            ));
        }
        if network.host.is_empty() {
            return Err(in_network("host must say what its clients are told"));
        }
        Ok(network)
    }

    fn set(&mut self, field: &str) -> Result<(), &'static str> {
        const FIELDS: &str =
            "the fields are local=, listen=, tls-listen=, host=, port= and tls-port=";
        let (name, value) = field.split_once('=').ok_or(FIELDS)?;
        let port = || {
            let port = value.parse().ok().filter(|port| *port != 0);
            port.ok_or("a port is a number from 1 to 65535")
        };
        match name.to_ascii_lowercase().as_str() {
            "local" => {
                let single = value.parse::<IpAddr>().map(IpNet::from);
                let range = single.or_else(|_| value.parse());
                self.local =
                    Some(range.map_err(|_| "local is an IP address, or a range like 10.2.0.0/16")?);
            }
            "listen" => self.listen = port()?,
            "tls-listen" => self.tls_listen = port()?,
            "host" if is_host(value) => value.clone_into(&mut self.host),
            "host" => return Err("host is an IP address without brackets, or a host name"),
            "port" => self.port = port()?,
            "tls-port" => self.tls_port = port()?,
            _ => return Err(FIELDS),
        }
        let has_port = |host: &str| host.contains(':') && host.parse::<IpAddr>().is_err();
        match has_port(&self.host) {
            true => Err("host has no port in it; port= gives that"),
            false => Ok(()),
        }
    }
}

impl fmt::Display for ClientNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let port = |f: &mut fmt::Formatter<'_>, name: &str, port: u16| match port {
            0 => Ok(()),
            port => write!(f, ",{name}={port}"),
        };
        f.write_str(&self.name)?;
        if let Some(range) = self.local {
            write!(f, ",local={range}")?;
        }
        port(f, "listen", self.listen)?;
        port(f, "tls-listen", self.tls_listen)?;
        write!(f, ",host={}", self.host)?;
        port(f, "port", self.port)?;
        port(f, "tls-port", self.tls_port)
    }
}

/// `name,field=value,...`, any number of times. The lines of a file add up.
pub struct ClientNetworks;

impl ValueSyntax<Vec<ClientNetwork>> for ClientNetworks {
    fn is_many(&self) -> bool {
        true
    }

    fn read(&self, words: &[&[u8]], _: &Vec<ClientNetwork>) -> Result<Vec<ClientNetwork>, Reject> {
        self.append(words, &Vec::new())
    }

    fn append(
        &self,
        words: &[&[u8]],
        before: &Vec<ClientNetwork>,
    ) -> Result<Vec<ClientNetwork>, Reject> {
        let words = without_lone_empty(words);
        let mut networks = match words {
            [] => Vec::new(),
            _ => before.clone(),
        };
        for word in words {
            let network = ClientNetwork::parse(&String::from_utf8_lossy(word))?;
            // The last entry with a name wins, as with other directives.
            match networks.iter().position(|known| known.name == network.name) {
                Some(at) => networks[at] = network,
                None if networks.len() < NETWORKS_MAX => networks.push(network),
                None => return Err(format!("At most {NETWORKS_MAX} networks").into()),
            }
        }
        Ok(networks)
    }

    fn show(&self, value: &Vec<ClientNetwork>) -> Vec<u8> {
        joined(value.iter().map(ClientNetwork::to_string))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<ClientNetwork>, Reject> {
        let words: Vec<&[u8]> = text.split(' ').map(str::as_bytes).collect();
        ClientNetworks.read(&words, &Vec::new())
    }

    #[test]
    fn networks_are_shown_as_they_are_read() {
        let text = "a,local=10.2.0.0/16,host=db.example.com,port=1,tls-port=2 b,listen=3,tls-listen=4,host=::1";
        assert_eq!(ClientNetworks.show(&read(text).unwrap()), text.as_bytes());
        assert_eq!(read(""), Ok(Vec::new()));
        assert_eq!(
            read("a,listen=1,host=x a,LISTEN=2,host=y"),
            read("a,listen=2,host=y")
        );
    }

    #[test]
    fn a_fault_is_named() {
        let nine: Vec<String> = (0..9).map(|at| format!("n{at},listen=1,host=h")).collect();
        let nine = nine.join(" ");
        for (text, said) in [
            ("listen=1,host=h", "begins with its name"),
            ("a,host=h", "where its clients arrive"),
            ("a,listen=1", "host must say"),
            ("a,listen=0,host=h", "from 1 to 65535"),
            ("a,listen=1,host=h:7", "no port in it"),
            ("a,listen=1,host=[::1]", "without brackets"),
            ("a,local=10.0.0.0/33,host=h", "a range like"),
            ("a,lisen=1,host=h", "the fields are"),
            (nine.as_str(), "At most 8"),
        ] {
            let fault = read(text).unwrap_err().to_string();
            assert!(fault.contains(said), "{text}: {fault}");
        }
    }

    #[test]
    fn all_that_a_network_names_must_fit() {
        let admits =
            |text: &str, local: &str| read(text).unwrap()[0].admits(local.parse().unwrap());
        assert!(admits("a,local=10.2.0.0/16,host=h", "10.2.9.9:1"));
        assert!(admits("a,local=10.2.9.9,host=h", "[::ffff:10.2.9.9]:1"));
        assert!(!admits("a,local=10.2.0.0/16,host=h", "10.3.0.1:1"));
        assert!(admits("a,listen=1,tls-listen=2,host=h", "[::1]:2"));
        assert!(!admits("a,local=10.2.9.9,listen=1,host=h", "10.2.9.9:2"));
    }
}
