//! There must be one order of all commands that explains all replies: single commands, transactions, scripts,
//! packets, blocking commands, expiry and channels, with few keys. `eagledb_tests::linearizable` describes the
//! method.
//!
//! `EAGLEDB_LINEAR_SECONDS` sets the duration of a long run for each server, and `EAGLEDB_LINEAR_SEED` sets the first seed. The seed
//! determines the commands of a round, but not their exact timing. So you may need several rounds with the same seed to reproduce a
//! failure. `EAGLEDB_LINEAR_WITHOUT` excludes kinds of operations, such as "packets expiry": see `Plan::new`. A history that is not
//! linearizable is saved in `target/tmp`.

use eagledb_tests::linearizable::{History, Plan, Verdict, explain, furthest, record, smallest};
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::must_run;
use eagledb_tests::{Launch, Seeds, Server, number_from_env, wait_until};

/// More states than a round of this size ever needs. Below this limit, the search is exact.
const STATES_MAX: usize = 3_000_000;
/// The operations that must be explained for each round, on average. A round has about 300.
const ROUND_OPS_MIN: usize = 200;
/// `worker-threads`, `worker-assignment` and `pool-log` of the servers. With the log, writes of a pipeline share commits.
const THREADS: [[&str; 3]; 7] = [
    ["2", "fixed", "no"],
    ["2", "fixed", "yes"],
    ["4", "fixed", "no"],
    ["4", "fixed", "yes"],
    ["8", "fixed", "no"],
    ["8", "fixed", "yes"],
    ["4", "on-demand", "no"],
];

/// A server that checks often whether a blocked client has reached its timeout: redis-server does so `hz` times per
/// second.
fn start(launch: Launch) -> Server {
    launch.option("hz", "500").start()
}

fn plan(seed: u64) -> Plan {
    let without = std::env::var("EAGLEDB_LINEAR_WITHOUT").unwrap_or_default();
    Plan::new(seed, &without)
}

fn first_seed() -> u64 {
    number_from_env("EAGLEDB_LINEAR_SEED").unwrap_or(1)
}

/// Writes a history to a file that outlasts the run, and returns its path.
fn save(history: &History, what: &str, seed: u64) -> String {
    let folder = env!("CARGO_TARGET_TMPDIR");
    let path = format!("{folder}/linearizable-{seed}.txt");
    let text = format!("{what}, in microseconds:\n{history}");
    match std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&path, &text)) {
        Ok(()) => path,
        Err(error) => format!("{text}({path}: {error})"),
    }
}

/// Runs the rounds. A long run gives this server one of `shares` equal parts of its time.
fn try_rounds(server: &Server, what: &str, shares: u32) {
    let rounds = eagledb_tests::short_or_full(15, 40);
    let mut seeds =
        Seeds::new("EAGLEDB_LINEAR_SECONDS", "EAGLEDB_LINEAR_SEED", 1, rounds).one_of(shares);
    let (mut explained, mut given_up) = (0, 0);
    for seed in seeds.by_ref() {
        let history = record(&plan(seed), server.port(), false).expect("the server answers");
        for part in history.parts() {
            match explain(&part, STATES_MAX) {
                Verdict::Explained => explained += part.len(),
                Verdict::GivenUp => given_up += part.len(),
                Verdict::Impossible => panic!(
                    "{what}: no order explains {}, nor this part of it (microseconds):\n{}\n{}\nAgain: EAGLEDB_LINEAR_SEED={seed} \
                     tests/run.sh one linearizable:: --nocapture",
                    save(&part, what, seed),
                    smallest(&part),
                    furthest(&part, STATES_MAX)
                ),
            }
        }
    }
    let rounds = seeds.taken() as usize;
    println!(
        "{what}: {rounds} rounds, {explained} operations explained, {given_up} in parts too long to search"
    );
    // On a busy machine more operations overlap, so a search may be given up now and then.
    assert!(
        explained >= rounds * ROUND_OPS_MIN,
        "too few operations were explained"
    );
    assert!(
        given_up * 10 <= explained,
        "too many searches were given up"
    );
}

/// With one client at a time there is only one order, so the model must predict every reply of redis-server.
#[test]
fn the_model_does_what_redis_server_does() {
    let server = start(Launch::redis());
    for seed in first_seed()..first_seed() + eagledb_tests::short_or_full(50, 150) {
        let history = record(&plan(seed), server.port(), true).expect("the server answers");
        for part in history.parts() {
            assert_eq!(
                explain(&part, STATES_MAX),
                Verdict::Explained,
                "seed {seed}\n{}",
                smallest(&part)
            );
        }
    }
}

#[test]
fn redis_server_has_one_order() {
    try_rounds(&start(Launch::redis()), "redis-server", 5);
}

#[test]
fn eagledb_has_one_order() {
    for [threads, assignment, log] in THREADS {
        let launch = Launch::eagledb()
            .option("pool-log", log)
            .option("worker-threads", threads)
            .option("worker-assignment", assignment);
        let what = format!("EagleDB with {threads} threads, {assignment}, pool-log {log}");
        try_rounds(&start(launch), &what, THREADS.len() as u32);
    }
}

/// A series stops before a write to an awaited key. The slot must stay locked, even if that write is the last of its packet.
#[test]
fn a_packet_is_whole_if_its_last_key_is_awaited() {
    let server = start(
        Launch::eagledb()
            .option("worker-threads", "4")
            .on_all_threads(),
    );
    let [mut waiter, mut writer, mut reader] = [(); 3].map(|()| server.client());
    waiter.send(&["BLPOP", "{a}last", "0"]).unwrap();
    waiter.flush().unwrap();
    wait_until("the waiter to block", LONG, || {
        reader.info("blocked_clients") == "1"
    });
    // The slow write lets the reader queue up for the slot.
    let packet = [
        vec!["SETRANGE", "{a}large", "1000000", "x"],
        vec!["DEL", "{a}large"],
        vec!["INCR", "{a}first"],
        vec!["INCR", "{a}last"],
    ];
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| (0..500).for_each(|_| drop(writer.pipeline(&packet))));
        while !writing.is_finished() {
            let both = reader.call(&["MGET", "{a}first", "{a}last"]);
            assert_eq!(both.items()[0], both.items()[1]);
        }
    });
}

/// These reads run again with the slot locked exclusively. Several clients need that at once, while others write.
#[test]
fn a_packet_of_reads_is_whole_if_one_needs_the_lock() {
    const READERS: usize = 3;
    const KEYS: usize = 900;
    let launch = Launch::eagledb().option("worker-threads", "4");
    let server = start(launch.on_all_threads());
    let mut client = server.client();
    must_run(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0");
    let document = format!("{:?}", Vec::from_iter(0..20_000)).replace(' ', "");
    must_run(&mut client, &format!("JSON.SET {{a}}large $ {document}"));
    for key in 0..KEYS {
        must_run(&mut client, &format!("SET {{a}}key{key} x PX 1"));
        must_run(&mut client, &format!("HSET {{a}}hash {key} x kept x"));
        must_run(&mut client, &format!("HPEXPIRE {{a}}hash 5 FIELDS 1 {key}"));
    }
    let read = |line: &str, first: usize| {
        let mut reader = server.client();
        let is_torn = |key: &usize| {
            let (count, line) = (vec!["GET", "{a}count"], line.replace('#', &key.to_string()));
            let replies = reader.pipeline(&[count.clone(), line.split(' ').collect(), count]);
            assert_eq!(replies[1].error(), None);
            replies[0] != replies[2]
        };
        (first..KEYS).step_by(READERS).filter(is_torn).count()
    };
    let lines = ["GET {a}key#", "HGET {a}hash #", "JSON.GET {a}large $[#]"];
    let torn = lines.map(|line| {
        std::thread::scope(|scope| {
            let readers: [_; READERS] =
                std::array::from_fn(|first| scope.spawn(move || read(line, first)));
            while !readers.iter().all(|reader| reader.is_finished()) {
                let writes = [vec!["INCR", "{a}count"], vec!["INCR", "{b}other"]];
                client.run_all(&Vec::from_iter(writes.into_iter().cycle().take(200)));
            }
            readers.map(|reader| reader.join().unwrap())
        })
    });
    assert_eq!(torn, [[0; READERS]; 3], "{lines:?}");
}

/// The writer finds no blocked client, and then waits for the slot while one blocks. That wait makes the slot shared.
#[test]
fn a_write_serves_a_client_that_blocked_while_it_waited_for_the_slot() {
    let launch = Launch::eagledb().option("worker-threads", "2");
    let server = start(launch.on_all_threads());
    let (mut reader, mut writer) = (server.client(), server.client());
    for round in 0..400 {
        // A slot is soon shared only the first time.
        let [list, large, target] =
            ["list", "large", "target"].map(|key| format!("{{{round}}}{key}"));
        let push = vec!["RPUSH", &list, "element"];
        assert_eq!(writer.call(&push).int(), 1);
        // The slow write keeps the slot locked until the reader blocks.
        reader.send(&["SETRANGE", &large, "1000000", "x"]).unwrap();
        reader.send(&["DEL", &large]).unwrap();
        reader
            .send(&[
                "BLMOVEM", &list, &target, "LEFT", "RIGHT", "0", "EXACTLY", "2", "BULK",
            ])
            .unwrap();
        reader.flush().unwrap();
        (0..round % 5).for_each(|_| drop(writer.call(&["PING"])));
        let info = writer.pipeline(&[push, vec!["INFO", "clients"]])[1].text();
        assert!(info.contains("\nblocked_clients:0"), "{round}: {info}");
        let [_, _, moved] = [(); 3].map(|()| reader.receive().unwrap());
        assert_eq!(moved.items().len(), 2);
    }
}
