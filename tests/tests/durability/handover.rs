//! A replica replaces its primary on request: by FAILOVER, or by Redis Sentinel.

use std::time::Duration;

use eagledb_tests::replicas::{LONG, assert_same, fill, follow, generate, number, wait_online};
use eagledb_tests::{Client, Kind, Launch, Server, wait_for, wait_until};

fn is_primary(client: &mut Client) -> bool {
    client.info("role") == "master"
}

#[test]
fn a_primary_and_its_replica_change_places() {
    for (first, second) in [
        (Kind::EagleDb, Kind::Redis),
        (Kind::Redis, Kind::EagleDb),
        (Kind::EagleDb, Kind::EagleDb),
    ] {
        let [one, other] = [first, second].map(|kind| Launch::of(kind).start());
        fill(&one);
        follow(&other, &one);
        // There and back again.
        for (from, to) in [(&one, &other), (&other, &one)] {
            generate(from, 7, 200);
            wait_online(from);
            let (mut old, mut new) = (from.client(), to.client());
            let port = to.port().to_string();
            old.call(&["FAILOVER", "TO", "127.0.0.1", &port])
                .assert_ok();
            wait_until("the replica to take over", LONG, || {
                old.info("master_failover_state") == "no-failover" && is_primary(&mut new)
            });
            wait_until("the old primary to follow", LONG, || {
                old.info("master_link_status") == "up"
            });
            assert_same(to, from);
            assert_eq!(number(&mut new, "sync_partial_ok"), 1, "{}", to.log());
        }
        let snapshots =
            number(&mut one.client(), "sync_full") + number(&mut other.client(), "sync_full");
        assert_eq!(snapshots, 1, "the first");
    }
}

/// The reply to a command that is sent again if the connection ends: Sentinel disconnects the clients of servers that it
/// reconfigures.
fn insist(server: &Server, words: &[&str]) -> String {
    wait_for("a reply", LONG, || server.client().try_call(words).ok()).text()
}

fn replication_of(server: &Server) -> String {
    insist(server, &["INFO", "replication"])
}

#[test]
fn sentinels_find_a_dead_primary_and_bring_it_back() {
    let quickly = || Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let mut primary = quickly().start();
    let replicas = [(); 2].map(|()| quickly().start());
    for replica in &replicas {
        follow(replica, &primary);
    }
    let config = format!(
        "sentinel monitor data 127.0.0.1 {} 2\nsentinel down-after-milliseconds data 2000\n\
         sentinel failover-timeout data 10000\n",
        primary.port()
    );
    let sentinels = [(); 3].map(|()| Launch::sentinel(&config).start());
    let mut clients = sentinels.each_ref().map(|sentinel| sentinel.client());
    wait_until("the sentinels to know all", LONG, || {
        clients.iter_mut().all(|client| {
            let mut count = |of: &str| client.call(&["SENTINEL", of, "data"]).items().len();
            (count("sentinels"), count("replicas")) == (2, 2)
        })
    });
    primary.client().call(&["SET", "key", "value"]).assert_ok();
    assert_same(&primary, &replicas[0]);
    assert_same(&primary, &replicas[1]);
    primary.kill9();
    let primaries = || {
        let is_primary = |server: &&Server| replication_of(server).contains("role:master");
        replicas.iter().filter(is_primary).count()
    };
    wait_until("a replica to take over", LONG, || primaries() == 1);
    primary.start();
    // Sentinel waits a while before it reconfigures the old primary.
    wait_until(
        "the old primary to follow",
        Duration::from_secs(120),
        || replication_of(&primary).contains("master_link_status:up"),
    );
    for server in replicas.iter().chain([&primary]) {
        assert_eq!(insist(server, &["GET", "key"]), "value");
    }
    assert_eq!(primaries(), 1);
}
