//! The state of moves in `nodes.conf`: two variables that Redis and Valkey skip.
//!
//! ```text
//!   moves name/stage/peer/0-99+200-200,...   copies 0-99+200-200
//! ```

use crate::{NodeId, SLOT_COUNT, SlotSet};
use std::fmt;

/// This node's part in a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// This node sends the keys, and still serves the slots.
    Export,
    /// This node has allowed the target to take the slots, and must not change their keys until it knows the outcome.
    Granted,
    /// This node has been told to fetch the slots. The source has not begun yet.
    Wanted,
    /// This node receives the keys. If it owns the slots already, its claim is not confirmed yet.
    Import,
}

impl Stage {
    const WORDS: [(Stage, &str); 4] = [
        (Stage::Export, "export"),
        (Stage::Granted, "granted"),
        (Stage::Wanted, "wanted"),
        (Stage::Import, "import"),
    ];

    /// Whether this node is the source.
    pub fn is_outgoing(self) -> bool {
        matches!(self, Stage::Export | Stage::Granted)
    }
}

/// One move of slots between this node and another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// The move's name, the same on both nodes.
    pub name: NodeId,
    pub stage: Stage,
    /// The other node.
    pub peer: NodeId,
    pub slots: SlotSet,
}

/// The moves of a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SavedMoves {
    /// The moves in progress.
    pub moves: Vec<Move>,
    /// Slots whose local keys are only copies, unless this shard owns the slot: the keys are being imported, or are
    /// left over from a move. Clients do not see these keys, and they are deleted unless a move needs them.
    pub copies: SlotSet,
}

impl SavedMoves {
    /// Reads the value of the variable `moves`.
    pub(crate) fn parse_moves(&mut self, list: &str) -> Option<()> {
        for item in list.split(',') {
            let [name, stage, peer, slots] = item.split('/').collect::<Vec<_>>()[..] else {
                return None;
            };
            self.moves.push(Move {
                name: NodeId::parse(name.as_bytes())?,
                stage: Stage::WORDS.iter().find(|(_, word)| *word == stage)?.0,
                peer: NodeId::parse(peer.as_bytes())?,
                slots: parse_ranges(slots)?,
            });
        }
        Some(())
    }
}

/// The variables that are not empty, each after a space.
impl fmt::Display for SavedMoves {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, one) in self.moves.iter().enumerate() {
            let before = if place == 0 { " moves " } else { "," };
            let (_, stage) = Stage::WORDS[one.stage as usize];
            let slots = ranges_text(&one.slots, "+");
            write!(f, "{before}{}/{stage}/{}/{slots}", one.name, one.peer)?;
        }
        if !self.copies.is_empty() {
            write!(f, " copies {}", ranges_text(&self.copies, "+"))?;
        }
        Ok(())
    }
}

/// The ranges of a set as `first-last`, with `between` between them.
pub fn ranges_text(slots: &SlotSet, between: &str) -> String {
    let range = |(first, last)| format!("{first}-{last}");
    slots.ranges().map(range).collect::<Vec<_>>().join(between)
}

/// Reads ranges that have `+` between them.
pub fn parse_ranges(text: &str) -> Option<SlotSet> {
    let mut slots = SlotSet::new();
    for range in text.split_terminator('+') {
        let (first, last) = range.split_once('-')?;
        let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
        if first > last || last >= SLOT_COUNT {
            return None;
        }
        slots.insert_range(first, last);
    }
    Some(slots)
}
