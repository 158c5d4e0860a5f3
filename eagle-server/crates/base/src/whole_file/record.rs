//! Records all changes to the files of a folder, by all threads, in order. This exists only in tests of this crate;
//! elsewhere it compiles to nothing.

use std::fs::File;
use std::io;
use std::path::Path;

/// The change that a system call makes.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(
    not(test),
    expect(dead_code, reason = "only who keeps a record looks at it")
)]
pub enum Change<'a> {
    Folder(&'a Path),
    Create(&'a Path),
    Append(&'a File, &'a [u8]),
    Length(&'a File, u64),
    Rename(&'a Path, &'a Path),
    Remove(&'a Path),
}

/// What is synced.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(
    not(test),
    expect(dead_code, reason = "only who keeps a record looks at it")
)]
pub enum SyncTarget<'a> {
    File(&'a File),
    Folder(&'a Path),
}

#[cfg(test)]
pub use kept::{Fault, Record, Site, Step};
pub use kept::{change, sync};

#[cfg(not(test))]
mod kept {
    use super::{Change, SyncTarget, io};

    #[inline(always)]
    pub fn change<T>(_: Change<'_>, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        act()
    }

    #[inline(always)]
    pub fn sync(_: SyncTarget<'_>, act: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        act()
    }
}

#[cfg(test)]
mod kept {
    use super::{Change, File, Path, SyncTarget, io};
    use parking_lot::Mutex;
    use rustix::io::Errno;
    use std::collections::HashMap;
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::panic::Location;
    use std::path::PathBuf;
    use std::sync::{Arc, Weak};

    /// The place in the source that requested a sync.
    pub type Site = &'static Location<'static>;

    /// One change. Files are identified by numbers, because their names change.
    #[derive(Clone, Debug)]
    pub enum Step {
        Folder(PathBuf),
        Create(PathBuf, u64),
        Write {
            file: u64,
            at: u64,
            bytes: Vec<u8>,
        },
        Length(u64, u64),
        Rename(PathBuf, PathBuf),
        Remove(PathBuf),
        /// A sync has ended. The second field is the number of steps when it began.
        SyncFile(u64, usize, Site),
        SyncFolder(PathBuf, usize, Site),
        /// A mark set by the test.
        Note(u64),
    }

    /// What fails from now on.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Fault {
        Writes(Errno),
        Syncs(Errno),
    }

    #[derive(Default)]
    struct Kept {
        folder: PathBuf,
        steps: Vec<Step>,
        /// The numbers of all named files, by device and inode.
        files: HashMap<(u64, u64), u64>,
        files_made: u64,
        fault: Option<Fault>,
    }

    static RECORDS: Mutex<Vec<Weak<Mutex<Kept>>>> = Mutex::new(Vec::new());

    /// A record of a folder, from its creation until it ends.
    pub struct Record(Arc<Mutex<Kept>>);

    impl Record {
        /// Starts with the present files, all of which count as on disk.
        pub fn begin(folder: &Path) -> Record {
            let mut kept = Kept {
                folder: folder.to_owned(),
                ..Kept::default()
            };
            kept.take_in(folder);
            let kept = Arc::new(Mutex::new(kept));
            RECORDS.lock().push(Arc::downgrade(&kept));
            Record(kept)
        }

        pub fn note(&self, note: u64) {
            self.0.lock().steps.push(Step::Note(note));
        }

        /// Makes calls fail from now on; `None` stops that.
        pub fn fail(&self, fault: Option<Fault>) {
            self.0.lock().fault = fault;
        }

        /// Ends the record. Returns the steps, with names relative to the folder.
        pub fn end(self) -> Vec<Step> {
            std::mem::take(&mut self.0.lock().steps)
        }
    }

    impl Kept {
        /// Records the present content of a folder, as if it were written now.
        fn take_in(&mut self, folder: &Path) {
            let site = Location::caller();
            for entry in fs::read_dir(folder).expect("a folder") {
                let path = entry.expect("readable").path();
                let name = self.name(&path);
                if path.is_dir() {
                    self.steps.push(Step::Folder(name));
                    self.take_in(&path);
                    continue;
                }
                let file = self.make(&path);
                let bytes = fs::read(&path).expect("readable");
                self.steps.push(Step::Create(name, file));
                self.steps.push(Step::Write { file, at: 0, bytes });
                let begun = self.steps.len();
                self.steps.push(Step::SyncFile(file, begun, site));
            }
            let (name, begun) = (self.name(folder), self.steps.len());
            self.steps.push(Step::SyncFolder(name, begun, site));
        }

        fn name(&self, path: &Path) -> PathBuf {
            path.strip_prefix(&self.folder)
                .expect("it is in the folder")
                .to_owned()
        }

        fn make(&mut self, path: &Path) -> u64 {
            self.files_made += 1;
            if let Some(inode) = fs::metadata(path).ok().map(inode) {
                self.files.insert(inode, self.files_made);
            }
            self.files_made
        }

        fn forget(&mut self, path: &Path) {
            if let Ok(found) = fs::metadata(path) {
                self.files.remove(&inode(found));
            }
        }
    }

    fn inode(found: fs::Metadata) -> (u64, u64) {
        (found.dev(), found.ino())
    }

    /// The record to which a path or file belongs, and the file's number.
    fn kept_of(path: Option<&Path>, file: Option<&File>) -> Option<(Arc<Mutex<Kept>>, u64)> {
        let mut records = RECORDS.lock();
        records.retain(|kept| kept.strong_count() > 0);
        let inode = file.and_then(|file| file.metadata().ok()).map(inode);
        records.iter().filter_map(Weak::upgrade).find_map(|kept| {
            let number = {
                let kept = kept.lock();
                match inode {
                    Some(inode) => *kept.files.get(&inode)?,
                    None => path?.starts_with(&kept.folder).then_some(0)?,
                }
            };
            Some((kept, number))
        })
    }

    pub fn change<T>(change: Change<'_>, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let (path, file) = match change {
            Change::Folder(path) | Change::Create(path) | Change::Remove(path) => {
                (Some(path), None)
            }
            Change::Rename(path, _) => (Some(path), None),
            Change::Append(file, _) | Change::Length(file, _) => (None, Some(file)),
        };
        let Some((kept, number)) = kept_of(path, file) else {
            return act();
        };
        let mut kept = kept.lock();
        if let (Some(Fault::Writes(error)), Change::Append(..) | Change::Create(_)) =
            (kept.fault, change)
        {
            return Err(error.into());
        }
        match change {
            Change::Remove(path) | Change::Rename(_, path) => kept.forget(path),
            _ => {}
        }
        let len = || file.map_or(0, |file| file.metadata().map_or(0, |found| found.len()));
        let before = len();
        let outcome = act()?;
        let step = match change {
            Change::Folder(path) => Step::Folder(kept.name(path)),
            Change::Create(path) => {
                let number = kept.make(path);
                Step::Create(kept.name(path), number)
            }
            Change::Append(_, bytes) => Step::Write {
                file: number,
                at: before,
                bytes: bytes[..(len() - before) as usize].to_vec(),
            },
            Change::Length(_, len) => Step::Length(number, len),
            Change::Rename(from, to) => Step::Rename(kept.name(from), kept.name(to)),
            Change::Remove(path) => Step::Remove(kept.name(path)),
        };
        kept.steps.push(step);
        Ok(outcome)
    }

    #[track_caller]
    pub fn sync(target: SyncTarget<'_>, act: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let site = Location::caller();
        let found = match target {
            SyncTarget::File(file) => kept_of(None, Some(file)),
            SyncTarget::Folder(path) => kept_of(Some(path), None),
        };
        let Some((kept, number)) = found else {
            return act();
        };
        let begun = {
            let kept = kept.lock();
            if let Some(Fault::Syncs(error)) = kept.fault {
                return Err(error.into());
            }
            kept.steps.len()
        };
        // Other threads can continue meanwhile, so the record is not locked.
        act()?;
        let mut kept = kept.lock();
        let step = match target {
            SyncTarget::File(_) => Step::SyncFile(number, begun, site),
            SyncTarget::Folder(path) => Step::SyncFolder(kept.name(path), begun, site),
        };
        kept.steps.push(step);
        Ok(())
    }
}
