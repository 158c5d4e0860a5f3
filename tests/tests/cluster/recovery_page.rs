//! Runs the procedures in `recovery.md`, `passwords.md` and `latency.md` exactly as the pages give them. Only ports and folders are
//! replaced.

use crate::lossless::{serve, served, state};
use eagledb_tests::damage::{flip_text, reboot};
use eagledb_tests::disk::Disk;
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Launch, Server, admin, wait_until};

const PAGE: Page = Page("recovery.md");

fn node() -> Launch {
    let launch = Preset::Durable.launch().cluster_node(3000);
    launch.option("repl-diskless-sync-delay", "0")
}

/// Returns a `Reader` that replaces the page's `ports` with the ports of `servers`, and the page's data directory with that of the first
/// server.
fn reader_of(ports: &[&'static str], servers: &[Server]) -> Reader {
    let mut reader = Reader::new(&[], &[]);
    for (port, server) in ports.iter().zip(servers) {
        reader.replace(port, server.port());
    }
    reader.replace("/var/lib/eagledb", servers[0].dir().display());
    reader
}

/// A primary and two synchronous replicas whose files have the key `order`.
fn three_nodes() -> Vec<Server> {
    let mut nodes = Vec::from_iter((0..3).map(|_| node().start()));
    let addresses = Vec::from_iter(nodes.iter().map(Server::address));
    let mut line = vec!["cluster", "create", "--replicas", "2", "--yes"];
    line.extend(addresses.iter().map(String::as_str));
    admin::run(&line).success();
    nodes.sort_by_cached_key(|node| node.client().info("role") != "master");
    wait_until("three copies", LONG, || {
        nodes[1..].iter().all(|node| state(node) == "synchronous")
            && nodes[0].client().cluster_info("cluster_lossless_voters") == "settled"
    });
    let mut client = nodes[0].client();
    client.call(&["SET", "order", "paid"]).assert_ok();
    client.call(&["WAITAOF", "1", "2", "0"]).assert_no_error();
    nodes
}

fn order(nodes: &[Server]) -> String {
    crate::lost_data::served_by_any(nodes, &["GET", "order"]).text()
}

#[test]
fn three_nodes_return_after_a_power_cut() {
    let mut nodes = three_nodes();
    let reader = reader_of(&["7000"], &nodes);
    for node in &mut nodes {
        node.kill9();
        reboot(&node.dir().join("eagle.pool"));
    }
    nodes.iter_mut().rev().for_each(Server::start);
    reader.follow(&PAGE.block("wait for the cluster"));
    assert_eq!(order(&nodes), "paid");
    let has_old_pool = || {
        let health = nodes[0].client().call(&["INFO", "health"]);
        health.text().contains("eagle.pool.unclean-")
    };
    wait_until("the old pool to be listed", LONG, has_old_pool);
    reader.follow(&PAGE.block("delete the old pool"));
    wait_until("the old pool to be gone", LONG, || !has_old_pool());
}

#[test]
fn a_server_resumes_after_a_full_disk() {
    let Some(disk) = Disk::mount("200m") else {
        return;
    };
    let dir = disk.dir().display().to_string();
    let servers = [Preset::Durable.launch().option("dir", &dir).start()];
    let (reader, mut client) = (reader_of(&["6379"], &servers), servers[0].client());
    disk.fill();
    let (value, mut count) = ("v".repeat(10_000), 0);
    wait_until("a refusal", LONG, || {
        count += 1;
        let reply = client.call(&["SET", &count.to_string(), &value]);
        reply.error().is_some()
    });
    let said = reader.follow(&PAGE.block("look at a full disk"));
    assert!(said.contains("advice_"), "{said}");
    disk.empty();
    reader.follow(&PAGE.block("resume after a full disk"));
    client.call(&["SET", "new", &value]).assert_ok();
    assert!(client.call(&["DBSIZE"]).int() >= count);
}

#[test]
fn a_corrupt_pool_is_salvaged() {
    let mut servers = [Launch::eagledb().option("save", "").start()];
    let (reader, server) = (reader_of(&[], &servers), &mut servers[0]);
    let filling = "x".repeat(20_000);
    for (key, text) in [("first", "sound"), ("second", "to-be-damaged")] {
        let value = format!("{filling}{text}{filling}");
        server.client().call(&["SET", key, &value]).assert_ok();
    }
    assert!(server.stop().success());
    flip_text(&server.dir().join("eagle.pool"), "to-be-damaged");
    reader.follow(&PAGE.block("salvage a pool"));
    assert!(reader.run("cat lost.txt").contains("second"));
    server.start();
    let keys = server.client().call(&["KEYS", "*"]);
    assert_eq!(
        Vec::from_iter(keys.items().iter().map(|it| it.text())),
        ["first"]
    );
}

#[test]
fn a_lost_primary_is_replaced() {
    let mut nodes = three_nodes();
    nodes.push(node().start());
    let reader = reader_of(&["7000", "7001", "7002", "7003"], &nodes);
    nodes[0].kill9();
    assert_eq!(order(&nodes[1..3]), "paid");
    wait_until("the node to count as failed", LONG, || {
        let lines = nodes[1].client().call(&["CLUSTER", "NODES"]);
        lines.text().contains(",fail ")
    });
    reader.follow(&PAGE.block("replace a lost node"));
    assert_eq!(nodes[3].client().call(&["DBSIZE"]).int(), 1);
}

#[test]
fn the_last_of_three_nodes_goes_on() {
    let mut nodes = three_nodes();
    let reader = reader_of(&["7000", "7001"], &nodes);
    nodes[2].kill9();
    nodes[0].kill9();
    reader.follow(&PAGE.block("take over"));
    reader.follow(&PAGE.block("forget the lost nodes"));
    assert_eq!(served(&nodes[1], &["GET", "order"]).text(), "paid");
    serve(&nodes[1], &["SET", "order", "sent"]);
}

#[test]
fn a_password_changes_without_a_lockout() {
    let page = Page("passwords.md");
    let launch = node().config_file("requirepass old-password\n");
    let mut nodes = Vec::from_iter((0..3).map(|_| launch.clone().settle()));
    let seeds = Vec::from_iter(nodes.iter().map(Server::address)).join(" ");
    for node in &mut nodes {
        node.set_option("cluster-form", &format!("1 2 {seeds}"));
        node.start();
    }
    let reader = reader_of(&["7000"], &nodes);
    let wait_accepted = |expected: [bool; 2]| {
        wait_until("all nodes to have the passwords", LONG, || {
            let accepts =
                |node: &Server, word| node.client().call(&["AUTH", word]).error().is_none();
            (nodes.iter()).all(|it| {
                ["old-password", "new-password"].map(|word| accepts(it, word)) == expected
            })
        });
    };
    let well =
        "REDISCLI_AUTH=old-password eagledb cluster status --port 7000 # until it says all well";
    reader.follow(&[well.to_owned()]);
    reader.follow(&page.block("add a password"));
    wait_accepted([true, true]);
    reader.follow(&page.block("use the new password"));
    reader.follow(&page.block("remove the old password"));
    wait_accepted([false, true]);
    let warned = "REDISCLI_AUTH=new-password redis-cli -p 7000 info health # until it says is no password of the user default";
    reader.follow(&[warned.to_owned()]);
    reader.follow(&page.block("set requirepass everywhere"));
    wait_accepted([false, true]);
}

#[test]
fn a_slow_command_is_found() {
    let (page, servers) = (Page("latency.md"), [Preset::Durable.launch().start()]);
    let reader = reader_of(&["6379"], &servers);
    servers[0]
        .client()
        .call(&["DEBUG", "SLEEP", "0.02"])
        .assert_ok();
    assert!(
        reader
            .follow(&page.block("ask the health report"))
            .contains("health_status")
    );
    let slow = page.block("look for slow commands");
    assert!(reader.follow(&slow[..1]).contains("SLEEP"));
    assert!(
        reader
            .follow(&slow[1..])
            .contains("latency_percentiles_usec_debug")
    );
    let waits = reader.follow(&page.block("look for waits"));
    for field in [
        "lock_wait_usec",
        "pool_disk_wait_usec",
        "pool_reclaimed_bytes",
    ] {
        assert!(waits.contains(field), "{waits}");
    }
}
