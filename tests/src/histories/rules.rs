//! What must be true after each step:
//!
//! - a primary has all that its clients were told, and nothing else;
//! - a replica whose link is up has exactly what its primary has;
//! - a replica without a link has what its primary had at one instant since they last agreed.

use super::folder::snapshot_stamp;
use super::world::{PATIENCE, World};
use crate::replicas::{digest, number};
use crate::{Server, Writer, wait_until};

impl World {
    /// Panics if one of the rules is broken. Nobody writes meanwhile.
    pub(super) fn check_rules(&mut self) {
        let running = |world: &World, node: usize| world.nodes[node].server.is_running();
        let nodes: Vec<usize> = (0..self.nodes.len())
            .filter(|&node| running(self, node))
            .collect();
        for &node in &nodes {
            let one = &mut self.nodes[node];
            if one.follows.is_none() {
                check_data(node, &one.server, &mut one.contents.pool);
                self.compared_with_model += 1;
                one.contents.pool.remember();
            }
        }
        for &node in &nodes {
            let root = self.root(node);
            if root == node {
                continue;
            }
            if self.is_connected(node) {
                let [primary, replica] = [root, node].map(|node| &self.nodes[node].server);
                check_same(root, primary, node, replica);
                self.compared_with_primary += 1;
                self.nodes[node].contents.pool = self.nodes[root].contents.pool.clone();
                self.nodes[node].contents.is_in_sync = true;
            } else {
                let one = &mut self.nodes[node];
                check_data(node, &one.server, &mut one.contents.pool);
                self.compared_with_model += 1;
            }
        }
        for node in nodes {
            self.know_snapshot(node);
        }
    }

    /// A synchronisation may have left a snapshot of an instant that nobody knows. Then another one is written.
    fn know_snapshot(&mut self, node: usize) {
        let one = &mut self.nodes[node];
        if snapshot_stamp(one.server.dir()) != one.snapshot_stamp {
            let mut client = one.server.client();
            wait_until("the end of other snapshots", PATIENCE, || {
                client.call(&["SAVE"]).error().is_none()
            });
            one.contents.snapshot = Some(one.contents.pool.clone());
            one.snapshot_stamp = snapshot_stamp(one.server.dir());
        }
    }
}

/// Checks that a server has the data of its history, and no other keys.
fn check_data(node: usize, server: &Server, data: &mut Writer) {
    let mut client = server.client();
    let checked = data.find(|args| client.call(args));
    if let Err(fault) = checked {
        panic!("node {node} shows another history than its own: {fault}");
    }
    let keys = client.call(&["DBSIZE"]).int() as usize;
    assert_eq!(keys, data.keys(), "node {node} has keys that nobody wrote");
}

/// Waits until a replica has followed the stream to its end, and checks that it has the data of its primary.
pub(super) fn check_same(root: usize, primary: &Server, node: usize, replica: &Server) {
    let (mut source, mut client) = (primary.client(), replica.client());
    let what = format!("node {node} to have what node {root} has");
    wait_until(&what, PATIENCE, || {
        // A replica of a replica may still have the link and the history that both had before. A server without a stream
        // begins one, with a new history, for its first replica.
        client.info("master_link_status") == "up"
            && client.info("master_replid") == source.info("master_replid")
            && number(&mut client, "slave_repl_offset") >= number(&mut source, "master_repl_offset")
    });
    let has_same = digest(primary) == digest(replica);
    assert!(
        has_same,
        "the link of node {node} to node {root} is up, but it has other data\n{}",
        replica.log_since_start()
    );
}
