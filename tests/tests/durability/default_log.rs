//! A server without any option keeps append-only files, and so its data survive a power cut.

use std::fs;
use std::path::Path;

use eagledb_tests::archives::text;
use eagledb_tests::damage::reboot;
use eagledb_tests::disk::Disk;
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::must_run;
use eagledb_tests::{Launch, Server, wait_until};

/// A server whose files have their defaults.
pub fn plain() -> Launch {
    Launch::eagledb().with_default_snapshots()
}

/// Waits until the append-only files have all writes. WAITAOF waits only for the writes of its own connection.
pub fn wait_logged(server: &Server) {
    let mut client = server.client();
    for line in ["SET last v", "DEL last", "WAITAOF 1 0 0"] {
        must_run(&mut client, line);
    }
}

/// Cuts the power once the append-only files have all writes, and starts the server again.
pub fn cut_power_and_start(server: &mut Server) {
    let setting = |name| server.client().call(&["CONFIG", "GET", name]).items()[1].text();
    let pool = Path::new(&setting("dir")).join(setting("pool-path"));
    wait_logged(server);
    server.kill9();
    reboot(&pool);
    server.start();
}

fn set_keys(server: &Server, count: i64) {
    let mut client = server.client();
    for key in 0..count {
        client.call(&["SET", &key.to_string(), "v"]).assert_ok();
    }
}

fn keys(server: &Server) -> i64 {
    server.client().call(&["DBSIZE"]).int()
}

fn has_log(server: &Server) -> bool {
    server.client().info("aof_enabled") == "1"
}

#[test]
fn a_power_cut_keeps_the_data() {
    let mut server = plain().start();
    set_keys(&server, 1000);
    for _ in 0..2 {
        cut_power_and_start(&mut server);
        assert_eq!(keys(&server), 1000);
    }
}

#[test]
fn a_line_that_turns_the_files_off_is_obeyed() {
    for (file, is_on) in [
        ("", true),
        ("appendonly no", false),
        ("save \"\"", false),
        ("preset cache", false),
        ("preset cache\nsave 60 1", false),
        ("appendonly no\npreset durable", true),
        ("preset durable\nappendonly no", false),
    ] {
        assert_eq!(has_log(&plain().config_file(file).start()), is_on, "{file}");
    }
}

#[test]
fn a_rewritten_file_keeps_the_files_off() {
    for file in [
        "",
        "appendonly no\npreset durable\n",
        "preset durable\nappendonly yes\n",
    ] {
        let mut server = plain().config_file(file).start();
        server
            .client()
            .call(&["CONFIG", "SET", "appendonly", "no"])
            .assert_ok();
        server.client().call(&["CONFIG", "REWRITE"]).assert_ok();
        assert!(server.stop().success());
        server.start();
        assert!(!has_log(&server), "{file}");
    }
}

#[test]
fn a_pool_without_files_is_served_before_it_has_them() {
    let mut server = plain().option("appendonly", "no").start();
    set_keys(&server, 100);
    assert!(server.stop().success());
    server.unset_option("appendonly");
    // The base takes 100 s a key.
    server.set_option("rdb-key-save-delay", "100000000");
    server.start();
    assert_eq!(keys(&server), 100);
    assert_eq!(server.client().info("aof_rewrite_in_progress"), "1");
    server.kill9();
    server.unset_option("rdb-key-save-delay");
    server.start();
    server.client().call(&["SET", "late", "v"]).assert_ok();
    wait_until("the base", LONG, || {
        server.client().info("aof_rewrite_in_progress") == "0"
    });
    cut_power_and_start(&mut server);
    assert_eq!(keys(&server), 101);
}

#[test]
fn files_that_cannot_be_read_prevent_no_start_of_an_intact_pool() {
    let mut server = plain().start();
    set_keys(&server, 10);
    assert!(server.stop().success());
    fs::write(
        server.dir().join("appendonlydir/appendonly.aof.manifest"),
        "nonsense\n",
    )
    .unwrap();
    server.start();
    assert_eq!(keys(&server), 10);
    assert!(server.dir().join("appendonlydir.unused-1").exists());
}

#[test]
fn a_full_disk_prevents_no_start_and_health_says_so() {
    let Some(disk) = Disk::mount("64m") else {
        return;
    };
    let pool = tempfile::tempdir().unwrap();
    let launch = plain().option("dir", text(disk.dir()));
    let mut server = launch
        .option("pool-path", text(&pool.path().join("pool")))
        .settle();
    disk.fill();
    server.start();
    // The full disk refuses writes while an attempt to begin the files is running.
    wait_until("a write between two attempts", LONG, || {
        let reply = server.client().call(&["SET", "key", "v"]);
        assert!(reply.error().is_none_or(|it| it.starts_with("MISCONF")));
        reply.error().is_none()
    });
    let is_failing = || {
        server
            .client()
            .call(&["INFO", "health"])
            .text()
            .contains("aof_failing")
    };
    wait_until("health to report the files", LONG, is_failing);
    disk.empty();
    // The server's own next attempt may have begun.
    let reply = server.client().call(&["BGREWRITEAOF"]);
    assert!(reply.error().is_none_or(|it| it.contains("in progress")));
    wait_until("the files", LONG, || {
        !is_failing() && server.client().info("aof_rewrite_in_progress") == "0"
    });
    cut_power_and_start(&mut server);
    assert_eq!(keys(&server), 1);
}

#[test]
fn servers_in_one_directory_have_their_own_files() {
    let folder = tempfile::tempdir().unwrap();
    let launch = |name| {
        plain()
            .option("dir", text(folder.path()))
            .option("dbfilename", name)
    };
    for names in [["dump.rdb", "one.rdb"], ["two.rdb", "three.rdb"]] {
        let mut servers = names.map(|name| launch(name).start());
        for (count, server) in (1..).zip(&mut servers) {
            assert_eq!(keys(server), 0);
            set_keys(server, count);
        }
        servers.iter_mut().for_each(cut_power_and_start);
        assert_eq!(servers.each_ref().map(keys), [1, 2]);
    }
}

#[test]
fn existing_files_keep_their_name_and_their_owner() {
    let folder = tempfile::tempdir().unwrap();
    let launch = |name| {
        plain()
            .option("dir", text(folder.path()))
            .option("dbfilename", name)
    };
    let mut owner = launch("one.rdb").option("appendonly", "yes").start();
    set_keys(&owner, 3);
    for is_running in [true, false] {
        let mut second = launch("two.rdb").option("appendonly", "yes").settle();
        second.spawn();
        assert!(second.wait_ready_or_end().is_err());
        assert!(second.log().contains("'appenddirname' of its own"));
        assert!(!is_running || owner.stop().success());
    }
    assert_eq!(keys(&launch("dump.rdb").start()), 0);
    owner.unset_option("appendonly");
    owner.start();
    let folder = owner.client().call(&["CONFIG", "GET", "appenddirname"]);
    assert_eq!(folder.items()[1].text(), "appendonlydir");
    cut_power_and_start(&mut owner);
    assert_eq!(keys(&owner), 3);
}

/// A start loads the append-only files, and not the snapshot.
#[test]
fn the_log_is_on_the_disk_when_a_snapshot_is() {
    let server = plain().start();
    let mut client = server.client();
    client.call(&["SET", "key", "first"]).assert_ok();
    wait_logged(&server);
    for _ in 0..3 {
        client.call(&["SET", "key", "later"]).assert_ok();
        client.call(&["SAVE"]).assert_ok();
        // In a transaction, WAITAOF does not wait.
        let replies =
            client.pipeline(&[vec!["MULTI"], vec!["WAITAOF", "1", "0", "0"], vec!["EXEC"]]);
        assert_eq!(replies[2].items()[0].items()[0].int(), 1);
    }
}
