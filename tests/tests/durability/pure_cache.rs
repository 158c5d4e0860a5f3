//! Starting where the server may not write: a pure cache serves from memory, like redis-server. A server that should
//! keep its data on the disk does not start, and says why.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use eagledb_tests::port::Port;
use eagledb_tests::{Kind, Launch, binary, tool};
use tempfile::TempDir;

/// Programs that run a server without the right of root to write everywhere.
fn powerless() -> Vec<&'static str> {
    match rustix::process::geteuid().is_root() {
        true => vec![
            "setpriv",
            "--bounding-set=-dac_override",
            "--pdeathsig=KILL",
            "--",
        ],
        false => vec!["env"],
    }
}

/// A folder that only root can write to.
struct Locked(TempDir);

impl Locked {
    fn new(fill: impl FnOnce(&Path)) -> Locked {
        let dir = TempDir::new().unwrap();
        fill(dir.path());
        fs::set_permissions(dir.path(), Permissions::from_mode(0o555)).unwrap();
        Locked(dir)
    }

    fn path(&self) -> String {
        self.0.path().display().to_string()
    }

    /// Starts a server there that must refuse. Returns what it says.
    fn refusal(&self, options: &[&str]) -> String {
        let program = binary::eagledb().display().to_string();
        let dir = self.path();
        let port = Port::claim();
        let number = port.number().to_string();
        let started: [&str; 5] = [&program, "--port", &number, "--dir", &dir];
        let line = [&powerless()[..], &started, options].concat();
        tool::run(line[0], &line[1..], "", Duration::from_secs(60)).failure()
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        let _ = fs::set_permissions(self.0.path(), Permissions::from_mode(0o755));
    }
}

#[test]
fn a_pure_cache_needs_no_disk() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let locked = Locked::new(|_| ());
        let mut server = Launch::of(kind)
            .option("dir", &locked.path())
            .option("save", "")
            .option("appendonly", "no")
            .under(&powerless())
            .start();
        let mut client = server.client();
        client.call(&["SET", "key", "value"]).assert_ok();
        assert_eq!(client.call(&["GET", "key"]).text(), "value");
        if kind == Kind::EagleDb {
            let told = server.log().matches("The data are in memory alone").count();
            assert_eq!(told, 1);
            assert_eq!(client.info("pool_medium"), "anonymous");
        }
        assert!(server.stop().success());
    }
}

#[test]
fn data_that_belong_on_a_disk_are_not_kept_in_memory() {
    let locked = Locked::new(|_| ());
    for (directive, options) in [
        ("save", &["--save", "3600 1", "--appendonly", "no"][..]),
        ("appendonly", &["--save", "", "--appendonly", "yes"]),
        ("pool-path", &["--save", "", "--pool-path", "my.pool"]),
    ] {
        let said = locked.refusal(options);
        for part in [
            "Permission denied",
            &locked.path(),
            &format!("'{directive}' asks for data on the disk"),
        ] {
            assert!(said.contains(part), "{part}: {said}");
        }
    }
}

/// An empty server in the place of one that has data would look as if they were lost.
#[test]
fn a_pool_that_cannot_be_opened_is_not_passed_over() {
    let locked = Locked::new(|dir| {
        let pool = dir.join("eagle.pool");
        fs::write(&pool, "data").unwrap();
        fs::set_permissions(&pool, Permissions::from_mode(0o444)).unwrap();
    });
    let said = locked.refusal(&["--save", "", "--appendonly", "no"]);
    for part in [
        "Can't open the pool",
        "Permission denied",
        "belongs to user",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
    // Unless that is what the user asks for.
    let mut server = Launch::eagledb()
        .option("dir", &locked.path())
        .option("pool-path", "")
        .under(&powerless())
        .start();
    assert!(server.stop().success());
}
