//! Clients that cache keys and subscribe to channels, one at each node. Once the cluster is quiet, no cache may hold an old value, and
//! each subscription that the server has not ended must bring messages.
//!
//! Each key is written only once, as a later invalidation would hide a missing one. The caches read it before and after that.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::clients::{Task, Visitor};
use super::errands::Errand;
use super::history::Node;
use super::settings::{Setting, USER};
use super::shapes::request;
use super::site::{Addresses, HEAL_LIMIT, Site};
use crate::cache::{Cache, MODES};
use crate::{KEYS_OF_ALL, wait_until};

const PAUSE: Duration = Duration::from_millis(40);
/// Longer than the faults last: a client that loses its connection drops its cache, and so proves nothing.
const LIMIT: Duration = Duration::from_secs(30);
/// Caches read the keys that are at most so far from the next one to be written.
const WINDOW: usize = 30;
const READS_PER_STEP: usize = 6;
const SHARDS: usize = KEYS_OF_ALL.len();

fn key(round: usize, number: usize) -> String {
    format!(
        "{{{}}}:{round}:cached:{number}",
        KEYS_OF_ALL[number % SHARDS]
    )
}

/// The name of a shard's channels, and of the key whose events are subscribed to.
fn topic(shard: usize, kind: &str) -> String {
    format!("{{{}}}:{kind}", KEYS_OF_ALL[shard])
}

impl Visitor<'_> {
    /// Writes the cached keys one after another. `next` tells the caches how far it is.
    pub fn outdate(mut self, next: &AtomicUsize) -> Vec<Errand> {
        let mut nodes: Vec<Node> = self.task.shards.iter().map(|shard| shard[0]).collect();
        self.repeat(|visitor, number| {
            next.store(number, Ordering::Relaxed);
            let set = request(&format!("SET {} new", key(visitor.task.round, number)));
            visitor.route(&mut nodes[number % SHARDS], &[set]);
            None
        })
    }
}

pub struct Listener {
    node: Node,
    mode: &'static [&'static str],
    /// The shard in whose namespace it lives.
    home: Option<usize>,
    cache: Option<Cache>,
}

impl Listener {
    /// Reads and subscribes until the round is over. It runs on the node's host, so faults of the network spare its connection.
    pub fn run(task: Task, node: Node, addresses: &Addresses, next: &AtomicUsize) -> Listener {
        let mut rng = SmallRng::seed_from_u64((task.round << 16 | node) as u64);
        let has_home = task.settings.has(Setting::Namespaces) && rng.random_bool(0.6);
        let mut listener = Listener {
            node,
            mode: MODES[(task.round + node) % MODES.len()],
            home: has_home.then(|| rng.random_range(0..SHARDS)),
            cache: None,
        };
        while !task.is_over() {
            let next = next.load(Ordering::Relaxed);
            let numbers = [(); READS_PER_STEP]
                .map(|()| rng.random_range(next.saturating_sub(WINDOW)..next + WINDOW));
            let cache = listener
                .cache
                .take()
                .map_or_else(|| listener.connect(task, addresses), Ok);
            listener.cache = cache
                .and_then(|cache| listener.step(task, cache, &numbers))
                .ok();
            sleep(PAUSE);
        }
        listener
    }

    fn connect(&self, task: Task, addresses: &Addresses) -> io::Result<Cache> {
        let user = self.home.map(|shard| KEYS_OF_ALL[shard]);
        let user = user.or(task.settings.has(Setting::Users).then_some(USER));
        let mut client = addresses.connect(self.node, self.node, LIMIT, user)?;
        if !self.is_forwarded(task) {
            client.try_call(&["READONLY"])?.assert_no_error();
        }
        Cache::new(client, self.mode)
    }

    fn is_forwarded(&self, task: Task) -> bool {
        self.home.is_some() || task.settings.has(Setting::Forwarding)
    }

    fn prefix(&self) -> String {
        self.home.map(|shard| topic(shard, "")).unwrap_or_default()
    }

    fn step(&self, task: Task, mut cache: Cache, numbers: &[usize]) -> io::Result<Cache> {
        let prefix = self.prefix();
        cache.listen()?;
        for number in numbers {
            if let Some(key) = key(task.round, *number).strip_prefix(&prefix) {
                cache.fetch(key)?;
            }
        }
        let shard = self.home.unwrap_or(numbers[0] % SHARDS);
        let name = |kind| topic(shard, kind).split_off(prefix.len());
        let mut wanted = vec![
            ("SUBSCRIBE", name("news")),
            ("SSUBSCRIBE", name("shard-news")),
        ];
        if task.settings.has(Setting::Events) && self.is_forwarded(task) {
            wanted.push(("SUBSCRIBE", format!("__keyspace@0__:{}", name("bell"))));
        }
        for (command, channel) in wanted {
            if !cache.channels.contains(&channel) {
                let reply = cache.call(&[command, &channel])?;
                assert!(
                    reply.error().is_some() || cache.channels.contains(&channel),
                    "{command} {channel}: {reply:?}"
                );
            }
        }
        Ok(cache)
    }

    /// Waits until all copies are fresh, and each channel has had a message. Returns how many of both there are.
    pub fn check(self, site: &Site, shards: &[Vec<Node>]) -> usize {
        let (prefix, Some(mut cache)) = (self.prefix(), self.cache) else {
            return 0;
        };
        let who = format!(
            "the client at node {} with {:?} in {prefix:?}",
            self.node, self.mode
        );
        for (shard, nodes) in shards.iter().enumerate() {
            let keys = cache.copies.keys().map(|key| format!("{prefix}{key}"));
            let keys: Vec<String> = keys
                .filter(|key| key.starts_with(&topic(shard, "")))
                .collect();
            if keys.is_empty() {
                continue;
            }
            let values = site
                .addresses
                .read(nodes[0], &[request("MGET"), keys.clone()].concat());
            for (key, value) in keys.iter().zip(values.items()) {
                wait_until(
                    &format!("{who} to drop its old copy of {key}"),
                    HEAL_LIMIT,
                    || {
                        let copy = cache.copies.get(&key[prefix.len()..]);
                        copy.is_none_or(|copy| copy.is_none() == value.is_nil())
                            || cache.listen().is_err()
                    },
                );
            }
        }
        wait_until(
            &format!("{who} to hear {:?}", cache.channels),
            HEAL_LIMIT,
            || {
                let is_over = cache.listen().is_err() || cache.channels.is_subset(&cache.heard);
                if !is_over {
                    ring(site, shards);
                }
                is_over
            },
        );
        cache.copies.len() + cache.channels.len()
    }
}

/// Sends a message to each channel.
fn ring(site: &Site, shards: &[Vec<Node>]) {
    for (shard, nodes) in shards.iter().enumerate() {
        for (command, kind) in [
            ("PUBLISH", "news"),
            ("SPUBLISH", "shard-news"),
            ("SET", "bell"),
        ] {
            site.order(nodes[0], &format!("{command} {} 1", topic(shard, kind)));
        }
    }
    sleep(PAUSE);
}
