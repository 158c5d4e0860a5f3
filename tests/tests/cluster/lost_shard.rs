//! One shard is restored alone, from a backup and from an archive, and a part of a backup does not pass for the whole.

use crate::lossless::{serve, served};
use eagledb_tests::archives::{QUICK, restore, shown, start_archiver, stop, text, wait_archived};
use eagledb_tests::cluster::Cluster;
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Server, admin, tool, wait_for, wait_until};
use std::path::Path;
use tempfile::TempDir;

const PAGE: Page = Page("recovery.md");
const KEYS: usize = 60;

fn set_all(cluster: &Cluster, value: &str) {
    let mut client = cluster.client();
    for key in 0..KEYS {
        client
            .call(&["SET", &key.to_string(), value])
            .unwrap()
            .assert_ok();
    }
}

fn values(node: &Server) -> Vec<String> {
    let mut client = node.client();
    let keys = client.call(&["KEYS", "*"]);
    let get = |key: &eagledb_tests::Reply| client.call(&["GET", &key.text()]).text();
    keys.items().iter().map(get).collect()
}

fn backup(node: &Server, path: &str) {
    admin::run(&["backup", path, "-p", &node.port().to_string()]).success();
}

fn cluster_of(preset: Preset) -> Cluster {
    let launch = || preset.launch().option("repl-diskless-sync-delay", "0");
    Cluster::create(vec![launch(), launch(), launch()])
}

#[test]
fn a_lost_shard_is_restored_and_the_others_keep_their_newer_keys() {
    for (preset, block) in [
        (Preset::Durable, PAGE.block("restore a shard")),
        (Preset::Cache, PAGE.block("restore a shard from an archive")),
    ] {
        let (mut cluster, folder) = (cluster_of(preset), TempDir::new().unwrap());
        let [monday, archive] = ["monday", "archive"].map(|name| folder.path().join(name));
        let _archiver = start_archiver(&cluster.nodes[1], text(&archive), &QUICK);
        set_all(&cluster, "old");
        backup(&cluster.nodes[1], text(&monday));
        let before_ms = wait_archived(&mut cluster.nodes[1].client());
        set_all(&cluster, "new");
        let (lost_id, lost) = (cluster.id(0), values(&cluster.nodes[0]).len());
        cluster.nodes[0].kill9();
        cluster.nodes[0] = preset.launch().cluster_node(60_000).start();
        let mut reader = Reader::new(&[], &[]);
        for (port, node) in ["7003", "7001", "7002"].into_iter().zip(&cluster.nodes) {
            reader.replace(port, node.port());
        }
        reader.replace("LOST_ID", lost_id);
        reader.replace("/backups/monday", monday.display());
        reader.replace("/var/backups/shop", archive.display());
        reader.replace("2026-03-01T14:30:07.200Z", shown(before_ms));
        reader.follow(&PAGE.block("serve the lost slots"));
        let said = reader.follow(&block);
        assert!(
            said.contains("ONLY A PART") && !said.contains("is complete"),
            "{said}"
        );
        assert_eq!(values(&cluster.nodes[0]), vec!["old"; lost]);
        let others = [values(&cluster.nodes[1]), values(&cluster.nodes[2])];
        assert_eq!(others.concat(), vec!["new"; KEYS - lost]);
    }
}

#[test]
fn a_lost_shard_is_restored_in_a_cluster_that_forms_itself() {
    let (launch, folder) = (
        Preset::Durable.launch().cluster_node(3000),
        TempDir::new().unwrap(),
    );
    let mut nodes = Vec::from_iter((0..3).map(|_| launch.clone().settle()));
    let seeds = Vec::from_iter(nodes.iter().map(Server::address)).join(" ");
    let form = format!("3 0 {seeds}");
    for node in &mut nodes {
        node.set_option("cluster-form", &form);
        node.start();
    }
    wait_until("the cluster to form", LONG, || {
        (nodes.iter()).all(|node| node.client().cluster_info("cluster_lossless_state") == "serving")
    });
    let owner = wait_for("the key to be written", LONG, || {
        let takes = |node: &Server| node.client().call(&["SET", "bar", "old"]).error().is_none();
        nodes.iter().position(takes)
    });
    nodes.swap(0, owner);
    let monday = folder.path().join("monday");
    let mut reader = Reader::new(&[], &[]);
    reader.replace("7001", nodes[1].port());
    reader.follow(&["eagledb cluster status --port 7001 # until it says all well".to_owned()]);
    backup(&nodes[1], text(&monday));
    let lost_id = nodes[0].client().call(&["CLUSTER", "MYID"]).text();
    nodes[0].kill9();
    wait_until("the node to count as failed", LONG, || {
        let lines = nodes[1].client().call(&["CLUSTER", "NODES"]);
        lines.text().contains(",fail ")
    });
    nodes[0] = launch.option("cluster-form", &form).start();
    reader.replace("7003", nodes[0].port());
    reader.replace("LOST_ID", lost_id);
    reader.replace("/backups/monday", monday.display());
    reader.follow(&PAGE.block("take over the lost slots"));
    reader.follow(&PAGE.block("restore a shard"));
    assert_eq!(served(&nodes[0], &["GET", "bar"]).text(), "old");
}

/// The copy's `nodes.conf` does not know the term of the run that followed it.
#[test]
fn a_primary_serves_from_an_earlier_copy_of_its_directory() {
    let (mut cluster, folder) = (cluster_of(Preset::Durable), TempDir::new().unwrap());
    let node = &mut cluster.nodes[0];
    let (dir, copy) = (node.dir().to_owned(), folder.path().join("copy"));
    let copy_all = |from: &Path, to: &Path| {
        tool::run("cp", &["-aT", text(from), text(to)], "", LONG).success();
    };
    serve(node, &["SET", "bar", "old"]);
    assert!(node.stop().success());
    copy_all(&dir, &copy);
    node.start();
    serve(node, &["SET", "bar", "new"]);
    assert!(node.stop().success());
    std::fs::remove_dir_all(&dir).unwrap();
    copy_all(&copy, &dir);
    node.start();
    assert_eq!(served(node, &["GET", "bar"]).text(), "old");
    serve(node, &["SET", "bar", "newer"]);
    assert!(node.log_since_start().contains("Taking a later term"));
}

#[test]
fn only_the_chosen_slots_are_restored() {
    let (cluster, folder) = (cluster_of(Preset::Durable), TempDir::new().unwrap());
    let [monday, archive] = ["monday", "archive"].map(|name| folder.path().join(name));
    let (node, mut client) = (&cluster.nodes[0], cluster.client());
    let archiver = start_archiver(node, text(&archive), &QUICK);
    set_all(&cluster, "old");
    backup(node, text(&monday));
    wait_archived(&mut node.client());
    stop(archiver);
    let slot_of = |key: usize| {
        node.client()
            .call(&["CLUSTER", "KEYSLOT", &key.to_string()])
            .int()
    };
    let port = node.port().to_string();
    let run = |path: &str, options: &[&str]| {
        admin::run(&[&["restore", path, "-p", &port], options].concat())
    };
    let part = ["--slots", "4000-7000,9000-9999", "--merge"];
    for is_archive in [false, true] {
        set_all(&cluster, "new");
        match is_archive {
            true => restore(node, text(&archive), "latest", &part).success(),
            false => run(text(&monday), &part).success(),
        };
        for key in 0..KEYS {
            let is_chosen = matches!(slot_of(key), 4000..=7000 | 9000..=9999);
            let value = client.call(&["GET", &key.to_string()]).unwrap().text();
            assert_eq!(value, if is_chosen { "old" } else { "new" });
        }
    }
    set_all(&cluster, "new");
    let (first, alone) = (
        monday.join("shard-1.rdb"),
        folder.path().join("shard-1.rdb"),
    );
    std::fs::copy(&first, &alone).unwrap();
    for (path, options, words) in [
        (&monday, &["--shard"][..], "already"),
        (&monday, &["--shard", "--replace"], "cannot be used"),
        (&monday, &["--slots", "9-1"], "expected slots"),
        (&first, &["--replace"], "NOT A WHOLE BACKUP"),
        (&alone, &["--replace"], "NOT A WHOLE BACKUP"),
        (&first, &part, "has only 5461 slots"),
    ] {
        let said = run(text(path), options).failure();
        assert!(said.contains(words), "{said}");
    }
    let all = cluster.nodes.iter().flat_map(values);
    assert_eq!(Vec::from_iter(all), vec!["new"; KEYS]);
}
