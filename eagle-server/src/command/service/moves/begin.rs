//! Beginning and ending jobs, so that the cluster's state has the same moves.

use crate::node::Node;
use eagle_base::config::Fsync;
use eagle_cluster::moves::{Job, Move, Role, Stage};
use eagle_cluster::state::ClusterState;
use eagle_cluster::{Cluster, SlotSet};
use eagle_core::store::{DATABASES_MAX, Keyspace};
use std::sync::Arc;

/// Begins all these jobs in this stage, or none. They survive kill -9 once this returns.
pub(in crate::command) fn begin(
    node: &Node,
    cluster: &Arc<Cluster>,
    jobs: &[Arc<Job>],
    stage: Stage,
) -> Result<(), &'static str> {
    if node.is_standby() {
        return Err("the slots of a standby cannot move");
    }
    let of = |job: &Arc<Job>| Move {
        name: job.name,
        stage,
        peer: job.peer,
        slots: job.slots.clone(),
    };
    let moves: Vec<Move> = jobs.iter().map(of).collect();
    cluster.act(|state, _| {
        end_in(state, cluster);
        let mut stale = SlotSet::new();
        if stage == Stage::Import {
            let (slots, has_keys) = (moves.iter(), has_keys(&node.keyspace));
            let slots = slots.flat_map(|one| one.slots.iter());
            stale = slots.filter(|slot| has_keys(*slot)).collect();
            // The import takes the place of the wish for it.
            let is_met = |old: &&Move| {
                old.stage == Stage::Wanted && moves.iter().any(|new| new.name == old.name)
            };
            let met = state.moves().iter().find(is_met).map(|old| old.name);
            state.end_moves(|name| Some(name) == met);
        }
        state.begin_moves(&moves, &stale)?;
        jobs.iter().for_each(|job| cluster.jobs.add(job));
        Ok::<(), &'static str>(())
    })?;
    keep(node, cluster);
    jobs.iter().for_each(|job| tracing::info!("{job} begins"));
    Ok(())
}

/// Has the cluster's state forget the moves whose jobs have ended, also after a restart.
pub(in crate::command) fn forget_ended(cluster: &Arc<Cluster>) {
    if cluster.act(|state, _| end_in(state, cluster)) {
        cluster.keep_changes();
    }
}

/// Returns whether there were any.
pub(super) fn end_in(state: &mut ClusterState, cluster: &Cluster) -> bool {
    let before = state.moves().len();
    if before > 0 {
        let active = cluster.jobs.active();
        let goes_on = |name| {
            let is_it = |job: &Arc<Job>| job.name == name && job.role != Role::Replica;
            active.iter().any(is_it)
        };
        state.end_moves(|name| !goes_on(name));
    }
    state.moves().len() != before
}

/// Makes the changes of the cluster's state as safe as a write: they survive kill -9, and with `appendfsync always` a power
/// cut.
pub(in crate::command) fn keep(node: &Node, cluster: &Arc<Cluster>) {
    let persistence = &node.config.load().persistence;
    if persistence.appendonly && persistence.appendfsync == Fsync::Always {
        cluster.act(|state, _| {
            if state.has_unsaved_changes() {
                state.save_config();
            }
        });
    } else {
        cluster.keep_changes();
    }
}

/// Tells whether a slot has keys in any database.
pub(in crate::command) fn has_keys(keyspace: &Keyspace) -> impl Fn(u16) -> bool {
    let filled = (0..DATABASES_MAX as u8).filter(|db| keyspace.len(*db) > 0);
    let filled: Vec<u8> = filled.collect();
    move |slot| filled.iter().any(|db| keyspace.slot_len(*db, slot) > 0)
}
