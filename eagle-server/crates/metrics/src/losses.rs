//! The acknowledged writes that each kind of failure would lose.

/// Ordered by size.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Loss {
    Nothing,
    LastWrites,
    SinceSnapshot,
    Everything,
}

/// For each kind of failure: its field in INFO health, and its name in messages.
pub const FAILURES: [(&str, &str); 3] = [
    ("health_loss_by_crash", "A crash"),
    ("health_loss_by_power_cut", "A power cut of all machines"),
    ("health_loss_by_lost_machine", "A lost machine"),
];

impl Loss {
    /// The value in INFO.
    pub fn name(self) -> &'static str {
        match self {
            Loss::Nothing => "nothing",
            Loss::LastWrites => "last-writes",
            Loss::SinceSnapshot => "since-snapshot",
            Loss::Everything => "everything",
        }
    }

    pub fn named(name: &str) -> Option<Loss> {
        let all = [
            Loss::Nothing,
            Loss::LastWrites,
            Loss::SinceSnapshot,
            Loss::Everything,
        ];
        all.into_iter().find(|loss| loss.name() == name)
    }

    /// A sentence that says what `failure` would lose, without the full stop.
    pub fn by(self, failure: &str) -> String {
        let lost = match self {
            Loss::Nothing => "no acknowledged write",
            Loss::LastWrites => "the last writes",
            Loss::SinceSnapshot => "the writes since the last snapshot",
            Loss::Everything => "all data",
        };
        format!("{failure} would lose {lost}")
    }
}
