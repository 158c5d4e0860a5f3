//! The law of erasure: the pool's file has no value or name that was removed.
//!
//! Each text that is removed has the word `GONE`, and each that stays has `KEPT`.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use eagledb_tests::disk::Disk;
use eagledb_tests::filling::{self, call, for_each};
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::{assert_same, digest, follow, number, wait_linked};
use eagledb_tests::server::{Launch, Server, check_pool};
use eagledb_tests::{Client, wait_until};
use rustix::fs::{SeekFrom, seek};

const LONG: Duration = Duration::from_secs(90);

/// Each line runs for each number below its count. `#` is that number, and `@` the number of the case.
const CASES: &[&[(usize, &str)]] = &[
    &[(100, "SET GONE@-# GONE@-#"), (100, "DEL GONE@-#")],
    &[(100, "SET GONE@-# GONE@-# PX 1")],
    // The new value has the size class of an old one, and is shorter.
    &[
        (
            300,
            "SET k@-# ________________________________________GONE@",
        ),
        (900, "SET k@-# ______________________________________"),
    ],
    &[
        (20, "HSET k@ GONE@-# GONE@-#"),
        (1, "HSET k@ KEPT KEPT"),
        (20, "HDEL k@ GONE@-#"),
    ],
    &[
        (900, "HSET k@ GONE@-# GONE@-# KEPT# KEPT"),
        (900, "HDEL k@ GONE@-#"),
    ],
    &[(900, "HSET k@ f# GONE@-#"), (900, "HSET k@ f# KEPT")],
    &[
        (20, "HSET k@ GONE@-# GONE@ KEPT KEPT"),
        (20, "HPEXPIRE k@ 1 FIELDS 1 GONE@-#"),
    ],
    &[(900, "HSET GONE@ GONE@-# GONE@-#"), (1, "UNLINK GONE@")],
    &[(20, "SADD k@ GONE@-# KEPT"), (20, "SREM k@ GONE@-#")],
    &[(900, "SADD k@ GONE@-# KEPT#"), (900, "SREM k@ GONE@-#")],
    &[(20, "ZADD k@ # GONE@-# # KEPT"), (20, "ZREM k@ GONE@-#")],
    &[(900, "ZADD k@ # GONE@-# # KEPT#"), (900, "ZREM k@ GONE@-#")],
    &[
        (5, "RPUSH k@ GONE@-#"),
        (1, "RPUSH k@ KEPT"),
        (5, "LPOP k@"),
    ],
    &[
        (300, "RPUSH k@ KEPT#"),
        (30, "LPUSH k@ GONE@-#"),
        (30, "RPUSH k@ GONE@-#"),
        (30, "LPOP k@"),
        (1, "RPOP k@ 30"),
    ],
    &[
        (300, "RPUSH k@ KEPT#"),
        (30, "RPUSH k@ GONE@-#"),
        (1, "LTRIM k@ 0 299"),
    ],
    &[(300, "RPUSH k@ KEPT# GONE@"), (1, "LREM k@ 0 GONE@")],
    &[
        (300, "RPUSH k@ KEPT#"),
        (1, "RPUSH k@ ______GONE@"),
        (1, "MULTI"),
        (1, "RPOP k@"),
        (1, "RPUSH k@ KEPT"),
        (1, "EXEC"),
    ],
    &[
        (30, "XADD k@ 1-1# f GONE@-#"),
        (30, "XADD k@ 2-1# f KEPT"),
        (1, "XTRIM k@ MAXLEN 30"),
    ],
    &[
        (1, "XADD k@ 1-1 f KEPT"),
        (9, "XADD k@ 2-1# GONE@ GONE@-#"),
        (9, "XDEL k@ 2-1#"),
    ],
    &[
        (9, "XADD k@ 1-1# f GONE@-#"),
        (1, "XADD k@ 2-1 f KEPT"),
        (9, "XDEL k@ 1-1#"),
    ],
    &[
        (1, "XADD k@ 1-1 f GONE@"),
        (1, "XADD k@ 2-1 f KEPT"),
        (1, "XADD k@ 3-1 f GONE@"),
        (1, "XDEL k@ 1-1 3-1"),
    ],
    &[
        (1, "XADD k@ 1-1 f GONE@"),
        (1, "XADD k@ 2-1 f KEPT"),
        (1, "MULTI"),
        (1, "XTRIM k@ MAXLEN 1"),
        (60, "XADD k@ 3-1# f KEPT"),
        (1, "EXEC"),
    ],
    &[
        (1, "SET k@ KEPT"),
        (1, "SETRANGE k@ 20000 ________GONE@"),
        (1, "SETRANGE k@ 20000 KEPT____________"),
    ],
    &[
        (1, "JSON.SET k@ $ {}"),
        (900, "JSON.SET k@ $.GONE@x# \"GONE@\""),
        (900, "JSON.DEL k@ $.GONE@x#"),
    ],
    &[(1, "SET GONE@ KEPT"), (1, "RENAME GONE@ k@")],
    &[
        (1, "SELECT 1"),
        (100, "SET GONE@-# GONE@"),
        (1, "FLUSHDB ASYNC"),
        (1, "SELECT 0"),
    ],
];

fn write_and_remove(client: &mut Client) {
    for (case, lines) in CASES.iter().enumerate() {
        for (count, line) in *lines {
            for_each(client, 0..*count, &line.replace('@', &case.to_string()));
        }
    }
    // Large values, and shorter ones in their place.
    for bytes in [3_000, 30_000, 300_000, 3_000_000] {
        for (text, bytes) in [("GONE-large", bytes), ("KEPT-large", bytes - bytes / 40)] {
            let key = format!("large-{}", text.len() + bytes % 7);
            client
                .call(&["SET", &key, &text.repeat(bytes / 10)])
                .assert_ok();
            if text.starts_with("GONE") {
                client.call(&["DEL", &key]).assert_no_error();
            }
        }
    }
    wait_until("the expiry", LONG, || {
        call(client, "KEYS GONE*").items().is_empty() && call(client, "HLEN k6").int() == 1
    });
}

/// The pool's file, also of a server that has ended.
fn pool(server: &Server) -> PathBuf {
    server.dir().join("eagle.pool")
}

/// The texts in the pool's file that begin with `word`, each with its next two bytes.
fn found(server: &Server, word: &str) -> BTreeSet<String> {
    let file = File::open(pool(server)).unwrap();
    let (mut texts, mut at) = (BTreeSet::new(), 0);
    while let Ok(start) = seek(&file, SeekFrom::Data(at)) {
        at = seek(&file, SeekFrom::Hole(start)).unwrap_or(start);
        let mut bytes = vec![0; (at - start) as usize];
        file.read_exact_at(&mut bytes, start).unwrap();
        let windows = bytes.windows(word.len() + 2);
        let marked = windows
            .filter(|text| text[0] == word.as_bytes()[0] && text.starts_with(word.as_bytes()));
        texts.extend(marked.map(|text| text.escape_ascii().to_string()));
    }
    texts
}

/// Stops the server, checks its pool, and starts it again.
fn assert_erased_by_shutdown(server: &mut Server, what: &str) {
    let before = digest(server);
    assert!(server.stop().success());
    assert_eq!(found(server, "GONE"), BTreeSet::new(), "{what}");
    assert!(!server.log().contains("Deleted data are left"), "{what}");
    check_pool(&pool(server));
    server.start();
    assert_eq!(digest(server), before, "{what}");
}

fn wait_erased(server: &Server) {
    call(&mut server.client(), "CONFIG SET pool-checksum-period 1").assert_ok();
    wait_until("the erasure", LONG, || found(server, "GONE").is_empty());
    assert!(!found(server, "KEPT").is_empty());
}

#[test]
fn a_shutdown_leaves_nothing_that_was_removed() {
    for preset in Preset::ALL {
        let mut server = preset.launch().start();
        write_and_remove(&mut server.client());
        assert_erased_by_shutdown(&mut server, preset.name());
        call(&mut server.client(), "FLUSHALL").assert_ok();
        assert!(server.stop().success());
        assert_eq!(found(&server, "KEPT"), BTreeSet::new(), "{preset:?}");
    }
}

#[test]
fn a_running_server_erases_what_was_removed() {
    let mut server = Preset::None.launch().start();
    write_and_remove(&mut server.client());
    let before = digest(&server);
    wait_erased(&server);
    // The append-only files go on after the backlog was emptied.
    call(&mut server.client(), "SET last 1").assert_ok();
    server.kill9();
    server.start();
    assert_eq!(call(&mut server.client(), "DEL last").int(), 1);
    call(&mut server.client(), "DEBUG LOADAOF").assert_ok();
    assert_eq!(digest(&server), before);
    assert_eq!(number(&mut server.client(), "pool_damaged_bytes"), 0);
}

#[test]
fn a_server_catches_up_after_a_kill() {
    let mut server = Launch::eagledb()
        .option("pool-checksum-period", "86400")
        .start();
    write_and_remove(&mut server.client());
    let before = digest(&server);
    server.kill9();
    assert!(!found(&server, "GONE").is_empty());
    server.start();
    wait_erased(&server);
    assert_eq!(digest(&server), before);
    assert_erased_by_shutdown(&mut server, "after a kill");
}

#[test]
fn evicted_values_go() {
    let mut server = Preset::Cache.launch().option("compression", "no").start();
    let client = &mut server.client();
    for_each(
        client,
        0..3000,
        &format!("SET GONE# {}", "GONE".repeat(200)),
    );
    call(client, "CONFIG SET maxmemory 1").assert_ok();
    wait_until("the eviction", LONG, || call(client, "DBSIZE").int() == 0);
    assert_erased_by_shutdown(&mut server, "evicted");
}

#[test]
fn a_paged_pool_is_erased() {
    let launch = Launch::eagledb().option("pool-memory", "4mb");
    let mut server = launch.option("compression", "no").start();
    let client = &mut server.client();
    for_each(
        client,
        0..20_000,
        &format!(
            "MSET GONE# {} kept# {}",
            "GONE".repeat(200),
            "KEPT".repeat(200)
        ),
    );
    wait_until("paging", LONG, || client.info("pool_paging") != "0");
    for_each(client, 0..20_000, "DEL GONE#");
    wait_erased(&server);
    write_and_remove(client);
    assert_erased_by_shutdown(&mut server, "paged");
}

#[test]
fn a_pool_on_a_full_disk_is_erased() {
    let Some(disk) = Disk::mount("48m") else {
        return;
    };
    let mut server = Launch::eagledb()
        .option("pool-path", disk.path("eagle.pool").to_str().unwrap())
        .start();
    let client = &mut server.client();
    filling::fill_up(client, "GONE", filling::string::<1000>);
    disk.fill();
    call(client, "FLUSHALL").assert_ok();
    assert!(server.stop().success());
    let bytes = std::fs::read(disk.path("eagle.pool")).unwrap();
    assert!(!bytes.windows(4).any(|text| text == b"GONE"));
}

#[test]
fn flushall_leaves_no_dictionary_and_no_search_index() {
    let mut server = Preset::None.launch().option("compression", "all").start();
    let client = &mut server.client();
    call(
        client,
        "FT.CREATE index SCHEMA text TEXT tag TAG CASESENSITIVE",
    )
    .assert_ok();
    let text = "GONE-with-the-same-words-in-each-value-".repeat(8);
    for_each(
        client,
        0..2000,
        &format!("HSET GONE# text {text}# tag GONE#"),
    );
    call(client, "FT.SEARCH index *").assert_no_error();
    assert!(server.stop().success());
    server.start();
    let client = &mut server.client();
    assert_eq!(
        call(client, "FT.SEARCH index * LIMIT 0 0").items()[0].int(),
        2000
    );
    for number in 0..1000 {
        let value = format!("GONE{}GONE", super::compression::record(0, number));
        client
            .call(&["SET", &number.to_string(), &value])
            .assert_ok();
    }
    wait_until("a dictionary", LONG, || {
        number(client, "compression_dictionaries") > 0
    });
    call(client, "FLUSHALL").assert_ok();
    assert_erased_by_shutdown(&mut server, "flushed");
}

#[test]
fn the_backlog_stays_for_a_replica_that_is_away() {
    let mut primary = Preset::None
        .launch()
        .option("pool-checksum-period", "1")
        .start();
    let mut replica = Preset::None.launch().start();
    follow(&replica, &primary);
    assert!(replica.stop().success());
    for_each(&mut primary.client(), 0..100, "SET # #");
    for _ in 0..2 {
        assert!(primary.stop().success());
        primary.start();
    }
    replica.set_option("replicaof", &format!("127.0.0.1 {}", primary.port()));
    replica.start();
    wait_linked(&replica);
    assert_same(&primary, &replica);
    assert_eq!(number(&mut primary.client(), "sync_full"), 0);
}

#[test]
fn the_backlog_that_a_kill_has_left_goes_without_replicas_and_after_flushall() {
    let single = Preset::None.launch();
    for (launch, removal) in [
        (single.clone(), "DEL key"),
        (single.cluster_node(2000), "FLUSHALL"),
    ] {
        let mut server = launch.start();
        let _ = server
            .client()
            .call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
        let serve = |server: &Server, line: &str| {
            let words = Vec::from_iter(line.split(' '));
            wait_until(line, LONG, || {
                server.client().call(&words).error().is_none()
            });
        };
        serve(&server, "SET key GONE");
        server.kill9();
        server.start();
        serve(&server, removal);
        assert!(server.stop().success());
        assert_eq!(found(&server, "GONE"), BTreeSet::new(), "{removal}");
    }
}
