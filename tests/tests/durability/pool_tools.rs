//! Tests that `pool check`, `pool salvage` and `pool log` never write to a pool, and read whatever is left of a damaged pool. Also tests
//! that a pool survives damage to one of its two superblocks.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use eagledb_tests::admin;
use eagledb_tests::damage::reboot;
use eagledb_tests::damage::{PoolImage, flip, flip_text, zero_frame};
use eagledb_tests::disk::Disk;
use eagledb_tests::filling::{call, for_each};
use eagledb_tests::replicas::digest;
use eagledb_tests::server::{Launch, Server};
use eagledb_tests::tool::Finished;

const ROOT_AT: u64 = 12288;

/// Starts a server with 300 keys that writes no snapshots. Returns the server and the path of its pool.
fn filled() -> (Server, PathBuf) {
    let launch = Launch::eagledb().option("save", "");
    let launch = launch.option("pool-log-size", "64kb");
    let server = launch.option("pool-log", "yes").start();
    for_each(&mut server.client(), 0..300, "SET key:# value:#");
    let pool = server.pool_path().unwrap();
    (server, pool)
}

/// Runs the subcommand `pool name` on `pool`, and checks that it has not changed the pool.
#[track_caller]
fn tool(name: &str, pool: &Path, more: &[&str]) -> Finished {
    let state = || {
        let (image, found) = (PoolImage::read(pool), fs::metadata(pool).unwrap());
        (image.len, image.frames, found.modified().unwrap())
    };
    let before = state();
    let finished = admin::run(&[&["pool", name, pool.to_str().unwrap()], more].concat());
    assert!(state() == before, "pool {name} has written to the pool");
    finished.in_time()
}

/// Salvages a pool. Returns the report, and a server that has loaded the snapshot.
#[track_caller]
fn salvage(pool: &Path) -> (String, Server) {
    let mut server = Launch::eagledb().settle();
    let snapshot = server.dir().join("dump.rdb");
    let report = tool("salvage", pool, &[snapshot.to_str().unwrap()]).success();
    server.start();
    (report, server)
}

#[test]
fn the_tools_read_a_killed_pool_its_copy_and_a_pool_from_before_a_reboot() {
    let (mut server, pool) = filled();
    let right = digest(&server);
    server.kill9();
    assert!(tool("check", &pool, &[]).success().contains("300 keys"));
    let copy = server.dir().join("copy");
    PoolImage::read(&pool).write(&copy);
    reboot(&pool);
    for (file, cause) in [(&copy, "is a copy"), (&pool, "machine restarted")] {
        let (report, salvaged) = salvage(file);
        assert_eq!(digest(&salvaged), right);
        let check = tool("check", file, &[]).failure();
        assert!(check.contains("300 keys") && check.contains("1 fault found"));
        let log = tool("log", file, &[]).success();
        assert!(log.contains("value:299"), "{log}");
        for text in [report, check, log] {
            assert!(
                text.contains(cause) && text.contains("not trusted"),
                "{text}"
            );
        }
    }
}

#[test]
fn a_salvaged_standby_has_no_position() {
    let (mut server, pool) = filled();
    let right = digest(&server);
    call(&mut server.client(), "SET eagledb-standby:{a} position").assert_ok();
    assert!(server.stop().success());
    let (report, salvaged) = salvage(&pool);
    assert!(report.contains("left out: the position"), "{report}");
    assert_eq!(digest(&salvaged), right);
}

#[test]
fn the_tools_work_on_a_read_only_file_system() {
    let Some(disk) = Disk::mount("64m") else {
        return;
    };
    let (mut server, pool) = filled();
    assert!(server.stop().success());
    let copy = disk.path("pool");
    PoolImage::read(&pool).write(&copy);
    let mut mount = std::process::Command::new("mount");
    mount.args(["-o", "remount,ro"]).arg(disk.dir());
    assert!(mount.status().unwrap().success());
    assert!(tool("check", &copy, &[]).success().contains("300 keys"));
    assert!(tool("log", &copy, &[]).success().contains("value:299"));
    assert!(salvage(&copy).0.contains("has 300 keys. 0 keys are lost."));
}

#[test]
fn a_cut_pool_is_salvaged_also_after_a_kill() {
    let (mut server, pool) = filled();
    let long = "the-last-value".repeat(10_000);
    server.client().call(&["SET", "last", &long]).assert_ok();
    server.kill9();
    let at = *PoolImage::read(&pool)
        .places_of("the-last-value")
        .last()
        .unwrap();
    let file = File::options().write(true).open(&pool).unwrap();
    file.set_len(at).unwrap();
    let check = tool("check", &pool, &[]).failure();
    assert!(check.contains("truncated") && check.contains("keys were not counted"));
    let (report, salvaged) = salvage(&pool);
    let mut client = salvaged.client();
    assert!(call(&mut client, "GET last").is_nil());
    let keys = call(&mut client, "DBSIZE").int();
    let lost = format!("has {keys} keys. {} key", 301 - keys);
    assert!(keys > 200 && report.contains(&lost), "{report}");
}

#[test]
fn damaged_roots_cost_only_what_they_named() {
    let (mut server, pool) = filled();
    let mut client = server.client();
    call(&mut client, "SELECT 1").assert_ok();
    call(&mut client, "SET other 1").assert_ok();
    assert!(server.stop().success());
    let image = PoolImage::read(&pool);
    let overwrite = |at: u64| {
        let file = File::options().write(true).open(&pool).unwrap();
        file.write_all_at(&[0x77; 8], at).unwrap();
    };
    let cases: [(&dyn Fn(), &str); 5] = [
        (
            &|| flip(&pool, ROOT_AT + 66),
            "has 301 keys. 0 keys are lost.",
        ),
        (&|| overwrite(ROOT_AT + 72), "lost: database 1, any keys"),
        (&|| overwrite(image.areas().0 + 8), "has 301 keys"),
        (&|| zero_frame(&pool, 8192), "has 301 keys"),
        (&|| zero_frame(&pool, ROOT_AT), "lost: any databases"),
    ];
    for (damage, expected) in cases {
        image.write(&pool);
        damage();
        assert!(tool("check", &pool, &[]).failure().contains("roots"));
        let (report, salvaged) = salvage(&pool);
        assert!(report.contains(expected), "{report}");
        if !report.contains("has 0 keys") {
            assert_eq!(call(&mut salvaged.client(), "DBSIZE").int(), 300);
        }
    }
}

#[test]
fn salvage_warns_of_the_damaged_roots_of_a_killed_pool() {
    let (mut server, pool) = filled();
    server.kill9();
    assert!(!salvage(&pool).0.contains("may be lost"));
    let file = File::options().write(true).open(&pool).unwrap();
    file.write_all_at(&[0; 8], ROOT_AT + 64).unwrap();
    let report = salvage(&pool).0;
    assert!(report.contains("may be lost"), "{report}");
}

#[test]
fn salvage_warns_of_a_lost_database_beside_other_damage() {
    let (mut server, pool) = filled();
    let mut client = server.client();
    call(&mut client, "SELECT 1").assert_ok();
    call(&mut client, "SET balance is-one-hundred-and-one").assert_ok();
    // The checksums of a clean shutdown stay valid through the kill.
    assert!(server.stop().success());
    server.start();
    server.kill9();
    flip_text(&pool, "balanceis-one-hundred-and-one");
    let file = File::options().write(true).open(&pool).unwrap();
    file.write_all_at(&[0; 8], ROOT_AT + 64).unwrap();
    let report = salvage(&pool).0;
    assert!(report.contains("lost: database 1"), "{report}");
    assert!(report.contains("databases may be lost"), "{report}");
}

#[test]
fn damage_of_one_superblock_loses_no_key() {
    let (mut server, pool) = filled();
    for is_killed in [false, true] {
        for damage in [flip, zero_frame] {
            // These are the offsets of the version and of the sequence number, in each of the two copies of the superblock.
            for at in [8, 16, 4096 + 8, 4096 + 16] {
                if is_killed {
                    server.kill9();
                } else {
                    assert!(server.stop().success());
                    reboot(&pool);
                }
                damage(&pool, at);
                server.start();
                assert_eq!(call(&mut server.client(), "DBSIZE").int(), 300);
            }
        }
    }
}

#[test]
fn salvage_keeps_the_readable_elements_of_large_collections() {
    const LEN: usize = 5000;
    let mut server = Launch::eagledb().start();
    // The test finds the elements in the pool by their text.
    call(&mut server.client(), "CONFIG SET compression no").assert_ok();
    let (pool, mut client) = (server.pool_path().unwrap(), server.client());
    // Each entry has a key, the command that writes one element, the command that reads all elements, and the number of reply items per
    // element.
    let keys = [
        ("hash", "HSET hash hash:#: #", "HGETALL hash", 2),
        ("set", "SADD set set:#:", "SMEMBERS set", 1),
        (
            "zset",
            "ZADD zset # zset:#:",
            "ZRANGE zset 0 -1 WITHSCORES",
            2,
        ),
        ("list", "RPUSH list list:#:", "LRANGE list 0 -1", 1),
    ];
    for (_, write, ..) in keys {
        for_each(&mut client, 0..LEN, write);
    }
    call(&mut client, "EXPIRE set 100000").int();
    call(&mut client, "HEXPIRE hash 100000 FIELDS 1 hash:7:").assert_no_error();
    assert!(server.stop().success());
    for key in ["hash", "zset", "list"] {
        flip_text(&pool, &format!("{key}:2500:"));
    }
    flip_text(&pool, "set:3500:");
    let (report, salvaged) = salvage(&pool);
    assert!(report.contains("has 4 keys, 4 of them partial"), "{report}");
    let mut client = salvaged.client();
    for (key, _, read, words) in keys {
        let reply = call(&mut client, read);
        let numbers = Vec::from_iter(reply.items().chunks(words).map(|element| {
            let number = element[0].text().split(':').nth(1).unwrap().to_owned();
            assert_eq!(element[0].text(), format!("{key}:{number}:"));
            assert!(element[1..].iter().all(|value| value.text() == number));
            number.parse::<usize>().unwrap()
        }));
        let kept = numbers.len();
        assert!((LEN * 2 / 3..LEN).contains(&kept), "{key}: {kept}");
        assert!(key != "list" || numbers.is_sorted());
        let line = format!("partial: database 0, key \"{key}\", kept {kept} of {LEN} elements");
        assert!(report.contains(&line), "{report}");
    }
    assert!(call(&mut client, "TTL set").int() > 0);
    assert!(call(&mut client, "HTTL hash FIELDS 1 hash:7:").items()[0].int() > 0);
}
