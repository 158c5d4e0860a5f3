//! A primary and its replica, of either kind: creating data, and checking that both have the same.

use std::time::Duration;

use crate::differential::Generator;
use crate::{Client, Server, wait_until};

/// The time limit for operations that include a full synchronisation on a slow machine.
pub const LONG: Duration = Duration::from_secs(60);

/// Makes `replica` replicate `primary`, and waits until the link is up.
pub fn follow(replica: &Server, primary: &Server) {
    let port = primary.port().to_string();
    let mut client = replica.client();
    client.call(&["REPLICAOF", "127.0.0.1", &port]).assert_ok();
    wait_linked(replica);
}

/// Waits until the replica's link to its primary is up.
pub fn wait_linked(replica: &Server) {
    let mut client = replica.client();
    wait_until("the link to be up", LONG, || {
        client.info("master_link_status") == "up"
    });
}

/// Waits until the primary takes its replica as online. That can be later than the link is up at the replica, and only then
/// can the replica replace it.
pub fn wait_online(primary: &Server) {
    let mut client = primary.client();
    wait_until("the replica to be online", LONG, || {
        let info = client.call(&["INFO", "replication"]).text();
        (info.lines()).any(|line| line.starts_with("slave0:") && line.contains("state=online"))
    });
}

/// A digest of all data on a server.
pub fn digest(server: &Server) -> String {
    server.client().call(&["DEBUG", "DIGEST"]).text()
}

/// A number in INFO.
#[track_caller]
pub fn number(client: &mut Client, field: &str) -> u64 {
    client.info(field).parse().expect("a number")
}

/// Waits until the replica has everything that was written, then compares the data.
#[track_caller]
pub fn assert_same(primary: &Server, replica: &Server) {
    let mut client = primary.client();
    client.call(&["SET", "last", "write"]).assert_ok();
    let written = number(&mut client, "master_repl_offset");
    let mut follower = replica.client();
    wait_until("the replica to have everything", LONG, || {
        number(&mut follower, "slave_repl_offset") >= written
    });
    let is_same = digest(primary) == digest(replica);
    assert!(is_same, "{}\n{}", primary.log(), replica.log());
    for db in ["0", "1"] {
        client.call(&["SELECT", db]).assert_ok();
        follower.call(&["SELECT", db]).assert_ok();
        let sizes = [&mut client, &mut follower].map(|side| side.call(&["DBSIZE"]).int());
        assert_eq!(sizes[0], sizes[1], "keys of database {db}");
    }
}

/// Runs `steps` generated data commands on two connections.
pub fn generate(primary: &Server, seed: u64, steps: usize) {
    let mut generator = Generator::new(seed, [].into());
    let mut clients = [primary.client(), primary.client()];
    for _ in 0..steps {
        let step = generator.data_step(2);
        if clients[step.connection].try_call(&step.args).is_err() {
            // Probably after QUIT.
            clients[step.connection] = primary.client();
        }
    }
}

/// Creates keys of all types that are too large for packed encodings, in two databases, and a function.
pub fn fill(primary: &Server) {
    let mut client = primary.client();
    for i in 0..700 {
        let (number, member) = (i.to_string(), format!("member:{i}"));
        client
            .call(&["RPUSH", "big:list", &member])
            .assert_no_error();
        client.call(&["SADD", "big:set", &member]).assert_no_error();
        client
            .call(&["ZADD", "big:zset", &number, &member])
            .assert_no_error();
        client
            .call(&["HSET", "big:hash", &member, &number])
            .assert_no_error();
        let id = format!("{}-1", i + 1);
        client
            .call(&["XADD", "big:stream", &id, "field", &member])
            .assert_no_error();
    }
    client
        .call(&["SET", "expiring", "1", "EX", "10000"])
        .assert_ok();
    client.call(&["SELECT", "1"]).assert_ok();
    client.call(&["SET", "elsewhere", "1"]).assert_ok();
    let library = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    client
        .call(&["FUNCTION", "LOAD", library])
        .assert_no_error();
}
