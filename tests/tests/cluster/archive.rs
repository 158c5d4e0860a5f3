//! The archive of a cluster that is written to, killed, failed over and resharded; and a standby of another shape.
//!
//! `EAGLEDB_ARCHIVE_ROUNDS` sets how often each event occurs, `EAGLEDB_ARCHIVE_RESTORES` the number of instants that are restored, and
//! `EAGLEDB_ARCHIVE_BUCKET=1` puts the archive into SeaweedFS.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use eagledb_tests::admin::{self, Running};
use eagledb_tests::archives::{
    QUICK, assert_same, facts, files, now_ms, promote, restore, shown, standby, start_archiver,
    start_follower, text, time_after, wait_applied, wait_archived,
};
use eagledb_tests::buckets::{Bucket, s3_error};
use eagledb_tests::cluster::NODE_TIMEOUT_MS;
use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::sketches::{must, must_run};
use eagledb_tests::writer::Record;
use eagledb_tests::{Cluster, Launch, Server, moves, number_from_env, wait_until};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use tempfile::TempDir;

pub(crate) fn node(launch: Launch) -> Launch {
    let launch = launch.option("repl-diskless-sync-delay", "0");
    launch.cluster_node(NODE_TIMEOUT_MS)
}

/// `redis-cli` makes no cluster of fewer than three.
pub(crate) fn two_shards(launch: Launch) -> Cluster {
    let nodes = [node(launch.clone()).start(), node(launch).start()];
    for (node, (epoch, slots)) in nodes.iter().zip([(1, "0 7999"), (2, "8000 16383")]) {
        must_run(
            &mut node.client(),
            &format!("CLUSTER SET-CONFIG-EPOCH {epoch}"),
        );
        must_run(
            &mut node.client(),
            &format!("CLUSTER ADDSLOTSRANGE {slots}"),
        );
    }
    must_run(
        &mut nodes[0].client(),
        &format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port()),
    );
    let cluster = Cluster {
        nodes: nodes.into(),
    };
    cluster.wait_agreed();
    cluster
}

pub(crate) fn one_shard(launch: Launch) -> Server {
    let server = node(launch).start();
    must_run(&mut server.client(), "CLUSTER ADDSLOTSRANGE 0 16383");
    wait_until("the node to serve", LONG, || {
        server.client().call(&["GET", "key"]).is_nil()
    });
    server
}

fn is_primary(server: &Server) -> bool {
    server.client().info("role") == "master"
}

fn primaries(cluster: &Cluster) -> Vec<eagledb_tests::Client> {
    let primaries = cluster.nodes.iter().filter(|node| is_primary(node));
    primaries.map(Server::client).collect()
}

/// The primary among the two nodes of a shard, and its replica.
fn roles(cluster: &Cluster, [one, other]: [usize; 2]) -> (usize, usize) {
    match is_primary(&cluster.nodes[one]) {
        true => (one, other),
        false => (other, one),
    }
}

fn move_slots(cluster: &Cluster, slots: (u16, u16), from: usize, to: usize) {
    let source = &cluster.nodes[from];
    moves::begin(&mut source.client(), slots, &cluster.id(to)).assert_ok();
    moves::wait_state(source, "success");
    cluster.wait_agreed();
}

/// Kills a shard's primary, lets its replica take over, and starts it again.
fn kill_and_fail_over(cluster: &mut Cluster, shard: [usize; 2]) {
    let (primary, replica) = roles(cluster, shard);
    wait_linked(&cluster.nodes[replica]);
    cluster.nodes[primary].kill9();
    must_run(
        &mut cluster.nodes[replica].client(),
        "CLUSTER FAILOVER TAKEOVER",
    );
    cluster.nodes[primary].start();
    wait_until("the former primary to follow", LONG, || {
        !is_primary(&cluster.nodes[primary])
    });
    wait_linked(&cluster.nodes[primary]);
    cluster.wait_agreed();
}

/// Sets the flag when it is dropped, so that writers end after a panic too.
struct Stop<'s>(&'s AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn random_instants_equal_the_record_and_a_standby_ends_equal() {
    const SHARD: [usize; 2] = [1, 3];
    const STANDBY_SHARD: [usize; 2] = [1, 2];
    let rounds = number_from_env("EAGLEDB_ARCHIVE_ROUNDS").unwrap_or(1) as u16;
    let restores = number_from_env("EAGLEDB_ARCHIVE_RESTORES").unwrap_or(5);
    let bucket = number_from_env("EAGLEDB_ARCHIVE_BUCKET").and_then(|_| Bucket::start());
    let folder = TempDir::new().unwrap();
    let archive = (bucket.as_ref()).map_or(text(folder.path()).to_owned(), |it| it.url("archive"));
    let variables = bucket.as_ref().map(Bucket::variables).unwrap_or_default();
    let line = |line: &str, server: &Server| format!("{line} {archive} -p {}", server.port());
    let start =
        |line: String| Running::start_with(&variables, &line.split(' ').collect::<Vec<_>>());
    let run = |line: String| admin::run_with(&variables, &line.split(' ').collect::<Vec<_>>());

    let archived = || node(Launch::eagledb().option("archive-mode", "yes"));
    let mut cluster = Cluster::create(vec![archived(), archived(), archived()]);
    cluster.add_replica(archived(), 1);
    let mut second = two_shards(standby());
    second.add_replica(node(standby()), 1);
    let archiving = line("archive run --snapshot-every 15s", &cluster.nodes[0]);
    let mut archiver = start(archiving.clone());
    archiver.wait_said("The archive begins at");
    let mut follower = start(line("standby follow", &second.nodes[0]));
    follower.wait_said("The standby has");

    let (stop, seed_port, began_ms) = (AtomicBool::new(false), cluster.nodes[0].port(), now_ms());
    let records: Vec<Record> = std::thread::scope(|scope| {
        let stopper = Stop(&stop);
        let stop = &stop;
        let write =
            |seed| scope.spawn(move || Record::write(&format!("w{seed}"), seed, seed_port, stop));
        let writers: Vec<_> = (0..2).map(write).collect();
        for round in 0..rounds {
            let settle = |cluster: &Cluster| wait_archived(&mut cluster.nodes[0].client());
            // The slots of node 0 are given away from the first on.
            let first = round * 500;
            move_slots(&cluster, (first, first + 299), 0, roles(&cluster, SHARD).0);
            settle(&cluster);
            kill_and_fail_over(&mut cluster, SHARD);
            settle(&cluster);
            cluster.nodes[2].kill9();
            cluster.nodes[2].start();
            cluster.wait_agreed();

            archiver.signal(Signal::KILL);
            kill_and_fail_over(&mut second, STANDBY_SHARD);
            archiver = start(archiving.clone());
            settle(&cluster);
            if let Some(bucket) = &bucket {
                bucket.misbehave(|_, _| Some(s3_error(403, "AccountProblem")));
                archiver.wait_said("the archive waits");
            }
            let (_, replica) = roles(&cluster, SHARD);
            must_run(&mut cluster.nodes[replica].client(), "CLUSTER FAILOVER");
            wait_until("the handover", LONG, || is_primary(&cluster.nodes[replica]));
            cluster.wait_agreed();
            bucket.iter().for_each(Bucket::behave);

            let target = match round {
                0 => cluster.add_master(archived()),
                _ => 2,
            };
            settle(&cluster);
            move_slots(&cluster, (first + 300, first + 479), 0, target);
            wait_applied(&mut second.nodes[0].client());
            if round == 0 {
                follower.signal(Signal::TERM);
                let said = std::mem::replace(
                    &mut follower,
                    start(line("standby follow", &second.nodes[0])),
                );
                let said = said.finish().success();
                assert_eq!(
                    said.matches("is loaded").count(),
                    1,
                    "no event so far needs a load: {said}"
                );
            }
            for slot in first + 480..first + 500 {
                cluster.move_slot(slot, 0, 2);
            }
            cluster.wait_agreed();
            settle(&cluster);
        }
        drop(stopper);
        writers.into_iter().map(|it| it.join().unwrap()).collect()
    });
    let ended_ms = wait_archived(&mut cluster.nodes[0].client());
    let said = run(format!("archive verify {archive}")).success();
    assert!(!said.contains("GAP"), "{said}");
    wait_applied(&mut second.nodes[0].client());
    assert_same(&facts(primaries(&cluster)), &facts(primaries(&second)));

    let single = Launch::eagledb().start_alone();
    let pair = two_shards(Launch::eagledb());
    let mut rng = SmallRng::seed_from_u64(ended_ms);
    for restore in 0..restores {
        let target = if restore % 2 == 0 {
            &pair.nodes[0]
        } else {
            &single
        };
        let time_ms = rng.random_range(began_ms..ended_ms);
        let said = run(line(
            &format!("restore --replace --at {}", shown(time_ms)),
            target,
        ))
        .success();
        let instant_ms = time_after(&said, " as of ");
        assert!((time_ms - 1000..=time_ms).contains(&instant_ms), "{said}");
        let mut client = eagledb_tests::RoutedClient::new(target.port());
        let mut keys = 0;
        for record in &records {
            let mut writer = record.as_of(instant_ms);
            let found = writer.find(|words| client.call(words).unwrap());
            found.unwrap_or_else(|why| panic!("at {}: {why}", shown(instant_ms)));
            keys += writer.keys();
        }
        assert!(
            said.contains(&format!("Restored {keys} key")),
            "{keys}: {said}"
        );
    }
    let writes: usize = records.iter().map(Record::count).sum();
    assert!(writes > 500, "only {writes} writes");
    println!("{restores} instants equal the record of {writes} writes");

    // The first site is lost.
    let expected = facts(primaries(&cluster));
    archiver.signal(Signal::KILL);
    drop(cluster);
    let said = run(line("standby promote", &second.nodes[0])).success();
    assert!(time_after(&said, "complete up to ") >= ended_ms, "{said}");
    assert_same(&expected, &facts(primaries(&second)));
    second
        .client()
        .call(&["SET", "key", "1"])
        .unwrap()
        .assert_ok();
}

/// A node's stream from an offset on, with the marks that are due; `None` if the node has no stream of its own.
fn stream_from(client: &mut eagledb_tests::Client, offset: &str) -> Option<String> {
    let reply = client.call(&["ARCHIVE", "READ", offset, "100000"]);
    reply.error().is_none().then(|| reply.items()[2].text())
}

/// A node takes its new role some time after the cluster has changed it. A low `hz` makes that time long.
#[test]
fn a_primary_adds_no_mark_after_it_has_handed_over() {
    const SHARD: [usize; 2] = [0, 2];
    let launch = Launch::eagledb()
        .option("archive-mode", "yes")
        .option("hz", "4");
    let mut cluster = two_shards(launch.clone());
    cluster.add_replica(node(launch), 0);
    let full_syncs = || SHARD.map(|index| cluster.nodes[index].client().info("sync_full"));
    wait_linked(&cluster.nodes[2]);
    let before = full_syncs();
    let mut primary = cluster.nodes[0].client();
    must_run(&mut cluster.nodes[2].client(), "CLUSTER FAILOVER");
    wait_until("the primary to follow", LONG, || {
        let marks = stream_from(&mut primary, "START");
        marks
            .inspect(|marks| assert!(!marks.contains("owned= "), "{marks}"))
            .is_none()
    });
    wait_linked(&cluster.nodes[0]);
    assert_eq!(full_syncs(), before);
}

#[test]
fn the_stream_shows_a_migration_of_empty_slots() {
    let cluster = two_shards(Launch::eagledb().option("archive-mode", "yes"));
    let mut target = cluster.nodes[1].client();
    let start = must(&mut target, "ARCHIVE READ START 0").items()[1].int();
    move_slots(&cluster, (0, 99), 0, 1);
    let marks = stream_from(&mut target, &start.to_string()).unwrap();
    assert!(marks.contains("owned=8000-16383 arriving=0-99 "), "{marks}");
}

#[test]
fn the_stream_shows_an_empty_slot_that_moves_key_by_key() {
    let cluster = two_shards(Launch::eagledb().option("archive-mode", "yes"));
    let mut target = cluster.nodes[1].client();
    let start = must(&mut target, "ARCHIVE READ START 0").items()[1].int();
    let [from, to] = [0, 1].map(|index| cluster.id(index));
    target.run_all(&[
        vec!["CLUSTER", "SETSLOT", "5", "IMPORTING", &from],
        vec!["CLUSTER", "SETSLOT", "5", "NODE", &to],
    ]);
    let marks = stream_from(&mut target, &start.to_string()).unwrap();
    assert!(marks.contains("importing=5-5"), "{marks}");
}

/// Amid a MIGRATE both nodes have the key. COPY makes that moment last.
#[test]
fn a_key_in_transit_is_restored_once_as_its_owner_has_it() {
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let cluster = two_shards(Launch::eagledb());
    let _archiver = start_archiver(&cluster.nodes[0], archive, &[]);
    let [mut source, mut target] = [0, 1].map(|index| cluster.nodes[index].client());
    must_run(
        &mut source,
        "MSET {b}stays 1 {b}both 2 {b}moved 3 {b}expires 4",
    );
    let slot = must(&mut source, "CLUSTER KEYSLOT b").int();
    must_run(
        &mut target,
        &format!("CLUSTER SETSLOT {slot} IMPORTING {}", cluster.id(0)),
    );
    must_run(
        &mut source,
        &format!("CLUSTER SETSLOT {slot} MIGRATING {}", cluster.id(1)),
    );
    let port = cluster.nodes[1].port();
    for line in ["ASKING", "SET {b}expires 4"] {
        must_run(&mut target, line);
    }
    for line in ["DEBUG SET-ACTIVE-EXPIRE 0", "PEXPIRE {b}expires 1"] {
        must_run(&mut source, line);
    }
    for rest in ["{b}moved 0 60000", "{b}both 0 60000 COPY"] {
        must_run(&mut source, &format!("MIGRATE 127.0.0.1 {port} {rest}"));
    }
    must_run(&mut source, "SET {b}both newer");
    let at = shown(wait_archived(&mut source));

    let single = Launch::eagledb().start_alone();
    let said = restore(&single, archive, &at, &["--match", "*both"]).success();
    assert!(said.contains("Restored 1 key "), "{said}");
    let said = restore(&single, archive, &at, &["--replace"]).success();
    assert!(said.contains("Restored 3 keys"), "{said}");
    let values = must(&mut single.client(), "MGET {b}stays {b}both {b}moved");
    let values = Vec::from_iter(values.items().iter().map(|value| value.text()));
    assert_eq!(values, ["1", "newer", "3"]);
    assert_eq!(must(&mut single.client(), "DBSIZE").int(), 3);
}

#[test]
fn indexes_functions_and_a_flushed_shard_reach_a_standby_cluster() {
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let cluster = Cluster::create((0..3).map(|_| node(Launch::eagledb())).collect());
    let second = two_shards(standby());
    let define = |index: &str, library: &str| {
        must_run(
            &mut cluster.nodes[0].client(),
            &format!("FT.CREATE {index} SCHEMA title TEXT"),
        );
        let code = format!(
            "#!lua name={library}\nredis.register_function('{library}', function() return 7 end)"
        );
        for node in &cluster.nodes {
            assert_eq!(
                node.client().call(&["FUNCTION", "LOAD", &code]).error(),
                None
            );
        }
    };
    let agree = || {
        wait_applied(&mut second.nodes[0].client());
        let expected = facts(primaries(&cluster));
        wait_until("the definitions to spread", LONG, || {
            let indexes = |node: &Server| node.client().call(&["FT._LIST"]).items().len();
            second
                .nodes
                .iter()
                .all(|node| indexes(node) == indexes(&cluster.nodes[0]))
        });
        assert_same(&expected, &facts(primaries(&second)));
    };
    define("early", "one");
    let _archiver = start_archiver(&cluster.nodes[0], archive, &[]);
    let mut follower = start_follower(&second.nodes[0], archive, &[]);
    follower.wait_said("The standby has");
    define("late", "two");
    let mut client = cluster.client();
    for key in 0..30 {
        client
            .call(&["HSET", &key.to_string(), "title", "sky"])
            .unwrap()
            .assert_no_error();
    }
    agree();
    for index in ["early", "late"] {
        let found = must(
            &mut second.nodes[1].client(),
            &format!("FT.SEARCH {index} sky LIMIT 0 0"),
        );
        assert_eq!(found.items()[0].int(), 30);
    }
    let refusal = moves::begin(&mut second.nodes[0].client(), (0, 9), &second.id(1));
    assert!(refusal.expect_error().contains("standby"));

    must_run(&mut cluster.nodes[1].client(), "FLUSHALL");
    follower.wait_said("a shard has been flushed");
    follower.wait_said("The standby has");
    agree();
}

/// The commands log in as the user with the namespace, whose keys and CONFIG go to the namespace's node unless it leaves.
#[test]
fn a_standby_and_a_restore_work_with_forwarding_lossless_failover_maxmemory_and_a_namespace() {
    const SETTINGS: &str = "cluster-routing proxy\ncluster-lossless yes\nmaxmemory 4mb\nmaxmemory-policy volatile-lru\n\
                            user shop on >word ~* &* +@all\nuser-namespaces shop\n";
    const LOGIN: [&str; 4] = ["--user", "shop", "--pass", "word"];
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let first = two_shards(Launch::eagledb().config_file(SETTINGS));
    let mut second = two_shards(standby().config_file(SETTINGS));
    second.add_replica(node(standby().config_file(SETTINGS)), 0);
    for (site, index, copies) in [
        (&first, 0, 1),
        (&first, 1, 1),
        (&second, 0, 2),
        (&second, 1, 1),
    ] {
        wait_until("the shard to be lossless", LONG, || {
            let info = must(&mut site.nodes[index].client(), "CLUSTER INFO").text();
            info.contains("state:serving") && info.contains(&format!("copies:{copies}"))
        });
    }
    // The namespace is at node 0, so these clients' commands are forwarded.
    let shop = |site: &Cluster| {
        let mut client = site.nodes[1].client();
        must_run(&mut client, "AUTH shop word");
        client
    };
    must_run(&mut first.nodes[0].client(), "MSET a 1 b 2 c 3 d 4");
    let _archiver = start_archiver(&first.nodes[1], archive, &LOGIN);
    let mut follower = start_follower(&second.nodes[1], archive, &LOGIN);
    follower.wait_said("The standby has 4 keys");
    let mut client = shop(&first);
    for line in ["MULTI", "RPUSH cart tea", "INCR orders", "EXEC"] {
        must_run(&mut client, line);
    }
    let before = facts(primaries(&first));
    let before_ms = wait_archived(&mut first.nodes[0].client());

    must_run(&mut client, "FLUSHALL");
    let value = "x".repeat(25_000);
    for key in 0..200 {
        must_run(&mut client, &format!("SET {key} {value} EX 9000"));
    }
    assert_ne!(first.nodes[0].client().info("evicted_keys"), "0");
    // With room to spare, no key is evicted between the comparisons.
    for key in 0..150 {
        must_run(&mut client, &format!("DEL {key}"));
    }
    let refused = shop(&second).call(&["SET", "a", "1"]);
    assert!(
        refused.expect_error().starts_with("READONLY"),
        "{refused:?}"
    );
    let (port, old) = (second.nodes[1].port().to_string(), first.nodes[1].address());
    let promote = ["standby", "promote", archive, "-p", &port, "--from", &old];
    admin::run(&[&promote[..], &LOGIN].concat()).success();
    for (site, mode) in [(&first, 1), (&second, 0)] {
        for node in &site.nodes {
            assert_eq!(
                node.client().info_number("archive", "standby_mode"),
                Some(mode)
            );
        }
    }
    assert_same(&facts(primaries(&first)), &facts(primaries(&second)));
    let size = |site: &Cluster| must(&mut site.nodes[0].client(), "DBSIZE").int();
    assert_eq!(size(&second), size(&first), "the positions are deleted");

    let (target, at) = (&second.nodes[1], shown(before_ms));
    restore(target, archive, &at, &["--match", "{shop}:*", "--merge"]).success();
    assert_eq!(must(&mut shop(&second), "LPOP cart").text(), "tea");
    restore(target, archive, &at, &["--replace"]).success();
    assert_same(&before, &facts(primaries(&second)));
}

#[test]
fn writes_over_several_slots_and_a_reshard_key_by_key_reach_a_standby_of_another_shape() {
    const SLOTS: u16 = 8;
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let first = two_shards(Launch::eagledb().option("cluster-routing", "proxy"));
    let second = Cluster::create((0..3).map(|_| node(standby())).collect());
    let _archiver = start_archiver(&first.nodes[0], archive, &QUICK);
    let mut follower = start_follower(&second.nodes[0], archive, &[]);
    follower.wait_said("The standby has");
    // These keys are in one shard of the source, and in two of the standby.
    let mut client = first.nodes[0].client();
    for line in ["MSET b 1 c 2 {b}x 3 {c}x 4", "DEL {b}x {c}x"] {
        must_run(&mut client, line);
    }
    wait_applied(&mut second.nodes[0].client());
    assert_same(&facts(primaries(&first)), &facts(primaries(&second)));
    let said = eagledb_tests::archives::stop(follower);
    assert_eq!(said.matches("is loaded").count(), 1, "{said}");

    let follower = start_follower(&second.nodes[0], archive, &[]);
    for slot in 0..SLOTS {
        first.move_slot(slot, 0, 1);
        wait_archived(&mut client);
    }
    wait_applied(&mut second.nodes[0].client());
    must_run(&mut client, "RENAME b c");
    promote(
        &second.nodes[0],
        archive,
        &["--from", &first.nodes[0].address()],
    )
    .success();
    assert_same(&facts(primaries(&first)), &facts(primaries(&second)));
    let said = follower.finish().success();
    assert!(
        said.matches("key by key").count() <= usize::from(SLOTS / 2),
        "{said}"
    );
}

#[test]
fn adding_and_removing_a_shard_leaves_no_gap() {
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let cluster = Cluster::create((0..3).map(|_| node(Launch::eagledb())).collect());
    let mut client = cluster.client();
    for key in 0..100 {
        client
            .call(&["SET", &key.to_string(), "1"])
            .unwrap()
            .assert_no_error();
    }
    let archiver = start_archiver(&cluster.nodes[0], archive, &[]);
    let (new, port) = (
        node(Launch::eagledb()).start(),
        cluster.nodes[0].port().to_string(),
    );
    for action in ["add", "remove"] {
        admin::run(&["cluster", action, &new.address(), "-p", &port, "--yes"]).success();
        wait_archived(&mut cluster.nodes[0].client());
    }
    let said = eagledb_tests::archives::stop(archiver);
    assert!(
        !said.contains("GAP") && !said.contains("Timeline"),
        "{said}"
    );
    let single = Launch::eagledb().start_alone();
    restore(&single, archive, "latest", &[]).success();
    assert_same(&facts(primaries(&cluster)), &facts([single.client()]));
}

#[test]
fn no_slot_moves_to_a_node_at_which_the_archiver_cannot_log_in() {
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let first = one_shard(Launch::eagledb());
    let mut client = first.client();
    let archiver = start_archiver(&first, archive, &QUICK);
    // The archiver's open connection stays logged in.
    must_run(&mut client, "CONFIG SET requirepass new");
    let new = node(Launch::eagledb()).start();
    must_run(&mut new.client(), "CONFIG SET requirepass new");
    let (address, port) = (new.address(), first.port().to_string());
    let add = [
        "cluster", "add", &address, "-p", &port, "--pass", "new", "--yes",
    ];
    let said = admin::run(&add).failure();
    assert!(said.contains("The slots have not moved"), "{said}");
    let nodes = must(&mut client, "CLUSTER NODES").text();
    assert!(nodes.contains(" 0-16383"), "{nodes}");

    eagledb_tests::archives::stop(archiver);
    let line = ["archive", "run", archive, "-p", &port, "--pass", "new"];
    let archiver = Running::start(&[&line[..], &QUICK].concat());
    admin::run(&add).success();
    wait_archived(&mut client);
    let said = eagledb_tests::archives::stop(archiver);
    assert!(!said.contains("GAP"), "{said}");
}

#[test]
fn a_cluster_that_is_put_back_to_before_a_failover_gets_a_new_timeline() {
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let launch = Launch::eagledb()
        .option("archive-mode", "yes")
        .option("pool-path", "");
    let mut cluster = two_shards(launch.clone());
    cluster.add_replica(node(launch), 0);
    let mut archiver = start_archiver(&cluster.nodes[1], archive, &QUICK);
    must_run(&mut cluster.nodes[0].client(), "SET b copied");
    wait_linked(&cluster.nodes[2]);
    let mut copies = Vec::new();
    for node in &cluster.nodes {
        must_run(&mut node.client(), "SAVE");
        must_run(&mut node.client(), "CLUSTER SAVECONFIG");
        let kept = files(node.dir())
            .into_iter()
            .filter(|it| it.ends_with("dump.rdb") || it.ends_with("nodes.conf"));
        copies.extend(kept.map(|path| (std::fs::read(&path).unwrap(), path)));
    }
    must_run(&mut cluster.nodes[2].client(), "CLUSTER FAILOVER");
    wait_until("the handover", LONG, || is_primary(&cluster.nodes[2]));
    must_run(&mut cluster.nodes[2].client(), "SET b later");
    let later_ms = wait_archived(&mut cluster.nodes[1].client());

    cluster.nodes.iter_mut().for_each(Server::kill9);
    for (bytes, path) in copies {
        std::fs::write(path, bytes).unwrap();
    }
    cluster.nodes.iter_mut().for_each(Server::start);
    archiver.wait_said("Timeline 2 can be restored");
    let single = Launch::eagledb().start_alone();
    for (at, value) in [(shown(later_ms), "later"), ("latest".to_owned(), "copied")] {
        restore(&single, archive, &at, &["--replace"]).success();
        assert_eq!(must(&mut single.client(), "GET b").text(), value);
    }
}

#[test]
fn a_standby_gets_the_writes_of_a_shard_that_the_archiver_never_saw() {
    const SLOT_OF_B: (u16, u16) = (3300, 3300);
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let launch = Launch::eagledb()
        .option("archive-mode", "yes")
        .option("cluster-allow-replica-migration", "no");
    let (mut cluster, second) = (two_shards(launch.clone()), one_shard(standby()));
    must_run(&mut cluster.nodes[0].client(), "SET b old");
    let archiver = start_archiver(&cluster.nodes[0], archive, &QUICK);
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has 1 key");
    eagledb_tests::archives::stop(archiver);

    let guest = cluster.add_master(launch);
    move_slots(&cluster, SLOT_OF_B, 0, guest);
    must_run(&mut cluster.nodes[guest].client(), "SET b new");
    let moved_ms = now_ms();
    wait_until("more than a break", LONG, || now_ms() > moved_ms + 1200);
    move_slots(&cluster, SLOT_OF_B, guest, 0);
    let _archiver = start_archiver(&cluster.nodes[0], archive, &QUICK);
    wait_applied(&mut second.client());
    assert_eq!(must(&mut second.client(), "GET b").text(), "new");
}

#[test]
fn a_drop_that_a_second_shard_repeats_deletes_no_keys_of_a_temporary_index() {
    let folder = TempDir::new().unwrap();
    let archive = text(folder.path());
    let (first, second) = (two_shards(Launch::eagledb()), one_shard(standby()));
    let mut client = first.nodes[0].client();
    must_run(&mut client, "HSET b title sky");
    must_run(&mut client, "FT.CREATE i SCHEMA title TEXT");
    let _archiver = start_archiver(&first.nodes[0], archive, &[]);
    let mut follower = start_follower(&second, archive, &[]);
    follower.wait_said("The standby has 1 key");
    must_run(&mut client, "FT.DROPINDEX i");
    must_run(&mut client, "FT.CREATE i TEMPORARY 9000 SCHEMA title TEXT");
    wait_applied(&mut second.client());
    assert_same(&facts(primaries(&first)), &facts([second.client()]));
}
