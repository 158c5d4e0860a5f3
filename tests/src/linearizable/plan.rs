//! Chooses the actions of each client from a seed.
//!
//! A round uses few keys and few kinds of commands, so that clients affect each other. The next seed uses others.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::history::Action;

/// One step of a client.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) action: Action,
    /// The client disconnects if it is blocked.
    pub(super) closes: bool,
    /// The action is a packet for several slots, so each of its requests is an operation by itself.
    pub(super) is_apart: bool,
}

impl Step {
    fn of(action: Action) -> Step {
        Step {
            action,
            closes: false,
            is_apart: false,
        }
    }
}

/// The actions of all clients.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(super) clients: Vec<Vec<Step>>,
    /// How many clients subscribe to all channels.
    pub(super) subscribers: usize,
}

/// What a round may contain besides single commands of some types.
#[derive(Clone, Copy, Debug)]
struct Flavour {
    /// Commands on all keys.
    all_keys: bool,
    expiry: bool,
    blocking: bool,
    channels: bool,
    packets: bool,
    transactions: bool,
    scripts: bool,
}

/// Approximate number of operations in a round.
const OPS: usize = 300;
const TYPES: [char; 6] = ['s', 'l', 't', 'h', 'z', 'x'];
/// Hash tags of different slots.
const TAGS: [&str; 2] = ["{a}", "{b}"];

/// Commands with one key, by type. `K` is a key, `O` another one of the same type, `V` a new value, `M` one of few
/// members.
const STRINGS: &[&str] = &[
    "SET K V",
    "SET K V",
    "GET K",
    "GET K",
    "SETNX K V",
    "APPEND K V",
    "MSET K V O V",
    "MGET K O",
    "MGET O K",
];
const LISTS: &[&str] = &[
    "RPUSH K V",
    "RPUSH K V V",
    "LPUSH K V",
    "LPOP K",
    "RPOP K",
    "LLEN K",
    "LRANGE K 0 -1",
    "LMOVE K O LEFT RIGHT",
];
const SETS: &[&str] = &[
    "SADD K M M",
    "SADD K M",
    "SREM K M",
    "SPOP K",
    "SCARD K",
    "SMEMBERS K",
    "SMOVE K O M",
    "SUNION K O",
    "SRANDMEMBER K",
];
const HASHES: &[&str] = &[
    "HSET K M V M V",
    "HSET K M V",
    "HGET K M",
    "HDEL K M",
    "HGETALL K",
    "HLEN K",
    "HINCRBY K n 1",
];
const ZSETS: &[&str] = &[
    "ZADD K N M N M",
    "ZADD K N M",
    "ZINCRBY K N M",
    "ZREM K M",
    "ZPOPMIN K",
    "ZCARD K",
    "ZRANGE K 0 -1 WITHSCORES",
    "ZSCORE K M",
];
const STREAMS: &[&str] = &["XADD K * f V", "XLEN K", "XRANGE K - +"];
const ANY_TYPE: &[&str] = &[
    "DEL K",
    "DEL K O",
    "EXISTS K O",
    "TOUCH K O",
    "RENAME K O",
    "RENAME O K",
    "COPY K O REPLACE",
    "TYPE K",
];
const EXPIRY: &[&str] = &["PEXPIRE K P", "PEXPIRE K P", "PERSIST K", "PTTL K"];
/// DBSIZE counts expired keys until they are accessed, so it is not used if keys expire.
const ALL_KEYS: &[&str] = &["KEYS *", "RANDOMKEY", "DBSIZE"];
const CHANNELS: &[&str] = &["PUBLISH one V", "PUBLISH two V"];

impl Flavour {
    /// Chooses the contents of a round, except those named in `without`.
    fn choose(rng: &mut SmallRng, without: &str) -> Flavour {
        let mut choose = |name: &str, one_of: u32| {
            rng.random_ratio(1, one_of) && !without.split(' ').any(|word| word == name)
        };
        Flavour {
            all_keys: choose("all-keys", 4),
            expiry: choose("expiry", 4),
            blocking: choose("blocking", 2),
            channels: choose("channels", 6),
            packets: choose("packets", 1),
            transactions: choose("transactions", 1),
            scripts: choose("scripts", 1),
        }
    }
}

impl Plan {
    /// The plan for a seed, without the contents named in `without`: `all-keys`, `expiry`, `blocking`, `channels`,
    /// `packets`, `transactions` or `scripts`.
    pub fn new(seed: u64, without: &str) -> Plan {
        let mut rng = SmallRng::seed_from_u64(seed);
        let flavour = Flavour::choose(&mut rng, without);
        let count = rng.random_range(1..=2);
        let types = TYPES.sample(&mut rng, count).copied().collect();
        let tags = rng.random_range(1..=TAGS.len());
        let mut chooser = Chooser {
            flavour,
            types,
            tags,
            serial: 0,
            rng,
        };
        let clients = chooser.rng.random_range(3..=8);
        let steps = OPS / clients;
        Plan {
            clients: (0..clients)
                .map(|_| (0..steps).map(|_| chooser.step()).collect())
                .collect(),
            subscribers: if flavour.channels { 2 } else { 0 },
        }
    }
}

struct Chooser {
    flavour: Flavour,
    types: Vec<char>,
    /// How many of [`TAGS`] are used.
    tags: usize,
    /// A number for each value, so that its origin can be seen.
    serial: usize,
    rng: SmallRng,
}

impl Chooser {
    fn step(&mut self) -> Step {
        let action = match self.rng.random_range(0..20) {
            0..=2 if self.flavour.blocking => {
                if let Some(command) = self.blocking() {
                    let closes = self.rng.random_ratio(1, 3);
                    let action = Action::Blocking(command);
                    return Step {
                        closes,
                        ..Step::of(action)
                    };
                }
                Action::One(self.command(None))
            }
            3..=5 if self.flavour.packets => {
                let tag = self.tag();
                Action::Packet(self.several(Some(tag)))
            }
            6 | 7 if self.flavour.transactions => Action::Transaction(self.several(None)),
            8 | 9 if self.flavour.scripts => Action::Script(self.several(None)),
            10..=12 if self.flavour.packets && self.tags > 1 => {
                let tags = TAGS.into_iter().cycle().take(self.rng.random_range(2..=5));
                let action = Action::Packet(tags.map(|tag| self.command(Some(tag))).collect());
                return Step {
                    is_apart: true,
                    ..Step::of(action)
                };
            }
            _ => Action::One(self.command(None)),
        };
        Step::of(action)
    }

    fn tag(&mut self) -> &'static str {
        TAGS[self.rng.random_range(0..self.tags)]
    }

    /// Two to four commands; all for one slot if `tag` is given.
    fn several(&mut self, tag: Option<&'static str>) -> Vec<Vec<String>> {
        let count = self.rng.random_range(2..=4);
        (0..count).map(|_| self.command(tag)).collect()
    }

    fn command(&mut self, tag: Option<&'static str>) -> Vec<String> {
        let kind = *self.types.choose(&mut self.rng).expect("at least one");
        // A packet for one slot has no commands without a slot or on all slots.
        let is_free = tag.is_none();
        let Flavour {
            all_keys,
            expiry,
            channels,
            ..
        } = self.flavour;
        let lines = match self.rng.random_range(0..16) {
            0..=2 => ANY_TYPE,
            3 | 4 if expiry => EXPIRY,
            5 | 6 if is_free && all_keys && expiry => &ALL_KEYS[..2],
            5 | 6 if is_free && all_keys => ALL_KEYS,
            7 | 8 if is_free && channels => CHANNELS,
            _ => match kind {
                's' if expiry && self.rng.random_ratio(1, 4) => &["SET K V PX P"],
                's' => STRINGS,
                'l' => LISTS,
                't' => SETS,
                'h' => HASHES,
                'z' => ZSETS,
                _ => STREAMS,
            },
        };
        let line = *lines.choose(&mut self.rng).expect("there are some");
        self.fill(line, kind, tag)
    }

    /// A blocking command, for a type that has one.
    fn blocking(&mut self) -> Option<Vec<String>> {
        let kind = *self.types.choose(&mut self.rng)?;
        let lines: &[&str] = match kind {
            'l' => &["BLPOP K O T", "BLPOP K T", "BLMOVE K O LEFT RIGHT T"],
            'z' => &["BZPOPMIN K O T", "BZPOPMIN K T"],
            'x' => &["XREAD BLOCK 5 STREAMS K $"],
            _ => return None,
        };
        let line = *lines.choose(&mut self.rng)?;
        Some(self.fill(line, kind, None))
    }

    /// Replaces the placeholders by keys and values.
    fn fill(&mut self, line: &str, kind: char, tag: Option<&'static str>) -> Vec<String> {
        let one = tag.unwrap_or_else(|| self.tag());
        let other = tag.unwrap_or_else(|| self.tag());
        let is_first = self.rng.random();
        let names = if is_first { ["1", "2"] } else { ["2", "1"] };
        let word = |word: &str| match word {
            "K" => format!("{one}{kind}{}", names[0]),
            "O" => format!("{other}{kind}{}", names[1]),
            "V" => {
                self.serial += 1;
                format!("v{}", self.serial)
            }
            "M" => format!("m{}", self.rng.random_range(0..4)),
            "T" => "0.005".to_owned(),
            "N" => self.rng.random_range(1..10).to_string(),
            "P" => self.rng.random_range(1..10).to_string(),
            other => other.to_owned(),
        };
        line.split(' ').map(word).collect()
    }
}
