//! JSON documents through crashes, files, replicas, paging and eviction.

use eagledb_tests::json::{RECORD, records};
use eagledb_tests::replicas::{LONG, assert_same, digest, follow, number, wait_online};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, Server, admin, preset, skip, wait_until};

fn call(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(reply.error(), None, "{line}");
    reply
}

fn start(launch: Launch) -> Server {
    launch.option("repl-diskless-sync-delay", "0").start()
}

fn fill(client: &mut Client) {
    client.call(&["JSON.SET", "small", "$", RECORD]).assert_ok();
    client
        .call(&["JSON.SET", "large", "$", &records(200)])
        .assert_ok();
}

/// Writes that the two modules would run differently.
fn change(client: &mut Client) {
    for line in [
        "PEXPIREAT small 32503680000000",
        "JSON.SET timed $ 1",
        "PEXPIREAT timed 32503680000000",
        "JSON.SET timed $ [1,2,3]",
        "JSON.ARRTRIM timed $ -2 -1",
        "JSON.CLEAR small $.*",
        "JSON.CLEAR small $",
        "JSON.NUMMULTBY large $.list[?(@.age>30)].visits 3",
        "JSON.ARRPOP large $.list 500",
        "JSON.ARRINSERT large $.list -100 true",
        r#"JSON.MERGE large $.map {"m199":null,"m5":{"age":1},"new":{"a":[]}}"#,
        r#"JSON.STRAPPEND large $..city "!""#,
        r#"JSON.MSET one $ {"a":1} large $.list[3] 4"#,
        "JSON.DEL one $.a",
    ] {
        call(client, line).assert_no_error();
    }
}

#[test]
fn acknowledged_changes_survive_kill_9_and_none_is_half_done() {
    let mut server = Launch::eagledb().start();
    let pool = server.pool_path().expect("a pool");
    fill(&mut server.client());
    let mut acknowledged = 0;
    for round in 0..4 {
        let mut client = server.client();
        // A copy is on its way through the trash, and changes of many pieces are in flight.
        call(&mut client, "COPY large copy").assert_no_error();
        call(&mut client, "DEL copy").assert_no_error();
        for _ in 0..20 {
            client
                .send(&["JSON.NUMINCRBY", "large", "$.*.*.age", "1"])
                .expect("sent");
        }
        for _ in 0..=round {
            assert_eq!(client.receive().expect("a reply").error(), None);
        }
        server.kill9();
        check_pool(&pool);
        server.start();
        let ages = call(&mut server.client(), "JSON.GET large $..age").text();
        let ages: Vec<usize> = serde_json::from_str(&ages).expect("numbers");
        assert!(ages[0] > 34 + acknowledged + round);
        assert_eq!(ages, [ages[0]; 400]);
        acknowledged = ages[0] - 34;
    }
}

#[test]
fn files_payloads_and_backups_have_the_documents() {
    for dialect in ["redis-7.0", "valkey-9.1"] {
        let launch = Launch::eagledb().option("dialect", dialect);
        let logging = launch.clone().option("appendonly", "yes");
        let server = logging.option("aof-use-rdb-preamble", "no").start();
        let mut client = server.client();
        fill(&mut client);
        change(&mut client);
        let due = digest(&server);
        call(&mut client, "DEBUG LOADAOF").assert_no_error();
        assert_eq!(digest(&server), due, "the writes of the append-only file");
        call(&mut client, "BGREWRITEAOF").assert_no_error();
        wait_until("the rewrite", LONG, || {
            client.info("aof_rewrite_in_progress") == "0"
                && client.info("aof_rewrite_scheduled") == "0"
        });
        for way in ["DEBUG LOADAOF", "DEBUG RELOAD"] {
            call(&mut client, way).assert_no_error();
            assert_eq!(digest(&server), due, "{way}");
        }
        let payload = call(&mut client, "DUMP large");
        let payload = payload.bytes().expect("a payload");
        client
            .call(&[b"RESTORE", &b"large"[..], b"0", payload, b"REPLACE"])
            .assert_ok();
        let (folder, other) = (tempfile::tempdir().expect("a folder"), launch.start());
        let backup = folder.path().join("backup").display().to_string();
        admin::run(&["backup", "--port", &server.port().to_string(), &backup]).success();
        admin::run(&["restore", "--port", &other.port().to_string(), &backup]).success();
        assert_eq!(digest(&other), due, "the backup");
    }
}

/// The payloads are those of the modules.
#[test]
fn payloads_of_the_modules_load_and_ours_are_the_same() {
    const VALKEY_JSON: &[u8] = b"\x07\x81E\xe2R8\xdf\x91,\x03\x05\x18{\x22a\x22:[2.50,1e3],\x22b\x22:\x22x\x22}\x00P\x00\xd0\x94\xd6\x87\xe2Q\x28\xa8";
    const REDISJSON_8_8: &[u8] = b"\x07\x81E\xe2R8\xdf\x91,\x04\x05\x29\xa3aa\xd8MD\x01\x00\xd4\xfeab\xd8VP\x9a\x99\x99\x99\x99\x99\xb9\x3f\x00\x00\x00\x00\x00\x00\x04\x40ac\x84ax\xf6\xf5\xf9\x3e\x00\x00\x0e\x00\xac\x98Fx\x18\x0b\xe8O";
    let server = Launch::eagledb().option("dialect", "valkey-9.1").start();
    let mut client = server.client();
    for (payload, text) in [
        (
            REDISJSON_8_8,
            r#"{"a":[1,-300],"b":[0.1,2.5],"c":["x",null,true,1.5]}"#,
        ),
        (VALKEY_JSON, r#"{"a":[2.50,1e3],"b":"x"}"#),
    ] {
        client
            .call(&[b"RESTORE", &b"k"[..], b"0", payload, b"REPLACE"])
            .assert_ok();
        assert_eq!(call(&mut client, "JSON.GET k").text(), text);
    }
    assert_eq!(call(&mut client, "DUMP k").bytes(), Some(VALKEY_JSON));
}

#[test]
fn a_replica_of_either_dialect_has_the_documents_and_their_expiry() {
    for dialects in [["redis-8.0", "valkey-9.1"], ["valkey-9.1", "redis-8.0"]] {
        let [primary, replica] =
            dialects.map(|dialect| start(Launch::eagledb().option("dialect", dialect)));
        let mut client = primary.client();
        fill(&mut client);
        follow(&replica, &primary);
        change(&mut client);
        assert_eq!(call(&mut client, "WAIT 1 60000").int(), 1);
        for key in ["small", "large", "timed", "one"] {
            for command in ["JSON.GET", "PEXPIRETIME"] {
                let [due, found] =
                    [&primary, &replica].map(|server| server.client().call(&[command, key]));
                assert!(due == found, "{dialects:?}: {command} {key}");
            }
        }
    }
}

#[test]
fn a_server_without_the_module_is_no_full_copy_and_gets_no_handover() {
    let (primary, redis) = (start(preset::eagledb()), Launch::redis().start());
    let mut client = primary.client();
    fill(&mut client);
    let ends = ["--from", &primary.address(), "--to", &redis.address()];
    let said = admin::run(&[&["move", "--yes"], &ends[..]].concat()).failure();
    assert!(said.contains("JSON"), "{said}");

    follow(&redis, &primary);
    wait_online(&primary);
    call(&mut client, "JSON.SET small $.age 1").assert_no_error();
    let wait_reported = |client: &mut Client, words: &str| {
        wait_until(words, LONG, || {
            call(client, "INFO replication").text().contains(words)
        });
    };
    wait_reported(
        &mut client,
        "copy=incomplete,keys_left_out=2,writes_left_out=1,lacks=JSON",
    );
    assert_eq!(call(&mut client, "WAIT 1 10").int(), 0);
    assert!(primary.log().contains("set repl-modules"));

    // The replica is now taken to have the module, so it gets a new snapshot. This one has no document.
    call(&mut client, "DEL small large").assert_no_error();
    call(&mut client, "CONFIG SET repl-modules ReJSON").assert_no_error();
    wait_reported(&mut client, "copy=whole");
    assert_eq!(number(&mut client, "sync_full"), 2);
}

#[test]
fn a_restart_with_more_repl_modules_sends_a_snapshot_if_there_are_documents() {
    for (write, snapshots) in [("SET text 1", 0), ("JSON.SET document $ 1", 1)] {
        let (mut primary, redis) = (start(Launch::eagledb()), Launch::redis().start());
        call(&mut primary.client(), write).assert_no_error();
        follow(&redis, &primary);
        wait_online(&primary);
        primary.kill9();
        primary.set_option("repl-modules", "ReJSON");
        // This Redis could not load the snapshot.
        primary.set_option("repl-diskless-sync-delay", "300");
        primary.start();
        let mut client = primary.client();
        wait_until("the replica to be judged", LONG, || {
            number(&mut client, "sync_full") > 0 || call(&mut client, "WAIT 1 10").int() == 1
        });
        assert_eq!(number(&mut client, "sync_partial_ok"), 1, "{write}");
        assert_eq!(number(&mut client, "sync_full"), snapshots, "{write}");
    }
}

#[test]
fn eagledb_move_carries_the_documents() {
    let [old, new] = [(); 2].map(|()| start(preset::eagledb()));
    fill(&mut old.client());
    admin::run(&[
        "move",
        "--yes",
        "--from",
        &old.address(),
        "--to",
        &new.address(),
    ])
    .success();
    change(&mut new.client());
    assert_same(&new, &old);
}

#[test]
fn documents_on_the_disk_are_read_and_changed() {
    let server = Launch::eagledb().option("pool-memory", "4mb").start();
    let mut client = server.client();
    if client.info("pool_medium") != "file" {
        return skip("the pool is not on a disk");
    }
    let text = records(200);
    client.call(&["JSON.SET", "k", "$", &text]).assert_ok();
    let keys: Vec<String> = (0..150).map(|number| format!("k{number}")).collect();
    for key in &keys {
        client.call(&["COPY", "k", key]).int();
    }
    wait_until("most pages to be cold", LONG, || {
        number(&mut client, "pool_cold_bytes") > 8 << 20
    });
    for key in &keys {
        assert_eq!(
            call(
                &mut client,
                &format!("JSON.NUMINCRBY {key} $.map.m150.age 1")
            )
            .text(),
            "[35]"
        );
        assert_eq!(
            call(&mut client, &format!("JSON.GET {key} .list[77]")).text(),
            RECORD
        );
    }
    assert!(call(&mut client, "JSON.GET k").text() == text);
}

#[test]
fn documents_are_evicted_or_refused_at_maxmemory() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let limit = number(&mut client, "used_memory") + (2 << 20);
    call(
        &mut client,
        &format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru"),
    )
    .assert_no_error();
    let text = format!(
        r#"[{}]"#,
        vec![format!("\"{}\"", "x".repeat(5000)); 10].join(",")
    );
    for key in 0..100 {
        client
            .call(&["JSON.SET", &key.to_string(), "$", &text])
            .assert_ok();
    }
    assert!(number(&mut client, "evicted_keys") > 30);
    call(&mut client, "JSON.SET k $ [1,2]").assert_no_error();
    call(
        &mut client,
        "CONFIG SET maxmemory-policy noeviction maxmemory 1",
    )
    .assert_no_error();
    let refusal = client.call(&["JSON.ARRAPPEND", "k", "$", "3"]);
    assert!(refusal.expect_error().starts_with("OOM"));
    assert_eq!(call(&mut client, "JSON.DEL k $[0]").int(), 1);
}

/// RedisJSON 2 keeps a document whose last child is deleted. Only a snapshot tells which Redis has written a file.
#[test]
fn a_document_that_an_old_redis_has_emptied_takes_its_later_writes() {
    let lines = [
        r#"JSON.SET object $ {"a":1}"#,
        "JSON.DEL object $.a",
        "JSON.SET object $.b 1",
        "JSON.SET array $ [1]",
        "JSON.FORGET array $[0]",
        "JSON.ARRAPPEND array $ 2",
        "JSON.SET empty $ [1]",
        "JSON.DEL empty $[0]",
    ];
    for (version, keeps_empty) in [("7.4.1", true), ("8.0.0", false), ("", false)] {
        let mut file = Vec::new();
        if !version.is_empty() {
            file = [
                b"REDIS0012\xfa\x09redis-ver\x05",
                version.as_bytes(),
                b"\xff",
                &[0; 8],
            ]
            .concat();
        }
        for line in lines {
            file.extend(format!("*{}\r\n", line.split(' ').count()).bytes());
            for word in line.split(' ') {
                file.extend(format!("${}\r\n{word}\r\n", word.len()).bytes());
            }
        }
        let mut server = Launch::eagledb().option("appendonly", "yes").settle();
        std::fs::write(server.dir().join("appendonly.aof"), file).unwrap();
        server.start();
        let mut client = server.client();
        assert_eq!(call(&mut client, "JSON.GET object").text(), r#"{"b":1}"#);
        assert_eq!(call(&mut client, "JSON.GET array").text(), "[2]");
        assert_eq!(
            call(&mut client, "EXISTS empty").int(),
            i64::from(keeps_empty)
        );
        call(&mut client, "JSON.DEL object $.b").assert_no_error();
        assert_eq!(call(&mut client, "EXISTS object").int(), 0);
    }
}
