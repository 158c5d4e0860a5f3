//! A backup on disk that has been read completely and verified.

use super::folder::PARTIAL;
use super::manifest::{self, Manifest, ShardSnapshot};
use crate::layout::slots_named;
use crate::outcome::{Failure, counted, fail, percent};
use crate::snapshot::{self, Contents, Tally};
use crate::waiting;
use eagle_cluster::SlotSet;
use eagle_core::text::human_bytes::human_bytes;
use eagle_core::text::plain::plain;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;

/// The largest manifest accepted, far above any real one.
const MANIFEST_BYTES_MAX: u64 = 16 << 20;

pub struct Stored {
    /// When it was taken, if that is known.
    taken: Option<String>,
    pub files: Vec<StoredFile>,
    /// The slots that had no owner when it was taken.
    gaps: SlotSet,
    /// The manifest says that all files show the same instant.
    is_of_one_instant: bool,
}

pub struct StoredFile {
    pub path: PathBuf,
    /// Keys of other slots in the file are not part of the backup.
    pub slots: SlotSet,
    pub contents: Contents,
}

impl Stored {
    /// Checks the backup in a folder, or a single RDB file. A backup that lacks slots is rejected, unless
    /// `allows_gaps`.
    pub fn check(path: &Path, allows_gaps: bool) -> Result<Stored, Failure> {
        if !path.is_dir() {
            if path
                .extension()
                .is_some_and(|ending| *ending == PARTIAL[1..])
            {
                return fail(format!(
                    "{} belongs to a backup that was not finished",
                    path.display()
                ));
            }
            let file = survey(path, &SlotSet::full())?;
            return Ok(Stored {
                taken: None,
                files: vec![file],
                gaps: SlotSet::new(),
                is_of_one_instant: true,
            });
        }
        let manifest = read_manifest(path)?;
        let gaps = manifest.gaps();
        if !gaps.is_empty() && !allows_gaps {
            return fail(format!(
                "{} is NOT WHOLE: it lacks {}, which had no owner when it was taken. --allow-gaps accepts that",
                path.display(),
                slots_named(&gaps)
            ));
        }
        let files = manifest.files.iter().map(|entry| check_file(path, entry));
        Ok(Stored {
            files: files.collect::<Result<_, _>>()?,
            taken: Some(manifest.taken),
            gaps,
            is_of_one_instant: manifest.is_of_one_instant == Some(true),
        })
    }

    pub fn contents(&self) -> impl Iterator<Item = &Contents> {
        self.files.iter().map(|file| &file.contents)
    }

    pub fn is_of_one_instant(&self) -> bool {
        self.is_of_one_instant || self.files.len() == 1
    }

    pub fn keys(&self) -> u64 {
        self.contents().map(|contents| contents.keys).sum()
    }

    /// A sentence that says what was found at `path`.
    pub fn summary(&self, path: &Path) -> String {
        let bytes = self.contents().map(|contents| contents.bytes).sum();
        let taken = self.taken.as_ref().map(|time| format!(", taken {time}"));
        let instant = match self.is_of_one_instant {
            _ if self.files.len() == 1 => "",
            true => " All shards are of one instant.",
            false => " The shards are NOT of one instant.",
        };
        format!(
            "{} {}: {} in {}, {}{}.{instant}",
            path.display(),
            wholeness(&self.gaps),
            counted(self.keys(), "key"),
            counted(self.files.len() as u64, "file"),
            human_bytes(bytes),
            taken.unwrap_or_default()
        )
    }
}

/// `is whole`, or what is missing.
pub fn wholeness(gaps: &SlotSet) -> String {
    match gaps.is_empty() {
        true => "is whole".to_owned(),
        false => format!("LACKS {} that had no owner, and has", slots_named(gaps)),
    }
}

fn read_manifest(folder: &Path) -> Result<Manifest, String> {
    let path = folder.join(manifest::NAME);
    let mut bytes = Vec::new();
    match File::open(&path).and_then(|file| file.take(MANIFEST_BYTES_MAX).read_to_end(&mut bytes)) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(format!(
                "{} has no {}: it is not a backup, or the backup was not finished. For a single RDB file, give the \
                 path of the file",
                folder.display(),
                manifest::NAME
            ));
        }
        Err(error) => return Err(format!("{}: {error}", path.display())),
    }
    let text = plain(&bytes).unwrap_or_default();
    Manifest::parse(&String::from_utf8_lossy(&text))
        .map_err(|why| format!("{}: {why}", path.display()))
}

fn check_file(folder: &Path, entry: &ShardSnapshot) -> Result<StoredFile, Failure> {
    let path = folder.join(&entry.name);
    let differs = |how: String| {
        fail(format!(
            "{} is damaged or was changed: {how}",
            path.display()
        ))
    };
    if let Ok(found) = path.metadata()
        && found.len() != entry.bytes
    {
        return differs(format!(
            "it has {} bytes instead of {}",
            found.len(),
            entry.bytes
        ));
    }
    let file = survey(&path, &entry.slots)?;
    if file.contents.sha256 != entry.sha256 {
        return differs("its SHA-256 differs from the manifest".to_owned());
    }
    if file.contents.keys != entry.keys {
        return differs(format!(
            "it has {} keys of its slots instead of {}",
            file.contents.keys, entry.keys
        ));
    }
    Ok(file)
}

fn survey(path: &Path, slots: &SlotSet) -> Result<StoredFile, Failure> {
    let read = || {
        let file = File::open(path)?;
        let (bytes, tally) = (file.metadata()?.len(), Tally::default());
        let line = || {
            let done = percent(tally.bytes.load(Relaxed), bytes);
            format!("Checking {}: {done}", path.display())
        };
        waiting::showing(line, || {
            snapshot::survey(file, bytes, slots, io::sink(), &tally)
        })
    };
    let contents = read();
    waiting::go_on()?;
    Ok(StoredFile {
        path: path.to_owned(),
        slots: slots.clone(),
        contents: contents.map_err(|error| format!("{}: {error}", path.display()))?,
    })
}
