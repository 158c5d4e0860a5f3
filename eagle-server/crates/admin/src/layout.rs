//! The nodes of a running cluster, their roles and their slots; and the orderly change of a shard's primary.

use super::access::Access;
use super::address::Address;
use super::full_copy;
use super::outcome::{Failure, counted, fail, warn};
use super::peer::Peer;
use super::waiting::{self, wait_for};
use eagle_cluster::address::IpText;
use eagle_cluster::config_file::{ClusterFile, NodeLine};
use eagle_cluster::{NodeFlags, NodeId, SlotSet};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long it may take until all nodes know of a change.
pub const AGREE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a replica that has its primary's data may take to become synchronous. It usually takes about two seconds.
const SYNCHRONOUS_TIMEOUT: Duration = Duration::from_secs(10);

/// A node of a cluster.
#[derive(Clone)]
pub struct Member {
    pub address: Address,
    pub line: NodeLine,
}

impl Member {
    pub fn is_failing(&self) -> bool {
        let troubles = NodeFlags::FAIL | NodeFlags::PFAIL | NodeFlags::NOADDR;
        self.line.flags.intersects(troubles)
    }
}

/// A cluster, as one of its nodes sees it.
pub struct Layout {
    pub members: Vec<Member>,
    myself: usize,
}

impl Layout {
    /// Reads the layout from a node. From then on, a proxying node reports only its own keys on this connection.
    pub fn of(peer: &mut Peer<'_>) -> Result<Layout, Failure> {
        let (text, long_hosts) = take_long_hosts(&peer.ask_cluster("NODES")?);
        let unreadable = |why: &str| format!("{}: can't read CLUSTER NODES: {why}", peer.address);
        let file = ClusterFile::parse(&text).map_err(|error| unreadable(&error.to_string()))?;
        let lines = file.map_or_else(Vec::new, |file| file.nodes).into_iter();
        let member = |line: NodeLine| Member {
            address: match long_hosts.get(&line.id) {
                Some(host) => Address::new(host, line.port),
                // A node that has not met any other node does not know its own IP address, so use the address at which we reached it.
                None if line.ip.is_empty() && line.flags.contains(NodeFlags::MYSELF) => {
                    peer.address.clone()
                }
                None => Address::new(line.ip.as_str(), line.port),
            },
            line,
        };
        let is_known = |line: &NodeLine| !line.flags.contains(NodeFlags::HANDSHAKE);
        let mut members: Vec<Member> = lines.filter(is_known).map(member).collect();
        members.sort_by_key(|member| (member.line.slots.iter().next(), member.line.id));
        let is_myself = |member: &Member| member.line.flags.contains(NodeFlags::MYSELF);
        let myself = members.iter().position(is_myself);
        let myself = myself.ok_or_else(|| unreadable("it lacks the node itself"))?;
        Ok(Layout { members, myself })
    }

    /// The node that was asked.
    pub fn myself(&self) -> &Member {
        &self.members[self.myself]
    }

    pub fn find(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.line.id == id)
    }

    /// The nodes that own slots, ordered by their first slot.
    pub fn primaries(&self) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(|member| !member.line.slots.is_empty())
    }

    /// The slots that have no owner.
    pub fn unowned_slots(&self) -> SlotSet {
        let mut slots = SlotSet::full();
        self.primaries()
            .for_each(|primary| slots.subtract(&primary.line.slots));
        slots
    }

    pub fn replicas_of(&self, primary: NodeId) -> impl Iterator<Item = &Member> {
        let follows = move |member: &&Member| member.line.primary == Some(primary);
        self.members.iter().filter(follows)
    }

    /// Queries each primary directly. Fails unless it has the slots that this layout shows, and none of them is
    /// migrating. Returns the primaries' config epochs, one of which changes whenever a slot gets another owner.
    pub fn check_slots_rest(&self, access: &Access) -> Result<Vec<u64>, Failure> {
        let check = |primary: &Member| {
            let own = Layout::of(&mut Peer::node(&primary.address, access))?;
            let (own, address) = (&own.myself().line, &primary.address);
            if let Some((slot, _)) = own.open_slots.first() {
                return fail(format!(
                    "slot {slot} is migrating from or to {address}; wait for the resharding to end, or finish it with \
                     `redis-cli --cluster fix {address}`"
                ));
            }
            if own.id != primary.line.id || own.slots != primary.line.slots {
                return fail(format!(
                    "{address} has other slots than the cluster said a moment ago; try again when no slots are \
                     migrating"
                ));
            }
            Ok(own.config_epoch)
        };
        self.primaries().map(check).collect()
    }

    /// Fails unless every node answers, reports `cluster_state:ok`, and has its primary's data if it is a replica.
    pub fn check_health(&self, access: &Access) -> Result<(), Failure> {
        self.check_health_of(access, |_| true)
    }

    /// Like `check_health`, for the nodes that `counts` selects.
    pub fn check_health_of(
        &self,
        access: &Access,
        counts: impl Fn(&Member) -> bool,
    ) -> Result<(), Failure> {
        for member in self.members.iter().filter(|member| counts(member)) {
            let address = &member.address;
            if member.is_failing() {
                return fail(format!(
                    "the cluster has marked {address} as failed; start it, or remove it (CLUSTER FORGET {} at each \
                     node)",
                    member.line.id
                ));
            }
            let mut peer = Peer::node(address, access);
            if peer.cluster_info()?.text("cluster_state") != "ok" {
                return fail(format!("{address} says that the cluster is down"));
            }
            if member.line.primary.is_some() && !peer.section("replication")?.is_linked() {
                return fail(format!(
                    "the replica {address} is not connected to its primary"
                ));
            }
        }
        self.check_slots_rest(access).map(drop)
    }

    /// Waits until every node's view of `member` satisfies `is_known`.
    pub fn wait_until_all_know(
        &self,
        access: &Access,
        member: &Member,
        is_known: impl Fn(&Member) -> bool,
    ) -> Result<(), Failure> {
        let what = format!("all nodes to know the role of {}", member.address);
        for other in &self.members {
            let mut peer = Peer::node(&other.address, access);
            wait_for(&what, AGREE_TIMEOUT, || {
                match Layout::of(&mut peer)?.find(member.line.id) {
                    Some(seen) if !seen.is_failing() && is_known(seen) => Ok(()),
                    _ => fail(format!("{} does not yet", other.address)),
                }
            })?;
        }
        Ok(())
    }

    /// Lets the replica `heir` take the place of `primary`, by CLUSTER FAILOVER: the primary holds writes back until
    /// the replica has them all. The nodes do that by themselves, so nothing depends on this process meanwhile. Fails if
    /// `heir` is not a full copy.
    pub fn hand_over(
        &self,
        access: &Access,
        primary: &Member,
        heir: &Member,
    ) -> Result<(), Failure> {
        const ATTEMPTS_MAX: usize = 3;
        /// An attempt ends after 5 s, and the primary takes writes again after 10 s.
        const ATTEMPT: Duration = Duration::from_secs(12);
        // The other primaries vote only for a node that they know as a replica.
        self.wait_until_all_know(access, heir, |seen| {
            seen.line.primary == Some(primary.line.id)
        })?;
        let mut peer = Peer::node(&heir.address, access);
        // A node that has just joined may not know all others yet, and would refuse clients with CLUSTERDOWN.
        wait_for(
            &format!("{} to know the whole cluster", heir.address),
            AGREE_TIMEOUT,
            || match peer.cluster_info()?.text("cluster_state") {
                "ok" => Ok(()),
                _ => fail("it says that the cluster is down"),
            },
        )?;
        let mut former = Peer::node(&primary.address, access);
        let what = format!("{} to take over", heir.address);
        for attempt in 1.. {
            waiting::go_on()?;
            let taken = full_copy::if_whole(&mut former, &mut peer, |_, peer| {
                peer.call(&["CLUSTER", "FAILOVER"])?;
                Ok(waiting::uninterrupted(|| {
                    wait_for(&what, ATTEMPT, || {
                        match peer.section("replication")?.is_primary() {
                            true => Ok(()),
                            false => fail("it is still a replica; its log says why"),
                        }
                    })
                }))
            })?;
            if taken.is_ok() || attempt == ATTEMPTS_MAX {
                taken?;
                break;
            }
        }
        self.wait_until_all_know(access, heir, |seen| !seen.line.slots.is_empty())?;
        self.wait_until_all_know(access, primary, |seen| {
            seen.line.primary == Some(heir.line.id)
        })
    }
}

/// Returns the text of CLUSTER NODES without the hosts that are too long for a [`NodeLine`], and those hosts. A managed service may
/// have a long DNS name in place of a node's IP address.
fn take_long_hosts(text: &str) -> (String, BTreeMap<NodeId, String>) {
    let (mut rest, mut hosts) = (String::new(), BTreeMap::new());
    for line in text.lines() {
        if let Some((id, after)) = line.split_once(' ')
            && let Some((host, after)) = after.split_once(':')
            && host.len() >= IpText::FIELD_BYTES
            && let Some(known) = NodeId::parse(id.as_bytes())
        {
            hosts.insert(known, host.to_owned());
            rest += &format!("{id} :{after}\n");
        } else {
            rest += &format!("{line}\n");
        }
    }
    (rest, hosts)
}

/// Gives a node its own epoch, so that no two nodes have the same one and must resolve that. A node accepts this only
/// while it knows no other.
pub(crate) fn give_epoch(node: &mut Peer<'_>, epoch: u32) -> Result<(), Failure> {
    let info = node.cluster_info()?;
    if info.number("cluster_known_nodes") == 1 && info.number("cluster_my_epoch") == 0 {
        node.call(&["CLUSTER", "SET-CONFIG-EPOCH", &epoch.to_string()])?;
    }
    Ok(())
}

/// Waits until each node has answered a ping of every other node.
///
/// The first ping on a new link can be read after the news of a later failover. Redis 8 then takes the old and the new primary for
/// each other's replicas, and follows that circle for ever, because a first ping has no shard ID.
pub(crate) fn wait_until_all_have_met(nodes: &[&Member], access: &Access) -> Result<(), Failure> {
    for node in nodes {
        let mut peer = Peer::node(&node.address, access);
        let mut silent = nodes.to_vec();
        silent.retain(|other| other.line.id != node.line.id);
        let what = format!("{} to meet all nodes", node.address);
        wait_for(&what, AGREE_TIMEOUT, || {
            let layout = Layout::of(&mut peer)?;
            // The time of the last pong alone proves nothing, as gossip sets it too.
            let has_answered = |Member { line, .. }: &Member| {
                line.connected && line.ping_sent_ms == 0 && line.pong_received_ms != 0
            };
            silent.retain(|other| !layout.find(other.line.id).is_some_and(has_answered));
            match silent.first() {
                Some(other) => fail(format!("it has no answer from {}", other.address)),
                None => Ok(()),
            }
        })?;
    }
    Ok(())
}

/// Waits until none of `nodes` is an asynchronous replica, which lossless failover cannot elect. Only warns if one stays asynchronous,
/// because the cluster serves anyway. A node that does not answer is skipped.
pub(crate) fn wait_until_synchronous(mut nodes: Vec<Peer<'_>>) -> Result<(), Failure> {
    let check = || {
        for node in &mut nodes {
            let info = node.cluster_info();
            if info.is_ok_and(|it| it.text("cluster_lossless_state") == "asynchronous") {
                return fail(format!("{} cannot take over yet", node.address));
            }
        }
        Ok(())
    };
    match wait_for("synchronous replicas", SYNCHRONOUS_TIMEOUT, check) {
        Err(failure) if !failure.is_interrupted() => warn(&failure.to_string()),
        waited => waited?,
    }
    Ok(())
}

/// `0-99,200`.
pub fn slot_ranges(slots: &SlotSet) -> String {
    let range = |(first, last): (u16, u16)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    };
    slots.ranges().map(range).collect::<Vec<_>>().join(",")
}

/// Reads what [`slot_ranges`] writes.
pub fn parse_slots(ranges: &str) -> Result<SlotSet, String> {
    let mut slots = SlotSet::new();
    for range in ranges.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        match (first.parse(), last.parse()) {
            (Ok(first), Ok(last)) if first <= last && last < eagle_cluster::SLOT_COUNT => {
                slots.insert_range(first, last)
            }
            _ => return Err("expected slots from 0 to 16383, as in 0-5460,9000".to_owned()),
        }
    }
    Ok(slots)
}

/// The slots that are in both sets.
pub fn common_slots(one: &SlotSet, other: &SlotSet) -> SlotSet {
    let (mut common, mut rest) = (one.clone(), one.clone());
    rest.subtract(other);
    common.subtract(&rest);
    common
}

/// `101 slots (0-99,200)`. A long list is cut.
pub fn slots_named(slots: &SlotSet) -> String {
    const LIST_BYTES_MAX: usize = 60;
    let mut list = slot_ranges(slots);
    if list.len() > LIST_BYTES_MAX {
        list.truncate(list[..LIST_BYTES_MAX].rfind(',').unwrap_or(0));
        list.push_str(",...");
    }
    format!("{} ({list})", counted(slots.len() as u64, "slot"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_may_stand_for_an_ip_address() {
        let (id, host) = ("a".repeat(40), "shard-0001-001.".repeat(4) + "example");
        let line = format!("{id} {host}:6379@1122 myself,master - 0 0 1 connected 0-16383");
        let (text, hosts) = take_long_hosts(&line);
        let nodes = ClusterFile::parse(&text).unwrap().unwrap().nodes;
        assert_eq!((&hosts[&nodes[0].id], nodes[0].port), (&host, 6379));
    }
}
