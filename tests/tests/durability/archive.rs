//! The archive of a single server, `restore --at`, and the commands of `eagle-server/docs/archive.md`.

use std::fs;
use std::path::Path;

use eagledb_tests::admin;
use eagledb_tests::archives::{
    QUICK, assert_same, facts, files, now_ms, restore, shown, standby, start_archiver,
    start_follower, text, time_after, wait_applied, wait_archived,
};
use eagledb_tests::examples::{EXAMPLES, LIBRARY, SCRIPT, words};
use eagledb_tests::monitoring::{Watched, metric};
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::replicas::{LONG, fill, follow, generate};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Line, Server, preset, wait_until};
use rustix::process::Signal;
use tempfile::TempDir;

fn get(server: &Server, key: &str) -> Option<String> {
    let reply = server.client().call(&["GET", key]);
    (!reply.is_nil()).then(|| reply.text())
}

/// The value of a key at a time.
fn value_at(archive: &str, time_ms: u64, key: &str) -> Option<String> {
    let target = Launch::eagledb().start();
    restore(&target, archive, &shown(time_ms), &[]).success();
    get(&target, key)
}

/// No key may expire between two comparisons.
fn prolong_lives(client: &mut Client) {
    let script = "for _, key in ipairs(redis.call('KEYS', '*')) do \
                  if redis.call('PTTL', key) > 0 then redis.call('PEXPIRE', key, 9000000) end end";
    for db in 0..16 {
        must_run(client, &format!("SELECT {db}"));
        assert_eq!(client.call(&["EVAL", script, "0"]).error(), None);
    }
}

#[test]
fn the_page_leads_from_a_flushall_back_to_the_data() {
    let server = preset::eagledb().start();
    fill(&server);
    let mut reader = Reader::new(&[], &["/var/backups/shop"]);
    reader.replace("6379", server.port());
    let archive = reader.path().join("shop");
    let _archiver = start_archiver(&server, text(&archive), &[]);
    let mut client = server.client();
    must_run(&mut client, "SET after-the-snapshot 1");
    let expected = facts([server.client()]);
    wait_archived(&mut client);
    must_run(&mut client, "FLUSHALL");
    must_run(&mut client, "SET after-the-mistake 1");
    wait_archived(&mut client);

    let block = Page("archive.md").block("undo a flushall");
    assert_eq!(block.len(), 3);
    let found = reader.follow(&block[..1]);
    assert!(found.contains("FLUSHALL in database 0"), "{found}");
    reader.replace("2026-03-01T14:30:07.200Z", shown(time_after(&found, "")));
    reader.follow(&block[1..]);
    assert_same(&expected, &facts([server.client()]));
}

#[test]
fn every_command_reaches_a_restore_and_a_standby() {
    let folder = TempDir::new().unwrap();
    let (server, archive) = (Launch::eagledb().start(), text(folder.path()));
    let _archiver = start_archiver(&server, archive, &[]);
    let second = standby().start();
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has 0 keys");

    generate(&server, 1, 2000);
    fill(&server);
    let mut client = server.client();
    client.call(&["SCRIPT", "LOAD", SCRIPT]).assert_no_error();
    client
        .call(&["FUNCTION", "LOAD", LIBRARY])
        .assert_no_error();
    for (number, example) in EXAMPLES.iter().enumerate() {
        for line in example.split("; ") {
            // Some examples are errors.
            let _ = client.call(&words(line, |_| format!("{number}:")));
        }
    }
    for line in [
        "FT.CREATE books PREFIX 1 book: SCHEMA title TEXT",
        "FT.CREATE gone SCHEMA title TEXT",
        "FT.DROPINDEX gone",
        "HSET book:1 title sky",
        "SWAPDB 1 2",
    ] {
        must_run(&mut client, line);
    }
    prolong_lives(&mut client);
    wait_applied(&mut second.client());
    let expected = facts([server.client()]);
    assert!(expected.len() > 300, "{}", expected.len());
    assert_same(&expected, &facts([second.client()]));
    assert_eq!(
        must(&mut second.client(), "FT.SEARCH books sky").items()[0].int(),
        1
    );
    follower.signal(Signal::TERM);
    let said = follower.finish().success();
    assert_eq!(said.matches("is loaded").count(), 1, "{said}");
    assert!(!said.contains("Warning"), "{said}");

    let target = Launch::eagledb().start();
    restore(&target, archive, "latest", &[]).success();
    assert_same(&expected, &facts([target.client()]));
}

#[test]
fn a_missing_cut_or_altered_object_is_named_before_anything_changes() {
    let folder = TempDir::new().unwrap();
    let (server, archive) = (Launch::eagledb().start(), text(folder.path()));
    fill(&server);
    let archiver = start_archiver(&server, archive, &[]);
    for _ in 0..2 {
        must_run(&mut server.client(), "INCR count");
        wait_archived(&mut server.client());
    }
    archiver.signal(Signal::TERM);
    archiver.finish().success();
    admin::run(&["archive", "verify", archive]).success();

    let target = Launch::eagledb().start();
    must_run(&mut target.client(), "SET precious 1");
    let segments = files(&folder.path().join("log"));
    let snapshots = files(&folder.path().join("snapshots"));
    for path in [&snapshots[0], &segments[segments.len() - 2]] {
        let whole = fs::read(path).unwrap();
        let mut altered = whole.clone();
        altered[whole.len() / 2] ^= 1;
        let other = fs::read(&segments[0]).unwrap();
        for damaged in [
            None,
            Some(&whole[..whole.len() - 1]),
            Some(&altered),
            Some(&other),
        ] {
            match damaged {
                None => fs::remove_file(path).unwrap(),
                Some(bytes) => fs::write(path, bytes).unwrap(),
            }
            let said = restore(&target, archive, "latest", &["--replace"]).failure();
            assert!(said.contains(text(path)), "{said}");
            assert!(said.contains("Nothing was changed"), "{said}");
            let said = admin::run(&["archive", "verify", archive]).failure();
            assert!(said.contains(text(path)), "{said}");
        }
        fs::write(path, whole).unwrap();
    }
    assert_eq!(target.client().call(&["DBSIZE"]).int(), 1);
    restore(&target, archive, "latest", &["--replace"]).success();
    assert_eq!(get(&target, "count").as_deref(), Some("2"));
}

/// Takes a snapshot after `before`, and restores it with the writes of `after`. Returns whether an untouched key has come straight from
/// the snapshot: a private server forgets how often a key was used.
fn restore_over_snapshot(before: &[Vec<String>], after: &[Vec<String>]) -> bool {
    let (folder, launch) = (
        TempDir::new().unwrap(),
        Launch::eagledb().option("maxmemory-policy", "allkeys-lfu"),
    );
    let (server, archive) = (launch.clone().start(), text(folder.path()));
    let mut client = server.client();
    client.call(&["SCRIPT", "LOAD", SCRIPT]).assert_no_error();
    client
        .call(&["FUNCTION", "LOAD", LIBRARY])
        .assert_no_error();
    must_run(&mut client, "SET untouched 1");
    let payload = must(&mut client, "DUMP untouched");
    let words = [
        &b"RESTORE"[..],
        b"untouched",
        b"0",
        payload.bytes().unwrap(),
        b"REPLACE",
        b"FREQ",
        b"200",
    ];
    client.call(&words).assert_ok();
    before.iter().for_each(|words| _ = client.call(words));
    let _archiver = start_archiver(&server, archive, &QUICK);
    after.iter().for_each(|words| _ = client.call(words));
    prolong_lives(&mut client);
    wait_archived(&mut client);
    let target = launch.start();
    restore(&target, archive, "latest", &[]).success();
    let uses = must(&mut target.client(), "OBJECT FREQ untouched").int();
    assert_same(&facts([server.client()]), &facts([target.client()]));
    uses > 100
}

#[test]
fn only_the_keys_that_the_log_names_go_through_a_private_server() {
    let (mut before, mut after) = (Vec::new(), Vec::new());
    for (number, example) in EXAMPLES.iter().enumerate() {
        let lines = example.split("; ");
        let mut lines: Vec<_> = lines
            .map(|line| words(line, |_| format!("{number}:")))
            .collect();
        let last = lines.pop().unwrap();
        if !["SORT", "FT.", "TS."]
            .iter()
            .any(|it| last[0].starts_with(it))
        {
            after.push(last);
        }
        before.extend(lines.into_iter().filter(|it| it[0] != "TS.CREATERULE"));
    }
    assert!(restore_over_snapshot(&before, &after));
}

#[test]
fn writes_that_reach_keys_without_naming_them_are_restored() {
    const RULE: &str =
        "TS.CREATE a; TS.CREATE b; TS.CREATERULE a b AGGREGATION sum 5; TS.ADD a 1 1";
    let lines =
        |text: &str| Vec::from_iter(text.split("; ").map(|line| words(line, |_| String::new())));
    for (before, after) in [
        ("RPUSH a 1 2; MSET w1 x w2 y", "SORT a GET w* STORE b"),
        (RULE, "TS.ADD a 9 1"),
        (RULE, "RENAME b c"),
        ("SELECT 1; SET a 1", "FLUSHDB"),
    ] {
        assert!(!restore_over_snapshot(&lines(before), &lines(after)));
    }
}

#[test]
fn ten_times_the_log_takes_no_more_memory_to_restore() {
    let folder = TempDir::new().unwrap();
    let server = Launch::eagledb()
        .option("repl-backlog-size", "128mb")
        .start();
    let (archive, port) = (text(folder.path()), server.port().to_string());
    let _archiver = start_archiver(&server, archive, &[]);
    let (mut client, value) = (server.client(), "x".repeat(100_000));
    // This request spans several frames of its segment.
    client
        .call(&["SET", "long", &"123".repeat(800_000)])
        .assert_ok();
    let instants = [100, 900].map(|writes| {
        for _ in 0..writes {
            client.call(&["SET", "key", &value]).assert_ok();
        }
        shown(wait_archived(&mut client))
    });
    let expected = facts([server.client()]);
    let [small_kb, large_kb] = instants.map(|at| {
        let line = ["restore", archive, "-p", &port, "--replace", "--at", &at];
        let (command, mut peak_kb) = (admin::Running::start(&line), 0u64);
        let path = format!("/proc/{}/status", command.pid().as_raw_nonzero());
        wait_until("the restore to end", 2 * LONG, || {
            let status = fs::read_to_string(&path).unwrap();
            let mut words = status.split_whitespace().skip_while(|it| *it != "VmHWM:");
            let figure = words.nth(1);
            peak_kb = figure.map_or(peak_kb, |kb| kb.parse().unwrap());
            figure.is_none()
        });
        command.finish().success();
        assert_same(&expected, &facts([server.client()]));
        peak_kb
    });
    assert!(
        large_kb < small_kb + 25_000,
        "{small_kb} kB, then {large_kb} kB"
    );
}

#[test]
fn an_archive_has_one_source_one_writer_and_one_key() {
    let folder = TempDir::new().unwrap();
    let (archive, key_file) = (folder.path().join("archive"), folder.path().join("key"));
    fs::write(&key_file, "0123456789abcdef".repeat(4) + "\n").unwrap();
    let (archive, key) = (text(&archive), ["--key-file", text(&key_file)]);
    let server = Launch::eagledb().start();
    let first = start_archiver(&server, archive, &key);
    must_run(&mut server.client(), "SET name a-secret-value");
    wait_archived(&mut server.client());
    for path in files(Path::new(archive)) {
        let bytes = fs::read(path).unwrap_or_default();
        assert!(memchr::memmem::find(&bytes, b"a-secret-value").is_none());
    }
    let said = admin::run(&["archive", "list", archive]).failure();
    assert!(said.contains("it is encrypted; give --key-file"), "{said}");

    let run = |server: &Server, place: &str| {
        let port = server.port().to_string();
        admin::run(&["archive", "run", place, "-p", &port, key[0], key[1]]).failure()
    };
    let stranger = Launch::eagledb().start();
    let said = run(&stranger, archive);
    assert!(said.contains("of another server or cluster"), "{said}");
    let said = run(&stranger, text(folder.path()));
    assert!(said.contains("is no archive"), "{said}");

    first.signal(Signal::STOP);
    must_run(&mut server.client(), "SET name later");
    let _second = start_archiver(&server, archive, &key);
    first.signal(Signal::CONT);
    let said = first.finish().failure();
    assert!(said.contains("another archiver is writing"), "{said}");
    wait_archived(&mut server.client());
    restore(&stranger, archive, "latest", &key).success();
    assert_eq!(get(&stranger, "name").as_deref(), Some("later"));
    let said = admin::run(&["archive", "list", archive, key[0], key[1]]).success();
    assert!(!said.contains("GAP"), "{said}");
}

#[test]
fn a_stalled_archiver_delays_no_client_and_leaves_a_gap_that_is_shown_and_closed() {
    let folder = TempDir::new().unwrap();
    let small = Launch::eagledb().option("pool-log-size", "64kb");
    let watched = Watched::start(small.option("repl-backlog-size", "64kb"));
    let (server, archive) = (&watched.server, text(folder.path()));
    let mut archiver = start_archiver(server, archive, &[]);
    let mut client = server.client();
    must_run(&mut client, "SET stage before");
    let before_ms = wait_archived(&mut client);
    assert_eq!(
        client.call(&["WAIT", "1", "1"]).int(),
        0,
        "it is no replica"
    );

    archiver.signal(Signal::STOP);
    let (value, stalled_ms) = ("x".repeat(10_000), now_ms());
    wait_until("the backlog to move on", LONG, || {
        client.run_all(&vec![vec!["SET", "filler", &value]; 30]);
        now_ms() > stalled_ms + 2500
    });
    must_run(&mut client, "SET stage after");
    archiver.signal(Signal::CONT);
    archiver.wait_said("its backlog has moved on");
    archiver.wait_said("has a GAP");
    let after_ms = wait_archived(&mut client);
    watched.wait_finding("archive_gap", "warning", true);
    assert_eq!(metric(watched.port(), "eagledb_archive_gaps"), 1.0);
    let said = admin::run(&["archive", "list", archive]).success();
    assert_eq!(said.matches("GAP").count(), 1, "{said}");

    let target = Launch::eagledb().start();
    let said = restore(&target, archive, &shown(stalled_ms + 2000), &[]).failure();
    assert!(said.contains("has a gap between"), "{said}");
    assert_eq!(
        value_at(archive, before_ms, "stage").as_deref(),
        Some("before")
    );
    assert_eq!(
        value_at(archive, after_ms, "stage").as_deref(),
        Some("after")
    );
}

#[test]
fn writes_without_marks_are_a_gap_and_a_restart_with_marks_is_none() {
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let mut server = Launch::eagledb().option("archive-mode", "yes").start();
    let archiver = start_archiver(&server, archive, &[]);
    archiver.signal(Signal::STOP);
    server.kill9();
    server.start();
    let wait_ms = |ms| {
        let until_ms = now_ms() + ms;
        wait_until("a later instant", LONG, || now_ms() > until_ms);
        now_ms()
    };
    must_run(&mut server.client(), "SET stage restarted");
    let restarted_ms = wait_ms(200);
    must_run(&mut server.client(), "SET stage marked");
    must_run(&mut server.client(), "CONFIG SET archive-mode no");
    let unmarked_ms = wait_ms(1500);
    must_run(&mut server.client(), "SET stage unmarked");
    archiver.signal(Signal::CONT);
    let last_ms = wait_archived(&mut server.client());

    assert_eq!(
        value_at(archive, restarted_ms, "stage").as_deref(),
        Some("restarted")
    );
    let said = restore(
        &Launch::eagledb().start(),
        archive,
        &shown(unmarked_ms),
        &[],
    )
    .failure();
    assert!(said.contains("has a gap between"), "{said}");
    assert_eq!(
        value_at(archive, last_ms, "stage").as_deref(),
        Some("unmarked")
    );
}

#[test]
fn retention_deletes_old_objects_and_keeps_what_the_kept_instants_need() {
    let folder = TempDir::new().unwrap();
    let (server, archive) = (Launch::eagledb().start(), text(folder.path()));
    let archiver = start_archiver(
        &server,
        archive,
        &["--keep", "3s", "--snapshot-every", "2s"],
    );
    let first = [
        &files(&folder.path().join("log")),
        &files(&folder.path().join("snapshots")),
    ];
    let first = first.map(|files| files[0].clone());
    let mut counted = Vec::new();
    wait_until("the first objects to be deleted", 2 * LONG, || {
        let count = must(&mut server.client(), "INCR count").int();
        counted.push((wait_archived(&mut server.client()), count));
        first.iter().all(|path| !path.exists())
    });
    archiver.signal(Signal::TERM);
    let ended_ms = time_after(&archiver.finish().success(), "The archive ends at ");
    let said = admin::run(&["archive", "verify", archive]).success();
    let from_ms = time_after(&said, "Restorable from ");
    assert!(from_ms <= ended_ms - 2000, "{said}");
    for (instant_ms, count) in counted.into_iter().filter(|(ms, _)| *ms >= from_ms) {
        assert_eq!(
            value_at(archive, instant_ms, "count"),
            Some(count.to_string())
        );
    }
    let said = restore(
        &Launch::eagledb().start(),
        archive,
        &shown(from_ms - 100),
        &[],
    )
    .failure();
    assert!(said.contains("the archive begins at"), "{said}");
}

#[test]
fn a_pattern_users_and_settings_can_be_restored_and_a_key_s_changes_found() {
    let folder = TempDir::new().unwrap();
    let (server, archive) = (Launch::eagledb().start(), text(folder.path()));
    let mut client = server.client();
    must_run(&mut client, "ACL SETUSER clerk on >word ~cart:* +get");
    must_run(&mut client, "CONFIG SET maxmemory-policy allkeys-lru");
    let _archiver = start_archiver(&server, archive, &["--users", "--settings"]);
    for line in [
        "SET draft 1",
        "RENAME draft cart:1",
        "SET other 1",
        "SET cart:2 1 PX 4000",
    ] {
        must_run(&mut client, line);
    }
    wait_archived(&mut client);
    must_run(&mut client, "SET cart:1 wrong");
    must_run(&mut client, "SET other 2");
    wait_until("a key to expire", LONG, || get(&server, "cart:2").is_none());
    wait_archived(&mut client);

    let said = admin::run(&["archive", "find", archive, "--key", "cart:1"]).success();
    let lines: Vec<&str> = said.lines().collect();
    assert!(
        lines.len() == 2 && lines[0].contains("RENAME \"cart:1\""),
        "{said}"
    );
    let at = shown(time_after(lines[1], ""));
    let said = restore(&server, archive, &at, &["--match", "cart:*"]).failure();
    assert!(said.contains("--merge"), "{said}");
    let said = restore(&server, archive, &at, &["--match", "none:*", "--merge"]).success();
    assert!(
        said.contains("has no key matching 'none:*' as of"),
        "{said}"
    );
    restore(&server, archive, &at, &["--match", "cart:*", "--merge"]).success();
    let values = ["cart:1", "cart:2", "other"].map(|key| get(&server, key));
    assert_eq!(values, [Some("1".to_owned()), None, Some("2".to_owned())]);
    let said = restore(
        &server,
        archive,
        &at,
        &["--match", "cart:2", "--merge", "--revive"],
    )
    .success();
    assert!(said.contains("Restored 1 key "), "{said}");
    wait_until("the key to expire again", LONG, || {
        client.info("expired_keys") == "2"
    });

    let target = Launch::eagledb().start();
    restore(&target, archive, "latest", &["--users", "--settings"]).success();
    // As in Redis, a user that was reset shows one more flag.
    let shown = |server: &Server| {
        let replies = ["ACL LIST", "CONFIG GET maxmemory-policy"]
            .map(|line| must(&mut server.client(), line));
        format!("{replies:?}").replace(" sanitize-payload", "")
    };
    assert_eq!(shown(&target), shown(&server));
}

#[test]
fn writes_that_a_failover_has_discarded_are_only_in_earlier_instants() {
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let at_once = || Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let (mut primary, replica) = (at_once().start(), at_once().start());
    let line = Line::to(primary.port());
    must_run(
        &mut replica.client(),
        &format!("REPLICAOF 127.0.0.1 {}", line.port()),
    );
    eagledb_tests::replicas::wait_linked(&replica);
    let mut archiver = start_archiver(&primary, archive, &[]);
    let second = standby().start();
    let mut follower = start_follower(&second, archive, &[]);
    let mut client = primary.client();
    must_run(&mut client, "SET kept 1");
    assert_eq!(client.call(&["WAIT", "1", "0"]).int(), 1);
    wait_archived(&mut replica.client());

    line.hold();
    must_run(&mut client, "SET discarded 1");
    let between_ms = wait_applied(&mut second.client());
    assert_eq!(
        value_at(archive, between_ms, "discarded").as_deref(),
        Some("1")
    );
    primary.kill9();
    must_run(&mut replica.client(), "REPLICAOF NO ONE");
    must_run(&mut replica.client(), "SET later 1");
    archiver.wait_said("The failover has discarded");
    follower.wait_said("it has writes that a failover has discarded");
    let last_ms = wait_applied(&mut second.client());

    assert_same(&facts([replica.client()]), &facts([second.client()]));
    for (time_ms, key) in [(between_ms, "discarded"), (last_ms, "later")] {
        let target = Launch::eagledb().start();
        restore(&target, archive, &shown(time_ms), &[]).success();
        assert_eq!(target.client().call(&["DBSIZE"]).int(), 2);
        assert_eq!(get(&target, key).as_deref(), Some("1"));
    }
    let said = admin::run(&["archive", "verify", archive]).success();
    assert!(!said.contains("GAP"), "{said}");

    // The former primary comes back, and is followed again after a handover.
    primary.start();
    follow(&primary, &replica);
    eagledb_tests::replicas::wait_online(&replica);
    wait_archived(&mut primary.client());
    must_run(&mut replica.client(), "FAILOVER");
    archiver.wait_said(&format!("{} continues track 1.", primary.address()));
}

#[test]
fn revived_hash_fields_live_as_long_as_they_had_left() {
    const HOUR_MS: i64 = 3_600_000;
    let folder = TempDir::new().unwrap();
    let (server, archive) = (
        Launch::eagledb().option("dialect", "redis-8.8").start(),
        text(folder.path()),
    );
    let mut client = server.client();
    let _archiver = start_archiver(&server, archive, &QUICK);
    for line in [
        "HSET hash brief 1 long 2 lasting 3",
        &format!("HPEXPIRE hash {HOUR_MS} FIELDS 1 long"),
        "HPEXPIRE hash 8000 FIELDS 1 brief",
    ] {
        must_run(&mut client, line);
    }
    let times = "HPEXPIRETIME hash FIELDS 3 brief long lasting";
    let before = must(&mut client, times);
    let at = shown(wait_archived(&mut client));
    wait_until("the field to expire", LONG, || {
        must(&mut client, "HGET hash brief").is_nil()
    });
    restore(&server, archive, &at, &["--replace", "--revive"]).success();
    let after = must(&mut client, times);
    assert!(
        after.items()[0].int() > before.items()[0].int(),
        "{after:?}"
    );
    assert_eq!(after.items()[1..], before.items()[1..]);
}
