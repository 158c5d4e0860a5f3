//! Merges the replies of several nodes, for commands about all keys or all clients.

use bytes::Bytes;
use eagle_core::resp::{Protocol, ReplyLimits, ReplyScanner, ReplyStep, Writer};
use eagle_core::text::integer;
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};

/// The error for a client if a node's reply does not have the shape that the command replies.
pub(super) const NONSENSE: Bytes =
    Bytes::from_static(b"-ERR a node's reply to a part of the command makes no sense\r\n");

/// The first error among the replies, or else their merged reply.
pub(super) fn unless_failed(replies: &[Bytes], merge: impl FnOnce(&[Bytes]) -> Bytes) -> Bytes {
    let error = replies.iter().find(|reply| reply.starts_with(b"-"));
    error.cloned().unwrap_or_else(|| merge(replies))
}

/// Adds the integer replies of all nodes.
pub(super) fn sum(replies: &[Bytes]) -> Bytes {
    let add = |total: i64, reply: &Bytes| total.checked_add(line(reply.strip_prefix(b":")?)?.0);
    let total = replies.iter().try_fold(0, add);
    total.map_or(NONSENSE, |total| format!(":{total}\r\n").into())
}

/// Concatenates the array replies of all nodes.
pub(super) fn join(replies: &[Bytes]) -> Bytes {
    let lists: Option<Vec<(usize, &[u8])>> = replies.iter().map(|reply| list(reply)).collect();
    let Some(lists) = lists else {
        return NONSENSE;
    };
    let count: usize = lists.iter().map(|(count, _)| count).sum();
    let mut joined = format!("*{count}\r\n").into_bytes();
    joined.reserve_exact(lists.iter().map(|(_, elements)| elements.len()).sum());
    for (_, elements) in lists {
        joined.extend_from_slice(elements);
    }
    joined.into()
}

/// The number of elements of a list, and their bytes.
fn list(reply: &[u8]) -> Option<(usize, &[u8])> {
    let (count, elements) = line(reply.strip_prefix(b"*")?)?;
    Some((usize::try_from(count).ok()?, elements))
}

/// The integer on the first line, and the bytes after that line.
pub(super) fn line(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let end = memchr::memchr(b'\r', bytes)?;
    Some((integer::parse_i64(&bytes[..end])?, bytes.get(end + 2..)?))
}

/// Picks one of the nodes' RANDOMKEY replies, weighted by the DBSIZE reply before each, so all keys are equally likely.
pub(super) fn draw(replies: &[Bytes]) -> Bytes {
    let (pairs, _) = replies.as_chunks::<2>();
    let mut keys = Vec::new();
    for [size, key] in pairs {
        let Some((size, _)) = size.strip_prefix(b":").and_then(line) else {
            return NONSENSE;
        };
        let is_key = key.starts_with(b"$") && !key.starts_with(b"$-");
        if is_key {
            // The node may have got its first key between DBSIZE and RANDOMKEY.
            keys.push((size.max(1) as u64, key));
        }
    }
    let total: u64 = keys.iter().map(|(size, _)| size).sum();
    if total == 0 {
        // Any of the nulls.
        return pairs.first().map_or(NONSENSE, |[_, null]| null.clone());
    }
    let mut drawn = rand::rng().random_range(0..total);
    let found = keys.iter().find(|(size, _)| {
        let is_it = drawn < *size;
        drawn = drawn.saturating_sub(*size);
        is_it
    });
    found.map_or(NONSENSE, |(_, key)| Bytes::clone(key))
}

/// The elements of a list, each as it is in the reply.
pub(super) fn elements(reply: &[u8]) -> Option<Vec<&[u8]>> {
    let (count, mut rest) = list(reply)?;
    let mut found = Vec::new();
    for _ in 0..count {
        let step = ReplyScanner::new().next(rest, &ReplyLimits::default());
        let Ok(ReplyStep::Whole { len }) = step else {
            return None;
        };
        let (element, behind) = rest.split_at(len);
        found.push(element);
        rest = behind;
    }
    Some(found)
}

/// One list of the names in all lists, each once.
pub(super) fn names(replies: &[Bytes]) -> Bytes {
    let mut names = BTreeSet::new();
    for reply in replies {
        let Some(elements) = elements(reply) else {
            return NONSENSE;
        };
        names.extend(elements);
    }
    let all = names.iter().flat_map(|name| name.iter().copied());
    let head = format!("*{}\r\n", names.len());
    head.bytes().chain(all).collect()
}

/// One list of names and numbers, where each list has the same names: the numbers are added.
pub(super) fn counts(protocol: Protocol, replies: &[Bytes]) -> Bytes {
    let added = || {
        let lists: Option<Vec<_>> = replies.iter().map(|reply| elements(reply)).collect();
        let lists = lists?;
        let mut out = Writer::new(protocol);
        out.array(lists.first()?.len());
        for (at, element) in lists.first()?.iter().enumerate() {
            if at % 2 == 0 {
                out.raw(element);
                continue;
            }
            let mut sum = 0i64;
            for list in &lists {
                let (count, _) = line(list.get(at)?.strip_prefix(b":")?)?;
                sum = sum.saturating_add(count);
            }
            out.integer(sum);
        }
        Some(out.take())
    };
    added().unwrap_or(NONSENSE)
}

/// What INFO says of one database.
#[derive(Default)]
struct Database {
    keys: u64,
    expires: u64,
    /// The mean time to live of keys that expire, times their number.
    ttl_sum: u128,
}

/// The section of INFO about the keyspace, of all nodes.
pub(super) fn keyspace(protocol: Protocol, replies: &[Bytes]) -> Bytes {
    let mut databases: BTreeMap<u8, Database> = BTreeMap::new();
    for text in replies.iter().map(|reply| String::from_utf8_lossy(reply)) {
        for line in text.lines() {
            let Some((name, fields)) = line.strip_prefix("db").and_then(|it| it.split_once(':'))
            else {
                continue;
            };
            let Ok(name) = name.parse() else {
                return NONSENSE;
            };
            let field = |name: &str| {
                let mut fields = fields.split(',').filter_map(|field| field.split_once('='));
                let found = fields.find(|(field, _)| *field == name);
                found.and_then(|(_, value)| value.parse::<u64>().ok())
            };
            let (Some(keys), Some(expires)) = (field("keys"), field("expires")) else {
                return NONSENSE;
            };
            let database = databases.entry(name).or_default();
            database.keys += keys;
            database.expires += expires;
            database.ttl_sum += u128::from(field("avg_ttl").unwrap_or(0)) * u128::from(expires);
        }
    }
    let mut text = String::from("# Keyspace\r\n");
    for (name, database) in databases {
        let Database {
            keys,
            expires,
            ttl_sum,
        } = database;
        let mean = ttl_sum.checked_div(expires.into()).unwrap_or(0);
        text += &format!("db{name}:keys={keys},expires={expires},avg_ttl={mean}\r\n");
    }
    let mut out = Writer::new(protocol);
    out.verbatim(b"txt", text);
    out.take()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(replies: &[&'static str]) -> Vec<Bytes> {
        replies.iter().map(|reply| Bytes::from(*reply)).collect()
    }

    #[test]
    fn lists_are_joined() {
        let joined = join(&bytes(&[
            "*1\r\n$1\r\na\r\n",
            "*0\r\n",
            "*2\r\n$1\r\nb\r\n$1\r\nc\r\n",
        ]));
        assert_eq!(joined, "*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n");
        for nonsense in ["", "*", "*x\r\n", "*-1\r\n", "$1\r\na\r\n", "*1\r"] {
            assert_eq!(join(&bytes(&[nonsense])), NONSENSE, "{nonsense}");
        }
    }

    #[test]
    fn a_key_is_drawn_where_there_are_some() {
        let drawn = draw(&bytes(&[":0\r\n", "$-1\r\n", ":7\r\n", "$1\r\na\r\n"]));
        assert_eq!(drawn, "$1\r\na\r\n");
        assert_eq!(
            draw(&bytes(&[":0\r\n", "_\r\n", ":0\r\n", "_\r\n"])),
            "_\r\n"
        );
        let both = bytes(&[":1\r\n", "$1\r\na\r\n", ":99\r\n", "$1\r\nb\r\n"]);
        let rare = (0..1000).filter(|_| draw(&both) == "$1\r\na\r\n").count();
        assert!(rare < 100, "{rare}");
    }

    #[test]
    fn names_are_told_once_and_numbers_added() {
        let one = "*2\r\n$1\r\na\r\n$1\r\nb\r\n";
        let all = names(&bytes(&[one, "*0\r\n", "*1\r\n$1\r\nb\r\n"]));
        assert_eq!(all, one);
        let pair = |count| format!("*2\r\n$1\r\na\r\n:{count}\r\n");
        let replies = [pair(1), pair(41)].map(Bytes::from);
        assert_eq!(counts(Protocol::Resp2, &replies), pair(42));
        for nonsense in ["", "*2\r\n$1\r\na\r\n", "*1\r\n:x"] {
            assert_eq!(names(&bytes(&[nonsense])), NONSENSE, "{nonsense}");
            assert_eq!(counts(Protocol::Resp2, &bytes(&[nonsense])), NONSENSE);
        }
    }

    #[test]
    fn databases_are_those_of_all_nodes() {
        let section = |lines: &str| Bytes::from(format!("$0\r\n# Keyspace\r\n{lines}\r\n"));
        let all = [
            section("db0:keys=3,expires=1,avg_ttl=100\r\n"),
            section(""),
            section("db0:keys=4,expires=3,avg_ttl=500\r\ndb2:keys=1,expires=0,avg_ttl=0\r\n"),
        ];
        let due =
            "# Keyspace\r\ndb0:keys=7,expires=4,avg_ttl=400\r\ndb2:keys=1,expires=0,avg_ttl=0\r\n";
        let found = keyspace(Protocol::Resp2, &all);
        assert_eq!(found, format!("${}\r\n{due}\r\n", due.len()));
    }
}
