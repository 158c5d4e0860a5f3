//! What a server does by itself goes on while others keep all processors busy: it gets its share, as a process of
//! redis-server does.

use eagledb_tests::replicas::{LONG, follow};
use eagledb_tests::{Kind, Launch, Server, wait_until};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How much longer than redis-server EagleDB may take. A walk that gives up its turn too often takes fifty times as long.
const TIMES_MAX: u32 = 5;
const SPARED: Duration = Duration::from_millis(500);

/// Other load may hit one of two measurements, but not each time.
const ATTEMPTS_MAX: usize = 3;

/// Runs `work` beside two busy threads for each processor.
fn beside_busy_threads<T>(work: impl FnOnce() -> T) -> T {
    let is_over = AtomicBool::new(false);
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|threads| {
        for _ in 0..2 * processors {
            threads.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let done = work();
        is_over.store(true, Ordering::Relaxed);
        done
    })
}

fn time_of_a_snapshot(server: &Server) -> Duration {
    let mut client = server.client();
    client.call(&["SET", "key", "value"]).assert_ok();
    let begun = Instant::now();
    client.call(&["BGSAVE"]).assert_no_error();
    wait_until("the snapshot to be written", LONG, || {
        client.info_number("persistence", "rdb_bgsave_in_progress") == Some(0)
    });
    assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
    begun.elapsed()
}

fn time_to_a_replica(primary: &Server) -> Duration {
    let replica = Launch::redis().start();
    let begun = Instant::now();
    follow(&replica, primary);
    begun.elapsed()
}

fn assert_as_fast_as_redis(what: &str, time: impl Fn(&Server) -> Duration) {
    let servers = [Kind::EagleDb, Kind::Redis].map(|kind| {
        let launch = Launch::of(kind).option("repl-diskless-sync-delay", "0");
        launch.start()
    });
    let mut times = Vec::new();
    for _ in 0..ATTEMPTS_MAX {
        let [own, redis] = beside_busy_threads(|| [&servers[0], &servers[1]].map(&time));
        times.push([own, redis]);
        if own <= redis * TIMES_MAX + SPARED {
            return;
        }
    }
    panic!("{what}, beside that of redis-server: {times:?}");
}

#[test]
fn a_small_snapshot_is_written_soon() {
    assert_as_fast_as_redis("the time of a snapshot", time_of_a_snapshot);
}

#[test]
fn a_new_replica_is_ready_soon() {
    assert_as_fast_as_redis("the time to a replica that follows", time_to_a_replica);
}
