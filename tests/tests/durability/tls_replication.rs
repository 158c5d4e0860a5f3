//! Replicas that reach their primary over TLS (`tls-replication`), also beside redis-server and its sentinels.

use eagledb_tests::replicas::{LONG, assert_same, fill, follow, number, wait_linked, wait_online};
use eagledb_tests::{Certificates, Kind, Launch, Server, wait_until};

fn launch(kind: Kind, certificates: &Certificates) -> Launch {
    Launch::of(kind)
        .tls(certificates)
        .option("tls-replication", "yes")
        .option("repl-diskless-sync-delay", "0")
}

fn is_primary(server: &Server) -> bool {
    // Sentinel disconnects the clients of servers that it reconfigures.
    let info = server.client().try_call(&["INFO", "replication"]);
    info.is_ok_and(|info| info.text().contains("role:master"))
}

#[test]
fn data_and_roles_go_both_ways() {
    let certificates = Certificates::make();
    for (first, second) in [(Kind::Redis, Kind::EagleDb), (Kind::EagleDb, Kind::EagleDb)] {
        let [one, other] = [first, second].map(|kind| launch(kind, &certificates).start());
        fill(&one);
        // Many records of TLS, in the snapshot and in the stream.
        let long = ["SETRANGE", "long", "3000000", "x"];
        one.client()
            .call(&["DEBUG", "POPULATE", "2000", "key", "500"])
            .assert_ok();
        follow(&other, &one);
        for (from, to) in [(&one, &other), (&other, &one)] {
            from.client().call(&long).int();
            let value = from.client().call(&["GET", "long"]).text();
            from.client().call(&["SET", "copy", &value]).assert_ok();
            assert_same(from, to);
            wait_online(from);
            // The primary knows the replica by the port that it has announced.
            let port = to.port().to_string();
            from.client()
                .call(&["FAILOVER", "TO", "127.0.0.1", &port])
                .assert_ok();
            wait_until("the replica to take over", LONG, || is_primary(to));
            wait_linked(from);
        }
        let snapshots = |server: &Server| number(&mut server.client(), "sync_full");
        assert_eq!(snapshots(&one) + snapshots(&other), 1, "the first");
    }
}

#[test]
fn a_snapshot_of_redis_comes_whole_from_its_disk_too() {
    let certificates = Certificates::make();
    let primary = launch(Kind::Redis, &certificates).option("repl-diskless-sync", "no");
    let [primary, replica] = [primary, launch(Kind::EagleDb, &certificates)].map(Launch::start);
    fill(&primary);
    follow(&replica, &primary);
    assert_same(&primary, &replica);
}

#[test]
fn a_replica_says_why_it_has_no_link() {
    let (own, foreign) = (Certificates::make(), Certificates::make());
    let with_tls = launch(Kind::EagleDb, &own).start();
    let plain = Launch::eagledb().start();
    let stranger = launch(Kind::Redis, &foreign).start();
    for (replica, primary, why) in [
        (&with_tls, &stranger, "no trusted authority has issued it"),
        (&plain, &stranger, "set tls-replication yes"),
    ] {
        let port = primary.port().to_string();
        let mut client = replica.client();
        client.call(&["REPLICAOF", "127.0.0.1", &port]).assert_ok();
        wait_until(why, LONG, || replica.log().contains(why));
        assert_eq!(client.info("master_link_status"), "down");
        assert!(!replica.log().contains("out of sync"));
    }
}

#[test]
fn migrate_follows_tls_cluster_and_logs_why_it_fails() {
    let (own, foreign) = (Certificates::make(), Certificates::make());
    let source = Launch::eagledb()
        .tls(&own)
        .option("tls-cluster", "yes")
        .start();
    let [friend, stranger] = [&own, &foreign].map(|of| Launch::redis().tls(of).start());
    let mut client = source.client();
    let long = "x".repeat(8 << 20);
    client.call(&["SET", "key", &long]).assert_ok();
    client
        .call(&["CONFIG", "SET", "rdbcompression", "no"])
        .assert_ok();
    let mut migrate = |to: &Server| {
        client.call(&[
            "MIGRATE",
            "127.0.0.1",
            &to.port().to_string(),
            "key",
            "0",
            "30000",
        ])
    };
    assert!(migrate(&stranger).expect_error().starts_with("IOERR"));
    assert!(
        source
            .log()
            .contains("has failed: certificate verify failed")
    );
    migrate(&friend).assert_ok();
    assert!(friend.client().call(&["GET", "key"]).text() == long);
}

#[test]
fn a_sentinel_replaces_a_dead_primary() {
    let certificates = Certificates::make();
    let [mut primary, replica] = [(); 2].map(|()| launch(Kind::EagleDb, &certificates).start());
    follow(&replica, &primary);
    wait_online(&primary);
    let config = format!(
        "sentinel monitor data 127.0.0.1 {} 1\nsentinel down-after-milliseconds data 3000\n\
         sentinel failover-timeout data 10000\ntls-replication yes\n",
        primary.port()
    );
    let sentinel = Launch::sentinel(&config).tls(&certificates).start();
    let mut client = sentinel.client();
    wait_until("the sentinel to hear from the replica", LONG, || {
        let replicas = client.call(&["SENTINEL", "REPLICAS", "data"]);
        let mut fields = replicas.items().iter().flat_map(|replica| replica.items());
        fields.any(|field| field.text() == "ok")
    });
    primary.kill9();
    wait_until("the replica to take over", LONG, || {
        let address = client.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "data"]);
        address.items()[1].text() == replica.port().to_string() && is_primary(&replica)
    });
}
