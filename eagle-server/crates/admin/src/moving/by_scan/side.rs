//! Finds the primaries of the old or the new side of `move --by-scan`, and checks that these primaries and their slots do not change during
//! the move.

use crate::access::Access;
use crate::address::Address;
use crate::layout::{Layout, Member, slots_named};
use crate::outcome::{Failure, fail};
use crate::parallel::in_parallel;
use crate::peer::Peer;
use eagle_cluster::{SLOT_COUNT, SlotSet};
use eagle_core::resp::Reply;
use std::fmt;

/// The source or the destination of a move. It is either a single server or a cluster.
pub(super) struct Side<'a> {
    /// The name of this side in messages: `old` or `new`.
    name: &'static str,
    /// The address that the operator has given.
    seed: Address,
    access: &'a Access,
    /// The primaries of this side. Together they own all slots.
    pub primaries: Vec<Primary>,
    /// The layout of the cluster at the start of the move, or `None` for a single server. It lists the primaries in the same order as
    /// `primaries`.
    layout: Option<Layout>,
}

pub(super) struct Primary {
    address: Address,
    pub slots: SlotSet,
    /// The config epoch that the node reported for itself at the start. The epoch changes when the node takes a slot, so it also reveals a
    /// slot that the node has taken and given back.
    config_epoch: u64,
}

impl<'a> Side<'a> {
    /// Finds all primaries of the server or cluster that `seed` is connected to. Fails if the cluster is changing.
    pub fn find(name: &'static str, seed: &mut Peer<'a>) -> Result<Side<'a>, Failure> {
        let mut side = Side {
            name,
            seed: seed.address.clone(),
            access: seed.access,
            primaries: Vec::new(),
            layout: None,
        };
        if !seed.info()?.is_cluster() {
            side.primaries.push(Primary {
                address: side.seed.clone(),
                slots: SlotSet::full(),
                config_epoch: 0,
            });
            return Ok(side);
        }
        // Refuse a user that is confined to a namespace (a key prefix). A CLUSTER command makes the connection leave its namespace, and
        // --replace would then delete the keys of all other namespaces.
        if let Ok(Reply::Bulk(_)) = seed.try_call(&["CLIENT", "NAMESPACE"])? {
            return fail(format!(
                "the user at {} has a namespace; use `backup` and `restore`",
                side.seed
            ));
        }
        let layout = Layout::of(seed)?;
        let unowned = layout.unowned_slots();
        if !unowned.is_empty() {
            let slots = slots_named(&unowned);
            return fail(format!("{slots} of the {name} cluster have no owner"));
        }
        // If the given node owns all slots, we may have to keep using the address that the operator gave. The node may be behind a tunnel,
        // so that the address it announces is unreachable.
        let has_all_slots = layout.myself().line.slots.len() == usize::from(SLOT_COUNT);
        for member in layout.primaries() {
            // Use the address that the node announces if it reaches the same node. The operator's address may be a DNS name for all nodes
            // of the shard, so the next connection to it could reach a replica.
            let is_reached_directly = || {
                let own = || Layout::of(&mut Peer::new(&member.address, seed.access));
                // Check whether the cluster has any other node, not whether this primary has a replica. A primary learns of a new node a
                // moment before it learns that this node is its replica.
                layout.members.len() > 1
                    && own().is_ok_and(|own| own.myself().line.id == member.line.id)
            };
            let address = match has_all_slots && !is_reached_directly() {
                true => side.seed.clone(),
                false => member.address.clone(),
            };
            let own = Layout::of(&mut Peer::new(&address, side.access))?;
            side.primaries.push(Primary {
                address,
                slots: member.line.slots.clone(),
                config_epoch: own.myself().line.config_epoch,
            });
        }
        side.layout = Some(layout);
        side.check_unchanged()?;
        Ok(side)
    }

    pub fn is_cluster(&self) -> bool {
        self.layout.is_some()
    }

    /// Returns a new connection to each primary. Each connection sees only the keys of its own primary.
    pub fn connect(&self) -> Result<Vec<Peer<'a>>, Failure> {
        let connect = |primary: &Primary| {
            let mut peer = Peer::new(&primary.address, self.access);
            if self.is_cluster() {
                peer.cluster_info()?;
            }
            Ok(peer)
        };
        self.primaries.iter().map(connect).collect()
    }

    /// Asks each primary of the cluster for its view of the cluster. Fails if a primary knows of a failover or a slot migration, or does
    /// not answer.
    pub fn check_unchanged(&self) -> Result<(), Failure> {
        let (Some(first), name) = (&self.layout, self.name) else {
            return Ok(());
        };
        let ask = |primary: &Primary| Layout::of(&mut Peer::new(&primary.address, self.access));
        let views = in_parallel(&self.primaries, ask);
        // Look for a change in all answers before reporting a primary that did not answer. A primary that is down, or has not heard of a
        // failover yet, must not hide a change that another primary knows of.
        let mut answers = views.iter().flatten();
        let change = answers.find_map(|now| first.primaries().find_map(|it| loss(first, it, now)));
        let own_change = || {
            let mut all = self.primaries.iter().zip(first.primaries()).zip(&views);
            all.find_map(|((primary, member), now)| primary.change(member, now.as_ref().ok()?))
        };
        if let Some(change) = change.or_else(own_change) {
            return fail(format!(
                "the {name} cluster is changing, which a move by scan cannot follow: {change}"
            ));
        }
        match views.into_iter().find_map(Result::err) {
            Some(failure) => Err(failure.and(format!(
                "That is a primary of the {name} cluster. A move by scan cannot follow its failover."
            ))),
            None => Ok(()),
        }
    }

    /// If the cluster has changed, puts a description of that change in front of `failure`. The failure, such as MOVED or a lost
    /// connection, may be only an effect of the change.
    pub fn explain(&self, failure: Failure) -> Failure {
        if failure.is_interrupted() {
            return failure;
        }
        match self.check_unchanged() {
            Err(cause) if !failure.to_string().contains(&cause.to_string()) => cause.and(failure),
            _ => failure,
        }
    }
}

impl fmt::Display for Side<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.primaries[..] {
            [only] => only.address.fmt(f),
            _ => write!(f, "the cluster of {}", self.seed),
        }
    }
}

impl Primary {
    /// Describes a change that only this primary's own view of the cluster shows, or returns `None`. `member` describes the primary at the
    /// start of the move, and `now` is its current view.
    fn change(&self, member: &Member, now: &Layout) -> Option<String> {
        let (own, address) = (&now.myself().line, &self.address);
        if own.id != member.line.id {
            Some(format!("another node answers at {address}"))
        } else if let Some((slot, _)) = own.open_slots.first() {
            Some(format!("slot {slot} is moving from or to {address}"))
        } else if own.config_epoch != self.config_epoch {
            Some(format!(
                "{address} has a new config epoch, as after a failover or the move of a slot"
            ))
        } else {
            None
        }
    }
}

/// Describes how `primary` has lost a slot, or returns `None` if it still has all its slots. `first` is the layout of the cluster at the
/// start, and `now` is the current layout.
fn loss(first: &Layout, primary: &Member, now: &Layout) -> Option<String> {
    let (id, address) = (primary.line.id, &primary.address);
    let mut lost = primary.line.slots.clone();
    if let Some(member) = now.find(id) {
        lost.subtract(&member.line.slots);
    }
    let slot = lost.iter().next()?;
    let Some(heir) = now.primaries().find(|it| it.line.slots.contains(slot)) else {
        return Some(format!("{address} has lost slot {slot}"));
    };
    let was_replica = first.replicas_of(id).any(|it| it.line.id == heir.line.id);
    Some(match was_replica {
        true => format!("{} has replaced {address} in a failover", heir.address),
        false => format!("slot {slot} has moved from {address} to {}", heir.address),
    })
}
