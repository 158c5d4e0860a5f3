//! Voting and elections.

use super::*;

/// The voters m, a and b, and `r`, a replica of b. b has failed.
pub(super) fn election() -> Bench {
    let replica = Header {
        primary: Some(id(b'b')),
        flags: NodeFlags::REPLICA,
        ..header(b'r', 3, 200..300)
    };
    let mut bench = Bench::new(&[
        header(b'a', 2, 100..200),
        header(b'b', 3, 200..300),
        replica,
    ]);
    bench.say(0, &Body::Fail(id(b'b')));
    bench.now_ms += 2 * T;
    bench.peers[2].header.current_epoch = 4;
    bench
}

fn votes(bench: &mut Bench) -> bool {
    let effects = bench.say(2, &Body::AuthRequest);
    let voted = sent(&effects).contains(&Body::AuthAck);
    if voted {
        let text = effects.iter().find_map(|effect| match effect {
            Effect::SaveConfig { text, fsync: true } => Some(text),
            Effect::Send { .. } => panic!("something leaves before the vote is saved"),
            _ => None,
        });
        assert!(text.is_some_and(|text| text.contains("lastVoteEpoch 4")));
    }
    voted
}

#[test]
fn a_vote_is_saved_before_it_leaves_and_given_once_an_epoch() {
    let mut bench = election();
    assert!(votes(&mut bench));
    bench.now_ms += 3 * T;
    assert!(!votes(&mut bench), "the same epoch");
    bench.peers[2].header.current_epoch = 5;
    let effects = bench.say(2, &Body::AuthRequest);
    assert!(sent(&effects).contains(&Body::AuthAck), "a new epoch");
}

#[test]
fn a_vote_is_remembered_after_a_crash() {
    let mut bench = election();
    assert!(votes(&mut bench));
    bench.state.save_config();
    let text = bench
        .state
        .drain_effects()
        .into_iter()
        .find_map(|effect| match effect {
            Effect::SaveConfig { text, .. } => Some(text),
            _ => None,
        });
    let file = ClusterFile::parse(&text.unwrap()).unwrap().unwrap();
    let state = ClusterState::new(Config::default(), Some(&file), [8; 32], bench.now_ms);
    assert_eq!(state.epochs(), (4, 4));
    assert_eq!(
        (state.my_id(), state.my_shard_id()),
        (bench.state.my_id(), bench.state.my_shard_id())
    );
    assert_eq!(state.my_claim(), bench.state.my_claim());
}

#[test]
fn a_vote_is_refused_to_who_does_not_deserve_it() {
    let refused = |spoil: fn(&mut Bench)| {
        let mut bench = election();
        spoil(&mut bench);
        !votes(&mut bench)
    };
    assert!(!refused(|_| ()));
    assert!(
        refused(|bench| bench.peers[2].header.current_epoch = 2),
        "an old epoch"
    );
    assert!(
        refused(|bench| bench.peers[2].header.primary = None),
        "no replica"
    );
    assert!(
        refused(|bench| bench.peers[2].header.primary = Some(id(b'a'))),
        "another primary than I know"
    );
    assert!(
        !refused(|bench| bench.peers[2].header.slots = (100..300).collect()),
        "a's epoch 2 is smaller"
    );
    assert!(
        refused(|bench| bench.peers[2].header.config_epoch = 2),
        "b's slots are at epoch 3"
    );
    assert!(
        refused(|bench| {
            bench.answer(1);
            bench.pass(200, &[1]);
        }),
        "its primary is back"
    );
    assert!(
        refused(|bench| {
            let now_ms = bench.now_ms;
            bench.state.flush_slots(true, now_ms).unwrap();
        }),
        "I have no slots and no say"
    );
}

/// A replica that has missed its primary's latest epoch gets no vote. Only the voters can still tell it that epoch.
#[test]
fn a_refused_replica_is_told_the_epoch_that_it_lacks() {
    let update = |spoil: fn(&mut Header)| {
        let mut bench = election();
        spoil(&mut bench.peers[2].header);
        let effects = bench.say(2, &Body::AuthRequest);
        sent(&effects).into_iter().find_map(|body| match body {
            Body::Update(claim) => Some(claim),
            _ => None,
        })
    };
    let claim = update(|header| header.config_epoch = 2).expect("it needs to know");
    let due = SlotClaim {
        config_epoch: 3,
        owner: id(b'b'),
        slots: (200..300).collect(),
    };
    assert_eq!(claim, due);
    assert_eq!(update(|header| header.current_epoch = 2), None);
    assert_eq!(update(|_| ()), None, "it gets the vote");

    let mut bench = replica();
    bench.say(0, &Body::Fail(id(b'b')));
    let due = SlotClaim {
        config_epoch: 7,
        ..due
    };
    bench.say(0, &Body::Update(due));
    bench.state.set_replication(ReplicationView {
        offset: 5,
        data_age_ms: Some(0),
        is_still: false,
    });
    let epochs = |effects: &[Effect]| {
        let request = effects.iter().find_map(|effect| match effect {
            Effect::Send { frame, .. } => {
                let (header, body) = decode(frame).unwrap();
                (body == Body::AuthRequest).then_some(header)
            }
            _ => None,
        });
        request.map(|header| (header.config_epoch, header.current_epoch))
    };
    let asked = epochs(&bench.pass(2 * T, &[0, 2]));
    assert_eq!(asked, Some((7, 8)), "it asks again with what it was told");
}

#[test]
fn a_forced_vote_does_not_need_a_failed_primary() {
    let mut bench = election();
    bench.pass(2 * T + 200, &[0, 1, 2]);
    assert!(!bench.flags(b'b').contains(NodeFlags::FAIL));
    assert!(!votes(&mut bench));
    bench.peers[2].header.message_flags = MessageFlags::FORCE_ACK;
    assert!(votes(&mut bench));
}

/// This node is a replica of b; a and c are voters.
pub(super) fn replica() -> Bench {
    replica_beside(&[])
}

/// The same with more nodes.
pub(super) fn replica_beside(others: &[Header]) -> Bench {
    let voters = [
        header(b'a', 2, 100..200),
        header(b'b', 3, 200..300),
        header(b'c', 4, 300..400),
    ];
    let mut bench = Bench::new(&[&voters[..], others].concat());
    let now_ms = bench.now_ms;
    bench.state.flush_slots(true, now_ms).unwrap();
    bench
        .state
        .replicate(id(b'b').as_bytes(), true, now_ms)
        .unwrap();
    bench
}

/// The primary b falls silent, and after the node timeout a says that b has failed.
pub(super) fn fail_primary(bench: &mut Bench) {
    assert!(!sent(&bench.pass(T, &[0, 2])).contains(&Body::AuthRequest));
    bench.say(0, &Body::Fail(id(b'b')));
}

#[test]
fn a_replica_waits_for_siblings_only_and_not_if_it_was_asked_to_take_over() {
    let asks_at_once = |is_asked: bool, siblings: &[Header]| {
        let mut bench = replica_beside(siblings);
        bench.state.set_replication(ReplicationView {
            offset: 5,
            data_age_ms: Some(0),
            is_still: false,
        });
        if is_asked {
            let now_ms = bench.now_ms;
            bench.state.fail_over(Takeover::Agreed, now_ms).unwrap();
        }
        fail_primary(&mut bench);
        let sent = sent(&bench.pass(200, &[0, 2]));
        let place = |body| sent.iter().position(|sent| *sent == body);
        let asked = place(Body::AuthRequest);
        assert!(
            asked.is_none() || place(Body::Fail(id(b'b'))) < asked,
            "who is asked knows of the failure"
        );
        asked.is_some()
    };
    let mut sibling = header(b'e', 0, 0..0);
    (sibling.flags, sibling.primary) = (NodeFlags::REPLICA, Some(id(b'b')));
    assert!(asks_at_once(true, &[sibling.clone()]));
    assert!(!asks_at_once(false, &[sibling.clone()]));
    assert!(asks_at_once(false, &[]));
    sibling.flags |= NodeFlags::NOFAILOVER;
    assert!(asks_at_once(false, &[sibling]));
}

/// A replica that was paused reads a FAIL message late, and one that restarts finds the mark in its file. The primary may have recovered
/// long before. The voters would believe a repeated FAIL, and replace that primary.
#[test]
fn a_replica_repeats_only_a_new_failure_that_it_has_seen_itself() {
    // Returns whether the replica asks for votes at once, and whether it repeats the FAIL. The primary sends nothing more.
    let stand = |prepare: fn(&mut Bench)| {
        let mut bench = replica();
        prepare(&mut bench);
        copy_up_to(&mut bench, 5);
        let at_once = sent(&bench.pass(100, &[0, 2]));
        let all = [at_once.clone(), sent(&bench.pass(T, &[0, 2]))].concat();
        assert!(all.contains(&Body::AuthRequest));
        let is_repeated = all.contains(&Body::Fail(id(b'b')));
        (at_once.contains(&Body::AuthRequest), is_repeated)
    };
    fn refuse_connections(bench: &mut Bench) {
        for _ in 0..2 {
            let link = bench.peers[1].outbound;
            bench.state.on_link_down(link, bench.now_ms);
            bench.pass(100, &[0, 2]);
        }
    }
    assert_eq!(stand(fail_primary), (true, true));
    let after_crash = |bench: &mut Bench| {
        refuse_connections(bench);
        bench.say(0, &Body::Fail(id(b'b')));
    };
    assert_eq!(stand(after_crash), (true, true));

    let after_pause = |bench: &mut Bench| {
        bench.now_ms += 10 * T;
        bench.say(0, &Body::Fail(id(b'b')));
    };
    assert_eq!(stand(after_pause), (false, false));
    let after_pause_with_a_ping_open = |bench: &mut Bench| {
        fail_primary(bench);
        bench.say(1, &ping());
    };
    assert_eq!(stand(after_pause_with_a_ping_open), (false, false));
    let after_pause_with_the_mark = |bench: &mut Bench| {
        fail_primary(bench);
        bench.now_ms += 10 * T;
    };
    assert_eq!(stand(after_pause_with_the_mark), (true, false));

    // A mark from the last run starts no election.
    let mut bench = replica();
    fail_primary(&mut bench);
    bench.restart(bench.now_ms);
    bench.pass(100, &[0, 2]);
    refuse_connections(&mut bench);
    copy_up_to(&mut bench, 5);
    assert!(!sent(&bench.pass(T, &[0, 2])).contains(&Body::AuthRequest));
}

/// Whether a replica whose data is that old takes part in elections.
fn stands(replica_validity_factor: u64, data_age_ms: Option<u64>) -> bool {
    let mut bench = replica();
    let changed = Config {
        replica_validity_factor,
        ..config()
    };
    bench.state.set_config(changed, bench.now_ms);
    bench.state.set_replication(ReplicationView {
        offset: 5,
        data_age_ms,
        is_still: false,
    });
    bench.say(0, &Body::Fail(id(b'b')));
    sent(&bench.pass(2 * T, &[0, 2])).contains(&Body::AuthRequest)
}

#[test]
fn old_data_is_good_enough_only_as_configured() {
    let ping_period_ms = Config::default().replica_ping_period_ms;
    let limit_ms = |factor| ping_period_ms + (factor + 1) * T;
    for factor in [1, 10] {
        assert!(stands(factor, Some(limit_ms(factor))));
        assert!(!stands(factor, Some(limit_ms(factor) + 1)));
        // As after a restart: as if the data were of 1970.
        assert!(!stands(factor, Some(START_MS)), "of unknown age");
    }
    assert!(stands(0, Some(START_MS)), "any age will do");
    assert!(!stands(0, None), "an incomplete copy never will");
}

#[test]
fn a_replica_is_elected_by_distinct_voters_only() {
    let mut bench = replica();
    bench.say(0, &Body::Fail(id(b'b')));
    assert!(
        !sent(&bench.pass(2 * T, &[0, 2])).contains(&Body::AuthRequest),
        "without a copy of the data it does not stand"
    );
    bench.state.set_replication(ReplicationView {
        offset: 5,
        data_age_ms: Some(0),
        is_still: false,
    });
    assert!(sent(&bench.pass(2 * T, &[0, 2])).contains(&Body::AuthRequest));
    let epoch = bench.state.epochs().0;
    for peer in [0, 2] {
        bench.peers[peer].header.current_epoch = epoch;
    }
    bench.say(0, &Body::AuthAck);
    bench.say(0, &Body::AuthAck);
    assert!(!bench.state.my_claim().0, "one voter of three, twice");
    let effects = bench.say(2, &Body::AuthAck);
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::BecomePrimary { flush: false }))
    );
    let (is_primary, config_epoch, slots) = bench.state.my_claim();
    assert_eq!(
        (is_primary, config_epoch, slots),
        (true, epoch, &(200..300).collect())
    );
}

#[test]
fn an_elected_replica_serves_at_once_even_if_it_was_just_in_a_minority() {
    let mut bench = replica();
    bench.peers[2].header.slots = (0..100).chain(300..crate::SLOT_COUNT).collect();
    bench.say(2, &ping());
    bench.pass(3 * T, &[]);
    // With this timeout, a primary that was in a minority waits for five seconds.
    bench.state.config.node_timeout_ms = 5 * T;
    bench.state.set_replication(ReplicationView {
        offset: 5,
        data_age_ms: Some(0),
        is_still: false,
    });
    bench.say(0, &Body::Fail(id(b'b')));
    assert!(sent(&bench.pass(2 * T, &[0, 2])).contains(&Body::AuthRequest));
    assert!(!bench.state.is_ok());
    for peer in [0, 2] {
        bench.peers[peer].header.current_epoch = bench.state.epochs().0;
        bench.say(peer, &Body::AuthAck);
    }
    assert!(bench.state.my_claim().0 && bench.state.is_ok());
}

#[test]
fn a_replica_that_begins_to_load_tells_all_nodes_at_once() {
    let mut bench = replica();
    let peers = bench.peers.len();
    bench.state.drain_effects();
    for (offset, pongs) in [(5, 0), (6, 0), (0, peers), (0, 0)] {
        bench.state.set_replication(ReplicationView {
            offset,
            ..ReplicationView::default()
        });
        assert_eq!(sent(&bench.state.drain_effects()).len(), pongs, "{offset}");
    }
}

/// Whether a new replica of b asks for votes when b fails. `before` runs first, with b at offset 9 and the replica at 5.
fn new_replica_stands(before: impl FnOnce(&mut Bench)) -> bool {
    let mut bench = replica();
    bench.peers[1].header.offset = 9;
    copy_up_to(&mut bench, 5);
    before(&mut bench);
    bench.say(0, &Body::Fail(id(b'b')));
    sent(&bench.pass(2 * T, &[0, 2])).contains(&Body::AuthRequest)
}

fn copy_up_to(bench: &mut Bench, offset: u64) {
    bench.state.set_replication(ReplicationView {
        offset,
        data_age_ms: Some(0),
        is_still: false,
    });
}

fn primary_imports_a_slot(bench: &mut Bench) {
    let header = &mut bench.peers[1].header;
    (header.config_epoch, header.current_epoch) = (7, 7);
    header.slots.insert(199);
    bench.peers[0].header.slots.remove(199);
    bench.say(1, &ping());
    assert_eq!(bench.owner(199), Some(id(b'b')));
}

/// Lets the primary answer all pings that were sent to it so far.
fn primary_answers(bench: &mut Bench) {
    bench.pass(500, &[0, 1, 2]);
}

#[test]
fn a_new_replica_that_may_lack_an_import_starts_no_election() {
    assert!(new_replica_stands(|_| {}), "nothing was imported");
    assert!(
        !new_replica_stands(primary_imports_a_slot),
        "the primary may not have known the replica"
    );
    let answers_after_the_import = |bench: &mut Bench| {
        primary_imports_a_slot(bench);
        primary_answers(bench);
    };
    assert!(
        !new_replica_stands(answers_after_the_import),
        "the replica is behind the answer"
    );
    assert!(new_replica_stands(|bench| {
        answers_after_the_import(bench);
        copy_up_to(bench, 9);
    }));
    assert!(new_replica_stands(|bench| {
        copy_up_to(bench, 9);
        primary_answers(bench);
        bench.peers[1].header.offset = 20;
        primary_imports_a_slot(bench);
    }));
}

#[test]
fn a_primary_saves_a_new_replica_before_it_answers() {
    let mut bench = three_voters();
    bench.join(&header(b'r', 0, 0..0));
    let (place, me) = (bench.peers.len() - 1, bench.state.my_id());
    let header = &mut bench.peers[place].header;
    (header.primary, header.flags) = (Some(me), NodeFlags::REPLICA);
    let effects = bench.say(place, &ping());
    let saved = effects.iter().find_map(|effect| match effect {
        Effect::SaveConfig { text, fsync: true } => Some(text),
        Effect::Send { .. } => panic!("the answer leaves first"),
        _ => None,
    });
    assert!(saved.is_some_and(|text| text.contains(&format!("slave {me}"))));
}

#[test]
fn a_primary_that_is_replaced_while_it_deletes_a_slot_hides_the_rest() {
    let mut bench = three_voters();
    let mut successor = header(b's', 0, 0..0);
    (successor.primary, successor.flags) = (Some(bench.state.my_id()), NodeFlags::REPLICA);
    bench.join(&successor);
    let claimant = &mut bench.peers[0].header;
    (claimant.config_epoch, claimant.current_epoch) = (7, 7);
    claimant.slots.insert(99);
    let taken: SlotSet = [99].into_iter().collect();
    assert_eq!(lost(&bench.say(0, &ping())), Some(taken.clone()));
    let place = bench.peers.len() - 1;
    bench.peers[place].header = header(b's', 8, 0..99);
    bench.say(place, &ping());
    assert!(!bench.state.my_claim().0);
    assert_eq!(bench.state.hidden_slots(), taken);
}

#[test]
fn a_primary_whose_last_slot_has_moved_counts_as_a_voter_until_it_knows() {
    let mut bench = Bench::new(&[
        header(b'a', 2, 100..200),
        header(b'b', 3, 200..300),
        header(b'c', 4, 300..400),
    ]);
    bench.peers[0].header = header(b'a', 9, 100..300);
    bench.say(0, &ping());
    assert_eq!(bench.owner(299), Some(id(b'a')));
    let round = bench.state.rounds.begin();
    assert!(!bench.state.poll_majority(round));
    // The bench may have left earlier pings unanswered.
    (0..5).for_each(|_| bench.answer(0));
    assert!(!bench.state.poll_majority(round), "two voters of four");
    bench.peers[1].header = header(b'b', 3, 0..0);
    bench.say(1, &ping());
    assert!(bench.state.poll_majority(round), "two voters of three");
}

#[test]
fn an_election_is_void_if_the_primary_pings_in_its_epoch() {
    let is_elected = |primary_pings: bool| {
        let mut bench = replica();
        copy_up_to(&mut bench, 5);
        fail_primary(&mut bench);
        assert!(sent(&bench.pass(100, &[0, 2])).contains(&Body::AuthRequest));
        let epoch = bench.state.epochs().0;
        for peer in &mut bench.peers {
            peer.header.current_epoch = epoch;
        }
        if primary_pings {
            bench.say(1, &ping());
        }
        bench.say(0, &Body::AuthAck);
        bench.say(2, &Body::AuthAck);
        bench.state.my_claim().0
    };
    assert!(is_elected(false));
    assert!(
        !is_elected(true),
        "the primary may have reserved that epoch"
    );
}
