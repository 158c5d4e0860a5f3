//! Laws over the command table: however a command reaches the keys of a node, the node's gates refuse or hold it.
//!
//! The commands and their flags come from COMMAND, so a new one is covered without a new test.

use crate::lossless::serve;
use eagledb_tests::examples::{self, LIBRARY, SCRIPT};
use eagledb_tests::extremes::{begin, run};
use eagledb_tests::replicas::{LONG, follow, wait_online};
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, wait_until};
use rustix::process::{Resource, Rlimit, Signal, prlimit};
use std::time::Duration;

/// The node whose gate is closed, the primary of another shard, and the replica of the first.
const GATED: usize = 0;
const OTHER: usize = 2;
const REPLICA: usize = 3;
const GATED_TAG: &str = "{bar}";
const OTHER_TAG: &str = "{foo}";

const CALLING_SCRIPT: &str = "return redis.call(unpack(ARGV))";

/// Commands without keys that gather the data of all shards.
const GATHERING: [&str; 8] = [
    "DBSIZE",
    "KEYS *",
    "RANDOMKEY",
    "FLUSHALL",
    "TS.MGET FILTER a=1",
    "TS.MRANGE - + FILTER a=1",
    "TS.QUERYINDEX a=1",
    "TS.QUERYLABELS LABELS",
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Alone,
    Pipeline,
    Transaction,
    Script,
    /// Only the first key is at the gated node.
    Split,
}

/// Requests whose last reply shows the outcome.
struct Case {
    way: Way,
    name: String,
    has_keys: bool,
    /// The requests that give the command something to work on.
    setup: Vec<Vec<String>>,
    requests: Vec<Vec<String>>,
}

fn call(node: &Server, line: &str) -> Reply {
    node.client().call(&line.split(' ').collect::<Vec<_>>())
}

fn cluster(lossless: &str) -> Cluster {
    cluster_of(Launch::eagledb(), lossless)
}

fn cluster_of(launch: Launch, lossless: &str) -> Cluster {
    let launch = (launch.option("cluster-routing", "proxy"))
        .option("cluster-proxy-timeout", "600000")
        .option("cluster-proxy-dedicated-connections", "1000")
        .option("cluster-lossless", lossless)
        .option("cluster-lossless-timeout", "600000")
        .option("repl-timeout", "600")
        .option("repl-diskless-sync-delay", "0");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    for node in &cluster.nodes {
        node.client().call(&["SCRIPT", "LOAD", SCRIPT]).text();
        serve(node, &["FUNCTION", "LOAD", "REPLACE", LIBRARY]);
    }
    if lossless == "yes" {
        cluster.add_replica(launch, GATED);
        wait_until("the replica to be synchronous", LONG, || {
            cluster.nodes[GATED]
                .client()
                .cluster_info("cluster_lossless_copies")
                == "2"
        });
    }
    cluster
}

/// The commands that have one of `flags`, as far as they can take this way.
fn cases(node: &Server, flags: &[&str], way: Way) -> Vec<Case> {
    let forwarding = examples::document();
    let mut cases = Vec::new();
    for row in examples::rows(&mut node.client()) {
        let has = |flag: &&str| row.flags.iter().any(|own| own == flag);
        let fits = match way {
            // It is routed by a cursor, not by a key.
            _ if row.name == "clusterscan" => false,
            // It needs a fieldset of its connection. HIMPORT PAIRS is its form without one.
            _ if row.name == "himport set" => false,
            Way::Script => row.has_keys && !has(&"noscript"),
            Way::Transaction => row.has_keys && !has(&"no_multi"),
            Way::Split => forwarding[&row.name] == "split",
            Way::Alone | Way::Pipeline => true,
        };
        let is_named = |line: &&str| line.split(' ').next() == Some(&row.name.to_uppercase());
        let gathering = GATHERING.into_iter().find(is_named).map(str::to_owned);
        let example = gathering.or(examples::examples(&row).pop());
        let Some(example) = example.filter(|_| fits && flags.iter().any(has)) else {
            continue;
        };
        let line = example.rsplit("; ").next().unwrap();
        let tag = |key: &str| {
            if way == Way::Split && key != "a" {
                OTHER_TAG
            } else {
                GATED_TAG
            }
        };
        let command = examples::words(line, |key| tag(key).to_owned());
        let script = ["EVAL", CALLING_SCRIPT, "1", GATED_TAG].map(str::to_owned);
        let requests = match way {
            Way::Alone | Way::Split => vec![command],
            Way::Pipeline => vec![command; 3],
            Way::Transaction => vec![vec!["MULTI".to_owned()], command, vec!["EXEC".to_owned()]],
            Way::Script => vec![[&script[..], &command].concat()],
        };
        let mut setup: Vec<_> = ["DEL <a> <b> <c>"]
            .into_iter()
            .chain(example.split("; "))
            .map(|line| examples::words(line, |key| tag(key).to_owned()))
            .collect();
        setup.pop();
        cases.push(Case {
            way,
            name: row.name,
            has_keys: row.has_keys,
            setup,
            requests,
        });
    }
    assert!(cases.len() >= 3, "{way:?} has only {} cases", cases.len());
    cases
}

/// Each way, at the gated node and through a node that forwards.
fn all_ways() -> impl Iterator<Item = (usize, Way)> {
    let ways = [
        Way::Alone,
        Way::Pipeline,
        Way::Transaction,
        Way::Script,
        Way::Split,
    ];
    ways.into_iter()
        .flat_map(|way| [(GATED, way), (OTHER, way)])
}

fn assert_refused(cluster: &Cluster, flags: &[&str], code: &str) {
    let mut passed = Vec::new();
    for (entrance, way) in all_ways() {
        let mut client = cluster.nodes[entrance].client();
        for case in cases(&cluster.nodes[OTHER], flags, way) {
            // A standby gets its data by this command.
            if code == "READONLY" && case.name == "archive apply" {
                continue;
            }
            let replies = client.pipeline(&case.requests);
            let errors: Vec<_> = replies.iter().map(Reply::error).collect();
            let last = errors.last().unwrap().as_deref().unwrap_or_default();
            if ![code, "EXECABORT", "MOVED"]
                .iter()
                .any(|word| last.contains(word))
            {
                passed.push(format!("at {entrance}: {:?}: {replies:?}", case.requests));
            }
        }
    }
    assert!(passed.is_empty(), "not refused:\n{}", passed.join("\n"));
    assert_eq!(gated_keys(cluster), 0);
}

fn gated_keys(cluster: &Cluster) -> i64 {
    call(&cluster.nodes[GATED], "CLUSTER COUNTKEYSINSLOT 5061").int()
}

/// `set_closed` closes and opens the gate.
fn assert_held(cluster: &Cluster, flags: &[&str], set_closed: impl Fn(bool)) {
    let mut passed = Vec::new();
    for (entrance, way) in all_ways() {
        let cases = cases(&cluster.nodes[OTHER], flags, way);
        set_closed(true);
        let send = |case: &Case| {
            let mut client = cluster.nodes[entrance].client();
            let queued = if case.way == Way::Transaction { 2 } else { 0 };
            let _ = client.pipeline(&case.requests[..queued]);
            case.requests[queued..]
                .iter()
                .for_each(|request| client.send(request).unwrap());
            client.flush().unwrap();
            client
        };
        let mut clients: Vec<Client> = cases.iter().map(send).collect();
        let mut patience = Duration::from_millis(200);
        for (client, case) in clients.iter_mut().zip(&cases) {
            let has_reply = client
                .has_reply_within(std::mem::replace(&mut patience, Duration::from_micros(1)))
                .unwrap();
            // An error shows no data.
            if has_reply && client.receive().unwrap().error().is_none() {
                passed.push(format!("at {entrance}: {:?}", case.requests));
            }
        }
        drop(clients);
        set_closed(false);
        serve(&cluster.nodes[entrance], &["DEL", GATED_TAG]);
    }
    assert!(passed.is_empty(), "not held:\n{}", passed.join("\n"));
}

#[test]
fn above_maxmemory_no_command_that_needs_memory_runs() {
    let cluster = cluster("no");
    call(&cluster.nodes[GATED], "CONFIG SET maxmemory 1").assert_ok();
    assert_refused(&cluster, &["denyoom"], "OOM");
}

#[test]
fn with_too_few_replicas_no_write_runs() {
    let cluster = cluster("no");
    call(&cluster.nodes[GATED], "CONFIG SET min-replicas-to-write 1").assert_ok();
    assert_refused(&cluster, &["write"], "NOREPLICAS");
}

#[test]
fn on_a_standby_no_write_runs() {
    let cluster = cluster("no");
    call(&cluster.nodes[GATED], "CONFIG SET standby-mode yes").assert_ok();
    assert_refused(&cluster, &["write"], "READONLY");
}

#[test]
fn a_stale_replica_serves_no_read() {
    let (replica, absent) = (Launch::eagledb().start(), Launch::eagledb().settle());
    let mut client = replica.client();
    client.call(&["SCRIPT", "LOAD", SCRIPT]).text();
    client.call(&["FUNCTION", "LOAD", LIBRARY]).text();
    let ways = [Way::Alone, Way::Pipeline, Way::Transaction, Way::Script];
    let cases = ways.map(|way| cases(&replica, &["readonly"], way));
    call(&replica, "CONFIG SET replica-serve-stale-data no").assert_ok();
    call(&replica, &format!("REPLICAOF 127.0.0.1 {}", absent.port())).assert_ok();
    for mut case in cases.into_iter().flatten() {
        let replies = format!("{:?}", client.pipeline(&case.requests));
        assert!(
            replies.contains("-MASTERDOWN"),
            "{:?}: {replies}",
            case.requests
        );
        if case.way == Way::Script {
            case.requests[0][1].insert_str(0, "#!lua flags=allow-stale,no-writes\n");
            let refusal = client.call(&case.requests[0]).expect_error();
            assert!(
                refusal.contains("stale replica") || refusal.contains("read-only scripts"),
                "{}: {refusal}",
                case.name
            );
        }
    }
}

/// Sends a write while clients are paused, runs FAILOVER, and keeps the pause for a few more seconds. The pause ends after the command
/// `last`. Returns the reply to the write.
fn write_paused_through_failover(launch: Launch, last: &str) -> Reply {
    let launch = launch.option("repl-diskless-sync-delay", "0");
    let [old, new] = [(); 2].map(|()| launch.clone().start());
    follow(&new, &old);
    call(&old, "CLIENT PAUSE 600000 WRITE").assert_ok();
    let mut writer = begin(&old, "SET k v");
    wait_until("the write to be held", LONG, || {
        old.client().info("blocked_clients") == "1"
    });
    wait_online(&old);
    call(&old, "FAILOVER").assert_ok();
    wait_until("the failover", LONG, || {
        old.client().info("master_failover_state") == "no-failover"
    });
    assert_eq!(old.client().info("role"), "slave");
    // Wait until the paused writer has been idle for more than two seconds. At that point the server wakes the connection to release its
    // buffer.
    wait_until("the writer to have been idle", LONG, || {
        let clients = call(&old, "CLIENT LIST").text();
        let mut writers = clients.lines().filter(|line| line.contains(" flags=b "));
        let age_s = |line: &str| {
            line.split(" age=")
                .nth(1)?
                .split(' ')
                .next()?
                .parse::<u64>()
                .ok()
        };
        writers.any(|line| age_s(line) >= Some(4))
    });
    assert_eq!(call(&old, last).error(), None);
    call(&old, "CLIENT UNPAUSE").assert_ok();
    writer.receive().unwrap()
}

#[test]
fn a_pause_outlasts_a_failover_and_its_reversal() {
    for launch in [Launch::eagledb, Launch::redis] {
        write_paused_through_failover(launch(), "REPLICAOF NO ONE").assert_ok();
    }
}

#[test]
fn a_node_that_stays_a_replica_refuses_a_paused_write_only_after_the_pause() {
    let reply = write_paused_through_failover(Launch::eagledb(), "PING");
    assert!(reply.expect_error().starts_with("READONLY"));
    assert_eq!(
        reply,
        write_paused_through_failover(Launch::redis(), "PING")
    );
}

#[test]
fn a_client_that_blocked_before_lossless_failover_was_on_waits_for_the_replica() {
    let cluster = cluster("yes");
    let primary = &cluster.nodes[GATED];
    call(primary, "CONFIG SET cluster-lossless on-request").assert_ok();
    let mut worker = begin(primary, "BLPOP {bar} 0");
    wait_until("the worker to block", LONG, || {
        primary.client().info("blocked_clients") == "1"
    });
    call(primary, "CONFIG SET cluster-lossless yes").assert_ok();
    cluster.nodes[REPLICA].signal(Signal::STOP);
    run(
        &mut primary.client(),
        "CLIENT LOSSLESS OFF; RPUSH {bar} job",
    )
    .int();
    assert!(!worker.has_reply_within(Duration::from_millis(200)).unwrap());
    cluster.nodes[REPLICA].signal(Signal::CONT);
    assert_eq!(worker.receive().unwrap().items()[1].text(), "job");
}

/// A wait for such a lock would let other clients into the packet.
#[test]
fn a_node_forwards_every_command_without_a_lock_of_its_own() {
    let launch = Launch::eagledb()
        .option("worker-threads", "2")
        .option("busy-reply-threshold", "0");
    let cluster = cluster_of(launch, "no");
    let entrance = &cluster.nodes[OTHER];
    let cases = cases(entrance, &["readonly", "write"], Way::Alone);
    let mut holder = entrance.client();
    holder.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
    let hold_all =
        "redis.call('DBSIZE') redis.log(redis.LOG_WARNING, 'has begun') while true do end";
    holder.send(&["EVAL", hold_all, "0"]).unwrap();
    holder.flush().unwrap();
    wait_until("the script to begin", LONG, || {
        entrance.log().contains("has begun")
    });
    let (mut client, forwarding) = (entrance.client(), examples::document());
    let is_sent =
        |case: &&Case| ["owner", "split", "script", "wait"].contains(&&*forwarding[&case.name]);
    for case in cases
        .iter()
        .filter(is_sent)
        .filter(|case| case.requests[0].concat().contains(GATED_TAG))
    {
        cluster.nodes[GATED].client().run_all(&case.setup);
        let _ = client.call(&case.requests[0]);
    }
    assert!(!holder.has_reply_within(Duration::from_micros(1)).unwrap());
}

#[test]
fn a_pause_holds_every_write() {
    let cluster = cluster("no");
    assert_held(&cluster, &["write"], |is_closed| {
        let line = if is_closed {
            "CLIENT PAUSE 600000 WRITE"
        } else {
            "CLIENT UNPAUSE"
        };
        call(&cluster.nodes[GATED], line).assert_ok();
    });
}

#[test]
fn a_lossless_shard_that_cannot_confirm_refuses_every_read_and_write() {
    let cluster = cluster("yes");
    // On a busy machine the cases take minutes, and the replica must not count as lost meanwhile.
    for node in &cluster.nodes {
        call(node, "CONFIG SET cluster-node-timeout 600000").assert_ok();
    }
    stall(&cluster);
    assert_refused(&cluster, &["readonly", "write"], "CLUSTERDOWN");
}

#[test]
fn every_read_and_write_waits_for_the_synchronous_replica() {
    let cluster = cluster("yes");
    assert_held(&cluster, &["readonly", "write"], |is_closed| {
        cluster.nodes[REPLICA].signal(if is_closed {
            Signal::STOP
        } else {
            Signal::CONT
        });
        // A write that the replica lacks, so that reads have to wait.
        let mut exempt = cluster.nodes[GATED].client();
        exempt.call(&["CLIENT", "LOSSLESS", "OFF"]).assert_ok();
        exempt.call(&["SET", GATED_TAG, "new"]).assert_ok();
    });
}

fn set_rules(cluster: &Cluster, rules: &str) {
    for node in [GATED, OTHER] {
        call(
            &cluster.nodes[node],
            &format!("ACL SETUSER clerk reset on nopass &* +@all {rules}"),
        )
        .assert_ok();
    }
}

fn clerk(node: &Server) -> Client {
    let mut client = node.client();
    client.call(&["AUTH", "clerk", "any"]).assert_ok();
    client
}

/// Allows the keys of the other shard, and the key that the calling script declares.
const OTHER_KEYS: &str = "~{foo}* ~{bar}";

#[test]
fn no_command_runs_without_the_right_to_it_and_to_its_keys() {
    let cluster = cluster("no");
    let mut passed = Vec::new();
    for (entrance, way) in all_ways() {
        let cases = cases(&cluster.nodes[OTHER], &["readonly", "write"], way);
        let without_commands = cases.iter().fold("~*".to_owned(), |rules, case| {
            rules + " -" + &case.name.replace(' ', "|")
        });
        for rules in [&without_commands, OTHER_KEYS] {
            set_rules(&cluster, rules);
            let mut client = clerk(&cluster.nodes[entrance]);
            for case in cases
                .iter()
                .filter(|case| case.has_keys || rules != OTHER_KEYS)
            {
                let replies = client.pipeline(&case.requests);
                let is_denial = |error: String| {
                    error.starts_with("NOPERM") || error.contains("The user executing the script")
                };
                if replies.last().unwrap().error().is_none()
                    || !replies.iter().filter_map(Reply::error).any(is_denial)
                {
                    passed.push(format!("at {entrance}: {:?}: {replies:?}", case.requests));
                }
            }
        }
    }
    assert!(passed.is_empty(), "not denied:\n{}", passed.join("\n"));
    assert_eq!(call(&cluster.nodes[GATED], "DBSIZE").int(), 0);
}

/// Lets a client block in each blocking command, at the gated node and through another. `check` gets the client, the command's name,
/// and the request that would serve it.
fn for_each_blocked(cluster: &Cluster, check: impl Fn(Client, &str, &str)) {
    let gated = &cluster.nodes[GATED];
    for entrance in [GATED, OTHER] {
        for mut case in cases(gated, &["blocking"], Way::Transaction) {
            call(gated, "DEL {bar}a {bar}b").int();
            let feed = if case.name.starts_with('x') {
                call(gated, "XGROUP CREATE {bar}a g 0 MKSTREAM").assert_ok();
                "XADD {bar}a * f v"
            } else if case.name.starts_with("bz") {
                "ZADD {bar}a 1 x 2 y"
            } else if case.name == "ts.read" {
                "TS.ADD {bar}a 1 2"
            } else {
                "RPUSH {bar}a 1 2"
            };
            let mut request = case.requests.remove(1);
            let ends_with_timeout = case.name.starts_with("bzpop");
            let last = request.len() - 1;
            for (position, word) in request.iter_mut().enumerate() {
                if ["0.01", "10"].contains(&word.as_str()) || ends_with_timeout && position == last
                {
                    *word = "0".to_owned();
                }
            }
            set_rules(cluster, "~*");
            let mut client = clerk(&cluster.nodes[entrance]);
            client.send(&request).unwrap();
            client.flush().unwrap();
            wait_until(&format!("{request:?} to block"), LONG, || {
                gated.client().info("blocked_clients") == "1"
            });
            check(client, &case.name, feed);
        }
    }
}

#[test]
fn a_blocked_command_is_not_served_after_its_right_is_gone() {
    let cluster = cluster("no");
    let gated = &cluster.nodes[GATED];
    for rules in ["~* -@blocking", OTHER_KEYS] {
        for_each_blocked(&cluster, |mut client, name, feed| {
            set_rules(&cluster, rules);
            wait_until("a forwarded wait to end", LONG, || {
                let clients = call(gated, "CLIENT LIST").text();
                !clients
                    .lines()
                    .any(|line| line.contains("flags=b") && !line.contains("user=clerk"))
            });
            call(gated, feed).assert_no_error();
            let refusal = client.receive().unwrap().expect_error();
            assert!(refusal.starts_with("NOPERM"), "{name}: {refusal}");
            assert_eq!(gated_keys(&cluster), 1, "{name}");
        });
    }
}

/// The writer is delayed, so a reply that does not wait for it arrives before the file has grown.
#[test]
fn with_appendfsync_always_every_reply_waits_for_the_file() {
    let cluster = cluster_of(Launch::eagledb().option("appendonly", "yes"), "no");
    let gated = &cluster.nodes[GATED];
    for line in [
        "CONFIG SET appendfsync always",
        "DEBUG SET-ACTIVE-EXPIRE 0",
        "DEBUG AOF-FLUSH-SLEEP 1000",
    ] {
        call(gated, line).assert_ok();
    }
    let file = gated.dir().join("appendonlydir/appendonly.aof.1.incr.aof");
    let bytes = || file.metadata().unwrap().len();
    let mut direct = gated.client();
    for (entrance, way) in all_ways() {
        let mut client = cluster.nodes[entrance].client();
        let cases = cases(gated, &["write"], way);
        let mut written = 0;
        for case in &cases {
            direct.run_all(&case.setup);
            let before = bytes();
            // A second one would block.
            let is_repeated_wait =
                way == Way::Pipeline && case.name.starts_with('b') && case.name.contains("pop");
            let _ = client.pipeline(&case.requests[if is_repeated_wait { 2 } else { 0 }..]);
            let at_reply = bytes();
            direct.call(&["DBSIZE"]).assert_no_error();
            assert_eq!(at_reply, bytes(), "at {entrance}: {:?}", case.requests);
            written += usize::from(at_reply > before);
        }
        assert!(
            2 * written > cases.len(),
            "{way:?}: only {written} have written"
        );
    }
    for_each_blocked(&cluster, |mut client, name, feed| {
        let mut feeder = gated.client();
        feeder.send(&feed.split(' ').collect::<Vec<_>>()).unwrap();
        feeder.flush().unwrap();
        assert_eq!(client.receive().unwrap().error(), None);
        let at_reply = bytes();
        feeder.receive().unwrap().assert_no_error();
        feeder.call(&["DBSIZE"]).assert_no_error();
        assert_eq!(at_reply, bytes(), "{name}");
    });
}

#[test]
fn while_the_append_only_file_fails_no_write_runs() {
    let launch = Launch::eagledb().option("appendonly", "yes");
    let cluster = cluster_of(
        launch.under(&["sh", "-c", "trap '' XFSZ; exec \"$@\"", "sh"]),
        "no",
    );
    let gated = &cluster.nodes[GATED];
    // The log stays below the limit on files, and the append-only file is above it.
    gated
        .client()
        .call(&["SET", "{b}long", &".".repeat(100_000)])
        .assert_ok();
    let limit = Rlimit {
        current: Some(100_000),
        maximum: Some(100_000),
    };
    prlimit(Some(gated.pid()), Resource::Fsize, limit).unwrap();
    // This write makes the file fail, and may get the error itself.
    let _ = call(gated, "SET {b}last 1");
    wait_until("the file to fail", LONG, || {
        gated.client().info("aof_last_write_status") == "err"
    });
    assert_refused(&cluster, &["write"], "MISCONF");
}

/// Stops a replica that the gated node cannot do without.
fn stall(cluster: &Cluster) {
    let needed =
        "CONFIG SET min-replicas-to-write 1 min-replicas-max-lag 600 cluster-lossless-timeout 300";
    call(&cluster.nodes[GATED], needed).assert_ok();
    cluster.nodes[REPLICA].signal(Signal::STOP);
    wait_until("the shard to refuse", LONG, || {
        cluster.nodes[GATED]
            .client()
            .cluster_info("cluster_lossless_state")
            == "refusing"
    });
}

/// Five clients of the gated node wait for jobs during `event`, and get those that are pushed after it.
fn assert_jobs_arrive(cluster: &Cluster, queue: &str, owner: usize, event: impl FnOnce()) {
    let mut workers = [(); 5].map(|()| cluster.nodes[GATED].client());
    for worker in &mut workers {
        worker.send(&["BLPOP", queue, "0"]).unwrap();
        worker.flush().unwrap();
    }
    wait_until("the workers to block", LONG, || {
        cluster.nodes[owner].client().info("blocked_clients") == "5"
    });
    event();
    serve(
        &cluster.nodes[owner],
        &["RPUSH", queue, "1", "2", "3", "4", "5"],
    );
    let mut jobs = workers.map(|mut worker| worker.receive().expect("a job").items()[1].text());
    jobs.sort();
    assert_eq!(jobs, ["1", "2", "3", "4", "5"]);
}

#[test]
fn workers_get_their_jobs_after_a_failover_of_the_node_that_forwards_for_them() {
    let cluster = cluster("yes");
    assert_jobs_arrive(&cluster, OTHER_TAG, OTHER, || {
        serve(&cluster.nodes[REPLICA], &["CLUSTER", "FAILOVER"]);
        wait_until("the failover", LONG, || {
            cluster.nodes[GATED].client().info("role") == "slave"
        });
    });
}

#[test]
fn workers_get_their_jobs_after_their_shard_has_stalled_and_recovered() {
    let cluster = cluster("yes");
    let primary = &cluster.nodes[GATED];
    assert_jobs_arrive(&cluster, GATED_TAG, GATED, || {
        cluster.nodes[REPLICA].signal(Signal::STOP);
        let mut writer = primary.client();
        writer.send(&["INCR", "{bar}count"]).unwrap();
        writer.flush().unwrap();
        wait_until("the write to run", LONG, || gated_keys(&cluster) == 1);
        stall(&cluster);
        call(primary, "CONFIG SET cluster-node-timeout 5000").assert_ok();
        assert!(
            writer.rest().is_empty(),
            "the shard gives up its held replies"
        );
        call(
            primary,
            "CONFIG SET cluster-node-timeout 60000 cluster-lossless-timeout 600000",
        )
        .assert_ok();
        cluster.nodes[REPLICA].signal(Signal::CONT);
    });
}

#[test]
fn a_forwarded_script_runs_once_whatever_error_it_returns() {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[GATED].client();
    let script = "redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1])";
    let sha = client.call(&["SCRIPT", "LOAD", script]).text();
    let owner = cluster.nodes[OTHER].address();
    for (prefix, error) in [
        ("", "TRYAGAIN later"),
        (
            "ERR ",
            "TRYAGAIN Multiple keys request during rehashing of slot",
        ),
        ("ERR ", "NOSCRIPT No matching script"),
        ("ERR ", &format!("MOVED 12182 {owner}")),
        ("ERR ", &format!("ASK 12182 {owner}")),
    ] {
        let reply = client.call(&["EVALSHA", &sha, "1", OTHER_TAG, error]);
        assert_eq!(client.call(&["GETDEL", OTHER_TAG]).text(), "1", "{error}");
        assert_eq!(reply.expect_error(), format!("{prefix}{error}"));
    }
}
