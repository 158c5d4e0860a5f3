//! The search for an order: depth first, one operation at a time, with a memory of the states already tried.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::history::{Action, History, Op, Outcome};
use super::model::{Model, Nanos};
use crate::Reply;

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is an order.
    Explained,
    /// There is none.
    Impossible,
    /// Too many states were tried.
    GivenUp,
}

/// Looks for an order that explains a history, trying at most `states_max` states.
pub fn explain(history: &History, states_max: usize) -> Verdict {
    search(history, &mut { states_max }, |_| {})
}

/// Describes where the search got furthest: the keys there, and the operations that cannot come next.
pub fn furthest(history: &History, states_max: usize) -> String {
    let mut furthest: Option<State> = None;
    let count = |state: &State| state.done.iter().sum::<usize>();
    search(history, &mut { states_max }, |state| {
        if furthest
            .as_ref()
            .is_none_or(|best| count(best) < count(state))
        {
            furthest = Some(state.clone());
        }
    });
    let state = furthest.expect("there is a first state");
    let mut lines = vec![format!(
        "{} operations have an order. Then the keys are",
        count(&state)
    )];
    let keys = state.model.keys.iter();
    lines.extend(keys.map(|(key, entry)| format!("    {key}: {:?}", entry.value)));
    lines.push("and none of these can come next:".to_owned());
    let (_, open) = state.open(history);
    lines.extend(
        open.iter()
            .map(|(client, op)| format!("    client {client}: {op}")),
    );
    lines.join("\n")
}

/// The search itself. Subtracts the states that it tries from `states_left`, and passes each to a callback.
pub(super) fn search(
    history: &History,
    states_left: &mut usize,
    mut show: impl FnMut(&State),
) -> Verdict {
    let mut first = State {
        done: vec![0; history.clients.len()],
        packet: None,
        serving: None,
        model: Model::new(history.heard.len()),
    };
    first.pass_idle(history);
    let mut tried = HashSet::from([first.digest()]);
    let mut path = vec![Open::new(first, history)];
    while let Some(open) = path.last_mut() {
        if open.state.is_end(history) {
            return Verdict::Explained;
        }
        let Some(step) = open.steps.pop() else {
            path.pop();
            continue;
        };
        let Some(mut state) = open.state.after(&step, history) else {
            continue;
        };
        state.pass_idle(history);
        if tried.insert(state.digest()) {
            let Some(left) = states_left.checked_sub(1) else {
                return Verdict::GivenUp;
            };
            *states_left = left;
            show(&state);
            path.push(Open::new(state, history));
        }
    }
    Verdict::Impossible
}

/// A state, with the steps that have not been tried there.
struct Open {
    state: State,
    /// The most likely step is last.
    steps: Vec<Step>,
}

/// A possible next step.
enum Step {
    /// A client's operation runs, or blocks.
    Run(usize),
    /// A client's operation ends without any effect.
    End(usize),
    /// A key expires.
    Expire(String),
    /// A step that serves the next blocked client. It happens between the two given times.
    Serve([Nanos; 2]),
}

impl Open {
    fn new(state: State, history: &History) -> Open {
        let (now, mut open) = state.open(history);
        let mut steps: Vec<Step> = state
            .model
            .expiring(state.serving.map_or(now, |[_, end]| end))
            .cloned()
            .map(Step::Expire)
            .collect();
        if let Some(span) = state.serving {
            steps.push(Step::Serve(span));
            return Open { state, steps };
        }
        if let Some((client, _)) = state.packet {
            steps.push(Step::Run(client));
            return Open { state, steps };
        }
        open.sort_by_key(|(_, op)| Reverse(op.end));
        for (client, op) in open {
            let is_waiting = state.model.is_waiting(client);
            if is_waiting || op.is_left_out || op.outcome == Outcome::Closed {
                steps.push(Step::End(client));
            }
            if !is_waiting {
                steps.push(Step::Run(client));
            }
        }
        Open { state, steps }
    }
}

/// How far each client is, and the state of the keys.
#[derive(Clone, PartialEq)]
pub(super) struct State {
    /// How many operations each client has completed, not counting a blocked one.
    done: Vec<usize>,
    /// The client whose packet is running, and how many of its requests have run. Until the next one, only the expiry
    /// of a key may happen.
    packet: Option<(usize, usize)>,
    /// Set while blocked clients are being served. It has the start and end times of the operation that unblocked them. During that time,
    /// the only other possible change is that keys expire.
    serving: Option<[Nanos; 2]>,
    model: Model,
}

impl State {
    fn is_end(&self, history: &History) -> bool {
        let mut clients = self.done.iter().zip(&history.clients);
        clients.all(|(&done, ops)| done == ops.len())
    }

    /// The operations that can come next, and the end of the one among them that ended first.
    fn open<'a>(&self, history: &'a History) -> (Nanos, Vec<(usize, &'a Op)>) {
        let next = |client: usize| history.clients[client].get(self.done[client]);
        let clients = 0..self.done.len();
        let mut open: Vec<(usize, &Op)> = clients
            .filter_map(|client| Some((client, next(client)?)))
            .collect();
        // An operation that started after this moment cannot come before it.
        let now = open.iter().map(|(_, op)| op.end).min();
        let now = now.unwrap_or(Nanos::MAX);
        // If every pending operation started after a key was due to expire, that key must expire before any of them can run.
        let must_expire = open.iter().all(|(_, op)| self.model.is_overdue(op.start));
        open.retain(|(_, op)| op.start <= now && !must_expire);
        (now, open)
    }

    /// Runs operations that change nothing as soon as their replies are possible. No other order is better.
    fn pass_idle(&mut self, history: &History) {
        while self.packet.is_none() && self.serving.is_none() {
            let (_, open) = self.open(history);
            let mut idle = open.into_iter().filter(|(_, op)| op.is_idle());
            let passed = idle.find(|(_, op)| match op.action.is_read() {
                // This operation started after a key was due to expire, so do not take the shortcut for it. It must go through `after`,
                // which checks that its result does not depend on that key.
                _ if self.model.is_overdue(op.start) => false,
                true => self.model.run_all(op, &history.heard),
                // It may still change something here, and then this is not its place.
                false => self.model.clone().run_all(op, &history.heard),
            });
            match passed {
                Some((client, _)) => self.done[client] += 1,
                None => return,
            }
        }
    }

    /// The key for the memory of states. Two states with the same completed operations rarely differ, and then
    /// practically never have the same hash.
    fn digest(&self) -> (Vec<usize>, u64) {
        let mut hasher = DefaultHasher::new();
        (self.packet, self.serving, &self.model).hash(&mut hasher);
        (self.done.clone(), hasher.finish())
    }

    /// Returns the state after `step`. Returns `None` if the step contradicts a recorded reply, or if its result depends on a key that had
    /// already expired when the request was sent.
    fn after(&self, step: &Step, history: &History) -> Option<State> {
        let next = self.take(step, history)?;
        let sent = match *step {
            Step::Run(client) => history.clients[client][self.done[client]].start,
            Step::Serve([start, _]) => start,
            Step::End(_) | Step::Expire(_) => return Some(next),
        };
        if !self.model.is_overdue(sent) {
            return Some(next);
        }
        let expired = |state: &State| {
            let mut state = state.clone();
            state.model.remove_overdue(sent);
            state
        };
        (expired(self).take(step, history)? == expired(&next)).then_some(next)
    }

    /// Returns the state after `step`. Unlike `after`, it does not check when the request was sent.
    fn take(&self, step: &Step, history: &History) -> Option<State> {
        match step {
            Step::Run(client) => {
                let op = &history.clients[*client][self.done[*client]];
                self.with(*client, op, history)
            }
            Step::End(client) => {
                let op = &history.clients[*client][self.done[*client]];
                self.without(*client, op)
            }
            Step::Serve(span) => {
                let mut state = self.clone();
                if let Some((client, reply)) = state.model.serve_next() {
                    let op = &history.clients[client][state.done[client]];
                    if !is_told(op, &reply) {
                        return None;
                    }
                    state.done[client] += 1;
                }
                state.look_for_waiters(*span);
                Some(state)
            }
            Step::Expire(key) => {
                let mut state = self.clone();
                state.model.keys.remove(key);
                Some(state)
            }
        }
    }

    /// The client's operation ends without any effect, because of a timeout or a disconnect.
    fn without(&self, client: usize, op: &Op) -> Option<State> {
        let is_possible = match &op.outcome {
            Outcome::Told(replies) => op.is_left_out || replies.iter().all(Reply::is_nil),
            Outcome::Closed => true,
        };
        is_possible.then(|| {
            let mut state = self.clone();
            state
                .model
                .waiting
                .retain(|waiting| waiting.client != client);
            state.done[client] += 1;
            state
        })
    }

    /// The client's operation runs, if its result is possible.
    fn with(&self, client: usize, op: &Op, history: &History) -> Option<State> {
        let mut state = self.clone();
        match &op.action {
            Action::Blocking(command) => match state.model.block(client, command) {
                Some(reply) => {
                    if !is_told(op, &reply) {
                        return None;
                    }
                    state.done[client] += 1;
                }
                // It blocks, so nothing has happened yet.
                None => return Some(state),
            },
            // Blocked clients are served after each request, but not inside a transaction.
            Action::One(_) | Action::Packet(_) => {
                let at = state.packet.map_or(0, |(_, at)| at);
                if !state.model.run_one(op, at, &history.heard) {
                    return None;
                }
                let is_last = at + 1 == op.action.commands().len();
                state.packet = (!is_last).then_some((client, at + 1));
                state.done[client] += usize::from(is_last);
            }
            Action::Transaction(_) | Action::Script(_) => {
                if !state.model.run_all(op, &history.heard) {
                    return None;
                }
                state.done[client] += 1;
            }
        }
        state.look_for_waiters([op.start, op.end]);
        Some(state)
    }

    /// Decides whether the next step serves a blocked client.
    fn look_for_waiters(&mut self, span: [Nanos; 2]) {
        self.serving = self.model.may_serve().then_some(span);
        if self.serving.is_none() {
            self.model.round.clear();
            self.model.ready.clear();
        }
    }
}

/// Whether a blocking operation can have had this reply.
fn is_told(op: &Op, reply: &Reply) -> bool {
    match &op.outcome {
        Outcome::Told(replies) => op.is_left_out || replies[0] == *reply,
        Outcome::Closed => true,
    }
}
