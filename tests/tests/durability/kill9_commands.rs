//! SIGKILL at any moment while generated commands of all kinds run. Afterwards the data must equal that of a
//! redis-server that ran the acknowledged commands and some of the unanswered ones, in order.
//!
//! `EAGLEDB_KILL9_SECONDS` asks for a longer run; `EAGLEDB_SEED` begins with another sequence.

use std::collections::VecDeque;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use eagledb_tests::differential::docs::{self, Documented};
use eagledb_tests::differential::{Compare, Generator, Step, default_settings, same};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Reply, Seeds, Server};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

const STEPS: usize = 2000;
/// The kills of a short run.
const KILLS: u64 = 12;
/// The kill comes after a number of replies in this range, and then up to so many microseconds later.
const REPLIES: std::ops::Range<usize> = 1..600;
const DELAY_US_MAX: u64 = 2000;
/// Times may differ by this much, because the reference runs the commands later than the killed server did.
const LATER_MS: u64 = 60_000;

#[test]
fn generated_commands_survive_kill_9() {
    let mut seeds = Seeds::new("EAGLEDB_KILL9_SECONDS", "EAGLEDB_SEED", 7000, KILLS);
    let mut ours = Launch::eagledb().on_all_threads().start();
    // The reference notices the timeout of a blocked client only `hz` times per second.
    let theirs = Launch::redis().option("hz", "250").start();
    let table: Arc<[Documented]> = docs::read(&mut theirs.client()).into();
    let pool = ours.pool_path();
    let mut acknowledged = 0;
    for seed in seeds.by_ref() {
        acknowledged += round(&mut ours, &theirs, &table, seed);
        if let Some(pool) = &pool {
            ours.kill9();
            check_pool(pool);
            ours.start();
        }
    }
    let (kills, first) = (seeds.taken() as usize, seeds.first());
    println!("{kills} kills from seed {first}, {acknowledged} commands acknowledged");
    assert!(acknowledged >= 100 * kills, "only {acknowledged} commands");
}

/// Kills the server once and checks its data. Returns the number of acknowledged commands.
fn round(ours: &mut Server, theirs: &Server, table: &Arc<[Documented]>, seed: u64) -> usize {
    let mut rng = SmallRng::seed_from_u64(seed);
    let window = if rng.random_range(0..2) == 0 { 1 } else { 16 };
    let replies = rng.random_range(REPLIES);
    let delay = Duration::from_micros(rng.random_range(0..DELAY_US_MAX));
    let steps = steps(seed, table);
    for server in [&*ours, theirs] {
        empty(server);
    }
    let acknowledged = thread::scope(|scope| {
        // Connect here, so that the connection exists before the kill even if the sender starts late.
        let mut client = ours.client();
        let steps = &steps;
        let (tell, told) = mpsc::channel();
        let sender = scope.spawn(move || send(&mut client, steps, window, &tell));
        told.iter().take(replies).for_each(drop);
        thread::sleep(delay);
        ours.signal(Signal::KILL);
        sender.join().expect("the sender ends with its connection")
    });
    ours.wait_exit();
    ours.start();
    let found = State::of(ours);
    let mut reference = theirs.client();
    for step in &steps[..acknowledged] {
        call(&mut reference, step);
    }
    let in_flight = (acknowledged + window).min(steps.len());
    let mut nearest = State::of(theirs);
    for step in &steps[acknowledged..in_flight] {
        if found.is(&nearest) {
            return acknowledged;
        }
        call(&mut reference, step);
        nearest = State::of(theirs);
    }
    assert!(
        found.is(&nearest),
        "seed {seed}: after {acknowledged} acknowledged commands, up to {window} in flight {:?}:\n\
         found {found:?}\nand with all of them it is {nearest:?}",
        &steps[acknowledged..in_flight]
    );
    acknowledged
}

/// Generated steps for one connection, whose results do not depend on time or chance.
fn steps(seed: u64, table: &Arc<[Documented]>) -> Vec<Step> {
    let mut generator = Generator::new(seed, table.clone());
    let mut steps = Vec::new();
    while steps.len() < STEPS {
        let mut step = generator.step();
        let has = |name: &str| {
            step.args
                .iter()
                .any(|arg| arg.eq_ignore_ascii_case(name.as_bytes()))
        };
        // QUIT and CLIENT REPLY stop the replies, and a pause delays the commands before the kill. SORT makes Redis
        // convert a sorted set from a listpack to a skip list, which then keeps the sign of a score -0; ours stays a
        // listpack, which loses it.
        if step.connection < 2
            && !step.expires
            // A string of a megabyte, whose digest takes long.
            && !step.args.iter().any(|arg| arg.starts_with(b"10485"))
            && !["quit", "reply", "pause", "sleep", "sort", "sort_ro"]
                .iter()
                .any(|name| has(name))
        {
            step.connection = 0;
            steps.push(step);
        }
    }
    steps
}

/// Sends the steps, up to `window` of them before their replies, until the connection breaks. Returns the number of
/// acknowledged ones, and tells of them meanwhile.
fn send(client: &mut Client, steps: &[Step], window: usize, tell: &mpsc::Sender<()>) -> usize {
    let (mut acknowledged, mut in_flight) = (0, VecDeque::new());
    for step in steps {
        if client.send(&step.args).is_err() {
            return acknowledged;
        }
        in_flight.push_back(());
        while in_flight.len() >= window {
            if receive(client).is_none() {
                return acknowledged;
            }
            in_flight.pop_front();
            acknowledged += 1;
            // Nobody listens after the kill.
            let _ = tell.send(());
        }
    }
    while in_flight.pop_front().is_some() && receive(client).is_some() {
        acknowledged += 1;
    }
    acknowledged
}

/// The next reply that is not a push message.
fn receive(client: &mut Client) -> Option<Reply> {
    loop {
        match client.receive() {
            Ok(Reply::Push(_)) => {}
            Ok(reply) => return Some(reply),
            Err(_) => return None,
        }
    }
}

fn call(client: &mut Client, step: &Step) {
    client.send(&step.args).expect("the reference listens");
    let _ = receive(client).expect("the reference answers");
}

fn empty(server: &Server) {
    let mut client = server.client();
    client.call(&["FLUSHALL"]).assert_ok();
    client.call(&["FUNCTION", "FLUSH"]).assert_ok();
    client.call(&default_settings(server)).assert_ok();
}

/// The data of a server.
#[derive(Debug)]
struct State {
    digest: Reply,
    functions: Reply,
    /// The keys of each database.
    keys: Vec<Reply>,
    /// The expiry times of the generated keys in the first databases.
    times: Vec<Reply>,
    values: Vec<Reply>,
}

impl State {
    fn of(server: &Server) -> State {
        let mut client = server.client();
        let functions = client.call(&["FUNCTION", "LIST", "WITHCODE"]);
        let digest = client.call(&["DEBUG", "DIGEST"]);
        let (mut keys, mut times, mut values) = (Vec::new(), Vec::new(), Vec::new());
        for db in 0..16 {
            client.call(&["SELECT", &db.to_string()]).assert_ok();
            keys.push(client.call(&["KEYS", "*"]));
            if db < 3 {
                let names: Vec<String> = (0..8).map(|key| format!("k{key}")).collect();
                values.push(
                    client.call(
                        &[
                            &["DEBUG", "DIGEST-VALUE"],
                            &names.iter().map(String::as_str).collect::<Vec<_>>()[..],
                        ]
                        .concat(),
                    ),
                );
                times.extend((0..8).map(|key| client.call(&["PTTL", &format!("k{key}")])));
            }
        }
        State {
            digest,
            functions,
            keys,
            times,
            values,
        }
    }

    fn is(&self, other: &State) -> bool {
        let all =
            |compare, a: &[Reply], b: &[Reply]| a.iter().zip(b).all(|(a, b)| same(compare, a, b));
        self.digest == other.digest
            && self.values == other.values
            && same(Compare::Unordered, &self.functions, &other.functions)
            && all(Compare::Unordered, &self.keys, &other.keys)
            && all(Compare::Time(LATER_MS), &self.times, &other.times)
    }
}
