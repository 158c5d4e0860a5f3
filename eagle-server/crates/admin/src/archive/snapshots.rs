//! The snapshots of the tracks. Each goes from its primary to the store without touching a disk, and is checked on the way.

use super::run::Archiver;
use super::times::log;
use crate::address::Address;
use crate::outcome::{Failure, counted, fail, warn};
use crate::peer::Peer;
use crate::snapshot::{self, Tally};
use crate::waiting;
use eagle_archive::catalogue::{Place, Snapshot};
use eagle_archive::log::snapshot_name;
use eagle_cluster::SlotSet;
use eagle_cluster::marks::{INSTANT_MS, instant_of};
use eagle_core::text::human_bytes::human_bytes;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

const AT_ONCE_MAX: usize = 4;
/// After a failure, the pause doubles from a second up to this.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// When one node is asked for snapshots.
#[derive(Default)]
pub(super) struct Schedule<'s> {
    /// Its result says whether the snapshot was added.
    running: Option<ScopedJoinHandle<'s, bool>>,
    pause: Duration,
    not_before: Option<Instant>,
}

impl<'s> Schedule<'s> {
    pub fn has_failed(&self) -> bool {
        !self.pause.is_zero()
    }

    pub fn start_if_due(
        &mut self,
        archiver: &'s Archiver<'s>,
        track: u32,
        address: &Address,
        scope: &'s Scope<'s, '_>,
    ) {
        if let Some(ended) = self.running.take_if(|thread| thread.is_finished()) {
            self.pause = match ended.join() {
                Ok(true) => Duration::ZERO,
                _ => (2 * self.pause).clamp(Duration::from_secs(1), PAUSE_MAX),
            };
            self.not_before = Some(Instant::now() + self.pause);
        }
        let is_paused = self.not_before.is_some_and(|at| Instant::now() < at);
        if self.running.is_some() || is_paused || !archiver.is_storing.load(Relaxed) {
            return;
        }
        let recorder = archiver.recorder.lock();
        let is_due = recorder.catalogue().track(track).is_some_and(|track| {
            // Both times are by the node's clock.
            let age_ms = |last: &Snapshot| track.end.marked_ms.saturating_sub(last.from_ms);
            let is_old = (track.snapshots.last())
                .is_none_or(|last| age_ms(last) >= archiver.options.snapshot_every);
            !track.is_broken && (is_old || archiver.damage.lock().affects(track))
        });
        let mut running = archiver.snapshots.lock();
        if !is_due || running.len() >= AT_ONCE_MAX || running.contains_key(&track) {
            return;
        }
        let (segment, address) = (recorder.next_segment(), address.clone());
        running.insert(track, segment);
        self.running = Some(scope.spawn(move || {
            let taken = take(archiver, track, segment, &address);
            archiver.snapshots.lock().remove(&track);
            match &taken {
                Err(failure) if !waiting::is_signalled() => {
                    warn(&format!(
                        "the snapshot of track {track} has failed: {failure}"
                    ));
                }
                _ => {}
            }
            taken.is_ok()
        }));
    }
}

/// `segment` is being filled now, so no earlier one has the writes after the snapshot.
fn take(
    archiver: &Archiver<'_>,
    track: u32,
    segment: u64,
    address: &Address,
) -> Result<(), Failure> {
    let (archive, name) = (&archiver.archive, snapshot_name(segment, track));
    let mut object = archive.begin_snapshot(&name)?;
    let (cut_ms, contents) = Peer::node(address, &archiver.options.access).with(|client| {
        snapshot::introduce(client)?;
        client.call(&["REPLCONF", "capa", "archive"])?;
        client.send_words(&["SYNC"])?;
        let mut line = Vec::new();
        while line.is_empty() {
            line = snapshot::next_line(client)?;
        }
        let line = String::from_utf8_lossy(&line);
        let cut_ms: u64 = (line.strip_prefix("+AT ").and_then(|ms| ms.parse().ok()))
            .ok_or_else(|| io::Error::other(format!("it gives no snapshot: {line}")))?;
        let contents = snapshot::receive(client, &SlotSet::full(), &mut object, &Tally::default())?;
        Ok((cut_ms, contents))
    })?;
    let finished = object.finish().and_then(|upload| upload.finish());
    finished.map_err(archive.store.at(&name))?;
    let position = &contents.position;
    let snapshot = Snapshot {
        name,
        place: Place {
            segment,
            offset: position.offset,
            db: position.selected,
        },
        from_ms: instant_of(cut_ms) + INSTANT_MS,
        bytes: contents.bytes,
        sha256: contents.sha256.clone(),
        is_lost: false,
    };
    if !(archiver.recorder.lock()).add_snapshot(track, &position.history, snapshot) {
        return fail(format!("{address} was restarted or replaced meanwhile"));
    }
    log(&format!(
        "Track {track} has a new snapshot: {}, {}.",
        counted(contents.keys, "key"),
        human_bytes(contents.bytes)
    ));
    Ok(())
}
