//! With `preset durable`, a reply waits until the disk has the writes that it shows, and for no others.

use std::time::Duration;

use crate::default_log::plain;
use eagledb_tests::archives::text;
use eagledb_tests::disk::Disk;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::sketches::must_run;
use eagledb_tests::{Client, Server, admin, wait_until};
use tempfile::TempDir;

const FULL: &str = "MISCONF Errors writing to the AOF file: No space left on device";

fn policy(server: &Server) -> String {
    let setting = server.client().call(&["CONFIG", "GET", "appendfsync"]);
    setting.items()[1].text()
}

fn sent(server: &Server, words: &[&str]) -> Client {
    let mut client = server.client();
    client.send(words).unwrap();
    client.flush().unwrap();
    client
}

#[test]
fn only_a_line_after_the_preset_brings_back_everysec() {
    for (file, expected) in [
        ("", "everysec"),
        ("preset durable", "always"),
        ("appendfsync everysec\npreset durable", "always"),
        ("appendfsync no\npreset durable", "no"),
        ("preset durable\nappendfsync everysec", "everysec"),
    ] {
        assert_eq!(
            policy(&plain().config_file(file).start()),
            expected,
            "{file}"
        );
    }
}

#[test]
fn a_rewritten_file_keeps_the_policy() {
    for file in ["preset durable\n", "appendfsync everysec\npreset durable\n"] {
        let mut server = plain().config_file(file).start();
        for wanted in ["everysec", "always"] {
            must_run(
                &mut server.client(),
                &format!("CONFIG SET appendfsync {wanted}"),
            );
            must_run(&mut server.client(), "CONFIG REWRITE");
            assert!(server.stop().success());
            server.start();
            assert_eq!(policy(&server), wanted, "{file}");
        }
    }
}

/// Delays the disk for minutes, and checks which replies of `server` wait for it. All servers of `delayed` get the delay.
fn only_reads_of_an_unsynced_key_wait(server: &Server, delayed: &[Server]) {
    let long = ".".repeat(100_000);
    let mut reader = server.client();
    wait_until("the first write", LONG, || {
        reader
            .call(&["SET", "{other}long", &long])
            .error()
            .is_none()
    });
    for line in ["SET other old", "SET key old"] {
        must_run(&mut reader, line);
    }
    let mut delays = Vec::from_iter(
        (delayed.iter()).map(|it| sent(it, &["DEBUG", "AOF-FLUSH-SLEEP", "200000000"])),
    );
    for delay in &mut delays {
        delay.receive().unwrap().assert_ok();
    }
    let mut waiting = vec![sent(server, &["SET", "key", "new"])];
    // The first read that gets no reply has seen the new value.
    wait_until("a read to wait", LONG, || {
        let mut client = sent(server, &["GET", "key"]);
        let has_reply = client.has_reply_within(Duration::from_millis(300)).unwrap();
        match has_reply {
            true => assert_eq!(client.receive().unwrap().text(), "old"),
            false => waiting.push(client),
        }
        !has_reply
    });
    for words in [
        &["MGET", "{key}2", "key"][..],
        &["DBSIZE"],
        &["EVAL_RO", "return redis.call('GET', KEYS[1])", "1", "key"],
    ] {
        waiting.push(sent(server, words));
    }
    assert_eq!(reader.call(&["GET", "other"]).text(), "old");
    assert_eq!(reader.call(&["GET", "{other}long"]).text(), long);
    reader.run_all(&[
        vec!["PING"],
        vec!["GET", "other"],
        vec!["STRLEN", "{other}long"],
        vec!["MGET", "other", "{other}long"],
    ]);
    for client in &mut waiting {
        assert!(!client.has_reply_within(Duration::from_millis(10)).unwrap());
    }
}

#[test]
fn a_read_waits_only_for_the_writes_of_its_keys() {
    let servers = [Preset::Durable.launch().start()];
    only_reads_of_an_unsynced_key_wait(&servers[0], &servers);
}

#[test]
fn a_read_does_not_wait_for_the_disk_of_a_replica_either() {
    let launch = (Preset::Durable.launch().cluster_node(60_000))
        .option("cluster-lossless-timeout", "100000")
        .option("repl-diskless-sync-delay", "0")
        .option("repl-ping-replica-period", "1000");
    let mut nodes = [(); 3].map(|()| launch.clone().start());
    let [a, b, c] = nodes.each_ref().map(Server::address);
    admin::run(&["cluster", "create", &a, &b, &c, "--replicas", "2", "--yes"]).success();
    nodes.sort_by_cached_key(|node| node.client().info("role"));
    nodes[1..].iter().for_each(wait_linked);
    wait_until("synchronous replicas", LONG, || {
        (nodes[0].client().call(&["CLUSTER", "INFO"]).text()).contains("copies:3")
    });
    only_reads_of_an_unsynced_key_wait(&nodes[0], &nodes);
}

/// A server whose append-only files are on a disk that has become full, and whose pool is elsewhere.
struct OnFullDisk {
    server: Server,
    disk: Disk,
    pools: TempDir,
}

impl OnFullDisk {
    fn start() -> Option<OnFullDisk> {
        let (disk, pools) = (Disk::mount("8m")?, TempDir::new().unwrap());
        let server = (Preset::Durable.launch())
            .option("dir", text(disk.dir()))
            .option("pool-path", text(&pools.path().join("first")))
            .start();
        must_run(&mut server.client(), "SET kept 1");
        disk.fill();
        Some(OnFullDisk {
            server,
            disk,
            pools,
        })
    }

    fn make_room(&self) {
        self.disk.empty();
        wait_until("writes to be accepted", LONG, || {
            self.server
                .client()
                .call(&["SET", "late", "1"])
                .error()
                .is_none()
        });
    }

    /// Starts the server from its append-only files alone.
    fn lose_pool(&mut self) {
        self.server.kill9();
        self.server
            .set_option("pool-path", text(&self.pools.path().join("second")));
        self.server.start();
    }
}

#[test]
fn a_full_disk_refuses_writes_and_has_all_that_were_acknowledged() {
    for makes_room_first in [false, true] {
        let Some(mut full) = OnFullDisk::start() else {
            return;
        };
        let value = |key: usize| format!("{key}.").repeat(300);
        let mut client = full.server.client();
        let mut stored = 0;
        let refusal = loop {
            match client
                .call(&["SET", &stored.to_string(), &value(stored)])
                .error()
            {
                Some(error) => break error,
                None => stored += 1,
            }
            assert!(stored < 1000, "the disk is never full");
        };
        assert_eq!(refusal, FULL);
        assert_eq!(client.call(&["DBSIZE"]).int(), stored as i64 + 1);
        if makes_room_first {
            full.make_room();
        }
        full.lose_pool();
        let mut client = full.server.client();
        for key in 0..stored {
            assert_eq!(client.call(&["GET", &key.to_string()]).text(), value(key));
        }
    }
}

#[test]
fn a_write_that_the_disk_cannot_take_is_neither_acknowledged_nor_shown() {
    // The long reply makes the connection queue its replies.
    for line in [
        &["SET"][..],
        &[
            "EVAL",
            "redis.call('SET', ARGV[1], ARGV[2]) return ARGV[2]",
            "0",
        ],
    ] {
        let Some(mut full) = OnFullDisk::start() else {
            return;
        };
        let value = ".".repeat(2 << 20);
        let reply = full
            .server
            .client()
            .try_call(&[line, &["large", &value]].concat());
        assert!(reply.is_err(), "{line:?}");
        let mut client = full.server.client();
        for refused in [&["GET", "large"][..], &["DBSIZE"], &["SET", "other", "1"]] {
            assert_eq!(client.call(refused).error().as_deref(), Some(FULL));
        }
        assert_eq!(client.call(&["GET", "kept"]).text(), "1");
        assert_eq!(client.info("aof_last_write_status"), "err");
        full.make_room();
        assert_eq!(client.call(&["GET", "large"]).text(), value);
        full.lose_pool();
        assert_eq!(full.server.client().call(&["GET", "large"]).text(), value);
    }
}
