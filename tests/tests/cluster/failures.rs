//! A cluster keeps its promises under any settings, while it fails and while an administrator changes it.
//!
//! `tests/lab/failures/run.sh` describes the variables for longer runs. Without the permission to create network namespaces, the
//! network has no faults. Without those variables and `EAGLEDB_ALL=1`, the clusters with many features have fewer rounds.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use eagledb_tests::failures::{Coverage, Kind, Plan, Settings, Site, Tally, Work, run};
use eagledb_tests::preset::{Preset, Rotation};
use eagledb_tests::{number_from_env, wants_all};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// The fewest acknowledged writes that a round must check. It usually has thousands.
const WRITES_MIN: usize = 50;
const SEED: u64 = 1;
/// The rounds of each cluster with drawn settings.
const ROUNDS: usize = 5;
/// In the test with fixed settings, the preset changes after this many rounds.
const ROUNDS_PER_PRESET: usize = 3;

/// Redis and Valkey can run this test too, with `EAGLEDB_PRESET=none`.
#[test]
fn with_fixed_settings() {
    let mut campaign = Campaign::new();
    let presets = Rotation::of_test().first(Preset::Durable);
    let settings = given_settings().unwrap_or_default();
    let mut running: Option<Site> = None;
    for pass in 0.. {
        // Each pass starts with the next preset. So each kind of fault is tested under a different preset in each pass.
        for (turn, kinds) in (pass..).zip(Kind::FAULTS.chunks(ROUNDS_PER_PRESET)) {
            let preset = presets.choose_for(turn);
            running.take_if(|site| site.preset != preset);
            let site =
                running.get_or_insert_with(|| Site::start("fixed", preset, settings, Work::Lists));
            campaign.run_rounds(site, kinds, kinds.len());
        }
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
    let preset = Rotation::of_test().first(Preset::Durable).choose();
    let mut site = Site::start("all", preset, Settings::all_on(), Work::Everything);
    let rounds = if is_whole() { kinds.len() } else { 2 };
    Campaign::new().run_rounds(&mut site, &kinds, rounds);
}

#[test]
fn with_drawn_settings() {
    let mut campaign = Campaign::new();
    let mut coverage = Coverage::default();
    let mut kinds = [&Kind::FAULTS[..], &Kind::ORDERS, &Kind::MISHAPS].concat();
    keep_wanted(&mut kinds);
    let mut failed = Vec::new();
    let presets = Rotation::of_test().first(Preset::Cache);
    for clusters in 1.. {
        let preset = presets.choose_for(clusters - 1);
        let settings = given_settings().unwrap_or_else(|| coverage.draw(&mut campaign.rng));
        println!("EAGLEDB_FAILURE_SETTINGS='{settings}'");
        kinds.shuffle(&mut campaign.rng);
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let mut site = Site::start("drawn", preset, settings, Work::Everything);
            campaign.run_rounds(&mut site, &kinds, if is_whole() { ROUNDS } else { 1 });
        }));
        failed.extend(
            outcome
                .err()
                .map(|_| format!("preset {}, {settings}", preset.name())),
        );
        if campaign.is_over() {
            let (tally, times) = (&campaign.tally, coverage.times);
            println!("{tally}{clusters} clusters have covered each pair of settings {times} times");
            break;
        }
    }
    assert!(failed.is_empty(), "there are findings with {failed:#?}");
}

/// The recommended layout, with each preset.
#[test]
fn with_three_nodes() {
    let mut campaign = Campaign::new();
    let mut kinds = Kind::MISHAPS.to_vec();
    keep_wanted(&mut kinds);
    let presets = [Preset::Durable, Preset::Cache].into_iter().cycle();
    for (pass, preset) in presets.enumerate() {
        println!("preset {}", preset.name());
        campaign.run_rounds(&mut Site::three_nodes(preset), &kinds, kinds.len());
        if campaign.is_over() && (pass > 0 || !is_whole()) {
            return println!("{}", campaign.tally);
        }
    }
}

fn keep_wanted(kinds: &mut Vec<Kind>) {
    if let Ok(names) = std::env::var("EAGLEDB_FAILURE_KINDS") {
        kinds.retain(|kind| names.contains(&format!("{kind:?}")));
    }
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
