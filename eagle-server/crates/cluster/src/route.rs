//! Routing: whether a command runs on this node, on another one, or nowhere at present.

use super::{Entrance, NodeIndex, Topology};

/// The properties of a command that routing needs.
#[derive(Clone, Copy, Debug)]
pub struct RoutedCommand<'a> {
    /// The slot of each key, in the order of the arguments. Never empty.
    pub slots: &'a [u16],
    /// There are at least two different keys.
    pub several_keys: bool,
    pub is_write: bool,
    /// The command comes after ASKING, or implies it.
    pub asking: bool,
    /// The client has run READONLY.
    pub readonly: bool,
    /// MIGRATE may run although some of the keys have moved.
    pub is_migrate: bool,
    /// `cluster-allow-reads-when-down`.
    pub allow_reads_when_down: bool,
    /// The arguments are shard channels. The slot's owner and its replicas serve them until the slot's migration is
    /// complete.
    pub is_shard_channel: bool,
    /// `cluster-allow-pubsubshard-when-down`.
    pub allow_shard_channels_when_down: bool,
}

/// Where a command is to run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    Here,
    /// On the slot's owner.
    Moved(u16, NodeIndex),
    /// On the node that the slot is moving to, only this time.
    Ask(u16, NodeIndex),
    /// Nowhere; this is the error reply.
    Refused(&'static str),
}

pub const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// The hint in CROSSSLOT errors on how to keep keys on one node.
macro_rules! together {
    () => {
        "keys with the same word in braces in their names, such as {user1}, are at one node, and so are all keys of a user \
         who has a namespace (user-namespaces)"
    };
}

/// [`CROSS_SLOT`] for a client that may combine several slots, but only those of one node.
pub const CROSS_NODE: &str = concat!(
    "CROSSSLOT Keys in request don't hash to the same slot, and several nodes have them: ",
    together!()
);
/// The same for the commands of a transaction that is to run at another node.
pub const CROSS_NODE_TRANSACTION: &str = concat!(
    "CROSSSLOT cluster-routing proxy: the keys of this transaction are at several nodes: ",
    together!()
);
pub const TRY_AGAIN: &str = "TRYAGAIN Multiple keys request during rehashing of slot";
pub const DOWN: &str = "CLUSTERDOWN The cluster is down";
pub const DOWN_READ_ONLY: &str = "CLUSTERDOWN The cluster is down and only accepts read commands";
pub const UNBOUND: &str = "CLUSTERDOWN Hash slot not served";

/// Like [`route`], for a command that must have all its keys in one slot.
fn route_in_slot(
    topology: &Topology,
    request: &RoutedCommand<'_>,
    missing: impl FnOnce() -> (usize, usize),
) -> Route {
    let slot = request.slots[0];
    let Some(owner) = topology.owner(slot) else {
        return Route::Refused(UNBOUND);
    };
    if request.slots.iter().any(|other| *other != slot) {
        return Route::Refused(CROSS_SLOT);
    }
    if !topology.is_ok() && request.is_shard_channel {
        if !request.allow_shard_channels_when_down {
            return Route::Refused(DOWN);
        }
    } else if !topology.is_ok() {
        if !request.allow_reads_when_down {
            return Route::Refused(DOWN);
        }
        if request.is_write {
            return Route::Refused(DOWN_READ_ONLY);
        }
    }
    let (migrating, importing) = open_ends(topology, request);
    if (migrating.is_some() || importing.is_some()) && request.is_migrate {
        return Route::Here;
    }
    if let Some(target) = migrating {
        let (missing, keys) = if request.is_shard_channel {
            (0, 0)
        } else {
            missing()
        };
        return match missing {
            0 => Route::Here,
            missing if missing < keys => Route::Refused(TRY_AGAIN),
            _ => Route::Ask(slot, target),
        };
    }
    if importing.is_some() && request.asking {
        return if request.several_keys && missing().0 > 0 {
            Route::Refused(TRY_AGAIN)
        } else {
            Route::Here
        };
    }
    if (request.readonly || request.is_shard_channel)
        && !request.is_write
        && topology.is_my_primarys(slot)
    {
        return Route::Here;
    }
    if topology.is_mine(slot) {
        Route::Here
    } else {
        Route::Moved(slot, owner)
    }
}

/// The target and the source of the request's slot, if that is being moved key by key. A replica routes the reads of READONLY
/// clients as its primary does, or it would report keys as missing that are at the other node.
fn open_ends(
    topology: &Topology,
    request: &RoutedCommand<'_>,
) -> (Option<NodeIndex>, Option<NodeIndex>) {
    let slot = request.slots[0];
    if topology.is_mine(slot) {
        return (topology.migrating_to(slot), None);
    }
    let is_read = request.readonly && !request.is_write;
    let other = topology.open_at_primary(slot).filter(|_| is_read);
    match topology.is_my_primarys(slot) {
        true => (other, None),
        false => (None, topology.importing_from(slot).or(other)),
    }
}

/// Decides where to run a command. With `joins`, it may have keys in several slots, provided that one node owns them all.
///
/// `missing` returns how many of the keys do not exist here, and how many there are. It counts only the keys of slots that are being
/// moved, and is called only if there is such a slot.
pub fn route(
    topology: &Topology,
    request: &RoutedCommand<'_>,
    joins: bool,
    missing: impl FnOnce() -> (usize, usize),
) -> Route {
    let first = request.slots[0];
    if !joins || request.slots.iter().all(|slot| *slot == first) {
        return route_in_slot(topology, request, missing);
    }
    let owner = topology.owner(first);
    for slot in request.slots {
        match topology.owner(*slot) {
            None => return Route::Refused(UNBOUND),
            at if at != owner => return Route::Refused(CROSS_NODE),
            _ => {}
        }
    }
    // If one of the slots is being moved, it decides the route.
    let mut slots = request.slots.iter().copied();
    let decisive = slots.find(|slot| topology.is_open(*slot)).unwrap_or(first);
    let one = RoutedCommand {
        slots: &[decisive],
        several_keys: true,
        asking: false,
        ..*request
    };
    match route_in_slot(topology, &one, missing) {
        // ASK would not help: the migration's target does not have the keys of the other slots.
        Route::Ask(..) => Route::Refused(TRY_AGAIN),
        route => route,
    }
}

/// The route for a command that needs a key of `slot` which this node does not have.
pub fn towards(topology: &Topology, slot: u16) -> Route {
    match (topology.is_mine(slot), topology.migrating_to(slot)) {
        (true, Some(target)) => Route::Ask(slot, target),
        (true, None) => Route::Here,
        (false, _) => match topology.owner(slot) {
            Some(owner) => Route::Moved(slot, owner),
            None => Route::Refused(UNBOUND),
        },
    }
}

/// The redirection a client gets, without the leading `-`.
pub fn redirection(topology: &Topology, route: Route, client: Entrance) -> Option<String> {
    let (word, slot, node) = match route {
        Route::Moved(slot, node) => ("MOVED", slot, node),
        Route::Ask(slot, node) => ("ASK", slot, node),
        Route::Here | Route::Refused(_) => return None,
    };
    let (host, port) = topology.endpoint(node, client);
    Some(format!("{word} {slot} {host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::{HostName, IpText};
    use crate::bus::details::Details;
    use crate::state::PreferredEndpoint;
    use crate::topology::TopologyBuilder;
    use crate::{NodeFlags, NodeId, SlotSet, TopologyNode};
    use proptest::prelude::*;

    /// Only a few slots, so that conflicts are likely.
    const SLOTS: u16 = 8;

    fn node(letter: u8) -> TopologyNode {
        TopologyNode {
            id: NodeId::parse(&[letter; NodeId::BYTES]).expect("a name"),
            ip: IpText::EMPTY,
            host_name: HostName::default(),
            port: 6379,
            pport: 0,
            networks: Vec::new(),
            flags: NodeFlags::PRIMARY,
            primary: None,
            shard: NodeId::parse(&[letter; NodeId::BYTES]).expect("a name"),
            details: Details::default(),
        }
    }

    fn slots() -> impl Strategy<Value = Vec<u16>> {
        prop::collection::vec(0..SLOTS, 0..4)
    }

    #[test]
    fn several_slots_may_be_used_where_one_node_has_them() {
        let mut builder = TopologyBuilder::new(vec![node(b'a'), node(b'b')], 0);
        let [myself, other] = [0, 1].map(TopologyBuilder::index);
        builder.owner(&(0..4).collect(), myself);
        builder.owner(&(4..6).collect(), other);
        builder.open_slots([(3, other)].into(), [(4, other)].into());
        let topology = builder.finish(1, true, false, PreferredEndpoint::Ip);
        let joined = |slots: &[u16], joins, missing| {
            let request = RoutedCommand {
                slots,
                several_keys: true,
                is_write: true,
                asking: true,
                readonly: false,
                is_migrate: false,
                allow_reads_when_down: false,
                is_shard_channel: false,
                allow_shard_channels_when_down: false,
            };
            route(&topology, &request, joins, || (missing, 1))
        };
        assert_eq!(joined(&[0, 1], false, 0), Route::Refused(CROSS_SLOT));
        assert_eq!(joined(&[0, 1, 0], true, 0), Route::Here);
        assert_eq!(joined(&[0, 5], true, 0), Route::Refused(CROSS_NODE));
        assert_eq!(joined(&[5, 4], true, 0), Route::Moved(4, other));
        assert_eq!(joined(&[0, 6], true, 0), Route::Refused(UNBOUND));
        // While one of the slots is migrating, all its keys in the command must still be on this node.
        assert_eq!(joined(&[0, 3], true, 0), Route::Here);
        assert_eq!(joined(&[0, 3], true, 1), Route::Refused(TRY_AGAIN));
        assert_eq!(joined(&[3], true, 1), Route::Ask(3, other));
    }

    proptest! {
        /// Commands on a settled slot are never passed to `route`.
        #[test]
        fn whatever_is_asked_of_a_settled_slot_runs_here(
            mine in slots(),
            others in slots(),
            migrating in slots(),
            importing in slots(),
            ok: bool,
            flags: [bool; 7],
        ) {
            let mut builder = TopologyBuilder::new(vec![node(b'a'), node(b'b')], 0);
            let [myself, other] = [0, 1].map(TopologyBuilder::index);
            builder.owner(&mine.iter().copied().collect(), myself);
            let others: SlotSet = others.iter().copied().filter(|slot| !mine.contains(slot)).collect();
            builder.owner(&others, other);
            let open = |slots: &[u16]| slots.iter().map(|slot| (*slot, other)).collect();
            builder.open_slots(open(&migrating), open(&importing));
            let topology = builder.finish(1, ok, false, PreferredEndpoint::Ip);
            for slot in 0..SLOTS {
                let in_motion = migrating.contains(&slot) || importing.contains(&slot);
                prop_assert_eq!(topology.is_settled(slot), ok && mine.contains(&slot) && !in_motion);
                if !topology.is_settled(slot) {
                    continue;
                }
                let request = RoutedCommand {
                    slots: &[slot],
                    several_keys: flags[0],
                    is_write: flags[1],
                    asking: flags[2],
                    readonly: flags[3],
                    is_migrate: flags[4],
                    allow_reads_when_down: flags[5],
                    is_shard_channel: flags[6],
                    allow_shard_channels_when_down: flags[5],
                };
                prop_assert_eq!(route(&topology, &request, false, || unreachable!("nothing is in motion")), Route::Here);
            }
        }
    }
}
