//! Atomic slot migration between EagleDB nodes. `tests/bench/moves.py` tries it with Valkey.

use eagledb_tests::moves::{self, field, wait_state};
use eagledb_tests::{Client, Cluster, Launch, Reply, RoutedClient, wait_for, wait_until};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// The slots that move: the first node has them, and keys with the tag `{b}` are among them.
const RANGE: (u16, u16) = (0, 4000);

fn cluster() -> Cluster {
    let launch = Launch::eagledb().option("cluster-databases", "2");
    Cluster::create(vec![launch; 3])
}

fn run(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

fn at(cluster: &Cluster, node: usize, line: &str) -> Reply {
    run(&mut cluster.nodes[node].client(), line)
}

fn begin(cluster: &Cluster, from: usize, to: usize) {
    moves::begin(&mut cluster.nodes[from].client(), RANGE, &cluster.id(to)).assert_ok();
}

fn wait_no_keys(cluster: &Cluster, node: usize) {
    wait_until("the keys to be deleted", PATIENCE, || {
        at(cluster, node, "CLUSTER COUNTKEYSINSLOT 3300").int() == 0
    });
}

fn fill(cluster: &Cluster, keys: usize) {
    let set = |number| vec!["SET".to_owned(), format!("{{b}}{number}"), "v".to_owned()];
    let sets: Vec<_> = (0..keys).map(set).collect();
    let replies = cluster.nodes[0].client().pipeline(&sets);
    replies.iter().for_each(Reply::assert_ok);
}

/// Runs `work` while `write` is called again and again with a growing number.
fn beside(mut write: impl FnMut(usize) + Send, work: impl FnOnce()) {
    struct Stop<'s>(&'s AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Relaxed);
        }
    }
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..)
                .take_while(|_| !stop.load(Relaxed))
                .for_each(&mut write)
        });
        let _stop = Stop(&stop);
        work();
    });
}

/// The same changes go to keys that move and to keys that stay. Large values are changed while they are sent.
#[test]
fn values_of_every_type_arrive_whole_while_they_change() {
    const NAMES: [&str; 8] = [
        "string", "list", "set", "zset", "hash", "stream", "small", "ranks",
    ];
    const FILL: &str = "local tag = KEYS[1] redis.call('SETRANGE', tag .. 'string', 3000000, 'x') \
        for i = 1, 8000 do local long = i .. string.rep('.', 40) \
        redis.call('RPUSH', tag .. 'list', long) redis.call('SADD', tag .. 'set', i .. 'm') \
        redis.call('ZADD', tag .. 'zset', i, i .. 'm') redis.call('ZADD', tag .. 'ranks', i, long) \
        redis.call('HSET', tag .. 'hash', i .. 'm', long) redis.call('XADD', tag .. 'stream', i .. '-1', 'f', 'v') end \
        redis.call('HSET', tag .. 'hash', 'timed', 1) \
        redis.call('HPEXPIREAT', tag .. 'hash', '19999999999999', 'FIELDS', 1, 'timed') \
        redis.call('XGROUP', 'CREATE', tag .. 'stream', 'g', 0) redis.call('PEXPIREAT', tag .. 'set', 19999999999999)";
    let cluster = cluster();
    let mut client = cluster.client();
    for (node, tag) in [(0, "{b}"), (2, "{a}")] {
        let filled = cluster.nodes[node].client().call(&["EVAL", FILL, "1", tag]);
        assert!(filled.is_nil(), "{filled:?}");
    }
    let mut other = cluster.nodes[0].client();
    run(&mut other, "SELECT 1").assert_ok();
    run(&mut other, "SET {b}other 1 PXAT 19999999999999").assert_ok();
    let write = |turn: usize| {
        let (n, id) = (turn * 7919 % 8000 + 1, turn + 9000);
        for line in [
            format!("SETRANGE #string {} {turn}", n * 300),
            format!("APPEND #string {turn}"),
            format!("LPUSH #list {turn} {turn}"),
            format!("RPUSH #list {turn}"),
            format!("{} #list", ["LPOP", "RPOP"][turn % 2]),
            "LTRIM #list 1 -2".to_owned(),
            format!("SREM #set {n}m"),
            format!("SADD #set {turn}"),
            format!("ZINCRBY #zset 0.5 {n}m"),
            format!("ZREMRANGEBYSCORE #zset {turn} {turn}"),
            "ZPOPMIN #ranks".to_owned(),
            format!("HDEL #hash {n}m"),
            format!("HINCRBY #hash counter{} 1", turn % 5),
            "HPEXPIREAT #hash 19999999999999 FIELDS 1 counter0".to_owned(),
            format!("XADD #stream MAXLEN 7000 {id}-1 f v"),
            format!("XDEL #stream {n}-1"),
            "INCR #small".to_owned(),
        ] {
            let replies = ["{b}", "{a}"].map(|tag| {
                let line = line.replace('#', tag);
                let words: Vec<&str> = line.split(' ').collect();
                client.call(&words).expect("the owner answers")
            });
            assert_eq!(
                (replies[0].error(), &replies[0]),
                (None, &replies[1]),
                "{line}"
            );
        }
    };
    beside(write, || {
        begin(&cluster, 0, 1);
        wait_state(&cluster.nodes[0], "success");
    });
    for name in NAMES {
        let digest = |node, tag| at(&cluster, node, &format!("DEBUG DIGEST-VALUE {tag}{name}"));
        assert_eq!(digest(1, "{b}"), digest(2, "{a}"), "{name}");
    }
    let expiry = at(&cluster, 1, "HPEXPIRETIME {b}hash FIELDS 1 timed");
    assert_eq!(expiry.items()[0].int(), 19_999_999_999_999);
    assert_eq!(at(&cluster, 1, "XINFO GROUPS {b}stream").items().len(), 1);
    let mut other = cluster.nodes[1].client();
    run(&mut other, "SELECT 1").assert_ok();
    assert_eq!(
        run(&mut other, "PEXPIRETIME {b}other").int(),
        19_999_999_999_999
    );
    assert_eq!(at(&cluster, 0, "DBSIZE").int(), 0);
    wait_no_keys(&cluster, 0);
}

#[test]
fn keys_on_their_way_are_hidden_and_go_if_the_move_fails() {
    let mut cluster = cluster();
    let replica = cluster.add_replica(Launch::eagledb().option("cluster-databases", "2"), 1);
    fill(&cluster, 1500);
    at(&cluster, 0, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1").assert_ok();
    let wait_hidden = || {
        wait_state(&cluster.nodes[0], "waiting-to-pause");
        for node in [1, replica] {
            wait_until("the keys", PATIENCE, || {
                at(&cluster, node, "CLUSTER COUNTKEYSINSLOT 3300").int() == 1500
            });
            assert_eq!(at(&cluster, node, "DBSIZE").int(), 0);
            for pattern in ["*", "{b}*"] {
                let keys = at(&cluster, node, &format!("KEYS {pattern}"));
                let scanned = at(&cluster, node, &format!("SCAN 0 MATCH {pattern}"));
                assert!(keys.items().is_empty() && scanned.items()[1].items().is_empty());
            }
            assert!(at(&cluster, node, "RANDOMKEY").is_nil());
        }
    };
    begin(&cluster, 0, 1);
    wait_hidden();
    let refused = at(&cluster, 1, "CLUSTER SETSLOT 9000 STABLE").expect_error();
    assert_eq!(refused, "ERR Slot import in progress.");
    at(&cluster, 0, "CLUSTER CANCELSLOTMIGRATIONS").assert_ok();
    assert_eq!(field(&cluster.nodes[0], "state"), "cancelled");
    wait_no_keys(&cluster, 1);
    wait_no_keys(&cluster, replica);

    begin(&cluster, 0, 1);
    wait_hidden();
    at(&cluster, 1, "FLUSHALL").assert_ok();
    wait_state(&cluster.nodes[0], "failed");
    assert!(field(&cluster.nodes[0], "message").ends_with("Data was flushed"));

    begin(&cluster, 0, 1);
    wait_hidden();
    at(&cluster, replica, "CLUSTER FAILOVER TAKEOVER").assert_ok();
    wait_state(&cluster.nodes[0], "failed");
    wait_no_keys(&cluster, replica);
    assert_eq!(at(&cluster, 0, "DBSIZE").int(), 1500);
}

/// Each side is killed before the pause, and between the grant and the claim.
#[test]
fn a_move_goes_on_after_kill_9_and_loses_no_write() {
    let mut cluster = cluster();
    fill(&cluster, 500);
    let seed = cluster.nodes[2].port();
    let (acknowledged, unknown) = (AtomicI64::new(0), AtomicI64::new(0));
    let mut client = RoutedClient::new(seed);
    let write = |_| {
        match client.call(&["INCR", "{b}counter"]) {
            Ok(Reply::Int(value)) => {
                let before = acknowledged.swap(value, Relaxed);
                let most = before + 1 + unknown.swap(0, Relaxed);
                assert!(before < value && value <= most, "{before}, then {value}");
            }
            _ => drop(unknown.fetch_add(1, Relaxed)),
        }
        std::thread::sleep(Duration::from_millis(2));
    };
    beside(write, || {
        let cases = [(true, true), (true, false), (false, true), (false, false)];
        for (turn, (is_granted, kills_source)) in cases.into_iter().enumerate() {
            let (from, to) = (turn % 2, 1 - turn % 2);
            let (holder, switch, state) = match is_granted {
                true => (to, "PREVENT-FAILOVER", "failover-granted"),
                false => (from, "PREVENT-PAUSE", "waiting-to-pause"),
            };
            at(&cluster, holder, &format!("DEBUG SLOTMIGRATION {switch} 1")).assert_ok();
            begin(&cluster, from, to);
            wait_state(&cluster.nodes[holder], state);
            let killed = if kills_source { from } else { to };
            cluster.nodes[killed].kill9();
            if holder != killed {
                at(&cluster, holder, &format!("DEBUG SLOTMIGRATION {switch} 0")).assert_ok();
            }
            cluster.nodes[killed].set_option("cluster-node-timeout", "60000");
            cluster.nodes[killed].start();
            wait_until("the slots to move", PATIENCE, || {
                at(&cluster, to, "EXISTS {b}0").error().is_none()
            });
            cluster.wait_agreed();
            let before = acknowledged.load(Relaxed);
            wait_until("a write", PATIENCE, || acknowledged.load(Relaxed) > before);
            assert_eq!(at(&cluster, to, "DBSIZE").int(), 501);
            wait_no_keys(&cluster, from);
        }
    });
    cluster.check();
}

#[test]
fn a_script_cannot_change_granted_keys_that_it_did_not_declare() {
    let cluster = cluster();
    at(&cluster, 1, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1").assert_ok();
    begin(&cluster, 0, 1);
    wait_state(&cluster.nodes[1], "failover-granted");
    // Slot 5061 stays.
    at(&cluster, 0, "SET bar 1").assert_ok();
    let mut writer = cluster.nodes[0].client();
    let script = ["EVAL", "return redis.call('SET', '{b}', 1)", "0"];
    writer.send(&script).expect("sent");
    let has_run = writer.has_reply_within(Duration::from_millis(100));
    assert!(!has_run.expect("connected"));
    at(&cluster, 1, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0").assert_ok();
    assert!(writer.receive().expect("a reply").error().is_some());
}

#[test]
fn a_granted_move_is_cancelled_if_the_target_has_not_claimed_the_slots() {
    let cluster = cluster();
    fill(&cluster, 10);
    at(&cluster, 1, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1").assert_ok();
    // As valkey-cli spells it.
    let order = format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE\0 0 4000 NODE {}",
        cluster.id(1)
    );
    at(&cluster, 0, &order).assert_ok();
    wait_state(&cluster.nodes[1], "failover-granted");
    at(&cluster, 0, "CLUSTER CANCELSLOTMIGRATIONS").assert_ok();
    wait_state(&cluster.nodes[0], "cancelled");
    at(&cluster, 1, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0").assert_ok();
    at(&cluster, 0, "SET {b}new 1").assert_ok();
    assert_eq!(at(&cluster, 0, "DBSIZE").int(), 11);
    wait_no_keys(&cluster, 1);
}

#[test]
fn the_target_fetches_slots_as_redis_8_does() {
    let cluster = cluster();
    fill(&cluster, 100);
    for (node, line, error) in [
        (
            0,
            "IMPORT 0 10",
            "this node is already the owner of the slot range",
        ),
        (
            1,
            "IMPORT 5 3",
            "start slot number 5 is greater than end slot number 3",
        ),
        (
            1,
            "IMPORT 0 16383",
            "slots belong to different source nodes",
        ),
        (1, "IMPORT 0 10 5 20", "Slot 5 specified multiple times"),
        (1, "STATUS foo", "unknown argument"),
    ] {
        let reply = at(&cluster, node, &format!("CLUSTER MIGRATION {line}"));
        assert_eq!(reply.expect_error(), format!("ERR {error}"));
    }
    let id = at(&cluster, 1, "CLUSTER MIGRATION IMPORT 3000 4000 7 7").text();
    let task = wait_for("the import", PATIENCE, || {
        let tasks = at(&cluster, 1, &format!("CLUSTER MIGRATION STATUS ID {id}"));
        let task = tasks.items()[0].items().to_vec();
        (task[11].text() == "completed").then_some(task)
    });
    assert_eq!(
        (task[3].text(), task[9].text()),
        ("7-7 3000-4000".into(), "import".into())
    );
    assert_eq!(at(&cluster, 1, "CLUSTER MIGRATION CANCEL ALL").int(), 0);
    assert_eq!(at(&cluster, 1, "DBSIZE").int(), 100);
    at(&cluster, 1, "CLUSTER FLUSHSLOT 3300 ASYNC").assert_ok();
    assert_eq!(at(&cluster, 1, "DBSIZE").int(), 0);
    at(&cluster, 1, "CLUSTER SETSLOT 3300 STABLE TIMEOUT 10").assert_ok();
}

#[test]
fn groups_keep_their_pending_entries_that_were_deleted() {
    const FILL: &str = "for i = 1, ARGV[1] do redis.call('XADD', KEYS[1], i .. '-1', 'f', string.rep('v', 40)) end \
        redis.call('XGROUP', 'CREATE', KEYS[1], 'all', 0) redis.call('XGROUP', 'CREATE', KEYS[1], 'some', 4) \
        redis.call('XREADGROUP', 'GROUP', 'all', 'a', 'STREAMS', KEYS[1], '>') \
        redis.call('XREADGROUP', 'GROUP', 'some', 'b', 'COUNT', 3, 'STREAMS', KEYS[1], '>') \
        redis.call('XDEL', KEYS[1], '5-1', '9-1', ARGV[1] .. '-1') redis.call('XTRIM', KEYS[1], 'MINID', ARGV[2])";
    let cluster = cluster();
    let streams = [
        ("small", 20, 3),
        ("emptied", 20, 99),
        ("recounted", 20, 7),
        ("large", 12_000, 2000),
    ];
    for (name, entries, first) in streams {
        let words = [
            format!("{{b}}{name}"),
            entries.to_string(),
            first.to_string(),
        ];
        let eval = ["EVAL", FILL, "1", &words[0], &words[1], &words[2]];
        assert!(cluster.nodes[0].client().call(&eval).is_nil());
    }
    // A stream from a snapshot of Redis 6 counts only its present entries as added.
    at(
        &cluster,
        0,
        "XGROUP SETID {b}recounted all 20-1 ENTRIESREAD 12",
    )
    .assert_ok();
    at(&cluster, 0, "XSETID {b}recounted 20-1 ENTRIESADDED 12").assert_ok();
    let (mut client, mut deleted) = (cluster.client(), 0);
    let contents = |node, name| {
        let lines = [
            "XINFO STREAM #",
            "XINFO GROUPS #",
            "XPENDING # all",
            "XPENDING # some",
        ];
        let ask = |line: &str| at(&cluster, node, &line.replace('#', &format!("{{b}}{name}")));
        lines.map(|line| match ask(line) {
            // The number of nodes may differ.
            Reply::Array(items) if line == lines[0] => {
                Reply::Array([&items[..2], &items[6..]].concat())
            }
            reply => reply,
        })
    };
    let before = streams.map(|(name, ..)| contents(0, name));
    let delete = |turn: usize| {
        let id = format!("{}-1", 2001 + turn * 7919 % 9000);
        deleted += client.call(&["XDEL", "{b}large", &id]).unwrap().int();
    };
    beside(delete, || {
        begin(&cluster, 0, 1);
        wait_state(&cluster.nodes[0], "success");
    });
    let after = streams.map(|(name, ..)| contents(1, name));
    assert_eq!(after[..3], before[..3]);
    assert_eq!(after[3][2..], before[3][2..]);
    assert_eq!(at(&cluster, 1, "XLEN {b}large").int(), 10_000 - deleted);
}
