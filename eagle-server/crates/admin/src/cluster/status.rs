//! `eagledb cluster status`: the nodes of a running cluster, each primary with its replicas, what they do,
//! and what they find wrong.

use super::super::access::{Access, LongHelp};
use super::super::client::Client;
use super::super::outcome::{Failure, fail, say};
use super::form::{SLOTS, field};
use clap::Args;
use eagle_cluster::NodeFlags;
use eagle_cluster::config_file::{ClusterFile, NodeLine};
use eagle_metrics::health::listed;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;

#[derive(Args)]
#[command(disable_help_flag = true)]
pub struct Status {
    /// The host of any node of the cluster.
    #[arg(long, short, default_value = "127.0.0.1")]
    host: String,
    /// The port of that node.
    #[arg(long, short, default_value_t = 7000)]
    port: u16,
    #[command(flatten)]
    help: LongHelp,
    #[command(flatten)]
    access: Access,
}

/// How many nodes are queried in parallel. A node that hangs takes seconds to time out.
const ASKED_AT_ONCE: usize = 32;

/// What a node reports about itself.
struct Load {
    keys: u64,
    memory: String,
    requests_per_s: String,
    /// `health_status`. A redis-server has none, and is judged by the link to its primary.
    state: String,
    /// The node's health findings. Each starts with its level, which sorts the worst first.
    findings: Vec<String>,
}

impl Status {
    /// Prints the report. Fails if the queried node reports that the cluster is down.
    pub fn run(&self) -> Result<(), Failure> {
        let (text, is_up) = self.report()?;
        say(text.trim_end());
        match is_up {
            true => Ok(()),
            false => fail(format!(
                "{}:{} says that the cluster is down",
                self.host, self.port
            )),
        }
    }

    /// Returns the report, and whether `cluster_state` is ok.
    fn report(&self) -> Result<(String, bool), String> {
        let failed = |error: io::Error| format!("node {}:{}: {error}", self.host, self.port);
        let mut client = self.connect(&self.host, self.port).map_err(failed)?;
        let info = client.text(&["CLUSTER", "INFO"]).map_err(failed)?;
        let nodes = client.text(&["CLUSTER", "NODES"]).map_err(failed)?;
        let found = ClusterFile::parse(&nodes).map_err(|error| error.to_string())?;
        let nodes = found.map_or_else(Vec::new, |found| found.nodes);
        let state = info.lines().next().unwrap_or_default().trim();
        let is_up = state == "cluster_state:ok";
        let served = field(&info, "cluster_slots_ok").unwrap_or(0);
        let mut text = format!("{state}, {served} of {SLOTS} slots served\n\n");
        row(
            &mut text,
            ["", "role", "slots", "keys", "memory", "requests/s", "state"],
        );
        // Each finding, and the nodes that report it.
        let mut findings: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for nodes in by_shard(&nodes).chunks(ASKED_AT_ONCE) {
            for (node, load) in nodes.iter().zip(self.loads(nodes)) {
                let name = format!("{}:{}", self.ip_of(node), node.port);
                tell(&mut text, &name, node, &load);
                let silence = || vec!["warning: a node cannot be queried from here.".to_owned()];
                let found = match load {
                    Err(_) if node.flags.contains(NodeFlags::FAIL) => Vec::new(),
                    load => load.map_or_else(|_| silence(), |load| load.findings),
                };
                for finding in found {
                    findings.entry(finding).or_default().push(name.clone());
                }
            }
        }
        text += if findings.is_empty() && is_up {
            "\nall well\n"
        } else {
            "\n"
        };
        for (finding, nodes) in findings {
            text += &format!("{finding}\n    at {}\n", listed(&nodes));
        }
        Ok((text, is_up))
    }

    fn connect(&self, host: &str, port: u16) -> io::Result<Client> {
        self.access.connect(host, port)
    }

    /// The IP address of a node. Only the queried node may lack one, because it may not know its own.
    fn ip_of<'a>(&'a self, node: &'a NodeLine) -> &'a str {
        match node.ip.as_str() {
            "" => &self.host,
            ip => ip,
        }
    }

    fn loads(&self, nodes: &[&NodeLine]) -> Vec<io::Result<Load>> {
        std::thread::scope(|scope| {
            let ask = |node| scope.spawn(move || self.load(node));
            let asked: Vec<_> = nodes.iter().copied().map(ask).collect();
            let answers = asked.into_iter().map(|thread| thread.join());
            answers
                .map(|load| load.expect("asking does not panic"))
                .collect()
        })
    }

    fn load(&self, node: &NodeLine) -> io::Result<Load> {
        let mut client = self.connect(self.ip_of(node), node.port)?;
        // A proxying node answers DBSIZE and `INFO keyspace` for the whole cluster, but plain INFO only for itself.
        let info = client.text(&["INFO"])? + &client.text(&["INFO", "health"])?;
        let fields = || info.lines().filter_map(|line| line.split_once(':'));
        let text = |name: &str| fields().find(|field| field.0 == name).map(|field| field.1);
        let values = |prefix: &'static str| {
            fields().filter_map(move |(name, value)| name.starts_with(prefix).then_some(value))
        };
        let finding = |value: &str| {
            let (level, summary) = (part(value, "level")?, part(value, "summary")?);
            let detail = part(value, "detail")?.replace(';', ",");
            Some(format!("{level}: {summary}. {detail}"))
        };
        let mut findings: Vec<String> = values("finding_").filter_map(finding).collect();
        let state = match (text("health_status"), text("master_link_status")) {
            (Some(level), _) => level,
            (None, None | Some("up")) => "ok",
            (None, Some(_)) => {
                findings.push("critical: the primary is not connected.".to_owned());
                "critical"
            }
        };
        let keys = values("db").filter_map(|value| part(value, "keys")?.parse::<u64>().ok());
        Ok(Load {
            keys: keys.sum(),
            memory: text("used_memory_human").unwrap_or_default().to_owned(),
            requests_per_s: text("instantaneous_ops_per_sec")
                .unwrap_or_default()
                .to_owned(),
            state: state.to_owned(),
            findings,
        })
    }
}

/// One part of a value of INFO such as `keys=1,expires=0`.
fn part<'a>(value: &'a str, name: &str) -> Option<&'a str> {
    let mut parts = value.split(',');
    parts.find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

/// Primaries by their first slot, each with its replicas; at the end replicas whose primary is not among them.
fn by_shard(nodes: &[NodeLine]) -> Vec<&NodeLine> {
    let mut sorted: Vec<&NodeLine> = nodes.iter().collect();
    sorted.sort_by_cached_key(|node| {
        let followed = nodes.iter().find(|other| node.primary == Some(other.id));
        let leader = followed.unwrap_or(node);
        let first = leader.slots.iter().next().unwrap_or(SLOTS);
        (is_replica(leader), first, leader.id, is_replica(node))
    });
    sorted
}

fn tell(text: &mut String, name: &str, node: &NodeLine, load: &io::Result<Load>) {
    let (role, indent) = match is_replica(node) {
        true => ("replica", "  "),
        false => ("primary", ""),
    };
    let state = match load {
        _ if node.flags.contains(NodeFlags::FAIL) => "failed".to_owned(),
        Err(error) => format!("no answer: {error}"),
        Ok(load) => load.state.clone(),
    };
    let slots = match node.slots.len() {
        0 => String::new(),
        count => count.to_string(),
    };
    let (keys, memory, requests) = match load {
        Ok(load) => (load.keys.to_string(), &*load.memory, &*load.requests_per_s),
        Err(_) => Default::default(),
    };
    let name = format!("{indent}{name}");
    row(text, [&name, role, &slots, &keys, memory, requests, &state]);
}

fn is_replica(node: &NodeLine) -> bool {
    node.flags.contains(NodeFlags::REPLICA)
}

fn row(text: &mut String, [name, role, slots, keys, memory, requests, state]: [&str; 7]) {
    let line =
        format!("{name:<24} {role:<8} {slots:>6} {keys:>10} {memory:>9} {requests:>11}  {state}");
    writeln!(text, "{}", line.trim_end()).expect("a text takes all");
}
