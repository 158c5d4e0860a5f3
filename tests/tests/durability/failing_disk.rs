//! A disk that loses what was written to it. Linux reports that once, to whoever syncs the file next, and then behaves as
//! if all were stored.

use std::fs;
use std::time::Duration;

use eagledb_tests::disk::Disk;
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
        client.call(&["SET", &key.to_string(), &value(key)]).ok();
    }
    wait_until("the failure to be noticed", PATIENCE, || {
        // It is refused while another one runs.
        client.call(&["BGSAVE"]);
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
