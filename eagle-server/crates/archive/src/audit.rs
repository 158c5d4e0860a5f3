//! The archiver's repeated check of the objects that the latest instant needs.
//!
//! It lists them, and reads one again if its length or its date has changed. In a directory it also reads each new one. A bucket has
//! checked those on their arrival, and bills for reading.

use crate::catalogue::{Snapshot, Track};
use crate::log::{Archive, FOLDER_SEGMENTS, LOG, SNAPSHOTS, segment_name};
use crate::losses::is_loss;
use crate::segment::State;
use crate::store::Stamp;
use crate::timeline::SILENCE_MS;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read};

/// The objects that audits have found lost.
#[derive(Clone, Default)]
pub struct Damage {
    pub snapshots: BTreeSet<String>,
    last_segment: Option<u64>,
}

impl Damage {
    /// Whether a track needs a new snapshot.
    pub fn affects(&self, track: &Track) -> bool {
        track.snapshots.last().is_some_and(|last| self.spoils(last))
    }

    /// Whether a snapshot or a segment behind it is lost.
    pub fn spoils(&self, snapshot: &Snapshot) -> bool {
        self.snapshots.contains(&snapshot.name) || Some(snapshot.place.segment) <= self.last_segment
    }
}

#[derive(Default)]
pub struct Audit {
    pub damage: Damage,
    /// The objects that were whole at the last audit.
    whole: BTreeMap<String, Stamp>,
}

impl Audit {
    /// Returns the cause of the first new loss, if there is one. It fails once `is_stopped` returns true.
    pub fn run(
        &mut self,
        archive: &Archive,
        state: &State,
        is_stopped: fn() -> bool,
    ) -> io::Result<Option<io::Error>> {
        let (store, timeline) = (&archive.store, &state.catalogue.current);
        let named = state.catalogue.snapshots();
        self.damage
            .snapshots
            .retain(|name| named.contains_key(name.as_str()));
        let latest = timeline.last_plan(0..=u64::MAX, |_| true);
        let latest_ms = latest.map_or(0, |plan| plan.instant_ms);
        let is_needed = |track: &&Track| {
            !self.damage.affects(track)
                && track.end.marked_ms.saturating_add(SILENCE_MS) >= latest_ms
        };
        let tracks = timeline.tracks.iter().filter(is_needed);
        let snapshots: Vec<&Snapshot> = tracks.filter_map(|track| track.snapshots.last()).collect();
        let Some(first) = snapshots.iter().map(|it| it.place.segment).min() else {
            return Ok(None);
        };
        let mut present = store.stamps(SNAPSHOTS)?;
        for folder in first / FOLDER_SEGMENTS..=state.head / FOLDER_SEGMENTS {
            present.extend(store.stamps(&format!("{LOG}/{folder:08}"))?);
        }
        let go_on = || match is_stopped() {
            true => Err(io::Error::other("interrupted")),
            false => Ok(()),
        };
        let (mut whole, mut cause) = (BTreeMap::new(), None);
        let mut is_lost = |name: &str, read: &dyn Fn() -> io::Result<()>| {
            go_on()?;
            let checked = match (present.get(name), self.whole.get(name)) {
                (None, _) => Err(store.at(name)(ErrorKind::NotFound.into())),
                (Some(stamp), Some(known)) if stamp == known => Ok(*stamp),
                (Some(stamp), None) if store.is_bucket() => Ok(*stamp),
                (Some(stamp), _) => read().map(|()| *stamp),
            };
            match checked {
                Ok(stamp) => _ = whole.insert(name.to_owned(), stamp),
                Err(error) if is_loss(&error) => _ = cause.get_or_insert(error),
                Err(error) => return Err(error),
            }
            Ok(!whole.contains_key(name))
        };
        let mut damage = self.damage.clone();
        for snapshot in snapshots {
            let read = || {
                let mut rdb = archive.open_snapshot(snapshot)?;
                let mut next = || io::copy(&mut rdb.by_ref().take(16 << 20), &mut io::sink());
                while next().map_err(store.at(&snapshot.name))? > 0 {
                    go_on()?;
                }
                Ok(())
            };
            if is_lost(&snapshot.name, &read)? {
                damage.snapshots.insert(snapshot.name.clone());
            }
        }
        for number in first..=state.head {
            let read = || archive.segment(number, Some(&state.archive)).map(drop);
            if is_lost(&segment_name(number), &read)? {
                damage.last_segment = Some(number);
            }
        }
        (self.whole, self.damage) = (whole, damage);
        Ok(cause)
    }
}
