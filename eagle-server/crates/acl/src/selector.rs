//! A selector: one set of permissions for commands, keys, channels and databases.

use super::catalogue::Catalogue;
use super::databases::Databases;
use super::rule_error::RuleError;
use eagle_base::config::elsewhere::has_command;
use eagle_base::ordered::Ordered;
use eagle_core::text::glob;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// A key of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyUse {
    /// Its index among the arguments.
    pub position: usize,
    /// The command reads the value and returns something of it.
    pub reads: bool,
    /// The command changes, extends or deletes the value.
    pub writes: bool,
}

/// A channel of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChannelUse {
    /// Its index among the arguments.
    pub position: usize,
    /// It is a pattern (PSUBSCRIBE).
    pub is_pattern: bool,
}

/// A database of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DatabaseUse {
    /// The index of its number among the arguments; 0 if no argument names it.
    pub position: usize,
    pub number: usize,
}

/// The parts of a request that permissions depend on.
pub struct AccessRequest<'a> {
    /// The command's number in the catalogue.
    pub command: usize,
    pub argv: &'a [&'a [u8]],
    pub keys: SmallVec<KeyUse, 4>,
    pub channels: SmallVec<ChannelUse, 4>,
    pub databases: SmallVec<DatabaseUse, 2>,
}

/// Why a request is denied. If several selectors deny it, the greatest reason is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Denial {
    /// The database at this position; 0 if no argument names it.
    Database(usize),
    Command,
    /// The key at this position.
    Key(usize),
    /// The channel at this position.
    Channel(usize),
}

/// The rights to keys that match a pattern.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct KeyRights {
    reads: bool,
    writes: bool,
}

/// A set of permissions, built by applying rules.
#[derive(Clone, Debug)]
pub struct Selector {
    /// A bit for each command of the catalogue.
    commands: Box<[u64]>,
    /// `+@all`, with nothing forbidden since, so the bits need not be checked.
    all_commands: bool,
    /// `+@all`, so commands of later versions are allowed too.
    future_commands: bool,
    /// First arguments that are allowed for a command that is otherwise forbidden (`+command|argument`).
    first_arguments: BTreeMap<usize, Vec<Box<[u8]>>>,
    /// The command rules as given since `+@all` or `-@all`, without those that later rules have overridden.
    given: Vec<Box<[u8]>>,
    databases: Databases,
    all_keys: bool,
    keys: Ordered<Box<[u8]>, KeyRights>,
    all_channels: bool,
    channels: Ordered<Box<[u8]>>,
}

impl Selector {
    /// No permissions, except for all channels if `all_channels` is set.
    pub fn new(catalogue: &Catalogue, all_channels: bool) -> Selector {
        Selector {
            commands: vec![0; catalogue.rows().len().div_ceil(64)].into(),
            all_commands: false,
            future_commands: false,
            first_arguments: BTreeMap::new(),
            given: Vec::new(),
            databases: Databases::default(),
            all_keys: false,
            keys: Ordered::default(),
            all_channels,
            channels: Ordered::default(),
        }
    }

    /// Applies one rule. After an error, part of it may have been applied.
    pub fn apply(&mut self, catalogue: &Catalogue, rule: &[u8]) -> Result<(), RuleError> {
        let is = |word: &str| rule.eq_ignore_ascii_case(word.as_bytes());
        if is("allkeys") || is("~*") {
            self.all_keys = true;
            self.keys.clear();
        } else if is("resetkeys") {
            self.all_keys = false;
            self.keys.clear();
        } else if is("allchannels") || is("&*") {
            self.all_channels = true;
            self.channels.clear();
        } else if is("resetchannels") {
            self.all_channels = false;
            self.channels.clear();
        } else if is("allcommands") || is("+@all") {
            self.set_all_commands(true);
        } else if is("nocommands") || is("-@all") {
            self.set_all_commands(false);
        } else if let Some(databases) = Databases::parse(rule) {
            self.databases = databases?;
        } else {
            match rule {
                [b'~', pattern @ ..] => self.add_keys(pattern, true, true)?,
                [b'%', rest @ ..] => {
                    let (reads, writes, pattern) = parse_key_permission(rest)?;
                    self.add_keys(pattern, reads, writes)?;
                }
                [b'&', pattern @ ..] => self.add_channels(pattern)?,
                [b'+' | b'-', b'@', name @ ..]
                    if catalogue.category(name).is_none() && has_command(&rule[1..]) => {}
                [sign @ (b'+' | b'-'), b'@', name @ ..] => {
                    let bit = catalogue.category(name).ok_or(RuleError::UnknownCommand)?;
                    for id in catalogue.covered_by(bit, *sign == b'+') {
                        self.set_command(catalogue, id, *sign == b'+');
                    }
                    self.note_given(*sign, &rule[1..]);
                }
                [b'+', name @ ..] => self.allow(catalogue, name)?,
                [b'-', name @ ..] => match catalogue.find(name) {
                    Some(id) => {
                        self.set_command(catalogue, id, false);
                        self.note_given(b'-', name);
                    }
                    // A command that only other servers have: there is nothing to forbid.
                    None if has_command(name) => {}
                    None => return Err(RuleError::UnknownCommand),
                },
                _ => return Err(RuleError::Syntax),
            }
        }
        Ok(())
    }

    fn set_all_commands(&mut self, allowed: bool) {
        self.commands.fill(if allowed { u64::MAX } else { 0 });
        self.all_commands = allowed;
        self.future_commands = allowed;
        self.first_arguments.clear();
        self.given.clear();
    }

    /// Records a rule for the command or category `name`. It replaces earlier rules for `name` and its subcommands.
    fn note_given(&mut self, sign: u8, name: &[u8]) {
        let name = name.to_ascii_lowercase();
        self.given
            .retain(|rule| !matches!(rule[1..].strip_prefix(&*name), Some([] | [b'|', ..])));
        self.given.push([&[sign][..], &name].concat().into());
    }

    /// Allows or forbids a command with its subcommands and variants.
    pub(super) fn set_command(&mut self, catalogue: &Catalogue, id: usize, allowed: bool) {
        self.set_bit(id, allowed);
        self.first_arguments.remove(&id);
        for sub in catalogue.subcommands(id) {
            self.set_bit(*sub, allowed);
        }
        for variant in catalogue.variants(id) {
            self.set_command(catalogue, variant, allowed);
        }
    }

    fn set_bit(&mut self, id: usize, allowed: bool) {
        let (word, bit) = (id / 64, 1 << (id % 64));
        if allowed {
            self.commands[word] |= bit;
        } else {
            self.commands[word] &= !bit;
            self.all_commands = false;
        }
    }

    /// Applies `+name`, `+container|sub` or `+command|argument`.
    fn allow(&mut self, catalogue: &Catalogue, name: &[u8]) -> Result<(), RuleError> {
        let container = name.split(|byte| *byte == b'|').next().unwrap_or_default();
        // Only other servers have the container, or only they have this subcommand of it.
        let missing = if has_command(container) {
            container
        } else {
            name
        };
        if has_command(missing) && catalogue.find(missing).is_none() {
            return Ok(());
        }
        let Some(bar) = name.iter().rposition(|byte| *byte == b'|') else {
            let id = catalogue.find(name).ok_or(RuleError::UnknownCommand)?;
            self.set_command(catalogue, id, true);
            self.note_given(b'+', name);
            return Ok(());
        };
        let (outer, inner) = (&name[..bar], &name[bar + 1..]);
        let id = catalogue.find(outer).ok_or(RuleError::UnknownCommand)?;
        if catalogue.rows()[id].parent.is_some() {
            return Err(RuleError::ArgumentOfSubcommand);
        }
        if inner.is_empty() {
            return Err(RuleError::Syntax);
        }
        if !catalogue.subcommands(id).is_empty() {
            let id = catalogue.find(name).ok_or(RuleError::UnknownCommand)?;
            self.set_command(catalogue, id, true);
            self.note_given(b'+', name);
            return Ok(());
        }
        tracing::warn!(
            "Deprecation warning: Allowing a first arg of an otherwise blocked command is a misuse of ACL and may get \
             disabled in the future (offender: +{})",
            String::from_utf8_lossy(name)
        );
        let allowed = self.first_arguments.entry(id).or_default();
        if !allowed.iter().any(|word| word.eq_ignore_ascii_case(inner)) {
            allowed.push(inner.into());
        }
        self.note_given(b'+', name);
        Ok(())
    }

    fn add_keys(&mut self, pattern: &[u8], reads: bool, writes: bool) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::KeysAfterAll);
        }
        if has_spaces(pattern) {
            return Err(RuleError::Syntax);
        }
        match self.keys.get_mut(pattern) {
            Some(known) => {
                known.reads |= reads;
                known.writes |= writes;
            }
            None => {
                self.keys.add(pattern.into(), KeyRights { reads, writes });
            }
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.all_channels {
            return Err(RuleError::ChannelsAfterAll);
        }
        if has_spaces(pattern) {
            return Err(RuleError::Syntax);
        }
        self.channels.add(pattern.into(), ());
        Ok(())
    }

    /// Whether nothing is forbidden.
    pub fn allows_everything(&self) -> bool {
        self.all_commands && self.all_keys && self.all_channels && self.databases.are_all()
    }

    pub(super) fn allows_all_commands_and_keys(&self) -> bool {
        self.all_commands && self.all_keys
    }

    /// Whether `request` is allowed.
    pub fn check(&self, catalogue: &Catalogue, request: &AccessRequest<'_>) -> Result<(), Denial> {
        if let Some(db) = request
            .databases
            .iter()
            .find(|db| !self.databases.has(db.number))
        {
            return Err(Denial::Database(db.position));
        }
        if !self.may_run(catalogue, request) {
            return Err(Denial::Command);
        }
        for key in &request.keys {
            if !self.may_use_key(request.argv[key.position], key.reads, key.writes) {
                return Err(Denial::Key(key.position));
            }
        }
        for channel in &request.channels {
            if !self.may_use_channel(request.argv[channel.position], channel.is_pattern) {
                return Err(Denial::Channel(channel.position));
            }
        }
        Ok(())
    }

    /// Whether `command` may run in `db`, whatever its first argument.
    #[inline]
    pub(super) fn has_command_in(&self, command: usize, db: usize) -> bool {
        self.databases.has(db) && (self.all_commands || self.has_command(command))
    }

    fn may_run(&self, catalogue: &Catalogue, request: &AccessRequest<'_>) -> bool {
        let row = &catalogue.rows()[request.command];
        if self.all_commands || row.is_open || self.has_command(request.command) {
            return true;
        }
        let argument = request.argv.get(1 + usize::from(row.parent.is_some()));
        let allowed = self.first_arguments.get(&request.command);
        argument.zip(allowed).is_some_and(|(argument, allowed)| {
            allowed
                .iter()
                .any(|word| word.eq_ignore_ascii_case(argument))
        })
    }

    /// Whether `key` may be read and written as given.
    pub fn may_use_key(&self, key: &[u8], reads: bool, writes: bool) -> bool {
        self.all_keys
            || self.keys.iter().any(|(pattern, rights)| {
                rights.permit(reads, writes) && glob::matches(pattern, key, glob::Case::Sensitive)
            })
    }

    /// The patterns of the keys that may be read and written as given, besides `allkeys`.
    pub(super) fn patterns_for(&self, reads: bool, writes: bool) -> impl Iterator<Item = &[u8]> {
        let permitting = self
            .keys
            .iter()
            .filter(move |(_, rights)| rights.permit(reads, writes));
        permitting.map(|(pattern, _)| &**pattern)
    }

    /// Whether every key may be read and written as given, through `allkeys` or a `*` pattern.
    pub fn may_use_any_key(&self, reads: bool, writes: bool) -> bool {
        self.all_keys
            || self
                .keys
                .iter()
                .any(|(pattern, rights)| rights.permit(reads, writes) && **pattern == *b"*")
    }

    /// Whether `channel` may be used. A pattern is allowed only if exactly the same pattern was granted.
    pub fn may_use_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.all_channels
            || match is_pattern {
                true => self.has_channel_pattern(channel),
                false => self
                    .channels
                    .keys()
                    .any(|known| glob::matches(known, channel, glob::Case::Sensitive)),
            }
    }

    pub(super) fn has_command(&self, id: usize) -> bool {
        self.commands[id / 64] & 1 << (id % 64) != 0
    }

    pub(super) fn has_future_commands(&self) -> bool {
        self.future_commands
    }

    pub(super) fn first_arguments(&self, id: usize) -> &[Box<[u8]>] {
        self.first_arguments.get(&id).map_or(&[], Vec::as_slice)
    }

    pub(super) fn given_rules(&self) -> &[Box<[u8]>] {
        &self.given
    }

    /// The databases that may be used.
    pub fn databases(&self) -> &Databases {
        &self.databases
    }

    pub(super) fn has_all_channels(&self) -> bool {
        self.all_channels
    }

    pub(super) fn channel_patterns(&self) -> impl Iterator<Item = &Box<[u8]>> {
        self.channels.keys()
    }

    pub(super) fn has_channel_pattern(&self, pattern: &[u8]) -> bool {
        self.channels.contains(pattern)
    }

    /// The key rules, in the format of ACL GETUSER.
    pub fn key_rules(&self) -> Vec<u8> {
        if self.all_keys {
            return b"~*".to_vec();
        }
        let rules: Vec<Vec<u8>> = self
            .keys
            .iter()
            .map(|(pattern, rights)| rights.rule(pattern))
            .collect();
        rules.join(&b' ')
    }

    /// The channel rules, in the format of ACL GETUSER.
    pub fn channel_rules(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        let rules: Vec<Vec<u8>> = self
            .channels
            .keys()
            .map(|pattern| [b"&", &**pattern].concat())
            .collect();
        rules.join(&b' ')
    }
}

impl KeyRights {
    fn permit(&self, reads: bool, writes: bool) -> bool {
        (self.reads || !reads) && (self.writes || !writes)
    }

    fn rule(&self, pattern: &[u8]) -> Vec<u8> {
        let prefix: &[u8] = match (self.reads, self.writes) {
            (true, false) => b"%R~",
            (false, true) => b"%W~",
            _ => b"~",
        };
        [prefix, pattern].concat()
    }
}

/// Parses `R~pattern`, `W~pattern` or `RW~pattern`.
fn parse_key_permission(rest: &[u8]) -> Result<(bool, bool, &[u8]), RuleError> {
    let (mut reads, mut writes) = (false, false);
    for (index, byte) in rest.iter().enumerate() {
        match byte.to_ascii_uppercase() {
            b'R' if !reads => reads = true,
            b'W' if !writes => writes = true,
            b'~' if reads || writes => return Ok((reads, writes, &rest[index + 1..])),
            _ => return Err(RuleError::Syntax),
        }
    }
    // As in Redis, permissions without a pattern apply to the key with the empty name.
    (reads || writes)
        .then_some((reads, writes, &b""[..]))
        .ok_or(RuleError::Syntax)
}

/// Whether `text` has spaces or zero bytes, which a rule in a file cannot contain.
pub(super) fn has_spaces(text: &[u8]) -> bool {
    text.iter()
        .any(|byte| matches!(byte, b' ' | b'\t'..=b'\r' | 0))
}
