//! One reply made of the replies to the parts of a command.

use crate::command::request::forwarding::Merge;
use bytes::{Bytes, BytesMut};
use eagle_core::resp::{Protocol, ReplyLimits, ReplyScanner, ReplyStep, Writer};
use eagle_core::text::integer;

/// The reply made from the parts' replies; `keys` says for each part which keys it had.
pub(super) fn merge_all(
    protocol: Protocol,
    merge: Merge,
    keys: Vec<Vec<usize>>,
) -> impl FnOnce(&[Bytes]) -> Bytes {
    move |replies| {
        if let Some(error) = replies.iter().find(|reply| reply.starts_with(b"-")) {
            return error.clone();
        }
        let merged = match merge {
            Merge::Ok => replies
                .iter()
                .all(|reply| &reply[..] == b"+OK\r\n")
                .then(|| Bytes::from_static(b"+OK\r\n")),
            Merge::Sum => sum(protocol, replies),
            Merge::Elements => elements(replies, &keys),
        };
        merged.unwrap_or_else(|| {
            Bytes::from_static(b"-ERR a node's reply to a part of the command makes no sense\r\n")
        })
    }
}

fn sum(protocol: Protocol, replies: &[Bytes]) -> Option<Bytes> {
    let mut total = 0i64;
    for reply in replies {
        let digits = reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?;
        total = total.checked_add(integer::parse_i64(digits)?)?;
    }
    let mut out = Writer::new(protocol);
    out.integer(total);
    Some(out.take())
}

fn elements(replies: &[Bytes], keys: &[Vec<usize>]) -> Option<Bytes> {
    let count = keys.iter().map(Vec::len).sum();
    let mut found: Vec<Bytes> = vec![Bytes::new(); count];
    for (reply, keys) in replies.iter().zip(keys) {
        let head = memchr::memchr(b'\n', reply)? + 1;
        let digits = reply[..head].strip_prefix(b"*")?.strip_suffix(b"\r\n")?;
        if integer::parse_i64(digits)? != keys.len() as i64 {
            return None;
        }
        let mut at = head;
        for key in keys {
            let step = ReplyScanner::new().next(&reply[at..], &ReplyLimits::default());
            let Ok(ReplyStep::Whole { len }) = step else {
                return None;
            };
            found[*key] = reply.slice(at..at + len);
            at += len;
        }
    }
    let mut merged = BytesMut::with_capacity(found.iter().map(Bytes::len).sum::<usize>() + 16);
    merged.extend_from_slice(format!("*{count}\r\n").as_bytes());
    for element in &found {
        if element.is_empty() {
            return None;
        }
        merged.extend_from_slice(element);
    }
    Some(merged.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(merge: Merge, keys: &[&[usize]], replies: &[&'static str]) -> String {
        let keys = keys.iter().map(|keys| keys.to_vec()).collect();
        let replies: Vec<Bytes> = replies.iter().map(|text| Bytes::from(*text)).collect();
        let bytes = merge_all(Protocol::Resp2, merge, keys)(&replies);
        String::from_utf8_lossy(&bytes).into_owned()
    }

    #[test]
    fn replies_are_merged_in_the_order_of_the_keys() {
        let keys: [&[usize]; 2] = [&[1], &[0, 2]];
        assert_eq!(
            merged(
                Merge::Elements,
                &keys,
                &["*1\r\n$-1\r\n", "*2\r\n$1\r\na\r\n$2\r\n\r\n\r\n"]
            ),
            "*3\r\n$1\r\na\r\n$-1\r\n$2\r\n\r\n\r\n"
        );
        assert_eq!(merged(Merge::Sum, &keys, &[":1\r\n", ":41\r\n"]), ":42\r\n");
        assert_eq!(merged(Merge::Ok, &keys, &["+OK\r\n", "+OK\r\n"]), "+OK\r\n");
    }

    #[test]
    fn the_first_error_wins_and_nonsense_is_one() {
        let keys: [&[usize]; 2] = [&[0], &[1]];
        for merge in [Merge::Elements, Merge::Sum, Merge::Ok] {
            let first = merged(merge, &keys, &["-ONE\r\n", "-TWO\r\n"]);
            assert_eq!(first, "-ONE\r\n");
            for nonsense in ["+NO\r\n", "*2\r\n:1\r\n:2\r\n", "*1\r\n", ":x\r\n", ""] {
                let text = merged(merge, &keys, &[nonsense, nonsense]);
                assert!(text.starts_with("-ERR a node's reply"), "{merge:?} {text}");
            }
        }
    }
}
