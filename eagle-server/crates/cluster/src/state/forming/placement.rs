//! Chooses the primaries of a new cluster, and a shard for each new replica.
//!
//! The aims are those of `eagledb cluster`, in this order: the shards have equally many nodes; no replica is on its primary's
//! machine; no replica is in its primary's zone; the replicas of a shard are apart. Present replicas never move.

use super::probes::Answer;
use crate::address::IpText;
use crate::state::ClusterState;

const SAME_MACHINE: usize = 1 << 28;
const SAME_ZONE: usize = 1 << 14;

/// Where a node runs. Two nodes are on the same machine if they have the same IP address.
#[derive(Clone, Copy, Debug)]
pub(super) struct Site {
    pub ip: IpText,
    /// 0 if the node has no zone.
    pub zone: u64,
}

impl Site {
    pub fn of(answer: &Answer) -> Site {
        Site {
            ip: answer.ip,
            zone: answer.status.zone,
        }
    }

    fn shares_zone(&self, other: &Site) -> bool {
        self.zone != 0 && self.zone == other.zone
    }
}

impl ClusterState {
    pub(super) fn site(&self) -> Site {
        Site {
            ip: self.own_ip(),
            zone: self.forming.zone,
        }
    }
}

/// The working nodes of a shard.
#[derive(Clone, Default, Debug)]
pub(super) struct Shard {
    pub primary: Option<Site>,
    pub replicas: Vec<Site>,
}

impl Shard {
    pub fn of(primary: Site) -> Shard {
        Shard {
            primary: Some(primary),
            replicas: Vec::new(),
        }
    }

    pub fn size(&self) -> usize {
        usize::from(self.primary.is_some()) + self.replicas.len()
    }

    /// The cost of a replica at `site`, in place of the one with the index `without`.
    fn cost(&self, site: &Site, without: Option<usize>) -> usize {
        let to_primary = self.primary.map_or(0, |primary| {
            usize::from(primary.ip == site.ip) * SAME_MACHINE
                + usize::from(primary.shares_zone(site)) * SAME_ZONE
        });
        let siblings = self.replicas.iter().enumerate();
        let near = siblings.filter(|(index, sibling)| {
            Some(*index) != without && (sibling.ip == site.ip || sibling.shares_zone(site))
        });
        to_primary + near.count()
    }
}

/// The indexes of `count` primaries, each from the zone and the machine with the fewest so far, and of all other nodes.
pub(super) fn choose_primaries(sites: &[Site], count: usize) -> (Vec<usize>, Vec<usize>) {
    // Each candidate, with the number of primaries in its zone and on its machine.
    let mut candidates: Vec<(usize, usize, usize)> =
        (0..sites.len()).map(|index| (0, 0, index)).collect();
    let mut primaries = Vec::new();
    while let Some((_, _, best)) = candidates.iter().min().copied()
        && primaries.len() < count
    {
        primaries.push(best);
        candidates.retain(|(_, _, index)| *index != best);
        for (in_zone, on_machine, index) in &mut candidates {
            *in_zone += usize::from(sites[*index].shares_zone(&sites[best]));
            *on_machine += usize::from(sites[*index].ip == sites[best].ip);
        }
    }
    (
        primaries,
        candidates.iter().map(|(_, _, index)| *index).collect(),
    )
}

/// For each newcomer, the index of its shard. There must be a shard.
pub(super) fn place(newcomers: &[Site], mut shards: Vec<Shard>) -> Vec<usize> {
    // The shard of each newcomer, and its index among the replicas there.
    let mut seats: Vec<(usize, usize)> = Vec::new();
    for site in newcomers {
        let rank = |index: &usize| (shards[*index].size(), shards[*index].cost(site, None));
        let home = (0..shards.len())
            .min_by_key(rank)
            .expect("there is a shard");
        seats.push((home, shards[home].replicas.len()));
        shards[home].replicas.push(*site);
    }
    // The last newcomers had no choice, so pairs swap their seats. Each swap lowers the total cost, so the loop ends.
    let mut has_swapped = true;
    while std::mem::take(&mut has_swapped) {
        for (one, site) in newcomers.iter().enumerate() {
            for (other, other_site) in newcomers.iter().enumerate().skip(one + 1) {
                let (seat, other_seat) = (seats[one], seats[other]);
                let cost =
                    |site, (home, index): (usize, usize)| shards[home].cost(site, Some(index));
                if seat.0 != other_seat.0
                    && cost(site, other_seat) + cost(other_site, seat)
                        < cost(site, seat) + cost(other_site, other_seat)
                {
                    shards[seat.0].replicas[seat.1] = *other_site;
                    shards[other_seat.0].replicas[other_seat.1] = *site;
                    seats.swap(one, other);
                    has_swapped = true;
                }
            }
        }
    }
    seats.into_iter().map(|(home, _)| home).collect()
}
