//! One look at all nodes of a cluster, and the checks whether they agree.
//!
//! Each node is believed only about itself. Its view of the others must match, unless the node has no slots and the operator
//! has named it: an earlier run may have been killed while that node was joining or leaving.

use super::command::Name;
use super::plan::{Cluster, Method, Node, Step, close_open_slots, common};
use super::report::Report;
use crate::access::Access;
use crate::address::Address;
use crate::layout::{Layout, Member, slots_named};
use crate::outcome::{Obstacle, counted, lasting, passing};
use crate::peer::Peer;
use crate::waiting;
use eagle_cluster::config_file::OpenSlot;
use eagle_cluster::{NodeFlags, NodeId, SlotSet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What a node is that the operator has named to leave.
pub(super) enum Leaver {
    Member(NodeId),
    /// It is an empty node that knows no other, like one that was removed.
    Alone,
    Unknown,
}

/// The nodes that any node of a cluster knows.
pub(super) struct Census {
    /// The seed's view, which the others are compared with.
    view: Layout,
    reports: Vec<Report>,
    /// As another node sees them.
    dead: Vec<Member>,
    /// For each node, the slots that it assigns to other owners than the seed does.
    disputed: BTreeMap<NodeId, SlotSet>,
}

impl Census {
    pub fn take(seed: &mut Peer<'_>) -> Result<Census, Obstacle> {
        let mut census = Census {
            view: Layout::of(seed)?,
            reports: Vec::new(),
            dead: Vec::new(),
            disputed: BTreeMap::new(),
        };
        let mut due: VecDeque<Member> = census.view.members.iter().cloned().collect();
        let mut seen: BTreeSet<NodeId> = due.iter().map(|member| member.line.id).collect();
        while let Some(member) = due.pop_front() {
            let Some((report, view)) = visit(seed.access, &member)? else {
                census.dead.push(member);
                continue;
            };
            let mut disputed = SlotSet::full();
            for primary in census.view.primaries() {
                if let Some(same) = view.find(primary.line.id) {
                    disputed.subtract(&common(&primary.line.slots, &same.line.slots));
                }
            }
            census.disputed.insert(report.node.id, disputed);
            census.reports.push(report);
            due.extend(
                view.members
                    .into_iter()
                    .filter(|other| seen.insert(other.line.id)),
            );
        }
        Ok(census)
    }

    fn find(&self, id: NodeId) -> Option<&Report> {
        self.reports.iter().find(|report| report.node.id == id)
    }

    fn knows_a_member(&self, report: &Report) -> bool {
        report.known.iter().any(|id| self.find(*id).is_some())
    }

    /// Adds the nodes that are to join. Those that have not begun to must be empty.
    pub fn admit(&mut self, reports: Vec<Report>) -> Result<Vec<NodeId>, Obstacle> {
        let ids: Vec<NodeId> = reports.iter().map(|report| report.node.id).collect();
        let named = ids.iter().copied().collect();
        let mut new = Vec::new();
        for report in reports {
            if self.find(report.node.id).is_some() {
                continue;
            }
            if !report.node.slots.is_empty() || report.node.primary.is_some() {
                return lasting(format!(
                    "{} belongs to a shard of another cluster; a new node must be empty",
                    report.node.address
                ));
            }
            if report.keys > 0 || !self.knows_a_member(&report) {
                report.check_unused(&named).map_err(Obstacle::Lasting)?;
            }
            new.push(report);
        }
        self.reports.extend(new);
        Ok(ids)
    }

    /// Finds a node that is to leave. It is added if the cluster has forgotten it, but it has not been reset.
    pub fn identify(&mut self, access: &Access, name: &Name) -> Result<Leaver, Obstacle> {
        let is_named = |id: NodeId, address: &Address| match name {
            Name::Id(named) => id == *named,
            Name::Address(named) => named.is_same(address),
        };
        let dead = self
            .dead
            .iter()
            .map(|member| (member.line.id, &member.address));
        let living = self
            .reports
            .iter()
            .map(|report| (report.node.id, &report.node.address));
        if let Some((id, _)) = dead
            .chain(living)
            .find(|(id, address)| is_named(*id, address))
        {
            return Ok(Leaver::Member(id));
        }
        let Name::Address(address) = name else {
            return Ok(Leaver::Unknown);
        };
        let Ok((report, _)) = Report::read(&mut Peer::node(address, access)) else {
            waiting::go_on()?;
            return Ok(Leaver::Unknown);
        };
        let id = report.node.id;
        if !self.knows_a_member(&report) {
            let is_alone =
                report.known.len() == 1 && report.node.slots.is_empty() && report.keys == 0;
            return Ok(if is_alone {
                Leaver::Alone
            } else {
                Leaver::Unknown
            });
        }
        if self.find(id).is_none() {
            self.reports.push(report);
        }
        Ok(Leaver::Member(id))
    }

    /// Fails unless all dead nodes are to leave, and replicas have taken their slots.
    pub fn check_dead(&self, going: &BTreeSet<NodeId>) -> Result<(), Obstacle> {
        for member in &self.dead {
            let (id, slots) = (member.line.id, &member.line.slots);
            let name = Node::dead(id, member.address.clone()).name();
            let may_succeed = |report: &Report| {
                report.node.primary == Some(id) || report.node.slots.intersects(slots)
            };
            if !slots.is_empty() && !self.reports.iter().any(may_succeed) {
                return lasting(format!(
                    "{name} does not answer, and has the only copy of {}; start it again",
                    slots_named(slots)
                ));
            }
            if !slots.is_empty()
                && member.address.port == 0
                && !member.line.flags.contains(NodeFlags::FAIL)
            {
                return passing(format!(
                    "another node has taken the address of the primary {id}, which is not marked as failed yet. Redis \
                     nodes never mark it; then check that a replica still has the keys, and send it CLUSTER FAILOVER \
                     FORCE"
                ));
            }
            if !going.contains(&id) {
                return match member.is_failing() {
                    true => lasting(format!(
                        "{name} is dead; start it again, or name it in `cluster replace` or `cluster remove`"
                    )),
                    false => passing(format!("{name} does not answer")),
                };
            }
            if !slots.is_empty() {
                return passing(format!("no replica has taken over from {name} yet"));
            }
        }
        Ok(())
    }

    /// Fails unless exactly one node claims each slot.
    pub fn check_slots(&self) -> Result<(), Obstacle> {
        let mut unclaimed = SlotSet::full();
        for Report { node, .. } in &self.reports {
            if !unclaimed.contains_all(&node.slots) {
                return passing(format!("{} claims slots of another node", node.address));
            }
            unclaimed.subtract(&node.slots);
        }
        match unclaimed.is_empty() {
            true => Ok(()),
            false => passing(format!("no node serves {}", slots_named(&unclaimed))),
        }
    }

    pub fn check_views(&self, named: &BTreeSet<NodeId>) -> Result<(), Obstacle> {
        // A node that imports a slot ignores news about its owner.
        let marks = self.reports.iter().flat_map(|report| &report.open_slots);
        let open: SlotSet = marks.map(|(slot, _)| *slot).collect();
        for report in &self.reports {
            let (node, address) = (&report.node, &report.node.address);
            let is_named = named.contains(&node.id);
            if is_named && report.has_stray_keys() {
                let keys = counted(report.keys, "key");
                return passing(format!("{address} has no slots, but {keys}"));
            }
            // The primary of a node that is leaving may have left before it. If that node has keys, they may be the only copy.
            let may_be_alone = is_named && report.keys == 0;
            let primary = self.find(node.shard());
            if primary.map_or(!may_be_alone, |primary| primary.node.primary.is_some()) {
                return passing(format!("the replica {address} has no primary"));
            }
            if is_named && node.slots.is_empty() {
                continue;
            }
            let disputed = self.disputed.get(&node.id);
            if disputed.is_some_and(|slots| !open.contains_all(slots)) {
                return passing(format!("{address} disagrees about the owners of slots"));
            }
            if !report.is_up && open.is_empty() {
                return passing(format!("{address} says that the cluster is down"));
            }
        }
        Ok(())
    }

    /// The steps that wait for the running atomic migrations.
    fn running_moves(&self) -> Result<Vec<Step>, Obstacle> {
        let mut steps = Vec::new();
        let running = || {
            self.reports.iter().flat_map(|report| {
                let migrations = report.migrations.iter();
                migrations
                    .filter_map(|one| Some((&report.node, report.node.protocol?, &one.transfer)))
            })
        };
        for (node, protocol, transfer) in running() {
            let driver = protocol.driver(transfer);
            let is_driven =
                running().any(|(other, _, same)| other.id == driver && same == transfer);
            let source = self.find(transfer.source);
            let target = self.find(transfer.target);
            let can_go_on = source
                .is_some_and(|source| source.node.slots.contains_all(&transfer.slots))
                && target.is_some_and(|target| target.node.primary.is_none());
            if !is_driven || !can_go_on {
                let slots = slots_named(&transfer.slots);
                return passing(format!(
                    "a migration of {slots} is ending at {}",
                    node.address
                ));
            }
            if node.id == driver {
                steps.push(Step::Move(transfer.clone(), Method::Atomic(protocol)));
            }
        }
        Ok(steps)
    }

    /// Fails if a node has *stray* keys, which are keys in slots that another node owns. Reshaping is unsafe then. Moving such a slot to
    /// that node may bring deleted keys back, and removing the node may lose the only copy of the keys.
    pub fn check_stray_slots(&self) -> Result<(), Obstacle> {
        let marks = self.reports.iter().flat_map(|report| &report.open_slots);
        let migrating: SlotSet = marks
            .filter(|(_, mark)| matches!(mark, OpenSlot::MigratingTo(_)))
            .map(|(slot, _)| *slot)
            .collect();
        for report in &self.reports {
            let mut slots = report.stray_slots.clone();
            slots.subtract(&migrating);
            if !slots.is_empty() {
                return lasting(format!(
                    "{} has stray keys in {}, which may be outdated or the only copy. Keep or delete them first, as \"Stray keys\" in \
                     the manual describes",
                    report.node.address,
                    slots_named(&slots)
                ));
            }
        }
        Ok(())
    }

    pub fn into_cluster(self, going: &BTreeSet<NodeId>) -> Result<Cluster, Obstacle> {
        let matters =
            |report: &&Report| !going.contains(&report.node.id) || !report.node.slots.is_empty();
        let present = || self.reports.iter().filter(matters);
        let ids: BTreeSet<NodeId> = present().map(|report| report.node.id).collect();
        let living = self.reports.iter().map(|report| report.node.clone());
        let dead =
            (self.dead.iter()).map(|member| Node::dead(member.line.id, member.address.clone()));
        let mut cluster = Cluster {
            nodes: living.chain(dead).collect(),
            has_met: present().all(|report| report.known.is_superset(&ids)),
            unfinished: self.running_moves()?,
        };
        let marks = self.reports.iter().flat_map(|report| {
            (report.open_slots.iter()).map(|(slot, mark)| (report.node.id, *slot, *mark))
        });
        let closing = close_open_slots(&cluster, marks).map_err(Obstacle::Lasting)?;
        cluster.unfinished.extend(closing);
        Ok(cluster)
    }
}

/// Asks a member; `None` if it is dead.
fn visit(access: &Access, member: &Member) -> Result<Option<(Report, Layout)>, Obstacle> {
    let Address { host, port } = &member.address;
    // A plain connection gives up sooner than a `Peer`, if the node hangs.
    if member.is_failing() || !member.line.connected {
        let is_silent = |error: std::io::Error| !Access::is_denial(&error);
        if *port == 0 || access.connect(host, *port).is_err_and(is_silent) {
            waiting::go_on()?;
            return Ok(None);
        }
    }
    let mut peer = Peer::node(&member.address, access);
    match Report::read(&mut peer) {
        Ok(read) => Ok(Some(read).filter(|(report, _)| report.node.id == member.line.id)),
        Err(failure) if peer.is_denied() => Err(Obstacle::Lasting(failure)),
        Err(failure) => Err(Obstacle::Passing(failure)),
    }
}
