//! The log ring as one replica reads it: byte for byte, or [recoded](super::recode) for a server of another kind. Both
//! have the same positions.

use super::omissions::Account;
use super::recode::{DoesNotFit, Recoder};
use crate::session::ReplicaOffer;
use eagle_base::config::topic::OldestRedis;
use eagle_core::store::{Lapped, RingReader};
use eagle_rdb::{VERSION, VERSION_ACTIVE, VERSION_MAX, VERSION_TIMED, VERSION_VALKEY};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Waker;

/// Bytes to recode at once.
const PIECE_BYTES: usize = 64 << 10;

/// The highest RDB version that a replica reads, judging by its REPLCONF; `None` if it supports all data.
///
/// Valkey announces its version since 8.0. Redis does not, but since 8.0 it offers a second connection for the
/// snapshot, unless that is switched off. Any other replica is assumed to be the `oldest` Redis that the operator has
/// configured, or the later one that it has reported.
pub fn limit_of(offer: &ReplicaOffer, oldest: OldestRedis) -> Option<u16> {
    match (offer.valkey_major, oldest) {
        _ if offer.is_eagledb => None,
        (Some(9..), _) => Some(VERSION_VALKEY),
        (Some(_), _) => Some(VERSION_ACTIVE),
        (None, OldestRedis::Redis88) => Some(VERSION_MAX),
        (None, OldestRedis::Redis70) if !offer.is_redis_8 => Some(VERSION),
        (None, _) => Some(VERSION_TIMED),
    }
}

/// The position before which a recoded stream cannot be continued: a request there was too short for its recoded form.
#[derive(Clone, Default)]
pub struct Barrier(Arc<AtomicU64>);

impl Barrier {
    /// Whether it lies between `position` and `head`.
    pub fn is_between(&self, position: u64, head: u64) -> bool {
        let at = self.0.load(Relaxed);
        position < at && at <= head
    }
}

/// The state for recoding the stream for one replica.
pub(super) struct Recoding {
    recoder: Recoder,
    barrier: Barrier,
    account: Arc<Account>,
    piece: Vec<u8>,
    /// Recoded bytes, and how many of them were read.
    ready: Vec<u8>,
    taken: usize,
    has_failed: bool,
}

impl Recoding {
    pub fn new(account: &Arc<Account>, barrier: &Barrier) -> Box<Recoding> {
        Box::new(Recoding {
            recoder: Recoder::new(account.recipient),
            account: account.clone(),
            barrier: barrier.clone(),
            piece: vec![0; PIECE_BYTES],
            ready: Vec::new(),
            taken: 0,
            has_failed: false,
        })
    }

    fn read(&mut self, ring: &mut RingReader, into: &mut [u8]) -> Result<usize, Lapped> {
        let mut filled = 0;
        loop {
            let len = (self.ready.len() - self.taken).min(into.len() - filled);
            into[filled..filled + len].copy_from_slice(&self.ready[self.taken..self.taken + len]);
            self.taken += len;
            filled += len;
            if self.has_failed && filled == 0 {
                return Err(Lapped);
            }
            if self.has_failed || filled == into.len() || !self.refill(ring)? {
                return Ok(filled);
            }
        }
    }

    /// Recodes the next piece of the ring. Returns whether there was one.
    fn refill(&mut self, ring: &mut RingReader) -> Result<bool, Lapped> {
        self.ready.clear();
        self.ready.shrink_to(2 * PIECE_BYTES);
        self.taken = 0;
        let len = ring.read(&mut self.piece)?;
        // After the read: the account has the bar before the ring has the PING for it.
        self.recoder.bar = self.recoder.bar.or_else(|| self.account.take_bar());
        let before = self.recoder.left_out().count();
        let outcome = self.recoder.recode(&self.piece[..len], &mut self.ready);
        // Record omissions before the bytes are sent, or the replica's ACK for them would still count for WAIT.
        let left_out = self.recoder.left_out();
        if left_out.count() > before {
            self.account
                .note_writes(left_out.count() - before, left_out.lacks());
        }
        if let Err(DoesNotFit) = outcome {
            tracing::warn!(
                "A request in the stream cannot be translated for a replica of another kind or version. That replica \
                 is disconnected, and gets a snapshot"
            );
            self.barrier.0.store(ring.position(), Relaxed);
            self.has_failed = true;
        }
        Ok(len > 0)
    }
}

/// A reader of the stream, recoded or not, with the same methods as the ring's reader.
pub(super) struct Source {
    pub ring: RingReader,
    pub recoding: Option<Box<Recoding>>,
}

impl Source {
    /// Bytes read from the ring that this reader has not returned yet.
    fn kept_bytes(&self) -> u64 {
        let kept = |own: &Recoding| own.ready.len() - own.taken + own.recoder.held_bytes();
        self.recoding.as_deref().map_or(0, kept) as u64
    }

    /// Whether `read` has bytes or an error to return without reading the ring.
    fn is_ready(&self) -> bool {
        let recoding = self.recoding.as_deref();
        recoding.is_some_and(|own| own.has_failed || own.taken < own.ready.len())
    }

    pub fn position(&self) -> u64 {
        self.ring.position() - self.kept_bytes()
    }

    pub fn behind(&self) -> (u64, u64) {
        let (behind, room) = self.ring.behind();
        (behind + self.kept_bytes(), room)
    }

    pub fn has_more(&self) -> bool {
        self.is_ready() || self.ring.has_more()
    }

    pub fn poll(&self, waker: &Waker) -> bool {
        self.is_ready() || self.ring.poll(waker)
    }

    pub fn read(&mut self, into: &mut [u8]) -> Result<usize, Lapped> {
        match &mut self.recoding {
            None => self.ring.read(into),
            Some(recoding) => recoding.read(&mut self.ring, into),
        }
    }
}
