//! Nodes that find each other and form a cluster.

use std::fmt;
use std::net::Ipv6Addr;

use crate::config::directive::topic;
use crate::config::kind::{Line, Reject, ValueSyntax};

topic! {
    /// Forming and joining a cluster without an administrator.
    Forming at forming;

    /// `SHARDS REPLICAS SEED...`: nodes with this line find each other through the seeds, and form one cluster or join it.
    /// A seed is `HOST[:PORT][@BUS-PORT]`.
    cluster_form: Option<Formation> = None, "cluster-form", FormationSyntax, IMMUTABLE, OWN;
}

/// The most nodes that a line may ask for, and the most seeds that it may name.
const NODES_MAX: usize = 1000;
/// The default distance between client port and bus port.
const BUS_PORT_OFFSET: u16 = 10_000;
const HOST_BYTES_MAX: usize = 255;

/// The value of `cluster-form`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Formation {
    /// The number of primaries of a new cluster.
    pub shards: u16,
    /// The number of replicas of each primary.
    pub replicas: u16,
    /// At least one.
    pub seeds: Vec<Seed>,
}

/// An address or a DNS name at which nodes are found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// `None` stands for the bus port of this node.
    pub bus_port: Option<u16>,
    /// The seed as it was written.
    text: String,
}

impl Seed {
    fn parse(text: &str) -> Option<Seed> {
        let port_of = |text: &str| text.parse::<u16>().ok().filter(|port| *port != 0);
        let (address, bus_port) = match text.split_once('@') {
            Some((address, port)) => (address, Some(port_of(port)?)),
            None => (text, None),
        };
        let is_ipv6 = |host: &str| host.parse::<Ipv6Addr>().is_ok();
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !is_ipv6(address) && !address.ends_with(']') => {
                (host, Some(port_of(port)?))
            }
            _ => (address, None),
        };
        let host = (host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']')))
        .unwrap_or(host);
        let is_name = (1..=HOST_BYTES_MAX).contains(&host.len())
            && (host.bytes()).all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        let bus_port = match (bus_port, port) {
            (None, Some(port)) => Some(port.checked_add(BUS_PORT_OFFSET)?),
            _ => bus_port,
        };
        (is_name || is_ipv6(host)).then(|| Seed {
            host: host.to_owned(),
            bus_port,
            text: text.to_owned(),
        })
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// `SHARDS REPLICAS SEED...`, or nothing.
struct FormationSyntax;

impl ValueSyntax<Option<Formation>> for FormationSyntax {
    fn is_many(&self) -> bool {
        true
    }

    fn read(&self, words: &[&[u8]], _: &Option<Formation>) -> Result<Option<Formation>, Reject> {
        let (shards, replicas, seeds) = match words {
            [] | [b""] => return Ok(None),
            [shards, replicas, seeds @ ..] if !seeds.is_empty() => (shards, replicas, seeds),
            _ => {
                return Err(
                    "expected the shards, the replicas of each, and at least one seed".into(),
                );
            }
        };
        let number = |word: &[u8]| std::str::from_utf8(word).ok()?.parse::<u16>().ok();
        let (Some(shards @ 1..), Some(replicas)) = (number(shards), number(replicas)) else {
            return Err(
                "the shards must be a number from 1, and the replicas a number from 0".into(),
            );
        };
        if usize::from(shards) * (1 + usize::from(replicas)) > NODES_MAX || seeds.len() > NODES_MAX
        {
            return Err(format!("at most {NODES_MAX} nodes and seeds are allowed").into());
        }
        let seed = |word: &&[u8]| {
            let seed = std::str::from_utf8(word).ok().and_then(Seed::parse);
            let word = word.escape_ascii();
            seed.ok_or_else(|| format!("the seed '{word}' is not a valid HOST[:PORT][@BUS-PORT]"))
        };
        Ok(Some(Formation {
            shards,
            replicas,
            seeds: seeds.iter().map(seed).collect::<Result<_, String>>()?,
        }))
    }

    fn show(&self, value: &Option<Formation>) -> Vec<u8> {
        let Some(formation) = value else {
            return Vec::new();
        };
        let mut words = vec![formation.shards.to_string(), formation.replicas.to_string()];
        words.extend(formation.seeds.iter().map(Seed::to_string));
        words.join(" ").into_bytes()
    }

    fn lines(&self, value: &Option<Formation>, _: &Option<Formation>) -> Vec<Line> {
        let line = Line {
            words: self.show(value),
            forced: true,
        };
        Vec::from_iter(value.is_some().then_some(line))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_has_a_host_and_perhaps_ports() {
        for (text, host, bus_port) in [
            ("db.example.com", "db.example.com", None),
            ("10.0.0.1:7000", "10.0.0.1", Some(17_000)),
            ("node_1:60000@7001", "node_1", Some(7001)),
            ("node-1@7001", "node-1", Some(7001)),
            ("fd00::1", "fd00::1", None),
            ("[fd00::1]", "fd00::1", None),
            ("[fd00::1]:7000", "fd00::1", Some(17_000)),
        ] {
            let seed = Seed::parse(text).expect(text);
            assert_eq!((seed.host.as_str(), seed.bus_port), (host, bus_port));
        }
        for text in [
            "", ":7000", "a:", "a:0", "a:60000", "a@", "a b", "a,b", "[a",
        ] {
            assert_eq!(Seed::parse(text), None, "{text}");
        }
    }
}
