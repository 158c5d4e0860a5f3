//! What a power cut may leave of a folder, computed from a [record](super::record) of the changes to its files.
//!
//! Only what a completed sync covers is certain: a file's bytes and length, or a folder's names, as they were when
//! the sync began. Anything later may be there or not, each part independently:
//!
//! - each page of a file may have its last content, the old one, or something in between, and that for each sector
//!   separately;
//! - the file may have its length after any write, and parts that were never written read as zeros;
//! - each name that was created, changed or removed may be new or old.

use super::record::{Site, Step};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::{Path, PathBuf};

const SECTOR_BYTES: usize = 512;
const PAGE_SECTORS: usize = 8;

/// How much of the unsynced changes survives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keep {
    Nothing,
    Everything,
    /// Random parts.
    Some,
}

/// Random numbers that depend only on the seed.
#[derive(Clone, Debug)]
pub struct Dice(pub u64);

impl Dice {
    /// A number below `bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        // splitmix64
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn is_kept(&mut self, keep: Keep) -> bool {
        match keep {
            Keep::Nothing => false,
            Keep::Everything => true,
            Keep::Some => self.below(2) == 0,
        }
    }
}

/// The content of a folder: subfolders and files, by name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Image {
    pub folders: Vec<PathBuf>,
    pub files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Image {
    /// Writes it into an empty folder.
    pub fn write(&self, into: &Path) {
        for folder in &self.folders {
            fs::create_dir(into.join(folder)).expect("a folder to write to");
        }
        for (name, bytes) in &self.files {
            // A file is missing if its folder is.
            if into.join(name).parent().is_some_and(Path::is_dir) {
                fs::write(into.join(name), bytes).expect("a folder to write to");
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Edit {
    Write(usize, Vec<u8>),
    Length(usize),
}

/// A file's content on disk, and the changes since, each with the number of its step.
#[derive(Clone, Default, Debug)]
struct Content {
    synced: Vec<u8>,
    edits: Vec<(usize, Edit)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FolderEntry {
    Folder,
    File(u64),
}

#[derive(Clone, Debug)]
enum Naming {
    Give(PathBuf, FolderEntry),
    Rename(PathBuf, PathBuf),
    Take(PathBuf),
}

type Names = BTreeMap<PathBuf, FolderEntry>;

/// Goes through a record step by step. Between any two steps, the power may fail.
pub struct Replay<'r> {
    steps: &'r [Step],
    next: usize,
    contents: HashMap<u64, Content>,
    names: Names,
    namings: Vec<(usize, Naming)>,
    /// Ignores the syncs requested at this place in the source.
    muted: Option<Site>,
}

impl<'r> Replay<'r> {
    pub fn new(steps: &'r [Step], muted: Option<Site>) -> Replay<'r> {
        Replay {
            steps,
            next: 0,
            contents: HashMap::new(),
            names: Names::new(),
            namings: Vec::new(),
            muted,
        }
    }

    /// Executes the next step and returns it.
    pub fn step(&mut self) -> Option<&'r Step> {
        let step = self.steps.get(self.next)?;
        let number = self.next;
        self.next += 1;
        let mut edit = |file: &u64, edit| {
            let content = self.contents.entry(*file).or_default();
            content.edits.push((number, edit));
        };
        match step {
            Step::Write { file, at, bytes } => {
                edit(file, Edit::Write(*at as usize, bytes.clone()));
            }
            Step::Length(file, len) => edit(file, Edit::Length(*len as usize)),
            Step::Folder(path) => {
                self.name(number, Naming::Give(path.clone(), FolderEntry::Folder))
            }
            Step::Create(path, file) => {
                self.name(number, Naming::Give(path.clone(), FolderEntry::File(*file)));
            }
            Step::Rename(from, to) => self.name(number, Naming::Rename(from.clone(), to.clone())),
            Step::Remove(path) => self.name(number, Naming::Take(path.clone())),
            Step::SyncFile(_, _, site) | Step::SyncFolder(_, _, site)
                if self.muted == Some(*site) => {}
            Step::SyncFile(file, begun, _) => {
                let content = self.contents.entry(*file).or_default();
                let later = content.edits.partition_point(|(number, _)| number < begun);
                for (_, edit) in content.edits.drain(..later) {
                    edit.apply(&mut content.synced);
                }
            }
            Step::SyncFolder(folder, begun, _) => {
                let names = &mut self.names;
                self.namings.retain(|(number, naming)| {
                    let is_synced = number < begun && naming.is_in(folder);
                    if is_synced {
                        naming.apply(names);
                    }
                    !is_synced
                });
            }
            Step::Note(_) => {}
        }
        Some(step)
    }

    fn name(&mut self, number: usize, naming: Naming) {
        self.namings.push((number, naming));
    }

    /// The folder after a power cut at this point.
    pub fn image(&self, names_kept: Keep, data_kept: Keep, dice: &mut Dice) -> Image {
        let mut names = self.names.clone();
        for (_, naming) in &self.namings {
            if dice.is_kept(names_kept) {
                naming.apply(&mut names);
            }
        }
        let mut image = Image::default();
        for (name, entry) in names {
            match entry {
                FolderEntry::Folder => image.folders.push(name),
                FolderEntry::File(file) => {
                    let content = self.contents.get(&file);
                    let bytes = content.map(|content| content.cut(data_kept, dice));
                    image.files.insert(name, bytes.unwrap_or_default());
                }
            }
        }
        image
    }
}

impl Naming {
    fn is_in(&self, folder: &Path) -> bool {
        let (Naming::Give(path, _) | Naming::Rename(_, path) | Naming::Take(path)) = self;
        path.parent() == Some(folder)
    }

    fn apply(&self, names: &mut Names) {
        match self {
            Naming::Give(path, entry) => drop(names.insert(path.clone(), *entry)),
            Naming::Take(path) => drop(names.remove(path)),
            Naming::Rename(from, to) => {
                // If the first name never reached the disk, the second one cannot refer to the file.
                if let Some(entry) = names.remove(from) {
                    names.insert(to.clone(), entry);
                }
            }
        }
    }
}

impl Edit {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Edit::Length(len) => bytes.resize(*len, 0),
            Edit::Write(at, written) => {
                let end = at + written.len();
                bytes.resize(bytes.len().max(end), 0);
                bytes[*at..end].copy_from_slice(written);
            }
        }
    }
}

impl Content {
    fn cut(&self, keep: Keep, dice: &mut Dice) -> Vec<u8> {
        let mut latest = self.synced.clone();
        let mut lengths = vec![latest.len()];
        for (_, edit) in &self.edits {
            edit.apply(&mut latest);
            lengths.push(latest.len());
        }
        match keep {
            Keep::Nothing => return self.synced.clone(),
            Keep::Everything => return latest,
            Keep::Some => {}
        }
        let len = lengths[dice.below(lengths.len())];
        let mut bytes = self.synced.clone();
        bytes.resize(len, 0);
        // Choose how many of its writes each sector keeps. Each page keeps none, all, or a random number per sector.
        let (mut page, mut page_keeps) = (usize::MAX, Keep::Some);
        for sector in 0..len.div_ceil(SECTOR_BYTES) {
            if sector / PAGE_SECTORS != page {
                page = sector / PAGE_SECTORS;
                page_keeps = [Keep::Nothing, Keep::Everything, Keep::Some][dice.below(3)];
            }
            let range = sector * SECTOR_BYTES..((sector + 1) * SECTOR_BYTES).min(len);
            let touches = |edit: &Edit| match edit {
                Edit::Write(at, written) => *at < range.end && at + written.len() > range.start,
                Edit::Length(_) => false,
            };
            let edits = self.edits.iter().map(|(_, edit)| edit);
            let edits: Vec<&Edit> = edits.filter(|edit| touches(edit)).collect();
            let seen = match page_keeps {
                Keep::Nothing => 0,
                Keep::Everything => edits.len(),
                Keep::Some => dice.below(edits.len() + 1),
            };
            for edit in &edits[..seen] {
                let Edit::Write(at, written) = edit else {
                    continue;
                };
                let (from, to) = (range.start.max(*at), range.end.min(at + written.len()));
                bytes[from..to].copy_from_slice(&written[from - at..to - at]);
            }
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::Record;
    use super::super::{disk, sync_folder};
    use super::*;
    use std::fs::OpenOptions;

    /// The distinct images that many random power cuts leave after `steps`.
    fn left(steps: &[Step], muted: Option<Site>) -> Vec<Image> {
        let mut replay = Replay::new(steps, muted);
        while replay.step().is_some() {}
        let mut dice = Dice(1);
        let image = |_| replay.image(Keep::Some, Keep::Some, &mut dice);
        let mut images: Vec<Image> = (0..200).map(image).collect();
        images.sort_unstable();
        images.dedup();
        images
    }

    #[test]
    fn only_what_was_synced_is_certain() {
        let folder = tempfile::tempdir().unwrap();
        let [a, b] = ["a", "b"].map(|name| folder.path().join(name));
        let record = Record::begin(folder.path());
        let mut options = OpenOptions::new();
        let file = disk::create(options.append(true).create_new(true), &a).unwrap();
        disk::append(&file, b"first").unwrap();
        disk::sync_data(&file).unwrap();
        sync_folder(&a).unwrap();
        disk::append(&file, &[b'x'; 1000]).unwrap();
        disk::rename(&a, &b).unwrap();
        let steps = record.end();
        let images = left(&steps, None);
        let (mut names, mut contents) = (Vec::new(), Vec::new());
        for image in &images {
            let [(name, bytes)] = &image.files.iter().collect::<Vec<_>>()[..] else {
                panic!("it has one name: {image:?}");
            };
            assert!(bytes.starts_with(b"first") && [5, 1005].contains(&bytes.len()));
            names.push(name.to_owned().clone());
            contents.push(&bytes[5..]);
        }
        names.sort_unstable();
        names.dedup();
        assert_eq!(names, [Path::new("a"), Path::new("b")]);
        let has = |first: u8, last: u8| {
            let is =
                |content: &&[u8]| content.first() == Some(&first) && content.last() == Some(&last);
            contents.iter().any(is)
        };
        assert!(
            has(b'x', b'x') && has(0, 0) && has(0, b'x') && has(b'x', 0),
            "it is torn"
        );
        // Without the sync of the folder, the file may be missing.
        let synced = steps.iter().find_map(|step| match step {
            Step::SyncFolder(_, begun, site) if *begun > 1 => Some(*site),
            _ => None,
        });
        let images = left(&steps, synced);
        assert!(images.iter().any(|image| image.files.is_empty()));
    }
}
