//! Many threads, one slot with all the keys, commits that are larger than the log ring, and sizes beyond fixed limits.

use std::time::Duration;

use eagledb_tests::archives::{restore, start_archiver, text, wait_archived};
use eagledb_tests::filling::{call, fill_up, for_each, string};
use eagledb_tests::monitoring::Watched;
use eagledb_tests::released::Recording;
use eagledb_tests::replicas::{assert_same, digest, follow, number, wait_online};
use eagledb_tests::resources::with_threads_max;
use eagledb_tests::server::check_pool;
use eagledb_tests::{Launch, Server, wait_until};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, prlimit};

const PATIENCE: Duration = Duration::from_secs(120);

fn with_threads(count: usize) -> Launch {
    Launch::eagledb()
        .option("worker-threads", &count.to_string())
        .on_all_threads()
}

fn replica_of(primary: &Server, launch: Launch) -> Server {
    call(
        &mut primary.client(),
        "CONFIG SET repl-diskless-sync-delay 0",
    )
    .assert_ok();
    let replica = launch.start();
    follow(&replica, primary);
    wait_online(primary);
    replica
}

#[test]
fn five_hundred_and_twelve_threads_serve_a_released_pool_and_starve_no_job() {
    const THREADS: usize = 512;
    let recording = &Recording::all("server-144db84")[0];
    let mut server = with_threads(THREADS).settle();
    recording.unpack(server.dir(), &["eagle.pool"]);
    server.start();
    recording.replay("stored", &mut server.client());
    let replica = replica_of(&server, with_threads(64));
    let mut client = server.client();
    let expired = number(&mut client, "expired_keys");
    for thread in 0..THREADS {
        let mut client = server.client();
        call(&mut client, "INCR threads").int();
        call(&mut client, &format!("SET brief{thread} v PX 1")).assert_ok();
    }
    wait_until("the keys to expire", PATIENCE, || {
        number(&mut client, "expired_keys") >= expired + THREADS as u64
    });
    for_each(&mut client, 0..5000, "SADD large member#");
    assert!(call(&mut client, "DUMP large").text().len() > 5000);
    assert_same(&server, &replica);

    // The thread of this script has its log in the heap, unless it is among the first few.
    let mut runs = (0..THREADS / 2)
        .map(|_| server.client())
        .reduce(|_, next| next)
        .unwrap();
    let script = "for i = 1, 500 do redis.call('INCR', KEYS[1]) end redis.log(redis.LOG_WARNING, 'has written') while true do end";
    runs.send(&["EVAL", script, "1", "threads"]).unwrap();
    runs.flush().unwrap();
    wait_until("the script to write", PATIENCE, || {
        server.log().contains("has written")
    });
    server.kill9();
    server.start();
    let mut client = server.client();
    assert_eq!(call(&mut client, "GET threads").text(), THREADS.to_string());
    call(&mut client, "FLUSHALL ASYNC").assert_ok();
    wait_until("the keys to be freed", PATIENCE, || {
        number(&mut client, "lazyfree_pending_objects") == 0
    });
    assert!(server.stop().success());
    check_pool(&server.dir().join("eagle.pool"));
}

#[test]
fn a_full_pool_is_served_by_fewer_threads() {
    let mut server = with_threads(2).option("pool-size", "16mb").start();
    let (keys, _) = fill_up(&mut server.client(), "key", string::<1000>);
    assert!(server.stop().success());
    server.set_option("worker-threads", "512");
    server.start();
    assert!(server.log().contains("of 512 worker threads are started"));
    for key in 0..600.min(keys) {
        assert_eq!(
            call(&mut server.client(), &format!("DEL key:{key}")).int(),
            1
        );
    }
}

#[test]
fn commits_larger_than_the_ring_reach_a_chain_of_replicas_the_files_and_the_archive() {
    let launch = || {
        Launch::eagledb()
            .option("pool-log-size", "1mb")
            .option("appendonly", "yes")
    };
    let primary = launch().on_all_threads().start();
    let replica = replica_of(&primary, launch());
    let last = replica_of(&replica, launch());
    let folder = tempfile::TempDir::new().unwrap();
    let _archiver = start_archiver(&primary, text(folder.path()), &[]);
    wait_archived(&mut primary.client());
    let full_syncs =
        || [&primary, &replica].map(|server| number(&mut server.client(), "sync_full"));
    let before = full_syncs();
    std::thread::scope(|scope| {
        for name in ["a", "b"] {
            let mut client = primary.client();
            scope.spawn(move || {
                for round in 1..8 {
                    client
                        .call(&["SET", name, &name.repeat(round * 500_000)])
                        .assert_ok();
                    call(&mut client, "INCR rounds").int();
                }
            });
        }
    });
    assert_same(&primary, &replica);
    assert_same(&primary, &last);
    assert_eq!(full_syncs(), before);
    wait_archived(&mut primary.client());
    assert_eq!(
        primary.client().info_number("archive", "archive_gaps"),
        Some(0)
    );
    let restored = Launch::eagledb().start();
    restore(&restored, text(folder.path()), "latest", &[]).success();
    assert_eq!(digest(&restored), digest(&primary));
    call(&mut primary.client(), "DEBUG LOADAOF").assert_ok();
    assert_eq!(call(&mut primary.client(), "GET rounds").text(), "14");
}

#[test]
fn a_large_commit_waits_for_an_archiver_that_stalls() {
    let server = Launch::eagledb().option("pool-log-size", "1mb").start();
    let folder = tempfile::TempDir::new().unwrap();
    let archiver = start_archiver(&server, text(folder.path()), &[]);
    let mut client = server.client();
    wait_archived(&mut client);
    archiver.signal(Signal::STOP);
    wait_until("the archiver to be idle", PATIENCE, || {
        let clients = call(&mut client, "CLIENT LIST").text();
        let idle_s = |line: &str| line.split_once(" idle=")?.1.split(' ').next()?.parse().ok();
        clients.lines().any(|line| idle_s(line) >= Some(2_u64))
    });
    client
        .call(&["SET", "large", &"x".repeat(3 << 20)])
        .assert_ok();
    archiver.signal(Signal::CONT);
    wait_archived(&mut client);
    assert_eq!(client.info_number("archive", "archive_gaps"), Some(0));
}

#[test]
fn the_ring_displaces_no_key() {
    for policy in ["allkeys-lru", "noeviction"] {
        let server = Launch::eagledb()
            .option("maxmemory", "16mb")
            .option("maxmemory-policy", policy)
            .start();
        let mut client = server.client();
        for_each(&mut client, 0..1000, "SET key# v");
        let _replica = replica_of(&server, Launch::eagledb());
        call(&mut client, "CONFIG SET appendonly yes").assert_ok();
        for_each(&mut client, 1000..2000, "SET key# v");
        assert_eq!(call(&mut client, "DBSIZE").int(), 2000);
        assert!(number(&mut client, "used_memory_dataset") < 1 << 20);
        assert!(number(&mut client, "used_memory") < 2 << 20);
    }
}

#[test]
fn a_large_namespace_is_flushed_without_its_neighbours_in_the_slot() {
    let mut server = Launch::eagledb().option("pool-log-size", "64kb").start();
    let replica = replica_of(&server, Launch::eagledb());
    let [mut client, mut watches, mut waits] = [(); 3].map(|()| {
        let mut client = server.client();
        call(&mut client, "CLIENT NAMESPACE shop").assert_ok();
        client
    });
    let mut outside = server.client();
    for_each(&mut client, 0..5000, "SET key# v EX 1000");
    assert_eq!(call(&mut client, "DBSIZE").int(), 5000);
    for_each(
        &mut outside,
        0..1000,
        "HSETEX {shop}hash EX 1000 FIELDS 1 field# v",
    );
    call(&mut outside, "TS.ADD {shop}series 1 1 LABELS kind kept").int();
    call(&mut client, "HSETEX hash EX 1000 FIELDS 1 field v").int();
    call(&mut client, "XGROUP CREATE stream group $ MKSTREAM").assert_ok();
    assert!(client.info("db0").starts_with("keys=5002,expires=5000,"));
    call(&mut watches, "WATCH key7").assert_ok();
    waits
        .send_raw(b"XREADGROUP GROUP group me BLOCK 0 STREAMS stream >\r\n")
        .unwrap();
    waits.flush().unwrap();
    wait_until("the client to block", PATIENCE, || {
        number(&mut outside, "blocked_clients") == 1
    });

    call(&mut client, "FLUSHALL ASYNC").assert_ok();
    assert!(matches!(
        waits.receive().unwrap(),
        eagledb_tests::Reply::Error(_)
    ));
    watches.run_all(&[vec!["MULTI"], vec!["SET", "late", "v"], vec!["EXEC"]]);
    assert_eq!(call(&mut client, "DBSIZE").int(), 0);
    assert_eq!(call(&mut outside, "HLEN {shop}hash").int(), 1000);
    assert_eq!(
        call(&mut outside, "TS.QUERYINDEX kind=kept").items().len(),
        1
    );
    assert_same(&server, &replica);
    assert_eq!(number(&mut outside, "sync_full"), 1);
    server.kill9();
    check_pool(&server.dir().join("eagle.pool"));
}

#[test]
fn a_job_that_is_stuck_is_a_finding() {
    let watched = Watched::start(Launch::eagledb().option("rdb-key-save-delay", "1000000000"));
    let mut client = watched.server.client();
    call(&mut client, "SET key v").assert_ok();
    call(&mut client, "BGSAVE").assert_no_error();
    wait_until("the finding", PATIENCE, || {
        call(&mut client, "INFO health")
            .text()
            .contains("job_stuck")
    });
    let line = watched.wait_finding("job_stuck", "warning", true);
    assert!(line.contains("No step of 'snapshot' has"), "{line}");
    assert!(
        call(&mut client, "INFO jobs")
            .text()
            .contains("job_keyspace:steps=")
    );
    call(&mut client, "FLUSHALL").assert_ok();
    watched.wait_well();
}

#[test]
fn the_append_only_writer_and_the_merger_report_their_steps() {
    let server = Launch::eagledb().option("appendonly", "yes").start();
    let mut client = server.client();
    call(&mut client, "FT.CREATE index SCHEMA word TEXT").assert_ok();
    for job in ["job_append:steps=", "job_merger:steps="] {
        wait_until(job, PATIENCE, || {
            let jobs = call(&mut client, "INFO jobs").text();
            let steps = jobs
                .split_once(job)
                .and_then(|(_, rest)| rest.split_once(','));
            steps.is_some_and(|(steps, _)| steps.parse::<u64>().unwrap() > 1)
        });
    }
    call(&mut client, "CONFIG SET appendonly no").assert_ok();
    wait_until("the writer's end", PATIENCE, || {
        !call(&mut client, "INFO jobs").text().contains("job_append")
    });
}

#[test]
fn a_worker_takes_little_heap() {
    /// As `memory.md` says.
    const WORKER_BYTES_MAX: usize = 600 << 10;
    let [few, many] = [2, 130].map(|threads| {
        let server = with_threads(threads).start();
        for _ in 0..threads {
            call(&mut server.client(), "SET key v").assert_ok();
        }
        let mut client = server.client();
        call(&mut client, "CONFIG RESETSTAT").assert_ok();
        client.info_number("memory", "used_memory_heap").unwrap()
    });
    assert!(many < few + 128 * WORKER_BYTES_MAX, "{few} and {many}");
}

#[test]
fn all_clients_connect_beside_the_descriptors_of_many_workers() {
    let launch = with_threads(128).under(&["prlimit", "--nofile=1500:1500"]);
    let server = launch.start();
    let mut clients = vec![server.client()];
    let clients_max = call(&mut clients[0], "CONFIG GET maxclients").items()[1].text();
    clients.extend((1..clients_max.parse().unwrap()).map(|_| server.client()));
    for client in &mut clients {
        call(client, "INCR clients").int();
    }
    call(&mut clients[0], "SAVE").assert_ok();
}

#[test]
fn a_lack_of_descriptors_is_a_finding() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    call(&mut client, "PING").assert_no_error();
    let set_limit = |files| {
        let limit = Rlimit {
            current: files,
            ..getrlimit(Resource::Nofile)
        };
        prlimit(Some(server.pid()), Resource::Nofile, limit).unwrap()
    };
    let before = set_limit(Some(3));
    let mut waits = server.client();
    wait_until("the finding", PATIENCE, || {
        call(&mut client, "INFO health")
            .text()
            .contains("maxclients_near")
    });
    set_limit(before.current);
    assert_eq!(call(&mut waits, "PING").text(), "PONG");
    assert_eq!(server.log().matches("Accepting client").count(), 1);
}

#[test]
fn a_worker_that_cannot_start_ends_the_server_with_an_error() {
    let launch = with_threads(1024)
        .option("pool-size", "64mb")
        .option("maxclients", "10");
    let Some(launch) = with_threads_max(launch, 800) else {
        return;
    };
    let mut server = launch.settle();
    server.spawn();
    assert_eq!(server.wait_exit().code(), Some(1));
    assert!(
        server.log().contains("Can't start the workers"),
        "{}",
        server.log()
    );
}

#[test]
fn sizes_beyond_the_limits_of_ring_and_pool_are_logged() {
    let mut server = Launch::eagledb().option("pool-size", "1gb").start();
    let mut client = server.client();
    call(&mut client, "CONFIG SET repl-backlog-size 2gb").assert_ok();
    assert_eq!(number(&mut client, "repl_backlog_size"), 512 << 20);
    wait_until("the warning", PATIENCE, || {
        server.log().contains("The backlog holds at most")
    });
    assert!(server.stop().success());
    assert!(!server.log().contains("This pool can grow"));
    server.set_option("pool-size", "2048gb");
    server.start();
    assert!(
        server
            .log()
            .contains("This pool can grow to 1099511627776 bytes only")
    );
}

#[test]
fn reads_of_many_keys_do_not_outgrow_the_tracking_table() {
    let server = Launch::eagledb()
        .option("tracking-table-max-keys", "1000")
        .start();
    let mut client = server.client();
    call(&mut client, "CLIENT TRACKING ON").assert_ok();
    for first in (0..100_000).step_by(1000) {
        let keys = Vec::from_iter((first..first + 1000).map(|key| key.to_string()));
        call(&mut client, &format!("MGET {}", keys.join(" "))).items();
    }
    assert!(number(&mut client, "tracking_total_keys") < 20_000);
}
