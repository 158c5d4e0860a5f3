//! A cache is not emptied by clients that do not read. It closes them, and no other clients.

use std::io::{Read, Write};
use std::net::TcpStream;

use eagledb_tests::replicas::{LONG, follow, wait_online};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Server, wait_until};
use rustix::process::Signal;

use super::{each, figure};

const KEYS: usize = 5000;
const PAGE_BYTES: usize = 1 << 20;

/// Runs `test` with a cache of each kind. Each has `KEYS` small keys and the key `page`, and has evicted nothing.
fn with_each_cache(test: impl Fn(&Server, &mut Client) + Sync) {
    let test = &test;
    std::thread::scope(|scope| {
        for (name, value) in [
            ("maxmemory-policy", "allkeys-lru"),
            ("maxmemory-policy", "allkeys-lfu"),
            ("maxmemory-policy", "allkeys-density"),
            ("preset", "cache"),
        ] {
            let named = std::thread::Builder::new().name(value.to_owned());
            let run = move || {
                let server = filled(Launch::eagledb().option(name, value));
                test(&server, &mut server.client());
            };
            named.spawn_scoped(scope, run).unwrap();
        }
    });
}

fn filled(launch: Launch) -> Server {
    let server = launch.option("maxmemory", "16mb").start();
    let mut client = server.client();
    each(&mut client, "SET", "key", 0..KEYS, &[&"v".repeat(1000)]);
    let page = "v".repeat(PAGE_BYTES);
    client.call(&["SET", "page", &page]).assert_ok();
    server
}

/// A request whose reply has so many pages.
fn pages(count: usize) -> String {
    format!("MGET{}\r\n", " page".repeat(count))
}

fn sending(server: &Server, requests: &str) -> TcpStream {
    let mut socket = TcpStream::connect(server.address()).unwrap();
    socket.write_all(requests.as_bytes()).unwrap();
    socket
}

/// Writes until `is_done`, and checks that all keys stay.
fn write_until(client: &mut Client, mut is_done: impl FnMut(&mut Client) -> bool) {
    wait_until("clients to be closed", LONG, || {
        must_run(client, "SET key:0 v");
        assert_eq!(figure(client, "stats", "evicted_keys"), 0);
        is_done(client)
    });
    assert_eq!(must(client, "DBSIZE").int(), KEYS as i64 + 1);
}

/// Whether clients were closed, and the data fit again with the buffers of the others.
fn has_room_again(client: &mut Client) -> bool {
    figure(client, "stats", "evicted_clients") > 0
        && figure(client, "memory", "mem_clients_normal") < 16 << 20
}

#[test]
fn clients_that_leave_a_large_reply_unread_are_closed_and_all_keys_stay() {
    with_each_cache(|server, client| {
        let last = ["", "QUIT\r\n", "BLPOP none 0\r\n"].iter().cycle();
        let requests = last.take(30).map(|last| pages(8) + last);
        let _silent = Vec::from_iter(requests.map(|requests| sending(server, &requests)));
        write_until(client, has_room_again);
    });
}

#[test]
fn clients_that_leave_a_pipeline_unread_are_closed_and_all_keys_stay() {
    with_each_cache(|server, client| {
        let short = pages(1).repeat(30);
        let long = pages(8) + &format!("ECHO {}\r\n", "v".repeat(50_000)).repeat(100);
        let all = [&short, &long].into_iter().cycle().take(8);
        let _silent = Vec::from_iter(all.map(|requests| sending(server, requests)));
        write_until(client, has_room_again);
    });
}

#[test]
fn subscribers_that_do_not_read_are_closed_and_all_keys_stay() {
    with_each_cache(|server, client| {
        let _silent = [(); 20].map(|()| sending(server, "SUBSCRIBE news\r\n"));
        wait_until("the subscriptions", LONG, || {
            must(client, "PUBSUB NUMSUB news").items()[1].int() == 20
        });
        let message = "v".repeat(100_000);
        for _ in 0..100 {
            assert_eq!(client.call(&["PUBLISH", "news", &message]).int(), 20);
        }
        write_until(client, has_room_again);
    });
}

#[test]
fn a_slow_reader_of_a_large_reply_outlasts_those_that_do_not_read() {
    with_each_cache(|server, client| {
        let mut reader = sending(server, &(pages(24) + "QUIT\r\n"));
        let (mut piece, mut read_bytes) = ([0; 1000], 0);
        // The reader is the first whose socket is full. One client after the other is closed behind it.
        for closed in 1..=2 {
            let _silent = sending(server, &pages(8));
            write_until(client, |client| {
                reader.read_exact(&mut piece).unwrap();
                read_bytes += piece.len();
                figure(client, "stats", "evicted_clients") >= closed
            });
        }
        let mut rest = Vec::new();
        read_bytes += reader.read_to_end(&mut rest).unwrap();
        assert!(read_bytes > 24 * PAGE_BYTES && rest.ends_with(b"+OK\r\n"));
    });
}

#[test]
fn replicas_and_protected_clients_stay() {
    let server = filled(Launch::eagledb().option("maxmemory-policy", "allkeys-lru"));
    let (replica, mut client) = (Launch::eagledb().start(), server.client());
    follow(&replica, &server);
    wait_online(&server);
    replica.signal(Signal::STOP);
    let page = "w".repeat(PAGE_BYTES);
    for _ in 0..20 {
        client.call(&["SET", "page", &page]).assert_ok();
    }
    let requests = format!("CLIENT NO-EVICT ON\r\n{}QUIT\r\n", pages(8));
    let mut protected = sending(&server, &requests);
    let _silent = sending(&server, &pages(24));
    write_until(&mut client, |client| {
        figure(client, "stats", "evicted_clients") > 0
    });
    assert_eq!(client.info("connected_slaves"), "1");
    replica.signal(Signal::CONT);
    let mut replies = Vec::new();
    assert!(protected.read_to_end(&mut replies).unwrap() > 8 * PAGE_BYTES);
}

#[test]
fn an_explicit_maxmemory_clients_of_0_evicts_keys_as_redis_does() {
    let launch = Launch::eagledb().option("maxmemory-policy", "allkeys-lru");
    let server = filled(launch.option("maxmemory-clients", "0"));
    let (_silent, mut client) = (sending(&server, &pages(24)), server.client());
    wait_until("keys to be evicted", LONG, || {
        figure(&mut client, "stats", "evicted_keys") > 0
    });
    assert_eq!(figure(&mut client, "stats", "evicted_clients"), 0);
}
