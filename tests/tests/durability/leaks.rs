//! After many cycles of anything that can be made and ended, a server's heap, threads and descriptors are as before.
//!
//! With `EAGLEDB_ALL=1`, a round has 1,000 cycles, or 20 if each cycle waits for a background job. Without that variable, a round has 80
//! cycles, or 2 if they wait.

use std::time::Duration;

use eagledb_tests::filling::{call, for_each};
use eagledb_tests::{Launch, Reply, Server, wait_until, wants_all};

const PATIENCE: Duration = Duration::from_secs(60);
const ROUNDS: usize = 5;
const ROUNDS_MAX: usize = 100;

/// The requests of one connection. `#` is the number of the cycle, and `PEER` the address of another server. `&` marks a request
/// whose reply is not read, and `REQUEST ~ TEXT` is repeated until the reply has the text.
const CYCLES: &[&str] = &[
    "HELLO 3 SETNAME name#; CLIENT SETINFO LIB-NAME library#",
    "WATCH key#; MULTI; SET key# v",
    "SUBSCRIBE channel#; PSUBSCRIBE pattern#*; SSUBSCRIBE shard#",
    "MONITOR",
    "HELLO 3; CLIENT TRACKING ON NOLOOP; GET key#; SET key# v; DEL key#",
    "HELLO 3; CLIENT TRACKING ON BCAST PREFIX prefix#",
    "&BLMOVE from# to# LEFT LEFT 1000",
    "&XREAD BLOCK 0 STREAMS one# two# $ $",
    "&WAIT 5 0",
    "ACL SETUSER user# on nopass ~key#* +@all; AUTH user# any; RESET; ACL DELUSER user#",
    "EVAL return(#) 0; SCRIPT FLUSH",
    "FUNCTION LOAD LIBRARY; FCALL function# 0; FUNCTION DELETE library#",
    "CONFIG SET maxmemory 1000000000#; CONFIG RESETSTAT",
    // Without the query, the index of labels would keep up to 65,536 outdated entries.
    "TS.ADD series# 1 1 LABELS label# value#; DEL series#; TS.QUERYINDEX label#=value#",
    "VADD vectors# VALUES 2 1 # one; VSIM vectors# ELE one; DEL vectors#",
    "FT.CREATE index# PREFIX 1 doc# SCHEMA t TEXT; HSET doc# t word#; FT.SEARCH index# word#; FT.DROPINDEX index# DD",
    "DUMP large",
    "SET moved v; MIGRATE PEER moved 0 60000 REPLACE",
    "BGSAVE; INFO persistence ~ rdb_bgsave_in_progress:0",
    "CONFIG SET appendonly yes; INFO persistence ~ aof_rewrite_in_progress:0; CONFIG SET appendonly no",
    "REPLICAOF PEER; INFO replication ~ master_link_status:up; REPLICAOF NO ONE",
    "FT.CREATE index# TEMPORARY 1 SCHEMA t TAG; FT._LIST ~ []",
];

fn run(server: &Server, peer: &Server, cycle: &str, number: usize) {
    let mut client = server.client();
    let library = format!(
        "#!lua name=library{number}\nredis.register_function('function{number}',function()end)"
    );
    let cycle = cycle
        .replace('#', &number.to_string())
        .replace("PEER", &peer.address().replace(':', " "));
    for line in cycle.split("; ") {
        let words = line.trim_start_matches('&').split(' ');
        let words =
            Vec::from_iter(words.map(|word| if word == "LIBRARY" { &library } else { word }));
        if let Some((request, text)) = line.split_once(" ~ ") {
            wait_until(line, PATIENCE, || match call(&mut client, request) {
                Reply::Array(items) => format!("{items:?}") == text,
                reply => reply.text().contains(text),
            });
        } else if line.starts_with('&') {
            // The reply to PING shows that the server has read the packet.
            client.send(&["PING"]).unwrap();
            client.call(&words).assert_no_error();
        } else {
            let reply = client.call(&words);
            assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
        }
    }
}

/// Bytes of the heap, threads, and descriptors.
fn resources(server: &Server) -> [usize; 3] {
    let count = |name| {
        std::fs::read_dir(format!("/proc/{}/{name}", server.pid().as_raw_pid()))
            .unwrap()
            .count()
    };
    let mut client = server.client();
    let heap = client.info_number("memory", "used_memory_heap").unwrap();
    [heap, count("task"), count("fd")]
}

/// Repeats `cycle` in rounds, and looks for a leak. Returns `None` if the resources in use grew only a little during `ROUNDS` consecutive
/// rounds. Otherwise returns a text with the resources after each round.
///
/// Early rounds may show growth without a leak, because resident memory grows until all threads have filled their allocation caches.
fn leak(cycle: &str) -> Option<String> {
    const SLACK: [usize; 3] = [128 << 10, 2, 4];
    let servers = [(); 2].map(|()| {
        Launch::eagledb()
            .option("repl-diskless-sync-delay", "0")
            .option("slowlog-max-len", "0")
            .start()
    });
    for_each(&mut servers[0].client(), 0..600, "HSET large field# v");
    let count = match (wants_all(), cycle.contains(" ~ ")) {
        (true, false) => 1000,
        (true, true) => 20,
        (false, false) => 80,
        (false, true) => 2,
    };
    let run_all = |numbers: std::ops::Range<usize>| {
        numbers.for_each(|number| run(&servers[0], &servers[1], cycle, number))
    };
    let mut history = Vec::new();
    for round in 0..ROUNDS_MAX {
        run_all(round * count..(round + 1) * count);
        history.push(servers.each_ref().map(resources));
        let Some([before, .., after]) = history.last_chunk::<{ ROUNDS + 1 }>() else {
            continue;
        };
        let mut pairs = before
            .as_flattened()
            .iter()
            .zip(after.as_flattened())
            .zip(SLACK.iter().cycle());
        if pairs.all(|((before, after), slack)| *after <= before + slack) {
            println!("{before:?} to {after:?} in round {round}: {cycle}");
            return None;
        }
    }
    Some(format!("{history:?}: {cycle}"))
}

#[test]
fn cycles_leave_nothing_behind() {
    let leaks = std::thread::scope(|scope| {
        let (waiting, others): (Vec<&str>, Vec<&str>) =
            CYCLES.iter().partition(|cycle| cycle.contains(" ~ "));
        let threads = Vec::from_iter(
            waiting
                .into_iter()
                .map(|cycle| scope.spawn(move || leak(cycle))),
        );
        let joined = threads.into_iter().map(|thread| thread.join().unwrap());
        Vec::from_iter(others.into_iter().map(leak).chain(joined).flatten())
    });
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
}
