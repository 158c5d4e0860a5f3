//! `eagledb cluster status`: the nodes of a running cluster, each primary with its replicas, and what they do.

use super::super::access::Access;
use super::super::client::Client;
use super::form::{SLOTS, field};
use crate::cluster::NodeFlags;
use crate::cluster::config_file::{ClusterFile, NodeLine};
use clap::Args;
use eagle_core::resp::Reply;
use std::fmt::Write;
use std::io;

#[derive(Args)]
pub struct Status {
    /// Address of any of its nodes.
    #[arg(long, default_value = "127.0.0.1")]
    host: String,
    /// Port of that node.
    #[arg(long, short, default_value_t = 7000)]
    port: u16,
    #[command(flatten)]
    access: Access,
}

/// What a node reports about itself.
struct Load {
    keys: u64,
    memory: String,
    requests_per_s: String,
    link: Option<String>,
}

impl Status {
    pub fn run(&self) -> Result<String, String> {
        let failed = |error: io::Error| format!("node {}:{}: {error}", self.host, self.port);
        let mut client = self.connect(&self.host, self.port).map_err(failed)?;
        let info = client.text(&["CLUSTER", "INFO"]).map_err(failed)?;
        let nodes = client.text(&["CLUSTER", "NODES"]).map_err(failed)?;
        let found = ClusterFile::parse(&nodes).map_err(|error| error.to_string())?;
        let nodes = found.map_or_else(Vec::new, |found| found.nodes);
        let state = info.lines().next().unwrap_or_default().trim();
        let served = field(&info, "cluster_slots_ok").unwrap_or(0);
        let mut text = format!("{state}, {served} of {SLOTS} slots served\n\n");
        row(
            &mut text,
            ["", "role", "slots", "keys", "memory", "requests/s", "state"],
        );
        let mut primaries: Vec<&NodeLine> = nodes.iter().filter(|node| !is_replica(node)).collect();
        primaries.sort_by_key(|node| node.slots.iter().next().unwrap_or(SLOTS));
        for primary in primaries {
            self.tell(&mut text, primary);
            let follows = |node: &&NodeLine| is_replica(node) && node.primary == Some(primary.id);
            for replica in nodes.iter().filter(follows) {
                self.tell(&mut text, replica);
            }
        }
        Ok(text)
    }

    fn connect(&self, host: &str, port: u16) -> io::Result<Client> {
        self.access.connect(host, port)
    }

    fn tell(&self, text: &mut String, node: &NodeLine) {
        // A node without an address is the one that was asked: it does not know its own.
        let ip = match node.ip.as_str() {
            "" => &self.host,
            ip => ip,
        };
        let load = self.load(ip, node.port);
        let (role, indent) = match is_replica(node) {
            true => ("replica", "  "),
            false => ("primary", ""),
        };
        let state = match &load {
            _ if node.flags.contains(NodeFlags::FAIL) => "failed".to_owned(),
            Err(error) => format!("no answer: {error}"),
            Ok(load) => match &load.link {
                Some(link) if link != "up" => "not connected to its primary".to_owned(),
                _ => "ok".to_owned(),
            },
        };
        let slots = match node.slots.len() {
            0 => String::new(),
            count => count.to_string(),
        };
        let [keys, memory, requests] = match load {
            Ok(load) => [load.keys.to_string(), load.memory, load.requests_per_s],
            Err(_) => Default::default(),
        };
        let name = format!("{indent}{ip}:{}", node.port);
        row(
            text,
            [&name, role, &slots, &keys, &memory, &requests, &state],
        );
    }

    fn load(&self, host: &str, port: u16) -> io::Result<Load> {
        let mut client = self.connect(host, port)?;
        let info = client.text(&["INFO"])?;
        let text = |name: &str| {
            info.lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
                .map(|value| value.trim().to_owned())
        };
        let keys = match client.call(&["DBSIZE"])? {
            Reply::Integer(keys) => keys as u64,
            _ => 0,
        };
        Ok(Load {
            keys,
            memory: text("used_memory_human").unwrap_or_default(),
            requests_per_s: text("instantaneous_ops_per_sec").unwrap_or_default(),
            link: text("master_link_status"),
        })
    }
}

fn is_replica(node: &NodeLine) -> bool {
    node.flags.contains(NodeFlags::REPLICA)
}

fn row(text: &mut String, [name, role, slots, keys, memory, requests, state]: [&str; 7]) {
    let line =
        format!("{name:<24} {role:<8} {slots:>6} {keys:>10} {memory:>9} {requests:>11}  {state}");
    writeln!(text, "{}", line.trim_end()).expect("a text takes all");
}
