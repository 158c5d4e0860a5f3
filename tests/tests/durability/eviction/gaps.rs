//! Tests that a full cache defragments the gaps that eviction leaves, before it takes more memory from the system.

use eagledb_tests::Launch;
use eagledb_tests::resources::ControlGroup;

use super::{each, figure};

#[test]
fn a_cache_whose_values_grow_fits_its_container() {
    const MAXMEMORY: usize = 128 << 20;
    const LIMIT: u64 = MAXMEMORY as u64 * 115 / 100 + (64 << 20);
    // Ask the server for its number of worker threads. The manual's formula for the container's size needs it, because each thread beyond
    // 64 adds memory.
    let setting = Launch::eagledb()
        .start()
        .client()
        .call(&["CONFIG", "GET", "worker-threads"]);
    let workers = match setting.items()[1].text().parse().unwrap() {
        0 => std::thread::available_parallelism().unwrap().get() as u64,
        count => count,
    };
    let limit = LIMIT + workers.saturating_sub(64) * 600_000;
    // Test without and with a pool file. The kernel can reclaim the pages of a file, but not anonymous memory.
    for (pool, policy) in [("", "allkeys-random"), ("eagle.pool", "allkeys-lfu")] {
        let Some(group) = ControlGroup::with_memory(limit) else {
            return;
        };
        let launch = Launch::eagledb()
            .option("pool-path", pool)
            .option("maxmemory-policy", policy);
        let server = group
            .contain(launch.option("maxmemory", &MAXMEMORY.to_string()))
            .start();
        let client = &mut server.client();
        for bytes in [1500, 5000, 17_000] {
            let (value, count) = ("v".repeat(bytes), MAXMEMORY / bytes);
            each(client, "SET", &bytes.to_string(), 0..count, &[&value]);
            assert!(figure(client, "memory", "used_memory") > MAXMEMORY as u64 / 100 * 95);
        }
        assert_eq!(client.info("pool_paging"), "0", "{}", server.log());
    }
}
