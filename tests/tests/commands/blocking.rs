//! Clients blocked on keys: their order, their timeouts, what wakes them and what must not, with several worker
//! threads.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use eagledb_tests::extremes::run;
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Server, wait_for};

const PATIENCE: Duration = Duration::from_secs(20);

fn server() -> Server {
    Launch::eagledb()
        .option("worker-threads", "2")
        .on_all_threads()
        .start()
}

fn wait_blocked(client: &mut Client, count: usize) {
    wait_for("clients to block", PATIENCE, || {
        (client.info("blocked_clients") == count.to_string()).then_some(())
    });
}

fn send(client: &mut Client, words: &[&str]) {
    client.send(words).expect("connected");
    client.flush().expect("connected");
}

fn receive(client: &mut Client) -> String {
    let reply = client.receive_within(PATIENCE).expect("a reply");
    if reply.bytes().is_some() {
        return reply.text();
    }
    reply
        .items()
        .iter()
        .map(|item| item.text())
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn many_clients_are_served_in_the_order_they_came() {
    const CLIENTS: usize = 300;
    let server = server();
    let mut own = server.client();
    let mut waiting = Vec::new();
    for count in 1..=CLIENTS {
        let mut client = server.client();
        send(&mut client, &["BLPOP", "none", "queue", "0"]);
        wait_blocked(&mut own, count);
        waiting.push(client);
    }
    // Two connections push, so that different threads serve the blocked clients.
    let mut other = server.client();
    for i in 0..CLIENTS {
        let client = if i % 2 == 0 { &mut own } else { &mut other };
        client
            .call(&["RPUSH", "queue", &i.to_string()])
            .assert_no_error();
    }
    for (i, client) in waiting.iter_mut().enumerate() {
        assert_eq!(receive(client), format!("queue {i}"));
    }
    assert_eq!(own.call(&["EXISTS", "queue"]).int(), 0);
    wait_blocked(&mut own, 0);
    // One push serves as many clients as it has elements.
    for client in &mut waiting[..3] {
        send(client, &["BRPOP", "queue", "0"]);
    }
    wait_blocked(&mut own, 3);
    own.call(&["RPUSH", "queue", "a", "b", "c", "d"])
        .assert_no_error();
    let got: BTreeSet<String> = waiting[..3].iter_mut().map(receive).collect();
    assert_eq!(got.len(), 3);
    assert_eq!(
        own.call(&["LRANGE", "queue", "0", "-1"]).items()[0].text(),
        "a"
    );
}

#[test]
fn the_dialect_chooses_among_keys_that_become_ready_together() {
    // The keys are in different slots.
    let pops: [(&[&str], &[&str]); 3] = [
        (&["BLPOP", "none", "high", "low", "0"], &["RPUSH", "1"]),
        (
            &["BLMPOP", "0", "2", "high", "low", "LEFT"],
            &["RPUSH", "1"],
        ),
        (&["BZPOPMIN", "high", "low", "0"], &["ZADD", "1", "1"]),
    ];
    let dialects = [
        ("redis-7.0", ["low", "high"]),
        ("redis-8.8", ["high", "low"]),
        ("valkey-9.1", ["high", "low"]),
    ];
    for (dialect, wanted) in dialects {
        let server = Launch::eagledb().option("dialect", dialect).start();
        let mut own = server.client();
        for (pop, push) in pops {
            let mut waiting = [1, 2].map(|count| {
                let mut client = server.client();
                send(&mut client, pop);
                wait_blocked(&mut own, count);
                client
            });
            let push_to = |key| [&[push[0], key], &push[1..]].concat();
            own.run_all(&[vec!["MULTI"], push_to("low"), push_to("high"), vec!["EXEC"]]);
            let keys = waiting
                .each_mut()
                .map(|client| client.receive_within(PATIENCE).expect("a reply").items()[0].text());
            assert_eq!(keys, wanted, "{dialect}: {pop:?}");
            assert_eq!(own.call(&["EXISTS", "high", "low"]).int(), 0);
        }
    }
}

#[test]
fn a_woken_client_fails_if_an_earlier_key_has_got_another_type() {
    // The keys `a` and `b` are in different slots.
    let waits = [
        ("BLPOP KEYS 0", "RPUSH b 1"),
        ("BRPOP KEYS 0", "RPUSH b 1"),
        ("BLMPOP 0 2 KEYS LEFT", "RPUSH b 1"),
        ("BZPOPMIN KEYS 0", "ZADD b 1 m"),
        ("BZPOPMAX KEYS 0", "ZADD b 1 m"),
        ("BZMPOP 0 2 KEYS MIN", "ZADD b 1 m"),
        ("XREAD BLOCK 0 STREAMS KEYS $ $", "XADD b 1-1 f v"),
    ];
    for dialect in ["redis-7.0", "redis-8.0", "redis-8.8", "valkey-9.1"] {
        let server = Launch::eagledb().option("dialect", dialect).start();
        let (mut own, mut waiting) = (server.client(), server.client());
        for (wait, write) in waits {
            for (keys, other, ready) in [("a b", "a", "b"), ("b a", "b", "a"), ("b a", "a", "b")] {
                let wait = wait.replace("KEYS", keys);
                let case = format!("{dialect}: {wait}, and {other} is a string");
                run(&mut own, "FLUSHALL").assert_ok();
                send(&mut waiting, &wait.split(' ').collect::<Vec<_>>());
                wait_blocked(&mut own, 1);
                let write = write.replace(" b ", &format!(" {ready} "));
                run(&mut own, &format!("SET {other} text; {write}")).assert_no_error();

                // XREAD looks at all of its keys, and a pop only at those before the ready one.
                let is_read = wait.starts_with("XREAD");
                let fails = dialect != "redis-7.0" && (is_read || keys.starts_with(other));
                let error = waiting.receive_within(PATIENCE).expect("a reply").error();
                let code = error.as_ref().and_then(|error| error.split(' ').next());
                assert_eq!(code, fails.then_some("WRONGTYPE"), "{case}");
                let is_left = own.call(&["EXISTS", ready]).int() == 1;
                assert_eq!(is_left, fails || is_read, "{case}");
            }
        }
    }
}

#[test]
fn no_element_is_lost_or_given_twice() {
    const PRODUCERS: usize = 4;
    const CONSUMERS: usize = 8;
    const EACH: usize = 400;
    let server = server();
    let port = server.port();
    let produced = PRODUCERS * EACH;
    std::thread::scope(|scope| {
        for producer in 0..PRODUCERS {
            scope.spawn(move || {
                let mut client = Client::connect(port).expect("a connection");
                for i in 0..EACH {
                    // Half of them go through a second list, from which BLMOVE moves them on.
                    let source = if i % 2 == 0 { "jobs" } else { "stage" };
                    client
                        .call(&["LPUSH", source, &format!("{producer}-{i}")])
                        .assert_no_error();
                }
            });
        }
        let mover = scope.spawn(move || {
            let mut client = Client::connect(port).expect("a connection");
            for _ in 0..produced / 2 {
                client
                    .call(&["BLMOVE", "stage", "jobs", "RIGHT", "LEFT", "20"])
                    .assert_no_error();
            }
        });
        let consumers: Vec<_> = (0..CONSUMERS)
            .map(|_| {
                scope.spawn(move || {
                    let mut client = Client::connect(port).expect("a connection");
                    let mut got = Vec::new();
                    for _ in 0..produced / CONSUMERS {
                        let reply = client.call(&["BRPOP", "jobs", "20"]);
                        got.push(reply.items()[1].text());
                    }
                    got
                })
            })
            .collect();
        mover.join().expect("moves all");
        let got: Vec<String> = consumers
            .into_iter()
            .flat_map(|consumer| consumer.join().expect("gets its share"))
            .collect();
        let distinct: BTreeSet<&String> = got.iter().collect();
        assert_eq!((got.len(), distinct.len()), (produced, produced));
    });
    assert_eq!(server.client().call(&["EXISTS", "jobs", "stage"]).int(), 0);
}

#[test]
fn waits_end_by_time_by_command_and_with_the_connection() {
    let server = server();
    let (mut own, mut client) = (server.client(), server.client());
    // No wait may be too short, wherever in a millisecond it begins.
    for _ in 0..50 {
        let started = Instant::now();
        assert!(client.call(&["BLPOP", "k", "0.01"]).is_nil());
        let took = started.elapsed();
        assert!(
            took >= Duration::from_millis(10) && took < PATIENCE,
            "{took:?}"
        );
    }
    let id = client.call(&["CLIENT", "ID"]).int().to_string();
    for (how, reply) in [
        ("TIMEOUT", ""),
        ("ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK"),
    ] {
        send(&mut client, &["BLPOP", "k", "0"]);
        wait_blocked(&mut own, 1);
        assert_eq!(own.call(&["CLIENT", "UNBLOCK", &id, how]).int(), 1);
        let got = client.receive_within(PATIENCE).expect("a reply");
        assert!(if reply.is_empty() {
            got.is_nil()
        } else {
            got.text() == reply
        });
        assert_eq!(own.call(&["CLIENT", "UNBLOCK", &id, how]).int(), 0);
    }
    // A client that has disconnected or was killed gets nothing.
    send(&mut client, &["BLPOP", "k", "0"]);
    wait_blocked(&mut own, 1);
    assert_eq!(own.call(&["CLIENT", "KILL", "ID", &id]).int(), 1);
    own.call(&["RPUSH", "k", "kept"]).assert_no_error();
    // Until its thread has removed the client, it counts as blocked, and could be taken for the next one.
    wait_blocked(&mut own, 0);
    let mut gone = server.client();
    send(&mut gone, &["BLPOP", "other", "0"]);
    wait_blocked(&mut own, 1);
    drop(gone);
    wait_blocked(&mut own, 0);
    own.call(&["RPUSH", "other", "kept"]).assert_no_error();
    assert_eq!(own.call(&["LPOP", "k"]).text(), "kept");
    assert_eq!(own.call(&["LPOP", "other"]).text(), "kept");
    // What the client sends meanwhile runs afterwards.
    let mut client = server.client();
    client.send(&["BLPOP", "k", "0"]).expect("connected");
    send(&mut client, &["ECHO", "after"]);
    wait_blocked(&mut own, 1);
    own.call(&["RPUSH", "k", "v"]).assert_no_error();
    assert_eq!(receive(&mut client), "k v");
    assert_eq!(receive(&mut client), "after");
}

#[test]
fn whatever_makes_a_list_wakes_its_clients() {
    let server = server();
    let mut own = server.client();
    let mut client = server.client();
    let ways: [&[&[&str]]; 6] = [
        &[&["RPUSH", "x", "v"], &["RENAME", "x", "k"]],
        &[&["RPUSH", "x", "v"], &["COPY", "x", "k"], &["DEL", "x"]],
        &[&["RPUSH", "x", "v"], &["LMOVE", "x", "k", "LEFT", "RIGHT"]],
        &[
            &["SELECT", "3"],
            &["RPUSH", "k", "v"],
            &["MOVE", "k", "0"],
            &["SELECT", "0"],
        ],
        &[
            &["SELECT", "3"],
            &["RPUSH", "k", "v"],
            &["SWAPDB", "0", "3"],
            &["SELECT", "0"],
        ],
        &[
            &["MULTI"],
            &["SET", "k", "s"],
            &["DEL", "k"],
            &["LPUSH", "k", "v"],
            &["EXEC"],
        ],
    ];
    for way in ways {
        send(&mut client, &["BLPOP", "k", "0"]);
        wait_blocked(&mut own, 1);
        for command in way {
            own.call(command).assert_no_error();
        }
        assert_eq!(receive(&mut client), "k v", "{way:?}");
        own.call(&["FLUSHALL"]).assert_no_error();
    }
    let dump = {
        own.call(&["RPUSH", "x", "v"]).assert_no_error();
        let reply = own.call(&["DUMP", "x"]);
        own.call(&["DEL", "x"]).assert_no_error();
        reply
    };
    send(&mut client, &["BLPOP", "k", "0"]);
    wait_blocked(&mut own, 1);
    let payload = dump.bytes().expect("a payload");
    own.call(&[b"RESTORE", &b"k"[..], b"0", payload])
        .assert_no_error();
    assert_eq!(receive(&mut client), "k v");
}

/// Redis and Valkey leave the client blocked on a key that has elements.
#[test]
fn a_value_that_replaces_one_of_another_type_wakes_its_clients() {
    let server = server();
    let (mut own, mut client) = (server.client(), server.client());
    run(&mut own, "RPUSH list v; ZADD zset 1 v").assert_no_error();
    for (wait, replace, answer) in [
        ("BLPOP", "SORT list ALPHA STORE k", "k v"),
        ("BLPOP", "COPY list k REPLACE", "k v"),
        (
            "BLPOP",
            "MULTI; DEL k; SADD k m; SORT list ALPHA STORE k; EXEC",
            "k v",
        ),
        ("BZPOPMIN", "ZUNIONSTORE k 1 zset", "k v 1"),
        ("BZPOPMIN", "ZRANGESTORE k zset 0 -1", "k v 1"),
        ("BLPOP", "RENAME list k", "k v"),
    ] {
        send(&mut client, &[wait, "k", "0"]);
        wait_blocked(&mut own, 1);
        let left = run(&mut own, &format!("SET k text; {replace}; EXISTS k"));
        assert_eq!(left.int(), 0, "{replace}");
        assert_eq!(receive(&mut client), answer, "{replace}");
    }
}

/// A short value, and one that is decoded on another thread.
#[test]
fn restore_in_the_place_of_another_value_wakes_clients() {
    let server = server();
    let mut own = server.client();
    let mut client = server.client();
    let long: String = (0..60_000).map(|number| number.to_string()).collect();
    for element in ["v", &long] {
        own.call(&["RPUSH", "x", element]).assert_no_error();
        let dump = own.call(&["DUMP", "x"]);
        send(&mut client, &["BLPOP", "k", "0"]);
        wait_blocked(&mut own, 1);
        own.call(&["SET", "k", "text"]).assert_no_error();
        let payload = dump.bytes().expect("a payload");
        own.call(&[b"RESTORE", &b"k"[..], b"0", payload, b"REPLACE"])
            .assert_ok();
        assert_eq!(receive(&mut client), format!("k {element}"));
        own.call(&["DEL", "x"]).assert_no_error();
    }
}

#[test]
fn what_takes_the_place_of_a_stream_wakes_those_who_wait_for_the_stream() {
    let server = server();
    let mut own = server.client();
    let (mut popper, mut reader) = (server.client(), server.client());
    send(&mut popper, &["BZPOPMIN", "k", "0"]);
    wait_blocked(&mut own, 1);
    own.call(&["XGROUP", "CREATE", "k", "g", "0", "MKSTREAM"])
        .assert_no_error();
    send(
        &mut reader,
        &[
            "XREADGROUP",
            "GROUP",
            "g",
            "c",
            "BLOCK",
            "0",
            "STREAMS",
            "k",
            ">",
        ],
    );
    wait_blocked(&mut own, 2);
    own.call(&["SET", "k", "text"]).assert_no_error();
    let refusal = reader.receive_within(PATIENCE).expect("a reply");
    assert!(
        refusal
            .error()
            .is_some_and(|text| text.starts_with("UNBLOCKED"))
    );
    own.call(&["DEL", "k"]).assert_no_error();
    own.call(&["ZADD", "k", "2", "w"]).assert_no_error();
    assert_eq!(receive(&mut popper), "k w 2");
}

#[test]
fn kill_9_loses_nothing_that_was_acknowledged() {
    let mut server = server();
    let pool = server.pool_path();
    const PUSHED: i64 = 100;
    for _ in 0..4 {
        let mut own = server.client();
        own.call(&["DEL", "queue"]).assert_no_error();
        let mut waiting: Vec<Client> = (0..20).map(|_| server.client()).collect();
        for client in &mut waiting {
            send(client, &["BLPOP", "queue", "0"]);
        }
        wait_blocked(&mut own, waiting.len());
        for _ in 0..PUSHED {
            own.call(&["RPUSH", "queue", "element"]).assert_no_error();
        }
        server.kill9();
        if let Some(pool) = &pool {
            check_pool(pool);
        }
        server.start();
        let len = server.client().call(&["LLEN", "queue"]).int();
        assert_eq!(len, PUSHED - waiting.len() as i64);
    }
}

#[test]
fn clients_follow_a_slot_that_leaves() {
    let server = Launch::eagledb().option("cluster-enabled", "yes").start();
    let mut own = server.client();
    own.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])
        .assert_no_error();
    wait_for("the cluster to be in order", PATIENCE, || {
        (own.cluster_info("cluster_state") == "ok").then_some(())
    });
    let mut client = server.client();
    send(&mut client, &["BLPOP", "k", "0"]);
    wait_blocked(&mut own, 1);
    let slot = own.call(&["CLUSTER", "KEYSLOT", "k"]).int().to_string();
    own.call(&["CLUSTER", "DELSLOTS", &slot]).assert_no_error();
    let reply = client.receive_within(PATIENCE).expect("a reply").text();
    assert!(reply.starts_with("CLUSTERDOWN"), "{reply}");
}

/// With the default assignment of workers, a client that blocks has no task.
#[test]
fn a_parked_client_times_out_sends_more_and_hangs_up() {
    let server = Launch::eagledb().option("worker-threads", "2").start();
    let mut own = server.client();
    let mut blocked = 0;
    let [gone, mut eager, mut patient] = [(); 3].map(|()| {
        let mut client = server.client();
        send(&mut client, &["BLPOP", "queue", "1000"]);
        blocked += 1;
        wait_blocked(&mut own, blocked);
        client
    });
    // The worker's timer is set to a later deadline.
    assert!(server.client().call(&["BLPOP", "other", "0.01"]).is_nil());
    send(&mut eager, &["ECHO", "behind"]);
    drop(gone);
    wait_blocked(&mut own, 2);
    let long = "x".repeat(4 << 20);
    own.call(&["RPUSH", "queue", "short", &long, "left"])
        .assert_no_error();
    assert_eq!(
        [receive(&mut eager), receive(&mut eager)],
        ["queue short", "behind"]
    );
    assert!(receive(&mut patient) == format!("queue {long}"));
    assert_eq!(patient.call(&["LPOP", "queue"]).text(), "left");
}

#[test]
fn bzmove_takes_a_partial_batch_and_passes_it_on() {
    let server = server();
    let [mut client, mut mover, mut popper] = [(); 3].map(|()| server.client());
    send(
        &mut mover,
        &["BZMOVE", "ready", "taken", "MAX", "0", "COUNT", "5"],
    );
    send(&mut popper, &["BZPOPMIN", "taken", "0"]);
    wait_blocked(&mut client, 2);
    assert_eq!(client.call(&["ZADD", "ready", "1", "a", "2", "b"]).int(), 2);
    let moved = mover.receive_within(PATIENCE).unwrap();
    let names = moved.items().iter().map(|pair| pair.items()[0].text());
    assert_eq!(Vec::from_iter(names), ["b", "a"]);
    assert_eq!(
        popper.receive_within(PATIENCE).unwrap().items()[1].text(),
        "a"
    );
    assert_eq!(client.call(&["EXISTS", "ready"]).int(), 0);
}

/// Blocks a client in each read, in this order.
fn block_in(server: &Server, reads: impl IntoIterator<Item = String>) -> Vec<Client> {
    let mut own = server.client();
    let block = |(before, read): (usize, String)| {
        let mut client = server.client();
        send(&mut client, &read.split(' ').collect::<Vec<_>>());
        wait_blocked(&mut own, before + 1);
        client
    };
    reads.into_iter().enumerate().map(block).collect()
}

/// The stream and the ID of the first entry that a consumer gets.
fn receive_entry(client: &mut Client) -> String {
    let reply = client.receive_within(PATIENCE).expect("a reply");
    let stream = &reply.items()[0];
    let entry = &stream.items()[1].items()[0];
    format!("{} {}", stream.items()[0].text(), entry.items()[0].text())
}

#[test]
fn an_entry_is_not_offered_to_each_consumer_of_a_group() {
    const CONSUMERS: usize = 100;
    let server = Launch::eagledb().option("dialect", "redis-8.8").start();
    let mut own = server.client();
    own.call(&["XGROUP", "CREATE", "k", "g", "0", "MKSTREAM"])
        .assert_no_error();
    let read = |number| format!("XREADGROUP GROUP g c{number} BLOCK 0 STREAMS k >");
    let mut waiting = block_in(&server, (0..CONSUMERS).map(read));
    // Each attempt to serve a consumer is a hit.
    let hits = |client: &mut Client| client.info_number("stats", "keyspace_hits").unwrap();
    let (before, began) = (hits(&mut own), Instant::now());
    own.run_all(&vec![vec!["XADD", "k", "1-*", "f", "v"]; CONSUMERS]);
    // All consumers try again each tenth of a second.
    let rounds = 2 + began.elapsed().as_millis() as usize / 100;
    let attempts = hits(&mut own) - before;
    assert!(
        (CONSUMERS..=(2 + rounds) * CONSUMERS).contains(&attempts),
        "{attempts}"
    );
    for (number, client) in waiting.iter_mut().enumerate() {
        assert_eq!(receive_entry(client), format!("k 1-{number}"));
    }
}

#[test]
fn consumers_of_several_groups_and_streams_are_served_in_their_order() {
    for dialect in ["redis-7.0", "redis-8.8"] {
        let server = Launch::eagledb().option("dialect", dialect).start();
        let mut own = server.client();
        for (key, group) in [("a", "g"), ("a", "h"), ("b", "g")] {
            own.call(&["XGROUP", "CREATE", key, group, "0", "MKSTREAM"])
                .assert_no_error();
        }
        let reads = [
            ("g", "a >", Some("a 1-0")),
            ("g", "a >", None),
            ("h", "a >", Some("a 1-0")),
            ("g", "b a > >", Some("a 1-1")),
            ("g", "a >", Some("a 1-2")),
            ("h", "a >", Some("a 1-1")),
            ("g", "b a > >", Some("b 1-0")),
            ("g", "a >", Some("a 1-3")),
        ];
        let read =
            |(group, streams, _)| format!("XREADGROUP GROUP {group} c BLOCK 0 STREAMS {streams}");
        let mut waiting = block_in(&server, reads.map(read));
        waiting.remove(1).close();
        wait_blocked(&mut own, reads.len() - 1);
        own.run_all(&["a", "a", "a", "b", "a"].map(|key| vec!["XADD", key, "1-*", "f", "v"]));
        let got: Vec<String> = waiting.iter_mut().map(receive_entry).collect();
        assert_eq!(
            got,
            Vec::from_iter(reads.iter().filter_map(|read| read.2)),
            "{dialect}"
        );
    }
}
