//! Chooses the primaries among new nodes, and a primary for each replica.
//!
//! The placement of replicas is an assignment of least cost. Each of these aims outweighs all later ones:
//!
//! 1. A replica can read its primary's data.
//! 2. All shards have the same number of replicas, give or take one.
//! 3. No replica is on its primary's machine.
//! 4. No replica is in its primary's zone.
//! 5. Replicas keep their primaries.
//! 6. The replicas of a shard are in different zones, or on different machines if they have no zone.

use super::model::Node;
use std::collections::BTreeMap;

const UNREADABLE: i64 = 1 << 52;
/// For each replica that the shard has already.
const CROWDED: i64 = 1 << 40;
const SAME_MACHINE: i64 = 1 << 30;
const SAME_ZONE: i64 = 1 << 20;
const MOVED: i64 = 1 << 10;
/// For each replica that the shard has already in the same area.
const SAME_AREA: i64 = 1;

/// A shard that replicas may join.
pub(super) struct Shard<'c> {
    pub primary: &'c Node,
    /// The replicas that stay with it in any case.
    pub kept: Vec<&'c Node>,
}

/// Takes `count` nodes out of `candidates`, each from the zone and the machine with the fewest primaries so far. Among equals
/// the earlier candidate wins.
pub(super) fn choose_primaries<'c>(
    candidates: &mut Vec<&'c Node>,
    count: usize,
    present: &[&'c Node],
) -> Vec<&'c Node> {
    let mut chosen: Vec<&Node> = Vec::new();
    for _ in 0..count {
        let crowding = |index: &usize| {
            let site = &candidates[*index].site;
            let others = || present.iter().chain(&chosen).map(|other| &other.site);
            let zones = others().filter(|other| site.shares_zone(other)).count();
            (
                zones,
                others().filter(|other| site.shares_machine(other)).count(),
            )
        };
        let best = (0..candidates.len()).min_by_key(crowding);
        chosen.extend(best.map(|index| candidates.remove(index)));
    }
    chosen
}

/// For each of `replicas`, the index of its shard. There must be a shard.
pub(super) fn place(replicas: &[&Node], shards: &[Shard<'_>]) -> Vec<usize> {
    let mut areas = BTreeMap::new();
    let mut area = |node: &Node| {
        let next = areas.len();
        *areas.entry(node.site.area().to_owned()).or_insert(next)
    };
    let row = |replica: &&Node| {
        shards
            .iter()
            .map(|shard| cost(replica, shard.primary))
            .collect()
    };
    let mut assignment = Assignment {
        costs: replicas.iter().map(row).collect(),
        areas: replicas.iter().map(|replica| area(replica)).collect(),
        homes: Vec::new(),
        members: (shards.iter())
            .map(|shard| shard.kept.iter().map(|replica| area(replica)).collect())
            .collect(),
    };
    replicas.iter().for_each(|_| assignment.place_next());
    assignment.homes
}

fn cost(replica: &Node, primary: &Node) -> i64 {
    let is_new = replica.primary != Some(primary.id);
    let faults = [
        (
            is_new && !replica.release.reads(primary.release),
            UNREADABLE,
        ),
        (replica.site.shares_machine(&primary.site), SAME_MACHINE),
        (replica.site.shares_zone(&primary.site), SAME_ZONE),
        (is_new && replica.primary.is_some(), MOVED),
    ];
    let costs = faults.map(|(applies, cost)| i64::from(applies) * cost);
    costs.iter().sum()
}

/// A flow of least cost from the replicas to the shards, which grows by one cheapest chain at a time: a new replica joins a
/// shard, which may pass one of its replicas on to another shard, and so on.
struct Assignment {
    /// For each replica and shard.
    costs: Vec<Vec<i64>>,
    /// The area of each replica, as a number.
    areas: Vec<usize>,
    /// The shard of each replica that is placed.
    homes: Vec<usize>,
    /// For each shard, the areas of its replicas.
    members: Vec<Vec<usize>>,
}

/// The cheapest known chain that brings a shard a replica from some area.
#[derive(Clone, Copy)]
struct Chain {
    cost: i64,
    replica: usize,
    /// The area of the replica that takes this one's place in its former shard; `None` for the new replica.
    successor: Option<usize>,
}

impl Assignment {
    fn place_next(&mut self) {
        let chains = self.cheapest_chains();
        let ends = chains.iter().enumerate().flat_map(|(shard, by_area)| {
            let crowding = CROWDED * self.members[shard].len() as i64;
            by_area
                .iter()
                .map(move |(area, chain)| (chain.cost + crowding, shard, *area))
        });
        let total =
            |(cost, shard, area): &(i64, usize, usize)| cost + self.closeness(*shard, *area);
        let (_, mut shard, mut area) = ends.min_by_key(total).expect("there is a shard");
        loop {
            let chain = chains[shard][&area];
            self.members[shard].push(area);
            let Some(successor) = chain.successor else {
                return self.homes.push(shard);
            };
            shard = std::mem::replace(&mut self.homes[chain.replica], shard);
            let seat = self.members[shard].iter().position(|other| *other == area);
            self.members[shard].swap_remove(seat.expect("the replica was there"));
            area = successor;
        }
    }

    /// By shard and area. The replicas so far are placed at least cost, so no cycle saves anything, and the search ends.
    fn cheapest_chains(&self) -> Vec<BTreeMap<usize, Chain>> {
        let new = self.homes.len();
        let direct = |cost: &i64| {
            let chain = Chain {
                cost: *cost,
                replica: new,
                successor: None,
            };
            BTreeMap::from([(self.areas[new], chain)])
        };
        let mut chains: Vec<_> = self.costs[new].iter().map(direct).collect();
        let mut has_improved = true;
        while std::mem::take(&mut has_improved) {
            for (replica, &home) in self.homes.iter().enumerate() {
                let area = self.areas[replica];
                let exchange = |(&other, chain): (&usize, &Chain)| {
                    let change =
                        self.closeness(home, other) - self.closeness(home, area) + SAME_AREA;
                    (chain.cost + if other == area { 0 } else { change }, other)
                };
                let (cost, successor) = chains[home]
                    .iter()
                    .map(exchange)
                    .min()
                    .expect("the direct chain");
                for shard in (0..chains.len()).filter(|shard| *shard != home) {
                    let cost = cost - self.costs[replica][home] + self.costs[replica][shard];
                    if chains[shard]
                        .get(&area)
                        .is_none_or(|known| cost < known.cost)
                    {
                        let successor = Some(successor);
                        chains[shard].insert(
                            area,
                            Chain {
                                cost,
                                replica,
                                successor,
                            },
                        );
                        has_improved = true;
                    }
                }
            }
        }
        chains
    }

    /// What one more replica from `area` costs in `shard`.
    fn closeness(&self, shard: usize, area: usize) -> i64 {
        SAME_AREA
            * self.members[shard]
                .iter()
                .filter(|other| **other == area)
                .count() as i64
    }
}
