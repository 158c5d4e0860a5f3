//! The reserve: frames with storage that are set aside, so that a full pool can still be emptied.
//!
//! Freeing needs room, too: a log for a DEL of many keys, an empty root array for a flushed database, a smaller block
//! for a hash that loses a field, another block for one that is moved. The reserve has two parts. Its *core* is for what
//! comes back by itself: logs, and blocks that replace one of the same size. Its *spare* part may also become slabs,
//! which stay, and the smallest log ring.
//!
//! The reserve exists in memory only: on the medium its frames are free. What is missing of it is taken again before
//! anything else gets frames, also after a restart.

use super::layout::PAGE_FRAMES;

/// The reserve is kept in pieces of this many adjacent frames: room for a root array, or for five chunks of a log.
pub const PIECE_FRAMES: u32 = 5 * PAGE_FRAMES;

/// Pieces for logs, and as many for slabs: 2 MB each. A pool too small for that has one piece in `SHARE` for each.
const PIECES_MAX: u32 = 6;
const SHARE: u32 = 64;

/// How much of the reserve an allocation may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Draw {
    Nothing,
    Spare,
    All,
}

/// The frames that are set aside, and how many should be.
#[derive(Debug, Default)]
pub struct Reserve {
    /// The first frame of each piece.
    pub pieces: Vec<u32>,
    /// Pieces that the core and the spare part should have.
    core: u32,
    spare: u32,
}

impl Reserve {
    /// Sizes the reserve for a pool of `frames` frames, in which `arrays` root arrays may be replaced at once.
    pub fn resize(&mut self, frames: u32, arrays: u32) {
        self.spare = (frames / PIECE_FRAMES / SHARE).clamp(1, PIECES_MAX);
        self.set_arrays(arrays);
    }

    /// Changes the number of root arrays alone.
    pub fn set_arrays(&mut self, arrays: u32) {
        self.core = self.spare + arrays;
    }

    /// The pieces that an allocation must leave alone.
    pub fn kept_from(&self, draw: Draw) -> usize {
        match draw {
            Draw::Nothing => (self.core + self.spare) as usize,
            Draw::Spare => self.core as usize,
            Draw::All => 0,
        }
    }

    /// Frames that the reserve should have.
    pub fn wanted(&self) -> u32 {
        (self.core + self.spare) * PIECE_FRAMES
    }

    /// Frames that it has.
    pub fn held(&self) -> u32 {
        self.pieces.len() as u32 * PIECE_FRAMES
    }
}
