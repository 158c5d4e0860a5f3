//! The laws of users and passwords, on generated histories in memory.
//!
//! `EAGLEDB_LAWS_SECONDS` asks for a long run, and `EAGLEDB_LAWS_SEED` names the first seed.

mod files;
mod secrets;

use eagledb_tests::Seeds;
use rand::SeedableRng;
use rand::rngs::StdRng;

fn histories(count: u64) -> impl Iterator<Item = (u64, StdRng)> {
    let seeds = Seeds::new("EAGLEDB_LAWS_SECONDS", "EAGLEDB_LAWS_SEED", 1, count);
    seeds.map(|seed| (seed, StdRng::seed_from_u64(seed)))
}
