//! A request, read once: its row, its words, its keys with their slots and hashes, and its flags.
//!
//! The gate builds a [`Request`], and everything after it reads that. Nothing is allocated for a command with one key or
//! none. Where keys must be searched among the words, that is done when somebody first asks for them.
//!
//! The request of EXEC holds those of its queue. Its flags and slots are those of the whole transaction, so most readers
//! need not know that it is one. Likewise, a request that runs a script has the flags that the script declares.

use super::keys::{self, Slots};
use super::series::Series;
use super::spec::{Flags, KeyFlags, Scope};
use super::table::Entry;
use super::traits::Traits;
use crate::node::Node;
use eagle_core::store::{HashedKey, HashedKeys, Keyspace, View, key_slot};
use eagle_script::{ScriptFlags, Source, current_libraries, declared_flags};
use smallvec::SmallVec;
use std::cell::OnceCell;

/// A command with the right number of arguments, and what follows from them.
pub(in crate::command) struct Request<'r> {
    pub entry: &'static Entry,
    /// All words, the command's name included. Keys are named as they are kept.
    pub argv: &'r [&'r [u8]],
    /// The requests behind it, which may run with it.
    pub series: Option<&'r Series<'r>>,
    /// The same requests, even if they may not.
    pub behind: Option<&'r Series<'r>>,
    flags: Flags,
    traits: Traits,
    keys: Keys<'r>,
}

/// What is known of the keys of a request.
enum Keys<'r> {
    One(HashedKey<'r>),
    /// Keys that follow each other up to the last word, as in MGET and MSET.
    Row(Vec<HashedKey<'r>>),
    /// Any others, or none.
    Listed(OnceCell<SmallVec<ListedKey, 4>>),
    /// Those of the commands of a transaction.
    Queue(&'r [Request<'r>]),
}

#[derive(Clone, Copy)]
struct ListedKey {
    position: usize,
    slot: u16,
    is_key: bool,
}

/// A word by which a request is routed.
#[derive(Clone, Copy)]
pub(in crate::command) struct RoutedWord<'r> {
    pub name: &'r [u8],
    pub slot: u16,
    /// False for a shard channel, and for other words that only have a slot.
    pub is_key: bool,
}

impl<'r> Request<'r> {
    /// A request that is about to run, so its keys are hashed. Prefetching may have done that: see `ahead`.
    #[inline(always)]
    pub fn read(
        node: &Node,
        ahead: &mut HashedKeys,
        entry: &'static Entry,
        argv: &'r [&'r [u8]],
    ) -> Request<'r> {
        let keys = match keys::only(entry, argv) {
            Some(key) => Keys::One(ahead.take(key).unwrap_or_else(|| node.keyspace.know(key))),
            None => match hashed_row(&node.keyspace, entry, argv) {
                Some(row) => Keys::Row(row),
                None => Keys::Listed(OnceCell::new()),
            },
        };
        Request::new(entry, argv, keys).with_script_flags(node)
    }

    /// A request of which nothing is hashed, unless the caller has its only `key`. It has the flags of its row.
    pub fn with_key(
        entry: &'static Entry,
        argv: &'r [&'r [u8]],
        key: Option<HashedKey<'r>>,
    ) -> Request<'r> {
        let keys = key.map_or(Keys::Listed(OnceCell::new()), Keys::One);
        Request::new(entry, argv, keys)
    }

    /// EXEC with its queue. It reads, writes or needs memory if any command does, and may run on stale data or while
    /// data is loaded only if all may.
    pub fn transaction(
        entry: &'static Entry,
        argv: &'r [&'r [u8]],
        queue: &'r [Request<'r>],
    ) -> Request<'r> {
        const OF_ANY: Flags = Flags::WRITE
            .with(Flags::READONLY)
            .with(Flags::DENYOOM)
            .with(Flags::MAY_REPLICATE);
        const OF_ALL: Flags = Flags::STALE.with(Flags::LOADING);
        const PASSED_ON: Traits = Traits::MAY_WRITE.with(Traits::USES_VARIABLES);
        let (mut flags, mut traits) = (entry.command.flags, entry.traits);
        for queued in queue {
            flags = flags.with(queued.flags.among(OF_ANY));
            flags = flags.without(OF_ALL.without(queued.entry.command.flags));
            traits = traits.with(queued.traits.among(PASSED_ON));
        }
        Request {
            entry,
            argv,
            series: None,
            behind: None,
            flags,
            traits,
            keys: Keys::Queue(queue),
        }
    }

    #[inline(always)]
    fn new(entry: &'static Entry, argv: &'r [&'r [u8]], keys: Keys<'r>) -> Request<'r> {
        Request {
            entry,
            argv,
            series: None,
            behind: None,
            flags: entry.command.flags,
            traits: entry.traits,
            keys,
        }
    }

    /// The request with the flags that its script declares, if it runs one.
    #[inline(always)]
    pub fn with_script_flags(mut self, node: &Node) -> Request<'r> {
        if self.entry.runs_script() {
            (self.flags, self.traits) = flags_of_script(node, self.entry, self.argv[1]);
        }
        self
    }

    /// Whether the command has this flag, or gets it from its script or its queue.
    #[inline]
    pub fn has(&self, flag: Flags) -> bool {
        self.flags.has(flag)
    }

    /// Whether the request has any of these traits.
    #[inline]
    pub fn is(&self, traits: Traits) -> bool {
        self.traits.any(traits)
    }

    /// The commands of the transaction, if this is its EXEC.
    #[inline]
    pub fn queue(&self) -> Option<&'r [Request<'r>]> {
        match self.keys {
            Keys::Queue(queue) => Some(queue),
            _ => None,
        }
    }

    /// The commands that the request runs: those of its queue, or itself.
    pub fn commands(&self) -> &[Request<'r>] {
        self.queue().unwrap_or(std::slice::from_ref(self))
    }

    /// The key, if there is only one and it is hashed.
    #[inline]
    pub fn only_key(&self) -> Option<&HashedKey<'r>> {
        match &self.keys {
            Keys::One(key) => Some(key),
            _ => None,
        }
    }

    /// The slot of all keys, if they are hashed and have the same.
    #[inline]
    pub fn only_slot(&self) -> Option<u16> {
        match &self.keys {
            Keys::One(key) => Some(key.slot()),
            Keys::Row(keys) => {
                let slot = keys.first()?.slot();
                keys.iter().all(|key| key.slot() == slot).then_some(slot)
            }
            Keys::Listed(_) | Keys::Queue(_) => None,
        }
    }

    /// Whether the command may have more than one key. It searches for none.
    #[inline]
    pub fn may_have_several_keys(&self) -> bool {
        match &self.keys {
            Keys::One(_) | Keys::Queue(_) => false,
            Keys::Row(_) => true,
            Keys::Listed(_) => self.argv.len() > 2 && !self.entry.command.keys.is_empty(),
        }
    }

    /// The words by which this one command is routed, in the order of its key specs. EXEC itself has none.
    pub fn routed(&self) -> impl Iterator<Item = RoutedWord<'r>> + Clone {
        let (hashed, listed): (&[HashedKey<'r>], &[ListedKey]) = match &self.keys {
            Keys::One(key) => (std::slice::from_ref(key), &[]),
            Keys::Row(keys) => (keys, &[]),
            Keys::Listed(list) => (&[], list.get_or_init(|| listed(self.entry, self.argv))),
            Keys::Queue(_) => (&[], &[]),
        };
        let argv = self.argv;
        let hashed = hashed.iter().map(|key| RoutedWord {
            name: key.key(),
            slot: key.slot(),
            is_key: true,
        });
        hashed.chain(listed.iter().map(move |key| RoutedWord {
            name: argv[key.position],
            slot: key.slot,
            is_key: key.is_key,
        }))
    }

    /// The keys of this one command.
    pub fn keys(&self) -> impl Iterator<Item = RoutedWord<'r>> + Clone {
        self.routed().filter(|word| word.is_key)
    }

    /// Whether this one command names any key.
    pub fn has_keys(&self) -> bool {
        self.only_key().is_some() || self.keys().next().is_some()
    }

    /// The slots of the keys of all its commands, in the order in which they are locked.
    pub fn slots(&self) -> Slots {
        match &self.keys {
            Keys::Row(keys) => keys::distinct(keys.iter().map(HashedKey::slot)),
            Keys::Queue(queue) => {
                keys::distinct(queue.iter().flat_map(Request::keys).map(|key| key.slot))
            }
            Keys::One(_) | Keys::Listed(_) => keys::distinct(self.keys().map(|key| key.slot)),
        }
    }

    /// Whether all words by which its commands are routed have one slot, and that slot `fits`. True if there are none.
    pub fn is_in_one_slot(&self, fits: impl FnOnce(u16) -> bool) -> bool {
        let mut first = None;
        let mut is_same = |word: RoutedWord<'_>| *first.get_or_insert(word.slot) == word.slot;
        let mut commands = self.commands().iter();
        commands.all(|command| command.routed().all(&mut is_same)) && first.is_none_or(fits)
    }

    /// The slot of the first word by which any of its commands is routed.
    pub fn first_slot(&self) -> Option<u16> {
        let mut commands = self.commands().iter();
        commands.find_map(|command| Some(command.routed().next()?.slot))
    }

    /// Passes the hashes to a view, which then computes none. The keys are of `db`.
    #[inline]
    pub fn tell<'a>(&'a self, view: &mut View<'a>, db: u8) {
        match &self.keys {
            Keys::One(key) => view.know(*key),
            Keys::Row(keys) => {
                view.know_row(keys);
                view.look_ahead(db);
            }
            Keys::Listed(_) | Keys::Queue(_) => {}
        }
    }
}

/// The keys of a command that goes through a row of them in order, such as MSET and MGET.
#[inline(never)]
fn hashed_row<'k>(
    keyspace: &Keyspace,
    entry: &Entry,
    argv: &[&'k [u8]],
) -> Option<Vec<HashedKey<'k>>> {
    let is_wanted = match entry.command.scope {
        Scope::Keys => entry.has(Flags::WRITE),
        Scope::LockFree => true,
        Scope::All | Scope::Patterns => false,
    };
    let row = keys::row(entry, argv).filter(|row| is_wanted && row.len() > 1)?;
    Some(row.map(|key| keyspace.know_in_row(key)).collect())
}

fn listed(entry: &Entry, argv: &[&[u8]]) -> SmallVec<ListedKey, 4> {
    let listed = |position: usize, is_key| ListedKey {
        position,
        slot: key_slot(argv[position]),
        is_key,
    };
    if let Some(position) = entry.only_key.filter(|position| *position < argv.len()) {
        return SmallVec::from([listed(position, true)]);
    }
    let found = keys::find_routed(entry, argv);
    (found.iter())
        .map(|key| listed(key.position, !key.flags.has(KeyFlags::NOT_KEY)))
        .collect()
}

/// The flags and traits of a command that runs the script named by `word`. There need not be such a script.
#[inline(never)]
fn flags_of_script(node: &Node, entry: &Entry, word: &[u8]) -> (Flags, Traits) {
    let mut traits = entry.traits;
    let declared = if entry.is(Traits::SCRIPT_BY_SHA) {
        declared_flags(&node.scripts.sources, word)
    } else if entry.is(Traits::SCRIPT_BY_NAME) {
        let libraries = current_libraries(&node.scripts.functions);
        let found = libraries.function(word);
        if found.is_some_and(|(library, _)| library.has_variables) {
            traits = traits.with(Traits::USES_VARIABLES);
        }
        found.map(|(_, function)| function.flags)
    } else if word.starts_with(b"#!") {
        Source::new(word).ok().map(|source| source.flags)
    } else {
        None
    };
    let flags = entry.command.flags;
    match declared.filter(|declared| !declared.has(ScriptFlags::COMPATIBLE)) {
        Some(declared) => (with_declared(flags, declared), traits),
        None => (flags, traits),
    }
}

/// The flags of a command, as changed by those that its script declares.
fn with_declared(flags: Flags, declared: ScriptFlags) -> Flags {
    let mut flags = flags
        .without(Flags::STALE)
        .without(Flags::DENYOOM)
        .without(Flags::WRITE)
        .without(Flags::MAY_REPLICATE);
    let writes = !declared.has(ScriptFlags::NO_WRITES);
    if writes {
        flags = flags.with(Flags::WRITE);
    }
    if writes && !declared.has(ScriptFlags::ALLOW_OOM) {
        flags = flags.with(Flags::DENYOOM);
    }
    if declared.has(ScriptFlags::ALLOW_STALE) {
        flags = flags.with(Flags::STALE);
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::request::table::{Lookup, table};

    fn entry_of(argv: &[&[u8]]) -> &'static Entry {
        let Lookup::Found(entry) = table().lookup(argv) else {
            panic!("an unknown command")
        };
        entry
    }

    #[test]
    fn keys_are_the_same_whichever_way_they_are_found() {
        let mut found_at_once = 0;
        for count in [&b"1"[..], b"2"] {
            let words: [&[u8]; 7] = [b"name", b"a", count, b"c", b"d", b"e", b"f"];
            for entry in table().entries() {
                for count in (1..=words.len()).filter(|count| entry.command.accepts(*count)) {
                    let (argv, name) = (&words[..count], &entry.full_name);
                    let due = keys::find(entry, argv);
                    let due: Vec<&[u8]> = due.iter().map(|key| argv[key.position]).collect();
                    let found: Vec<&[u8]> = Request::with_key(entry, argv, None)
                        .keys()
                        .map(|key| key.name)
                        .collect();
                    assert_eq!(found, due, "{name} {count}");
                    let only = keys::only(entry, argv).map(|key| vec![key]);
                    for found in only
                        .into_iter()
                        .chain(keys::row(entry, argv).map(Vec::from_iter))
                    {
                        assert_eq!(found, due, "{name} {count}");
                        found_at_once += 1;
                    }
                }
            }
        }
        assert!(found_at_once > 100, "most commands need no search");
    }

    #[test]
    fn exec_has_the_flags_and_slots_of_its_queue() {
        let lines: [&[&[u8]]; 3] = [&[b"ping"], &[b"get", b"b"], &[b"set", b"a", b"1"]];
        let queue = lines.map(|argv| Request::with_key(entry_of(argv), argv, None));
        let argv: &[&[u8]] = &[b"exec"];
        let exec = |count: usize| Request::transaction(entry_of(argv), argv, &queue[..count]);
        assert!(exec(0).has(Flags::STALE) && exec(0).has(Flags::LOADING));
        assert_eq!(exec(1).first_slot(), None);
        assert!(!exec(2).has(Flags::STALE) && !exec(2).has(Flags::LOADING));
        assert!(!exec(2).has(Flags::WRITE) && !exec(2).is(Traits::MAY_WRITE));
        assert!(exec(3).has(Flags::WRITE.with(Flags::DENYOOM)) && exec(3).is(Traits::MAY_WRITE));
        assert_eq!(exec(3).first_slot(), Some(key_slot(b"b")));
        assert_eq!(exec(3).slots()[..], [key_slot(b"b"), key_slot(b"a")]);
        assert!(!exec(3).has_keys(), "they are those of its commands");
    }
}
