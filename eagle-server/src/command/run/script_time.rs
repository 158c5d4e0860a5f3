//! TIME in scripts. Scripts that use the same key must see times in the order in which they use it; rate limiters rely on that.
//!
//! That holds by itself for declared keys, which are locked before the script begins. But a script may call TIME first, and lock an
//! undeclared slot later. Another script may have used that slot in between, with a later time. So a request that has called TIME records
//! its time for the slots that its scripts have used. A script that locks a slot late, and finds a later time than its own, runs again.
//!
//! A script that cannot run again fails instead, and is undone. If it is a function with variables, its later calls lock all slots
//! before they call TIME, so it fails only once.

use crate::command::request::compound::Compound;
use crate::command::request::context::Context;
use crate::node::Node;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

fn clock() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

/// The reply of TIME, inside a script or not.
pub(in crate::command) fn read(cx: &mut Context<'_>) -> Duration {
    let mut now = clock();
    if cx.session.in_script && cx.config.dialect().time_stands_in_scripts {
        // TIME normally returns the same value throughout a script. Once the script counts as busy, TIME advances again, as in Redis. So a
        // script that loops until a certain time can end.
        let first = *cx.session.script_time.get_or_insert(now);
        let busy_ms = u128::from(cx.config.process.busy_reply_threshold);
        let is_busy = cx.thread.stuck.load(Relaxed);
        if !is_busy || busy_ms == 0 || now.saturating_sub(first).as_millis() < busy_ms {
            now = first;
        }
    }
    if let Some(compound) = &mut cx.compound {
        let now_us = now.as_micros() as u64;
        compound.times_us.get_or_insert((now_us, now_us)).1 = now_us;
    }
    now
}

/// Records the time of a request that has run to its end, and still has its locks.
#[inline]
pub(super) fn record(node: &Node, compound: &Compound) {
    if let Some((_, last_us)) = compound.times_us {
        let times = &node.storage.script_times;
        times.record(&compound.used_slots, last_us);
    }
}

/// Whether a script with a later time has used the slot that this request has just locked, or any slot if it is `None`.
pub(super) fn is_overtaken(cx: &Context<'_>, slot: Option<u16>) -> bool {
    let Some((first_us, _)) = cx.compound.as_ref().and_then(|all| all.times_us) else {
        return false;
    };
    let other_us = cx.node.storage.script_times.latest_us(slot);
    // A time in the future means that the clock was set back. Running again would not help then.
    other_us > first_us && u128::from(other_us) <= clock().as_micros()
}
