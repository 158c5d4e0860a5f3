//! `eagledb cluster start` from the view of somebody who tries it out.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use eagledb_tests::admin::{self, Running};
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::port::Port;
use eagledb_tests::preset::{self, Preset, Rotation};
use eagledb_tests::tls::Certificates;
use eagledb_tests::{Client, KEYS_OF_ALL, RoutedClient, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const LONG: Duration = Duration::from_secs(60);
const PAGE: Page = Page("clusters.md");

/// A cluster that runs in the foreground.
struct LocalCluster(Running);

impl LocalCluster {
    fn start(dir: &Path, base: u16, options: &[&str]) -> LocalCluster {
        let line = [
            &["cluster", "start", "--dir", dir.to_str().unwrap()],
            options,
        ]
        .concat();
        let mut local = LocalCluster(Running::start(&line));
        local.wait_said(&format!("redis-cli -c -p {base}"));
        local.wait_said("Ctrl-C stops the cluster");
        local
    }

    fn wait_said(&mut self, words: &str) {
        self.0.wait_said(words);
    }

    fn stop_by(self, signal: Signal) -> String {
        self.0.signal(signal);
        self.0.finish().success()
    }
}

/// Runs `eagledb cluster ORDER --dir DIR`.
fn order(dir: &Path, order: &[&str]) -> eagledb_tests::tool::Finished {
    admin::run(&[&["cluster"], order, &["--dir", dir.to_str().unwrap()]].concat())
}

/// The options of the `eagledb cluster start` in a block of the page.
fn options_in(block: &[String]) -> Vec<&str> {
    let words = block[0].split_whitespace().skip(3);
    words.take_while(|word| *word != "#").collect()
}

/// Returns `options`, followed by the arguments that give the nodes the test's preset.
fn with_preset<'a>(options: &[&'a str]) -> Vec<&'a str> {
    [options, &["--", "--preset", preset::chosen().name()]].concat()
}

fn process_of(client: &mut Client) -> Pid {
    Pid::from_raw(client.info("process_id").parse().unwrap()).unwrap()
}

fn assert_all_ended(ports: &[Port]) {
    for port in ports {
        let is_up = Client::connect(port.number()).is_ok();
        assert!(!is_up, "the node at {} was left running", port.number());
    }
}

#[test]
fn one_command_starts_a_cluster_and_finds_its_data_again() {
    let ports = Port::claim_row(3);
    let base = ports[0].number();
    let dir = TempDir::new().unwrap();
    let port = base.to_string();
    // From the second start on, the options are read from the folder.
    let rounds = [
        (&["--nodes", "3", "--base-port", &port][..], Signal::INT),
        (&[], Signal::HUP),
        (&[], Signal::TERM),
    ];
    for (round, (options, end)) in (1..).zip(rounds) {
        let local = LocalCluster::start(dir.path(), base, options);
        let mut client = Client::connect(base).unwrap();
        assert_eq!(client.cluster_info("cluster_state"), "ok");
        assert_eq!(client.cluster_info("cluster_known_nodes"), "3");
        let mut routed = RoutedClient::new(base);
        for key in ["bar", "world", "foo"] {
            assert_eq!(routed.call(&["INCR", key]).unwrap().int(), round);
        }
        local.stop_by(end);
        assert_all_ended(&ports);
    }
}

#[test]
fn a_replica_takes_over_from_a_node_that_is_killed() {
    let ports = Port::claim_row(6);
    let base = ports[0].number();
    let dir = TempDir::new().unwrap();
    let port = base.to_string();
    let options = ["--replicas", "1", "--base-port", &port];
    let fast = [&options[..], &["--", "--cluster-node-timeout", "2000"]].concat();
    let mut local = LocalCluster::start(dir.path(), base, &fast);
    for replica in &ports[3..] {
        let mut client = Client::connect(replica.number()).unwrap();
        assert_eq!(client.info("role"), "slave");
        assert_eq!(client.info("master_link_status"), "up");
    }
    let mut routed = RoutedClient::new(base);
    // A key that belongs to the first node.
    routed
        .call(&["SET", "bar", "kept"])
        .unwrap()
        .assert_no_error();
    let mut first = Client::connect(base).unwrap();
    assert_eq!(first.call(&["WAIT", "1", "60000"]).int(), 1);
    order(dir.path(), &["stop", &port, "--kill"]).success();
    local.wait_said("The others keep running");
    let successor = ports[3].number();
    wait_until("the replica to take over", LONG, || {
        let mut client = Client::connect(successor).unwrap();
        client.info("role") == "master" && client.cluster_info("cluster_state") == "ok"
    });
    let mut client = Client::connect(successor).unwrap();
    assert_eq!(client.call(&["GET", "bar"]).text(), "kept");
    local.stop_by(Signal::INT);

    // The killed node must come back as a replica.
    let local = LocalCluster::start(dir.path(), base, &[]);
    let status = admin::run(&["cluster", "status", "--port", &port]).success();
    assert!(status.starts_with("cluster_state:ok, 16384 of 16384 slots served"));
    // Warnings may follow the table.
    let rows = status.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        words.next()?.starts_with("127.").then(|| words.next())?
    });
    let nodes = |role: &str| rows.clone().filter(|said| *said == role).count();
    assert_eq!((nodes("primary"), nodes("replica")), (3, 3), "{status}");
    wait_until("the killed node to follow", LONG, || {
        let mut client = Client::connect(base).unwrap();
        client.info("role") == "slave" && client.info("master_link_status") == "up"
    });
    local.stop_by(Signal::INT);
    assert_all_ended(&ports);
}

#[test]
fn a_cluster_that_has_lost_a_directory_keeps_running_for_its_repair() {
    let ports = Port::claim_row(3);
    let base = ports[0].number();
    let dir = TempDir::new().unwrap();
    let port = base.to_string();
    LocalCluster::start(dir.path(), base, &["--base-port", &port]).stop_by(Signal::INT);
    fs::remove_dir_all(dir.path().join(&port)).unwrap();
    // Start the cluster again without the first node's directory. The advice that the command prints must name a node that still knows the
    // cluster.
    let local = LocalCluster::start(dir.path(), base + 1, &[]);
    let mut client = Client::connect(base + 1).unwrap();
    assert_eq!(client.cluster_info("cluster_known_nodes"), "3");
    let said = local.stop_by(Signal::INT);
    assert!(said.contains("NOT READY"), "{said}");
    assert_all_ended(&ports);
}

#[test]
fn a_stop_of_all_nodes_begins_no_failover() {
    let ports = Port::claim_row(6);
    let base = ports[0].number();
    let dir = TempDir::new().unwrap();
    let port = base.to_string();
    let options = [
        "--base-port",
        &port,
        "--replicas",
        "1",
        "--",
        "--preset",
        "durable",
    ];
    LocalCluster::start(dir.path(), base, &options).stop_by(Signal::INT);
    let log = fs::read_to_string(dir.path().join(port).join("eagledb.log")).unwrap();
    assert!(log.contains("ready to exit"), "{log}");
    for attempt in ["failover before exiting", "failover on shutdown"] {
        assert!(!log.contains(attempt), "{log}");
    }
}

fn refusal(dir: &Path, options: &[&str]) -> String {
    let finished = admin::run(
        &[
            &["cluster", "start", "--dir", dir.to_str().unwrap()],
            options,
        ]
        .concat(),
    );
    assert_eq!(finished.code, 1, "{}", finished.text);
    finished.text
}

#[test]
fn what_stands_in_the_way_is_named_and_leaves_nothing_behind() {
    let ports = Port::claim_row(3);
    let (base, other) = (ports[0].number(), Port::claim_row(2));
    let dir = TempDir::new().unwrap();
    let folder = dir.path().join("cluster");
    let first = base.to_string();
    let options = ["--base-port", &first];
    let taken = TcpListener::bind(("127.0.0.1", ports[1].number())).unwrap();
    let said = refusal(&folder, &options);
    let wanted = format!("port {} is in use", ports[1].number());
    assert!(
        said.contains(&wanted) && said.contains("--base-port"),
        "{said}"
    );
    assert!(!folder.exists());

    // The failed start must not prevent another cluster from starting in the same folder.
    let elsewhere = other[0].number().to_string();
    let options = ["--nodes", "2", "--base-port", &elsewhere];
    let local = LocalCluster::start(&folder, other[0].number(), &options);
    let said = refusal(&folder, &[]);
    assert!(said.contains("is running already"), "{said}");
    let said = refusal(&folder, &["--nodes", "3"]);
    assert!(said.contains("holds a cluster of 2 nodes"), "{said}");
    local.stop_by(Signal::INT);
    drop(taken);
}

#[test]
fn nodes_with_a_password_form_a_cluster_and_never_show_it() {
    const PASSWORD: &str = "open \"sesame\"";
    let ports = Port::claim_row(2);
    let (base, dir) = (ports[0].number(), TempDir::new().unwrap());
    let port = base.to_string();
    let shape = [
        "--nodes",
        "1",
        "--replicas",
        "1",
        "--base-port",
        &port,
        "--",
    ];
    let options = ["--requirepass", PASSWORD, "--set-proc-title", "no"];
    let local = LocalCluster::start(dir.path(), base, &[&shape[..], &options].concat());
    let mut processes = vec![local.0.pid()];
    for port in &ports {
        let mut client = Client::connect(port.number()).unwrap();
        assert!(client.call(&["PING"]).expect_error().starts_with("NOAUTH"));
        client.call(&["AUTH", PASSWORD]).assert_ok();
        assert!(port.number() == base || client.info("master_link_status") == "up");
        processes.push(process_of(&mut client));
    }
    for process in processes {
        let line =
            fs::read_to_string(format!("/proc/{}/cmdline", process.as_raw_nonzero())).unwrap();
        assert!(
            line.contains("eagledb") && !line.contains("sesame"),
            "{line}"
        );
    }
    let status = ["cluster", "status", "-p", &port];
    assert!(admin::run(&status).failure().contains("REDISCLI_AUTH"));
    admin::run(&[&status[..], &["--password", PASSWORD]].concat()).success();
    assert!(!local.stop_by(Signal::INT).contains("sesame"));

    // A login that this command cannot know ends the start at once, with the way out.
    let users = [
        "--", "--user", "default", "on", ">other", "~*", "&*", "+@all",
    ];
    assert!(refusal(dir.path(), &users).contains("REDISCLI_AUTH or give --pass"));
    assert_all_ended(&ports);
    LocalCluster::start(
        dir.path(),
        base,
        &[&["--pass", "other"], &users[..]].concat(),
    )
    .stop_by(Signal::INT);
    let said = refusal(dir.path(), &["--", "--requirepass", "two", "sesames"]);
    assert!(
        said.contains("--requirepass") && !said.contains("sesame"),
        "{said}"
    );
}

#[test]
fn a_node_that_ends_takes_no_other_along_and_comes_back() {
    let ports = Port::claim_row(3);
    let (base, dir) = (ports[0].number(), TempDir::new().unwrap());
    // Longer than the path of a socket may be.
    let dir = &dir.path().join("long name ".repeat(12));
    let (first, second) = (base.to_string(), (base + 1).to_string());
    let mut local = LocalCluster::start(dir, base, &["--base-port", &first]);
    let connect = |port| Client::connect(port).unwrap();
    let has_its_key = || {
        let mut client = RoutedClient::new(base);
        assert_eq!(
            client.call(&["GET", KEYS_OF_ALL[1]]).unwrap().text(),
            "kept"
        );
    };
    connect(base + 1)
        .call(&["SET", KEYS_OF_ALL[1], "kept"])
        .assert_ok();
    let others = [base, base + 2].map(|port| process_of(&mut connect(port)));

    kill_process(process_of(&mut connect(base + 1)), Signal::KILL).unwrap();
    local.wait_said(&format!("{second} has ended (signal: 9"));
    local.wait_said(&format!("{second} is up again"));
    has_its_key();

    let _ = connect(base + 1).try_call(&["SHUTDOWN"]);
    local.wait_said(&format!("cluster restart {second}"));
    assert_all_ended(&ports[1..2]);
    order(dir, &["restart", &second]).success();
    has_its_key();

    // It cannot start while its nodes.conf is damaged.
    let nodes_conf = dir.join(&second).join("nodes.conf");
    let process = process_of(&mut connect(base + 1));
    kill_process(process, Signal::STOP).unwrap();
    eagledb_tests::wait_stopped(process);
    fs::rename(&nodes_conf, dir.join("kept.conf")).unwrap();
    fs::write(&nodes_conf, "damaged\n").unwrap();
    kill_process(process, Signal::KILL).unwrap();
    local.wait_said("corrupted cluster config file");
    local.wait_said("It is left down");
    assert!(
        order(dir, &["restart", &second])
            .failure()
            .contains("corrupted cluster config file")
    );
    assert!(
        order(dir, &["restart", "1"])
            .failure()
            .contains("no node at port 1")
    );
    assert_eq!(
        [base, base + 2].map(|port| process_of(&mut connect(port))),
        others
    );
    order(dir, &["stop"]).success();
    assert_all_ended(&ports);
    local.0.finish().success();
    assert!(
        order(dir, &["stop"])
            .failure()
            .contains("no `cluster start` is running")
    );

    let local = LocalCluster::start(dir, base, &[]);
    fs::rename(dir.join("kept.conf"), &nodes_conf).unwrap();
    order(dir, &["restart", &second]).success();
    has_its_key();
    assert!(
        local
            .stop_by(Signal::TERM)
            .contains("runs WITHOUT 1 of its 3 nodes")
    );
}

#[test]
fn nodes_that_a_killed_start_has_left_are_found() {
    let reader = Reader::new(&["7000"], &[]);
    let (base, dir) = (reader.ports[0].number(), reader.path());
    let local = LocalCluster::start(
        dir,
        base,
        &with_preset(&["--nodes", "1", "--base-port", &base.to_string()]),
    );
    let node = process_of(&mut Client::connect(base).unwrap());
    local.0.signal(Signal::KILL);
    drop(local);
    let said = refusal(dir, &[]);
    assert!(
        said.contains(&format!("`kill {}` stops it", node.as_raw_nonzero())),
        "{said}"
    );
}

/// Writes new keys through any node that answers, until `stop`. Returns those that were acknowledged.
fn write_keys(ports: &[Port], stop: &AtomicBool) -> Vec<String> {
    let mut acknowledged = Vec::new();
    let mut seeds = ports
        .iter()
        .cycle()
        .map(|port| RoutedClient::new(port.number()));
    let mut client = seeds.next().unwrap();
    for key in (0..)
        .map(|index| format!("key:{index}"))
        .take_while(|_| !stop.load(Ordering::Relaxed))
    {
        match client.call(&["SET", &key, "1"]) {
            Ok(reply) => {
                reply.assert_ok();
                acknowledged.push(key);
            }
            Err(_) => client = seeds.next().unwrap(),
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    acknowledged
}

#[test]
fn the_page_on_clusters_is_followed_and_an_upgrade_loses_nothing() {
    Rotation::of_test().first(Preset::Durable).choose();
    let ports = Port::claim_row(6);
    let base = ports[0].number();
    let mut reader = Reader::new(&[], &[]);
    reader.replace("7000", base);
    reader.replace("7003", base + 3);
    let (start, port) = (PAGE.block("start a local cluster"), base.to_string());
    let options = [options_in(&start), vec!["--base-port", &port]].concat();
    let local = LocalCluster::start(
        &reader.path().join("eagledb-cluster"),
        base,
        &with_preset(&options),
    );
    reader.follow(&PAGE.block("look at a cluster"));
    let of_each = |field: &str| -> Vec<String> {
        let info = |port: &Port| Client::connect(port.number()).unwrap().info(field);
        ports.iter().map(info).collect()
    };
    let (runs, roles) = (of_each("run_id"), of_each("role"));

    let upgrade = ["cluster", "upgrade", "-p", &port, "--restart", "exit 7"];
    let said = admin::run(&upgrade).failure();
    assert!(
        said.contains("exit status: 7") && said.contains("after 0 of 6 nodes"),
        "{said}"
    );
    let version = of_each("eagledb_version").remove(0);
    let said = admin::run(&[&upgrade[..], &["--to-version", &version]].concat()).success();
    assert!(said.contains("restarted 0 nodes"), "{said}");

    let stop = AtomicBool::new(false);
    let keys = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_keys(&ports, &stop));
        let upgraded = scope
            .spawn(|| reader.follow(&Page("upgrading.md").block("upgrade a local cluster")))
            .join();
        stop.store(true, Ordering::Relaxed);
        upgraded.unwrap();
        writer.join().unwrap()
    });
    assert!(of_each("run_id").iter().all(|run| !runs.contains(run)));
    assert_eq!(of_each("role"), roles);
    let mut client = RoutedClient::new(base);
    assert!(!keys.is_empty());
    for key in &keys {
        assert_eq!(client.call(&["EXISTS", key]).unwrap().int(), 1, "{key}");
    }

    reader.follow(&PAGE.block("fail over"));
    wait_until("the replica to take over", LONG, || {
        of_each("role")[3] == "master"
    });
    reader.follow(&PAGE.block("stop and restart a node"));
    local.stop_by(Signal::INT);
    assert_all_ended(&ports);
}

#[test]
fn a_primary_without_a_replica_is_upgraded_only_if_gaps_are_allowed() {
    let ports = Port::claim_row(1);
    let (base, dir) = (ports[0].number(), TempDir::new().unwrap());
    let port = base.to_string();
    let options = with_preset(&["--nodes", "1", "--base-port", &port]);
    let local = LocalCluster::start(dir.path(), base, &options);
    RoutedClient::new(base)
        .call(&["SET", "key", "kept"])
        .unwrap()
        .assert_ok();
    assert!(
        admin::run(&["cluster", "upgrade", "-p", &port])
            .failure()
            .contains("--allow-gaps")
    );
    let mut upgrade = Running::start(&["cluster", "upgrade", "-p", &port, "--allow-gaps"]);
    upgrade.wait_said(&format!("restart 127.0.0.1:{port} now"));
    order(dir.path(), &["restart", &port]).success();
    upgrade.finish().success();
    assert_eq!(
        RoutedClient::new(base)
            .call(&["GET", "key"])
            .unwrap()
            .text(),
        "kept"
    );
    local.stop_by(Signal::INT);
}

#[test]
fn a_cluster_with_tls_makes_its_certificates_and_all_commands_reach_it() {
    eagledb_tests::binary::require_openssl();
    let ports = Port::claim_row(2);
    let base = ports[0].number();
    let mut reader = Reader::new(&[], &[]);
    reader.replace("7000", base);
    let (dir, port) = (reader.path().join("eagledb-cluster"), base.to_string());
    let start = PAGE.block("start a local cluster with TLS");
    let options = [
        options_in(&start),
        vec!["--nodes", "1", "--base-port", &port],
    ]
    .concat();
    let local = LocalCluster::start(&dir, base, &with_preset(&options));
    let said = reader.follow(&[PAGE.block("connect with TLS").join("\n")]);
    assert!(said.starts_with("OK\ncluster_state:ok"), "{said}");
    for key in ["node.key", "client.key"] {
        let mode = dir
            .join("tls")
            .join(key)
            .metadata()
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o077, 0, "{key}");
    }
    // What strict clients check, and redis-cli does not.
    let strictly = "-x509_strict -purpose sslserver -verify_ip 127.0.0.1";
    reader.run(&format!(
        "cd eagledb-cluster/tls; openssl verify {strictly} -CAfile ca.crt node.crt"
    ));
    let said = local.stop_by(Signal::INT);

    // It stays with TLS, and the line that it has printed connects.
    let local = LocalCluster::start(&dir, base, &with_preset(&[]));
    let connect = said
        .lines()
        .find(|line| line.contains("redis-cli -c"))
        .unwrap();
    assert_eq!(reader.run(&format!("{connect} get foo")), "bar\n");
    let (_, tls) = connect.split_once(&format!("-p {port} ")).unwrap();
    reader.run(&format!(
        "eagledb cluster upgrade -p {port} {tls} --restart 'eagledb cluster restart $NODE_PORT'"
    ));
    reader.run(&format!("eagledb backup -h localhost -p {port} {tls} copy"));
    assert!(
        reader
            .run(&format!("eagledb restore -p {port} {tls} --replace copy"))
            .contains("Restored 1 key")
    );
    let status = |options: &[&str]| {
        admin::run(&[&["cluster", "status", "-p", &port], options].concat()).failure()
    };
    assert!(status(&[]).contains("give --tls"));
    assert!(status(&["--tls"]).contains("needs --cacert"));
    assert!(
        status(&[
            "--tls",
            "--cacert",
            dir.join("tls/ca.crt").to_str().unwrap()
        ])
        .contains("give --cert")
    );
    local.stop_by(Signal::INT);
}

#[test]
fn a_cluster_with_tls_takes_certificates_that_it_is_given() {
    let (ports, certificates, dir) = (
        Port::claim_row(1),
        Certificates::make(),
        TempDir::new().unwrap(),
    );
    let (base, given) = (ports[0].number(), certificates.cli_args());
    let port = base.to_string();
    let options = ["--nodes", "1", "--base-port", &port]
        .into_iter()
        .chain(given.iter().map(String::as_str));
    let local = LocalCluster::start(dir.path(), base, &options.collect::<Vec<_>>());
    assert_eq!(
        Client::connect_tls(base, &certificates)
            .unwrap()
            .cluster_info("cluster_state"),
        "ok"
    );
    assert!(!dir.path().join("tls").exists());
    let stranger = Certificates::make().path("ca.crt");
    let said = admin::run(&[
        "cluster", "status", "-p", &port, "--tls", "--cacert", &stranger,
    ])
    .failure();
    assert!(said.contains("certificate"), "{said}");
    local.stop_by(Signal::INT);
}
