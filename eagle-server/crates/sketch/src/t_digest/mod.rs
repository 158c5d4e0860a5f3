//! t-digests, after Dunning and Ertl: centroids with a mean and a weight, which are light near both ends of the distribution.
//!
//! A new value is appended as a centroid of its own. When the room is used up, all centroids are sorted and neighbours are merged. A read
//! merges a copy, so it changes nothing.

pub mod commands;
mod estimates;
pub(crate) mod files;

use std::f64::consts::PI;

use crate::draft::words;
use crate::fields::put;
use crate::{Bytes, Edit};

pub(crate) const HEADER_BYTES: u64 = 56;
const CENTROID_BYTES: u64 = 16;

const COMPRESSION_MAX: u64 = 1 << 20;
const CAPACITY_MAX: u64 = capacity_for(COMPRESSION_MAX);
/// The greatest sum of all weights.
const WEIGHT_MAX: u64 = i64::MAX as u64;

const fn capacity_for(compression: u64) -> u64 {
    6 * compression + 10
}

#[derive(Clone, Copy)]
struct Centroid {
    mean: f64,
    weight: u64,
}

#[derive(Clone, Copy)]
struct Header {
    compression: u64,
    min: f64,
    max: f64,
    /// The counts of centroids. The merged ones come first, and are sorted.
    merged: u64,
    unmerged: u64,
    merged_weight: u64,
    unmerged_weight: u64,
    compressions: u64,
}

/// A whole digest in the heap.
struct Digest {
    header: Header,
    centroids: Vec<Centroid>,
}

/// The weights or the centroids would exceed their limit.
struct Overflow;

impl Header {
    fn new(compression: u64) -> Header {
        Header {
            compression,
            min: f64::MAX,
            max: f64::MIN,
            merged: 0,
            unmerged: 0,
            merged_weight: 0,
            unmerged_weight: 0,
            compressions: 0,
        }
    }

    fn read(value: &dyn Bytes) -> Header {
        let [
            compression,
            min,
            max,
            counts,
            merged_weight,
            unmerged_weight,
            compressions,
        ] = words(value, 0);
        Header {
            compression: compression.min(COMPRESSION_MAX),
            min: f64::from_bits(min),
            max: f64::from_bits(max),
            merged: (counts & 0xffff_ffff).min(CAPACITY_MAX),
            unmerged: (counts >> 32).min(CAPACITY_MAX),
            merged_weight,
            unmerged_weight,
            compressions,
        }
    }

    fn capacity(&self) -> u64 {
        capacity_for(self.compression)
    }

    fn count(&self) -> u64 {
        self.merged + self.unmerged
    }

    fn weight(&self) -> u64 {
        self.merged_weight.saturating_add(self.unmerged_weight)
    }

    /// Counts a new centroid.
    fn note(&mut self, centroid: Centroid) -> Result<(), Overflow> {
        if self.count() >= self.capacity()
            || self.weight().saturating_add(centroid.weight) > WEIGHT_MAX
        {
            return Err(Overflow);
        }
        self.min = if centroid.mean < self.min {
            centroid.mean
        } else {
            self.min
        };
        self.max = if centroid.mean > self.max {
            centroid.mean
        } else {
            self.max
        };
        self.unmerged += 1;
        self.unmerged_weight += centroid.weight;
        Ok(())
    }

    /// Stores this header, and the last centroids. The room for centroids is a power of two, so it rarely changes.
    fn edit(&self, last: &[Centroid]) -> Edit<'static> {
        eagle_budget::need(size_of_val(last));
        let room = self
            .count()
            .next_power_of_two()
            .min(self.capacity())
            .max(self.count());
        let (first, mut bytes) = (self.count() - last.len() as u64, Vec::new());
        last.iter().for_each(|centroid| {
            put(
                &mut bytes,
                &[(centroid.mean.to_bits(), 8), (centroid.weight, 8)],
            )
        });
        let mut edit = Edit::run(
            HEADER_BYTES + CENTROID_BYTES * room,
            HEADER_BYTES + CENTROID_BYTES * first,
            bytes,
        );
        let (min, max, counts) = (
            self.min.to_bits(),
            self.max.to_bits(),
            self.merged | self.unmerged << 32,
        );
        let header = [
            self.compression,
            min,
            max,
            counts,
            self.merged_weight,
            self.unmerged_weight,
            self.compressions,
        ];
        edit.runs
            .push((0, header.map(u64::to_le_bytes).concat().into()));
        edit.replaces = first == 0;
        edit
    }
}

impl Digest {
    fn new(compression: u64) -> Digest {
        Digest {
            header: Header::new(compression),
            centroids: Vec::new(),
        }
    }

    fn read(value: &dyn Bytes) -> Digest {
        let header = Header::read(value);
        let bytes = value.read(HEADER_BYTES..HEADER_BYTES + CENTROID_BYTES * header.count());
        eagle_budget::need(bytes.len());
        let centroid = |[mean, weight]: &[[u8; 8]; 2]| Centroid {
            mean: f64::from_le_bytes(*mean),
            weight: u64::from_le_bytes(*weight),
        };
        let centroids = bytes
            .as_chunks::<8>()
            .0
            .as_chunks::<2>()
            .0
            .iter()
            .map(centroid)
            .collect();
        Digest { header, centroids }
    }

    /// The digest of a value, with all centroids merged.
    fn merged(value: &dyn Bytes) -> Digest {
        let mut digest = Digest::read(value);
        digest.compress();
        digest
    }

    fn edit(&self) -> Edit<'static> {
        self.header.edit(&self.centroids)
    }

    fn add(&mut self, centroid: Centroid) -> Result<(), Overflow> {
        if self.header.count() + 1 >= self.header.capacity() {
            self.compress();
        }
        self.header.note(centroid)?;
        self.centroids.push(centroid);
        Ok(())
    }

    /// The order is total, so the result of a merge does not depend on the order before it.
    fn sort(&mut self) {
        eagle_budget::need(size_of_val(&self.centroids[..]));
        self.centroids.sort_by(|one, other| {
            one.mean
                .total_cmp(&other.mean)
                .then(one.weight.cmp(&other.weight))
        });
    }

    /// Merges neighbours while their weight stays below a bound that is proportional to q (1 - q) at the quantile q.
    fn compress(&mut self) {
        if self.header.unmerged == 0 {
            return;
        }
        self.sort();
        let total = self.header.weight() as f64;
        let (scale, mut before) = (
            self.header.compression as f64 / (2.0 * PI * total * total.ln()),
            0.0f64,
        );
        self.centroids.dedup_by(|next, last| {
            let weight = last.weight as f64 + next.weight as f64;
            let fits = [before, before + weight]
                .iter()
                .all(|rank| weight * scale <= rank / total * (1.0 - rank / total));
            let mean = last.mean + (next.mean - last.mean) * next.weight as f64 / weight;
            let merges = fits && mean.is_finite();
            match merges {
                true => {
                    (last.mean, last.weight) = (
                        mean,
                        last.weight.saturating_add(next.weight).min(WEIGHT_MAX),
                    )
                }
                false => before += last.weight as f64,
            }
            merges
        });
        self.header = Header {
            merged: self.centroids.len() as u64,
            unmerged: 0,
            merged_weight: self.header.weight(),
            unmerged_weight: 0,
            compressions: self.header.compressions.wrapping_add(1),
            ..self.header
        };
    }
}
