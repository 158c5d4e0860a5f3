//! What clients were told, and what the nodes reported about themselves.

use std::fmt;

/// Microseconds since the round began.
pub type Micros = u64;
/// The number of a node.
pub type Node = usize;

/// An element of a list; no two are equal.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Element {
    pub client: u16,
    pub number: u32,
}

impl Element {
    /// Stands for any text that no client has pushed.
    const FOREIGN: Element = Element {
        client: u16::MAX,
        number: u32::MAX,
    };

    /// Parses an element.
    pub fn read(text: &str) -> Element {
        let parts = text.split_once('.');
        let element = parts.and_then(|(client, number)| {
            Some(Element {
                client: client.parse().ok()?,
                number: number.parse().ok()?,
            })
        });
        element.unwrap_or(Element::FOREIGN)
    }
}

impl fmt::Display for Element {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.client, self.number)
    }
}

/// The result of a push.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Acknowledged: the list then had `length` elements. `copies` is the result of WAIT.
    Accepted {
        node: Node,
        length: usize,
        copies: usize,
    },
    /// Not sent, or answered with an error.
    Refused,
    /// Sent but not answered. It may still be executed at any time.
    Unknown,
}

/// An element that a client has appended, or tried to.
#[derive(Clone, Debug)]
pub struct Push {
    pub element: Element,
    pub list: usize,
    pub start: Micros,
    pub end: Micros,
    pub outcome: Outcome,
}

/// A complete list, as returned by a node.
#[derive(Clone, Debug)]
pub struct Read {
    pub list: usize,
    pub node: Node,
    pub start: Micros,
    pub end: Micros,
    pub elements: Vec<Element>,
}

/// A node's role in replication.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Primary,
    /// A replica whose link is up. It has the stream of its primary up to its offset.
    Follower,
    /// A replica without a link. Its data may belong to another stream than the one it reports.
    Adrift,
}

/// A node's report about itself at some time between `start` and `end`.
#[derive(Clone, Debug)]
pub struct Sight {
    pub node: Node,
    pub start: Micros,
    pub end: Micros,
    pub role: Role,
    /// The replication ID. Each promotion starts a new one.
    pub stream: String,
    pub offset: u64,
}

/// A period in which a running node cannot reach the majority. After `notice`, a primary must accept no writes.
#[derive(Clone, Debug)]
pub struct Cut {
    pub node: Node,
    pub start: Micros,
    pub end: Micros,
    pub notice: Micros,
}

/// The history of one round.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The nodes of each shard, which are the same at the beginning and the end.
    pub shards: Vec<Vec<Node>>,
    pub pushes: Vec<Push>,
    pub reads: Vec<Read>,
    /// Each list on each node of its shard, after the cluster has recovered.
    pub last: Vec<Read>,
    /// For each node ordered by time.
    pub sights: Vec<Sight>,
    pub cuts: Vec<Cut>,
    /// Whether there were only commands of an administrator, such as CLUSTER FAILOVER, and no faults.
    pub is_orderly: bool,
    /// A node may have passed requests on to another.
    pub has_forwarding: bool,
    /// Lists may have been in another shard for a while.
    pub has_moves: bool,
}

impl History {
    /// Whether more than one of these nodes has been a primary at or after some time.
    pub fn has_failover(&self, shard: &[Node], time: Micros) -> bool {
        let was_primary = |node: &&Node| {
            let sights = || self.sights.iter().filter(|sight| sight.node == **node);
            let before = sights().take_while(|sight| sight.end <= time).count();
            let mut since = sights().skip(before.saturating_sub(1));
            since.any(|sight| sight.role == Role::Primary)
        };
        shard.iter().filter(was_primary).count() > 1
    }

    /// The nodes that have this list.
    pub fn shard_of(&self, list: usize) -> &[Node] {
        &self.shards[list % self.shards.len()]
    }
}
