//! A backup that has been read completely and verified.

use super::folder::PARTIAL;
use super::manifest::{self, Manifest, ShardSnapshot};
use super::origin::{Named, Origin};
use crate::archive::touched::Touched;
use crate::layout::slots_named;
use crate::outcome::{Failure, counted, fail};
use crate::snapshot::{self, Contents, Tally, Wanted};
use crate::waiting;
use eagle_cluster::SlotSet;
use eagle_core::text::human_bytes::human_bytes;
use eagle_core::text::plain::plain;
use eagle_rdb::reader::{AnyKey, AnyRecord, Reader};
use std::collections::HashSet;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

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
    /// Only the keys that match count.
    pub pattern: Option<Vec<u8>>,
    /// Keys that have expired since this time get back the life that they had left then.
    pub revived_from_ms: Option<u64>,
}

pub struct StoredFile {
    pub origin: Origin,
    /// Keys of other slots in the file are not part of the backup.
    pub slots: SlotSet,
    pub contents: Contents,
    /// The keys that count from another file instead.
    superseded: HashSet<KeyName>,
    /// So do these, in all databases.
    pub touched: Option<Arc<Touched>>,
}

/// A database and a key.
type KeyName = (u64, Vec<u8>);

impl Stored {
    /// Checks the backup in a folder, or a single RDB file. A backup that lacks slots is rejected, unless
    /// `allows_gaps`.
    pub fn check(
        path: &Path,
        allows_gaps: bool,
        pattern: Option<&[u8]>,
    ) -> Result<Stored, Failure> {
        let named = Named::of(path)?;
        if let Named::File(origin) = named {
            if path
                .extension()
                .is_some_and(|ending| *ending == PARTIAL[1..])
            {
                return fail(format!(
                    "{} belongs to a backup that was not finished",
                    path.display()
                ));
            }
            let slots = &SlotSet::full();
            let file = StoredFile::survey(origin, Wanted { slots, pattern })?;
            return Stored::of_instant(Vec::new(), vec![file], pattern);
        }
        let manifest = read_manifest(&named, path)?;
        let gaps = manifest.gaps();
        if !gaps.is_empty() && !allows_gaps {
            return fail(format!(
                "{} is NOT WHOLE: it lacks {}, which had no owner when it was taken. --allow-gaps accepts that",
                path.display(),
                slots_named(&gaps)
            ));
        }
        let files = manifest
            .files
            .iter()
            .map(|entry| check_file(&named, entry, pattern));
        Ok(Stored {
            files: files.collect::<Result<_, _>>()?,
            taken: Some(manifest.taken),
            gaps,
            is_of_one_instant: manifest.is_of_one_instant == Some(true),
            pattern: pattern.map(<[u8]>::to_vec),
            revived_from_ms: None,
        })
    }

    /// Files of one instant that have all slots. `imports` have keys of those slots too, which count unless `files` have them.
    pub fn of_instant(
        imports: Vec<StoredFile>,
        mut files: Vec<StoredFile>,
        pattern: Option<&[u8]>,
    ) -> Result<Stored, Failure> {
        for mut import in imports {
            import.yield_to(&files, pattern)?;
            files.push(import);
        }
        Ok(Stored {
            taken: None,
            files,
            gaps: SlotSet::new(),
            is_of_one_instant: true,
            pattern: pattern.map(<[u8]>::to_vec),
            revived_from_ms: None,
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

    /// The number of keys in words. With a pattern, it says that only those that match were counted.
    pub fn counted_keys(&self) -> String {
        let keys = counted(self.keys(), "key");
        match self.pattern.as_deref().map(String::from_utf8_lossy) {
            None => keys,
            Some(pattern) if self.keys() == 0 => format!("no key matching '{pattern}'"),
            Some(pattern) => format!("{keys} matching '{pattern}'"),
        }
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
            self.counted_keys(),
            counted(self.files.len() as u64, "file"),
            human_bytes(bytes),
            taken.unwrap_or_default()
        )
    }
}

/// Returns the end of a message about a backup: `is complete` if `gaps` is empty, and otherwise a description of the missing slots.
pub fn wholeness(gaps: &SlotSet) -> String {
    match gaps.is_empty() {
        true => "is complete".to_owned(),
        false => format!("LACKS {} that had no owner, and has", slots_named(gaps)),
    }
}

fn read_manifest(folder: &Named, location: &Path) -> Result<Manifest, Failure> {
    let (origin, location) = (folder.file(manifest::NAME), location.display());
    let file = match origin.open() {
        Ok((file, _)) => file,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
        Err(_) if folder.is_archive() => {
            return fail(format!(
                "{location} is an archive: restore it with --at TIME or --at latest, and check it with `archive verify`"
            ));
        }
        Err(_) => {
            return fail(format!(
                "{location} has no {}: it is not a backup, or the backup was not finished. For a single RDB file, give the \
                 path of the file",
                manifest::NAME
            ));
        }
    };
    let mut bytes = Vec::new();
    let read = file.take(MANIFEST_BYTES_MAX).read_to_end(&mut bytes);
    read.map_err(|error| format!("{origin}: {error}"))?;
    let text = plain(&bytes).unwrap_or_default();
    Manifest::parse(&String::from_utf8_lossy(&text)).or_else(|why| fail(format!("{origin}: {why}")))
}

fn check_file(
    folder: &Named,
    entry: &ShardSnapshot,
    pattern: Option<&[u8]>,
) -> Result<StoredFile, Failure> {
    let origin = folder.file(&entry.name);
    let differs = |how: String| fail(format!("{origin} is damaged or was changed: {how}"));
    let (_, bytes) = origin.open()?;
    if bytes != entry.bytes {
        return differs(format!("it has {bytes} bytes instead of {}", entry.bytes));
    }
    let slots = &entry.slots;
    let file = StoredFile::survey(origin.clone(), Wanted { slots, pattern })?;
    if file.contents.sha256 != entry.sha256 {
        return differs("its SHA-256 differs from the manifest".to_owned());
    }
    if pattern.is_none() && file.contents.keys != entry.keys {
        return differs(format!(
            "it has {} keys of its slots instead of {}",
            file.contents.keys, entry.keys
        ));
    }
    Ok(file)
}

impl StoredFile {
    pub fn new(origin: Origin, slots: SlotSet, contents: Contents) -> StoredFile {
        StoredFile {
            origin,
            slots,
            contents,
            superseded: HashSet::new(),
            touched: None,
        }
    }

    /// Reads a file through, and checks it.
    pub fn survey(origin: Origin, wanted: Wanted<'_>) -> Result<StoredFile, Failure> {
        let (file, bytes) = origin.open()?;
        let tally = Tally::default();
        let contents = waiting::showing(
            || tally.checking(&origin, bytes),
            || snapshot::survey(file, bytes, wanted, io::sink(), &tally),
        );
        waiting::go_on()?;
        let contents = contents.map_err(|error| format!("{origin}: {error}"))?;
        Ok(StoredFile::new(origin, wanted.slots.clone(), contents))
    }

    /// Leaves out the keys that `others` have too. MIGRATE deletes a key only after the target has stored it.
    fn yield_to(&mut self, others: &[StoredFile], pattern: Option<&[u8]>) -> Result<(), Failure> {
        if self.contents.keys == 0 {
            return Ok(());
        }
        let mut own = HashSet::new();
        self.read_names(pattern, |name| own.extend([name]))?;
        for other in others {
            if self.slots.iter().any(|slot| other.slots.contains(slot)) {
                other.read_names(pattern, |name| self.superseded.extend(own.take(&name)))?;
            }
        }
        self.contents.keys -= self.superseded.len() as u64;
        Ok(())
    }

    /// Visits the keys that count.
    fn read_names(
        &self,
        pattern: Option<&[u8]>,
        mut visit: impl FnMut(KeyName),
    ) -> Result<(), Failure> {
        let slots = &self.slots;
        let wanted = Wanted { slots, pattern };
        self.read(|record| {
            if let AnyRecord::Key(key) = record
                && wanted.has(&key.key)
            {
                visit((key.db, key.key.into_owned()));
            }
            waiting::go_on()
        })
    }

    fn is_superseded(&self, key: &AnyKey<'_>) -> bool {
        self.touched.as_ref().is_some_and(|it| it.has(&key.key))
            || !self.superseded.is_empty() && self.superseded.contains(&(key.db, key.key.to_vec()))
    }

    /// Visits all records but superseded keys. That includes the keys of other slots.
    pub fn read<E: From<Failure>>(
        &self,
        mut visit: impl FnMut(AnyRecord<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let unreadable = |error| Failure::from(format!("{}: {error}", self.origin));
        let (input, _) = self.origin.open().map_err(Failure::from)?;
        let mut reader =
            Reader::begin_of(eagle_rdb::Versions::Any, input, self.contents.bytes, true)
                .map_err(unreadable)?;
        let mut visit = |record: AnyRecord<'_>| match record {
            AnyRecord::Key(key) if self.is_superseded(&key) => Ok(()),
            record => visit(record),
        };
        while let Some(visited) = reader.next_any(&mut visit).map_err(unreadable)? {
            visited?;
        }
        Ok(())
    }
}
