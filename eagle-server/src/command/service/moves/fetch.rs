//! CLUSTER MIGRATION IMPORT: the target takes the source's functions, and asks it to send the slots. From there on it is a
//! move like any other.

use super::link::{Link, call_with_slots, rest};
use super::{Failure, libraries};
use crate::node::Node;
use eagle_cluster::moves::{Job, Move, Phase, Stage};

/// Asks until the source has agreed or refused, or the job is ended.
pub(super) fn run(node: &Node, job: &Job) {
    while job.phase() == Phase::Connecting && !node.process.shutdown.is_requested() {
        match take_functions(node, job).and_then(|()| ask(node, job)) {
            Ok(()) | Err(Failure::Stopped) => return,
            Err(Failure::Lasting(why)) => drop(job.fail(&why)),
            Err(Failure::Passing(_, why)) => {
                job.status().message = why;
                rest();
            }
        }
    }
}

/// Takes the source's functions if this node has asked for the move. After a restart it also asks for moves that the source
/// has begun: these bring no functions, as in Valkey.
fn take_functions(node: &Node, job: &Job) -> Result<(), Failure> {
    let cluster = node.cluster.as_ref().ok_or(Failure::Stopped)?;
    let is_wanted = |one: &Move| one.name == job.name && one.stage == Stage::Wanted;
    if !cluster.look(|state| state.moves().iter().any(is_wanted)) {
        return Ok(());
    }
    libraries::fetch(node, job)
        .map_err(|failure| with_context(failure, "The source node's functions cannot be imported"))
}

fn with_context(failure: Failure, context: &str) -> Failure {
    match failure {
        Failure::Lasting(why) => Failure::Lasting(format!("{context}: {why}")),
        other => other,
    }
}

fn ask(node: &Node, job: &Job) -> Result<(), Failure> {
    let topology = node.cluster.as_ref().ok_or(Failure::Stopped)?.topology();
    let myself = topology.node(topology.myself()).id;
    drop(topology);
    let to: [&[u8]; 2] = [b"NODE", myself.as_bytes()];
    let named: [&[u8]; 4] = [b"SYNCSLOTS", b"REQUEST", b"NAME", job.name.as_bytes()];
    let asked = match call_with_slots(&mut Link::open(node, job)?, &named, &to) {
        // Valkey chooses the name itself. Its move is known by its slots.
        Err(Failure::Lasting(_)) => {
            call_with_slots(&mut Link::open(node, job)?, &[b"MIGRATESLOTS"], &to)
        }
        asked => asked,
    };
    asked
        .map(drop)
        .map_err(|failure| with_context(failure, "The source node does not begin"))
}
