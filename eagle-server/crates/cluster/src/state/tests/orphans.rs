//! Replica migration.

use super::*;

/// Whether this node has moved after `after_ms`. It is one of two replicas of b; the only replica of a has failed.
fn moves(config: Config, after_ms: u64) -> bool {
    let replica = |letter, epoch, slots, primary| Header {
        primary: Some(id(primary)),
        flags: NodeFlags::REPLICA,
        ..header(letter, epoch, slots)
    };
    let mut bench = Bench::new(&[
        header(b'a', 2, 100..200),
        header(b'b', 3, 200..300),
        replica(b's', 2, 100..200, b'a'),
        replica(b'z', 3, 200..300, b'b'),
    ]);
    let now_ms = bench.now_ms;
    let config = Config {
        node_timeout_ms: T,
        require_full_coverage: false,
        ..config
    };
    bench.state.set_config(config, now_ms);
    bench.state.flush_slots(true, now_ms).unwrap();
    let to = id(b'b');
    bench.state.replicate(to.as_bytes(), true, now_ms).unwrap();
    assert!(!moved(&bench.pass(8000, &[0, 1, 2, 3])), "a has a replica");
    bench.say(0, &Body::Fail(id(b's')));
    moved(&bench.pass(after_ms, &[0, 1, 3]))
}

fn moved(effects: &[Effect]) -> bool {
    let is_move = |effect: &Effect| matches!(effect, Effect::BecomeReplicaOf { primary, .. } if *primary == id(b'a'));
    effects.iter().any(is_move)
}

#[test]
fn a_spare_replica_moves_to_a_primary_without_any() {
    assert!(!moves(Config::default(), 4000), "it may come back");
    assert!(moves(Config::default(), 6000));
}

#[test]
fn a_replica_that_is_needed_stays() {
    let barrier = Config {
        migration_barrier: 2,
        ..Config::default()
    };
    assert!(!moves(barrier, 10_000));
    let forbidden = Config {
        allow_replica_migration: false,
        ..Config::default()
    };
    assert!(!moves(forbidden, 10_000));
}
