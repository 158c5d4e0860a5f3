//! A replica for which something was left out is reported and not counted, and `eagledb move` does not hand over to it.

use eagledb_tests::admin::{self, Running};
use eagledb_tests::replicas::{LONG, follow, number, wait_linked, wait_online};
use eagledb_tests::tool::Finished;
use eagledb_tests::{Client, Launch, Peer, Reply, Server, preset, wait_until};

fn call(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(reply.error(), None, "{line}");
    reply
}

fn at_once(launch: Launch) -> Server {
    launch.option("repl-diskless-sync-delay", "0").start()
}

fn run_move(from: &Server, to: &Server, options: &[&str]) -> Finished {
    let ends = ["move", "--from", &from.address(), "--to", &to.address()];
    admin::run(&[&ends[..], options].concat())
}

/// Waits until the first replica has acknowledged all that was written so far.
fn wait_acknowledged(primary: &mut Client) {
    let offset = number(primary, "master_repl_offset");
    wait_until("the acknowledgement", LONG, || {
        // WAIT asks for it.
        call(primary, "WAIT 2 10").assert_no_error();
        let line = primary.info("slave0");
        let mut fields = line.split(',');
        let acknowledged = fields.find_map(|field| field.strip_prefix("offset="));
        acknowledged.is_some_and(|at| at.parse::<u64>().unwrap() >= offset)
    });
}

/// Waits until INFO says `words` of the first replica.
#[track_caller]
fn wait_reported(primary: &Server, words: &str) {
    let mut client = primary.client();
    wait_until(words, LONG, || {
        call(&mut client, "INFO replication").text().contains(words)
    });
}

#[test]
fn a_replica_that_lacks_something_is_not_counted_until_a_snapshot_has_brought_it() {
    let (mut primary, old) = (at_once(Launch::eagledb()), Launch::redis().start());
    follow(&old, &primary);
    let mut client = primary.client();
    // None of these loses anything at Redis 7.0.
    for line in [
        "HSETEX hash FIELDS 1 f v",
        "MSET a 3 b 1",
        "BITOP DIFF c a b",
        "SET gone 1",
        "BITOP ONE gone none",
    ] {
        call(&mut client, line).assert_no_error();
    }
    assert_eq!(call(&mut client, "WAIT 1 60000").int(), 1);
    for line in ["MGET a b c gone", "HGETALL hash"] {
        assert_eq!(call(&mut old.client(), line), call(&mut client, line));
    }
    assert!(client.info("older_replica0").contains("copy=whole"));

    call(&mut client, "ARSET array 0 x").assert_no_error();
    call(&mut client, "ARSET array 1 y").assert_no_error();
    wait_acknowledged(&mut client);
    assert_eq!(call(&mut client, "WAIT 1 10").int(), 0);
    wait_reported(
        &primary,
        "copy=incomplete,keys_left_out=0,writes_left_out=2,lacks=arrays",
    );
    let health = call(&mut client, "INFO health").text();
    assert!(
        health.contains("not a full copy: its version cannot hold arrays"),
        "{health}"
    );
    assert!(
        primary
            .log()
            .contains("is not a full copy: it lacks arrays")
    );
    let refusal = client.call(&["FAILOVER", "TO", "127.0.0.1", &old.port().to_string()]);
    assert!(refusal.expect_error().contains("lacks data"));
    call(&mut client, "CONFIG SET min-replicas-to-write 1").assert_no_error();
    assert!(
        client
            .call(&["SET", "a", "1"])
            .expect_error()
            .starts_with("NOREPLICAS")
    );
    call(&mut client, "CONFIG SET min-replicas-to-write 0").assert_no_error();

    // Neither a new connection nor a restart of the primary forgets it.
    call(&mut client, "CLIENT KILL TYPE replica").assert_no_error();
    wait_reported(
        &primary,
        "copy=incomplete,keys_left_out=1,writes_left_out=2",
    );
    primary.kill9();
    primary.start();
    wait_reported(
        &primary,
        "copy=incomplete,keys_left_out=1,writes_left_out=0",
    );
    let mut client = primary.client();
    assert_eq!(number(&mut client, "sync_full"), 0);

    call(&mut client, "DEL array").assert_no_error();
    call(&mut client, "CLIENT KILL TYPE replica").assert_no_error();
    wait_reported(&primary, "copy=whole");
    assert_eq!(number(&mut client, "sync_full"), 1);
    assert_eq!(call(&mut client, "WAIT 1 60000").int(), 1);
}

#[test]
fn keys_that_a_snapshot_lacks_are_counted() {
    for diskless in ["yes", "no"] {
        let primary = at_once(Launch::eagledb().option("repl-diskless-sync", diskless));
        let mut client = primary.client();
        for line in ["SET plain 1", "ARSET one 0 x", "ARSET two 0 x"] {
            call(&mut client, line).assert_no_error();
        }
        let old = Launch::redis().start();
        follow(&old, &primary);
        wait_online(&primary);
        wait_acknowledged(&mut client);
        assert_eq!(call(&mut client, "WAIT 1 10").int(), 0);
        wait_reported(
            &primary,
            "copy=incomplete,keys_left_out=2,writes_left_out=0",
        );
    }
}

#[test]
fn arrays_go_back_to_redis_8_8() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let (old, new) = (at_once(redis.clone()), at_once(preset::eagledb()));
    call(&mut old.client(), "ARSET before 0 x").assert_no_error();
    run_move(&old, &new, &["--yes"]).success();
    let mut client = new.client();
    call(&mut client, "ARSET before 1 y").assert_no_error();
    call(&mut client, "ARSET after 0 z").assert_no_error();
    let assert_has_arrays = |server: &Server| {
        let mut client = server.client();
        assert_eq!(client.info("role"), "master");
        assert_eq!(
            client.call(&["ARGET", "before", "1"]).bytes(),
            Some(&b"y"[..])
        );
        assert_eq!(
            client.call(&["ARGET", "after", "0"]).bytes(),
            Some(&b"z"[..])
        );
    };
    run_move(&new, &old, &["--yes"]).success();
    assert_has_arrays(&old);

    // This replica was set up by hand, and has been without arrays so far.
    let (source, target) = (at_once(preset::eagledb()), at_once(redis));
    call(&mut source.client(), "ARSET before 0 x y").assert_no_error();
    follow(&target, &source);
    call(&mut source.client(), "ARSET after 0 z").assert_no_error();
    run_move(&source, &target, &["--yes"]).success();
    assert_has_arrays(&target);
}

#[test]
fn there_is_no_handover_to_a_server_that_cannot_hold_everything() {
    let (source, target) = (at_once(preset::eagledb()), at_once(Launch::redis()));
    let mut client = source.client();
    call(&mut client, "HSETEX hash EX 1000 FIELDS 1 f v").assert_no_error();
    call(&mut client, "CONFIG RESETSTAT").assert_no_error();
    call(&mut target.client(), "SET own 1").assert_no_error();
    for options in [&["--replace", "--check"], &["--replace", "--yes"]] {
        let said = run_move(&source, &target, options).failure();
        assert!(
            said.contains("does not have the expiry of hash fields; the key \"hash\""),
            "{said}"
        );
        assert_eq!(call(&mut target.client(), "GET own").text(), "1");
    }
    call(&mut client, "DEL hash").assert_no_error();

    // The write comes after all checks, while the command waits for its answer.
    let ends = [
        "move",
        "--from",
        &source.address(),
        "--to",
        &target.address(),
        "--replace",
    ];
    let mut running = Running::start(&ends);
    running.wait_said("Type yes");
    call(&mut client, "ARSET array 0 x").assert_no_error();
    running.answer("yes");
    let said = running.finish().failure();
    assert!(said.contains("it lacks arrays"), "{said}");
    assert_eq!(client.info("role"), "master");

    call(&mut client, "DEL array").assert_no_error();
    call(&mut client, "CONFIG RESETSTAT").assert_no_error();
    wait_linked(&target);
    run_move(&source, &target, &["--yes"]).success();
    assert_eq!(target.client().info("role"), "master");
}

#[test]
fn a_move_names_what_differs_and_what_a_restart_loses() {
    let old = at_once(
        Launch::redis()
            .option("requirepass", "secret")
            .option("maxmemory", "1gb"),
    );
    // Clear `maxmemory` and `masterauth` explicitly, because a preset would set both on the new server.
    let new = preset::eagledb()
        .option("maxmemory", "0")
        .option("masterauth", "")
        .option("requirepass", "secret")
        .option("dialect", "valkey-9.1");
    let new = at_once(new);
    let said = run_move(&old, &new, &["--yes", "--pass", "secret"]).success();
    for words in [
        "dialect redis-7.0, and the new one in valkey-9.1",
        "maxmemory is 1.00G at the old server and not set at the new one",
        &format!(
            "`masterauth` was set at {} only until a restart",
            new.address()
        ),
        &format!(
            "`masterauth` was set at {} only until a restart",
            old.address()
        ),
    ] {
        assert!(said.contains(words), "{words}\n{said}");
    }
}
