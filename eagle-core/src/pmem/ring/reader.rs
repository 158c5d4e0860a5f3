//! Readers of the log ring.

use super::super::pool::{Pool, Shared};
use super::rescue::{Chunk, Rescue};
use super::{Lapped, Producer, Sleeper};
#[cfg(test)]
use crate::sync::waiting::unparker;
#[cfg(test)]
use std::time::{Duration, Instant};
use std::{
    sync::{
        Arc,
        atomic::{Ordering, fence},
    },
    task::Waker,
};

impl Pool {
    /// Creates a reader that starts at stream position `from`, if the ring has that. If it `holds`, appending threads
    /// wait for it: it must read, or be dropped. It then misses no record, however large.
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
        reader.rescue = Some(producer.add_rescue(from, false, bytes_max));
        Some(reader)
    }

    /// Creates a reader for which no thread waits, and which no large record laps unless it is `bytes_max` behind before that.
    pub(crate) fn ring_polling_reader(&self, from: u64, bytes_max: u64) -> Option<RingReader> {
        let mut producer = self.ring().producer.lock();
        let mut reader = self.make_reader(&mut producer, from, false, false)?;
        reader.rescue = Some(producer.add_rescue(from, false, bytes_max));
        if let Some(rescue) = producer.rescues.last_mut() {
            rescue.end_max = Some(from);
        }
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
        let rescue = holds.then(|| producer.add_rescue(from, true, u64::MAX));
        if archives {
            producer.archiver = rescue;
        }
        producer.readers_made += 1;
        Some(RingReader {
            shared: self.shared().clone(),
            number: producer.readers_made,
            position: from,
            archives,
            rescue,
            given_up: producer.given_up,
        })
    }
}

/// A reader of the stream. Readers are independent of each other.
#[derive(Debug)]
pub struct RingReader {
    shared: Arc<Shared>,
    number: u64,
    position: u64,
    /// It is the archiver: see [`Pool::ring_archiver`].
    archives: bool,
    /// The number of its copies in memory, if it holds or is rescued.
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
        let mut filled = 0;
        loop {
            let (len, was_copy) = match self.read_piece(&mut into[filled..]) {
                Err(Lapped) if filled > 0 => break,
                read => read?,
            };
            filled += len;
            self.position += len as u64;
            if !was_copy || filled == into.len() {
                break;
            }
        }
        if filled > 0 && !self.archives {
            self.release();
        }
        Ok(filled)
    }

    /// Reads from the ring or from one copy in memory. Returns the number of bytes, and whether they came from a copy.
    fn read_piece(&self, into: &mut [u8]) -> Result<(usize, bool), Lapped> {
        let _guard = crate::sync::pin();
        loop {
            let (place, head, cold_end) = {
                let mut producer = self.shared.ring.producer.lock();
                if let Some((chunk, skip)) = self.rescued(&mut producer) {
                    drop(producer);
                    let len = (chunk.len() - skip).min(into.len());
                    into[..len].copy_from_slice(&chunk[skip..skip + len]);
                    return Ok((len, true));
                }
                if self.has_lost(&producer) {
                    return Err(Lapped);
                }
                (producer.place, producer.head, producer.cold_end)
            };
            let len = (head - self.position).min(into.len() as u64) as usize;
            let medium = &self.shared.heap.medium;
            if self.position < cold_end {
                let cold = self.position..cold_end.min(self.position + len as u64);
                place.fetch(medium, cold).or(Err(Lapped))?;
            }
            (place.read(medium, self.position, &mut into[..len])).or(Err(Lapped))?;
            fence(Ordering::Acquire);
            if self.shared.ring.floor.load(Ordering::Relaxed) <= self.position {
                return Ok((len, false));
            }
            // Otherwise these bytes were copied to memory.
            if self.rescue.is_none() {
                return Err(Lapped);
            }
        }
    }

    /// Tells appending threads that they need not wait for what this reader has read so far. The archiver must call
    /// this itself, once that is safe elsewhere.
    pub fn release(&mut self) {
        let ring = &self.shared.ring;
        if self.rescue.is_some() {
            if let Some(rescue) = self.own_rescue(&mut ring.producer.lock()) {
                rescue.release(self.position);
            }
            ring.space.notify_all();
        }
    }

    fn own_rescue<'p>(&self, producer: &'p mut Producer) -> Option<&'p mut Rescue> {
        let number = self.rescue?;
        producer
            .rescues
            .iter_mut()
            .find(|rescue| rescue.number == number)
    }

    /// The copy in memory that has the next byte, and the offset of that byte in it.
    fn rescued(&self, producer: &mut Producer) -> Option<(Chunk, usize)> {
        self.own_rescue(producer)?.seek(self.position)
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

    /// The same; if there is nothing yet, `waker` is woken when there is. It replaces the waker of an earlier call.
    pub fn poll(&self, waker: &Waker) -> bool {
        let mut producer = self.shared.ring.producer.lock();
        if producer.head > self.position || self.has_lost(&producer) {
            return true;
        }
        self.sleep(&mut producer, false, self.position, waker);
        false
    }

    /// Wakes `waker` once more than one part in `share` of the ring is unread, or an appending thread waits for room. That may be
    /// now. It replaces the waker of an earlier call, but not that of [`RingReader::poll`].
    pub fn set_alarm(&self, share: u64, waker: &Waker) {
        let mut producer = self.shared.ring.producer.lock();
        let position = match producer.waiting {
            0 => self.position + producer.place.bytes / share,
            _ => self.position,
        };
        match producer.head > position {
            true => waker.wake_by_ref(),
            false => self.sleep(&mut producer, true, position, waker),
        }
    }

    fn sleep(&self, producer: &mut Producer, is_alarm: bool, position: u64, waker: &Waker) {
        let (reader, sleepers) = (self.number, &mut producer.sleepers);
        sleepers.retain(|known| (known.reader, known.is_alarm) != (reader, is_alarm));
        sleepers.push(Sleeper {
            reader,
            is_alarm,
            position,
            waker: waker.clone(),
        });
    }

    /// Waits until there is something to read, for at most `timeout`. Returns whether there is.
    #[cfg(test)]
    pub fn wait(&self, timeout: Duration) -> bool {
        let waker = unparker();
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
        let ring = &self.shared.ring;
        let mut producer = ring.producer.lock();
        producer.sleepers.retain(|one| one.reader != self.number);
        if let Some(number) = self.rescue {
            producer.rescues.retain(|rescue| rescue.number != number);
            producer.archiver.take_if(|archiver| *archiver == number);
            drop(producer);
            ring.space.notify_all();
        }
    }
}
