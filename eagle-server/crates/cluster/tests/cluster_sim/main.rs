//! Whole clusters in one thread: real state machines over a simulated network, disk and clock.
//!
//! A run is determined by its seed. The network delays frames, stalls and resets connections, loses frames and splits;
//! hosts crash in the middle of carrying out effects and come back with what their disk kept; clocks are apart and run
//! at different speeds. After every step the checks of [`checks`] hold; at the end of a run everything is healed, and
//! the cluster must come to rest in one agreed, healthy configuration.
//!
//! A failing run prints its seed; `CLUSTER_SIM_SEED=n` repeats one, `CLUSTER_SIM_SEEDS=n` runs n more.

mod checks;
mod data;
mod forming;
mod guard;
mod moves;
mod network;
mod nodes_conf;
mod outages;
mod scenario;
mod size;
mod world;

use eagledb_tests::seeds::Seeds;
use scenario::{Plan, run};

/// Seeds of the ordinary run; each also decides the cluster's shape.
const SEEDS: std::ops::Range<u64> = 0..12;

#[test]
fn small_clusters_survive_heavy_faults() {
    let seeds = number("CLUSTER_SIM_SEED").map_or(SEEDS, |seed| seed..seed + 1);
    let more = number("CLUSTER_SIM_SEEDS").unwrap_or(0);
    for seed in seeds.start..seeds.end + more {
        run(seed, &Plan::small(seed));
    }
}

#[test]
fn a_hundred_nodes_survive_partitions_and_crashes() {
    run(number("CLUSTER_SIM_SEED").unwrap_or(100), &Plan::large());
}

#[test]
fn a_replica_that_missed_an_epoch_is_elected_all_the_same() {
    scenario::miss_an_epoch(number("CLUSTER_SIM_SEED").unwrap_or(1));
}

/// `CLUSTER_SIM_MOVES=n` runs n seeds, from `CLUSTER_SIM_SEED` on.
#[test]
fn slots_that_move_amid_faults_lose_no_write() {
    let first = number("CLUSTER_SIM_SEED");
    let count = number("CLUSTER_SIM_MOVES").unwrap_or(if first.is_some() { 1 } else { 50 });
    moves::run(first.unwrap_or(0)..first.unwrap_or(0) + count, false);
}

/// `CLUSTER_SIM_LOSSLESS=n` runs n seeds, from `CLUSTER_SIM_SEED` on.
#[test]
fn with_lossless_failover_one_order_explains_all_replies() {
    let first = number("CLUSTER_SIM_SEED");
    let count = number("CLUSTER_SIM_LOSSLESS").unwrap_or(if first.is_some() { 1 } else { 30 });
    moves::run(first.unwrap_or(0)..first.unwrap_or(0) + count, true);
}

#[test]
fn with_replicas_that_vote_and_follow_their_shard_one_order_explains_all_replies() {
    let first = match number("CLUSTER_SIM_SEED").unwrap_or(0) {
        seed @ moves::FIRST_WITH_VOTING_REPLICAS.. => seed,
        seed => moves::FIRST_WITH_VOTING_REPLICAS + seed,
    };
    moves::run(
        first..first + number("CLUSTER_SIM_SEATS").unwrap_or(30),
        true,
    );
}

/// In this simulation run, both replicas are replaced by new nodes. Their primary then fails before they have received the shard's record
/// (the list of synchronous members).
#[test]
fn new_voters_do_not_take_their_shard_for_a_new_one() {
    moves::run(1_001_999..1_002_000, true);
}

/// In this simulation run, a replaced primary still holds back replies when it starts a new shard with the slots that it has imported.
#[test]
fn a_new_shard_confirms_no_reply_of_the_former_one() {
    moves::run(1_003_503..1_003_504, true);
}

/// In this simulation run, a replaced primary refuses to give its slots to a successor that lacks writes, and restarts during that time.
#[test]
fn a_restarted_primary_still_knows_its_successor() {
    moves::run(1_003_973..1_003_974, true);
}

/// In these runs, a primary becomes the replica of a node whose shard ID it does not know, and is then asked to take over again.
#[test]
fn a_replaced_primary_keeps_its_standing_and_its_marks() {
    for seed in [1567, 2008] {
        moves::run(seed..seed + 1, true);
    }
}

/// In this run, a primary is killed after it has saved the loss of a slot, and before it has deleted the keys.
#[test]
fn a_restart_resumes_the_deletion_of_a_claimed_slot() {
    moves::run(1918..1919, false);
}

/// In this run, a primary's last slot moves to an empty primary while a partition separates the two.
#[test]
fn a_move_that_replaces_a_voter_gives_no_quorum_to_both_sides() {
    moves::run(9408..9409, false);
}

/// Set `CLUSTER_SIM_OUTAGES_SECONDS` to run this test for longer, with new seeds.
#[test]
fn after_any_outage_a_shard_returns_with_its_best_copy() {
    check_outages(
        outages::run,
        &["went on after a loss", "better replica", "kept copy"],
    );
}

/// The same variable lets this test run for longer.
#[test]
fn three_nodes_survive_the_loss_of_any_one_at_any_instant() {
    check_outages(outages::short::run, &["lost node", "firewall"]);
}

/// The same variable lets this test run for longer.
#[test]
fn a_shard_with_a_good_copy_serves_however_long_a_synchronisation_takes() {
    check_outages(
        outages::slow_copies::run,
        &["emptied replica", "delayed copy"],
    );
}

/// The same variable lets this test run for longer.
#[test]
fn replies_wait_only_briefly_for_replicas_without_progress() {
    check_outages(outages::blocked::run, &["blocked replica"]);
}

/// The same variable lets this test run for longer.
#[test]
fn with_no_options_a_shard_returns_with_its_best_copy() {
    check_outages(
        outages::automatic::run,
        &["went on after a loss", "better replica"],
    );
}

/// The same variable lets this test run for longer.
#[test]
fn with_no_options_a_failover_loses_no_write_and_no_wait_lasts_for_ever() {
    check_outages(
        outages::automatic::run_with_missing_nodes,
        &["failed primary", "only copy gone", "kept copy"],
    );
}

/// With this seed, a primary fails while neither of its two replicas is synchronous.
#[test]
fn asynchronous_replicas_stand_for_election_in_turn() {
    let counts = &mut outages::Counts::new();
    outages::automatic::run_with_missing_nodes(24_216_864_394, counts)
        .unwrap_or_else(|trace| panic!("{trace}"));
}

/// With this seed, a replica suspects the other one, whose firewall lets no ping in. It is then elected.
#[test]
fn a_suspected_node_counts_again_if_only_its_own_pings_arrive() {
    let counts = &mut outages::Counts::new();
    outages::short::run(336_832, counts).unwrap_or_else(|trace| panic!("{trace}"));
}

/// Runs the seeds of a simulation of outages, in which all `events` must happen.
fn check_outages(run: fn(u64, &mut outages::Counts) -> Result<(), String>, events: &[&str]) {
    let count = if number("CLUSTER_SIM_SEED").is_some() {
        1
    } else {
        60
    };
    let mut seeds = Seeds::new("CLUSTER_SIM_OUTAGES_SECONDS", "CLUSTER_SIM_SEED", 0, count);
    let mut counts = outages::Counts::new();
    let results = seeds.by_ref().map(|seed| run(seed, &mut counts));
    // A long run names each fault at once.
    let tell = |fault: &String| println!("{}", fault.lines().last().unwrap_or_default());
    let faults = Vec::from_iter(results.filter_map(Result::err).inspect(tell).take(30));
    println!(
        "{} seeds from {}: {counts:#?}",
        seeds.taken(),
        seeds.first()
    );
    let last_lines = Vec::from_iter(faults.iter().filter_map(|fault| fault.lines().last()));
    assert!(faults.is_empty(), "{}\n{last_lines:#?}", faults[0]);
    for event in events {
        assert!(count == 1 || counts.contains_key(event), "no {event}");
    }
}

#[test]
fn rare_outages_end_with_the_best_copy_too() {
    for seed in [
        // With this seed, a replica that has all writes misses the record that lists it as synchronous.
        7_544_505_890,
        7_544_506_782,
        // With this seed, a replaced primary lets keys expire before it takes over again.
        13_063_160_845,
        // With this seed, a replica misses a failover, and follows a node that has become a replica meanwhile.
        13_063_161_163,
        // With this seed, a power cut brings back the old files of a replaced primary.
        2_632_975_705,
        // With this seed, a key expires just after a promotion.
        22_564_308_622,
        // With this seed, a promoted node loses power before it has written new files.
        22_564_311_331,
        // With this seed, a node crashes after its election, and before it has taken a new replication ID.
        24_206_378_427,
        // With this seed, the replicas of a primary that compares its data leave it before it hears of their election.
        27_948_798_198,
        // With this seed, a replica that has lost data follows a successor whose shard it does not know, and is elected.
        22_059_960_532,
        // With this seed, a replica that is no longer synchronous is elected, and lets a key expire before it compares its data.
        336_369,
        // With these seeds, the replica with the best copy is elected before its link has been up, so it has reported no offset.
        724_118,
        725_500,
        726_194,
        726_424,
    ] {
        outages::run(seed, &mut outages::Counts::new()).unwrap_or_else(|trace| panic!("{trace}"));
    }
}

/// `CLUSTER_SIM_FORMING=n` runs n seeds, from `CLUSTER_SIM_SEED` on.
#[test]
fn nodes_with_one_line_form_one_cluster() {
    let first = number("CLUSTER_SIM_SEED");
    let count = number("CLUSTER_SIM_FORMING").unwrap_or(if first.is_some() { 1 } else { 48 });
    forming::run(first.unwrap_or(0)..first.unwrap_or(0) + count);
}

#[test]
#[ignore = "it measures, for minutes: CLUSTER_SIM_NODES=1000"]
fn the_bus_of_a_large_cluster() {
    size::measure(number("CLUSTER_SIM_NODES").unwrap_or(100) as usize);
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} must be a number")),
    )
}
