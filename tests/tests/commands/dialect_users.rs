//! Tests of ACL as Redis 8.0 and Valkey 9.1 implement it, including the bugs of Redis 7.0 that they fixed. The expected replies come from
//! those servers.

use eagledb_tests::{Client, Launch, Reply, Server, wait_until};
use std::time::Duration;

fn start(dialect: &str) -> Server {
    Launch::eagledb().option("dialect", dialect).start()
}

/// Runs a command whose words are separated by spaces.
fn run(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

fn logged_in(server: &Server, user: &str) -> Client {
    let mut client = server.client();
    client.call(&["AUTH", user, "any"]).assert_ok();
    client
}

/// The value of `name` in a reply of names and values.
fn field(reply: &Reply, name: &str) -> Reply {
    let mut pairs = reply.items().chunks(2);
    pairs.find(|pair| pair[0].text() == name).expect(name)[1].clone()
}

#[test]
fn rules_are_shown_as_the_dialect_does() {
    for (dialect, shown) in [
        (
            "redis-8.0",
            "user u on sanitize-payload resetchannels -@all +@hash +config -get",
        ),
        (
            "valkey-9.1",
            "user u on resetchannels -@all +@hash +config -get",
        ),
    ] {
        let server = start(dialect);
        let mut admin = server.client();
        run(
            &mut admin,
            "ACL SETUSER u on +get +config|get +@HASH +config -get",
        )
        .assert_ok();
        assert_eq!(run(&mut admin, "ACL LIST").items()[1].text(), shown);
    }
}

#[test]
fn denials_are_named_numbered_and_counted() {
    let server = start("redis-8.0");
    let mut admin = server.client();
    run(&mut admin, "ACL SETUSER u on nopass ~a +get").assert_ok();
    let mut client = logged_in(&server, "u");
    let no_command = "NOPERM User u has no permissions to run the 'set' command";
    assert_eq!(run(&mut client, "SET a 1").expect_error(), no_command);
    assert_eq!(
        run(&mut client, "GET b").expect_error(),
        "NOPERM No permissions to access a key"
    );
    let first = run(&mut admin, "ACL LOG").items()[1].clone();
    run(&mut client, "SET a 1").expect_error();
    let log = run(&mut admin, "ACL LOG");
    let ids = log
        .items()
        .iter()
        .map(|entry| field(entry, "entry-id").int());
    assert_eq!(ids.collect::<Vec<_>>(), [0, 1]);
    let created = |entry: &Reply| field(entry, "timestamp-created").int();
    assert_eq!(created(&log.items()[0]), created(&first));
    assert!(field(&log.items()[0], "timestamp-last-updated").int() >= created(&first));
    assert_eq!(admin.info("acl_access_denied_cmd"), "2");
    assert_eq!(admin.info("acl_access_denied_key"), "1");
    run(&mut admin, "CONFIG RESETSTAT").assert_ok();
    assert_eq!(admin.info("acl_access_denied_cmd"), "0");
}

#[test]
fn a_user_reaches_only_its_databases() {
    let server = start("valkey-9.1");
    let mut admin = server.client();
    run(&mut admin, "ACL SETUSER u on nopass ~* +@all db=2,1").assert_ok();
    assert_eq!(
        field(&run(&mut admin, "ACL GETUSER u"), "databases").text(),
        "db=1,2"
    );
    let mut client = logged_in(&server, "u");
    let refused = |client: &mut Client, line: &str| {
        let error = run(client, line).expect_error();
        assert_eq!(error, "NOPERM No permissions to access database", "{line}");
    };
    for line in [
        "GET a",
        "DBSIZE",
        "MOVE a 1",
        "COPY a b DB 1",
        "SELECT 0",
        "WATCH a",
    ] {
        refused(&mut client, line);
    }
    // In a transaction, what counts is the database that it selects.
    run(&mut client, "MULTI").assert_ok();
    run(&mut client, "SELECT 1").assert_no_error();
    run(&mut client, "SET a 1").assert_no_error();
    run(&mut client, "EXEC").items()[1].assert_ok();
    for line in [
        "FLUSHALL",
        "SWAPDB 1 0",
        "MOVE a 3",
        "COPY a b DB 2 REPLACE DB 0",
    ] {
        refused(&mut client, line);
    }
    let newest = run(&mut admin, "ACL LOG 1").items()[0].clone();
    assert_eq!(field(&newest, "reason").text(), "database");
    assert_eq!(field(&newest, "object").text(), "0");
    let error = run(&mut client, "EVAL redis.call('select',0) 0").expect_error();
    assert!(
        error.contains("No permissions to access database"),
        "{error}"
    );
    assert_eq!(run(&mut client, "COPY a b DB 2").int(), 1);
    // The right to all keys of another database does not let SORT read those of this one.
    run(&mut admin, "ACL SETUSER u resetkeys ~l (db=3 ~* +@all)").assert_ok();
    let error = run(&mut client, "SORT l GET *").expect_error();
    assert!(error.ends_with("insufficient ACL permissions."), "{error}");
    for (rule, fault) in [("db=-1", "out of range"), ("db=1,", "Syntax error")] {
        assert!(
            admin
                .call(&["ACL", "SETUSER", "u", rule])
                .expect_error()
                .ends_with(fault)
        );
    }
}

#[test]
fn loading_users_ends_only_the_clients_that_have_lost_something() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("users.acl");
    let users = |lines: &[&str]| {
        let lines = lines
            .iter()
            .map(|line| format!("user {line} on nopass ~* +@all\n"));
        std::fs::write(&file, lines.collect::<String>()).unwrap();
    };
    users(&["stays &a", "goes", "deaf &a"]);
    let server = Launch::eagledb()
        .option("aclfile", &file.display().to_string())
        .start();
    let [mut stays, mut goes, mut deaf] =
        ["stays", "goes", "deaf"].map(|user| logged_in(&server, user));
    run(&mut stays, "SUBSCRIBE a").assert_no_error();
    run(&mut deaf, "SUBSCRIBE a").assert_no_error();
    users(&["stays &a &b", "deaf &b"]);
    run(&mut server.client(), "ACL LOAD").assert_ok();
    assert_eq!(run(&mut stays, "SUBSCRIBE b").items()[2].int(), 2);
    assert!(goes.try_call(&["PING"]).is_err() && deaf.try_call(&["PING"]).is_err());
}

#[test]
fn the_ways_around_rules_that_7_0_has_are_closed() {
    let server = start("redis-7.0");
    let mut admin = server.client();
    for rule in ["%~k", "%"] {
        assert!(
            admin
                .call(&["ACL", "SETUSER", "u", rule])
                .expect_error()
                .ends_with("Syntax error")
        );
    }
    run(&mut admin, "ACL SETUSER u on nopass ~own* +@all").assert_ok();
    let mut client = logged_in(&server, "u");
    let twice = "GEORADIUS own 0 0 1 km STORE own2 STORE foreign";
    assert!(run(&mut client, twice).expect_error().starts_with("NOPERM"));
    client.send(&["BLPOP", "own", "0"]).unwrap();
    client.flush().unwrap();
    wait_until("it waits", Duration::from_secs(60), || {
        admin.info("blocked_clients") == "1"
    });
    run(&mut admin, "ACL SETUSER u resetkeys").assert_ok();
    run(&mut admin, "RPUSH own secret").assert_no_error();
    assert!(
        client
            .receive()
            .unwrap()
            .expect_error()
            .starts_with("NOPERM")
    );
    assert_eq!(run(&mut admin, "LLEN own").int(), 1);
}

#[test]
fn a_failed_login_changes_and_tells_nothing() {
    let server = Launch::eagledb().option("dialect", "valkey-9.1").start();
    run(&mut server.client(), "CONFIG SET requirepass word").assert_ok();
    let mut client = Client::connect(server.port()).unwrap();
    assert!(
        run(&mut client, "NOSUCH")
            .expect_error()
            .starts_with("NOAUTH")
    );
    run(&mut client, "HELLO 2 SETNAME early AUTH default wrong").expect_error();
    run(&mut client, "HELLO 2 AUTH default wrong AUTH default word").items();
    assert!(run(&mut client, "CLIENT GETNAME").is_nil());
}
