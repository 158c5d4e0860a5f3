//! `pool-path shm:...`: a pool that lies in shared memory while its server runs.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use eagledb_tests::disk::Disk;
use eagledb_tests::replicas::digest;
use eagledb_tests::server::{check_pool, run_to_exit};
use eagledb_tests::{FolderCopy, Launch, Server};

fn launch() -> Launch {
    let launch = Launch::eagledb().option("save", "");
    launch.option("pool-path", "shm:eagle.pool")
}

/// The pool's file in shared memory.
fn in_memory(server: &Server) -> PathBuf {
    let mut client = server.client();
    assert_eq!(client.info("pool_kind"), "shm");
    PathBuf::from(client.info("pool_shm_path"))
}

fn set(server: &Server, value: &str) {
    server.client().call(&["SET", "key", value]).assert_ok();
}

fn get(server: &Server) -> String {
    server.client().call(&["GET", "key"]).text()
}

/// Ends the server in order, which must leave nothing in shared memory.
fn stop(server: &mut Server) {
    let file = in_memory(server);
    assert!(server.stop().success());
    assert!(!file.parent().unwrap().exists());
}

#[test]
fn the_data_outlast_any_end_and_any_change_of_the_directive() {
    let mut server = launch().start();
    let home = server.dir().join("eagle.pool");
    let populate = ["DEBUG", "POPULATE", "5000", "key", "200"];
    server.client().call(&populate).assert_ok();
    assert!(home.metadata().unwrap().blocks() * 512 <= 64 << 10);
    let second = run_to_exit(server.dir(), &["--port", "0", "--unixsocket", "second"]);
    assert!(second.text.contains("in use"), "{}", second.text);
    let mut is_shm = true;
    for (end, next) in [
        ("kill", "shm:eagle.pool"),
        ("SIGTERM", "shm:eagle.pool"),
        ("NOSAVE", "shm:eagle.pool"),
        ("kill", "eagle.pool"),
        ("kill", "shm:eagle.pool"),
    ] {
        set(&server, &format!("{end} {next}"));
        let before = digest(&server);
        let file = is_shm.then(|| in_memory(&server));
        match end {
            "kill" => server.kill9(),
            "SIGTERM" => stop(&mut server),
            _ => {
                let _ = server.client().try_call(&["SHUTDOWN", "NOSAVE"]);
                assert!(server.wait_exit().success());
            }
        }
        server.set_option("pool-path", next);
        server.start();
        assert_eq!(digest(&server), before, "{end} {next}");
        is_shm = next.starts_with("shm:");
        if let Some(file) = file {
            assert_eq!(file.exists(), end == "kill" && is_shm, "{end} {next}");
        }
    }
    server.kill9();
    check_pool(&home);
    server.start();
    stop(&mut server);
    check_pool(&home);
}

#[test]
fn after_a_reboot_the_other_files_are_served_and_no_older_pool() {
    for (appendonly, left) in [("no", "saved"), ("yes", "last")] {
        let launch = launch().option("appendfsync", "always");
        let mut server = launch.option("appendonly", appendonly).start();
        set(&server, "first");
        stop(&mut server);
        server.start();
        set(&server, "saved");
        server.client().call(&["SAVE"]).assert_ok();
        set(&server, "last");
        let file = in_memory(&server);
        server.kill9();
        fs::remove_dir_all(file.parent().unwrap()).unwrap();
        server.start();
        assert_eq!(get(&server), left);
        assert!(
            server
                .log_since_start()
                .contains("is gone, as after a reboot")
        );
        stop(&mut server);
    }
}

#[test]
fn a_copy_of_the_directory_does_not_take_the_pool_and_its_snapshot_can_be_restored() {
    let mut server = launch().start();
    set(&server, "saved");
    server.client().call(&["SAVE"]).assert_ok();
    let mut other = launch().start();
    assert_ne!(in_memory(&other), in_memory(&server));
    stop(&mut other);
    FolderCopy::of(&server).put_into(&other);
    set(&server, "last");
    server.client().call(&["SAVE"]).assert_ok();
    server.kill9();
    other.start();
    assert_eq!(get(&other), "saved");
    assert!(
        other
            .log_since_start()
            .contains("belongs to another server")
    );
    stop(&mut other);
    fs::copy(other.dir().join("dump.rdb"), server.dir().join("dump.rdb")).unwrap();
    server.start();
    assert_eq!(get(&server), "saved");
    stop(&mut server);
    let dir = server.dir().to_owned();
    fs::remove_file(dir.join("dump.rdb")).unwrap();
    fs::rename(dir.join("eagle.pool.replaced-1"), dir.join("eagle.pool")).unwrap();
    server.start();
    assert_eq!(get(&server), "last");
    stop(&mut server);
}

#[test]
fn a_full_disk_at_the_end_loses_nothing() {
    let Some(disk) = Disk::mount("32m") else {
        return;
    };
    let launch = launch().option("dir", &disk.dir().display().to_string());
    let mut server = launch.start();
    set(&server, "kept");
    disk.fill();
    let mut client = server.client();
    assert!(client.call(&["SHUTDOWN"]).error().is_some());
    let _ = client.try_call(&["SHUTDOWN", "NOSAVE"]);
    assert!(!server.wait_exit().success());
    assert!(server.log().contains("It stays in shared memory"));
    server.start();
    assert_eq!(get(&server), "kept");
    disk.empty();
    stop(&mut server);
    check_pool(&disk.path("eagle.pool"));
}

#[test]
fn a_symbolic_link_to_the_pool_stays() {
    let mut server = launch().start();
    stop(&mut server);
    let [link, target] = ["eagle.pool", "elsewhere"].map(|name| server.dir().join(name));
    fs::rename(&link, &target).unwrap();
    std::os::unix::fs::symlink("elsewhere", &link).unwrap();
    server.start();
    set(&server, "kept");
    stop(&mut server);
    assert!(link.is_symlink());
    check_pool(&target);
    server.start();
    server.kill9();
    server.set_option("pool-path", "eagle.pool");
    server.start();
    assert!(link.is_symlink());
    assert_eq!(get(&server), "kept");
}
