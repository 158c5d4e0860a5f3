//! A node's addresses for clients (`cluster-announce-client-*`) and its zone, in the ping extensions that Valkey has for them.

use super::Extension;
use crate::Ports;
use crate::address::{IpText, NAME_BYTES_MAX};
use bytes::Bytes;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Redis 8 has its internal secret under this number. That is never an IPv4 address, so it is ignored here.
const IPV4: u16 = 4;
const IPV6: u16 = 5;
const PORT: u16 = 6;
const TLS_PORT: u16 = 7;
const ZONE: u16 = 8;

/// What a node says about itself in each heartbeat. The addresses are for clients only: other nodes never connect to them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Details {
    pub ipv4: Option<IpText>,
    pub ipv6: Option<IpText>,
    pub ports: Ports,
    /// `availability-zone`; empty if it is not set.
    pub zone: Box<str>,
    /// The node keeps the keyspace events of replayed changes from other nodes that subscribe. Redis and Valkey do not, so as replicas they
    /// would repeat the events of their primary. This is a flag of the header, and no extension.
    pub sends_only_own_events: bool,
    /// The node is an [outdated](crate::outdated) EagleDB. The flags of the header show this too.
    pub is_outdated: bool,
}

impl Details {
    /// Reads the extensions of a heartbeat. An invalid value counts as absent, since dropping the message would make its
    /// sender seem dead.
    pub fn read(extensions: &[Extension]) -> Details {
        let mut details = Details::default();
        for extension in extensions {
            let Extension::Unknown { kind, data } = extension else {
                continue;
            };
            let text = data.split(|byte| *byte == 0).next().unwrap_or_default();
            let text = str::from_utf8(text).unwrap_or_default();
            let port = data.first_chunk().copied().map_or(0, u16::from_be_bytes);
            match *kind {
                IPV4 => details.ipv4 = address::<Ipv4Addr>(text),
                IPV6 => details.ipv6 = address::<Ipv6Addr>(text),
                PORT => details.ports.plain = port,
                TLS_PORT => details.ports.tls = port,
                ZONE if text.len() <= NAME_BYTES_MAX => details.zone = text.into(),
                _ => {}
            }
        }
        details
    }

    /// The extensions for the addresses and ports that are set.
    pub fn addresses(&self) -> impl Iterator<Item = Extension> {
        let ips = [(IPV4, self.ipv4), (IPV6, self.ipv6)].into_iter();
        let ips = ips.filter_map(|(kind, ip)| Some(extension(kind, ip?.as_str().as_bytes())));
        let ports = [(PORT, self.ports.plain), (TLS_PORT, self.ports.tls)].into_iter();
        let ports = ports.filter(|(_, port)| *port != 0);
        ips.chain(ports.map(|(kind, port)| extension(kind, &port.to_be_bytes())))
    }

    /// The extension for the zone, if that is set and short enough.
    pub fn zone(&self) -> Option<Extension> {
        let fits = (1..=NAME_BYTES_MAX).contains(&self.zone.len());
        fits.then(|| extension(ZONE, self.zone.as_bytes()))
    }
}

/// The text as it is, if it is an address of the family `A`.
pub(crate) fn address<A: std::str::FromStr>(text: &str) -> Option<IpText> {
    text.parse::<A>().ok()?;
    IpText::parse(text.as_bytes())
}

/// The data is followed by at least one NUL, and padded.
fn extension(kind: u16, data: &[u8]) -> Extension {
    let mut data = data.to_vec();
    data.resize((data.len() + 1).next_multiple_of(8), 0);
    let data = Bytes::from(data);
    Extension::Unknown { kind, data }
}
