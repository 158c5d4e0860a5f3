//! There must be one order of all commands that explains all replies: single commands, transactions, scripts,
//! packets, blocking commands, expiry and channels, with few keys. `eagledb_tests::linearizable` describes the
//! method.
//!
//! `EAGLEDB_LINEAR_SECONDS` sets how long each server is tested, `EAGLEDB_LINEAR_SEED` the first seed. The seed
//! determines the commands of a round, but not their exact timing, so it may take several rounds with a seed to
//! repeat its failure. `EAGLEDB_LINEAR_WITHOUT` excludes kinds of operations, such as "packets expiry": see
//! `Plan::new`.

use std::time::{Duration, Instant};

use eagledb_tests::linearizable::{Plan, Verdict, explain, furthest, record, smallest};
use eagledb_tests::{Launch, Server, number_from_env};

/// More states than a round of this size ever needs. Below this limit, the search is exact.
const STATES_MAX: usize = 3_000_000;
/// `worker-threads` and `worker-assignment` of the servers.
const THREADS: [[&str; 2]; 4] = [
    ["2", "fixed"],
    ["4", "fixed"],
    ["8", "fixed"],
    ["4", "on-demand"],
];

/// A server that checks often whether a blocked client has reached its timeout: redis-server does so `hz` times per
/// second.
fn start(launch: Launch) -> Server {
    launch.option("hz", "500").start()
}

fn seconds() -> u64 {
    number_from_env("EAGLEDB_LINEAR_SECONDS").unwrap_or(15)
}

fn plan(seed: u64) -> Plan {
    let without = std::env::var("EAGLEDB_LINEAR_WITHOUT").unwrap_or_default();
    Plan::new(seed, &without)
}

fn first_seed() -> u64 {
    number_from_env("EAGLEDB_LINEAR_SEED").unwrap_or(1)
}

/// Runs rounds until the time is over; at least one.
fn try_for(server: &Server, what: &str, time: Duration) {
    let begun = Instant::now();
    let (mut rounds, mut ops, mut given_up) = (0, 0, 0);
    let mut searching = Duration::ZERO;
    let mut seed = first_seed();
    loop {
        let history = record(&plan(seed), server.port(), false).expect("the server answers");
        ops += history.len();
        let searched = Instant::now();
        for part in history.parts() {
            match explain(&part, STATES_MAX) {
                Verdict::Explained => {}
                Verdict::GivenUp => given_up += 1,
                Verdict::Impossible => panic!(
                    "{what}, round {rounds}: no order explains this (microseconds):\n{}\n{}\nAgain: EAGLEDB_LINEAR_SEED={seed} \
                     tests/run.sh one linearizable:: --nocapture",
                    smallest(&part),
                    furthest(&part, STATES_MAX)
                ),
            }
        }
        searching += searched.elapsed();
        rounds += 1;
        if begun.elapsed() >= time {
            break;
        }
        seed += 1;
    }
    println!(
        "{what}: {rounds} rounds, {ops} operations, {given_up} parts too long to search, {searching:?}"
    );
    assert!(
        given_up * 100 <= rounds,
        "{given_up} of {rounds} rounds were too long to search"
    );
}

/// With one client at a time there is only one order, so the model must predict every reply of redis-server.
#[test]
fn the_model_does_what_redis_server_does() {
    let server = start(Launch::redis());
    for seed in first_seed()..first_seed() + 150 {
        let history = record(&plan(seed), server.port(), true).expect("the server answers");
        for part in history.parts() {
            assert_eq!(
                explain(&part, STATES_MAX),
                Verdict::Explained,
                "seed {seed}\n{}",
                smallest(&part)
            );
        }
    }
}

#[test]
fn redis_server_has_one_order() {
    try_for(
        &start(Launch::redis()),
        "redis-server",
        Duration::from_secs(seconds()) / 5,
    );
}

#[test]
fn eagledb_has_one_order() {
    for [threads, assignment] in THREADS {
        let launch = Launch::eagledb()
            .option("worker-threads", threads)
            .option("worker-assignment", assignment);
        let time = Duration::from_secs(seconds()) / THREADS.len() as u32;
        try_for(
            &start(launch),
            &format!("EagleDB with {threads} threads, {assignment}"),
            time,
        );
    }
}
