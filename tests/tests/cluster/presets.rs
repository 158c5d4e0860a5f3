//! Tests of the directive `preset`: the defaults that it sets, and the guarantees of servers that have almost no other configuration.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use eagledb_tests::code::sources::files_with_ending;
use eagledb_tests::damage::reboot;
use eagledb_tests::disk::Disk;
use eagledb_tests::failures::{Conditions, Network};
use eagledb_tests::inputs::input;
use eagledb_tests::pages::Reader;
use eagledb_tests::preset::{self, Fault, Preset, Rotation};
use eagledb_tests::replicas::{LONG, number};
use eagledb_tests::resources::ControlGroup;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::{Client, Launch, Server, wait_for, wait_until};

fn logged_in(server: &Server) -> Client {
    let mut client = server.client();
    // Some servers have no password.
    let _ = client.call(&["AUTH", "word"]);
    client
}

/// Checks the server's configuration. `expected` has one `name=value` for each directive to check.
#[track_caller]
fn assert_settings(server: &Server, expected: &str) {
    for (name, value) in expected
        .split_whitespace()
        .filter_map(|pair| pair.split_once('='))
    {
        let found = logged_in(server).call(&["CONFIG", "GET", name]);
        assert_eq!(found.items()[1].text(), value, "{name}");
    }
}

/// The preset values in this test are part of a release. Users depend on them, so they must not change.
#[test]
fn a_preset_changes_only_defaults() {
    for (file, expected) in [
        (
            "requirepass word",
            "dialect=redis-7.0 appendonly=no masterauth=word maxmemory=0",
        ),
        (
            "preset durable\nrequirepass word",
            "dialect=redis-8.8 appendonly=yes appendfsync=always masterauth=word cluster-enabled=no cluster-lossless=auto",
        ),
        (
            "preset durable\nrequirepass word\ncluster-form 1 2 127.0.0.1",
            "cluster-enabled=yes cluster-lossless=yes cluster-replicas-vote=yes shutdown-on-sigterm=failover cluster-sharing=yes \
             cluster-bus-secret=c0b77fe301716c88249c3fc98609724a364533cd1bebed4d1a85e84d5fdc5e19",
        ),
        (
            "preset cache\ncluster-enabled yes",
            "dialect=redis-8.8 appendonly=no maxmemory-policy=allkeys-density string-compression=yes \
             cluster-lossless=no cluster-replica-validity-factor=0 \
             cluster-sharing=no cluster-bus-secret=",
        ),
        ("preset cache\nmaxmemory 64mb", "pool-log-size=4194304"),
        ("preset cache\nmaxmemory 512mb", "pool-log-size=8388608"),
        ("preset cache\nmaxmemory 8gb", "pool-log-size=16777216"),
        ("preset cache\nmaxmemory 0", "pool-log-size=16777216"),
        (
            "dialect redis-7.0\nappendonly no\ncluster-bus-secret ''\npreset durable\nrequirepass word\nprimaryauth other\ncluster-enabled yes",
            "dialect=redis-7.0 appendonly=yes masterauth=other cluster-bus-secret= cluster-sharing=no",
        ),
    ] {
        assert_settings(&Launch::eagledb().config_file(file).start(), expected);
    }
}

#[test]
fn the_harness_overrides_no_default_of_a_preset() {
    let presets = Rotation::of_test();
    for round in 0..3 {
        let preset = presets.choose_for(round);
        let reader = Reader::new(&["6379"], &[]);
        reader.follow(&[
            "eagledb --port 6379 --cluster-enabled yes --daemonize yes".to_owned(),
            "redis-cli -p 6379 ping # until it says PONG".to_owned(),
        ]);
        let launched = preset::eagledb().cluster_node(5000).start();
        let expected = match preset {
            Preset::None => ["redis-7.0", "yes", "auto", "no"],
            Preset::Durable => ["redis-8.8", "yes", "yes", "yes"],
            Preset::Cache => ["redis-8.8", "no", "no", "yes"],
        };
        let saves = [launched.port(), reader.ports[0].number()].map(|port| {
            let mut client = Client::connect(port).unwrap();
            let mut get = |name| client.call(&["CONFIG", "GET", name]).items()[1].text();
            let names = [
                "dialect",
                "appendonly",
                "cluster-lossless",
                "string-compression",
            ];
            assert_eq!(names.map(&mut get), expected);
            get("save")
        });
        assert_eq!(saves[0], saves[1]);
    }
}

#[test]
fn each_known_fault_names_a_test() {
    let files = files_with_ending(&input("tests/tests"), "rs");
    for fault in Fault::all() {
        let (module, name) = fault.test.split_once("::").unwrap();
        let mut own = files
            .iter()
            .filter(|file| file.ends_with(format!("{module}.rs")));
        let head = format!("fn {name}()");
        assert!(
            own.any(|file| std::fs::read_to_string(file).unwrap().contains(&head)),
            "{fault:?}"
        );
    }
}

#[test]
fn config_rewrite_keeps_the_values_that_differ_from_the_preset() {
    let file = "preset cache\nrequirepass old\ncluster-enabled yes";
    let mut server = Launch::eagledb().config_file(file).start();
    let mut client = server.client();
    must_run(&mut client, "AUTH old");
    must_run(
        &mut client,
        "CONFIG SET maxmemory-policy noeviction requirepass word",
    );
    let secret = must(&mut client, "CONFIG GET cluster-bus-secret").items()[1].text();
    must_run(&mut client, "CONFIG REWRITE");
    let text = std::fs::read_to_string(server.config_path()).unwrap();
    assert!(
        !text.contains("maxmemory ") && !text.contains("dialect"),
        "{text}"
    );
    server.kill9();
    server.start();
    assert_settings(
        &server,
        &format!("maxmemory-policy=noeviction cluster-bus-secret={secret}"),
    );
}

#[test]
fn a_cache_fits_its_disk_and_keeps_its_size_at_a_restart() {
    let Some(disk) = Disk::mount("64m") else {
        return;
    };
    let file = format!(
        "preset cache\npool-path {}",
        disk.path("eagle.pool").display()
    );
    let mut server = Launch::eagledb().config_file(&file).start();
    let mut client = server.client();
    assert_eq!(number(&mut client, "maxmemory"), (64 << 20) / 3);
    wait_until("the log to name the choice", LONG, || {
        server
            .log()
            .contains("to 21 MiB, to fit 64 MiB of room on the disk")
    });
    let value = Vec::from_iter((0..200_000).map(|_| rand::random::<u8>()));
    for key in 0..400 {
        client
            .call(&[b"SET", key.to_string().as_bytes(), &value])
            .assert_ok();
    }
    assert!(rustix::fs::statvfs(disk.dir()).is_ok_and(|disk| disk.f_bavail > disk.f_blocks / 4));
    must_run(&mut client, "CONFIG REWRITE");
    let text = std::fs::read_to_string(server.config_path()).unwrap();
    assert!(!text.contains("maxmemory "), "{text}");
    assert!(server.stop().success());
    server.start();
    assert!(number(&mut server.client(), "maxmemory") > 20 << 20);
}

#[test]
fn a_cache_follows_a_limit_that_changes_in_place() {
    let Some(group) = ControlGroup::with_memory(512 << 20) else {
        return;
    };
    let launch = Launch::eagledb().option("preset", "cache");
    let server = group.contain(launch).start();
    wait_until("the log to name the choice", LONG, || {
        server.log().contains("to fit 512 MiB of memory")
    });
    for (limit, maxmemory) in [(320 << 20, 128 << 20), (1 << 30, 256 << 20)] {
        assert!(group.set_memory(limit));
        wait_until("maxmemory to follow", LONG, || {
            number(&mut server.client(), "maxmemory") == maxmemory
        });
    }
}

#[test]
fn a_cache_runs_full_in_its_container() {
    let Some(group) = ControlGroup::with_memory(512 << 20) else {
        return;
    };
    let server = group
        .contain(Launch::eagledb().option("preset", "cache"))
        .start();
    assert_settings(&server, "maxmemory=268435456 pool-log-size=4194304");
    let mut client = server.client();
    // Use random text, so that the values differ and compression saves only about a sixth of their size.
    let noise = String::from_iter((0..2 << 20).map(|_| rand::random_range('('..'~')));
    for (bytes, megabytes) in [(1000, 450), (17_000, 300)] {
        let batch = (1 << 20) / bytes;
        for megabyte in 0..megabytes {
            let keys: Vec<String> = (0..batch)
                .map(|key| format!("{bytes}:{megabyte}:{key}"))
                .collect();
            let requests: Vec<Vec<&str>> = keys
                .iter()
                .zip(0..)
                .map(|(key, at)| vec!["SET", key, &noise[at * bytes..][..bytes]])
                .collect();
            client
                .pipeline(&requests)
                .iter()
                .for_each(|reply| reply.assert_ok());
        }
    }
    assert!(number(&mut client, "evicted_keys") > 100_000);
}

/// Each node has a client on the same simulated host. So during a partition, one client keeps writing to the isolated primary.
#[test]
fn three_durable_nodes_lose_no_write_by_a_kill_a_partition_or_a_power_cut() {
    let mut network = Network::named("preset-", 3);
    let hosts = network.hosts.clone();
    let mut nodes = [0, 1, 2].map(|host| {
        let under = hosts.on(host);
        (Launch::eagledb()
            .option("preset", "durable")
            .option("requirepass", "word"))
        .option("bind", &hosts.address(host).to_string())
        .under(&under.iter().map(String::as_str).collect::<Vec<_>>())
        .settle()
    });
    let addresses =
        [0, 1, 2].map(|host| SocketAddr::from((hosts.address(host), nodes[host].port())));
    for node in &mut nodes {
        node.set_option(
            "cluster-form",
            &format!("1 2 {}", addresses.map(|it| it.to_string()).join(" ")),
        );
        node.start();
    }
    let ask = |host: usize, request: &[&str]| {
        let mut client = hosts
            .connect(host, addresses[host], Duration::from_secs(5))
            .ok()?;
        let _ = client.try_call(&["AUTH", "word"]).ok()?;
        client
            .try_call(request)
            .ok()
            .filter(|reply| reply.error().is_none())
    };
    let settled_primary = || {
        wait_for("three copies", 2 * LONG, || {
            let infos = [0, 1, 2].map(|host| {
                ask(host, &["CLUSTER", "INFO"]).map_or(String::new(), |info| info.text())
            });
            let count = |words| infos.iter().filter(|info| info.contains(words)).count();
            let primary = infos
                .iter()
                .position(|info| info.contains("voters:settled"));
            primary.filter(|_| count("state:synchronous") == 2 && count("copies:3") == 3)
        })
    };
    let (counts, is_over) = (<[AtomicUsize; 3]>::default(), AtomicBool::new(false));
    let wait_writes = |without: Option<usize>| {
        let sum = || {
            (0..3)
                .filter(|host| Some(*host) != without)
                .map(|host| counts[host].load(SeqCst))
                .sum::<usize>()
        };
        let before = sum();
        wait_until("writes", 2 * LONG, || sum() > before + 20);
    };
    std::thread::scope(|scope| {
        for (host, count) in counts.iter().enumerate() {
            let (ask, is_over) = (&ask, &is_over);
            scope.spawn(move || {
                while !is_over.load(SeqCst) {
                    let reply = ask(
                        host,
                        &["SADD", "writes", &format!("{host}:{}", count.load(SeqCst))],
                    );
                    count.fetch_add(usize::from(reply.is_some()), SeqCst);
                    // This sleep only limits the rate of writes. It does not wait for a condition.
                    std::thread::sleep(Duration::from_millis(10));
                }
            });
        }
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for is_power_cut in [false, true] {
                wait_writes(None);
                let primary = settled_primary();
                nodes[primary].kill9();
                if is_power_cut {
                    // Simulate a power cut: the primary restarts at once, but has lost its pool and its last writes.
                    reboot(&nodes[primary].dir().join("eagle.pool"));
                    drop_last_writes(&nodes[primary]);
                } else {
                    wait_writes(Some(primary));
                }
                nodes[primary].start();
            }
            wait_writes(None);
            if network.has_faults() {
                let primary = settled_primary();
                let others = (0..3).filter(|host| *host != primary);
                let cut = others
                    .flat_map(|host| [(host, primary), (primary, host)])
                    .collect();
                network.set(Conditions {
                    cut,
                    ..Conditions::default()
                });
                wait_writes(Some(primary));
                network.set(Conditions::default());
            }
        }));
        is_over.store(true, SeqCst);
        outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
    let found = wait_for("the writes", LONG, || {
        ask(settled_primary(), &["SMEMBERS", "writes"])
    });
    let found: std::collections::BTreeSet<String> =
        found.items().iter().map(|item| item.text()).collect();
    for (host, count) in counts.iter().enumerate() {
        for write in 0..count.load(SeqCst) {
            assert!(found.contains(&format!("{host}:{write}")), "{host}:{write}");
        }
    }
}

fn drop_last_writes(node: &Server) {
    for file in std::fs::read_dir(node.dir().join("appendonlydir")).unwrap() {
        let path = file.unwrap().path();
        if path.to_string_lossy().ends_with(".incr.aof") {
            let file = std::fs::File::options().write(true).open(path).unwrap();
            file.set_len(file.metadata().unwrap().len().saturating_sub(200))
                .unwrap();
        }
    }
}
