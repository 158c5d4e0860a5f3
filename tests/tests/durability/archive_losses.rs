//! An archive whose objects vanish, are damaged, or fill their disk.

use std::fs;
use std::path::Path;

use eagledb_tests::admin;
use eagledb_tests::archives::{
    QUICK, assert_same, facts, files, promote, restore, shown, standby, start_archiver,
    start_follower, stop, text, time_after, wait_applied, wait_archived,
};
use eagledb_tests::disk::Disk;
use eagledb_tests::monitoring::{Watched, document};
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Launch, Server, binary, tool, wait_until};
use tempfile::TempDir;

fn cut(path: &Path) {
    let bytes = fs::read(path).unwrap();
    fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
}

/// Returns the command's output.
fn assert_restores(source: &Server, archive: &str, at: &str) -> String {
    let target = Launch::eagledb().start();
    let said = restore(&target, archive, at, &[]).success();
    assert_same(&facts([source.client()]), &facts([target.client()]));
    said
}

#[test]
fn lost_objects_show_in_the_health_until_a_new_snapshot_has_replaced_them() {
    let (folder, watched) = (TempDir::new().unwrap(), Watched::start(Launch::eagledb()));
    let (source, path) = (&watched.server, folder.path().join("archive"));
    let (archive, mut client) = (text(&path), source.client());
    must_run(&mut client, "SET key 1");
    let mut archiver = start_archiver(source, archive, &QUICK);
    must_run(&mut client, "ACL SETUSER default -sync");
    fs::remove_file(&files(&path.join("snapshots"))[0]).unwrap();
    watched.wait_finding("archive_damaged", "critical", true);
    watched.wait_finding("archive_snapshot_failed", "warning", true);
    let said = admin::run(&["archive", "list", archive]).failure();
    assert!(
        said.contains("is missing") && !said.contains("Restorable"),
        "{said}"
    );
    must_run(&mut client, "ACL SETUSER default +sync");
    archiver.wait_said("has a new snapshot");
    watched.wait_well();
    assert_restores(source, archive, "latest");

    fs::rename(&path, folder.path().join("gone")).unwrap();
    archiver.wait_said("has a new snapshot");
    let instant_ms = wait_archived(&mut client);
    watched.wait_well();
    assert_restores(source, archive, "latest");
    let shown_s = document(watched.port(), "/status.json")["node"]["archived_at_s"].as_u64();
    assert!(shown_s >= Some(instant_ms / 1000));
}

#[test]
fn restores_and_standbys_go_around_lost_objects() {
    let folder = TempDir::new().unwrap();
    let (source, archive) = (Launch::eagledb().start(), text(folder.path()));
    let [log, snapshots] = ["log", "snapshots"].map(|name| folder.path().join(name));
    let mut client = source.client();
    let archiver = start_archiver(&source, archive, &QUICK);
    let standbys = [(); 3].map(|()| standby().start());
    must_run(&mut client, "INCR count");
    let followers = standbys
        .each_ref()
        .map(|it| start_follower(it, archive, &[]));
    for (standby, follower) in standbys.iter().zip(followers) {
        wait_applied(&mut standby.client());
        stop(follower);
    }
    must_run(&mut client, "INCR count");
    wait_archived(&mut client);
    stop(archiver);
    let between = files(&log).pop().unwrap();
    let mut archiver = start_archiver(&source, archive, &["--snapshot-every", "1ms"]);
    archiver.wait_said("has a new snapshot");
    stop(archiver);
    let archiver = start_archiver(&source, archive, &QUICK);
    wait_archived(&mut client);
    wait_archived(&mut client);
    stop(archiver);

    let newer: Vec<_> = files(&snapshots)
        .drain(1..)
        .map(|path| (fs::read(&path).unwrap(), path))
        .collect();
    newer.iter().for_each(|(_, path)| cut(path));
    let said = assert_restores(&source, archive, "latest");
    assert!(said.contains("An older snapshot is used"), "{said}");
    for (bytes, path) in newer {
        fs::write(path, bytes).unwrap();
    }

    let last = files(&log).pop().unwrap();
    cut(&last);
    let said = restore(&source, archive, "latest", &["--replace"]).failure();
    assert!(said.contains(text(&last)), "{said}");
    assert_restores(&source, archive, &shown(time_after(&said, "before it is ")));

    fs::remove_file(between).unwrap();
    promote(&standbys[0], archive, &[]).success();
    let mut follower = start_follower(&standbys[1], archive, &[]);
    follower.wait_said("The standby has 1 key");
    fs::remove_dir_all(log).unwrap();
    assert!(
        promote(&standbys[2], archive, &[])
            .failure()
            .contains("--as-is")
    );
    promote(&standbys[2], archive, &["--as-is"]).success();
    let counts = standbys
        .each_ref()
        .map(|it| must(&mut it.client(), "GET count").text());
    assert_eq!(counts, ["2", "2", "1"]);
    must_run(&mut standbys[2].client(), "INCR count");
}

#[test]
fn retention_frees_a_full_disk_and_does_not_alarm_verify() {
    let Some(disk) = Disk::mount("4m") else {
        return;
    };
    let (source, path) = (Launch::eagledb().start(), disk.path("archive"));
    let (archive, often) = (
        text(&path),
        [&QUICK[..], &["--snapshot-every", "1ms"]].concat(),
    );
    let mut archiver = start_archiver(&source, archive, &often);
    for _ in 0..6 {
        archiver.wait_said("has a new snapshot");
    }
    stop(archiver);
    fs::write(disk.path("filler"), vec![1; 4 << 20]).unwrap_err();
    let archiver = start_archiver(&source, archive, &[&often[..], &["--keep", "1ms"]].concat());
    must_run(&mut source.client(), "SET key 1");
    wait_archived(&mut source.client());
    fs::remove_file(disk.path("filler")).unwrap();
    wait_archived(&mut source.client());
    let newest = files(&path.join("snapshots")).pop().unwrap();
    wait_until("retention to pass", LONG, || {
        admin::run(&["archive", "verify", archive]).success();
        !newest.exists()
    });
    // The command reads the catalogue, and is then held up while retention deletes all snapshots of that catalogue.
    let line = format!(
        "-f -P {archive}/snapshots -e inject=openat:delay_enter=3s {} archive verify {archive}",
        text(binary::eagledb())
    );
    let said = tool::run("strace", &Vec::from_iter(line.split(' ')), "", LONG).success();
    assert!(said.contains("DELAYED"), "{said}");
    stop(archiver);
    assert_restores(&source, archive, "latest");
}

#[test]
fn a_directory_needs_no_hard_links() {
    let folder = TempDir::new().unwrap();
    let (source, archive) = (Launch::eagledb().start(), text(folder.path()));
    stop(start_archiver(&source, archive, &QUICK));
    let other = Launch::eagledb().start();
    let line = format!(
        "-f -e trace=?link,linkat -e inject=?link,linkat:error=EPERM {} archive adopt {archive} -p {}",
        text(binary::eagledb()),
        other.port()
    );
    let said = tool::run("strace", &Vec::from_iter(line.split(' ')), "", LONG).success();
    assert!(said.contains("INJECTED"), "{said}");
    let said = admin::run(&["archive", "list", archive]).success();
    assert!(said.contains("has adopted the archive"), "{said}");
}
