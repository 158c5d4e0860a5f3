//! A client that has the reply to its write is told the truth about the replicas, too: one that keeps up has the write, even
//! if the primary is killed right behind the reply, and shows it to whoever asks next.

use eagledb_tests::replicas::{LONG, assert_same, follow, wait_linked, wait_online};
use eagledb_tests::{Client, Kind, Launch, Server, number_from_env, wait_until};
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const KINDS: [Kind; 2] = [Kind::EagleDb, Kind::Redis];

fn pair(primary: Kind, replica: Kind) -> (Server, Server) {
    let primary = Launch::of(primary).option("repl-diskless-sync-delay", "0");
    let primary = primary.start();
    let replica = Launch::of(replica).start();
    follow(&replica, &primary);
    wait_online(&primary);
    wait_shown(&primary, &replica);
    (primary, replica)
}

/// Waits until the replica follows the stream.
fn wait_shown(primary: &Server, replica: &Server) {
    let (mut client, mut follower) = (primary.client(), replica.client());
    let value = client.call(&["INCR", "begun"]).int().to_string();
    wait_until("the replica to follow", LONG, || {
        let shown = follower.call(&["GET", "begun"]);
        !shown.is_nil() && shown.text() == value
    });
}

/// Writes at the primary and asks the replica at once. Returns how often it had the value before.
///
/// In every second round, the replica's connection has an earlier request under way, as if several threads of an application shared it.
///
/// On a busy machine, the replica's thread for the stream may get no processor for a long time. A read then stops waiting for that thread,
/// and so do the next reads until the thread runs again (`repl/follow/arrivals.rs`). Those reads are not counted, but they must be few.
fn count_old(primary: &Server, replica: &Server, key: &str, rounds: u64) -> u64 {
    /// How long a read waits for the stream, according to `replication.md`.
    const PATIENCE: Duration = Duration::from_millis(100);
    let (mut client, mut follower) = (primary.client(), replica.client());
    let mut value = 0;
    // Returns whether the replica shows the write, or `None` if the round took so long that the replica may have stopped waiting.
    let mut shows_next_write = || {
        value += 1;
        let (is_shared, begun) = (value % 2 == 0, Instant::now());
        if is_shared {
            follower.send(&["PING"]).unwrap();
            follower.flush().unwrap();
        }
        client.call(&["SET", key, &value.to_string()]).assert_ok();
        let mut shown = follower.call(&["GET", key]);
        if is_shared {
            // The first reply was that of PING.
            shown = follower.receive().unwrap();
        }
        let is_new = !shown.is_nil() && shown.text() == value.to_string();
        (begun.elapsed() < PATIENCE).then_some(is_new)
    };
    let (mut old, mut stalls) = (0, 0);
    for _ in 0..rounds {
        match shows_next_write() {
            Some(is_new) => old += u64::from(!is_new),
            None => {
                stalls += 1;
                // Reads wait again only once the stream's thread has recorded its progress. A second write proves that it has.
                wait_until("the stalled replica to show two writes", LONG, || {
                    (0..2).all(|_| shows_next_write() == Some(true))
                });
            }
        }
    }
    assert!(
        stalls <= rounds / 30,
        "{stalls} of {rounds} reads have stalled"
    );
    old
}

/// Writes pipelines until told to stop. Each time it waits for the replica, or that would fall behind on a busy machine.
fn write_beside(mut client: Client, name: usize, is_over: &AtomicBool) {
    let commands: Vec<_> = (0..8)
        .map(|number| {
            vec![
                "SET".to_owned(),
                format!("{name}:{number}"),
                "x".repeat(100),
            ]
        })
        .collect();
    while !is_over.load(Ordering::Relaxed) {
        client.run_all(&commands);
        client.call(&["WAIT", "1", "1000"]).assert_no_error();
    }
}

#[test]
fn a_replica_has_all_that_a_killed_primary_had_acknowledged() {
    let rounds = number_from_env("EAGLEDB_IN_STEP_KILLS").unwrap_or(20);
    for kind in KINDS {
        let (mut primary, replica) = pair(Kind::EagleDb, kind);
        let mut follower = replica.client();
        let mut lost = 0;
        for round in 0..rounds {
            let mut client = primary.client();
            let mut last = String::new();
            for number in 0..20 + round % 7 {
                last = format!("{round}.{number}");
                client.call(&["SET", "key", &last]).assert_ok();
            }
            primary.kill9();
            wait_until("the replica to see the end of the link", LONG, || {
                follower.info("master_link_status") == "down"
            });
            lost += u64::from(follower.call(&["GET", "key"]).text() != last);
            primary.start();
            wait_linked(&replica);
            wait_shown(&primary, &replica);
        }
        assert_eq!(
            lost, 0,
            "of {rounds} last writes, with {kind:?} as the replica"
        );
    }
}

#[test]
fn a_replica_shows_what_was_acknowledged_before_it_is_asked() {
    let rounds = number_from_env("EAGLEDB_IN_STEP_ROUNDS").unwrap_or(1000);
    // A redis-server that got the processor late may look at the client first.
    for kind in KINDS {
        let (primary, replica) = pair(kind, Kind::EagleDb);
        let old = count_old(&primary, &replica, "key", rounds);
        assert_eq!(old, 0, "of {rounds}, behind {kind:?}");
    }
}

#[test]
fn a_replica_shows_it_while_others_write_pipelines() {
    let (primary, replica) = pair(Kind::EagleDb, Kind::EagleDb);
    let is_over = AtomicBool::new(false);
    let old = std::thread::scope(|threads| {
        for name in 0..3 {
            let (client, is_over) = (primary.client(), &is_over);
            threads.spawn(move || write_beside(client, name, is_over));
        }
        let old = count_old(&primary, &replica, "key", 1000);
        is_over.store(true, Ordering::Relaxed);
        old
    });
    assert_eq!(old, 0);
    assert_same(&primary, &replica);
}

#[test]
fn nobody_waits_for_a_replica_that_takes_nothing() {
    for kind in KINDS {
        let (primary, replica) = pair(Kind::EagleDb, kind);
        let mut client = primary.client();
        replica.signal(Signal::STOP);
        // More than its socket holds, and than the log ring.
        for number in 0..400 {
            let key = format!("key:{number}");
            client
                .call(&["SET", &key, &"x".repeat(100 << 10)])
                .assert_ok();
        }
        replica.signal(Signal::CONT);
        assert_same(&primary, &replica);
        assert_eq!(client.info("sync_full"), "1");
        if kind == Kind::EagleDb {
            wait_shown(&primary, &replica);
            let old = count_old(&primary, &replica, "key", 300);
            assert_eq!(old, 0, "it is in step again");
        }
    }
}
