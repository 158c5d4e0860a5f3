//! Founding: a two-phase commit among empty nodes.
//!
//! Of the empty nodes that answer each other, the one with the lowest ID is the founder. Its answers name an attempt and the
//! *roster* of its nodes. Each of them checks its own seeds, saves a promise, and shows the promise in its answers. When all
//! have promised, the founder saves the table of the new cluster. That save is the commit point.
//!
//! The founder may give an attempt up at any time before, and a restart does so. A node learns that only from the founder.

use super::message::{LIST_MAX, Promise, Stage};
use super::placement::{Shard, Site, choose_primaries, place};
use crate::config_file::{ClusterFile, NodeLine};
use crate::state::{ClusterState, LogLevel};
use crate::{NodeFlags, NodeId, SLOT_COUNT};
use rand::RngExt;
use std::collections::BTreeSet;

pub(super) struct Attempt {
    pub promise: Promise,
    /// In ascending order, with the founder.
    pub roster: Vec<NodeId>,
}

impl ClusterState {
    /// Ends the promise if the founder has given the attempt up.
    pub(super) fn review_promise(&mut self) {
        let Some((promise, serial)) = self.forming.promise else {
            return;
        };
        // The answer to an earlier question may be older than the attempt.
        let has_ended = self.answers().map(|answer| &answer.status).any(|status| {
            (status.id, status.stage) == (promise.founder, Stage::Empty)
                && status.serial > serial
                && status.promise != Some(promise)
        });
        if has_ended {
            self.forming.promise = None;
            self.save(true);
        }
    }

    /// One round among nodes that are all empty. The error says what this node waits for.
    pub(super) fn found(&mut self) -> Result<(), String> {
        if let Some((promise, _)) = self.forming.promise {
            return Err(self.awaited_founder(&promise));
        }
        let (shards, replicas) = self.forming.shape;
        let mut others = self.others();
        others.retain(|_, answer| answer.status.shape == self.forming.shape);
        let mut roster: Vec<NodeId> = others.into_keys().chain([self.my_id()]).collect();
        roster.sort_unstable();
        roster.truncate(LIST_MAX);
        self.forming
            .attempt
            .take_if(|attempt| attempt.roster != roster);
        let seeds = self.seed_nodes()?;
        let wanted = usize::from(shards) * (1 + usize::from(replicas));
        if roster.len() < wanted {
            return Err(format!("more nodes: {} of {wanted} are here", roster.len()));
        }
        match roster[0] == self.my_id() {
            true => self.propose(roster, &seeds),
            false => Err(self.consent(roster[0], &seeds)),
        }
    }

    pub(super) fn awaited_founder(&self, promise: &Promise) -> String {
        let founder = promise.founder;
        match self.answers().any(|answer| answer.status.id == founder) {
            true => format!("node {founder} to found the cluster"),
            false => format!(
                "node {founder}, which began to found the cluster and does not answer. If its disk is lost, send CLUSTER \
                 RESET to each node that waits for it"
            ),
        }
    }

    /// The nodes at all addresses of all seeds, if each has answered with the same shape.
    fn seed_nodes(&self) -> Result<BTreeSet<NodeId>, String> {
        if self.forming.seeds.is_empty() {
            return Err("the addresses of the seeds".to_owned());
        }
        let mut nodes = BTreeSet::new();
        for lookup in &self.forming.seeds {
            let seed = &lookup.seed;
            let addresses = match &lookup.addresses {
                Ok(addresses) if !addresses.is_empty() => addresses,
                Ok(_) => return Err(format!("an address of the seed {seed}")),
                Err(error) => return Err(format!("an address of the seed {seed} ({error})")),
            };
            for address in addresses {
                let Some(answer) = self.answer_at(address) else {
                    let hint = match self.is_mute(address) {
                        true => {
                            ". It accepts connections: it may be starting, or lack cluster-form"
                        }
                        false => "",
                    };
                    return Err(format!("an answer of the seed {seed} at {address}{hint}"));
                };
                let (shards, replicas) = answer.status.shape;
                if answer.status.shape != self.forming.shape {
                    return Err(format!(
                        "the same line on the seed {seed} at {address}, which has cluster-form {shards} {replicas}"
                    ));
                }
                nodes.insert(answer.status.id);
            }
        }
        Ok(nodes)
    }

    /// Promises to the founder, if its attempt has this node and all its seeds. Returns what this node waits for.
    fn consent(&mut self, founder: NodeId, seeds: &BTreeSet<NodeId>) -> String {
        let me = self.my_id();
        let proposal = self.others().get(&founder).and_then(|answer| {
            let status = &answer.status;
            let has_all =
                (seeds.iter().chain([&me])).all(|id| status.roster.binary_search(id).is_ok());
            status
                .promise
                .filter(|promise| has_all && promise.founder == founder)
        });
        if let Some(promise) = proposal {
            self.forming.promise = Some((promise, self.forming.serial));
            self.save(true);
        }
        format!("node {founder} to found the cluster")
    }

    /// Begins an attempt, or founds the cluster if all its nodes have promised.
    fn propose(&mut self, roster: Vec<NodeId>, seeds: &BTreeSet<NodeId>) -> Result<(), String> {
        if seeds.iter().any(|id| roster.binary_search(id).is_err()) {
            return Err(format!("fewer than {LIST_MAX} nodes"));
        }
        let new = Promise {
            founder: self.my_id(),
            attempt: self.rng.random(),
        };
        let attempt = self.forming.attempt.get_or_insert_with(|| Attempt {
            promise: new,
            roster: roster.clone(),
        });
        let promise = attempt.promise;
        let others = self.others();
        let mut answers = roster[1..].iter().map(|id| others[id]);
        if let Some(answer) = answers.find(|answer| answer.status.promise != Some(promise)) {
            let (id, address) = (answer.status.id, answer.asked);
            return Err(format!("the consent of node {id} at {address}"));
        }
        let (table, primary) = self.first_table(&roster);
        let (nodes, shards) = (roster.len(), self.forming.shape.0);
        let text = format!("cluster-form: founding a cluster of {nodes} nodes in {shards} shards.");
        self.log(LogLevel::Notice, text);
        self.install(table, primary);
        Ok(())
    }

    /// The table of the new cluster, and this node's primary in it. [`Self::install`] adds the addresses.
    fn first_table(&self, roster: &[NodeId]) -> (ClusterFile, Option<NodeId>) {
        let others = self.others();
        let site = |id: &NodeId| {
            others
                .get(id)
                .map_or_else(|| self.site(), |answer| Site::of(answer))
        };
        let sites: Vec<Site> = roster.iter().map(site).collect();
        let count = usize::from(self.forming.shape.0);
        let (primaries, replicas) = choose_primaries(&sites, count);
        let shards = primaries.iter().map(|index| Shard::of(sites[*index]));
        let newcomers: Vec<Site> = replicas.iter().map(|index| sites[*index]).collect();
        let homes = place(&newcomers, shards.collect());

        let mut table = ClusterFile::fresh(self.my_id());
        let blank = table.nodes.remove(0);
        let line = |index: usize, flags: NodeFlags| NodeLine {
            id: roster[index],
            flags,
            ..blank.clone()
        };
        let first_slot = |shard: usize| (shard * usize::from(SLOT_COUNT) / count) as u16;
        for (shard, index) in primaries.iter().enumerate() {
            let mut line = line(*index, NodeFlags::PRIMARY);
            line.slots
                .insert_range(first_slot(shard), first_slot(shard + 1) - 1);
            line.config_epoch = shard as u64 + 1;
            table.nodes.push(line);
        }
        for (index, home) in replicas.iter().zip(homes) {
            let mut line = line(*index, NodeFlags::REPLICA);
            line.primary = Some(roster[primaries[home]]);
            table.nodes.push(line);
        }
        table.current_epoch = count as u64;
        let own = table.nodes.iter().find(|line| line.id == self.my_id());
        let primary = own.and_then(|line| line.primary);
        (table, primary)
    }
}
