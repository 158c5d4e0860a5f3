//! The settings of a cluster under test, and a way to draw them so that each pair of values soon occurs.

use std::collections::BTreeSet;
use std::fmt;

use rand::RngExt;
use rand::rngs::SmallRng;

use crate::KEYS_OF_ALL;
use crate::preset::Preset;

/// The password of all users.
pub const PASSWORD: &str = "the-password";
/// The user of the clients, with [`Setting::Users`].
pub const USER: &str = "app";

/// Of so many random settings, those with the most new pairs are taken.
const CANDIDATES: usize = 50;

/// One choice of an administrator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Setting {
    Forwarding,
    Lossless,
    Witness,
    /// `cluster-lossless` is then a shared setting.
    Sharing,
    Forming,
    AppendOnly,
    /// So low that keys are evicted all the time.
    Maxmemory,
    Paging,
    Tls,
    Users,
    /// Each shard's hash tag is a user and its namespace.
    Namespaces,
    Dialect,
    Threads,
    /// `eagledb archive run` runs too.
    Archive,
    /// Keyspace events.
    Events,
    /// All keys of a shard have one hash tag, and so one slot.
    OneTag,
    /// Some values have megabytes.
    LargeValues,
}

const SWITCH: &[&str] = &["no", "yes"];

/// The values of each setting, in the order of [`Setting`]. The first is the default.
const VALUES: [(Setting, &[&str]); 17] = [
    (Setting::Forwarding, SWITCH),
    (Setting::Lossless, SWITCH),
    (Setting::Witness, SWITCH),
    (Setting::Sharing, SWITCH),
    (Setting::Forming, SWITCH),
    (Setting::AppendOnly, &["no", "always", "everysec"]),
    (Setting::Maxmemory, &["0", "32mb"]),
    (Setting::Paging, &["0", "8mb"]),
    (Setting::Tls, SWITCH),
    (Setting::Users, SWITCH),
    (Setting::Namespaces, SWITCH),
    (
        Setting::Dialect,
        &["redis-7.0", "redis-8.0", "redis-8.8", "valkey-9.1"],
    ),
    (Setting::Threads, &["0", "1", "128", "4"]),
    (Setting::Archive, SWITCH),
    (Setting::Events, SWITCH),
    (Setting::OneTag, SWITCH),
    (Setting::LargeValues, SWITCH),
];

/// For each setting, the position of its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Settings([usize; VALUES.len()]);

/// Two settings, each with the position of its value.
type Pair = [(usize, usize); 2];

impl Settings {
    /// No setting has its default.
    pub fn all_on() -> Settings {
        Settings(VALUES.map(|(_, values)| values.len() - 1))
    }

    /// Reads the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Settings> {
        let mut settings = Settings::default();
        for word in text.split_whitespace() {
            let (name, value) = word.split_once('=')?;
            let mut all = VALUES.iter();
            let (setting, values) = all.find(|(setting, _)| format!("{setting:?}") == name)?;
            settings.0[*setting as usize] = values.iter().position(|known| *known == value)?;
        }
        Some(settings)
    }

    /// Returns these settings with the preset's values in place of the defaults. Only the defaults that affect the test's clients and
    /// checks are replaced. `is_automatic` says whether the server has `cluster-lossless auto`, which Redis and Valkey lack.
    pub(super) fn under(mut self, preset: Preset, is_automatic: bool) -> Settings {
        let defaults = match preset {
            Preset::None if is_automatic => "Lossless=yes",
            Preset::None => "",
            Preset::Durable => "Dialect=redis-8.8 Lossless=yes",
            Preset::Cache => "Dialect=redis-8.8",
        };
        let defaults = Settings::parse(defaults).expect("these settings exist");
        for (own, default) in self.0.iter_mut().zip(defaults.0) {
            if *own == 0 {
                *own = default;
            }
        }
        self
    }

    /// Whether a setting differs from its default.
    pub fn has(&self, setting: Setting) -> bool {
        self.0[setting as usize] != 0
    }

    pub fn value(&self, setting: Setting) -> &'static str {
        VALUES[setting as usize].1[self.0[setting as usize]]
    }

    /// Whether a reply may come from another node than the client's.
    pub fn forwards(&self) -> bool {
        self.has(Setting::Forwarding) || self.has(Setting::Namespaces)
    }

    fn chosen(&self) -> impl Iterator<Item = (Setting, &'static str)> {
        let chosen = VALUES.into_iter().filter(|(setting, _)| self.has(*setting));
        chosen.map(|(setting, values)| (setting, values[self.0[setting as usize]]))
    }

    /// The lines of each node's configuration file, except those that need the nodes' addresses or certificates.
    pub fn directives(&self) -> String {
        let user = |name: &str| format!("user {name} on >{PASSWORD} ~* &* +@all -@dangerous\n");
        let lines = self.chosen().map(|(setting, value)| match setting {
            Setting::Forwarding => "cluster-routing proxy".to_owned(),
            Setting::Lossless if !self.has(Setting::Sharing) => "cluster-lossless yes".to_owned(),
            Setting::Lossless
            | Setting::Witness
            | Setting::Forming
            | Setting::OneTag
            | Setting::LargeValues => String::new(),
            Setting::Events => "notify-keyspace-events KA".to_owned(),
            Setting::Sharing => {
                "cluster-sharing yes\ncluster-bus-secret the-secret-of-the-bus".to_owned()
            }
            Setting::AppendOnly => format!("appendonly yes\nappendfsync {value}"),
            Setting::Maxmemory => format!("maxmemory {value}\nmaxmemory-policy volatile-lru"),
            Setting::Paging => format!("pool-memory {value}"),
            Setting::Tls => "tls-cluster yes\ntls-replication yes".to_owned(),
            Setting::Users => format!(
                "requirepass {PASSWORD}\nmasterauth {PASSWORD}\n{}",
                user(USER)
            ),
            Setting::Namespaces => {
                let users = KEYS_OF_ALL.map(user).concat();
                format!("{users}user-namespaces \"{}\"", KEYS_OF_ALL.join(" "))
            }
            Setting::Dialect => format!("dialect {value}"),
            Setting::Threads => format!("worker-threads {value}\nworker-assignment fixed"),
            Setting::Archive => "archive-mode yes".to_owned(),
        });
        lines.map(|line| line + "\n").collect()
    }

    fn pairs(self) -> impl Iterator<Item = Pair> {
        let valued = move |setting: usize| (setting, self.0[setting]);
        (0..VALUES.len())
            .flat_map(move |one| (0..one).map(move |other| [valued(one), valued(other)]))
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self
            .chosen()
            .map(|(setting, value)| format!("{setting:?}={value}"));
        f.write_str(&words.collect::<Vec<_>>().join(" "))
    }
}

/// The pairs of values that were drawn.
#[derive(Debug, Default)]
pub struct Coverage {
    /// Since all pairs were last covered.
    pairs: BTreeSet<Pair>,
    /// How often all pairs were covered.
    pub times: usize,
}

impl Coverage {
    /// The next settings.
    pub fn draw(&mut self, rng: &mut SmallRng) -> Settings {
        let random = |_| Settings(VALUES.map(|(_, values)| rng.random_range(0..values.len())));
        let news = |settings: &Settings| {
            settings
                .pairs()
                .filter(|pair| !self.pairs.contains(pair))
                .count()
        };
        let settings = (0..CANDIDATES)
            .map(random)
            .max_by_key(news)
            .expect("there are candidates");
        self.pairs.extend(settings.pairs());
        let count = |[(one, _), (other, _)]: Pair| VALUES[one].1.len() * VALUES[other].1.len();
        if self.pairs.len() == settings.pairs().map(count).sum::<usize>() {
            self.pairs.clear();
            self.times += 1;
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;

    #[test]
    fn few_draws_cover_all_pairs_and_each_can_be_repeated_by_its_text() {
        let mut coverage = Coverage::default();
        let mut rng = SmallRng::seed_from_u64(1);
        // Allow 26 random draws. The minimum is 16, which is needed to combine each of the four dialects with each of the four thread
        // counts.
        for _ in 0..26 {
            let settings = coverage.draw(&mut rng);
            assert_eq!(Settings::parse(&settings.to_string()), Some(settings));
        }
        assert_eq!(coverage.times, 1);
    }
}
