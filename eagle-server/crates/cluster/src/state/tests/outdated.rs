//! A node names the EagleDB nodes that are older than 0.6.0, and no others.

use super::*;

/// The message flags that these servers send in a heartbeat.
const REDIS_7_0: MessageFlags = MessageFlags(0);
const REDIS_8_AND_VALKEY: MessageFlags = MessageFlags(0x04);
const EAGLEDB_0_5: MessageFlags = MessageFlags(0x44);
const EAGLEDB_0_6: MessageFlags = MessageFlags(0x64);

/// Lets the peer `a` send a ping with these flags, and returns the warnings about its version.
fn warnings(bench: &mut Bench, flags: MessageFlags) -> Vec<String> {
    bench.peers[0].header.message_flags = flags;
    let warning = |effect| match effect {
        Effect::Log(LogLevel::Warning, text) if text.contains("EagleDB") => Some(text),
        _ => None,
    };
    let effects = bench.say(0, &ping());
    effects.into_iter().filter_map(warning).collect()
}

fn outdated(bench: &Bench) -> Vec<NodeId> {
    let topology = bench.state.topology();
    let nodes = topology.nodes();
    let outdated = nodes.filter(|(_, node)| node.details.is_outdated);
    outdated.map(|(_, node)| node.id).collect()
}

#[test]
fn an_outdated_node_is_named_once_and_counts_until_it_is_upgraded() {
    let mut bench = three_voters();
    let due = format!(
        "Node {} (10.0.0.97:7000) runs EagleDB 0.5.0 or earlier, which cannot be in one cluster with this version. First upgrade \
         all nodes to 0.6.0, or stop the whole cluster and start it with the new version.",
        id(b'a')
    );
    assert_eq!(warnings(&mut bench, EAGLEDB_0_5), [due]);
    assert!(warnings(&mut bench, EAGLEDB_0_5).is_empty());
    assert_eq!(outdated(&bench), [id(b'a')]);
    assert!(warnings(&mut bench, EAGLEDB_0_6).is_empty());
    assert_eq!(outdated(&bench), []);
}

#[test]
fn redis_valkey_and_newer_nodes_are_not_outdated() {
    let mut bench = three_voters();
    let own = bench.state.header(MessageFlags::default()).message_flags;
    for flags in [REDIS_7_0, REDIS_8_AND_VALKEY, EAGLEDB_0_6, own] {
        assert!(warnings(&mut bench, flags).is_empty(), "{flags:?}");
        assert_eq!(outdated(&bench), [], "{flags:?}");
    }
}
