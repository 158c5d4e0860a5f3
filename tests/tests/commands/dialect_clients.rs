//! What came to CLIENT after Redis 7.0: filters, redirections outside of a cluster, and the import of another server.

use eagledb_tests::{Client, Launch, Reply, Server, wait_until};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(60);

fn start(dialect: &str) -> Server {
    Launch::eagledb().option("dialect", dialect).start()
}

/// Runs a command whose words are separated by spaces.
fn run(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

/// The names of the clients that pass `filters`.
fn listed(client: &mut Client, filters: &str) -> Vec<String> {
    let text = run(client, &format!("CLIENT LIST {filters}")).text();
    let names = text
        .split(' ')
        .filter_map(|field| field.strip_prefix("name="));
    names
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

#[test]
fn filters_select_clients_in_every_dialect() {
    for dialect in ["redis-7.0", "valkey-9.1"] {
        let server = start(dialect);
        let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| {
            let mut client = server.client();
            client.call(&["CLIENT", "SETNAME", name]).assert_ok();
            client
        });
        run(&mut b, "SELECT 2").assert_ok();
        run(&mut b, "CLIENT SETINFO LIB-NAME lib").assert_ok();
        run(&mut c, "CLIENT CAPA unknown redirect").assert_ok();
        let id = run(&mut c, "CLIENT ID").int();
        run(&mut c, "MULTI").assert_ok();
        assert_eq!(listed(&mut a, "DB 2 LIB-NAME lib"), ["b"]);
        assert_eq!(listed(&mut a, "NOT-DB 2 SKIPME yes IP 127.0.0.1"), ["c"]);
        assert_eq!(listed(&mut a, "CAPA r FLAGS x"), ["c"]);
        assert_eq!(
            listed(&mut a, &format!("NOT-ID {id} 999 NAME c NAME a")),
            ["a"]
        );
        assert!(listed(&mut a, "IDLE 100000").is_empty());
        let error = run(&mut a, "CLIENT LIST NOT-FLAGS Q").expect_error();
        assert_eq!(error, "ERR Unknown flags found in the NOT-FLAGS filter: Q");
        assert_eq!(run(&mut a, "CLIENT KILL MAXAGE 100000").int(), 0);
        assert_eq!(run(&mut a, "CLIENT KILL NOT-FLAGS N").int(), 1);
        assert!(c.try_call(&["PING"]).is_err());
        wait_until("b is a second old", LONG, || {
            run(&mut a, "CLIENT KILL NAME b MAXAGE 1").int() == 1
        });
    }
}

#[test]
fn a_replica_sends_clients_that_ask_for_it_to_its_primary() {
    let (primary, replica) = (start("redis-7.0"), start("redis-7.0"));
    let (mut admin, mut client) = (replica.client(), replica.client());
    run(&mut client, "CLIENT CAPA redirect").assert_ok();
    client.send(&["BLPOP", "list", "0"]).unwrap();
    client.flush().unwrap();
    wait_until("it waits", LONG, || admin.info("blocked_clients") == "1");
    run(
        &mut primary.client(),
        "CONFIG SET repl-diskless-sync-delay 0",
    )
    .assert_ok();
    run(
        &mut admin,
        &format!("REPLICAOF 127.0.0.1 {}", primary.port()),
    )
    .assert_ok();
    let redirect = format!("REDIRECT 127.0.0.1:{}", primary.port());
    assert_eq!(client.receive().unwrap().expect_error(), redirect);
    wait_until("it follows", LONG, || {
        admin.info("master_link_status") == "up"
    });
    assert_eq!(run(&mut client, "GET k").expect_error(), redirect);
    run(&mut client, "READONLY").assert_ok();
    assert!(run(&mut client, "GET k").is_nil());
    assert_eq!(run(&mut client, "SET k v").expect_error(), redirect);
    assert!(
        run(&mut admin, "SET k v")
            .expect_error()
            .starts_with("READONLY")
    );
}

#[test]
fn in_import_mode_only_the_source_sees_expired_keys_and_none_is_deleted() {
    let server = start("redis-7.0");
    let (mut source, mut other) = (server.client(), server.client());
    let error = run(&mut source, "CLIENT IMPORT-SOURCE ON").expect_error();
    assert_eq!(error, "ERR Server is not in import mode");
    run(&mut other, "CONFIG SET import-mode yes").assert_ok();
    run(&mut source, "CLIENT IMPORT-SOURCE ON").assert_ok();
    run(&mut source, "SET k 1").assert_ok();
    run(&mut source, "PEXPIREAT k 1000").assert_no_error();
    assert!(run(&mut other, "GET k").is_nil());
    assert_eq!(run(&mut source, "INCR k").int(), 2);
    run(
        &mut other,
        "CONFIG SET maxmemory-policy allkeys-random maxmemory 1",
    )
    .assert_ok();
    assert!(
        run(&mut other, "SET more 1")
            .expect_error()
            .starts_with("OOM")
    );
    assert_eq!(run(&mut other, "DBSIZE").int(), 1);
    run(&mut other, "CONFIG SET maxmemory 0 import-mode no").assert_ok();
    assert!(run(&mut source, "GET k").is_nil());
    wait_until("it is deleted", LONG, || {
        run(&mut other, "DBSIZE").int() == 0
    });
}

#[test]
fn only_valkey_looks_at_the_ends_of_lines_and_joins_quoted_words() {
    let replies = |server: &Server, request: &[u8]| {
        let mut client = server.client();
        client.send_raw(request).unwrap();
        client.flush().unwrap();
        client.receive().unwrap()
    };
    let (redis, valkey) = (start("redis-8.0"), start("valkey-9.1"));
    let (wrong_end, joined) = (b"*2\r\n$4\r\nECHO\r\n$1\r\naxx", b"ECHO 'a'\"b\"c\r\n");
    assert_eq!(replies(&redis, wrong_end).text(), "a");
    assert!(
        replies(&valkey, wrong_end)
            .expect_error()
            .ends_with("invalid CRLF in request")
    );
    assert!(
        replies(&redis, joined)
            .expect_error()
            .ends_with("unbalanced quotes in request")
    );
    assert_eq!(replies(&valkey, joined).text(), "abc");
}

#[test]
fn looking_at_the_expiry_of_a_key_is_no_use_of_it() {
    let server = Launch::eagledb()
        .option("maxmemory-policy", "allkeys-lru")
        .start();
    let mut client = server.client();
    run(&mut client, "SET k v").assert_ok();
    wait_until("it is idle", LONG, || {
        for command in ["TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"] {
            client.call(&[command, "k"]).assert_no_error();
        }
        run(&mut client, "OBJECT IDLETIME k").int() >= 2
    });
}
