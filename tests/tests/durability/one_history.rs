//! A replication ID names one history. Whatever an administrator does with a primary's folder, a replica continues only
//! what it has, and after that both have the same data.

use eagledb_tests::replicas::{LONG, assert_same, follow, number, wait_linked};
use eagledb_tests::{FolderCopy, Kind, Launch, Server, wait_until};
use rustix::process::Signal;

/// A primary that keeps its data over a restart, and starts sending snapshots at once.
fn primary(kind: Kind) -> Server {
    let launch = Launch::of(kind)
        .option("save", "3600 1")
        .option("repl-diskless-sync-delay", "0");
    launch.start()
}

/// Sets `count` keys with this prefix.
fn write(server: &Server, prefix: &str, count: usize) {
    let mut client = server.client();
    for at in 0..count {
        client
            .call(&["SET", &format!("{prefix}:{at}"), prefix])
            .assert_ok();
    }
}

fn keys(server: &Server, pattern: &str) -> usize {
    server.client().call(&["KEYS", pattern]).items().len()
}

/// Waits until the replica has lost its link and has a new one.
fn wait_relinked(primary: &Server, replica: &Server) {
    let mut client = primary.client();
    wait_until("the replica to come back", LONG, || {
        client.info("connected_slaves") == "1"
    });
    wait_linked(replica);
}

#[test]
fn a_replica_does_not_keep_what_a_restore_of_its_primary_has_undone() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let mut primary = primary(kind);
        let replica = Launch::of(kind).start();
        follow(&replica, &primary);
        write(&primary, "old", 100);
        assert_same(&primary, &replica);
        assert!(primary.stop().success());
        let copy = FolderCopy::of(&primary);

        primary.start();
        wait_relinked(&primary, &replica);
        write(&primary, "undone", 500);
        assert_same(&primary, &replica);
        assert!(primary.stop().success());
        copy.put_into(&primary);

        // The replica comes back when more was written than was undone. So its position lies within the new stream.
        replica.signal(Signal::STOP);
        primary.start();
        write(&primary, "lately", 545);
        replica.signal(Signal::CONT);
        wait_relinked(&primary, &replica);
        assert_same(&primary, &replica);
        assert_eq!(keys(&replica, "undone:*"), 0, "{kind:?}");
        assert_eq!(keys(&replica, "lately:*"), 545, "{kind:?}");
    }
}

#[test]
fn a_clone_that_has_lived_on_takes_the_whole_dataset_of_the_one_it_follows() {
    let mut original = primary(Kind::EagleDb);
    let replica = Launch::eagledb().start();
    follow(&replica, &original);
    write(&original, "old", 100);
    assert_same(&original, &replica);
    assert!(original.stop().success());
    let mut clone = primary(Kind::EagleDb);
    assert!(clone.stop().success());
    FolderCopy::of(&original).put_into(&clone);

    original.start();
    clone.start();
    write(&clone, "clone", 50);
    write(&original, "original", 300);
    follow(&clone, &original);
    assert_same(&original, &clone);
    assert_eq!(keys(&clone, "clone:*"), 0);
}

#[test]
fn a_replica_that_misses_restarts_of_its_primary_continues() {
    let mut primary = primary(Kind::EagleDb);
    let replica = Launch::eagledb().start();
    follow(&replica, &primary);
    write(&primary, "key", 100);
    assert_same(&primary, &replica);
    let mut former = primary.client().info("master_replid");
    replica.signal(Signal::STOP);
    for _ in 0..3 {
        primary.kill9();
        primary.start();
        let mut client = primary.client();
        assert_eq!(client.info("master_replid2"), former);
        former = client.info("master_replid");
    }
    write(&primary, "later", 100);
    replica.signal(Signal::CONT);
    wait_relinked(&primary, &replica);
    assert_same(&primary, &replica);
    assert_eq!(primary.client().info("sync_full"), "0");
}

/// A primary that was replaced while it was down comes back as a replica. If it has nothing that the new primary lacks, it
/// needs no snapshot, whether or not it was a primary again for a moment.
#[test]
fn a_primary_that_was_replaced_continues_from_its_end() {
    let mut old = primary(Kind::EagleDb);
    let new = primary(Kind::EagleDb);
    follow(&new, &old);
    write(&old, "key", 100);
    assert_same(&old, &new);
    old.kill9();
    new.client().call(&["REPLICAOF", "NO", "ONE"]).assert_ok();
    write(&new, "later", 100);
    old.start();
    follow(&old, &new);
    assert_same(&new, &old);
    assert_eq!(number(&mut new.client(), "sync_full"), 0, "{}", old.log());
    assert_eq!(number(&mut new.client(), "sync_partial_ok"), 1);

    // With a write of its own it has another history.
    old.kill9();
    write(&new, "more", 100);
    old.start();
    write(&old, "own", 1);
    follow(&old, &new);
    assert_same(&new, &old);
    assert_eq!(keys(&old, "own:*"), 0);
    assert_eq!(number(&mut new.client(), "sync_full"), 1);
}
