//! The table of all commands: the rows of every family, found by name without allocating.
//!
//! This is the only file of `command` that imports from a floor above its own. The table is made of the rows, and the
//! handlers in the rows read the table: scripts call commands, and COMMAND describes them.

use super::names::Names;
use super::spec::{BeginSearch, Categories, Command, FindKeys, Flags, KeyFlags, KeySpec, Traits};
use super::types;
use crate::command::family::FAMILIES;
use hashbrown::HashMap;
use std::sync::OnceLock;

pub(in crate::command) use crate::command::family::TYPES;

/// A command in the table.
#[derive(Debug)]
pub struct Entry {
    /// Its position in [`Table::entries`]; also the index of its statistics.
    pub id: usize,
    pub command: &'static Command,
    /// `get`, `config|set`.
    pub full_name: String,
    /// The container's entry for a subcommand.
    pub parent: Option<usize>,
    /// Entries of the subcommands of a container, in table order.
    pub subcommands: Vec<usize>,
    /// The position of the key, if the command always has exactly one key, and always there.
    pub only_key: Option<usize>,
    /// The traits of its row and of its container, and those that follow from its flags.
    pub traits: Traits,
}

/// See [`Entry::only_key`].
fn only_key(command: &Command) -> Option<usize> {
    const ONE: FindKeys = FindKeys::Range {
        last: 0,
        step: 1,
        limit: 0,
    };
    match command.keys {
        [
            KeySpec {
                begin: BeginSearch::Index(position),
                find: ONE,
                flags,
                ..
            },
        ] if !flags.has(KeyFlags::NOT_KEY)
            // With variable flags, the function finds the same key and only decides what is done with it.
            && (command.find_keys.is_none() || flags.has(KeyFlags::VARIABLE_FLAGS)) =>
        {
            Some(usize::from(*position))
        }
        _ => None,
    }
}

/// All ACL categories of the command or subcommand with this full name.
fn categories_of(full_name: &str, command: &Command) -> Categories {
    let container = full_name.split('|').next().unwrap_or_default();
    types::categories_of(container, command)
}

/// The traits that follow from the rest of a row.
fn implied_traits(command: &Command) -> Traits {
    let has = |flag| command.flags.has(flag);
    // PFCOUNT keeps what it has counted in the key.
    let keeps = has(Flags::MAY_REPLICATE) && !has(Flags::PUBSUB);
    let mut traits = Traits::NONE;
    if keeps || has(Flags::WRITE) || command.runs_script() {
        traits = traits.with(Traits::MAY_WRITE);
    }
    if command.docs.group == "module" {
        traits = traits.with(Traits::BUDGETED);
    }
    traits
}

/// [`Traits::OF_VALUES`] for a row that is in the category of a data type, or of the commands on top of one.
fn trait_of_values(command: &Command, categories: Categories) -> Traits {
    let on_top = [Categories::BITMAP, Categories::HYPERLOGLOG, Categories::GEO];
    let mut of_values = TYPES.iter().map(|of| of.category_bit()).chain(on_top);
    // Indexes share their category with suggestions.
    match !types::modules::is_search(command) && of_values.any(|category| categories.has(category))
    {
        true => Traits::OF_VALUES,
        false => Traits::NONE,
    }
}

impl Entry {
    /// The names of all its ACL categories, without the `@`.
    pub(in crate::command) fn category_names(&self) -> impl Iterator<Item = &'static str> {
        let categories = categories_of(&self.full_name, self.command);
        let names = types::category_names().iter().zip(0..);
        names.filter_map(move |(name, bit)| categories.has(Categories(1 << bit)).then_some(*name))
    }

    /// Whether the command belongs to a data type that Redis has in a module.
    #[cfg(test)]
    pub(super) fn is_of_module(&self) -> bool {
        let container = self.full_name.split('|').next().unwrap_or_default();
        TYPES
            .iter()
            .any(|of| of.id.kind().is_none() && of.has_command(container))
            || types::modules::is_search(self.command)
    }

    /// Words that name the command: 1, or 2 for a subcommand.
    pub fn name_words(&self) -> usize {
        1 + usize::from(self.parent.is_some())
    }

    pub fn has(&self, flag: Flags) -> bool {
        self.command.flags.has(flag)
    }

    /// Whether the command has any of these traits.
    #[inline]
    pub fn is(&self, traits: Traits) -> bool {
        self.traits.any(traits)
    }

    /// Whether the command runs a script, which its first argument names.
    #[inline]
    pub fn runs_script(&self) -> bool {
        self.is(Traits::SCRIPT)
    }
}

/// Result of a look-up by the first words of a request.
#[derive(Clone, Copy, Debug)]
pub enum Lookup {
    Found(&'static Entry),
    /// The container exists, its subcommand does not.
    UnknownSubcommand(&'static Entry),
    Unknown,
}

/// The longest name that a command is declared with. `rename-command` may give it a longer one.
const NAME_BYTES_MAX: usize = 32;

#[derive(Debug)]
pub struct Table {
    entries: Vec<Entry>,
    by_name: HashMap<Box<[u8]>, usize>,
    /// The names before `rename-command`, if there is one.
    declared: HashMap<Box<[u8]>, usize>,
    /// The short ones of these names, which are found faster.
    names: Names,
    /// Length of the longest name; longer words cannot match.
    longest_name: usize,
}

static TABLE: OnceLock<Table> = OnceLock::new();

/// The table of this server.
#[inline]
pub fn table() -> &'static Table {
    TABLE.get_or_init(|| Table::build(&[]))
}

/// Whether a command is declared as `name` (in lower case), even if it has been renamed.
pub fn is_declared(name: &[u8]) -> bool {
    rows().any(|command| command.name.as_bytes() == name)
}

/// The rows of all commands but subcommands, in the order of the table.
pub(super) fn rows() -> impl Iterator<Item = &'static Command> {
    FAMILIES.iter().flat_map(|family| family.commands).copied()
}

/// Renames commands (`rename-command`). Each pair has the old name and the new one; an empty new name disables the
/// command. Call it once, before the table is used.
pub fn rename(renames: &[(Vec<u8>, Vec<u8>)]) {
    let set = TABLE.set(Table::build(renames));
    assert!(set.is_ok(), "commands are renamed before the table is used");
}

impl Table {
    fn build(renames: &[(Vec<u8>, Vec<u8>)]) -> Table {
        let mut table = Table {
            entries: Vec::new(),
            by_name: HashMap::new(),
            declared: HashMap::new(),
            names: Names::default(),
            longest_name: 0,
        };
        for command in rows() {
            let id = table.push(command, command.name.to_owned(), None);
            table.by_name.insert(command.name.as_bytes().into(), id);
            for sub in command.subcommands {
                let sub_id = table.push(sub, format!("{}|{}", command.name, sub.name), Some(id));
                table.entries[id].subcommands.push(sub_id);
            }
        }
        if !renames.is_empty() {
            table.declared = table.by_name.clone();
        }
        for (old, new) in renames {
            if let Some(id) = table.by_name.remove(old.to_ascii_lowercase().as_slice())
                && !new.is_empty()
            {
                table.by_name.insert(new.to_ascii_lowercase().into(), id);
            }
        }
        table.names = Names::of(table.by_name.iter().map(|(name, id)| (&**name, *id)));
        table.longest_name = table
            .by_name
            .keys()
            .map(|name| name.len())
            .max()
            .unwrap_or(0);
        table
    }

    fn push(
        &mut self,
        command: &'static Command,
        full_name: String,
        parent: Option<usize>,
    ) -> usize {
        let id = self.entries.len();
        let inherited = parent.map_or(Traits::NONE, |id| self.entries[id].command.traits);
        let implied = implied_traits(command)
            .with(trait_of_values(command, categories_of(&full_name, command)));
        self.entries.push(Entry {
            id,
            command,
            full_name,
            parent,
            subcommands: Vec::new(),
            only_key: only_key(command),
            traits: command.traits.with(inherited).with(implied),
        });
        id
    }

    /// Every command and subcommand, containers before their subcommands.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Commands without their subcommands.
    pub fn top_level(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.parent.is_none())
    }

    /// The names under which commands may be in the replication stream: the present names, and then the declared ones.
    pub(in crate::command) fn written_names(
        &self,
    ) -> impl Iterator<Item = (&[u8], &'static Command)> {
        let declared = self
            .declared
            .iter()
            .filter(|(name, _)| !self.by_name.contains_key(*name));
        let names = self.by_name.iter().chain(declared);
        names.map(|(name, id)| (&**name, self.entries[*id].command))
    }

    /// The top-level command called `name`, in any case.
    #[inline]
    pub fn command(&self, name: &[u8]) -> Option<&Entry> {
        match self.names.find(name) {
            Some(id) => Some(&self.entries[id]),
            None if Names::holds(name) => None,
            None => self.long_command(name),
        }
    }

    #[cold]
    fn long_command(&self, name: &[u8]) -> Option<&Entry> {
        if name.len() > self.longest_name {
            return None;
        }
        let mut lower = [0u8; NAME_BYTES_MAX];
        let Some(lower) = lower.get_mut(..name.len()) else {
            let id = self.by_name.get(name.to_ascii_lowercase().as_slice());
            return id.map(|id| &self.entries[*id]);
        };
        lower.copy_from_slice(name);
        lower.make_ascii_lowercase();
        self.by_name.get(&*lower).map(|id| &self.entries[*id])
    }

    /// The subcommand `word` of container `entry`.
    pub fn subcommand(&self, entry: &Entry, word: &[u8]) -> Option<&Entry> {
        entry
            .subcommands
            .iter()
            .map(|id| &self.entries[*id])
            .find(|sub| sub.command.name.as_bytes().eq_ignore_ascii_case(word))
    }

    /// Finds the command that `argv` names.
    #[inline]
    pub fn lookup(&'static self, argv: &[&[u8]]) -> Lookup {
        let entry = argv.first().and_then(|name| self.command(name));
        entry.map_or(Lookup::Unknown, |entry| self.lookup_in(entry, argv))
    }

    /// The same for a request that was written elsewhere, or under another `rename-command`: what has no meaning by
    /// the present names is found by those that commands are declared with.
    pub fn lookup_written(&'static self, argv: &[&[u8]]) -> Lookup {
        let found = self.lookup(argv);
        let (Lookup::Unknown, Some(name)) = (found, argv.first()) else {
            return found;
        };
        let id = self.declared.get(name.to_ascii_lowercase().as_slice());
        id.map_or(found, |id| self.lookup_in(&self.entries[*id], argv))
    }

    /// The command that `argv` names, of which `entry` is the first word.
    #[inline]
    fn lookup_in(&'static self, entry: &'static Entry, argv: &[&[u8]]) -> Lookup {
        if entry.subcommands.is_empty() || argv.len() < 2 {
            return Lookup::Found(entry);
        }
        match self.subcommand(entry, argv[1]) {
            Some(sub) => Lookup::Found(sub),
            None => Lookup::UnknownSubcommand(entry),
        }
    }

    /// The entry called `name` as `COMMAND INFO` spells it: `get`, `config|set`.
    pub fn by_full_name(&self, name: &[u8]) -> Option<&Entry> {
        match name.iter().position(|byte| *byte == b'|') {
            None => self.command(name),
            Some(bar) => self.subcommand(self.command(&name[..bar])?, &name[bar + 1..]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::request::spec::FindKeys;

    #[test]
    fn rows_are_consistent() {
        let mut names = std::collections::HashSet::new();
        for entry in table().entries() {
            let command = entry.command;
            let name = &entry.full_name;
            assert!(names.insert(name.clone()), "{name} stands twice");
            assert_eq!(*name, name.to_lowercase());
            assert!(name.len() <= 2 * NAME_BYTES_MAX);
            assert!(
                !(entry.has(Flags::WRITE) && entry.has(Flags::READONLY)),
                "{name} both writes and only reads"
            );
            // A fieldset takes memory of the connection.
            assert!(
                !entry.has(Flags::DENYOOM) || entry.has(Flags::WRITE) || name == "himport|prepare",
                "{name} denies OOM but does not write"
            );
            assert_eq!(entry.runs_script(), command.runs_script(), "{name}");
            assert!(
                !entry.runs_script() || !command.accepts(1),
                "{name} may name no script"
            );
            assert!(command.arity != 0, "{name} has no arity");
            assert!(!command.docs.summary.is_empty(), "{name} has no summary");
            for spec in command.keys {
                if let FindKeys::Range { step, .. } = spec.find {
                    assert!(step > 0, "{name}: a key step of zero never ends");
                }
            }
        }
    }

    #[test]
    fn renamed_commands_are_found_under_their_new_name_only() {
        let long = [b'x'; 40].to_vec();
        let renames = [
            (b"echo".to_vec(), long.clone()),
            (b"ping".to_vec(), Vec::new()),
        ];
        let table: &'static Table = Box::leak(Box::new(Table::build(&renames)));
        assert!(
            table
                .command(&long.to_ascii_uppercase())
                .is_some_and(|e| e.full_name == "echo")
        );
        assert!(table.command(b"echo").is_none());
        assert!(is_declared(b"ping") && table.command(b"ping").is_none());
        for old in [b"Echo", b"Ping"] {
            assert!(matches!(table.lookup(&[old]), Lookup::Unknown));
            assert!(matches!(table.lookup_written(&[old]), Lookup::Found(_)));
        }
        assert!(matches!(
            table.lookup_written(&[b"nothing"]),
            Lookup::Unknown
        ));
    }

    #[test]
    fn lookup_ignores_case_and_bounds_length() {
        assert!(table().command(b"PiNg").is_some());
        assert!(table().command(&[b'a'; 300]).is_none());
        assert!(table().command(b"").is_none());
    }
}
