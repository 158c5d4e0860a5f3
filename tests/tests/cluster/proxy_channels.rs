//! `cluster-routing proxy` for shard channels: a client connected to any node gets the messages of all of them.

use std::thread::sleep;
use std::time::Duration;

use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, KEYS_OF_ALL, Launch, Server, wait_until};

/// The timeout of waits, long enough for a busy machine.
const WAIT: Duration = Duration::from_secs(15);

#[test]
fn shard_channels_of_all_nodes_are_heard_at_one() {
    let cluster = Cluster::forwarding();
    let mut publishers: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for protocol in ["2", "3"] {
        let mut first = cluster.nodes[0].client();
        let mut second = cluster.nodes[0].client();
        for client in [&mut first, &mut second] {
            client.call(&["HELLO", protocol]).assert_no_error();
            client
                .send(&[&["SSUBSCRIBE"], &KEYS_OF_ALL[..]].concat())
                .unwrap();
            for (index, channel) in KEYS_OF_ALL.iter().enumerate() {
                let due = ["ssubscribe", channel, &(index + 1).to_string()];
                assert_eq!(client.message(), due);
            }
        }
        for (index, publisher) in publishers.iter_mut().enumerate() {
            for channel in KEYS_OF_ALL {
                let text = format!("{channel} by {index}");
                assert!(publisher.call(&["SPUBLISH", channel, &text]).int() >= 1);
                for client in [&mut first, &mut second] {
                    assert_eq!(client.message(), ["smessage", channel, &text]);
                }
            }
        }
        first.send(&["SUNSUBSCRIBE", "foo"]).unwrap();
        assert_eq!(first.message(), ["sunsubscribe", "foo", "2"]);
        publishers[1].call(&["SPUBLISH", "foo", "left"]).int();
        assert_eq!(second.message(), ["smessage", "foo", "left"]);
        publishers[1].call(&["SPUBLISH", "bar", "kept"]).int();
        for client in [&mut first, &mut second] {
            assert_eq!(client.message(), ["smessage", "bar", "kept"]);
        }
        drop((first, second));
        // Without subscribers, the node must unsubscribe from the owner.
        wait_until("the owner to have no listener", WAIT, || {
            let mut owner = cluster.nodes[2].client();
            owner.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
            let listeners = owner.call(&["PUBSUB", "SHARDNUMSUB", "foo"]);
            listeners.items()[1].int() == 0
        });
    }
}

#[test]
fn shard_channels_are_followed_when_their_slot_moves() {
    let mut cluster = Cluster::forwarding();
    let slot = key_slot(b"foo");
    let mut listening: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for client in &mut listening {
        client.send(&["SSUBSCRIBE", "foo"]).unwrap();
        assert_eq!(client.message(), ["ssubscribe", "foo", "1"]);
    }
    for (from, to) in [(2, 0), (0, 1), (1, 2)] {
        cluster.move_slot(slot, from, to);
        // Three subscribers at the new owner: its own client, and one relay for each other node.
        wait_until("all to listen at the new owner", WAIT, || {
            let mut owner = cluster.nodes[to].client();
            owner.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
            let listeners = owner.call(&["PUBSUB", "SHARDNUMSUB", "foo"]);
            listeners.items()[1].int() == 3
        });
        cluster.nodes[from]
            .client()
            .call(&["SPUBLISH", "foo", "moved"])
            .int();
        for client in &mut listening {
            assert_eq!(client.message(), ["smessage", "foo", "moved"]);
        }
    }
    // When the owner dies, subscribers get the same message as when the slot leaves their node.
    for node in &cluster.nodes {
        let mut client = node.client();
        client
            .call(&["CONFIG", "SET", "cluster-require-full-coverage", "no"])
            .assert_ok();
    }
    cluster.nodes[2].kill9();
    for client in &mut listening[..2] {
        assert_eq!(client.message(), ["sunsubscribe", "foo", "0"]);
    }
}

/// A client that uses redirections must be told when its slot leaves, as in 7.0.15.
#[test]
fn who_subscribed_without_forwarding_is_told_that_the_slot_has_left() {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[2].client();
    client.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
    client.send(&["SSUBSCRIBE", "foo"]).unwrap();
    assert_eq!(client.message(), ["ssubscribe", "foo", "1"]);
    cluster.move_slot(key_slot(b"foo"), 2, 0);
    assert_eq!(client.message(), ["sunsubscribe", "foo", "0"]);
}

fn with_events() -> Cluster {
    Cluster::create(vec![
        Launch::eagledb()
            .option("cluster-routing", "proxy")
            .option("notify-keyspace-events", "KEA")
            .option("user-namespaces", "web=shop");
        3
    ])
}

/// Each event must come once, whichever node has the key and whichever the client is connected to.
#[test]
fn events_of_all_keys_are_heard_at_one_node() {
    let cluster = with_events();
    let mut writer = cluster.nodes[1].client();
    let mut listeners: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for (listener, words) in listeners.iter_mut().zip([
        ["PSUBSCRIBE", "__keyspace@0__:key:*"],
        ["PSUBSCRIBE", "__keyspace*"],
        ["SUBSCRIBE", "__keyevent@0__:set"],
    ]) {
        listener.call(&words).assert_no_error();
    }
    // Nobody may be forgotten while nothing happens.
    sleep(Duration::from_millis(500));
    let mut keys: Vec<String> = (0..50).map(|number| format!("key:{number}")).collect();
    for key in &keys {
        writer.call(&["SET", key, "1"]).assert_ok();
    }
    keys.sort();
    for listener in &mut listeners {
        let mut heard: Vec<String> = (0..50)
            .map(|_| {
                let message = listener.message();
                let named = message.iter().rfind(|word| word.contains("key:"));
                let name = named.expect("a key").rsplit("__:").next();
                name.unwrap().to_owned()
            })
            .collect();
        heard.sort();
        assert_eq!(heard, keys);
        assert!(
            !listener
                .has_reply_within(Duration::from_millis(300))
                .unwrap()
        );
    }
    // Who knows the cluster hears one node, as in Redis.
    let mut knowing = cluster.nodes[0].client();
    knowing.call(&["CLUSTER", "INFO"]).assert_no_error();
    knowing
        .call(&["SUBSCRIBE", "__keyevent@0__:del"])
        .assert_no_error();
    for key in KEYS_OF_ALL {
        writer.call(&["SET", key, "1"]).assert_ok();
        writer.call(&["DEL", key]).assert_no_error();
    }
    assert_eq!(knowing.message(), ["message", "__keyevent@0__:del", "bar"]);
    assert!(
        !knowing
            .has_reply_within(Duration::from_millis(300))
            .unwrap()
    );
    // Nobody wants them any more: the other nodes must not go on sending.
    drop(listeners);
    drop(knowing);
    wait_until("no node to listen", WAIT, || {
        let patterns = |node: &Server| node.client().call(&["PUBSUB", "NUMPAT"]).int();
        cluster.nodes.iter().all(|node| patterns(node) == 0)
    });
}

/// A user in a namespace hears of the keys in there, by the names that he knows, and of no others.
#[test]
fn events_in_a_namespace_are_about_its_own_keys() {
    let cluster = with_events();
    for node in &cluster.nodes {
        let mut client = node.client();
        client
            .call(&["ACL", "SETUSER", "web", "on", ">pw", "~*", "&*", "+@all"])
            .assert_ok();
    }
    let login = |node: &Server| {
        let mut client = node.client();
        client.call(&["AUTH", "web", "pw"]).assert_ok();
        client
    };
    let mut listeners: Vec<Client> = cluster.nodes.iter().map(login).collect();
    for listener in &mut listeners {
        listener
            .call(&["PSUBSCRIBE", "__keyevent@*__:*"])
            .assert_no_error();
        listener
            .call(&["SUBSCRIBE", "__keyspace@0__:cart"])
            .assert_no_error();
    }
    let mut outside = cluster.nodes[0].client();
    outside.call(&["SET", "cart", "not theirs"]).assert_ok();
    login(&cluster.nodes[1])
        .call(&["SET", "cart", "1"])
        .assert_ok();
    for listener in &mut listeners {
        let mut heard = [listener.message(), listener.message()];
        heard.sort();
        let due = [
            &["message", "__keyspace@0__:cart", "set"][..],
            &["pmessage", "__keyevent@*__:*", "__keyevent@0__:set", "cart"],
        ];
        assert_eq!(heard, due);
        assert!(
            !listener
                .has_reply_within(Duration::from_millis(200))
                .unwrap()
        );
    }
    let info = login(&cluster.nodes[2]).call(&["INFO", "keyspace"]).text();
    assert!(info.contains("db0:keys=1,"), "{info}");
}
