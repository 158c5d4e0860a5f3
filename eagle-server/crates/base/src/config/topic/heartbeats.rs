//! What a node tells other nodes about itself, and how often. Redis 7.2 and Valkey have added these directives.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, LONG_MAX, PORT, Text, int};
use std::net::{Ipv4Addr, Ipv6Addr};

topic! {
    /// Names and client addresses in heartbeats, and times of the cluster bus.
    Heartbeats at heartbeats;

    /// Name of this node in the logs of other nodes; if empty, they show its address.
    cluster_announce_human_nodename: String = String::new(), "cluster-announce-human-nodename", Text { check: check_name }, LATER;
    /// Address of this node for clients that connect by IPv4; if empty, they get the address that other nodes use.
    cluster_announce_client_ipv4: String = String::new(), "cluster-announce-client-ipv4", Text { check: check_ipv4 }, LATER;
    /// Address of this node for clients that connect by IPv6; if empty, they get the address that other nodes use.
    cluster_announce_client_ipv6: String = String::new(), "cluster-announce-client-ipv6", Text { check: check_ipv6 }, LATER;
    /// Port of this node for clients; 0 means the port that other nodes use.
    cluster_announce_client_port: u16 = 0, "cluster-announce-client-port", PORT, LATER;
    /// TLS port of this node for clients; 0 means the TLS port that other nodes use.
    cluster_announce_client_tls_port: u16 = 0, "cluster-announce-client-tls-port", PORT, LATER;
    /// Seconds after CLUSTER FORGET in which gossip cannot add the node again.
    cluster_blacklist_ttl: u64 = 60, "cluster-blacklist-ttl", int(0, LONG_MAX), LATER;
    /// Milliseconds after which CLUSTER FAILOVER is given up. A primary pauses writes for twice this time at most, so all
    /// nodes need the same value.
    cluster_manual_failover_timeout: u64 = 5000, "cluster-manual-failover-timeout", int(1, INT_MAX), LATER;
    /// Milliseconds after a node's answer at which it is pinged again; 0 means half of `cluster-node-timeout`.
    cluster_ping_interval: u64 = 0, "cluster-ping-interval", int(0, LONG_MAX), HIDDEN, LATER;
    /// The percentage of all nodes that each heartbeat gossips about.
    cluster_message_gossip_perc: u32 = 10, "cluster-message-gossip-perc", int(1, 100), HIDDEN, LATER;
}

/// Whether a node's name may have this character. Redis and Valkey write the names of other nodes to `nodes.conf`.
pub fn is_name_character(character: char) -> bool {
    !character.is_control() && !" \"',=\\".contains(character)
}

fn check_name(name: &str) -> Result<(), &'static str> {
    const BYTES_MAX: usize = 255;
    if name.len() > BYTES_MAX {
        return Err("cluster-announce-human-nodename is too long");
    }
    match name.chars().all(is_name_character) {
        true => Ok(()),
        false => Err("Announced human node name contains an invalid character"),
    }
}

fn check_ipv4(address: &str) -> Result<(), &'static str> {
    match address.is_empty() || address.parse::<Ipv4Addr>().is_ok() {
        true => Ok(()),
        false => Err("Invalid IPv4 address"),
    }
}

fn check_ipv6(address: &str) -> Result<(), &'static str> {
    match address.is_empty() || address.parse::<Ipv6Addr>().is_ok() {
        true => Ok(()),
        false => Err("Invalid IPv6 address"),
    }
}
