//! The address of a server.

use std::fmt;
use std::net::{IpAddr, ToSocketAddrs};
use std::str::FromStr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn new(host: &str, port: u16) -> Address {
        Address {
            host: host.to_owned(),
            port,
        }
    }

    pub fn local(port: u16) -> Address {
        Address::new("127.0.0.1", port)
    }

    /// The IP addresses of the host; none if its name is unknown.
    pub fn ips(&self) -> Vec<IpAddr> {
        let found = (self.host.as_str(), self.port).to_socket_addrs();
        found.into_iter().flatten().map(|at| at.ip()).collect()
    }

    /// One IP address of the host, of version 4 if it has one.
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.ips().into_iter().min_by_key(IpAddr::is_ipv6)
    }

    /// Whether both lead to the same port of the same host, by whatever name.
    pub(crate) fn is_same(&self, other: &Address) -> bool {
        let share_ip = || self.ips().iter().any(|ip| other.ips().contains(ip));
        self.port == other.port && (self.host == other.host || share_ip())
    }

    pub fn is_loopback(&self) -> bool {
        self.ips().iter().any(IpAddr::is_loopback)
    }
}

/// `HOST:PORT`, `[IPV6]:PORT`, or a port of this machine.
impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Address, &'static str> {
        if text.contains(['/', '@']) {
            return Err("write HOST:PORT, not a URL; use --tls, --user and --pass for the rest");
        }
        let (host, port) = text.rsplit_once(':').unwrap_or(("127.0.0.1", text));
        let host = host.trim_start_matches('[').trim_end_matches(']');
        match port.parse() {
            Ok(port @ 1..) if !host.is_empty() => Ok(Address::new(host, port)),
            _ => Err("write HOST:PORT, or only the port for this machine"),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_they_are_shown() {
        for text in ["db.example:6379", "[::1]:7000", "127.0.0.1:1"] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
        assert_eq!("7000".parse(), Ok(Address::local(7000)));
        for wrong in ["", "host", ":1", "host:0", "host:65536", "redis://host:1"] {
            assert!(wrong.parse::<Address>().is_err(), "{wrong}");
        }
    }
}
