//! The objects that a reader has found missing or damaged. They are laid over its catalogue, so that its plans avoid them.

use crate::catalogue::{Catalogue, End, Hole, Track};
use crate::log::{FOLDER_SEGMENTS, LOG, Log, SNAPSHOTS, segment_name};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// Whether an error is of the object itself, and not of the way to it.
pub fn is_loss(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData)
}

#[derive(Clone, Debug, Default)]
pub struct Losses {
    /// The cause of each, by its name.
    snapshots: BTreeMap<String, String>,
    /// By the number of their first segment.
    segments: BTreeMap<u64, LostSegments>,
}

#[derive(Clone, Debug)]
struct LostSegments {
    last: u64,
    /// The ends of the tracks before them, as far as they are known.
    ends: BTreeMap<u32, End>,
    cause: String,
}

impl Losses {
    pub fn count(&self) -> usize {
        self.snapshots.len() + self.segments.len()
    }

    /// The causes, for the objects that a catalogue still needs.
    pub fn causes(&self, catalogue: &Catalogue) -> Vec<String> {
        let needed = catalogue.snapshots();
        let snapshots = self
            .snapshots
            .iter()
            .filter(|(name, _)| needed.contains_key(name.as_str()));
        let segments = self.segments.values().filter(|lost| {
            catalogue.tracks().flat_map(Track::versions).any(|track| {
                let first = track.snapshots.first();
                first.is_some_and(|first| first.place.segment <= lost.last)
                    && (lost.ends.get(&track.id)).is_none_or(|end| end.offset < track.end.offset)
            })
        });
        let snapshots = snapshots.map(|(_, cause)| cause.clone());
        snapshots
            .chain(segments.map(|lost| lost.cause.clone()))
            .collect()
    }

    pub fn has_segment(&self, number: u64) -> bool {
        self.segments
            .range(..=number)
            .any(|(_, lost)| number <= lost.last)
    }

    pub(crate) fn lay_over(&self, catalogue: &mut Catalogue) {
        if self.count() > 0 {
            catalogue
                .tracks_mut()
                .for_each(|track| self.lay_over_track(track));
        }
    }

    fn lay_over_track(&self, track: &mut Track) {
        for snapshot in &mut track.snapshots {
            snapshot.is_lost = self.snapshots.contains_key(&snapshot.name);
        }
        let mut after_ms = 0;
        let hole = |lost: &LostSegments| {
            after_ms = after_ms.max(lost.ends.get(&track.id).map_or(0, |end| end.marked_ms));
            Hole {
                segment: lost.last,
                after_ms,
            }
        };
        track.holes = self.segments.values().map(hole).collect();
        for branch in &mut track.branches {
            self.lay_over_track(&mut branch.track);
        }
    }
}

impl Log {
    pub fn lose_snapshot(&mut self, name: &str, cause: String) {
        let state = Arc::make_mut(&mut self.state);
        state
            .losses
            .snapshots
            .entry(name.to_owned())
            .or_insert(cause);
        state.losses.lay_over(&mut state.catalogue);
    }

    pub(crate) fn lose_segments(&mut self, first: u64, last: u64, cause: String) {
        let ends = first
            .checked_sub(1)
            .and_then(|before| self.ends_after(before).ok());
        let state = Arc::make_mut(&mut self.state);
        let lost = LostSegments {
            last,
            ends: ends.unwrap_or_default(),
            cause,
        };
        let known = state.losses.segments.entry(first).or_insert(lost);
        known.last = known.last.max(last);
        state.losses.lay_over(&mut state.catalogue);
    }

    /// Lists the store, and notes the objects that are missing.
    pub fn find_missing(&mut self) -> io::Result<()> {
        let (state, store) = (self.state.clone(), self.archive.store.clone());
        let names = store.list(SNAPSHOTS)?.into_iter();
        let present: BTreeSet<String> = names.map(|name| format!("{SNAPSHOTS}/{name}")).collect();
        for name in state
            .catalogue
            .snapshots()
            .into_keys()
            .filter(|name| !present.contains(*name))
        {
            self.lose_snapshot(name, format!("{} is missing", store.locate(name)));
        }
        let mut next = state.catalogue.first_segment;
        for folder in store.list(LOG)? {
            if !(folder.parse::<u64>()).is_ok_and(|number| number >= next / FOLDER_SEGMENTS) {
                continue;
            }
            for number in self.archive.segments_in(&folder)? {
                if (next + 1..=state.head).contains(&number) {
                    let first = store.locate(&segment_name(next));
                    let cause = match number - next {
                        1 => format!("{first} is missing"),
                        count => format!("{count} segments from {first} on are missing"),
                    };
                    self.lose_segments(next, number - 1, cause);
                }
                next = next.max(number + 1);
            }
        }
        Ok(())
    }
}
