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
    /// A soft limit for the total size of the pages in use, in bytes; 0 means no limit. An allocation does not fail because of this limit.
    soft_ceiling: AtomicU64,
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

    /// Returns how much room is left below the soft limit (`soft_ceiling`). If there is no soft limit, or the hard limit is lower, returns
    /// the room below the hard limit.
    #[inline]
    pub fn soft_headroom(&self) -> Headroom {
        let (room, ceiling) = (self.headroom(), self.soft_ceiling.load(Relaxed));
        if ceiling == 0 || ceiling >= room.ceiling {
            return room;
        }
        let free = room.free.saturating_sub(room.ceiling - ceiling);
        Headroom { ceiling, free }
    }

    /// Sets the soft limit to `bytes`; 0 removes the limit. If more than `bytes` are in use, the limit does not drop to `bytes` at once.
    /// Each call then lowers it only to about the current usage.
    pub fn set_soft_ceiling(&self, bytes: u64) {
        let (room, before) = (self.headroom(), self.soft_headroom());
        let used = room.ceiling - room.free;
        let margin = Headroom {
            ceiling: used + used / 8,
            ..room
        }
        .margin();
        let ceiling = match bytes {
            0 => 0,
            _ => bytes.max(before.ceiling.min(used + margin)),
        };
        self.soft_ceiling.store(ceiling, Relaxed);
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
