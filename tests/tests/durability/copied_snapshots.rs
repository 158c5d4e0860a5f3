//! A start loads a copy of the server's own last snapshot if an operator has put it in place, although the pool has later writes.

use std::fs;

use eagledb_tests::archives::text;
use eagledb_tests::damage::reboot;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::must_run;
use eagledb_tests::{Server, tool};
use tempfile::TempDir;

use crate::default_log::{plain, wait_logged};

/// A killed server whose key was `saved` in its last snapshot, and was changed to `later`. The other directory has a copy of the snapshot.
fn killed(preset: Preset) -> (Server, TempDir) {
    let mut server = preset.launch().start();
    for line in ["SET key saved", "SAVE", "SET key later"] {
        must_run(&mut server.client(), line);
    }
    if preset != Preset::Cache {
        wait_logged(&server);
    }
    server.kill9();
    let backup = tempfile::tempdir().unwrap();
    shell(&server, &backup, "cp dump.rdb $1");
    (server, backup)
}

/// Runs a line in the server's directory. `$1` is the other directory.
fn shell(server: &Server, other: &TempDir, line: &str) {
    let line = format!("cd $0 && {line}");
    let words = ["-c", &line, text(server.dir()), text(other.path())];
    tool::run("sh", &words, "", LONG).success();
}

fn value_after_start(server: &mut Server) -> String {
    server.start();
    server.client().call(&["GET", "key"]).text()
}

#[test]
fn a_copy_of_the_last_snapshot_is_loaded_each_time() {
    for preset in [Preset::None, Preset::Durable, Preset::Cache] {
        for way in ["cp $1/dump.rdb .", "cp $1/dump.rdb new && mv new dump.rdb"] {
            let (mut server, backup) = killed(preset);
            for _ in 0..2 {
                shell(&server, &backup, way);
                assert_eq!(value_after_start(&mut server), "saved", "{way}");
                must_run(&mut server.client(), "SET key again");
                server.kill9();
                assert_eq!(value_after_start(&mut server), "again", "{way}");
                server.kill9();
            }
            assert!(server.dir().join("eagle.pool.replaced-1").exists());
        }
    }
}

#[test]
fn a_copy_is_loaded_after_a_power_cut_and_without_a_pool() {
    for (has_pool, is_last) in [(true, true), (false, true), (false, false)] {
        let (mut server, backup) = killed(Preset::None);
        if !is_last {
            server.start();
            must_run(&mut server.client(), "SAVE");
            server.kill9();
        }
        match has_pool {
            true => reboot(&server.dir().join("eagle.pool")),
            false => fs::remove_file(server.dir().join("eagle.pool")).unwrap(),
        }
        shell(
            &server,
            &backup,
            "cp $1/dump.rdb . && cat dump.rdb >/dev/null",
        );
        assert_eq!(value_after_start(&mut server), "saved");
    }
}

#[test]
fn of_a_restored_snapshot_and_its_log_the_log_is_loaded() {
    for copy in ["cp -a", "cp -r"] {
        let (mut server, backup) = killed(Preset::None);
        shell(&server, &backup, "cp -a dump.rdb appendonlydir $1");
        server.start();
        must_run(&mut server.client(), "SET key mistake");
        assert!(server.stop().success());
        shell(&server, &backup, &format!("{copy} $1/* ."));
        assert_eq!(value_after_start(&mut server), "later", "{copy}");
    }
}

#[test]
fn other_chores_keep_the_later_writes() {
    for chore in [
        "touch dump.rdb && cat dump.rdb >/dev/null",
        "touch -m dump.rdb",
        "gzip dump.rdb && gunzip dump.rdb",
        "cp -p dump.rdb new && mv new dump.rdb",
        "tar cf $1/all.tar dump.rdb appendonlydir && tar xf $1/all.tar",
        "cp -r dump.rdb appendonlydir $1 && rm -r appendonlydir && cp -r $1/* .",
        "find . -type f -exec touch {} + && cat dump.rdb >/dev/null",
        "chmod 600 dump.rdb && chown -R $(id -u) .",
        "ln dump.rdb link && mv dump.rdb away && mv away dump.rdb",
        "cp -r . $1 && cp -r $1/* .",
        "cp -a . $1 && cp -a $1/* .",
        "cp -r . $1 && rm -r eagle.* dump.rdb appendonlydir && cp -r $1/* .",
        "cp eagle.pool $1 && rm eagle.pool dump.rdb && cp $1/* .",
    ] {
        let (mut server, backup) = killed(Preset::None);
        server.start();
        drop(server.client().try_call(&["SHUTDOWN", "NOSAVE"]));
        assert!(server.wait_exit().success());
        shell(&server, &backup, chore);
        assert_eq!(value_after_start(&mut server), "later", "{chore}");
    }
}

#[test]
fn a_line_that_asks_for_the_log_wins_over_a_copy() {
    let mut server = plain().option("appendonly", "yes").start();
    for line in ["SET key saved", "SAVE", "SET key later"] {
        must_run(&mut server.client(), line);
    }
    server.kill9();
    let backup = tempfile::tempdir().unwrap();
    shell(&server, &backup, "cp dump.rdb new && mv new dump.rdb");
    assert_eq!(value_after_start(&mut server), "later");
}
