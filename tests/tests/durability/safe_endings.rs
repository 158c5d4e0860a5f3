//! A server ends only when the next start will find its data, whatever has become of its folder meanwhile. Where
//! redis-server has the same files, it does the same.

use std::fs;
use std::path::Path;
use std::time::Duration;

use eagledb_tests::{Kind, Launch, Server, tool, wait_until};
use rustix::process::Signal;
use tempfile::TempDir;

/// The timeout of waits, long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A server whose data are in a folder of their own, with one key.
fn with_data(kind: Kind, data: &Path, save: &str) -> Server {
    fs::create_dir(data).unwrap();
    let server = Launch::of(kind)
        .option("dir", &data.display().to_string())
        .option("save", save)
        .start();
    server.client().call(&["SET", "key", "value"]).assert_ok();
    server
}

fn has_key(server: &Server) {
    let found = server.client().call(&["GET", "key"]);
    assert_eq!(found.text(), "value");
}

/// The folder is gone, so there is no place for the data: the server says so and goes on.
#[test]
fn a_server_without_a_place_for_its_data_does_not_end() {
    for (kind, save) in [
        (Kind::Redis, "3600 1000000"),
        (Kind::EagleDb, "3600 1000000"),
        (Kind::EagleDb, ""),
    ] {
        let home = TempDir::new().unwrap();
        let data = home.path().join("data");
        let mut server = with_data(kind, &data, save);
        fs::remove_dir_all(&data).unwrap();
        server.signal(Signal::TERM);
        wait_until("the refusal", PATIENCE, || {
            server
                .log()
                .contains("Errors trying to shut down the server")
        });
        assert!(
            server
                .log()
                .contains("Error trying to save the DB, can't exit.")
        );
        has_key(&server);
        let mut client = server.client();
        let refused = client.call(&["SHUTDOWN"]).error();
        assert_eq!(
            refused.as_deref(),
            Some("ERR Errors trying to SHUTDOWN. Check logs.")
        );
        client.call(&["SET", "key", "value"]).assert_ok();
        client.send(&["SHUTDOWN", "NOSAVE"]).unwrap();
        client.flush().unwrap();
        assert!(server.wait_exit().success());
    }
}

/// Where only the pool has lost its name, the folder can take a snapshot, and the next start loads that.
#[test]
fn a_pool_that_lost_its_name_is_replaced_by_a_snapshot() {
    let copy_over = |pool: &Path| {
        let copy = pool.with_extension("copy");
        let names = [pool, &copy].map(|path| path.display().to_string());
        let line = ["--sparse=always", &names[0], &names[1]];
        tool::run("cp", &line, "", PATIENCE).success();
        fs::rename(copy, pool).unwrap();
    };
    for way in ["removed", "renamed", "replaced"] {
        let home = TempDir::new().unwrap();
        let data = home.path().join("data");
        let mut server = with_data(Kind::EagleDb, &data, "");
        server.client().call(&["SET", "key", "before"]).assert_ok();
        let pool = data.join("eagle.pool");
        match way {
            "removed" => fs::remove_file(pool).unwrap(),
            "renamed" => fs::rename(&pool, pool.with_extension("old")).unwrap(),
            _ => copy_over(&pool),
        }
        server.client().call(&["SET", "key", "value"]).assert_ok();
        wait_until("the warning", PATIENCE, || {
            server
                .log()
                .contains("The next start may not find the data")
        });
        let status = server.client().info("pool_status");
        assert!(status.contains(way), "{way}: {status}");
        assert!(server.stop().success(), "{way}");
        assert!(data.join("dump.rdb").exists(), "{way}");
        server.start();
        has_key(&server);
        assert_eq!(server.client().info("pool_status"), "ok");
    }
}

/// Who renames the folder takes the data along.
#[test]
fn a_renamed_folder_has_all_data() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let home = TempDir::new().unwrap();
        let [data, renamed] = ["data", "renamed"].map(|name| home.path().join(name));
        let mut server = with_data(kind, &data, "3600 1000000");
        fs::rename(&data, &renamed).unwrap();
        assert!(server.stop().success());
        let moved = renamed.display().to_string();
        has_key(&Launch::of(kind).option("dir", &moved).start());
    }
}
