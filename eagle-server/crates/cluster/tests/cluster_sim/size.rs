//! What a large cluster costs: bytes on the bus while all is well, and the time until a failure is agreed upon.

use crate::world::{HostIndex, World};
use eagle_cluster::NodeFlags;
use eagle_cluster::state::Config;

/// Until all connections stand, and over how long bytes are counted.
const SETTLE_MS: u64 = 10_000;
const COUNT_MS: u64 = 15_000;

/// Hosts that are asked whether they know of the failure; between two times.
const ASKED: usize = 20;
const STEP_MS: u64 = 100;

/// A cluster of `count` primaries with the default configuration loses one.
pub fn measure(count: usize) {
    let config = Config::default();
    let mut world = World::of_old(1, count, &config);
    world.run_for(SETTLE_MS);
    let before = world.sent_bytes;
    world.run_for(COUNT_MS);
    let rate = (world.sent_bytes - before) / (COUNT_MS / 1000) / count as u64;
    println!("{count} nodes: each sends {rate} bytes a second");

    let victim = count / 2;
    world.crash(victim, u64::from(u32::MAX));
    let failed_ms = world.elapsed_ms();
    let asked: Vec<HostIndex> = (0..count).step_by(count.div_ceil(ASKED)).collect();
    let others = || asked.iter().filter(|host| **host != victim);
    let mut first_ms = None;
    loop {
        world.run_for(STEP_MS);
        let since_ms = world.elapsed_ms() - failed_ms;
        let knowing = others().filter(|host| knows_failed(&world, **host, victim));
        let knowing = knowing.count();
        if knowing > 0 {
            first_ms.get_or_insert(since_ms);
        }
        if knowing == others().count() {
            let first_ms = first_ms.expect("one was the first");
            println!(
                "a failure is agreed after {first_ms} ms, and known to all after {since_ms} ms"
            );
            return;
        }
        assert!(since_ms < 10 * config.node_timeout_ms, "nobody notices");
    }
}

fn knows_failed(world: &World, host: HostIndex, victim: HostIndex) -> bool {
    let state = world.hosts[host].state.as_ref().expect("it is up");
    let topology = state.topology();
    let (id, fail) = (world.hosts[victim].id, NodeFlags::FAIL);
    let mut nodes = topology.nodes();
    nodes.any(|(_, node)| node.id == id && node.flags.contains(fail))
}
