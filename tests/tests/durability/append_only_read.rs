//! Append-only files written by others: what a start loads from them, and when it uses the pool instead.

use std::fs;
use std::path::Path;

use eagledb_tests::server::run_to_exit;
use eagledb_tests::{Client, Launch, Server, skip};

const FOLDER: &str = "appendonlydir";

fn ours() -> Launch {
    Launch::eagledb().option("appendonly", "yes")
}

fn digest(client: &mut Client) -> String {
    client.call(&["DEBUG", "DIGEST"]).text()
}

/// A stopped redis-server that has written a base file and an incremental file, and the digest of its data.
fn left_by_redis(launch: Launch) -> (Server, String) {
    let mut redis = launch.option("appendonly", "yes").start();
    let mut client = redis.client();
    let library = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    client
        .call(&["FUNCTION", "LOAD", library])
        .assert_no_error();
    client.call(&["SET", "balance", "100"]).assert_ok();
    client
        .call(&["DEBUG", "POPULATE", "1000", "key"])
        .assert_ok();
    client.call(&["BGREWRITEAOF"]).assert_no_error();
    eagledb_tests::wait_until("the base to be written", PATIENCE, || {
        client.info("aof_rewrite_in_progress") == "0" && client.info("aof_rewrite_scheduled") == "0"
    });
    client.call(&["INCRBY", "balance", "150"]).assert_no_error();
    client
        .call(&["RPUSH", "orders", "one", "two"])
        .assert_no_error();
    client
        .call(&["EXPIRE", "orders", "10000"])
        .assert_no_error();
    client
        .call(&[
            "EVAL",
            "redis.call('SET', KEYS[1], 'x') redis.call('APPEND', KEYS[1], 'y')",
            "1",
            "s",
        ])
        .assert_no_error();
    client.call(&["SELECT", "3"]).assert_ok();
    client
        .call(&["XADD", "stream", "5-1", "field", "value"])
        .assert_no_error();
    client
        .call(&["XGROUP", "CREATE", "stream", "group", "0"])
        .assert_ok();
    client.call(&["MULTI"]).assert_ok();
    client
        .call(&["ZADD", "zset", "1.5", "member"])
        .assert_no_error();
    client
        .call(&["HSET", "hash", "field", "value"])
        .assert_no_error();
    client.call(&["EXEC"]).assert_no_error();
    let digest = digest(&mut client);
    redis.stop();
    (redis, digest)
}

/// The timeout of waits, long enough for a busy machine.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(60);

/// Replaces the files of one server by those of another. Neither may be running.
fn plant(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to.join(FOLDER));
    fs::create_dir(to.join(FOLDER)).expect("the directory is writable");
    for entry in fs::read_dir(from.join(FOLDER)).expect("it has files") {
        let path = entry.expect("it can be listed").path();
        let name = path.file_name().expect("it has a name");
        fs::copy(&path, to.join(FOLDER).join(name)).expect("both directories are there");
    }
}

#[test]
fn whoever_moves_here_finds_everything_and_may_go_back() {
    let launch = Launch::redis().option("aof-timestamp-enabled", "yes");
    let (mut redis, expected) = left_by_redis(launch);
    let mut server = ours().start();
    server.stop();
    plant(redis.dir(), server.dir());
    // An older snapshot beside them must not be loaded, now or later.
    let snapshot = Launch::redis().start();
    snapshot
        .client()
        .call(&["SET", "balance", "100"])
        .assert_ok();
    snapshot.client().call(&["SAVE"]).assert_ok();
    fs::copy(
        snapshot.dir().join("dump.rdb"),
        server.dir().join("dump.rdb"),
    )
    .unwrap();
    server.start();
    let mut client = server.client();
    assert_eq!(digest(&mut client), expected);
    assert_eq!(client.call(&["GET", "balance"]).text(), "250");
    assert_eq!(client.call(&["FCALL", "f", "0"]).int(), 7);
    assert!(client.call(&["TTL", "orders"]).int() > 9000);

    // From now on the pool has all that is in the files, and more.
    client.call(&["SET", "after", "1"]).assert_ok();
    server.kill9();
    server.start();
    assert_eq!(server.client().call(&["GET", "after"]).text(), "1");
    assert!(server.log().contains("are not loaded: the pool has all"));
    server.stop();
    server.set_option("appendonly", "no");
    server.start();
    assert_eq!(server.client().call(&["GET", "after"]).text(), "1");
    server.stop();
    server.set_option("appendonly", "yes");

    // Another server continues the files.
    plant(server.dir(), redis.dir());
    redis.start();
    redis.client().call(&["SET", "elsewhere", "1"]).assert_ok();
    redis.stop();
    plant(redis.dir(), server.dir());
    server.start();
    assert_eq!(server.client().call(&["GET", "elsewhere"]).text(), "1");
    assert!(server.dir().join("eagle.pool.replaced-1").exists() || server.pool_path().is_none());
}

#[test]
fn the_one_file_of_older_versions_is_moved_and_loaded() {
    for preamble in ["yes", "no"] {
        let launch = Launch::redis().option("aof-use-rdb-preamble", preamble);
        let (redis, expected) = left_by_redis(launch);
        let mut server = ours().start();
        server.stop();
        let _ = fs::remove_dir_all(server.dir().join(FOLDER));
        // Old versions keep in one file what are two files now.
        let folder = redis.dir().join(FOLDER);
        let manifest = fs::read_to_string(folder.join("appendonly.aof.manifest")).unwrap();
        let names = manifest.lines().map(|line| line.split(' ').nth(1).unwrap());
        let parts: Vec<u8> = names
            .flat_map(|name| fs::read(folder.join(name)).unwrap())
            .collect();
        let single = server.dir().join("appendonly.aof");
        fs::write(&single, parts).unwrap();
        server.start();
        assert_eq!(
            digest(&mut server.client()),
            expected,
            "preamble {preamble}"
        );
        assert!(!single.exists() && server.dir().join(FOLDER).join("appendonly.aof").exists());
    }
}

#[test]
fn what_a_crash_has_cut_off_is_left_out_only_if_that_is_allowed() {
    let request = |words: &[&str]| {
        let bulk = |word: &&str| format!("${}\r\n{word}\r\n", word.len());
        format!("*{}\r\n", words.len()) + &words.iter().map(bulk).collect::<String>()
    };
    let whole = request(&["SET", "a", "1"]);
    let in_multi = [request(&["MULTI"]), request(&["SET", "b", "2"])].concat();
    for tail in [&in_multi, &in_multi[..in_multi.len() - 1], "*3\r\n$3\r\nSE"] {
        let mut server = ours().option("aof-load-truncated", "yes").start();
        server.stop();
        let folder = server.dir().join(FOLDER);
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir(&folder).unwrap();
        let file = folder.join("appendonly.aof.1.incr.aof");
        let manifest = "file appendonly.aof.1.incr.aof seq 1 type i\n";
        fs::write(folder.join("appendonly.aof.manifest"), manifest).unwrap();
        fs::write(&file, whole.clone() + tail).unwrap();
        let dir = server.dir().to_str().unwrap();
        let port = server.port().to_string();
        let line = [
            "--dir",
            dir,
            "--port",
            &port,
            "--appendonly",
            "yes",
            "--pool-path",
            "",
        ];
        let refused = run_to_exit(
            server.dir(),
            &[&line[..], &["--aof-load-truncated", "no"]].concat(),
        );
        assert!(
            refused
                .failure()
                .contains("Unexpected end of file reading the append only file")
        );
        server.start();
        let mut client = server.client();
        assert_eq!(client.call(&["KEYS", "*"]).items().len(), 1);
        assert!(fs::read_to_string(&file).unwrap().starts_with(&whole));
        client.call(&["SET", "c", "3"]).assert_ok();
        server.stop();
        server.start();
        assert_eq!(server.client().call(&["DBSIZE"]).int(), 2);
    }
}

/// An older version, which did not read these files, has used the pool beside them. Writes made since must not be
/// lost.
#[test]
fn files_that_are_older_than_the_pool_are_set_aside() {
    let (redis, _) = left_by_redis(Launch::redis());
    let mut server = Launch::eagledb().start();
    if server.pool_path().is_none() {
        return skip("the server has no pool file");
    }
    plant(redis.dir(), server.dir());
    server.client().call(&["SET", "since", "1"]).assert_ok();
    server.stop();
    server.set_option("appendonly", "yes");
    server.start();
    let keys = server.client().call(&["KEYS", "*"]);
    assert_eq!(keys.items().len(), 1, "{keys:?}");
    let aside = server.dir().join(format!("{FOLDER}.unused-1"));
    assert!(aside.join("appendonly.aof.manifest").exists());
}

#[test]
fn an_incremental_file_can_be_piped_into_a_server() {
    let launch = ours().option("aof-timestamp-enabled", "yes");
    // A cluster node also writes its offset and its replication ID.
    let mut source = launch.start_alone();
    let mut client = source.client();
    client
        .call(&["SET", "{a}text", "#SUM:in a value\r\n#TS:1\r\n"])
        .assert_ok();
    client
        .call(&["RPUSH", "{a}list", &"long".repeat(1000)])
        .assert_no_error();
    let script = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[1])";
    client
        .call(&["EVAL", script, "1", "{a}count"])
        .assert_no_error();
    let expected = digest(&mut client);
    assert!(source.stop().success());

    let files = fs::read_dir(source.dir().join(FOLDER)).unwrap();
    let mut paths = files.map(|file| file.unwrap().path());
    let path = paths.find(|path| path.to_string_lossy().ends_with(".incr.aof"));
    let text = fs::read_to_string(path.expect("an incremental file")).unwrap();
    for mark in ["#SUM:", "#OFFSET:", "#HISTORY:", "#TS:"] {
        assert!(text.contains(mark), "{mark}");
    }
    let target = Launch::eagledb().start();
    let line = ["-p", &target.port().to_string(), "--pipe"];
    let said = eagledb_tests::tool::run("redis-cli", &line, &text, PATIENCE).success();
    assert!(said.contains("errors: 0"), "{said}");
    let mut client = target.client();
    assert_eq!(digest(&mut client), expected);

    // Other lines, and requests in the usual form, are still answered.
    client.send_raw(b"#comment\r\n").unwrap();
    client.send(&["#SUM:1:0:0"]).unwrap();
    for _ in 0..2 {
        let refusal = client.receive().unwrap().expect_error();
        assert!(refusal.starts_with("ERR unknown command"), "{refusal}");
    }
}
