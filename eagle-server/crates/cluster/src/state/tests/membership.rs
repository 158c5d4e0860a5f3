//! Which nodes are known, and their IDs and addresses.

use super::*;

#[test]
fn a_stranger_is_met_but_a_strangers_ping_is_only_answered() {
    let mut bench = Bench::new(&[]);
    let link = bench
        .state
        .on_accept(ip("10.9.9.9"), ip("10.0.0.1"), START_MS);
    bench.receive(link, &header(b'a', 99, 0..50), &ping());
    assert!(matches!(
        sent(&bench.state.drain_effects())[..],
        [Body::Pong(_)]
    ));
    assert_eq!(
        (
            bench.state.nodes_text(Entrance::default()).lines().count(),
            bench.state.epochs().0
        ),
        (1, 1)
    );
    for _ in 0..2 {
        bench.receive(
            link,
            &header(b'a', 99, 0..50),
            &Body::Meet(Heartbeat::default()),
        );
    }
    let nodes = bench.state.nodes_text(Entrance::default());
    assert_eq!(
        nodes.matches("handshake").count(),
        1,
        "a repeated MEET makes no second handshake"
    );
    assert!(
        !bench.knows(b'a') && bench.owner(10) == Some(id(b'm')),
        "a stranger's claims count for nothing"
    );
    bench.pass(T + 200, &[]);
    assert_eq!(
        bench.state.nodes_text(Entrance::default()).lines().count(),
        1,
        "an unanswered handshake expires"
    );
}

#[test]
fn another_name_at_a_nodes_address_takes_the_address_away_and_nothing_else() {
    let mut bench = three_voters();
    let link = bench.peers[0].outbound;
    bench.receive(
        link,
        &header(b'x', 50, 0..300),
        &Body::Pong(Heartbeat::default()),
    );
    let effects = bench.state.drain_effects();
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::Close { link: closed } if *closed == link))
    );
    assert!(bench.flags(b'a').contains(NodeFlags::NOADDR));
    assert_eq!(
        (
            bench.state.epochs().0,
            bench.state.config_epoch_of(&id(b'a'))
        ),
        (3, Some(2))
    );
    assert_eq!(
        (bench.owner(0), bench.owner(100)),
        (Some(id(b'm')), Some(id(b'a')))
    );
    bench.say(0, &ping());
    assert!(
        !bench.flags(b'a').contains(NodeFlags::NOADDR),
        "its own PING brings the address back"
    );
}

#[test]
fn a_node_whose_address_another_has_taken_fails_by_a_quorum() {
    let mut bench = three_voters();
    let (link, pong) = (bench.peers[0].outbound, Body::Pong(Heartbeat::default()));
    bench.receive(link, &header(b'x', 0, 0..0), &pong);
    bench.pass(T / 2, &[1]);
    assert_eq!(
        bench.flags(b'a'),
        NodeFlags::PRIMARY | NodeFlags::NOADDR,
        "it may be starting at another address"
    );
    let suspected = NodeFlags::PRIMARY | NodeFlags::NOADDR | NodeFlags::PFAIL;
    let effects = bench.pass(T, &[1]);
    assert_eq!(bench.flags(b'a'), suspected);
    let is_about_it = |entry: &GossipEntry| entry.id == id(b'a') && entry.flags == suspected;
    let tells =
        |body: &Body| matches!(body, Body::Pong(told) if told.gossip.iter().any(is_about_it));
    assert!(sent(&effects).iter().any(tells));
    let effects = bench.gossip(1, about(b'a', suspected));
    assert!(sent(&effects).contains(&Body::Fail(id(b'a'))));
}

#[test]
fn a_message_with_my_own_name_changes_nothing() {
    let mut bench = three_voters();
    let before = bench.state.nodes_text(Entrance::default());
    let link = bench
        .state
        .on_accept(ip("10.9.9.9"), ip("10.0.0.1"), START_MS);
    let forged = Header {
        primary: Some(id(b'a')),
        ..header(b'm', 77, 0..300)
    };
    for body in [
        ping(),
        Body::Meet(Heartbeat::default()),
        Body::Fail(id(b'a')),
        Body::AuthRequest,
    ] {
        bench.receive(link, &forged, &body);
    }
    assert_eq!(
        (
            bench.state.nodes_text(Entrance::default()),
            bench.state.epochs().0
        ),
        (before, 3)
    );
}

#[test]
fn messages_of_an_ignored_kind_have_no_effect() {
    let mut bench = three_voters();
    bench.state.faults().ignored = Some(MessageKind::Ping);
    assert!(sent(&bench.say(0, &ping())).is_empty());
    let meet = Body::Meet(Heartbeat::default());
    assert!(matches!(sent(&bench.say(0, &meet))[..], [Body::Pong(_)]));
    bench.state.faults().ignored = None;
    assert!(matches!(sent(&bench.say(0, &ping()))[..], [Body::Pong(_)]));
}

#[test]
fn impossible_epochs_are_not_believed() {
    let mut bench = three_voters();
    bench.peers[0].header.current_epoch = u64::MAX;
    bench.say(0, &ping());
    let claim = SlotClaim {
        config_epoch: u64::MAX,
        owner: id(b'b'),
        slots: (0..300).collect(),
    };
    bench.say(1, &Body::Update(claim));
    assert_eq!(
        (bench.state.epochs().0, bench.owner(0)),
        (3, Some(id(b'm')))
    );
}

#[test]
fn forgotten_nodes_stay_forgotten_for_a_minute() {
    let mut bench = three_voters();
    bench.gossip(0, about(b'x', NodeFlags::PRIMARY));
    assert!(bench.knows(b'x'));
    let now_ms = bench.now_ms;
    bench.state.forget(id(b'x').as_bytes(), now_ms).unwrap();
    bench.gossip(0, about(b'x', NodeFlags::PRIMARY));
    assert!(!bench.knows(b'x'));
    bench.pass(60_100, &[0, 1]);
    bench.gossip(0, about(b'x', NodeFlags::PRIMARY));
    assert!(bench.knows(b'x'));
    let forgotten = Extension::ForgottenNode {
        id: id(b'x'),
        ttl_s: 60,
    };
    bench.peers[0].header.message_flags = MessageFlags::EXT_DATA;
    bench.say(
        0,
        &Body::Ping(Heartbeat {
            gossip: vec![],
            extensions: vec![forgotten],
        }),
    );
    bench.gossip(1, about(b'x', NodeFlags::PRIMARY));
    assert!(
        !bench.knows(b'x'),
        "another node's FORGET counts here as well"
    );
    // A client may also send FORGET for the same node. An error would stop `redis-cli --cluster del-node` half-way.
    let now_ms = bench.now_ms;
    bench.state.forget(id(b'x').as_bytes(), now_ms).unwrap();
}

/// A node that is met again within a minute after FORGET must stay, although heartbeats still say that it was
/// forgotten.
#[test]
fn a_node_met_again_is_not_forgotten_for_what_was_before() {
    let mut bench = three_voters();
    let stranger = header(b'x', 1, 0..0);
    bench.join(&stranger);
    let now_ms = bench.now_ms;
    bench.state.forget(id(b'x').as_bytes(), now_ms).unwrap();
    assert!(!bench.knows(b'x'));
    bench.join(&stranger);
    bench.peers[0].header.message_flags = MessageFlags::EXT_DATA;
    let forgotten = |ttl_s| {
        let id = id(b'x');
        Body::Ping(Heartbeat {
            gossip: vec![],
            extensions: vec![Extension::ForgottenNode { id, ttl_s }],
        })
    };
    bench.say(0, &forgotten(59));
    assert!(bench.knows(b'x'));
    bench.now_ms += 1;
    bench.say(0, &forgotten(60));
    assert!(!bench.knows(b'x'), "a later FORGET counts");
}

/// A heartbeat may name its own sender as forgotten, followed by more extensions about the sender. That must not crash
/// the server.
#[test]
fn a_node_cannot_have_itself_forgotten() {
    let mut bench = three_voters();
    bench.peers[0].header.message_flags = MessageFlags::EXT_DATA;
    let forgotten = Extension::ForgottenNode {
        id: id(b'a'),
        ttl_s: 60,
    };
    let heartbeat = Heartbeat {
        gossip: vec![],
        extensions: vec![forgotten, Extension::ShardId(id(b's'))],
    };
    bench.say(0, &Body::Ping(heartbeat));
    assert!(bench.knows(b'a'));
}

#[test]
fn later_extensions_go_only_to_peers_that_know_them() {
    let mut bench = three_voters();
    let config = Config {
        node_timeout_ms: T,
        host_name: HostName::parse(b"here").unwrap(),
        ..Config::default()
    };
    bench.state.set_config(config, bench.now_ms);
    // The PONG is sent before the extensions of the PING are read, so only the second one shows their effect.
    let kinds = |bench: &mut Bench, extensions: Vec<Extension>| {
        let question = Body::Ping(Heartbeat {
            gossip: vec![],
            extensions,
        });
        bench.say(0, &question);
        let Some(Body::Pong(heartbeat)) = sent(&bench.say(0, &question)).pop() else {
            panic!("a PING is answered")
        };
        heartbeat
            .extensions
            .iter()
            .map(Extension::kind)
            .collect::<Vec<_>>()
    };
    assert_eq!(kinds(&mut bench, vec![]), [0], "a peer of 7.0");
    bench.peers[0].header.message_flags = MessageFlags::EXT_DATA;
    let named = Extension::HostName(HostName::parse(b"there").unwrap());
    assert_eq!(
        kinds(&mut bench, vec![named]),
        [0],
        "a peer of 7.0 with a host name"
    );
    assert!(
        bench
            .state
            .nodes_text(Entrance::default())
            .contains(",there ")
    );
    assert_eq!(
        kinds(&mut bench, vec![Extension::ShardId(id(b's'))]),
        [0, 3],
        "a peer of 7.2"
    );
    assert!(
        !bench
            .state
            .nodes_text(Entrance::default())
            .contains(",there "),
        "a host name no longer told is gone"
    );
}

#[test]
fn reset_forgets_and_a_hard_one_forgets_the_name_too() {
    let mut bench = three_voters();
    let now_ms = bench.now_ms;
    assert!(bench.state.reset(false, false, now_ms).is_err());
    bench.state.reset(false, true, now_ms).unwrap();
    assert_eq!(
        bench.state.nodes_text(Entrance::default()).lines().count(),
        1
    );
    assert_eq!((bench.state.my_id(), bench.state.epochs().0), (id(b'm'), 3));
    bench.state.reset(true, true, now_ms).unwrap();
    assert_ne!(bench.state.my_id(), id(b'm'));
    assert_eq!(bench.state.epochs(), (0, 0));
    assert!(bench.state.link_reports().is_empty());
}

#[test]
fn all_forgotten_nodes_are_told_although_a_heartbeat_has_room_for_fewer() {
    const COUNT: usize = 200;
    let mut bench = three_voters();
    bench.peers[0].header.message_flags = MessageFlags::EXT_DATA;
    for number in 0..COUNT {
        let id = NodeId::parse(format!("{number:040x}").as_bytes()).unwrap();
        bench.state.blacklist.insert(id, START_MS + 60_000);
    }
    let mut told = std::collections::BTreeSet::new();
    for _ in 0..50 {
        bench.now_ms += 500;
        for body in sent(&bench.say(0, &ping())) {
            let Body::Pong(heartbeat) = body else {
                continue;
            };
            for extension in heartbeat.extensions {
                if let Extension::ForgottenNode { id, .. } = extension {
                    told.insert(id);
                }
            }
        }
    }
    assert_eq!(told.len(), COUNT);
}
