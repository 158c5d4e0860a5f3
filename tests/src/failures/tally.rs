//! Totals over many rounds: what was lost, and when.

use std::collections::BTreeMap;
use std::fmt;

use super::checker::Findings;
use super::history::Micros;
use super::round::Round;
use super::trouble::Kind;

/// The rounds of one kind.
#[derive(Clone, Debug, Default)]
struct Sum {
    rounds: usize,
    accepted: usize,
    everywhere: usize,
    waited: usize,
    lost: usize,
    rounds_with_losses: usize,
    /// The longest time from the first fault to the acknowledgement of a write that was lost.
    latest_lost: Micros,
    longest_without_primary: Micros,
}

/// All rounds by kind.
#[derive(Clone, Debug, Default)]
pub struct Tally(BTreeMap<Kind, Sum>);

impl Tally {
    /// Adds a round.
    pub fn add(&mut self, kind: Kind, round: &Round, findings: &Findings) {
        let sum = self.0.entry(kind).or_default();
        sum.rounds += 1;
        sum.accepted += findings.accepted;
        sum.everywhere += findings.everywhere;
        sum.waited += findings.waited;
        sum.lost += findings.lost.len();
        sum.rounds_with_losses += usize::from(!findings.lost.is_empty());
        let latest = findings.lost.iter().max().copied().unwrap_or_default();
        sum.latest_lost = sum.latest_lost.max(latest.saturating_sub(round.trouble));
        sum.longest_without_primary = sum
            .longest_without_primary
            .max(round.longest_without_primary);
    }
}

impl fmt::Display for Tally {
    /// A table. "until": when the last lost write was acknowledged, counted from the first fault. "unserved": the
    /// longest time in which clients that reach the majority could not write to some shard.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<17}{:>7}{:>14}{:>14}{:>11}{:>7}{:>11}{:>11}{:>13}",
            "",
            "rounds",
            "acknowledged",
            "on all nodes",
            "with WAIT",
            "lost",
            "in rounds",
            "until, s",
            "unserved, s"
        )?;
        let seconds = |time: Micros| time as f64 / 1e6;
        for (kind, sum) in &self.0 {
            writeln!(
                f,
                "{kind:<17}{:>7}{:>14}{:>14}{:>11}{:>7}{:>11}{:>11.1}{:>13.1}",
                sum.rounds,
                sum.accepted,
                sum.everywhere,
                sum.waited,
                sum.lost,
                sum.rounds_with_losses,
                seconds(sum.latest_lost),
                seconds(sum.longest_without_primary)
            )?;
        }
        Ok(())
    }
}
