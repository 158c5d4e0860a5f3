//! A disk that fails to write for a while: a file system on a thin volume, which is a file with holes on a full tmpfs.
//! Acknowledged writes must be read back as they were, or the server must say that the pool is lost.

use std::ops::Range;
use std::panic::{UnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use eagledb_tests::disk::Disk;
use eagledb_tests::monitoring::{Watched, metric};
use eagledb_tests::replicas::number;
use eagledb_tests::server::check_pool;
use eagledb_tests::server::take_logs_of_failure;
use eagledb_tests::{Client, Launch, Reply, Server, binary, tool, wait_until};
use rustix::process::Signal;
use tempfile::TempDir;

pub const LONG: Duration = Duration::from_secs(60);
const REFUSAL: &str = "MISCONF Errors writing the pool to its disk: ";
const SET_ASIDE: &str = "The disk has failed to write pages of the pool, which may be lost";

/// 20 KB.
pub fn value(key: usize, version: usize) -> String {
    format!("{key:05}.{version:03},").repeat(2000)
}

/// Writes keys until one is refused. Returns the first that was not written.
pub fn write(client: &mut Client, keys: Range<usize>, version: usize) -> usize {
    let is_refused = |key: &usize| {
        let reply = client.call(&["SET", &key.to_string(), &value(*key, version)]);
        reply.error().is_some()
    };
    keys.clone().find(is_refused).unwrap_or(keys.end)
}

#[track_caller]
pub fn has(server: &Server, keys: Range<usize>, version: usize) {
    let mut client = server.client();
    let is_wrong = |key: &usize| {
        let reply = client.call(&["GET", &key.to_string()]);
        reply.bytes() != Some(value(*key, version).as_bytes())
    };
    let wrong = keys.clone().filter(is_wrong).count();
    assert_eq!(wrong, 0, "keys of {keys:?} are wrong");
}

pub fn launch_on(disk: &Disk) -> Launch {
    Launch::eagledb().option("pool-path", &disk.path("pool").display().to_string())
}

#[track_caller]
pub fn run(line: &[&str]) {
    tool::run(line[0], &line[1..], "", LONG).success();
}

/// Runs a test again if the machine has reclaimed memory meanwhile, and a server has said that it gives up its pool for that
/// reason. Any other failure counts.
pub fn unless_reclaimed(test: impl Fn() + Copy + UnwindSafe) {
    const GIVEN_UP: &str = "the system has reclaimed memory that the disk had failed to store";
    let reclaimed = || {
        let counters = std::fs::read_to_string("/proc/vmstat").unwrap_or_default();
        let is_relevant =
            |line: &&str| line.starts_with("pgsteal_file") || line.starts_with("drop_pagecache");
        counters.lines().filter(is_relevant).collect::<String>()
    };
    // Check whether the kernel's DAMON is running. It reclaims idle pages, and those do not appear in the machine's reclaim counters.
    let has_damon = std::fs::read_to_string("/sys/kernel/mm/damon/admin/kdamonds/0/state")
        .is_ok_and(|state| state.trim() == "on");
    for _ in 0..3 {
        let before = reclaimed();
        match catch_unwind(test) {
            Ok(()) => return,
            Err(panic)
                if reclaimed() == before && !has_damon
                    || !take_logs_of_failure().contains(GIVEN_UP) =>
            {
                resume_unwind(panic)
            }
            Err(_) => println!("the machine has reclaimed memory meanwhile: once more"),
        }
    }
    test();
}

/// A file system, and the volume below it.
fn thin(mount: impl Fn(&Disk) -> Option<Disk>) -> Option<(Disk, Disk)> {
    let below = Disk::mount("128m")?;
    Some((mount(&below)?, below))
}

fn ext4(below: &Disk) -> Option<Disk> {
    Disk::mount_ext4_with_safe_metadata(below, 120 << 20)
}

/// Has the kernel write all changed pages, which may fail.
fn write_back(disk: &Disk) {
    tool::run("sync", &["-f", &disk.dir().display().to_string()], "", LONG);
}

fn wait_refused(client: &mut Client) {
    wait_until("writes to be refused", LONG, || {
        let refusal = client.call(&["DEL", "nothing"]).error();
        refusal.is_some_and(|error| error.starts_with(REFUSAL))
    });
}

/// Asks the kernel to reclaim the pages of a server's pool, as it does when memory is short.
pub fn reclaim(server: &Server) {
    const SCRIPT: &str = "
import ctypes, os, sys
PROCESS_MADVISE, MADV_PAGEOUT = 440, 21
process = os.pidfd_open(int(sys.argv[1]))
for line in open(f'/proc/{sys.argv[1]}/maps').readlines():
    if line.endswith('pool\\n'):
        start, end = (int(word, 16) for word in line.split()[0].split('-'))
        span = (ctypes.c_size_t * 2)(start, end - start)
        ctypes.CDLL(None).syscall(PROCESS_MADVISE, process, span, ctypes.c_size_t(1), MADV_PAGEOUT, 0)
";
    run(&[
        "python3",
        "-c",
        SCRIPT,
        &server.pid().as_raw_pid().to_string(),
    ]);
}

/// The pool is on `disk`, which is or writes to a file system on `below`.
fn pages_through_a_failure(disk: &Disk, below: &Disk) {
    let mut watched = Watched::start(launch_on(disk).option("pool-memory", "4mb"));
    let mut client = watched.server.client();
    assert_eq!(write(&mut client, 0..400, 0), 400);
    wait_until("pages to be dropped", LONG, || {
        number(&mut client, "pool_pages_dropped") > 0
    });
    disk.sync();
    below.fill();
    let changed = write(&mut client, 0..900, 1);
    let has_all = |server: &Server| {
        has(server, 0..changed, 1);
        has(server, changed..400, 0);
    };
    has_all(&watched.server);
    wait_refused(&mut client);
    let script = client.call(&["EVAL", "return redis.call('DEL', '1')", "0"]);
    assert!(script.error().unwrap().starts_with(REFUSAL));
    assert_eq!(client.call(&["PING"]).text(), "PONG");
    let line = watched.wait_finding("pool_lost", "critical", true);
    assert!(line.contains("Writes are refused"), "{line}");
    assert!(client.info("pool_status").contains("could not write all"));
    assert_eq!(metric(watched.port(), "eagledb_pool_ok"), 0.0);
    let errors = number(&mut client, "pool_write_errors");
    wait_until("another attempt to fail", LONG, || {
        metric(watched.port(), "eagledb_pool_write_errors_total") > errors as f64
    });
    has_all(&watched.server);

    below.empty();
    watched.wait_well();
    assert_eq!(client.call(&["DEL", "nothing"]), Reply::Int(0));
    wait_until("pages to be dropped again", LONG, || {
        number(&mut client, "pool_memory_bytes") <= 4 << 20
    });
    has_all(&watched.server);
    let log = watched.server.log();
    assert_eq!(log.matches("The disk has failed to write pages").count(), 1);
    assert!(log.contains("The disk has all pages of the pool again"));
    // The pool is trusted again, also without a clean end.
    watched.server.kill9();
    check_pool(&disk.path("pool"));
    watched.server.start();
    has_all(&watched.server);
}

#[test]
fn paging_keeps_the_pages_that_xfs_has_failed_to_write() {
    unless_reclaimed(|| {
        if let Some((disk, below)) = thin(Disk::mount_xfs) {
            pages_through_a_failure(&disk, &below);
        }
    });
}

#[test]
fn paging_keeps_the_pages_that_ext4_below_overlayfs_has_failed_to_write() {
    unless_reclaimed(|| {
        if let Some((disk, below)) = thin(ext4)
            && let Some(overlay) = Disk::mount_overlay(&disk)
        {
            pages_through_a_failure(&overlay, &below);
        }
    });
}

/// A server without paging, and with append-only files on a sound disk. Its pool has 100 keys that the volume has no room for.
fn with_unwritable_keys(launch: Launch, disk: &Disk, below: &Disk) -> Server {
    let server = launch
        .option("appendonly", "yes")
        .option("appendfsync", "always")
        .start();
    disk.sync();
    below.fill();
    assert_eq!(write(&mut server.client(), 0..100, 0), 100);
    server
}

fn starts_from_the_append_only_files(server: &mut Server) {
    server.start();
    let log = server.log_since_start();
    assert!(log.contains(SET_ASIDE), "{log}");
    has(server, 0..100, 0);
}

#[test]
fn a_failure_is_noticed_without_paging_and_the_pages_are_locked() {
    unless_reclaimed(|| {
        let Some((disk, below)) = thin(ext4) else {
            return;
        };
        let mut server = with_unwritable_keys(launch_on(&disk), &disk, &below);
        let _ = std::fs::File::open(disk.path("pool")).unwrap().sync_data();
        wait_refused(&mut server.client());
        wait_until("the failure to be logged", LONG, || {
            server.log().contains("Do not kill the server")
        });
        // Root in a container may not lock so much.
        if server.log().contains("are locked in memory") {
            reclaim(&server);
        }
        has(&server, 0..100, 0);
        server.kill9();
        below.empty();
        starts_from_the_append_only_files(&mut server);
    });
}

/// The kernel's read-ahead can also load pages of the pool after a write error. Those pages are not locked in memory, because the server
/// has not mapped them yet.
#[test]
fn a_locked_pool_survives_the_reclaim_of_pages_that_were_read_after_the_failure() {
    const READ_AND_RECLAIM: &str = "
import mmap, os, sys
MADV_PAGEOUT = 21
pages = mmap.mmap(os.open(sys.argv[1], os.O_RDONLY), 0, prot=mmap.PROT_READ)
pages[-1]
pages.madvise(MADV_PAGEOUT)
";
    unless_reclaimed(|| {
        let Some((disk, below)) = thin(ext4) else {
            return;
        };
        let server = with_unwritable_keys(launch_on(&disk), &disk, &below);
        let pool = disk.path("pool").display().to_string();
        let _ = std::fs::File::open(&pool).unwrap().sync_data();
        wait_until("the failure to be logged", LONG, || {
            server.log().contains("Do not kill the server")
        });
        if server.log().contains("are locked in memory") {
            run(&["python3", "-c", READ_AND_RECLAIM, &pool]);
        }
        below.empty();
        let mut client = server.client();
        wait_until("writes to go on", LONG, || {
            client.call(&["DEL", "nothing"]).error().is_none()
        });
        has(&server, 0..100, 0);
    });
}

#[test]
fn a_server_ends_if_the_kernel_reclaims_pages_that_are_not_stored() {
    unless_reclaimed(|| {
        let Some((disk, below)) = thin(Disk::mount_xfs) else {
            return;
        };
        let unprivileged = [
            "prlimit",
            "--memlock=0",
            "setpriv",
            "--bounding-set=-ipc_lock",
        ];
        let mut server = with_unwritable_keys(launch_on(&disk).under(&unprivileged), &disk, &below);
        write_back(&disk);
        wait_until("the failure to be logged", LONG, || {
            server
                .log()
                .contains("the limit of locked memory is too low")
        });
        reclaim(&server);
        assert_eq!(server.wait_exit().code(), Some(1));
        assert!(server.log().contains("The pool may have lost pages"));
        below.empty();
        starts_from_the_append_only_files(&mut server);
    });
}

#[test]
fn a_pool_is_not_trusted_if_its_pages_fail_after_kill_9() {
    let Some((disk, below)) = thin(Disk::mount_xfs) else {
        return;
    };
    let mut server = with_unwritable_keys(launch_on(&disk), &disk, &below);
    server.kill9();
    write_back(&disk);
    below.empty();
    starts_from_the_append_only_files(&mut server);
}

/// Such a file system discards all changed pages, and cannot store a note of that.
#[test]
fn a_pool_is_not_trusted_after_its_file_system_has_shut_down() {
    let Some((disk, below)) = thin(Disk::mount_xfs) else {
        return;
    };
    let mut server = with_unwritable_keys(launch_on(&disk), &disk, &below);
    below.empty();
    let place = disk.dir().display().to_string();
    run(&["xfs_io", "-x", "-c", "shutdown -f", &place]);
    // A short value may fit into pages that are writable already.
    let long = value(0, 0).repeat(10);
    let _ = server.client().try_call(&["SET", "new", &long]);
    server.wait_killed_by(Signal::BUS);
    let log = server.log();
    let cause = format!("of {place}/pool. The likely cause: its file system has failed");
    assert!(log.contains(&cause), "{log}");
    let image = below.image().display().to_string();
    // The mount namespace of another test may have a copy of the mount. Until it ends, `mount` finds the failed file system again.
    wait_until("the file system to be mounted again", LONG, || {
        run(&["umount", &place]);
        run(&["mount", "-o", "loop", &image, &place]);
        std::fs::File::open(disk.dir().join("pool")).is_ok()
    });
    let check = ["pool", "check", &format!("{place}/pool")];
    let checked = tool::run(binary::eagledb(), &check, "", LONG);
    assert_eq!(checked.code, 1);
    starts_from_the_append_only_files(&mut server);
}

/// The machine seems to have 32 MB for the pool. Reading more than that would make the kernel reclaim pages.
#[test]
fn cold_keys_are_refused_while_no_page_can_be_dropped_and_the_memory_is_used_up() {
    unless_reclaimed(|| {
        const KEYS: usize = 2000;
        let Some((disk, below)) = thin(ext4) else {
            return;
        };
        let folder = TempDir::new().unwrap();
        let memory = folder.path().join("meminfo").display().to_string();
        std::fs::write(&memory, "MemTotal: 65536 kB\nMemAvailable: 16384 kB\n").unwrap();
        let script = "mount --bind \"$0\" /proc/meminfo && exec \"$@\"";
        let server = launch_on(&disk)
            .option("pool-memory", "4mb")
            .under(&["unshare", "--mount", "sh", "-c", script, &memory])
            .start();
        let mut client = server.client();
        assert_eq!(write(&mut client, 0..KEYS, 0), KEYS);
        disk.sync();
        below.fill();
        write(&mut client, KEYS..KEYS + 400, 0);
        wait_refused(&mut client);
        let mut keys = 0..KEYS;
        wait_until("a cold key to be refused", LONG, || {
            // Slowly once the memory is nearly used up, so that cold keys are left when the server notices.
            let is_far = number(&mut client, "pool_memory_bytes") < 32 << 20;
            let mut some = keys.by_ref().take(if is_far { 50 } else { 1 });
            some.any(|key| {
                let refusal = client.call(&["GET", &key.to_string()]).error();
                refusal.is_some_and(|error| error.starts_with("MISCONF The data are on the disk"))
            })
        });
        below.empty();
        wait_until("writes to go on", LONG, || {
            client.call(&["DEL", "nothing"]).error().is_none()
        });
        has(&server, KEYS - 100..KEYS, 0);
    });
}
