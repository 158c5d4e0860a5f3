//! Payloads of inconsistent streams, which the references restore and EagleDB refuses.

use crate::Reply;

/// Whether the reference, queried by `ask`, accepts a payload of an inconsistent stream: its entries are not in
/// ascending order, exceed the stated last ID (so the next generated ID would come before an entry), or do not match
/// the stated length.
pub fn is_unsound(payload: &[u8], mut ask: impl FnMut(&[&[u8]]) -> Reply) -> bool {
    const KEY: &[u8] = b"{bar}judged";
    let _ = ask(&[b"RESTORE", KEY, b"0", payload, b"REPLACE"]);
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
            .as_chunks::<2>()
            .0
            .iter()
            .find(|pair| is_it(&pair[0]))
            .map(|pair| &pair[1]),
        _ => None,
    }
}

fn stream_id(reply: &Reply) -> Option<(u64, u64)> {
    let (ms, seq) = str::from_utf8(reply.bytes()?).ok()?.split_once('-')?;
    Some((ms.parse().ok()?, seq.parse().ok()?))
}
