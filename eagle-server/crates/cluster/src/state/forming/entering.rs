//! Entering a cluster that exists: an empty node copies a member's table, like a `nodes.conf` of its own.
//!
//! The table may be old, which the bus corrects as after any restart. A node that the table lists takes its role there. Any
//! other node becomes a replica, even of a dead primary: without a copy of the data it is never elected.

use super::message::Stage;
use super::placement::{Shard, Site, place};
use super::probes::{Answer, bus_address};
use crate::address::HostName;
use crate::config_file::{ClusterFile, NodeLine};
use crate::state::node::NODES_MAX;
use crate::state::receive::EPOCH_MAX;
use crate::state::{ClusterState, LogLevel};
use crate::{NodeFlags, NodeId, Ports, SLOT_COUNT};
use std::collections::BTreeMap;

/// A new replica looks around for this long, in milliseconds, to hear the members and the nodes that join at the same time.
const LOOK_MS: u64 = 1000;

pub(super) struct Table {
    pub file: ClusterFile,
    /// When the first table came.
    since_ms: u64,
}

/// The shards of a table, in the order of their slots, which is the same on all nodes.
struct Census<'t> {
    primaries: Vec<&'t NodeLine>,
    /// The shard of each node of the table that has one.
    homes: BTreeMap<NodeId, usize>,
}

impl<'t> Census<'t> {
    fn of(table: &'t ClusterFile) -> Self {
        let owners = table.nodes.iter().filter(|line| !line.slots.is_empty());
        let mut primaries: Vec<&NodeLine> = owners.collect();
        primaries.sort_by_cached_key(|line| line.slots.iter().next());
        let mut homes: BTreeMap<NodeId, usize> =
            primaries.iter().map(|line| line.id).zip(0..).collect();
        for line in &table.nodes {
            if let Some(home) = line.primary.and_then(|id| homes.get(&id).copied()) {
                homes.entry(line.id).or_insert(home);
            }
        }
        Census { primaries, homes }
    }
}

impl ClusterState {
    /// Keeps a member's table, if it is valid and has an owner for each slot.
    pub(super) fn note_table(&mut self, text: &str) {
        let Ok(Some(file)) = ClusterFile::parse(text) else {
            return;
        };
        let assigned: usize = file.nodes.iter().map(|line| line.slots.len()).sum();
        let is_valid = |line: &NodeLine| {
            line.config_epoch <= EPOCH_MAX && !line.flags.contains(NodeFlags::HANDSHAKE)
        };
        if assigned == usize::from(SLOT_COUNT)
            && file.nodes.len() < NODES_MAX
            && file.current_epoch <= EPOCH_MAX
            && file.nodes.iter().all(is_valid)
        {
            let since_ms = self
                .forming
                .table
                .as_ref()
                .map_or(self.now_ms, |table| table.since_ms);
            self.forming.table = Some(Table { file, since_ms });
        }
    }

    /// One round of an empty node that has found a node which is not empty. The error says what this node waits for.
    pub(super) fn enter(&mut self) -> Result<(), String> {
        let Some(table) = &self.forming.table else {
            let other = |stage| self.answers().find(|answer| answer.status.stage == stage);
            return Err(match (other(Stage::Member), other(Stage::Partial)) {
                (None, Some(Answer { asked, .. })) => format!(
                    "an owner for each slot: the node at {asked} has keys or knows other nodes, but its cluster is incomplete"
                ),
                _ => "the list of the cluster's nodes".to_owned(),
            });
        };
        let primary = self.role_in(table)?;
        let file = table.file.clone();
        let text = match primary {
            Some(primary) => {
                format!("cluster-form: joining the cluster as a replica of {primary}.")
            }
            None => "cluster-form: joining the new cluster as a primary.".to_owned(),
        };
        self.log(LogLevel::Notice, text);
        self.install(file, primary);
        Ok(())
    }

    /// This node's primary; `None` if the founder has made this node a primary.
    fn role_in(&self, table: &Table) -> Result<Option<NodeId>, String> {
        let census = Census::of(&table.file);
        let is_listed = |id: &NodeId| table.file.nodes.iter().any(|line| line.id == *id);
        let me = self.my_id();
        match census.homes.get(&me).map(|home| census.primaries[*home].id) {
            Some(primary) if primary != me => return Ok(Some(primary)),
            // Only a node that has never been in a cluster has no epoch, and so cannot have lost keys.
            Some(_) if self.current_epoch == 0 => return Ok(None),
            Some(_) => {
                return Err(
                    "a failover: the cluster lists this emptied node as a primary".to_owned(),
                );
            }
            None => {}
        }
        if let Some((promise, _)) = self.forming.promise
            && !is_listed(&me)
            && !is_listed(&promise.founder)
        {
            return Err(self.awaited_founder(&promise));
        }
        let is_foreign = |answer: &Answer| {
            answer.status.stage == Stage::Member
                && !is_listed(&answer.status.id)
                && !answer.primary.as_ref().is_some_and(is_listed)
        };
        if self.answers().any(is_foreign) {
            return Err("one cluster: the seeds lead to nodes of different clusters".to_owned());
        }
        let home = self.choose_shard(table, &census)?;
        Ok(Some(census.primaries[home].id))
    }

    /// The shard that needs this node most. All nodes that join at the same time compute the same places for each other.
    fn choose_shard(&self, table: &Table, census: &Census<'_>) -> Result<usize, String> {
        let looked_ms = self.now_ms.saturating_sub(table.since_ms);
        if looked_ms < LOOK_MS {
            return Err("the answers of the cluster's nodes".to_owned());
        }
        let others = self.others();
        let (mut shards, missing) = self.working_nodes(&table.file, census, &others);
        let me = self.my_id();
        let empty = others.iter().filter(|(id, answer)| {
            answer.status.stage == Stage::Empty && !census.homes.contains_key(*id)
        });
        let mut newcomers: BTreeMap<NodeId, (Site, &HostName)> = empty
            .map(|(id, answer)| (*id, (Site::of(answer), &answer.status.host_name)))
            .collect();
        newcomers.insert(me, (self.site(), &self.me().host_name));
        let mut unclear = None;
        for line in missing {
            let heir = newcomers
                .iter()
                .find(|(id, (_, name))| self.succeeds(id, name, line));
            let home = census.homes[&line.id];
            match heir.map(|(id, (site, _))| (*id, *site)) {
                Some(_) if shards[home].size() > usize::from(self.forming.shape.1) => {}
                Some((id, _)) if id == me => return Ok(home),
                Some((id, site)) => {
                    shards[home].replicas.push(site);
                    newcomers.remove(&id);
                }
                None if line.flags.contains(NodeFlags::FAIL) => {}
                None => unclear = Some(line.id),
            }
        }
        if let Some(id) = unclear.filter(|_| looked_ms < 2 * self.config.node_timeout_ms) {
            return Err(format!("node {id} to answer, or to be marked as failed"));
        }
        let sites: Vec<Site> = newcomers.values().map(|(site, _)| *site).collect();
        Ok(place(&sites, shards)[newcomers.range(..me).count()])
    }

    /// The working nodes of each shard, and the nodes of shards that are missing.
    fn working_nodes<'t>(
        &self,
        table: &'t ClusterFile,
        census: &Census<'_>,
        others: &BTreeMap<NodeId, &Answer>,
    ) -> (Vec<Shard>, Vec<&'t NodeLine>) {
        let mut shards = vec![Shard::default(); census.primaries.len()];
        let mut count = |id: &NodeId, primary: Option<NodeId>, site: Site| match census
            .homes
            .get(&primary.unwrap_or(*id))
        {
            Some(home) if census.primaries[*home].id == *id => shards[*home].primary = Some(site),
            Some(home) => shards[*home].replicas.push(site),
            None => {}
        };
        for (id, answer) in others {
            count(id, answer.primary, Site::of(answer));
        }
        let mut missing = Vec::new();
        for line in table
            .nodes
            .iter()
            .filter(|line| !others.contains_key(&line.id))
        {
            let is_mute = bus_address(&line.ip, line.cport).is_some_and(|at| self.is_mute(&at));
            if is_mute && !line.flags.contains(NodeFlags::FAIL) {
                count(
                    &line.id,
                    line.primary,
                    Site {
                        ip: line.ip,
                        zone: 0,
                    },
                );
            } else if census.homes.contains_key(&line.id) {
                missing.push(line);
            }
        }
        (shards, missing)
    }

    /// Whether an empty node has the host name of a missing node or, if one of them has none, its address.
    fn succeeds(&self, id: &NodeId, name: &HostName, missing: &NodeLine) -> bool {
        if !name.as_str().is_empty() && !missing.host_name.as_str().is_empty() {
            return *name == missing.host_name;
        }
        let answer = bus_address(&missing.ip, missing.cport).and_then(|at| self.answer_at(&at));
        answer.is_some_and(|answer| answer.status.id == *id)
    }

    /// Makes the table this node's own, in one save. `primary` must be in the table.
    pub(super) fn install(&mut self, mut table: ClusterFile, primary: Option<NodeId>) {
        let (me, others) = (self.my_id(), self.others());
        for line in &mut table.nodes {
            line.flags = line.flags.without(NodeFlags::MYSELF | NodeFlags::PFAIL);
            (line.ping_sent_ms, line.pong_received_ms) = (0, 0);
            line.open_slots.clear();
            if line.id == me {
                line.primary = None;
            } else if let Some(answer) = others.get(&line.id) {
                line.flags = line.flags.without(NodeFlags::FAIL | NodeFlags::NOADDR);
                (line.ip, line.port, line.cport) = (answer.ip, answer.port, answer.cport);
                let ports = Ports::from_bus((answer.port, answer.pport), self.config.tls_cluster);
                line.ports = Some(ports);
                line.host_name = answer.status.host_name.clone();
                line.shard_id = line.primary.is_none().then_some(answer.status.shard);
            }
        }
        for line in &table.nodes {
            match line.id == me {
                true if line.slots.is_empty() => {}
                true => self.me_mut().config_epoch = line.config_epoch,
                false => self.load_node(line),
            }
        }
        for line in &table.nodes {
            self.load_relations(line);
        }
        self.witness_epoch(table.current_epoch.max(self.me().config_epoch));
        let forming = &mut self.forming;
        (forming.promise, forming.attempt, forming.table) = (None, None, None);
        if let Some(primary) = primary.and_then(|id| self.lookup(&id)) {
            self.become_replica_of(primary, false);
        }
        self.slots_changed();
        self.save(true);
    }
}
