//! Append-only files that were damaged or changed: each is loaded as redis-server 7.0.15 loads it, or refused with the
//! cause. Nothing is cut off but a tail that ends too early, and that is kept.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use eagledb_tests::damage::flip;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Kind, Launch, Server, binary, tool, wait_until};

const FOLDER: &str = "appendonlydir";

fn request(words: &[&str]) -> String {
    let bulk = |word: &&str| format!("${}\r\n{word}\r\n", word.len());
    format!("*{}\r\n", words.len()) + &words.iter().map(bulk).collect::<String>()
}

fn set(key: &str) -> String {
    request(&["SET", key, "1"])
}

/// Writes a single file of old, or the folder of Redis 7, as the only data of a server that does not run. Returns where
/// the file is once a start has found it.
fn plant(dir: &Path, is_single: bool, text: &[u8]) -> PathBuf {
    let folder = dir.join(FOLDER);
    let _ = fs::remove_dir_all(&folder);
    if is_single {
        fs::write(dir.join("appendonly.aof"), text).unwrap();
        return folder.join("appendonly.aof");
    }
    fs::create_dir(&folder).unwrap();
    let name = "appendonly.aof.1.incr.aof";
    let manifest = format!("file {name} seq 1 type i\n");
    fs::write(folder.join("appendonly.aof.manifest"), manifest).unwrap();
    fs::write(folder.join(name), text).unwrap();
    folder.join(name)
}

/// A server of either kind that has stopped, and keeps its data in append-only files alone.
fn stopped(kind: Kind) -> Server {
    let launch = Launch::of(kind).option("appendonly", "yes");
    let mut server = match kind {
        Kind::EagleDb => launch.option("pool-path", "").start(),
        Kind::Redis => launch.start(),
    };
    server.stop();
    server
}

/// Starts the server, which must refuse its files, and returns what it says.
fn refusal(server: &Server) -> String {
    let program = match server.kind() {
        Kind::EagleDb => binary::eagledb(),
        Kind::Redis => binary::redis_server(),
    };
    let (dir, port) = (
        server.dir().display().to_string(),
        server.port().to_string(),
    );
    let mut line = vec!["--dir", &dir, "--port", &port, "--appendonly", "yes"];
    if server.kind() == Kind::EagleDb {
        line.extend(["--pool-path", ""]);
    }
    tool::run(program, &line, "", Duration::from_secs(60)).failure()
}

/// The keys that the server has after a start, sorted.
fn keys(server: &mut Server) -> String {
    server.start();
    let reply = server.client().call(&["KEYS", "*"]);
    let mut keys: Vec<String> = reply.items().iter().map(|key| key.text()).collect();
    keys.sort();
    server.stop();
    keys.concat()
}

#[test]
fn what_redis_loads_is_loaded() {
    let (a, b) = (set("a"), set("b"));
    // SET a 1, whose lines with counts and lengths have another end.
    let heads = |end: &str| {
        let words = [("$3", "SET"), ("$1", "a"), ("$1", "1")];
        let words = words.map(|(len, word)| format!("{len}{end}{word}\r\n"));
        format!("*3{end}{}{b}", words.concat())
    };
    let begun = [request(&["MULTI"]), b.clone()].concat();
    let texts = [
        ("heads end in LF", heads("\n"), "ab"),
        ("heads end in CR CR LF", heads("\r\r\n"), "ab"),
        (
            "leading zeros",
            a.replace("*3", "*03").replace("$3", "$003") + &b,
            "ab",
        ),
        (
            "no line end after a value",
            [a.trim_end(), "xx", &b].concat(),
            "ab",
        ),
        (
            "EXEC alone",
            [a.clone(), request(&["EXEC"]), b.clone()].concat(),
            "ab",
        ),
        (
            "a transaction without its end, and another",
            [
                &a,
                &begun,
                &request(&["MULTI"]),
                &set("c"),
                &request(&["EXEC"]),
            ]
            .map(String::as_str)
            .concat(),
            "abc",
        ),
    ];
    for kind in [Kind::Redis, Kind::EagleDb] {
        let mut server = stopped(kind);
        for (what, text, expected) in &texts {
            for is_single in [true, false] {
                let file = plant(server.dir(), is_single, text.as_bytes());
                assert_eq!(keys(&mut server), *expected, "{kind:?}: {what}");
                let kept = fs::read(&file).unwrap();
                assert!(kept.starts_with(text.as_bytes()), "{kind:?}: {what}");
            }
        }
    }
}

#[test]
fn what_is_damaged_is_refused_with_the_cause_and_stays() {
    let (a, b, c) = (set("a"), set("b"), set("c"));
    let all = [&*a, &*b, &*c].concat();
    let amid = |text: &str| [&a, text, &c].concat().into_bytes();
    let wide = |mark: u16, to_bytes: fn(u16) -> [u8; 2]| {
        let units = std::iter::once(mark).chain(all.encode_utf16());
        units.flat_map(to_bytes).collect::<Vec<u8>>()
    };
    let texts = [
        (
            all.replace("\r\n", "\n").into_bytes(),
            "at position 9, a line ends in LF instead of CR LF",
        ),
        (
            all.replace("\r\n", "\r\r\n").into_bytes(),
            "at position 14, a line ends in CR CR LF instead of CR LF",
        ),
        (
            ["\u{feff}", &all].concat().into_bytes(),
            "at position 0, the file begins with a byte order mark",
        ),
        (
            wide(0xfeff, u16::to_le_bytes),
            "at position 0, the file is UTF-16 text",
        ),
        (
            wide(0xfeff, u16::to_be_bytes),
            "at position 0, the file is UTF-16 text",
        ),
        (
            amid("SET b 1\r\n"),
            "at position 27, a command in plain text",
        ),
        (amid("\r\n"), "at position 27, expected '*', got '\\r'"),
        (amid("!!!"), "at position 27, expected '*', got '!'"),
        (
            amid(&b.replace("*3", "*x")),
            "at position 28, invalid number of arguments",
        ),
        (
            amid("*-1\r\n"),
            "at position 28, invalid number of arguments",
        ),
        (
            amid(&b.replace("*3", "*2")),
            "at position 47, expected '*', got '$'",
        ),
        (
            amid(&b.replace("*3", "*4")),
            "at position 54, expected '$', got '*'",
        ),
        (
            amid(&b.replace("$3", "$x")),
            "at position 32, invalid length of an argument",
        ),
        (
            amid(&b.replace("$3", "$2")),
            "at position 37, an argument does not end where its length says",
        ),
    ];
    for kind in [Kind::Redis, Kind::EagleDb] {
        let server = stopped(kind);
        for (text, cause) in &texts {
            for is_single in [true, false] {
                let file = plant(server.dir(), is_single, text);
                let refusal = refusal(&server);
                assert_eq!(fs::read(&file).unwrap(), *text, "{kind:?}: {cause}");
                if kind == Kind::EagleDb {
                    let name = file.file_name().unwrap().display();
                    let wanted =
                        format!("Bad file format reading the append only file {name}: {cause}");
                    assert!(refusal.contains(&wanted), "{wanted}\n{refusal}");
                }
            }
        }
    }
}

/// Redis cuts these off: a file is taken to end too early wherever a length leads beyond its end.
#[test]
fn what_does_not_end_too_early_is_not_cut_off() {
    let (a, b) = (set("a"), set("b"));
    let beyond = [&a, &b.replace("$3", "$9999"), &*set("c")].concat();
    let alone = "*1\n$4\nPING\n".to_owned();
    let server = stopped(Kind::EagleDb);
    for (text, cause) in [
        (
            beyond,
            "at position 27, an argument is longer than the rest of the file, but other requests follow",
        ),
        (alone, "at position 10, a line ends in LF instead of CR LF"),
    ] {
        for is_single in [true, false] {
            let file = plant(server.dir(), is_single, text.as_bytes());
            let refusal = refusal(&server);
            assert!(refusal.contains(cause), "{refusal}");
            assert_eq!(fs::read_to_string(&file).unwrap(), text);
        }
    }
}

#[test]
fn a_tail_that_is_cut_off_is_kept_beside_the_file() {
    let (a, b) = (set("a"), set("b"));
    let mut server = stopped(Kind::EagleDb);
    let begun = [request(&["MULTI"]), b.clone()].concat();
    for tail in [&b[..b.len() - 1], &b[..9], "*3", "*", &begun, "#TS:1"] {
        for is_single in [true, false] {
            let file = plant(server.dir(), is_single, [&a, tail].concat().as_bytes());
            assert_eq!(keys(&mut server), "a", "{tail:?}");
            assert_eq!(fs::read_to_string(&file).unwrap(), a);
            let copy = format!("{}.behind-{}", file.display(), a.len());
            assert_eq!(fs::read_to_string(copy).unwrap(), tail);
        }
    }
}

/// This test truncates the server's own append-only file at various points. Each time, the server must either serve the pool, which has all
/// keys, or report the loss in its health until the old pool is deleted.
#[test]
fn a_file_that_has_lost_its_end_takes_no_key_without_a_finding() {
    let launch = (Launch::eagledb().option("appendonly", "yes")).option("save", "3600 1");
    let transaction = [request(&["MULTI"]), set("b"), set("c"), request(&["EXEC"])];
    let (exec, all) = (transaction[3].len(), transaction.concat().len());
    for (lost, zeros) in [(1, 0), (exec, 0), (all - 4, 0), (0, 512), (all, 0)] {
        let mut server = launch.clone().start();
        let mut client = server.client();
        for line in [
            "SET a 1",
            "MULTI",
            "SET b 1",
            "SET c 1",
            "EXEC",
            "WAITAOF 1 0 0",
        ] {
            client
                .call(&Vec::from_iter(line.split(' ')))
                .assert_no_error();
        }
        server.kill9();
        let path = server.dir().join(FOLDER).join("appendonly.aof.1.incr.aof");
        let mut bytes = fs::read(&path).unwrap();
        bytes.resize(bytes.len() - lost + zeros, 0);
        fs::write(&path, bytes).unwrap();
        let is_reported = |server: &Server| {
            let health = server.client().call(&["INFO", "health"]).text();
            health.contains("writes_left_out")
        };
        if lost != all {
            assert_eq!(keys(&mut server), "abc", "{lost}");
            assert!(server.log().contains("they were set aside as"));
            // Check that the new append-only files have all keys: delete the pool, and start from the files.
            fs::remove_file(server.dir().join("eagle.pool")).unwrap();
            assert_eq!(keys(&mut server), "abc", "{lost}");
            continue;
        }
        // In this case the server must load the shortened file instead of using its pool. Operators undo a FLUSHALL by cutting it off the
        // end of the file.
        server.start();
        assert!(is_reported(&server));
        server.kill9();
        assert_eq!(keys(&mut server), "a");
        server.start();
        assert!(is_reported(&server));
        let ahead = server.dir().join("eagle.pool.replaced-ahead-1");
        let kept = server.dir().join("kept");
        fs::rename(ahead, &kept).unwrap();
        wait_until("the finding to end", LONG, || !is_reported(&server));
        server.stop();
        fs::remove_dir_all(server.dir().join(FOLDER)).unwrap();
        fs::remove_file(server.dir().join("dump.rdb")).unwrap();
        fs::rename(kept, server.dir().join("eagle.pool")).unwrap();
        assert_eq!(keys(&mut server), "abc");
    }
}

#[test]
fn a_file_that_breaks_off_stays_until_a_new_base_is_complete() {
    let mut server = Launch::eagledb().option("appendonly", "yes").start();
    let mut client = server.client();
    for line in ["SET a 1", "WAITAOF 1 0 0", "SET b 1", "WAITAOF 1 0 0"] {
        client
            .call(&Vec::from_iter(line.split(' ')))
            .assert_no_error();
    }
    server.kill9();
    let path = server.dir().join(FOLDER).join("appendonly.aof.1.incr.aof");
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    // Create a folder with the name of the new incremental file, so that the server cannot create that file.
    let blocker = server.dir().join(FOLDER).join("temp-appendonly.aof.incr");
    fs::create_dir(&blocker).unwrap();
    let (dir, port) = (
        server.dir().display().to_string(),
        server.port().to_string(),
    );
    let line = ["--dir", &dir, "--port", &port, "--appendonly", "yes"];
    tool::run(binary::eagledb(), &line, "", LONG).failure();
    fs::remove_dir(blocker).unwrap();
    fs::remove_file(server.dir().join("eagle.pool")).unwrap();
    assert_eq!(keys(&mut server), "a");
}

#[test]
fn an_empty_snapshot_is_refused_as_a_base_and_an_unlisted_file_is_kept() {
    let mut server = stopped(Kind::EagleDb);
    server.start();
    server.client().call(&["SET", "a", "1"]).assert_ok();
    server.stop();
    let folder = server.dir().join(FOLDER);
    let base = folder.join("appendonly.aof.1.base.rdb");
    let snapshot = fs::read(&base).unwrap();
    fs::write(&base, "").unwrap();
    assert!(refusal(&server).contains("appendonly.aof.1.base.rdb is empty"));

    fs::write(&base, snapshot).unwrap();
    let writes = fs::read(folder.join("appendonly.aof.1.incr.aof")).unwrap();
    let first_line = "file appendonly.aof.1.base.rdb seq 1 type b\n";
    // With a later base beside it, the unlisted file need not continue the listed one.
    fs::write(folder.join("appendonly.aof.2.base.rdb"), "").unwrap();
    fs::write(folder.join("appendonly.aof.manifest"), first_line).unwrap();
    assert_eq!(keys(&mut server), "");
    assert_eq!(
        fs::read(folder.join("appendonly.aof.1.incr.aof.behind-0")).unwrap(),
        writes
    );
}

#[test]
fn a_changed_byte_is_refused_in_any_write() {
    const LAST: &str = "appendonly.aof.2.incr.aof";
    let launch = Launch::eagledb().option("appendonly", "yes");
    let launch = launch.option("auto-aof-rewrite-percentage", "0");
    let mut server = (launch
        .option("aof-use-rdb-preamble", "no")
        .option("pool-path", ""))
    .start();
    let (mut client, folder) = (server.client(), server.dir().join(FOLDER));
    client.call(&["SET", "old", "in the base"]).assert_ok();
    client.call(&["BGREWRITEAOF"]).assert_no_error();
    wait_until("the rewrite", LONG, || {
        folder.join(LAST).exists() && client.info("aof_rewrite_in_progress") == "0"
    });
    // This value is longer than the part of the replication backlog that the file writer reads at once.
    let long = "-".repeat(17 << 20) + "far behind";
    client.call(&["SET", "long", &long]).assert_ok();
    client.call(&["SET", "balance", "100 euros"]).assert_ok();
    server.kill9();
    for (name, text) in [
        (LAST, "100 euros"),
        (LAST, "far behind"),
        ("appendonly.aof.2.base.aof", "in the base"),
    ] {
        let path = folder.join(name);
        let at = memchr::memmem::find(&fs::read(&path).unwrap(), text.as_bytes());
        flip(&path, at.unwrap() as u64);
        server.spawn();
        assert!(server.wait_ready_or_end().is_err(), "{text}");
        let log = server.log_since_start();
        assert!(log.contains("do not match their checksum"), "{log}");
        flip(&path, at.unwrap() as u64);
    }
    assert_eq!(keys(&mut server), "balancelongold");
}

#[test]
fn a_flushall_that_is_removed_from_the_end_is_undone() {
    for value in ["1".to_owned(), "1".repeat(2000)] {
        undo_flushall_after(&value);
    }
}

fn undo_flushall_after(value: &str) {
    let mut server = Launch::eagledb().option("appendonly", "yes").start();
    let requests = [vec!["SET", "a", value], vec!["FLUSHALL"]];
    server.client().run_all(&requests);
    server.stop();
    let path = server.dir().join(FOLDER).join("appendonly.aof.1.incr.aof");
    let text = fs::read_to_string(&path).unwrap();
    // The file is cut as if both requests had reached it in one write, under one checksum.
    let set = request(&requests[0]);
    let before = &text[..text.find(&set).unwrap()];
    let sum_at = before.rfind("#SUM:").unwrap();
    let (_, earlier) = before[sum_at..].split_once('\n').unwrap();
    let bytes = earlier.len() + set.len() + request(&requests[1]).len();
    let cut = format!("{}#SUM:{bytes}:0:0\r\n{earlier}{set}", &before[..sum_at]);
    fs::write(&path, cut).unwrap();
    server.start();
    server.client().call(&["SET", "b", "1"]).assert_ok();
    server.stop();
    fs::remove_file(server.dir().join("eagle.pool")).unwrap();
    assert_eq!(keys(&mut server), "ab");
}

#[test]
fn an_earlier_file_that_has_lost_its_last_request_is_refused() {
    let launch = Launch::eagledb().option("appendonly", "yes");
    let mut server = launch.option("pool-path", "").start();
    let (mut client, folder) = (server.client(), server.dir().join(FOLDER));
    // The rewrite begins a second file, and does not end.
    for line in [
        "SET a 1",
        "WAITAOF 1 0 0",
        "SET b 1",
        "CONFIG SET rdb-key-save-delay 1000000000",
        "BGREWRITEAOF",
    ] {
        (client.call(&Vec::from_iter(line.split(' ')))).assert_no_error();
    }
    wait_until("the second file", LONG, || {
        let manifest = fs::read_to_string(folder.join("appendonly.aof.manifest"));
        manifest.is_ok_and(|text| text.contains("2.incr.aof"))
    });
    client.call(&["SET", "c", "1"]).assert_ok();
    client.call(&["WAITAOF", "1", "0", "0"]).assert_no_error();
    server.kill9();
    let path = folder.join("appendonly.aof.1.incr.aof");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, &text[..text.rfind("#SUM:").unwrap()]).unwrap();
    server.spawn();
    assert!(server.wait_ready_or_end().is_err());
    assert!(server.log().contains("the file before it has lost its end"));
}
