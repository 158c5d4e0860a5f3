//! A cluster keeps its promises under any settings, while it fails and while an administrator changes it.
//!
//! `tests/lab/failures/run.sh` describes the variables for longer runs. Without the permission to create network namespaces, the
//! network has no faults. Without those variables and `EAGLEDB_ALL=1`, the clusters with many features have fewer rounds.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use eagledb_tests::failures::{Coverage, Kind, Plan, Settings, Site, Tally, Work, run};
use eagledb_tests::{number_from_env, wants_all};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// The fewest acknowledged writes that a round must check. It usually has thousands.
const WRITES_MIN: usize = 50;
const SEED: u64 = 1;
/// The rounds of each cluster with drawn settings.
const ROUNDS: usize = 5;

/// Redis and Valkey can run this test too.
#[test]
fn with_fixed_settings() {
    let mut campaign = Campaign::new();
    let mut site = Site::start("fixed", given_settings().unwrap_or_default(), Work::Lists);
    loop {
        campaign.run_rounds(&mut site, &Kind::FAULTS, Kind::FAULTS.len());
        if campaign.is_over() {
            return println!("{}", campaign.tally);
        }
    }
}

#[test]
fn with_all_features_on() {
    let kinds = [
        Kind::Several,
        Kind::PowerCut,
        Kind::Pause,
        Kind::Apart,
        Kind::Deaf,
        Kind::NewVoters,
    ];
    let mut site = Site::start("all", Settings::all_on(), Work::Everything);
    let rounds = if is_whole() { kinds.len() } else { 2 };
    Campaign::new().run_rounds(&mut site, &kinds, rounds);
}

#[test]
fn with_drawn_settings() {
    let mut campaign = Campaign::new();
    let mut coverage = Coverage::default();
    let mut kinds = [&Kind::FAULTS[..], &Kind::ORDERS].concat();
    if let Ok(names) = std::env::var("EAGLEDB_FAILURE_KINDS") {
        kinds.retain(|kind| names.contains(&format!("{kind:?}")));
    }
    let mut failed = Vec::new();
    for clusters in 1.. {
        let settings = given_settings().unwrap_or_else(|| coverage.draw(&mut campaign.rng));
        println!("EAGLEDB_FAILURE_SETTINGS='{settings}'");
        kinds.shuffle(&mut campaign.rng);
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let mut site = Site::start("drawn", settings, Work::Everything);
            campaign.run_rounds(&mut site, &kinds, if is_whole() { ROUNDS } else { 1 });
        }));
        failed.extend(outcome.err().map(|_| settings.to_string()));
        if campaign.is_over() {
            let (tally, times) = (&campaign.tally, coverage.times);
            println!("{tally}{clusters} clusters have covered each pair of settings {times} times");
            break;
        }
    }
    assert!(failed.is_empty(), "there are findings with {failed:#?}");
}

fn is_whole() -> bool {
    wants_all() || std::env::vars().any(|(name, _)| name.starts_with("EAGLEDB_FAILURE_"))
}

fn given_settings() -> Option<Settings> {
    let text = std::env::var("EAGLEDB_FAILURE_SETTINGS").ok()?;
    Some(Settings::parse(&text).expect("the settings are written as a run prints them"))
}

struct Campaign {
    rng: SmallRng,
    begun: Instant,
    time: Duration,
    rounds: usize,
    tally: Tally,
}

impl Campaign {
    fn new() -> Campaign {
        let seconds = number_from_env("EAGLEDB_FAILURE_SECONDS");
        let seed = number_from_env("EAGLEDB_FAILURE_SEED")
            .unwrap_or_else(|| seconds.map_or(SEED, |_| rand::rng().random()));
        println!("EAGLEDB_FAILURE_SEED={seed}");
        Campaign {
            rng: SmallRng::seed_from_u64(seed),
            begun: Instant::now(),
            time: Duration::from_secs(seconds.unwrap_or_default()),
            rounds: 0,
            tally: Tally::default(),
        }
    }

    fn is_over(&self) -> bool {
        self.begun.elapsed() >= self.time
    }

    /// One round of each kind that the site allows, up to `rounds_max`.
    fn run_rounds(&mut self, site: &mut Site, kinds: &[Kind], rounds_max: usize) {
        let last = self.rounds + rounds_max;
        if site.work == Work::Everything {
            site.change_amid_transfers();
        }
        for kind in kinds {
            if self.rounds == last || !kind.is_possible(site) {
                continue;
            }
            let shards = site.settle();
            let plan = Plan::new(self.rng.random(), *kind, &shards, site);
            self.rounds += 1;
            println!(
                "{:>6} s, round {}: {plan}",
                self.begun.elapsed().as_secs(),
                self.rounds
            );
            let round = run(site, &plan, self.rounds, &shards);
            let findings = round.check(site.settings);
            self.tally.add(*kind, &round, &findings);
            assert!(
                findings.faults.is_empty(),
                "shards {shards:?}, then {:?}:\n{}",
                round.shards,
                findings.faults.join("\n")
            );
            assert!(
                findings.accepted >= WRITES_MIN,
                "too few writes were checked"
            );
        }
        site.check_archive();
    }
}
