//! Memory and disk space used at a peak must be released afterwards: used, resident and stored bytes follow the size
//! of the data, whatever was there before. `tests/bench/ageing.py` measures the same for other servers too.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::thread::sleep;
use std::time::{Duration, Instant};

use eagledb_tests::{Client, Launch, Reply, Server, check_deadline};

const MIB: u64 = 1 << 20;

/// How much memory may stay in use besides the data. About 16 MB are for the free pages that the pool keeps for its next writes, and for a
/// few clients and their threads. Another 16 MB are for fragmentation, because so little fragmentation does not start a defragmentation.
const KEPT_BYTES: u64 = 36 * MIB;

/// Bytes counted for `maxmemory`, resident bytes, and bytes that the pool occupies on disk.
fn sizes(server: &Server, client: &mut Client) -> [u64; 3] {
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid().as_raw_pid()));
    let status = status.expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let resident = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    let pool = fs::metadata(server.pool_path().expect("a pool")).expect("it is there");
    let used = client.info("used_memory").parse().expect("a number");
    [
        used,
        1024 * resident.expect("Linux tells"),
        512 * pool.blocks(),
    ]
}

/// Waits until a server uses at most a fifth more than its data, plus what it used when it was empty.
fn wait_until_lean(server: &Server, client: &mut Client, empty: [u64; 3], what: &str) {
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        let now = sizes(server, client);
        let held = now[0] - empty[0];
        let is_lean = |i: usize| now[i].saturating_sub(empty[i]) <= held * 6 / 5 + KEPT_BYTES;
        if is_lean(1) && is_lean(2) {
            return;
        }
        check_deadline(deadline, format_args!("{what}: {now:?}, empty {empty:?}"));
        sleep(Duration::from_millis(200));
    }
}

/// Sets keys `name:0` and so on to values of `len(number)` bytes.
fn fill(client: &mut Client, name: &str, count: usize, len: impl Fn(usize) -> usize) {
    for first in (0..count).step_by(100) {
        let set = |number| {
            let key = format!("{name}:{number}").into_bytes();
            vec![b"SET".to_vec(), key, vec![b'x'; len(number)]]
        };
        let commands: Vec<_> = (first..count.min(first + 100)).map(set).collect();
        client.run_all(&commands);
    }
}

/// Deletes these keys except one in `every`.
fn thin_out(client: &mut Client, name: &str, count: usize, every: usize) {
    let gone: Vec<_> = (0..count).filter(|number| number % every != 0).collect();
    for numbers in gone.chunks(500) {
        let keys = numbers.iter().map(|number| format!("{name}:{number}"));
        let commands: Vec<_> = keys.map(|key| vec!["DEL".to_owned(), key]).collect();
        let replies = client.pipeline(&commands);
        assert!(replies.iter().all(|reply| *reply == Reply::Int(1)));
    }
}

#[test]
fn gaps_between_large_values_are_given_back() {
    const VALUES: usize = 2000;
    let server = Launch::eagledb().start_alone();
    let mut client = server.client();
    let empty = sizes(&server, &mut client);
    for every in [16, 4, 2] {
        fill(&mut client, "large", VALUES, |_| 60_000);
        thin_out(&mut client, "large", VALUES, every);
        let what = format!("one in {every}");
        wait_until_lean(&server, &mut client, empty, &what);
    }
}

#[test]
fn memory_follows_the_data_while_sizes_change() {
    let server = Launch::eagledb().start_alone();
    let mut client = server.client();
    let empty = sizes(&server, &mut client);
    let mixes = [
        ("a", 400_000, 100),
        ("b", 100_000, 500),
        ("c", 20_000, 3000),
        ("d", 1500, 40_000),
    ];
    for (name, count, len) in mixes {
        fill(&mut client, name, count, |number| len + number * 37 % len);
        // A prime, so that the remaining keys are in every slab, without a pattern.
        thin_out(&mut client, name, count, 7);
        wait_until_lean(&server, &mut client, empty, name);
    }
}

#[test]
fn a_value_takes_what_it_needs_and_says_so() {
    const VALUES: usize = 1000;
    let server = Launch::eagledb().start_alone();
    let mut client = server.client();
    let [before, ..] = sizes(&server, &mut client);
    fill(&mut client, "value", VALUES, |_| 33_000);
    let [after, ..] = sizes(&server, &mut client);
    let told = client.call(&["MEMORY", "USAGE", "value:1"]).int() as u64;
    let taken = (after - before) / VALUES as u64;
    assert!((33_000..37_500).contains(&taken), "{taken}");
    // Its share of a table may be more than the mean: up to a small node, if it is alone in its slot.
    assert!(told.abs_diff(taken) <= 64, "{told} of {taken}");
}

#[test]
fn what_is_freed_in_the_background_is_counted() {
    const KEYS: usize = 20_000;
    let server = Launch::eagledb().start_alone();
    let mut client = server.client();
    fill(&mut client, "key", KEYS, |_| 10);
    client.call(&["DEBUG", "PAUSE-CRON", "1"]).assert_ok();
    // Lets the background thread finish what it was doing at that moment.
    sleep(Duration::from_millis(300));
    client.call(&["FLUSHALL", "ASYNC"]).assert_ok();
    assert_eq!(client.info("lazyfree_pending_objects"), KEYS.to_string());
    client.call(&["DEBUG", "PAUSE-CRON", "0"]).assert_ok();
    let deadline = Instant::now() + Duration::from_secs(60);
    while client.info("lazyfree_pending_objects") != "0" {
        check_deadline(deadline, "the keys to be freed");
        sleep(Duration::from_millis(20));
    }
    fill(&mut client, "key", KEYS, |_| 10);
    client.call(&["FLUSHALL", "SYNC"]).assert_ok();
    assert_eq!(client.info("lazyfree_pending_objects"), "0");
}

/// Read buffers must not stay where a client has been idle for a while, and nothing of it once it has left.
#[test]
fn idle_clients_hold_no_memory() {
    const CLIENTS: usize = 1500;
    let server = Launch::eagledb().start_alone();
    let mut client = server.client();
    let resident = |client: &mut Client| sizes(&server, client)[1];
    let before = resident(&mut client);
    let value = "x".repeat(28 * 1024);
    let clients: Vec<Client> = (0..CLIENTS)
        .map(|_| {
            let mut client = server.client();
            client.call(&["SET", "key", &value]).assert_ok();
            client
        })
        .collect();
    // Each took more than 28 KB, 42 MB in all. The server may keep up to 16 MB of that, as giving back has its price: the rest if
    // they were released in two parts.
    let mut wait_below = |bytes: u64, what: &str| {
        let deadline = Instant::now() + Duration::from_secs(60);
        while resident(&mut client).saturating_sub(before) > bytes {
            let grown = resident(&mut client).saturating_sub(before);
            check_deadline(deadline, format_args!("{what}: {grown}"));
            sleep(Duration::from_millis(200));
        }
    };
    wait_below(36 * MIB, "idle");
    drop(clients);
    wait_below(24 * MIB, "gone");
}
