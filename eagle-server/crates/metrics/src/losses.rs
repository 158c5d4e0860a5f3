//! Describes which acknowledged writes a node would lose in each kind of failure.

/// The writes that a failure would lose. The variants are ordered from the smallest loss to the largest.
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
    /// Returns the text that INFO shows for this loss.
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
