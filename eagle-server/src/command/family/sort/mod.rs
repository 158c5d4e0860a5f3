//! SORT and SORT_RO: sort the elements of a list, set or sorted set, and return them or values of other keys.
//!
//! `options` parses the arguments, `pattern` looks up the values for BY and GET, `order` compares texts, and this file sorts and replies.

mod options;
mod order;
mod pattern;

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::keys::{KeyRef, KeyRefs};
use crate::command::request::spec::{
    BeginSearch, Categories, Command, Docs, Family, FindKeys, Flags, KeyFlags, KeySpec, Scope,
};
use eagle_base::config::special::EventClasses;
use eagle_core::store::{Ttl, ValueType};
use eagle_core::text::c_string::c_string;
use eagle_core::text::double::parse_f64;
use options::{By, Options};
use order::TextOrder;
use pattern::PatternValue;
use std::borrow::Cow;
use std::cmp::Ordering;

pub const FAMILY: Family = Family {
    name: "sort",
    commands: &[&SORT, &SORT_RO],
};

const CATEGORIES: Categories = Categories::SET
    .with(Categories::SORTEDSET)
    .with(Categories::LIST)
    .with(Categories::DANGEROUS);
const COMPLEXITY: &str = "O(N log N) for N elements, and one lookup per element and pattern";

/// A key spec for keys whose position is unknown, or which are not among the arguments.
const fn unknown(flags: &[KeyFlags], notes: &'static str) -> KeySpec {
    KeySpec {
        begin: BeginSearch::Unknown,
        find: FindKeys::Unknown,
        flags: KeyFlags::all(flags),
        notes,
    }
}

const PATTERN_KEYS: KeySpec = unknown(
    &[KeyFlags::RO, KeyFlags::ACCESS],
    "BY and GET build key names from the elements, so the request does not show them",
);

/// SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE destination] -- sorts the
/// elements, and returns them or stores them as a list.
const SORT: Command = Command::new(
    "sort",
    -2,
    sort,
    Docs::new(
        "generic",
        "1.0.0",
        "Order the elements of a collection, and reply with them or save them as a list",
    )
    .complexity(COMPLEXITY)
    .syntax(
        "key [BY pattern:pattern@1] [LIMIT offset_count=<offset count>] [GET pattern:pattern@1 [GET \
         pattern:pattern@1 ...]] order=[ASC | DESC] [sorting=ALPHA] [STORE destination@2]",
    ),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::MOVABLE_KEYS])
.scope(Scope::Patterns)
.family(CATEGORIES)
.keys(&[
    KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS]),
    PATTERN_KEYS,
    unknown(
        &[KeyFlags::OW, KeyFlags::UPDATE],
        "The destination follows STORE, which has no fixed position",
    ),
])
.find_keys(find_keys);

fn sort(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    run(cx, args, true)
}

/// SORT_RO -- like SORT, but read-only: without STORE.
const SORT_RO: Command = Command::new(
    "sort_ro",
    -2,
    sort_ro,
    Docs::new(
        "generic",
        "7.0.0",
        "Order the elements of a collection, and write nothing",
    )
    .complexity(COMPLEXITY)
    .syntax(
        "key [BY pattern:pattern@1] [LIMIT offset_count=<offset count>] [GET pattern:pattern@1 [GET \
         pattern:pattern@1 ...]] order=[ASC | DESC] [sorting=ALPHA]",
    ),
)
.flags(&[Flags::READONLY, Flags::MOVABLE_KEYS])
.scope(Scope::Patterns)
.family(CATEGORIES)
.keys(&[
    KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS]),
    PATTERN_KEYS,
]);

fn sort_ro(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    run(cx, args, false)
}

/// Finds the key to sort, and the destination of the last STORE.
fn find_keys(argv: &[&[u8]]) -> KeyRefs {
    let mut found = KeyRefs::new();
    if argv.len() < 2 {
        return found;
    }
    found.push(KeyRef {
        position: 1,
        flags: KeyFlags::all(&[KeyFlags::RO, KeyFlags::ACCESS]),
    });
    let (mut at, mut target) = (2, None);
    while at < argv.len() {
        let is = |word: &str| argv[at].eq_ignore_ascii_case(word.as_bytes());
        at += if is("limit") {
            3
        } else if is("get") || is("by") {
            2
        } else {
            if is("store") && at + 1 < argv.len() {
                target = Some(at + 1);
            }
            1 + usize::from(is("store"))
        };
    }
    found.extend(target.map(|position| KeyRef {
        position,
        flags: KeyFlags::all(&[KeyFlags::OW, KeyFlags::UPDATE]),
    }));
    found
}

fn run(cx: &mut Context<'_>, args: Args<'_>, may_store: bool) -> Outcome {
    const NO_NUMBER: CommandError =
        CommandError::new("ERR One or more scores can't be converted into double");
    let (key, mut options) = Options::parse(cx, args, may_store)?;
    let db = cx.db();
    let kind = cx.view.find(db, key).map(|entry| entry.value_type());
    cx.note_lookup(kind.is_some());
    if kind == Some(ValueType::ZSET) {
        // In Redis, SORT converts the sorted set to its large encoding for good, so do the same. If that fails, as
        // with a full pool, keep the packed encoding: this is not an error.
        let before = cx.view.savepoint();
        if cx.view.unpack_zset(db, key).is_err() {
            cx.view.rollback_to(before);
        }
    }
    let is_set = kind == Some(ValueType::SET);
    if is_set && options.by == By::Nothing && (options.store.is_some() || cx.session.in_script) {
        // If the result is stored or used by a script, it must not depend on the order of the hash table, so sort it.
        (options.by, options.alpha) = (By::Element, true);
    }
    // Members with equal texts as weights stay in the order of the set's table, which differs from server to server.
    let is_by_chance = is_set
        && options.alpha
        && matches!(options.by, By::Pattern(_))
        && cx
            .view
            .set(db, key)?
            .is_some_and(|set| set.intset().is_none());
    let mut copied = Vec::new();
    let mut elements = elements(cx, key, kind, &mut copied)?;
    let range = options.range(elements.len());
    match options.by {
        // A set has no order that could be reversed.
        By::Nothing if options.descending && !is_set => elements.reverse(),
        By::Nothing => {}
        By::Element | By::Pattern(_) => match sorted(cx, elements, &options) {
            Some(in_order) => elements = in_order,
            None => return cx.fail_late(&NO_NUMBER),
        },
    }
    let chosen = &elements[range];
    let Some(target) = options.store else {
        cx.out.array(chosen.len() * options.get.len().max(1));
        for element in chosen {
            if options.get.is_empty() {
                cx.out.bulk(element);
            }
            for pattern in &options.get {
                pattern::reply(cx, pattern, element);
            }
        }
        return Ok(Flow::Done);
    };
    let mut stored: Vec<Cow<'_, [u8]>> = Vec::new();
    for element in chosen {
        if options.get.is_empty() {
            stored.push(Cow::Borrowed(element));
        }
        for pattern in &options.get {
            let value = pattern::value(cx, pattern, element);
            stored.push(value.unwrap_or(Cow::Borrowed(b"")));
        }
    }
    let slices: Vec<&[u8]> = stored.iter().map(AsRef::as_ref).collect();
    if slices.is_empty() {
        if cx.view.remove(db, target)? {
            cx.notify(EventClasses::GENERIC, "del", target);
        }
    } else {
        cx.view.set_list(db, target, &slices, Ttl::Clear)?;
        cx.note_grown(target);
        cx.notify(EventClasses::LIST, "sortstore", target);
    }
    if is_by_chance && !slices.is_empty() {
        store_instead(cx, target, &slices);
    }
    cx.reply_integer(slices.len() as i64)
}

/// Replicates the stored list itself, in place of the command.
fn store_instead(cx: &mut Context<'_>, target: &[u8], elements: &[&[u8]]) {
    /// Elements in one request of the stream.
    const PUSHED_MAX: usize = 1024;
    if !cx.effects.are_wanted() {
        return;
    }
    let db = cx.db();
    cx.effects.instead(db, &[b"DEL", target]);
    for elements in elements.chunks(PUSHED_MAX) {
        cx.effects
            .instead(db, &[&[b"RPUSH", target], elements].concat());
    }
}

/// Returns the elements at `key` in their stored order. Those of a list are copied to `copied`.
fn elements<'e, 'a: 'e>(
    cx: &Context<'a>,
    key: &[u8],
    kind: Option<ValueType>,
    copied: &'e mut Vec<u8>,
) -> Result<Vec<Cow<'e, [u8]>>, CommandError> {
    let db = cx.db();
    Ok(match kind {
        None => Vec::new(),
        Some(ValueType::SET) => {
            let set = cx.view.set(db, key)?;
            let members = set.iter().flat_map(|set| set.iter());
            members.map(|member| member.to_cow()).collect()
        }
        Some(ValueType::LIST) => {
            let list = cx.view.list(db, key)?;
            let mut places = Vec::with_capacity(list.map_or(0, |list| list.len() as usize));
            for element in list.iter().flat_map(|list| list.iter().texts()) {
                let start = copied.len();
                copied.extend_from_slice(element.as_bytes(&mut itoa::Buffer::new()));
                places.push(start..copied.len());
            }
            let copied = &copied[..];
            let elements = places.into_iter().map(|place| &copied[place]);
            elements.map(Cow::Borrowed).collect()
        }
        Some(ValueType::ZSET) => {
            let zset = cx.view.zset(db, key)?;
            let pairs = zset.iter().flat_map(|zset| zset.iter());
            pairs.map(|(member, _)| Cow::Borrowed(member)).collect()
        }
        Some(_) => return Err(errors::WRONG_TYPE),
    })
}

/// The sort key of an element.
enum Weight<'a> {
    Number(f64),
    Value(Option<PatternValue<'a>>),
}

/// Sorts the elements. Returns `None` if they are to be sorted as numbers and one has no valid number.
fn sorted<'e>(
    cx: &Context<'_>,
    elements: Vec<Cow<'e, [u8]>>,
    options: &Options<'_>,
) -> Option<Vec<Cow<'e, [u8]>>> {
    let weight = |element: &[u8]| {
        let text = match options.by {
            By::Pattern(pattern) => pattern::look_up(cx, pattern, element),
            _ => None,
        };
        let is_by_pattern = matches!(options.by, By::Pattern(_));
        Some(match (options.alpha, is_by_pattern) {
            (true, _) => Weight::Value(text),
            (false, true) => Weight::Number(match text {
                Some(text) => text.number(cx)?,
                None => 0.0,
            }),
            (false, false) => Weight::Number(number(element)?),
        })
    };
    let mut weighed = Vec::with_capacity(elements.len());
    for element in elements {
        weighed.push((weight(&element)?, element));
    }
    let texts = TextOrder::of(cx, options.store.is_some());
    weighed.sort_by(|(a, a_element), (b, b_element)| {
        let order = match (a, b) {
            (Weight::Number(a), Weight::Number(b)) => a
                .partial_cmp(b)
                .unwrap_or(Ordering::Equal)
                .then_with(|| a_element.cmp(b_element)),
            (Weight::Value(a), Weight::Value(b)) if matches!(options.by, By::Pattern(_)) => {
                match (a, b) {
                    (Some(a), Some(b)) => a.compare(cx, b, &texts),
                    (a, b) => a.is_some().cmp(&b.is_some()),
                }
            }
            _ => texts.compare(a_element, b_element),
        };
        if options.descending {
            order.reverse()
        } else {
            order
        }
    });
    Some(weighed.into_iter().map(|(_, element)| element).collect())
}

/// Parses a number as C's `strtod` does. `None` unless the whole text is a number. An empty text is 0.
fn number(text: &[u8]) -> Option<f64> {
    let text = c_string(text);
    if text.is_empty() {
        return Some(0.0);
    }
    let blank = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    let start = text.iter().position(|byte| !blank(byte))?;
    parse_f64(&text[start..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_c_does() {
        for (text, expected) in [
            ("", Some(0.0)),
            ("10", Some(10.0)),
            (" \t-1.5e3", Some(-1500.0)),
            ("0x10", Some(16.0)),
            ("inf", Some(f64::INFINITY)),
            ("5\0x", Some(5.0)),
            (" ", None),
            ("5 ", None),
            ("nan", None),
            ("x", None),
        ] {
            assert_eq!(number(text.as_bytes()), expected, "{text:?}");
        }
    }

    #[test]
    fn keys_are_the_sorted_one_and_the_last_target() {
        let positions = |line: &str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let found = find_keys(&words);
            found.iter().map(|key| key.position).collect::<Vec<_>>()
        };
        assert_eq!(positions("sort k"), [1]);
        assert_eq!(positions("sort k STORE d"), [1, 3]);
        assert_eq!(positions("sort k store a limit 0 store store b"), [1, 8]);
        assert_eq!(positions("sort k by store get store"), [1]);
        assert_eq!(positions("sort k store store store d"), [1, 5]);
        assert_eq!(positions("sort k store"), [1]);
    }
}
