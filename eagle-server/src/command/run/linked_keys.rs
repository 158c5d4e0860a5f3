//! Locks for the keys that a command finds in its values: the other ends of the rules of a time series.
//!
//! A command that cannot get such a slot runs again with all slots. Not every transaction can, so a transaction looks for these keys
//! before its first command.

use super::late_slots;
use super::redirect::in_databases;
use crate::command::request::context::Context;
use crate::command::request::spec::Traits;
use eagle_core::store::key_slot;
use eagle_series::Series;

/// Most slots are held for about a microsecond, so a few attempts save locking all of them.
const ATTEMPTS: usize = 16;

/// Locks one more slot; returns whether it is locked now.
pub(in crate::command) fn lock(cx: &mut Context<'_>, slot: u16) -> bool {
    for _ in 0..if cx.session.in_exec { 1 } else { ATTEMPTS } {
        if late_slots::extend(cx, Some(slot), false) {
            return true;
        }
        std::thread::yield_now();
    }
    false
}

/// Locks the keys that rules join with those of the queued commands. Returns false if the transaction needs all slots.
pub(in crate::command) fn lock_for_queue(cx: &mut Context<'_>) -> bool {
    // In a cluster, both ends of a rule have one slot.
    if cx.is_clustered() {
        return true;
    }
    let has_default_rules = || {
        cx.thread
            .with_config(|config| !config.series.ts_compaction_policy.is_empty())
    };
    let (mut slots, mut needs_all) = (Vec::new(), false);
    let queue = in_databases(&cx.config, cx.queue, cx.db());
    for (db, request) in queue.filter(|(_, request)| request.is(Traits::FOLLOWS_RULES)) {
        for key in request.keys() {
            match cx.view.series(db, key.name) {
                Ok(Some(pieces)) => {
                    slots.extend(Series::new(&pieces).head.linked_keys().map(key_slot))
                }
                _ => needs_all |= has_default_rules(),
            }
        }
    }
    if needs_all {
        cx.view.try_extend(None)
    } else {
        slots.into_iter().all(|slot| lock(cx, slot))
    }
}
