//! TS.READ with BLOCK: what ends the wait, and with which reply.

use eagledb_tests::extremes::begin;
use eagledb_tests::replicas::{follow, wait_online};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Server, wait_until};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(20);

fn run(client: &mut Client, lines: &str) {
    for line in lines.split_terminator("; ") {
        must_run(client, line);
    }
}

/// Returns two clients that wait with this request.
fn block(server: &Server, request: &str) -> [Client; 2] {
    let (readers, mut client) = ([(); 2].map(|()| begin(server, request)), server.client());
    wait_until("the clients block", PATIENCE, || {
        client.info("blocked_clients") == "2"
    });
    readers
}

fn assert_replies(readers: [Client; 2], due: &str, case: &str) {
    for mut reader in readers {
        let reply = reader.receive_within(PATIENCE).expect(case);
        assert_eq!(format!("{reply:?}"), due, "{case}");
    }
}

#[test]
fn samples_and_the_end_of_the_key_end_a_wait() {
    const RULE: &str = "TS.CREATE s; TS.CREATE k; TS.CREATERULE s k AGGREGATION sum 10";
    const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    let launch = Launch::eagledb().option("worker-threads", "2");
    let server = launch.on_all_threads().start();
    let mut client = server.client();
    for (before, options, change, due) in [
        ("", "$ BLOCK 0 1", "TS.ADD k 0 1", "[[:0, +1]]"),
        (
            "",
            "- BLOCK 0 1",
            "FLUSHALL; TS.CREATE k; TS.ADD k 1 1",
            "[[:1, +1]]",
        ),
        (
            "TS.ADD k 5 1",
            "$ BLOCK 0 1",
            "TS.ADD k 4 2; TS.ADD k 6 3",
            "[[:6, +3]]",
        ),
        (
            "TS.ADD k 5 1",
            "+ BLOCK 0 2",
            "TS.INCRBY k 2 TIMESTAMP 6",
            "[[:5, +1], [:6, +3]]",
        ),
        (
            "TS.ADD k 5 1",
            "2 BLOCK 0 2",
            "TS.ADD k 1 9; TS.ADD k 3 2",
            "[[:3, +2], [:5, +1]]",
        ),
        (
            "TS.CREATE k",
            "- MAX_COUNT 2 BLOCK 0 2",
            "TS.ADD k 1 1; TS.MADD k 2 2 k 3 3",
            "[[:1, +1], [:2, +2]]",
        ),
        (
            RULE,
            "$ BLOCK 0 1",
            "TS.MADD s 1 2 s 2 3; TS.ADD s 10 1",
            "[[:0, +5]]",
        ),
        ("TS.ADD s 1 1", "- BLOCK 0 1", "RENAME s k", "[[:1, +1]]"),
        (
            "TS.ADD s 1 1; TS.CREATE k",
            "- BLOCK 0 1",
            "COPY s k REPLACE",
            "[[:1, +1]]",
        ),
        (
            "",
            "- BLOCK 0 1",
            "SELECT 1; TS.ADD k 1 1; SWAPDB 0 1; SELECT 0",
            "[[:1, +1]]",
        ),
        ("TS.ADD k 1 1", "- BLOCK 0 2", "DEL k", "[]"),
        ("TS.ADD k 1 1", "- BLOCK 0 2", "UNLINK k", "[]"),
        ("TS.ADD k 1 1", "- BLOCK 0 2", "RENAME k s", "[]"),
        ("TS.ADD k 1 1", "- BLOCK 0 2", "PEXPIRE k 1", "[]"),
        ("TS.ADD k 1 1", "- BLOCK 0 2", "FLUSHALL", "[]"),
        ("", "- BLOCK 0 1", "TS.CREATE k; DEL k", "[]"),
        ("TS.ADD k 1 1", "- BLOCK 0 2", "SET k text", WRONG_TYPE),
    ] {
        must_run(&mut client, "FLUSHALL");
        run(&mut client, before);
        let readers = block(&server, &format!("TS.READ k {options}"));
        run(&mut client, change);
        assert_replies(readers, due, change);
    }
}

#[test]
fn a_timeout_replies_what_has_come() {
    let server = Launch::eagledb().start();
    let (mut client, mut reader) = (server.client(), server.client());
    run(&mut client, "TS.CREATE k CHUNK_SIZE 48");
    let id = must(&mut reader, "CLIENT ID").int();
    let words = ["TS.READ", "k", "100", "BLOCK", "0", "401"];
    reader.send(&words).unwrap();
    reader.flush().unwrap();
    wait_until("the client blocks", PATIENCE, || {
        client.info("blocked_clients") == "1"
    });
    for time in 0..500 {
        must_run(&mut client, &format!("TS.ADD k {time} 0.{time}7"));
    }
    assert_eq!(must(&mut client, &format!("CLIENT UNBLOCK {id}")).int(), 1);
    let due = must(&mut client, "TS.RANGE k 100 +");
    assert_eq!(due.items().len(), 400);
    assert_eq!(reader.receive_within(PATIENCE).unwrap(), due);
    for options in ["BLOCK 0 400", "BLOCK 1 401", "BLOCK 1500 401"] {
        assert_eq!(must(&mut reader, &format!("TS.READ k 100 {options}")), due);
    }
}

#[test]
fn a_replica_wakes_its_readers() {
    let [primary, replica] = [(); 2].map(|()| Launch::eagledb().start());
    let mut client = primary.client();
    follow(&replica, &primary);
    wait_online(&primary);
    for (change, due) in [
        ("TS.ADD k 1 1", "[[:1, +1]]"),
        ("TS.ADD k 2 2", "[[:2, +2]]"),
        ("DEL k", "[]"),
    ] {
        let readers = block(&replica, "TS.READ k $ BLOCK 0 1");
        run(&mut client, change);
        assert_replies(readers, due, change);
    }
}
