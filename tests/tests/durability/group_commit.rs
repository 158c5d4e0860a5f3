//! Writes of a pipeline share commits, on a primary and on its replica. Neither clients, nor the stream, nor a kill may show it.

use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use eagledb_tests::differential::Generator;
use eagledb_tests::monitoring::{Watched, metric};
use eagledb_tests::replicas::{LONG, assert_same, digest, follow, number, wait_linked};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, Seeds, Server, wait_until};

fn logging() -> Launch {
    Launch::eagledb()
        .option("appendonly", "yes")
        .option("repl-diskless-sync-delay", "0")
}

fn grouped(node: &Watched) -> f64 {
    metric(node.port(), "eagledb_grouped_writes_total")
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

/// The lines of the incremental append-only file of a stopped server, without its checksums.
fn logged_lines(server: &Server) -> Vec<String> {
    let files = std::fs::read_dir(server.dir().join("appendonlydir")).unwrap();
    let mut paths = files.map(|file| file.unwrap().path());
    let path = paths.find(|path| path.to_string_lossy().ends_with(".incr.aof"));
    let text = std::fs::read_to_string(path.unwrap()).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}

#[test]
fn the_stream_and_the_statistics_of_slots_are_those_of_single_writes() {
    groups_equal_single_writes("", 23);
}

#[test]
fn writes_to_one_slot_form_groups_too() {
    groups_equal_single_writes("{tag}", 1);
}

fn groups_equal_single_writes(prefix: &str, slot_count: usize) {
    let requests = mixed_requests(prefix);
    let [single, pipelined] = [1, 100].map(|depth| {
        let launch = logging().cluster_node(60_000);
        let mut node = Watched::start(launch.option("cluster-slot-stats-enabled", "yes"));
        let mut client = serving(&node.server);
        client
            .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
            .assert_ok();
        let replies: Vec<Reply> = (requests.chunks(depth))
            .flat_map(|part| client.pipeline(part))
            .collect();
        let slots = client.call(&words(&format!(
            "CLUSTER SLOT-STATS ORDERBY network-bytes-in LIMIT {slot_count}"
        )));
        let figures = slots
            .items()
            .iter()
            .flat_map(|slot| slot.items()[1].items().chunks(2));
        let bytes: Vec<i64> = (figures.filter(|pair| pair[0].text().starts_with("network")))
            .map(|pair| pair[1].int())
            .collect();
        assert!(bytes.len() == 2 * slot_count && !bytes.contains(&0));
        assert_eq!(grouped(&node) > 300.0, depth > 1);
        assert!(node.server.stop().success());
        (replies, bytes, logged_lines(&node.server))
    });
    assert!(single.2.iter().any(|line| line == "MULTI"));
    assert!(pipelined.0 == single.0, "the replies differ");
    assert_eq!(pipelined.1, single.1);
    assert!(pipelined.2 == single.2, "the streams differ");
}

/// Requests for 23 keys that begin with `prefix`.
fn mixed_requests(prefix: &str) -> Vec<Vec<String>> {
    // Writes that fail, change nothing, or add several commands: a write to an expired key deletes it first.
    let forms = [
        "SET K 1",
        "SET K 2 PXAT 1",
        "INCR K",
        "SETNX K 3",
        "HSET K a 1 b 2",
        "DEL K",
        "PEXPIREAT K 9999999999999",
        "RPUSH K a",
        "LPOP K",
        "GETDEL K",
        "GET K",
    ];
    let request = |at: usize| {
        let form = forms[(at * at / 7) % forms.len()];
        words(&form.replace(" K", &format!(" {prefix}key{}", at % 23)))
    };
    (0..1500).map(request).collect()
}

#[test]
fn a_pipeline_in_a_namespace_forms_groups_and_stays_inside() {
    let mut requests = mixed_requests("");
    // These end a series: forbidden in a namespace, with two keys, too long, and with too few words.
    let long = format!("SET key3 {}", "v".repeat(2000));
    let others = ["MOVE key1 1", "RENAME key2 key4", &long, "SET key5"];
    for (at, other) in (20..requests.len()).step_by(37).zip(others.iter().cycle()) {
        requests[at] = words(other);
    }
    let [single, pipelined] = [1, 100].map(|depth| {
        let mut node = Watched::start(logging());
        let mut client = node.server.client();
        client
            .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
            .assert_ok();
        client.call(&["CLIENT", "NAMESPACE", "shop"]).assert_ok();
        let replies: Vec<Reply> = (requests.chunks(depth))
            .flat_map(|part| client.pipeline(part))
            .collect();
        assert_eq!(grouped(&node) > 200.0, depth > 1);
        assert!(node.server.stop().success());
        (replies, logged_lines(&node.server))
    });
    assert!(single.1.iter().any(|line| line == "{shop}:key1"));
    assert!(pipelined.0 == single.0, "the replies differ");
    assert!(pipelined.1 == single.1, "the streams differ");
}

/// Gives a cluster node all slots.
fn serving(server: &Server) -> Client {
    let mut client = server.client();
    client
        .call(&words("CLUSTER ADDSLOTSRANGE 0 16383"))
        .assert_ok();
    wait_until("the node to serve", LONG, || {
        client.call(&["GET", "key0"]).error().is_none()
    });
    client.call(&["CONFIG", "RESETSTAT"]).assert_ok();
    client
}

/// A primary with all slots and its replica, with lossless failover.
fn lossless_shard() -> [Watched; 2] {
    let launch = || {
        logging()
            .cluster_node(60_000)
            .option("cluster-lossless", "yes")
    };
    let [primary, replica] = [(); 2].map(|()| Watched::start(launch()));
    let (mut client, mut other) = (serving(&primary.server), replica.server.client());
    let (id, port) = (
        client.call(&["CLUSTER", "MYID"]).text(),
        primary.server.port(),
    );
    other
        .call(&words(&format!("CLUSTER MEET 127.0.0.1 {port}")))
        .assert_ok();
    wait_until("the nodes to meet", LONG, || {
        other.call(&["CLUSTER", "REPLICATE", &id]).error().is_none()
    });
    wait_linked(&replica.server);
    [primary, replica]
}

#[test]
fn a_full_cache_in_a_namespace_stays_exact_with_forwarding_and_lossless_failover() {
    const ROUNDS: usize = 150;
    let [primary, replica] = lossless_shard();
    let mut admin = primary.server.client();
    let mut clients = [&primary, &replica].map(|node| {
        let mut client = node.server.client();
        client
            .call(&words("CONFIG SET cluster-routing proxy"))
            .assert_ok();
        // Wait until the cluster is up before entering the namespace. While the cluster is down, the node closes the connections of clients
        // in a namespace.
        wait_until("the shard to serve", LONG, || {
            client.call(&words("SET {shop}:count 0")).error().is_none()
        });
        client.call(&words("CLIENT NAMESPACE shop")).assert_ok();
        client
    });
    let mut count = 0;
    for round in 0..2 * ROUNDS {
        if round == ROUNDS {
            let limit = number(&mut admin, "used_memory");
            let setting = format!("CONFIG SET maxmemory-policy volatile-random maxmemory {limit}");
            admin.call(&words(&setting)).assert_ok();
        }
        let requests = (0..50).flat_map(|at| {
            let set = format!("SET key{round}:{at} {} EX 9999", "v".repeat(100));
            [words(&set), words("INCR count")]
        });
        for pair in clients[round % 2]
            .pipeline(&Vec::from_iter(requests))
            .chunks(2)
        {
            count += 1;
            assert_eq!((pair[0].error(), &pair[1]), (None, &Reply::Int(count)));
        }
    }
    admin.call(&words("CONFIG SET maxmemory 0")).assert_ok();
    admin.call(&words("SET {shop}:last 1")).assert_ok();
    assert_eq!(admin.call(&["WAIT", "1", "0"]), Reply::Int(1));
    assert_eq!(digest(&primary.server), digest(&replica.server));
    assert!(grouped(&primary) > 1000.0 && number(&mut admin, "evicted_keys") > 1000);
    let keys = admin.call(&["KEYS", "*"]);
    assert!((keys.items().iter()).all(|key| key.text().starts_with("{shop}:")));
}

#[test]
fn no_ordinary_setting_ends_the_groups() {
    let [primary, replica] = lossless_shard();
    let (mut client, mut other) = (primary.server.client(), replica.server.client());
    let forms = ["SET app:# value EX 100", "HSET app:hash# a 1", "DEL app:1#"];
    let request = |at: usize| words(&forms[at % 3].replace('#', &at.to_string()));
    let requests: Vec<_> = (0..160).map(request).collect();
    // Each setting stays on, so a failure names the first one that ends them.
    for setting in [
        "PING",
        "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru maxmemory-clients 100mb",
        "CONFIG SET cluster-slot-stats-enabled yes latency-monitor-threshold 100",
        "CONFIG SET appendfsync always notify-keyspace-events Ex",
        "FT.CREATE index PREFIX 1 other: SCHEMA text TEXT",
        "CONFIG SET cluster-routing proxy",
        "ACL SETUSER default resetkeys ~app:* ~last -keys",
    ] {
        assert_eq!(client.call(&words(setting)).error(), None);
        if setting.starts_with("CONFIG") {
            other.call(&words(setting)).assert_ok();
        }
        // A snapshot, such as that for a new append-only file, ends groups while it lasts.
        wait_until(&format!("groups after {setting}"), LONG, || {
            let before = [&primary, &replica].map(grouped);
            client.run_all(&requests);
            assert_eq!(client.call(&["WAIT", "1", "0"]), Reply::Int(1));
            grouped(&primary) - before[0] > 40.0 && grouped(&replica) - before[1] > 40.0
        });
    }
    assert_eq!(digest(&primary.server), digest(&replica.server));
}

/// `EAGLEDB_GROUP_SECONDS` asks for a long run.
#[test]
fn generated_pipelines_reach_the_replica_and_the_file() {
    let [mut primary, replica] = [(); 2].map(|()| Watched::start(logging()));
    follow(&replica.server, &primary.server);
    for seed in Seeds::new("EAGLEDB_GROUP_SECONDS", "EAGLEDB_SEED", 1, 3) {
        let mut generator = Generator::new(seed, [].into());
        let mut client = primary.server.client();
        client.call(&["FLUSHALL"]).assert_ok();
        // Each generated command stands between two that may share its commit.
        let steps = std::iter::repeat_with(|| generator.data_step(1));
        for step in steps.filter(|step| !step.expires).take(1500) {
            let [before, after] = ["before", "after"].map(|key| vec![b"INCR".to_vec(), key.into()]);
            let _ = client.pipeline(&[before, step.args, after]);
        }
        assert_same(&primary.server, &replica.server);
        let (mut client, written) = (primary.server.client(), digest(&primary.server));
        client.call(&["DEBUG", "LOADAOF"]).assert_ok();
        assert_eq!(digest(&primary.server), written, "seed {seed}");
    }
    assert!(grouped(&primary) > 300.0 && grouped(&replica) > 300.0);
    let pool = primary.server.pool_path().unwrap();
    primary.server.kill9();
    check_pool(&pool);
}

const WRITERS: usize = 4;
const COUNTERS: usize = 20;

/// The second half of the counters has one slot.
fn counters() -> impl DoubleEndedIterator<Item = String> {
    (0..COUNTERS).map(|number| match number < COUNTERS / 2 {
        true => format!("counter{number}"),
        false => format!("{{tag}}counter{number}"),
    })
}

const LISTS: [&str; 2] = ["list", "{tag}list"];

/// Increments all counters in their order, again and again, until the server is gone. One write in each half fails.
fn increment(mut client: Client, acknowledged: &AtomicI64) -> std::io::Result<()> {
    let mut keys: Vec<String> = counters().collect();
    keys.insert(COUNTERS * 3 / 4, LISTS[1].to_owned());
    keys.insert(COUNTERS / 4, LISTS[0].to_owned());
    loop {
        keys.iter()
            .try_for_each(|key| client.send(&["INCR", key]))?;
        let mut last = 0;
        for key in &keys {
            match client.receive()? {
                Reply::Int(value) => last = value,
                _ => assert!(LISTS.contains(&&**key), "{key}"),
            }
        }
        acknowledged.fetch_max(last, SeqCst);
    }
}

/// Reads the counters at one instant, and one by one from the last. None may be ahead of an earlier one. Returns the last one.
#[track_caller]
fn read_in_order(client: &mut Client) -> i64 {
    let value = |reply: &Reply| reply.text().parse::<i64>().unwrap();
    let all = client.call(&Vec::from_iter(
        words("MGET").into_iter().chain(counters().rev()),
    ));
    let each = counters().rev().map(|key| vec!["GET".to_owned(), key]);
    let each = client.pipeline(&Vec::from_iter(each));
    assert!(all.items().iter().map(value).is_sorted(), "{all:?}");
    assert!(each.iter().map(value).is_sorted(), "{each:?}");
    value(&each[0])
}

/// `EAGLEDB_GROUP_SECONDS` asks for a long run.
#[test]
fn readers_and_kills_find_the_writes_of_each_pipeline_in_order() {
    let launch = || {
        logging()
            .option("repl-backlog-size", "64mb")
            .option("worker-threads", "4")
            .on_all_threads()
    };
    let [mut primary, mut replica] = [(); 2].map(|()| Watched::start(launch()));
    let mut client = primary.server.client();
    for list in LISTS {
        client.call(&["RPUSH", list, "a"]).assert_no_error();
    }
    counters().for_each(|key| client.call(&["SET", &key, "0"]).assert_ok());
    follow(&replica.server, &primary.server);
    let address = format!("127.0.0.1 {}", primary.server.port());
    replica.server.set_option("replicaof", &address);
    let pools = [&primary, &replica].map(|node| node.server.pool_path().unwrap());
    let (seen, mut groups) = (AtomicI64::new(0), [0.0; 2]);
    for seed in Seeds::new("EAGLEDB_GROUP_SECONDS", "EAGLEDB_SEED", 1, 4) {
        std::thread::scope(|scope| {
            // If an assertion fails, the server ends with this closure, and so do the writers.
            let ending = KillOnDrop(&mut primary);
            for client in [(); WRITERS].map(|()| ending.0.server.client()) {
                scope.spawn(|| increment(client, &seen));
            }
            let mut readers = [ending.0.server.client(), replica.server.client()];
            for _ in 0..100 + seed % 100 {
                let known = seen.load(SeqCst);
                let read = readers.each_mut().map(read_in_order);
                assert!(read[0] >= known, "{read:?} after {known}");
                seen.fetch_max(read[0].max(read[1]), SeqCst);
            }
            groups = [groups[0] + grouped(ending.0), groups[1] + grouped(&replica)];
            replica.server.kill9();
        });
        for (server, pool) in [&mut primary.server, &mut replica.server]
            .into_iter()
            .zip(&pools)
        {
            check_pool(pool);
            server.start();
        }
        assert!(read_in_order(&mut primary.server.client()) >= seen.load(SeqCst));
        wait_linked(&replica.server);
        assert_same(&primary.server, &replica.server);
        // The replica's offset has matched its data, or a write would now be missing or doubled.
        assert_eq!(number(&mut primary.server.client(), "sync_full"), 0);
    }
    assert!(!groups.contains(&0.0), "{groups:?}");
}

struct KillOnDrop<'n>(&'n mut Watched);

impl Drop for KillOnDrop<'_> {
    fn drop(&mut self) {
        self.0.server.kill9();
    }
}

#[test]
fn a_group_stops_at_maxmemory() {
    let server = logging().start();
    let mut client = server.client();
    client.call(&["SET", "first", "1"]).assert_ok();
    let limit = (number(&mut client, "used_memory") + (1 << 20)).to_string();
    client
        .call(&["CONFIG", "SET", "maxmemory", &limit])
        .assert_ok();
    // Short requests that allocate much, which the pool counts only at the commit.
    let request = |at| words(&format!("SETRANGE key{at} 3000 x"));
    let requests: Vec<_> = (0..8000).map(request).collect();
    let replies = requests.chunks(100).flat_map(|part| client.pipeline(part));
    let written = replies.filter(|reply| reply.error().is_none()).count();
    assert!((1..requests.len()).contains(&written), "{written}");
    // Only the last write has passed the limit.
    assert_eq!(client.call(&["DEL", "key0", "key1"]), Reply::Int(2));
    wait_until("room for a write", LONG, || {
        client.call(&["SET", "first", "2"]).error().is_none()
    });
}

#[test]
fn evictions_that_share_a_commit_are_counted_announced_and_replicated_one_by_one() {
    const KEYS: usize = 20_000;
    let launch = || logging().option("notify-keyspace-events", "Ee");
    let (mut primary, replica) = (launch().start(), launch().start());
    follow(&replica, &primary);
    let (mut client, mut listener) = (primary.client(), primary.client());
    let fill = |client: &mut Client, first: usize| {
        let request = |at| words(&format!("SET key{at} value"));
        let requests = Vec::from_iter((first..first + KEYS).map(request));
        for part in requests.chunks(500) {
            client
                .pipeline(part)
                .into_iter()
                .for_each(|reply| reply.assert_ok());
        }
    };
    fill(&mut client, 0);
    listener
        .call(&["SUBSCRIBE", "__keyevent@0__:evicted"])
        .assert_no_error();
    let limit = number(&mut client, "used_memory");
    client
        .call(&words(&format!(
            "CONFIG SET maxmemory-policy allkeys-random maxmemory {limit}"
        )))
        .assert_ok();
    fill(&mut client, KEYS);
    client.call(&words("CONFIG SET maxmemory 0")).assert_ok();
    assert_same(&primary, &replica);
    // That comparison has added a key.
    let left = client.call(&["DBSIZE"]).int() as usize - 1;
    assert!((KEYS / 2..KEYS * 3 / 2).contains(&left), "{left}");
    let evicted = 2 * KEYS - left;
    wait_until("the last eviction to be counted", LONG, || {
        number(&mut client, "evicted_keys") as usize == evicted
    });
    let announced = (0..evicted).map(|_| listener.receive().unwrap().items()[2].text());
    let announced = std::collections::BTreeSet::from_iter(announced);
    assert!(primary.stop().success());
    let lines = logged_lines(&primary);
    let deleted = lines.windows(3).filter(|three| three[0] == "DEL");
    assert!(announced == deleted.map(|three| three[2].clone()).collect());
    assert!(announced.len() == evicted && !lines.iter().any(|line| line == "MULTI"));
}
