//! After a run, the remaining keys are dumped and restored on the other server. The result must be the same as when
//! their own server restores the dump.
//!
//! (That may differ from the original: in the packed form of a sorted set, a score of -0 becomes 0.)

use super::Compare;
use super::lag::without;
use super::pools::KEYS;
use super::run::{AUDITOR, Heard, Step};
use super::side::Side;
use crate::Reply;

/// The name of the restored key.
const COPY: &str = "crossed over";

/// The questions about both copies. The second one fails the same way for all types except streams.
const VIEWS: [(&[&str], &[&str]); 2] = [
    (&["DEBUG", "DIGEST-VALUE"], &[]),
    (&["XINFO", "STREAM"], &["FULL", "COUNT", "0"]),
];

/// The first key whose dump by one server is not restored to the same value by the other. Returns the step that dumps
/// it, and the value as restored by each server, with the reply of RESTORE as a push.
pub(super) fn cross_over(
    ours: &mut Side<'_>,
    theirs: &mut Side<'_>,
) -> Option<(Step, Heard, Heard)> {
    let (ours, theirs) = (&mut ours.clients[AUDITOR], &mut theirs.clients[AUDITOR]);
    for client in [&mut *ours, &mut *theirs] {
        client.call(&["SELECT", "0"]).assert_ok();
        let bounds = ["maxmemory", "0", "proto-max-bulk-len", "536870912"];
        client
            .call(&[&["CONFIG", "SET"], &bounds[..]].concat())
            .assert_ok();
    }
    for &key in KEYS {
        for is_ours in [true, false] {
            let (from, to) = match is_ours {
                true => (&mut *ours, &mut *theirs),
                false => (&mut *theirs, &mut *ours),
            };
            let Reply::Bulk(payload) = from.call(&["DUMP", key]) else {
                continue;
            };
            // The digest shows whether the key has a TTL.
            let ttl: &[u8] = match from.call(&["PTTL", key]).int() {
                -1 => b"0",
                _ => b"1000000",
            };
            let restored = [&mut *from, &mut *to].map(|client| {
                client.call(&["DEL", COPY]).assert_no_error();
                client.call(&[b"RESTORE", COPY.as_bytes(), ttl, &payload])
            });
            for (words, options) in VIEWS {
                let view = [words, &[COPY], options].concat();
                let [kept, taken] = [&mut *from, &mut *to].map(|client| client.call(&view));
                if without(&kept, &["lag"]) == without(&taken, &["lag"]) {
                    continue;
                }
                let heard = |reply, restored: &Reply| Heard {
                    pushes: vec![restored.clone()],
                    ..Heard::of(Ok(reply))
                };
                let step = Step::new(AUDITOR, &["DUMP", key], Compare::Shape);
                let [a, b] = &restored;
                return Some((step, heard(kept, a), heard(taken, b)));
            }
        }
    }
    None
}
