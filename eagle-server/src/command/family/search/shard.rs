//! One node's answer for its share of the slots.
//!
//! The node answers for the slots that it has both before and after it opens the index, so the index has all their keys. A slot
//! may leave while the query loads keys. If a key of such a slot is missing, the query runs again.

use super::message::{Answer, Part, Search, Share, Step, after};
use super::{erase, error};
use crate::command::request::errors::{CommandError, LOADING};
use crate::command::service::search::peers::MALFORMED;
use crate::command::service::search::threads;
use crate::indexing::{Need, Opened};
use crate::node::Node;
use eagle_cluster::route::{DOWN, TRY_AGAIN};
use eagle_cluster::{Cluster, SlotSet, Topology};
use eagle_core::store::{View, key_slot};
use eagle_search::command::Shard;
use eagle_search::index::{Hit, Index, Order, Scope, Stats, Wanted};
use eagle_search::query::Query;
use eagle_search::{Deadline, Error, Keys, Record, Slots};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

/// How often a query runs if keys change under it. The last run checks changed keys one by one.
const TRIES: usize = 3;
/// How long a query keeps its thread while its index catches up. Then the queries of other indexes get their turn.
const CATCH_UP_SLICE: Duration = Duration::from_millis(500);
/// The pause between two such slices.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(5);
/// The most bytes of key names in the referrals of an answer.
const REFERRED_BYTES_MAX: usize = 64 << 20;

/// One step of a search on this node.
pub(super) struct Job {
    pub search: Arc<Search>,
    pub step: Step,
    /// `None` for all keys of this node.
    pub share: Option<Share>,
    /// The client is connected to this node, and the share is the whole search.
    pub is_whole: bool,
}

enum Stop {
    /// The index has not caught up yet.
    Behind(Error),
    Failed(CommandError),
}

impl From<Error> for Stop {
    fn from(text: Error) -> Stop {
        Stop::Failed(error(text))
    }
}

impl From<CommandError> for Stop {
    fn from(error: CommandError) -> Stop {
        Stop::Failed(error)
    }
}

impl Job {
    /// Answers on a search thread, and calls `then` there.
    pub async fn run<T: Send + 'static>(
        self,
        node: &Arc<Node>,
        then: impl Fn(Answer) -> Result<T, CommandError> + Send + Sync + 'static,
    ) -> Result<T, CommandError> {
        let until = after(self.search.catch_up_max());
        let deletes = matches!(self.step, Step::Delete);
        let shared = Arc::new((self, then));
        let mut obstacle = None;
        loop {
            let shared = shared.clone();
            let work = move |node: &Node| {
                // The wait for a thread counts, or the queries of clients that have given up would pile up without end.
                until
                    .check()
                    .map_err(|late| error(obstacle.unwrap_or(late)))?;
                let (job, then) = &*shared;
                match job.answer(node, None) {
                    Ok(answer) => then(answer).map(ControlFlow::Break),
                    Err(Stop::Behind(text)) => Ok(ControlFlow::Continue(text)),
                    Err(Stop::Failed(error)) => Err(error),
                }
            };
            let outcome = if deletes {
                threads::run(node, work).await
            } else {
                threads::run_while_awaited(node, work).await
            };
            if outcome.as_ref().err() == Some(&threads::FAILED) {
                node.indexes().suspect();
            }
            match outcome? {
                ControlFlow::Break(result) => return Ok(result),
                ControlFlow::Continue(text) => obstacle = Some(text),
            }
            tokio::time::sleep(CATCH_UP_PAUSE).await;
        }
    }

    /// Answers for the whole share in a transaction or a script, which has all slots locked.
    pub fn run_within(&self, node: &Node, view: &View<'_>) -> Result<Part, CommandError> {
        match self.answer(node, Some(view)) {
            Ok(Answer::Done {
                part,
                left,
                referrals,
            }) if left.is_empty() && referrals.is_empty() => Ok(part),
            Ok(Answer::Differs) => Err(CommandError::new("TRYAGAIN The index is being changed")),
            Ok(_) => Err(CommandError::new(TRY_AGAIN)),
            Err(Stop::Behind(text)) => Err(error(text)),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    fn answer(&self, node: &Node, view: Option<&View<'_>>) -> Result<Answer, Stop> {
        let Search { order, schema, .. } = &*self.search;
        let (indexes, db, name) = (node.indexes(), order.db, &schema.name[..]);
        if let Step::Info = self.step {
            let status = match view {
                Some(view) => indexes.status_within(view, db, name),
                None => indexes.status(&node.keyspace, db, name),
            };
            match status {
                None => return Ok(Answer::Differs),
                // A built index that lacks recent writes has this progress. Clients expect those writes to be counted.
                Some((_, 0.99..)) => {}
                Some((found, progress)) => return Ok(self.while_building(found, progress)),
            }
        }
        let fields = self
            .search
            .request()
            .map_or(usize::MAX, |request| request.fields_used());
        let need = Need { db, name, fields };
        let mut deadline = None;
        for tries_left in (0..TRIES).rev() {
            let before = self.hold(node)?;
            check_loaded(node)?;
            let opened = match view {
                Some(view) => indexes.open_within(view, need, after(self.search.catch_up_max())),
                None => indexes.open(&node.keyspace, need, after(CATCH_UP_SLICE)),
            };
            check_loaded(node)?;
            let is_same = |opened: &Opened<'_>| {
                let own = opened.index().schema();
                Arc::ptr_eq(own, schema) || own.indexes_like(schema)
            };
            let Some(opened) = opened.map_err(Stop::Behind)?.filter(is_same) else {
                return Ok(Answer::Differs);
            };
            let held = before
                .zip(self.hold(node)?)
                .map(|(before, now)| now.since(&before));
            if held.as_ref().is_some_and(|held| held.slots.is_empty()) {
                break;
            }
            let deadline = *deadline.get_or_insert_with(|| after(self.search.timeout()));
            let attempt = Attempt {
                job: self,
                node,
                opened: opened.until(deadline),
                held,
                deadline,
                has_lost_key: Cell::new(false),
            };
            match attempt.run(tries_left == 0) {
                Ok(Some(answer)) => return Ok(answer),
                Ok(None) => {}
                Err(_) if attempt.opened.is_gone() => return Ok(Answer::Differs),
                Err(stop) => return Err(stop),
            }
        }
        Ok(Answer::Declined)
    }

    fn while_building(&self, stats: Stats, progress: f64) -> Answer {
        let documents = if self.search.sees_all() {
            stats.documents
        } else {
            0
        };
        Answer::Done {
            part: Part::Info {
                stats: Box::new(stats),
                progress,
                documents,
            },
            left: SlotSet::new(),
            referrals: Vec::new(),
        }
    }

    /// The part of the share that this node has now.
    fn hold(&self, node: &Node) -> Result<Option<Held>, CommandError> {
        let Some((share, cluster)) = self.share.as_ref().zip(node.cluster.as_ref()) else {
            return Ok(None);
        };
        let topology = Arc::clone(&cluster.topology());
        check_up(node, &topology)?;
        let mut slots = topology.slots_of(topology.myself(), &share.slots);
        if share.answered_keys.is_some() {
            let imported = share
                .slots
                .iter()
                .filter(|slot| topology.importing_from(*slot).is_some());
            slots.union_with(&imported.collect());
        }
        slots.subtract(topology.hidden());
        if node.replication.following.is_replica() || node.replication.following.is_recast() {
            slots.clear();
        }
        Ok(Some(Held { slots, topology }))
    }
}

/// A job may have been accepted before the node began to load a file, of which it must not see a part.
fn check_loaded(node: &Node) -> Result<(), Stop> {
    match node.files.loading.current().is_some() && !node.files.loading.is_aside() {
        true => Err(Stop::Behind(LOADING.text().to_string().into())),
        false => Ok(()),
    }
}

pub(super) fn check_up(node: &Node, topology: &Topology) -> Result<(), CommandError> {
    match topology.is_ok() || node.config.load().cluster.cluster_allow_reads_when_down {
        true => Ok(()),
        false => Err(CommandError::new(DOWN)),
    }
}

/// The slots of a share that this node has in one topology.
struct Held {
    slots: SlotSet,
    topology: Arc<Topology>,
}

impl Held {
    /// Leaves out the slots that this node has got since an earlier moment.
    fn since(mut self, earlier: &Held) -> Held {
        let mut new = self.slots.clone();
        new.subtract(&earlier.slots);
        self.slots.subtract(&new);
        self
    }
}

/// One run of a job on one state of the index.
struct Attempt<'a> {
    job: &'a Job,
    node: &'a Node,
    opened: Opened<'a>,
    held: Option<Held>,
    deadline: Deadline,
    /// A key was missing that may have moved to another node.
    has_lost_key: Cell<bool>,
}

impl Attempt<'_> {
    /// `None` if keys have changed or moved, and the job must run again.
    fn run(&self, is_last_try: bool) -> Result<Option<Answer>, Stop> {
        let Job {
            search,
            step,
            share,
            is_whole,
        } = self.job;
        let answered = share
            .as_ref()
            .and_then(|share| share.answered_keys.as_ref());
        let may_read = |key: &[u8]| {
            search.order.allows(key) && !answered.is_some_and(|keys| keys.contains(key))
        };
        let slots = self.held.as_ref().map(|held| for_index(&held.slots));
        let scope = Scope {
            now_ms: self.opened.now_ms(),
            slots: slots.as_ref(),
            may_read: (!search.sees_all() || answered.is_some()).then_some(&may_read),
            deadline: self.deadline,
            keys: Some(self),
        };
        let mut left = share
            .as_ref()
            .map(|share| share.slots.clone())
            .unwrap_or_default();
        self.held.iter().for_each(|held| left.subtract(&held.slots));
        let referrals = self.referrals(&scope)?;
        let index = self.opened.index();
        let shard = |frequencies| Shard {
            index,
            keys: self,
            scope: &scope,
            frequencies,
            is_alone: *is_whole && left.is_empty() && referrals.is_empty(),
            is_last_try,
        };
        let part = match step {
            Step::Frequencies => Part::Frequencies(search.request()?.frequencies(&shard(None))?),
            Step::Run(frequencies) => match search.request()?.run(&shard(frequencies.as_ref()))? {
                Some(partial) if !self.has_lost_key.get() => Part::Rows(Box::new(partial)),
                _ => return Ok(None),
            },
            Step::Info => Part::Info {
                stats: Box::new(index.stats()),
                progress: 1.0,
                documents: count(index, &scope)?,
            },
            Step::Delete => {
                let topology = self.held.as_ref().map(|held| &*held.topology);
                left.union_with(&erase::aside(self.node, search, index, &scope, topology)?);
                Part::Deleted
            }
            Step::Unused => return Err(MALFORMED.into()),
        };
        Ok(Some(Answer::Done {
            part,
            left,
            referrals,
        }))
    }

    /// A key that has left the source is at the target already. So the target answers later, for all keys but the source's.
    fn referrals(&self, scope: &Scope<'_>) -> Result<Vec<(Vec<u8>, Share)>, Stop> {
        let Some((Held { slots, topology }, share)) =
            self.held.as_ref().zip(self.job.share.as_ref())
        else {
            return Ok(Vec::new());
        };
        let mut by_target: BTreeMap<_, SlotSet> = BTreeMap::new();
        for (slot, target) in topology
            .migrating_slots()
            .filter(|(slot, _)| slots.contains(*slot))
        {
            by_target.entry(target).or_default().insert(slot);
        }
        let (mut referrals, mut bytes) = (Vec::new(), 0);
        for (target, slots) in by_target {
            let (mut keys, moving) = (
                share.answered_keys.clone().unwrap_or_default(),
                for_index(&slots),
            );
            if !matches!(self.job.step, Step::Delete) {
                each_key(
                    self.opened.index(),
                    &Scope {
                        slots: Some(&moving),
                        ..*scope
                    },
                    |key| {
                        bytes += key.len() + size_of::<Vec<u8>>();
                        keys.extend((bytes <= REFERRED_BYTES_MAX).then(|| key.to_vec()));
                    },
                )?;
            }
            if bytes > REFERRED_BYTES_MAX {
                return Err(CommandError::new(TRY_AGAIN).into());
            }
            let share = Share {
                slots,
                answered_keys: Some(keys),
            };
            referrals.push((topology.node(target).id.as_bytes().to_vec(), share));
        }
        Ok(referrals)
    }
}

impl Keys for Attempt<'_> {
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Record<'_>, bool)) -> Result<(), Error> {
        let mut is_found = false;
        self.opened.read(key, &mut |record, may_differ| {
            is_found = true;
            visit(record, may_differ);
        })?;
        let has_moved = |cluster: &Cluster| !cluster.topology().is_settled(key_slot(key));
        if !is_found && self.node.cluster.as_deref().is_some_and(has_moved) {
            self.has_lost_key.set(true);
        }
        Ok(())
    }
}

pub(super) fn for_index(slots: &SlotSet) -> Slots {
    let mut bits = [0; SlotSet::WIRE_BYTES];
    slots.to_wire(&mut bits);
    Slots::from_bits(&bits)
}

/// Visits the key of each document in the scope.
pub(super) fn each_key(
    index: &Index,
    scope: &Scope<'_>,
    mut visit: impl FnMut(&[u8]),
) -> Result<(), CommandError> {
    let mut on_hit = |hit: &Hit<'_>| {
        visit(hit.key());
        Ok(true)
    };
    index
        .search(&everything(index)?, scope, &Wanted::default(), &mut on_hit)
        .map_err(error)
}

fn count(index: &Index, scope: &Scope<'_>) -> Result<u64, CommandError> {
    let top = index.top(
        &everything(index)?,
        scope,
        &Wanted::default(),
        Order::Score,
        0,
    );
    Ok(top.map_err(error)?.total)
}

fn everything(index: &Index) -> Result<Query, CommandError> {
    Query::parse(b"*", index.schema(), &Default::default()).map_err(error)
}
