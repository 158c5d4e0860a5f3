//! Large values are saved and loaded in pieces: other writers go on, memory stays bounded, and the snapshot is of one
//! instant.

use eagledb_tests::replicas::{LONG, digest, follow};
use eagledb_tests::{Client, Launch, Peer, Server, wait_until};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Pid;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const MIB: usize = 1 << 20;

/// What saving or loading may add to the heap.
const GROWTH_MAX: usize = 24 * MIB;

/// Each key, and a script that adds element `i` with the text `v` to it.
const TYPES: [(&str, &str); 8] = [
    ("string", "redis.call('APPEND', k, v)"),
    ("list", "redis.call('RPUSH', k, v)"),
    ("set", "redis.call('SADD', k, v)"),
    ("zset", "redis.call('ZADD', k, i % 1000, v)"),
    ("hash", "redis.call('HSET', k, i, v)"),
    ("stream", "redis.call('XADD', k, i .. '-1', 'f', v)"),
    (
        "timed",
        "redis.call('HSET', k, i, v)
         if i % 3 == 0 then redis.call('HEXPIREAT', k, 4000000000 + i, 'FIELDS', 1, i) end",
    ),
    ("array", "redis.call('ARSET', k, 3 * i, v)"),
];

/// How many of the types Redis 7.0 has.
const OLD_TYPES: usize = 6;

/// Creates a key of each type with `count` elements of about `bytes` bytes.
fn fill(server: &Server, types: &[(&str, &str)], count: usize, bytes: usize) {
    const BATCH: usize = 500;
    let mut client = server.client();
    for (key, add) in types {
        let script = format!(
            "local k, text = KEYS[1], string.rep('x', {bytes})
             for i = tonumber(ARGV[1]), ARGV[1] + {BATCH} - 1 do local v = i .. text {add} end"
        );
        for first in (1..=count).step_by(BATCH) {
            let reply = client.call(&["EVAL", &script, "1", key, &first.to_string()]);
            assert_eq!(reply.error(), None, "{key}");
        }
    }
}

/// Gives the stream deleted entries, and groups with more pending entries than a piece has.
fn consume(server: &Server) {
    let mut client = server.client();
    for request in [
        "XGROUP CREATE stream idle $",
        "XGROUP CREATE stream busy 0",
        "XGROUP CREATECONSUMER stream busy absent",
        "XREADGROUP GROUP busy second COUNT 7 STREAMS stream >",
        "XREADGROUP GROUP busy first COUNT 4500 STREAMS stream >",
        "XCLAIM stream busy second 0 900-1 RETRYCOUNT 5 JUSTID",
        "XDEL stream 4600-1 4602-1",
        "PEXPIREAT stream 4000000000000",
    ] {
        let words: Vec<_> = request.split(' ').collect();
        assert_eq!(client.call(&words).error(), None, "{request}");
    }
}

/// The length of each key of [`TYPES`]. It costs less than a digest.
fn lengths(server: &Server) -> Vec<i64> {
    let commands = [
        "STRLEN", "LLEN", "SCARD", "ZCARD", "HLEN", "XLEN", "HLEN", "ARCOUNT",
    ];
    let mut client = server.client();
    let keys = commands.into_iter().zip(TYPES);
    keys.map(|(command, (key, _))| client.call(&[command, key]).int())
        .collect()
}

/// The digest of the data, and what the digest leaves out.
fn state(server: &Server) -> Vec<String> {
    let mut client = server.client();
    let mut state = vec![digest(server)];
    state.push(client.call(&["PEXPIRETIME", "stream"]).int().to_string());
    let info = client.call(&["XINFO", "STREAM", "stream"]);
    for pair in info.items().chunks(2) {
        let name = pair[0].text();
        if name.ends_with("-id") || ["length", "entries-added", "groups"].contains(&&*name) {
            state.push(format!("{pair:?}"));
        }
    }
    for consumer in client
        .call(&["XINFO", "CONSUMERS", "stream", "busy"])
        .items()
    {
        state.push(format!("{:?}", &consumer.items()[..4]));
    }
    for pending in client
        .call(&["XPENDING", "stream", "busy", "-", "+", "9999"])
        .items()
    {
        let [id, consumer, _idle, deliveries] = pending.items() else {
            panic!("{pending:?}");
        };
        state.push(format!("{id:?} {consumer:?} {deliveries:?}"));
    }
    state
}

#[track_caller]
fn assert_state(server: &Server, expected: &[String]) {
    let found = state(server);
    let difference = found.iter().zip(expected).find(|(a, b)| a != b);
    assert_eq!((difference, found.len()), (None, expected.len()));
}

/// Starts a server that loads this snapshot.
fn start_from(launch: Launch, snapshot: &[u8]) -> Server {
    let mut server = launch.settle();
    fs::write(server.dir().join("dump.rdb"), snapshot).unwrap();
    server.start();
    server
}

fn saved(server: &Server) -> Vec<u8> {
    server.client().call(&["SAVE"]).assert_ok();
    fs::read(server.dir().join("dump.rdb")).unwrap()
}

/// By how many bytes a server's anonymous memory grew at most while `work` ran. The pool is not part of it.
fn heap_growth(process: Pid, work: impl FnOnce()) -> usize {
    /// Ends the measuring, also if `work` panics.
    struct End<'e>(&'e AtomicBool);
    impl Drop for End<'_> {
        fn drop(&mut self) {
            self.0.store(true, Relaxed);
        }
    }
    let path = format!("/proc/{}/status", process.as_raw_pid());
    let heap = || -> usize {
        let status = fs::read_to_string(&path).unwrap();
        let line = status.lines().find(|line| line.starts_with("RssAnon:"));
        let kilobytes = line.unwrap().split_whitespace().nth(1).unwrap();
        1024 * kilobytes.parse::<usize>().unwrap()
    };
    let (before, is_over) = (heap(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let measuring = scope.spawn(|| {
            let mut peak = before;
            while !is_over.load(Relaxed) {
                peak = peak.max(heap());
                std::thread::sleep(Duration::from_millis(2));
            }
            peak - before
        });
        let end = End(&is_over);
        work();
        drop(end);
        measuring.join().unwrap()
    })
}

fn rewrite(client: &mut Client) {
    client
        .call(&["CONFIG", "SET", "appendonly", "yes"])
        .assert_ok();
    wait_until("the base to be written", LONG, || {
        client.info("aof_rewrite_in_progress") == "0" && client.info("aof_rewrite_scheduled") == "0"
    });
    assert_eq!(client.info("aof_last_bgrewrite_status"), "ok");
}

#[test]
fn saving_and_loading_take_a_bounded_heap() {
    for of_type @ (key, _) in TYPES {
        let mut server = Launch::eagledb()
            .option("aof-use-rdb-preamble", "no")
            .option("rdbchecksum", "no")
            .option("rdbcompression", "no")
            .start();
        fill(&server, &[of_type], 2000, 14_000);
        let before = lengths(&server);
        // The new process has no freed memory to use again.
        server.kill9();
        server.start();
        let mut client = server.client();
        let growth = heap_growth(server.pid(), || {
            client.call(&["DEBUG", "RELOAD"]).assert_ok();
            if key == "list" {
                // Compressed, a short part of the file stands for much of the value.
                client
                    .call(&["CONFIG", "SET", "rdbcompression", "yes"])
                    .assert_ok();
                client.call(&["DEBUG", "RELOAD"]).assert_ok();
                rewrite(&mut client);
            }
        });
        assert!(growth < GROWTH_MAX, "{key}: {} MiB", growth / MIB);
        assert_eq!(lengths(&server), before);
    }
}

/// A start also looks at the head of the file, where the large key comes first.
#[test]
fn a_start_takes_a_bounded_heap() {
    let launch = || {
        Launch::eagledb()
            .option("worker-threads", "2")
            .option("rdbchecksum", "no")
    };
    let server = launch().option("rdbcompression", "no").start();
    fill(&server, &TYPES[1..2], 3000, 14_000);
    let mut loaded = launch().settle();
    fs::write(loaded.dir().join("dump.rdb"), saved(&server)).unwrap();
    loaded.spawn();
    let process = loaded.pid();
    // This includes the heap of an empty server, which grows with its workers.
    let growth = heap_growth(process, || loaded.wait_ready());
    assert!(growth < GROWTH_MAX + 8 * MIB, "{} MiB", growth / MIB);
    assert_eq!(lengths(&loaded), lengths(&server));
}

/// A replica that asks for a snapshot, and reads none of it until it is told to.
struct StalledReplica {
    link: BufReader<TcpStream>,
    mark: Vec<u8>,
}

impl StalledReplica {
    /// Returns after the cut.
    fn begin(primary: &Server) -> StalledReplica {
        let mut link = TcpStream::connect(primary.address()).unwrap();
        link.set_read_timeout(Some(LONG)).unwrap();
        link.write_all(b"REPLCONF capa eof rdb-only 1\r\n").unwrap();
        let (mut link, mut line) = (BufReader::new(link), String::new());
        link.read_line(&mut line).unwrap();
        link.get_mut().write_all(b"SYNC\r\n").unwrap();
        while !line.starts_with("$EOF:") {
            line.clear();
            assert!(link.read_line(&mut line).unwrap() > 0);
        }
        let mark = line.trim_end().as_bytes()[5..].to_vec();
        StalledReplica { link, mark }
    }

    fn read_snapshot(mut self) -> Vec<u8> {
        let (mut snapshot, mut bytes) = (Vec::new(), vec![0; MIB]);
        while !snapshot.ends_with(&self.mark) {
            let count = self.link.read(&mut bytes).unwrap();
            assert!(count > 0, "the snapshot is cut off");
            snapshot.extend_from_slice(&bytes[..count]);
        }
        snapshot.truncate(snapshot.len() - self.mark.len());
        snapshot
    }
}

#[test]
fn writers_go_on_beside_large_keys_and_a_stalled_replica() {
    let server = Launch::eagledb()
        .option("worker-threads", "1")
        .option("rdbcompression", "no")
        .option("rdbchecksum", "no")
        .option("repl-diskless-sync", "yes")
        .option("repl-diskless-sync-delay", "0")
        .option("repl-timeout", "600")
        .start();
    fill(&server, &TYPES, 5000, 1000);
    consume(&server);
    let (mut writer, mut other) = (server.client(), server.client());
    // This key is in slot 0, and more than sockets hold. So the walk gets no further.
    writer
        .call(&["SETRANGE", "{06S}", &(24 * MIB).to_string(), "x"])
        .assert_no_error();
    let at_cut = state(&server);
    let (mut replica, mut served) = (None, 0);
    let growth = heap_growth(server.pid(), || {
        replica = Some(StalledReplica::begin(&server));
        for write in [
            "SETRANGE string 4000000 changed",
            "LPOP list",
            "SADD set changed",
            "ZPOPMIN zset",
            "DEL hash",
            "XACK stream busy 4000-1",
            "RENAME timed renamed",
            "ARSET array 14997 changed",
        ] {
            let words: Vec<_> = write.split(' ').collect();
            writer.send(&words).unwrap();
            writer.flush().unwrap();
            // The other client has the same thread, and a key of the same slot.
            let counter = format!("{{{}}}counter", words[1]);
            while !writer.has_reply_within(Duration::from_micros(1)).unwrap() {
                other.call(&["INCR", &counter]).int();
                served += 1;
            }
            assert_eq!(writer.receive().unwrap().error(), None, "{write}");
        }
    });
    // If a write kept the thread, only an INCR just before it and one just after it would be counted.
    assert!(served > 4 * TYPES.len(), "{served}");
    assert!(growth < GROWTH_MAX, "{} MiB", growth / MIB);
    writer.call(&["FLUSHALL"]).assert_ok();
    let snapshot = replica.unwrap().read_snapshot();
    assert_state(&start_from(Launch::eagledb(), &snapshot), &at_cut);
}

/// A script that does not declare its keys cannot be put off, so it hands over all the rest of a value.
#[test]
fn a_write_that_cannot_wait_finishes_the_key() {
    let server = Launch::eagledb()
        .option("rdbcompression", "no")
        .option("rdbchecksum", "no")
        .option("repl-diskless-sync", "yes")
        .option("repl-diskless-sync-delay", "0")
        .start();
    fill(&server, &TYPES[1..2], 1000, 1000);
    let mut client = server.client();
    client
        .call(&["SETRANGE", "{06S}", &(24 * MIB).to_string(), "x"])
        .assert_no_error();
    let at_cut = digest(&server);
    let replica = StalledReplica::begin(&server);
    let script = "redis.call('SETRANGE', '{06S}', 20000000, 'y') return redis.call('DEL', 'list')";
    assert_eq!(client.call(&["EVAL", script, "0"]).int(), 1);
    let loaded = start_from(Launch::eagledb(), &replica.read_snapshot());
    assert_eq!(digest(&loaded), at_cut);
}

#[test]
fn other_servers_read_and_write_large_values() {
    let server = Launch::eagledb()
        .option("aof-use-rdb-preamble", "no")
        .option("repl-diskless-sync-delay", "0")
        .start();
    fill(&server, &TYPES[..OLD_TYPES], 5000, 1000);
    consume(&server);
    let mut client = server.client();
    // Strings that compress not at all, and only in their first part.
    let mut rng = SmallRng::seed_from_u64(1);
    let noise: Vec<u8> = (0..20_000).map(|_| rng.random()).collect();
    // Compression does not look that far back.
    let noise = noise.repeat(110);
    client.call(&[&b"SET"[..], b"noise", &noise]).assert_ok();
    client
        .call(&[&b"SETRANGE"[..], b"mixed", b"1000000", &noise])
        .assert_no_error();
    let (expected, snapshot) = (state(&server), saved(&server));
    for peer in [Peer::Redis70, Peer::Valkey91] {
        let Some(launch) = peer.launch() else {
            continue;
        };
        assert_state(&start_from(launch, &snapshot), &expected);
    }
    fill(&server, &TYPES[OLD_TYPES..], 5000, 1000);
    let expected = state(&server);
    if let Some(launch) = Peer::Redis88.launch() {
        let redis = start_from(launch, &saved(&server));
        assert_state(&redis, &expected);
        assert_state(&start_from(Launch::eagledb(), &saved(&redis)), &expected);
    }
    let replica = Launch::eagledb().start();
    follow(&replica, &server);
    assert_state(&replica, &expected);
    rewrite(&mut client);
    client.call(&["DEBUG", "LOADAOF"]).assert_ok();
    assert_state(&server, &expected);
}

#[test]
fn a_damaged_large_value_is_refused_and_leaves_no_key() {
    let server = Launch::eagledb()
        .option("rdbcompression", "no")
        .option("rdbchecksum", "no")
        .start();
    // The first member comes again in a later piece.
    let mut twice = b"REDIS0010\x02\x03set\x80".to_vec();
    twice.extend(6001_u32.to_be_bytes());
    for number in (0..6000).chain([0]) {
        twice.extend((0x4000_u16 | 1000).to_be_bytes());
        twice.extend(format!("{number:x<1000}").bytes());
    }
    let cut = twice[..5 * MIB].to_vec();
    twice.extend(b"\xff\0\0\0\0\0\0\0\0");
    let mut client = server.client();
    for (file, reason) in [(twice, "member twice"), (cut, "ends too early")] {
        fs::write(server.dir().join("dump.rdb"), file).unwrap();
        client.call(&["DEBUG", "RELOAD", "NOSAVE"]).expect_error();
        assert!(server.log().contains(reason), "{}", server.log());
        assert_eq!(client.call(&["DBSIZE"]).int(), 0);
    }
}
