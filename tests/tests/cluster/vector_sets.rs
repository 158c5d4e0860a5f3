//! Vector sets in a slot migration. `forwarding.rs` tries each of their commands through another node.

use super::move_pair::{PATIENCE, Pair};
use eagledb_tests::replicas::{follow, wait_online};
use eagledb_tests::sketches::must_run;
use eagledb_tests::vector_sets::{assert_searchable, changes, fill, graph, run};
use eagledb_tests::{Launch, Peer, wait_stopped, wait_until};
use rustix::process::Signal;

#[test]
fn a_set_moves_with_its_graph() {
    let pair = Pair::of([Launch::eagledb(), Launch::eagledb()]);
    fill(&mut pair.client(0), "{b}k", 0..500);
    let due = graph(&mut pair.client(0), "{b}k");
    pair.move_from(0);
    assert_eq!(graph(&mut pair.client(1), "{b}k"), due);
    assert_searchable(&mut pair.client(1), "{b}k");
}

/// The target is stopped, so the set is partly sent when it changes. A twin that stays gets the same changes.
#[test]
fn a_large_set_moves_in_pieces_while_it_changes() {
    let pair = Pair::of([
        Launch::eagledb().option("cluster-allow-cross-slot-keys", "yes"),
        Launch::eagledb(),
    ]);
    let mut client = pair.client(0);
    fill(&mut client, "bar", 0..500);
    let filler = "x".repeat(1 << 20);
    for name in 400..416 {
        client
            .call(&["VSETATTR", "bar", &name.to_string(), &filler])
            .assert_no_error();
    }
    pair.begin_and_hold();
    pair.0.nodes[1].signal(Signal::STOP);
    wait_stopped(pair.0.nodes[1].pid());
    must_run(&mut client, "COPY bar {b}large");
    wait_until("the socket to be full", PATIENCE, || {
        let unsent: usize = pair.field(0, "remaining_repl_size").parse().unwrap();
        assert!(unsent < 3 << 20, "{unsent} bytes wait at once");
        unsent >= 64 << 10
    });
    for key in ["{b}large", "bar"] {
        run(&mut client, changes(key, 0..70));
    }
    pair.0.nodes[1].signal(Signal::CONT);
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    assert_eq!(
        pair.at(1, "DEBUG DIGEST-VALUE {b}large"),
        pair.at(0, "DEBUG DIGEST-VALUE bar")
    );
    assert_searchable(&mut pair.client(1), "{b}large");
}

#[test]
fn a_redis_replica_of_the_target_gets_the_set() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let target = Launch::eagledb()
        .option("repl-modules", "vectorset")
        .option("repl-diskless-sync-delay", "0");
    let (pair, redis) = (Pair::of([Launch::eagledb(), target]), redis.start());
    follow(&redis, &pair.0.nodes[1]);
    wait_online(&pair.0.nodes[1]);
    fill(&mut pair.client(0), "{b}k", 0..2000);
    pair.move_from(0);
    wait_until("the set at the replica", PATIENCE, || {
        let reply = redis.client().call(&["VCARD", "{b}k"]);
        reply.error().is_none() && reply.int() == 2000
    });
}
