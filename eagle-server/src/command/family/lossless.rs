//! The primary's side of the commands by which a replica takes part in lossless failover.

use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use eagle_cluster::lossless::Term;
use eagle_cluster::state::ClusterState;
use eagle_cluster::{Cluster, NodeId};
use std::sync::Arc;

/// REPLCONF lossless id/term: the replica names itself and the latest term that it knows. The reply is this primary's term.
pub(super) fn offer(cx: &mut Context<'_>, value: &[u8]) -> Outcome {
    const NO_TERM: CommandError = CommandError::new("TRYAGAIN This node does not hold a term yet");
    let is_turning_on = |cluster: &Arc<Cluster>| cluster.act(|state, _| state.is_turning_on());
    if cx.node.cluster.as_ref().is_some_and(is_turning_on) {
        return Err(NO_TERM);
    }
    let Some(cluster) = cx
        .node
        .cluster
        .as_ref()
        .filter(|_| cx.thread.lossless.is_on())
    else {
        cx.out.simple("OFF");
        return Ok(Flow::Done);
    };
    let (id, known) = str::from_utf8(value)
        .ok()
        .and_then(|text| text.split_once('/'))
        .ok_or(errors::SYNTAX)?;
    let (id, known) = NodeId::parse(id.as_bytes())
        .zip(Term::parse(known))
        .ok_or(errors::SYNTAX)?;
    let term = cluster.act(|state, _| state.admit_replica(known));
    let term = term.ok_or(NO_TERM)?;
    cx.session.replica_term = Some(Box::new((id, term)));
    cx.out.simple(term.to_string());
    Ok(Flow::Done)
}

/// Before SYNC and PSYNC. A primary without a term may lack writes, so its data must not replace those of a replica.
pub(super) fn before_sync(cx: &Context<'_>) -> Result<(), CommandError> {
    if (cx.node.cluster.as_ref()).is_some_and(|cluster| cluster.look(ClusterState::withholds_data))
    {
        return Err(CommandError::new(
            "NOMASTERLINK Can't SYNC until this node has compared its data with those of its replicas",
        ));
    }
    let (gate, info) = (&cx.thread.lossless, &cx.session.info);
    let is_allowed = match cx.session.replica_term.as_deref() {
        Some((id, term)) => {
            let client = Arc::downgrade(info);
            let close = move || {
                client
                    .upgrade()
                    .into_iter()
                    .for_each(|client| _ = client.kill())
            };
            gate.link(info.id, *id, *term, Box::new(close))
        }
        None => !gate.is_primary() || gate.term().is_some(),
    };
    match is_allowed {
        true => Ok(()),
        false => Err(CommandError::new(
            "NOMASTERLINK Can't SYNC while this node does not hold a term (cluster-lossless)",
        )),
    }
}
