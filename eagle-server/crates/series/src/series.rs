//! Reading a series.
//!
//! Samples before the *horizon* have outlived the retention. They stay until their whole chunk has, but no command sees them. So the
//! division into chunks, which may differ on a replica, never affects a result.

use crate::chunk::Chunk;
use crate::wire::{put_text, put_words};
use crate::{Head, Pieces, Sample, TIME_MAX};
use std::ops::ControlFlow;

pub const LABELS: u64 = 0;
pub const HEAD: u64 = 1;
/// The number of a chunk is this plus its first timestamp.
pub const FIRST_CHUNK: u64 = 2;

const DAMAGED: &str = "the pool is damaged: a time series lacks a piece";

pub struct Series<'p> {
    pieces: &'p dyn Pieces,
    pub head: Head,
    pub(crate) tail: Option<Chunk<&'p [u8]>>,
}

#[inline]
pub(crate) fn chunk((number, piece): (u64, &[u8])) -> Option<Chunk<&[u8]>> {
    Chunk::read(number.checked_sub(FIRST_CHUNK)?, piece)
}

impl<'p> Series<'p> {
    #[inline]
    pub fn new(pieces: &'p impl Pieces) -> Series<'p> {
        let head = pieces
            .at_or_after(HEAD)
            .and_then(|(_, piece)| Head::read(piece));
        Series {
            pieces,
            head: head.expect(DAMAGED),
            tail: pieces.at_or_before(u64::MAX).and_then(chunk),
        }
    }

    pub fn labels(&self) -> &'p [u8] {
        self.pieces.at_or_after(LABELS).expect(DAMAGED).1
    }

    #[inline]
    pub(crate) fn last(&self) -> Option<Sample> {
        self.tail.as_ref().map(|tail| tail.coder.last())
    }

    #[inline]
    pub(crate) fn horizon(&self) -> u64 {
        self.tail
            .as_ref()
            .map_or(0, |tail| self.head.settings.horizon(tail.coder.time))
    }

    /// The first chunk that begins at this time or later.
    pub(crate) fn chunk_from(&self, time: u64) -> Option<Chunk<&'p [u8]>> {
        chunk(self.pieces.at_or_after(time.saturating_add(FIRST_CHUNK))?)
    }

    fn chunk_up_to(&self, time: u64) -> Option<Chunk<&'p [u8]>> {
        chunk(self.pieces.at_or_before(time.saturating_add(FIRST_CHUNK))?)
    }

    /// The chunk to which a sample of this time belongs.
    pub(crate) fn chunk_for(&self, time: u64) -> Option<Chunk<&'p [u8]>> {
        self.chunk_up_to(time).or_else(|| self.chunk_from(time))
    }

    /// The chunks that overlap a range of times, both ends included.
    pub(crate) fn chunks(
        &self,
        from: u64,
        to: u64,
        is_reverse: bool,
    ) -> impl Iterator<Item = Chunk<&'p [u8]>> {
        let next = move |chunk: &Chunk<&[u8]>| match is_reverse {
            true if chunk.first_time > from => self.chunk_up_to(chunk.first_time - 1),
            false if chunk.coder.time < to => self.chunk_from(chunk.first_time + 1),
            _ => None,
        };
        std::iter::successors(self.chunk_for(if is_reverse { to } else { from }), next)
            .filter(move |chunk| chunk.first_time <= to && chunk.coder.time >= from)
    }

    /// Visits the samples of a range, chunk by chunk.
    pub(crate) fn scan<B>(
        &self,
        (from, to): (u64, u64),
        is_reverse: bool,
        mut visit: impl FnMut(&mut Vec<Sample>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let (from, mut samples) = (from.max(self.horizon()), Vec::new());
        for chunk in self.chunks(from, to, is_reverse) {
            decode(&chunk, from, to, &mut samples);
            if is_reverse {
                samples.reverse();
            }
            visit(&mut samples)?;
        }
        ControlFlow::Continue(())
    }

    /// Visits the samples of a range in ascending order.
    pub(crate) fn for_each(&self, from: u64, to: u64, mut visit: impl FnMut(&[Sample])) {
        let ControlFlow::<std::convert::Infallible>::Continue(()) =
            self.scan((from, to), false, |samples| {
                visit(samples);
                ControlFlow::Continue(())
            });
    }

    fn first_number(&self, range: (u64, u64), is_reverse: bool) -> Option<Sample> {
        let found = self.scan(range, is_reverse, |samples| {
            let found = samples.iter().find(|sample| !sample.value.is_nan());
            found
                .copied()
                .map_or(ControlFlow::Continue(()), ControlFlow::Break)
        });
        found.break_value()
    }

    /// The last sample before a time that is not NaN.
    pub(crate) fn number_before(&self, time: u64) -> Option<Sample> {
        self.first_number((0, time.checked_sub(1)?), true)
    }

    /// The first sample from a time on that is not NaN.
    pub(crate) fn number_from(&self, time: u64) -> Option<Sample> {
        self.first_number((time, TIME_MAX), false)
    }

    /// Passes on bytes that are equal for equal series, however they are stored and whatever their keys are called.
    pub fn digest(&self, mut add: impl FnMut(&[u8])) {
        let mut bytes = Head {
            source: self.head.source.as_ref().map(|_| Vec::new()),
            ..Head::new(self.head.settings)
        }
        .piece();
        put_text(&mut bytes, self.labels());
        for rule in &self.head.rules {
            let result = rule
                .state
                .result()
                .filter(|value| !value.is_nan())
                .map_or(u64::MAX, f64::to_bits);
            put_words(
                &mut bytes,
                &[
                    rule.grid.duration,
                    rule.grid.alignment,
                    rule.state.aggregator as u64,
                    result,
                ],
            );
        }
        add(&bytes);
        self.for_each(0, TIME_MAX, |samples| {
            add(&plain_bytes(samples.iter().copied()))
        });
    }
}

#[inline(never)]
fn decode(chunk: &Chunk<&[u8]>, from: u64, to: u64, samples: &mut Vec<Sample>) {
    samples.clear();
    eagle_budget::need(chunk.coder.count.saturating_sub(samples.capacity()) * size_of::<Sample>());
    samples.reserve(chunk.coder.count);
    for sample in chunk.samples() {
        if sample.time > to {
            break;
        } else if sample.time >= from {
            samples.push(sample);
        }
    }
}

/// Sixteen bytes for each sample.
pub(crate) fn plain_bytes(samples: impl Iterator<Item = Sample>) -> Vec<u8> {
    let mut bytes = Vec::new();
    samples.for_each(|sample| put_words(&mut bytes, &[sample.time, sample.value.to_bits()]));
    bytes
}
