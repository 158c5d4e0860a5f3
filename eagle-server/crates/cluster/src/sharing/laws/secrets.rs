//! Any order of setting, changing and removing the password, with restarts in turn, leaves the bus connected. Once all nodes have the last
//! password, no other one opens it.

use crate::sharing::{Keyring, Peer};
use eagle_base::config::Secret;
use rand::RngExt;
use std::collections::VecDeque;

const TICK_MS: u64 = 500;
/// How many ticks the news of a peer may be late.
const DELAY_MAX: usize = 3;
const SECRETS: [&str; 4] = ["", "one", "two", "three"];

struct Node {
    keyring: Keyring,
    is_running: bool,
    is_failed: bool,
    /// What it has wanted at the last ticks, the latest first.
    told: VecDeque<Secret>,
}

impl Node {
    fn knows(&self, other: &Node) -> bool {
        let proved = other.keyring.proved();
        !proved.is_empty() && self.keyring.accepted().contains(proved)
    }

    /// Whether `acceptor` answers this node's proof.
    fn is_answered_by(&self, acceptor: &Node) -> bool {
        acceptor.is_running && (acceptor.keyring.proved().is_empty() || acceptor.knows(self))
    }

    fn connects_to(&self, acceptor: &Node) -> bool {
        let has_proof = self.is_answered_by(acceptor) && self.knows(acceptor);
        (acceptor.keyring.is_open() || acceptor.knows(self))
            && (self.keyring.is_open() || has_proof)
    }
}

fn secret(number: usize) -> Secret {
    SECRETS[number].as_bytes().into()
}

/// Lets each running node look at its peers once.
fn tick(nodes: &mut [Node], now_ms: &mut u64, random: &mut impl RngExt) {
    *now_ms += TICK_MS;
    for at in 0..nodes.len() {
        let node = &nodes[at];
        if !node.is_running {
            continue;
        }
        let others = nodes.iter().enumerate().filter(|(index, _)| *index != at);
        let others = Vec::from_iter(others.map(|(_, other)| other));
        let peer = |other: &&Node| {
            let is_linked = node.connects_to(other) && node.is_answered_by(other);
            let told = &other.told[random.random_range(0..DELAY_MAX)];
            Peer {
                is_linked,
                wants_same: told == node.keyring.wanted() && other.connects_to(node),
                proves_same: is_linked && other.keyring.proved() == node.keyring.proved(),
            }
        };
        let peers = Vec::from_iter(others.iter().filter(|it| !it.is_failed).map(peer));
        let refuses = |it: &&Node| it.is_running && !it.keyring.is_open() && !it.knows(node);
        let is_refused = others.iter().any(refuses);
        let node = &mut nodes[at];
        node.keyring.advance(Some(&peers), is_refused, *now_ms);
        node.told.push_front(node.keyring.wanted().clone());
        node.told.truncate(DELAY_MAX);
    }
}

fn is_connected(nodes: &[Node]) -> bool {
    let running = || nodes.iter().filter(|node| node.is_running);
    running().all(|one| running().all(|other| one.connects_to(other)))
}

fn start(node: &mut Node, wanted: &Secret) {
    node.keyring = Keyring::of_stored(node.keyring.stored().as_bytes()).unwrap();
    node.keyring.want(wanted);
    (node.is_running, node.is_failed) = (true, false);
}

#[test]
fn the_bus_stays_connected_and_ends_with_only_the_last_secret() {
    for (seed, mut random) in super::histories(5000) {
        let first = secret(random.random_range(0..SECRETS.len()));
        let mut nodes = Vec::from_iter((0..random.random_range(3..6)).map(|_| Node {
            keyring: Keyring::new(first.clone()),
            is_running: true,
            is_failed: false,
            told: vec![first.clone(); DELAY_MAX].into(),
        }));
        // In some histories the first node misses all changes, and returns with the last password.
        let absent = usize::from(random.random_bool(0.3));
        if absent == 1 {
            (nodes[0].is_running, nodes[0].is_failed) = (false, true);
        }
        let (mut now_ms, mut last) = (0, first);
        let rounds = random.random_range(1..6);
        for round in 1..=rounds {
            last = secret(random.random_range(0..SECRETS.len()));
            let mut order = Vec::from_iter(absent..nodes.len());
            order.sort_by_cached_key(|_| random.random::<u32>());
            if round < rounds && random.random_bool(0.5) {
                order.truncate(random.random_range(0..order.len()));
            }
            for at in order {
                let restarts = random.random_bool(0.5);
                match restarts {
                    true => nodes[at].is_running = false,
                    false => nodes[at].keyring.want(&last),
                }
                for is_down in [restarts, false] {
                    for _ in 0..[0, 0, 1, 2, 15][random.random_range(0..5)] {
                        tick(&mut nodes, &mut now_ms, &mut random);
                        assert!(is_connected(&nodes), "seed {seed}");
                    }
                    if is_down {
                        start(&mut nodes[at], &last);
                    }
                    assert!(is_connected(&nodes), "seed {seed}");
                }
            }
        }
        for _ in 0..random.random_range(0..30) {
            tick(&mut nodes, &mut now_ms, &mut random);
        }
        start(&mut nodes[0], &last);
        for _ in 0..40 {
            tick(&mut nodes, &mut now_ms, &mut random);
        }
        let end = Keyring::new(last);
        assert!(nodes.iter().all(|node| node.keyring == end), "seed {seed}");
    }
}
