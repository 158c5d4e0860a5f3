//! `eagledb move --by-scan`, from a Redis that forbids replication and CONFIG, as managed services do.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use eagledb_tests::admin::{self, Running};
use eagledb_tests::replicas::{LONG, digest, fill, follow, wait_online};
use eagledb_tests::{Certificates, Client, Launch, Peer, Server, preset, wait_until};

const QUESTION: &str = "Have all writers stopped?";

fn call(client: &mut Client, line: &str) {
    assert_eq!(
        client.call(&Vec::from_iter(line.split(' '))).error(),
        None,
        "{line}"
    );
}

/// A source whose user `shop` may not run the commands in `denied` either, and an empty target.
fn servers(denied: &str) -> (Server, Server) {
    let old = Launch::redis().start();
    fill(&old);
    call(
        &mut old.client(),
        &format!("ACL SETUSER shop on >secret ~* &* +@all -psync -sync -replconf -config {denied}"),
    );
    (old, preset::eagledb().start())
}

fn line(old: &Server, new: &Server, more: &str) -> Vec<String> {
    let (from, to) = (old.address(), new.address());
    let line =
        format!("move --from {from} --to {to} --user shop --pass secret --to-user default {more}");
    line.split_whitespace().map(str::to_owned).collect()
}

fn begin(old: &Server, new: &Server, more: &str) -> Running {
    Running::start(&Vec::from_iter(
        line(old, new, more).iter().map(String::as_str),
    ))
}

/// Changes keys of several types and databases until `stop` is set.
fn write(old: &Server, stop: &AtomicBool) {
    let mut client = old.client();
    for turn in (0..).take_while(|_| !stop.load(Relaxed)) {
        for line in [
            format!("SELECT {}", turn % 2),
            format!("SET key:{} {turn} EX 9999", turn % 300),
            format!("DEL key:{}", turn * 7 % 300),
            format!("HSET big:hash member:{} {turn}", turn % 700),
            format!("RPUSH queue {turn}"),
            "LTRIM queue -400 -1".to_owned(),
            format!("SET brief:{turn} v PX 20"),
        ] {
            call(&mut client, &line);
        }
        std::thread::sleep(std::time::Duration::from_millis(2));
    }
}

/// Moves while `write` runs, and does `last` after it. Returns the command's output.
fn move_amid_writes(old: &Server, new: &Server, last: &str) -> String {
    let stop = AtomicBool::new(false);
    let mut running = std::thread::scope(|scope| {
        scope.spawn(|| write(old, &stop));
        let asked = catch_unwind(AssertUnwindSafe(|| {
            let mut running = begin(old, new, "--by-scan");
            running.wait_said(QUESTION);
            running
        }));
        stop.store(true, Relaxed);
        asked.unwrap()
    });
    call(&mut old.client(), last);
    running.answer("yes");
    let said = running.finish().success();
    wait_until("equal data", LONG, || digest(old) == digest(new));
    said
}

#[test]
fn a_move_amid_writers_leaves_equal_data() {
    let (old, new) = servers("");
    let mut client = old.client();
    call(&mut client, "XGROUP CREATE big:stream late 0");
    let run = |more| {
        admin::run(&Vec::from_iter(
            line(&old, &new, more).iter().map(String::as_str),
        ))
    };
    assert!(
        run("--yes")
            .failure()
            .contains("--by-scan moves without them")
    );
    assert!(
        run("--by-scan --check")
            .success()
            .contains("It can be moved")
    );
    assert_eq!(new.client().call(&["DBSIZE"]).int(), 0);

    // No server reports this change.
    let said = move_amid_writes(
        &old,
        &new,
        "XREADGROUP GROUP late c COUNT 3 STREAMS big:stream >",
    );
    assert!(
        said.contains("STOP ALL WRITERS") && said.contains("found no difference"),
        "{said}"
    );
    let mut copy = new.client();
    assert_eq!(
        copy.call(&["XPENDING", "big:stream", "late"]).items()[0].int(),
        3
    );
    assert_eq!(copy.call(&["FUNCTION", "LIST"]).items().len(), 1);
    assert!(
        run("--by-scan --yes")
            .failure()
            .contains("--replace deletes them")
    );
}

#[test]
fn keyspace_events_serve_where_tracking_is_forbidden() {
    let (old, new) = servers("-client");
    // Without events, only the comparison notices a change.
    let mut running = begin(&old, &new, "--by-scan");
    running.wait_said(QUESTION);
    call(&mut old.client(), "SET unreported 1");
    running.answer("yes");
    let said = running.finish().failure();
    assert!(
        said.contains("cannot check that")
            && said.contains("\"unreported\" of database 0 is missing"),
        "{said}"
    );

    call(&mut new.client(), "FLUSHALL");
    call(&mut old.client(), "CONFIG SET notify-keyspace-events EA");
    move_amid_writes(&old, &new, "SET last 1");
}

#[test]
fn what_cannot_be_followed_ends_the_move_with_its_cause() {
    for (trouble, cause) in [
        ("CLIENT KILL USER shop", "some may have been missed"),
        ("FLUSHDB", "FLUSHALL or FLUSHDB"),
        ("SWAPDB 0 1", "SWAPDB"),
    ] {
        let (old, new) = servers("");
        let mut running = begin(&old, &new, "--by-scan");
        running.wait_said(QUESTION);
        call(&mut old.client(), trouble);
        // Otherwise the command ends by itself.
        if cause == "SWAPDB" {
            running.answer("yes");
        }
        let said = running.finish().failure();
        assert!(said.contains(cause) && said.contains("--replace"), "{said}");
    }
    let (old, new) = servers("-dump");
    assert!(
        begin(&old, &new, "--by-scan --yes")
            .finish()
            .failure()
            .contains("refuses DUMP")
    );
}

#[test]
fn a_replica_that_is_promoted_meanwhile_fails_the_move() {
    let (old, new) = servers("");
    let [promoted, other] = [(); 2].map(|()| Launch::redis().start());
    follow(&promoted, &old);
    wait_online(&old);
    let mut running = begin(&old, &new, "--by-scan");
    running.wait_said(QUESTION);
    call(&mut promoted.client(), "REPLICAOF NO ONE");
    call(&mut promoted.client(), "SET only-here 1");
    // The number of replicas is the same in the end.
    follow(&other, &old);
    running.answer_unless_ended("yes");
    let said = running.finish().failure();
    let cause = format!("the replica {} has left", promoted.address());
    assert!(said.contains(&cause), "{said}");

    let mut running = begin(&old, &new, "--by-scan --replace");
    running.wait_said(QUESTION);
    running.answer("yes");
    assert!(running.finish().success().contains("has all writes"));
}

#[test]
fn a_move_leaves_out_no_search_index() {
    let [old, new] = [(); 2].map(|()| Launch::eagledb().start());
    let (mut from, mut to) = (old.client(), new.client());
    call(&mut from, "ACL SETUSER shop on >secret ~* &* +@all");
    call(&mut from, "FT.CREATE docs SCHEMA n NUMERIC");
    call(&mut from, "HSET doc n 1");
    let refusal = |more| begin(&old, &new, more).finish().failure();
    let said = refusal("--by-scan --check");
    assert!(said.contains("lacks the search index docs"), "{said}");

    call(&mut to, "FT.CREATE docs SCHEMA n NUMERIC");
    let said = refusal("--by-scan --replace --yes");
    assert!(said.contains("--replace would drop"), "{said}");

    let mut running = begin(&old, &new, "--by-scan");
    running.wait_said(QUESTION);
    call(&mut from, "FT.CREATE late SCHEMA n NUMERIC");
    running.answer("yes");
    let said = running.finish().failure();
    assert!(said.contains("lacks the search index late"), "{said}");

    call(&mut to, "FLUSHALL");
    call(&mut to, "FT.CREATE docs SCHEMA n NUMERIC");
    call(&mut to, "FT.CREATE late SCHEMA n NUMERIC");
    let mut running = begin(&old, &new, "--by-scan");
    running.wait_said(QUESTION);
    running.answer("yes");
    assert!(running.finish().success().contains("has all writes"));
    assert_eq!(to.call(&["FT.SEARCH", "docs", "*"]).items()[0].int(), 1);

    let more = "--by-scan --replace --without-indexes --check";
    let said = begin(&old, &new, more).finish().success();
    assert!(said.contains("It can be moved"), "{said}");
}

#[test]
fn writers_that_go_on_are_noticed() {
    let ((old, new), stop) = (servers(""), AtomicBool::new(false));
    let finished = std::thread::scope(|scope| {
        scope.spawn(|| write(&old, &stop));
        let finished = catch_unwind(AssertUnwindSafe(|| {
            let mut running = begin(&old, &new, "--by-scan");
            running.wait_said(QUESTION);
            running.answer("yes");
            running.finish()
        }));
        stop.store(true, Relaxed);
        finished.unwrap()
    });
    assert!(finished.failure().contains("clients still write"));
}

#[test]
fn replace_deletes_no_key_unless_the_old_server_can_be_read() {
    let (old, new) = servers("-dump");
    call(&mut new.client(), "SET precious 1");
    let said = begin(&old, &new, "--by-scan --yes --replace")
        .finish()
        .failure();
    assert_eq!(
        new.client().call(&["EXISTS", "precious"]).int(),
        1,
        "{said}"
    );
}

#[test]
fn a_large_key_that_keeps_changing_is_copied_only_a_few_times() {
    let ((old, new), stop) = (servers(""), AtomicBool::new(false));
    let mut client = old.client();
    call(&mut client, "DEBUG POPULATE 5000");
    let mut running = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Relaxed) {
                call(&mut client, "ZINCRBY big:zset 1 member:1");
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
        });
        let asked = catch_unwind(AssertUnwindSafe(|| {
            let mut running = begin(&old, &new, "--by-scan");
            running.wait_said(QUESTION);
            running
        }));
        stop.store(true, Relaxed);
        asked.unwrap()
    });
    running.answer("yes");
    running.finish().success();
    assert_eq!(digest(&old), digest(&new));
    let figures = client.call(&["INFO", "commandstats"]).text();
    let (_, calls) = figures.split_once("cmdstat_dump:calls=").unwrap();
    let dumps: u64 = calls.split(',').next().unwrap().parse().unwrap();
    // The move may DUMP each key once, and the changing stream twice. Each DUMP of a changed key counts double, because the move looks for
    // that key in both databases.
    assert!(dumps <= 5008 + 2 * 6, "{dumps}");
}

#[test]
fn a_value_that_is_too_large_for_restore_moves_in_pieces_or_is_named() {
    let old = preset::eagledb().option("rdbcompression", "no").start();
    let new = preset::eagledb()
        .option("proto-max-bulk-len", "1mb")
        .start();
    let (mut client, filler) = (old.client(), "x".repeat(4000));
    for at in 0..300 {
        let score = f64::from(at) / 7.0;
        for start in [
            "RPUSH list",
            "SADD set",
            &format!("ZADD zset {score}"),
            &format!("HSET hash {at}"),
            &format!("HSET timed {at}"),
            "XADD stream * field",
        ] {
            call(&mut client, &format!("{start} {at}{filler}"));
        }
    }
    for line in [
        "ZADD zset -inf low",
        "EXPIRE list 9999",
        "HEXPIRE timed 9999 FIELDS 2 7 299",
        // This string is within the size limit, but its DUMP payload is above the limit.
        "SETRANGE string 1048575 x",
    ] {
        call(&mut client, line);
    }
    let (from, to) = (old.address(), new.address());
    let line = ["move", "--from", &from, "--to", &to, "--by-scan"];
    let said = admin::run(&[&line[..], &["--check"]].concat()).failure();
    let causes = ["\"stream\"", "Raise proto-max-bulk-len"];
    assert!(causes.iter().all(|cause| said.contains(cause)), "{said}");

    call(&mut client, "DEL stream");
    let mut running = Running::start(&line);
    running.wait_said(QUESTION);
    call(&mut client, "LPOP list");
    running.answer("yes");
    running.finish().success();
    assert_eq!(digest(&old), digest(&new));
}

#[test]
fn each_side_has_its_own_tls_options() {
    let (one, other) = (Certificates::make(), Certificates::make());
    let [old, same, foreign] = [&one, &one, &other].map(|it| preset::eagledb().tls(it).start());
    let plain = preset::eagledb().start();
    let of_old = one.cli_args().join(" ");
    let of_new = format!(" {}", other.cli_args().join(" ")).replace(" --", " --to-");
    let check = |from: &Server, to: &Server, options: &str| {
        let (from, to) = (from.address(), to.address());
        let line = format!("move --by-scan --check --from {from} --to {to} {options}");
        admin::run(&Vec::from_iter(line.split_whitespace()))
    };
    check(&old, &same, &of_old).success();
    check(&old, &foreign, &format!("{of_old} {of_new}")).success();
    check(&old, &plain, &format!("{of_old} --to-no-tls")).success();
    check(&plain, &foreign, &of_new).success();
    assert!(
        check(&old, &foreign, &of_old)
            .failure()
            .contains("--to-tls")
    );
    for wrong in [
        "--to-tls",
        "--to-cacert file",
        &format!("{of_new} --to-no-tls"),
    ] {
        assert_eq!(check(&plain, &foreign, wrong).code, 2, "{wrong}");
    }
}

#[test]
fn expiry_and_snapshots_are_no_writes() {
    let ours = preset::eagledb();
    let launches = [
        Peer::Redis88.launch(),
        Peer::Valkey91.launch(),
        Some(ours.clone()),
    ];
    std::thread::scope(|scope| {
        for launch in launches.into_iter().flatten() {
            scope.spawn(|| {
                let (old, new) = (launch.start(), ours.clone().start());
                let mut client = old.client();
                // Make a key and a hash field expire every 100 ms. That goes on for longer than `eagledb move` waits for writes to stop.
                for ms in (100..60_000).step_by(100) {
                    call(&mut client, &format!("SET {ms} v PX {ms}"));
                    call(&mut client, &format!("HSETEX hash PX {ms} FIELDS 1 {ms} v"));
                }
                let (from, to) = (old.address(), new.address());
                let mut running =
                    Running::start(&["move", "--from", &from, "--to", &to, "--by-scan"]);
                running.wait_said(QUESTION);
                running.answer("yes");
                call(&mut client, "SAVE");
                running.finish().success();
            });
        }
    });
}

#[test]
fn a_reset_of_the_statistics_is_no_flush_and_hides_no_swap() {
    for swaps in [false, true] {
        let (old, new) = servers("");
        call(&mut old.client(), "FLUSHALL");
        call(&mut old.client(), "SET kept 1");
        let mut running = begin(&old, &new, "--by-scan");
        running.wait_said(QUESTION);
        if swaps {
            call(&mut old.client(), "SWAPDB 0 1");
        }
        call(&mut old.client(), "CONFIG RESETSTAT");
        running.answer("yes");
        if swaps {
            let said = running.finish().failure();
            assert!(said.contains("\"kept\" of database"), "{said}");
        } else {
            running.finish().success();
        }
    }
}

/// Starts a proxy, and returns its port. The proxy forwards connection number `number` to the port `port_of(number)`. It passes the bytes
/// of both directions through `change`.
pub fn proxy(port_of: impl Fn(usize) -> u16 + Send + 'static, change: fn(&mut [u8])) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let relay = move |mut from: TcpStream, mut to: TcpStream| {
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 20];
            while let Ok(len @ 1..) = from.read(&mut buffer) {
                change(&mut buffer[..len]);
                if to.write_all(&buffer[..len]).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        })
    };
    std::thread::spawn(move || {
        for (number, client) in listener.incoming().flatten().enumerate() {
            let server = TcpStream::connect(("127.0.0.1", port_of(number))).unwrap();
            relay(client.try_clone().unwrap(), server.try_clone().unwrap());
            relay(server, client);
        }
    });
    port
}

/// Renames the lines of the databases and of the role in a reply to INFO.
fn hide_databases(bytes: &mut [u8]) {
    for line in ["\ndb0:keys=", "\ndb3:keys=", "\nrole:"] {
        for at in Vec::from_iter(memchr::memmem::find_iter(bytes, line)) {
            bytes[at + 1] = b'x';
        }
    }
}

#[test]
fn keys_that_info_does_not_show_are_moved() {
    let (old, new) = (Launch::redis().start(), preset::eagledb().start());
    let mut client = old.client();
    for line in ["DEBUG POPULATE 300", "SELECT 3", "SET other 1"] {
        call(&mut client, line);
    }
    let port = old.port();
    let from = format!("127.0.0.1:{}", proxy(move |_| port, hide_databases));
    let mut running =
        Running::start(&["move", "--by-scan", "--from", &from, "--to", &new.address()]);
    running.wait_said(QUESTION);
    running.answer("yes");
    running.finish().success();
    assert_eq!(digest(&new), digest(&old));
}

#[test]
fn a_move_from_a_server_that_tells_no_role_suggests_the_scan() {
    let (old, new) = (Launch::redis().start(), preset::eagledb().start());
    let port = old.port();
    let from = format!("127.0.0.1:{}", proxy(move |_| port, hide_databases));
    let running = Running::start(&["move", "--check", "--from", &from, "--to", &new.address()]);
    let said = running.finish().failure();
    assert!(
        said.contains("tells no role") && said.contains("--by-scan") && !said.contains("KeyDB"),
        "{said}"
    );
}
