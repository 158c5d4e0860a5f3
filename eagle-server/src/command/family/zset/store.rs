//! Stores the result of a command such as ZUNIONSTORE.

use crate::command::request::context::{Context, Outcome};
use eagle_base::config::special::EventClasses;
use eagle_core::store::Ttl;

/// Replaces the value at `key` with these members, or deletes the key if there are none. Replies with their number.
pub(in crate::command::family) fn store(
    cx: &mut Context<'_>,
    key: &[u8],
    members: &[(&[u8], f64)],
    event: &'static str,
) -> Outcome {
    let db = cx.db();
    if members.is_empty() {
        if cx.view.remove(db, key)? {
            cx.notify(EventClasses::GENERIC, "del", key);
        }
    } else {
        cx.view.set_zset(db, key, members, Ttl::Clear)?;
        cx.notify(EventClasses::ZSET, event, key);
    }
    cx.reply_integer(members.len() as i64)
}
