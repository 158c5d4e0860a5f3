//! Checks whether a Redis Cluster may have given the replies of a history.
//!
//! Replication is asynchronous, and the last failover wins. So an acknowledgement by the primary alone guarantees
//! little, but these rules hold:
//!
//! 1. Whatever any node shows of a list is the beginning of one of its branches; a failover starts a new branch where
//!    the new primary's copy ended. So an element always has the same place and the same element before it. It was
//!    pushed exactly once, and not refused. If one element was acknowledged before another was sent, it comes first.
//! 2. What all nodes of a shard have had is never lost, because the new primary has it too. That is known from WAIT,
//!    if it reports all replicas, and from offsets: the primary's after the push, and those of its replicas in the
//!    same stream. If there are more replicas than WAIT reported, one of the others may be elected; ranks only make
//!    that less likely.
//! 3. Anything else may be lost only by a failover. If no other node of the shard has been primary since, it is
//!    there.
//! 4. As long as a node stays primary, it shows everything that it has acknowledged, even after kill -9.
//! 5. A manual failover (CLUSTER FAILOVER) loses nothing.
//! 6. A primary that has not reached the majority for the node timeout, plus the time to notice it, accepts no
//!    writes.

use std::collections::HashMap;

use super::history::{Cut, Element, History, Micros, Node, Outcome, Push, Read, Role, Sight};

/// The most faults to report.
pub(super) const FAULTS_MAX: usize = 20;

/// An observed node answers at least twice in this time, unless the machine is busy.
const ANSWERS_WITHIN: Micros = 250_000;

/// The result of a check.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Violations of the rules.
    pub faults: Vec<String>,
    /// Acknowledged pushes.
    pub accepted: usize,
    /// Those of them that all nodes of the shard have had.
    pub everywhere: usize,
    /// Those of them for which WAIT reported all replicas. None of these may be lost.
    pub waited: usize,
    /// When the lost pushes were acknowledged.
    pub lost: Vec<Micros>,
}

/// Checks a whole round.
pub fn check(history: &History) -> Findings {
    let mut checker = Checker::new(history);
    checker.check_lists();
    checker.check_agreement();
    checker.check_losses();
    checker.check_reigns();
    checker.check_cuts();
    checker.findings
}

struct Checker<'a> {
    history: &'a History,
    pushes: HashMap<Element, Pushed<'a>>,
    /// What each node reported, ordered by time.
    sights: HashMap<Node, Vec<&'a Sight>>,
    findings: Findings,
}

struct Pushed<'a> {
    push: &'a Push,
    /// The element before it, once both were seen in a list.
    before: Option<Option<Element>>,
    /// The last list in which it was seen.
    seen_in: usize,
}

/// A period in which a node was primary without interruption, and its offset at the end.
struct Reign<'a> {
    stream: &'a str,
    offset: u64,
}

impl<'a> Checker<'a> {
    fn new(history: &'a History) -> Checker<'a> {
        let pushed = |push: &'a Push| Pushed {
            push,
            before: None,
            seen_in: 0,
        };
        let mut sights: HashMap<Node, Vec<&Sight>> = HashMap::new();
        for sight in &history.sights {
            sights.entry(sight.node).or_default().push(sight);
        }
        Checker {
            history,
            pushes: history
                .pushes
                .iter()
                .map(|push| (push.element, pushed(push)))
                .collect(),
            sights,
            findings: Findings::default(),
        }
    }

    fn fault(&mut self, text: String) {
        if self.findings.faults.len() < FAULTS_MAX {
            self.findings.faults.push(text);
        }
    }

    /// Rule 1.
    fn check_lists(&mut self) {
        let history = self.history;
        for (number, read) in history.reads.iter().chain(&history.last).enumerate() {
            let mut before = None;
            for (place, element) in read.elements.iter().enumerate() {
                if let Err(what) = self.check_element(read, number + 1, place, before) {
                    let (list, node, at) = (read.list, read.node, read.start);
                    self.fault(format!(
                        "list {list} of node {node} at {at}: {element} {what}"
                    ));
                }
                before = Some(*element);
            }
            self.check_order(read);
        }
    }

    fn check_element(
        &mut self,
        read: &Read,
        number: usize,
        place: usize,
        before: Option<Element>,
    ) -> Result<(), String> {
        let pushed = self.pushes.get_mut(&read.elements[place]);
        let Some(pushed) = pushed.filter(|pushed| pushed.push.list == read.list) else {
            return Err("was never pushed there".to_owned());
        };
        if pushed.seen_in == number {
            return Err("is there twice".to_owned());
        }
        pushed.seen_in = number;
        if pushed.push.start > read.end {
            return Err("was not pushed yet".to_owned());
        }
        match pushed.push.outcome {
            Outcome::Refused => return Err("was refused".to_owned()),
            Outcome::Accepted { length, .. } if length != place + 1 => {
                return Err(format!(
                    "was acknowledged as number {length} and is number {}",
                    place + 1
                ));
            }
            Outcome::Accepted { .. } | Outcome::Unknown => {}
        }
        match *pushed.before.get_or_insert(before) {
            known if known == before => Ok(()),
            known => Err(format!("comes after {before:?}, and elsewhere {known:?}")),
        }
    }

    /// Order in time: no element may come before one that was acknowledged when it was sent.
    fn check_order(&mut self, read: &Read) {
        let mut earliest: Option<&Push> = None;
        for element in read.elements.iter().rev() {
            let Some(pushed) = self.pushes.get(element) else {
                continue;
            };
            let push = pushed.push;
            if let Some(later) = earliest.filter(|later| later.end < push.start) {
                let (list, node) = (read.list, read.node);
                let later = later.element;
                return self.fault(format!(
                    "list {list} of node {node}: {element} was sent when {later} had been acknowledged, and stands before it"
                ));
            }
            let is_answered = matches!(push.outcome, Outcome::Accepted { .. });
            if is_answered && earliest.is_none_or(|later| push.end < later.end) {
                earliest = Some(push);
            }
        }
    }

    /// At the end, all nodes of a shard must have the same lists.
    fn check_agreement(&mut self) {
        let mut first: HashMap<usize, &Read> = HashMap::new();
        for read in &self.history.last {
            let other = *first.entry(read.list).or_insert(read);
            if other.elements != read.elements {
                self.fault(format!(
                    "list {} has {} elements at node {} and {} others at node {}",
                    read.list,
                    other.elements.len(),
                    other.node,
                    read.elements.len(),
                    read.node
                ));
            }
        }
    }

    /// Rules 2, 3 and 5.
    fn check_losses(&mut self) {
        let history = self.history;
        // The highest offset that each replica has reached in each stream.
        let mut reached: HashMap<(&str, Node), u64> = HashMap::new();
        for sight in &history.sights {
            if sight.role == Role::Follower {
                let offset = reached.entry((&sight.stream, sight.node)).or_default();
                *offset = sight.offset.max(*offset);
            }
        }
        let last: HashMap<usize, &Read> =
            history.last.iter().map(|read| (read.list, read)).collect();
        for push in &history.pushes {
            let Outcome::Accepted {
                node,
                length,
                copies,
            } = push.outcome
            else {
                continue;
            };
            let others = || {
                let shard = history.shard_of(push.list).iter().copied();
                shard.filter(move |other| *other != node)
            };
            let is_direct = self.is_direct(node, push.list, push.start, push.end);
            let is_copied = copies + 1 >= history.shard_of(push.list).len();
            let is_everywhere = is_copied
                || is_direct
                    && self.reign(node, push.start, push.end).is_some_and(|reign| {
                        let has_it = |other| {
                            let offset = reached.get(&(reign.stream, other));
                            offset.is_some_and(|offset| *offset >= reign.offset)
                        };
                        others().all(has_it)
                    });
            self.findings.accepted += 1;
            self.findings.everywhere += usize::from(is_everywhere);
            self.findings.waited += usize::from(is_copied);
            let place = last
                .get(&push.list)
                .and_then(|read| read.elements.get(length - 1));
            if place == Some(&push.element) {
                continue;
            }
            self.findings.lost.push(push.end);
            let why = match (is_copied, is_everywhere) {
                (true, _) => "WAIT said that all replicas had it",
                (_, true) => "all replicas had it",
                _ if history.is_orderly => "its primary was to hand it over",
                _ if !is_direct && !self.may_have_failed_over(push) => {
                    "there was no failover since"
                }
                _ if is_direct && !others().any(|other| self.reigned_after(other, push.start)) => {
                    "nobody else has been primary since"
                }
                _ => continue,
            };
            let Push {
                element, list, end, ..
            } = push;
            self.fault(format!(
                "list {list}: {element}, acknowledged by node {node} at {end} as number {length}, is lost, though {why}"
            ));
        }
    }

    /// Rule 4.
    fn check_reigns(&mut self) {
        // The last length that a primary acknowledged in each stream, with the time.
        let mut told: HashMap<(&str, usize), Vec<(Micros, usize)>> = HashMap::new();
        for push in &self.history.pushes {
            if let Outcome::Accepted { node, length, .. } = push.outcome
                && self.is_direct(node, push.list, push.start, push.end)
                && let Some(reign) = self.reign(node, push.start, push.end)
            {
                let lengths = told.entry((reign.stream, push.list)).or_default();
                lengths.push((push.end, length));
            }
        }
        for lengths in told.values_mut() {
            lengths.sort_unstable();
            let mut longest = 0;
            for (_, length) in lengths {
                longest = longest.max(*length);
                *length = longest;
            }
        }
        for read in &self.history.reads {
            let Some(reign) = self.reign(read.node, read.start, read.end) else {
                continue;
            };
            let lengths = told
                .get(&(reign.stream, read.list))
                .map_or(&[][..], |all| all);
            let before = lengths.partition_point(|(end, _)| *end <= read.start);
            let length = before.checked_sub(1).map_or(0, |at| lengths[at].1);
            if read.elements.len() < length {
                self.fault(format!(
                    "list {} of node {} at {}: {} elements, and {length} were acknowledged by the same primary before",
                    read.list,
                    read.node,
                    read.start,
                    read.elements.len()
                ));
            }
        }
    }

    /// Rule 6.
    fn check_cuts(&mut self) {
        for cut in &self.history.cuts {
            let noticed = self.noticed(cut);
            for push in &self.history.pushes {
                let is_inside = noticed < push.start && push.end < cut.end;
                if let Outcome::Accepted { node, .. } = push.outcome
                    && node == cut.node
                    && is_inside
                    && self.is_direct(node, push.list, push.start, push.end)
                {
                    let (element, at) = (push.element, push.start);
                    self.fault(format!(
                        "{element} was accepted by node {node} at {at}, which had no majority since {} and should have known by {noticed}",
                        cut.start
                    ));
                }
            }
        }
    }

    /// When a node must have noticed that it is cut off. Time in which it does not even answer on its own host does
    /// not count, because the machine is delaying it.
    fn noticed(&self, cut: &Cut) -> Micros {
        let sights = self.sights.get(&cut.node).map_or(&[][..], |sights| sights);
        let mut noticed = cut.start + cut.notice;
        for pair in sights.windows(2) {
            let held_up = (pair[1].end - pair[0].end).saturating_sub(ANSWERS_WITHIN);
            if pair[1].end > cut.start && pair[0].end < noticed {
                noticed += held_up;
            }
        }
        noticed
    }

    /// Whether a node that has replied has run the request itself, in the list's own shard.
    fn is_direct(&self, node: Node, list: usize, start: Micros, end: Micros) -> bool {
        let history = self.history;
        let is_owner =
            || history.shard_of(list).contains(&node) && self.reign(node, start, end).is_some();
        !history.has_moves && (!history.has_forwarding || is_owner())
    }

    /// Whether a shard that may have run this push has changed its primary since.
    fn may_have_failed_over(&self, push: &Push) -> bool {
        let history = self.history;
        history.shards.iter().any(|shard| {
            (history.has_moves || shard == history.shard_of(push.list))
                && history.has_failover(shard, push.start)
        })
    }

    /// The period as primary that covers the whole time, as far as known.
    fn reign(&self, node: Node, start: Micros, end: Micros) -> Option<Reign<'a>> {
        let sights = self.sights.get(&node)?;
        let before = sights
            .partition_point(|sight| sight.end <= start)
            .checked_sub(1)?;
        let after = sights.partition_point(|sight| sight.start < end);
        let (before, after) = (sights[before], sights.get(after)?);
        let is_one = before.role == Role::Primary
            && after.role == Role::Primary
            && before.stream == after.stream;
        is_one.then_some(Reign {
            stream: &after.stream,
            offset: after.offset,
        })
    }

    /// Whether a node has been primary at or after some time.
    fn reigned_after(&self, node: Node, time: Micros) -> bool {
        let sights = self.sights.get(&node).into_iter().flatten();
        sights
            .rev()
            .take_while(|sight| sight.end >= time)
            .any(|sight| sight.role == Role::Primary)
    }
}

#[cfg(test)]
mod tests;
