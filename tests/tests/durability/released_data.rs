//! The files of every release give the data that the release had, and that data can be changed.

use eagledb_tests::damage::{PoolImage, flip};
use eagledb_tests::released::Recording;
use eagledb_tests::server::check_pool;
use eagledb_tests::{Server, admin, archives, preset};
use std::fs;

/// The recordings of single servers, except those of these commits.
fn all_but(commits: &[&str]) -> Vec<Recording> {
    let mut all = Recording::all("server-");
    all.retain(|one| !commits.iter().any(|commit| one.name.contains(commit)));
    all
}

/// Starts a server on these files of the archive, or on all if none is named.
fn start(recording: &Recording, appendonly: &str, files: &[&str]) -> Server {
    println!("opening {}", recording.name);
    let mut server = preset::eagledb().settle();
    // Do not set `appendonly no` explicitly. It is the default, and a preset must be able to change it.
    if appendonly != "no" {
        server.set_option("appendonly", appendonly);
    }
    recording.unpack(server.dir(), files);
    server.start();
    server
}

/// Checks the data, changes a value of each form, and checks again after kill -9. Stops the server.
fn read_change_and_kill(recording: &Recording, server: &mut Server) {
    recording.replay("stored", &mut server.client());
    recording.replay("changes", &mut server.client());
    server.kill9();
    server.start();
    recording.replay("changed", &mut server.client());
    assert!(server.stop().success());
    check_pool(&server.dir().join("eagle.pool"));
}

#[test]
fn a_released_pool_is_served() {
    for recording in all_but(&[]) {
        println!("opening {}", recording.name);
        // The backlog keeps its size. A backlog that is replaced would leave many free frames.
        let launch = preset::eagledb().option("pool-log-size", "16mb");
        // Each worker has a log in the pool, whose frames have no checksums.
        let mut server = launch.option("worker-threads", "2").settle();
        recording.unpack(server.dir(), &["eagle.pool"]);
        server.start();
        read_change_and_kill(&recording, &mut server);
        // It has got checksums, also for the values that have not changed.
        let pool = server.dir().join("eagle.pool");
        let frames = Vec::from_iter(PoolImage::read(&pool).frames.into_keys());
        let is_noticed = |sample: &usize| {
            let at = frames[frames.len() * sample / 32];
            flip(&pool, at);
            let check = admin::run(&["pool", "check", pool.to_str().unwrap()]).in_time();
            flip(&pool, at);
            check.code == 1 && check.text.contains("checksum")
        };
        // A few frames are free, and have no checksum.
        let noticed = (1..32).filter(is_noticed).count();
        assert!(noticed >= 16, "{}: {noticed}", recording.name);
    }
}

#[test]
fn the_indexes_of_a_released_pool_are_rebuilt_and_can_be_changed() {
    for name in [
        "2eb158e", "7791d8e", "5fc0e84", "5efc78a", "ae9e7b3", "1fe4b59",
    ] {
        let recording = &Recording::all(&format!("server-{name}-indexes"))[0];
        let mut server = start(recording, "no", &["eagle.pool"]);
        for line in [
            "FT.ALTER library SCHEMA ADD more TAG",
            "FT.CREATE new SCHEMA more TAG",
            "FT.DROPINDEX new",
        ] {
            server
                .client()
                .call(&Vec::from_iter(line.split(' ')))
                .assert_ok();
        }
        read_change_and_kill(recording, &mut server);
        // These releases have the tables of an earlier Unicode.
        let log = server.log();
        assert!(
            log.contains("built again") && !log.contains("damaged"),
            "{log}"
        );
    }
}

#[test]
fn a_released_snapshot_is_loaded() {
    for recording in all_but(&[]) {
        read_change_and_kill(&recording, &mut start(&recording, "no", &["dump.rdb"]));
    }
}

#[test]
fn released_append_only_files_are_loaded() {
    for recording in all_but(&["144db84"]) {
        read_change_and_kill(
            &recording,
            &mut start(&recording, "yes", &["appendonlydir"]),
        );
    }
}

#[test]
fn a_released_backup_is_restored() {
    for recording in all_but(&["144db84", "8ddd1da"]) {
        let mut server = start(&recording, "no", &["backup"]);
        let backup = server.dir().join("backup").display().to_string();
        admin::run(&["restore", "--port", &server.port().to_string(), &backup]).success();
        read_change_and_kill(&recording, &mut server);
    }
}

#[test]
fn a_released_archive_is_verified_continued_and_restored() {
    let recordings = all_but(&["144db84", "8ddd1da", "636dd18", "2eb158e"]);
    assert!(!recordings.is_empty());
    for recording in recordings {
        let mut server = start(&recording, "no", &["archive"]);
        let archive = server.dir().join("archive").display().to_string();
        admin::run(&["archive", "verify", &archive]).success();
        let archiver = archives::start_archiver(
            &server,
            &archive,
            &[&archives::QUICK[..], &["--adopt"]].concat(),
        );
        archives::wait_archived(&mut server.client());
        archives::stop(archiver);
        archives::restore(&server, &archive, "latest", &["--timeline", "1"]).success();
        // A replay skips PFCOUNT, whose cached estimate is part of the digest.
        for form in [
            "late:small",
            "late:large",
            "compressed:small",
            "compressed:large",
        ] {
            server
                .client()
                .call(&["PFCOUNT", &format!("{form}:hyperloglog")])
                .int();
        }
        read_change_and_kill(&recording, &mut server);
    }
}

#[test]
fn in_a_released_directory_the_append_only_files_get_the_new_writes() {
    for recording in all_but(&["144db84"]) {
        let mut server = start(&recording, "yes", &[]);
        read_change_and_kill(&recording, &mut server);
        fs::remove_file(server.dir().join("eagle.pool")).unwrap();
        server.start();
        recording.replay("changed", &mut server.client());
    }
}

#[test]
fn a_released_cache_keeps_its_dictionary_clocks_and_timeline() {
    use eagledb_tests::{monitoring::wait_mark, port::Port, replicas::LONG, wait_until};
    for recording in Recording::all("cache-") {
        let port = Port::claim();
        let mut server = preset::Preset::Cache
            .launch()
            .option("metrics-port", &port.number().to_string())
            .settle();
        recording.unpack(server.dir(), &[]);
        server.start();
        let mut client = server.client();
        assert_eq!(client.info("compression_dictionaries"), "1");
        wait_until("the access clocks to be read", LONG, || {
            client.call(&["OBJECT", "FREQ", "popular"]).int() > 3
        });
        // The status page shows only the last day. So search the timeline file itself for "Shut down", the last event that the old release
        // recorded.
        wait_mark(port.number(), "Started");
        let timeline = fs::read(server.dir().join("eagle.pool.timeline")).unwrap();
        assert!(String::from_utf8_lossy(&timeline).contains("Shut down"));
        read_change_and_kill(&recording, &mut server);
    }
}

#[test]
fn each_release_in_the_specification_has_data_of_its_formats() {
    let page = eagledb_tests::pages::Page("../../eagle-core/FORMAT.md").text();
    let (_, section) = page.split_once("\n## Releases\n").expect("the section");
    let table = section.lines().skip_while(|line| !line.starts_with("|-"));
    let mut unlisted = all_but(&[]);
    for row in table.skip(1).take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let ["", commit, _version, pool, layout, backup, ""] = cells[..] else {
            panic!("not a row of five cells: {row}");
        };
        let formats = format!("pool {pool}, layout {layout}, backup {backup}");
        let recordings = Recording::all(&format!("server-{commit}"));
        let has_formats = |one: &Recording| one.section("formats") == [formats.as_str()];
        assert!(
            recordings.iter().any(has_formats),
            "no data of {commit} has {formats}"
        );
        unlisted.retain(|one| !one.name.contains(commit));
    }
    let names: Vec<String> = unlisted.into_iter().map(|one| one.name).collect();
    assert!(names.is_empty(), "FORMAT.md lacks the release of {names:?}");
}
