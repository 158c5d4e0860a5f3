//! Nothing that a node announces breaks a line of `nodes.conf` or of CLUSTER NODES, at that node or at another.

use std::fs;

use eagledb_tests::replicas::LONG;
use eagledb_tests::server::run_to_exit;
use eagledb_tests::{Launch, Peer, Server, wait_until};

/// Texts that would end a line or a field.
const BREAKING: [&str; 6] = ["a\nb", "a\r", "a\0b", "a\tb", "a b", "a,b"];

#[test]
fn an_address_is_refused_as_by_valkey() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let servers = [valkey, Launch::eagledb()].map(|launch| launch.cluster_node(15_000).start());
    let mut clients = servers.each_ref().map(Server::client);
    let (longest, too_long) = ("a".repeat(45), "a".repeat(46));
    let others = [
        "a=b",
        "a@1",
        "a\"b",
        "a'b",
        "a\\b",
        "[::1]",
        &too_long,
        &longest,
        "::1",
        "db-1.example",
        "10.0.0.1",
        "",
    ];
    for value in BREAKING.into_iter().chain(others) {
        let [theirs, ours] = clients.each_mut().map(|client| {
            let refusal = client.call(&["CONFIG", "SET", "cluster-announce-ip", value]);
            let kept = client.call(&["CONFIG", "GET", "cluster-announce-ip"]);
            (refusal.error(), kept.items()[1].text())
        });
        assert_eq!(ours, theirs, "{value:?}");
    }
}

#[test]
fn no_announced_value_may_break_a_line() {
    let mut server = Launch::eagledb().cluster_node(15_000).start();
    let mut client = server.client();
    let dir = tempfile::tempdir().unwrap();
    for (directive, form) in [
        ("cluster-announce-ip", "_"),
        ("cluster-announce-hostname", "_"),
        ("cluster-announce-networks", "n,local=10.0.0.0/8,host=_"),
        ("cluster-announce-networks", "_,local=10.0.0.0/8,host=h"),
        ("replica-announce-ip", "_"),
    ] {
        for text in BREAKING {
            let value = form.replace('_', text);
            let reply = client.call(&["CONFIG", "SET", directive, &value]);
            assert!(reply.error().is_some(), "{directive} {value:?}");
        }
        let line = format!("{directive} \"{}\"\n", form.replace('_', "a\\nb"));
        fs::write(dir.path().join("redis.conf"), line).unwrap();
        // With these options a server that has accepted the file ends too, with another message.
        let said = run_to_exit(dir.path(), &["redis.conf", "--port", "0"]).failure();
        assert!(said.contains(directive), "{said}");
        let good = form.replace('_', "a");
        client
            .call(&["CONFIG", "SET", directive, &good])
            .assert_ok();
    }
    let id = client.call(&["CLUSTER", "MYID"]).text();
    client.call(&["CLUSTER", "SAVECONFIG"]).assert_ok();
    server.kill9();
    server.start();
    assert_eq!(server.client().call(&["CLUSTER", "MYID"]).text(), id);
}

#[test]
fn a_node_with_any_human_name_is_a_member() {
    for (peer, name) in [(Peer::Redis80, "a b,c=d\ne"), (Peer::Valkey91, "größe")] {
        let Some(launch) = peer.launch() else {
            continue;
        };
        let other = launch.cluster_node(15_000).start();
        let mut server = Launch::eagledb().cluster_node(15_000).start();
        let (mut theirs, mut ours) = (other.client(), server.client());
        let port = other.port().to_string();
        ours.call(&["CLUSTER", "MEET", "127.0.0.1", &port])
            .assert_ok();
        // Each message that has the host name has the other name too.
        let (human, host) = (
            "cluster-announce-human-nodename",
            "cluster-announce-hostname",
        );
        theirs.call(&["CONFIG", "SET", human, name]).assert_ok();
        theirs.call(&["CONFIG", "SET", host, "heard"]).assert_ok();
        wait_until("the other node to be heard", LONG, || {
            ours.call(&["CLUSTER", "NODES"]).text().contains(",heard ")
        });
        ours.call(&["CLUSTER", "SAVECONFIG"]).assert_ok();
        server.kill9();
        server.start();
        let nodes = server.client().call(&["CLUSTER", "NODES"]).text();
        let fields = nodes.lines().map(|line| line.split(' ').count());
        assert!(fields.eq([8, 8]), "{nodes}");
    }
}

#[test]
fn a_file_of_valkey_is_read_whatever_it_announces() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let valkey = valkey
        .option("cluster-announce-human-nodename", "größe")
        .option("cluster-announce-client-port", "1")
        .option("cluster-announce-client-tls-port", "2");
    let valkey = valkey.cluster_node(15_000).start();
    valkey.client().call(&["CLUSTER", "SAVECONFIG"]).assert_ok();
    let mut server = Launch::eagledb().cluster_node(15_000).settle();
    let [from, to] = [&valkey, &server].map(|server| server.dir().join("nodes.conf"));
    fs::copy(from, to).unwrap();
    server.start();
    let [theirs, ours] = [&valkey, &server].map(|s| s.client().call(&["CLUSTER", "MYID"]).text());
    assert_eq!(ours, theirs);
}
