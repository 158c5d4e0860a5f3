//! Values longer than what may wait for a replica (`client-output-buffer-limit`) reach it all the same: a snapshot is no
//! output that piles up. The stream behind it still counts, as on redis-server 7.0.15.

use eagledb_tests::replicas::{LONG, assert_same, follow};
use eagledb_tests::{Client, Kind, Launch, Server, wait_until};
use rustix::process::Signal;

const MIB: usize = 1 << 20;

/// Much more than the limit, and than sockets hold.
const VALUE_BYTES: usize = 48 * MIB;

fn limited(kind: Kind, diskless: &str) -> Launch {
    Launch::of(kind)
        .option("repl-diskless-sync", diskless)
        .option("repl-diskless-sync-delay", "0")
        .option("client-output-buffer-limit", "replica 4mb 4mb 1")
        // So that the snapshot is as long as the data.
        .option("rdbcompression", "no")
}

fn fill(client: &mut Client) {
    let value = vec![b'v'; VALUE_BYTES];
    client.call(&[&b"SET"[..], b"long", &value]).assert_ok();
    for first in (0..200_000).step_by(1000) {
        let mut add = vec!["SADD".to_owned(), "many".to_owned()];
        add.extend((first..first + 1000).map(|number| format!("a member of the set: {number}")));
        client.call(&add).assert_no_error();
    }
}

#[test]
fn a_replica_gets_what_is_longer_than_its_output_limit() {
    for diskless in ["yes", "no"] {
        let primary = limited(Kind::EagleDb, diskless).start();
        fill(&mut primary.client());
        for kind in [Kind::Redis, Kind::EagleDb] {
            let replica = Launch::of(kind).start();
            follow(&replica, &primary);
            assert_same(&primary, &replica);
        }
        let full = primary.client().info("sync_full");
        assert_eq!(full, "2", "no link was closed:\n{}", primary.log());
    }
}

/// Writes more than the limit while a new replica, which is stopped, takes its snapshot. Waits until the link is closed.
fn stream_too_much(primary: &Server) {
    let replica = Launch::redis().start();
    let mut client = primary.client();
    let port = primary.port().to_string();
    let mut follower = replica.client();
    follower
        .call(&["REPLICAOF", "127.0.0.1", &port])
        .assert_ok();
    wait_until("the snapshot to be on its way", LONG, || {
        let line = client.call(&["INFO", "replication"]).text();
        line.contains("state=send_bulk") || line.contains("state=wait_bgsave")
    });
    replica.signal(Signal::STOP);
    for number in 0..24 {
        let key = format!("key:{number}");
        client.call(&["SET", &key, &"x".repeat(MIB)]).assert_ok();
    }
    let told = "scheduled to be closed ASAP for overcoming of output buffer limits";
    wait_until("the link to be closed", LONG, || {
        primary.log().contains(told)
    });
}

#[test]
fn the_stream_behind_a_snapshot_still_counts() {
    for kind in [Kind::EagleDb, Kind::Redis] {
        let primary = limited(kind, "no").start();
        fill(&mut primary.client());
        stream_too_much(&primary);
    }
}

#[test]
fn a_slot_moves_with_a_value_longer_than_the_limits() {
    for [source, target] in [
        [Kind::EagleDb, Kind::EagleDb],
        [Kind::EagleDb, Kind::Redis],
        [Kind::Redis, Kind::EagleDb],
    ] {
        let limits = "normal 4mb 4mb 1 replica 4mb 4mb 1";
        let start = |kind| {
            let launch = Launch::of(kind).option("client-output-buffer-limit", limits);
            launch.start()
        };
        let (source, target) = (start(source), start(target));
        let mut client = source.client();
        fill(&mut client);
        let port = target.port().to_string();
        for key in ["long", "many"] {
            let reply = client.call(&["MIGRATE", "127.0.0.1", &port, key, "0", "20000"]);
            assert_eq!(reply.text(), "OK", "{key}");
        }
        let mut client = target.client();
        assert_eq!(client.call(&["STRLEN", "long"]).int(), VALUE_BYTES as i64);
        assert_eq!(client.call(&["SCARD", "many"]).int(), 200_000);
    }
}
