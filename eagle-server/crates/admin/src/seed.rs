//! The arguments that name the first server to ask: `HOST:PORT`, `--host HOST:PORT`, or `--host` and `--port`.

use crate::address::Address;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use std::str::FromStr;

// For backups, archives and standbys. (Not doc comments: clap would show them.)
#[derive(Args)]
pub struct Seed {
    /// The address, in place of --host and --port.
    #[arg(value_name = "HOST:PORT", value_parser = after_path, conflicts_with_all = ["host", "port"])]
    address: Option<Address>,
    /// The host, or HOST:PORT, of the server or of any node of the cluster.
    #[arg(long, short, default_value = "127.0.0.1")]
    host: Host,
    /// The port of that server.
    #[arg(long, short, default_value_t = 6379)]
    port: u16,
}

impl Seed {
    pub fn address(&self) -> Address {
        (self.address.clone()).unwrap_or_else(|| self.host.or_port(self.port))
    }
}

// For the `cluster` commands that have no other argument.
#[derive(Args)]
pub struct ClusterSeed {
    /// The address, in place of --host and --port.
    #[arg(value_name = "HOST:PORT", conflicts_with_all = ["host", "port"])]
    address: Option<Address>,
    #[command(flatten)]
    options: SeedOptions,
}

impl ClusterSeed {
    pub fn address(&self) -> Address {
        (self.address.clone()).unwrap_or_else(|| self.options.address())
    }
}

// For the `cluster` commands whose arguments name other nodes.
#[derive(Args)]
pub struct SeedOptions {
    /// The host, or HOST:PORT, of any running node of the cluster.
    #[arg(long, short, default_value = "127.0.0.1")]
    host: Host,
    /// The port of that node.
    #[arg(long, short, default_value_t = 7000)]
    port: u16,
}

impl SeedOptions {
    pub fn address(&self) -> Address {
        self.host.or_port(self.port)
    }
}

/// The value of `--host`.
#[derive(Clone)]
enum Host {
    Alone(String),
    WithPort(Address),
}

impl Host {
    fn or_port(&self, port: u16) -> Address {
        match self {
            Host::Alone(host) => Address::new(host, port),
            Host::WithPort(address) => address.clone(),
        }
    }
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Host, &'static str> {
        // An IPv6 address has several colons, and needs brackets before a port.
        match text.matches(':').count() == 1 || text.contains("]:") || text.contains(['/', '@']) {
            true => text.parse().map(Host::WithPort),
            false => Ok(Host::Alone(text.to_owned())),
        }
    }
}

fn after_path(text: &str) -> Result<Address, String> {
    (text.parse()).map_err(|advice| format!("the path comes first. After it, {advice}"))
}

/// Whether both `--host` and `--port` name a port. A guess between them could change the wrong server.
pub fn has_two_ports(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some((_, inner)) => has_two_ports(inner),
        None => {
            matches!(matches.try_get_one("host"), Ok(Some(Host::WithPort(_))))
                && matches.value_source("port") == Some(ValueSource::CommandLine)
        }
    }
}

/// Parses the port of a local cluster's node, with or without its host.
pub fn local_port(text: &str) -> Result<u16, &'static str> {
    let address: Address = text.parse()?;
    match address.is_loopback() {
        true => Ok(address.port),
        false => Err("the nodes of a local cluster are at 127.0.0.1"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_an_ipv6_address_is_no_port() {
        for (text, address) in [
            ("db", "db:9"),
            ("db:1", "db:1"),
            ("::1", "[::1]:9"),
            ("[::1]:2", "[::1]:2"),
        ] {
            assert_eq!(
                text.parse::<Host>().unwrap().or_port(9).to_string(),
                address
            );
        }
    }

    #[test]
    fn a_node_of_another_machine_is_not_taken_for_a_local_one() {
        assert_eq!(local_port("7001"), Ok(7001));
        assert_eq!(local_port("127.0.0.1:7001"), Ok(7001));
        assert!(local_port("192.0.2.1:7001").is_err());
    }
}
