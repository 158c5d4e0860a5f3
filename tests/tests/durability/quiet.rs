//! Tests that the threads of an almost idle node sleep, and wake up when there is new work. The tests compare each thread's wake-ups with
//! those of the main thread, which wakes ten times a second.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use eagledb_tests::replicas::{LONG, follow};
use eagledb_tests::{Launch, Server, wait_until};

const MAIN: &str = "main";

/// How often the threads of each name have gone to sleep.
fn sleeps(server: &Server) -> BTreeMap<String, u64> {
    let (mut counts, pid) = (BTreeMap::new(), server.pid().as_raw_pid().to_string());
    for task in std::fs::read_dir(format!("/proc/{pid}/task")).unwrap() {
        let task = task.unwrap();
        // The thread may have ended.
        let status = std::fs::read_to_string(task.path().join("status")).unwrap_or_default();
        let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
        if let (Some(name), Some(count)) = (field("Name:"), field("voluntary_ctxt_switches:")) {
            let name = match task.file_name() == *pid {
                true => MAIN,
                false => name.trim(),
            };
            *counts.entry(name.to_owned()).or_default() += count.trim().parse::<u64>().unwrap();
        }
    }
    counts
}

/// Waits until the wake-ups of the other threads, during twenty of the main thread, are as expected.
#[track_caller]
fn wait_for(server: &Server, what: &str, are_expected: impl Fn(&BTreeMap<String, u64>) -> bool) {
    let mut before = sleeps(server);
    wait_until(what, LONG, || {
        let now = sleeps(server);
        if now[MAIN] < before[MAIN] + 20 {
            return false;
        }
        let mut woken = now.clone();
        for (name, count) in std::mem::replace(&mut before, now) {
            woken
                .entry(name)
                .and_modify(|now| *now = now.saturating_sub(count));
        }
        woken.remove(MAIN);
        println!("{what}: {woken:?}");
        are_expected(&woken)
    });
}

fn are_few(woken: &BTreeMap<String, u64>) -> bool {
    woken.values().sum::<u64>() <= 60
}

fn launch() -> Launch {
    Launch::eagledb()
        .option("appendonly", "yes")
        .option("repl-diskless-sync-delay", "0")
}

#[test]
fn a_primary_and_its_replica_become_quiet_and_still_expire_keys() {
    let [primary, replica] = [(); 2].map(|()| launch().start());
    follow(&replica, &primary);
    let mut client = primary.client();
    for server in [&primary, &replica] {
        wait_for(server, "quiet", are_few);
    }
    client.call(&["SET", "key", "v", "EX", "1000"]).assert_ok();
    wait_for(&primary, "only expiry", |woken| {
        woken["keyspace"] >= 10 && woken["space"] <= 3
    });
    // No reply takes the deletion to the replica.
    client.call(&["PEXPIRE", "key", "300"]).int();
    let mut reader = replica.client();
    client.call(&["WAIT", "1", "0"]).int();
    wait_until("the deletion", LONG, || reader.call(&["DBSIZE"]).int() == 0);
}

#[test]
fn a_cluster_node_becomes_quiet_and_wakes_for_requests() {
    let server = launch().cluster_node(15_000).start();
    let mut client = server.client();
    client
        .call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])
        .assert_ok();
    wait_for(&server, "quiet", are_few);
    let client = std::cell::RefCell::new(client);
    wait_for(&server, "all threads", |woken| {
        client
            .borrow_mut()
            .call(&["CLUSTER", "MYID"])
            .assert_no_error();
        ["keyspace", "space", "memory", "moves", "disk"]
            .iter()
            .all(|name| woken[*name] >= 8)
    });
}

#[test]
fn monitoring_leaves_a_node_quiet() {
    let server = launch().start();
    let client = std::cell::RefCell::new(server.client());
    let ask = || {
        client.borrow_mut().run_all(&[
            vec!["INFO"],
            vec!["DBSIZE"],
            vec!["CONFIG", "GET", "maxmemory"],
        ])
    };
    let asked = std::cell::Cell::new(0);
    wait_for(&server, "quiet between inquiries", |woken| {
        ask();
        asked.replace(asked.get() + 1) > 1 && woken["space"] <= 3 && woken["memory"] <= 3
    });
    wait_for(&server, "all threads", |woken| {
        (0..20).for_each(|_| ask());
        woken["space"] >= 8
    });
}

/// A worker that waits for the disk uses no processor time, so its processor-time timer never wakes the watchdog. With paging, the watchdog
/// must therefore wake up periodically.
#[test]
fn the_watchdog_of_a_paged_server_looks_by_the_clock_unless_that_is_idle() {
    let launch = Launch::eagledb().option("worker-threads", "2");
    let server = launch.option("pool-memory", "4mb").start();
    let client = std::cell::RefCell::new(server.client());
    let value = "x".repeat(10 << 20);
    client
        .borrow_mut()
        .call(&["SET", "large", &value])
        .assert_ok();
    wait_for(&server, "no look", |woken| woken["watchdog"] == 0);
    wait_for(&server, "many looks", |woken| {
        client.borrow_mut().call(&["GET", "key"]).assert_no_error();
        woken["watchdog"] >= 100
    });
}

#[test]
fn steady_traffic_wakes_few_threads_until_the_data_grow() {
    let server = Launch::eagledb().start();
    let grows = AtomicBool::new(false);
    let (mut client, piece) = (server.client(), "x".repeat(100_000));
    std::thread::scope(|threads| {
        let checks = threads.spawn(|| {
            let others = ["space", "memory", "disk", "health"];
            wait_for(&server, "only the keyspace thread", |woken| {
                woken["keyspace"] >= 8 && others.iter().all(|name| woken[*name] <= 4)
            });
            grows.store(true, Relaxed);
            wait_for(&server, "all threads", |woken| {
                others.iter().all(|name| woken[*name] >= 8)
            });
        });
        while !checks.is_finished() {
            client.call(&["INCR", "counter"]).int();
            if grows.load(Relaxed) {
                client.call(&["RPUSH", "list", &piece]).int();
            }
            assert!(!client.has_reply_within(Duration::from_millis(20)).unwrap());
        }
    });
}
