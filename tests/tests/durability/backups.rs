//! `eagledb backup` and `eagledb restore`, and the commands of `eagle-server/docs/backups.md`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use eagledb_tests::admin::{self, Running};
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::replicas::{LONG, digest, fill, follow};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::tool::{self, Finished};
use eagledb_tests::{Cluster, Launch, Server, binary, preset, wait_until};
use rustix::process::Signal;
use tempfile::TempDir;

const PAGE: Page = Page("backups.md");
const FAR_MS: &str = "32503680000123";

fn at_once(launch: Launch) -> Launch {
    launch.option("repl-diskless-sync-delay", "0")
}

/// Runs `eagledb COMMAND` for a server and a folder.
fn run(command: &str, server: &Server, folder: &Path, options: &[&str]) -> Finished {
    let port = server.port().to_string();
    admin::run(&[&[command, "-p", &port, folder.to_str().unwrap()], options].concat())
}

/// Starts a backup, and waits until the server knows of it.
fn begin_backup(server: &Server, folder: &Path) -> Running {
    let asked = || server.client().info("sync_full");
    let before = asked();
    let backup = Running::start(&[
        "backup",
        "-p",
        &server.port().to_string(),
        folder.to_str().unwrap(),
    ]);
    wait_until("the backup to begin", LONG, || asked() != before);
    backup
}

fn names_in(folder: &Path) -> Vec<String> {
    let name =
        |entry: std::io::Result<fs::DirEntry>| entry.unwrap().file_name().into_string().unwrap();
    let mut names: Vec<String> = fs::read_dir(folder).unwrap().map(name).collect();
    names.sort();
    names
}

/// Large and small values of all types, keys that are no words, two databases, and a function.
fn filled(launch: Launch) -> Server {
    let server = launch.start();
    fill(&server);
    let mut client = server.client();
    let small = format!(
        "HSET hash a 1|RPUSH list 1 x|SADD numbers 1 2|SADD set x|ZADD zset 1.5 a|PFADD log x|SET late 1 PXAT {FAR_MS}|\
         XGROUP CREATE big:stream group 0|XREADGROUP GROUP group reader COUNT 3 STREAMS big:stream >"
    );
    for line in small.split('|') {
        assert_eq!(
            client.call(&line.split(' ').collect::<Vec<_>>()).error(),
            None,
            "{line}"
        );
    }
    for key in [&b"with a space"[..], b"", b"\xff\r\n\0", b"12"] {
        client
            .call(&[b"SET", key, &b"long ".repeat(20_000)])
            .assert_ok();
    }
    let set = |index| vec!["SET".to_owned(), format!("key:{index}"), format!("{index}")];
    client.run_all(&(0..2500).map(set).collect::<Vec<_>>());
    server
}

#[test]
fn all_data_go_from_redis_into_a_cluster_and_from_there_into_fewer_nodes() {
    // Without `repl-diskless-sync`, the length of a snapshot comes before it.
    let source = filled(Launch::redis().option("repl-diskless-sync", "no"));
    let node = at_once(preset::eagledb()).option("cluster-databases", "2");
    let cluster = Cluster::create(vec![node.clone().option("cluster-routing", "proxy"); 3]);
    let smaller = node.start_alone();
    let mut reader = Reader::new(&[], &["/backups"]);
    let backups = reader.path().join("backups");
    run("backup", &source, &backups.join("first"), &[]).success();
    assert_eq!(
        names_in(&backups.join("first")),
        ["backup.manifest", "dump.rdb"]
    );
    let said = run("restore", &cluster.nodes[1], &backups.join("first"), &[]).success();
    assert!(said.contains("Restored 2518 keys into 3 nodes."), "{said}");
    let mut client = cluster.nodes[0].client();
    client
        .call(&["HSET", "timed", "stays", "1", "goes", "2"])
        .assert_no_error();
    client
        .call(&["HPEXPIREAT", "timed", FAR_MS, "FIELDS", "1", "goes"])
        .assert_no_error();
    for node in &cluster.nodes {
        assert_eq!(node.client().call(&["FUNCTION", "LIST"]).items().len(), 1);
    }

    reader.replace("7000", cluster.nodes[2].port());
    reader.replace("8000", smaller.port());
    reader.follow(&PAGE.block("backup and restore"));
    let files = [
        "backup.manifest",
        "shard-1.rdb",
        "shard-2.rdb",
        "shard-3.rdb",
    ];
    assert_eq!(names_in(&backups.join("monday")), files);
    for file in files {
        let mode = backups
            .join("monday")
            .join(file)
            .metadata()
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o077, 0, "{file}");
    }
    let mut client = smaller.client();
    let times = client.call(&["HPEXPIRETIME", "timed", "FIELDS", "2", "stays", "goes"]);
    assert_eq!(format!("{times:?}"), format!("[:-1, :{FAR_MS}]"));
    assert_eq!(
        client.call(&["PEXPIRETIME", "late"]).int().to_string(),
        FAR_MS
    );
    assert_eq!(client.call(&["FCALL", "f", "0"]).int(), 7);
    let pending = ["XPENDING", "big:stream", "group"];
    assert_eq!(client.call(&pending), source.client().call(&pending));
    client.call(&["DEL", "timed"]).assert_no_error();
    assert_eq!(digest(&smaller), digest(&source));

    source.client().call(&["DEL", "hash"]).assert_no_error();
    source.client().call(&["SAVE"]).assert_ok();
    fs::copy(source.dir().join("dump.rdb"), backups.join("dump.rdb")).unwrap();
    reader.follow(&PAGE.block("restore a file"));
    assert_eq!(digest(&smaller), digest(&source));
}

#[test]
fn a_restore_mixes_into_nothing_unless_it_is_told() {
    let source = filled(at_once(Launch::eagledb()));
    let dir = TempDir::new().unwrap();
    let folder = dir.path();
    run("backup", &source, folder, &[]).success();
    assert!(
        run("backup", &source, folder, &[])
            .failure()
            .contains("it is not empty")
    );
    let target = at_once(Launch::redis()).start();
    let mut client = target.client();
    let library = "#!lua name=own\nredis.register_function('own', function() return 1 end)";
    client
        .call(&["FUNCTION", "LOAD", library])
        .assert_no_error();
    assert!(
        run("restore", &target, folder, &[])
            .failure()
            .contains("has functions already")
    );
    client
        .call(&["MSET", "own", "1", "key:7", "other"])
        .assert_ok();
    let before = digest(&target);
    let said = run("restore", &target, folder, &[]).failure();
    assert!(
        said.contains("has 2 keys already") && said.contains("Nothing was changed"),
        "{said}"
    );
    assert_eq!(digest(&target), before);

    run("restore", &target, folder, &["--merge"]).success();
    assert_eq!(
        format!("{:?}", client.call(&["MGET", "own", "key:7"])),
        r#"["1", "7"]"#
    );
    assert_eq!(client.call(&["FUNCTION", "LIST"]).items().len(), 2);
    run("restore", &target, folder, &["--replace"]).success();
    assert_eq!(digest(&target), digest(&source));
    assert_eq!(client.call(&["FUNCTION", "LIST"]).items().len(), 1);

    let small = Launch::eagledb().option("databases", "1").start();
    assert!(
        run("restore", &small, folder, &[])
            .failure()
            .contains("`databases 2`")
    );
    assert_eq!(small.client().call(&["DBSIZE"]).int(), 0);
    let replica = Launch::eagledb().start();
    follow(&replica, &target);
    assert!(
        run("restore", &replica, folder, &["--replace"])
            .failure()
            .contains("is a replica")
    );
}

#[test]
fn a_restore_that_does_not_fit_says_that_it_is_not_complete() {
    let source = at_once(Launch::eagledb()).start();
    source
        .client()
        .call(&["DEBUG", "POPULATE", "1000", "key", "4000"])
        .assert_ok();
    let dir = TempDir::new().unwrap();
    run("backup", &source, dir.path(), &[]).success();
    for (policy, cause) in [("noeviction", "OOM"), ("allkeys-lru", "evicted")] {
        let target = Launch::redis()
            .option("maxmemory", "3mb")
            .option("maxmemory-policy", policy)
            .start();
        let said = run("restore", &target, dir.path(), &[]).failure();
        assert!(
            said.contains(cause) && said.contains("NOT COMPLETE"),
            "{said}"
        );
    }
}

#[test]
fn a_damaged_backup_is_refused_before_anything_is_deleted() {
    // Without the checksum of RDB files, only the manifest can tell.
    let server = at_once(Launch::eagledb())
        .option("rdbchecksum", "no")
        .start();
    server
        .client()
        .call(&["SET", "key", "the value"])
        .assert_ok();
    let dir = TempDir::new().unwrap();
    run("backup", &server, dir.path(), &[]).success();
    let path = dir.path().join("dump.rdb");
    let whole = fs::read(&path).unwrap();
    let mut changed = whole.clone();
    changed[whole
        .windows(9)
        .position(|bytes| bytes == b"the value")
        .unwrap()] = b'T';
    let refused = |cause: &str| {
        for (command, option) in [("backup", "--check"), ("restore", "--replace")] {
            let said = run(command, &server, dir.path(), &[option]).failure();
            assert!(said.contains(cause), "{said}");
        }
        assert_eq!(server.client().call(&["GET", "key"]).text(), "the value");
    };
    fs::write(&path, changed).unwrap();
    refused("SHA-256");
    fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    refused("bytes instead of");
    fs::remove_file(&path).unwrap();
    refused("dump.rdb: No such file");
    fs::remove_file(dir.path().join("backup.manifest")).unwrap();
    refused("has no backup.manifest");
}

#[test]
fn a_backup_that_is_cut_short_leaves_nothing_that_looks_whole() {
    let mut server = filled(at_once(Launch::eagledb()).option("rdbcompression", "no"));
    let dir = TempDir::new().unwrap();
    let folder = &dir.path().join("backup");
    let without_room = format!(
        "trap '' XFSZ; ulimit -f 50; exec {} backup -p {} {}",
        binary::eagledb().display(),
        server.port(),
        folder.display()
    );
    let said = tool::run("bash", &["-c", &without_room], "", LONG).failure();
    assert!(
        said.contains("can't be written here") && !folder.exists(),
        "{said}"
    );

    let set_delay = |delay: &str| {
        server
            .client()
            .call(&["CONFIG", "SET", "rdb-key-save-delay", delay])
            .assert_ok()
    };
    set_delay("50000");
    let backup = begin_backup(&server, folder);
    assert!(
        run("backup", &server, folder, &[])
            .failure()
            .contains("another backup")
    );
    backup.signal(Signal::INT);
    let finished = backup.finish();
    assert!(
        finished.code == 130 && finished.text.contains("No backup was made") && !folder.exists(),
        "{finished:?}"
    );

    let backup = begin_backup(&server, folder);
    backup.signal(Signal::KILL);
    backup.finish();
    assert_eq!(names_in(folder), ["dump.rdb.partial"]);
    for path in [folder, &folder.join("dump.rdb.partial")] {
        assert!(
            run("restore", &server, path, &["--replace"])
                .failure()
                .contains("not finished")
        );
    }

    let backup = begin_backup(&server, folder);
    server.kill9();
    assert_eq!(backup.finish().code, 1);
    assert!(names_in(folder).is_empty());
}

#[test]
fn there_is_no_backup_while_slots_move() {
    let node = Launch::redis().option("repl-diskless-sync-delay", "1000");
    let cluster = Cluster::create(vec![node; 3]);
    let dir = TempDir::new().unwrap();
    let (first, folder) = (&cluster.nodes[0], &dir.path().join("backup"));
    let mut client = cluster.nodes[1].client();
    client
        .call(&["CLUSTER", "SETSLOT", "7", "IMPORTING", &cluster.id(0)])
        .assert_ok();
    assert!(
        run("backup", first, folder, &[])
            .failure()
            .contains("slot 7 is migrating")
    );
    client
        .call(&["CLUSTER", "SETSLOT", "7", "STABLE"])
        .assert_ok();

    // The slot is where it was when the backup ends.
    let backup = begin_backup(first, folder);
    cluster.move_slot(7, 0, 1);
    cluster.wait_agreed();
    cluster.move_slot(7, 1, 0);
    for node in &cluster.nodes {
        node.client()
            .call(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"])
            .assert_ok();
    }
    let said = backup.finish().failure();
    assert!(
        said.contains("no slots are migrating") && !folder.exists(),
        "{said}"
    );
}

#[test]
fn passwords_are_asked_for_and_not_shown() {
    let server = at_once(Launch::eagledb())
        .option("requirepass", "sesame")
        .start();
    let mut client = server.client();
    client.call(&["AUTH", "sesame"]).assert_ok();
    let rights = "ACL SETUSER copier on >sesame2 +sync +replconf +info +cluster";
    client
        .call(&rights.split(' ').collect::<Vec<_>>())
        .assert_ok();
    let dir = TempDir::new().unwrap();
    assert!(
        run("backup", &server, dir.path(), &[])
            .failure()
            .contains("REDISCLI_AUTH")
    );
    let said = run("backup", &server, dir.path(), &["-a", "sesame3"]).failure();
    assert!(
        said.contains("does not accept") && !said.contains("sesame"),
        "{said}"
    );
    run(
        "backup",
        &server,
        dir.path(),
        &["--user", "copier", "--pass", "sesame2"],
    )
    .success();
}

#[test]
fn an_application_moves_into_its_namespace() {
    let old = at_once(Launch::redis()).start();
    let keys = ["cart:7", "with a space", "{tagged}", "two\nlines"];
    for key in keys {
        old.client().call(&["SET", key, key]).assert_ok();
    }
    let cluster = Cluster::create(vec![preset::eagledb(); 3]);
    cluster
        .client()
        .call(&["SET", "{shop}of another", "stays"])
        .unwrap()
        .assert_ok();
    let mut reader = Reader::new(&[], &[]);
    for host in ["10.0.0.1", "10.0.0.9"] {
        reader.replace(host, "127.0.0.1");
    }
    reader.replace("6379", old.port());
    reader.replace("7000", cluster.nodes[0].port());
    reader.follow(&Page("applications.md").block("move into a namespace"));
    let (folder, login) = (
        reader.path().join("shop-backup"),
        ["--user", "shop", "--pass", "secret"],
    );
    for node in &cluster.nodes {
        assert!(
            run("restore", node, &folder, &login)
                .failure()
                .contains("has 4 keys already")
        );
        run(
            "restore",
            node,
            &folder,
            &[&login[..], &["--replace"]].concat(),
        )
        .success();
    }
    let mut client = cluster.client();
    for key in keys {
        assert_eq!(
            client
                .call(&["GET", &format!("{{shop}}:{key}")])
                .unwrap()
                .text(),
            key
        );
    }
    assert_eq!(
        client.call(&["GET", "{shop}of another"]).unwrap().text(),
        "stays"
    );
}

#[test]
fn a_url_is_not_taken_for_a_directory() {
    let server = Launch::eagledb().start();
    let line = [
        "backup",
        "--port",
        &server.port().to_string(),
        "gs://bucket/x",
    ];
    let said = eagledb_tests::server::run_to_exit(server.dir(), &line).failure();
    assert!(said.contains("of URLs, only s3://"), "{said}");
    assert!(!server.dir().join("gs:").exists());
}

#[test]
fn compaction_rules_work_in_a_namespace_and_their_loss_in_a_cluster_is_told() {
    let old = Launch::eagledb()
        .option("ts-compaction-policy", "sum:10m:0")
        .start();
    for line in ["TS.ADD raw 1 5", "TS.ADD {tagged} 1 5", "SAVE"] {
        must_run(&mut old.client(), line);
    }
    let file = old.dir().join("dump.rdb");
    let node = Launch::eagledb()
        .option("user-namespaces", "shop")
        .start_alone();
    let said = run("restore", &node, &file, &[]).success();
    assert!(
        said.contains("compaction rules of 2 keys, such as \"raw"),
        "{said}"
    );
    let mut client = node.client();
    must_run(&mut client, "ACL SETUSER shop on >secret ~* +@all");
    let said = run(
        "restore",
        &node,
        &file,
        &["--user", "shop", "--pass", "secret"],
    )
    .success();
    assert!(!said.contains("rules"), "{said}");
    must_run(&mut client, "AUTH shop secret");
    must_run(&mut client, "TS.MADD raw 2 6 raw 11 0");
    assert_eq!(
        must(&mut client, "TS.GET raw_SUM_10").items()[1].text(),
        "11"
    );
}
