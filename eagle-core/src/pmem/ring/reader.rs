//! Readers of the log ring, and what is kept in memory for the one that must not miss anything.
//!
//! A record larger than the ring cannot wait for readers: it would wait for ever. Instead, what the *archiver* has not
//! read yet is *spilled*: it is copied to memory, followed by the record, and the archiver reads it there. There can
//! be only one such record at a time; the next one waits until the archiver has read it.

use super::super::pool::{Pool, Shared};
use super::rescue::{Chunk, Rescue};
use super::{Lapped, Medium, Producer};
use std::{
    sync::{
        Arc,
        atomic::{Ordering, fence},
    },
    task::{Wake, Waker},
    thread::Thread,
    time::{Duration, Instant},
};

/// What the archiver reads from memory.
#[derive(Debug, Default)]
pub(super) struct Spill {
    /// The stream position of the first byte.
    from: u64,
    bytes: Vec<u8>,
}

impl Spill {
    fn end(&self) -> u64 {
        self.from + self.bytes.len() as u64
    }
}

impl Producer {
    /// Records that this reader no longer needs anything before `position`, so that nobody waits for it because of
    /// that.
    fn release(&mut self, hold: u64, position: u64) {
        let held = self.holds.iter_mut().find(|(number, _)| *number == hold);
        if let Some((_, at)) = held {
            *at = position.max(*at);
        }
        if self.archiver == Some(hold) && position >= self.spill.end() {
            self.spill = Spill::default();
        }
    }

    /// Whether the archiver still has to read something that was spilled.
    pub(super) fn has_spilled(&self) -> bool {
        !self.spill.bytes.is_empty()
    }

    /// Copies everything that the archiver still has to read to memory. Returns false if there is no archiver.
    pub(super) fn spill(&mut self, medium: &Medium) -> bool {
        let Some(archiver) = self.archiver else {
            return false;
        };
        let head = self.head;
        let place = self.place;
        let held = self
            .holds
            .iter_mut()
            .find(|(number, _)| *number == archiver);
        let Some((_, at)) = held else {
            return false;
        };
        if self.spill.bytes.is_empty() {
            self.spill.from = *at;
        }
        let from = self.spill.end();
        let spilled = self.spill.bytes.len();
        self.spill.bytes.resize(spilled + (head - from) as usize, 0);
        place.read(medium, from, &mut self.spill.bytes[spilled..]);
        *at = head;
        true
    }

    /// Adds a record, consisting of these parts, to what was spilled. It is published next.
    pub(super) fn spill_record(&mut self, parts: [&[u8]; 2]) {
        parts
            .iter()
            .for_each(|part| self.spill.bytes.extend_from_slice(part));
        let (archiver, end) = (self.archiver, self.spill.end());
        let mut holds = self.holds.iter_mut();
        if let Some((_, at)) = holds.find(|(number, _)| Some(*number) == archiver) {
            *at = end;
        }
    }

    /// Copies spilled bytes from `position` on, as many as there are and fit. `None` if they are in the ring.
    fn read_spilled(&self, position: u64, into: &mut [u8]) -> Option<usize> {
        let skip = position.checked_sub(self.spill.from)? as usize;
        let rest = self
            .spill
            .bytes
            .get(skip..)
            .filter(|rest| !rest.is_empty())?;
        let len = rest.len().min(into.len());
        into[..len].copy_from_slice(&rest[..len]);
        Some(len)
    }

    pub(super) fn forget_archiver(&mut self) {
        self.archiver = None;
        self.spill = Spill::default();
    }
}

impl Pool {
    /// Creates a reader that starts at stream position `from`, if the ring has that. If it `holds`, appending threads
    /// wait for it: it must read, or be dropped.
    pub fn ring_reader(&self, from: u64, holds: bool) -> Option<RingReader> {
        self.make_reader(&mut self.ring().producer.lock(), from, holds, false)
    }

    /// Creates the reader that misses nothing, whatever is appended, unless the ring is removed or the stream
    /// replaced. Appending threads wait for it until it says that what it has read is safe: [`RingReader::release`].
    /// Also returns `None` if there is one already.
    pub fn ring_archiver(&self, from: u64) -> Option<RingReader> {
        self.make_reader(&mut self.ring().producer.lock(), from, true, true)
    }

    /// Creates a reader that starts at the head. Appending threads do not wait for it: they copy its unread bytes to
    /// memory before they overwrite them. It is lapped only if it is more than `bytes_max` behind then. The first record
    /// that it reads brings it into its state.
    pub(crate) fn ring_rescued_reader(&self, bytes_max: u64) -> Option<RingReader> {
        let mut producer = self.ring().producer.lock();
        let from = producer.head;
        let mut reader = self.make_reader(&mut producer, from, false, false)?;
        producer.state = super::NO_STATE;
        producer.holds_made += 1;
        let number = producer.holds_made;
        producer.rescues.push(Rescue::new(number, from, bytes_max));
        reader.rescue = Some(number);
        Some(reader)
    }

    fn make_reader(
        &self,
        producer: &mut Producer,
        from: u64,
        holds: bool,
        archives: bool,
    ) -> Option<RingReader> {
        let readable = producer.floor..=producer.head;
        let is_taken = archives && producer.archiver.is_some();
        if producer.place.bytes == 0 || is_taken || !readable.contains(&from) {
            return None;
        }
        let hold = holds.then(|| {
            producer.holds_made += 1;
            let number = producer.holds_made;
            producer.holds.push((number, from));
            number
        });
        if archives {
            producer.archiver = hold;
        }
        Some(RingReader {
            shared: self.shared().clone(),
            position: from,
            hold,
            archives,
            rescue: None,
            given_up: producer.given_up,
        })
    }
}

/// A reader of the stream. Readers are independent of each other.
#[derive(Debug)]
pub struct RingReader {
    shared: Arc<Shared>,
    position: u64,
    hold: Option<u64>,
    /// It is the archiver: see [`Pool::ring_archiver`].
    archives: bool,
    /// The number of its copies in memory: see [`Pool::ring_rescued_reader`].
    rescue: Option<u64>,
    /// Distinguishes its ring from later ones.
    given_up: u64,
}

impl RingReader {
    /// The stream position of the next byte.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// How many bytes wait to be read, and how many can be appended before the reader is lapped. The latter is 0 while
    /// a thread waits for room.
    pub fn behind(&self) -> (u64, u64) {
        let producer = self.shared.ring.producer.lock();
        let behind = producer.head.saturating_sub(self.position);
        let room = match producer.waiting {
            0 => producer.place.bytes.saturating_sub(behind),
            _ => 0,
        };
        (behind, room)
    }

    /// Copies the next bytes, as many as there are and fit. Returns how many; 0 if there are none yet.
    pub fn read(&mut self, into: &mut [u8]) -> Result<usize, Lapped> {
        let _guard = crate::sync::pin();
        let len = loop {
            let (place, head) = {
                let mut producer = self.shared.ring.producer.lock();
                if let Some((chunk, skip)) = self.rescued(&mut producer) {
                    drop(producer);
                    let len = (chunk.len() - skip).min(into.len());
                    into[..len].copy_from_slice(&chunk[skip..skip + len]);
                    break len;
                }
                if self.archives
                    && let Some(len) = producer.read_spilled(self.position, into)
                {
                    break len;
                }
                if self.has_lost(&producer) {
                    return Err(Lapped);
                }
                (producer.place, producer.head)
            };
            let len = (head - self.position).min(into.len() as u64) as usize;
            place.read(&self.shared.heap.medium, self.position, &mut into[..len]);
            fence(Ordering::Acquire);
            if self.shared.ring.floor.load(Ordering::Relaxed) <= self.position {
                break len;
            }
            // These bytes were copied to memory for the archiver, and for a rescued reader.
            if !self.archives && self.rescue.is_none() {
                return Err(Lapped);
            }
        };
        self.position += len as u64;
        if len > 0 && !self.archives {
            self.release();
        }
        Ok(len)
    }

    /// Tells appending threads that they need not wait for what this reader has read so far. The archiver must call
    /// this itself, once that is safe elsewhere.
    pub fn release(&mut self) {
        let Some(hold) = self.hold else {
            return;
        };
        let ring = &self.shared.ring;
        ring.producer.lock().release(hold, self.position);
        ring.space.notify_all();
    }

    /// The copy in memory that has the next byte, and the offset of that byte in it.
    fn rescued(&self, producer: &mut Producer) -> Option<(Chunk, usize)> {
        let (number, mut rescues) = (self.rescue?, producer.rescues.iter_mut());
        let rescue = rescues.find(|rescue| rescue.number == number)?;
        rescue.seek(self.position)
    }

    /// Whether the ring no longer has what comes next, or cannot be relied on to have it.
    fn has_lost(&self, producer: &Producer) -> bool {
        producer.given_up != self.given_up
            || producer.place.bytes == 0
            || self.position < producer.floor
    }

    /// Whether there is something to read, or the reader was lapped.
    pub fn has_more(&self) -> bool {
        let producer = self.shared.ring.producer.lock();
        producer.head > self.position || self.has_lost(&producer)
    }

    /// The same; if there is nothing yet, `waker` is woken when there is.
    pub fn poll(&self, waker: &Waker) -> bool {
        let mut producer = self.shared.ring.producer.lock();
        if producer.head > self.position || self.has_lost(&producer) {
            return true;
        }
        if !producer.wakers.iter().any(|known| known.will_wake(waker)) {
            producer.wakers.push(waker.clone());
        }
        false
    }

    /// Waits until there is something to read, for at most `timeout`. Returns whether there is.
    pub fn wait(&self, timeout: Duration) -> bool {
        let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
        let deadline = Instant::now() + timeout;
        loop {
            if self.poll(&waker) {
                return true;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            std::thread::park_timeout(left);
        }
    }
}

impl Drop for RingReader {
    fn drop(&mut self) {
        if let Some(number) = self.rescue {
            let rescues = &mut self.shared.ring.producer.lock().rescues;
            rescues.retain(|rescue| rescue.number != number);
        }
        if let Some(hold) = self.hold {
            let ring = &self.shared.ring;
            let mut producer = ring.producer.lock();
            producer.holds.retain(|(number, _)| *number != hold);
            if producer.archiver == Some(hold) {
                producer.forget_archiver();
            }
            drop(producer);
            ring.space.notify_all();
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
