//! A standby gives up its data only for data that are newer and that it can hold, or when its operator says so.

use eagledb_tests::admin;
use eagledb_tests::archives::{
    QUICK, assert_same, facts, files, promote, standby, start_archiver, start_follower, stop, text,
    wait_applied, wait_archived,
};
use eagledb_tests::damage::flip_text;
use eagledb_tests::monitoring::Watched;
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Server, wait_until};
use tempfile::TempDir;

fn has(server: &Server, key: &str) -> bool {
    server.client().call(&["EXISTS", key]).int() == 1
}

fn accept(standby: &Server, archive: &str) {
    admin::run(&[
        "standby",
        "accept",
        archive,
        "-p",
        &standby.port().to_string(),
    ])
    .success();
}

#[test]
fn a_standby_stops_where_its_source_comes_back_empty_and_where_new_data_do_not_fit() {
    let folder = TempDir::new().unwrap();
    let (mut source, archive) = (
        Launch::eagledb().option("pool-path", "").start(),
        text(folder.path()),
    );
    must_run(&mut source.client(), "SET precious 1");
    let _archiver = start_archiver(&source, archive, &QUICK);
    let (watched, other) = (
        Watched::start(standby().option("proto-max-bulk-len", "1mb")),
        standby().start(),
    );
    let second = &watched.server;
    let mut follower = start_follower(second, archive, &["--replace"]);
    start_follower(&other, archive, &[]).wait_said("The standby has 1 key");
    follower.wait_said("The standby has 1 key");

    source.kill9();
    source.start();
    follower.wait_said("has STOPPED");
    watched.wait_finding("standby_stopped", "critical", true);
    let numbers: Vec<u8> = (0..400_000u32)
        .flat_map(|it| it.wrapping_mul(2_654_435_761).to_le_bytes())
        .collect();
    source
        .client()
        .call(&[&b"SET"[..], b"large", &numbers])
        .assert_ok();
    wait_archived(&mut source.client());
    for action in ["list", "find"] {
        let said = admin::run(&["archive", action, archive]).success();
        assert!(said.contains("came empty"), "{said}");
    }
    let said = promote(&other, archive, &["--from", &source.address()]).failure();
    assert!(said.contains("may lack data"), "{said}");
    promote(&other, archive, &[]).success();
    assert!(has(&other, "precious") && has(second, "precious"));

    accept(second, archive);
    follower.wait_said("more than proto-max-bulk-len");
    assert!(has(second, "precious"));
    must_run(&mut second.client(), "CONFIG SET proto-max-bulk-len 2mb");
    wait_applied(&mut second.client());
    watched.wait_well();
    assert_same(&facts([source.client()]), &facts([second.client()]));
}

#[test]
fn a_standby_keeps_writes_that_both_the_archive_and_its_source_have_lost() {
    let folder = TempDir::new().unwrap();
    let launch = Launch::eagledb()
        .option("pool-path", "")
        .option("archive-mode", "yes");
    let (mut source, archive) = (launch.start(), text(folder.path()));
    stop(start_archiver(&source, archive, &QUICK));
    must_run(&mut source.client(), "SAVE");
    let kept = files(folder.path());
    let (archiver, second) = (start_archiver(&source, archive, &QUICK), standby().start());
    let follower = start_follower(&second, archive, &[]);
    must_run(&mut source.client(), "SET precious 1");
    wait_applied(&mut second.client());
    stop(follower);
    stop(archiver);

    source.kill9();
    source.start();
    for path in files(folder.path()).iter().filter(|it| !kept.contains(it)) {
        std::fs::write(path, "cut short").unwrap();
    }
    let mut archiver = start_archiver(&source, archive, &QUICK);
    archiver.wait_said("Timeline 2 can be restored");
    let said = promote(&second, archive, &[]).failure();
    assert!(said.contains("may lack writes"), "{said}");
    start_follower(&second, archive, &[]).wait_said("has STOPPED");

    stop(archiver);
    let _archiver = start_archiver(&source, archive, &[&QUICK[..], &["--keep", "1ms"]].concat());
    wait_until("retention to end the first timeline", LONG, || {
        kept.iter().all(|path| !path.exists())
    });
    let said = promote(&second, archive, &[]).failure();
    assert!(said.contains("may lack writes"), "{said}");
    assert!(has(&second, "precious") && !has(&source, "precious"));
}

#[test]
fn a_library_that_the_standby_cannot_load_is_not_skipped_and_costs_no_data() {
    const LIBRARY: &str = "#!lua name=picky\n\
        redis.register_function(redis.REDIS_VERSION == '7.0.15' and 'picky' or '', function() return 1 end)";
    let folder = TempDir::new().unwrap();
    let (source, archive) = (Launch::eagledb().start(), text(folder.path()));
    must_run(&mut source.client(), "SET precious 1");
    let _archiver = start_archiver(&source, archive, &QUICK);
    let second = standby().option("dialect", "redis-8.0").start();
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has 1 key");
    assert_eq!(
        source.client().call(&["FUNCTION", "LOAD", LIBRARY]).error(),
        None
    );
    follower.wait_said("'function|load' has failed");
    stop(follower);
    let said = promote(&second, archive, &["--from", &source.address()]).failure();
    assert!(said.contains("'function|load' has failed"), "{said}");

    accept(&second, archive);
    start_follower(&second, archive, &[]).wait_said("'function|load' has failed");
    assert!(has(&second, "precious"));
}

#[test]
fn a_follower_from_before_two_swaps_brings_no_old_data_back() {
    let folders = [(); 2].map(|()| TempDir::new().unwrap());
    let [of_east, of_west] = folders.each_ref().map(|folder| text(folder.path()));
    let (east, west) = (Launch::eagledb().start(), standby().start());
    must_run(&mut east.client(), "SET old 1");
    let archiver = start_archiver(&east, of_east, &QUICK);
    wait_archived(&mut east.client());
    stop(archiver);
    promote(&west, of_east, &[]).success();
    must_run(&mut east.client(), "CONFIG SET standby-mode yes");
    must_run(&mut west.client(), "SET new 1");
    let _archiver = start_archiver(&west, of_west, &QUICK);
    let _follower = start_follower(&east, of_west, &["--replace"]);
    wait_applied(&mut east.client());

    // The swap back begins with this, and a service manager starts the first follower again.
    must_run(&mut west.client(), "CONFIG SET standby-mode yes");
    let mut first = start_follower(&west, of_east, &["--replace"]);
    first.wait_said("has no later instant yet");
    let _archiver = start_archiver(&east, of_east, &QUICK);
    first.wait_said("is a standby itself");
    promote(&east, of_west, &["--from", &west.address()]).success();
    assert!(has(&east, "new"));
    must_run(&mut east.client(), "SET newest 1");
    wait_applied(&mut west.client());
    assert_same(&facts([east.client()]), &facts([west.client()]));
}

#[test]
fn writes_made_without_standby_mode_are_noticed_and_replaced() {
    let folder = TempDir::new().unwrap();
    let (source, archive) = (Launch::eagledb().start(), text(folder.path()));
    let _archiver = start_archiver(&source, archive, &QUICK);
    let mut second = standby().start();
    for restarts in [false, true] {
        let mut follower = start_follower(&second, archive, &["--replace"]);
        follower.wait_said("The standby has 0 keys");
        stop(follower);
        assert!(!has(&second, "stray"));
        if restarts {
            second.kill9();
            second.set_option("standby-mode", "no");
            second.start();
            must_run(&mut second.client(), "SET stray 1");
            second.kill9();
            second.set_option("standby-mode", "yes");
            second.start();
        } else {
            for line in [
                "CONFIG SET standby-mode no",
                "SET stray 1",
                "CONFIG SET standby-mode yes",
            ] {
                must_run(&mut second.client(), line);
            }
        }
        let said = start_follower(&second, archive, &[]).finish().failure();
        assert!(said.contains("has keys of its own"), "{said}");
    }
}

#[test]
fn a_standby_that_restarts_amid_a_load_serves_no_reads() {
    let folder = TempDir::new().unwrap();
    let (source, archive) = (Launch::eagledb().start(), text(folder.path()));
    must_run(&mut source.client(), "SET key 1");
    let _archiver = start_archiver(&source, archive, &QUICK);
    let mut second = standby().start();
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has");
    stop(follower);
    // The first batch of a load leaves such a position.
    let mut client = second.client();
    let key = must(&mut client, "KEYS eagledb-standby:*").items()[0].text();
    wait_until("the last batch of the follower", LONG, || {
        let (old, new) = (client.call(&["GET", &key]).text(), r#"{"is_loading":true}"#);
        client
            .call(&["ARCHIVE", "APPLY", &key, &old, new, ""])
            .text()
            == new
    });
    second.kill9();
    second.start();
    assert!(
        second
            .client()
            .call(&["GET", "key"])
            .expect_error()
            .starts_with("LOADING")
    );
    assert!(
        promote(&second, archive, &["--as-is"])
            .failure()
            .contains("midst of a load")
    );
    start_follower(&second, archive, &[]).wait_said("The standby has");
    assert!(has(&second, "key"));
}

#[test]
fn a_promotion_waits_for_a_script_that_is_running() {
    let folder = TempDir::new().unwrap();
    let (source, archive) = (
        Launch::eagledb()
            .option("busy-reply-threshold", "600000")
            .on_all_threads()
            .start(),
        text(folder.path()),
    );
    let _archiver = start_archiver(&source, archive, &QUICK);
    let (second, mut client) = (standby().start(), source.client());
    let script = "redis.log(redis.LOG_WARNING, 'it runs') local last = redis.call('TIME')[1] + 3 \
                  while redis.call('TIME')[1] + 0 < last do end return redis.call('SET', KEYS[1], 1)";
    client.send(&["EVAL", script, "1", "late"]).unwrap();
    client.flush().unwrap();
    wait_until("the script to run", LONG, || {
        source.log().contains("it runs")
    });
    promote(&second, archive, &["--from", &source.address()]).success();
    client.receive().unwrap().assert_ok();
    assert!(has(&second, "late"));
}

#[test]
fn a_standby_goes_on_after_unseen_restarts_of_its_source_unless_that_has_other_data() {
    let folder = TempDir::new().unwrap();
    let launch = Launch::eagledb().option("archive-mode", "yes");
    let (mut source, archive) = (launch.start(), text(folder.path()));
    let restart_often = |source: &mut Server| {
        for _ in 0..4 {
            source.kill9();
            source.start();
            must_run(&mut source.client(), "INCR starts");
        }
    };
    must_run(&mut source.client(), "SET precious 1");
    let (archiver, second) = (start_archiver(&source, archive, &QUICK), standby().start());
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has 1 key");
    stop(archiver);
    restart_often(&mut source);
    let archiver = start_archiver(&source, archive, &QUICK);
    wait_archived(&mut source.client());
    let said = stop(archiver);
    assert!(said.contains("continues track 1"), "{said}");
    wait_until("the last write", LONG, || {
        second.client().call(&["GET", "starts"]).bytes() == Some(b"4")
    });

    // Restart the source without its data. Its new replication stream will be as long as the archived stream, but will have different
    // content.
    let pool = source.pool_path().unwrap();
    source.kill9();
    std::fs::remove_file(pool).unwrap();
    source.start();
    must_run(
        &mut source.client(),
        &format!("SET other {}", "x".repeat(50_000)),
    );
    restart_often(&mut source);
    let _archiver = start_archiver(&source, archive, &QUICK);
    follower.wait_said("has STOPPED");
    assert!(has(&second, "precious"));
}

#[test]
fn a_promotion_without_its_archive_says_that_the_old_site_takes_writes() {
    let (old, second, folder) = (
        Launch::eagledb().start(),
        standby().start(),
        TempDir::new().unwrap(),
    );
    let missing = folder.path().join("missing");
    let said = promote(&second, text(&missing), &["--from", &old.address()]).failure();
    assert!(
        said.contains("STILL TAKES WRITES") && said.contains("standby-mode yes"),
        "{said}"
    );
    must_run(&mut old.client(), "SET key 1");
}

#[test]
fn a_standby_goes_on_after_its_source_has_repaired_itself() {
    const VALUE: &str = "a value that is nowhere else";
    let folder = TempDir::new().unwrap();
    let launch = Launch::eagledb().option("appendonly", "yes");
    let (mut source, archive) = (
        launch.option("archive-mode", "yes").start(),
        text(folder.path()),
    );
    let _archiver = start_archiver(&source, archive, &QUICK);
    source.client().call(&["SET", "key", VALUE]).assert_ok();
    let second = standby().start();
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has");
    wait_applied(&mut second.client());

    let pool = source.pool_path().unwrap();
    assert!(source.stop().success());
    flip_text(&pool, &format!("key{VALUE}"));
    source.start();
    wait_until("the repair", LONG, || {
        let info =
            Client::connect(source.port()).and_then(|mut it| it.try_call(&["INFO", "everything"]));
        info.is_ok_and(|info| {
            ["pool_replaced:1", "\nloading:0"]
                .iter()
                .all(|it| info.text().contains(it))
        })
    });
    must_run(&mut source.client(), "SET later 1");
    wait_until("the later write", LONG, || {
        assert!(!follower.has_said("STOPPED"));
        let reply = second.client().call(&["GET", "later"]);
        reply.error().is_none() && !reply.is_nil()
    });
    assert_same(&facts([source.client()]), &facts([second.client()]));
}
