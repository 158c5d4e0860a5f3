//! Estimates from a merged digest. Half of a centroid's weight lies on each side of its mean, but one of weight 1 is an exact value.

use super::{Centroid, Digest};

impl Centroid {
    fn half(self) -> f64 {
        self.weight as f64 / 2.0
    }

    /// The weight on each side that is not spread.
    fn exact(self) -> f64 {
        if self.weight == 1 { 0.5 } else { 0.0 }
    }
}

/// The weighted mean of two ascending numbers. Rounding does not take it outside them.
fn between(low: f64, low_weight: f64, high: f64, high_weight: f64) -> f64 {
    ((low * low_weight + high * high_weight) / (low_weight + high_weight))
        .min(high)
        .max(low)
}

impl Digest {
    fn ends(&self) -> Option<(Centroid, Centroid)> {
        self.centroids
            .first()
            .copied()
            .zip(self.centroids.last().copied())
    }

    /// The value below which this fraction of the observations lies.
    pub(super) fn quantile(&self, fraction: f64) -> f64 {
        eagle_budget::spend(self.centroids.len());
        let Some((first, last)) = self.ends() else {
            return f64::NAN;
        };
        let (total, min, max) = (
            self.header.weight() as f64,
            self.header.min,
            self.header.max,
        );
        let rank = fraction * total;
        if self.centroids.len() == 1 {
            return first.mean;
        } else if rank < 1.0 {
            return min;
        } else if rank < first.half() {
            return min + (rank - 1.0) / (first.half() - 1.0) * (first.mean - min);
        } else if rank > total - 1.0 {
            return max;
        } else if last.weight > 2 && total - rank <= last.half() {
            return max - (total - rank - 1.0) / (last.half() - 1.0) * (max - last.mean);
        }
        let mut before = first.half();
        for [left, right] in self.centroids.array_windows::<2>() {
            let after = before + (left.half() + right.half());
            if after > rank {
                let (from_left, to_right) =
                    (rank - before - left.exact(), after - rank - right.exact());
                return match (from_left < 0.0, to_right <= 0.0) {
                    (true, _) => left.mean,
                    (_, true) => right.mean,
                    _ => between(left.mean, to_right, right.mean, from_left),
                };
            }
            before = after;
        }
        max
    }

    /// The fraction of the observations that are below a value, plus half of those that are equal to it.
    pub(super) fn cdf(&self, value: f64) -> f64 {
        eagle_budget::spend(self.centroids.len());
        let Some((first, last)) = self.ends() else {
            return f64::NAN;
        };
        let (total, min, max) = (
            self.header.weight() as f64,
            self.header.min,
            self.header.max,
        );
        let tail = |centroid: Centroid, end: f64| match value == end {
            true => 0.5 / total,
            false => {
                (1.0 + (value - end) / (centroid.mean - end) * (centroid.half() - 1.0)) / total
            }
        };
        if value < min || value > max {
            return f64::from(value > max);
        } else if self.centroids.len() == 1 {
            return 0.5;
        } else if value < first.mean {
            return tail(first, min);
        } else if value > last.mean {
            return 1.0 - tail(last, max);
        }
        let mut before = 0.0;
        for (index, [left, right]) in self.centroids.array_windows::<2>().enumerate() {
            if left.mean == value {
                let equal = self.centroids[index..]
                    .iter()
                    .take_while(|centroid| centroid.mean == value);
                return (before + equal.map(|centroid| centroid.half()).sum::<f64>()) / total;
            } else if value < right.mean {
                let spread = left.half() + right.half() - left.exact() - right.exact();
                let part = if spread == 0.0 {
                    0.0
                } else {
                    spread * (value - left.mean) / (right.mean - left.mean)
                };
                return (before + left.half() + left.exact() + part) / total;
            }
            before += left.weight as f64;
        }
        1.0 - 0.5 / total
    }

    /// The mean of the observations between two quantiles.
    pub(super) fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        let total = self.header.weight() as f64;
        let (from, to) = ((total * low).floor(), (total * high).ceil());
        let (mut before, mut sum, mut count) = (0.0f64, 0.0, 0.0);
        for centroid in &self.centroids {
            let after = before + centroid.weight as f64;
            let weight = (after.min(to) - before.max(from)).max(0.0);
            (before, sum, count) = (after, sum + centroid.mean * weight, count + weight);
        }
        sum / count
    }
}
