//! Describes how far a copy of the data has come in the replication stream. All comparisons of two copies use this module.
//!
//! A *term* is a part of the replication stream that one process has written as the primary. It is named by its replication ID. A position
//! lists the terms in the copy's history, each with its end offset:
//!
//! ```text
//!   term a  |-----------------+------- 900     a:900          a primary that was replaced
//!   term b                500 +----- 700       a:500,b:700    its successor
//! ```
//!
//! These two copies have diverged. The second copy is preferred, because its last term began later. `docs/lossless-protocol.md` has the
//! rules.

mod ring;
mod term;

pub use ring::end_of_writes;
pub use term::{Cause, parse_id};

use std::fmt;

/// The name of the auxiliary field that holds the position in an RDB snapshot.
pub const NOTE: &str = "eagledb-extent";

/// A position keeps at most this many replication IDs. Beyond that, it forgets the oldest.
const TERMS_MAX: usize = 64;

/// How far a copy of the data has come in the replication stream. The default value describes a node without data.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Position {
    /// An upper bound for the replication offset of the copy's last write. No write begins at this offset or later.
    pub written: u64,
    /// The replication IDs (*terms*) in the history of this copy, oldest first. Each comes with the offset at which it ends in this copy.
    pub terms: Vec<(String, u64)>,
}

/// The result of comparing the writes in two copies of the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    Equal,
    Ahead,
    Behind,
    /// Neither copy is proved to have all writes of the other.
    Diverged,
}

impl Position {
    /// The position of data that was loaded from files that contain no replication ID.
    pub const UNKNOWN: Position = Position {
        written: 1,
        terms: Vec::new(),
    };

    pub fn end(&self) -> u64 {
        self.terms.last().map_or(0, |(_, end)| *end)
    }

    /// Records that the copy has the replication stream with the ID `id` up to `offset`.
    pub fn add(&mut self, id: &str, offset: u64) {
        match self.terms.iter_mut().rfind(|(known, _)| known == id) {
            Some((_, end)) => *end = offset.max(*end),
            None => self.terms.push((id.to_owned(), offset)),
        }
        if self.terms.len() > TERMS_MAX {
            // The list of replication IDs is full. If possible, drop an ID that a restart has created and under which nothing was written.
            // Otherwise many restarts in a row would push out the IDs that the replicas know.
            let is_idle = |pair: &[(String, u64)]| {
                pair[0].1 == pair[1].1 && Cause::of(&pair[1].0) == Some(Cause::Restart)
            };
            let idle = self.terms[..TERMS_MAX].windows(2).position(is_idle);
            self.terms.remove(idle.map_or(0, |before| before + 1));
        }
    }

    /// Returns the position that this copy had when it was at the replication offset `offset`.
    pub fn until(mut self, offset: u64) -> Position {
        if let Some(last) = self.terms.iter().position(|(_, end)| *end > offset) {
            self.terms.truncate(last + 1);
            self.terms[last].1 = offset;
        }
        self.written = self.written.min(offset);
        self
    }

    /// Returns this position with the earlier replication IDs of `history` added in front. This is needed because a pool or a file records
    /// only its last few replication IDs.
    pub fn with_history(self, history: &Position) -> Position {
        let Some((own, shared)) = self.last_shared(history) else {
            return self;
        };
        let mut longer = history.clone();
        longer.terms.truncate(shared + 1);
        if self.written > longer.end().min(self.terms[own].1) {
            longer.written = self.written;
        }
        let written = longer.written.min(self.written);
        longer.terms[shared].1 = self.terms[own].1;
        // If this position continues under a later replication ID, the shared ID ends here for good, so cut `longer` at that offset. The
        // history may have another end for the shared ID, because a replica adopts its primary's new ID while it is still receiving the
        // last bytes of the old ID.
        if own + 1 < self.terms.len() {
            longer = longer.until(self.terms[own].1);
        }
        for (id, end) in &self.terms[own + 1..] {
            longer.add(id, *end);
        }
        Position { written, ..longer }
    }

    pub fn compare(&self, other: &Position) -> Order {
        match (self.contains(other), other.contains(self)) {
            (true, true) => Order::Equal,
            (true, false) => Order::Ahead,
            (false, true) => Order::Behind,
            (false, false) => Order::Diverged,
        }
    }

    /// Returns true if a shard should prefer this copy of its data to `other`. If each copy has writes that the other lacks, the copy wins
    /// whose last write was made under the more recently promoted primary.
    pub fn is_better_than(&self, other: &Position) -> bool {
        match self.compare(other) {
            Order::Diverged => (self.number(), self.written) > (other.number(), other.written),
            order => order == Order::Ahead,
        }
    }

    /// Returns whether this primary's data may overwrite the copy `other` without saving `other` first. It may if it has all writes of
    /// `other`, or if a failover or an administrator has deliberately discarded the missing writes. Returns `None` if the two copies have
    /// no replication ID in common.
    pub fn may_replace(&self, other: &Position) -> Option<bool> {
        if self.contains(other) || self.is_restored_after(other) {
            return Some(true);
        }
        let (own, shared) = self.last_shared(other)?;
        let mut causes = self.causes_after(own);
        // If this copy left the shared history only through restarts, look at its first change after those restarts. If that is a lossless
        // failover, `other` may be overwritten too. The case: a restarted primary expires keys before it learns that it was replaced, and
        // later takes over again.
        if causes.iter().all(|cause| *cause == Some(Cause::Restart)) {
            let mut later = self.terms[own + 1..].iter().map(|(id, _)| Cause::of(id));
            let next = later.find(|cause| *cause != Some(Cause::Restart));
            causes.extend(next.filter(|cause| *cause == Some(Cause::Lossless)));
        }
        let written = other.terms.iter().take(other.last_written() + 1);
        let is_of_one_primary = (written.skip(shared + 1))
            .all(|(id, _)| Cause::of(id).is_some_and(Cause::keeps_primary));
        // After the point where they diverge, both copies may have had new primaries. A loss of data may then have brought back the older
        // of the two branches. This copy counts as the older branch if it had a loss before any of its primaries was promoted later than
        // the other copy's.
        let mut after_fork = self.terms.iter().zip(self.numbers()).skip(own + 1);
        let is_older_branch = after_fork
            .find(|((id, _), number)| is_loss(&Cause::of(id)) || *number > other.number())
            .is_some_and(|((id, _), _)| is_loss(&Cause::of(id)));
        let gives_up = |cause: &Option<Cause>| match cause {
            Some(Cause::Lossless) => is_of_one_primary || !is_older_branch,
            Some(Cause::Failover) => is_of_one_primary,
            _ => false,
        };
        Some(causes.is_empty() || !causes.iter().any(is_loss) && causes.iter().any(gives_up))
    }

    /// Returns true if an administrator has replaced the data of this copy after the last change of `other`.
    pub fn is_restored_after(&self, other: &Position) -> bool {
        self.terms
            .iter()
            .zip(self.numbers())
            .any(|((id, _), number)| {
                Cause::of(id) == Some(Cause::Restore) && number > other.number()
            })
    }

    /// Returns why and when (Unix milliseconds) the latest primary of this copy began, not counting its restarts. The cause is `None` if
    /// the replication IDs do not tell it.
    pub fn latest_beginning(&self) -> (Option<Cause>, u64) {
        let mut causes = self.terms.iter().rev().map(|(id, _)| Cause::of(id));
        let cause = causes.find(|cause| !cause.is_some_and(Cause::keeps_primary));
        (cause.flatten(), self.numbers().last().unwrap_or(0))
    }

    /// Returns whether this copy has lost data at the point where it stops following `history`. The cause that is encoded in its next
    /// replication ID tells that. Returns `None` if the two have no replication ID in common.
    pub fn has_lost_since(&self, history: &Position) -> Option<bool> {
        let (own, _) = self.last_shared(history)?;
        Some(self.causes_after(own).iter().any(is_loss))
    }

    /// Returns true if this copy has only been restarted since the last primary of `history` began, but has no ID in common with it.
    pub fn is_detached_from(&self, history: &Position) -> bool {
        let keeps = |(id, _): &(String, u64)| Cause::of(id).is_some_and(Cause::keeps_primary);
        let number = self.numbers().last().filter(|number| *number != 0);
        self.terms.iter().all(keeps)
            && number.is_some()
            && number == history.numbers().last()
            && self.last_shared(history).is_none()
    }

    /// Returns the replication ID under which the copy was last changed.
    pub fn last_written_term(&self) -> Option<&str> {
        (self.terms.get(self.last_written())).map(|(id, _)| id.as_str())
    }

    /// Returns the number of the term (one primary's part of the stream) in which the copy was last changed. A primary that was promoted
    /// later has a higher number.
    pub fn number(&self) -> u64 {
        self.numbers().nth(self.last_written()).unwrap_or(0)
    }

    /// Creates the replication ID with which a primary continues from this position. The ID encodes the reason for the change (`cause`),
    /// and a number that orders the primaries by the time of their promotion.
    pub fn next_term(&self, cause: Cause, now_ms: u64, random: u128) -> String {
        let last = self.numbers().last().unwrap_or(0);
        let number = match cause.keeps_primary() {
            true => last,
            false => now_ms.max(last + 1),
        };
        term::id(number, cause, random)
    }

    pub fn parse(text: &str) -> Option<Position> {
        let mut parts = text.split(',');
        let mut position = Position {
            written: parts.next()?.parse().ok()?,
            terms: Vec::new(),
        };
        for part in parts {
            let (id, end) = part.split_once(':')?;
            position.add(parse_id(id.as_bytes())?, end.parse().ok()?);
        }
        Some(position)
    }

    /// Returns true if the two positions prove that this copy has all writes of `other`.
    pub fn contains(&self, other: &Position) -> bool {
        let has = |(id, _): &(String, u64)| {
            (self.terms.iter()).any(|(own, end)| own == id && *end >= other.written)
        };
        *other == Position::default() || other.terms.iter().skip(other.last_written()).any(has)
    }

    fn last_written(&self) -> usize {
        let is_written = |pair: &[(String, u64)]| {
            pair[0].1 < self.written || Cause::of(&pair[1].0).is_some_and(Cause::changes_data)
        };
        (self.terms.windows(2).rposition(is_written)).map_or(0, |before| before + 1)
    }

    /// Returns the number that each replication ID encodes, oldest first. A higher number means a later primary. An ID made by Redis,
    /// Valkey or an earlier release encodes no number, and gets the previous number plus one.
    fn numbers(&self) -> impl Iterator<Item = u64> {
        self.terms.iter().scan(0, |last, (id, _)| {
            *last = term::parse(id).map_or(*last + 1, |(number, _)| number);
            Some(*last)
        })
    }

    /// Finds the last replication ID that both positions contain. Returns its index in `self.terms` and its index in `other.terms`.
    fn last_shared(&self, other: &Position) -> Option<(usize, usize)> {
        let mut own = self.terms.iter().enumerate().rev();
        own.find_map(|(own, (id, _))| Some((own, other.terms.iter().position(|(it, _)| it == id)?)))
    }

    /// Returns the reasons (restart, failover and so on) for the replication IDs that begin exactly where the ID at index `place` ends.
    /// Several IDs begin there if nothing was written under some of them.
    fn causes_after(&self, place: usize) -> Vec<Option<Cause>> {
        let fork = self.terms[place].1;
        let pairs = self.terms[place..].windows(2);
        let begun = pairs.take_while(|pair| pair[0].1 == fork);
        begun.map(|pair| Cause::of(&pair[1].0)).collect()
    }
}

/// Returns true if a replication ID with this cause may have followed a loss of data. The cause is `None` for an ID of Redis, Valkey or an
/// earlier release, and a loss cannot be ruled out then.
fn is_loss(cause: &Option<Cause>) -> bool {
    matches!(cause, Some(Cause::Loss) | None)
}

impl fmt::Display for Position {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.written)?;
        (self.terms.iter()).try_for_each(|(id, end)| write!(out, ",{id}:{end}"))
    }
}

#[cfg(test)]
mod tests;
