//! Trimming: removing the oldest entries, whole nodes or single entries.

use super::edit::StreamEdit;
use super::id::StreamId;
use super::node::{self, Node, NodeHead};
use crate::store::dash::WordsMut;
use crate::store::error::StoreError;

/// What a stream is trimmed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimTo {
    /// At most so many entries (`MAXLEN`).
    Len(u64),
    /// Entries from this id on (`MINID`).
    From(StreamId),
}

/// How a stream is trimmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    pub to: TrimTo,
    /// Only whole nodes (`~`).
    pub approximate: bool,
    /// Most entries to remove; 0: no limit.
    pub limit: u64,
}

impl StreamEdit<'_, '_, '_> {
    /// Removes entries from the front; their number. Counts no change: XTRIM counts all of them, XADD none.
    pub fn trim(&mut self, trim: &Trim) -> Result<u64, StoreError> {
        let before = self.stream().len();
        let mut len = before;
        while let Some(at) = self.nodes().first(&self.change.writer) {
            if matches!(trim.to, TrimTo::Len(len_max) if len <= len_max) {
                break;
            }
            let reader = self.change.writer.reader();
            let node = NodeHead::read(&reader, at);
            let live = u64::from(node.state.live);
            if trim.limit > 0 && before - len + live > trim.limit {
                break;
            }
            let whole = match trim.to {
                TrimTo::Len(len_max) => len.saturating_sub(live) >= len_max,
                TrimTo::From(id) => self.ends_before(&node, id),
            };
            if !whole {
                if !trim.approximate {
                    self.note_read(&node);
                    len -= self.trim_node(&node.open(&reader), trim.to, len)?;
                }
                break;
            }
            let (nodes, writer) = (self.nodes(), &mut self.change.writer);
            nodes.remove(writer, node.first)?;
            writer.free(at)?;
            len = len.saturating_sub(live);
        }
        if len != before {
            self.store_len(len, true)?;
        }
        Ok(before - len)
    }

    /// Whether all entries of the first node are before `id`. Mostly the ids of the nodes tell that.
    fn ends_before(&mut self, node: &NodeHead, id: StreamId) -> bool {
        let reader = self.change.writer.reader();
        if node.first >= id || self.nodes().floor(&reader, id) != Some(node.at) {
            return node.first < id;
        }
        self.note_read(node);
        node.open(&reader).last() < id
    }

    /// Removes entries from the front of a node that keeps some; `len` are all entries.
    fn trim_node(&mut self, node: &Node<'_>, to: TrimTo, len: u64) -> Result<u64, StoreError> {
        let mut entries = node.untrimmed();
        let mut state = node.state;
        let mut removed = 0;
        loop {
            state.head = state.head.max(entries.at());
            let Some(entry) = entries.next() else { break };
            let stays = match to {
                TrimTo::Len(len_max) => len - removed <= len_max,
                TrimTo::From(id) => entry.id >= id,
            };
            if stays {
                break;
            }
            removed += u64::from(!entry.deleted);
        }
        state.delete(removed as u32);
        node.note_trimmed(&mut self.change.writer, state.head);
        node::store_state(&mut self.change.writer, node.at, &node.state, &state)?;
        Ok(removed)
    }

    /// Counts what XTRIM has removed, and notes the change for clients that watch the key.
    pub fn note_trimmed(&mut self, removed: u64) {
        self.note(removed);
        self.touch();
    }
}
