//! WAITAOF says that writes are in synced append-only files only when they are. And BGSAVE CANCEL.

use eagledb_tests::replicas::{LONG, assert_same, follow};
use eagledb_tests::{Client, Kind, Launch, Reply, Server, wait_until};

const FOREVER: &str = "60000";

fn logging(kind: Kind, policy: &str) -> Server {
    let launch = Launch::of(kind).option("repl-diskless-sync-delay", "0");
    launch
        .option("appendonly", "yes")
        .option("appendfsync", policy)
        .start()
}

fn counts(reply: &Reply) -> (i64, i64) {
    (reply.items()[0].int(), reply.items()[1].int())
}

fn write_and_wait(client: &mut Client, words: [&str; 3]) -> (i64, i64) {
    client.call(&["INCR", "n"]).assert_no_error();
    counts(&client.call(&[&["WAITAOF"], &words[..]].concat()))
}

fn set(server: &Server, name: &str, value: &str) {
    server
        .client()
        .call(&["CONFIG", "SET", name, value])
        .assert_ok();
}

/// Makes a replica, and waits until it has written a base of the primary's data.
fn follow_with_base(replica: &Server, primary: &Server) {
    follow(replica, primary);
    wait_until("a new base", LONG, || {
        let log = replica.log_since_start();
        let later = log.split_once("a new append-only file is started");
        later.is_some_and(|(_, later)| later.contains("AOF rewrite finished successfully"))
    });
}

/// Sends a WAITAOF that must block.
fn begin_wait(server: &Server, words: [&str; 2]) -> Client {
    let mut client = server.client();
    client.call(&["INCR", "n"]).assert_no_error();
    client.send(&["WAITAOF", words[0], words[1], "0"]).unwrap();
    client.flush().unwrap();
    let mut other = server.client();
    wait_until("the client to block", LONG, || {
        other.info("blocked_clients") == "1"
    });
    client
}

#[test]
fn a_write_counts_once_it_is_synced() {
    // Without a pool, replies wait for the file too, but not for the disk.
    for pool in [None, Some("")] {
        let launch = Launch::eagledb()
            .option("appendonly", "yes")
            .option("appendfsync", "no");
        let server = pool
            .iter()
            .fold(launch, |launch, path| launch.option("pool-path", path))
            .start();
        let mut client = server.client();
        assert_eq!(write_and_wait(&mut client, ["1", "0", "20"]), (0, 0));
        let mut waiting = begin_wait(&server, ["1", "0"]);
        set(&server, "appendfsync", "everysec");
        assert_eq!(counts(&waiting.receive().unwrap()), (1, 0));
        set(&server, "appendfsync", "always");
        assert_eq!(write_and_wait(&mut client, ["1", "0", FOREVER]), (1, 0));
        assert_eq!(write_and_wait(&mut client, ["1", "1", "1"]).1, 0);
    }
}

#[test]
fn with_appendfsync_always_a_write_counts_from_its_reply_on() {
    let server = logging(Kind::EagleDb, "always");
    let mut client = server.client();
    assert_eq!(write_and_wait(&mut client, ["1", "0", FOREVER]), (1, 0));
    for _ in 0..500 {
        assert_eq!(write_and_wait(&mut client, ["0", "0", "0"]), (1, 0));
    }
}

#[test]
fn files_count_only_with_their_base() {
    const OFF: &str = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";
    let server = Launch::eagledb().option("appendfsync", "always").start();
    let mut client = server.client();
    assert_eq!(client.call(&["WAITAOF", "1", "0", "0"]).expect_error(), OFF);
    assert_eq!(write_and_wait(&mut client, ["0", "0", "0"]), (0, 0));
    for number in 0..2000 {
        client.send(&["SET", &number.to_string(), "v"]).unwrap();
    }
    client.flush().unwrap();
    (0..2000).for_each(|_| client.receive().unwrap().assert_ok());
    set(&server, "rdb-key-save-delay", "100000");
    set(&server, "appendonly", "yes");
    assert_eq!(write_and_wait(&mut client, ["1", "0", "1100"]), (0, 0));
    let mut waiting = begin_wait(&server, ["1", "0"]);
    set(&server, "appendonly", "no");
    assert_eq!(waiting.receive().unwrap().expect_error(), OFF);
    set(&server, "rdb-key-save-delay", "0");
    set(&server, "appendonly", "yes");
    assert_eq!(write_and_wait(&mut client, ["1", "0", FOREVER]), (1, 0));
}

#[test]
fn only_replicas_that_sync_are_counted() {
    let primary = logging(Kind::EagleDb, "always");
    // Redis 7.0 syncs, but does not tell.
    let replicas = [
        logging(Kind::EagleDb, "always"),
        logging(Kind::EagleDb, "no"),
        logging(Kind::Redis, "always"),
    ];
    follow(&replicas[2], &primary);
    for replica in &replicas[..2] {
        follow_with_base(replica, &primary);
    }
    let mut client = primary.client();
    assert_eq!(write_and_wait(&mut client, ["1", "1", FOREVER]), (1, 1));
    assert_eq!(client.call(&["WAIT", "3", FOREVER]).int(), 3);
    assert!(write_and_wait(&mut client, ["1", "2", "200"]).1 < 2);
    let mut waiting = begin_wait(&primary, ["0", "2"]);
    set(&replicas[1], "appendfsync", "always");
    assert_eq!(counts(&waiting.receive().unwrap()), (1, 2));
    let refusal = replicas[0]
        .client()
        .call(&["WAITAOF", "0", "0", "0"])
        .expect_error();
    assert!(
        refusal.starts_with("ERR WAITAOF cannot be used with replica"),
        "{refusal}"
    );
    client.call(&["MULTI"]).assert_ok();
    client.call(&["WAITAOF", "1", "3", "0"]).assert_no_error();
    assert!(counts(&client.call(&["EXEC"]).items()[0]).1 < 3);
}

/// What a replica had synced of another history must not be taken for the new primary's stream.
#[test]
fn a_former_history_confirms_nothing() {
    let (primary, replica) = (
        logging(Kind::EagleDb, "always"),
        logging(Kind::EagleDb, "always"),
    );
    let mut former = replica.client();
    former
        .call(&["SET", "long", &"x".repeat(100_000)])
        .assert_ok();
    assert_eq!(write_and_wait(&mut former, ["1", "0", FOREVER]), (1, 0));
    set(&replica, "appendfsync", "no");
    let mut client = primary.client();
    client.call(&["INCR", "n"]).assert_no_error();
    follow_with_base(&replica, &primary);
    // The base has it, although nothing else is synced.
    assert_eq!(counts(&client.call(&["WAITAOF", "0", "1", FOREVER])).1, 1);
    assert_eq!(write_and_wait(&mut client, ["0", "1", "200"]).1, 0);
}

#[test]
fn a_primary_of_7_0_takes_the_longer_acknowledgement() {
    let (primary, replica) = (logging(Kind::Redis, "no"), logging(Kind::EagleDb, "always"));
    follow_with_base(&replica, &primary);
    let mut client = primary.client();
    // It does not know `REPLCONF version`, by which a replica asks Valkey for its own format.
    let errors = client.info("total_error_replies");
    for _ in 0..3 {
        client.call(&["INCR", "n"]).assert_no_error();
        assert_eq!(client.call(&["WAIT", "1", FOREVER]).int(), 1);
    }
    assert_same(&primary, &replica);
    assert_eq!(client.info("total_error_replies"), errors);
}

#[test]
fn a_cancelled_snapshot_leaves_no_file_and_stops_no_writes() {
    let server = Launch::eagledb()
        .option("rdb-key-save-delay", "100000")
        .start();
    let mut client = server.client();
    let set = |number: u32| vec!["SET".to_owned(), number.to_string(), "v".to_owned()];
    client.run_all(&(0..2000).map(set).collect::<Vec<_>>());
    client.call(&["BGSAVE"]).assert_no_error();
    assert_eq!(
        client.call(&["BGSAVE", "CANCEL"]).text(),
        "Background saving cancelled"
    );
    wait_until("the snapshot to end", LONG, || {
        client.info("rdb_bgsave_in_progress") == "0"
    });
    assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
    assert!(!server.dir().join("dump.rdb").exists());
    let refusal = client.call(&["BGSAVE", "CANCEL"]).expect_error();
    assert_eq!(
        refusal,
        "ERR Background saving is currently not in progress or scheduled"
    );
}
