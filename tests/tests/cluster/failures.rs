//! The short run has one round of each kind of failure. `EAGLEDB_FAILURE_SECONDS` asks for a longer run, and
//! `EAGLEDB_FAILURE_SEED` sets the sequence of failures. If only the former is set, the sequence is a new one each time.
//! Without the permission to create network namespaces, nodes are only killed and paused.

use std::time::{Duration, Instant};

use eagledb_tests::failures::{Kind, Plan, Site, Tally, check, check_lossless, run};
use eagledb_tests::number_from_env;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// The fewest acknowledged writes to check for each kind of failure. One round usually has thousands.
const WRITES_MIN: usize = 100;
const SEED: u64 = 1;

#[test]
fn a_cluster_keeps_its_promises_while_it_fails() {
    run_rounds(false);
}

#[test]
fn a_lossless_cluster_loses_nothing_while_it_fails() {
    run_rounds(true);
}

fn run_rounds(is_lossless: bool) {
    let seconds = number_from_env("EAGLEDB_FAILURE_SECONDS");
    let time = Duration::from_secs(seconds.unwrap_or_default());
    let seed = number_from_env("EAGLEDB_FAILURE_SEED")
        .unwrap_or_else(|| seconds.map_or(SEED, |_| rand::rng().random()));
    println!("EAGLEDB_FAILURE_SEED={seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut site = Site::start(is_lossless);
    let mut shards = site.settle();
    let has_network = site.network.has_faults();
    let mut all_kinds = Kind::all(has_network);
    if is_lossless && seconds.is_none() {
        // The kinds that lose writes otherwise.
        all_kinds
            .retain(|kind| matches!(kind, Kind::Pause | Kind::Apart | Kind::Deaf | Kind::Several));
    }
    let mut kinds = Vec::new();
    let mut tally = Tally::default();
    let begun = Instant::now();
    for number in 0.. {
        if number >= all_kinds.len() && begun.elapsed() >= time {
            break;
        }
        if kinds.is_empty() {
            kinds.clone_from(&all_kinds);
            kinds.shuffle(&mut rng);
        }
        let kind = kinds.pop().expect("filled above");
        let plan = Plan::new(rng.random(), kind, &shards, has_network);
        println!(
            "{:>6.0} s, round {number}: {plan}",
            begun.elapsed().as_secs_f64()
        );
        let round = run(&mut site, &plan, number, &shards);
        let mut findings = check(&round.history);
        if is_lossless {
            findings.faults.extend(check_lossless(&round.history));
        }
        tally.add(kind, &round, &findings);
        assert!(
            findings.faults.is_empty(),
            "round {number}, shards {shards:?}, then {:?}:\n{}\n{tally}",
            round.shards,
            findings.faults.join("\n")
        );
        shards = round.shards;
    }
    println!("{tally}");
    for kind in all_kinds {
        assert!(
            tally.accepted(kind) >= WRITES_MIN,
            "too few writes were checked for: {kind}"
        );
    }
}
