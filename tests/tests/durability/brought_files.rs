//! Files from Redis, Valkey, KeyDB and text editors: each is read completely, or refused with the reason.

use std::fs;
use std::path::Path;

use eagledb_tests::port::Port;
use eagledb_tests::preset::Preset;
use eagledb_tests::server::run_to_exit;
use eagledb_tests::{Client, Launch, Server};

/// Unix milliseconds far from now.
const LATER_MS: u64 = 4_000_000_000_000;

/// A dump of these records, without a checksum.
pub fn dump(head: &str, records: &[&[u8]]) -> Vec<u8> {
    [head.as_bytes(), &records.concat(), b"\xff", &[0; 8]].concat()
}

/// Starts a server that finds this dump in its folder.
pub fn start_with(launch: Launch, dump: &[u8]) -> Server {
    let mut server = launch.start();
    assert!(server.stop().success());
    fs::write(server.dir().join("dump.rdb"), dump).unwrap();
    server.start();
    server
}

/// The error message of a server that refuses to start with this dump.
pub fn refusal(dump: &[u8]) -> String {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("dump.rdb"), dump).unwrap();
    let port = Port::claim().number().to_string();
    run_to_exit(dir.path(), &["--bind", "127.0.0.1", "--port", &port]).failure()
}

fn get(client: &mut Client, directive: &str) -> String {
    client.call(&["CONFIG", "GET", directive]).items()[1].text()
}

/// KeyDB writes a note with the time of the last change between a key's expiry and the key.
#[test]
fn a_key_keeps_its_expiry_whatever_is_noted_on_it() {
    let (at, note) = (LATER_MS.to_le_bytes(), b"\xfa\x0bmvcc-tstamp\x011");
    let dump = dump(
        "REDIS0009",
        &[
            b"\xfe\0\xfc",
            &at,
            note,
            b"\0\x07session\x03abc",
            b"\xfc",
            &at,
            b"\xf8\x05",
            note,
            b"\0\x04idle\x01v",
            note,
            b"\0\x07forever\x01v",
        ],
    );
    let server = start_with(Launch::eagledb(), &dump);
    let mut client = server.client();
    assert_eq!(client.call(&["GET", "session"]).text(), "abc");
    for (key, at_ms) in [
        ("session", LATER_MS as i64),
        ("idle", LATER_MS as i64),
        ("forever", -1),
    ] {
        assert_eq!(client.call(&["PEXPIRETIME", key]).int(), at_ms, "{key}");
    }
}

/// KeyDB's EXPIREMEMBER: notes after a key say when its members expire.
#[test]
fn members_that_expire_are_kept_so_or_refused() {
    let note = |name: &str, value: &str| {
        let text = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
        [&b"\xfa"[..], &text(name), &text(value)].concat()
    };
    let member = |name: &str| {
        let at = LATER_MS.to_string();
        [
            note("keydb-subexpire-key", name),
            note("keydb-subexpire-when", &at),
        ]
        .concat()
    };
    let hash = b"\x04\x01h\x02\x01f\x01a\x01g\x01b";
    let file = dump(
        "REDIS0009",
        &[b"\xfe\0", hash, &member("g"), b"\0\x01s\x01v"],
    );
    let server = start_with(Launch::eagledb(), &file);
    let mut client = server.client();
    let times = client.call(&["HPEXPIRETIME", "h", "FIELDS", "2", "f", "g"]);
    assert_eq!(times.items()[0].int(), -1);
    assert_eq!(times.items()[1].int(), LATER_MS as i64);
    assert_eq!(client.call(&["PTTL", "s"]).int(), -1);

    let set = b"\x02\x03set\x01\x01m";
    let said = refusal(&dump("REDIS0009", &[b"\xfe\0", set, &member("m")]));
    assert!(
        said.contains("'m'") && said.contains("'set'") && said.contains("EXPIREMEMBER"),
        "{said}"
    );
}

#[test]
fn fields_of_valkey_9_keep_their_expiry() {
    let (never, at) = ([0xff; 8], LATER_MS.to_le_bytes());
    let hash: [&[u8]; 4] = [b"\xfe\0\x16\x01h\x02\x01f\x01a", &never, b"\x01g\x01b", &at];
    let server = start_with(Launch::eagledb(), &dump("VALKEY080", &hash));
    let times = server
        .client()
        .call(&["HPEXPIRETIME", "h", "FIELDS", "2", "f", "g"]);
    assert_eq!(times.items()[0].int(), -1);
    assert_eq!(times.items()[1].int(), LATER_MS as i64);
    let said = refusal(&dump("REDIS0012", &hash));
    assert!(said.contains("22"), "{said}");
}

/// The first versions with streams miscounted their length when trimming.
#[test]
fn a_stream_that_says_another_length_is_read() {
    let node = b"\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0";
    // Three entries, in which the field 'n' is 1, 2 and 3.
    let entries = [
        &b"\x30\x30\0\0\0\x14\0\x03\x01\0\x01\x01\x01\x81n\x02\0\x01"[..],
        b"\x02\x01\0\x01\0\x01\x01\x01\x04\x01",
        b"\x02\x01\x01\x01\0\x01\x02\x01\x04\x01",
        b"\x02\x01\x02\x01\0\x01\x03\x01\x04\x01\xff",
    ]
    .concat();
    let head = b"\xfe\0\x0f\x04jobs\x01";
    let behind = b"\x05\x03\0\0";
    let file = dump("REDIS0009", &[head, node, &entries, behind]);
    let server = start_with(Launch::eagledb(), &file);
    let mut client = server.client();
    assert_eq!(client.call(&["XLEN", "jobs"]).int(), 3);
    assert_eq!(client.call(&["XRANGE", "jobs", "-", "+"]).items().len(), 3);
}

#[test]
fn there_are_as_many_databases_as_asked_for() {
    let records: [&[u8]; 2] = [b"\xfe\0\0\x01a\x011", b"\xfe\x14\0\x01b\x012"];
    let dump = dump("REDIS0009", &records);
    let launch = || Launch::eagledb().option("databases", "32");
    let mut server = start_with(launch(), &dump);
    for _ in 0..2 {
        let mut client = server.client();
        client.call(&["SELECT", "20"]).assert_ok();
        assert_eq!(client.call(&["GET", "b"]).text(), "2");
        client.call(&["SELECT", "31"]).assert_ok();
        client.call(&["SWAPDB", "31", "0"]).assert_ok();
        client.call(&["SELECT", "32"]).expect_error();
        // Swap back, and check the same again after a restart from the pool.
        client.call(&["SWAPDB", "31", "0"]).assert_ok();
        assert!(server.stop().success());
        server.start();
    }
    if let Some(pool) = server.pool_path() {
        assert!(server.stop().success());
        eagledb_tests::server::check_pool(&pool);
    }
    assert!(refusal(&dump).contains("more than 16 databases"));
}

#[test]
fn any_number_of_databases_starts_and_the_first_that_cannot_be_had_says_so() {
    let server = Launch::eagledb().option("databases", "10000").start();
    let mut client = server.client();
    assert_eq!(get(&mut client, "databases"), "10000");
    client.call(&["SELECT", "127"]).assert_ok();
    client.call(&["SET", "a", "1"]).assert_ok();
    for command in [
        &["SELECT", "128"][..],
        &["SELECT", "9999"],
        &["MOVE", "a", "256"],
    ] {
        let text = client.call(command).expect_error();
        assert!(text.contains("databases 0 to 127"), "{text}");
    }
    let text = client.call(&["SELECT", "10000"]).expect_error();
    assert_eq!(text, "ERR DB index is out of range");
    let dir = tempfile::tempdir().unwrap();
    let file = dump("REDIS0009", &[b"\xfe\x41\0\0\x01a\x011"]);
    fs::write(dir.path().join("dump.rdb"), file).unwrap();
    let port = Port::claim().number().to_string();
    let arguments = [
        "--bind",
        "127.0.0.1",
        "--port",
        &port,
        "--databases",
        "1025",
    ];
    let text = run_to_exit(dir.path(), &arguments).failure();
    assert!(text.contains("128 databases at most"), "{text}");
    let dir = tempfile::tempdir().unwrap();
    let file = "*2\r\n$6\r\nSELECT\r\n$3\r\n256\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n";
    fs::write(dir.path().join("appendonly.aof"), file).unwrap();
    let arguments = [&arguments[..], &["--appendonly", "yes"]].concat();
    let text = run_to_exit(dir.path(), &arguments).failure();
    assert!(text.contains("128 databases at most"), "{text}");
}

/// Their keys are kept, and the log mentions them.
#[test]
fn a_cluster_node_says_which_databases_nobody_can_reach() {
    let records: [&[u8]; 2] = [b"\xfe\0\0\x01a\x011", b"\xfe\x02\0\x01b\x012"];
    let launch = Launch::eagledb().option("cluster-enabled", "yes");
    let server = start_with(launch, &dump("REDIS0009", &records));
    let log = server.log();
    assert!(
        log.contains("Database 2 has 1 keys") && log.contains("cluster-databases"),
        "{log}"
    );
}

#[test]
fn dumps_of_later_versions_are_read() {
    for head in ["REDIS0013", "VALKEY080"] {
        let server = start_with(Launch::eagledb(), &dump(head, &[b"\xfe\0\0\x01a\x011"]));
        assert_eq!(server.client().call(&["GET", "a"]).text(), "1", "{head}");
    }
    // The type "nosuchtyp" in version 3.
    let id = b"\x81\x9e\x8b\x2e\x72\x1b\x72\xa4\x03";
    let text = refusal(&dump("REDIS0009", &[b"\xfe\0\x07\x03key", id, b"\0"]));
    assert!(text.contains("module") && text.contains("'key'"), "{text}");
}

/// Checks that a server has read this configuration file, which sets `maxmemory` to 100 MB and a password.
#[track_caller]
fn assert_read(bytes: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("brought.conf");
    fs::write(&path, bytes).unwrap();
    let server = Launch::eagledb()
        .config_file(&format!("include {}\n", path.display()))
        .start();
    let mut client = server.client();
    client.call(&["AUTH", "geheim"]).assert_ok();
    assert_eq!(get(&mut client, "maxmemory"), "104857600");
}

#[test]
fn text_files_of_all_editors_are_read() {
    let text = "# Größe\nrequirepass geheim\nmaxmemory 100mb\n";
    let utf16: Vec<u8> = std::iter::once(0xfeff)
        .chain(text.replace('\n', "\r\n").encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect();
    assert_read(text.replace('\n', "\r").as_bytes());
    assert_read(format!("\u{feff}{text}").as_bytes());
    assert_read(&utf16);

    let dir = tempfile::tempdir().unwrap();
    let acl = dir.path().join("users.acl");
    let users = "\u{feff}user default on nopass ~* &* +@all\r\nuser app on >pw ~* +@all -bgrewriteaof +failover\r\n";
    fs::write(&acl, users).unwrap();
    let server = Launch::eagledb()
        .option("aclfile", &acl.display().to_string())
        .start();
    let mut client = server.client();
    client.call(&["AUTH", "app", "pw"]).assert_ok();
    client.call(&["ACL", "LOAD"]).assert_ok();
    assert_eq!(client.call(&["ACL", "WHOAMI"]).text(), "app");
    let mut client = server.client();

    let mark = "\u{feff}";
    assert_eq!(
        client
            .call(&["EVAL", &format!("{mark}return 7"), "0"])
            .int(),
        7
    );
    let library =
        format!("{mark}#!lua name=lib\nredis.register_function('f', function() return 8 end)");
    assert_eq!(client.call(&["FUNCTION", "LOAD", &library]).text(), "lib");
    assert_eq!(client.call(&["FCALL", "f", "0"]).int(), 8);
    let mut piped = server.client();
    piped
        .send_raw(format!("{mark}SET k v\r\nGET k\r\n").as_bytes())
        .unwrap();
    piped.receive().unwrap().assert_ok();
    assert_eq!(piped.receive().unwrap().text(), "v");
}

#[test]
fn configurations_of_later_versions_and_hardened_ones_start() {
    let server = Launch::eagledb()
        .config_file(
            "rename-command BGREWRITEAOF \"\"\nrename-command failover secret\nrename-command KEYS \"\"\n\
             locale-collate \"\"\nset-max-listpack-entries 256\nevents-per-io-thread 4\nprimaryauth word\n\
             commandlog-execution-slower-than 77\n",
        )
        .start();
    let mut client = server.client();
    assert_eq!(get(&mut client, "set-max-listpack-entries"), "256");
    assert_eq!(get(&mut client, "masterauth"), "word");
    assert_eq!(get(&mut client, "slowlog-log-slower-than"), "77");
    client.call(&["KEYS", "*"]).expect_error();
    assert!(
        server
            .log()
            .contains("'events-per-io-thread' has no effect")
    );
    client.call(&["CONFIG", "REWRITE"]).assert_ok();
    let rewritten = fs::read_to_string(server.config_path()).unwrap();
    assert!(!rewritten.contains("primaryauth"), "{rewritten}");
    assert!(rewritten.contains("events-per-io-thread 4"), "{rewritten}");
}

#[test]
fn refusals_name_the_cause() {
    let told = |dir: &Path, text: &str| {
        let path = dir.join("brought.conf");
        fs::write(&path, text).unwrap();
        let port = Port::claim().number().to_string();
        let path = path.display().to_string();
        run_to_exit(dir, &[&path, "--bind", "127.0.0.1", "--port", &port]).failure()
    };
    let dir = tempfile::tempdir().unwrap();
    let text = told(dir.path(), "save 900 1 # every 15 minutes\n");
    assert!(text.contains("comment"), "{text}");
    for (file, cause) in [
        (&b""[..], "it is empty"),
        (b"\x1f\x8b\x08\0\0\0\0\0\0\x03", "gunzip"),
        (b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n", "append-only"),
        (
            b"REDIS0099\xfa\x09redis-ver\x0512.0.\xff",
            "version 99 (the file was written by Redis 12.0.)",
        ),
        (b"VCS\x01\x01\0\x01\0\0\0", "set 'rdbcompression yes' there"),
        (
            b"REDIS0012\xfa\x09redis-ver\x058.0.1\xfe\0\x63\x01k",
            "unknown record 99 (the file was written by Redis 8.0.1)",
        ),
    ] {
        let text = refusal(file);
        assert!(text.contains(cause), "{text}");
    }
    let text = told(dir.path(), "rename-command BGREWRITEAOFF \"\"\n");
    assert!(text.contains("No such command"), "{text}");
    let text = told(
        dir.path(),
        "cluster-enabled yes\ncluster-config-file sub/nodes.conf\n",
    );
    assert!(text.contains("sub/nodes.conf"), "{text}");
}

const ONE_KEY: &[&[u8]] = &[b"\xfe\0\0\x07brought\x01v"];

#[test]
fn a_new_installation_loads_the_snapshot_of_redis() {
    for preset in Preset::ALL {
        for keeps_pool in [true, false] {
            let mut server = preset.launch().start();
            assert!(server.stop().success());
            if !keeps_pool {
                fs::remove_file(server.dir().join("eagle.pool")).unwrap();
            }
            fs::write(server.dir().join("dump.rdb"), dump("REDIS0009", ONE_KEY)).unwrap();
            server.start();
            assert_eq!(server.client().call(&["GET", "brought"]).text(), "v");
            // Check that the key has also reached the server's own files: delete the pool, and restart from those files.
            server.kill9();
            fs::remove_file(server.dir().join("eagle.pool")).unwrap();
            server.start();
            assert_eq!(server.client().call(&["GET", "brought"]).text(), "v");
        }
    }
}

#[test]
fn a_snapshot_that_is_not_loaded_is_kept_and_reported() {
    let mut server = Preset::Durable.launch().option("appendonly", "yes").start();
    server.client().call(&["SET", "own", "v"]).assert_ok();
    assert!(server.stop().success());
    let [path, kept] = ["dump.rdb", "dump.rdb.unused-1"].map(|name| server.dir().join(name));
    fs::write(&path, dump("REDIS0009", ONE_KEY)).unwrap();
    for _ in 0..2 {
        server.start();
        assert_eq!(
            server.client().call(&["KEYS", "*"]).items()[0].text(),
            "own"
        );
        let health = server.client().call(&["INFO", "health"]).text();
        assert!(
            health.contains("dump.rdb.unused-1 was not loaded"),
            "{health}"
        );
        assert!(server.stop().success());
    }
    fs::remove_dir_all(server.dir().join("appendonlydir")).unwrap();
    fs::rename(kept, path).unwrap();
    server.start();
    assert_eq!(server.client().call(&["GET", "brought"]).text(), "v");
    let health = server.client().call(&["INFO", "health"]).text();
    assert!(!health.contains("writes_left_out"), "{health}");
}
