//! SIGKILL at any moment must lose no acknowledged write, leave no partial write and leak no memory. This is tested
//! with commands on all types, and with pools on disk and on tmpfs. For a long run: `EAGLEDB_KILL_ROUNDS=1000 tests/run.sh one
//! kill9::every_ack --nocapture`.
//!
//! A pool in a plain file survives a killed process because the kernel keeps the mapped pages. Power loss is tested
//! by the crash simulator in `eagle-core`.

use std::time::{Duration, Instant};

use eagledb_tests::preset::Preset;
use eagledb_tests::server::check_pool;
use eagledb_tests::{Launch, Server, Shape, Writer, check_deadline, skip, wait_served};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

/// The default number of rounds.
const ROUNDS: u64 = 12;

/// Commands a writer has in flight, so that a kill hits pipelines as well as single commands.
const WINDOWS: [usize; 2] = [1, 64];

/// `EAGLEDB_KILL_ROUNDS` sets the number of rounds, `EAGLEDB_SEED` the seed.
fn from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

#[test]
fn every_acknowledged_write_survives_kill_9() {
    kill_again_and_again(Launch::eagledb().on_all_threads(), ROUNDS);
}

#[test]
fn every_acknowledged_write_survives_kill_9_with_no_options_and_with_each_preset() {
    for preset in Preset::ALL {
        // On a busy disk, a round with an fsync for each write may end before its first reply.
        let rounds = if preset == Preset::Durable { 2 } else { 6 };
        kill_again_and_again(preset.launch(), rounds);
    }
}

/// A pool in memory, which also has the log ring.
#[test]
fn every_acknowledged_write_survives_kill_9_on_tmpfs() {
    let Ok(dir) = TempDir::new_in("/dev/shm") else {
        skip("there is no /dev/shm to write to");
        return;
    };
    let pool = dir.path().join("pool").display().to_string();
    let launch = Launch::eagledb()
        .option("pool-path", &pool)
        .option("pool-log", "yes");
    kill_again_and_again(launch, ROUNDS);
}

/// Kills the server again and again during writes: `rounds` times, unless the environment sets another number.
fn kill_again_and_again(launch: Launch, rounds: u64) {
    // Only a long run looks for new cases.
    let is_long = std::env::var_os("EAGLEDB_KILL_ROUNDS").is_some();
    let seed = from_env(
        "EAGLEDB_SEED",
        if is_long {
            std::process::id().into()
        } else {
            1
        },
    );
    println!("seed {seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut server = launch.start();
    let pool = server.pool_path();
    let (mut kills, mut idle) = (0, 0);
    let mut writers: Vec<Writer> = (0..WINDOWS.len())
        .map(|index| Writer::new(&format!("w{index}"), Shape::Transactions, rng.random()))
        .collect();

    for round in 0..from_env("EAGLEDB_KILL_ROUNDS", rounds) {
        let before: u64 = writers.iter().map(|writer| writer.acknowledged).sum();
        write_until_killed(
            &mut server,
            &mut writers,
            Duration::from_millis(rng.random_range(20..400)),
        );
        if let Some(pool) = &pool {
            check_pool(pool);
        }
        // Recovery may be killed too, and must then start again from what it left.
        for _ in 0..round % 3 {
            server.spawn();
            std::thread::sleep(Duration::from_millis(rng.random_range(0..30)));
            server.kill9();
            kills += 1;
        }
        server.start();
        let mut client = server.client();
        for writer in &mut writers {
            writer.check(|args| client.call(args));
        }
        let after: u64 = writers.iter().map(|writer| writer.acknowledged).sum();
        kills += 1;
        // On a busy machine a round may be over before anything is written.
        idle += u64::from(after == before);
        assert!(
            idle <= round / 4 + 2,
            "nothing was written in {idle} rounds of {round}"
        );
        if round % 50 == 49 {
            println!("{} rounds, {kills} kills, {after} commands", round + 1);
        }
    }
    let acknowledged: u64 = writers.iter().map(|writer| writer.acknowledged).sum();
    println!("{kills} kills, {acknowledged} commands acknowledged, none lost");
    if let Some(pool) = &pool {
        server.kill9();
        check_pool(pool);
    }
}

/// At startup, the work depends on the threads' undo logs, not on the number of keys.
#[test]
fn start_up_time_does_not_grow_with_the_data() {
    const STARTS_MAX: usize = 30;
    let (mut small, mut large) = (filled(1_000), filled(400_000));
    // Other work on the machine also makes starts slower, perhaps during the whole test. So each start of the large
    // server is compared with the faster one of the two starts of the small server before and after it. If the large
    // one is as fast only once, the size of the data does not matter.
    let mut before = start_up_time(&mut small);
    for _ in 0..STARTS_MAX {
        let many = start_up_time(&mut large);
        let behind = start_up_time(&mut small);
        let few = before.min(behind);
        println!("start to first reply after kill -9: 1,000 keys {few:?}, 400,000 keys {many:?}");
        if many < few + Duration::from_millis(150) {
            return;
        }
        before = behind;
    }
    panic!("starts with 400,000 keys take longer");
}

/// Free space in the pool is counted only some time after the start. Until then, writes must not lose or leak
/// anything, nor wait for it. With `hz 1`, the first writes come before it is counted.
#[test]
fn writes_before_the_free_space_is_counted_are_whole() {
    const KEYS: usize = 20_000;
    let sizes = [8, 40, 200, 900, 3000];
    let value = |key: usize, fill: &str| fill.repeat(sizes[key % sizes.len()]);
    let mut server = Launch::eagledb().option("hz", "1").start();
    let run = |server: &Server, commands: Vec<Vec<String>>| {
        let mut client = server.client();
        for chunk in commands.chunks(1000) {
            for reply in client.pipeline(chunk) {
                assert!(reply.error().is_none(), "{reply:?}");
            }
        }
    };
    let set =
        |key: usize, fill: &str| vec!["SET".to_owned(), format!("key:{key}"), value(key, fill)];
    run(&server, (0..KEYS).map(|key| set(key, "a")).collect());
    // Deleting keys leaves holes in slabs of all these sizes.
    let del = |key: usize| vec!["DEL".to_owned(), format!("key:{key}")];
    run(&server, (0..KEYS).step_by(3).map(del).collect());
    let pool = server.pool_path().expect("a pool in a file");
    for round in ["b", "c", "d"] {
        server.kill9();
        check_pool(&pool);
        server.start();
        run(
            &server,
            (0..KEYS).step_by(2).map(|key| set(key, round)).collect(),
        );
        server.kill9();
        check_pool(&pool);
        server.start();
        let mut client = server.client();
        for key in (0..KEYS).step_by(2) {
            let found = client.call(&["GET", &format!("key:{key}")]);
            assert_eq!(found.text(), value(key, round));
        }
    }
    // The free space must be counted even if nobody writes. Until then, all slabs are taken for full.
    let used = |server: &Server| server.client().info_number("memory", "used_memory");
    let before = used(&server).expect("a figure");
    server.kill9();
    server.start();
    let deadline = Instant::now() + Duration::from_secs(60);
    while used(&server).expect("a figure") > before + before / 20 {
        check_deadline(deadline, "the space to be counted");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn write_until_killed(server: &mut Server, writers: &mut [Writer], load_time: Duration) {
    std::thread::scope(|scope| {
        let runs: Vec<_> = writers
            .iter_mut()
            .zip(WINDOWS)
            .map(|(writer, window)| {
                let mut client = server.client();
                scope.spawn(move || writer.run_until_broken(&mut client, window))
            })
            .collect();
        wait_served(&mut server.client(), 10);
        std::thread::sleep(load_time);
        server.kill9();
        for run in runs {
            // The error is the broken connection; a wrong reply panics in the writer.
            if let Err(panic) = run.join() {
                std::panic::resume_unwind(panic);
            }
        }
    });
}

/// A server with so many keys.
fn filled(keys: u32) -> Server {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let numbers: Vec<u32> = (0..keys).collect();
    for chunk in numbers.chunks(1000) {
        let commands: Vec<_> = chunk
            .iter()
            .map(|key| vec!["SET".to_owned(), format!("key:{key}"), "x".repeat(16)])
            .collect();
        client
            .pipeline(&commands)
            .iter()
            .for_each(|reply| reply.assert_ok());
    }
    server
}

/// How long a start takes after a kill, until the first reply to a read.
fn start_up_time(server: &mut Server) -> Duration {
    server.kill9();
    let started = Instant::now();
    server.start();
    let found = server.client().call(&["GET", "key:7"]);
    assert_eq!(found.text(), "x".repeat(16));
    started.elapsed()
}
