//! Recording how long requests have waited for locks. That time is not part of a command's own
//! ([`Moment`](eagle_base::clock::Moment)), so it is shown apart: in INFO, and as an event of the latency monitor.

use crate::command::request::context::Flow;
use crate::node::Thread;
use crate::session::{Origin, Session};
use eagle_base::clock::unix_ms;
use eagle_core::sync::waiting::waited_ns;

/// Call it after each attempt to run a request. Reads no clock unless the request has waited.
#[inline]
pub(in crate::command) fn account(thread: &Thread, session: &mut Session, flow: &Flow) {
    if waited_ns() != thread.waited_ns_counted.get() || session.lock_wait.is_on() {
        note(thread, session, matches!(flow, Flow::Paused(_)));
    }
}

#[cold]
fn note(thread: &Thread, session: &mut Session, is_put_off: bool) {
    let blocked_ns = waited_ns() - thread.waited_ns_counted.replace(waited_ns());
    if is_put_off {
        return session.lock_wait.note_blocked(blocked_ns);
    }
    let nanos = session.lock_wait.end() + blocked_ns;
    if session.origin == Origin::File {
        session.lock_wait.end_turn();
    }
    thread.stats.lock_waits.add(1);
    thread.stats.lock_wait_ns.add(nanos);
    let threshold_ms = thread.with_config(|config| config.monitoring.latency_monitor_threshold);
    if threshold_ms != 0 {
        let latency = &thread.node.stats.latency;
        latency.record(
            "lock-wait",
            unix_ms() / 1000,
            nanos / 1_000_000,
            threshold_ms,
        );
    }
}
