//! Chooses the moves of automatic rebalancing: one small move in each round, and none that noise or a short peak has caused.
//!
//! ```text
//!              uneven beyond the tolerance, for some rounds in a row
//!   at rest  ------------------------------------------------------->  moving
//!            <-------------------------------------------------------
//!              all shards are within half of the tolerance
//! ```
//!
//! A slot that has moved stays where it is for many rounds.

use super::balance::{self, Weights};
use super::model::Transfer;
use eagle_cluster::{NodeId, SLOT_COUNT, SlotSet};
use std::collections::VecDeque;

/// For how many rounds in a row the shards must be uneven before slots move.
const PATIENCE_ROUNDS: u32 = 3;
/// For how many rounds a slot stays after it has moved.
const STAY_ROUNDS: u64 = 60;
/// A new measurement has at least one part in so many of an average.
const AVERAGED_ROUNDS: u8 = 8;

#[derive(Default)]
pub(crate) struct Gradual {
    round: u64,
    /// The primaries in the last round.
    primaries: Vec<NodeId>,
    /// The rounds in a row in which the shards were uneven. It stays at `PATIENCE_ROUNDS` while slots move.
    uneven_rounds: u32,
    /// The moves since the last rest that were made although all shards were within the tolerance.
    extra_moves: usize,
    /// The recent moves with their rounds, oldest first.
    moved: VecDeque<(u64, SlotSet)>,
}

impl Gradual {
    /// The move of this round, if one is due. `weights` has only the slots of these shards.
    pub fn choose(
        &mut self,
        primaries: &[NodeId],
        shards: &[SlotSet],
        weights: &Weights,
        slots_max: usize,
    ) -> Option<Transfer> {
        self.round += 1;
        // A new primary without slots may be about to become a replica.
        if self.primaries != primaries {
            (self.primaries, self.uneven_rounds) = (primaries.to_vec(), 0);
        }
        self.moved
            .retain(|(round, _)| self.round - round <= STAY_ROUNDS);
        let staying: SlotSet = self
            .moved
            .iter()
            .flat_map(|(_, slots)| slots.iter())
            .collect();
        let next = |band| balance::next_move(shards, weights, band, &staying, slots_max);
        let is_uneven = next(weights.tolerance(shards.len())).is_some();
        if !self.is_moving() {
            self.uneven_rounds = if is_uneven { self.uneven_rounds + 1 } else { 0 };
            self.extra_moves = 0;
        }
        // Noise may keep some shard outside of the narrow band for ever.
        self.extra_moves += usize::from(!is_uneven && !weights.is_exact());
        let may_move = self.is_moving() && self.extra_moves <= shards.len();
        let found = may_move.then(|| next(weights.goal(shards.len()))).flatten();
        if self.is_moving() && found.is_none() {
            self.uneven_rounds = 0;
        }
        found.map(|(giver, taker, slots)| Transfer {
            source: primaries[giver],
            target: primaries[taker],
            slots,
        })
    }

    pub fn is_moving(&self) -> bool {
        self.uneven_rounds >= PATIENCE_ROUNDS
    }

    /// Call it when the chosen move has started.
    pub fn note_move(&mut self, slots: &SlotSet) {
        self.moved.push_back((self.round, slots.clone()));
    }
}

/// The moving average of each slot's load.
pub(crate) struct Average {
    /// For each slot: the average, and the number of its measurements up to `AVERAGED_ROUNDS`.
    by_slot: Vec<(f64, u8)>,
}

impl Default for Average {
    fn default() -> Average {
        Average {
            by_slot: vec![(0.0, 0); SLOT_COUNT.into()],
        }
    }
}

impl Average {
    pub fn add(&mut self, slot: u16, amount: f64) {
        let (average, count) = &mut self.by_slot[usize::from(slot)];
        *count = (*count + 1).min(AVERAGED_ROUNDS);
        *average += (amount - *average) / f64::from(*count);
    }

    pub fn amounts(&self) -> Vec<u64> {
        self.by_slot
            .iter()
            .map(|(average, _)| *average as u64)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::balance::tests::{equal_shards, shares, skewed};
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    const SLOTS_MAX: usize = 256;

    struct World {
        gradual: Gradual,
        primaries: Vec<NodeId>,
        shards: Vec<SlotSet>,
        /// How often each slot has moved.
        moves: Vec<u32>,
    }

    impl World {
        fn of(shards: Vec<SlotSet>) -> World {
            let id = |number: usize| NodeId::parse(format!("{number:040x}").as_bytes()).unwrap();
            World {
                gradual: Gradual::default(),
                primaries: (0..shards.len()).map(id).collect(),
                shards,
                moves: vec![0; SLOT_COUNT.into()],
            }
        }

        /// Returns whether slots have moved.
        fn round(&mut self, weights: &Weights) -> bool {
            let chosen = (self.gradual).choose(&self.primaries, &self.shards, weights, SLOTS_MAX);
            let Some(Transfer {
                source,
                target,
                slots,
            }) = chosen
            else {
                return false;
            };
            let [giver, taker] =
                [source, target].map(|id| self.primaries.binary_search(&id).unwrap());
            assert!(self.shards[giver].contains_all(&slots) && self.shards[giver] != slots);
            assert!((1..=SLOTS_MAX).contains(&slots.len()));
            self.shards[giver].subtract(&slots);
            self.shards[taker].union_with(&slots);
            self.gradual.note_move(&slots);
            slots
                .iter()
                .for_each(|slot| self.moves[usize::from(slot)] += 1);
            true
        }
    }

    /// In each round, each slot's load is off by up to a fifth, and that of the whole cluster by up to a half.
    /// `EAGLEDB_REBALANCE_SEEDS` sets the number of seeds.
    #[test]
    fn a_hundred_shards_under_a_skewed_and_noisy_load_come_to_rest_within_a_tenth_of_even() {
        const QUIET_ROUNDS: usize = 2 * STAY_ROUNDS as usize;
        let seeds =
            std::env::var("EAGLEDB_REBALANCE_SEEDS").map_or(1, |count| count.parse().unwrap());
        for seed in 0..seeds {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut world, load) = (World::of(equal_shards(100)), skewed(&mut rng));
            assert!(
                shares(&world.shards, &load)
                    .iter()
                    .any(|share| *share > 2.0)
            );
            let (mut average, mut round, mut last_move, mut moves) = (Average::default(), 0, 0, 0);
            while round < last_move + QUIET_ROUNDS {
                round += 1;
                let tide = rng.random_range(0.5..1.5);
                for (slot, amount) in (0..SLOT_COUNT).zip(&load) {
                    average.add(slot, *amount as f64 * tide * rng.random_range(0.8..1.2));
                }
                if world.round(&Weights::measured(&average.amounts(), 10)) {
                    (last_move, moves) = (round, moves + 1);
                }
                assert!(last_move < 400, "seed {seed}: it does not come to rest");
            }
            let distances = shares(&world.shards, &load)
                .into_iter()
                .map(|share| (share - 1.0).abs());
            let worst = distances.fold(0.0, f64::max);
            let moved = |times: u32| world.moves.iter().filter(|count| **count >= times).count();
            println!(
                "seed {seed}: {moves} moves until round {last_move}, {} slots, {} of them again; within {worst:.3} of even",
                moved(1),
                moved(2)
            );
            assert!(worst <= 0.1, "seed {seed}: {worst}");
            assert!(
                moved(1) < 16384 / 4 && moved(2) < 16384 / 200,
                "seed {seed}"
            );
        }
    }

    #[test]
    fn a_new_shard_gets_exactly_its_share_of_slots_and_no_slot_moves_twice() {
        let mut world = World::of([equal_shards(3), vec![SlotSet::new()]].concat());
        let weights = Weights::counted(10);
        let moves: Vec<bool> = (0..40).map(|_| world.round(&weights)).collect();
        assert_eq!(moves.iter().position(|has_moved| *has_moved), Some(2));
        assert!(world.shards.iter().all(|slots| slots.len() == 4096));
        assert_eq!(world.moves.iter().sum::<u32>(), 4096);
    }

    #[test]
    fn a_short_peak_moves_nothing() {
        let mut world = World::of(equal_shards(4));
        let mut amounts = vec![1; 16384];
        let level = Weights::measured(&amounts, 10);
        amounts[..4096].fill(5);
        let peak = Weights::measured(&amounts, 10);
        for weights in [&peak, &peak, &level].repeat(4) {
            assert!(!world.round(weights));
        }
    }

    #[test]
    fn shards_that_are_left_out_do_not_count() {
        let mut world = World::of([0..3000, 3000..4000].map(SlotSet::from_iter).into());
        let weights = Weights::counted(10).among(&(0..4000).collect());
        (0..10).for_each(|_| _ = world.round(&weights));
        assert!(world.shards.iter().all(|slots| slots.len() == 2000));
    }
}
