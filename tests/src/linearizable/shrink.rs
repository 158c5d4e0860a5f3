//! Shrinks a history that no order explains, so that it can be read.
//!
//! The removed operations must not be the reason why there is no order. If a write were simply removed, there might
//! be no order only because of that. So a removed write counts as one that may have run or not, whatever its reply
//! was. If there is still no order, the write need not be shown. Reads change nothing, and are removed completely.

use super::history::{Action, History, Op, Outcome, is_read};
use super::model::Nanos;
use super::search::{Verdict, search};

/// The most states to try for one smaller history.
const STATES_MAX: usize = 30_000;
/// The most states to try in total.
const STATES_IN_ALL_MAX: usize = 2_000_000;

/// The smallest history found that still has no order.
pub fn smallest(history: &History) -> History {
    let mut budget = Budget(STATES_IN_ALL_MAX);
    let mut smallest = budget.shortest(history);
    let clients = 0..smallest.clients.len();
    let mut places: Vec<(usize, usize)> = clients
        .flat_map(|client| (0..smallest.clients[client].len()).map(move |at| (client, at)))
        .collect();
    places.sort_by_key(|&(client, at)| smallest.clients[client][at].start);
    // The fault shows at the end, so remove the first operations first: many at once, later one by one.
    for count in [64, 16, 4, 1, 1] {
        for some in places.chunks(count) {
            let mut smaller = smallest.clone();
            for &(client, at) in some {
                smaller.clients[client][at].is_left_out = true;
            }
            if smaller.shown() < smallest.shown() && budget.is_impossible(&smaller) {
                smallest = smaller;
            }
        }
    }
    for (client, at) in places {
        budget.without_needless_reads(&mut smallest, client, at);
    }
    smallest
}

/// How many states may still be tried.
struct Budget(usize);

impl Budget {
    fn is_impossible(&mut self, history: &History) -> bool {
        let mut rest = history.clone();
        for ops in &mut rest.clients {
            ops.retain(|op| !op.is_left_out || !op.action.is_read());
        }
        let mut left = self.0.min(STATES_MAX);
        let allowed = left;
        let verdict = search(&rest, &mut left, |_| {});
        self.0 -= allowed - left;
        verdict == Verdict::Impossible
    }

    /// Removes unnecessary reads from a packet, a transaction or a script.
    fn without_needless_reads(&mut self, history: &mut History, client: usize, at: usize) {
        let mut index = 0;
        while !history.clients[client][at].is_left_out {
            let mut smaller = history.clone();
            let op = &mut smaller.clients[client][at];
            let (
                Action::Packet(commands) | Action::Transaction(commands) | Action::Script(commands),
                Outcome::Told(replies),
            ) = (&mut op.action, &mut op.outcome)
            else {
                return;
            };
            if index >= commands.len() {
                return;
            }
            let may_go = commands.len() > 1 && is_read(&commands[index]);
            commands.remove(index);
            let _ = replies.remove(index);
            if may_go && self.is_impossible(&smaller) {
                *history = smaller;
            } else {
                index += 1;
            }
        }
    }

    /// The history up to the first moment at which it has no order.
    fn shortest(&mut self, history: &History) -> History {
        let ops = || history.clients.iter().flatten();
        let mut moments: Vec<Nanos> = ops().map(|op| op.end).collect();
        moments.sort_unstable();
        let mut shortest = history.clone();
        // With subscribers the history cannot be cut, because they would have received fewer messages by then.
        let (mut low, mut high) = (
            0,
            if history.heard.is_empty() {
                moments.len()
            } else {
                0
            },
        );
        while low < high {
            let middle = low.midpoint(high);
            let part = until(history, moments[middle]);
            if self.is_impossible(&part) {
                shortest = part;
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        shortest
    }
}

/// The history until `moment`. Operations in progress at that time may have run or not.
fn until(history: &History, moment: Nanos) -> History {
    let mut part = history.clone();
    for ops in &mut part.clients {
        ops.retain(|op| op.start <= moment);
        if let Some(Op {
            end, is_left_out, ..
        }) = ops.last_mut()
        {
            *is_left_out = *end > moment;
        }
    }
    part
}
