//! The keys of requests that wait in a read buffer: for prefetching, and for keeping a slot locked from one request to the next.

use crate::command::request::keys::{self, FIRST_OF_SCRIPT};
use crate::command::request::spec::{BeginSearch, FindKeys, Flags, Scope};
use crate::command::request::table::{Lookup, table};
use eagle_core::resp::Argv;
use smallvec::SmallVec;
use std::sync::LazyLock;

/// Finds the first key of a request. If all commands with the same two initials have it behind their name, that needs no look-up.
/// For these initials it has the likely position of a field or member, or `u8::MAX`. For the others it has 0.
pub(crate) struct KeyPlaces([u8; 1024]);

impl KeyPlaces {
    pub(crate) fn get() -> &'static KeyPlaces {
        static PLACES: LazyLock<KeyPlaces> = LazyLock::new(|| {
            let mut places = [u8::MAX; 1024];
            for (name, command) in table().written_names() {
                let mut rows = command.subcommands.iter();
                let is_first = rows.all(|row| row.keys.is_empty())
                    && command.keys.first().is_none_or(|spec| {
                        matches!(
                            (spec.begin, spec.find),
                            (BeginSearch::Index(1), FindKeys::Range { .. })
                        )
                    });
                let member = named_at(name).1.map_or(u8::MAX, |at| at as u8);
                let place = &mut places[initials(name)];
                *place = if is_first { member.min(*place) } else { 0 };
            }
            KeyPlaces(places)
        });
        &PLACES
    }

    /// The first key, and a guess of the member. For a command without keys it may return any argument.
    #[inline(always)]
    pub(crate) fn find<'a>(&self, argv: Argv<'a>) -> Option<(&'a [u8], Option<&'a [u8]>)> {
        let second = argv.arg(1)?;
        match self.0[initials(argv.arg(0)?)] {
            0 => look_up(argv),
            member => Some((second, argv.arg(member.into()))),
        }
    }
}

#[inline(always)]
fn initials(name: &[u8]) -> usize {
    name.first_chunk().map_or(0, |[one, two]| {
        usize::from(one & 31) << 5 | usize::from(two & 31)
    })
}

#[inline(never)]
fn look_up(argv: Argv<'_>) -> Option<(&[u8], Option<&[u8]>)> {
    let name = argv.arg(0)?;
    let entry = table().command(name)?;
    if entry.runs_script() {
        let key = argv
            .arg(FIRST_OF_SCRIPT)
            .filter(|_| argv.arg(2) != Some(b"0"));
        return Some((key?, None));
    }
    if let Some(position) = entry.only_key {
        return Some((
            argv.arg(position)?,
            named_at(name).1.and_then(|at| argv.arg(at)),
        ));
    }
    let words: SmallVec<&[u8], 16> = argv.iter().collect();
    let key = match table().lookup(&words) {
        Lookup::Found(entry) if entry.command.accepts(words.len()) => keys::only(entry, &words)
            .or_else(|| Some(words[keys::find(entry, &words).first()?.position])),
        _ => None,
    };
    Some((key?, None))
}

/// A guess where the first key of a request stands, and the first field or member that it names. It is only good for prefetching.
#[inline]
pub fn named_at(name: &[u8]) -> (usize, Option<usize>) {
    let letter = |at: usize| name.get(at).map_or(0, |byte| byte | 0x20);
    match (letter(0), letter(1)) {
        // EVAL and FCALL with their kin, and nothing else.
        (b'e', b'v') | (b'f', b'c') => (FIRST_OF_SCRIPT, None),
        // Hashes.
        (b'h', _) => (1, Some(2)),
        // SADD, SREM, SISMEMBER, SMISMEMBER.
        (b's', b'a' | b'r' | b'i' | b'm') => (1, Some(2)),
        // ZADD and ZINCRBY name the score before the member.
        (b'z', b'a' | b'i') => (1, Some(3)),
        (b'z', _) => (1, Some(2)),
        _ => (1, None),
    }
}

/// Whether the command with this name only reads its keys, and locks none.
pub fn only_reads(name: &[u8]) -> bool {
    table().command(name).is_some_and(|entry| {
        entry.command.scope == Scope::LockFree
            && entry.has(Flags::READONLY)
            && entry.subcommands.is_empty()
    })
}

/// Whether the command with this name changes its keys.
pub fn changes_keys(name: &[u8]) -> bool {
    let entry = table().command(name);
    entry.is_some_and(|entry| entry.has(Flags::WRITE))
}
