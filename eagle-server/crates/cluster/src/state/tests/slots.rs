//! Slot claims and epochs.

use super::*;

#[test]
fn of_two_claims_the_greater_epoch_wins() {
    let mut bench = three_voters();
    bench.peers[1].header.slots = (150..300).collect();
    bench.peers[1].header.config_epoch = 2;
    bench.say(1, &ping());
    assert_eq!(
        bench.owner(150),
        Some(id(b'a')),
        "equal epochs move nothing"
    );

    let mut bench = three_voters();
    bench.peers[0].header.slots = (100..250).collect();
    let effects = bench.say(0, &ping());
    assert_eq!(
        bench.owner(220),
        Some(id(b'b')),
        "epoch 2 does not take from epoch 3"
    );
    let correction = Body::Update(SlotClaim {
        config_epoch: 3,
        owner: id(b'b'),
        slots: (200..300).collect(),
    });
    assert!(
        sent(&effects).contains(&correction),
        "and the claimant is told"
    );
    (
        bench.peers[0].header.config_epoch,
        bench.peers[0].header.current_epoch,
    ) = (9, 9);
    let effects = bench.say(0, &ping());
    assert_eq!(bench.owner(220), Some(id(b'a')));
    assert!(matches!(effects[0], Effect::SaveConfig { fsync: true, .. }));
    assert!(matches!(effects[1], Effect::Topology(_)));
}

#[test]
fn a_slot_being_imported_stays_and_a_slot_not_claimed_goes() {
    let mut bench = three_voters();
    let now_ms = bench.now_ms;
    bench
        .state
        .set_slot(b"120", &[b"importing", id(b'a').as_bytes()], |_| 0, now_ms)
        .unwrap();
    (
        bench.peers[1].header.slots,
        bench.peers[1].header.config_epoch,
    ) = ((100..300).collect(), 8);
    bench.say(1, &ping());
    assert_eq!(
        (bench.owner(119), bench.owner(120)),
        (Some(id(b'b')), Some(id(b'a')))
    );

    let mut bench = three_voters();
    bench.peers[1].header.slots = (201..300).collect();
    bench.say(1, &ping());
    assert_eq!(
        bench.owner(200),
        Some(id(b'b')),
        "kept until somebody claims it"
    );
    bench.peers[0].header.slots = (100..201).collect();
    bench.say(0, &ping());
    assert_eq!(
        bench.owner(200),
        Some(id(b'a')),
        "though its epoch is smaller"
    );
}

/// `b` has taken slot 150 from `a` without a new epoch. Messages on the two connections to `b` may overtake each
/// other.
#[test]
fn an_overtaken_heartbeat_hands_a_slot_back_until_the_next() {
    let mut bench = three_voters();
    let before = bench.peers[1].clone();
    bench.peers[1].header.slots.insert(150);
    bench.say(1, &ping());
    assert_eq!(bench.owner(150), Some(id(b'b')));
    let stale = Body::Pong(Heartbeat::default());
    bench.receive(before.outbound, &before.header, &stale);
    assert_eq!(
        bench.owner(150),
        Some(id(b'b')),
        "kept until somebody claims it"
    );
    bench.say(0, &ping());
    assert_eq!(
        bench.owner(150),
        Some(id(b'a')),
        "who has not been told of the move yet"
    );
    bench.say(1, &ping());
    assert_eq!(bench.owner(150), Some(id(b'b')));
    bench.say(0, &ping());
    assert_eq!(bench.owner(150), Some(id(b'b')));
}

#[test]
fn an_overtaken_heartbeat_of_an_elected_replica_leaves_no_slot_unserved() {
    let mut bench = three_voters();
    let mut replica = header(b'r', 2, 100..200);
    (replica.primary, replica.flags) = (Some(id(b'a')), NodeFlags::REPLICA);
    bench.join(&replica);
    let place = bench.peers.len() - 1;
    bench.peers[place].header = header(b'r', 8, 100..200);
    bench.say(place, &ping());
    let (link, pong) = (bench.peers[place].outbound, Heartbeat::default());
    bench.receive(link, &replica, &Body::Pong(pong));
    assert_eq!(bench.owner(150), Some(id(b'r')));
    assert!(bench.flags(b'r').contains(NodeFlags::PRIMARY));
    // A real failover back has a later epoch.
    replica.config_epoch = 9;
    bench.peers[place].header = replica;
    bench.say(place, &ping());
    assert!(bench.flags(b'r').contains(NodeFlags::REPLICA));
}

#[test]
fn lost_slots_are_reported_and_who_loses_all_follows() {
    let mut bench = three_voters();
    (
        bench.peers[0].header.slots,
        bench.peers[0].header.config_epoch,
    ) = ((90..200).collect(), 9);
    let effects = bench.say(0, &ping());
    assert_eq!(lost(&effects), Some((90..100).collect()));
    bench.peers[0].header.slots = (0..200).collect();
    let effects = bench.say(0, &ping());
    assert_eq!(
        lost(&effects),
        None,
        "a replica's data is replaced as a whole"
    );
    let becomes = |effect: &Effect| matches!(effect, Effect::BecomeReplicaOf { primary, .. } if *primary == id(b'a'));
    assert!(effects.iter().any(becomes));
    assert!(
        bench
            .state
            .nodes_text(Entrance::default())
            .contains("myself,slave")
    );
    assert!(
        bench
            .state
            .replicas_text(id(b'a').as_bytes(), Entrance::default())
            .unwrap()[0]
            .contains("myself,slave")
    );
}

#[test]
fn an_update_is_taken_only_if_it_is_news_about_somebody_else() {
    let update = |epoch, owner: u8, slots: std::ops::Range<u16>| {
        Body::Update(SlotClaim {
            config_epoch: epoch,
            owner: id(owner),
            slots: slots.collect(),
        })
    };
    let mut bench = three_voters();
    bench.say(0, &update(3, b'b', 100..300));
    assert_eq!(bench.owner(100), Some(id(b'a')), "no news");
    bench.say(0, &update(30, b'm', 0..0));
    assert_eq!(
        (bench.state.my_claim().1, bench.owner(0)),
        (1, Some(id(b'm'))),
        "nobody tells me who I am"
    );
    bench.say(0, &update(30, b'x', 0..300));
    assert_eq!(bench.owner(0), Some(id(b'm')), "of an unknown node");
    bench.say(0, &update(30, b'b', 50..300));
    assert_eq!(
        (bench.owner(50), bench.owner(100)),
        (Some(id(b'b')), Some(id(b'b')))
    );
    assert_eq!(bench.state.epochs().0, 30);
}

#[test]
fn equal_epochs_part_by_name() {
    let mut bench = Bench::new(&[header(b'z', 1, 100..200)]);
    assert_eq!(
        (bench.state.my_claim().1, bench.state.epochs().0),
        (2, 2),
        "m is smaller than z and moves"
    );
    bench = Bench::new(&[header(b'a', 1, 100..200)]);
    assert_eq!(
        (bench.state.my_claim().1, bench.state.epochs().0),
        (1, 1),
        "a has to move, not m"
    );
}

#[test]
fn keys_found_at_the_start_decide_whose_their_slots_are() {
    let mut bench = three_voters();
    let now_ms = bench.now_ms;
    bench
        .state
        .adopt_keys(&[1, 150, 5000].into_iter().collect(), now_ms);
    let nodes = bench.state.nodes_text(Entrance::default());
    assert!(
        nodes.contains(&format!("0-99 5000 [150-<-{}]", id(b'a'))),
        "{nodes}"
    );
}

#[test]
fn the_report_names_the_servers_of_many_ranges_once() {
    let mut bench = three_voters();
    bench.peers[0].header.slots = (100..200)
        .filter(|slot| slot % 2 == 0)
        .chain([250])
        .collect();
    bench.peers[0].header.config_epoch = 9;
    bench.say(0, &ping());
    bench.peers[1].header.slots = (101..300)
        .filter(|slot| slot % 2 == 1 || *slot > 200)
        .collect();
    bench.say(1, &ping());
    let report = bench.state.slots_report(Entrance::default());
    let serving = |slot: u16| {
        let mut ranges = report.ranges.iter();
        let range = ranges.find(|range| (range.first..=range.last).contains(&slot))?;
        Some((range.first, range.last, report.servers[range.servers][0].id))
    };
    assert_eq!(serving(99), Some((0, 99, id(b'm'))));
    assert_eq!(serving(100), Some((100, 100, id(b'a'))));
    assert_eq!(serving(101), Some((101, 101, id(b'b'))));
    assert_eq!(serving(250), Some((250, 250, id(b'a'))));
    assert_eq!(serving(299), Some((251, 299, id(b'b'))));
    assert_eq!(serving(300), None);
    assert_eq!(report.servers.len(), 3);
}

/// Imports a slot from node `a`. Returns whether that was saved with fsync, and how many frames were sent.
fn import(bench: &mut Bench, slot: &[u8], keys: u64) -> (bool, usize) {
    let (a, me, now_ms) = (id(b'a'), id(b'm'), bench.now_ms);
    for words in [[b"importing", &a.as_bytes()[..]], [b"node", me.as_bytes()]] {
        bench
            .state
            .set_slot(slot, &words, |_| keys, now_ms)
            .unwrap();
    }
    let effects = bench.state.drain_effects();
    (is_synced_first(&effects), sent(&effects).len())
}

fn is_synced_first(effects: &[Effect]) -> bool {
    matches!(
        effects.first(),
        Some(Effect::SaveConfig { fsync: true, .. })
    )
}

#[test]
fn empty_slots_share_one_fsync_that_comes_before_any_frame() {
    let mut bench = three_voters();
    let (is_synced, told) = import(&mut bench, b"120", 0);
    assert!(is_synced && told > 0, "the first one takes a new epoch");
    assert_eq!(import(&mut bench, b"121", 0), (false, 0));
    assert_eq!(import(&mut bench, b"122", 0), (false, 0));
    bench.state.tick(bench.now_ms);
    let effects = bench.state.drain_effects();
    assert!(is_synced_first(&effects) && sent(&effects).len() >= told);

    assert_eq!(import(&mut bench, b"123", 0), (false, 0));
    let effects = bench.say(1, &ping());
    assert!(is_synced_first(&effects) && !sent(&effects).is_empty());
    assert!(!is_synced_first(&bench.say(1, &ping())));

    assert_eq!(import(&mut bench, b"124", 1), (true, told), "it has keys");
}

#[test]
fn only_what_this_node_claims_is_saved_before_the_next_tick() {
    let mut bench = three_voters();
    let now_ms = bench.now_ms;
    let mut set_slot = |words: [&[u8]; 2], ticks: bool| {
        bench.state.set_slot(b"120", &words, |_| 0, now_ms).unwrap();
        if ticks {
            bench.state.tick(now_ms);
        }
        let effects = bench.state.drain_effects();
        effects.into_iter().find_map(|effect| match effect {
            Effect::SaveConfig { fsync, .. } => Some(fsync),
            _ => None,
        })
    };
    let (a, b, me) = (id(b'a'), id(b'b'), id(b'm'));
    let importing: [&[u8]; 2] = [b"importing", a.as_bytes()];
    assert_eq!(set_slot(importing, false), None);
    assert_eq!(set_slot(importing, true), Some(false));
    assert_eq!(set_slot([b"node", me.as_bytes()], false), Some(true));
    assert_eq!(set_slot([b"node", b.as_bytes()], false), None);
}

#[test]
fn a_claim_that_its_sender_has_withdrawn_in_a_later_epoch_takes_no_slot() {
    let owner_after_claim_in = |epoch: u64| {
        let mut bench = Bench::new(&[header(b'a', 9, 100..200), header(b'b', 3, 200..300)]);
        bench.peers[0].header = header(b'a', epoch, 100..201);
        bench.say(0, &ping());
        bench.owner(200)
    };
    assert_eq!(owner_after_claim_in(9), Some(id(b'a')));
    assert_eq!(owner_after_claim_in(5), Some(id(b'b')));
}

/// A replica of the target may have heard the target's claim. With equal epochs, voters would let it keep the slots.
#[test]
fn slots_come_back_from_a_target_of_the_same_epoch_only_in_a_higher_one() {
    use crate::moves::{Move, Stage};
    let mut bench = Bench::new(&[header(b'a', 1, 100..200), header(b'b', 3, 200..16384)]);
    bench.pass(3 * T, &[0, 1]);
    let name = id(b'x');
    let export = Move {
        name,
        stage: Stage::Export,
        peer: id(b'a'),
        slots: (0..10).collect(),
    };
    bench.state.begin_moves(&[export], &SlotSet::new()).unwrap();
    bench.state.grant_to_confirming(name, bench.now_ms).unwrap();
    let outcome = (0..50).find_map(|_| {
        bench.pass(100, &[0, 1]);
        // A tick may send several pings to a node, and each needs its pong.
        (0..16).for_each(|turn| bench.answer(turn % 2));
        let outcome = (bench.state).settle_move(name, Some(bench.now_ms), bench.now_ms);
        Some(outcome).filter(|outcome| *outcome != crate::state::Handover::Open)
    });
    assert_eq!(outcome, Some(crate::state::Handover::TakenBack));
    assert!(bench.state.my_claim().1 > 1);
}
