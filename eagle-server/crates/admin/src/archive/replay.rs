//! Rebuilds the data of an instant as a backup.
//!
//! Each track of the instant gets a [private server](super::scratch), which loads the track's snapshot and runs its stream. So the
//! server has exactly what the track's primary had, whatever flushes, moves and commands over several keys came in between. The keys
//! of the track's slots then go into a file.

use super::applier::{Applier, Refusal};
use super::inspect::read_showing;
use super::scratch::Scratch;
use super::times::{LATEST, shown};
use crate::backup::{Origin, Stored, StoredFile};
use crate::outcome::{Failure, fail};
use crate::parallel::in_parallel;
use crate::snapshot::{self, Tally, Wanted};
use crate::waiting;
use eagle_archive::catalogue::{Catalogue, Place};
use eagle_archive::cursor::{Cursor, Until};
use eagle_archive::log::{Archive, Log};
use eagle_archive::timeline::{BREAK_MS_MAX, Plan, Share};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The data of an instant. The files are deleted when this is dropped.
pub struct Replayed {
    pub stored: Stored,
    /// Where each track goes on after the instant.
    pub places: BTreeMap<u32, Place>,
    pub folder: TempDir,
}

/// The latest whole instant at or before a time. Fails if that is more than a moment earlier.
pub fn plan_for(catalogue: &Catalogue, time_ms: u64) -> Result<Plan<'_>, Failure> {
    let before = catalogue.last_plan(0..=time_ms, |_| true);
    let after = || catalogue.first_plan(time_ms..=LATEST, |_| true);
    let why = match before {
        Some(plan) if time_ms == LATEST || time_ms - plan.instant_ms <= BREAK_MS_MAX => {
            return Ok(plan);
        }
        Some(before) => match after() {
            Some(after) => format!(
                "the archive has a gap between {} and {}",
                shown(before.instant_ms),
                shown(after.instant_ms)
            ),
            None => format!("the archive ends at {}", shown(before.instant_ms)),
        },
        None => match after() {
            Some(after) => format!("the archive begins at {}", shown(after.instant_ms)),
            None => return fail("the archive has no instant that can be restored"),
        },
    };
    fail(format!("{} cannot be restored: {why}", shown(time_ms)))
}

/// `pattern` chooses among the keys. The files lie under `work_dir`, or else under TMPDIR or /var/tmp: /tmp may be in memory.
pub fn replay(
    log: &mut Log,
    plan: &Plan<'_>,
    pattern: Option<&[u8]>,
    work_dir: Option<&Path>,
) -> Result<Replayed, Failure> {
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
    downloads.into_iter().collect::<Result<(), Failure>>()?;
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
    let (mut files, mut imports) = (Vec::new(), Vec::new());
    for pair in extracted {
        let (owned, imported) = pair?;
        files.push(owned);
        imports.extend(imported);
    }
    Ok(Replayed {
        stored: Stored::of_instant(imports, files, pattern)?,
        places,
        folder,
    })
}

fn download(archive: &Archive, share: &Share<'_>, folder: &Path) -> Result<(), Failure> {
    /// Between two pieces the command can be interrupted.
    const PIECE_BYTES: u64 = 16 << 20;
    let mut rdb = archive.open_snapshot(share.snapshot)?;
    fs::create_dir(folder)?;
    let mut file = BufWriter::with_capacity(1 << 20, File::create(folder.join("dump.rdb"))?);
    let failed = |error: io::Error| {
        let object = archive.store.locate(&share.snapshot.name);
        format!("can't copy {object} to {}: {error}", folder.display())
    };
    while io::copy(&mut io::Read::take(&mut rdb, PIECE_BYTES), &mut file).map_err(failed)? > 0 {
        waiting::go_on()?;
    }
    Ok(file.flush().map_err(failed)?)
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
