//! Tests of a primary with a preset that fails or shuts down. Its clients must wait only until a replica has taken over.

use crate::lossless::{serve, served};
use crate::lost_data::{cluster, served_by_any};
use eagledb_tests::disk::Disk;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::{Launch, Server, wait_for, wait_until};
use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::SmallRng;
use rustix::process::Signal;

/// Starts a primary and two replicas that all have the key `kept`.
fn shard(launch: Launch) -> Vec<Server> {
    let nodes = cluster(launch, 1, 2);
    wait_ready(&nodes);
    nodes
}

fn wait_ready(nodes: &[Server]) {
    nodes[1..].iter().for_each(wait_linked);
    serve(&nodes[0], &["SET", "kept", "1"]);
    wait_until("a failover to be possible", LONG, || {
        let mut client = nodes[0].client();
        let (info, health) = (["CLUSTER", "INFO"], ["INFO", "health"]);
        let [info, health] = [info, health].map(|line| client.call(&line).text());
        (!info.contains("copies:") || info.contains("copies:3"))
            && !health.contains("failover_blocked")
    });
}

fn is_primary(node: &Server) -> bool {
    node.client().info("role") == "master"
}

/// Makes snapshots fail, so that the node refuses writes with MISCONF.
fn break_snapshots(node: &Server) {
    std::fs::create_dir(node.dir().join("dump.rdb")).unwrap();
    let mut client = node.client();
    client.call(&["BGSAVE"]).assert_no_error();
    wait_until("the snapshot to fail", LONG, || {
        client.info("rdb_last_bgsave_status") == "err"
    });
}

#[test]
fn a_primary_whose_disk_is_full_hands_over() {
    for (preset, name) in [
        (Preset::Durable, "appendonlydir"),
        (Preset::Durable, "eagle.pool"),
        (Preset::Cache, "eagle.pool"),
    ] {
        let Some(disk) = Disk::mount("100m") else {
            return;
        };
        let launch = preset.launch().option("maxmemory-policy", "noeviction");
        let mut nodes = cluster(launch.option("save", ""), 1, 2);
        assert!(nodes[1].stop().success());
        nodes.swap(0, 1);
        let (old, new) = (nodes[0].dir().join(name), disk.path(name));
        let line = [&old, &new].map(|path| path.display().to_string());
        eagledb_tests::tool::run("mv", &line, "", LONG).success();
        std::os::unix::fs::symlink(new, old).unwrap();
        nodes[0].start();
        wait_linked(&nodes[0]);
        wait_until("the node on the small disk to be the primary", LONG, || {
            let log = nodes[0].log_since_start();
            let count = |end: &str| log.matches(&format!("Manual failover {end}")).count();
            if count("user request accepted") <= count("timed out") {
                let _ = nodes[0].client().call(&["CLUSTER", "FAILOVER"]);
            }
            is_primary(&nodes[0])
        });
        wait_ready(&nodes);
        disk.fill();
        // Use a random value, because `preset cache` would compress a repetitive value to almost nothing.
        let value = Alphanumeric.sample_string(&mut SmallRng::seed_from_u64(1), 100_000);
        let mut client = nodes[0].client();
        let mut count = 0;
        wait_until("a refusal", LONG, || {
            count += 1;
            client
                .call(&["SET", &count.to_string(), &value])
                .error()
                .is_some()
        });
        let heir = wait_for("a new primary", LONG, || {
            nodes[1..].iter().find(|it| is_primary(it))
        });
        serve(heir, &["SET", "new", &value]);
        assert!(served(heir, &["DBSIZE"]).int() > count, "{preset:?} {name}");
    }
}

#[test]
fn a_primary_hands_over_only_when_a_replica_can_write() {
    let nodes = shard(Preset::Durable.launch());
    for replica in &nodes[1..] {
        break_snapshots(replica);
        // The primary does not show whether a replica can write. But it shows a lower `maxmemory`, which arrives in the same report.
        serve(replica, &["CONFIG", "SET", "maxmemory", "1gb"]);
        let finding = format!(":{} would evict keys", replica.port());
        wait_until("the replica's report", LONG, || {
            (served(&nodes[0], &["INFO", "health"]).text()).contains(&finding)
        });
    }
    break_snapshots(&nodes[0]);
    // Wait for more than three seconds, because an unwanted failover would have begun by then.
    let uptime = || {
        nodes[0]
            .client()
            .info_number("server", "uptime_in_seconds")
            .unwrap()
    };
    let failed_at = uptime();
    wait_until("the failure to last", LONG, || uptime() > failed_at + 6);
    assert!(!nodes[0].log().contains("Asking the cluster for a failover"));
    std::fs::remove_dir(nodes[2].dir().join("dump.rdb")).unwrap();
    nodes[2].client().call(&["SAVE"]).assert_ok();
    wait_until("the repaired node to take over", LONG, || {
        is_primary(&nodes[2])
    });
    assert_eq!(served(&nodes[2], &["INCR", "kept"]).int(), 2);
}

#[test]
fn a_primary_hands_over_before_its_last_snapshot() {
    for preset in [Preset::Durable, Preset::Cache] {
        let mut nodes = shard(preset.launch().option("save", "3600 1"));
        let mut client = nodes[0].client();
        // Make the final snapshot so slow that it is still running when the test cancels the shutdown.
        client
            .call(&["CONFIG", "SET", "rdb-key-save-delay", "600000000"])
            .assert_ok();
        nodes[0].signal(Signal::TERM);
        wait_until("the last snapshot", LONG, || {
            nodes[0].log().contains("Saving the final RDB")
        });
        assert!(!is_primary(&nodes[0]));
        // A client that is still connected to the old primary must also get a reply while the snapshot is running.
        let reply = client.call(&["SET", "other", "1"]);
        assert!(reply.error().is_none() || reply.expect_error().starts_with("MOVED"));
        assert_eq!(served_by_any(&nodes[1..], &["INCR", "kept"]).int(), 2);
        client.call(&["SHUTDOWN", "ABORT"]).assert_ok();
        client
            .call(&["CONFIG", "SET", "rdb-key-save-delay", "0"])
            .assert_ok();

        // Now let a shutdown of the current primary run to its end. The snapshot of that node must contain all data.
        nodes.sort_by_cached_key(|node| !is_primary(node));
        wait_ready(&nodes);
        nodes[0]
            .client()
            .call(&["SET", "last", "write"])
            .assert_ok();
        assert!(nodes[0].stop().success());
        assert_eq!(served_by_any(&nodes[1..], &["GET", "last"]).text(), "write");
        let mut alone = Launch::eagledb().settle();
        std::fs::copy(
            nodes[0].dir().join("dump.rdb"),
            alone.dir().join("dump.rdb"),
        )
        .unwrap();
        alone.start();
        assert_eq!(alone.client().call(&["GET", "last"]).text(), "write");
        nodes[0].start();
        wait_linked(&nodes[0]);
        assert!(
            !nodes[0]
                .client()
                .call(&["INFO", "health"])
                .text()
                .contains("writes_left_out")
        );
    }
}
