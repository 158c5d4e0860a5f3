//! Tests of the old pools that a server sets aside after power cuts. They must not fill the disk, but a pool that is the only copy of the
//! data must stay.

use std::path::Path;

use eagledb_tests::archives::text;
use eagledb_tests::damage::{flip, reboot};
use eagledb_tests::disk::Disk;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Launch, Server, admin, wait_until};

const KEYS: i64 = 400;

/// Writes 40 MB of repetitive values. They are much smaller in a snapshot, or when compressed.
fn fill(server: &Server, prefix: &str) {
    let (mut client, value) = (server.client(), "v".repeat(100_000));
    for key in 0..KEYS {
        client
            .call(&["SET", &format!("{prefix}{key}"), &value])
            .assert_ok();
    }
}

fn start_on(disk: &Disk, launch: Launch) -> Server {
    let launch = launch.option("string-compression", "no");
    let server = (launch.option("pool-path", &disk.path("pool").display().to_string())).start();
    fill(&server, "key");
    server
}

fn cut_power(server: &mut Server, pool: &Path) {
    let mut client = server.client();
    if client.info("aof_enabled") == "1" {
        client.call(&["WAITAOF", "1", "0", "0"]).assert_no_error();
    }
    server.kill9();
    reboot(pool);
}

fn unclean(folder: &Path) -> Vec<String> {
    let names = folder.read_dir().unwrap().flatten();
    let names = names.map(|entry| entry.file_name().into_string().unwrap());
    let mut names = Vec::from_iter(names.filter(|name| name.contains(".unclean-")));
    names.sort_unstable();
    names
}

fn health(server: &Server) -> String {
    server.client().call(&["INFO", "health"]).text()
}

#[test]
fn one_is_kept_and_listed() {
    for preset in [Preset::Durable, Preset::Cache] {
        let mut server = preset.launch().start();
        let pool = server.dir().join("eagle.pool");
        for _ in 0..3 {
            server.client().call(&["INCR", "cuts"]).int();
            cut_power(&mut server, &pool);
            server.start();
        }
        wait_until("one pool to be left and listed", LONG, || {
            let (names, health) = (unclean(server.dir()), health(&server));
            names.len() == 1
                && health.contains(&format!("/{},bytes=", names[0]))
                && !health.contains("leftover1")
        });
        assert!(!health(&server).contains("finding_writes_left_out"));
    }
}

#[test]
fn a_pool_that_awaits_its_replacement_is_not_listed() {
    let server = Launch::eagledb().start();
    for name in ["damaged-pending-1", "replaced-ahead-pending-1", "damaged-1"] {
        std::fs::write(server.dir().join(format!("eagle.pool.{name}")), "a pool").unwrap();
    }
    wait_until("the replaced pool to be listed", LONG, || {
        health(&server).contains("eagle.pool.damaged-1,")
    });
    let health = health(&server);
    assert!(!health.contains("-pending-"), "{health}");
}

#[test]
fn a_start_takes_its_room() {
    let plain = Launch::eagledb().with_default_snapshots();
    for (launch, keys, left_bytes) in [
        (Preset::Durable.launch(), KEYS, 0),
        (Preset::Durable.launch(), KEYS, 20 << 20),
        (plain.clone(), KEYS, 0),
        (plain, KEYS, 20 << 20),
        (Preset::Cache.launch(), 0, 0),
    ] {
        let Some(disk) = Disk::mount("200m") else {
            return;
        };
        let mut server = start_on(&disk, launch);
        if keys > 0 {
            server.client().call(&["SAVE"]).assert_ok();
        }
        cut_power(&mut server, &disk.path("pool"));
        disk.reserve_all_but(left_bytes);
        server.start();
        assert_eq!(server.client().call(&["DBSIZE"]).int(), keys);
        // A cache saves its access times two seconds after its start.
        let mut names = disk.names();
        names.retain(|name| !name.starts_with("pool.clocks") && name != "pool.snapshot");
        assert_eq!(names, ["pool"]);
    }
}

#[test]
fn writes_take_its_room() {
    let Some(disk) = Disk::mount("400m") else {
        return;
    };
    let mut server = start_on(&disk, Preset::Durable.launch());
    cut_power(&mut server, &disk.path("pool"));
    server.start();
    assert_eq!(unclean(disk.dir()), ["pool.unclean-1"]);
    // Fill the disk with a single call. A gradual fill would also take the space that the server frees in response.
    let filling = std::fs::File::create(disk.path("filling")).unwrap();
    let free = rustix::fs::fstatvfs(&filling).unwrap();
    let bytes = free.f_bavail * free.f_frsize - (15 << 20);
    rustix::fs::fallocate(&filling, rustix::fs::FallocateFlags::empty(), 0, bytes).unwrap();
    fill(&server, "more");
    assert_eq!(disk.names(), ["pool"]);
}

#[test]
fn the_only_copy_stays_and_is_named() {
    let Some(disk) = Disk::mount("200m") else {
        return;
    };
    let mut server = start_on(&disk, Launch::eagledb().option("save", ""));
    let pool = disk.path("pool");
    for _ in 0..2 {
        cut_power(&mut server, &pool);
        server.start();
    }
    server.stop();
    server.set_option("appendonly", "yes");
    server.start();
    disk.fill();
    wait_until("health to name the pool", LONG, || {
        let health = health(&server);
        let finding = health.lines().find(|it| it.contains("disk_nearly_full"));
        finding.is_some_and(|line| line.contains("pool.unclean-1"))
    });
    assert_eq!(unclean(disk.dir()), ["pool.unclean-1", "pool.unclean-2"]);
}

#[test]
fn writes_after_the_snapshot_stay_if_the_server_cannot_start() {
    let Some(disk) = Disk::mount("200m") else {
        return;
    };
    let mut server = start_on(
        &disk,
        Launch::eagledb()
            .option("save", "3600 1")
            .option("appendonly", "no"),
    );
    server.client().call(&["SAVE"]).assert_ok();
    server.client().call(&["SET", "late", "v"]).assert_ok();
    cut_power(&mut server, &disk.path("pool"));
    disk.reserve_all_but(0);
    server.spawn();
    assert!(server.wait_ready_or_end().is_err());
    assert_eq!(unclean(disk.dir()), ["pool.unclean-1"]);
    let log = server.log_since_start();
    assert!(
        log.contains("take room") && log.contains("pool.unclean-1"),
        "{log}"
    );
}

#[test]
fn writes_after_the_snapshot_stay_if_the_server_can_start() {
    for is_short_at_start in [false, true] {
        let Some(disk) = Disk::mount("200m") else {
            return;
        };
        let pool = disk.path("pool");
        let launch = (Launch::eagledb().option("save", "3600 1"))
            .option("appendonly", "no")
            .option("string-compression", "no")
            .option("pool-path", text(&pool));
        let mut server = launch.start();
        server.client().call(&["SET", "early", "v"]).assert_ok();
        server.client().call(&["SAVE"]).assert_ok();
        fill(&server, "late");
        cut_power(&mut server, &pool);
        if is_short_at_start {
            disk.reserve_all_but(15 << 20);
        }
        server.start();
        if !is_short_at_start {
            disk.reserve_all_but(10 << 20);
        }
        for _ in 0..2 {
            wait_until("health to name the pool", LONG, || {
                let health = health(&server);
                let finding = health.lines().find(|it| it.contains("disk_nearly_full"));
                finding.is_some_and(|line| line.contains("pool.unclean-1"))
            });
            assert!(server.stop().success());
            server.start();
            assert_eq!(unclean(disk.dir()), ["pool.unclean-1"]);
        }
    }
}

#[test]
fn files_with_the_names_of_drafts_stay() {
    let mut other = Preset::Durable.launch().start();
    other.client().call(&["SET", "only", "here"]).assert_ok();
    other.client().call(&["SAVE"]).assert_ok();
    assert!(other.stop().success());
    let mut server = Preset::Durable.launch().start();
    let [pool, new, aside, keeping] = [
        "eagle.pool",
        "eagle.pool.new",
        "eagle.pool.new.unused-1",
        "dump.rdb.keeping",
    ]
    .map(|name| server.dir().join(name));
    cut_power(&mut server, &pool);
    std::fs::rename(other.dir().join("eagle.pool"), &new).unwrap();
    std::fs::rename(other.dir().join("dump.rdb"), &keeping).unwrap();
    server.start();
    assert!(server.log_since_start().contains("eagle.pool.new.unused-1"));
    wait_until("the pool to be listed", LONG, || {
        health(&server).contains("eagle.pool.new.unused-1,")
    });
    std::fs::rename(aside, other.dir().join("eagle.pool")).unwrap();
    other.start();
    assert_eq!(other.client().call(&["GET", "only"]).text(), "here");
    assert!(keeping.exists());
    // A kill during the creation of a pool leaves a file without data.
    cut_power(&mut server, &pool);
    std::fs::write(&new, vec![0; 100_000]).unwrap();
    server.start();
    assert!(!new.exists() && !server.log_since_start().contains("new.unused"));
}

/// Earlier releases have left such pools without any mark.
#[test]
fn a_pool_of_unknown_origin_and_its_salvage_stay() {
    for preset in [Preset::Durable, Preset::Cache] {
        let mut server = Launch::eagledb().start();
        server.client().call(&["SET", "only", "here"]).assert_ok();
        let pool = server.dir().join("eagle.pool");
        cut_power(&mut server, &pool);
        let [old, salvaged] =
            ["unclean-1", "unclean-1.rdb"].map(|it| pool.with_added_extension(it));
        std::fs::rename(&pool, &old).unwrap();
        admin::run(&["pool", "salvage", text(&old), text(&salvaged)]);
        server.set_option("preset", preset.name());
        server.start();
        for _ in 0..2 {
            cut_power(&mut server, &pool);
            server.start();
        }
        let expected =
            ["unclean-1", "unclean-1.rdb", "unclean-3"].map(|it| format!("eagle.pool.{it}"));
        assert_eq!(unclean(server.dir()), expected);
        assert!(!health(&server).contains("unclean-1.rdb"));
    }
}

#[test]
fn files_that_the_pool_had_stopped_writing_do_not_supersede_it() {
    let mut server = Preset::Durable.launch().option("save", "").start();
    let pool = server.dir().join("eagle.pool");
    server.client().call(&["SET", "early", "v"]).assert_ok();
    assert!(server.stop().success());
    server.set_option("appendonly", "no");
    server.start();
    server.client().call(&["SET", "late", "v"]).assert_ok();
    server.set_option("appendonly", "yes");
    for _ in 0..3 {
        cut_power(&mut server, &pool);
        server.start();
    }
    assert_eq!(
        unclean(server.dir()),
        ["eagle.pool.unclean-1", "eagle.pool.unclean-3"]
    );
}

#[test]
fn a_cache_counts_it_as_room() {
    let Some(disk) = Disk::mount("200m") else {
        return;
    };
    let mut server = start_on(&disk, Preset::Cache.launch());
    let size = |server: &Server| server.client().info_number("memory", "maxmemory").unwrap();
    let before = size(&server);
    cut_power(&mut server, &disk.path("pool"));
    for _ in 0..2 {
        server.start();
        assert!(size(&server).abs_diff(before) < 1 << 20, "{}", server.log());
        assert!(server.stop().success());
    }
    assert_eq!(unclean(disk.dir()), ["pool.unclean-1"]);
}

#[test]
fn damaged_files_do_not_displace_it() {
    let Some(disk) = Disk::mount("200m") else {
        return;
    };
    let mut server = start_on(&disk, Preset::Durable.launch());
    cut_power(&mut server, &disk.path("pool"));
    let file = server.dir().join("appendonlydir/appendonly.aof.1.incr.aof");
    flip(&file, 30 << 20);
    disk.reserve_all_but(10 << 20);
    server.spawn();
    assert!(server.wait_ready_or_end().is_err());
    let log = server.log_since_start();
    assert!(
        log.lines().last().unwrap().contains("pool.unclean-1"),
        "{log}"
    );
    assert_eq!(unclean(disk.dir()), ["pool.unclean-1"]);
}
