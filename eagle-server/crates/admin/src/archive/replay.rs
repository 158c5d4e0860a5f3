//! Rebuilds the data of an instant as a backup.
//!
//! Each track of the instant gets a [private server](super::scratch), which loads the track's snapshot and runs its stream. So the
//! server has exactly what the track's primary had, whatever flushes, moves and commands over several keys came in between. The keys
//! of the track's slots then go into a file. Where it is safe, the server gets only the keys that [the stream touches](super::touched).

use super::Classify;
use super::applier::{Applier, Refusal};
use super::choice::Point;
use super::inspect::read_showing;
use super::scratch::Scratch;
use super::times::{LATEST, shown};
use super::touched::Touched;
use crate::backup::{Origin, Stored, StoredFile};
use crate::layout::common_slots;
use crate::outcome::{Failure, warn};
use crate::parallel::in_parallel;
use crate::snapshot::{self, Tally, Wanted};
use crate::waiting;
use eagle_archive::catalogue::Place;
use eagle_archive::cursor::{Cursor, Until};
use eagle_archive::log::{Archive, Log};
use eagle_archive::losses::is_loss;
use eagle_archive::timeline::{Plan, Share};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

/// The data of an instant. The files are deleted when this is dropped.
pub struct Replayed {
    pub stored: Stored,
    /// Where each track goes on after the instant.
    pub places: BTreeMap<u32, Place>,
    /// Slots were moving key by key.
    pub has_imports: bool,
    pub folder: TempDir,
}

/// Whether an instant gets the writes that a later failover has discarded.
#[derive(Clone, Copy)]
pub enum Writes {
    All,
    Surviving,
}

/// If an object turns out to be lost, the instant is planned again without it.
///
/// Only the tracks that have `wanted` slots are read. The files lie under `work_dir`, or else under TMPDIR or /var/tmp: /tmp may be in memory.
pub fn replay(
    log: &mut Log,
    point: Point,
    writes: Writes,
    wanted: Wanted<'_>,
    classify: Classify,
    work_dir: Option<&Path>,
) -> Result<Replayed, Failure> {
    let mut lost = None;
    loop {
        let state = log.state.clone();
        let timeline = state
            .catalogue
            .timeline(point.timeline)
            .map(|timeline| match writes {
                Writes::All => Cow::Borrowed(timeline),
                Writes::Surviving => timeline.surviving(),
            });
        let Some(mut plan) = timeline.as_ref().and_then(|it| it.plan(point.instant_ms)) else {
            return Err(unrestorable(log, point, lost));
        };
        if let Some(failure) = lost {
            warn(&format!("{failure}. An older snapshot is used instead."));
        }
        plan.shares.retain_mut(|share| {
            let had_slots = !share.slots.is_empty() || !share.importing.is_empty();
            share.slots = common_slots(&share.slots, wanted.slots);
            share.importing = common_slots(&share.importing, wanted.slots);
            !had_slots || !share.slots.is_empty() || !share.importing.is_empty()
        });
        match replay_plan(log, &plan, wanted, classify, work_dir) {
            Err(failure) if log.state.losses.count() > state.losses.count() => lost = Some(failure),
            replayed => return replayed,
        }
    }
}

/// Names the cause, and the nearest instants whose objects exist.
fn unrestorable(log: &mut Log, point: Point, lost: Option<Failure>) -> Failure {
    let cause = lost.map_or("the archive no longer has it".to_owned(), |it| {
        it.to_string()
    });
    let mut failure = Failure::from(format!(
        "{} cannot be restored: {cause}",
        shown(point.instant_ms)
    ));
    if log.find_missing().is_ok()
        && let Some(timeline) = log.state.catalogue.timeline(point.timeline)
    {
        let before = timeline.last_plan(0..=point.instant_ms, |_| true);
        let after = timeline.first_plan(point.instant_ms..=LATEST, |_| true);
        for (side, plan) in [("before", before), ("after", after)] {
            if let Some(plan) = plan {
                failure = failure.and(format!(
                    "The nearest instant {side} it is {}.",
                    shown(plan.instant_ms)
                ));
            }
        }
    }
    failure
}

fn replay_plan(
    log: &mut Log,
    plan: &Plan<'_>,
    wanted: Wanted<'_>,
    classify: Classify,
    work_dir: Option<&Path>,
) -> Result<Replayed, Failure> {
    let pattern = wanted.pattern;
    let usual = std::env::var_os("TMPDIR").map_or(PathBuf::from("/var/tmp"), PathBuf::from);
    let parent = work_dir.unwrap_or(&usual);
    let folder = tempfile::Builder::new()
        .prefix("eagledb-replay-")
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
        .tempdir_in(parent)
        .map_err(|error| format!("can't work in {}: {error}", parent.display()))?;
    let folder_of = |share: &Share<'_>| folder.path().join(format!("track-{}", share.track.id));

    let download = |share| download(&log.archive, share, &folder_of(share));
    let downloads = waiting::showing(
        || "Fetching the snapshots".to_owned(),
        || in_parallel(&plan.shares, download),
    );
    for (share, downloaded) in plan.shares.iter().zip(downloads) {
        downloaded?.inspect_err(|error| {
            if is_loss(error) {
                log.lose_snapshot(&share.snapshot.name, error.to_string());
            }
        })?;
    }
    let mut files = Vec::new();
    let touched = waiting::showing(
        || "Finding the keys that have changed".to_owned(),
        || Touched::find(log, plan, classify),
    );
    if let Some(touched) = touched?.map(Arc::new) {
        let divide = |share: &Share<'_>| {
            let (folder, slots) = (folder_of(share), &share.slots);
            let aside = folder.with_extension("snapshot");
            let rest = touched.divide(&folder.join("dump.rdb"), aside, Wanted { slots, pattern });
            rest.map_err(|error| format!("{}: {error}", folder.display()))
        };
        let divided = waiting::showing(
            || "Checking the snapshots".to_owned(),
            || in_parallel(&plan.shares, divide),
        );
        waiting::go_on()?;
        for rest in divided {
            files.extend(rest?);
        }
    }
    let servers = plan.shares.iter().map(|it| Scratch::start(&folder_of(it)));
    let mut servers = servers.collect::<Result<Vec<Scratch>, Failure>>()?;
    waiting::showing(
        || "Loading the snapshots".to_owned(),
        || servers.iter_mut().try_for_each(Scratch::wait_until_loaded),
    )?;
    for share in &plan.shares {
        fs::remove_file(folder_of(share).join("dump.rdb"))?;
    }
    let places = run_streams(log, plan, &servers)?;

    let extract = |(share, server): (&Share<'_>, Scratch)| {
        let path = folder.path().join(format!("track-{}.rdb", share.track.id));
        let files = extract(&server, share, pattern, path).map_err(|it| server.explain(it))?;
        drop(server);
        fs::remove_dir_all(folder_of(share))?;
        Ok::<_, Failure>(files)
    };
    let extracted = waiting::showing(
        || "Collecting the keys".to_owned(),
        || in_parallel(plan.shares.iter().zip(servers), extract),
    );
    let mut imports = Vec::new();
    for pair in extracted {
        let (owned, imported) = pair?;
        files.push(owned);
        imports.extend(imported);
    }
    Ok(Replayed {
        has_imports: !imports.is_empty(),
        stored: Stored::of_instant(imports, files, wanted)?,
        places,
        folder,
    })
}

/// The inner error is that of reading the snapshot.
fn download(
    archive: &Archive,
    share: &Share<'_>,
    folder: &Path,
) -> Result<io::Result<()>, Failure> {
    let mut rdb = match archive.open_snapshot(share.snapshot) {
        Ok(rdb) => rdb,
        Err(error) => return Ok(Err(error)),
    };
    let failed = |error| format!("can't write to {}: {error}", folder.display());
    fs::create_dir(folder).map_err(failed)?;
    let mut file = File::create(folder.join("dump.rdb")).map_err(failed)?;
    let mut piece = vec![0; 1 << 20];
    loop {
        match rdb
            .read(&mut piece)
            .map_err(archive.store.at(&share.snapshot.name))
        {
            Ok(len @ 1..) => file.write_all(&piece[..len]).map_err(failed)?,
            ended => return Ok(ended.map(drop)),
        }
        waiting::go_on()?;
    }
}

fn run_streams(
    log: &mut Log,
    plan: &Plan<'_>,
    servers: &[Scratch],
) -> Result<BTreeMap<u32, Place>, Failure> {
    // The position stays empty, so this key is never stored.
    let key = format!("{:032x}", rand::random::<u128>());
    let connect = |server: &Scratch| Applier::connect(&server.address, &server.access, key.clone());
    let mut appliers = servers.iter().map(connect).collect::<Result<Vec<_>, _>>()?;
    let until = Until::instant(plan.instant_ms);
    let shares = plan.shares.iter();
    let mut readers: Vec<_> = shares
        .map(|share| (share.track, Cursor::at(share.snapshot.place), until))
        .collect();
    let failed = |index: usize, refusal: Refusal| {
        let track = plan.shares[index].track.id;
        let failure = servers[index].explain(refusal.into_failure());
        failure.and(format!("Track {track} cannot be replayed."))
    };
    read_showing("Replaying", log, &mut readers, |index, command| {
        let applier = &mut appliers[index];
        applier.push(command.db, command.encoded);
        match applier.is_full() {
            true => applier.send(Vec::new()).map_err(|it| failed(index, it)),
            false => Ok(()),
        }
    })?;
    for (index, applier) in appliers.iter_mut().enumerate() {
        applier.run(Vec::new()).map_err(|it| failed(index, it))?;
    }
    let places = readers.iter();
    Ok(places.map(|(track, at, _)| (track.id, at.place)).collect())
}

/// Writes the server's snapshot to `path`. Returns the file for the share's own slots, and the same file for its imports.
fn extract(
    server: &Scratch,
    share: &Share<'_>,
    pattern: Option<&[u8]>,
    path: PathBuf,
) -> Result<(StoredFile, Option<StoredFile>), Failure> {
    let mut file = BufWriter::with_capacity(1 << 20, File::create(&path)?);
    let wanted = Wanted {
        slots: &share.slots,
        pattern,
    };
    let contents = snapshot::fetch(&mut server.peer(), wanted, &mut file, &Tally::default())?;
    file.flush()?;
    let origin = Origin::File(path);
    let wanted = Wanted {
        slots: &share.importing,
        pattern,
    };
    let imported =
        (!share.importing.is_empty()).then(|| StoredFile::survey(origin.clone(), wanted));
    let owned = StoredFile::new(origin, share.slots.clone(), contents);
    Ok((owned, imported.transpose()?))
}
