//! The name of a value's encoding, as OBJECT ENCODING and DEBUG OBJECT say it.
//!
//! The pool has the same forms in every dialect. Where a later server has a form that the pool has not, its name is
//! derived from what the value holds now: it is what that server says after it has loaded the value. Until then that
//! server keeps the large form of a value that has shrunk.

use crate::command::request::context::Context;
use eagle_core::store::{Encoding, KeyInfo, Kind, SetRef};
use eagle_rdb::list::NodeLimits;
use std::sync::atomic::Ordering::Relaxed;

/// The name for a key of the selected database. Its slot is locked.
pub(super) fn name(cx: &Context<'_>, entry: &KeyInfo<'_>) -> &'static str {
    let manners = cx.config.manners();
    let (db, key) = (cx.db(), entry.key());
    let derived = match (entry.kind(), entry.encoding()) {
        (Kind::Hash, Encoding::ListpackEx) => return manners.timed_hash_encoding,
        (Kind::List, _) if manners.names_small_collections_listpack => {
            let settings = cx.view.settings();
            let limits = NodeLimits {
                fill: match settings.list_fill.load(Relaxed) {
                    0 => 1,
                    fill => fill,
                },
                plain_bytes_min: settings.list_plain_bytes_min.load(Relaxed) as usize,
            };
            let list = cx.view.list(db, key).ok().flatten();
            let is_short = list.is_some_and(|list| limits.fit_one_node(list.iter()));
            is_short.then_some(Encoding::Listpack)
        }
        (Kind::Set, Encoding::Hashtable) => {
            let set = cx.view.set(db, key).ok().flatten();
            let is_small = set.is_some_and(|set| is_listpack_set(cx, &set));
            is_small.then_some(Encoding::Listpack)
        }
        (Kind::String, Encoding::Embstr | Encoding::Raw) => manners
            .embedded_entry_bytes_max
            .and_then(|bytes_max| of_string(cx, entry, bytes_max)),
        _ => None,
    };
    derived.unwrap_or(entry.encoding()).name()
}

/// Whether a set that is no intset is called `listpack`.
pub(super) fn is_listpack_set(cx: &Context<'_>, set: &SetRef<'_, '_>) -> bool {
    let limits = &cx.config.encoding;
    cx.config.manners().names_small_collections_listpack
        && set.len() <= limits.set_max_listpack_entries
        && set
            .iter()
            .all(|member| member.len() as u64 <= limits.set_max_listpack_value)
}

/// The encoding of a string that is embedded as long as it takes at most `bytes_max` with its key and expiry.
fn of_string(cx: &Context<'_>, entry: &KeyInfo<'_>, bytes_max: usize) -> Option<Encoding> {
    /// Up to this length the pool says `raw` only of a string that was changed in place.
    const EMBEDDED_BYTES_MAX: usize = 44;
    /// The object's head, the value's, the key's shortest, and a zero byte behind both.
    const HEADS_BYTES: usize = 15;
    /// A key from this length on has a head that is two bytes longer.
    const LONG_KEY_BYTES: usize = 32;
    let key = entry.key();
    let len = cx.view.string_len(cx.db(), key).ok()?? as usize;
    let is_changed = entry.encoding() == Encoding::Raw && len <= EMBEDDED_BYTES_MAX;
    let extra = 2 * usize::from(key.len() >= LONG_KEY_BYTES)
        + size_of::<u64>() * usize::from(entry.ttl_at().is_some());
    let fits = HEADS_BYTES + key.len() + extra + len <= bytes_max;
    Some(match fits && !is_changed {
        true => Encoding::Embstr,
        false => Encoding::Raw,
    })
}
