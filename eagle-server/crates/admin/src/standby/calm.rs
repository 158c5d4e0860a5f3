//! Delays a full reload of the standby while the source migrates slots key by key. Each further migration would require another reload.

use super::follower::Follower;
use crate::archive::choice::Point;
use std::time::{Duration, Instant};

/// A reload of the standby waits until the source has not migrated any slot key by key for this long.
const CALM_MS: u64 = 3000;
/// A reload is not delayed if the standby lags behind the archive by more than this.
const BEHIND_MS_MAX: u64 = 600_000;
/// A reload is not delayed if the archive's next restore point is overdue by this much, because the source or the archiver may be down.
const OVERDUE_MS_MAX: u64 = 10_000;

/// The time of the archive's latest restore point, and the moment at which the standby first saw that point. They show whether the archive
/// is still growing.
#[derive(Default)]
pub(super) struct Calm(Option<(Option<u64>, Instant)>);

impl Calm {
    /// Returns true if the standby should delay its reload, because the source has migrated slots key by key at about the time of the
    /// restore point `next`. It returns false if the standby already lags too far behind, or if the archive has stopped growing.
    pub(super) fn is_awaited(&mut self, follower: &Follower<'_>, next: Point) -> bool {
        let state = &follower.log.state;
        let current = &state.catalogue.current;
        let latest_ms = current.latest_ms();
        self.0.take_if(|(seen_ms, _)| *seen_ms != latest_ms);
        let (_, seen_at) = self.0.get_or_insert((latest_ms, Instant::now()));
        let patience = Duration::from_millis(state.next_ms.saturating_add(OVERDUE_MS_MAX));
        let can_wait = |own: Point| {
            own.timeline == current.number && next.instant_ms < own.instant_ms + BEHIND_MS_MAX
        };
        let mut changes = current
            .tracks
            .iter()
            .flat_map(|track| track.claims.windows(2));
        seen_at.elapsed() < patience
            && follower.point().is_some_and(can_wait)
            && changes.any(|pair| {
                pair[1].after_ms.abs_diff(next.instant_ms) < CALM_MS
                    && pair[0].claim().has_open_slots()
            })
    }
}
