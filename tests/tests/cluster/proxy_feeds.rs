//! Caches and subscribers at a forwarding node, while other nodes come, fail and change their roles.

use std::time::Duration;

use eagledb_tests::cache::{Cache, MODES};
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Cluster, Launch, Server, wait_until};

const WAIT: Duration = Duration::from_secs(30);

fn launch() -> Launch {
    Launch::eagledb()
        .option("cluster-routing", "proxy")
        .option("notify-keyspace-events", "KA")
        .option("repl-diskless-sync-delay", "0")
}

fn caches(node: &Server) -> [Cache; MODES.len()] {
    MODES.map(|mode| Cache::new(node.client(), mode).unwrap())
}

/// Reads the key until the server lets each cache keep it.
fn keep(caches: &mut [Cache], key: &str) {
    for cache in caches {
        wait_until("a copy to stay", WAIT, || {
            assert_eq!(cache.fetch(key).unwrap(), None);
            cache.listen().unwrap();
            cache.copies.contains_key(key)
        });
    }
}

fn wait_until_dropped(caches: &mut [Cache], key: &str) {
    for (cache, mode) in caches.iter_mut().zip(MODES) {
        wait_until(&format!("{mode:?} to drop {key}"), WAIT, || {
            cache.listen().unwrap();
            !cache.copies.contains_key(key)
        });
    }
}

#[test]
fn no_change_is_missed_at_a_broken_link_or_in_a_failover() {
    let mut cluster = Cluster::create(vec![launch(); 3]);
    let replica = cluster.add_replica(launch(), 2);
    let (mut old, mut new) = (cluster.nodes[2].client(), cluster.nodes[replica].client());

    // The replica reads at its primary, but gets no stream from it.
    let mut near = caches(&cluster.nodes[replica]);
    keep(&mut near, "foo");
    old.call(&["ACL", "SETUSER", "default", "-psync", "-sync"])
        .assert_ok();
    assert_eq!(old.call(&["CLIENT", "KILL", "TYPE", "replica"]).int(), 1);
    for value in ["1", "2"] {
        old.call(&["SET", "foo", value]).assert_ok();
        wait_until_dropped(&mut near, "foo");
        keep(&mut near, "foo");
    }
    old.call(&["ACL", "SETUSER", "default", "+@all"])
        .assert_ok();
    wait_until("the link", WAIT, || new.info("master_link_status") == "up");

    // The new primary has a write before any feed from it can begin, and the old one never gets that write.
    let mut far = caches(&cluster.nodes[0]);
    keep(&mut far, "foo");
    new.call(&[
        "ACL",
        "SETUSER",
        "default",
        "-psync",
        "-sync",
        "-client|tracking",
    ])
    .assert_ok();
    new.call(&["CLUSTER", "FAILOVER", "TAKEOVER"]).assert_ok();
    cluster.wait_agreed();
    new.call(&["SET", "foo", "3"]).assert_ok();
    wait_until_dropped(&mut far, "foo");
    wait_until_dropped(&mut near, "foo");

    // Without a feed the key can be read, but not kept.
    for cache in &mut far {
        assert_eq!(cache.fetch("foo").unwrap(), None);
        cache.listen().unwrap();
        assert!(cache.copies.is_empty());
    }
    let flushes = far[1].flushes;
    new.call(&["ACL", "SETUSER", "default", "+@all"])
        .assert_ok();
    keep(&mut far, "foo");
    assert!(far[1].flushes > flushes, "a feed that begins flushes");
}

#[test]
fn a_node_that_imports_its_first_slot_is_heard() {
    const EVENTS: &str = "__keyspace@0__:foo";
    let mut cluster = Cluster::create(vec![launch(); 3]);
    let new = cluster.add_master(launch());
    let slot = key_slot(b"foo").to_string();
    let mut caches = caches(&cluster.nodes[0]);
    caches[0]
        .call(&["SUBSCRIBE", EVENTS])
        .unwrap()
        .assert_no_error();
    keep(&mut caches, "foo");
    for (node, way, other) in [(new, "IMPORTING", 2), (2, "MIGRATING", new)] {
        let words = ["CLUSTER", "SETSLOT", &slot, way, &cluster.id(other)];
        cluster.nodes[node].client().call(&words).assert_ok();
    }
    let mut writer = cluster.nodes[1].client();
    for _ in 0..2 {
        writer.call(&["INCR", "foo"]).int();
        wait_until_dropped(&mut caches, "foo");
        for cache in &mut caches {
            assert_eq!(cache.fetch("foo").unwrap(), None);
        }
    }
    wait_until("an event", WAIT, || {
        writer.call(&["INCR", "foo"]).int();
        caches[0].listen().unwrap();
        caches[0].heard.contains(EVENTS)
    });
}

#[test]
fn a_dead_primary_costs_one_flush_and_spares_the_other_shards() {
    let mut cluster = Cluster::create(vec![launch(); 3]);
    let mut early = caches(&cluster.nodes[0]);
    keep(&mut early, "world");
    keep(&mut early, "foo");
    early.iter_mut().for_each(|cache| cache.flushes = 0);
    cluster.nodes[2].kill9();
    wait_until_dropped(&mut early, "foo");
    let mut late = caches(&cluster.nodes[0]);
    assert_eq!(late[0].call(&["PSUBSCRIBE", "*"]).unwrap().error(), None);
    let mut writer = cluster.nodes[1].client();
    for (caches, flushes) in [(&mut early, 1), (&mut late, 0)] {
        for _ in 0..10 {
            keep(caches, "world");
            assert!(caches[0].fetch("foo").unwrap().is_some());
            writer.call(&["INCR", "world"]).int();
            wait_until_dropped(caches, "world");
        }
        assert_eq!(
            caches.each_ref().map(|cache| cache.flushes),
            [flushes; MODES.len()]
        );
    }
}

/// Later dialects track the keys that a script reads, which only the node that runs it knows.
#[test]
fn a_script_without_declared_keys_leaves_no_copy() {
    let cluster = Cluster::create(vec![launch().option("dialect", "redis-8.0"); 3]);
    let mut cache = Cache::new(cluster.nodes[0].client(), &[]).unwrap();
    assert!(
        cache
            .call(&["EVAL", "return redis.call('get', 'foo')", "0"])
            .unwrap()
            .is_nil()
    );
    cache.copies.insert("foo".to_owned(), None);
    cluster.nodes[2]
        .client()
        .call(&["SET", "foo", "1"])
        .assert_ok();
    wait_until_dropped(&mut [cache], "foo");
}

#[test]
fn broadcasts_name_only_keys_that_the_user_may_read() {
    let (single, cluster) = (Launch::eagledb().start(), Cluster::forwarding());
    for server in [&single, &cluster.nodes[0]] {
        let (mut writer, mut reader) = (server.client(), server.client());
        let rules = [
            "ACL",
            "SETUSER",
            "some",
            "on",
            ">pw",
            "+@all",
            "~*own",
            "%W~*blind",
            "(%R~*shown +get)",
        ];
        writer.call(&rules).assert_ok();
        reader
            .call(&["HELLO", "3", "AUTH", "some", "pw"])
            .assert_no_error();
        reader
            .call(&["CLIENT", "TRACKING", "ON", "BCAST"])
            .assert_ok();
        let mut told = Vec::new();
        while told.is_empty() {
            writer.call(&["SET", "{foo}secret", "1"]).assert_ok();
            writer
                .call(&[
                    "MSET",
                    "{foo}blind",
                    "1",
                    "{foo}own",
                    "1",
                    "{foo}shown",
                    "1",
                ])
                .assert_ok();
            let message = reader.receive().unwrap();
            if !message.items()[1].is_nil() {
                told.extend(message.items()[1].items().iter().map(|key| key.text()));
            }
        }
        assert_eq!(told, ["{foo}own", "{foo}shown"]);
    }
}
