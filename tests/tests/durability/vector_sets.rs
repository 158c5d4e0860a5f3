//! Vector sets through crashes, files, replicas, paging and a full pool.

use eagledb_tests::replicas::{LONG, assert_same, follow, number};
use eagledb_tests::server::check_pool;
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::vector_sets::{addition, assert_searchable, changes, fill, graph, run};
use eagledb_tests::{Launch, Peer, skip, wait_until};

/// A counter tells how many changes were made before the kill. A twin gets as many, and must end with the same graph.
#[test]
fn after_kill_9_the_graph_is_that_of_the_last_whole_change() {
    let mut server = Launch::eagledb().start();
    let pool = server.pool_path().expect("a pool");
    fill(&mut server.client(), "k", 0..300);
    must_run(&mut server.client(), "COPY k twin");
    for names in [0..100, 100..200, 200..300] {
        let mut client = server.client();
        for (count, line) in changes("k", names.clone()).enumerate() {
            for line in ["MULTI", &line, "INCR done", "EXEC"] {
                let words = Vec::from_iter(line.split(' '));
                match count {
                    ..10 => assert_eq!(client.call(&words).error(), None),
                    _ => client.send(&words).expect("sent"),
                }
            }
            client.flush().expect("sent");
        }
        server.kill9();
        check_pool(&pool);
        server.start();
        let mut client = server.client();
        let done: usize = must(&mut client, "GETDEL done")
            .text()
            .parse()
            .expect("a number");
        assert!(done >= 10);
        run(&mut client, changes("twin", names).take(done));
        assert_eq!(graph(&mut client, "k"), graph(&mut client, "twin"));
        assert_searchable(&mut client, "k");
    }
}

#[test]
fn files_have_the_graph() {
    let server = Launch::eagledb()
        .option("appendonly", "yes")
        .option("aof-use-rdb-preamble", "no")
        .start();
    let mut client = server.client();
    fill(&mut client, "k", 0..200);
    run(&mut client, changes("k", 0..50));
    let due = (graph(&mut client, "k"), must(&mut client, "DEBUG DIGEST"));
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
            (graph(&mut client, "k"), must(&mut client, "DEBUG DIGEST")),
            due,
            "{way}"
        );
    }
}

#[test]
fn a_replica_builds_the_same_graph() {
    let primary = Launch::eagledb()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let (replica, mut client) = (
        Launch::eagledb().option("dialect", "valkey-9.1").start(),
        primary.client(),
    );
    fill(&mut client, "k", 0..300);
    run(&mut client, changes("k", 0..100));
    follow(&replica, &primary);
    run(&mut client, changes("k", 100..300));
    assert_same(&primary, &replica);
    assert_eq!(graph(&mut replica.client(), "k"), graph(&mut client, "k"));
}

/// The searches of CAS run without a lock, while other clients renumber elements and swap the set with another.
#[test]
fn additions_with_cas_keep_the_graph_whole_amid_other_changes() {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let [mut primary, replica] = [launch.clone(), launch].map(|launch| launch.start());
    follow(&replica, &primary);
    fill(&mut primary.client(), "k", 0..600);
    fill(&mut primary.client(), "other", 9000..9300);
    let with_cas = |line: String| line.replace(" M ", " CAS M ");
    let added =
        |names: std::ops::Range<usize>| Vec::from_iter(names.map(|name| addition("k", name, name)));
    let swap = [
        "MULTI",
        "RENAME k t",
        "RENAME other k",
        "RENAME t other",
        "EXEC",
    ];
    let swaps = Vec::from_iter(swap.repeat(200).into_iter().map(str::to_owned));
    let rounds = [
        [
            (added(1000..1600), 1),
            (added(2000..2600), 40),
            (changes("k", 0..600).collect(), 3),
        ],
        [
            (added(3000..3600), 1),
            (added(4000..4600), 40),
            (swaps, swap.len()),
        ],
    ];
    for clients in &rounds {
        std::thread::scope(|scope| {
            for (lines, at_once) in clients {
                let mut client = primary.client();
                scope.spawn(move || {
                    for some in lines.chunks(*at_once) {
                        run(&mut client, some.iter().cloned().map(with_cas));
                    }
                });
            }
        });
    }
    assert_same(&primary, &replica);
    let pool = primary.pool_path().expect("a pool");
    primary.kill9();
    check_pool(&pool);
    primary.start();
    for client in [&mut primary.client(), &mut replica.client()] {
        assert_eq!(
            graph(client, "k").len() + graph(client, "other").len(),
            3300
        );
        assert_searchable(client, "k");
        assert_searchable(client, "other");
    }
}

#[test]
fn redis_is_a_primary_and_a_replica() {
    let (Some(first), Some(last)) = (Peer::Redis88.launch(), Peer::Redis80.launch()) else {
        return;
    };
    let ours = Launch::eagledb().option("repl-modules", "vectorset");
    for launches in [[first, ours.clone()], [ours, last]] {
        let [primary, replica] =
            launches.map(|launch| launch.option("repl-diskless-sync-delay", "0").start());
        let (mut from, mut to) = (primary.client(), replica.client());
        fill(&mut from, "k", 0..100);
        follow(&replica, &primary);
        // Redis does not replicate a VADD that replaces a vector.
        let changes = (0..40)
            .step_by(4)
            .flat_map(|name| changes("k", name + 2..name + 5));
        run(&mut from, changes.chain([addition("k", 100, 100) + " CAS"]));
        wait_until("the last element", LONG, || {
            !must(&mut to, "VEMB k 100").is_nil()
        });
        let reads =
            || (0..=100).flat_map(|name| [format!("VEMB k {name}"), format!("VGETATTR k {name}")]);
        assert_eq!(run(&mut to, reads()), run(&mut from, reads()));
    }
}

#[test]
fn sets_on_the_disk_are_searched_and_changed() {
    let server = Launch::eagledb().option("pool-memory", "4mb").start();
    let mut client = server.client();
    if client.info("pool_medium") != "file" {
        return skip("the pool is not on a disk");
    }
    fill(&mut client, "k", 0..200);
    run(
        &mut client,
        (0..200).map(|name| format!("VSETATTR k {name} {}", "x".repeat(8000))),
    );
    run(&mut client, (0..10).map(|key| format!("COPY k {key}")));
    wait_until("most pages to be cold", LONG, || {
        number(&mut client, "pool_cold_bytes") > 8 << 20
    });
    assert_eq!(
        must(&mut client, "VSIM 0 ELE 7"),
        must(&mut client, "VSIM 1 ELE 7")
    );
    run(&mut client, changes("2", 0..20));
    assert_searchable(&mut client, "2");
}

#[test]
fn a_full_pool_refuses_an_element_whole() {
    let server = Launch::eagledb().option("pool-size", "32mb").start();
    let mut client = server.client();
    fill(&mut client, "k", 0..100);
    let filler = "x".repeat(1 << 20);
    let refused = (100..200).find_map(|name| {
        let line = addition("k", name, name);
        Some((
            name,
            client
                .call(&Vec::from_iter(line.split(' ').chain(["SETATTR", &filler])))
                .error()?,
        ))
    });
    let (count, error) = refused.expect("the pool fills up");
    assert!(error.starts_with("OOM"), "{error}");
    assert_eq!(graph(&mut client, "k").len(), count);
    assert_eq!(must(&mut client, "VREM k 100").int(), 1);
    assert_searchable(&mut client, "k");
}

#[test]
fn a_copy_reaches_a_redis_replica() {
    let Some(redis) = Peer::Redis80.launch() else {
        return;
    };
    let launch = Launch::eagledb().option("repl-modules", "vectorset");
    let primary = launch.option("repl-diskless-sync-delay", "0").start();
    let replicas = [redis.start(), Launch::eagledb().start()];
    replicas
        .iter()
        .for_each(|replica| follow(replica, &primary));
    let mut client = primary.client();
    fill(&mut client, "k", 0..50);
    for line in [
        "PEXPIREAT k 32503680000000",
        "SET copy 1",
        "COPY k copy REPLACE",
        "COPY k copy DB 1",
    ] {
        must_run(&mut client, line);
    }
    assert_eq!(must(&mut client, "WAIT 2 60000").int(), 2);
    let reads = || {
        [
            "SELECT 1",
            "VCARD copy",
            "SELECT 0",
            "VEMB copy 7",
            "PEXPIRETIME copy",
        ]
        .map(str::to_owned)
        .into_iter()
    };
    for replica in &replicas {
        assert_eq!(
            run(&mut replica.client(), reads()),
            run(&mut client, reads())
        );
    }
    assert_eq!(
        graph(&mut replicas[1].client(), "copy"),
        graph(&mut client, "copy")
    );
    assert_eq!(number(&mut client, "sync_full"), 2);
}
