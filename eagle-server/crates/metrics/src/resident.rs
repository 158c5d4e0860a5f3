//! The resident memory of this process, from the kernel.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;

/// Figures in bytes. All are zero if they cannot be read.
#[derive(Default)]
pub struct Resident {
    /// With mapped files.
    pub all: u64,
    /// The part that belongs to no file.
    pub anonymous: u64,
    /// The size of the program's code.
    pub code: u64,
}

impl Resident {
    pub fn read() -> Resident {
        Resident::try_read().unwrap_or_default()
    }

    fn try_read() -> Option<Resident> {
        /// The file can stay open, because the kernel generates the text again for each read from offset 0.
        static FILE: OnceLock<File> = OnceLock::new();
        if FILE.get().is_none() {
            // If another thread was faster, its file will do.
            let _ = FILE.set(File::open("/proc/self/statm").ok()?);
        }
        let mut text = [0; 96];
        let len = FILE.get()?.read_at(&mut text, 0).ok()?;
        let mut pages = str::from_utf8(&text[..len]).ok()?.split(' ').skip(1);
        let mut next =
            || Some(pages.next()?.parse::<u64>().ok()? * rustix::param::page_size() as u64);
        let all = next()?;
        Some(Resident {
            all,
            anonymous: all.saturating_sub(next()?),
            code: next()?,
        })
    }
}
