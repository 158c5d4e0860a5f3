//! The messages of forming. They are MODULE messages of the bus, which other servers drop.
//!
//! The payload is text: a line for each field, then an empty line, then perhaps a table. Unknown fields are ignored.

use crate::NodeId;
use crate::address::HostName;
use std::fmt::{self, Write};
use std::net::SocketAddr;

pub(super) const MODULE: [u8; 8] = *b"EagleFrm";
/// A [`Status`] that asks for the receiver's.
pub(super) const QUESTION: u8 = 0;
/// The [`Status`] that answers a question, on the same link.
pub(super) const ANSWER: u8 = 1;
/// A replica asks the node whose ID is the payload to add it.
pub(super) const ADMIT: u8 = 2;

/// The longest payload: a table of thousands of nodes with scattered slots.
const PAYLOAD_BYTES_MAX: usize = 4 << 20;
/// The most entries of a list.
pub(super) const LIST_MAX: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// The node has no slots, and so no keys, and knows no other node.
    Empty,
    /// The node has slots or knows other nodes, but some slots have no owner.
    Partial,
    /// The node knows an owner for each slot.
    Member,
}

/// Consent to one attempt of a founder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Promise {
    pub founder: NodeId,
    /// A random number.
    pub attempt: u64,
}

impl Promise {
    pub fn parse(text: &str) -> Option<Promise> {
        let (founder, attempt) = text.split_once('/')?;
        Some(Promise {
            founder: NodeId::parse(founder.as_bytes())?,
            attempt: attempt.parse().ok()?,
        })
    }
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.founder, self.attempt)
    }
}

/// What a node says of itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Status {
    pub id: NodeId,
    /// The number of the question, which the answer repeats.
    pub serial: u64,
    pub stage: Stage,
    /// The shards and replicas of the node's line.
    pub shape: (u16, u16),
    /// A hash of `availability-zone`; 0 if there is none.
    pub zone: u64,
    pub shard: NodeId,
    pub host_name: HostName,
    /// The attempt that the node consents to. It may be the node's own.
    pub promise: Option<Promise>,
    /// From a founder: the nodes of its attempt, in ascending order.
    pub roster: Vec<NodeId>,
    /// The bus addresses of the empty nodes that have asked this node lately.
    pub peers: Vec<SocketAddr>,
    /// In an answer: the node that has asked is in the sender's table.
    pub knows_you: bool,
    /// In a question: the answer should have the table.
    pub wants_table: bool,
}

impl Status {
    pub fn encode(&self, table: &str) -> String {
        let stage = match self.stage {
            Stage::Empty => "empty",
            Stage::Partial => "partial",
            Stage::Member => "member",
        };
        let (id, serial, (shards, replicas)) = (self.id, self.serial, self.shape);
        let (zone, shard, host) = (self.zone, self.shard, self.host_name.as_str());
        let mut text =
            format!("node {id} {serial} {stage} {shards} {replicas} {zone} {shard}\nhost {host}\n");
        if let Some(promise) = self.promise {
            let _ = writeln!(text, "promise {promise}");
        }
        for id in &self.roster {
            let _ = writeln!(text, "roster {id}");
        }
        for peer in &self.peers {
            let _ = writeln!(text, "peer {peer}");
        }
        if self.knows_you {
            text.push_str("knows you\n");
        }
        if self.wants_table {
            text.push_str("wants table\n");
        }
        text + "\n" + table
    }

    /// The status and the table, which may be empty; `None` if the payload is invalid.
    pub fn decode(payload: &[u8]) -> Option<(Status, &str)> {
        if payload.len() > PAYLOAD_BYTES_MAX {
            return None;
        }
        let (fields, table) = std::str::from_utf8(payload).ok()?.split_once("\n\n")?;
        let mut lines = fields.lines();
        let mut status = Status::of_node(lines.next()?.strip_prefix("node ")?)?;
        for line in lines {
            match line.split_once(' ')? {
                ("host", name) => status.host_name = HostName::parse(name.as_bytes())?,
                ("promise", promise) => status.promise = Some(Promise::parse(promise)?),
                ("roster", id) => status.roster.push(NodeId::parse(id.as_bytes())?),
                ("peer", address) => status.peers.push(address.parse().ok()?),
                ("knows", "you") => status.knows_you = true,
                ("wants", "table") => status.wants_table = true,
                _ => {}
            }
        }
        let is_bounded = status.roster.len().max(status.peers.len()) <= LIST_MAX;
        is_bounded.then_some((status, table))
    }

    fn of_node(line: &str) -> Option<Status> {
        let mut words = line.split(' ');
        Some(Status {
            id: NodeId::parse(words.next()?.as_bytes())?,
            serial: words.next()?.parse().ok()?,
            stage: match words.next()? {
                "empty" => Stage::Empty,
                "member" => Stage::Member,
                _ => Stage::Partial,
            },
            shape: (words.next()?.parse().ok()?, words.next()?.parse().ok()?),
            zone: words.next()?.parse().ok()?,
            shard: NodeId::parse(words.next()?.as_bytes())?,
            host_name: HostName::default(),
            promise: None,
            roster: Vec::new(),
            peers: Vec::new(),
            knows_you: false,
            wants_table: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_read_as_written_and_not_in_part() {
        let id = NodeId::parse(&[b'a'; 40]).unwrap();
        let status = Status {
            id,
            serial: 7,
            stage: Stage::Member,
            shape: (3, 1),
            zone: u64::MAX,
            shard: id,
            host_name: HostName::parse(b"db-0.db").unwrap(),
            promise: Some(Promise {
                founder: id,
                attempt: 9,
            }),
            roster: vec![id, id],
            peers: vec!["[fd00::1]:16379".parse().unwrap()],
            knows_you: true,
            wants_table: true,
        };
        let text = status.encode("table\n");
        assert_eq!(Status::decode(text.as_bytes()), Some((status, "table\n")));
        for end in 0..text.len() - "table\n".len() {
            assert_eq!(Status::decode(&text.as_bytes()[..end]), None);
        }
    }
}
