//! Races while a snapshot is written: clients that save, flush and disconnect, and requests to shut down.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use eagledb_tests::{Client, Launch, Server, wait_until};
use rustix::process::Signal;

/// The timeout of waits, long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A server with this many keys, each of which takes this many microseconds to save.
fn slow_to_save(keys: u32, key_us: u32) -> Server {
    let server = Launch::eagledb()
        .option("save", "3600 1000000")
        .option("rdb-key-save-delay", &key_us.to_string())
        .start();
    let mut client = server.client();
    client
        .call(&["DEBUG", "POPULATE", &keys.to_string()])
        .assert_ok();
    server
}

/// Sends a command that writes a snapshot, and waits until it has begun.
fn begin(server: &Server, command: &[&str]) -> Client {
    let mut client = server.client();
    client.send(command).expect("the connection stands");
    client.flush().expect("the connection stands");
    let temporary = format!("temp-{}.rdb", server.pid().as_raw_nonzero());
    wait_until("the snapshot", PATIENCE, || {
        server.dir().join(&temporary).exists()
    });
    client
}

/// Makes later snapshots fast.
fn hurry(client: &mut Client) {
    let quickly = ["CONFIG", "SET", "rdb-key-save-delay", "0"];
    client.call(&quickly).assert_ok();
}

/// A shutdown that cancels a client's SAVE must wait until that has ended, and then write its own snapshot.
#[test]
fn a_server_that_saves_for_a_client_ends_when_it_is_told_to() {
    let mut server = slow_to_save(100, 1_000_000);
    let _saving = begin(&server, &["SAVE"]);
    hurry(&mut server.client());
    server.signal(Signal::TERM);
    assert!(server.wait_exit().success());
    assert!(server.dir().join("dump.rdb").exists());
}

/// The same for FLUSHALL during a SAVE or another FLUSHALL: deleted data must not stay in the file.
#[test]
fn what_is_flushed_while_a_client_saves_is_gone_from_the_file() {
    let server = slow_to_save(100, 0);
    let mut client = server.client();
    let is_in_file = || {
        let file = fs::read(server.dir().join("dump.rdb")).expect("it was written");
        file.windows(4).any(|bytes| bytes == b"key:")
    };
    client.call(&["SAVE"]).assert_ok();
    assert!(is_in_file());
    let slowly = ["CONFIG", "SET", "rdb-key-save-delay", "1000000"];
    client.call(&slowly).assert_ok();
    let mut saving = begin(&server, &["SAVE"]);
    client.call(&["FLUSHALL"]).assert_ok();
    assert!(!is_in_file());
    assert!(saving.receive().expect("a reply").error().is_some());
}

/// The server must end even if the client that requested the shutdown is killed meanwhile.
#[test]
fn a_server_ends_although_the_client_that_asked_is_killed() {
    let mut server = slow_to_save(50, 100_000);
    let _ending = begin(&server, &["SHUTDOWN", "SAVE"]);
    let mut other = server.client();
    let killed = other.call(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    assert!(killed.int() >= 1);
    assert!(server.wait_exit().success());
}

/// Two requests to shut down must not cancel each other's last snapshot.
#[test]
fn a_server_that_is_told_twice_to_end_does() {
    let mut server = slow_to_save(50, 100_000);
    let _ending = begin(&server, &["SHUTDOWN", "SAVE"]);
    server.signal(Signal::TERM);
    assert!(server.wait_exit().success());
    assert!(server.dir().join("dump.rdb").exists());
}

/// After SHUTDOWN ABORT is confirmed, writes must continue at once, without waiting for the cancelled snapshot.
#[test]
fn a_server_goes_on_at_once_when_its_end_is_called_off() {
    let mut server = slow_to_save(100, 1_000_000);
    let mut ending = begin(&server, &["SHUTDOWN", "SAVE"]);
    let mut client = server.client();
    client.call(&["SHUTDOWN", "ABORT"]).assert_ok();
    let refused = ending.receive().expect("the server stays").error();
    assert_eq!(
        refused.as_deref(),
        Some("ERR Errors trying to SHUTDOWN. Check logs.")
    );
    client.call(&["SET", "key", "1"]).assert_ok();
    let again = client.call(&["SHUTDOWN", "ABORT"]).error();
    assert_eq!(again.as_deref(), Some("ERR No shutdown in progress."));
    hurry(&mut client);
    assert!(server.stop().success());
}

/// When `redis-cli shutdown` returns, the port must be free, so that the next server can start.
#[test]
fn the_next_server_may_start_once_the_client_that_ended_the_last_one_knows() {
    let mut server = Launch::eagledb().option("save", "3600 1000000").start();
    for how in ["SAVE", "NOSAVE", "SAVE", "NOSAVE"] {
        let mut client = server.client();
        client.call(&["SET", "key", how]).assert_ok();
        assert!(client.try_call(&["SHUTDOWN", how]).is_err());
        let port = TcpListener::bind(("0.0.0.0", server.port()));
        assert!(port.is_ok(), "{how}: {port:?}");
        drop(port);
        assert!(server.wait_exit().success());
        server.start();
    }
}

/// SHUTDOWN ABORT must also cancel a signal that was sent before but not noticed yet.
#[test]
fn a_signal_that_came_before_is_called_off() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    client.call(&["DEBUG", "PAUSE-CRON", "1"]).assert_ok();
    for _ in 0..100 {
        server.signal(Signal::TERM);
        client.call(&["SHUTDOWN", "ABORT"]).assert_ok();
    }
    client.call(&["DEBUG", "PAUSE-CRON", "0"]).assert_ok();
    client.call(&["SET", "key", "1"]).assert_ok();
}
