//! A really full disk: a small tmpfs or btrfs that the test mounts. That needs root; otherwise the test is skipped
//! with a message. Existing data must not be lost, and the server must continue and report what failed.

use std::fs;
use std::path::Path;
use std::time::Duration;

use eagledb_tests::disk::Disk;
use eagledb_tests::server::check_pool;
use eagledb_tests::{Launch, Server, skip};

#[test]
fn a_pool_on_a_full_disk_refuses_writes_and_keeps_everything() {
    let Some(disk) = Disk::mount("64m") else {
        return;
    };
    let pool = disk.path("pool");
    let launch = Launch::eagledb().option("pool-path", &pool.display().to_string());
    let mut server = launch.start();
    let mut client = server.client();
    let value = |number: usize| format!("{number}.").repeat(20_000);
    let mut stored = 0;
    let refusal = loop {
        let reply = client.call(&["SET", &format!("key:{stored}"), &value(stored)]);
        match reply.error() {
            Some(error) => break error,
            None => stored += 1,
        }
        assert!(stored < 2000, "the disk is never full");
    };
    assert_eq!(refusal, "OOM the pool cannot grow: its disk is full");
    assert_eq!(
        server.log().matches("Writes are refused: the pool").count(),
        1
    );
    assert!(stored > 50, "{stored}");
    let holds_all = |server: &Server, from: usize| {
        let mut client = server.client();
        for number in from..stored {
            assert_eq!(
                client.call(&["GET", &format!("key:{number}")]).text(),
                value(number)
            );
        }
    };
    holds_all(&server, 0);
    server.kill9();
    check_pool(&pool);
    server.start();
    holds_all(&server, 0);
    // After deleting keys, their memory must be usable again.
    let mut client = server.client();
    for number in 0..10 {
        assert_eq!(client.call(&["DEL", &format!("key:{number}")]).int(), 1);
    }
    eagledb_tests::wait_until(
        "freed memory to be used again",
        Duration::from_secs(20),
        || client.call(&["SET", "new", &value(7)]).error().is_none(),
    );
    holds_all(&server, 10);
    server.kill9();
    check_pool(&pool);
}

/// On a copy-on-write file system, even changing an existing page of the pool needs new space. Writes may wait for
/// it, but the server must not end or lose anything.
#[test]
fn a_pool_on_a_full_btrfs_goes_on() {
    const KEYS: usize = 60;
    let Some(disk) = Disk::mount_btrfs(300 << 20) else {
        return;
    };
    let pool = disk.path("pool");
    let mut server = Launch::eagledb()
        .option("pool-path", &pool.display().to_string())
        .start();
    if server.log().contains("use Linux 6.17 or later") {
        skip("this system does not write a pool on btrfs in place, and the log says so");
        return;
    }
    assert!(!server.log().contains("SIGBUS"), "{}", server.log());
    let value = |key: usize, round: usize| format!("{key}/{round}.").repeat(100);
    let mut stored = [0; KEYS];
    let mut client = server.client();
    let mut write = |round: usize| {
        for (key, stored) in stored.iter_mut().enumerate() {
            let reply = client.call(&["SET", &key.to_string(), &value(key, round)]);
            match reply.error() {
                None => *stored = round,
                Some(error) => assert!(error.starts_with("OOM the pool cannot grow"), "{error}"),
            }
        }
    };
    write(1);
    disk.fill();
    // From now on, the file system has to allocate space for each page that is written to.
    disk.sync();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            std::thread::sleep(Duration::from_secs(2));
            disk.empty();
            disk.sync();
        });
        write(2);
    });
    write(3);
    assert_eq!(stored, [3; KEYS]);
    for _ in 0..2 {
        let mut client = server.client();
        for key in 0..KEYS {
            let found = client.call(&["GET", &key.to_string()]).text();
            assert_eq!(found, value(key, 3));
        }
        server.kill9();
        check_pool(&pool);
        server.start();
    }
}

#[test]
fn a_server_without_room_for_its_last_snapshot_ends_when_it_is_told_to() {
    let Some(disk) = Disk::mount("64k") else {
        return;
    };
    let mut server = Launch::eagledb()
        .option("enable-protected-configs", "yes")
        .option("save", "3600 1000000")
        .start();
    let mut client = server.client();
    client.call(&["SET", "key", "value"]).assert_ok();
    let elsewhere = disk.dir().display().to_string();
    client
        .call(&["CONFIG", "SET", "dir", &elsewhere])
        .assert_ok();
    disk.fill();
    let asked = client.call(&["SHUTDOWN", "SAVE"]).error();
    assert!(asked.is_some(), "whoever wants a snapshot gets one");
    assert!(server.stop().success());
    server.start();
    assert_eq!(server.client().call(&["GET", "key"]).text(), "value");
}

#[test]
fn files_that_cannot_be_written_stay_as_they_were() {
    let Some(disk) = Disk::mount("64k") else {
        return;
    };
    let users = disk.path("users.acl");
    fs::write(&users, "user default on nopass ~* &* +@all\n").unwrap();
    let launch = Launch::eagledb()
        .option("aclfile", &users.display().to_string())
        .config_file("maxclients 1000\n");
    let mut server = launch.start();
    // Move the configuration file to the disk, and leave a link to it.
    assert!(server.stop().success());
    let config = disk.path("redis.conf");
    fs::copy(server.config_path(), &config).unwrap();
    fs::remove_file(server.config_path()).unwrap();
    std::os::unix::fs::symlink(&config, server.config_path()).unwrap();
    server.start();
    let mut client = server.client();
    client
        .call(&["CONFIG", "SET", "maxclients", "900"])
        .assert_ok();
    client
        .call(&["ACL", "SETUSER", "alice", "on", ">secret", "+get"])
        .assert_ok();
    let before = (read(&config), read(&users), disk.names());
    disk.fill();
    let rewrite = client
        .call(&["CONFIG", "REWRITE"])
        .error()
        .expect("no room");
    assert_eq!(
        rewrite,
        "ERR Rewriting config file: No space left on device"
    );
    let save = client.call(&["ACL", "SAVE"]).error().expect("no room");
    assert!(
        save.starts_with("ERR There was an error trying to save the ACLs."),
        "{save}"
    );
    assert_eq!((read(&config), read(&users), disk.names()), before);
    disk.empty();
    client.call(&["CONFIG", "REWRITE"]).assert_ok();
    client.call(&["ACL", "SAVE"]).assert_ok();
    assert!(read(&config).contains("maxclients 900"));
    assert!(read(&users).contains("user alice"));
    assert_eq!(disk.names(), before.2, "no drafts are left");
}

#[test]
fn a_node_notes_its_state_in_reserved_space_and_ends_beyond_that() {
    let Some(disk) = Disk::mount("64k") else {
        return;
    };
    let nodes = disk.path("nodes.conf");
    let launch = Launch::eagledb()
        .cluster_node(5000)
        .option("cluster-config-file", &nodes.display().to_string());
    let mut server = launch.start();
    let mut client = server.client();
    client.call(&["CLUSTER", "ADDSLOTS", "1", "2"]).assert_ok();
    let id = client.call(&["CLUSTER", "MYID"]).text();
    disk.fill();
    for change in ["ADDSLOTS", "DELSLOTS", "ADDSLOTS"] {
        client.call(&["CLUSTER", change, "10001"]).assert_ok();
        for _ in 0..2 {
            client.call(&["CLUSTER", "SAVECONFIG"]).assert_ok();
            disk.fill_rest();
        }
    }
    let before = read(&nodes);
    let mut many = vec!["CLUSTER".to_owned(), "ADDSLOTS".to_owned()];
    many.extend((4..16384).step_by(2).map(|slot| slot.to_string()));
    // As in Redis: a node must not tell others of a state that it cannot store, so it ends.
    let answered = client.send(&many).and_then(|()| {
        client.flush()?;
        client.receive()
    });
    assert!(
        !answered.is_ok_and(|reply| reply.error().is_none()),
        "not durable, but told"
    );
    let _ = server.wait_exit();
    assert_eq!(read(&nodes), before);
    disk.empty();
    server.start();
    let mut client = server.client();
    assert_eq!(client.call(&["CLUSTER", "MYID"]).text(), id);
    let slots = client.call(&["CLUSTER", "INFO"]).text();
    assert!(slots.contains("cluster_slots_assigned:3\r\n"), "{slots}");
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("a file")
}
