//! Finding the keys among a command's arguments, by its key specs.

use super::spec::{BeginSearch, FindKeys, KeyFlags, KeySpec};
use super::table::Entry;
use eagle_core::text::integer::parse_i64;
use smallvec::SmallVec;

/// A key's position among the arguments, and what the command does with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRef {
    pub position: usize,
    pub flags: KeyFlags,
}

pub type KeyRefs = SmallVec<KeyRef, 4>;

/// Ascending, distinct hash slots.
pub type Slots = SmallVec<u16, 12>;

/// Positions of all keys of `argv`, in the order of the specs. If the arguments do not fit one of the specs, there are
/// no keys at all: the handler will refuse the command.
pub fn find(entry: &Entry, argv: &[&[u8]]) -> KeyRefs {
    if let Some(find) = entry.command.find_keys {
        let mut found = find(argv);
        found.retain(|key| !key.flags.has(KeyFlags::NOT_KEY));
        return found;
    }
    let mut found = KeyRefs::new();
    for spec in entry.command.keys {
        if !spec.flags.has(KeyFlags::NOT_KEY)
            && !find_by_spec(spec, argv, Reading::Routed, &mut found)
        {
            return KeyRefs::new();
        }
    }
    found
}

/// The keys as `COMMAND GETKEYS` and ACL rules see them. If the specs say everything, they are used instead of the
/// command's own function, which leaves out arguments that a later one overrides.
pub fn find_declared(entry: &Entry, argv: &[&[u8]]) -> KeyRefs {
    let specs = entry.command.keys;
    if specs
        .iter()
        .any(|spec| spec.flags.has(KeyFlags::VARIABLE_FLAGS))
    {
        return find(entry, argv);
    }
    let mut found = KeyRefs::new();
    for spec in specs {
        if !spec.flags.has(KeyFlags::NOT_KEY)
            && (is_vague(spec) || !find_by_spec(spec, argv, Reading::Declared, &mut found))
        {
            return find_undeclared(entry, argv);
        }
    }
    found
}

/// Whether a spec does not say where all its keys are.
fn is_vague(spec: &KeySpec) -> bool {
    spec.flags.has(KeyFlags::INCOMPLETE)
        || matches!(spec.begin, BeginSearch::Unknown)
        || matches!(spec.find, FindKeys::Unknown)
}

/// The keys if the specs do not help, as in Redis. It has functions for commands with vague specs. It has others that
/// are less strict than the specs about a number of keys; these know no flags and return the destination last. All
/// other commands then have no keys.
fn find_undeclared(entry: &Entry, argv: &[&[u8]]) -> KeyRefs {
    let specs = entry.command.keys;
    let counts = |spec: &KeySpec| matches!(spec.find, FindKeys::KeyNum { .. });
    if entry.command.find_keys.is_some() || specs.iter().any(is_vague) {
        return find(entry, argv);
    }
    if !specs.iter().any(counts) {
        return KeyRefs::new();
    }
    let mut found = find(entry, argv);
    if !found.is_empty() && !counts(&specs[0]) {
        found.rotate_left(1);
    }
    for key in &mut found {
        key.flags = KeyFlags::all(&[]);
    }
    found
}

/// The keys by which a command is routed. These include channels and other arguments that are not keys.
pub fn find_routed(entry: &Entry, argv: &[&[u8]]) -> KeyRefs {
    if let Some(find) = entry.command.find_keys {
        return find(argv);
    }
    let mut found = KeyRefs::new();
    for spec in entry.command.keys {
        if !find_by_spec(spec, argv, Reading::Routed, &mut found) {
            return KeyRefs::new();
        }
    }
    found
}

/// How strictly arguments are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    /// As the C functions of the commands do. Requests are routed by this.
    Routed,
    /// As the specs say.
    Declared,
}

/// Adds the keys of one spec to `found`. Returns whether the arguments fit the spec.
fn find_by_spec(spec: &KeySpec, argv: &[&[u8]], reading: Reading, found: &mut KeyRefs) -> bool {
    let Some(begin) = begin(spec.begin, argv) else {
        // A keyword may be missing; a position may not.
        return reading == Reading::Routed || !matches!(spec.begin, BeginSearch::Index(_));
    };
    match spec.find {
        FindKeys::Unknown => true,
        FindKeys::Range { last, step, limit } => {
            let end = if last >= 0 {
                begin + last as usize
            } else if limit > 1 {
                begin + (argv.len() - begin) / usize::from(limit) - 1
            } else {
                match argv.len().checked_sub(last.unsigned_abs().into()) {
                    Some(end) => end,
                    None => return false,
                }
            };
            push_range(begin, end, step, argv.len(), spec.flags, found)
        }
        FindKeys::KeyNum { index, first, step } => {
            let count = argv.get(begin + usize::from(index));
            let count = count.and_then(|word| match reading {
                Reading::Routed => Some(leading_number(word)),
                Reading::Declared => parse_i64(word).map(|count| count as i32),
            });
            let Some(count) = count
                .and_then(|count| usize::try_from(count).ok())
                .filter(|count| *count > 0)
            else {
                return false;
            };
            let first = begin + usize::from(first);
            let Some(end) = (count - 1)
                .checked_mul(step.into())
                .and_then(|span| span.checked_add(first))
            else {
                return false;
            };
            push_range(first, end, step, argv.len(), spec.flags, found)
        }
    }
}

/// A number of keys, read like C's `atoi`: white space before it and anything after it are ignored. The command itself
/// may be stricter.
fn leading_number(word: &[u8]) -> i32 {
    let word = word.trim_ascii_start();
    let (sign, digits) = match word {
        [b'-', digits @ ..] => (-1, digits),
        [b'+', digits @ ..] => (1, digits),
        digits => (1, digits),
    };
    let number =
        digits
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .fold(0i64, |number, byte| {
                number
                    .saturating_mul(10)
                    .saturating_add(sign * i64::from(byte - b'0'))
            });
    // C reads a `long` first, then cuts it to an `int`.
    number as i32
}

/// Adds the keys in the range. If that leaves the arguments, it adds nothing and returns false.
fn push_range(
    first: usize,
    last: usize,
    step: u16,
    argc: usize,
    flags: KeyFlags,
    found: &mut KeyRefs,
) -> bool {
    let is_within = last < argc && first <= last;
    if is_within {
        found.extend(
            (first..=last)
                .step_by(step.into())
                .map(|position| KeyRef { position, flags }),
        );
    }
    is_within
}

fn begin(begin: BeginSearch, argv: &[&[u8]]) -> Option<usize> {
    match begin {
        BeginSearch::Index(position) => {
            Some(usize::from(position)).filter(|position| *position < argv.len())
        }
        BeginSearch::Unknown => None,
        BeginSearch::Keyword { keyword, start } => {
            let matches =
                |position: &usize| argv[*position].eq_ignore_ascii_case(keyword.as_bytes());
            let at = if start >= 0 {
                (start as usize..argv.len()).find(matches)
            } else {
                let from = argv.len().checked_sub(start.unsigned_abs().into())?;
                (1..=from).rev().find(matches)
            };
            at.map(|position| position + 1)
                .filter(|position| *position < argv.len())
        }
    }
}

/// The keys of a command whose keys follow each other up to the last argument, as in most commands with several keys.
/// They need no search.
pub fn row<'a, 'k>(
    entry: &Entry,
    argv: &'a [&'k [u8]],
) -> Option<impl ExactSizeIterator<Item = &'k [u8]> + use<'a, 'k>> {
    if let (None, [spec]) = (entry.command.find_keys, entry.command.keys)
        && !spec.flags.has(KeyFlags::NOT_KEY)
        && let (
            BeginSearch::Index(first),
            FindKeys::Range {
                last: -1,
                step,
                limit: 0..=1,
            },
        ) = (spec.begin, spec.find)
        && let Some(row) = argv.get(first.into()..)
    {
        return Some(row.iter().step_by(step.into()).copied());
    }
    None
}

/// Where the keys of a script begin: behind the script and their number.
pub const FIRST_OF_SCRIPT: usize = 3;

/// The key of a request, if it takes no search to see that there is exactly one.
#[inline]
pub fn only<'k>(entry: &Entry, argv: &[&'k [u8]]) -> Option<&'k [u8]> {
    if let Some(position) = entry.only_key {
        return argv.get(position).copied();
    }
    match *argv {
        [_, key] => row(entry, argv).filter(|row| row.len() == 1).map(|_| key),
        [_, _, b"1", key, ..] if entry.runs_script() => Some(key),
        _ => None,
    }
}

/// These slots without duplicates, in the order in which they are locked.
pub fn distinct(all: impl Iterator<Item = u16>) -> Slots {
    let mut slots = Slots::new();
    // Keys with a hash tag mostly follow each other.
    all.for_each(|slot| {
        if slots.last() != Some(&slot) {
            slots.push(slot);
        }
    });
    slots.sort_unstable();
    slots.dedup();
    slots
}
