//! CLUSTER MIGRATION IMPORT: the target asks the source to send it slots. From there on it is a move like any other.

use super::Failure;
use super::link::{Link, call_with_slots, rest};
use crate::cluster::moves::{Job, Phase};
use crate::node::Node;

/// Asks until the source has agreed or refused, or the job is ended.
pub(super) fn run(node: &Node, job: &Job) {
    while job.phase() == Phase::Connecting && !node.shutdown.is_requested() {
        match ask(node, job) {
            Ok(()) | Err(Failure::Stopped) => return,
            Err(Failure::Lasting(why)) => {
                job.fail(&format!("The source node does not begin: {why}"));
            }
            Err(Failure::Passing(why)) => {
                job.status().message = why;
                rest();
            }
        }
    }
}

fn ask(node: &Node, job: &Job) -> Result<(), Failure> {
    let topology = node.cluster.as_ref().ok_or(Failure::Stopped)?.topology();
    let myself = topology.node(topology.myself()).id;
    drop(topology);
    let to: [&[u8]; 2] = [b"NODE", myself.as_bytes()];
    let named: [&[u8]; 4] = [b"SYNCSLOTS", b"REQUEST", b"NAME", job.name.as_bytes()];
    match call_with_slots(&mut Link::open(node, job)?, &named, &to) {
        // Valkey chooses the name itself. Its move is known by its slots.
        Err(Failure::Lasting(_)) => {
            call_with_slots(&mut Link::open(node, job)?, &[b"MIGRATESLOTS"], &to).map(drop)
        }
        asked => asked.map(drop),
    }
}
