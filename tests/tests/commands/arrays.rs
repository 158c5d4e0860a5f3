//! Arrays against a plain model, in the pool's format, and in the payloads of Redis 8.8.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, Server, wait_until};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const LAST: &str = "18446744073709551614";

type Model = BTreeMap<u64, String>;

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

fn shown(client: &mut Client, line: &str) -> String {
    format!("{:?}", call(client, line))
}

fn scan(client: &mut Client, key: &str, start: &str, end: &str) -> Vec<(u64, String)> {
    let element = |pair: &Reply| (pair.items()[0].int() as u64, pair.items()[1].text());
    let reply = client.call(&["ARSCAN", key, start, end]);
    reply.items().iter().map(element).collect()
}

fn assert_holds(client: &mut Client, key: &str, model: &Model) {
    let mut wanted: Vec<_> = model.clone().into_iter().collect();
    assert_eq!(scan(client, key, "0", LAST), wanted);
    wanted.reverse();
    assert_eq!(scan(client, key, LAST, "0"), wanted);
    assert_eq!(client.call(&["ARCOUNT", key]).int(), model.len() as i64);
    let span = wanted.first().map_or(0, |last| last.0 + 1);
    assert_eq!(client.call(&["ARLEN", key]).int(), span as i64);
}

/// A random change of the array `a`: its request, and what that replies. The model is changed.
fn change(rng: &mut SmallRng, model: &mut Model) -> (Vec<String>, i64) {
    let first = rng.random_range(0..3000u64) + (u64::from(rng.random_ratio(1, 8)) << 50);
    let (len, before) = (rng.random_range(1..60u64), model.len() as i64);
    if rng.random_ratio(1, 3) {
        model.retain(|index, _| !(first..=first + len).contains(index));
        let line = format!("ARDELRANGE a {} {first}", first + len);
        let words = line.split(' ').map(str::to_owned).collect();
        return (words, before - model.len() as i64);
    }
    let mut words = vec!["ARSET".to_owned(), "a".to_owned(), first.to_string()];
    for index in first..first + len {
        let bytes = [0, 3, 10, 40, 100, 700][rng.random_range(0..6usize)];
        let value = char::from(rng.random_range(b'a'..=b'z'))
            .to_string()
            .repeat(bytes);
        model.insert(index, value.clone());
        words.push(value);
    }
    (words, model.len() as i64 - before)
}

/// Kills the server, checks its pool, and starts it again.
fn check(server: &mut Server, pool: &Path) {
    server.kill9();
    check_pool(pool);
    server.start();
}

#[test]
fn an_array_follows_its_model_and_survives_kill_9() {
    let mut server = Launch::eagledb().start();
    let pool = server.pool_path().expect("a pool");
    let (mut rng, mut model) = (SmallRng::seed_from_u64(32), Model::new());
    for _ in 0..5 {
        let mut client = server.client();
        for _ in 0..80 {
            let (words, reply) = change(&mut rng, &mut model);
            assert_eq!(client.call(&words).int(), reply);
            let index = rng.random_range(0..3000u64);
            let found = call(&mut client, &format!("ARGET a {index}"));
            assert_eq!(found.bytes(), model.get(&index).map(String::as_bytes));
        }
        // A copy is on its way through the trash, and changes are in flight, when the server is killed.
        assert_eq!(call(&mut client, "COPY a b").int(), 1);
        assert_eq!(call(&mut client, "DEL b").int(), 1);
        let mut states = vec![model.clone()];
        for _ in 0..8 {
            client.send(&change(&mut rng, &mut model).0).expect("sent");
            states.push(model.clone());
        }
        client
            .receive()
            .expect("the first is acknowledged")
            .assert_no_error();
        check(&mut server, &pool);
        model = scan(&mut server.client(), "a", "0", LAST)
            .into_iter()
            .collect();
        assert!(states[1..].contains(&model), "no state between two changes");
        assert_holds(&mut server.client(), "a", &model);
    }
}

#[test]
fn an_array_is_copied_saved_and_rewritten_whole() {
    let launch = Launch::eagledb().option("appendonly", "yes");
    let server = launch.option("aof-use-rdb-preamble", "no").start();
    let mut client = server.client();
    let (mut rng, mut model) = (SmallRng::seed_from_u64(33), Model::new());
    for _ in 0..20 {
        client.call(&change(&mut rng, &mut model).0).int();
    }
    call(&mut client, "ARSEEK a 77").int();
    call(&mut client, "COPY a b").int();
    call(&mut client, "RENAME b c").assert_ok();
    call(&mut client, "BGREWRITEAOF").assert_no_error();
    wait_until("the rewrite", Duration::from_secs(60), || {
        client.info("aof_rewrite_in_progress") == "0" && client.info("aof_rewrite_scheduled") == "0"
    });
    for way in ["DEBUG LOADAOF", "DEBUG RELOAD"] {
        call(&mut client, way).assert_ok();
        assert_holds(&mut client, "c", &model);
        assert_eq!(call(&mut client, "ARNEXT c").int(), 77);
    }
    assert_eq!(call(&mut client, "TYPE c").text(), "array");
    assert_eq!(
        call(&mut client, "OBJECT ENCODING c").text(),
        "sliced-array"
    );
    assert_eq!(
        call(&mut client, "SCAN 0 COUNT 20000 TYPE array").items()[1]
            .items()
            .len(),
        2
    );
    assert_eq!(call(&mut client, "ACL CAT array").items().len(), 18);
    let bytes: usize = model.values().map(String::len).sum();
    let usage = call(&mut client, "MEMORY USAGE c SAMPLES 0").int() as usize;
    assert!((bytes..2 * bytes).contains(&usage), "{usage} for {bytes}");
}

/// The replies, the payload and the digest are those of Redis 8.8.0.
#[test]
fn arrays_reply_as_redis_does() {
    const PAYLOAD: &[u8] = b"\x1c\x06\x01\x02\x05\x03\x05hello\x06\x01\x0c\0\0\0\0\0\0\0\x07\x02\0\0\0\0\0\0\xf8?\x08\0\
        \x12longlonglongstring\t\x02\0\0\0\0\0\0\xf0?\n\x03\0\x0e\0\x07\xce\x89\xee\xcaj\xe6\x93";
    let server = Launch::eagledb().start();
    let mut client = server.client();
    client
        .call(&[b"RESTORE", &b"a"[..], b"0", PAYLOAD])
        .assert_ok();
    for (line, wanted) in [
        (
            "ARGETRANGE a 10 5",
            r#"["", "1.0", "longlonglongstring", "1.5", "12", "hello"]"#,
        ),
        ("ARNEXT a", ":3"),
        (
            "DEBUG DIGEST-VALUE a",
            "[+33ca31c7f7e7162c84fddd9e459727e72c122321]",
        ),
        ("AROP a 0 99 SUM", r#""14.5""#),
        ("AROP a 0 99 XOR", ":12"),
        ("ARGREP a - + RE ^(LONG){3} MATCH . NOCASE", "[:7, :8, :9]"),
        (
            "ARGREP a + - GLOB *l* LIMIT 1 WITHVALUES",
            r#"[[:8, "longlonglongstring"]]"#,
        ),
        (
            "ARGREP a - + RE [a",
            "-ERR invalid regular expression: Missing ']'",
        ),
        ("ARRING r 3 a b c d", ":0"),
        ("ARLASTITEMS r 9", r#"["b", "c", "d"]"#),
        ("ARRING r 5 e", ":3"),
        ("ARGETRANGE r 0 3", r#"["b", "c", "d", "e"]"#),
        (
            "ARSET h 18446744073709551614 x y",
            "-ERR array index overflow",
        ),
        ("ARSET h 18446744073709551614 x", ":1"),
        ("ARLEN h", r#""18446744073709551615""#),
        ("ARDELRANGE h 0 18446744073709551614", ":1"),
        ("EXISTS h", ":0"),
    ] {
        assert_eq!(
            shown(&mut client, line).replace("\\'", "'"),
            wanted,
            "{line}"
        );
    }
}

#[test]
fn only_a_pool_that_needs_it_gets_layout_version_5() {
    /// The first word of the root area.
    const VERSION_AT: u64 = 12288;
    for needs_it in ["ARSET a 0 x", "XNACK s g FAIL IDS 1 1-1"] {
        let mut server = Launch::eagledb().start();
        let path = server.pool_path().expect("a pool");
        let pool = std::fs::File::open(&path).expect("readable");
        let version = || {
            let mut word = [0; 8];
            pool.read_exact_at(&mut word, VERSION_AT).expect("read");
            u64::from_le_bytes(word)
        };
        let mut client = server.client();
        for line in [
            "XADD s 1-1 f v",
            "XGROUP CREATE s g 0",
            "XREADGROUP GROUP g c STREAMS s >",
            "ARGET a 0",
        ] {
            assert_eq!(call(&mut client, line).error(), None);
        }
        assert_eq!(version(), 4);
        assert_eq!(call(&mut client, needs_it).int(), 1);
        check(&mut server, &path);
        assert_eq!(version(), 5);
    }
}
