//! With several threads and nodes, moving a key and changing it must happen one after the other for all clients.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread::sleep;
use std::time::Duration;

use eagledb_tests::{Client, Cluster, Kind, Launch, Reply, wait_until};

/// Long enough for a request to have started, unless the machine is very busy. In that case, a test may miss a fault.
const HEAD_START: Duration = Duration::from_millis(30);
/// Longer than the server may stall on a busy machine.
const WAIT: Duration = Duration::from_secs(20);
const TIMEOUT_MS: &str = "20000";

fn start<A: AsRef<[u8]>>(client: &mut Client, words: &[A]) {
    client.send(words).expect("the server reads");
    client.flush().expect("the server reads");
}

/// After CLIENT PAUSE is confirmed, a key that the other node has accepted must not be deleted here until the pause
/// ends.
#[test]
fn a_key_on_its_way_stays_while_clients_are_paused() {
    let server = Launch::eagledb().start();
    let (mut mover, mut client) = (server.client(), server.client());
    client.call(&["SET", "key", "value"]).assert_ok();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = listener.local_addr().expect("it is bound").port();
    let port = port.to_string();
    start(
        &mut mover,
        &["MIGRATE", "127.0.0.1", &port, "key", "0", TIMEOUT_MS],
    );
    // Data that arrives there shows that the key is being sent.
    let (mut target, _) = listener.accept().expect("the server connects");
    target.read_exact(&mut [0]).expect("the server sends");
    client
        .call(&["CLIENT", "PAUSE", "100000", "WRITE"])
        .assert_ok();
    // The replies to SELECT and RESTORE.
    target.write_all(b"+OK\r\n+OK\r\n").expect("it reads");
    sleep(HEAD_START);
    assert_eq!(client.call(&["EXISTS", "key"]), Reply::Int(1));
    client.call(&["CLIENT", "UNPAUSE"]).assert_ok();
    mover.receive().expect("a reply").assert_ok();
    assert_eq!(client.call(&["EXISTS", "key"]), Reply::Int(0));
}

/// A long RESTORE must not recreate a key whose slot has moved away meanwhile. Otherwise both nodes have the key, and
/// clients use the older one.
#[test]
fn a_long_restore_does_not_bring_back_a_key_that_has_left() {
    const SLOT_OF_FOO: &str = "12182";
    let cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let (mut writer, mut source) = (cluster.nodes[2].client(), cluster.nodes[2].client());
    let mut target = cluster.nodes[0].client();
    let fill = "for i = 1, 20 do local t = {} for j = 1, 5000 do t[j] = 'e' .. i * 5000 + j end \
                redis.call('SADD', KEYS[1], unpack(t)) end";
    source.call(&["EVAL", fill, "1", "foo"]).assert_no_error();
    let dumped = source.call(&["DUMP", "foo"]);
    let payload = dumped.bytes().expect("a payload");
    source.call(&["SET", "foo", "small"]).assert_ok();
    for (client, state, other) in [(&mut target, "IMPORTING", 2), (&mut source, "MIGRATING", 0)] {
        let other = cluster.id(other);
        client
            .call(&["CLUSTER", "SETSLOT", SLOT_OF_FOO, state, &other])
            .assert_ok();
    }
    let words: [&[u8]; 5] = [b"RESTORE", b"foo", b"0", payload, b"REPLACE"];
    start(&mut writer, &words);
    sleep(HEAD_START);
    let port = cluster.nodes[0].port().to_string();
    source
        .call(&["MIGRATE", "127.0.0.1", &port, "foo", "0", TIMEOUT_MS])
        .assert_ok();
    // Either RESTORE was executed before the key moved, or it must be refused.
    let _ = writer.receive().expect("a reply");
    let left = source.call(&["CLUSTER", "COUNTKEYSINSLOT", SLOT_OF_FOO]);
    assert_eq!(left, Reply::Int(0));
}

/// A node must take over the slots of keys that it loads from a snapshot at startup. Otherwise nobody serves them
/// until the next start.
#[test]
fn a_node_takes_the_slots_of_the_keys_that_it_loads() {
    let mut source = Launch::redis().start();
    let mut client = source.client();
    client.call(&["SET", "foo", "bar"]).assert_ok();
    client.call(&["SAVE"]).assert_ok();
    source.stop();
    for kind in [Kind::EagleDb, Kind::Redis] {
        let mut node = Launch::of(kind).cluster_node(15_000).start();
        node.stop();
        let file = source.dir().join("dump.rdb");
        std::fs::copy(file, node.dir().join("dump.rdb")).expect("both directories are there");
        node.start();
        wait_until("the slot to be taken", WAIT, || {
            node.client().cluster_info("cluster_slots_assigned") == "1"
        });
    }
}

/// An order to end a blocked command on another node may arrive after that command has ended. It must not end the
/// next client's command on the same connection.
#[test]
fn whoever_waits_next_is_not_reached_by_the_end_of_the_last_wait() {
    let cluster = Cluster::forwarding();
    let (mut near, mut waiting) = (cluster.nodes[0].client(), cluster.nodes[0].client());
    let mut owner = cluster.nodes[2].client();
    let id = waiting.call(&["CLIENT", "ID"]).int().to_string();
    let mut wait = || {
        start(&mut waiting, &["BLPOP", "foo", "0"]);
        wait_until("the client to wait at the owner", WAIT, || {
            owner.info("blocked_clients") == "1"
        });
        let clients = owner.call(&["CLIENT", "LIST"]).text();
        let waits = clients.lines().find(|line| line.contains(" flags=b "));
        let connection = waits.and_then(|line| line.split(' ').next().map(str::to_owned));
        assert_eq!(near.call(&["CLIENT", "UNBLOCK", &id]), Reply::Int(1));
        assert!(waiting.receive().expect("a reply").is_nil());
        connection.expect("it waits there")
    };
    assert_ne!(wait(), wait());
}
