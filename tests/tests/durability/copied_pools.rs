//! Copies of a folder that were made while its server ran. Parts of the pool are older than others then, so a start serves
//! the snapshot or the append-only files of the copy.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use eagledb_tests::replicas::{LONG, digest};
use eagledb_tests::{FolderCopy, Launch, Server, skip, wait_until};

/// Keys that are there before the copy.
const KEYS: usize = 20_000;

fn launch(appendonly: &str) -> Launch {
    Launch::eagledb()
        .option("save", "3600 1")
        .option("appendonly", appendonly)
}

/// A server on a copy of `server`'s folder.
fn start_on(copy: &FolderCopy, appendonly: &str) -> Server {
    let mut server = launch(appendonly).start();
    assert!(server.stop().success());
    copy.put_into(&server);
    server.start();
    server
}

/// Copies the folder while a client changes old keys and sets `new:0`, `new:1` and so on. Returns how many of those were
/// set before the copy began, and at its end.
fn copy_under_writes(server: &Server) -> (FolderCopy, [u64; 2]) {
    let (written, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = server.client();
            for number in 0.. {
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
                let old = format!("key:{}", number * 7919 % KEYS);
                client
                    .call(&["SET", &old, &"changed ".repeat(40)])
                    .assert_ok();
                client
                    .call(&["SET", &format!("new:{number}"), "1"])
                    .assert_ok();
                written.store(number as u64 + 1, Ordering::Relaxed);
            }
        });
        let written = || written.load(Ordering::Relaxed);
        wait_until("some writes", LONG, || written() > 100);
        let before = written();
        let copy = FolderCopy::of(server);
        let counts = [before, written() + 1];
        is_over.store(true, Ordering::Relaxed);
        (copy, counts)
    })
}

#[test]
fn a_copy_of_a_running_server_has_its_last_snapshot() {
    let server = launch("no").start();
    let mut client = server.client();
    client
        .call(&["DEBUG", "POPULATE", &KEYS.to_string(), "key", "200"])
        .assert_ok();
    client.call(&["SAVE"]).assert_ok();
    let saved = digest(&server);
    let (copy, _) = copy_under_writes(&server);
    let mut restored = start_on(&copy, "no");
    assert_eq!(digest(&restored), saved, "{}", restored.log());
    restored.client().call(&["SAVE"]).assert_ok();
    restored.kill9();
    restored.start();
    assert_eq!(digest(&restored), saved);
}

#[test]
fn a_copy_of_a_running_server_has_what_its_append_only_files_have() {
    let server = launch("yes").start();
    let mut client = server.client();
    client
        .call(&["DEBUG", "POPULATE", &KEYS.to_string(), "key", "200"])
        .assert_ok();
    client.call(&["BGREWRITEAOF"]).assert_no_error();
    wait_until("the base to be complete", LONG, || {
        client.info("aof_rewrite_in_progress") == "0" && client.info("aof_rewrite_scheduled") == "0"
    });
    let (copy, [_, most]) = copy_under_writes(&server);
    let restored = start_on(&copy, "yes");
    let mut client = restored.client();
    let keys = client.call(&["DBSIZE"]).int() as usize;
    let new = (keys - KEYS) as u64;
    assert!(new <= most, "{new} of {most}");
    for number in 0..new {
        let key = format!("new:{number}");
        assert_eq!(client.call(&["GET", &key]).text(), "1", "{key} of {new}");
    }
    client.call(&["SAVE"]).assert_ok();
}

#[test]
fn a_copy_of_a_stopped_server_has_everything() {
    let mut server = launch("no").option("save", "").start();
    let mut client = server.client();
    client
        .call(&["DEBUG", "POPULATE", &KEYS.to_string(), "key", "200"])
        .assert_ok();
    let all = digest(&server);
    assert!(server.stop().success());
    let copy = FolderCopy::of(&server);
    if !copy.path().join("eagle.pool").exists() {
        return skip("the server has no pool file");
    }
    assert_eq!(digest(&start_on(&copy, "no")), all);
}
