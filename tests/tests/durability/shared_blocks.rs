//! A full disk below a pool whose blocks are not its own: a copy shares them, or has holes in their place, or the file system
//! copies on write. The kernel would answer a store with SIGBUS.

use eagledb_tests::disk::Disk;
use eagledb_tests::monitoring::Watched;
use eagledb_tests::replicas::{follow, number};
use eagledb_tests::{Launch, Server, skip, wait_until};

use crate::write_errors::{LONG, has, launch_on, run, write};

const KEYS: usize = 200;

fn xfs() -> Option<(Disk, Disk)> {
    let below = Disk::mount("200m")?;
    Some((Disk::mount_xfs(&below)?, below))
}

/// Writes large keys, and one small key whose slab stays nearly empty.
fn with_keys(server: &Server) {
    let mut client = server.client();
    assert_eq!(write(&mut client, 0..KEYS, 0), KEYS);
    client
        .call(&["SET", "small", &"x".repeat(1000)])
        .assert_ok();
}

fn copy(disk: &Disk, option: &str) {
    let [from, to] = ["pool", "copy"].map(|name| disk.path(name).display().to_string());
    run(&["cp", "-a", option, &from, &to]);
}

/// Changes pages all over the pool while `disk` is full.
fn goes_on_when_full(server: &Server, disk: &Disk) {
    fill(disk);
    change_all(server);
}

fn fill(disk: &Disk) {
    disk.sync();
    disk.reserve_all_but(0);
    disk.fill_rest();
}

fn change_all(server: &Server) {
    let mut client = server.client();
    for key in 0..KEYS {
        assert_eq!(client.call(&["EXPIRE", &key.to_string(), "0"]).int(), 1);
        let reply = client.call(&["SET", &format!("small:{key}"), &"x".repeat(1000)]);
        assert!(reply.error().is_none_or(|error| error.starts_with("OOM")));
    }
    assert_eq!(client.call(&["STRLEN", "small"]).int(), 1000);
}

#[test]
fn a_pool_gets_blocks_of_its_own_when_it_is_opened() {
    for (option, opened) in [
        ("--reflink=always", "pool"),
        ("--reflink=always", "copy"),
        ("--reflink=never", "copy"),
    ] {
        let Some((disk, _below)) = xfs() else {
            return;
        };
        let mut server = launch_on(&disk).start();
        with_keys(&server);
        assert!(server.stop().success());
        // Pages of zeros in memory would be copied as data.
        let pool = std::fs::File::open(disk.path("pool")).unwrap();
        rustix::fs::fadvise(&pool, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        copy(&disk, option);
        server.set_option("pool-path", &disk.path(opened).display().to_string());
        server.start();
        has(&server, 0..KEYS, 0);
        goes_on_when_full(&server, &disk);
    }
}

#[test]
fn a_pool_that_is_copied_while_it_is_open_gets_blocks_of_its_own() {
    let Some((disk, _below)) = xfs() else {
        return;
    };
    let server = launch_on(&disk).start();
    with_keys(&server);
    copy(&disk, "--reflink=always");
    wait_until("the blocks to be unshared", LONG, || {
        server.log().contains("It gets blocks of its own")
            && number(&mut server.client(), "pool_shared_bytes") == 0
    });
    goes_on_when_full(&server, &disk);
}

#[test]
fn writes_wait_or_are_refused_while_shared_blocks_cannot_be_replaced() {
    let Some((disk, _below)) = xfs() else {
        return;
    };
    let primary = Launch::eagledb().start();
    let launch = launch_on(&disk).option("replica-read-only", "no");
    let mut watched = Watched::start(launch);
    follow(&watched.server, &primary);
    let wait_followed = |replica: &Server, version| {
        primary
            .client()
            .call(&["SET", "version", version])
            .assert_ok();
        wait_until("the replica to follow", LONG, || {
            replica.client().call(&["GET", "version"]).bytes() == Some(version.as_bytes())
        });
    };
    with_keys(&primary);
    wait_followed(&watched.server, "0");
    disk.reserve_all_but(6 << 20);
    copy(&disk, "--reflink=always");
    let line = watched.wait_finding("disk_nearly_full", "critical", true);
    assert!(line.contains("needs new blocks"), "{line}");
    let mut client = watched.server.client();
    let refusal = client.call(&["DEL", "0"]).error().unwrap();
    assert!(refusal.starts_with("MISCONF The disk of the pool is nearly full"));
    assert!(number(&mut client, "pool_shared_bytes") > 0);
    disk.fill_rest();
    assert_eq!(write(&mut primary.client(), 0..KEYS, 1), KEYS);
    has(&watched.server, 0..KEYS, 0);
    disk.empty();
    wait_followed(&watched.server, "1");
    has(&watched.server, 0..KEYS, 1);

    assert!(watched.server.stop().success());
    copy(&disk, "--reflink=always");
    disk.reserve_all_but(0);
    watched.server.spawn();
    assert_eq!(
        watched.server.wait_ready_or_end().unwrap_err().code(),
        Some(1)
    );
    assert!(
        watched
            .server
            .log_since_start()
            .contains("Free some of the disk")
    );
    disk.empty();
    watched.server.start();
    has(&watched.server, 0..KEYS, 1);
}

/// overlayfs hides which file system it writes to.
#[test]
fn a_pool_on_overlayfs_over_btrfs_is_written_in_place() {
    let Some(below) = Disk::mount_btrfs(300 << 20) else {
        return;
    };
    let Some(disk) = Disk::mount_overlay(&below) else {
        return;
    };
    let server = launch_on(&disk).start();
    if server.log().contains("use Linux 6.17 or later") {
        return skip("this system does not write a pool on btrfs in place");
    }
    with_keys(&server);
    fill(&below);
    // btrfs may let writes wait until there is room.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            wait_until("the full disk to be noticed", LONG, || {
                server.log().contains("the disk is nearly full")
            });
            below.empty();
            below.sync();
        });
        change_all(&server);
    });
}
