//! Filters and sketches in a cluster. `forwarding.rs` and `cross_slot.rs` try each of their commands through another node.

use super::move_pair::{PATIENCE, Pair};
use eagledb_tests::sketches::{change, digests, fill, must, must_run, numbers};
use eagledb_tests::{Cluster, Launch, Peer, wait_stopped, wait_until};
use rustix::process::Signal;

#[test]
fn values_of_all_types_move_and_then_change_as_before() {
    let launch = Launch::eagledb().option("cluster-allow-cross-slot-keys", "yes");
    let pair = Pair::of([launch, Launch::eagledb().option("dialect", "valkey-9.1")]);
    let mut client = pair.client(0);
    fill(&mut client, "{b}");
    for key in eagledb_tests::sketches::KEYS {
        must_run(&mut client, &format!("COPY {{b}}{key} {{bar}}{key}"));
    }
    pair.move_from(0);
    change(&mut client, "{bar}", 1);
    change(&mut pair.client(1), "{b}", 1);
    assert_eq!(
        digests(&mut pair.client(1), "{b}"),
        digests(&mut client, "{bar}")
    );
}

/// The target is stopped, so the filter is partly sent when it gets items and a second bitmap. A twin that stays gets the same items.
#[test]
fn a_large_filter_moves_in_pieces_while_it_grows() {
    let launch = Launch::eagledb().option("cluster-allow-cross-slot-keys", "yes");
    let pair = Pair::of([launch, Launch::eagledb()]);
    let mut client = pair.client(0);
    // The first chunk describes a bitmap of 16 MB that is full after 1,000 items.
    let mut header = Vec::new();
    let link = [16 << 20, 128 << 20, 0, 0.01f64.to_bits(), 9.6f64.to_bits()].map(|word| (word, 8));
    for (number, len) in [
        &[(0, 8), (1, 4), (5, 4), (2, 4)],
        &link[..],
        &[(7, 4), (1000, 8), (0, 1)],
    ]
    .concat()
    {
        header.extend_from_slice(&u64::to_le_bytes(number)[..len]);
    }
    client
        .call(&[b"BF.LOADCHUNK", &b"bar"[..], b"1", &header])
        .assert_ok();
    must_run(&mut client, &format!("BF.MADD bar {}", numbers(0..900)));
    must_run(&mut client, "PEXPIREAT bar 32503680000000");
    pair.begin_and_hold();
    pair.0.nodes[1].signal(Signal::STOP);
    wait_stopped(pair.0.nodes[1].pid());
    must_run(&mut client, "COPY bar {b}large");
    wait_until("the socket to be full", PATIENCE, || {
        let unsent: usize = pair.field(0, "remaining_repl_size").parse().unwrap();
        assert!(unsent < 1 << 20, "{unsent} bytes wait at once");
        unsent >= 64 << 10
    });
    for key in ["{b}large", "bar"] {
        must_run(
            &mut client,
            &format!("BF.MADD {key} {}", numbers(900..1100)),
        );
    }
    pair.0.nodes[1].signal(Signal::CONT);
    pair.release();
    assert_eq!(pair.outcome(0), Ok(()));
    assert_eq!(pair.at(1, "BF.INFO {b}large FILTERS").items()[0].int(), 2);
    for command in ["DEBUG DIGEST-VALUE", "PEXPIRETIME"] {
        assert_eq!(
            pair.at(1, &format!("{command} {{b}}large")),
            pair.at(0, &format!("{command} bar"))
        );
    }
}

#[test]
fn a_move_to_valkey_without_the_module_fails_and_keeps_the_filter() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let pair = Pair::of([Launch::eagledb(), valkey]);
    assert_eq!(pair.at(0, "BF.ADD {b}k a").int(), 1);
    pair.begin(0);
    let message = pair.outcome(0).unwrap_err();
    assert!(message.contains("Bloom filters"), "{message}");
    assert_eq!(pair.at(0, "BF.EXISTS {b}k a").int(), 1);
}

#[test]
fn a_namespace_prefixes_all_keys_of_a_merge() {
    let cluster = Cluster::forwarding();
    let mut outside = cluster.nodes[0].client();
    must_run(&mut outside, "CMS.INITBYDIM a 9 9");
    for (number, node) in cluster.nodes.iter().enumerate() {
        let mut client = node.client();
        must_run(&mut client, "CLIENT NAMESPACE shop");
        if number == 0 {
            for line in [
                "CMS.INITBYDIM a 8 2",
                "CMS.INITBYDIM b 8 2",
                "CMS.INCRBY b x 1",
                "TDIGEST.CREATE c",
            ] {
                must_run(&mut client, line);
            }
        }
        for line in [
            "CMS.MERGE a 2 a b WEIGHTS 1 5",
            &format!("TDIGEST.ADD c {number}"),
            "TDIGEST.MERGE d 1 c",
        ] {
            must_run(&mut client, line);
        }
        assert_eq!(
            must(&mut client, "CMS.QUERY a x").items()[0].int(),
            5 * (number as i64 + 1)
        );
        assert_eq!(
            must(&mut client, "TDIGEST.MAX d").text(),
            number.to_string()
        );
    }
    assert_eq!(must(&mut outside, "CMS.QUERY a x").items()[0].int(), 0);
}

#[test]
fn a_redis_replica_gets_a_snapshot_for_a_filter_in_pieces() {
    super::time_series::assert_pieces_cause_a_snapshot("bf", &["BF.RESERVE {b}k 0.01 200000"]);
}
