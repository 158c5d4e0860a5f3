//! Retention: the part of a catalogue that is still needed, and the deletion of all other objects.
//!
//! The current timeline is kept back from its own latest instant, so an outage of any length deletes nothing. An earlier timeline ages
//! from the moment at which the next one began, whatever its own clocks said.

use crate::catalogue::{Catalogue, Timeline, Track};
use crate::log::{Archive, FOLDER_SEGMENTS, LOG, SNAPSHOTS, segment_in};
use crate::timeline::SILENCE_MS;
use eagle_cluster::marks::instant_of;
use std::collections::BTreeSet;
use std::io;

pub struct Retention<'r> {
    /// By the archiver's clock.
    pub now_ms: u64,
    pub keep_ms: u64,
    /// These snapshots replace no older ones.
    pub lost_snapshots: &'r BTreeSet<String>,
}

impl Retention<'_> {
    /// The catalogue without all that no kept instant needs. The segments from `kept_segment` on stay.
    pub fn trimmed(&self, catalogue: &Catalogue, kept_segment: u64) -> Catalogue {
        let mut kept = catalogue.clone();
        // Nothing is given up before its successor can be restored.
        let Some(latest_ms) = kept.current.latest_ms() else {
            return kept;
        };
        let mut horizon_ms = latest_ms.min(self.now_ms).saturating_sub(self.keep_ms);
        self.trim_timeline(&mut kept.current, horizon_ms);
        let mut forks = catalogue.timelines().skip(1).map(|next| &next.fork);
        kept.earlier.retain_mut(|timeline| {
            let fork = forks.next().and_then(Option::as_ref);
            let age_ms = fork.map_or(0, |fork| self.now_ms.saturating_sub(fork.at_ms));
            let Some(left_ms) = self.keep_ms.checked_sub(age_ms) else {
                return false;
            };
            if let Some(latest_ms) = timeline.latest_ms() {
                // Its clock may have been far ahead in the end.
                let own_ms = latest_ms.min(self.now_ms - age_ms).saturating_sub(left_ms);
                self.trim_timeline(timeline, own_ms);
                horizon_ms = horizon_ms.min(own_ms);
            }
            true
        });
        for values in [&mut kept.users, &mut kept.settings] {
            let old = values
                .iter()
                .take_while(|it| it.from_ms <= horizon_ms)
                .count();
            values.drain(..old.saturating_sub(1));
        }
        let versions = kept.tracks().flat_map(Track::versions);
        kept.first_segment = versions
            .map(|it| it.first_segment)
            .fold(kept_segment, u64::min);
        kept
    }

    fn trim_timeline(&self, timeline: &mut Timeline, horizon_ms: u64) {
        // A horizon in a gap would end the last instant before it, which may be the only copy of its data.
        let Some(last) = timeline.last_plan(0..=instant_of(horizon_ms), |_| true) else {
            return;
        };
        let (horizon_ms, before) = (last.instant_ms, timeline.tracks.clone());
        timeline.tracks.retain(|track| {
            track
                .reach_ms()
                .max(track.began_ms)
                .saturating_add(SILENCE_MS)
                >= horizon_ms
        });
        for track in &mut timeline.tracks {
            self.trim_track(track, horizon_ms);
        }
        // Without the forgotten claims, an earlier instant might be planned with other tracks.
        if timeline.tracks != before {
            timeline.kept_from_ms = horizon_ms;
        }
    }

    fn trim_track(&self, track: &mut Track, horizon_ms: u64) {
        track
            .branches
            .retain(|it| it.track.end.marked_ms >= horizon_ms);
        for branch in &mut track.branches {
            self.trim_track(&mut branch.track, horizon_ms);
        }
        track.absences.retain(|it| it.until_ms >= horizon_ms);
        let mut snapshots = track.snapshots.iter();
        let first = snapshots.rposition(|it| {
            it.from_ms <= horizon_ms.min(track.end.marked_ms)
                && !self.lost_snapshots.contains(&it.name)
        });
        let Some(first @ 1..) = first else {
            return;
        };
        track.snapshots.drain(..first);
        let (place, from_ms) = (track.snapshots[0].place, track.snapshots[0].from_ms);
        track.first_segment = place.segment;
        let mut claims = track.claims.iter();
        let holding =
            claims.rposition(|it| it.place.offset < place.offset && it.after_ms < from_ms);
        track.claims.drain(..holding.unwrap_or(0));
        track
            .untimed
            .retain(|span| span.until_ms.is_none_or(|until_ms| until_ms >= from_ms));
        track
            .rewinds
            .retain(|rewind| rewind.segment > place.segment);
    }
}

impl Archive {
    /// Deletes the objects that a catalogue does not need, and returns their number. Snapshots that were begun from `open_segment` on
    /// may be unfinished, and stay. So does each name that an archiver would not have made.
    pub fn sweep(&self, catalogue: &Catalogue, open_segment: u64) -> io::Result<usize> {
        let mut count = 0;
        let mut sweep = |folder: &str, is_needless: &dyn Fn(&str, u64) -> bool| {
            let names = self.store.list(folder)?.into_iter();
            let needless: Vec<String> = names
                .map(|name| format!("{folder}/{name}"))
                .filter(|name| segment_in(name).is_some_and(|number| is_needless(name, number)))
                .collect();
            count += needless.len();
            self.store.delete(&needless)
        };
        let needed = catalogue.snapshots();
        sweep(SNAPSHOTS, &|name, segment| {
            segment < open_segment && !needed.contains_key(name)
        })?;
        let first = catalogue.first_segment;
        for folder in self.store.list(LOG)? {
            if (folder.parse::<u64>()).is_ok_and(|number| number <= first / FOLDER_SEGMENTS) {
                sweep(&format!("{LOG}/{folder}"), &|_, segment| segment < first)?;
            }
        }
        Ok(count)
    }
}
