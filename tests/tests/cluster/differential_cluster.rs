//! Generated commands for cluster nodes. A node that redirects must reply like a redis-server in its place; a node
//! that forwards, like a redis-server that has the keys itself; a namespace, like a single server.
//!
//! `EAGLEDB_DIFF_SECONDS` asks for a longer run; `EAGLEDB_SEED` is the first seed.

use std::sync::Arc;

use eagledb_tests::differential::{
    COMING, Compare, Generator, LEAVING, OWNED_ELSEWHERE, Pair, Party, Reference, Step, Tally,
    docs, forwarded, in_namespace, payloads, redirected,
};
use eagledb_tests::examples::document;
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Cluster, Kind, Launch, Seeds, Server};

const STEPS: usize = 300;
/// The sequences of a short run.
const SEQUENCES: u64 = 20;
/// Mismatches shown at once.
const SHOWN_MAX: usize = 6;

/// Compares generated sequences. `place` adapts each to the cluster. At least `kinds_min` different commands must be
/// compared, and on average `steps_min` steps of each sequence.
fn compare(
    pair: &Pair,
    kinds_min: usize,
    steps_min: usize,
    place: impl Fn(Vec<Step>, u64) -> Vec<Step>,
) {
    // The reference notices the timeout of a blocked client only `hz` times per second.
    pair.reference()
        .client()
        .call(&["CONFIG", "SET", "hz", "250"])
        .assert_ok();
    let table: Arc<[docs::Documented]> = docs::read(&mut pair.reference().client()).into();
    let payloads = Arc::new(payloads::read(&mut pair.reference().client()));
    let mut seeds = Seeds::new("EAGLEDB_DIFF_SECONDS", "EAGLEDB_SEED", 11_000, SEQUENCES);
    let mut tally = Tally::new(Reference::Redis70, table.clone());
    let mut mismatches = Vec::new();
    while mismatches.len() < SHOWN_MAX
        && let Some(seed) = seeds.next()
    {
        let mut generator = Generator::new(seed, table.clone()).with_payloads(payloads.clone());
        let steps = place(generator.sequence(STEPS), seed);
        let outcome = pair.compare(&steps);
        tally.add(&steps, &outcome);
        if let Some(mismatch) = outcome.mismatch {
            let shown = format!("seed {seed}:\n{}", pair.shorten(mismatch));
            println!("{shown}");
            mismatches.push(shown);
        }
    }
    println!(
        "{} sequences from seed {}, {tally}",
        seeds.taken(),
        seeds.first()
    );
    assert!(
        mismatches.is_empty(),
        "replies differ\n{}",
        mismatches.join("\n")
    );
    tally.assert_compared(seeds.taken() as usize * steps_min);
    let kinds = tally.coverage().kinds();
    assert!(kinds >= kinds_min, "only {kinds} commands were compared");
}

/// Three nodes. One slot is moving from the first node to the second, and another one back.
fn moving(kind: Kind) -> Party {
    let Cluster { mut nodes } = Cluster::of(&[kind; 3]);
    let slot = |tag: &str| key_slot(tag.as_bytes()).to_string();
    let other = nodes[1].client().call(&["CLUSTER", "MYID"]).text();
    let mut client = nodes[0].client();
    for (tag, way) in [(LEAVING, "MIGRATING"), (COMING, "IMPORTING")] {
        client
            .call(&["CLUSTER", "SETSLOT", &slot(tag), way, &other])
            .assert_ok();
    }
    let names = ["FIRST", "SECOND", "THIRD"];
    Party {
        words: nodes.iter().map(Server::address).zip(names).collect(),
        asked: nodes.remove(0),
        others: nodes,
        is_elsewhere: false,
    }
}

#[test]
fn a_node_that_redirects_replies_as_redis_does() {
    let pair = Pair::of(moving(Kind::EagleDb), moving(Kind::Redis));
    let (leaving, coming) = (format!("{{{LEAVING}}}k"), format!("{{{COMING}}}k"));
    let known: [(&str, &str, &str); 3] = [
        // The script did not declare the key, so the key's slot was not locked when the command was routed. The
        // command must still be redirected, not executed.
        (
            "a script and a key that is missing in a slot on its way",
            "return redis.pcall('rpush', ARGV[1], 'x')",
            &leaving,
        ),
        // ASKING in a script must apply only to the next call, and not to the client's next request.
        (
            "ASKING in a script",
            "redis.call('asking') return redis.pcall('rpush', ARGV[1], 'x')",
            &coming,
        ),
        (
            "RESTORE-ASKING in a script",
            "return redis.pcall('restore-asking', ARGV[1], '0', 'x')",
            &coming,
        ),
    ];
    for (what, script, key) in known {
        let line = ["EVAL", script, "0", key];
        let steps = [
            Step::new(0, &line, Compare::Exact),
            Step::new(0, &["GET", key], Compare::Exact),
        ];
        if let Some(mismatch) = pair.run(&steps) {
            panic!("{what}\n{mismatch}");
        }
    }
    if let Some(mismatch) = pair.run(&[Step::new(0, &["FAILOVER"], Compare::Exact)]) {
        panic!("FAILOVER in a cluster\n{mismatch}");
    }
    let lines: [&[&str]; 5] = [
        &["CONFIG", "SET", "min-replicas-to-write", "1"],
        &["GET", "{bar}k"],
        &["SET", "{bar}k", "v"],
        &["SET", &coming, "v"],
        &["CONFIG", "SET", "min-replicas-to-write", "0"],
    ];
    let steps = lines.map(|line| Step {
        is_joined: true,
        ..Step::new(0, line, Compare::Exact)
    });
    if let Some(mismatch) = pair.run(&steps) {
        panic!("another slot after a run that ends with a refusal\n{mismatch}");
    }
    compare(&pair, 280, STEPS, redirected);
}

/// A cluster in which node `asked` gets the commands. The third node has all keys with the tag [`OWNED_ELSEWHERE`].
fn through(cluster: Cluster, asked: usize) -> Party {
    let Cluster { mut nodes } = cluster;
    let asked = nodes.remove(asked);
    nodes.reverse();
    Party {
        words: Vec::new(),
        asked,
        others: nodes,
        is_elsewhere: true,
    }
}

#[test]
fn a_node_that_forwards_replies_as_the_owner_does() {
    compare_forwarded(through(Cluster::forwarding(), 0));
}

#[test]
fn a_replica_that_forwards_replies_as_its_primary_does() {
    let mut cluster = Cluster::forwarding();
    let replica = cluster.add_replica(Launch::eagledb().option("cluster-routing", "proxy"), 2);
    compare_forwarded(through(cluster, replica));
}

#[test]
fn a_namespace_replies_as_a_single_server_does() {
    let launch = Launch::eagledb()
        .option("user-namespaces", &format!("default={OWNED_ELSEWHERE}"))
        .option("cluster-databases", "16");
    let ours = through(Cluster::create(vec![launch; 3]), 0);
    let (pair, kinds) = (
        Pair::of(ours, Party::alone(Launch::redis().start())),
        document(),
    );
    compare(&pair, 170, STEPS / 2, |steps, seed| {
        in_namespace(steps, seed, &kinds)
    });
}

fn compare_forwarded(ours: Party) {
    let theirs = Party::alone(Launch::redis().start_alone());
    let pair = Pair::of(ours, theirs);
    let kinds = document();
    compare(&pair, 170, STEPS / 2, |steps, seed| {
        forwarded(steps, seed, &kinds, &mut pair.reference().client())
    });
}
