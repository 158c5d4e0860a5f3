//! Known differences between the servers. After one, the rest of a sequence is useless, because the keys may differ
//! too.

use super::payloads::is_dump;
use super::pools::KEYS;
use super::run::{AUDITOR, Heard, Step};
use super::side::Side;
use super::{Compare, same};
use crate::Reply;

/// - SORT of 7.0.15 misinterprets an `errno` left by an earlier command, and refuses valid scores.
/// - If several members are at the same distance, which ones a geo search with COUNT returns depends on an unstable
///   sort.
/// - XREAD of 7.0.15 does not know `+`, the last entry.
pub(super) fn is_explained(steps: &[Step], ours: &Reply, theirs: &Reply) -> bool {
    let refused = |reply: &Reply| format!("{reply:?}").contains("scores can\\'t be converted");
    let searches = |step: &Step| {
        let mut words = step.args.iter().map(|word| word.to_ascii_lowercase());
        // Also in a script.
        words.any(|word| word.starts_with(b"geo")) && words.any(|word| word == b"count")
    };
    let reads_last = |step: &Step| {
        let mut words = step.args.iter();
        words.any(|word| word.eq_ignore_ascii_case(b"xread")) && words.any(|word| word == b"+")
    };
    if format!("{theirs:?}").contains("Invalid stream ID") && run_by_last(steps).any(reads_last) {
        return true;
    }
    let are_alike = same(Compare::Shape, ours, theirs);
    (refused(theirs) && !refused(ours)) || (are_alike && run_by_last(steps).any(searches))
}

/// Whether the same clients were served from different keys, because a SWAPDB among `steps` made several keys ready
/// at once. redis-server then serves keys in the order of a hash table, EagleDB in the order in which each client
/// named them.
pub(super) fn is_order_of_swap(steps: &[Step], ours: &Heard, theirs: &Heard) -> bool {
    let clients = |heard: &Heard| heard.served.iter().map(|(at, _)| *at).collect::<Vec<_>>();
    let mut words = steps.iter().flat_map(|step| &step.args);
    ours.served != theirs.served
        && clients(ours) == clients(theirs)
        && words.any(|word| word.eq_ignore_ascii_case(b"swapdb"))
}

/// The last of `steps`; if it is an EXEC, also the commands queued for it.
pub(super) fn run_by_last(steps: &[Step]) -> impl Iterator<Item = &Step> + Clone {
    let is_named = |step: &Step, name: &str| step.args[0].eq_ignore_ascii_case(name.as_bytes());
    let last = steps.last();
    let queued = steps.iter().rev().skip(1).filter(move |step| {
        last.is_some_and(|last| is_named(last, "exec") && step.connection == last.connection)
    });
    queued
        .take_while(move |step| !is_named(step, "multi"))
        .chain(last)
}

/// Whether the last of `steps` differs because of an inconsistent payload that the reference server accepted. Either
/// EagleDB refused it because its stream is [inconsistent](is_unsound), or the reference shows a [score that is not a
/// number](has_no_score).
pub(super) fn is_of_unsound_payload(
    steps: &[Step],
    ours: &Reply,
    reference: &mut Side<'_>,
) -> bool {
    let mut ask = |words: &[&[u8]]| {
        let args = words.iter().map(|word| word.to_vec()).collect();
        let asks = Step::of(AUDITOR, args, Compare::Exact);
        reference.take(&[asks]).remove(0).reply
    };
    let mut words = run_by_last(steps).flat_map(|step| &step.args);
    if words
        .clone()
        .any(|word| word.eq_ignore_ascii_case(b"zscan"))
        && KEYS
            .iter()
            .any(|key| has_no_score(key.as_bytes(), &mut ask))
    {
        return true;
    }
    if !format!("{ours:?}").contains("Bad data format") {
        return false;
    }
    // The server may have been set to refuse writes.
    ask(&[b"CLIENT", b"UNPAUSE"]);
    for limit in [b"maxmemory".as_slice(), b"min-replicas-to-write"] {
        ask(&[b"CONFIG", b"SET", limit, b"0"]);
    }
    words.any(|word| is_dump(word) && is_unsound(word, &mut ask))
}

/// Whether the reference has a packed sorted set at `key` with a score that is not a number. It keeps the original
/// text, which only ZSCAN shows, and otherwise uses the result of `strtod`. EagleDB stores only numbers.
fn has_no_score(key: &[u8], mut ask: impl FnMut(&[&[u8]]) -> Reply) -> bool {
    let Reply::Array(scan) = ask(&[b"ZSCAN", key, b"0"]) else {
        return false;
    };
    let Some(Reply::Array(pairs)) = scan.get(1) else {
        return false;
    };
    let is_number =
        |text: &[u8]| str::from_utf8(text).is_ok_and(|text| text.parse::<f64>().is_ok());
    let mut scores = pairs.iter().skip(1).step_by(2).filter_map(Reply::bytes);
    scores.any(|score| !is_number(score))
}

/// Whether the reference, queried by `ask`, accepts a payload of an inconsistent stream: its entries are not in
/// ascending order, exceed the stated last ID (so the next generated ID would come before an entry), or do not match
/// the stated length.
pub fn is_unsound(payload: &[u8], mut ask: impl FnMut(&[&[u8]]) -> Reply) -> bool {
    const KEY: &[u8] = b"{bar}judged";
    ask(&[b"RESTORE", KEY, b"0", payload, b"REPLACE"]);
    let info = ask(&[b"XINFO", b"STREAM", KEY]);
    let told_id = told_of(&info, "last-generated-id").and_then(stream_id);
    let told_len = told_of(&info, "length");
    let Reply::Array(entries) = ask(&[b"XRANGE", KEY, b"-", b"+"]) else {
        return false;
    };
    let ids = entries.iter().map(|entry| match entry {
        Reply::Array(words) => words.first().and_then(stream_id),
        _ => None,
    });
    let last = ids.clone().next_back().flatten();
    !ids.is_sorted_by(|a, b| a < b)
        || last > told_id
        || told_len != Some(&Reply::Int(entries.len() as i64))
}

/// The value under a name in a map, or in the array that represents one.
fn told_of<'a>(reply: &'a Reply, name: &str) -> Option<&'a Reply> {
    let is_it = |word: &Reply| word.bytes() == Some(name.as_bytes());
    match reply {
        Reply::Map(pairs) => pairs
            .iter()
            .find(|(word, _)| is_it(word))
            .map(|pair| &pair.1),
        Reply::Array(items) => items
            .chunks_exact(2)
            .find(|pair| is_it(&pair[0]))
            .map(|pair| &pair[1]),
        _ => None,
    }
}

fn stream_id(reply: &Reply) -> Option<(u64, u64)> {
    let (ms, seq) = str::from_utf8(reply.bytes()?).ok()?.split_once('-')?;
    Some((ms.parse().ok()?, seq.parse().ok()?))
}

/// Whether a command has found a HyperLogLog that is damaged in the middle. PFADD of 7.0.15 then fails, but keeps
/// what it had added up to that point. In EagleDB, a command that fails changes nothing.
pub(super) fn has_met_damage(reply: &Reply) -> bool {
    match reply {
        Reply::Error(text) => text.starts_with(b"INVALIDOBJ"),
        Reply::Array(replies) => replies.iter().any(has_met_damage),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(connection: usize, line: &str) -> Step {
        let words = line.split(' ').map(|word| word.into()).collect();
        Step::of(connection, words, Compare::Exact)
    }

    #[test]
    fn a_search_is_found_in_the_transaction_that_ran_it() {
        let search = "GEOSEARCH k FROMMEMBER m BYRADIUS 1 m COUNT 1";
        let members = |name: &str| Reply::Array(vec![Reply::Bulk(name.into())]);
        let explains = |steps: &[Step], theirs: Reply| is_explained(steps, &members("a"), &theirs);
        assert!(explains(&[step(0, search)], members("b")));
        assert!(!explains(&[step(0, search)], Reply::Array(vec![])));
        assert!(!explains(
            &[step(0, search), step(0, "LRANGE k 0 1")],
            members("b")
        ));
        let transaction = |connection| {
            [
                step(0, search),
                step(0, "MULTI"),
                step(connection, search),
                step(0, "EXEC"),
            ]
        };
        assert!(explains(&transaction(0), members("b")));
        assert!(!explains(&transaction(1), members("b")));
    }
}
