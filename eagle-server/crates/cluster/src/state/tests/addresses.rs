//! Tests how second ports and client networks are announced, learnt, saved and reported to clients.

use super::*;
use crate::{Entrance, NetworkAddress};
use eagle_base::config::client_networks::ClientNetwork;

fn with_network() -> Config {
    let outside = ClientNetwork {
        name: "outside".to_owned(),
        listen: 7001,
        host: "here".to_owned(),
        ..ClientNetwork::default()
    };
    Config {
        networks: vec![outside],
        ..config()
    }
}

fn outsider() -> Entrance {
    Entrance {
        has_tls: false,
        local: "10.0.0.1:7001".parse().ok(),
    }
}

fn ping_from(address: &str) -> Body {
    let networks = vec![NetworkAddress::parse(address).unwrap()];
    Body::Ping(Heartbeat {
        gossip: Vec::new(),
        extensions: vec![Extension::Networks(networks)],
    })
}

fn tells_networks(effects: &[Effect]) -> bool {
    sent(effects).iter().any(|body| match body {
        Body::Ping(heartbeat) | Body::Pong(heartbeat) => {
            let mut extensions = heartbeat.extensions.iter();
            extensions.any(|extension| matches!(extension, Extension::Networks(_)))
        }
        _ => false,
    })
}

/// The address of slot 100, which is the first peer's.
fn told(bench: &Bench, client: Entrance) -> String {
    let topology = bench.state.topology();
    let (host, port) = topology.endpoint(topology.owner(100).unwrap(), client);
    format!("{host}:{port}")
}

#[test]
fn networks_go_only_to_nodes_that_have_some_and_last_while_they_do() {
    let mut bench = three_voters();
    bench.state.set_config(with_network(), bench.now_ms);
    assert!(!tells_networks(&bench.state.drain_effects()));
    assert!(!tells_networks(&bench.say(0, &ping())));
    assert_eq!(told(&bench, outsider()), "10.0.0.97:7000");

    bench.peers[0].header.has_networks = true;
    bench.peers[0].header.message_flags = MessageFlags::EXT_DATA;
    let effects = bench.say(0, &ping_from("outside/there/7002/0"));
    assert!(tells_networks(&effects));
    bench.answer(0);
    assert!(tells_networks(&bench.state.drain_effects()), "unasked");
    bench.say(0, &ping());
    assert_eq!(told(&bench, outsider()), "there:7002");
    assert_eq!(told(&bench, Entrance::default()), "10.0.0.97:7000");

    let file = ClusterFile::parse(&bench.state.config_text()).unwrap();
    let restarted = ClusterState::new(with_network(), file.as_ref(), [9; 32], bench.now_ms);
    let nodes = restarted.nodes_text(outsider());
    assert!(nodes.contains(" there:7002@17000 ") && nodes.contains(" here:7001@"));

    bench.peers[0].header.has_networks = false;
    bench.say(0, &ping());
    assert_eq!(told(&bench, outsider()), "10.0.0.97:7000");
}

#[test]
fn the_second_port_is_kept_by_its_kind() {
    let with_tls = Header {
        pport: 7100,
        ..header(b'a', 2, 100..200)
    };
    let mut bench = Bench::new(&[with_tls]);
    let file = ClusterFile::parse(&bench.state.config_text()).unwrap();
    for tls_cluster in [false, true] {
        let config = Config {
            tls_cluster,
            ..config()
        };
        bench.state = ClusterState::new(config, file.as_ref(), [9; 32], bench.now_ms);
        assert_eq!(told(&bench, Entrance::default()), "10.0.0.97:7000");
        let with_tls = Entrance {
            has_tls: true,
            local: None,
        };
        assert_eq!(told(&bench, with_tls), "10.0.0.97:7100");
    }
}
