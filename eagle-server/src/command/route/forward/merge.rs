//! One reply made of the replies to the parts of a command.

use super::gather::{NONSENSE, elements, sum, unless_failed};
use crate::command::request::forwarding::Merge;
use bytes::Bytes;

const OK: &[u8] = b"+OK\r\n";

/// The reply made from the parts' replies; `keys` says for each part which keys it had.
pub(super) fn merge_all(merge: Merge, keys: Vec<Vec<usize>>) -> impl FnOnce(&[Bytes]) -> Bytes {
    move |replies| {
        unless_failed(replies, |replies| match merge {
            Merge::Ok if replies.iter().all(|reply| reply == OK) => Bytes::from_static(OK),
            Merge::Ok => NONSENSE,
            Merge::Sum => sum(replies),
            Merge::Elements => in_order(replies, &keys).unwrap_or(NONSENSE),
        })
    }
}

/// One list of all elements, each at the place of its key.
fn in_order(replies: &[Bytes], keys: &[Vec<usize>]) -> Option<Bytes> {
    let mut found = vec![None; keys.iter().map(Vec::len).sum()];
    for (reply, keys) in replies.iter().zip(keys) {
        let elements = elements(reply).filter(|elements| elements.len() == keys.len())?;
        for (key, element) in keys.iter().zip(elements) {
            found[*key] = Some(element);
        }
    }
    let head = format!("*{}\r\n", found.len());
    let parts: Option<Vec<_>> = [Some(head.as_bytes())].into_iter().chain(found).collect();
    Some(parts?.concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(merge: Merge, keys: &[&[usize]], replies: &[&'static str]) -> String {
        let keys = keys.iter().map(|keys| keys.to_vec()).collect();
        let replies: Vec<Bytes> = replies.iter().map(|text| Bytes::from(*text)).collect();
        let bytes = merge_all(merge, keys)(&replies);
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
