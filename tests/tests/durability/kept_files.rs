//! Snapshots and append-only files that the server has not written or loaded stay, and those of Redis stay readable for Redis.

use std::fs::{self, File};
use std::time::SystemTime;

use eagledb_tests::archives::text;
use eagledb_tests::damage::reboot;
use eagledb_tests::peers::Peer;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::must_run;
use eagledb_tests::{Launch, Server, wait_until};
use tempfile::TempDir;

use crate::brought_files::dump;

fn snapshot_with(letter: u8) -> Vec<u8> {
    dump("REDIS0009", &[b"\xfe\0\0\x01", &[letter], b"\x01v"])
}

fn read(server: &Server, name: &str) -> Vec<u8> {
    fs::read(server.dir().join(name)).unwrap()
}

fn wait_rewritten(server: &Server) {
    let mut client = server.client();
    wait_until("the rewrite", LONG, || {
        client.info("aof_rewrite_in_progress") == "0" && client.info("aof_rewrite_scheduled") == "0"
    });
}

#[test]
fn each_snapshot_that_is_copied_beside_a_new_pool_is_kept() {
    let mut server = Preset::Durable.launch().option("appendonly", "yes").start();
    must_run(&mut server.client(), "SET own 1");
    must_run(&mut server.client(), "SAVE");
    let (earlier, pool) = (read(&server, "dump.rdb"), server.dir().join("eagle.pool"));
    let brought = [snapshot_with(b'a'), earlier, snapshot_with(b'b')];
    for (round, snapshot) in brought.iter().enumerate() {
        must_run(&mut server.client(), "SAVE");
        must_run(&mut server.client(), "WAITAOF 1 0 0");
        server.kill9();
        match round {
            0 => reboot(&pool),
            _ => fs::remove_file(&pool).unwrap(),
        }
        fs::write(server.dir().join("dump.rdb"), snapshot).unwrap();
        server.start();
        assert!(server.log_since_start().contains("was not loaded"));
        assert_eq!(server.client().call(&["GET", "own"]).text(), "1");
    }
    assert!(server.stop().success());
    for (number, snapshot) in (1..).zip(&brought) {
        assert_eq!(
            read(&server, &format!("dump.rdb.unused-{number}")),
            *snapshot
        );
    }
}

#[test]
fn a_second_snapshot_does_not_destroy_the_first() {
    let mut server = Preset::Durable.launch().option("appendonly", "yes").start();
    must_run(&mut server.client(), "SET own 1");
    for letter in *b"aba" {
        server.kill9();
        fs::write(server.dir().join("dump.rdb"), snapshot_with(letter)).unwrap();
        server.start();
    }
    assert_eq!(read(&server, "dump.rdb.unused-1"), snapshot_with(b'a'));
    assert_eq!(read(&server, "dump.rdb.unused-2"), snapshot_with(b'b'));
    assert!(!server.dir().join("dump.rdb.unused-3").exists());
}

#[test]
fn the_own_snapshot_is_known_without_its_pool() {
    for pool in ["eagle.pool", ""] {
        let mut server = Preset::Durable.launch().option("pool-path", pool).start();
        for _ in 0..3 {
            must_run(&mut server.client(), "INCR starts");
            assert!(server.stop().success());
            let _ = fs::remove_file(server.dir().join("eagle.pool"));
            server.start();
        }
        assert!(!server.log().contains("unused"), "{}", server.log());
    }
}

#[test]
fn a_snapshot_that_is_copied_under_a_running_server_is_kept() {
    for preset in Preset::ALL {
        let server = preset.launch().start();
        fs::write(server.dir().join("dump.rdb"), snapshot_with(b'a')).unwrap();
        for _ in 0..2 {
            must_run(&mut server.client(), "SAVE");
        }
        assert_eq!(read(&server, "dump.rdb.unused-1"), snapshot_with(b'a'));
        assert!(!server.dir().join("dump.rdb.unused-2").exists());
    }
}

#[test]
fn turning_appendonly_on_keeps_files_that_were_never_loaded() {
    let mut redis = Launch::redis().option("appendonly", "yes").start();
    must_run(&mut redis.client(), "SET theirs 1");
    assert!(redis.stop().success());
    let log = read(&redis, "appendonlydir/appendonly.aof.1.incr.aof");
    let server = Launch::eagledb().option("dir", text(redis.dir())).start();
    for value in ["yes", "no", "yes"] {
        must_run(&mut server.client(), "INCR own");
        must_run(
            &mut server.client(),
            &format!("CONFIG SET appendonly {value}"),
        );
        wait_rewritten(&server);
    }
    assert_eq!(
        read(&redis, "appendonlydir.unused-1/appendonly.aof.1.incr.aof"),
        log
    );
    assert!(!redis.dir().join("appendonlydir.unused-2").exists());
}

#[test]
fn a_later_snapshot_of_another_pool_does_not_displace_the_append_only_files() {
    let mut server = Preset::Durable.launch().option("save", "").start();
    must_run(&mut server.client(), "SET early 1");
    must_run(&mut server.client(), "CONFIG SET appendonly no");
    let log = read(&server, "appendonlydir/appendonly.aof.1.incr.aof");
    for appendonly in ["no", "yes"] {
        server.kill9();
        fs::remove_file(server.dir().join("eagle.pool")).unwrap();
        server.set_option("appendonly", appendonly);
        server.start();
        must_run(&mut server.client(), "SAVE");
    }
    assert_eq!(
        read(&server, "appendonlydir.unused-1/appendonly.aof.1.incr.aof"),
        log
    );
}

#[test]
fn a_touch_leaves_no_copy_without_checksums() {
    let server = Preset::Durable.launch().option("rdbchecksum", "no").start();
    let (mut client, folder) = (server.client(), server.dir().join("appendonlydir"));
    must_run(&mut client, "SET own 1");
    let base = File::open(folder.join("appendonly.aof.1.base.rdb")).unwrap();
    base.set_modified(SystemTime::now()).unwrap();
    // Each fsync takes a second, and the server looks at its files more often than that.
    for _ in 0..4 {
        must_run(&mut client, "INCR own");
        must_run(&mut client, "WAITAOF 1 0 0");
    }
    assert!(!server.dir().join("appendonlydir.unused-1").exists());
    assert_eq!(client.info("aof_rewrites"), "1");
}

#[test]
fn a_preset_leaves_the_way_back_open() {
    for (peer, appendonly) in Peer::ALL
        .into_iter()
        .flat_map(|it| [(it, "yes"), (it, "no")])
    {
        let (Some(launch), folder) = (peer.launch(), TempDir::new().unwrap()) else {
            continue;
        };
        let launch = launch.option("dir", text(folder.path()));
        let mut theirs = launch.option("appendonly", appendonly).start();
        let write = |server: &Server| {
            let mut client = server.client();
            for line in [
                "INCR count",
                "SET short v EX 1000",
                "SADD set a b",
                "HSET hash a 1",
                "ZADD ranks 1 a",
                "XADD jobs MAXLEN ~ 100 * n 1",
                "XTRIM jobs MAXLEN 50",
                "XREADGROUP GROUP all me STREAMS jobs >",
            ] {
                must_run(&mut client, line);
            }
        };
        must_run(&mut theirs.client(), "XGROUP CREATE jobs all 0 MKSTREAM");
        write(&theirs);
        must_run(&mut theirs.client(), "SAVE");
        assert!(theirs.stop().success());
        for preset in [
            Preset::Durable,
            Preset::Durable,
            Preset::Cache,
            Preset::Durable,
        ] {
            let mut server = preset.launch().option("dir", text(folder.path())).start();
            must_run(&mut server.client(), "BGREWRITEAOF");
            wait_rewritten(&server);
            write(&server);
            must_run(&mut server.client(), "SAVE");
            assert!(server.stop().success());
        }
        theirs.start();
        let mut client = theirs.client();
        assert_eq!(client.call(&["GET", "count"]).text(), "5", "{peer:?}");
        assert_eq!(client.call(&["XLEN", "jobs"]).int(), 5, "{peer:?}");
        assert_eq!(
            client.call(&["XPENDING", "jobs", "all"]).items()[0].int(),
            5
        );
    }
}
