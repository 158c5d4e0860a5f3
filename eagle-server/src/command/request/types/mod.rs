//! The entry of a data type: all that the server must know about the type outside its commands.
//!
//! Each entry is in its type's folder under `family/`, and the table in `family/mod.rs` lists them. No member has a
//! default. `eagle-server/docs/types.md` says how to add a type, and `command/tests/` has the laws that each entry must
//! pass.

pub(in crate::command) mod digest;
pub(in crate::command) mod modules;
pub(in crate::command) mod pieces;

use self::digest::Digest;
use self::pieces::Pieces;
use super::context::Context;
use super::spec::{Categories, Command, Family, Flags, Traits};
use super::table::{TYPES, table};
use crate::repl::{self, Rule, Rules};
use eagle_base::config::{Differences, EventClasses};
use eagle_core::store::{KeyInfo, StoreError, ValueType, View};
use eagle_metrics::key_sizes;
use eagle_rdb::module_type::{self, Coding, ModuleType, Recipient};
use eagle_rdb::{Format, Lack};
use std::sync::LazyLock;

/// One data type. Functions that get a database and a key are called for a value of this type, with its slot locked.
pub(in crate::command) struct DataType {
    /// The type in the core, which has its name for TYPE, its length and its size for MEMORY USAGE.
    pub id: ValueType,
    pub family: &'static Family,
    /// The ACL category of its commands. The rows name a category of [`Categories::NAMES`] themselves. Any other category
    /// is created, and given to all rows of the family.
    pub category: &'static str,
    /// The class of the keyspace events that its commands raise.
    pub events: EventClasses,
    /// The reply to OBJECT ENCODING, for a key of the selected database.
    pub encoding: fn(&Context<'_>, &KeyInfo<'_>) -> &'static str,
    /// About how many allocations Redis needs for the value of a key of the selected database. Large values count in
    /// `lazyfreed_objects`, and COPY copies them on another thread.
    pub free_effort: fn(&Context<'_>, &KeyInfo<'_>) -> u64,
    /// The name of its histogram of lengths in INFO keysizes, if it has one.
    pub histogram: Option<&'static str>,
    /// How values are written to RDB files, DUMP payloads and append-only files.
    pub coding: Coding,
    /// Redis's number for the type, with which the digest of a value begins.
    pub digest_number: u32,
    pub digest: DigestValue,
    /// Begins to send a large value to the target of a slot migration.
    pub pieces: fn() -> Box<dyn Pieces>,
    pub followers: Followers,
    #[cfg(test)]
    pub samples: Samples,
}

/// Adds the value at a database and key to a digest, as the server of a dialect does.
type DigestValue = fn(&mut Digest, &View<'_>, u8, &[u8], &Differences) -> Result<(), StoreError>;

/// What a Redis or Valkey replica gets of a type, by the RDB format that the replica reads and by its modules.
pub(in crate::command) struct Followers {
    /// The feature of stored values that the replica lacks, if any. If that [omits keys](Lack::omits_key), it gets neither the keys nor
    /// the commands of the type.
    pub lack: fn(Recipient) -> Option<Lack>,
    /// Whether a value uses that feature.
    pub is_affected: fn(&View<'_>, u8, &[u8]) -> bool,
    /// What a replica that has the type gets for a command of the family, by the command's declared name.
    pub rule: fn(&str, Format) -> Rule,
}

impl Followers {
    /// For a type that all versions have, with all commands that it puts into the replication stream.
    pub const GET_ALL: Followers = Followers {
        lack: |_| None,
        is_affected: |_, _, _| false,
        rule: |_, _| Rule::Pass,
    };
}

/// Requests from which the laws make values. Each has its words separated by spaces, and uses the key `k`.
#[cfg(test)]
pub(in crate::command) struct Samples {
    /// Each list builds a small value with a digest of its own. The first request must fail on a key of another type.
    pub small: &'static [&'static [&'static str]],
    /// The request that adds element `number`, which contains `filler`, to a large value.
    pub grow: fn(number: usize, filler: &str) -> String,
    /// Writes that change the large value, each of which is made while the value is being moved.
    pub changes: &'static [&'static str],
    /// Reads with equal replies for equal values. They should show any state that the digest leaves out.
    pub reads: &'static [&'static str],
}

/// The entry for the value of a key.
pub(in crate::command) fn of(entry: &KeyInfo<'_>) -> &'static DataType {
    let id = entry.value_type();
    let found = TYPES.iter().find(|known| known.id == id);
    found.unwrap_or_else(|| panic!("the type {id:?} is missing from the table of the server"))
}

/// Gives the layers below `command` their part of the table. Call it before any file is read or written.
pub(crate) fn register() {
    let module_type = |of: &&DataType| match of.coding {
        Coding::Redis => None,
        Coding::Module(codec) => Some(ModuleType {
            id: of.id,
            codec,
            lack: of.followers.lack,
        }),
    };
    module_type::register(|| TYPES.iter().filter_map(module_type).collect());
    repl::register_rules(rules_for);
}

/// The commands that a replica does not get as they are, under all their names.
fn rules_for(to: Recipient) -> Rules {
    let rule = |(name, command): (&'static [u8], &Command)| {
        if let Some(rule) = modules::search_rule(command, to) {
            return Some((name, rule));
        }
        // Of two types with the same commands, the one that the replica has decides.
        let types = TYPES.iter().filter(|of| of.has_command(command.name));
        let of = types.min_by_key(|of| of.missing_in(to).is_some())?;
        match of.rule(command.name, to) {
            Rule::Pass => None,
            rule => Some((name, rule)),
        }
    };
    table().written_names().filter_map(rule).collect()
}

impl DataType {
    /// Whether the family has the command that is declared as `name`.
    pub fn has_command(&self, name: &str) -> bool {
        let mut commands = self.family.commands.iter();
        commands.any(|command| command.name == name)
    }

    /// The feature that the recipient lacks, if that is the whole type.
    pub fn missing_in(&self, to: Recipient) -> Option<Lack> {
        (self.followers.lack)(to).filter(|lack| lack.omits_key())
    }

    /// What a replica gets for the command that is declared as `name`.
    pub fn rule(&self, name: &str, to: Recipient) -> Rule {
        match self.missing_in(to) {
            Some(lack) => Rule::LeaveOut(Some(lack)),
            None => (self.followers.rule)(name, to.format),
        }
    }

    /// The bit of its ACL category.
    pub fn category_bit(&self) -> Categories {
        category_bit(self.category)
    }
}

fn category_bit(category: &str) -> Categories {
    let position = category_names().iter().position(|name| *name == category);
    let bit = position.and_then(|position| 1u32.checked_shl(position as u32));
    Categories(bit.expect("there are at most 32 ACL categories"))
}

/// The names of all ACL categories, by bit position.
pub(in crate::command) fn category_names() -> &'static [&'static str] {
    static NAMES: LazyLock<Vec<&str>> =
        LazyLock::new(|| extended(Categories::NAMES, |of| Some(of.category)));
    &NAMES
}

/// All ACL categories of `row`, which is the command that is declared as `name`, or one of its subcommands.
pub(in crate::command) fn categories_of(name: &str, row: &Command) -> Categories {
    if modules::is_for_nodes(row) {
        return Categories::ADMIN
            .with(Categories::DANGEROUS)
            .with(Categories::SLOW);
    }
    categories_by_effect(name, row)
}

/// The categories that fit what `row` does. They forbid a command for nodes, but do not allow it.
pub(in crate::command) fn categories_by_effect(name: &str, row: &Command) -> Categories {
    // The commands for administrators are left out, so that `+@search` does not allow them.
    if modules::is_search(row) && !row.flags.has(Flags::ADMIN) {
        let own = match row.traits.any(Traits::DESCRIBES_INDEXES) {
            true => row.family.with(Categories::SLOW),
            false => row.categories(),
        };
        return own.with(category_bit(modules::SEARCH.0));
    }
    let adds_category =
        |of: &&&DataType| !Categories::NAMES.contains(&of.category) && of.has_command(name);
    let added = TYPES.iter().find(adds_category);
    row.categories()
        .with(added.map_or(Categories::NONE, |of| of.category_bit()))
}

/// The names of all histograms of INFO keysizes, in their order there.
pub(in crate::command) fn histogram_names() -> &'static [&'static str] {
    static NAMES: LazyLock<Vec<&str>> =
        LazyLock::new(|| extended(&key_sizes::TYPE_NAMES, |of| of.histogram));
    &NAMES
}

/// The names that Redis has, followed by those that only entries have.
fn extended(
    of_redis: &[&'static str],
    name_of: fn(&DataType) -> Option<&'static str>,
) -> Vec<&'static str> {
    let mut names = of_redis.to_vec();
    for name in TYPES.iter().filter_map(|of| name_of(of)) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// The name of the encoding that a value has in the pool.
pub(in crate::command) fn stored_encoding(_: &Context<'_>, entry: &KeyInfo<'_>) -> &'static str {
    entry.encoding().name()
}
