//! Copies a value that is too large for one RESTORE. The value is sent as a series of ordinary commands, such as RPUSH or HSET, each of
//! which adds some of the elements.

use crate::outcome::{Failure, fail};
use eagle_rdb::Value;
use std::borrow::Cow;

/// No further elements are added to a request once it has this many bytes.
const PIECE_BYTES: usize = 64 << 10;
/// The approximate bytes that the protocol adds to each argument.
const ARGUMENT_OVERHEAD_BYTES: usize = 16;

/// A callback that sends one request. The request begins with the command name and the key.
type Sink<'s> = &'s mut dyn FnMut(&[&[u8]]) -> Result<(), Failure>;
/// The arguments for one element: a member, a score with its member, or a field with its value.
type Element<'v> = (Cow<'v, [u8]>, Option<&'v [u8]>);
type Elements<'v> = Box<dyn Iterator<Item = Element<'v>> + 'v>;

/// Returns the reason why `value` cannot be sent in several requests, or `None` if it can. `argument_bytes_max` is the length of the longest
/// argument that the receiving server accepts.
pub(super) fn obstacle(value: &Value<'_>, argument_bytes_max: u64) -> Option<&'static str> {
    let Some((_, mut elements)) = elements_of(value) else {
        return Some("only lists, sets, sorted sets and hashes can be sent in pieces");
    };
    let is_too_long = |word: &[u8]| word.len() as u64 > argument_bytes_max;
    elements
        .any(|(first, second)| is_too_long(&first) || second.is_some_and(is_too_long))
        .then_some("a single string in it is longer than that")
}

/// Replaces `key` with `value`, using several requests. The expiry time is set last. If it were set earlier, the key could expire between
/// two requests, and the next request would create it again without an expiry time.
pub(super) fn send(
    key: &[u8],
    value: &Value<'_>,
    expires_at_ms: Option<u64>,
    sink: Sink<'_>,
) -> Result<(), Failure> {
    let Some((command, elements)) = elements_of(value) else {
        return fail("this type cannot be sent in pieces");
    };
    sink(&[b"UNLINK", key])?;
    let mut elements = elements.peekable();
    while elements.peek().is_some() {
        let (mut piece, mut bytes) = (Vec::new(), 0);
        while bytes < PIECE_BYTES
            && let Some((first, second)) = elements.next()
        {
            for word in [Some(first), second.map(Cow::Borrowed)]
                .into_iter()
                .flatten()
            {
                bytes += word.len() + ARGUMENT_OVERHEAD_BYTES;
                piece.push(word);
            }
        }
        let mut words = vec![command.as_bytes(), key];
        words.extend(piece.iter().map(|word| &word[..]));
        sink(&words)?;
    }
    if let Value::TimedHash(fields) = value {
        for (field, _, at_ms) in fields {
            if let Some(at_ms) = at_ms.map(|at_ms| at_ms.to_string()) {
                sink(&[
                    b"HPEXPIREAT",
                    key,
                    at_ms.as_bytes(),
                    b"FIELDS",
                    b"1",
                    &field[..],
                ])?;
            }
        }
    }
    match expires_at_ms {
        Some(at_ms) => sink(&[b"PEXPIREAT", key, at_ms.to_string().as_bytes()]),
        None => Ok(()),
    }
}

/// The command that adds elements to a value of this type, and the elements; `None` if the type has no such command.
fn elements_of<'v>(value: &'v Value<'v>) -> Option<(&'static str, Elements<'v>)> {
    let alone = |word: &'v Cow<'v, [u8]>| (Cow::Borrowed(&word[..]), None);
    let pair = |field: &'v [u8], text: &'v [u8]| (Cow::Borrowed(field), Some(text));
    let found: (&str, Elements<'v>) = match value {
        // A string is sent with SET, because the string itself may be within the limit for an argument although its DUMP payload is not.
        Value::String(text) => ("SET", Box::new(std::iter::once(alone(text)))),
        Value::List(elements) => ("RPUSH", Box::new(elements.iter().map(alone))),
        Value::Set(members) => ("SADD", Box::new(members.iter().map(alone))),
        Value::Zset(members) | Value::PackedZset(members) => {
            let scored = members.iter().map(|(member, score)| {
                let score = format!("{score:e}").into_bytes();
                (Cow::Owned(score), Some(&member[..]))
            });
            ("ZADD", Box::new(scored))
        }
        Value::Hash(fields) | Value::PackedHash(fields) => {
            let pairs = fields.iter().map(move |it| pair(&it.0, &it.1));
            ("HSET", Box::new(pairs))
        }
        Value::TimedHash(fields) => {
            let pairs = fields.iter().map(move |it| pair(&it.0, &it.1));
            ("HSET", Box::new(pairs))
        }
        Value::PackedString(_) | Value::Stream(..) | Value::Array(_) | Value::Module(_) => {
            return None;
        }
    };
    Some(found)
}
