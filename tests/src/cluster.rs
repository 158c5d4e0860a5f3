//! A cluster of server processes, created by `redis-cli --cluster create` as users do.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::{
    Client, Kind, Launch, Reply, RoutedClient, Server, Shape, Writer, tool, wait_served, wait_until,
};

/// The node timeout in tests of failures. Nodes also join with it, because they then exchange their views more often.
pub const NODE_TIMEOUT_MS: u32 = 3000;
/// The node timeout of a cluster that has formed. On a busy machine, a healthy node can be silent for longer than `NODE_TIMEOUT_MS`.
const FORMED_TIMEOUT_MS: u32 = 60_000;
/// How long it may take until all nodes know of a change.
const AGREE_TIMEOUT: Duration = Duration::from_secs(60);

/// One key for each node of three masters: slots 5061, 9059 and 12182.
pub const KEYS_OF_ALL: [&str; 3] = ["bar", "world", "foo"];

/// Running nodes; the first ones are the masters of `create`.
#[derive(Debug)]
pub struct Cluster {
    pub nodes: Vec<Server>,
}

impl Cluster {
    /// A cluster of one master per entry of `kinds`, the slots spread evenly over them.
    pub fn of(kinds: &[Kind]) -> Cluster {
        Cluster::create(kinds.iter().map(|&kind| Launch::of(kind)).collect())
    }

    /// A cluster of masters, started with `launches`. It takes a minute to notice a failure, unless you call
    /// [`Cluster::detecting_failures`].
    pub fn create(launches: Vec<Launch>) -> Cluster {
        let start = |launch: Launch| launch.cluster_node(NODE_TIMEOUT_MS).start();
        let cluster = Cluster {
            nodes: launches.into_iter().map(start).collect(),
        };
        let addresses: Vec<String> = cluster.nodes.iter().map(Server::address).collect();
        let mut line = vec!["--cluster", "create"];
        line.extend(addresses.iter().map(String::as_str));
        line.push("--cluster-yes");
        cluster.nodes[0].cli(&line).success();
        cluster.wait_agreed();
        cluster.without_failures()
    }

    /// Three EagleDB masters that forward commands to each other.
    pub fn forwarding() -> Cluster {
        Cluster::create(vec![
            Launch::eagledb().option("cluster-routing", "proxy");
            3
        ])
    }

    /// Gives all nodes the long node timeout, also for their restarts. [`Cluster::create`] does that by itself.
    pub fn without_failures(self) -> Cluster {
        self.with_node_timeout(FORMED_TIMEOUT_MS)
    }

    /// Gives all nodes the short node timeout, also for their restarts. Only for tests that wait for a node to be marked as failed.
    pub fn detecting_failures(self) -> Cluster {
        self.with_node_timeout(NODE_TIMEOUT_MS)
    }

    fn with_node_timeout(mut self, timeout_ms: u32) -> Cluster {
        for node in &mut self.nodes {
            set_node_timeout(node, &timeout_ms.to_string());
        }
        self
    }

    /// Waits until all nodes know the new node, and gives that node the cluster's node timeout. Returns its index.
    fn admit(&mut self, node: Server) -> usize {
        let index = self.nodes.len();
        self.nodes.push(node);
        self.wait_agreed();
        let timeout = self.nodes[0]
            .client()
            .call(&["CONFIG", "GET", "cluster-node-timeout"]);
        set_node_timeout(&mut self.nodes[index], &timeout.items()[1].text());
        index
    }

    /// Starts another node, and adds it as an empty master.
    pub fn add_master(&mut self, launch: Launch) -> usize {
        let node = launch.cluster_node(NODE_TIMEOUT_MS).start();
        self.manage(&["add-node", &node.address(), &self.nodes[0].address()])
            .success();
        self.admit(node)
    }

    /// Starts another node, and adds it as a replica of node `primary`.
    pub fn add_replica(&mut self, launch: Launch, primary: usize) -> usize {
        let node = launch.cluster_node(NODE_TIMEOUT_MS).start();
        let (new, seed, primary_id) = (node.address(), self.nodes[0].address(), self.id(primary));
        self.manage(&[
            "add-node",
            &new,
            &seed,
            "--cluster-slave",
            "--cluster-master-id",
            &primary_id,
        ])
        .success();
        wait_until("the replica to be in sync", AGREE_TIMEOUT, || {
            node.client().info("master_link_status") == "up"
        });
        self.admit(node)
    }

    /// Runs `redis-cli --cluster args --cluster-yes`.
    pub fn manage(&self, args: &[&str]) -> tool::Finished {
        self.nodes[0].cli(&[&["--cluster"], args, &["--cluster-yes"]].concat())
    }

    /// Moves `count` slots from one node to another with `redis-cli --cluster reshard`.
    pub fn reshard(&self, from: usize, to: usize, count: usize) {
        let (from, to, count) = (self.id(from), self.id(to), count.to_string());
        let seed = self.nodes[0].address();
        let ends = ["--cluster-from", &from, "--cluster-to", &to];
        let line = [
            &["reshard", seed.as_str()],
            &ends[..],
            &["--cluster-slots", &count, "--cluster-timeout", "30000"],
        ];
        self.manage(&line.concat()).success();
        // All nodes know of the move. But a delayed message of the old owner may give it a slot back at a third node,
        // until the new owner's next message.
        self.wait_agreed();
    }

    /// Moves one slot with all its keys, one by one, like `redis-cli --cluster reshard`.
    pub fn move_slot(&self, slot: u16, from: usize, to: usize) {
        let text = slot.to_string();
        let (from_id, to_id) = (self.id(from), self.id(to));
        let mut source = self.nodes[from].client();
        let mut target = self.nodes[to].client();
        let port = self.nodes[to].port().to_string();
        // A target that has just lost the slot by an atomic migration refuses it until its copies of the keys are deleted.
        wait_until("the target to take the slot", AGREE_TIMEOUT, || {
            let reply = target.call(&["CLUSTER", "SETSLOT", &text, "IMPORTING", &from_id]);
            let is_early = reply
                .error()
                .is_some_and(|error| error == "ERR Slot import in progress.");
            if !is_early {
                reply.assert_ok();
            }
            !is_early
        });
        source
            .call(&["CLUSTER", "SETSLOT", &text, "MIGRATING", &to_id])
            .assert_ok();
        loop {
            let keys = source.call(&["CLUSTER", "GETKEYSINSLOT", &text, "1"]);
            let Some(key) = keys.items().first() else {
                break;
            };
            // The key may have been deleted meanwhile.
            let moved = source.call(&["MIGRATE", "127.0.0.1", &port, &key.text(), "0", "20000"]);
            let answers = [b"OK".as_slice(), b"NOKEY"].map(|text| Reply::Simple(text.to_vec()));
            assert!(answers.contains(&moved), "{moved:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
        for client in [&mut target, &mut source] {
            client
                .call(&["CLUSTER", "SETSLOT", &text, "NODE", &to_id])
                .assert_ok();
        }
        for node in &self.nodes {
            let mut client = node.client();
            if client.info("role") == "master" {
                client
                    .call(&["CLUSTER", "SETSLOT", &text, "NODE", &to_id])
                    .assert_ok();
            }
        }
    }

    /// Checks that `redis-cli --cluster check` finds an owner for every slot, and all nodes in agreement.
    pub fn check(&self) -> String {
        let findings = [
            "[OK] All 16384 slots covered.",
            "[OK] All nodes agree about slots configuration.",
        ];
        let deadline = Instant::now() + AGREE_TIMEOUT;
        loop {
            let is_last = Instant::now() >= deadline;
            let check = self.nodes[0].cli(&["--cluster", "check", &self.nodes[0].address()]);
            let is_fine = findings.iter().all(|found| check.text.contains(found));
            if check.code == 0 && is_fine {
                return check.text;
            }
            // Even after all nodes have agreed, a delayed heartbeat may give a slot back at a third node for a
            // moment.
            if is_last {
                crate::timed_out(format_args!("the nodes do not agree:\n{}", check.text));
            }
        }
    }

    /// Waits until every node reports `cluster_state:ok`, and all know the same nodes and slots.
    pub fn wait_agreed(&self) {
        let count = self.nodes.len().to_string();
        wait_until("all nodes to agree", AGREE_TIMEOUT, || {
            let views: Vec<_> = self
                .nodes
                .iter()
                .map(|node| view(&mut node.client()))
                .collect();
            views.windows(2).all(|pair| pair[0] == pair[1])
                && self.nodes.iter().all(|node| {
                    let mut client = node.client();
                    client.cluster_info("cluster_state") == "ok"
                        && client.cluster_info("cluster_known_nodes") == count
                })
        });
    }

    /// Runs `manage` while a writer writes to all slots, then checks every acknowledged write.
    ///
    /// Returns how many redirections the writer has followed.
    pub fn while_writing(&self, manage: impl FnOnce()) -> u64 {
        let stop = AtomicBool::new(false);
        let mut writer = Writer::new("w", Shape::Single, 42);
        let mut client = self.client();
        std::thread::scope(|scope| {
            let run = scope.spawn(|| writer.run_routed(&mut client, &stop));
            // Stop the writer even if `manage` panics; otherwise the scope never ends.
            let managed = catch_unwind(AssertUnwindSafe(|| {
                wait_served(&mut self.nodes[0].client(), 10);
                manage();
            }));
            stop.store(true, Ordering::Relaxed);
            let written = run.join().unwrap_or_else(|panic| resume_unwind(panic));
            managed.unwrap_or_else(|panic| resume_unwind(panic));
            written.expect("no connection broke");
        });
        writer.check(|args| client.call(args).expect("all nodes run"));
        client.redirects
    }

    /// The node id of node `index`.
    pub fn id(&self, index: usize) -> String {
        self.nodes[index].client().call(&["CLUSTER", "MYID"]).text()
    }

    /// How many slots node `index` owns, according to itself.
    pub fn slots_of(&self, index: usize) -> usize {
        let nodes = self.nodes[index]
            .client()
            .call(&["CLUSTER", "NODES"])
            .text();
        let own = nodes
            .lines()
            .find(|line| line.contains("myself"))
            .expect("a node knows itself");
        own.split(' ')
            .skip(8)
            .filter(|word| !word.starts_with('['))
            .map(range_len)
            .sum()
    }

    /// The flags node `observer` gives to the node with `id`, such as `master,fail`.
    pub fn flags(&self, observer: usize, id: &str) -> String {
        let nodes = self.nodes[observer]
            .client()
            .call(&["CLUSTER", "NODES"])
            .text();
        let line = nodes
            .lines()
            .find(|line| line.starts_with(id))
            .unwrap_or_else(|| panic!("no {id} in\n{nodes}"));
        line.split(' ')
            .nth(2)
            .expect("the flags are the third word")
            .replace("myself,", "")
    }

    /// A client of the whole cluster, which follows redirections.
    pub fn client(&self) -> RoutedClient {
        RoutedClient::new(self.nodes[0].port()).with_tls(self.nodes[0].needed_certificates())
    }
}

fn set_node_timeout(node: &mut Server, timeout_ms: &str) {
    node.set_option("cluster-node-timeout", timeout_ms);
    node.client()
        .call(&["CONFIG", "SET", "cluster-node-timeout", timeout_ms])
        .assert_ok();
}

/// ID, address, flags, primary, link state and slots of every node, sorted, without what depends on the node that is
/// asked (`myself`, times, changing epochs).
fn view(client: &mut Client) -> Vec<String> {
    let nodes = client.call(&["CLUSTER", "NODES"]).text();
    let mut view: Vec<String> = nodes
        .lines()
        .map(|line| {
            let words: Vec<&str> = line.split(' ').collect();
            let slots = words[8..].iter().filter(|word| !word.starts_with('['));
            let flags = words[2].replace("myself,", "");
            format!(
                "{} {flags} {} {} {:?}",
                words[0],
                words[3],
                words[7],
                slots.collect::<Vec<_>>()
            )
        })
        .collect();
    view.sort();
    view
}

/// The number of slots in `7` or `0-5460`.
fn range_len(range: &str) -> usize {
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    let number = |text: &str| text.parse::<usize>().expect("a slot number");
    number(last) - number(first) + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_of_redis_servers_forms_and_routes() {
        let cluster = Cluster::of(&[Kind::Redis; 3]);
        assert_eq!(
            (0..3).map(|index| cluster.slots_of(index)).sum::<usize>(),
            16384
        );
        let mut client = cluster.client();
        for key in ["foo", "bar", "hello", "world"] {
            client.call(&["SET", key, key]).unwrap().assert_ok();
            assert_eq!(client.call(&["GET", key]).unwrap().text(), key);
        }
        assert!(client.redirects > 0);
        cluster.check();
    }
}
