//! Streams as servers after Redis 7.0 have them, and what a replica of 7.0 makes of that.

use eagledb_tests::replicas::follow;
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, wait_until};
use std::time::Duration;

fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

/// Makes the stream `s` with entries from `1-0` on, and the group `g`.
fn fill(client: &mut Client, entries: u32) {
    for n in 1..=entries {
        call(client, &format!("XADD s {n} f v")).text();
    }
    call(client, "XGROUP CREATE s g 0").assert_ok();
}

/// The IDs that XREAD or XREADGROUP has replied, stream by stream.
fn ids(reply: &Reply) -> String {
    let entries = reply
        .items()
        .iter()
        .flat_map(|stream| stream.items()[1].items());
    let ids: Vec<String> = entries.map(|entry| entry.items()[0].text()).collect();
    ids.join(" ")
}

/// The value of a field in the first row of a reply of XINFO.
fn field(client: &mut Client, line: &str, name: &str) -> Option<Reply> {
    let reply = call(client, line);
    let mut pairs = reply.items()[0].items().chunks(2);
    pairs
        .find(|pair| pair[0].text() == name)
        .map(|pair| pair[1].clone())
}

fn block(waiter: &mut Client, other: &mut Client, line: &str) {
    waiter
        .send(&line.split(' ').collect::<Vec<_>>())
        .expect("sent");
    waiter.flush().expect("sent");
    wait_until("a blocked client", Duration::from_secs(60), || {
        other.info("blocked_clients") == "1"
    });
}

#[test]
fn the_lag_leaves_out_what_was_trimmed() {
    for (dialect, lag) in [("redis-7.0", 1), ("redis-8.0", 1), ("valkey-9.1", 4)] {
        let server = Launch::eagledb().option("dialect", dialect).start();
        let client = &mut server.client();
        fill(client, 5);
        call(client, "XREADGROUP GROUP g c COUNT 1 STREAMS s >").assert_no_error();
        call(client, "XTRIM s MAXLEN 1").assert_no_error();
        assert_eq!(
            field(client, "XINFO GROUPS s", "lag"),
            Some(Reply::Int(lag))
        );
        call(client, "XREADGROUP GROUP g c STREAMS s >").assert_no_error();
        assert_eq!(
            field(client, "XINFO GROUPS s", "entries-read"),
            Some(Reply::Int(5))
        );
        // A consumer that has never been given anything.
        call(client, "XGROUP CREATECONSUMER s g a").assert_no_error();
        let inactive = (dialect != "redis-7.0").then_some(Reply::Int(-1));
        assert_eq!(field(client, "XINFO CONSUMERS s g", "inactive"), inactive);
    }
}

#[test]
fn limits_count_over_all_streams() {
    let server = Launch::eagledb().start();
    let client = &mut server.client();
    fill(client, 3);
    call(client, "COPY s t").assert_no_error();
    for (line, wanted) in [
        ("XREAD COUNT 2 MAXCOUNT 3 STREAMS s t 0 0", "1-0 2-0 1-0"),
        ("XREAD MAXSIZE 1 STREAMS s t 0 0", "1-0"),
        ("XREAD STREAMS s t + 2", "3-0 3-0"),
        ("XREADGROUP GROUP g c MAXSIZE 50 STREAMS s t > >", "1-0 2-0"),
        ("XREADGROUP GROUP g c MAXCOUNT 2 STREAMS s t > >", "3-0 1-0"),
    ] {
        assert_eq!(ids(&call(client, line)), wanted, "{line}");
    }
}

#[test]
fn a_blocked_claim_gets_what_is_given_back_or_has_waited() {
    let mut server = Launch::eagledb().start();
    let (client, waiter) = (&mut server.client(), &mut server.client());
    fill(client, 200);
    call(client, "XREADGROUP GROUP g c STREAMS s >").assert_no_error();
    block(
        waiter,
        client,
        "XREADGROUP GROUP g d BLOCK 0 CLAIM 9000000 STREAMS s >",
    );
    assert_eq!(call(client, "XNACK s g FAIL IDS 2 9 3").int(), 2);
    assert_eq!(ids(&waiter.receive().expect("served")), "9-0 3-0");
    // Nothing happens but that time passes.
    let line = "XREADGROUP GROUP g d COUNT 1 BLOCK 0 CLAIM 300 STREAMS s >";
    assert_eq!(ids(&call(waiter, line)), "1-0");
    // The order of deliveries is sound in a group that lives, and in one in the trash.
    call(client, "COPY s t").assert_no_error();
    assert_eq!(call(client, "XNACK t g SILENT IDS 1 7").int(), 1);
    call(client, "DEL t").assert_no_error();
    assert_eq!(call(client, "XGROUP DELCONSUMER s g d").int(), 3);
    let pool = server.pool_path().expect("a pool");
    server.kill9();
    check_pool(&pool);
}

#[test]
fn a_replica_of_redis_7_0_follows_the_later_commands() {
    let (primary, replica) = (Launch::eagledb().start(), Launch::redis().start());
    let client = &mut primary.client();
    fill(client, 9);
    follow(&replica, &primary);
    call(client, "XREADGROUP GROUP g c COUNT 8 STREAMS s >").assert_no_error();
    for (line, wanted) in [
        ("XACKDEL s g IDS 2 1 99", "[:1, :-1]"),
        ("XDELEX s ACKED IDS 1 2", "[:2]"),
        ("XDELEX s DELREF IDS 1 2", "[:1]"),
        ("XACK s g 3 5", ":2"),
        ("XTRIM s MAXLEN 0 ACKED", ":2"),
        ("XADD s DELREF MINID 5 10 f v", r#""10-0""#),
        ("XNACK s g FATAL IDS 1 7", ":1"),
        ("XPENDING s g", r#"[:3, "6-0", "8-0", [["c", "2"]]]"#),
        (
            "XPENDING s g 7 7 1",
            r#"[["7-0", "", :-1, :9223372036854775807]]"#,
        ),
        ("XADD t 1 f v", r#""1-0""#),
        ("XTRIM t MINID ~ 2", ":1"),
        ("WAIT 1 0", ":1"),
    ] {
        assert_eq!(format!("{:?}", call(client, line)), wanted, "{line}");
    }
    let state = |client: &mut Client| {
        let fields = ["pending", "last-delivered-id", "entries-read"];
        let fields = fields.map(|name| field(client, "XINFO GROUPS s", name));
        let entries = ["XRANGE s - +", "XRANGE t - +"].map(|line| call(client, line));
        (entries, fields)
    };
    assert_eq!(state(&mut replica.client()), state(client));
}
