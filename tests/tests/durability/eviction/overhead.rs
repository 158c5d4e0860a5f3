//! Tests that memory which holds no data does not make a cache evict all its keys. Examples are unsent replies, and the arrays of the
//! databases.

use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Reply, Server, wait_until};

use super::{each, figure};

fn cache(policy: &str, maxmemory: &str) -> Launch {
    let launch = Launch::eagledb().option("maxmemory-policy", policy);
    (launch.option("maxmemory", maxmemory)).option("maxmemory-eviction-tenacity", "100")
}

/// Starts a cache of 32 MB and fills it. The key that is written last is `page`.
fn with_page(policy: &str) -> (Server, Client) {
    let server = cache(policy, "32mb").start();
    let (mut client, value) = (server.client(), "v".repeat(30_000));
    each(&mut client, "SET", "old", 0..1200, &[&value]);
    // LRU counts in seconds, as in Redis. Among keys of the same second, it may evict the page itself.
    if policy == "allkeys-lru" {
        wait_until("the other keys to age", LONG, || {
            let idle = must(&mut client, "OBJECT IDLETIME newest");
            if idle.is_nil() {
                must_run(&mut client, "SET newest v");
            }
            matches!(idle, Reply::Int(1..))
        });
    }
    client.call(&["SET", "page", &value]).assert_ok();
    (server, client)
}

#[test]
fn pipelines_of_clients_that_do_not_read_evict_few_keys() {
    const REQUESTS: usize = 200;
    for policy in ["allkeys-density", "allkeys-lru"] {
        let (server, mut client) = with_page(policy);
        let before = must(&mut client, "DBSIZE").int();
        let requests = "MGET page page page page\r\n".repeat(REQUESTS);
        let mut readers = [(); 10].map(|()| server.client());
        for reader in &mut readers {
            reader.send_raw(requests.as_bytes()).unwrap();
            reader.flush().unwrap();
        }
        wait_until("all replies to be held", LONG, || {
            let list = must(&mut client, "CLIENT LIST").text();
            let is_held = |line: &&str| line.contains("cmd=mget") && !line.contains(" omem=0 ");
            list.lines().filter(is_held).count() == readers.len()
        });
        must_run(&mut client, "SET k v");
        for reader in &mut readers {
            for _ in 0..REQUESTS {
                assert_eq!(reader.receive().unwrap().items().len(), 4);
            }
        }
        let after = must(&mut client, "DBSIZE").int();
        assert!(after >= before - before / 10, "{policy}: {after}, {before}");
    }
}

#[test]
fn a_client_may_send_all_requests_before_it_reads() {
    let (server, mut client) = with_page("allkeys-density");
    must_run(&mut client, "CONFIG SET client-query-buffer-limit 1mb");
    // The replies to the GETs do not fit into the socket buffers, and neither do the SET requests that follow them.
    let (mut writer, value) = (server.client(), "v".repeat(100_000));
    let mut requests = vec![vec!["GET", "page"]; 450];
    requests.extend(vec![vec!["SET", "k", &value]; 300]);
    let replies = writer.pipeline(&requests);
    assert!(replies.iter().all(|reply| reply.error().is_none()));
}

#[test]
fn the_arrays_of_many_databases_displace_no_keys() {
    let launch = cache("allkeys-lru", "16mb").option("databases", "100");
    let mut server = launch.start();
    let client = &mut server.client();
    for db in 0..100 {
        must_run(client, &format!("SELECT {db}"));
        must_run(client, "SET k v");
    }
    assert_eq!(figure(client, "stats", "evicted_keys"), 0);
    must_run(client, "FLUSHALL");
    server.kill9();
    server.start();
    let client = &mut server.client();
    each(client, "SET", "k", 0..1000, &[&"v".repeat(10_000)]);
    assert_eq!(must(client, "DBSIZE").int(), 1000);
    let [dataset, used] =
        ["used_memory_dataset", "used_memory"].map(|field| figure(client, "memory", field));
    assert!(dataset <= used, "{dataset}, {used}");
}
