//! Exponential backoff for retrying operations that are expensive, because they disturb clients or read all files.

use std::time::{Duration, Instant};

/// The first pause between two attempts. It doubles with each further failure.
const PAUSE: Duration = Duration::from_secs(5);
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Attempts {
    pub failures: u32,
    pub failed_at: Option<Instant>,
}

impl Attempts {
    pub fn is_due(&self) -> bool {
        let pause = PAUSE * (1 << self.failures.saturating_sub(1).min(10));
        (self.failed_at).is_none_or(|at| at.elapsed() >= pause.min(PAUSE_MAX))
    }

    pub fn note_failure(&mut self) {
        self.failures += 1;
        self.failed_at = Some(Instant::now());
    }
}
