//! Compares the messages and invalidations that two servers have sent.

use std::collections::BTreeMap;

use super::run::Heard;
use crate::Reply;

/// Whether both servers have sent the same invalidations and other messages. Steps sent together form one turn, after
/// which both servers send their broadcasts.
///
/// A special case is a push that serves a blocked client at once (`has_served`). In Redis nobody can read the list
/// between push and pop, so it sends only one invalidation. In EagleDB another thread can, so readers get one for
/// each change. An invalidation that was sent `early` in this way is not sent again when Redis sends it.
pub(super) fn are_told_same(
    ours: &Heard,
    theirs: &Heard,
    has_served: bool,
    early: &mut Vec<Reply>,
) -> bool {
    if ours.messages == theirs.messages && ours.pushes == theirs.pushes {
        return true;
    }
    let (mut a, mut b) = (streams(&ours.messages), streams(&theirs.messages));
    let [told_here, told_there] =
        [&mut a, &mut b].map(|streams| streams.remove(&b"invalidate"[..]).unwrap_or_default());
    a == b
        && is_told(&told_there, &told_here, has_served, early)
        && is_told(&theirs.pushes, &ours.pushes, has_served, early)
}

/// Whether all of `theirs` is among `ours` in the same order, or was sent `early`. With `more`, ours may have more.
fn is_told(theirs: &[Reply], ours: &[Reply], more: bool, early: &mut Vec<Reply>) -> bool {
    let mut rest = ours;
    for told in theirs {
        if let Some(at) = rest.iter().position(|reply| reply == told)
            && (more || at == 0)
        {
            early.extend_from_slice(&rest[..at]);
            rest = &rest[at + 1..];
        } else if let Some(at) = early.iter().position(|reply| reply == told) {
            let _ = early.swap_remove(at);
        } else {
            return false;
        }
    }
    early.extend_from_slice(rest);
    more || rest.is_empty()
}

/// The subscriber's messages, grouped by type and pattern. If a client subscribes to several patterns, it gets the
/// matching messages in the order of a hash table, and unsubscribes in such an order too. Messages for one pattern
/// are in order.
fn streams(messages: &[Reply]) -> BTreeMap<Vec<u8>, Vec<Reply>> {
    let mut streams: BTreeMap<Vec<u8>, Vec<Reply>> = BTreeMap::new();
    for message in messages {
        let (kind, rest) = match message {
            Reply::Array(items) | Reply::Push(items)
                if items.len() > 2 || is_invalidation(items) =>
            {
                items.split_at(1)
            }
            // HELLO contains the server's name and the connection's ID.
            Reply::Map(_) => continue,
            other => {
                streams.entry(Vec::new()).or_default().push(other.clone());
                continue;
            }
        };
        let kind = kind[0].bytes().unwrap_or_default().to_vec();
        // Invalidations and events are sent separately, and each server has its own order between them.
        let is_message = kind == b"message" && rest[0].bytes() == Some(b"__redis__:invalidate");
        if is_message || kind == b"invalidate" {
            let told = streams.entry(b"invalidate".to_vec()).or_default();
            told.push(message.clone());
        } else if kind.ends_with(b"unsubscribe") {
            let counts = [&kind[..], b" counts"].concat();
            streams.entry(counts).or_default().push(rest[1].clone());
            let left = streams.entry(kind).or_default();
            left.push(rest[0].clone());
            left.sort();
        } else if kind == b"pmessage" {
            let pattern = rest[0].bytes().unwrap_or_default();
            let stream = [&kind[..], b" ", pattern].concat();
            streams.entry(stream).or_default().push(message.clone());
        } else if kind != b"server" {
            streams.entry(kind).or_default().push(message.clone());
        }
    }
    streams
}

/// Whether it is an invalidation in RESP3.
fn is_invalidation(items: &[Reply]) -> bool {
    items.first().and_then(Reply::bytes) == Some(b"invalidate")
}
