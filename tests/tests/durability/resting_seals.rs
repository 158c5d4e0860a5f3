//! Tests that a running server computes checksums for its data without having to stop. Also tests that it keeps serving if damage affects
//! no key.
//!
//! The tests damage the pool by writing to its file. That simulates a page that the kernel has dropped from memory, and has then read back
//! with damage.

use std::fs;
use std::time::Duration;

use eagledb_tests::damage::{FRAME_BYTES, PoolImage, flip, wait_sealed};
use eagledb_tests::filling::{call, for_each};
use eagledb_tests::replicas::number;
use eagledb_tests::server::{Launch, Server, check_pool};
use eagledb_tests::{Client, Cluster, admin, moves, wait_until};

const LONG: Duration = Duration::from_secs(60);

const BALANCE: &str = "the-balance-is-100";

fn set_period(server: &Server, seconds: u32) {
    let line = format!("CONFIG SET pool-checksum-period {seconds}");
    call(&mut server.client(), &line).assert_ok();
}

/// Starts a server, and waits until the value of the key `balance` has a checksum. Returns the server and the value's offset in the pool.
fn rested(launch: Launch) -> (Server, u64) {
    let server = launch.start();
    set_period(&server, 1);
    server
        .client()
        .call(&["SET", "balance", BALANCE])
        .assert_ok();
    for_each(&mut server.client(), 0..100, "SET # #");
    let at = wait_sealed(&server, &format!("balance{BALANCE}"));
    (server, at + 20)
}

fn assert_refused(client: &mut Client) {
    let error = call(client, "GET balance").expect_error();
    assert!(error.starts_with("IOERR"), "{error}");
    assert_eq!(call(client, "GET 7").text(), "7");
}

#[test]
fn damage_is_found_while_the_server_runs_and_after_a_kill() {
    for is_killed in [false, true] {
        let (mut server, at) = rested(Launch::eagledb());
        let pool = server.pool_path().unwrap();
        if is_killed {
            server.kill9();
            flip(&pool, at);
            server.start();
        } else {
            flip(&pool, at);
            wait_until("the damage to be found", LONG, || {
                number(&mut server.client(), "pool_damaged_bytes") > 0
            });
        }
        assert_refused(&mut server.client());
    }
}

#[test]
fn the_check_goes_on_after_the_first_damage() {
    let (server, at) = rested(Launch::eagledb().option("save", ""));
    let (mut client, other) = (server.client(), "o".repeat(3 * FRAME_BYTES as usize));
    client
        .call(&["SET", "other", &(other + "second")])
        .assert_ok();
    let second = wait_sealed(&server, "oooosecond");
    for (frames, at) in (1..).zip([second, at]) {
        flip(&server.pool_path().unwrap(), at);
        wait_until("the damage to be found", LONG, || {
            number(&mut client, "pool_damaged_bytes") >= frames * FRAME_BYTES
        });
    }
    assert!(
        call(&mut client, "GET balance")
            .expect_error()
            .starts_with("IOERR")
    );
}

/// In this test, the background check of checksums never reaches the damaged page. So the code that makes the snapshot or other copy must
/// find the damage itself.
#[test]
fn a_damaged_page_gets_into_no_copy() {
    let copy = |(how, memory): (&str, &str)| {
        let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
        let mut server = launch.start();
        let (pool, mut client) = (server.pool_path().unwrap(), server.client());
        client.call(&["SET", "balance", BALANCE]).assert_ok();
        for_each(&mut client, 0..100, "SET # #");
        call(&mut client, "SAVE").assert_ok();
        call(&mut client, "SET later 1").assert_ok();
        assert!(server.stop().success());
        server.set_option("pool-memory", memory);
        server.start();
        let mut client = server.client();
        wait_until("the pool to be checked", LONG, || {
            number(&mut client, "pool_unchecked_bytes") == 0
        });
        assert_eq!(call(&mut client, "GET balance").text(), BALANCE);
        let snapshot = server.dir().join("dump.rdb");
        let saved = fs::read(&snapshot).unwrap();
        flip(&pool, PoolImage::read(&pool).places_of(BALANCE)[0]);
        let port = server.port().to_string();
        match how {
            "snapshot" => _ = call(&mut client, "SAVE").expect_error(),
            "rewrite" => {
                call(&mut client, "BGREWRITEAOF").assert_no_error();
                wait_until("the rewrite to end", LONG, || {
                    number(&mut client, "aof_rewrite_in_progress") == 0
                });
                assert_eq!(client.info("aof_last_bgrewrite_status"), "err");
            }
            "backup" => {
                let folder = server.dir().join("backup");
                admin::run(&["backup", "--port", &port, folder.to_str().unwrap()]).failure();
            }
            _ => {
                let replica = Launch::eagledb().start();
                let mut reader = replica.client();
                reader.call(&["REPLICAOF", "127.0.0.1", &port]).assert_ok();
                wait_until("the synchronisation to fail", LONG, || {
                    assert_eq!(reader.info("master_link_status"), "down");
                    number(&mut client, "pool_damaged_bytes") > 0
                });
                assert_eq!(call(&mut reader, "DBSIZE").int(), 0);
            }
        }
        assert_refused(&mut client);
        assert!(fs::read(&snapshot).unwrap() == saved, "{how}");
    };
    for how in ["snapshot", "rewrite", "backup", "replica"] {
        copy((how, "0"));
    }
    copy(("snapshot", "4mb"));
}

#[test]
fn a_damaged_page_moves_to_no_other_node() {
    let large = "l".repeat(2 << 20) + BALANCE;
    for (how, value) in [
        ("DUMP", BALANCE),
        ("DUMP", &large),
        ("MIGRATE", BALANCE),
        ("MIGRATE", &large),
        ("atomic", BALANCE),
        ("atomic", &large),
    ] {
        let launch = Launch::eagledb().option("save", "");
        let cluster = Cluster::create(vec![launch; 3]);
        let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
        let mut client = source.client();
        set_period(source, 1);
        client.call(&["SET", "{b}", value]).assert_ok();
        let at = wait_sealed(source, BALANCE);
        // From here on, the background check does not come back in time.
        set_period(source, 86_400);
        flip(&source.pool_path().unwrap(), at + 5);
        let error = match how {
            "DUMP" => call(&mut client, "DUMP {b}").expect_error(),
            "MIGRATE" => {
                let line = format!("CLUSTER SETSLOT 3300 IMPORTING {}", cluster.id(0));
                call(&mut target.client(), &line).assert_ok();
                let line = format!("MIGRATE 127.0.0.1 {} {{b}} 0 30000", target.port());
                call(&mut client, &line).expect_error()
            }
            _ => {
                moves::begin(&mut client, (3300, 3300), &cluster.id(1)).assert_ok();
                moves::wait_state(source, "failed");
                moves::field(source, "message")
            }
        };
        assert!(error.contains("the pool is damaged"), "{how}: {error}");
        wait_until("the target to have no key", LONG, || {
            call(&mut target.client(), "CLUSTER COUNTKEYSINSLOT 3300").int() == 0
        });
    }
}

#[test]
fn a_write_to_a_damaged_page_does_not_hide_its_damage() {
    let (server, at) = rested(Launch::eagledb());
    set_period(&server, 3600);
    let pool = server.pool_path().unwrap();
    flip(&pool, at);
    // Make the server find the damage, by deleting `balance`. That writes to the damaged part of the pool, because the allocator's bit for
    // this value is stored next to the value.
    let _ = server.client().try_call(&["DEL", "balance"]);
    let mut client = server.client();
    assert_eq!(number(&mut client, "pool_damaged_bytes"), FRAME_BYTES);
    assert_eq!(call(&mut client, "GET 7").text(), "7");
    call(&mut client, "SAVE").expect_error();
}

#[test]
fn kills_amid_sealing_raise_no_alarm() {
    let launch = Launch::eagledb().option("pool-checksum-period", "1");
    let mut server = launch.option("pool-log", "yes").on_all_threads().start();
    let pool = server.pool_path().unwrap();
    for round in 0..3 {
        let mut client = server.client();
        for_each(&mut client, 0..2000, &format!("HSET hash:# field{round} #"));
        // Keep writing while the server adds checksums to the unchanged data. Some of these writes hit the frames that are getting
        // checksums.
        let (text, mut next) = (format!("rests-{round}-").repeat(900), 0);
        client.call(&["SET", "rests", &text]).assert_ok();
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| wait_sealed(&server, &format!("rests{}", &text[..16])));
            while !waiter.is_finished() {
                call(&mut client, &format!("HINCRBY hash:{} n 1", next % 2000)).int();
                next += 1;
            }
        });
        for field in ["pool_damaged_bytes", "pool_harmless_damage_bytes"] {
            assert_eq!(number(&mut client, field), 0);
        }
        server.kill9();
        check_pool(&pool);
        server.start();
    }
}

#[test]
fn damage_in_free_space_stops_nothing() {
    let mut server = Launch::eagledb().start();
    let (pool, mut client) = (server.pool_path().unwrap(), server.client());
    // Write three values, and delete two of them. The key `first` remains, so their part of the pool (*slab*) stays allocated and has free
    // blocks.
    let [first, second, third] = ["first", "other", "third"].map(|text| text.repeat(1800));
    let request = ["MSET", "first", &first, "other", &second, "third", &third];
    client.call(&request).assert_ok();
    let at = PoolImage::read(&pool).places_of("thirdthird")[10];
    call(&mut client, "DEL other third").int();
    assert!(server.stop().success());
    flip(&pool, at);
    let image = PoolImage::read(&pool);
    assert!((image.sealed_frames()).contains(&(at / FRAME_BYTES * FRAME_BYTES)));
    check_pool(&pool);
    server.start();
    wait_until("the log to tell", LONG, || {
        server.log().contains("in free space")
    });
    let mut client = server.client();
    assert_eq!(number(&mut client, "pool_harmless_damage_bytes"), 4096);
    for_each(&mut client, 0..10, &format!("SET # {}", "x".repeat(9000)));
    call(&mut client, "SAVE").assert_ok();
}

#[test]
fn a_damaged_index_is_built_again_and_stops_nothing() {
    for is_running in [false, true] {
        let mut server = Launch::eagledb().start();
        let (pool, mut client) = (server.pool_path().unwrap(), server.client());
        call(&mut client, "FT.CREATE i SCHEMA tag TAG").assert_ok();
        // Write all documents in one script, so that they are committed together. The index then has a single part, which no merge will
        // free.
        let fill = "for n = 0, 999 do redis.call('HSET', 'k' .. n, 'tag', 'NEEDLE' .. n .. ('X'):rep(100)) end return 1";
        client.call(&["EVAL", fill, "0"]).int();
        let query = format!(
            "FT.SEARCH i @tag:{{needle500{}}} NOCONTENT",
            "x".repeat(100)
        );
        assert_eq!(call(&mut client, &query).items()[0].int(), 1);
        assert!(server.stop().success());
        // Search the pool for the tags in lower case. Only the index stores them that way: the hashes have them in upper case.
        let places = PoolImage::read(&pool).places_of(&"x".repeat(100));
        let damage = || flip(&pool, places[places.len() / 2]);
        if !is_running {
            damage();
        }
        server.start();
        let mut client = server.client();
        assert_eq!(call(&mut client, &query).items()[0].int(), 1);
        if is_running {
            damage();
            set_period(&server, 1);
        }
        wait_until("the log to tell", LONG, || {
            server.log().contains("is built again")
        });
        call(&mut client, "HSET more tag other").int();
        wait_until("the index to be complete", LONG, || {
            let reply = call(&mut client, "FT.SEARCH i * LIMIT 0 0");
            reply.error().is_none() && reply.items()[0].int() == 1001
        });
        call(&mut client, "SAVE").assert_ok();
        assert!(server.stop().success());
        check_pool(&pool);
    }
}
