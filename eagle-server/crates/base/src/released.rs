//! Methods that only released programs call, and the conversions between released types and those that can grow.

use crate::config::dialect::COLUMNS;
use crate::config::directive::Directive;
use crate::config::kind::{Line, choice};
use crate::config::topic::{DisklessLoad, Policy, SyncLoad};
use crate::config::{
    Added, Choice, Config, Differences, EvictionPolicy, Manners, Reject, Settings,
};

impl Settings {
    /// A program may have set a view in `config`. Then the value in `added` follows it.
    pub(crate) fn new(config: Config, mut added: Added) -> Settings {
        let (policy, load) = views(&added);
        if policy != config.memory.maxmemory_policy {
            added.memory.maxmemory_policy = same_name(config.memory.maxmemory_policy);
        }
        if load != config.replication.repl_diskless_load {
            added.replication.repl_diskless_load = same_name(config.replication.repl_diskless_load);
        }
        if added.process.dialect.view() != config.process.dialect {
            added.process.dialect = same_name(config.process.dialect);
        }
        Settings { config, added }
    }

    pub(crate) fn update_views(&mut self) {
        let (policy, load) = views(&self.added);
        self.config.memory.maxmemory_policy = policy;
        self.config.replication.repl_diskless_load = load;
        self.config.process.dialect = self.added.process.dialect.view();
    }
}

impl From<Config> for Settings {
    fn from(config: Config) -> Settings {
        Settings::new(config, Added::default())
    }
}

/// The nearest values that the released enumerations have.
fn views(added: &Added) -> (EvictionPolicy, DisklessLoad) {
    let policy = match added.memory.maxmemory_policy {
        Policy::VolatileLrm => EvictionPolicy::VolatileLru,
        Policy::AllkeysLrm => EvictionPolicy::AllkeysLru,
        Policy::VolatileDensity => EvictionPolicy::VolatileLfu,
        Policy::AllkeysDensity => EvictionPolicy::AllkeysLfu,
        released => same_name(released),
    };
    let load = match added.replication.repl_diskless_load {
        SyncLoad::FlushDb => DisklessLoad::OnEmptyDb,
        released => same_name(released),
    };
    (policy, load)
}

fn same_name<T: Choice>(value: impl Choice) -> T {
    choice(value.name().as_bytes()).expect("`views` maps each value that came later")
}

/// These methods see only a [`Config`]. For them, a directive that has no field there always has its default value. The server
/// uses the methods of `Settings`.
impl Directive {
    /// Parses `words` into `config`. After an error, `config` is unchanged.
    pub fn assign(&self, config: &mut Config, words: &[&[u8]]) -> Result<(), Reject> {
        change(config, |settings| settings.assign(self, words))
    }

    /// Parses `words` from another line, and adds them to the value in `config`.
    pub fn append(&self, config: &mut Config, words: &[&[u8]]) -> Result<(), Reject> {
        change(config, |settings| settings.append(self, words))
    }

    /// The value as CONFIG GET shows it.
    pub fn show(&self, config: &Config) -> Vec<u8> {
        Settings::from(config.clone()).show(self)
    }

    /// The lines that CONFIG REWRITE writes, without the name.
    pub fn lines(&self, config: &Config, default: &Config) -> Vec<Line> {
        Settings::from(config.clone()).lines(self, &default.clone().into())
    }

    /// Whether both configurations have the same value for this directive.
    pub fn is_same(&self, one: &Config, other: &Config) -> bool {
        Settings::from(one.clone()).is_same(self, &other.clone().into())
    }
}

/// Applies to `config` a change that is written for [`Settings`].
fn change<R>(config: &mut Config, apply: impl FnOnce(&mut Settings) -> R) -> R {
    let mut settings = Settings::from(std::mem::take(config));
    let outcome = apply(&mut settings);
    *config = settings.config;
    outcome
}

/// Each method returns a row that this view has no field for.
impl Manners {
    fn column(&self) -> &'static Differences {
        let found = COLUMNS.iter().find(|column| column.product == self.product);
        found.unwrap_or(&COLUMNS[0])
    }

    pub fn clusters_like_valkey(&self) -> bool {
        self.column().shows_zones
    }

    pub fn groups_by_shard_id(&self) -> bool {
        self.column().groups_by_shard_id
    }

    pub fn also_served_while_loading(&self) -> &'static [&'static str] {
        self.column().also_served_while_loading
    }

    pub fn script_key_is_elsewhere(&self) -> &'static str {
        self.column().script_key_is_elsewhere
    }
}

#[test]
fn every_policy_has_a_view_and_follows_it() {
    let directive = crate::config::directive::find(b"maxmemory-policy").unwrap();
    for (name, _) in Policy::NAMES {
        let mut all = Settings::default();
        all.assign(directive, &[name.as_bytes()]).unwrap();
        let nearest = name.replace("lrm", "lru").replace("density", "lfu");
        assert_eq!(directive.show(&all.config), nearest.as_bytes());
        let shown = Settings::new(all.config, all.added).show(directive);
        assert_eq!(shown, name.as_bytes());
    }
}
