//! The work of a command or a background job does not grow with the keys and clients that it has nothing to do with.
//!
//! Checks that a command does not get slower on a server with more keys and clients. Two servers run the commands in `tests/cases/growth`.
//! One has 1,000 unrelated keys and 100 idle clients, and the other has 20,000 keys and 10,000 clients. The tests count the server's steps
//! instead of measuring time: see `eagledb_tests::steps`.
//!
//! The keys are either spread over the slots, or all in the namespace that the commands use. Without `EAGLEDB_ALL=1`, each of these two
//! layouts is tested with a different eighth of the commands.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use eagledb_tests::filling::{call, for_each};
use eagledb_tests::growing::{Case, cases};
use eagledb_tests::monitoring::keyspace_rounds;
use eagledb_tests::steps::Counted;
use eagledb_tests::{Client, wait_until, wants_all};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const PATIENCE: Duration = Duration::from_secs(600);

/// The further steps that the large server may take. A look at each of its keys or clients takes more.
const NOISE: u64 = 80_000;

/// Cases with these words are left out: they are about all keys or all clients.
const OF_ALL: &[&str] = &["FLUSHALL", "FLUSHDB", "SWAPDB", "> KEYS", "FT.CREATE"];

/// These commands share one walk over the clients, at most ten times a second. So their steps depend on the clock.
const OF_A_CENSUS: &[&str] = &[
    "INFO everything",
    "INFO memory",
    "MEMORY DOCTOR",
    "MEMORY STATS",
];

/// The most steps of that walk for each client.
const CENSUS_STEPS: u64 = 40;

/// The most steps of all background jobs for each client, in a tenth of a second. They look at a client about once a second.
const IDLE_STEPS: u64 = 6;

/// The steps of a round of expiry that uses its whole budget. The small server has too few keys for that.
const EXPIRY_STEPS: u64 = 20_000;

struct Crowd {
    counted: Counted,
    namespace: &'static str,
    idle: Vec<TcpStream>,
}

impl Crowd {
    /// One key in 50 has an expiry.
    fn new(namespace: &'static str, keys: usize, clients: usize) -> Crowd {
        let counted = Counted::start();
        let mut client = counted.server.client();
        call(&mut client, "DEBUG PAUSE-CRON 1").assert_ok();
        let mut idle = Vec::new();
        while idle.len() < clients {
            idle.extend((0..100).map(|_| TcpStream::connect(counted.server.address()).unwrap()));
            // All earlier connections have been accepted.
            call(&mut counted.server.client(), "PING").assert_no_error();
        }
        let crowd = Crowd {
            counted,
            namespace,
            idle,
        };
        for_each(&mut crowd.client(), 0..keys, "SET crowd# v");
        for_each(&mut crowd.client(), 0..keys / 50, "EXPIRE crowd# 100000");
        crowd
    }

    fn client(&self) -> Client {
        let mut client = self.counted.server.client();
        client
            .call(&["CLIENT", "NAMESPACE", self.namespace])
            .assert_ok();
        client
    }

    fn steps(&self, work: impl FnOnce(&Crowd)) -> u64 {
        let before = self.counted.steps();
        work(self);
        self.counted.steps() - before
    }

    fn run(&self, cases: &[Case]) {
        let mut cleaner = self.client();
        for case in cases {
            let mut client = self.client();
            case.prepare(&mut client, 2);
            let command = case.command(&mut client, 2);
            let _ = client.call(&command);
            // Any word may be a key.
            let words = case.text.replace(['(', ')', '*'], " ");
            call(
                &mut cleaner,
                &format!(
                    "DEL {} {}",
                    words.replace('#', "0"),
                    words.replace('#', "1")
                ),
            )
            .int();
        }
    }

    /// The steps of one of many calls, without the walks that may be due meanwhile.
    fn steps_beside_census(&self, line: &str) -> u64 {
        const CALLS: usize = 40;
        let (mut client, mut walks) = (self.client(), 0);
        let requests = vec![Vec::from_iter(line.split(' ')); CALLS];
        // The first report of a namespace counts its keys.
        call(&mut client, line).assert_no_error();
        let steps = self.steps(|_| {
            let began = Instant::now();
            client.run_all(&requests);
            walks = 1 + began.elapsed().as_millis() as u64 / 100;
        });
        steps.saturating_sub(walks * CENSUS_STEPS * self.idle.len() as u64) / CALLS as u64
    }

    /// The steps of all background jobs for each round of the one that expires keys.
    fn idle_steps(&self) -> u64 {
        let mut client = self.client();
        let mut rounds = || keyspace_rounds(&mut client);
        let first = rounds();
        let steps = self.steps(|_| wait_until("some rounds", PATIENCE, || rounds() >= first + 40));
        steps / (rounds() - first)
    }
}

/// The counts of the small and the large server, if the latter is too high in each of three tries. A count includes other threads.
fn growth(
    crowds: &[Crowd; 2],
    count: impl Fn(&Crowd) -> u64,
    bound: impl Fn(u64) -> u64,
) -> Option<[u64; 2]> {
    let once =
        || Some(crowds.each_ref().map(&count)).filter(|[small, large]| *large > bound(*small));
    once().and_then(|_| once()).and_then(|_| once())
}

/// Halves a list of cases until the ones that grow are found.
fn find(crowds: &[Crowd; 2], cases: &[Case], found: &mut Vec<String>) {
    let count = |crowd: &Crowd| crowd.steps(|crowd| crowd.run(cases));
    match (growth(crowds, count, |small| small + NOISE), cases) {
        (None, _) => {}
        (Some(counts), [case]) => found.push(format!("{counts:?} {}", case.text)),
        _ => cases
            .chunks(cases.len().div_ceil(2))
            .for_each(|half| find(crowds, half, found)),
    }
}

fn commands_ignore_the_crowd(namespace: &'static str, clients: usize, eighth: usize) {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    )
    .unwrap();
    let clients = clients.min(limit.maximum.unwrap_or(u64::MAX) as usize - 500);
    let crowds = [
        Crowd::new(namespace, 1000, 100),
        Crowd::new(namespace, 20_000, clients),
    ];
    let (mut cases, mut found) = (cases().0, Vec::new());
    cases.retain(|case| {
        !OF_ALL
            .iter()
            .chain(OF_A_CENSUS)
            .any(|word| case.text.contains(word))
    });
    if !wants_all() {
        cases = cases.into_iter().skip(eighth).step_by(8).collect();
    }
    cases
        .chunks(16)
        .for_each(|some| find(&crowds, some, &mut found));
    for line in OF_A_CENSUS {
        let counts = growth(
            &crowds,
            |crowd| crowd.steps_beside_census(line),
            |small| small + NOISE / 4,
        );
        found.extend(counts.map(|counts| format!("{counts:?} {line}")));
    }
    for crowd in &crowds {
        call(&mut crowd.client(), "DEBUG PAUSE-CRON 0").assert_ok();
    }
    let counts = growth(&crowds, Crowd::idle_steps, |small| {
        2 * small + IDLE_STEPS * clients as u64 + EXPIRY_STEPS
    });
    found.extend(counts.map(|counts| format!("{counts:?} the background jobs")));
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn commands_ignore_other_clients_and_spread_keys() {
    commands_ignore_the_crowd("", 10_000, 1);
}

#[test]
fn commands_ignore_other_keys_of_their_slot() {
    commands_ignore_the_crowd("one", 100, 2);
}

#[test]
fn expiry_and_eviction_ignore_the_size_of_a_slot() {
    let (namespaces, many) = match wants_all() {
        true => (&["", "one"][..], 50_000),
        false => (&["one"][..], 25_000),
    };
    for &namespace in namespaces {
        let crowds = [5000, many].map(|keys| (Crowd::new(namespace, keys, 0), keys));
        let (sizes, crowds) = (
            crowds.each_ref().map(|(_, keys)| *keys),
            crowds.map(|(crowd, _)| crowd),
        );
        let evictions = |crowd: &Crowd| {
            let mut client = crowd.client();
            call(&mut client, "CONFIG SET maxmemory-policy volatile-lru").assert_ok();
            call(&mut client, "CONFIG RESETSTAT").assert_ok();
            let used = client.info("used_memory");
            call(&mut client, &format!("CONFIG SET maxmemory {used}")).assert_ok();
            let steps = crowd.steps(|_| {
                for number in 0..500 {
                    // Only these keys can be evicted, so some of the writes get OOM.
                    let _ = call(&mut client, &format!("SET new{number} v EX 100000"));
                }
            });
            call(&mut client, "CONFIG SET maxmemory 0").assert_ok();
            steps / client.info_number("stats", "evicted_keys").unwrap() as u64
        };
        assert_eq!(
            growth(&crowds, evictions, |small| 2 * small),
            None,
            "'{namespace}'"
        );
        for (crowd, keys) in crowds.iter().zip(sizes) {
            for_each(&mut crowd.client(), 0..keys, "EXPIRE crowd# 100000");
            call(&mut crowd.client(), "DEBUG PAUSE-CRON 0").assert_ok();
        }
        assert_eq!(
            growth(&crowds, Crowd::idle_steps, |small| 2 * small),
            None,
            "'{namespace}'"
        );
    }
}

#[test]
fn the_first_dbsize_of_a_namespace_ignores_its_size() {
    let crowds = [1000, 20_000].map(|keys| Crowd::new("one", keys, 0));
    let first_count = |crowd: &Crowd| {
        let (mut admin, mut client) = (crowd.counted.server.client(), crowd.client());
        call(&mut admin, "SET {one}outside v").assert_ok();
        let keys = call(&mut admin, "DBSIZE").int() - 1;
        // SWAPDB makes the server forget its key counts per namespace, as a restart does. The second SWAPDB swaps the databases back.
        for_each(&mut admin, 0..2, "SWAPDB 0 1");
        call(&mut admin, "CONFIG SET user-namespaces one").assert_ok();
        call(&mut admin, "DEBUG PAUSE-CRON 0").assert_ok();
        let first = keyspace_rounds(&mut admin);
        wait_until("some rounds", PATIENCE, || {
            keyspace_rounds(&mut admin) >= first + 100
        });
        call(&mut admin, "DEBUG PAUSE-CRON 1").assert_ok();
        crowd.steps(|_| assert_eq!(call(&mut client, "DBSIZE").int(), keys))
    };
    assert_eq!(growth(&crowds, first_count, |small| small + NOISE), None);
}

#[test]
fn changes_of_a_user_ignore_the_clients_of_others() {
    let crowds = [0, 900].map(|clients| Crowd::new("", 0, clients));
    for line in ["ACL DELUSER user#", "ACL SETUSER user# resetchannels"] {
        let changes = |crowd: &Crowd| {
            let mut admin = crowd.client();
            for_each(
                &mut admin,
                0..60,
                "ACL SETUSER user# reset on nopass &* +@all",
            );
            let subscribers = Vec::from_iter((0..60).map(|number| {
                let mut client = crowd.client();
                call(&mut client, &format!("AUTH user{number} any")).assert_ok();
                call(&mut client, "SUBSCRIBE news").items();
                client
            }));
            crowd.steps(|_| {
                for_each(&mut admin, 0..60, line);
                for client in subscribers {
                    assert_eq!(client.rest(), b"");
                }
            })
        };
        assert_eq!(
            growth(&crowds, changes, |small| small + NOISE),
            None,
            "{line}"
        );
    }
}
