//! Other users of the machine cannot read the server's files, and a mode that the operator has chosen stays.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use eagledb_tests::filling::{call, for_each};
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::follow;
use eagledb_tests::server::{Launch, Server};
use eagledb_tests::{admin, damage, wait_until};

/// The files without data.
const PUBLIC: [&str; 3] = ["server.log", "server.pid", "server.socket"];

fn with_usual_umask(launch: Launch) -> Launch {
    launch.under(&["sh", "-c", "umask 022 && exec \"$0\" \"$@\""])
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

/// The files and folders that the server has made for its data.
fn own_paths(folder: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for path in fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            paths.extend(own_paths(&path));
        }
        let is_public = PUBLIC.iter().any(|name| path.ends_with(name));
        let is_output = path.extension().is_some_and(|it| it == "log");
        paths.extend((!is_public && !is_output).then_some(path));
    }
    paths
}

fn open_paths(server: &Server) -> Vec<PathBuf> {
    let mut paths = own_paths(server.dir());
    paths.retain(|path| mode(path) & 0o007 != 0);
    paths
}

fn replace_files(server: &Server) {
    let client = &mut server.client();
    call(client, "SAVE").assert_ok();
    let is_idle = |client: &mut eagledb_tests::Client| {
        client.info("aof_rewrite_in_progress") == "0" && client.info("aof_rewrite_scheduled") == "0"
    };
    wait_until("the first files", Duration::from_secs(60), || {
        is_idle(client)
    });
    call(client, "BGREWRITEAOF").assert_no_error();
    wait_until("the rewrite", Duration::from_secs(60), || is_idle(client));
}

/// Makes the next start set the pool aside.
fn cut_power(server: &mut Server) {
    let pool = server.pool_path().unwrap();
    server.kill9();
    damage::reboot(&pool);
}

#[test]
fn no_file_with_data_is_open_to_others() {
    for preset in Preset::ALL {
        let launch = with_usual_umask(preset.launch()).cluster_node(5000);
        let launch = launch
            .option("pidfile", PUBLIC[1])
            .option("unixsocket", PUBLIC[2]);
        let mut server = launch.start();
        replace_files(&server);
        assert_eq!(mode(&server.dir().join("dump.rdb")), 0o640);
        assert_eq!(mode(&server.dir().join(PUBLIC[1])), 0o644);
        assert_eq!(mode(&server.dir().join(PUBLIC[2])), 0o755);
        cut_power(&mut server);
        server.start();
        assert!(server.stop().success());
        assert_eq!(open_paths(&server), [] as [PathBuf; 0], "{preset:?}");
    }
}

#[test]
fn a_chosen_mode_stays_when_a_file_is_replaced() {
    for chosen in [0o600, 0o660, 0o644] {
        let mut server = with_usual_umask(Preset::None.launch()).start();
        for_each(&mut server.client(), 0..10, "SET # #");
        replace_files(&server);
        assert!(server.stop().success());
        let has_data = |path: &PathBuf| {
            let ending = path.extension().unwrap_or_default();
            ["rdb", "aof", "manifest", "pool"]
                .iter()
                .any(|it| ending == *it)
        };
        let files =
            |server: &Server| Vec::from_iter(own_paths(server.dir()).into_iter().filter(has_data));
        for path in files(&server) {
            fs::set_permissions(path, Permissions::from_mode(chosen)).unwrap();
        }
        server.start();
        replace_files(&server);
        cut_power(&mut server);
        server.start();
        assert!(server.stop().success());
        assert!(files(&server).len() >= 5);
        for path in files(&server) {
            assert_eq!(mode(&path), chosen, "{}", path.display());
        }
    }
}

#[test]
fn a_kept_copy_is_no_more_open_than_the_snapshot() {
    let launch = || {
        Preset::None
            .launch()
            .option("repl-diskless-sync-delay", "0")
    };
    let (primary, replica) = (launch().start(), with_usual_umask(launch()).start());
    call(&mut primary.client(), "SET a 1").assert_ok();
    follow(&replica, &primary);
    let client = &mut replica.client();
    call(client, "SAVE").assert_ok();
    fs::set_permissions(
        replica.dir().join("dump.rdb"),
        Permissions::from_mode(0o600),
    )
    .unwrap();
    call(client, "REPLICAOF NO ONE").assert_ok();
    call(client, "SET b 2").assert_ok();
    follow(&replica, &primary);
    let mut kept = own_paths(replica.dir());
    kept.retain(|path| path.to_string_lossy().contains("dump.rdb.kept-"));
    assert_eq!(Vec::from_iter(kept.iter().map(|path| mode(path))), [0o600]);
}

#[test]
fn the_first_file_of_a_kind_is_no_more_open_than_the_pool_or_the_snapshot() {
    let launch = Preset::None.launch().option("appendonly", "no");
    let mut server = with_usual_umask(launch).start();
    let pool = server.pool_path().unwrap();
    fs::set_permissions(&pool, Permissions::from_mode(0o600)).unwrap();
    call(&mut server.client(), "SET a 1").assert_ok();
    call(&mut server.client(), "CONFIG SET appendonly yes").assert_ok();
    replace_files(&server);
    assert!(server.stop().success());
    let mut files = own_paths(&server.dir().join("appendonlydir"));
    let salvaged = server.dir().join("salvaged.rdb");
    let paths = [&pool, &salvaged].map(|path| path.to_str().unwrap());
    admin::run(&["pool", "salvage", paths[0], paths[1]]).success();
    files.extend([server.dir().join("dump.rdb"), salvaged]);
    assert!(files.len() >= 5, "{files:?}");
    for path in files {
        assert_eq!(mode(&path), 0o600, "{}", path.display());
    }
    fs::remove_file(&pool).unwrap();
    server.start();
    assert_eq!(mode(&pool), 0o600);
}

#[test]
fn only_the_first_start_closes_files_and_only_those_in_use() {
    let mut server = with_usual_umask(Preset::None.launch())
        .cluster_node(5000)
        .start();
    replace_files(&server);
    let (pool, dir) = (server.pool_path().unwrap(), server.dir().to_owned());
    assert!(server.stop().success());
    // An earlier release has left no mark on the directory.
    let _ = rustix::fs::removexattr(&dir, "user.eagledb.private.dump.rdb");
    let foreign = [
        pool.with_added_extension("notes"),
        dir.join("dump.rdb.sha256"),
    ];
    let logs = dir.join("appendonlydir");
    let mut own = own_paths(&logs);
    own.extend([logs, pool, dir.join("dump.rdb"), dir.join("nodes.conf")]);
    for path in &foreign {
        fs::write(path, "").unwrap();
    }
    let mut open_and_start = || {
        for path in own.iter().chain(&foreign) {
            let usual = if path.is_dir() { 0o755 } else { 0o644 };
            fs::set_permissions(path, Permissions::from_mode(usual)).unwrap();
        }
        server.start();
        assert!(server.stop().success());
        BTreeSet::from_iter(open_paths(&server))
    };
    assert_eq!(open_and_start(), BTreeSet::from(foreign.clone()));
    assert_eq!(
        open_and_start(),
        own.iter().chain(&foreign).cloned().collect()
    );
}

#[test]
fn the_first_start_closes_the_snapshot_that_it_sets_aside() {
    let launch = with_usual_umask(Launch::redis()).option("appendonly", "yes");
    let mut redis = launch.start();
    for line in ["SET a 1", "SAVE", "SET b 2"] {
        call(&mut redis.client(), line).assert_ok();
    }
    assert!(redis.stop().success());
    let launch = with_usual_umask(Preset::None.launch()).option("appendonly", "yes");
    let mut server = launch.settle();
    for name in ["dump.rdb", "appendonlydir"] {
        fs::rename(redis.dir().join(name), server.dir().join(name)).unwrap();
    }
    server.start();
    assert!(server.stop().success());
    assert_eq!(mode(&server.dir().join("dump.rdb.unused-1")), 0o640);
    assert_eq!(open_paths(&server), Vec::<PathBuf>::new());
}

#[test]
fn the_operators_files_keep_their_owner_group_and_mode() {
    const OWNER: u32 = 4001;
    const GROUP: u32 = 4002;
    let folder = tempfile::tempdir().unwrap();
    let users = folder.path().join("users.acl");
    fs::write(&users, "").unwrap();
    if chown(&users, Some(OWNER), None).is_err() {
        return eagledb_tests::skip("only root can give a file to another user");
    }
    let launch = Launch::eagledb().config_file(&format!("aclfile {}\n", users.display()));
    let server = launch.start();
    let facts = |path: &Path| {
        path.metadata()
            .map(|it| (it.uid(), it.gid(), mode(path)))
            .unwrap()
    };
    let inode = |path: &Path| path.metadata().unwrap().ino();
    let mut found = Vec::new();
    for (path, command) in [
        (server.config_path(), "CONFIG REWRITE"),
        (users, "ACL SAVE"),
    ] {
        chown(&path, Some(OWNER), Some(GROUP)).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o460)).unwrap();
        let before = inode(&path);
        call(&mut server.client(), command).assert_ok();
        assert_ne!(inode(&path), before);
        found.push(facts(&path));
    }
    assert_eq!(found, [(OWNER, GROUP, 0o460); 2]);
}

#[test]
fn a_group_that_cannot_be_kept_passes_no_rights_to_another() {
    let without_right = ["setpriv", "--bounding-set=-chown", "--inh-caps=-chown"];
    if !rustix::process::geteuid().is_root() {
        return eagledb_tests::skip("only root can give a file to another group");
    }
    let launch = Launch::eagledb().config_file("hz 20\n");
    let server = launch.under(&without_right).start();
    let path = server.config_path();
    for (given, left) in [(0o660, 0o600), (0o664, 0o644)] {
        chown(&path, None, Some(4002)).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(given)).unwrap();
        call(&mut server.client(), "CONFIG REWRITE").assert_ok();
        assert_eq!(mode(&path), left);
    }
}
