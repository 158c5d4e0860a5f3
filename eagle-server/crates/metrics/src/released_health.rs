//! The released types of a server's health. Their list of reasons cannot grow, so they are views of those in [`crate::health`].

use crate::health::{Finding, Judgement, Level, Reason, Signs};

macro_rules! released {
    ($($variant:ident)+) => {
        /// The possible problems. Causes are listed before their effects.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum ReleasedReason {
            $($variant,)+
        }

        impl ReleasedReason {
            pub const ALL: &[ReleasedReason] = &[$(ReleasedReason::$variant,)+];

            fn full(self) -> Reason {
                match self {
                    $(ReleasedReason::$variant => Reason::$variant,)+
                }
            }
        }
    };
}

released! {
    Starting ShuttingDown Loading ScriptBusy ClusterDown SlotsUnserved PrimaryLost PoolFull
    MaxmemoryReached SnapshotFailed AofFailing TooFewReplicas PoolLost DiskNearlyFull PoolNearlyFull MaxmemoryNear
    MaxclientsNear NodeFailed NodeSilent ShardWithoutReplica ReplicaLost ReplicaBehind Paused
}

impl ReleasedReason {
    /// The machine-readable name. Alerts depend on it, so it never changes.
    pub fn name(self) -> &'static str {
        self.full().name()
    }

    /// A few words for people.
    pub fn summary(self) -> &'static str {
        self.full().summary()
    }

    /// `None` for a later reason that resembles no released one.
    fn of(reason: Reason) -> Option<ReleasedReason> {
        match reason {
            Reason::ArchiveDamaged
            | Reason::ArchiveSnapshotFailed
            | Reason::ArchiveBehind
            | Reason::ArchiveGap
            | Reason::StandbyLoading
            | Reason::StandbyStopped
            | Reason::StandbyBehind => Some(ReleasedReason::ReplicaBehind),
            Reason::FailoverBlocked
            | Reason::FailoverHarmful
            | Reason::ForwardingDenied
            | Reason::NodesDiffer
            | Reason::ForeignNodes => Some(ReleasedReason::ShardWithoutReplica),
            Reason::PoolDamaged => Some(ReleasedReason::PoolLost),
            _ if reason.leaves_writes_out() => Some(ReleasedReason::PoolLost),
            Reason::ThreadsRefused | Reason::JobStuck => Some(ReleasedReason::ScriptBusy),
            Reason::CpuStarved | Reason::DiskSlow => Some(ReleasedReason::Paused),
            _ => Self::ALL.iter().copied().find(|it| it.full() == reason),
        }
    }
}

/// One current problem.
#[derive(Clone, Debug)]
pub struct ReleasedFinding {
    pub reason: ReleasedReason,
    pub level: Level,
    /// A one-line description with names and figures.
    pub detail: String,
    /// Clients should use another node.
    pub sends_away: bool,
    /// Since when the reason has been found without a break: Unix seconds.
    pub since_s: u64,
}

impl ReleasedFinding {
    pub fn new(reason: ReleasedReason, level: Level, detail: impl Into<String>) -> Self {
        Finding::new(reason.full(), level, detail).released_as(reason)
    }

    pub fn warning(reason: ReleasedReason, detail: impl Into<String>) -> Self {
        Self::new(reason, Level::Warning, detail)
    }

    pub fn critical(reason: ReleasedReason, detail: impl Into<String>) -> Self {
        Self::new(reason, Level::Critical, detail)
    }

    pub fn sending_away(self, sends_away: bool) -> Self {
        Self { sends_away, ..self }
    }
}

/// All problems of a server: at most one finding for each reason, the worst first.
#[derive(Clone, Debug, Default)]
pub struct ReleasedJudgement {
    pub findings: Vec<ReleasedFinding>,
}

impl ReleasedJudgement {
    pub fn level(&self) -> Level {
        self.findings.first().map_or(Level::Ok, |worst| worst.level)
    }

    pub fn find(&self, reason: ReleasedReason) -> Option<&ReleasedFinding> {
        self.findings.iter().find(|found| found.reason == reason)
    }

    /// Why clients should be sent to another node; `None` if that would not help them.
    pub fn unready(&self) -> Option<ReleasedReason> {
        let away = self.findings.iter().filter(|found| found.sends_away);
        away.map(|found| found.reason).min()
    }

    pub(crate) fn full(self) -> Judgement {
        let findings = self.findings.into_iter().map(|found| Finding {
            reason: found.reason.full(),
            level: found.level,
            detail: found.detail,
            sends_away: found.sends_away,
            since_s: found.since_s,
        });
        Judgement {
            findings: findings.collect(),
        }
    }
}

impl Finding {
    pub fn released_as(self, reason: ReleasedReason) -> ReleasedFinding {
        ReleasedFinding {
            reason,
            level: self.level,
            detail: self.detail,
            sends_away: self.sends_away,
            since_s: self.since_s,
        }
    }
}

impl Judgement {
    /// Findings that share a released reason are joined.
    pub fn released(self) -> ReleasedJudgement {
        let mut findings: Vec<ReleasedFinding> = Vec::new();
        for found in self.findings {
            let Some(reason) = ReleasedReason::of(found.reason) else {
                continue;
            };
            match findings.iter_mut().find(|worse| worse.reason == reason) {
                Some(worse) => {
                    worse.detail = format!("{} {}", worse.detail, found.detail);
                    worse.sends_away |= found.sends_away;
                }
                None => findings.push(found.released_as(reason)),
            }
        }
        ReleasedJudgement { findings }
    }
}

impl Signs {
    /// Sorts `findings`, worst first, and carries over their start times from the previous judgement.
    pub fn conclude(&self, findings: Vec<ReleasedFinding>, now_s: u64) -> ReleasedJudgement {
        Judgement::of(self, ReleasedJudgement { findings }.full().findings, now_s).released()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_reasons_show_as_one_released_finding() {
        let findings = vec![
            Finding::warning(Reason::StandbyLoading, "B.").sending_away(true),
            Finding::critical(Reason::ArchiveDamaged, "A."),
        ];
        let view = Judgement::of(&Signs::default(), findings, 1).released();
        assert_eq!((view.findings.len(), view.level()), (1, Level::Critical));
        assert_eq!(view.findings[0].detail, "A. B.");
        assert_eq!(view.unready(), Some(ReleasedReason::ReplicaBehind));
    }
}
