//! PFAIL, FAIL, and `cluster_state`.

use super::*;
use eagle_base::config::Dialect;

#[test]
fn a_failure_takes_a_quorum_of_voters() {
    let voters = [
        header(b'a', 2, 100..200),
        header(b'b', 3, 200..300),
        header(b'c', 4, 300..400),
        header(b'd', 5, 400..500),
    ];
    let empty = header(b'e', 6, 0..0);
    let mut bench = Bench::new(&[&voters[..], &[empty]].concat());
    bench.pass(2 * T, &[1, 2, 3, 4]);
    assert!(
        bench.flags(b'a').contains(NodeFlags::PFAIL),
        "I suspect it: one of five voters"
    );
    bench.gossip(1, about(b'a', NodeFlags::PRIMARY | NodeFlags::PFAIL));
    bench.gossip(4, about(b'a', NodeFlags::PRIMARY | NodeFlags::FAIL));
    assert!(
        bench.flags(b'a').contains(NodeFlags::PFAIL),
        "two of five; a primary without slots has no say"
    );
    assert_eq!(
        bench
            .state
            .count_failure_reports(id(b'a').as_bytes(), bench.now_ms),
        Ok(2)
    );
    bench.gossip(1, about(b'a', NodeFlags::PRIMARY));
    bench.gossip(2, about(b'a', NodeFlags::PRIMARY | NodeFlags::PFAIL));
    assert!(
        bench.flags(b'a').contains(NodeFlags::PFAIL),
        "one took its report back"
    );
    let effects = bench.gossip(3, about(b'a', NodeFlags::PRIMARY | NodeFlags::PFAIL));
    assert!(bench.flags(b'a').contains(NodeFlags::FAIL), "three of five");
    assert!(
        sent(&effects).contains(&Body::Fail(id(b'a'))),
        "and all are told"
    );
}

#[test]
fn the_dialect_decides_whether_a_failed_node_gets_more_reports() {
    for (dialect, reports) in [(Dialect::Redis80, 1), (Dialect::Valkey91, 0)] {
        let mut bench = three_voters();
        bench.state.set_config(
            Config {
                dialect: dialect.differences(),
                ..config()
            },
            bench.now_ms,
        );
        bench.say(1, &Body::Fail(id(b'a')));
        bench.gossip(1, about(b'a', NodeFlags::PRIMARY | NodeFlags::FAIL));
        let counted = (bench.state).count_failure_reports(id(b'a').as_bytes(), bench.now_ms);
        assert_eq!(counted, Ok(reports));
    }
}

#[test]
fn old_failure_reports_do_not_count() {
    let mut bench = three_voters();
    bench.gossip(1, about(b'a', NodeFlags::PRIMARY | NodeFlags::PFAIL));
    bench.pass(2 * T + 100, &[0, 1]);
    assert_eq!(
        bench
            .state
            .count_failure_reports(id(b'a').as_bytes(), bench.now_ms),
        Ok(0)
    );
}

#[test]
fn a_failed_voter_that_answers_is_believed_after_two_timeouts() {
    let mut bench = three_voters();
    bench.say(1, &Body::Fail(id(b'a')));
    assert!(bench.flags(b'a').contains(NodeFlags::FAIL));
    bench.pass(2 * T, &[0, 1]);
    assert!(bench.flags(b'a').contains(NodeFlags::FAIL));
    bench.pass(200, &[0, 1]);
    assert!(!bench.flags(b'a').contains(NodeFlags::FAIL));
    let mut bench = Bench::new(&[header(b'a', 2, 100..200), header(b'e', 3, 0..0)]);
    bench.say(0, &Body::Fail(id(b'e')));
    bench.answer(1);
    assert!(
        !bench.flags(b'e').contains(NodeFlags::FAIL),
        "nobody is elected for a primary without slots"
    );
}

/// Lets `b` connect again, and gossip that `a` has this flag.
fn report_after_restart(bench: &mut Bench, flag: NodeFlags) {
    bench.peers[1].inbound = bench
        .state
        .on_accept(ip("10.9.9.9"), ip("10.0.0.1"), bench.now_ms);
    bench.gossip(1, about(b'a', NodeFlags::PRIMARY | flag));
}

#[test]
fn a_failure_from_the_last_run_is_a_suspicion_that_ends_with_the_first_answer() {
    let mut bench = three_voters();
    bench.say(0, &Body::Fail(id(b'a')));
    bench.restart(0);
    bench.pass(100, &[1]);
    report_after_restart(&mut bench, NodeFlags::PFAIL);
    assert!(
        bench.flags(b'a').contains(NodeFlags::PFAIL),
        "two old suspicions are no quorum"
    );
    let link = bench.peers[0].outbound;
    bench.state.on_connected(link, ip("10.0.0.1"), bench.now_ms);
    bench.answer(0);
    assert!(
        !bench
            .flags(b'a')
            .intersects(NodeFlags::FAIL | NodeFlags::PFAIL)
    );
}

#[test]
fn the_node_timeout_or_another_node_confirms_a_failure_from_the_last_run() {
    for (pause_ms, flag) in [(T + 200, NodeFlags::PFAIL), (100, NodeFlags::FAIL)] {
        let mut bench = three_voters();
        bench.say(0, &Body::Fail(id(b'a')));
        bench.restart(0);
        bench.pass(pause_ms, &[1]);
        report_after_restart(&mut bench, flag);
        assert!(bench.flags(b'a').contains(NodeFlags::FAIL));
    }
}

#[test]
fn a_primary_that_wakes_from_a_long_pause_doubts_until_a_majority_answers() {
    let mut bench = Bench::new(&[header(b'a', 2, 100..200), header(b'b', 3, 200..16384)]);
    bench.pass(3000, &[0, 1]);
    assert_eq!(bench.state.doubts_from_ms(), bench.now_ms + T);
    bench.now_ms += T;
    bench.pass(300, &[]);
    assert_eq!(bench.state.doubts_from_ms(), 0);
    bench.pass(200, &[1]);
    assert_eq!(bench.state.doubts_from_ms(), bench.now_ms + T);
}

#[test]
fn a_primary_is_slow_to_believe_that_all_is_well() {
    let config = Config {
        require_full_coverage: false,
        ..Config::default()
    };
    let mut bench = three_voters();
    bench.state.set_config(
        Config {
            node_timeout_ms: T,
            ..config
        },
        bench.now_ms,
    );
    bench.pass(1900, &[0, 1]);
    assert!(!bench.state.is_ok());
    bench.pass(300, &[0, 1]);
    assert!(bench.state.is_ok());
    bench.pass(2 * T, &[]);
    assert!(!bench.state.is_ok(), "alone among three");
    bench.pass(T - 200, &[0, 1]);
    assert!(!bench.state.is_ok());
    bench.pass(500, &[0, 1]);
    assert!(bench.state.is_ok());
}

#[test]
fn an_uncovered_slot_puts_the_cluster_out_of_order() {
    let mut bench = Bench::new(&[header(b'a', 2, 100..16384)]);
    bench.pass(2200, &[0]);
    assert!(bench.state.is_ok());
    let now_ms = bench.now_ms;
    bench.state.del_slots(&[b"5"], now_ms).unwrap();
    bench.state.drain_effects();
    assert!(!bench.state.is_ok());
}

/// Two peers that, together with this node, own all slots.
fn covering() -> [Header; 2] {
    [header(b'a', 2, 100..8000), header(b'b', 3, 8000..16384)]
}

#[test]
fn a_primary_that_was_away_shortly_serves_once_the_others_have_answered() {
    // How long the node was away, which nodes answer, and whether it must serve soon.
    let cases: [(u64, &[usize], bool); 4] = [
        (T / 4, &[0], true),
        (T / 4, &[], false),
        (3 * T, &[0, 1], false),
        (0, &[0, 1], true),
    ];
    for (away_ms, answering, is_soon) in cases {
        let mut bench = Bench::new(&covering());
        bench.pass(3 * T, &[0, 1]);
        assert!(bench.state.is_ok());
        let heard_ms = bench.state.heard_ms();
        assert!(bench.now_ms - heard_ms <= T, "they are asked often enough");
        bench.now_ms += away_ms;
        bench.restart(heard_ms);
        bench.pass(300, answering);
        assert_eq!(bench.state.is_ok(), is_soon, "away for {away_ms} ms");
        bench.pass(2000, &[0, 1]);
        assert!(bench.state.is_ok());
    }
}

#[test]
fn a_primary_whose_replica_is_silent_may_have_been_replaced() {
    let mut replica = header(b'r', 0, 0..0);
    (replica.flags, replica.primary) = (NodeFlags::REPLICA, Some(id(b'm')));
    let mut bench = Bench::new(&[&covering()[..], &[replica]].concat());
    bench.pass(3 * T, &[0, 1, 2]);
    let heard_ms = bench.state.heard_ms();
    bench.restart(heard_ms);
    bench.pass(300, &[0, 1]);
    assert!(!bench.state.is_ok());
    bench.pass(2000, &[0, 1]);
    assert!(bench.state.is_ok());
}
