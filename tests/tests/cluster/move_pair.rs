//! Two primaries and a move of slots between them, for the tests of what a move carries.

use eagledb_tests::{Client, Cluster, Launch, Reply, moves, wait_for, wait_until};
use std::time::Duration;

pub const PATIENCE: Duration = Duration::from_secs(120);

/// The slot of the tag `{b}`, which is the one that moves. Node 0 has it at first. It also has `bar`, which stays.
pub const SLOT: &str = "3300";

pub fn run(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

pub struct Pair(pub Cluster);

impl Pair {
    pub fn of(launches: [Launch; 2]) -> Pair {
        let nodes = launches.map(|launch| launch.cluster_node(60_000).start());
        let pair = Pair(Cluster {
            nodes: nodes.into(),
        });
        for (node, slots) in ["0 8000", "8001 16383"].into_iter().enumerate() {
            pair.at(node, &format!("CLUSTER ADDSLOTSRANGE {slots}"))
                .assert_ok();
            pair.at(node, &format!("CLUSTER SET-CONFIG-EPOCH {}", node + 1))
                .assert_ok();
        }
        let port = pair.0.nodes[1].port();
        pair.at(0, &format!("CLUSTER MEET 127.0.0.1 {port}"))
            .assert_ok();
        pair.0.wait_agreed();
        pair
    }

    pub fn client(&self, node: usize) -> Client {
        self.0.nodes[node].client()
    }

    pub fn at(&self, node: usize, line: &str) -> Reply {
        run(&mut self.client(node), line)
    }

    /// Has node `from` begin to send [`SLOT`] to the other node.
    pub fn begin(&self, from: usize) {
        let slot = SLOT.parse().expect("a number");
        moves::begin(&mut self.client(from), (slot, slot), &self.0.id(1 - from)).assert_ok();
    }

    /// Begins a move from node 0, and waits until it has sent all keys. It sends their changes until [`Pair::release`].
    pub fn begin_and_hold(&self) {
        self.at(0, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1")
            .assert_ok();
        self.begin(0);
        wait_until("the keys to be sent", PATIENCE, || {
            assert_eq!(self.field(0, "message"), "");
            self.field(0, "state") == "waiting-to-pause"
        });
    }

    pub fn release(&self) {
        self.at(0, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0")
            .assert_ok();
    }

    /// A field of the newest migration of a node.
    pub fn field(&self, node: usize, name: &str) -> String {
        moves::field(&self.0.nodes[node], name)
    }

    /// Waits for the end of the newest migration of a node. The error is its message.
    pub fn outcome(&self, node: usize) -> Result<(), String> {
        wait_for("the move to end", PATIENCE, || {
            match &*self.field(node, "state") {
                "success" => Some(Ok(())),
                "failed" => Some(Err(self.field(node, "message"))),
                _ => None,
            }
        })
    }

    /// Moves [`SLOT`] from node `from` to the other node.
    pub fn move_from(&self, from: usize) {
        self.begin(from);
        assert_eq!(self.outcome(from), Ok(()));
        self.0.wait_agreed();
    }
}
