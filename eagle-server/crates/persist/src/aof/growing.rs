//! The incremental file that is being appended to, and the sync errors that the kernel has reported for it.

use eagle_base::whole_file::disk;
use eagle_core::process::SyncErrors;
use std::fs::File;
use std::io;

/// An open incremental file. It has only one descriptor, so that a sync error cannot be reported to another descriptor
/// instead.
#[derive(Debug)]
pub(super) struct GrowingFile {
    file: File,
    errors: SyncErrors,
}

impl GrowingFile {
    pub fn new(file: File) -> GrowingFile {
        GrowingFile {
            file,
            errors: SyncErrors::default(),
        }
    }

    /// For writing. Sync it with [`GrowingFile::sync`] only.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Syncs the content. Fails for good once a sync has failed.
    #[track_caller]
    pub fn sync(&self) -> io::Result<()> {
        self.errors.record(disk::sync_data(&self.file))
    }

    /// Whether a sync has failed: bytes may be missing on the disk, whatever later syncs say.
    pub fn is_bad(&self) -> bool {
        self.errors.first().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_base::whole_file::record::{Fault, Record};
    use eagle_base::whole_file::testing::folder;
    use rustix::io::Errno;

    /// The kernel reports a sync failure only once, and possibly to another thread than the one that syncs last.
    #[test]
    fn a_later_sync_does_not_make_the_file_whole() {
        let folder = folder();
        let path = folder.path().join("file");
        std::fs::write(&path, "").unwrap();
        let record = Record::begin(folder.path());
        let file = GrowingFile::new(File::options().append(true).open(&path).unwrap());
        file.sync().unwrap();
        assert!(!file.is_bad());
        record.fail(Some(Fault::Syncs(Errno::IO)));
        std::thread::scope(|scope| {
            let other = scope.spawn(|| file.sync().is_err());
            assert!(other.join().unwrap());
        });
        record.fail(None);
        assert!(file.is_bad());
        let told = file.sync().unwrap_err();
        assert_eq!(told.raw_os_error(), Some(Errno::IO.raw_os_error()));
    }
}
