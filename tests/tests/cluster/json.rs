//! JSON documents in a cluster. `forwarding.rs` and `cross_slot.rs` try each of their commands through another node.

use super::move_pair::{PATIENCE, Pair, run};
use eagledb_tests::json::{RECORD, records};
use eagledb_tests::{Cluster, Launch, Peer, wait_stopped, wait_until};
use rustix::process::Signal;

/// The target is stopped, so the document is partly sent when it changes. A twin that stays gets the same changes.
#[test]
fn a_large_document_moves_in_pieces_while_it_changes() {
    let launch = Launch::eagledb().option("cluster-allow-cross-slot-keys", "yes");
    let pair = Pair::of([launch, Launch::eagledb().option("dialect", "valkey-9.1")]);
    let mut client = pair.client(0);
    client
        .call(&["JSON.SET", "bar", "$", &records(100)])
        .assert_ok();
    let long = format!("\"{}\"", ".".repeat(4000));
    let append = [vec!["JSON.ARRAPPEND", "bar", "$.list"], vec![&long; 100]].concat();
    client.run_all(&vec![append; 30]);
    run(&mut client, "PEXPIREAT bar 32503680000000").assert_no_error();
    client
        .call(&["JSON.SET", "{b}small", "$", RECORD])
        .assert_ok();
    pair.begin_and_hold();
    pair.0.nodes[1].signal(Signal::STOP);
    wait_stopped(pair.0.nodes[1].pid());
    assert_eq!(run(&mut client, "COPY bar {b}large").int(), 1);
    wait_until("the socket to be full", PATIENCE, || {
        let unsent: usize = pair.field(0, "remaining_repl_size").parse().unwrap();
        assert!(unsent < 1 << 20, "{unsent} bytes wait at once");
        unsent >= 64 << 10
    });
    let mut change = |line: &str| {
        for key in ["{b}large", "bar"] {
            assert_eq!(run(&mut client, &line.replace('#', key)).error(), None);
        }
    };
    change("JSON.NUMINCRBY # $.map.m1.age 1");
    change("JSON.ARRPOP # $.list 0");
    // After two changes, the source may make writers wait until the target has the whole document.
    pair.0.nodes[1].signal(Signal::CONT);
    change("JSON.SET # $.list[3000] 1");
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    assert_eq!(pair.at(1, "JSON.GET {b}small").text(), RECORD);
    for command in ["JSON.GET", "PEXPIRETIME"] {
        let moved = pair.at(1, &format!("{command} {{b}}large"));
        assert!(moved == pair.at(0, &format!("{command} bar")), "{command}");
    }
}

#[test]
fn a_move_to_valkey_without_the_module_fails_and_keeps_the_documents() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let pair = Pair::of([Launch::eagledb(), valkey]);
    pair.at(0, "JSON.SET {b}k $ [1]").assert_ok();
    pair.begin(0);
    let message = pair.outcome(0).unwrap_err();
    assert!(message.contains("JSON documents"), "{message}");
    assert_eq!(pair.at(0, "JSON.GET {b}k").text(), "[1]");
}

#[test]
fn a_namespace_prefixes_the_keys_and_not_the_paths() {
    let cluster = Cluster::forwarding();
    let mut outside = cluster.nodes[0].client();
    run(&mut outside, "JSON.SET a $ 0").assert_ok();
    for (number, node) in cluster.nodes.iter().enumerate() {
        let mut client = node.client();
        run(&mut client, "CLIENT NAMESPACE shop").assert_ok();
        run(
            &mut client,
            &format!(r#"JSON.MSET a $ {{"n":{number}}} b $ {{"n":9}}"#),
        )
        .assert_ok();
        let found = run(&mut client, "JSON.MGET a b c $.n");
        assert_eq!(
            format!("{found:?}"),
            format!(r#"["[{number}]", "[9]", $-1]"#)
        );
        assert_eq!(run(&mut client, "JSON.DEBUG FIELDS a").int(), 1);
    }
    assert_eq!(run(&mut outside, "JSON.GET a").text(), "0");
}

#[test]
fn values_that_have_outgrown_the_limits_on_requests_move() {
    let launch = Launch::eagledb()
        .option("proto-max-bulk-len", "1mb")
        .option("client-query-buffer-limit", "1mb");
    let pair = Pair::of([launch.clone(), launch]);
    let mut client = pair.client(0);
    run(&mut client, "TOPK.RESERVE {b}top 100000 8 1 0.9").assert_ok();
    run(&mut client, "TOPK.ADD {b}top item").assert_no_error();
    run(&mut client, "JSON.SET {b}paths $ {}").assert_ok();
    let long = ".".repeat(500_000);
    for number in 0..4 {
        run(
            &mut client,
            &format!("JSON.SET {{b}}paths $['a/{number}'] \"{long}\""),
        )
        .assert_ok();
    }
    let values = |node| ["JSON.GET {b}paths", "TOPK.LIST {b}top"].map(|line| pair.at(node, line));
    let before = values(0);
    pair.move_from(0);
    assert!(values(1) == before);
}
