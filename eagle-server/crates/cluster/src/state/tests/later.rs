//! Rules and directives that come from the successors of Redis 7.0.

use super::elections::{election, fail_primary, replica, replica_beside};
use super::*;
use crate::bus::details::Details;
use crate::state::details::TAKES_DETAILS;
use crate::{Entrance, Ports};

fn with_copy(mut bench: Bench, offset: u64) -> Bench {
    bench.state.set_replication(ReplicationView {
        offset,
        data_age_ms: Some(0),
        is_still: false,
    });
    bench
}

fn asks(bench: &mut Bench, span_ms: u64) -> bool {
    sent(&bench.pass(span_ms, &[0, 2])).contains(&Body::AuthRequest)
}

#[test]
fn a_voter_votes_again_for_the_same_replica_but_not_for_its_sibling() {
    let mut bench = election();
    let sibling = Header {
        primary: Some(id(b'b')),
        flags: NodeFlags::REPLICA,
        ..header(b's', 3, 200..300)
    };
    bench.join(&sibling);
    let mut votes = |peer: usize, epoch| {
        bench.peers[peer].header.current_epoch = epoch;
        sent(&bench.say(peer, &Body::AuthRequest)).contains(&Body::AuthAck)
    };
    assert!(votes(2, 4));
    assert!(!votes(2, 4), "once in an epoch");
    assert!(!votes(3, 5));
    assert!(votes(2, 6));
}

#[test]
fn an_election_begins_again_at_once_if_another_shard_has_taken_its_epoch() {
    let mut bench = with_copy(replica(), 5);
    fail_primary(&mut bench);
    assert!(asks(&mut bench, 200));
    let epoch = bench.state.epochs().0;
    assert!(!asks(&mut bench, 200), "the attempt goes on");
    let winner = &mut bench.peers[2].header;
    (winner.current_epoch, winner.config_epoch) = (epoch, epoch);
    bench.say(2, &ping());
    assert!(asks(&mut bench, 200));
    assert_eq!(bench.state.epochs().0, epoch + 1);
}

#[test]
fn of_two_shards_that_ask_in_one_epoch_the_greater_id_asks_again_soon() {
    let asks_again = |letter| {
        let rival = Header {
            primary: Some(id(b'c')),
            flags: NodeFlags::REPLICA,
            ..header(letter, 4, 300..400)
        };
        let mut bench = with_copy(replica_beside(&[rival]), 5);
        fail_primary(&mut bench);
        assert!(asks(&mut bench, 200));
        bench.peers[3].header.current_epoch = bench.state.epochs().0;
        bench.say(3, &Body::AuthRequest);
        assert!(!asks(&mut bench, 900), "the votes may still come");
        asks(&mut bench, 800)
    };
    assert!(asks_again(b'e'));
    assert!(!asks_again(b'r'));
}

#[test]
fn the_best_replica_waits_only_until_its_siblings_have_told_their_offsets() {
    let asks_at_once = |offset| {
        let sibling = Header {
            primary: Some(id(b'b')),
            flags: NodeFlags::REPLICA,
            ..header(b's', 3, 200..300)
        };
        let mut bench = with_copy(replica_beside(&[sibling]), 5);
        fail_primary(&mut bench);
        assert!(!asks(&mut bench, 100));
        bench.peers[3].header.offset = offset;
        bench.say(3, &ping());
        asks(&mut bench, 100)
    };
    assert!(asks_at_once(4));
    assert!(!asks_at_once(6));
}

#[test]
fn a_replica_that_may_not_fail_over_is_the_last_resort_of_a_primary_that_ends() {
    // The primary b ends at offset 9. `herald` says that it has failed.
    let stands = |herald: usize, mine: u64, sibling_offset: u64| {
        let mut sibling = header(b'e', 0, 0..0);
        (sibling.flags, sibling.primary) = (NodeFlags::REPLICA, Some(id(b'b')));
        sibling.offset = sibling_offset;
        let mut bench = with_copy(replica_beside(&[sibling]), mine);
        let changed = Config {
            replica_no_failover: true,
            ..config()
        };
        bench.state.set_config(changed, bench.now_ms);
        bench.peers[1].header.offset = 9;
        bench.say(herald, &Body::Fail(id(b'b')));
        asks(&mut bench, 2 * T)
    };
    assert!(stands(1, 9, 8));
    assert!(!stands(0, 9, 8), "the primary has not asked");
    assert!(!stands(1, 8, 7), "it lacks a write");
    assert!(!stands(1, 9, 9), "the sibling can take over");
}

#[test]
fn a_meet_is_repeated_until_the_other_node_has_completed_its_handshake() {
    let has_meet = |effects: &[Effect]| {
        sent(effects)
            .iter()
            .any(|body| matches!(body, Body::Meet(_)))
    };
    let mut bench = Bench::new(&[]);
    bench
        .state
        .meet(b"10.0.0.97", b"7000", None, bench.now_ms)
        .unwrap();
    let connect = |bench: &mut Bench| {
        bench.state.tick(bench.now_ms);
        let link = connects(&bench.state.drain_effects())[0];
        bench.state.on_connected(link, ip("10.0.0.1"), bench.now_ms);
        assert!(has_meet(&bench.state.drain_effects()));
        link
    };
    let broken = connect(&mut bench);
    bench.state.on_link_down(broken, bench.now_ms);
    let outbound = connect(&mut bench);

    let inbound = bench
        .state
        .on_accept(ip("10.0.0.97"), ip("10.0.0.1"), bench.now_ms);
    bench.peers.push(Peer {
        header: header(b'a', 2, 100..200),
        inbound,
        outbound,
    });
    assert!(!has_meet(&bench.pass(T, &[0])));
    assert!(
        has_meet(&bench.pass(T, &[0])),
        "it answers, but does not connect"
    );
    bench.say(0, &ping());
    assert!(!has_meet(&bench.pass(2 * T, &[0])), "it is connected");
    bench.state.on_link_down(inbound, bench.now_ms);
    assert!(
        has_meet(&bench.pass(T, &[0])),
        "its handshake has timed out"
    );
    let inbound = bench
        .state
        .on_accept(ip("10.0.0.97"), ip("10.0.0.1"), bench.now_ms);
    bench.peers[0].inbound = inbound;
    bench.say(0, &ping());
    bench.state.on_link_down(inbound, bench.now_ms);
    assert!(
        !has_meet(&bench.pass(3 * T, &[0])),
        "it may have forgotten this node on purpose"
    );
}

fn details() -> Details {
    Details {
        ipv4: IpText::parse(b"192.0.2.1"),
        ipv6: IpText::parse(b"2001:db8::1"),
        ports: Ports {
            plain: 6400,
            tls: 6401,
        },
        zone: "north".into(),
        ..Details::default()
    }
}

fn ping_with(extensions: Vec<Extension>) -> Body {
    Body::Ping(Heartbeat {
        gossip: vec![],
        extensions,
    })
}

#[test]
fn details_go_only_to_nodes_that_know_them() {
    let told = |change: fn(&mut Header), theirs: Vec<Extension>| {
        let mut bench = three_voters();
        bench.state.set_config(
            Config {
                details: details(),
                ..config()
            },
            bench.now_ms,
        );
        bench.peers[0].header.message_flags = MessageFlags::EXT_DATA;
        change(&mut bench.peers[0].header);
        bench.say(0, &ping_with(theirs.clone()));
        match &sent(&bench.say(0, &ping_with(theirs)))[..] {
            [Body::Pong(heartbeat)] => Details::read(&heartbeat.extensions),
            other => panic!("{other:?}"),
        }
    };
    let secret = Extension::Unknown {
        kind: 4,
        data: vec![b'7'; 40].into(),
    };
    assert_eq!(told(|_| (), vec![secret]), Details::default(), "Redis 8");
    let valkey = |header: &mut Header| header.flags |= NodeFlags::from_bits(1 << 11);
    assert_eq!(
        told(valkey, vec![]),
        Details {
            zone: "".into(),
            ..details()
        }
    );
    assert_eq!(told(valkey, Vec::from_iter(details().zone())), details());
    let eagledb =
        |header: &mut Header| header.message_flags = header.message_flags.with(TAKES_DETAILS);
    assert_eq!(told(eagledb, vec![]), details());
}

#[test]
fn a_client_gets_the_announced_address_of_its_ip_version() {
    let mut bench = three_voters();
    bench.peers[0].header.message_flags = MessageFlags::EXT_DATA;
    let told = |bench: &Bench, local: &str| {
        let client = Entrance {
            has_tls: false,
            local: local.parse().ok(),
        };
        let topology = bench.state.topology();
        let (host, port) = topology.endpoint(topology.owner(100).unwrap(), client);
        format!("{host} {port}")
    };
    bench.say(0, &ping_with(details().addresses().collect()));
    assert_eq!(told(&bench, "10.0.0.1:7000"), "192.0.2.1 6400");
    assert_eq!(told(&bench, "[::ffff:10.0.0.1]:7000"), "192.0.2.1 6400");
    assert_eq!(told(&bench, "[::1]:7000"), "2001:db8::1 6400");
    assert_eq!(told(&bench, "a unix socket"), "10.0.0.97 7000");
    bench.say(0, &ping());
    assert_eq!(told(&bench, "10.0.0.1:7000"), "10.0.0.97 7000");
}

#[test]
fn the_times_of_forget_and_of_a_manual_failover_are_settings() {
    let short = || Config {
        forget_ms: 5 * T,
        manual_timeout_ms: 700,
        ..config()
    };
    let mut bench = three_voters();
    bench.state.set_config(short(), bench.now_ms);
    bench
        .state
        .forget(id(b'b').as_bytes(), bench.now_ms)
        .unwrap();
    for is_known in [false, true] {
        bench.pass(3 * T, &[0]);
        bench.gossip(0, about(b'b', NodeFlags::PRIMARY));
        assert_eq!(bench.knows(b'b'), is_known);
    }

    let mut replica = header(b'r', 1, 0..100);
    (replica.flags, replica.primary) = (NodeFlags::REPLICA, Some(id(b'm')));
    let mut bench = Bench::new(&[replica]);
    bench.state.set_config(short(), bench.now_ms);
    let pause = |effects: Vec<Effect>| {
        effects.into_iter().find_map(|effect| match effect {
            Effect::PauseWrites(until_ms) => Some(until_ms),
            _ => None,
        })
    };
    assert_eq!(
        pause(bench.say(0, &Body::ManualFailoverStart)),
        Some(Some(bench.now_ms + 1400))
    );
    assert_eq!(pause(bench.pass(600, &[0])), None);
    assert_eq!(pause(bench.pass(100, &[0])), Some(None));
}

#[test]
fn an_open_slot_follows_an_elected_replica_but_not_one_that_was_reset() {
    for (slots, source) in [(200..300, b'r'), (0..0, b'b')] {
        let mut bench = election();
        let import: [&[u8]; 2] = [b"importing", &[b'b'; 40]];
        bench
            .state
            .set_slot(b"200", &import, |_| 0, bench.now_ms)
            .unwrap();
        bench.peers[2].header = header(b'r', 9, slots);
        bench.say(2, &ping());
        let open = crate::config_file::OpenSlot::ImportingFrom(id(source));
        assert_eq!(bench.state.open_slots()[&200], open);
    }
}

#[test]
fn a_primary_that_ends_does_not_disturb_the_election_with_pings() {
    let mut replica = header(b'r', 1, 0..100);
    (replica.flags, replica.primary) = (NodeFlags::REPLICA, Some(id(b'm')));
    let mut bench = Bench::new(&[replica]);
    let pings = |bench: &mut Bench| {
        let sent = sent(&bench.pass(3 * T, &[0]));
        sent.iter().any(|body| matches!(body, Body::Ping(_)))
    };
    assert!(pings(&mut bench));
    bench.state.announce_own_end();
    assert!(!pings(&mut bench));
    assert!(pings(&mut bench), "the shutdown may have been aborted");
}

#[test]
fn the_final_offset_is_none_that_the_replica_has_from_another_history() {
    for (offset, is_final) in [(5, true), (19, false), (20, true)] {
        let mut replica = header(b'r', 1, 0..100);
        (replica.flags, replica.primary) = (NodeFlags::REPLICA, Some(id(b'm')));
        replica.offset = offset;
        let mut bench = with_copy(Bench::new(&[replica]), 5);
        for _request in 0..2 {
            bench.say(0, &Body::ManualFailoverStart);
            bench.state.set_replication(ReplicationView {
                offset: 19,
                data_age_ms: None,
                is_still: true,
            });
            assert_eq!(bench.state.has_paused(), is_final, "{offset}");
        }
    }
}
