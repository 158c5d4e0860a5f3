//! Idempotent producers of streams (Redis 8.6), as a primary or an append-only file has them.
//!
//! This server does not remember which messages a producer has sent. It needs that only to answer clients: the primary
//! has already decided which entries exist, and those are added here too.
//!
//! | request | runs as |
//! |---|---|
//! | `XADD key IDMP producer message id ...`, `XADD key IDMPAUTO producer id ...` | XADD without that option |
//! | the same with `*` as the ID: the primary has found a duplicate, and added nothing | nothing |
//! | `XCFGSET`, `XIDMPRECORD` | nothing |

use std::sync::Once;

/// A request that changes nothing, in a transaction or outside.
const NOTHING: &[u8] = b"PING";

/// The request to run in place of `argv`, if that concerns idempotent producers.
pub(super) fn replacement<'a>(argv: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    static LOGGED: Once = Once::new();
    let replacement = match argv {
        [name, _, ..] if is(name, "xadd") => plain_xadd(argv)?,
        [name, _, ..] if is(name, "xcfgset") || is(name, "xidmprecord") => vec![NOTHING],
        _ => return None,
    };
    LOGGED.call_once(|| {
        tracing::warn!(
            "A stream has idempotent producers (XADD with IDMP). Its entries are kept, but not the message IDs of the \
             producers: this server refuses that option to clients"
        );
    });
    Some(replacement)
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// XADD without IDMP or IDMPAUTO; `None` if it has neither.
fn plain_xadd<'a>(argv: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    let (mut at, mut option) = (2, None);
    // The options end at the ID of the entry. Their values may look like an ID, or like an option.
    while argv.get(at)?.first().is_some_and(u8::is_ascii_alphabetic) {
        let word = argv[at];
        let len = if is(word, "idmp") {
            3
        } else if is(word, "idmpauto") || is(word, "limit") {
            2
        } else if is(word, "maxlen") || is(word, "minid") {
            2 + usize::from(matches!(*argv.get(at + 1)?, b"=" | b"~"))
        } else {
            1
        };
        if is(word, "idmp") || is(word, "idmpauto") {
            option = Some(at..at + len);
        }
        at += len;
    }
    let option = option?;
    Some(match argv[at] {
        b"*" => vec![NOTHING],
        _ => [&argv[..option.start], &argv[option.end..]].concat(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_option_is_taken_out() {
        for (request, expected) in [
            ("xadd s IDMP p i 1-1 f v", Some("xadd s 1-1 f v")),
            (
                "XADD s MAXLEN = 2 idmpauto 7 1-1 f v",
                Some("XADD s MAXLEN = 2 1-1 f v"),
            ),
            (
                "xadd s IDMP * maxlen ACKED MINID 5 9-1 f v",
                Some("xadd s ACKED MINID 5 9-1 f v"),
            ),
            ("xadd s IDMP p i MAXLEN 0 * f v", Some("PING")),
            ("xcfgset s IDMP-DURATION 10", Some("PING")),
            ("xadd idmp 1-1 idmp v", None),
            ("xadd s IDMP p", None),
        ] {
            let argv: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
            let found = replacement(&argv).map(|words| words.join(&b' '));
            assert_eq!(found.as_deref(), expected.map(str::as_bytes), "{request}");
        }
    }
}
