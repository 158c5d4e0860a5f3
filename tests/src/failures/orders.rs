//! The actions of an administrator.

use std::time::Duration;

use super::history::Node;
use super::settings::{PASSWORD, Setting};
use super::site::{CLIENTS, HEAL_LIMIT, Site};
use crate::routed::key_slot;
use crate::{KEYS_OF_ALL, Reply, binary, tool, wait_for, wait_until};

/// The time limit for a command to a node that may be paused.
const LIMIT: Duration = Duration::from_secs(1);

impl Site {
    /// The reply to a command, unless the node is down or refuses it.
    pub(super) fn order(&self, node: Node, line: &str) -> Option<Reply> {
        let mut client = self.addresses.connect(node, node, LIMIT, None).ok()?;
        let reply = client.try_call(&line.split(' ').collect::<Vec<_>>()).ok();
        reply.filter(|reply| reply.error().is_none())
    }

    /// Repeats a command until it succeeds.
    pub(super) fn insist(&self, node: Node, line: &str) -> Reply {
        wait_for(&format!("node {node} to accept {line}"), HEAL_LIMIT, || {
            self.order(node, line)
        })
    }

    fn id(&self, node: Node) -> String {
        self.insist(node, "CLUSTER MYID").text()
    }

    /// Runs `redis-cli` or `eagledb` on a client's host. The options for the login follow the arguments.
    pub(super) fn run_tool(&self, program: &str, arguments: &str) -> tool::Finished {
        let line = self.tool_line(program, arguments);
        tool::run(&line[0], &line[1..], "", HEAL_LIMIT)
    }

    pub(super) fn tool_line(&self, program: &str, arguments: &str) -> Vec<String> {
        let mut line = self.network.hosts.on(CLIENTS[0]);
        line.push(program.to_owned());
        line.extend(arguments.split_whitespace().map(str::to_owned));
        line.extend(self.nodes[0].cli_args());
        if self.settings.has(Setting::Users) {
            line.extend(["-a", PASSWORD].map(str::to_owned));
        }
        line
    }

    /// CLUSTER MEET with all other nodes.
    pub(super) fn meet_all(&self, node: Node) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            let address = self.addresses.of(other);
            self.insist(
                node,
                &format!("CLUSTER MEET {} {}", address.ip(), address.port()),
            )
            .assert_no_error();
        }
    }

    /// A replica deletes its keys and leaves its shard, and joins the same shard again. Only some dialects have the command.
    pub(super) fn rejoin(&self, node: Node) {
        let nodes = self.insist(node, "CLUSTER NODES").text();
        let own = nodes.lines().find(|line| line.contains("myself,slave"));
        if let Some(primary) = own.and_then(|line| line.split(' ').nth(3)) {
            self.order(node, "CLUSTER REPLICATE NO ONE");
            let follow = format!("CLUSTER REPLICATE {primary}");
            // A replica that was elected before the first command has kept its keys, and refuses the second.
            wait_until(&format!("node {node} to rejoin"), HEAL_LIMIT, || {
                self.order(node, &follow).is_some() || self.has_slots(node)
            });
        }
    }

    fn has_slots(&self, node: Node) -> bool {
        let nodes = self.insist(node, "CLUSTER NODES").text();
        let own = nodes.lines().find(|line| line.contains("myself,master"));
        own.is_some_and(|line| line.split_whitespace().count() > 8)
    }

    /// Removes all nodes but the primaries by one command, and adds them again with their new IDs.
    pub(super) fn renew_voters(&self, shards: &[Vec<Node>]) {
        let is_leaving = |node: &Node| shards.iter().all(|shard| shard[0] != *node);
        let leaving: Vec<Node> = (0..self.nodes.len()).filter(is_leaving).collect();
        let names = leaving
            .iter()
            .map(|node| self.addresses.of(*node).to_string());
        let names = names.collect::<Vec<_>>().join(" ");
        let seed = self.addresses.of(shards[0][0]);
        let line = format!(
            "cluster remove {names} --host {} --port {} --yes",
            seed.ip(),
            seed.port()
        );
        self.run_tool(&binary::eagledb().display().to_string(), &line)
            .success();
        for node in leaving {
            self.meet_all(node);
        }
        for shard in shards {
            self.insist(
                shard[1],
                &format!("CLUSTER REPLICATE {}", self.id(shard[0])),
            )
            .assert_no_error();
        }
    }

    /// Begins to move the slot of a shard's lists to the primary among `targets`.
    pub(super) fn move_lists(&self, shard: usize, sources: &[Node], targets: &[Node]) {
        let slot = key_slot(KEYS_OF_ALL[shard].as_bytes());
        for id in targets
            .iter()
            .filter_map(|node| self.order(*node, "CLUSTER MYID"))
        {
            for source in sources {
                self.order(
                    *source,
                    &format!(
                        "CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}",
                        id.text()
                    ),
                );
            }
        }
    }

    /// Moves that slot back to `home`, if it has left.
    pub(super) fn return_lists(&mut self, shard: usize, home: &[Node], away: &[Node]) {
        wait_until("the slot to be back", HEAL_LIMIT, || {
            let is_home = home.contains(&self.settle()[shard][0]);
            if !is_home {
                self.move_lists(shard, away, home);
            }
            is_home
        });
    }

    /// A start that opens the pool, and then finds its bus port in use.
    pub(super) fn start_in_vain(&mut self, node: Node) {
        let server = &mut self.nodes[node];
        server.set_option("cluster-port", &server.port().to_string());
        server.spawn();
        assert!(server.wait_ready_or_end().is_err());
        server.set_option("cluster-port", "0");
    }
}
