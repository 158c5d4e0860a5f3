//! A single server as a standby, and the commands of `eagle-server/docs/standby.md`.

use eagledb_tests::archives::{
    assert_same, facts, now_ms, promote, shown, standby, start_archiver, start_follower, text,
    time_after, wait_applied, wait_archived,
};
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::replicas::{LONG, fill};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Launch, preset, wait_until};
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tempfile::TempDir;

#[test]
fn a_standby_refuses_every_way_to_write() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    must_run(&mut client, "SET key 1");
    let mut blocked = server.client();
    blocked.send(&["BLPOP", "queue", "0"]).unwrap();
    blocked.flush().unwrap();
    wait_until("a client to block", LONG, || {
        client.info("blocked_clients") == "1"
    });
    let apply = [
        "ARCHIVE",
        "APPLY",
        "position",
        "",
        "1",
        "*2\r\n$4\r\nINCR\r\n$3\r\nkey\r\n",
    ];
    assert!(
        client
            .call(&apply)
            .expect_error()
            .contains("standby-mode is off")
    );

    must_run(&mut client, "CONFIG SET standby-mode yes");
    assert!(blocked.receive().unwrap().error().is_some());
    let script = "return redis.call('SET', 'key', 2)";
    let replies = client.pipeline(&[
        vec!["GET", "key"],
        vec!["SET", "key", "2"],
        vec!["EVAL", script, "0"],
        vec!["FLUSHALL"],
        vec!["MULTI"],
        vec!["INCR", "key"],
        vec!["EXEC"],
    ]);
    for at in [1, 2, 3, 5] {
        assert!(
            replies[at].expect_error().contains("READONLY"),
            "{replies:?}"
        );
    }

    // A batch runs once, and wholly or not at all.
    for _ in 0..2 {
        assert_eq!(client.call(&apply).text(), "1");
    }
    let failing = format!("{}*3\r\n$5\r\nLPUSH\r\n$3\r\nkey\r\n$1\r\nx\r\n", apply[5]);
    for requests in [&failing, &apply[5][..10], "*0\r\n", "*1\r\n$4\r\nINCR\r\n"] {
        client
            .call(&["ARCHIVE", "APPLY", "position", "1", "2", requests])
            .expect_error();
    }
    assert_eq!(must(&mut client, "GET key").text(), "2");
    assert_eq!(must(&mut client, "GET position").text(), "1");
    must_run(&mut client, "ARCHIVE REPORT reloading 1");
    assert!(
        client
            .call(&["GET", "key"])
            .expect_error()
            .starts_with("LOADING")
    );
}

#[test]
fn maxmemory_applies_to_a_standby_only_after_its_promotion() {
    let folder = TempDir::new().unwrap();
    let (server, archive) = (Launch::eagledb().start(), text(folder.path()));
    let mut client = server.client();
    // A new index may exceed `maxmemory` by 16 MiB.
    let value = "x".repeat(1 << 20);
    for key in 0..20 {
        client.call(&["SET", &key.to_string(), &value]).assert_ok();
    }
    must_run(&mut client, "HSET doc t word");
    must_run(&mut client, "FT.CREATE early SCHEMA t TEXT");
    let _archiver = start_archiver(&server, archive, &[]);
    let second = standby().option("maxmemory", "1mb").start();
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has");
    let mut copy = second.client();
    must_run(&mut client, "FT.CREATE late SCHEMA t TEXT");
    wait_applied(&mut copy);

    let search = "FT.SEARCH late word";
    assert_eq!(must(&mut copy, search), must(&mut client, search));
    for line in ["MULTI", "HGET doc t", "EXEC"] {
        assert_eq!(must(&mut copy, line), must(&mut client, line));
    }
    let script = "#!lua\nreturn redis.call('SET', 'key', 1)";
    let writes = [vec!["SET", "key", "1"], vec!["EVAL", script, "0"]];
    for reply in copy.pipeline(&writes) {
        assert!(reply.expect_error().starts_with("READONLY"), "{reply:?}");
    }
    let health = must(&mut copy, "INFO health").text();
    assert!(!health.contains("maxmemory"), "{health}");

    promote(&second, archive, &["--from", &server.address()]).success();
    for reply in copy.pipeline(&writes) {
        assert!(reply.expect_error().starts_with("OOM"), "{reply:?}");
    }
    assert_same(&facts([client]), &facts([copy]));
}

#[test]
fn a_server_that_is_no_standby_is_not_overwritten() {
    let folder = TempDir::new().unwrap();
    let (server, archive) = (Launch::eagledb().start(), text(folder.path()));
    let _archiver = start_archiver(&server, archive, &[]);
    let said = start_follower(&server, archive, &[]).finish().failure();
    assert!(said.contains("is no standby"), "{said}");
    assert!(
        promote(&server, archive, &[])
            .failure()
            .contains("is no standby")
    );
}

#[test]
fn a_delayed_standby_keeps_expired_keys_for_their_later_writes_and_stops_before_a_mistake() {
    let folder = TempDir::new().unwrap();
    let (server, archive) = (Launch::eagledb().start(), text(folder.path()));
    let _archiver = start_archiver(&server, archive, &[]);
    let mut client = server.client();
    must_run(&mut client, "SET lease 1 PX 6000");
    let leased_ms = wait_archived(&mut client);
    assert_eq!(must(&mut client, "PERSIST lease").int(), 1);
    must_run(&mut client, "INCR lease");
    let good_ms = wait_archived(&mut client);
    must_run(&mut client, "FLUSHALL");
    wait_archived(&mut client);

    // The standby is loaded as of a time when the key had a lease, which has ended by now.
    wait_until("the lease to end", LONG, || now_ms() > leased_ms + 6000);
    let second = standby().start();
    let delay = format!("{}ms", now_ms() - leased_ms + 1000);
    let mut follower = start_follower(&second, archive, &["--delay", &delay]);
    follower.wait_said("The standby has");
    follower.signal(Signal::STOP);
    let said = promote(&second, archive, &["--at", &shown(good_ms)]).success();
    assert_eq!(time_after(&said, "complete up to "), good_ms);
    assert_eq!(must(&mut second.client(), "INCR lease").int(), 3);
    assert_eq!(must(&mut second.client(), "DBSIZE").int(), 1);
    follower.signal(Signal::CONT);
    assert!(follower.finish().success().contains("has been promoted"));
}

#[test]
fn nothing_is_applied_twice_amid_kills_and_the_sites_swap_without_loss() {
    let mut reader = Reader::new(&[], &["/archives/east", "/archives/west"]);
    let (east, mut west) = (
        preset::eagledb().config_file("").start(),
        preset::eagledb()
            .option("standby-mode", "yes")
            .config_file("")
            .start(),
    );
    reader.replace("east:6379", east.address());
    reader.replace("-h west", format!("-p {}", west.port()));
    let (first, second) = (reader.path().join("east"), reader.path().join("west"));
    fill(&east);
    let _archiver = start_archiver(&east, text(&first), &[]);
    let mut follower = start_follower(&west, text(&first), &[]);
    follower.wait_said("The standby has");

    let is_over = AtomicBool::new(false);
    let acknowledged = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let (mut client, mut acknowledged) = (east.client(), 0);
            while !is_over.load(Relaxed) {
                let replies = client.pipeline(&vec![vec!["INCR", "count"]; 5]);
                acknowledged += replies.iter().filter(|it| it.error().is_none()).count();
                std::thread::sleep(std::time::Duration::from_millis(2));
            }
            acknowledged
        });
        let promoted = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for _ in 0..2 {
                wait_applied(&mut west.client());
                follower.signal(Signal::KILL);
                follower = start_follower(&west, text(&first), &[]);
                wait_applied(&mut west.client());
                west.kill9();
                west.start();
            }
            reader.follow(&Page("standby.md").block("swap the sites"))
        }));
        is_over.store(true, Relaxed);
        assert!(promoted.unwrap().contains("Promoted with all writes"));
        writer.join().unwrap()
    });
    let said = follower.finish().success();
    assert!(!said.contains("is loaded"), "{said}");
    assert_eq!(
        must(&mut west.client(), "GET count").text(),
        acknowledged.to_string()
    );
    assert_same(&facts([east.client()]), &facts([west.client()]));
    let rewritten = std::fs::read_to_string(east.config_path()).unwrap();
    assert!(rewritten.contains("standby-mode yes"), "{rewritten}");

    must_run(&mut west.client(), "SET written-in-the-west 1");
    let _archiver = start_archiver(&west, text(&second), &[]);
    let said = start_follower(&east, text(&second), &[]).finish().failure();
    assert!(said.contains("has keys of its own"), "{said}");
    let said = promote(&east, text(&second), &[]).failure();
    assert!(said.contains("has keys of its own"), "{said}");
    let _follower = start_follower(&east, text(&second), &["--replace"]);
    wait_applied(&mut east.client());
    assert_same(&facts([west.client()]), &facts([east.client()]));
}

#[test]
fn a_temporary_index_lasts_on_a_standby_as_long_as_on_its_source() {
    let folder = TempDir::new().unwrap();
    let (server, archive) = (Launch::eagledb().start(), text(folder.path()));
    let _archiver = start_archiver(&server, archive, &[]);
    let second = standby().start();
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has");
    let (mut client, mut copy) = (server.client(), second.client());
    must_run(&mut client, "HSET doc t word");
    must_run(&mut client, "FT.CREATE i TEMPORARY 5 SCHEMA t TEXT");
    let mut arrived_ms = None;
    wait_until("the standby's index to be idle for long", LONG, || {
        must_run(&mut client, "FT.SEARCH i word");
        if arrived_ms.is_none() && !must(&mut copy, "FT._LIST").items().is_empty() {
            arrived_ms = Some(now_ms());
        }
        arrived_ms.is_some_and(|ms| now_ms() > ms + 6000)
    });
    assert_eq!(must(&mut copy, "EXISTS doc").int(), 1);
    wait_until("the source's drop to arrive", LONG, || {
        must(&mut copy, "FT._LIST").items().is_empty() && must(&mut copy, "EXISTS doc").int() == 0
    });
}
