//! Tests that load the status page in a real browser.

use eagledb_tests::port::Port;
use eagledb_tests::replicas::LONG;
use eagledb_tests::sketches::must_run;
use eagledb_tests::{Cluster, Launch, binary, tool, wait_for};
use tempfile::TempDir;

/// Loads the status page in the browser, and returns its HTML after the page's script has run.
fn rendered(port: u16) -> String {
    let profile = TempDir::new().unwrap();
    let line = format!(
        "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update \
         --disable-sync --virtual-time-budget=1500 --dump-dom http://127.0.0.1:{port}/"
    );
    let folder = format!("--user-data-dir={}", profile.path().display());
    let mut words: Vec<&str> = line.split(' ').chain([&*folder]).collect();
    // Chromium refuses to start as root without `--no-sandbox`.
    words.extend(
        rustix::process::geteuid()
            .is_root()
            .then_some("--no-sandbox"),
    );
    tool::run("chromium", &words, "", 3 * LONG).text
}

#[test]
fn banner_icon_and_shard_have_the_colour_of_the_worst_finding_of_any_node() {
    binary::require("chromium");
    let port = Port::claim();
    let watched = Launch::eagledb().option("metrics-port", &port.number().to_string());
    let cluster = Cluster::create(vec![watched, Launch::eagledb(), Launch::eagledb()]);
    must_run(
        &mut cluster.nodes[2].client(),
        "CONFIG SET min-replicas-to-write 1",
    );
    let page = wait_for("the other shard's finding", 5 * LONG, || {
        Some(rendered(port.number())).filter(|page| {
            page.contains(">Critical in the cluster<") && page.contains("NOREPLICAS")
        })
    });
    for words in [
        r#"aria-label="Health" class="critical""#,
        "fill%3D%22%23dc4438%22",
        r#"<ul id="shards"><li class="critical"><h3><i class="owner-critical"></i><span>10923–16383"#,
        "A lost machine would lose all data",
    ] {
        assert!(page.contains(words), "{words} is not in {page}");
    }
}
