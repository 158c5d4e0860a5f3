//! How much room a pool has left, and what it lacked last.

use super::layout::FRAME_BYTES;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Why a pool could not grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lack {
    /// It has the size that it may have.
    Size,
    /// Its file system is full.
    Disk,
}

/// The room for slabs and runs, in bytes. The reserve is no part of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Headroom {
    /// What they may take in all: by the pool's size or by its disk, whichever is less.
    pub ceiling: u64,
    /// What is left of that. Free blocks inside of slabs do not count: they serve one size only.
    pub free: u64,
}

impl Headroom {
    /// What should stay free, so that writes find room while more is being made.
    #[inline]
    pub fn margin(self) -> u64 {
        const SHARE: u64 = 64;
        const BYTES_MIN: u64 = 2 << 20;
        (self.ceiling / SHARE).max(BYTES_MIN.min(self.ceiling / 8))
    }

    /// Whether less than the margin is free.
    #[inline]
    pub fn is_short(self) -> bool {
        self.free < self.margin()
    }
}

/// Both figures, to be read without the lock of the space.
#[derive(Debug, Default)]
pub struct Gauge {
    /// Frames: the ceiling in the upper half, the free ones in the lower.
    frames: AtomicU64,
    lacks_disk: AtomicBool,
}

impl Gauge {
    /// Notes that `used` of `ceiling` frames are in use.
    pub fn set(&self, ceiling: u32, used: u32) {
        let free = ceiling.saturating_sub(used);
        let frames = u64::from(ceiling) << 32 | u64::from(free);
        self.frames.store(frames, Relaxed);
    }

    #[inline]
    pub fn headroom(&self) -> Headroom {
        let frames = self.frames.load(Relaxed);
        Headroom {
            ceiling: (frames >> 32) * FRAME_BYTES,
            free: u64::from(frames as u32) * FRAME_BYTES,
        }
    }

    pub fn set_lack(&self, lack: Lack) {
        self.lacks_disk.store(lack == Lack::Disk, Relaxed);
    }

    pub fn lack(&self) -> Lack {
        match self.lacks_disk.load(Relaxed) {
            true => Lack::Disk,
            false => Lack::Size,
        }
    }
}
