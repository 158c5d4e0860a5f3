//! The servers whose snapshots go into a backup, and the check that their slots have had no other owner meanwhile.

use super::folder::file_name;
use crate::access::Access;
use crate::address::Address;
use crate::layout::{Layout, Member, slots_named};
use crate::outcome::{Failure, Obstacle, lasting, passing};
use crate::parallel::in_parallel;
use crate::peer::Peer;
use crate::waiting::wait_for;
use eagle_cluster::SlotSet;
use eagle_cluster::config_file::{ClusterFile, NodeLine};
use std::time::Duration;

/// How long the nodes may disagree about the owners of slots, as after a move or a failover.
const AGREE_WAIT_MAX: Duration = Duration::from_secs(30);

pub struct Sources {
    pub shards: Vec<Shard>,
    /// `None` for a server that is in no cluster.
    pub layout: Option<Layout>,
    /// The config epoch of each shard. One of them changes whenever a slot gets another owner.
    epochs: Vec<u64>,
}

pub struct Shard {
    pub address: Address,
    pub slots: SlotSet,
    pub file_name: String,
}

impl Sources {
    /// The server at `seed`, or the primaries of its cluster once the nodes agree on them.
    pub fn find(seed: &mut Peer<'_>, allows_gaps: bool) -> Result<Sources, Failure> {
        if !seed.info()?.is_cluster() {
            let shard = Shard {
                address: seed.address.clone(),
                slots: SlotSet::full(),
                file_name: file_name(None),
            };
            return Ok(Sources {
                shards: vec![shard],
                layout: None,
                epochs: Vec::new(),
            });
        }
        wait_for(
            "the nodes to agree",
            AGREE_WAIT_MAX,
            || match Sources::of_cluster(seed, allows_gaps) {
                Ok(sources) => Ok(Ok(sources)),
                Err(Obstacle::Lasting(failure)) => Ok(Err(failure)),
                Err(Obstacle::Passing(reason)) => Err(reason),
            },
        )?
    }

    fn of_cluster(seed: &mut Peer<'_>, allows_gaps: bool) -> Result<Sources, Obstacle> {
        let layout = Layout::of(seed).map_err(Obstacle::Lasting)?;
        let epochs = epochs(&layout, seed.access)?;
        let shard = |(index, primary): (usize, &Member)| Shard {
            address: primary.address.clone(),
            slots: primary.line.slots.clone(),
            file_name: file_name(Some(index)),
        };
        let shards: Vec<Shard> = layout.primaries().enumerate().map(shard).collect();
        if shards.is_empty() {
            return lasting(format!("{} is in no cluster that has slots", seed.address));
        }
        let unowned = layout.unowned_slots();
        if !unowned.is_empty() && !allows_gaps {
            return lasting(format!(
                "{} have no owner, as {} sees it, so the backup would lack their keys. Bring their node back; \
                 --allow-gaps takes a backup of the other slots",
                slots_named(&unowned),
                seed.address
            ));
        }
        Ok(Sources {
            shards,
            layout: Some(layout),
            epochs,
        })
    }

    /// Fails if a slot has changed its owner since the sources were found. Its keys could then be in two snapshots, or in none.
    pub fn check_unchanged(&self, access: &Access) -> Result<(), Obstacle> {
        match &self.layout {
            Some(layout) if epochs(layout, access)? != self.epochs => passing(
                "slots have changed their owner meanwhile; try again when no slots are migrating"
                    .to_owned(),
            ),
            _ => Ok(()),
        }
    }
}

/// Asks all nodes, and returns the config epoch of each primary. Fails unless the primaries are those of the layout.
fn epochs(layout: &Layout, access: &Access) -> Result<Vec<u64>, Obstacle> {
    let ask = |member: &Member| match member.line.slots.is_empty() {
        true => check_other(layout, member, access).map(|()| None),
        false => check_primary(layout, member, access).map(Some),
    };
    let epochs = in_parallel(&layout.members, ask).into_iter();
    epochs.filter_map(Result::transpose).collect()
}

fn check_primary(layout: &Layout, primary: &Member, access: &Access) -> Result<u64, Obstacle> {
    let address = &primary.address;
    let view = Layout::of(&mut Peer::new(address, access)).map_err(Obstacle::Lasting)?;
    let own = &view.myself().line;
    if let Some((slot, _)) = own.open_slots.first() {
        return lasting(format!(
            "slot {slot} is migrating key by key from or to {address}; wait for the resharding to end, or finish it with \
             `redis-cli --cluster fix {address}`"
        ));
    }
    if own.id != primary.line.id || own.slots != primary.line.slots {
        return passing(format!(
            "{address} has other slots than the cluster said a moment ago; try again when no slots are migrating"
        ));
    }
    check_view(
        layout,
        address,
        view.members.iter().map(|member| &member.line),
    )?;
    Ok(own.config_epoch)
}

/// A node without slots may have been elected, or have imported slots, before their former owner has heard of that. A node that does
/// not answer is skipped.
fn check_other(layout: &Layout, member: &Member, access: &Access) -> Result<(), Obstacle> {
    let address = &member.address;
    if member.is_failing() {
        return Ok(());
    }
    let client = access.connect(&address.host, address.port);
    let text = client.and_then(|mut client| client.text(&["CLUSTER", "NODES"]));
    match text.map(|text| ClusterFile::parse(&text)) {
        Ok(Ok(Some(view))) => check_view(layout, address, view.nodes.iter()),
        _ => Ok(()),
    }
}

/// Fails if the node at `address` knows a later owner of any slot than the layout has.
fn check_view<'v>(
    layout: &Layout,
    address: &Address,
    view: impl Iterator<Item = &'v NodeLine>,
) -> Result<(), Obstacle> {
    let differs = |seen: &&NodeLine| {
        let known = layout.find(seen.id);
        !seen.slots.is_empty()
            && known.is_none_or(|known| !known.line.slots.contains_all(&seen.slots))
    };
    for seen in view.filter(differs) {
        let is_replaced = |primary: &&Member| {
            let line = &primary.line;
            line.id != seen.id
                && line.config_epoch < seen.config_epoch
                && line.slots.intersects(&seen.slots)
        };
        if let Some(former) = layout.primaries().find(is_replaced) {
            return passing(format!(
                "{address} says that another node has taken over slots of {}; try again when no slots are migrating",
                former.address
            ));
        }
    }
    Ok(())
}
