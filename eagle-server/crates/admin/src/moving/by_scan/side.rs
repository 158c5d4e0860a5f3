//! The primaries of the old or the new side of a move by scan, and the proof that they and their slots stay the same.

use crate::access::Access;
use crate::address::Address;
use crate::layout::{Layout, Member, slots_named};
use crate::outcome::{Failure, fail};
use crate::parallel::in_parallel;
use crate::peer::Peer;
use eagle_cluster::{SLOT_COUNT, SlotSet};
use eagle_core::resp::Reply;
use std::fmt;

/// A single server, or a cluster.
pub(super) struct Side<'a> {
    /// `old` or `new`.
    name: &'static str,
    /// The address that the operator has given.
    seed: Address,
    access: &'a Access,
    /// Together they have all slots.
    pub primaries: Vec<Primary>,
    /// The cluster at the start of the move. Its primaries are in the same order.
    layout: Option<Layout>,
}

pub(super) struct Primary {
    address: Address,
    pub slots: SlotSet,
    /// As the node itself has reported it. It changes when the node takes a slot, also one that it gives back later.
    config_epoch: u64,
}

impl<'a> Side<'a> {
    /// Finds the side to which `seed` belongs. Fails if it is a cluster that is changing.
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
        // A CLUSTER command leaves the namespace, and --replace would then delete the keys of all others.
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
        // A node that has all slots may be behind a tunnel, where its own address is of no use.
        let has_all_slots = layout.myself().line.slots.len() == usize::from(SLOT_COUNT);
        for member in layout.primaries() {
            // But a name may also stand for all nodes of a shard, so that the next connection reaches a replica.
            let is_reached_directly = || {
                let own = || Layout::of(&mut Peer::new(&member.address, seed.access));
                // A primary knows a new replica a moment before it knows whose replica that is.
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

    /// A new peer for each primary, which sees only the keys of that primary.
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

    /// Asks each primary of a cluster. Fails if one knows of a failover or of a slot that moves, or does not answer.
    pub fn check_unchanged(&self) -> Result<(), Failure> {
        let (Some(first), name) = (&self.layout, self.name) else {
            return Ok(());
        };
        let ask = |primary: &Primary| Layout::of(&mut Peer::new(&primary.address, self.access));
        let views = in_parallel(&self.primaries, ask);
        // One that has not heard of a failover yet, or is down, must not hide what another knows.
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

    /// Puts a change of the cluster before `failure`, which may be only its effect, such as MOVED or a lost connection.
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
    /// A change that only this primary shows. It was `member` at the start, and `now` is its own view.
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

/// How `primary`, a member of `first`, has lost slots in the view `now`.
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
