//! Tests of the lock queue. Some use a simulated clock that advances in steps, and some run under loom.

use super::*;

/// Returns the queue entry of a request that has already waited for `slots` for the time `PATIENCE`, without getting them.
fn after_patience(queue: &Arc<LockQueue>, slots: &[u16], now: Instant) -> Place {
    let mut place = queue.join(now - PATIENCE);
    if place.miss(slots, now) {
        place.claim(slots, now);
    }
    place
}

fn assert_unused(queue: &LockQueue) {
    assert!(queue.is_empty() && !queue.has_claims() && queue.rounds().closed.is_empty());
    let mut hints = queue.hints.iter().chain([&queue.claims_of_all]);
    assert!(hints.all(|hint| hint.load(Relaxed) == 0));
}

#[cfg(not(loom))]
mod steps {
    use super::*;
    use proptest::prelude::*;

    #[derive(Default)]
    struct Client {
        place: Option<Place>,
        /// For how many more steps this client holds the locks of its slots.
        steps_left: u32,
        /// How many other requests have locked one of this client's slots since the client claimed them.
        overtaken: usize,
    }

    fn overlap(one: &[u16], other: &[u16]) -> bool {
        one == ALL || other == ALL || one.iter().any(|slot| other.contains(slot))
    }

    fn slots() -> impl Strategy<Value = Vec<u16>> {
        let some = |most| prop::sample::subsequence(vec![0, 1, 2, 3, 256, 257], 1..=most);
        prop_oneof![4 => some(1), 2 => some(6), 1 => Just(ALL.to_vec())]
    }

    proptest! {
        /// Each simulated client repeats one request without a pause. It asks for its slots again in the same step in which it releases
        /// them.
        #[test]
        fn each_request_is_served_in_time_and_a_claim_is_overtaken_once_by_each_client(
            requests in prop::collection::vec((slots(), 1..8u32), 2..10),
        ) {
            let (queue, start) = (LockQueue::new(), Instant::now());
            let mut clients: Vec<Client> = requests.iter().map(|_| Client::default()).collect();
            // In one round, each client is served once. A request may wait for two full rounds, and must be served in the third.
            let wait_max = 3 * requests.iter().map(|(_, steps)| steps + 2).sum::<u32>();
            let mut served_at = vec![0; clients.len()];
            for step in 0..400 {
                let now = start + step * PATIENCE;
                for (index, (slots, steps)) in requests.iter().enumerate() {
                    prop_assert!(step - served_at[index] <= wait_max);
                    clients[index].steps_left = clients[index].steps_left.saturating_sub(1);
                    if clients[index].steps_left > 0 {
                        continue;
                    }
                    let rivals = || (0..requests.len()).filter(|other| overlap(slots, &requests[*other].0));
                    if rivals().any(|other| clients[other].steps_left > 0)
                        || queue.must_yield(clients[index].place.as_ref(), slots, || now)
                    {
                        let place = clients[index].place.get_or_insert_with(|| queue.join(now));
                        if place.miss(slots, now) {
                            place.claim(slots, now);
                        }
                        continue;
                    }
                    clients[index] = Client { steps_left: *steps, ..Client::default() };
                    served_at[index] = step;
                    for other in rivals() {
                        let Client { place, overtaken, .. } = &mut clients[other];
                        *overtaken += usize::from(place.as_ref().is_some_and(|place| !place.claimed.is_empty()));
                        prop_assert!(*overtaken < requests.len());
                    }
                }
            }
            drop(clients);
            assert_unused(&queue);
        }
    }

    #[test]
    fn the_wait_behind_a_claim_does_not_cause_the_next_claim() {
        let (queue, now) = (LockQueue::new(), Instant::now());
        let first = after_patience(&queue, &[7], now);
        let mut second = after_patience(&queue, &[7], now);
        assert!(!second.miss(&[7], now + 9 * PATIENCE));
        drop(first);
        assert!(!second.miss(&[7], now + 20 * PATIENCE));
        assert!(second.miss(&[7], now + 21 * PATIENCE));
    }

    #[test]
    fn a_claim_covers_only_its_slots_and_lapses_until_the_next_attempt() {
        let (queue, now) = (LockQueue::new(), Instant::now());
        let mut place = after_patience(&queue, &[7], now);
        assert!(queue.must_yield(None, &[7], || now));
        assert!(!queue.must_yield(None, &[7 + HINTS as u16], || now));
        assert!(!queue.must_yield(None, &[7], || now + LEASE));
        place.claim(&[7], now + LEASE);
        assert!(queue.must_yield(None, &[7], || now + LEASE));
    }
}

#[cfg(loom)]
mod models {
    use super::*;
    use loom::thread;

    /// In this model, each slot is a mutex around a counter. The counter says how many requests have locked the slot.
    #[test]
    fn after_a_claim_each_thread_overtakes_at_most_once() {
        loom::model(|| {
            let (queue, now) = (LockQueue::new(), Instant::now());
            let locks = Arc::new([Mutex::new(0), Mutex::new(0)]);
            let others = [0u16, 1].map(|slot| {
                let (queue, locks) = (queue.clone(), locks.clone());
                thread::spawn(move || {
                    for _ in 0..2 {
                        if !queue.must_yield(None, &[slot], || now) {
                            *locks[usize::from(slot)].lock().unwrap() += 1;
                        }
                    }
                })
            });
            let counts = || [0, 1].map(|slot| *locks[slot].lock().unwrap());
            let place = after_patience(&queue, &[0, 1], now);
            let before = counts();
            for other in others {
                other.join().unwrap();
            }
            let after = counts();
            assert!(after[0] <= before[0] + 1 && after[1] <= before[1] + 1);
            drop(place);
            assert_unused(&queue);
        });
    }

    #[test]
    fn requests_never_yield_to_each_other_in_a_circle() {
        loom::model(|| {
            let (queue, now) = (LockQueue::new(), Instant::now());
            let requests = [&[0, 1][..], &[1, 2], ALL].map(|slots| {
                let queue = queue.clone();
                thread::spawn(move || (after_patience(&queue, slots, now), slots))
            });
            let mut waiting = Vec::from(requests.map(|request| request.join().unwrap()));
            assert!(queue.must_yield(None, &[1], || now));
            while !waiting.is_empty() {
                let next = (waiting.iter())
                    .position(|(place, slots)| !queue.must_yield(Some(place), slots, || now));
                waiting.remove(next.expect("one may go"));
            }
            assert_unused(&queue);
        });
    }

    #[test]
    fn a_claim_holds_while_it_is_replaced_and_another_ends() {
        loom::model(|| {
            let (queue, now) = (LockQueue::new(), Instant::now());
            let leaving = after_patience(&queue, &[2], now);
            let mut staying = after_patience(&queue, &[0, 1], now);
            let leaves = thread::spawn(move || drop(leaving));
            let stays = thread::spawn(move || {
                staying.claim(&[0], now);
                staying
            });
            assert!(queue.must_yield(None, &[0], || now));
            leaves.join().unwrap();
            drop(stays.join().unwrap());
            assert_unused(&queue);
        });
    }
}
