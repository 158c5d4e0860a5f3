//! t-digests in RDB files.
//!
//! The format has only merged centroids, and Redis merges before it saves. A replica that loaded such a digest would merge at other times
//! than its primary, and give other answers. So all centroids are written, sorted, and an unmerged weight of minus zero says that they
//! are still to be merged. For Redis that is an ordinary digest.

use super::{COMPRESSION_MAX, Centroid, Digest, Header, WEIGHT_MAX};
use crate::Field::{Double, Number};
use crate::{Bytes, Field, Input};

pub(crate) fn fields(value: &dyn Bytes) -> Vec<Field> {
    let mut digest = Digest::read(value);
    let of = digest.header;
    // A digest that is still arriving in pieces has centroids without weight. Later pieces need each centroid in its place.
    if of.unmerged > 0 && digest.centroids.iter().all(|centroid| centroid.weight > 0) {
        digest.sort();
    }
    eagle_budget::need(2 * digest.centroids.len() * size_of::<Field>());
    let mut fields = [of.compression as f64, of.min, of.max].map(Double).to_vec();
    fields.extend([of.capacity(), of.count(), 0, of.compressions].map(Number));
    fields.extend([of.weight() as f64, if of.unmerged > 0 { -0.0 } else { 0.0 }].map(Double));
    fields.extend(
        digest
            .centroids
            .iter()
            .map(|centroid| Double(centroid.mean)),
    );
    fields.extend(
        digest
            .centroids
            .iter()
            .map(|centroid| Double(centroid.weight as f64)),
    );
    fields
}

fn whole<I: Input>(input: &mut I, max: u64) -> Result<u64, I::Fault> {
    let number = input.double()?;
    input.require((0.0..=max as f64).contains(&number) && number.fract() == 0.0)?;
    Ok((number as u64).min(max))
}

pub(crate) fn load<I: Input>(input: &mut I) -> Result<(), I::Fault> {
    let (compression, min, max) = (
        whole(input, COMPRESSION_MAX)?,
        input.double()?,
        input.double()?,
    );
    // Redis leaves a single observation unmerged, and writes none of it but the least value.
    let [_, merged, unmerged, compressions] = input.numbers()?;
    let (weight, unmerged_weight) = (whole(input, WEIGHT_MAX)?, input.double()?);
    let mut header = Header {
        min,
        max,
        compressions,
        ..Header::new(compression)
    };
    let is_single = (merged, unmerged, weight) == (0, 1, 0) && unmerged_weight == 1.0;
    input.require(
        compression > 0 && min.is_finite() && max.is_finite() && merged <= header.capacity(),
    )?;
    input.require(is_single || unmerged == 0 && unmerged_weight == 0.0)?;
    let mut centroids = Vec::new();
    for _ in 0..merged {
        let mean = input.double()?;
        input.require(mean.is_finite())?;
        centroids.push(Centroid { mean, weight: 0 });
    }
    for centroid in &mut centroids {
        centroid.weight = whole(input, WEIGHT_MAX)?;
    }
    if is_single {
        centroids.push(Centroid {
            mean: min,
            weight: 1,
        });
        (header.unmerged, header.unmerged_weight) = (1, 1);
    } else if unmerged_weight.is_sign_negative() {
        (header.unmerged, header.unmerged_weight) = (merged, weight);
    } else {
        (header.merged, header.merged_weight) = (merged, weight);
    }
    input.store(&header.edit(&centroids))
}
