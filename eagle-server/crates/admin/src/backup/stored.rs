//! A backup that has been read completely and verified.

use super::folder::{self, PARTIAL};
use super::manifest::{self, Manifest, ShardSnapshot};
use super::origin::{Named, Origin};
use crate::archive::touched::Touched;
use crate::layout::{common_slots, slots_named};
use crate::outcome::{Failure, counted, fail};
use crate::snapshot::{self, Contents, Tally, Wanted};
use crate::waiting;
use eagle_cluster::SlotSet;
use eagle_core::text::human_bytes::human_bytes;
use eagle_core::text::plain::plain;
use eagle_rdb::reader::{Key, Reader, Record};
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
    /// What it is a part of, and which, if it is a single file that lacks other slots.
    pub part: Option<String>,
    /// Only the keys of these slots count.
    pub chosen: SlotSet,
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
    /// Checks the backup in a folder, or a single RDB file, as far as it has `wanted` keys. A backup that lacks wanted slots is rejected,
    /// unless `allows_gaps`.
    pub fn check(path: &Path, allows_gaps: bool, wanted: Wanted<'_>) -> Result<Stored, Failure> {
        let pattern = wanted.pattern;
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
            let file = StoredFile::survey(origin, wanted)?;
            let part = part_of(path, &file, wanted.slots)?;
            let stored = Stored::of_instant(Vec::new(), vec![file], wanted)?;
            return Ok(Stored { part, ..stored });
        }
        let manifest = read_manifest(&named, path)?;
        let gaps = common_slots(&manifest.gaps(), wanted.slots);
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
            .filter(|entry| entry.slots.intersects(wanted.slots))
            .map(|entry| check_file(&named, entry, wanted));
        Ok(Stored {
            files: files.collect::<Result<_, _>>()?,
            taken: Some(manifest.taken),
            gaps,
            part: None,
            chosen: wanted.slots.clone(),
            is_of_one_instant: manifest.is_of_one_instant == Some(true),
            pattern: pattern.map(<[u8]>::to_vec),
            revived_from_ms: None,
        })
    }

    /// Files of one instant that have all wanted slots. `imports` have keys of those slots too, which count unless `files` have them.
    pub fn of_instant(
        imports: Vec<StoredFile>,
        mut files: Vec<StoredFile>,
        Wanted { slots, pattern }: Wanted<'_>,
    ) -> Result<Stored, Failure> {
        for mut import in imports {
            import.yield_to(&files, pattern)?;
            files.push(import);
        }
        Ok(Stored {
            taken: None,
            files,
            gaps: SlotSet::new(),
            part: None,
            chosen: slots.clone(),
            is_of_one_instant: true,
            pattern: pattern.map(<[u8]>::to_vec),
            revived_from_ms: None,
        })
    }

    pub fn contents(&self) -> impl Iterator<Item = &Contents> {
        self.files.iter().map(|file| &file.contents)
    }

    /// Whether only some slots were chosen.
    pub fn is_of_some_slots(&self) -> bool {
        self.chosen != SlotSet::full()
    }

    pub fn is_of_one_instant(&self) -> bool {
        self.is_of_one_instant || self.files.len() == 1
    }

    pub fn keys(&self) -> u64 {
        self.contents().map(|contents| contents.keys).sum()
    }

    /// The number of keys in words. It says so if only some keys were counted.
    pub fn counted_keys(&self) -> String {
        let keys = counted(self.keys(), "key");
        let keys = match self.pattern.as_deref().map(String::from_utf8_lossy) {
            None => keys,
            Some(pattern) if self.keys() == 0 => format!("no key matching '{pattern}'"),
            Some(pattern) => format!("{keys} matching '{pattern}'"),
        };
        match self.is_of_some_slots() {
            true => format!("{keys} in {}", slots_named(&self.chosen)),
            false => keys,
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
        let wholeness = match &self.part {
            Some(part) => format!("is NOT A WHOLE BACKUP, but {part}"),
            None if self.is_of_some_slots() && self.gaps.is_empty() => {
                "has the chosen part".to_owned()
            }
            None => wholeness(&self.gaps),
        };
        format!(
            "{} {}: {} in {}, {}{}.{instant}",
            path.display(),
            wholeness,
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

/// Says what the single file at `path` is, if it has only a part of the slots. Fails if it is known to lack some of the `chosen` ones.
fn part_of(path: &Path, file: &StoredFile, chosen: &SlotSet) -> Result<Option<String>, Failure> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let folder = path.parent().filter(|it| *it != Path::new(""));
    let folder = folder.unwrap_or(Path::new("."));
    let manifest = Named::of(folder)
        .ok()
        .filter(|it| !matches!(it, Named::File(_)));
    let manifest = manifest.and_then(|named| read_manifest(&named, folder).ok());
    let mut entries = manifest.into_iter().flat_map(|it| it.files);
    let Some(entry) = entries.find(|it| it.sha256 == file.contents.sha256) else {
        let is_part = name.contains(".kept-slots-") || folder::is_of_shard(&name);
        return Ok(is_part.then(|| "by its name a file of only some slots".to_owned()));
    };
    let (has, all) = (slots_named(&entry.slots), SlotSet::full());
    if *chosen != all && !entry.slots.contains_all(chosen) {
        return fail(format!(
            "{} has only {has}; name its whole backup",
            path.display()
        ));
    }
    Ok((entry.slots != all).then(|| format!("its file for {has}")))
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
    Wanted { slots, pattern }: Wanted<'_>,
) -> Result<StoredFile, Failure> {
    let origin = folder.file(&entry.name);
    let differs = |how: String| fail(format!("{origin} is damaged or was changed: {how}"));
    let (_, bytes) = origin.open()?;
    if bytes != entry.bytes {
        return differs(format!("it has {bytes} bytes instead of {}", entry.bytes));
    }
    let slots = &common_slots(&entry.slots, slots);
    let file = StoredFile::survey(origin.clone(), Wanted { slots, pattern })?;
    if file.contents.sha256 != entry.sha256 {
        return differs("its SHA-256 differs from the manifest".to_owned());
    }
    if pattern.is_none() && *slots == entry.slots && file.contents.keys != entry.keys {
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
            if let Record::Key(key) = record
                && wanted.has(&key.key)
            {
                visit((key.db, key.key.into_owned()));
            }
            waiting::go_on()
        })
    }

    fn is_superseded(&self, key: &Key<'_>) -> bool {
        self.touched.as_ref().is_some_and(|it| it.has(&key.key))
            || !self.superseded.is_empty() && self.superseded.contains(&(key.db, key.key.to_vec()))
    }

    /// Visits all records but superseded keys. That includes the keys of other slots.
    pub fn read<E: From<Failure>>(
        &self,
        mut visit: impl FnMut(Record<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let unreadable = |error| Failure::from(format!("{}: {error}", self.origin));
        let (input, _) = self.origin.open().map_err(Failure::from)?;
        let mut reader =
            Reader::begin_of(eagle_rdb::Versions::Any, input, self.contents.bytes, true)
                .map_err(unreadable)?;
        let mut visit = |record: Record<'_>| match record {
            Record::Key(key) if self.is_superseded(&key) => Ok(()),
            record => visit(record),
        };
        while let Some(visited) = reader.next(&mut visit).map_err(unreadable)? {
            visited?;
        }
        Ok(())
    }
}
