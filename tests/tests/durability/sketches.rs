//! Filters and sketches through crashes, files, replicas, paging and eviction.

use eagledb_tests::replicas::{LONG, assert_same, follow, number, wait_online};
use eagledb_tests::server::check_pool;
use eagledb_tests::sketches::{change, digests, fill, must, must_run, numbers};
use eagledb_tests::{Launch, Reply, Server, admin, preset, skip, wait_until};

fn start(launch: Launch) -> Server {
    launch.option("repl-diskless-sync-delay", "0").start()
}

#[test]
fn acknowledged_changes_survive_kill_9_and_none_is_half_done() {
    let mut server = Launch::eagledb().start();
    let pool = server.pool_path().expect("a pool");
    fill(&mut server.client(), "");
    must_run(&mut server.client(), "CMS.INITBYDIM flying 50000 4");
    let items = numbers(0..200);
    let mut increments = vec!["CMS.INCRBY", "flying"];
    increments.extend(items.split(' ').flat_map(|item| [item, "1"]));
    let mut acknowledged = 0;
    for round in 1..4 {
        let mut client = server.client();
        change(&mut client, "", round);
        let due = digests(&mut client, "");
        // A copy is on its way through the trash, and changes of many words are in flight.
        must_run(&mut client, "COPY bloom copy");
        must_run(&mut client, "DEL copy");
        for _ in 0..20 {
            client.send(&increments).expect("sent");
        }
        assert_eq!(client.receive().expect("a reply").error(), None);
        server.kill9();
        check_pool(&pool);
        server.start();
        let mut client = server.client();
        assert_eq!(digests(&mut client, ""), due);
        let counts = must(&mut client, &format!("CMS.QUERY flying {items}"));
        let counts: Vec<i64> = counts.items().iter().map(Reply::int).collect();
        assert!(counts[0] > acknowledged);
        assert_eq!(counts, [counts[0]; 200]);
        assert_eq!(
            must(&mut client, "CMS.INFO flying").items()[5].int(),
            200 * counts[0]
        );
        acknowledged = counts[0];
    }
}

/// In Valkey's dialect each new filter has a random seed, which the file must have.
#[test]
fn files_and_backups_have_the_values() {
    let launch = Launch::eagledb().option("dialect", "valkey-9.1");
    let logging = launch.clone().option("appendonly", "yes");
    let server = logging.option("aof-use-rdb-preamble", "no").start();
    let (other, mut client) = (Launch::eagledb().start(), server.client());
    fill(&mut client, "");
    fill(&mut other.client(), "redis:");
    let due = [
        digests(&mut client, ""),
        digests(&mut other.client(), "redis:"),
    ];
    let folder = tempfile::tempdir().expect("a folder");
    let backup = folder.path().join("backup").display().to_string();
    admin::run(&["backup", "--port", &other.port().to_string(), &backup]).success();
    let mut keys = client.call(&["KEYS", "*"]).items().len();
    for key in must(&mut other.client(), "KEYS *").items() {
        let payload = must(&mut other.client(), &format!("DUMP {}", key.text()));
        let words = [
            b"RESTORE",
            key.bytes().expect("a key"),
            b"0",
            payload.bytes().expect("a payload"),
        ];
        client.call(&words).assert_ok();
        keys += 1;
    }
    assert_eq!(keys, 14);
    for way in [
        "DEBUG LOADAOF",
        "BGREWRITEAOF",
        "DEBUG LOADAOF",
        "DEBUG RELOAD",
    ] {
        must_run(&mut client, way);
        wait_until("the rewrite", LONG, || {
            client.info("aof_rewrite_in_progress") == "0"
                && client.info("aof_rewrite_scheduled") == "0"
        });
        assert_eq!(
            [digests(&mut client, ""), digests(&mut client, "redis:")],
            due,
            "{way}"
        );
    }
    must_run(&mut other.client(), "FLUSHALL");
    admin::run(&["restore", "--port", &other.port().to_string(), &backup]).success();
    assert_eq!(digests(&mut other.client(), "redis:"), due[1]);
}

/// The top-K sketch has so few cells that its random numbers matter, and the t-digest merges again after the snapshot.
#[test]
fn a_replica_of_either_dialect_has_equal_values() {
    for dialects in [["redis-8.0", "valkey-9.1"], ["valkey-9.1", "redis-8.0"]] {
        let [primary, replica] =
            dialects.map(|dialect| start(Launch::eagledb().option("dialect", dialect)));
        let (mut client, items) = (primary.client(), numbers(0..500));
        let crowd = [
            format!("TOPK.INCRBY crowded {items}"),
            format!("TDIGEST.ADD coarse {items}"),
        ];
        for line in [
            "TOPK.RESERVE crowded 4",
            "TDIGEST.CREATE coarse",
            &crowd[0],
            &crowd[1],
        ] {
            must_run(&mut client, line);
        }
        fill(&mut client, "");
        follow(&replica, &primary);
        for line in [
            "TDIGEST.QUANTILE coarse 0.5",
            "BF.ADD fresh a",
            &crowd[0],
            &crowd[1],
        ] {
            must_run(&mut client, line);
        }
        change(&mut client, "", 1);
        fill(&mut client, "later:");
        assert_same(&primary, &replica);
    }
}

#[test]
fn a_replica_with_other_directives_creates_the_same_filters() {
    const SETTINGS: &str = "CONFIG SET bf-error-rate 0.003 bf-initial-size 7 bf-expansion-factor 0 cf-bucket-size 9 cf-initial-size 72 \
        cf-max-iterations 3 cf-expansion-factor 4 bf.bloom-capacity 5 bf.bloom-use-random-seed no bf.bloom-memory-usage-limit 600";
    for is_set_at_primary in [true, false] {
        let [primary, replica] = [(); 2].map(|()| start(Launch::eagledb()));
        follow(&replica, &primary);
        assert_same(&primary, &replica);
        let configured = if is_set_at_primary {
            &primary
        } else {
            &replica
        };
        must_run(&mut configured.client(), SETTINGS);
        let (mut client, items) = (primary.client(), numbers(0..150));
        for line in [
            &format!("BF.MADD a {items}"),
            "BF.INSERT b NONSCALING ITEMS x",
            "BF.RESERVE c 0.1 10",
            "BF.RESERVE d 0.1 10 NONSCALING",
            "BF.INSERT e TIGHTENING 0.4",
            &format!("BF.MADD e {items}"),
            "CF.ADD f x",
            &format!("CF.INSERTNX g CAPACITY 18 ITEMS {items}"),
            "CF.RESERVE h 100",
        ] {
            // Some items of a request are refused on purpose.
            let _ = must(&mut client, line);
        }
        assert_same(&primary, &replica);
        let found = [("BF.INFO a", 1), ("BF.INFO e", 1), ("CF.INFO f", 3)]
            .map(|(line, at)| must(&mut client, line).items()[at].int());
        assert_eq!(
            found,
            if is_set_at_primary {
                [7, 15, 8]
            } else {
                [300, 300, 512]
            }
        );
    }
}

#[test]
fn a_server_without_the_module_is_no_full_copy_and_gets_no_handover() {
    let (primary, redis) = (start(preset::eagledb()), Launch::redis().start());
    let mut client = primary.client();
    must_run(&mut client, "BF.ADD k a");
    let ends = ["--from", &primary.address(), "--to", &redis.address()];
    let said = admin::run(&[&["move", "--yes"], &ends[..]].concat()).failure();
    assert!(said.contains("BF.ADD"), "{said}");
    follow(&redis, &primary);
    wait_online(&primary);
    must_run(&mut client, "TOPK.RESERVE top 3");
    wait_until("the report", LONG, || {
        let report = must(&mut client, "INFO replication").text();
        report.contains("copy=incomplete,keys_left_out=1,writes_left_out=1,lacks=Bloom")
            && report.contains("top-K")
    });
    assert_eq!(must(&mut client, "WAIT 1 10").int(), 0);
}

#[test]
fn values_on_the_disk_are_read_and_changed() {
    let server = Launch::eagledb().option("pool-memory", "4mb").start();
    let mut client = server.client();
    if client.info("pool_medium") != "file" {
        return skip("the pool is not on a disk");
    }
    let items = numbers(0..300);
    must_run(
        &mut client,
        &format!("BF.INSERT k CAPACITY 500000 ITEMS {items}"),
    );
    for key in 0..30 {
        must_run(&mut client, &format!("COPY k {key}"));
    }
    wait_until("most pages to be cold", LONG, || {
        number(&mut client, "pool_cold_bytes") > 8 << 20
    });
    for key in 0..30 {
        assert_eq!(must(&mut client, &format!("BF.ADD {key} new")).int(), 1);
        let found = must(&mut client, &format!("BF.MEXISTS {key} new {items}"));
        assert!(found.items().iter().all(|is_there| is_there.int() == 1));
    }
}

#[test]
fn filters_are_evicted_or_refused_at_maxmemory() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let limit = number(&mut client, "used_memory") + (2 << 20);
    must_run(
        &mut client,
        &format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru"),
    );
    for key in 0..100 {
        must_run(
            &mut client,
            &format!("BF.INSERT {key} CAPACITY 40000 ITEMS a b c d"),
        );
    }
    assert!(number(&mut client, "evicted_keys") > 30);
    must_run(&mut client, "CF.ADD k a");
    must_run(
        &mut client,
        "CONFIG SET maxmemory-policy noeviction maxmemory 1",
    );
    assert!(
        client
            .call(&["CF.ADD", "k", "b"])
            .expect_error()
            .starts_with("OOM")
    );
    assert_eq!(must(&mut client, "CF.DEL k a").int(), 1);
}
