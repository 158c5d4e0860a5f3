//! The law of an archive, with real processes: an instant that was once listed keeps its data, whatever happens to the source.

use std::fs;

use eagledb_tests::admin::{self, Running};
use eagledb_tests::archives::{
    Facts, QUICK, assert_same, facts, files, now_ms, promote, restore, shown, standby,
    start_archiver, start_follower, stop, text, wait_archived,
};
use eagledb_tests::clock::Clock;
use eagledb_tests::replicas::{LONG, follow, wait_linked};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Launch, Server, wait_for, wait_until};
use tempfile::TempDir;

fn server() -> Launch {
    Launch::eagledb()
        .option("archive-mode", "yes")
        .option("repl-diskless-sync-delay", "0")
}

/// Instants with their data, as read from the source.
#[derive(Default)]
struct Listed(Vec<(u64, Facts)>);

impl Listed {
    /// Writes a new key, and waits for an instant that has it, by the server's clock.
    fn add(&mut self, server: &Server) {
        let mut client = server.client();
        must_run(&mut client, &format!("SET key-{} 1", self.0.len()));
        let now_ms = || {
            server
                .client()
                .info_number("server", "server_time_usec")
                .unwrap()
                / 1000
        };
        let written_ms = now_ms();
        let instant_ms = wait_for("an instant", LONG, || {
            let latest_ms = client.info_number("archive", "archive_latest_instant_ms")?;
            (written_ms + 1..=now_ms())
                .contains(&latest_ms)
                .then_some(latest_ms as u64)
        });
        self.0.push((instant_ms, facts([client])));
    }

    fn check(&self, archive: &str, options: &[&str]) {
        for (instant_ms, expected) in &self.0 {
            let target = Launch::eagledb().start();
            restore(&target, archive, &shown(*instant_ms), options).success();
            assert_same(expected, &facts([target.client()]));
        }
    }
}

#[test]
fn clones_old_copies_and_lost_segments_begin_timelines_and_change_no_instant() {
    let (folder, mut listed) = (TempDir::new().unwrap(), Listed::default());
    let (first, clone, archive) = (server().start(), server().start(), text(folder.path()));
    follow(&clone, &first);
    let archiver = start_archiver(&first, archive, &QUICK);
    listed.add(&first);
    must_run(&mut first.client(), "SAVE");
    must_run(&mut clone.client(), "REPLICAOF NO ONE");
    listed.add(&first);
    stop(archiver);

    let archiver = start_archiver(&clone, archive, &QUICK);
    listed.add(&clone);
    stop(archiver);

    let mut copy = server().settle();
    fs::copy(first.dir().join("dump.rdb"), copy.dir().join("dump.rdb")).unwrap();
    copy.start();
    admin::run(&["archive", "adopt", archive, "-p", &copy.port().to_string()]).success();
    let archiver = start_archiver(&copy, archive, &QUICK);
    listed.add(&copy);

    // The archive itself is put back.
    let kept = files(folder.path());
    must_run(&mut copy.client(), "SET in-the-lost-part 1");
    wait_archived(&mut copy.client());
    stop(archiver);
    for path in files(folder.path())
        .iter()
        .filter(|path| !kept.contains(path))
    {
        fs::remove_file(path).unwrap();
    }
    let _archiver = start_archiver(&copy, archive, &QUICK);
    listed.add(&copy);

    listed.check(archive, &[]);
    let said = admin::run(&["archive", "verify", archive]).success();
    assert_eq!(said.matches("Restorable from").count(), 4, "{said}");
    assert!(
        said.contains("older copy") && said.contains("had lost its last segments"),
        "{said}"
    );
}

#[test]
fn a_replica_tells_that_the_archive_was_put_back_while_its_primary_restarted() {
    let folder = TempDir::new().unwrap();
    let (mut primary, replica, archive) = (server().start(), server().start(), text(folder.path()));
    follow(&replica, &primary);
    let archiver = start_archiver(&primary, archive, &QUICK);
    let kept = files(folder.path());
    must_run(&mut primary.client(), "SET in-the-lost-part 1");
    wait_archived(&mut replica.client());
    wait_archived(&mut replica.client());
    stop(archiver);
    for path in files(folder.path()).iter().filter(|it| !kept.contains(it)) {
        fs::remove_file(path).unwrap();
    }
    primary.kill9();
    primary.start();
    wait_linked(&replica);
    let said = stop(start_archiver(&primary, archive, &QUICK));
    assert!(said.contains("had lost its last segments"), "{said}");
}

#[test]
fn steps_of_the_clock_change_no_instant_and_a_promotion_has_all_writes() {
    let (folder, clock) = (TempDir::new().unwrap(), Clock::ahead(0));
    let (source, archive) = (clock.give_to(server()).start(), text(folder.path()));
    let line = [
        "archive",
        "run",
        archive,
        "-p",
        &source.port().to_string(),
        "--keep",
        "1h",
    ];
    let mut archiver = Running::start_with(&clock.variables(), &[&line[..], &QUICK].concat());
    let (mut before, mut after) = (Listed::default(), Listed::default());
    before.add(&source);
    let second = standby().start();
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has");
    clock.set_ahead(86_400);
    before.add(&source);

    clock.set_ahead(0);
    archiver.wait_said("Timeline 2 can be restored");
    must_run(&mut source.client(), "SET after-the-step 1");
    after.add(&source);
    follower.wait_said("because a new timeline has begun");
    before.check(archive, &["--timeline", "1"]);
    after.check(archive, &["--timeline", "2"]);
    let said = restore(&source, archive, &shown(after.0[0].0), &["--replace"]).failure();
    assert!(said.contains("timelines 1 and 2 have that time"), "{said}");

    clock.set_ahead(-4);
    must_run(&mut source.client(), "SET behind-later-marks 1");
    let said = promote(&second, archive, &["--from", &source.address()]).success();
    assert!(said.contains("with all writes"), "{said}");
    assert_same(&facts([source.client()]), &facts([second.client()]));
}

#[test]
fn a_node_whose_clock_is_ahead_is_archived_with_one_snapshot() {
    let (folder, clock, mut listed) = (
        TempDir::new().unwrap(),
        Clock::ahead(600),
        Listed::default(),
    );
    let (source, archive) = (clock.give_to(server()).start(), text(folder.path()));
    let archiver = start_archiver(&source, archive, &QUICK);
    listed.add(&source);
    listed.check(archive, &[]);
    let said = stop(archiver);
    assert_eq!(said.matches("has a new snapshot").count(), 1, "{said}");
    assert!(said.contains("ahead of this machine's"), "{said}");
}

#[test]
fn an_idle_archive_leaves_out_segments_and_a_restore_waits_for_its_time() {
    let folder = TempDir::new().unwrap();
    let (source, archive) = (server().start(), text(folder.path()));
    let _archiver = start_archiver(&source, archive, &QUICK[..2]);
    let mut client = source.client();
    must_run(&mut client, "SET key 1");
    wait_until("marks that are known but not stored", LONG, || {
        let now_ms = now_ms() as usize;
        let [lag_ms, latest_ms] = ["archive_lag_ms", "archive_latest_instant_ms"]
            .map(|name| client.info_number("archive", name).unwrap());
        latest_ms > 0 && now_ms - lag_ms > latest_ms + 400
    });
    must_run(&mut client, "SET key 2");
    let written_ms = now_ms();
    wait_until("the next instant", LONG, || now_ms() > written_ms + 100);
    let target = Launch::eagledb().start();
    restore(&target, archive, "now", &[]).success();
    assert_eq!(must(&mut target.client(), "GET key").text(), "2");
}
