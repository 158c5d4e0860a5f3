//! The memory that a server keeps beside its data. `tests/bench/long_use.py` has the figures.

use eagledb_tests::filling::{call, for_each};
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::{LONG, assert_same, follow, number, wait_linked};
use eagledb_tests::{Launch, Server, memory, skip, wait_until};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;

const MB: usize = 1 << 20;

/// Each look at the page cache starts a program.
const POLL: std::time::Duration = std::time::Duration::from_secs(1);

/// A server whose pool is on a disk. Overlayfs cannot write single pages.
fn on_disk(launch: Launch) -> Option<Server> {
    const OVERLAYFS: u32 = 0x794c_7630;
    let server = launch.start();
    let is_stacked = rustix::fs::statfs(server.dir()).unwrap().f_type as u32 == OVERLAYFS;
    (server.client().info("pool_medium") == "file" && !is_stacked).then_some(server)
}

/// The bytes of the pool that are in the page cache, mapped or not.
fn cached_bytes(server: &Server) -> usize {
    const COUNT: &str = "
import ctypes, mmap, sys
file = open(sys.argv[1], 'rb')
pool = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY)
pages = ctypes.create_string_buffer(len(pool) // mmap.PAGESIZE)
assert ctypes.CDLL(None).mincore(ctypes.byref(ctypes.c_char.from_buffer(pool)), ctypes.c_size_t(len(pool)), pages) == 0
print(pages.raw.count(1) * mmap.PAGESIZE)";
    let mut python = std::process::Command::new("python3");
    let python = python.args(["-c", COUNT]).arg(server.pool_path().unwrap());
    let output = python.output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    text.trim().parse().unwrap()
}

/// Adds to the stream, and hardly to the data.
fn stream(server: &Server, word: &str, bytes: usize) {
    let line = format!("SET key #{}", word.repeat(1000 / word.len()));
    for_each(&mut server.client(), 0..bytes / 1000, &line);
}

/// Pages that one round misses wait half a minute for the next.
fn wait_cold(server: &Server) {
    wait_until("the backlog to leave the memory", 2 * LONG, || {
        std::thread::sleep(POLL);
        cached_bytes(server) < 2 * MB
    });
}

fn read_bytes(server: &Server) -> usize {
    let counts = fs::read_to_string(format!("/proc/{}/io", server.pid())).unwrap_or_default();
    let mut counts = counts.lines();
    let count = counts.find_map(|line| line.strip_prefix("read_bytes: "));
    count.map_or(0, |count| count.parse().unwrap())
}

#[test]
fn a_replica_continues_from_a_backlog_that_has_left_the_memory() {
    let Some(primary) = on_disk(Preset::None.launch()) else {
        return skip("the temporary directory is not on a disk");
    };
    let mut replica = Preset::None.launch().start();
    follow(&replica, &primary);
    assert!(replica.stop().success());
    for number in 0..6 {
        call(&mut primary.client(), &format!("APPEND log {number}")).int();
        stream(&primary, "v", MB);
    }
    wait_cold(&primary);
    replica.set_option("replicaof", &format!("127.0.0.1 {}", primary.port()));
    replica.start();
    wait_linked(&replica);
    assert_same(&primary, &replica);
    assert_eq!(number(&mut primary.client(), "sync_full"), 1);
    assert_eq!(number(&mut primary.client(), "pool_damaged_bytes"), 0);
    wait_cold(&replica);
}

#[test]
fn a_backlog_on_the_disk_is_erased_and_overwritten_without_being_read() {
    let Some(mut server) = on_disk(Preset::None.launch()) else {
        return skip("the temporary directory is not on a disk");
    };
    stream(&server, "GONE", 9 * MB);
    wait_cold(&server);
    let before = read_bytes(&server);
    stream(&server, "KEPT", 4 * MB);
    call(&mut server.client(), "SET key last").assert_ok();
    call(&mut server.client(), "CONFIG SET pool-checksum-period 1").assert_ok();
    wait_until("the erasure", LONG, || {
        server.client().info("repl_backlog_histlen") == "0"
    });
    assert!(read_bytes(&server) - before < 2 * MB);
    let pool = server.pool_path().unwrap();
    assert!(server.stop().success());
    eagledb_tests::server::check_pool(&pool);
    let (file, mut heap) = (File::open(pool).unwrap(), vec![0; 16 * MB]);
    let start = file.metadata().unwrap().len() - heap.len() as u64;
    file.read_exact_at(&mut heap, start).unwrap();
    assert!(!heap.windows(4).any(|text| text == b"GONE"));
}

#[test]
fn a_locked_pool_lets_its_backlog_go() {
    let launch = (Preset::None.launch())
        .option("pool-size", "7mb")
        .option("pool-log-size", "3mb");
    let Some(server) = on_disk(launch) else {
        return skip("the temporary directory is not on a disk");
    };
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let version = release.split('.').map_while(|it| it.parse::<u32>().ok());
    let limit = rustix::process::getrlimit(rustix::process::Resource::Memlock).current;
    if version.lt([5, 18]) || limit.is_some_and(|bytes| bytes < 8 << 20) {
        return skip("the kernel cannot lock the pool, or cannot unmap locked pages");
    }
    wait_until("the lock", LONG, || {
        server.client().info("pool_locked") == "1"
    });
    call(&mut server.client(), "CONFIG SET pool-log yes").assert_ok();
    stream(&server, "v", 4 * MB);
    wait_cold(&server);
    assert_eq!(server.client().info("pool_locked"), "1");
}

#[test]
fn the_heap_shrinks_again_after_large_requests() {
    let server = Launch::eagledb().option("maxmemory", "100mb").start();
    let (before, message) = (memory::heap(&server), "m".repeat(MB));
    wait_until("the heap to grow", LONG, || {
        assert_eq!(server.client().call(&["ECHO", &message]).text(), message);
        memory::heap(&server) > before + 3 * MB / 2
    });
    wait_until("the heap to shrink", LONG, || {
        memory::heap(&server) < before + MB
    });
}
