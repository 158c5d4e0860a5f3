//! A disk that loses what was written to it. Linux reports that once, to whoever syncs the file next, and then behaves as
//! if all were stored. And a disk that does not answer.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use std::time::Duration;

use eagledb_tests::disk::Disk;
use eagledb_tests::monitoring::{Watched, metric, page};
use eagledb_tests::{Launch, Server, wait_until};
use tempfile::TempDir;

use crate::write_errors::unless_reclaimed;

/// The timeout of waits, long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
const KEYS: usize = 20;

fn value(key: usize) -> String {
    format!("{key}.").repeat(50_000)
}

fn has_all(server: &Server) {
    let mut client = server.client();
    for key in 0..KEYS {
        let found = client.call(&["GET", &key.to_string()]).text();
        assert!(found == value(key), "{key}");
    }
}

/// The sync that hears of the error is one of BGSAVE, which is about another file. The pool must nevertheless not count as
/// closed at the end: after a reboot it lacks data, and the last snapshot is loaded.
#[test]
fn a_pool_that_was_not_stored_is_not_served_after_a_reboot() {
    unless_reclaimed(ends_unstored_and_reboots);
}

fn ends_unstored_and_reboots() {
    let Some(below) = Disk::mount("96m") else {
        return;
    };
    let Some(disk) = Disk::mount_ext4(&below, 400 << 20) else {
        return;
    };
    let mut server = Launch::eagledb()
        .option("pool-path", &disk.path("pool").display().to_string())
        .start();
    let mut client = server.client();
    disk.sync();
    below.fill();
    for key in 0..KEYS {
        client
            .call(&["SET", &key.to_string(), &value(key)])
            .assert_ok();
    }
    wait_until("the failure to be noticed", PATIENCE, || {
        // It is refused while another one runs.
        let _ = client.call(&["BGSAVE"]);
        client.info("pool_status").contains("could not write all")
    });
    has_all(&server);
    server.signal(rustix::process::Signal::TERM);
    let _ = server.wait_exit();
    assert!(
        server
            .log()
            .contains("A snapshot is written before exiting")
    );
    below.empty();

    // The machine restarts: nothing is in memory, and its boot has another identity.
    disk.unmount();
    let disk = Disk::mount_again(&below).expect("it was mounted before");
    let boot = TempDir::new().unwrap();
    let id = boot.path().join("boot_id");
    fs::write(&id, "00000000-0000-4000-8000-000000000001\n").unwrap();
    let script = "mount --bind \"$0\" /proc/sys/kernel/random/boot_id && exec \"$@\"";
    let id = id.display().to_string();
    let rebooted = Launch::eagledb()
        .option("dir", &server.dir().display().to_string())
        .option("pool-path", &disk.path("pool").display().to_string())
        .under(&["unshare", "--mount", "sh", "-c", script, &id])
        .start();
    assert!(rebooted.log().contains("it was set aside as"));
    has_all(&rebooted);
}

/// A file system on which all writes wait. A process of its own thaws it when this is dropped, when the test is killed, or after
/// five minutes.
struct Frozen(Child);

impl Frozen {
    fn new(disk: &Disk) -> Frozen {
        const SCRIPT: &str = r#"trap '' HUP INT TERM PIPE
            fsfreeze --freeze "$0" && echo frozen && timeout --signal=KILL 300 cat
            fsfreeze --unfreeze "$0""#;
        let mut shell = Command::new("sh");
        shell.args(["-c", SCRIPT]).arg(disk.dir()).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut frozen = Frozen(shell.spawn().unwrap());
        let mut lines = BufReader::new(frozen.0.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "frozen");
        frozen
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.0.wait();
    }
}

/// Sends `request` to a server whose file of `directive` is on a frozen disk.
fn pages_answer_while_frozen(launch: Launch, directive: &str, request: &[&str]) {
    let Some(below) = Disk::mount("256m") else {
        return;
    };
    let Some(disk) = Disk::mount_ext4(&below, 200 << 20) else {
        return;
    };
    let file = disk.path("file").display().to_string();
    let watched = Watched::start(
        launch
            .option(directive, &file)
            .option("worker-threads", "1"),
    );
    let (mut client, port) = (watched.server.client(), watched.port());
    let frozen = Frozen::new(&disk);
    client.send(request).unwrap();
    client.flush().unwrap();
    wait_until("the finding", PATIENCE, || {
        let answer = page(port, "/readyz");
        assert!(answer.starts_with("HTTP/1.1"), "no answer");
        answer.contains("requests wait for the pool's disk")
    });
    assert_eq!(
        metric(port, "eagledb_health_finding{reason=\"disk_slow\"}"),
        1.0
    );
    for path in ["/status.json", "/timeline.json", "/nodes", "/healthz"] {
        assert!(page(port, path).starts_with("HTTP/1.1 200"), "{path}");
    }
    drop(frozen);
    client.receive().unwrap().assert_ok();
    wait_until("its end", PATIENCE, || {
        !client
            .call(&["INFO", "health"])
            .text()
            .contains("disk_slow")
    });
}

#[test]
fn health_reports_a_disk_that_freezes_while_the_pool_grows() {
    let value = "v".repeat(40 << 20);
    pages_answer_while_frozen(Launch::eagledb(), "pool-path", &["SET", "key", &value]);
}

#[test]
fn health_reports_a_disk_that_freezes_under_the_state_of_the_cluster() {
    let launch = Launch::eagledb().cluster_node(15_000);
    pages_answer_while_frozen(launch, "cluster-config-file", &["CLUSTER", "ADDSLOTS", "1"]);
}
