//! The record of a shard, and a node's standing in its shard. Both have one form as text, on the bus and in `nodes.conf`.

use crate::NodeId;
use std::collections::BTreeSet;
use std::fmt;

/// The most nodes in a list of a record.
pub const NODES_MAX: usize = 256;

/// No shard reaches this term by counting.
const NUMBER_MAX: u64 = 1 << 62;

/// One node's time as the primary of a shard. Terms of different nodes differ, and are ordered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Term {
    pub(crate) number: u64,
    /// `None` only in the term before all others.
    pub(crate) primary: Option<NodeId>,
}

impl Term {
    /// Reads the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Term> {
        let (number, primary) = text.split_once('-')?;
        Some(Term {
            number: number.parse().ok().filter(|number| *number < NUMBER_MAX)?,
            primary: match primary {
                "" => None,
                id => Some(NodeId::parse(id.as_bytes())?),
            },
        })
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-", self.number)?;
        self.primary.map_or(Ok(()), |id| write!(f, "{id}"))
    }
}

/// Says which nodes of a shard have all its acknowledged writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    pub shard: NodeId,
    pub term: Term,
    /// Counts the records of a term.
    pub serial: u64,
    /// The primary and its synchronous replicas. Empty if the shard has turned lossless failover off.
    pub members: BTreeSet<NodeId>,
    /// The nodes that store the record.
    pub keepers: BTreeSet<NodeId>,
    /// While the keepers change: the earlier ones.
    pub former_keepers: BTreeSet<NodeId>,
    /// Slots move to or from the shard. Moves rely on an election taking a node timeout.
    pub is_moving: bool,
    /// The shard has `cluster-lossless auto`. Release 0.6.0 cannot read such a record. A record without members never has the flag.
    pub is_automatic: bool,
}

impl Record {
    /// Orders the records of a shard.
    pub fn version(&self) -> (Term, u64) {
        (self.term, self.serial)
    }

    pub fn all_keepers(&self) -> impl Iterator<Item = NodeId> {
        self.keepers.union(&self.former_keepers).copied()
    }

    pub fn parse(text: &str) -> Option<Record> {
        let mut fields = text.split('/').peekable();
        let record = Record {
            shard: NodeId::parse(fields.next()?.as_bytes())?,
            term: Term::parse(fields.next()?)?,
            serial: fields
                .next()?
                .parse()
                .ok()
                .filter(|serial| *serial < NUMBER_MAX)?,
            members: parse_ids(fields.next()?)?,
            keepers: parse_ids(fields.next()?).filter(|keepers| !keepers.is_empty())?,
            former_keepers: parse_ids(fields.next()?)?,
            is_moving: parse_flag(fields.next()?)?,
            is_automatic: fields.next_if_eq(&"auto").is_some(),
        };
        fields.next().is_none().then_some(record)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.shard, self.term, self.serial)?;
        for ids in [&self.members, &self.keepers, &self.former_keepers] {
            write!(f, "/{}", ids_text(ids, "+"))?;
        }
        let mode = if self.is_automatic { "/auto" } else { "" };
        write!(f, "/{}{mode}", u8::from(self.is_moving))
    }
}

/// What a node knows of its own data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Standing {
    pub shard: NodeId,
    /// The highest term that this node has held, or replicated in.
    pub term: Term,
    /// This node still has every write that it has acknowledged.
    pub is_complete: bool,
    /// Its append-only files have those writes too.
    pub is_fsynced: bool,
}

impl Standing {
    pub fn parse(text: &str) -> Option<Standing> {
        let [shard, term, is_complete, is_fsynced] = text.split('/').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Standing {
            shard: NodeId::parse(shard.as_bytes())?,
            term: Term::parse(term)?,
            is_complete: parse_flag(is_complete)?,
            is_fsynced: parse_flag(is_fsynced)?,
        })
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [is_complete, is_fsynced] = [self.is_complete, self.is_fsynced].map(u8::from);
        write!(f, "{}/{}/{is_complete}/{is_fsynced}", self.shard, self.term)
    }
}

pub fn ids_text<'a>(ids: impl IntoIterator<Item = &'a NodeId>, between: &str) -> String {
    let texts: Vec<String> = ids.into_iter().map(NodeId::to_string).collect();
    texts.join(between)
}

/// Reads IDs that have `+` between them.
pub fn parse_ids(text: &str) -> Option<BTreeSet<NodeId>> {
    if text.len() > NODES_MAX * (NodeId::BYTES + 1) {
        return None;
    }
    let ids = text.split_terminator('+');
    ids.map(|id| NodeId::parse(id.as_bytes())).collect()
}

pub fn parse_flag(text: &str) -> Option<bool> {
    matches!(text, "0" | "1").then_some(text == "1")
}
