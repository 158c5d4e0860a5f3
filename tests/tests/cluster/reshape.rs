//! `eagledb cluster create`, `add`, `remove`, `replace` and `rebalance`, while clients write and processes are killed.

use eagledb_tests::admin::{self, Running};
use eagledb_tests::cluster::NODE_TIMEOUT_MS;
use eagledb_tests::ledger::Ledger;
use eagledb_tests::replicas::LONG;
use eagledb_tests::routed::key_slot;
use eagledb_tests::tool::Finished;
use eagledb_tests::{
    Certificates, Client, Cluster, Launch, Peer, Reply, Server, moves, wait_for, wait_until,
};
use rustix::process::Signal;
use std::collections::BTreeSet;

/// A node timeout that no test reaches.
const NEVER_MS: u32 = 300_000;
const PASSWORD: &str = "open-sesame";

fn start(launch: Launch) -> Server {
    let launch = launch.option("repl-diskless-sync-delay", "0");
    launch.cluster_node(NEVER_MS).start()
}

fn empty_nodes(count: usize) -> Cluster {
    Cluster {
        nodes: (0..count).map(|_| start(Launch::eagledb())).collect(),
    }
}

/// Runs `eagledb cluster LINE`.
fn run(line: &str) -> Finished {
    admin::run(&words(&format!("cluster {line}")))
}

/// Starts `eagledb cluster LINE`.
fn begin(line: &str) -> Running {
    Running::start(&words(&format!("cluster {line}")))
}

fn kill(command: Running) {
    command.signal(Signal::KILL);
    command.finish();
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn listed<'a>(nodes: impl IntoIterator<Item = &'a Server>) -> String {
    let addresses: Vec<String> = nodes.into_iter().map(Server::address).collect();
    addresses.join(" ")
}

fn call(node: &Server, line: &str) -> Reply {
    node.client().call(&words(line))
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("list:{number}")).collect()
}

fn slot_counts(cluster: &Cluster) -> Vec<usize> {
    let mut counts: Vec<usize> = (0..cluster.nodes.len())
        .map(|node| cluster.slots_of(node))
        .collect();
    counts.sort_unstable();
    counts
}

#[track_caller]
fn check_says(said: &str, words: &str) {
    assert!(said.contains(words), "no {words:?} in:\n{said}");
}

/// Runs a command until it has started a migration that `targets` hold up, and kills it then. Returns the migration's source
/// and target.
fn kill_amid_a_move(cluster: &Cluster, line: &str, targets: &[Server]) -> (usize, usize) {
    for target in targets {
        call(target, "CLIENT PAUSE 300000 WRITE").assert_ok();
    }
    let mut command = begin(line);
    command.wait_said("] Move");
    let ends = wait_for("a migration to start", LONG, || {
        let source =
            |node: &Server| !moves::are_over(node) && moves::field(node, "operation") == "EXPORT";
        let source = cluster.nodes.iter().position(source)?;
        let target = moves::field(&cluster.nodes[source], "target_node");
        Some((source, (0..).find(|node| cluster.id(*node) == target)?))
    });
    kill(command);
    ends
}

fn unpause(nodes: &[Server]) {
    nodes
        .iter()
        .for_each(|node| call(node, "CLIENT UNPAUSE").assert_ok());
}

#[test]
fn three_shards_become_six_and_then_two_amid_kills() {
    let mut cluster = empty_nodes(6);
    let seed = cluster.nodes[0].port();
    run(&format!("create {} --yes", listed(&cluster.nodes[..3]))).success();
    let mut ledger = Ledger::start(seed, keys(60), Client::connect);

    let add = format!("add {} -p {seed}", listed(&cluster.nodes[3..]));
    let (source, target) = kill_amid_a_move(&cluster, &format!("{add} --yes"), &cluster.nodes[3..]);
    let (from, to) = (
        cluster.nodes[source].address(),
        cluster.nodes[target].address(),
    );
    let plan = run(&format!("{add} --dry-run")).success();
    let first = plan.lines().find(|line| line.contains(" 1. ")).unwrap();
    check_says(first, &format!("from {from} to {to}, atomically"));
    cluster.nodes[target].kill9();
    cluster.nodes[target].start();
    unpause(&cluster.nodes);
    run(&format!("{add} --yes")).success();
    assert_eq!(slot_counts(&cluster), [2730, 2730, 2731, 2731, 2731, 2731]);
    check_says(&run(&add).success(), "nothing to do");
    ledger.resume();

    let remove = format!("remove {} -p {seed} --yes", listed(&cluster.nodes[2..]));
    let (source, _) = kill_amid_a_move(&cluster, &remove, &cluster.nodes[..2]);
    cluster.nodes[source].kill9();
    unpause(&cluster.nodes[..2]);
    cluster.nodes[source].start();
    check_says(&run(&remove).success(), "2 nodes in 2 shards");
    assert_eq!(slot_counts(&cluster), [0, 0, 0, 0, 8192, 8192]);
    for node in &cluster.nodes[2..] {
        assert_eq!(node.client().cluster_info("cluster_known_nodes"), "1");
    }
    check_says(&run(&remove).success(), "nothing to do");
    ledger.resume();
    ledger.check();
}

#[test]
fn a_command_stops_soon_if_its_target_stays_down() {
    let mut nodes = empty_nodes(2).nodes;
    run(&format!("create {} --yes", nodes[0].address())).success();
    call(&nodes[0], "DEBUG SLOTMIGRATION PREVENT-PAUSE 1").assert_ok();
    let command = begin(&format!(
        "add {} -p {} --yes",
        nodes[1].address(),
        nodes[0].port()
    ));
    moves::wait_state(&nodes[0], "waiting-to-pause");
    for (node, flag) in nodes.iter().zip([" flags=E ", " flags=i "]) {
        check_says(&call(node, "CLIENT LIST").text(), flag);
    }
    nodes[1].kill9();
    let said = command.finish().failure();
    check_says(&said, "This node is down");
    assert!(!moves::are_over(&nodes[0]), "the source still retries");
    assert!(!call(&nodes[0], "CLIENT LIST").text().contains(" flags=E "));
}

#[test]
fn a_dead_machine_is_replaced_amid_kills() {
    // Only the replica of the dead primary may be elected: a failover by mistake, on a busy machine, may lose writes.
    let in_zone = |zone| {
        let launch = Launch::eagledb().option("availability-zone", zone);
        start(launch.option("cluster-replica-no-failover", "yes"))
    };
    let mut nodes: Vec<Server> = ["a", "a", "b", "b", "c", "c", "c", "c"].map(in_zone).into();
    let seed = nodes[0].port();
    run(&format!(
        "create {} --replicas 1 --yes",
        listed(&nodes[..6])
    ))
    .success();
    let primary_of = |nodes: &[Server], replica: usize| {
        let port = nodes[replica].client().info("master_port");
        nodes
            .iter()
            .position(|node| node.port().to_string() == port)
            .unwrap()
    };
    for replica in [1, 3, 5] {
        assert_ne!(primary_of(&nodes, replica) / 2, replica / 2, "the zone");
    }
    let heir = [1, 3]
        .into_iter()
        .find(|replica| primary_of(&nodes, *replica) == 4)
        .unwrap();

    // Replication is asynchronous, so the machine dies when its replica has all acknowledged writes.
    let mut ledger = Ledger::start(seed, keys(60), Client::connect);
    ledger.pause();
    let offset = |node: &Server| {
        node.client()
            .info_number("replication", "master_repl_offset")
    };
    let written = offset(&nodes[4]);
    wait_until("the replica to catch up", LONG, || {
        offset(&nodes[heir]) >= written
    });
    nodes[4].kill9();
    nodes[5].kill9();
    ledger.go_on();
    call(&nodes[heir], "CONFIG SET cluster-replica-no-failover no").assert_ok();
    for node in nodes.iter_mut().filter(|node| node.is_running()) {
        let timeout = NODE_TIMEOUT_MS.to_string();
        node.set_option("cluster-node-timeout", &timeout);
        call(node, &format!("CONFIG SET cluster-node-timeout {timeout}")).assert_ok();
        // The command cannot get past the synchronisation before it is killed.
        call(node, "CONFIG SET repl-diskless-sync-delay 300").assert_ok();
    }

    let (old, new) = (listed(&nodes[4..6]), listed(&nodes[6..]));
    let replace = format!("replace {old} --with {new} -p {seed} --yes");
    let mut command = begin(&replace);
    command.wait_said("] Make");
    wait_until("a new node to become a replica", LONG, || {
        nodes[6].client().info("role") == "slave"
    });
    kill(command);
    nodes[6].kill9();
    nodes[6].start();
    for node in &nodes[..4] {
        call(node, "CONFIG SET repl-diskless-sync-delay 0").assert_ok();
    }
    check_says(&run(&replace).success(), "6 nodes in 3 shards");

    let replicas = [1, 3, 6, 7].into_iter().filter(|node| *node != heir);
    let served: BTreeSet<usize> = replicas.map(|node| primary_of(&nodes, node)).collect();
    assert_eq!(served, BTreeSet::from([0, 2, heir]));
    ledger.resume();
    ledger.check();
}

#[test]
fn redis_and_valkey_take_part_with_a_password_and_tls() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let certificates = Certificates::make();
    let guarded = |launch: Launch| {
        let launch = launch
            .tls(&certificates)
            .option("tls-cluster", "yes")
            .option("tls-replication", "yes");
        start(
            launch
                .option("requirepass", PASSWORD)
                .option("masterauth", PASSWORD),
        )
    };
    let nodes = [
        Launch::eagledb(),
        Launch::redis(),
        valkey,
        Launch::eagledb(),
    ]
    .map(guarded);
    let [eagledb, redis, valkey, spare] = &nodes;
    let login = format!(
        "{} --pass {PASSWORD} --yes",
        certificates.cli_args().join(" ")
    );
    let run = |line: String| run(&format!("{line} {login}")).success();
    let connect = move |port| {
        let mut client = Client::connect_tls(port, &certificates)?;
        client.try_call(&["AUTH", PASSWORD]).map(|_| client)
    };
    let call = |node: &Server, words: &[&str]| {
        let mut client = node.client();
        client.call(&["AUTH", PASSWORD]).assert_ok();
        client.call(words)
    };

    // Valkey has few slots, so that few move key by key.
    for (node, first, last) in [
        (eagledb, "0", "8159"),
        (valkey, "8160", "8223"),
        (redis, "8224", "16383"),
    ] {
        call(node, &["CLUSTER", "ADDSLOTSRANGE", first, last]).assert_ok();
    }
    run(format!("create {}", listed(&nodes[..3])));
    let library =
        "#!lua name=greetings\nredis.register_function('hello', function() return 'hi' end)";
    call(valkey, &["FUNCTION", "LOAD", library]).text();
    let mut lists = keys(8000);
    lists.retain(|key| (8160..8224).contains(&key_slot(key.as_bytes())));
    lists.extend(["{foo}moved", "{foo}left", "bar"].map(str::to_owned));
    let mut ledger = Ledger::start(eagledb.port(), lists, connect);

    // A move that was killed halfway.
    let id = |node| call(node, &["CLUSTER", "MYID"]).text();
    call(
        eagledb,
        &["CLUSTER", "SETSLOT", "12182", "IMPORTING", &id(redis)],
    )
    .assert_ok();
    call(
        redis,
        &["CLUSTER", "SETSLOT", "12182", "MIGRATING", &id(eagledb)],
    )
    .assert_ok();
    let migrate = format!(
        "MIGRATE 127.0.0.1 {} {{foo}}moved 0 60000 AUTH {PASSWORD}",
        eagledb.port()
    );
    assert_eq!(call(redis, &words(&migrate)).error(), None);

    let said = run(format!("remove {} -p {}", valkey.address(), eagledb.port()));
    let [ours, theirs, leaving] = [eagledb, redis, valkey].map(Server::address);
    check_says(
        &said,
        &format!("1. Move 1 slot (12182) from {theirs} to {ours}, key by key"),
    );
    check_says(&said, &format!("from {leaving} to {ours}, atomically"));
    check_says(&said, &format!("from {ours} to {theirs}, key by key"));
    for node in [eagledb, redis] {
        assert_eq!(call(node, &["FCALL", "hello", "0"]).text(), "hi");
        assert!(
            !call(node, &["CLUSTER", "NODES"]).text().contains('['),
            "an open slot"
        );
    }

    let said = run(format!(
        "replace {theirs} --with {} -p {}",
        spare.address(),
        eagledb.port()
    ));
    check_says(
        &said,
        &format!("Fail over from {theirs} to {}", spare.address()),
    );
    assert_eq!(call(redis, &["DBSIZE"]).int(), 0);
    ledger.resume();
    ledger.check();
}

#[test]
fn shards_are_evened_out_by_bytes_and_by_load() {
    let cluster = empty_nodes(2);
    let [first, second] = [0, 1].map(|node| &cluster.nodes[node]);
    run(&format!("create {} --yes", listed(&cluster.nodes))).success();
    let rebalance = |options: &str| run(&format!("rebalance -p {} {options}", first.port()));
    let mut own = keys(200);
    own.retain(|key| key_slot(key.as_bytes()) < 8192);
    let (mut client, value) = (first.client(), "v".repeat(1000));
    for key in &own[..60] {
        client.call(&["SET", key, &value]).assert_ok();
    }
    let key_counts = || [first, second].map(|node| call(node, "DBSIZE").int());

    check_says(&rebalance("").success(), "nothing to do");
    check_says(
        &rebalance("--by bytes --dry-run").success(),
        "Nothing was changed",
    );
    assert_eq!(rebalance("--by bytes").in_time().code, 3, "declined");
    assert_eq!(cluster.slots_of(0), 8192);
    rebalance("--by bytes --yes").success();
    wait_until("the source to delete its keys", LONG, || {
        key_counts().iter().sum::<i64>() == 60
    });
    assert!(
        key_counts().iter().all(|keys| (27..=33).contains(keys)),
        "{:?}",
        key_counts()
    );
    check_says(&rebalance("--by bytes").success(), "nothing to do");

    check_says(
        &rebalance("--by load").failure(),
        "CONFIG SET cluster-slot-stats-enabled yes",
    );
    for node in &cluster.nodes {
        call(node, "CONFIG SET cluster-slot-stats-enabled yes").assert_ok();
    }
    // One slot has all the load, however long its commands take on a busy machine.
    let mut ledger = Ledger::start(first.port(), vec!["foo".to_owned()], Client::connect);
    let said = wait_for("a measurement that sees a write", LONG, || {
        let finished = rebalance("--by load --measure-for 1 --dry-run");
        (!finished.text.contains("no command has used a key")).then(|| finished.success())
    });
    check_says(&said, "in 1 slot (12182), a single slot weighs more");
    ledger.check();
}

#[test]
fn nodes_that_would_lose_data_are_refused() {
    let mut cluster = empty_nodes(3);
    let (other, single) = (Launch::eagledb().start_alone(), Launch::eagledb().start());
    call(&other, "SET foo bar").assert_ok();
    let [first, second, empty] = [0, 1, 2].map(|node| cluster.nodes[node].address());
    let (used, seed) = (other.address(), format!("-p {}", cluster.nodes[0].port()));
    let refuses = |line: String, cause: &str| {
        let said = run(&format!("{line} --yes")).failure();
        check_says(&said, cause);
        check_says(&said, "Nothing was changed.");
    };
    refuses(format!("create {first} {used}"), "has 16384 slots");
    refuses(format!("create {first} {first}"), "is named twice");
    refuses(
        format!("create {first} {}", single.address()),
        "is not a cluster node",
    );
    refuses(format!("rebalance {seed}"), "knows no node that has slots");
    run(&format!("create {first} {second} --yes")).success();

    refuses(
        format!("create {first} {empty}"),
        "belongs to a cluster with 1 other node",
    );
    refuses(
        format!("add {used} {seed}"),
        "belongs to a shard of another cluster",
    );
    refuses(
        format!("remove {used} {seed}"),
        "is not a node of this cluster",
    );
    call(&other, "CLUSTER DELSLOTSRANGE 0 16383").assert_ok();
    refuses(
        format!("add {used} {seed}"),
        "has 1 key; a new node must be empty",
    );
    refuses(
        format!("replace {second} --with {used} {seed}"),
        "has 1 key",
    );
    refuses(
        format!("replace {first} {second} --with {empty} {seed}"),
        "one new node for each",
    );
    refuses(
        format!("remove {first} {second} {seed}"),
        "no shard would be left",
    );
    cluster.nodes[1].kill9();
    refuses(
        format!("remove {second} {seed}"),
        "has the only copy of 8192 slots",
    );
    refuses(
        format!("replace {second} --with {empty} {seed}"),
        "has the only copy",
    );

    assert_eq!(call(&other, "DBSIZE").int(), 1);
    assert_eq!(
        cluster.nodes[0]
            .client()
            .cluster_info("cluster_known_nodes"),
        "2"
    );
}
