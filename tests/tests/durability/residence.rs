//! A pool that fits stays in memory, and pages that have left it are not read in vain.

use eagledb_tests::replicas::{LONG, number};
use eagledb_tests::{Launch, Server, skip, wait_until};
use rustix::process::{Resource, getrlimit};

fn filled(launch: Launch) -> Option<Server> {
    let server = launch.start();
    let mut client = server.client();
    client
        .call(&["DEBUG", "POPULATE", "4500", "key", "1000"])
        .assert_ok();
    (number(&mut client, "pool_memory_max_bytes") > 0).then_some(server)
}

fn locked_kb(server: &Server) -> u64 {
    let figures = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", server.pid())).unwrap();
    let locked = figures.split_once("Locked:").unwrap().1;
    locked.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn the_pool_is_locked_until_it_must_be_paged() {
    let Some(server) = filled(Launch::eagledb().option("pool-size", "7mb")) else {
        return skip("the temporary directory is not on a disk");
    };
    if getrlimit(Resource::Memlock)
        .current
        .is_some_and(|bytes| bytes < 8 << 20)
    {
        return skip("the limit of locked memory is below the kernel's default of 8 MiB");
    }
    let mut client = server.client();
    wait_until("the lock", LONG, || client.info("pool_locked") == "1");
    assert!(locked_kb(&server) > 0);
    client
        .call(&["CONFIG", "SET", "pool-memory", "4mb"])
        .assert_ok();
    wait_until("pages to be dropped", LONG, || {
        number(&mut client, "pool_pages_dropped") > 0
    });
    assert_eq!(
        (client.info("pool_locked").as_str(), locked_kb(&server)),
        ("0", 0)
    );
    client
        .call(&["CONFIG", "SET", "pool-memory", "0"])
        .assert_ok();
    wait_until("the lock", LONG, || client.info("pool_locked") == "1");
}

#[test]
fn pages_that_the_system_takes_are_reported() {
    if !rustix::process::geteuid().is_root() {
        return skip("only root may have the pages of another process reclaimed");
    }
    let Some(server) = filled(Launch::eagledb().under(&["prlimit", "--memlock=0"])) else {
        return skip("the temporary directory is not on a disk");
    };
    if !counts_reclaimed_pages(&server) {
        return skip("the kernel does not count reclaimed pages here");
    }
    let mut client = server.client();
    client
        .call(&["DEBUG", "POPULATE", "30000", "more", "1000"])
        .assert_ok();
    let pool = std::fs::File::open(server.pool_path().unwrap()).unwrap();
    wait_until("the warning", LONG, || {
        pool.sync_all().unwrap();
        crate::write_errors::reclaim(&server);
        server.log().contains("of the pool out of memory")
    });
    assert!(number(&mut client, "pool_reclaimed_bytes") > 8 << 20);
}

/// `cachestat` exists from Linux 6.5 on, and does not see through overlayfs.
fn counts_reclaimed_pages(server: &Server) -> bool {
    const OVERLAYFS: u32 = 0x794c_7630;
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let version = release
        .split('.')
        .map_while(|part| part.parse::<u32>().ok());
    version.ge([6, 5]) && rustix::fs::statfs(server.dir()).unwrap().f_type as u32 != OVERLAYFS
}

/// After a reboot no page of the ring is in memory. Its readable part must survive the zeros that are written ahead of the head.
#[test]
fn a_ring_that_has_left_the_memory_is_overwritten_without_harm() {
    let launch = Launch::eagledb()
        .option("pool-log", "yes")
        .option("pool-log-size", "2mb")
        .option("pool-memory", "4mb");
    let Some(mut server) = filled(launch) else {
        return skip("the temporary directory is not on a disk");
    };
    let pool = server.pool_path().unwrap();
    let value = "v".repeat(1000);
    for bytes in [3 << 20, 1 << 20] {
        let mut client = server.client();
        client.run_all(&vec![vec!["SET", "key", &value]; bytes / 1000]);
        assert!(server.stop().success());
        eagledb_tests::server::check_pool(&pool);
        let file = std::fs::File::open(&pool).unwrap();
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        server.start();
    }
}
