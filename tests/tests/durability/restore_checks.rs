//! `eagledb restore` changes nothing before it knows that it can finish, and a backup that lacks slots says so.

use std::fs;
use std::path::Path;

use eagledb_tests::admin::{self, Running};
use eagledb_tests::replicas::{LONG, digest};
use eagledb_tests::tool::Finished;
use eagledb_tests::{Client, Cluster, KEYS_OF_ALL, Launch, Peer, Reply, Server, wait_until};
use tempfile::TempDir;

const FAR_MS: &str = "32503680000123";

fn call(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(reply.error(), None, "{line}");
    reply
}

fn run(command: &str, server: &Server, path: &Path, options: &[&str]) -> Finished {
    let port = server.port().to_string();
    admin::run(&[&[command, "-p", &port, path.to_str().unwrap()], options].concat())
}

fn at_once(launch: Launch) -> Launch {
    launch.option("repl-diskless-sync-delay", "0")
}

/// A backup of a new server that has run `lines`.
fn backup_of(launch: Launch, lines: &[&str]) -> TempDir {
    let (source, dir) = (at_once(launch).start(), TempDir::new().unwrap());
    let mut client = source.client();
    for line in lines {
        call(&mut client, line).assert_no_error();
    }
    run("backup", &source, dir.path(), &[]).success();
    dir
}

/// A server with a key and a function library.
fn occupied(launch: Launch) -> Server {
    let server = launch.start();
    let mut client = server.client();
    call(&mut client, "SET own 1").assert_no_error();
    let library = "#!lua name=own\nredis.register_function('own', function() return 1 end)";
    client
        .call(&["FUNCTION", "LOAD", library])
        .assert_no_error();
    server
}

#[track_caller]
fn assert_refused(target: &Server, backup: &Path, options: &[&str], cause: &str) {
    let said = run(
        "restore",
        target,
        backup,
        &[&["--replace"], options].concat(),
    )
    .failure();
    let mut client = target.client();
    assert_eq!(call(&mut client, "DBSIZE").int(), 1, "{said}");
    assert_eq!(call(&mut client, "EXISTS own").int(), 1, "{said}");
    assert_eq!(call(&mut client, "FCALL own 0").int(), 1, "{said}");
    assert!(
        said.contains(cause) && said.contains("Nothing was changed"),
        "{said}"
    );
}

#[test]
fn values_are_converted_for_the_target_or_refused_before_it_is_emptied() {
    let timed = format!("HSETEX hash PXAT {FAR_MS} FIELDS 1 f v");
    let with_expiry = backup_of(Launch::eagledb(), &[&timed]);
    let with_array = backup_of(Launch::eagledb(), &["ARSET array 0 x"]);
    let redis = occupied(Launch::redis());
    assert_refused(
        &redis,
        with_expiry.path(),
        &[],
        "the expiry of hash fields; the key \"hash\"",
    );
    assert_refused(&redis, with_array.path(), &[], "arrays; the key \"array\"");

    if let Some(valkey) = Peer::Valkey91.launch() {
        let valkey = occupied(valkey);
        run("restore", &valkey, with_expiry.path(), &["--replace"]).success();
        let at = call(&mut valkey.client(), "HPEXPIRETIME hash FIELDS 1 f");
        assert_eq!(at.items()[0].int().to_string(), FAR_MS);
    }
    for later in [Peer::Redis80, Peer::Redis88]
        .into_iter()
        .filter_map(Peer::launch)
    {
        let lines = [
            "SADD set a b",
            "XADD stream 1-1 f v",
            "XGROUP CREATE stream group 0",
            "XREADGROUP GROUP group reader STREAMS stream >",
        ];
        run(
            "restore",
            &redis,
            backup_of(later, &lines).path(),
            &["--replace"],
        )
        .success();
        let mut client = redis.client();
        assert_eq!(call(&mut client, "SCARD set").int(), 2);
        assert_eq!(
            call(&mut client, "XPENDING stream group").items()[0].int(),
            1
        );
    }
}

#[test]
fn missing_rights_and_commands_are_found_before_the_target_is_emptied() {
    let library =
        "FUNCTION LOAD #!lua\tname=brought\nredis.register_function('f',function()return(7)end)";
    let backup = backup_of(Launch::eagledb(), &["MSET app:1 a other b own c", library]);
    for launch in [Launch::redis(), Launch::eagledb()] {
        let target = occupied(launch);
        for (rules, cause) in [
            ("~* -restore", "NOPERM"),
            ("~app:* ~own", "the key \"other\""),
            ("~* -function|flush", "refuses FUNCTION FLUSH"),
            ("~* -function|load", "the functions of brought"),
            ("~* -time", "refuses TIME"),
        ] {
            call(
                &mut target.client(),
                &format!("ACL SETUSER u reset on >p +@all {rules}"),
            )
            .assert_no_error();
            assert_refused(
                &target,
                backup.path(),
                &["--user", "u", "--pass", "p"],
                cause,
            );
        }
    }
    let renamed = occupied(Launch::redis().config_file("rename-command RESTORE \"\"\n"));
    assert_refused(&renamed, backup.path(), &[], "unknown command");

    // Redis does not know the name `server`.
    if let Some(valkey) = Peer::Valkey91.launch() {
        let backup = backup_of(valkey, &[&library.replace("redis.", "server.")]);
        assert_refused(
            &occupied(Launch::redis()),
            backup.path(),
            &[],
            "the functions of brought",
        );
    }
}

#[test]
fn a_lack_of_room_is_found_before_the_target_is_emptied() {
    // The file is small, as these values are compressed in it.
    let backup = backup_of(Launch::eagledb(), &["DEBUG POPULATE 1000 key 4000"]);
    for launch in [Launch::redis(), Launch::eagledb()] {
        let target = occupied(launch.option("maxmemory", "3mb"));
        assert_refused(&target, backup.path(), &[], "maxmemory there leaves");
        let said = run(
            "restore",
            &target,
            backup.path(),
            &["--replace", "--ignore-size"],
        )
        .failure();
        assert!(said.contains("NOT COMPLETE"), "{said}");
        // The keys that it has now do not count, as they are deleted first.
        call(&mut target.client(), "CONFIG SET maxmemory 7mb").assert_no_error();
        run("restore", &target, backup.path(), &["--replace"]).success();
    }
}

#[test]
fn data_that_fit_compressed_replace_those_of_a_target_that_compresses() {
    let (source, backup) = (at_once(Launch::eagledb()).start(), TempDir::new().unwrap());
    let mut client = source.client();
    for number in 0..8000 {
        let text = super::compression::record(0, number);
        let lines = [
            format!("SET s{number} {text}"),
            format!("HSET h{number} data {text}"),
            format!("LPUSH list{} {text}", number % 20),
        ];
        client.run_all(&lines.map(|line| Vec::from_iter(line.split(' ').map(str::to_owned))));
    }
    run("backup", &source, backup.path(), &[]).success();
    let target = |mode, limit| {
        occupied(
            Launch::eagledb()
                .option("compression", mode)
                .option("maxmemory", limit),
        )
    };
    for (mode, limit) in [("no", "8mb"), ("yes", "3mb")] {
        assert_refused(
            &target(mode, limit),
            backup.path(),
            &[],
            "maxmemory there leaves",
        );
    }
    let target = target("yes", "8mb");
    run("restore", &target, backup.path(), &["--replace"]).success();
    assert_eq!(digest(&target), digest(&source));
}

#[test]
fn a_shard_that_waits_for_another_is_not_cut_off_as_idle() {
    let source = at_once(Launch::eagledb()).start();
    let mut client = source.client();
    // Several batches for each node, in two databases.
    for line in ["DEBUG POPULATE 3000", "SELECT 1", "DEBUG POPULATE 7000"] {
        call(&mut client, line).assert_no_error();
    }
    let dir = TempDir::new().unwrap();
    run("backup", &source, dir.path(), &[]).success();
    let node = Launch::eagledb().option("cluster-databases", "2");
    let cluster = Cluster::create(vec![node; 3]);
    let (slow, waiting) = (&cluster.nodes[0], &cluster.nodes[1]);
    call(&mut waiting.client(), "CONFIG SET timeout 1").assert_no_error();
    let mut pauser = slow.client();
    call(&mut pauser, "CLIENT PAUSE 600000 WRITE").assert_no_error();
    let port = slow.port().to_string();
    let restore = Running::start(&["restore", "-p", &port, dir.path().to_str().unwrap()]);
    wait_until("the restore to wait", LONG, || {
        pauser.info("blocked_clients") == "1"
    });
    wait_until("its other connection to be closed", LONG, || {
        waiting.client().info("connected_clients") == "1"
    });
    call(&mut pauser, "CLIENT UNPAUSE").assert_no_error();
    restore.finish().success();
    let keys_in = |db: &str| -> i64 {
        let count = |node: &Server| {
            let mut client = node.client();
            client.call(&["SELECT", db]).assert_ok();
            call(&mut client, "DBSIZE").int()
        };
        cluster.nodes.iter().map(count).sum()
    };
    assert_eq!((keys_in("0"), keys_in("1")), (3000, 7000));
}

#[test]
fn a_backup_that_lacks_slots_is_not_called_whole() {
    let node = at_once(Launch::redis()).start_alone();
    let mut client = node.client();
    call(&mut client, &format!("SET {} 1", KEYS_OF_ALL[0])).assert_no_error();
    call(&mut client, "CLUSTER DELSLOTSRANGE 10923 16383").assert_no_error();
    let dir = TempDir::new().unwrap();
    let folder = &dir.path().join("backup");
    let said = run("backup", &node, folder, &[]).failure();
    assert!(
        said.contains("5461 slots (10923-16383) have no owner") && !folder.exists(),
        "{said}"
    );
    let said = run("backup", &node, folder, &["--allow-gaps"]).success();
    assert!(
        said.contains("LACKS 5461 slots") && !said.contains("is complete"),
        "{said}"
    );
    assert!(
        run("backup", &node, folder, &["--check"])
            .failure()
            .contains("NOT WHOLE")
    );
    let target = occupied(Launch::redis());
    assert_refused(&target, folder, &[], "NOT WHOLE");
    run("restore", &target, folder, &["--replace", "--allow-gaps"]).success();
    assert_eq!(digest(&target), digest(&node));
}

#[test]
fn a_flipped_byte_is_called_damage() {
    let backup = backup_of(Launch::redis(), &["SET key value", "HSET hash f v"]);
    let path = backup.path().join("dump.rdb");
    let whole = fs::read(&path).unwrap();
    let key = whole
        .windows(4)
        .position(|bytes| bytes == b"\x03key")
        .unwrap();
    // The signature, the version, the type of the value, the length of the key, and the key.
    for at in [0, 8, key - 1, key, key + 1] {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x70;
        fs::write(&path, bytes).unwrap();
        let said = admin::run(&["backup", "--check", backup.path().to_str().unwrap()]).failure();
        assert!(
            said.contains("the snapshot is damaged") && !said.contains("Internal"),
            "{said}"
        );
    }
}

#[test]
fn a_mistyped_url_is_not_taken_for_a_folder() {
    let server = Launch::eagledb().start();
    let port = server.port().to_string();
    for url in ["s3:/bucket/x", "S3:bucket", "s3//bucket/x", "gs:/bucket/x"] {
        for command in [&["backup"][..], &["restore"], &["archive", "run"]] {
            let line = [command, &[url, "-p", &port]].concat();
            let said = eagledb_tests::server::run_to_exit(server.dir(), &line).failure();
            assert!(said.contains("s3://BUCKET/PREFIX"), "{said}");
        }
        assert!(!server.dir().join(url).exists());
    }
}
