//! `eagledb move` for single servers: under load, with obstacles, and cut short. `moving.rs` runs its page.

use eagledb_tests::admin::{self, Running};
use eagledb_tests::replicas::{LONG, assert_same, fill, follow};
use eagledb_tests::sketches::must;
use eagledb_tests::tls::Certificates;
use eagledb_tests::tool::Finished;
use eagledb_tests::{Client, Launch, Line, Reply, Server, preset, wait_until};
use rustix::process::Signal;
use std::io::{self, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

fn old_server() -> Launch {
    Launch::redis().option("repl-diskless-sync-delay", "0")
}

fn run(from: &Server, to: &Server, options: &[&str]) -> Finished {
    admin::run(
        &[
            &["move", "--from", &from.address(), "--to", &to.address()],
            options,
        ]
        .concat(),
    )
}

/// Starts a move, and waits for its question.
fn until_asked(from: &Server, to: &Server, options: &[&str]) -> Running {
    let mut running = Running::start(
        &[
            &["move", "--from", &from.address(), "--to", &to.address()],
            options,
        ]
        .concat(),
    );
    running.wait_said("Type yes");
    running
}

fn signed_in(server: &Server, password: &str) -> Client {
    let mut client = server.client();
    client.call(&["AUTH", password]).assert_ok();
    client
}

/// Counts up until the server refuses. Returns the last number that it has acknowledged.
fn count_up(mut client: Client) -> i64 {
    let mut acknowledged = 0;
    loop {
        match client.try_call(&["INCR", "counter"]) {
            Ok(Reply::Int(number)) => acknowledged = number,
            _ => return acknowledged,
        }
        std::thread::sleep(std::time::Duration::from_micros(200));
    }
}

#[test]
fn users_are_copied_on_request() {
    let old = Launch::redis()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let new = preset::eagledb().start();
    let rules = ["ACL", "SETUSER", "shop", "on", ">word", "~shop:*", "+@read"];
    old.client().call(&rules).assert_ok();
    let (from, to) = (old.address(), new.address());
    let said = admin::run(&[
        "move",
        "--from",
        &from,
        "--to",
        &to,
        "--yes",
        "--copy-users",
    ])
    .success();
    assert!(said.contains("only until a restart"), "{said}");
    let mut client = new.client();
    client.call(&["AUTH", "shop", "word"]).assert_ok();
    assert!(client.call(&["GET", "shop:1"]).is_nil());
    assert!(
        client
            .call(&["GET", "other"])
            .expect_error()
            .starts_with("NOPERM")
    );
}

#[test]
fn no_acknowledged_write_is_lost_there_or_back() {
    // The second is as a server before 6.2, and would go on taking writes as a replica.
    let without_failover =
        old_server().config_file("rename-command FAILOVER \"\"\nreplica-read-only no\n");
    for launch in [old_server(), without_failover] {
        let old = (
            launch.option("requirepass", "old-secret").start(),
            "old-secret",
        );
        let new = (
            preset::eagledb()
                .option("requirepass", "new-secret")
                .start(),
            "new-secret",
        );
        for ((from, from_password), (to, to_password)) in [(&old, &new), (&new, &old)] {
            let mut client = signed_in(from, from_password);
            let counted = client.call(&["INCR", "counter"]).int();
            let writer = signed_in(from, from_password);
            let writer = std::thread::spawn(move || count_up(writer));
            let mut running = until_asked(
                from,
                to,
                &["--pass", from_password, "--to-pass", to_password],
            );
            let line = std::fs::read_to_string(format!(
                "/proc/{}/cmdline",
                running.pid().as_raw_nonzero()
            ))
            .unwrap();
            assert!(
                line.contains("move --from") && !line.contains("secret"),
                "{line}"
            );
            wait_until("the writer", LONG, || {
                client.call(&["INCRBY", "counter", "0"]).int() > counted
            });
            running.answer("yes");
            let said = running.finish().success();
            let way_back = format!("move --from {} --to {}", to.address(), from.address());
            assert!(
                said.contains(&way_back) && !said.contains("secret"),
                "{said}"
            );
            let acknowledged = writer.join().unwrap();
            assert_eq!(
                signed_in(to, to_password)
                    .call(&["INCRBY", "counter", "0"])
                    .int(),
                acknowledged
            );
            assert_eq!(client.info("master_link_status"), "up");
        }
    }
}

#[test]
fn a_move_that_is_cut_short_goes_on_where_it_was() {
    let (old, new) = (old_server().start(), preset::eagledb().start());
    fill(&old);
    run(&old, &new, &["--check"]).success();
    assert_eq!(new.client().info("role"), "master");
    let snapshots = || old.client().info_number("stats", "sync_full").unwrap();
    let before = snapshots();
    // The end of the input is no answer.
    let declined = run(&old, &new, &[]);
    assert!(
        declined.code == 3 && declined.text.contains("keeps replicating"),
        "{declined:?}"
    );
    let running = until_asked(&old, &new, &[]);
    running.signal(Signal::INT);
    assert_eq!(running.finish().code, 130);
    assert_same(&old, &new);
    run(&old, &new, &["--yes"]).success();
    assert_eq!(snapshots(), before + 1);
    assert!(
        run(&old, &new, &["--yes"])
            .success()
            .contains("made already")
    );
    assert_same(&new, &old);
}

#[test]
fn all_obstacles_are_named_and_nothing_is_changed() {
    let old = old_server().start();
    fill(&old);
    let mut client = old.client();
    client
        .call(&[
            "ACL",
            "SETUSER",
            "shop",
            "on",
            "nopass",
            "+@all",
            "-psync",
            "-replconf",
        ])
        .assert_ok();
    let new = preset::eagledb()
        .option("databases", "1")
        .config_file("rename-command RPUSH \"\"\n")
        .start();
    new.client().call(&["SET", "own", "1"]).assert_ok();
    let said = run(
        &old,
        &new,
        &["--yes", "--user", "shop", "--to-user", "default"],
    )
    .failure();
    let causes = [
        "--by-scan",
        "has 1 key",
        "does not allow replication",
        "write with RPUSH",
        "database 1",
        "lacks: shop",
    ];
    for cause in causes {
        assert!(said.contains(cause), "{cause}\n{said}");
    }
    assert_eq!(new.client().call(&["GET", "own"]).text(), "1");
    assert_eq!(client.info("sync_full"), "0");
    assert!(run(&old, &old, &[]).failure().contains("the same server"));
    let replica = preset::eagledb().start();
    follow(&replica, &old);
    assert!(
        run(&replica, &new, &["--replace"])
            .failure()
            .contains("is a replica")
    );
}

#[test]
fn there_is_no_handover_to_a_server_that_has_left_out_a_write() {
    let old = old_server().start();
    let new = preset::eagledb()
        .config_file("rename-command RPUSH \"\"\n")
        .start();
    let mut running = until_asked(&old, &new, &[]);
    old.client()
        .call(&["RPUSH", "list", "lost"])
        .assert_no_error();
    running.answer("yes");
    assert!(
        running
            .finish()
            .failure()
            .contains("has refused 1 of the old server's writes")
    );
    assert_eq!(old.client().info("role"), "master");
}

#[test]
fn the_old_server_stays_the_primary_if_it_cannot_reach_the_new_one() {
    let old = old_server().start();
    let line = Line::to(old.port());
    let nowhere = eagledb_tests::port::Port::claim();
    let new = preset::eagledb()
        .option("replica-announce-port", &nowhere.number().to_string())
        .option("requirepass", "secret")
        .start();
    let options = [
        "--yes",
        "--to-pass",
        "secret",
        "--follow",
        &line.port().to_string(),
    ];
    let said = run(&old, &new, &options).failure();
    assert!(said.contains("is still the primary"), "{said}");
    let mut client = old.client();
    client.call(&["SET", "taken", "again"]).assert_ok();
    assert_eq!(
        client.call(&["CONFIG", "GET", "masterauth"]).items()[1].text(),
        ""
    );
    let mut replica = signed_in(&new, "secret");
    assert_eq!(replica.info("master_port"), line.port().to_string());
}

#[test]
fn a_server_that_ends_before_the_handover_changes_no_role() {
    let (old, mut new) = (old_server().start(), preset::eagledb().start());
    let mut running = until_asked(&old, &new, &[]);
    new.kill9();
    running.answer("yes");
    assert!(
        running
            .finish()
            .failure()
            .contains("The old server was not changed")
    );
    old.client().call(&["SET", "still", "taken"]).assert_ok();
}

#[test]
fn servers_that_speak_only_tls_are_moved() {
    let certificates = Certificates::make();
    let [old, new] = [old_server(), preset::eagledb()].map(|launch| {
        launch
            .tls(&certificates)
            .option("tls-replication", "no")
            .start()
    });
    fill(&old);
    let given = certificates.cli_args();
    let options: Vec<&str> = given.iter().map(String::as_str).chain(["--yes"]).collect();
    assert!(
        run(&old, &new, &options)
            .failure()
            .contains("`tls-replication yes` at both")
    );
    for server in [&old, &new] {
        server
            .client()
            .call(&["CONFIG", "SET", "tls-replication", "yes"])
            .assert_ok();
    }
    for (from, to) in [(&old, &new), (&new, &old)] {
        assert!(run(from, to, &options).success().contains(&given.join(" ")));
        assert_same(to, from);
    }
}

#[test]
fn the_warning_of_unknown_commands_leaves_out_what_nodes_send_each_other() {
    let old = preset::eagledb()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let mut client = old.client();
    client
        .call(&["CLIENT", "ROUTING", "REDIRECT"])
        .assert_no_error();
    client.call(&["FT._LIST"]).assert_no_error();
    client
        .call(&["BF.EXISTS", "filter", "item"])
        .assert_no_error();
    assert!(client.info("cmdstat_client|routing").starts_with("calls=1"));
    let said = run(&old, &Launch::redis().start(), &["--check"]).success();
    assert!(
        said.contains("BF.EXISTS") && !said.contains("ROUTING") && !said.contains("FT._LIST"),
        "{said}"
    );
}

#[test]
fn the_check_names_a_line_that_turns_the_log_off() {
    let old = old_server().start();
    for (file, is_named) in [
        ("", false),
        ("appendonly no", true),
        ("appendonly no\npreset durable", false),
        ("appendonly no\nsave ''", false),
        ("appendonly no\npreset cache\nsave 3600 1", false),
    ] {
        let new = Launch::eagledb().with_default_snapshots();
        let said = run(&old, &new.config_file(file).start(), &["--check"]).success();
        assert_eq!(said.contains("`appendonly no`"), is_named, "{file}: {said}");
    }
}

#[test]
fn a_replica_with_other_data_does_not_take_over() {
    let launch = preset::eagledb()
        .option("replica-read-only", "no")
        .option("repl-diskless-sync-delay", "0");
    let [old, new] = [launch.clone(), launch].map(Launch::start);
    let cases = [
        ("SET gone 1", "DEL gone"),
        ("DEL extra", "SET extra 1"),
        ("SET timed 1 EX 9999", "PERSIST timed"),
        ("SETRANGE long 100000 x", "APPEND long x"),
        ("HSET hash a 1 b 2", "HSET hash a 2 b 1"),
        ("ZADD zset 1 a", "ZADD zset 1.000001 a"),
        ("JSON.SET document $ [1]", "JSON.SET document $ [2]"),
        ("TS.ADD series 1 1", "TS.ADD series 0 1"),
        ("BF.ADD filter a", "BF.ADD filter b"),
    ];
    let write = |server: &Server, line| {
        let mut client = server.client();
        must(&mut client, "SELECT 2").assert_no_error();
        must(&mut client, line).assert_no_error();
    };
    cases.iter().for_each(|(line, _)| write(&old, line));
    let mut running = until_asked(&old, &new, &[]);
    cases.iter().for_each(|(_, line)| write(&new, line));
    running.answer("yes");
    for said in [
        running.finish().failure(),
        run(&old, &new, &["--yes"]).failure(),
    ] {
        for (line, _) in cases {
            let key = line.split(' ').nth(1).unwrap();
            assert!(
                said.contains(&format!("\"{key}\" of database 2")),
                "{key}: {said}"
            );
        }
    }
    assert_eq!(old.client().info("role"), "master");
    run(&old, &new, &["--yes", "--no-compare"]).success();
}

/// The address of a relay to `redis` that reports the module for time series as Redis Stack 7.4 does.
fn with_old_module(redis: &Server) -> String {
    const INFO: &str = r"return redis.call('info') .. 'module:name=timeseries,ver=11202\r\n'";
    const LIST: &str =
        "return {{'name', 'timeseries', 'ver', 11202, 'args', {'COMPACTION_POLICY', 'max:1s:0'}}}";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let target = redis.address();
    let relay = move |mut client: TcpStream| {
        let mut server = TcpStream::connect(&target)?;
        let mut requests = BufReader::new(client.try_clone()?);
        let mut replies = server.try_clone()?;
        std::thread::spawn(move || io::copy(&mut replies, &mut client));
        while let Ok(request) = Reply::read(&mut requests) {
            let words: Vec<_> = request.items().iter().map(Reply::text).collect();
            let line = match words.join(" ").as_str() {
                "INFO" => format!("EVAL {INFO:?} 0\r\n"),
                "MODULE LIST" => format!("EVAL {LIST:?} 0\r\n"),
                _ => {
                    Vec::from_iter(words.iter().map(|word| format!("{word:?}"))).join(" ") + "\r\n"
                }
            };
            server.write_all(line.as_bytes())?;
        }
        server.shutdown(Shutdown::Both)
    };
    std::thread::spawn(move || listener.incoming().try_for_each(|client| relay(client?)));
    address
}

#[test]
fn the_arguments_and_the_version_of_a_module_are_checked_first() {
    let redis = old_server().start();
    let stack = with_old_module(&redis);
    let ours = preset::eagledb()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let run =
        |from: &str, to: &str, option| admin::run(&["move", "--from", from, "--to", to, option]);
    let said = run(&stack, &ours.address(), "--check").failure();
    assert!(
        said.contains("`ts-compaction-policy` is \"max:1s:0\"") && said.contains("1.12.2"),
        "{said}"
    );
    let mut client = ours.client();
    must(&mut client, "CONFIG SET ts-compaction-policy MAX:1000m:0").assert_no_error();
    run(&stack, &ours.address(), "--check").success();
    must(&mut client, "TS.ADD plain 1 1").assert_no_error();
    must(&mut client, "CONFIG RESETSTAT").assert_no_error();
    run(&ours.address(), &stack, "--check").success();
    must(&mut client, "TS.ADD later 1 nan").assert_no_error();
    must(&mut client, "CONFIG RESETSTAT").assert_no_error();
    for option in ["--check", "--yes"] {
        let said = run(&ours.address(), &stack, option).failure();
        assert!(
            said.contains("\"later\" needs 8.6.0") && said.contains("Nothing was changed"),
            "{said}"
        );
    }
}

#[test]
fn a_refused_read_is_reported_with_the_server_and_its_error() {
    let (old, new) = (old_server().start(), preset::eagledb().start());
    must(&mut old.client(), "RPUSH list a").assert_no_error();
    must(&mut old.client(), "ACL SETUSER default -lrange").assert_ok();
    let said = run(&old, &new, &["--yes"]).success();
    let words = format!("\"list\": {} refused a read: NOPERM", old.address());
    assert!(said.contains(&words), "{said}");
}
