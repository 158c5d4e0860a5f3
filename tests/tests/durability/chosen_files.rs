//! A start loads the file that an operator has brought, even an older one, and otherwise the newest data.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use eagledb_tests::archives::text;
use eagledb_tests::damage::reboot;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::must_run;
use eagledb_tests::{Launch, Server, tool, wait_until};
use tempfile::TempDir;

use crate::default_log::{cut_power_and_start, plain, wait_logged};

fn with_files() -> [Launch; 2] {
    [plain(), Preset::Durable.launch()]
}

fn set_day(server: &Server, day: &str) {
    server.client().call(&["SET", "day", day]).assert_ok();
}

fn day(server: &Server) -> String {
    server.client().call(&["GET", "day"]).text()
}

fn save(server: &Server) -> Vec<u8> {
    server.client().call(&["SAVE"]).assert_ok();
    fs::read(server.dir().join("dump.rdb")).unwrap()
}

/// Copies the files as cp(1) does, which gives them new times.
fn copy(from: &Path) -> TempDir {
    let to = tempfile::tempdir().unwrap();
    tool::run(
        "cp",
        &["-r", text(&from.join(".")), text(to.path())],
        "",
        LONG,
    )
    .success();
    to
}

fn in_dir(launch: Launch, dir: &Path) -> Server {
    launch.option("dir", text(dir)).settle()
}

/// Waits until the clock has left the second in which a file was written, so that the file's own record tells it from later ones.
fn wait_for_later_second(file: &Path) {
    let written = fs::metadata(file).unwrap().modified().unwrap();
    wait_until("a later second", LONG, || {
        SystemTime::now() > written + Duration::from_millis(1100)
    });
}

#[test]
fn a_later_snapshot_in_a_restored_directory_is_loaded() {
    for launch in [
        plain(),
        plain().option("appendonly", "no"),
        Preset::Durable.launch(),
        Preset::Cache.launch(),
    ] {
        let mut server = launch.clone().start();
        set_day(&server, "Monday");
        save(&server);
        assert!(server.stop().success());
        let [restored, untouched] = [(); 2].map(|()| copy(server.dir()));
        server.start();
        set_day(&server, "Friday");
        fs::write(restored.path().join("dump.rdb"), save(&server)).unwrap();
        for (dir, wanted) in [(restored, "Friday"), (untouched, "Monday")] {
            let mut server = in_dir(launch.clone(), dir.path());
            server.start();
            assert_eq!(day(&server), wanted);
            assert_eq!(server.log().contains("DB loaded"), wanted == "Friday");
        }
    }
}

#[test]
fn an_older_snapshot_is_loaded_whatever_became_of_the_pool() {
    for (launch, is_cut) in with_files()
        .into_iter()
        .flat_map(|it| [(it.clone(), false), (it, true)])
    {
        let mut server = launch.start();
        set_day(&server, "Monday");
        let monday = save(&server);
        set_day(&server, "Friday");
        save(&server);
        server.kill9();
        if is_cut {
            reboot(&server.dir().join("eagle.pool"));
        }
        fs::write(server.dir().join("dump.rdb"), monday).unwrap();
        server.start();
        assert_eq!(day(&server), "Monday");
        assert!(server.dir().join("appendonlydir.unused-1").exists());
        // The snapshot that was loaded is not taken for a new one.
        set_day(&server, "Tuesday");
        wait_until("the base", LONG, || {
            server.client().info("aof_rewrite_in_progress") == "0"
        });
        for _ in 0..2 {
            cut_power_and_start(&mut server);
            assert_eq!(day(&server), "Tuesday");
        }
    }
}

#[test]
fn the_own_snapshot_never_displaces_later_writes() {
    for launch in with_files() {
        let mut server = launch.clone().start();
        set_day(&server, "Monday");
        cut_power_and_start(&mut server);
        save(&server);
        set_day(&server, "Friday");
        wait_logged(&server);
        server.kill9();
        fs::remove_file(server.dir().join("eagle.pool")).unwrap();
        let copied = copy(server.dir());
        for dir in [server.dir(), copied.path()] {
            let mut again = in_dir(launch.clone(), dir);
            again.start();
            assert_eq!(day(&again), "Friday");
        }
    }
}

/// The files of a Redis server whose snapshot or whose append-only files have Friday. The others have Monday.
fn files_of_redis(is_snapshot_newer: bool) -> Server {
    let mut redis = Launch::redis()
        .option("appendonly", "yes")
        .option("appendfsync", "always")
        .start();
    set_day(&redis, "Monday");
    let increment = redis.dir().join("appendonlydir/appendonly.aof.1.incr.aof");
    wait_for_later_second(&increment);
    if is_snapshot_newer {
        must_run(&mut redis.client(), "CONFIG SET appendonly no");
        set_day(&redis, "Friday");
        save(&redis);
    } else {
        save(&redis);
        set_day(&redis, "Thursday");
    }
    wait_for_later_second(&redis.dir().join("dump.rdb"));
    if !is_snapshot_newer {
        set_day(&redis, "Friday");
    }
    redis.kill9();
    redis
}

#[test]
fn the_newer_files_of_redis_are_loaded() {
    for (launch, is_snapshot_newer) in with_files()
        .into_iter()
        .flat_map(|it| [(it.clone(), false), (it, true)])
    {
        let redis = files_of_redis(is_snapshot_newer);
        let mut server = in_dir(launch, redis.dir());
        server.start();
        assert_eq!(day(&server), "Friday");
    }
}

#[test]
fn outdated_files_of_redis_do_not_return_when_the_default_turns_the_files_on() {
    for keeps_pool in [true, false] {
        let redis = files_of_redis(true);
        let mut server = in_dir(plain().option("appendonly", "no"), redis.dir());
        server.start();
        set_day(&server, "Sunday");
        assert!(server.stop().success());
        if !keeps_pool {
            fs::remove_file(redis.dir().join("eagle.pool")).unwrap();
        }
        server.unset_option("appendonly");
        server.start();
        assert_eq!(day(&server), "Sunday");
    }
}

#[test]
fn a_doubt_about_the_files_of_redis_is_never_silent() {
    let redis = files_of_redis(false);
    let copied = copy(redis.dir());
    let mut durable = in_dir(Preset::Durable.launch(), copied.path());
    durable.spawn();
    assert!(durable.wait_ready_or_end().is_err());
    assert!(durable.log().contains("the files do not tell which"));
    durable.set_option("appendonly", "yes");
    durable.start();
    assert_eq!(day(&durable), "Friday");

    // Without a preset the server does what Redis would.
    let copied = copy(redis.dir());
    let mut server = in_dir(plain(), copied.path());
    server.start();
    assert_eq!(day(&server), "Monday");
    wait_until("health to name the files", LONG, || {
        let health = server.client().call(&["INFO", "health"]).text();
        health.contains("files_unloaded") && health.contains("appendonlydir.unloaded-1")
    });
}

#[test]
fn a_manifest_without_its_last_line_loses_nothing() {
    for (launch, keeps_pool) in with_files()
        .into_iter()
        .flat_map(|it| [(it.clone(), false), (it, true)])
    {
        let mut server = launch.start();
        set_day(&server, "Friday");
        wait_logged(&server);
        server.kill9();
        if !keeps_pool {
            fs::remove_file(server.dir().join("eagle.pool")).unwrap();
        }
        let manifest = server.dir().join("appendonlydir/appendonly.aof.manifest");
        let first_line = fs::read_to_string(&manifest).unwrap().find('\n').unwrap();
        File::options()
            .write(true)
            .open(manifest)
            .unwrap()
            .set_len(first_line as u64 + 1)
            .unwrap();
        server.start();
        assert_eq!(day(&server), "Friday");
    }
}
