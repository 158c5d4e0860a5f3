//! The wait of a blocked client whose connection has no task. Any thread can take its answer.

use super::{Blocked, Wait, WaitHere, give_up};
use crate::node::{Node, Thread};
use crate::session::{Answer, Waiter};
use eagle_base::clock::{steady_ms, until_after};
use eagle_cluster::lossless::Ticket;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::sync::Notify;
use tokio::task::unconstrained;

/// Dropping it ends the wait.
pub(crate) struct ParkedWait {
    wait: WaitHere,
    _timeout: Option<Timeout>,
}

impl Blocked {
    /// Whether [`Blocked::park`] succeeds.
    pub(crate) fn can_park(&self) -> bool {
        matches!(self.wait, Wait::Here(..)) && !self.is_silent
    }

    /// Detaches a wait for keys of this node from its thread.
    pub(crate) fn park(self, timeouts: &Arc<Timeouts>) -> Result<ParkedWait, Blocked> {
        match self.wait {
            Wait::Here(wait, _) if !self.is_silent => Ok(ParkedWait {
                _timeout: timeouts.add(&wait.waiter),
                wait,
            }),
            _ => Err(self),
        }
    }
}

impl ParkedWait {
    /// The same wait, for a task of `thread`.
    pub(crate) fn unpark(self, thread: Rc<Thread>) -> Blocked {
        Blocked {
            wait: Wait::Here(self.wait, thread),
            is_silent: false,
        }
    }

    /// The answer, and the ticket that lossless failover must confirm before it is sent. The wait must be dropped then.
    pub(crate) fn poll(
        &mut self,
        thread: &Thread,
        waker: &Waker,
    ) -> Poll<(Answer, Option<Ticket>)> {
        // The reactor serves many clients in one turn of its task, more than Tokio's budget allows.
        let answer =
            pin!(unconstrained(&mut self.wait.answer)).poll(&mut Context::from_waker(waker));
        answer.map(|answer| self.wait.with_ticket(thread, answer.ok()))
    }
}

/// The timeouts of the waits that one worker has parked. They share one timer.
#[derive(Default)]
pub(crate) struct Timeouts {
    state: Mutex<State>,
    has_earlier: Notify,
}

#[derive(Default)]
struct State {
    /// By deadline and turn.
    waiters: BTreeMap<(u64, u64), Arc<Waiter>>,
    /// The deadline that the timer is set to. Its wait may have ended.
    timer_ms: Option<u64>,
}

/// An entry of [`Timeouts`], which is removed on drop.
struct Timeout {
    timeouts: Arc<Timeouts>,
    key: (u64, u64),
}

impl Drop for Timeout {
    fn drop(&mut self) {
        self.timeouts.state.lock().waiters.remove(&self.key);
    }
}

impl Timeouts {
    fn add(self: &Arc<Self>, waiter: &Arc<Waiter>) -> Option<Timeout> {
        let deadline_ms = waiter.deadline_ms?;
        let key = (deadline_ms, waiter.turn());
        let mut state = self.state.lock();
        state.waiters.insert(key, waiter.clone());
        if state.timer_ms.is_none_or(|timer_ms| deadline_ms < timer_ms) {
            self.has_earlier.notify_one();
        }
        let timeouts = self.clone();
        Some(Timeout { timeouts, key })
    }

    /// Ends each wait at its deadline. Never returns.
    pub(crate) async fn run(self: Arc<Self>, node: Arc<Node>) {
        loop {
            let earlier = self.has_earlier.notified();
            match self.end_due(&node) {
                Some(next_ms) => drop(tokio::time::timeout(until_after(next_ms), earlier).await),
                None => earlier.await,
            }
        }
    }

    /// Returns the next deadline.
    fn end_due(&self, node: &Node) -> Option<u64> {
        let mut state = self.state.lock();
        let later = state.waiters.split_off(&(steady_ms(), 0));
        let next_ms = later.keys().next().map(|(deadline_ms, _)| *deadline_ms);
        let due = std::mem::replace(&mut state.waiters, later);
        state.timer_ms = next_ms;
        drop(state);
        for waiter in due.values() {
            give_up(node, waiter);
        }
        next_ms
    }
}
