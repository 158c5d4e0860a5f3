//! Divides the slots among shards by their weights.
//!
//! A slot is *hot* if it weighs at least a quarter of an even share. Hot slots are placed first, one by one and apart from
//! each other. The other slots then fill the shards to the same level. They move in ranges, each from the shard that is
//! furthest above its target to the one that is furthest below.
//!
//! Each move lowers the sum of the squared distances from the targets, so the search ends. Whether it goes on depends only on
//! where the slots are, so a second run with the same weights moves nothing.

use super::model::common;
use eagle_cluster::{SLOT_COUNT, SlotSet};
use std::cmp::Reverse;

/// The sum to which measurements are scaled.
const SCALE: i64 = 1 << 40;

/// What each slot weighs, and how evenly the weights are to be divided.
pub(crate) struct Weights {
    /// Above 0 for all slots that may move.
    by_slot: Vec<i64>,
    tolerance_percent: u8,
    /// The weights are no measurements, so they have no noise.
    is_exact: bool,
}

impl Weights {
    /// All slots weigh the same, and shards differ by one slot at most.
    pub fn equal() -> Weights {
        Weights::counted(0)
    }

    /// All slots weigh the same.
    pub fn counted(tolerance_percent: u8) -> Weights {
        Weights {
            by_slot: vec![1; SLOT_COUNT.into()],
            tolerance_percent,
            is_exact: true,
        }
    }

    /// The weights for shards that have only these slots.
    pub fn among(mut self, slots: &SlotSet) -> Weights {
        for slot in (0..SLOT_COUNT).filter(|slot| !slots.contains(*slot)) {
            self.by_slot[usize::from(slot)] = 0;
        }
        self
    }

    /// From a measurement for each slot. A hundredth of the weight is spread over all slots, so that unused slots are divided
    /// evenly too.
    pub fn measured(amounts: &[u64], tolerance_percent: u8) -> Weights {
        assert_eq!(amounts.len(), usize::from(SLOT_COUNT));
        let total: i128 = amounts.iter().copied().map(i128::from).sum();
        let base = SCALE / 100 / i64::from(SLOT_COUNT);
        let weight = |amount: &u64| i128::from(*amount) * i128::from(SCALE) / total.max(1);
        Weights {
            by_slot: (amounts.iter().map(|amount| weight(amount) as i64 + base)).collect(),
            tolerance_percent,
            is_exact: false,
        }
    }

    /// The part of all weight that these slots have, in percent.
    pub fn percent(&self, slots: &SlotSet) -> f64 {
        self.of(slots) as f64 * 100.0 / self.total() as f64
    }

    /// The slots that alone are too heavy for one of so many shards.
    pub fn oversized(&self, shards: usize) -> SlotSet {
        self.at_least(self.share(shards) + self.tolerance(shards) + 1)
    }

    fn hot(&self, shards: usize) -> SlotSet {
        self.at_least(self.share(shards) / 4)
    }

    fn at_least(&self, weight: i64) -> SlotSet {
        (0..SLOT_COUNT)
            .filter(|slot| self.of_slot(*slot) >= weight)
            .collect()
    }

    fn of_slot(&self, slot: u16) -> i64 {
        self.by_slot[usize::from(slot)]
    }

    fn of(&self, slots: &SlotSet) -> i64 {
        slots.iter().map(|slot| self.of_slot(slot)).sum()
    }

    fn of_each(&self, shards: &[SlotSet]) -> Vec<i64> {
        shards.iter().map(|slots| self.of(slots)).collect()
    }

    fn of_each_among(&self, shards: &[SlotSet], counted: &SlotSet) -> Vec<i64> {
        let weight = |slots| self.of(&common(slots, counted));
        shards.iter().map(weight).collect()
    }

    fn total(&self) -> i64 {
        self.by_slot.iter().sum()
    }

    fn share(&self, shards: usize) -> i64 {
        self.total() / shards as i64
    }

    /// How far a shard may be from its target before slots move.
    pub(super) fn tolerance(&self, shards: usize) -> i64 {
        self.share(shards) * i64::from(self.tolerance_percent) / 100
    }

    /// How near to their targets the shards are brought once slots move.
    pub(super) fn goal(&self, shards: usize) -> i64 {
        match self.is_exact {
            true => 0,
            false => self.tolerance(shards) / 2,
        }
    }

    pub(super) fn is_exact(&self) -> bool {
        self.is_exact
    }
}

/// Moves slots among `shards`, which have all slots, until their weights are even. Each shard ends with at least one slot.
///
/// Nothing moves while all shards are within the tolerance. Otherwise slots move until all are within half of it, so that
/// the noise of the next measurement does not move them back.
pub(super) fn even_out(shards: &mut [SlotSet], weights: &Weights) {
    let (hot, tolerance) = (weights.hot(shards.len()), weights.tolerance(shards.len()));
    separate_hot(shards, &hot, weights);
    let loads = weights.of_each(shards);
    let mut excess = excess_over_targets(&weights.of_each_among(shards, &hot), &loads, weights);
    if !(0..shards.len()).any(|shard| is_beyond(&shards[shard], excess[shard], tolerance)) {
        return;
    }
    let band = weights.goal(shards.len());
    while let Some((giver, taker, range)) =
        level_move(shards, &excess, band, &hot, usize::MAX, weights)
    {
        shards[giver].subtract(&range);
        shards[taker].union_with(&range);
        excess[giver] -= weights.of(&range);
        excess[taker] += weights.of(&range);
    }
}

/// The move that helps most, if a shard is further than `band` from its target: the giver, the taker, and at most `slots_max` slots
/// that are not among `staying`.
pub(super) fn next_move(
    shards: &[SlotSet],
    weights: &Weights,
    band: i64,
    staying: &SlotSet,
    slots_max: usize,
) -> Option<(usize, usize, SlotSet)> {
    let (mut fixed, loads) = (weights.hot(shards.len()), weights.of_each(shards));
    if let Some((giver, taker, slot)) = hot_move(shards, &fixed, weights)
        && loads[giver] > weights.share(shards.len()) + band
        && !staying.contains(slot)
    {
        return Some((giver, taker, SlotSet::from_iter([slot])));
    }
    let excess = excess_over_targets(&weights.of_each_among(shards, &fixed), &loads, weights);
    fixed.union_with(staying);
    level_move(shards, &excess, band, &fixed, slots_max, weights)
}

fn is_beyond(slots: &SlotSet, excess: i64, band: i64) -> bool {
    slots.is_empty() || excess.abs() > band
}

/// A move to the shard that is furthest below its target, if either end is further than `band` from its own. The slots in `fixed` stay.
fn level_move(
    shards: &[SlotSet],
    excess: &[i64],
    band: i64,
    fixed: &SlotSet,
    slots_max: usize,
    weights: &Weights,
) -> Option<(usize, usize, SlotSet)> {
    let mut order: Vec<usize> = (0..shards.len()).collect();
    order.sort_by_key(|shard| (!shards[*shard].is_empty(), excess[*shard]));
    let taker = order.remove(0);
    let is_due = |shard: usize| is_beyond(&shards[shard], excess[shard], band);
    order.retain(|giver| excess[*giver] > 0 && (is_due(*giver) || is_due(taker)));
    order.into_iter().rev().find_map(|giver| {
        let (surplus, deficit) = (excess[giver], -excess[taker]);
        let wish = Wish {
            // Going a little past the nearer target saves many small moves.
            weight: (surplus.min(deficit) + band / 2).min(surplus.max(deficit)),
            slack: band / 4,
            weight_max: surplus + deficit - 1,
            slots_max: shards[giver].len().saturating_sub(1).min(slots_max),
        };
        let range = wish.range(&shards[giver], &shards[taker], fixed, weights)?;
        Some((giver, taker, range))
    })
}

/// Gives `slots` to the lightest of `shards`, which have all other slots and keep them.
pub(super) fn deal_out(mut slots: SlotSet, shards: &mut [SlotSet], weights: &Weights) {
    let hot = weights.hot(shards.len());
    let mut due: Vec<u16> = common(&slots, &hot).iter().collect();
    due.sort_by_key(|slot| Reverse(weights.of_slot(*slot)));
    for slot in due {
        let (taker, _) = coolest(shards, &hot, weights);
        shards[taker].insert(slot);
        slots.remove(slot);
    }
    let loads = weights.of_each(shards);
    let mut excess = excess_over_targets(&loads, &loads, weights);
    let slack = weights.tolerance(shards.len()) / 8;
    while let Some(taker) = (0..shards.len()).min_by_key(|shard| excess[*shard]) {
        let wish = Wish {
            // The last slots go in few ranges, however small the deficits are by then.
            weight: (-excess[taker]).max(4 * slack),
            slack,
            weight_max: i64::MAX,
            slots_max: usize::MAX,
        };
        let Some(range) = wish.range(&slots, &shards[taker], &hot, weights) else {
            return;
        };
        slots.subtract(&range);
        shards[taker].union_with(&range);
        excess[taker] += weights.of(&range);
    }
}

/// Some of the slots `own`, but not all, that weigh as much as `other`. `None` if there are no such slots.
pub(super) fn equal_part(
    own: &SlotSet,
    other: &SlotSet,
    shards: usize,
    weights: &Weights,
) -> Option<SlotSet> {
    let (mut part, mut missing) = (SlotSet::new(), weights.of(other));
    for slot in Vec::from_iter(own.iter().skip(1)).into_iter().rev() {
        if weights.of_slot(slot) <= missing {
            missing -= weights.of_slot(slot);
            part.insert(slot);
        }
    }
    (!part.is_empty() && missing <= weights.goal(shards)).then_some(part)
}

/// Takes hot slots from shards that have several, while another shard has none or while they overload their shard.
fn separate_hot(shards: &mut [SlotSet], hot: &SlotSet, weights: &Weights) {
    while let Some((giver, taker, slot)) = hot_move(shards, hot, weights) {
        shards[giver].remove(slot);
        shards[taker].insert(slot);
    }
}

/// The next step of [`separate_hot`]: the giver, the taker and the slot.
fn hot_move(shards: &[SlotSet], hot: &SlotSet, weights: &Weights) -> Option<(usize, usize, u16)> {
    let overload = weights.share(shards.len()) + weights.tolerance(shards.len()) / 2;
    let (taker, heat) = coolest(shards, hot, weights);
    let offer = |giver: usize| {
        let own = common(&shards[giver], hot);
        let slot = own.iter().min_by_key(|slot| weights.of_slot(*slot))?;
        let own_heat = weights.of(&own);
        let helps = heat + weights.of_slot(slot) < own_heat;
        (helps && (heat == 0 || own_heat > overload)).then_some((own_heat, giver, slot))
    };
    let (_, giver, slot) = (0..shards.len()).filter_map(offer).max()?;
    Some((giver, taker, slot))
}

/// The shard whose hot slots weigh least, and that weight. Among equals it is the lightest shard.
fn coolest(shards: &[SlotSet], hot: &SlotSet, weights: &Weights) -> (usize, i64) {
    let (heats, loads) = (weights.of_each_among(shards, hot), weights.of_each(shards));
    let found = (0..shards.len()).min_by_key(|shard| (heats[*shard], loads[*shard]));
    let shard = found.expect("a cluster has a shard");
    (shard, heats[shard])
}

/// How far each load is above its target. The targets add up to all weight, and are level, except that none is below its
/// shard's floor.
fn excess_over_targets(floors: &[i64], loads: &[i64], weights: &Weights) -> Vec<i64> {
    let mut order: Vec<usize> = (0..floors.len()).collect();
    order.sort_by_key(|shard| floors[*shard]);
    let (mut excess, mut rest) = (loads.to_vec(), weights.total());
    while let [_, .., highest] = order[..]
        && floors[highest] > rest / order.len() as i64
    {
        excess[highest] -= floors[highest];
        rest -= floors[highest];
        order.pop();
    }
    // The heaviest shards get the remainder of the division, because they have it already.
    order.sort_by_key(|shard| Reverse(loads[*shard]));
    let count = order.len() as i64;
    for (rank, shard) in (0..).zip(order) {
        excess[shard] -= rest / count + i64::from(rank < rest % count);
    }
    excess
}

/// What one move should carry.
struct Wish {
    weight: i64,
    /// A range that misses `weight` by no more than this is as good as an exact one.
    slack: i64,
    weight_max: i64,
    slots_max: usize,
}

impl Wish {
    /// The best run of the giver's slots, leaving out the fixed ones: closest to the weight, then shortest, then the one that
    /// splits the fewest ranges.
    fn range(
        &self,
        giver: &SlotSet,
        taker: &SlotSet,
        fixed: &SlotSet,
        weights: &Weights,
    ) -> Option<SlotSet> {
        let slots: Vec<u16> = giver.iter().filter(|slot| !fixed.contains(*slot)).collect();
        // `sums[n]` is the weight of the first n slots.
        let mut sums = vec![0];
        for (index, slot) in slots.iter().enumerate() {
            sums.push(sums[index] + weights.of_slot(*slot));
        }
        let splits_at = |neighbour: Option<u16>| match neighbour {
            Some(slot @ ..SLOT_COUNT) => {
                i8::from(giver.contains(slot)) - i8::from(taker.contains(slot))
            }
            _ => 0,
        };
        let runs = (0..slots.len()).flat_map(|start| {
            let over = sums.partition_point(|sum| sum - sums[start] <= self.weight);
            let end_max = start.saturating_add(self.slots_max);
            [over.saturating_sub(1), over].map(|end| start..end.min(end_max))
        });
        let best = runs
            .filter(|run| (1..=self.slots_max).contains(&run.len()) && run.end <= slots.len())
            .filter(|run| sums[run.end] - sums[run.start] <= self.weight_max)
            .min_by_key(|run| {
                let miss = (sums[run.end] - sums[run.start] - self.weight).abs();
                let splits = splits_at(slots[run.start].checked_sub(1))
                    + splits_at(Some(slots[run.end - 1] + 1));
                (miss.max(self.slack), run.len(), splits)
            })?;
        Some(slots[best].iter().copied().collect())
    }
}

/// The `index`th of `count` equal ranges of all slots.
pub(super) fn equal_range(index: usize, count: usize) -> SlotSet {
    let bound = |index: usize| (usize::from(SLOT_COUNT) * index / count) as u16;
    (bound(index)..bound(index + 1)).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::seq::SliceRandom;
    use rand::{RngExt, SeedableRng};

    pub fn equal_shards(count: usize) -> Vec<SlotSet> {
        (0..count).map(|index| equal_range(index, count)).collect()
    }

    /// Evens the shards out, and checks what must hold for any weights. Returns the slots that have moved.
    fn evened(shards: &mut [SlotSet], weights: &Weights) -> SlotSet {
        let before = shards.to_vec();
        even_out(shards, weights);
        check_divided(shards);
        let mut again = shards.to_vec();
        even_out(&mut again, weights);
        assert_eq!(again, shards, "a second run moves nothing");
        let mut moved = SlotSet::full();
        for (before, after) in before.iter().zip(shards) {
            moved.subtract(&common(before, after));
        }
        moved
    }

    fn check_divided(shards: &[SlotSet]) {
        let all: SlotSet = shards.iter().flat_map(SlotSet::iter).collect();
        assert_eq!(all, SlotSet::full());
        assert_eq!(shards.iter().map(SlotSet::len).sum::<usize>(), all.len());
        assert!(shards.iter().all(|slots| !slots.is_empty()));
    }

    /// Each shard's amount, as a multiple of the mean.
    pub fn shares(shards: &[SlotSet], amounts: &[u64]) -> Vec<f64> {
        let mean = amounts.iter().sum::<u64>() as f64 / shards.len() as f64;
        let sum = |slots: &SlotSet| -> u64 { slots.iter().map(|s| amounts[usize::from(s)]).sum() };
        shards
            .iter()
            .map(|slots| sum(slots) as f64 / mean)
            .collect()
    }

    /// Zipf's law over shuffled slots, and three times as much in the first tenth of the slots.
    pub fn skewed(rng: &mut StdRng) -> Vec<u64> {
        let zipf = |rank: u16| 1_000_000_000 / (u64::from(rank) + 80);
        let mut amounts: Vec<u64> = (0..SLOT_COUNT).map(zipf).collect();
        amounts.shuffle(rng);
        amounts[..1638].iter_mut().for_each(|amount| *amount *= 3);
        amounts
    }

    #[test]
    fn a_hundred_shards_under_a_skewed_load_come_to_rest_within_a_tenth_of_even() {
        for seed in 0..10 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut shards, amounts) = (equal_shards(100), skewed(&mut rng));
            assert!(shares(&shards, &amounts).iter().any(|share| *share > 2.0));

            let moved = evened(&mut shards, &Weights::measured(&amounts, 10));

            for share in shares(&shards, &amounts) {
                assert!((0.9..=1.1).contains(&share), "seed {seed}: {share}");
            }
            let (slots, ranges) = (moved.len(), moved.ranges().count());
            assert!(slots < 16384 / 8, "seed {seed}: {slots} slots");
            assert!(ranges < 150, "seed {seed}: {ranges} ranges");

            let measure = |amount: &u64| amount * rng.random_range(97..=103) / 100;
            let noisy: Vec<u64> = amounts.iter().map(measure).collect();
            let moved = evened(&mut shards, &Weights::measured(&noisy, 10));
            assert!(moved.len() <= 2, "seed {seed}: noise moves {moved:?}");
        }
    }

    #[test]
    fn new_shards_take_their_share_of_slots_and_no_other_slot_moves() {
        for (old, new) in [(1, 1), (3, 1), (3, 3), (5, 2), (7, 30), (99, 1)] {
            let mut shards = equal_shards(old);
            shards.resize(old + new, SlotSet::new());
            let moved = evened(&mut shards, &Weights::equal());
            let least = 16384 / (old + new);
            assert!(
                shards
                    .iter()
                    .all(|slots| (least..=least + 1).contains(&slots.len()))
            );
            assert_eq!(
                moved.len(),
                shards[old..].iter().map(SlotSet::len).sum::<usize>()
            );
            let ranges: usize = shards.iter().map(|slots| slots.ranges().count()).sum();
            assert!(ranges < 2 * old + new, "{old} and {new}: {ranges} ranges");
        }
    }

    #[test]
    fn hot_slots_end_on_different_shards_even_if_the_load_was_level() {
        let mut amounts = vec![0; 16384];
        amounts[..3].fill(4096);
        amounts[4096..].fill(3);
        let mut shards = equal_shards(4);
        assert_eq!(shares(&shards, &amounts), [1.0; 4]);
        evened(&mut shards, &Weights::measured(&amounts, 10));
        let hot: SlotSet = (0..3).collect();
        assert!(shards.iter().all(|slots| common(slots, &hot).len() <= 1));
        let shares = shares(&shards, &amounts);
        assert!(shares.iter().all(|share| (0.9..=1.1).contains(share)));
    }

    #[test]
    fn a_slot_above_an_even_share_gets_no_other_load_and_the_rest_is_level() {
        let mut amounts = vec![1; 16384];
        amounts[7] = 16384;
        let (mut shards, weights) = (equal_shards(4), Weights::measured(&amounts, 10));
        assert_eq!(weights.oversized(4), [7].into_iter().collect());
        evened(&mut shards, &weights);
        let shares = shares(&shards, &amounts);
        assert!(shards[0].contains(7) && shares[0] < 2.1, "{shares:?}");
        assert!(shares[1..].iter().all(|share| (0.6..0.72).contains(share)));
    }

    #[test]
    fn any_weights_leave_each_slot_one_owner_and_each_shard_a_slot() {
        for seed in 0..40 {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut amounts = vec![rng.random_range(0..2); 16384];
            for _ in 0..rng.random_range(0..30) {
                amounts[rng.random_range(0..16384)] = 1 << rng.random_range(0..60);
            }
            let weights = Weights::measured(&amounts, rng.random_range(1..=50));
            let mut shards = equal_shards(rng.random_range(2..8));
            shards.resize(shards.len() + rng.random_range(0..3), SlotSet::new());
            evened(&mut shards, &weights);

            let leaving = shards.remove(0);
            let before = shards.clone();
            deal_out(leaving, &mut shards, &weights);
            check_divided(&shards);
            assert!(
                shards
                    .iter()
                    .zip(&before)
                    .all(|(now, old)| now.contains_all(old))
            );
        }
    }

    #[test]
    fn slots_that_are_dealt_out_go_to_the_lightest_shards() {
        let mut shards: Vec<SlotSet> = [0..9000, 9000..10000, 10000..12000]
            .map(SlotSet::from_iter)
            .into();
        deal_out((12000..16384).collect(), &mut shards, &Weights::equal());
        let counts: Vec<usize> = shards.iter().map(SlotSet::len).collect();
        assert_eq!(counts, [9000, 3692, 3692]);
    }
}
