//! The slabs from which lanes allocate.
//!
//! A lane has a slab of its own for each size class, so that threads do not contend. With many threads and many sizes, these partly
//! filled slabs would outweigh the data. So they have a limit, beyond which lanes share one slab for each class, under a lock.

use super::{Block, Heap, NO_PAGE};
use crate::pmem::layout::PAGE_BYTES;
use crate::pmem::reserve::Draw;
use crate::pmem::{Offset, OutOfSpace, class};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Lanes may hold this many bytes of slabs, and one part in so many of the pages in use.
const HELD_BYTES: u64 = 24 << 20;
const HELD_SHARE: u64 = 16;

/// The blocks that a lane has claimed from its current slab of one class.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    /// First page of the slab.
    pub page: u32,
    /// Where its bitmap is.
    pub bitmap: Offset,
    /// The number of the bitmap word that has these blocks.
    pub word: u32,
    /// Claimed blocks of that word.
    pub bits: u64,
}

/// The claims of a lane, by class.
#[derive(Debug)]
pub struct Claims(pub(super) [Claim; class::CLASSES]);

impl Claims {
    /// No claims.
    pub fn new() -> Claims {
        Claims(
            [Claim {
                page: NO_PAGE,
                bitmap: Offset::NULL,
                word: 0,
                bits: 0,
            }; class::CLASSES],
        )
    }
}

#[derive(Debug)]
pub(super) struct SharedClaims {
    by_class: Box<[SharedClaim]>,
    are_used: AtomicBool,
}

/// On a cache line of its own.
#[derive(Debug)]
#[repr(align(128))]
struct SharedClaim(Mutex<Claim>);

impl SharedClaims {
    pub fn new() -> SharedClaims {
        SharedClaims {
            by_class: Claims::new()
                .0
                .map(|claim| SharedClaim(Mutex::new(claim)))
                .into(),
            are_used: AtomicBool::new(false),
        }
    }
}

impl Heap {
    pub(super) fn holds_too_much(&self) -> bool {
        let room = self.gauge().headroom();
        let used = room.ceiling.saturating_sub(room.free);
        u64::from(self.held.load(Relaxed)) * PAGE_BYTES > HELD_BYTES + used / HELD_SHARE
    }

    #[cold]
    #[inline(never)]
    pub(super) fn alloc_shared(&self, class: u8, draw: Draw) -> Result<Block, OutOfSpace> {
        let shared = &self.shared_claims;
        let mut claim = crate::sync::waiting::lock(&shared.by_class[usize::from(class)].0);
        if claim.bits == 0 {
            shared.are_used.store(true, Relaxed);
            self.refill(class, &mut claim, draw, false)?;
        }
        Ok(self.take_claimed(class, &mut claim))
    }

    /// Releases the blocks that a lane has claimed, and those of the shared claims, and frees slabs that are empty. The caller has
    /// the lane, between two transactions.
    pub fn surrender(&self, claims: &mut Claims) {
        for (class, claim) in (0..).zip(&mut claims.0) {
            self.end_claim(class, claim);
        }
        if self.shared_claims.are_used.swap(false, Relaxed) {
            for (class, claim) in (0..).zip(&self.shared_claims.by_class) {
                self.end_claim(class, &mut claim.0.lock());
            }
        }
    }

    fn end_claim(&self, class: u8, claim: &mut Claim) {
        let page = std::mem::replace(&mut claim.page, NO_PAGE);
        if page == NO_PAGE {
            return;
        }
        let bits = std::mem::take(&mut claim.bits);
        if bits != 0 {
            // SAFETY: the claim owns the slab.
            let slab = unsafe { self.slabs.at(page) }.expect("an owned slab exists");
            slab.give(claim.word as usize, bits);
        }
        self.disown(class, page);
    }
}
