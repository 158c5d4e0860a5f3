//! Search indexes equal a plain scan of the keys: amid writes and expiry, after kill -9, in files, at replicas and in a full pool.

use eagledb_tests::replicas::{LONG, assert_same, follow, wait_online};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, Seeds, Server, wait_until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const REBUILT: &str = "built again";

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn call(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&words(line));
    assert_eq!(reply.error(), None, "{line}");
    reply
}

fn launch() -> Launch {
    Launch::eagledb()
        .on_all_threads()
        .option("dialect", "redis-8.0")
        .option("search-timeout", "0")
        .option("repl-diskless-sync-delay", "0")
}

fn create(client: &mut Client) {
    call(
        client,
        "FT.CREATE hashes PREFIX 1 doc: SCHEMA n NUMERIC tag TAG text TEXT",
    )
    .assert_no_error();
    call(
        client,
        "FT.CREATE documents ON JSON PREFIX 1 doc: SCHEMA $.n AS n NUMERIC $.tag AS tag TAG $.text AS text TEXT",
    ).assert_no_error();
}

/// A write that may be refused for the key's type. Expiries are in the past or far away, so that a scan and a search agree.
fn write(rng: &mut StdRng, keys: u32) -> Vec<String> {
    let [key, other] = [(); 2].map(|()| {
        let prefix = if rng.random_ratio(1, 10) {
            "other"
        } else {
            "doc"
        };
        format!("{prefix}:{}", rng.random_range(0..keys))
    });
    let [n, tag, word] = [100, 5, 8].map(|end| rng.random_range(0..end));
    words(&match rng.random_range(0..22) {
        0..6 => format!("HSET {key} n {n} tag t{tag} text all,w{word}"),
        6..10 => format!(r#"JSON.SET {key} $ {{"n":{n},"tag":"t{tag}","text":"all,w{word}"}}"#),
        10 => format!("HINCRBY {key} n 1"),
        11 => format!("JSON.NUMINCRBY {key} $.n 1"),
        12 => format!("HDEL {key} tag"),
        13 => format!("DEL {key} {other}"),
        14 => format!("RENAME {key} {other}"),
        15 => format!("COPY {key} {other} REPLACE"),
        16 => format!("SET {key} string"),
        17 => format!("PEXPIREAT {key} {}", 1 + (n % 2) * 32_503_680_000_000_u64),
        18 => format!(
            "HPEXPIREAT {key} {} FIELDS 1 n",
            1 + (n % 2) * 32_503_680_000_000
        ),
        19 => format!("MOVE {key} 1"),
        20 => format!("HSET {key} long {}", "x".repeat(200)),
        _ => format!("EVAL return(redis.call('HSET',ARGV[1],'tag','t{tag}')) 0 {key}"),
    })
}

fn writes(rng: &mut StdRng, keys: u32, count: usize) -> Vec<Vec<String>> {
    (0..count).map(|_| write(rng, keys)).collect()
}

fn search(client: &mut Client, index: &str, query: &str) -> BTreeSet<String> {
    let reply = client.call(&[
        "FT.SEARCH",
        index,
        query,
        "NOCONTENT",
        "LIMIT",
        "0",
        "10000",
        "DIALECT",
        "2",
    ]);
    let (total, keys) = reply.items().split_first().expect("a total");
    let keys: BTreeSet<_> = keys.iter().map(Reply::text).collect();
    assert_eq!(total.int(), keys.len() as i64, "{query}");
    keys
}

fn count(client: &mut Client, index: &str) -> i64 {
    call(client, &format!("FT.SEARCH {index} * LIMIT 0 0")).items()[0].int()
}

/// Compares generated queries with a scan. Returns the number of keys that they have found.
fn assert_like_scan(server: &Server, rng: &mut StdRng) -> usize {
    let client = &mut server.client();
    let keys: Vec<_> = call(client, "KEYS doc:*")
        .items()
        .iter()
        .map(Reply::text)
        .collect();
    let mut found = 0;
    for (index, read) in [
        ("hashes", "HMGET KEY n tag text"),
        ("documents", "JSON.RESP KEY $['n','tag','text']"),
    ] {
        let reads: Vec<_> = keys
            .iter()
            .map(|key| words(&read.replace("KEY", key)))
            .collect();
        let replies = client.pipeline(&reads);
        let text = |field: &Reply| match field.bytes() {
            Some(_) => field.text(),
            None if field.is_nil() => String::new(),
            None => field.int().to_string(),
        };
        let of_type = keys
            .iter()
            .zip(&replies)
            .filter(|(_, reply)| reply.error().is_none());
        let rows: Vec<(_, Vec<_>)> = of_type
            .map(|(key, reply)| (key, reply.items().iter().map(text).collect()))
            .collect();
        for kind in 0..5 {
            let [low, tag, word] = [100, 5, 8].map(|end| rng.random_range(0..end));
            let query = &[
                "*".to_owned(),
                format!("@n:[{low} +inf]"),
                format!("@tag:{{t{tag}}}"),
                format!("w{word} -@tag:{{t{tag}}}"),
                format!("\"all w{word}\" | @n:[{low} +inf]"),
            ][kind];
            let matches = |row: &[String]| {
                let is_high = row[0].parse().is_ok_and(|n: u64| n >= low);
                let (has_tag, has_word) = (
                    row[1] == format!("t{tag}"),
                    row[2] == format!("all,w{word}"),
                );
                [
                    true,
                    is_high,
                    has_tag,
                    has_word && !has_tag,
                    has_word || is_high,
                ][kind]
            };
            let expected: BTreeSet<_> = rows
                .iter()
                .filter(|(_, row)| matches(row))
                .map(|(key, _)| key.to_string())
                .collect();
            let actual = search(client, index, query);
            let wrong: Vec<_> = actual.symmetric_difference(&expected).collect();
            assert!(wrong.is_empty(), "{index} {query}: {wrong:?}");
            found += expected.len();
        }
    }
    found
}

#[test]
fn searches_equal_a_scan_at_once_after_kill_9() {
    let mut server = launch().start();
    let pool = server.pool_path().expect("a pool");
    let _ = server
        .client()
        .pipeline(&writes(&mut StdRng::seed_from_u64(0), 1500, 1500));
    create(&mut server.client());
    let (mut kills, mut found) = (0, 0);
    for seed in Seeds::new("EAGLEDB_INDEX_SECONDS", "EAGLEDB_INDEX_SEED", 1, 4) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut clients = [server.client(), server.client()];
        for _ in 0..rng.random_range(1..20) {
            let _ = clients[0].pipeline(&writes(rng, 1500, 500));
        }
        if seed % 2 == 0 {
            found += assert_like_scan(&server, rng);
        }
        if seed % 4 == 0 {
            call(&mut clients[0], "FT.DROPINDEX hashes").assert_no_error();
            call(&mut clients[0], "FT.DROPINDEX documents").assert_no_error();
            create(&mut clients[0]);
        }
        for (number, request) in writes(rng, 1500, 1000).iter().enumerate() {
            clients[number % 2].send(request).expect("sent");
        }
        clients[1].flush().expect("sent");
        let _ = clients[0].receive().expect("a reply");
        server.kill9();
        check_pool(&pool);
        server.start();
        found += assert_like_scan(&server, rng);
        assert!(!server.log_since_start().contains(REBUILT), "seed {seed}");
        kills += 1;
    }
    println!("{kills} kills, {found} keys found");
    assert!(found > 1000 * kills);
}

#[test]
fn a_search_finds_the_last_write_and_returns_only_values_that_match() {
    let server = launch().start();
    create(&mut server.client());
    let is_done = AtomicBool::new(false);
    let (mut writer, mut client) = (server.client(), server.client());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let rng = &mut StdRng::seed_from_u64(1);
            for _ in (0..5000).take_while(|_| !is_done.load(Relaxed)) {
                let _ = writer.pipeline(&writes(rng, 40, 10));
            }
        });
        for round in 0..150 {
            call(&mut client, &format!("HSET doc:mine tag round{round}")).assert_no_error();
            assert_eq!(
                search(&mut client, "hashes", &format!("@tag:{{round{round}}}")).len(),
                1
            );
            let reply = call(&mut client, "FT.SEARCH hashes @tag:{t1} RETURN 1 tag");
            for hit in reply.items()[1..].chunks(2) {
                assert_eq!(hit[1].items()[1].text(), "t1");
            }
        }
        is_done.store(true, Relaxed);
    });
}

#[test]
fn expired_keys_and_fields_are_not_found_while_they_are_still_stored() {
    let mut server = launch().start();
    let client = &mut server.client();
    create(client);
    call(client, "DEBUG SET-ACTIVE-EXPIRE 0").assert_no_error();
    for key in ["doc:key", "doc:field", "doc:stays"] {
        call(client, &format!("HSET {key} tag a n 1")).assert_no_error();
    }
    call(client, "PEXPIRE doc:key 300").assert_no_error();
    call(client, "HPEXPIRE doc:field 300 FIELDS 1 tag").assert_no_error();
    call(client, "SET clock 1 PX 300").assert_no_error();
    count(client, "hashes");
    wait_until("the time is up", LONG, || {
        call(client, "EXISTS clock").int() == 0
    });
    for _ in 0..2 {
        assert_eq!(
            search(&mut server.client(), "hashes", "@tag:{a}"),
            ["doc:stays".to_owned()].into()
        );
        assert_eq!(count(&mut server.client(), "hashes"), 2);
        server.kill9();
        server.start();
    }
}

#[test]
fn a_transaction_searches_its_own_writes_and_indexes_go_with_their_database() {
    let server = launch().start();
    let client = &mut server.client();
    let lines = [
        "MULTI",
        "HSET doc:1 n 1",
        "FT.CREATE new SCHEMA n NUMERIC",
        "HSET doc:2 n 2",
        "FT.SEARCH new * LIMIT 0 0",
        "EXEC",
    ];
    assert_eq!(
        client.pipeline(&lines.map(words))[5].items()[3].items()[0].int(),
        2
    );
    call(client, "HSET doc:3 n 3").assert_no_error();
    call(client, "SWAPDB 0 1").assert_no_error();
    assert!(call(client, "FT._LIST").items().is_empty());
    call(client, "HSET doc:4 n 4").assert_no_error();
    call(client, "SELECT 1").assert_no_error();
    assert_eq!(count(client, "new"), 3);
    call(client, "FLUSHDB").assert_no_error();
    assert!(call(client, "FT._LIST").items().is_empty());
}

#[test]
fn a_transaction_with_more_keys_than_the_journal_holds_is_found_after_kill_9() {
    let mut server = launch().start();
    create(&mut server.client());
    let script = "for i = 1, 600 do redis.call('HSET', 'doc:' .. ARGV[1] .. i .. string.rep('x', 3800 + i), 'n', i) end";
    assert!(server.client().call(&["EVAL", script, "0", "a"]).is_nil());
    assert_eq!(count(&mut server.client(), "hashes"), 600);
    assert!(!server.log().contains(REBUILT));
    assert!(server.client().call(&["EVAL", script, "0", "b"]).is_nil());
    server.kill9();
    server.start();
    assert_eq!(count(&mut server.client(), "hashes"), 1200);
}

#[test]
fn files_and_replicas_carry_the_definitions() {
    let rng = &mut StdRng::seed_from_u64(2);
    let mut primary = launch()
        .option("pool-path", "")
        .option("appendonly", "yes")
        .start();
    create(&mut primary.client());
    call(&mut primary.client(), "FT.ALIASADD alias hashes").assert_no_error();
    call(&mut primary.client(), "FT.SYNUPDATE hashes group all every").assert_no_error();
    for preamble in [None, Some("yes"), Some("no")] {
        let client = &mut primary.client();
        let _ = client.pipeline(&writes(rng, 100, 200));
        if let Some(preamble) = preamble {
            call(
                client,
                &format!("CONFIG SET aof-use-rdb-preamble {preamble}"),
            )
            .assert_no_error();
            call(client, "BGREWRITEAOF").assert_no_error();
            let fields = ["aof_rewrite_scheduled", "aof_rewrite_in_progress"];
            wait_until("the rewrite has ended", LONG, || {
                fields.map(|field| client.info(field)) == ["0"; 2]
            });
        }
        assert!(primary.stop().success());
        primary.start();
        assert!(assert_like_scan(&primary, rng) > 0);
        assert!(!search(&mut primary.client(), "alias", "every").is_empty());
    }
    call(&mut primary.client(), "DEBUG RELOAD").assert_no_error();
    let mut replica = launch().start();
    call(&mut replica.client(), "FT.CREATE former SCHEMA n NUMERIC").assert_no_error();
    follow(&replica, &primary);
    wait_online(&primary);
    let _ = primary.client().pipeline(&writes(rng, 100, 200));
    replica.kill9();
    replica.start();
    follow(&replica, &primary);
    assert_same(&primary, &replica);
    assert!(assert_like_scan(&replica, rng) > 0);
    assert_eq!(call(&mut replica.client(), "FT._LIST").items().len(), 2);
    assert_eq!(
        count(&mut replica.client(), "alias"),
        count(&mut primary.client(), "hashes")
    );
}

#[test]
fn a_full_pool_is_searched_and_emptied() {
    let rng = &mut StdRng::seed_from_u64(3);
    let mut server = launch().option("pool-size", "16mb").start();
    let pool = server.pool_path().expect("a pool");
    let client = &mut server.client();
    create(client);
    let _ = client.pipeline(&writes(rng, 2000, 2000));
    let long = "x".repeat(3000);
    let mut fill = (0..)
        .map(|number| client.call(&["HSET", &format!("doc:f{number}"), "n", "1", "long", &long]));
    assert!(
        fill.find_map(|reply| reply.error())
            .expect("a refusal")
            .starts_with("OOM")
    );
    call(client, "DEL doc:f1").assert_no_error();
    assert_like_scan(&server, rng);
    server.kill9();
    check_pool(&pool);
    server.start();
    assert_like_scan(&server, rng);
    let client = &mut server.client();
    call(
        client,
        "CONFIG SET maxmemory-policy allkeys-random maxmemory 8mb",
    )
    .assert_no_error();
    wait_until("keys are evicted", LONG, || {
        call(client, "DBSIZE").int() < 3000
    });
    // The restart also ends the eviction.
    server.kill9();
    server.start();
    let client = &mut server.client();
    assert_like_scan(&server, rng);
    call(client, "FT.DROPINDEX documents").assert_no_error();
    call(client, "FLUSHALL").assert_no_error();
    assert!(server.stop().success());
    check_pool(&pool);
}

/// Without the pool's checksums, as after kill -9, those of an index find its damage.
fn unsealed() -> Launch {
    let launch = launch().option("pool-size", "16mb");
    launch.option("pool-checksums", "no")
}

#[test]
fn an_index_with_a_damaged_part_is_built_anew() {
    // A small part is checked before its first use, and a large one in the background.
    for padding in [0, 300_000] {
        let mut server = unsealed().start();
        let (pool, client) = (server.pool_path().expect("a pool"), &mut server.client());
        call(
            client,
            "FT.CREATE i SCHEMA tag TAG long TAG SORTABLE NOINDEX",
        )
        .assert_no_error();
        call(
            client,
            &format!("HSET k tag NEEDLE long x{}", "x".repeat(padding)),
        )
        .assert_no_error();
        assert_eq!(count(client, "i"), 1);
        assert!(server.stop().success());
        // Only the index has the tag in lower case.
        let bytes = std::fs::read(&pool).unwrap();
        let file = std::fs::File::options().write(true).open(&pool).unwrap();
        for at in memchr::memmem::find_iter(&bytes, b"needle") {
            file.write_all_at(b"noodle", at as u64).unwrap();
        }
        server.start();
        wait_until("the damage is found", LONG, || {
            server.log().contains(REBUILT)
        });
        assert_eq!(search(&mut server.client(), "i", "@tag:{needle}").len(), 1);
    }
}

#[test]
fn indexes_with_a_damaged_list_of_parts_are_built_anew() {
    let mut server = unsealed().start();
    let (pool, client) = (server.pool_path().expect("a pool"), &mut server.client());
    call(client, "FT.CREATE i SCHEMA tag TAG").assert_no_error();
    call(client, "HSET k tag a").assert_no_error();
    assert_eq!(count(client, "i"), 1);
    assert!(server.stop().success());
    // A list has these words for the walk of a built index with one field. `eagle-core/FORMAT.md` has the words around them.
    let walk = [16384u64 + (1 << 16), 0, 0, 0].map(u64::to_le_bytes);
    let bytes = std::fs::read(&pool).unwrap();
    let word = |at: usize| u64::from_le_bytes(*bytes[at..].first_chunk().unwrap());
    let has_length_of_list =
        |&at: &usize| at >= 48 && word(at - 48) == word(at + 40).wrapping_mul(16).wrapping_add(64);
    let file = std::fs::File::options().write(true).open(&pool).unwrap();
    for at in memchr::memmem::find_iter(&bytes, walk.as_flattened()).filter(has_length_of_list) {
        file.write_all_at(&[1], at as u64 + 8).unwrap();
    }
    server.start();
    assert_eq!(count(&mut server.client(), "i"), 1);
    assert!(server.stop().success());
    assert!(server.log().contains("the list of their parts is damaged"));
}

#[test]
fn a_replayed_drop_deletes_all_keys_of_an_index_that_is_not_built_yet() {
    let encode = |line: &str| {
        let bulk = |word: &str| format!("${}\r\n{word}\r\n", word.len());
        let bulks: Vec<_> = line.split(' ').map(bulk).collect();
        format!("*{}\r\n{}", bulks.len(), bulks.concat())
    };
    // A client's transaction would get TRYAGAIN with this many keys.
    let mut file: String = (0..7000)
        .map(|n| encode(&format!("HSET k{n} t x")))
        .collect();
    let lines = [
        "SET stays 1",
        "MULTI",
        "FT.CREATE i SCHEMA t TAG",
        "FT.DROPINDEX i DD",
        "EXEC",
    ];
    file.extend(lines.map(encode));
    let mut server = launch().option("appendonly", "yes").settle();
    std::fs::write(server.dir().join("appendonly.aof"), file).unwrap();
    server.start();
    assert_eq!(call(&mut server.client(), "DBSIZE").int(), 1);
}

#[test]
fn a_definition_that_redis_has_imported_with_slots_is_taken() {
    let value = |word: &str| match word.parse::<u8>() {
        Ok(number) => vec![2, 0x40, number],
        _ if word == "1.0" => [&[4][..], &1f64.to_le_bytes()].concat(),
        _ => [&[5, word.len() as u8 + 1], word.as_bytes(), &[0]].concat(),
    };
    let values = "shop 83 1 n 0 2 0 0 HASH 1 k 0 0 0 0 1.0 0 0 0 1 store".split(' ');
    let definition: Vec<u8> = values.flat_map(value).collect();
    let head = format!(
        "*4\r\n$16\r\n_FT._RESTOREIFNX\r\n$6\r\nSCHEMA\r\n$2\r\n26\r\n${}\r\n",
        definition.len()
    );
    let request = [head.as_bytes(), &definition, b"\r\n"].concat();
    let mut server = launch().option("appendonly", "yes").settle();
    std::fs::write(server.dir().join("appendonly.aof"), request.repeat(2)).unwrap();
    server.start();
    call(&mut server.client(), "HSET k n 7").assert_no_error();
    assert_eq!(search(&mut server.client(), "store", "@n>6").len(), 1);
}
