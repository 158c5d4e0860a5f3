//! A server with more data than memory: it stays within `pool-memory`, and clients see nothing but a delay. Where the
//! temporary folder is in memory itself, nothing can be paged, and these tests end at once.

use std::time::Duration;

use eagledb_tests::replicas::{assert_same, digest, fill, follow, generate, number};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, Server, skip, wait_until};

use super::compression::filler;

const LONG: Duration = Duration::from_secs(120);
const MEMORY_BYTES: u64 = 4 << 20;
/// Five times the memory. Each value has pages of its own.
const KEYS: usize = 2500;
const VALUE_BYTES: usize = 8000;

fn key(number: usize) -> String {
    format!("cold:{number}")
}

fn value(number: usize, version: usize) -> String {
    filler(
        &format!("{number:04}.{version:02},"),
        number + version,
        VALUE_BYTES,
    )
}

fn launch() -> Launch {
    let launch = Launch::eagledb().on_all_threads();
    launch.option("pool-memory", &MEMORY_BYTES.to_string())
}

fn write_all(client: &mut Client, version: usize) {
    for first in (0..KEYS).step_by(50) {
        let set = |number| vec!["SET".to_owned(), key(number), value(number, version)];
        let sets: Vec<_> = (first..first + 50).map(set).collect();
        client.pipeline(&sets).iter().for_each(Reply::assert_ok);
    }
}

fn read_all(client: &mut Client, version: usize) {
    for first in (0..KEYS).step_by(50) {
        let get = |number| vec!["GET".to_owned(), key(number)];
        let replies = client.pipeline(&Vec::from_iter((first..first + 50).map(get)));
        for (number, reply) in (first..).zip(replies) {
            assert!(reply.text() == value(number, version), "key {number}");
        }
    }
}

/// Waits until the server says that it is within its bound, and the system agrees.
fn wait_within_bound(server: &Server) {
    let mut client = server.client();
    let mapped = || {
        let status = std::fs::read_to_string(format!("/proc/{}/smaps", server.pid().as_raw_pid()));
        let status = status.expect("it runs");
        let of_pool = status.split(".pool\n").skip(1);
        let resident =
            of_pool.filter_map(|text| text.split_once("Rss:")?.1.split_whitespace().next());
        1024 * resident.map(|kb| kb.parse::<u64>().unwrap()).sum::<u64>()
    };
    wait_until("the pool to be within its bound", LONG, || {
        client.info("pool_paging") == "1"
            && number(&mut client, "pool_memory_bytes") <= MEMORY_BYTES
            && mapped() <= MEMORY_BYTES
    });
}

/// A server most of whose keys are only on the disk.
fn cold_server() -> Option<Server> {
    let server = launch().start();
    let mut client = server.client();
    if client.info("pool_medium") != "file" {
        skip("the pool is not on a disk");
        return None;
    }
    write_all(&mut client, 0);
    wait_within_bound(&server);
    Some(server)
}

#[test]
fn cold_keys_are_read_aside_and_survive_kill_9() {
    let Some(mut server) = cold_server() else {
        return;
    };
    let mut client = server.client();
    assert!(number(&mut client, "pool_cold_bytes") > 3 * MEMORY_BYTES);
    let counts = |client: &mut Client| {
        ["pool_pages_read", "pool_pages_stalled"].map(|name| number(client, name))
    };
    let before = counts(&mut client);
    read_all(&mut client, 0);
    let after = counts(&mut client);
    let (read, stalled) = (after[0] - before[0], after[1] - before[1]);
    assert!(
        read > KEYS as u64 && stalled < read / 4,
        "{stalled} of {read}"
    );
    assert!(number(&mut client, "pool_disk_waits") > 0);
    write_all(&mut client, 1);
    let pool = server.pool_path().unwrap();
    server.kill9();
    check_pool(&pool);
    server.start();
    wait_within_bound(&server);
    let mut client = server.client();
    read_all(&mut client, 1);
    client
        .call(&["CONFIG", "SET", "pool-memory", "1gb"])
        .assert_ok();
    wait_until("paging to end", LONG, || client.info("pool_paging") == "0");
    read_all(&mut client, 1);
}

/// Slabs are filled again when a third of them is free, so some space is free, and the pool stops growing.
#[test]
fn random_writes_use_the_same_space_again() {
    let Some(server) = cold_server() else {
        return;
    };
    let (mut client, mut chance) = (server.client(), 34);
    for _ in 0..3 * KEYS / 50 {
        let set = |_| {
            chance = (chance * 1_103_515_245 + 12_345) % (1 << 31);
            let number = (chance >> 8) % KEYS;
            vec!["SET".to_owned(), key(number), value(number, 0)]
        };
        client.run_all(&Vec::from_iter((0..50).map(set)));
    }
    let [used, cold] = ["pool_used_bytes", "pool_cold_bytes"].map(|name| number(&mut client, name));
    assert!(cold < used * 3 / 2, "{cold} bytes for {used}");
    read_all(&mut client, 0);
}

/// A quarter is free: too little for a walk through all keys.
#[test]
fn blocks_are_packed_while_nothing_is_written() {
    const MANY: usize = 12_000;
    let Some(server) = cold_server() else {
        return;
    };
    let mut client = server.client();
    let populate = ["DEBUG", "POPULATE", &MANY.to_string(), "key", "8000"];
    client.call(&populate).assert_ok();
    let pages = number(&mut client, "allocator_active");
    let deleted = (0..MANY).step_by(3).map(|number| format!("key:{number}"));
    let delete: Vec<String> = ["DEL".to_owned()].into_iter().chain(deleted).collect();
    assert_eq!(client.call(&delete).int(), MANY as i64 / 3);
    wait_until("pages to be emptied", LONG, || {
        number(&mut client, "allocator_active") < pages - (8 << 20)
    });
    for number in (1..MANY).step_by(3) {
        let start = format!("value:{number}\0");
        let value = client.call(&["GET", &format!("key:{number}")]);
        assert!(value.bytes().unwrap().starts_with(start.as_bytes()));
    }
    read_all(&mut client, 0);
}

#[test]
fn a_request_that_waits_for_the_disk_keeps_its_place() {
    let Some(server) = cold_server() else {
        return;
    };
    // Requests of a client that has left still run, and its replies are sent.
    for number in (0..KEYS).step_by(50) {
        let mut client = server.client();
        client.call(&["PING"]).assert_no_error();
        client.send(&["APPEND", &key(number), "!"]).unwrap();
        client.send(&["STRLEN", &key(number + 1)]).unwrap();
        client.send(&["STRLEN", &key(number)]).unwrap();
        assert_eq!(client.finish(), b":8001\r\n:8000\r\n:8001\r\n");
    }
    // One wake-up may be for a message and for the pages.
    let (mut subscriber, mut publisher) = (server.client(), server.client());
    subscriber.call(&["HELLO", "3"]).assert_no_error();
    subscriber.call(&["SUBSCRIBE", "news"]).assert_no_error();
    for number in (10..KEYS).step_by(25) {
        subscriber.send(&["STRLEN", &key(number)]).unwrap();
        subscriber.flush().unwrap();
        publisher.call(&["PUBLISH", "news", "x"]).assert_no_error();
        let both = [(); 2].map(|()| subscriber.receive().unwrap());
        assert!(both.contains(&Reply::Int(8000)), "{both:?}");
    }
    // These need more than all the memory at once.
    let mut client = server.client();
    let words = |name: &str| [name.to_owned()].into_iter().chain((0..KEYS).map(key));
    assert_eq!(
        client.call(&Vec::from_iter(words("EXISTS"))).int(),
        KEYS as i64
    );
    client.call(&["MULTI"]).assert_ok();
    client.call(&Vec::from_iter(words("DEL"))).assert_no_error();
    assert_eq!(client.call(&["EXEC"]).items(), [Reply::Int(KEYS as i64)]);
}

/// Requests that begin in the same slot share its lock from one connection to the next, and cannot step aside then. Their
/// clients send more meanwhile, so a read ends when the request that it was for has already run.
#[test]
fn no_request_is_forgotten_while_its_client_sends_more() {
    let Some(server) = cold_server() else {
        return;
    };
    let mut clients: Vec<Client> = (0..8).map(|_| server.client()).collect();
    for round in 0..KEYS / 8 {
        let shared = key(round);
        for (index, client) in clients.iter_mut().enumerate() {
            client.send(&["PERSIST", &shared]).unwrap();
            client.send(&["PERSIST", &shared]).unwrap();
            client.flush().unwrap();
            client
                .send(&["STRLEN", &key((8 * round + index) * 7 % KEYS)])
                .unwrap();
        }
        clients
            .iter_mut()
            .for_each(|client| client.flush().unwrap());
        for client in &mut clients {
            assert_eq!(
                [(); 3].map(|()| client.receive().unwrap().int()),
                [0, 0, 8000]
            );
        }
    }
}

#[test]
fn all_types_are_replicated_and_saved_from_the_disk() {
    let Some(primary) = cold_server() else {
        return;
    };
    fill(&primary);
    let replica = launch().start();
    follow(&replica, &primary);
    write_all(&mut primary.client(), 1);
    assert_same(&primary, &replica);
    wait_within_bound(&replica);
    let before = digest(&primary);
    primary.client().call(&["DEBUG", "RELOAD"]).assert_ok();
    assert_eq!(digest(&primary), before);
    generate(&primary, 34, 500);
    assert_same(&primary, &replica);
}
