//! Slots that a script needs but has not declared.
//!
//! A script locks an undeclared slot at once if no other request has locked or reserved it. Otherwise the script is normally rolled back,
//! and runs again with all slots locked. Two kinds of scripts wait for the slot instead:
//!
//! - A script inside a transaction on a cluster node, or any other script that cannot be rolled back and run again.
//! - A function of a library with variables, since changes of variables cannot be undone. Its request takes the
//!   keyspace's [right of way](RightOfWay) before it locks any slot. So such functions run one at a time, and the
//!   holder of a slot that the function needs never waits for the function in turn.
//!
//! A script also runs again if it gets the slot, but [too late for its TIME](super::script_time).

use super::batch::Batch;
use super::script_time;
use crate::command::request::context::Context;
use eagle_core::store::{Access, RightOfWay, SLOTS, Turn};
use eagle_core::sync::waiting;
use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// How long a script inside a transaction waits for a slot. Then the transaction begins again, or is aborted.
const IN_EXEC_WAIT_MAX: Duration = Duration::from_secs(1);

/// How long a function with variables waits for a slot. Then it begins again, with its variables as they are.
const WITH_VARIABLES_WAIT_MAX: Duration = Duration::from_secs(5);

/// The pause between two attempts to lock a slot.
const PAUSE: Duration = Duration::from_micros(20);

/// Takes the right of way; `None` if another thread keeps it for longer than `wait_max`.
#[inline(never)]
pub(super) fn take_right_of_way<'a>(
    batch: &mut Batch<'a>,
    wait_max: Duration,
) -> Option<RightOfWay<'a>> {
    let keyspace = &batch.thread.node.keyspace;
    if batch.section.is_some() {
        if let Some(right) = keyspace.try_right_of_way(Duration::ZERO) {
            return Some(right);
        }
        // The thread that has the right of way may need the section's slot.
        batch.end_section();
    }
    keyspace.try_right_of_way(wait_max)
}

/// Locks `slot` and the destinations of its blocked clients, or all slots if it is `None`; returns whether the script may go on.
#[inline]
pub(super) fn extend(cx: &mut Context<'_>, slot: Option<u16>, has_variables: bool) -> bool {
    if slot.is_some_and(|slot| cx.view.covers(slot)) {
        return true;
    }
    let mut is_locked = lock(cx, slot, has_variables);
    let mut held = Cow::from(slot.as_slice());
    while is_locked && let Some(wider) = cx.node.clients.blocked.destinations.widen(&held) {
        is_locked = wider
            .iter()
            .all(|slot| lock(cx, Some(*slot), has_variables));
        held = wider.into();
    }
    is_locked
}

fn lock(cx: &mut Context<'_>, slot: Option<u16>, has_variables: bool) -> bool {
    let is_new = slot.is_none_or(|slot| !cx.view.covers(slot));
    let may_run_again = !has_variables && cx.session.may_repeat_request();
    acquire(cx, slot, has_variables)
        && !(is_new && may_run_again && script_time::is_overtaken(cx, slot))
}

fn acquire(cx: &mut Context<'_>, slot: Option<u16>, has_variables: bool) -> bool {
    let waits_in_exec = cx.session.in_exec && (cx.is_clustered() || !cx.session.exec_may_repeat);
    if !has_variables && !waits_in_exec {
        return !must_yield(cx, slot) && cx.view.try_extend(slot);
    }
    if cx.view.try_extend(slot) {
        return true;
    }
    // Wait for the slots one at a time, and keep each once it is locked. Under load, there may be no moment at which all of them are free.
    let mut slots = numbers(slot);
    if has_variables {
        let until = Instant::now() + WITH_VARIABLES_WAIT_MAX;
        // If a slow script has the slot, this thread must go back to its other clients: one may want to kill it.
        let running = &cx.node.scripts.running;
        let was_busy = running.is_busy();
        let gives_up = || running.is_busy() && !was_busy || Instant::now() >= until;
        return slots.all(|slot| wait_for(cx, slot, gives_up));
    }
    let until = Instant::now() + IN_EXEC_WAIT_MAX;
    slots.all(|slot| wait_for(cx, slot, || Instant::now() >= until))
}

fn numbers(slot: Option<u16>) -> RangeInclusive<u16> {
    slot.map_or(0..=SLOTS as u16 - 1, |slot| slot..=slot)
}

fn must_yield(cx: &Context<'_>, slot: Option<u16>) -> bool {
    let access = slot.map_or(Access::All, |_| Access::Slots(slot.as_slice()));
    (cx.node.keyspace).must_yield(cx.session.lock_wait.turn(), access)
        && !numbers(slot).all(|slot| cx.view.covers(slot))
}

fn wait_for(cx: &mut Context<'_>, slot: u16, gives_up: impl Fn() -> bool) -> bool {
    let mut turn = Turn::default();
    while !cx.view.try_extend(Some(slot)) {
        if gives_up() {
            return false;
        }
        (cx.node.keyspace).miss_turn(&mut turn, Access::Slots(&[slot]), Duration::ZERO);
        waiting::counted(|| std::thread::sleep(PAUSE));
    }
    true
}
