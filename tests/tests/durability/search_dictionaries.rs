//! Dictionaries, sounds, Chinese words and shapes in restarts, files, replicas, backups and clusters.

use eagledb_tests::replicas::follow;
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, Launch, Server, admin, wait_until};
use std::time::Duration;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(60);

/// An underscore stands for a blank in a word.
fn call(client: &mut Client, line: &str) -> String {
    let words = Vec::from_iter(line.split(' ').map(|word| match word.contains('(') {
        true => word.replace('_', " "),
        false => word.into(),
    }));
    format!("{:?}", client.call(&words)).replace(['"', '+'], "")
}

fn fill(server: &Server) {
    let client = &mut server.client();
    for (line, reply) in [
        (
            "FT.CREATE i LANGUAGE_FIELD l SCHEMA t TEXT PHONETIC dm:en s GEOSHAPE",
            "OK",
        ),
        ("FT.DICTADD i jot gone", ":2"),
        ("FT.DICTDEL i gone", ":1"),
        ("HSET a t jon s POINT(1_1)", ":2"),
        ("HSET b t jon,joy s POINT(50_1)", ":2"),
        ("HSET c t 包含英文 l chinese", ":2"),
        ("HSET d t other", ":1"),
    ] {
        assert_eq!(call(client, line), reply, "{line}");
    }
}

fn check(server: &Server) {
    let client = &mut server.client();
    for (line, expected) in [
        ("FT.DICTDUMP i", "[jot]"),
        ("FT._LIST", "[i]"),
        // The first Chinese word loads the dictionary.
        ("FT.SEARCH i 英文 NOCONTENT TIMEOUT 0", "[:1, c]"),
        ("FT.SEARCH i john LIMIT 0 0", "[:2]"),
        (
            "FT.SEARCH i joy WITHSCORES EXPLAINSCORE",
            "IDF 1.20 * (F 1.00",
        ),
        (
            "FT.SEARCH i @s:[WITHIN\t$s] NOCONTENT DIALECT 2 PARAMS 2 s POLYGON((0_0,9_0,0_9))",
            "[:1, a]",
        ),
        (
            "FT.SPELLCHECK i jox|other TERMS INCLUDE i",
            "[[TERM, jox, [[0.5, jon], [0.25, joy], [0, jot]]]]",
        ),
    ] {
        let reply = call(client, line);
        assert!(reply.contains(expected), "{line}: {reply}");
    }
}

#[test]
fn they_survive_a_kill_and_come_back_from_files() {
    let mut server = Launch::eagledb().start();
    fill(&server);
    check(&server);
    server.kill9();
    server.start();
    check(&server);
    assert_eq!(call(&mut server.client(), "DEBUG RELOAD"), "OK");
    check(&server);
    for line in [
        "CONFIG SET aof-use-rdb-preamble no",
        "CONFIG SET appendonly yes",
    ] {
        assert_eq!(call(&mut server.client(), line), "OK");
    }
    wait_until("the append-only file", PATIENCE, || {
        let info = call(&mut server.client(), "INFO persistence");
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    });
    assert_eq!(call(&mut server.client(), "DEBUG LOADAOF"), "OK");
    check(&server);
}

#[test]
fn replicas_get_them_from_the_stream_and_from_a_snapshot() {
    let launch = || {
        Launch::eagledb()
            .option("repl-diskless-sync-delay", "0")
            .start()
    };
    let (primary, early, late) = (launch(), launch(), launch());
    follow(&early, &primary);
    fill(&primary);
    follow(&late, &primary);
    for replica in [early, late] {
        wait_until("the last key", PATIENCE, || {
            call(&mut replica.client(), "EXISTS d") == ":1"
        });
        check(&replica);
    }
}

#[test]
fn a_backup_brings_them_to_all_nodes_of_a_cluster() {
    let server = Launch::eagledb()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let (cluster, backup) = (Cluster::forwarding(), TempDir::new().unwrap());
    fill(&server);
    for (command, server) in [("backup", &server), ("restore", &cluster.nodes[0])] {
        let (port, path) = (server.port().to_string(), backup.path().to_str().unwrap());
        admin::run(&[command, "-p", &port, path]).success();
    }
    cluster.nodes.iter().for_each(check);
    assert_eq!(
        call(&mut cluster.nodes[1].client(), "FT.DICTDEL i jot"),
        ":1"
    );
    wait_until("the change to spread", PATIENCE, || {
        let is_empty = |node: &Server| call(&mut node.client(), "FT.DICTDUMP i") == "[]";
        cluster.nodes.iter().all(is_empty)
    });
}

#[test]
fn a_dictionary_in_a_namespace_is_its_own_also_after_a_move() {
    let cluster = Cluster::forwarding();
    let inside = |node: usize, name: &str, line: &str| {
        let client = &mut cluster.nodes[node].client();
        client.call(&["CLIENT", "NAMESPACE", name]).assert_ok();
        call(client, line)
    };
    assert_eq!(inside(2, "bar", "FT.CREATE i SCHEMA t TEXT"), "OK");
    assert_eq!(inside(2, "bar", "HSET a t hello"), ":1");
    assert_eq!(inside(2, "bar", "FT.DICTADD d help"), ":1");
    assert_eq!(inside(2, "foo", "FT.DICTDUMP d"), "[]");
    assert_eq!(inside(2, "foo", "FLUSHDB"), "OK");
    cluster.move_slot(key_slot(b"bar"), 0, 1);
    assert_eq!(
        inside(2, "bar", "FT.SPELLCHECK i helo TERMS INCLUDE d"),
        "[[TERM, helo, [[1, hello], [0, help]]]]"
    );
    assert_eq!(inside(1, "bar", "FLUSHDB"), "OK");
    assert_eq!(inside(1, "bar", "FT.DICTDUMP d"), "[]");
}
