//! A node does not wait for its disk for each empty slot that it takes. Like redis-server, it still has every slot
//! that it has acknowledged after kill -9.

use eagledb_tests::{Cluster, Kind, Server};

/// The slots in a node's own line of CLUSTER NODES, including those that are being moved.
fn own_slots(node: &Server) -> Vec<String> {
    let nodes = node.client().call(&["CLUSTER", "NODES"]).text();
    let own = nodes.lines().find(|line| line.contains("myself")).unwrap();
    own.split(' ').skip(8).map(str::to_owned).collect()
}

#[test]
fn what_setslot_has_acknowledged_survives_kill_9() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let mut cluster = Cluster::of(&[kind; 3]);
        let (source, target) = (cluster.id(0), cluster.id(1));
        for round in 1..=3 {
            let last = 10 * round - 1;
            for slot in last - 9..last {
                cluster.move_slot(slot, 0, 1);
            }
            // The last steps come just before the kill.
            let [slot, next] = [last, last + 1].map(|slot| slot.to_string());
            let mut client = cluster.nodes[1].client();
            for words in [
                [&slot, "IMPORTING", &source],
                [&slot, "NODE", &target],
                [&next, "IMPORTING", &source],
            ] {
                client
                    .call(&[&["CLUSTER", "SETSLOT"][..], &words].concat())
                    .assert_ok();
            }
            cluster.nodes[1].kill9();
            cluster.nodes[1].start();
            let expected = [
                format!("0-{last}"),
                "5461-10922".to_owned(),
                format!("[{next}-<-{source}]"),
            ];
            assert_eq!(own_slots(&cluster.nodes[1]), expected, "{kind:?}");
        }
        let stable = ["CLUSTER", "SETSLOT", "30", "STABLE"];
        cluster.nodes[1].client().call(&stable).assert_ok();
        cluster.wait_agreed();
        cluster.check();
    }
}
