//! Who may read the server's files: its user, and its group if the umask allows that.
//!
//! The server [narrows its umask](close_to_others), so every file and folder that it creates is private. The few that other users need
//! are [opened](open_to_others) one by one. A file that replaces another one [takes its mode](Chosen), if the operator has chosen that.

use rustix::fs::Mode;
use std::fs::{self, File, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;
use std::sync::OnceLock;

/// The mode of a new file with data.
pub const PRIVATE: u32 = 0o640;

/// What the server adds to its umask.
const DENIED: u32 = 0o027;

/// The umask that the server was started with.
static GIVEN_UMASK: OnceLock<u32> = OnceLock::new();

/// Makes the files and folders private that this process creates from now on.
pub fn close_to_others() {
    GIVEN_UMASK.get_or_init(|| {
        let umask = |bits: u32| rustix::process::umask(Mode::from_raw_mode(bits)).as_raw_mode();
        let given = umask(0o077);
        umask(given | DENIED);
        given
    });
}

/// Gives a new file without data the mode that it would have got from `mode` and the operator's umask.
pub fn open_to_others(path: &Path, mode: u32) {
    if let Some(umask) = GIVEN_UMASK.get() {
        // Not every file system has permissions.
        let _ = fs::set_permissions(path, Permissions::from_mode(mode & !umask));
    }
}

/// Whether a usual umask (022, 002 or 000) gives this mode. Nobody has chosen such a mode: earlier releases have left it.
fn is_by_default(found: &Metadata) -> bool {
    let all = if found.is_dir() { 0o777 } else { 0o666 };
    [0o022, 0o002, 0]
        .map(|umask| all & !umask)
        .contains(&(found.mode() & 0o777))
}

/// Closes a file or folder to others, unless its mode was chosen. Leaves links alone, because their targets may be anybody's.
pub fn close_if_by_default(path: &Path) {
    if let Ok(found) = path.symlink_metadata()
        && (found.is_dir() || found.is_file() && found.nlink() == 1)
        && is_by_default(&found)
    {
        let _ = fs::set_permissions(path, Permissions::from_mode(found.mode() & 0o7770));
    }
}

/// What the operator may have chosen for a file, and what its successor keeps.
#[derive(Clone, Copy, Debug)]
pub struct Chosen {
    mode: Option<u32>,
    group: u32,
}

impl Chosen {
    /// `None` if there is no such file, or if it is another user's, such as a snapshot that was copied into place.
    pub fn of(path: &Path) -> Option<Chosen> {
        let is_own = |found: &Metadata| {
            found.is_file() && found.uid() == rustix::process::geteuid().as_raw()
        };
        let found = path.metadata().ok().filter(is_own)?;
        Some(Chosen {
            // The server must be able to open its files again.
            mode: (!is_by_default(&found)).then_some(found.mode() & 0o777 | 0o600),
            group: found.gid(),
        })
    }

    /// The mode to create the successor with, so that nobody opens it who should not.
    pub fn first_mode(chosen: Option<Chosen>, usual: u32) -> u32 {
        chosen.and_then(|it| it.mode).map_or(usual, |_| 0o600)
    }

    /// Gives a file this mode and group, as far as the file system and the user's groups allow.
    pub fn apply(self, file: &File) {
        let Ok(found) = file.metadata() else {
            return;
        };
        let has_group = found.gid() == self.group || fchown(file, None, Some(self.group)).is_ok();
        // Another group must not get the rights of the chosen one.
        let mode = self
            .mode
            .map(|mode| if has_group { mode } else { mode & !0o070 });
        if let Some(mode) = mode.filter(|mode| *mode != found.mode() & 0o777) {
            let _ = file.set_permissions(Permissions::from_mode(mode));
        }
    }
}
