//! Asking the shards until each slot has been answered for exactly once.

use super::message::{Answer, Ask, Part, Search, Share, Step, identity};
use super::names::{NOT_FOUND, is_visible};
use super::shard::{Job, check_up};
use crate::command::request::context::Context;
use crate::command::request::errors::CommandError;
use crate::command::service::search::peers::{self, Failure, Sender};
use crate::command::service::search::{definitions, spreading, threads};
use crate::command::service::shards::{PAUSE_MAX, Rounds};
use crate::node::{Node, Thread};
use eagle_cluster::route::TRY_AGAIN;
use eagle_cluster::{Cluster, NodeFlags, NodeId, NodeIndex, SlotSet, Topology};
use eagle_core::store::Access;
use eagle_search::schema::Schema;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Instant;

const UNSERVED: CommandError = CommandError::new("CLUSTERDOWN Hash slot not served");
const UNSETTLED: CommandError = CommandError::new(
    "TRYAGAIN The search did not cover all slots, because slots or the index kept changing",
);

/// The parts of a result. In a cluster, each has the node that it came from.
pub(super) type Parts = Vec<(Option<NodeId>, Part)>;

fn whole_share(schema: &Schema) -> Share {
    let home = definitions::home(schema);
    Share {
        slots: home.map_or_else(SlotSet::full, |slot| [slot].into_iter().collect()),
        answered_keys: None,
    }
}

/// The node that has all keys of an index, unless several nodes have some.
pub(super) fn only_owner(topology: &Topology, schema: &Schema) -> Option<NodeIndex> {
    let slots = whole_share(schema).slots;
    let owner = topology.owner(slots.iter().next()?)?;
    (topology.slots_of(owner, &slots) == slots).then_some(owner)
}

/// The share of a transaction or a script. Fails unless this node has all keys of the index.
pub(super) fn own_share(cx: &Context<'_>, search: &Search) -> Result<Option<Share>, CommandError> {
    let Some(cluster) = cx.node.cluster.as_ref().filter(|_| cx.origin().is_routed()) else {
        return Ok(None);
    };
    let (topology, share) = (cluster.topology(), whole_share(&search.schema));
    if only_owner(&topology, &search.schema) != Some(topology.myself()) {
        return Err(CommandError::owned(format!(
            "ERR '{}' is not allowed in a transaction or a script, because the index covers slots of other nodes",
            cx.entry.full_name
        )));
    }
    if topology
        .migrating_slots()
        .any(|(slot, _)| share.slots.contains(slot))
    {
        return Err(CommandError::new(TRY_AGAIN));
    }
    Ok(Some(share))
}

/// Runs a step for all keys of the index. If the definition changes meanwhile, `search` is replaced and the step begins again.
pub(super) async fn gather(
    thread: &Thread,
    search: &mut Arc<Search>,
    mut step: Step,
) -> Result<Parts, CommandError> {
    let mut progress = Progress::new(&search.schema);
    let mut rounds = Rounds::new(thread);
    loop {
        match &thread.node.cluster {
            Some(cluster) => progress.ask_shards(thread, cluster, search, &step).await?,
            None => progress.ask_alone(thread, search, &step).await?,
        }
        if progress.open.is_empty() {
            return Ok(progress.parts);
        }
        let obstacle = progress.obstacle.take();
        if !rounds.next().await {
            return Err(obstacle.unwrap_or(UNSETTLED));
        }
        if std::mem::take(&mut progress.differs) {
            let schema = present_schema(&thread.node, search).await?;
            if !is_visible(&search.order.settings.key_prefix, &schema) {
                return Err(NOT_FOUND);
            }
            if schema != search.schema {
                // The client has not asked to delete the keys of another index of that name.
                let is_same =
                    schema.name == search.schema.name && schema.indexes_like(&search.schema);
                if matches!(step, Step::Delete) && !is_same {
                    return Err(UNSETTLED);
                }
                progress = Progress::new(&schema);
                *search = Search::new(search.order.clone(), schema)?;
                if let Step::Run(frequencies) = &mut step {
                    *frequencies = None;
                }
            }
        }
    }
}

/// The index that the request names now. An alias may have moved on from an index that was dropped.
async fn present_schema(
    node: &Arc<Node>,
    search: &Arc<Search>,
) -> Result<Arc<Schema>, CommandError> {
    if node.cluster.is_some() {
        spreading::settle(node).await?;
        let shared = node.search.definitions().read();
        return shared
            .find(search.order.db, &search.order.name)
            .ok_or(NOT_FOUND);
    }
    let search = search.clone();
    let work = move |node: &Node| {
        let (guard, mut worker) = (node.keyspace.pin(), node.keyspace.worker());
        let view = node.keyspace.view(&mut worker, &guard, Access::LockFree, 0);
        definitions::find(node, &view, search.order.db, &search.order.name).ok_or(NOT_FOUND)
    };
    threads::run(node, work).await
}

/// The state of a step between two rounds.
struct Progress {
    parts: Parts,
    /// The shares that need an answer. Each goes to the owners of its slots, or to the node to which its source has referred it.
    open: Vec<(Option<NodeId>, Share)>,
    /// A node has another definition.
    differs: bool,
    /// Why a node has not answered.
    obstacle: Option<CommandError>,
}

impl Progress {
    fn new(schema: &Schema) -> Progress {
        Progress {
            parts: Vec::new(),
            open: vec![(None, whole_share(schema))],
            differs: false,
            obstacle: None,
        }
    }

    async fn ask_alone(
        &mut self,
        thread: &Thread,
        search: &Arc<Search>,
        step: &Step,
    ) -> Result<(), CommandError> {
        for (_, share) in std::mem::take(&mut self.open) {
            let job = Job {
                search: search.clone(),
                step: step.clone(),
                share: None,
                is_whole: true,
            };
            self.take(None, share, job.run(&thread.node, Ok).await?);
        }
        Ok(())
    }

    async fn ask_shards(
        &mut self,
        thread: &Thread,
        cluster: &Cluster,
        search: &Arc<Search>,
        step: &Step,
    ) -> Result<(), CommandError> {
        let topology = Arc::clone(&cluster.topology());
        check_up(&thread.node, &topology)?;
        let shares = self.assign(&topology)?;
        let is_whole = self.parts.is_empty() && shares.len() == 1;
        let sender = Sender::of(thread);
        let ask = async |(node, share): &(NodeIndex, Share)| {
            let (step, share) = (step.clone(), share.clone());
            if *node == topology.myself() {
                let job = Job {
                    search: search.clone(),
                    step,
                    share: Some(share),
                    is_whole,
                };
                return job.run(&thread.node, Ok).await.map_err(Failure::Refused);
            }
            let peer = topology.node(*node);
            let command = if let Step::Delete = step {
                "FT._SHARDDEL"
            } else {
                "FT._SHARD"
            };
            let Search { order, schema, .. } = &**search;
            let ask = Ask {
                order: order.clone(),
                index: schema.name.clone(),
                identity: identity(schema),
                step,
                share,
                tuning: order.settings.tuning.clone(),
            };
            let until = Instant::now() + 2 * search.catch_up_max() + search.timeout();
            let answer = tokio::select! {
                answer = peers::ask(&sender, (peer, order.db), command, &ask, until) => answer?,
                () = failure_of(cluster, peer.id) => return Err(Failure::Away("it has failed".into())),
            };
            if let Answer::Differs = answer {
                spreading::exchange(&sender, peer, &[]).await?;
            }
            Ok(answer)
        };
        let answers = join_all(shares.iter().map(ask)).await;
        for ((node, share), answer) in shares.into_iter().zip(answers) {
            let node = topology.node(node);
            match answer {
                Ok(answer) => self.take(Some(node.id), share, answer),
                Err(away @ Failure::Away(_)) => {
                    self.obstacle = Some(away.into_error(node));
                    self.open.push((None, share));
                }
                Err(failure) => return Err(failure.into_error(node)),
            }
        }
        Ok(())
    }

    /// Divides the open shares among the nodes.
    fn assign(&mut self, topology: &Topology) -> Result<Vec<(NodeIndex, Share)>, CommandError> {
        let mut assigned = Vec::new();
        for (target, mut share) in self.open.drain(..) {
            if let Some((node, _)) =
                target.and_then(|id| topology.nodes().find(|(_, node)| node.id == id))
            {
                assigned.push((node, share));
                continue;
            }
            for (node, slots) in topology.divide(&mut share.slots) {
                let mut part = share.clone();
                part.slots = slots;
                assigned.push((node, part));
            }
            if !share.slots.is_empty() {
                return Err(UNSERVED);
            }
        }
        // The order of the parts decides between results that tie, so it is the same on all nodes.
        assigned.sort_by_key(|(_, share)| share.slots.iter().next());
        Ok(assigned)
    }

    fn take(&mut self, node: Option<NodeId>, mut share: Share, answer: Answer) {
        match answer {
            Answer::Differs => self.differs = true,
            Answer::Declined => {}
            Answer::Done {
                part,
                left,
                referrals,
            } => {
                self.parts.push((node, part));
                self.open.extend(
                    referrals
                        .into_iter()
                        .map(|(id, share)| (NodeId::parse(&id), share)),
                );
                share.slots = left;
            }
        }
        if !share.slots.is_empty() {
            self.open.push((None, share));
        }
    }
}

/// Completes when the cluster takes the node for failed.
async fn failure_of(cluster: &Cluster, id: NodeId) {
    let failed = NodeFlags::FAIL.with(NodeFlags::PFAIL);
    loop {
        tokio::time::sleep(PAUSE_MAX).await;
        let topology = cluster.topology();
        if !topology
            .nodes()
            .any(|(_, node)| node.id == id && !node.flags.intersects(failed))
        {
            return;
        }
    }
}
