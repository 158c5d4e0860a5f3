//! Copy-on-write file systems, which write changed data to a new place. There, allocated space does not protect later
//! stores: once the disk is full, they end the process with SIGBUS.

use rustix::fs::{self, IFlags};
use std::fs::File;

const BTRFS: u32 = 0x9123_683e;
const ZFS: u32 = 0x2fc1_2fc1;
const BCACHEFS: u32 = 0xca45_1a4e;
const XFS: u32 = 0x5846_5342;
pub(super) const OVERLAY: u32 = 0x794c_7630;

/// Since this Linux version, btrfs keeps mapped files in place too.
const KEPT_SINCE: (u32, u32) = (6, 16);

/// A file system that moves the data of a file when it is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mover {
    /// It keeps files in place that are marked while they are empty, but this one was not.
    Btrfs,
    /// It keeps a marked file in place only for writes by system calls, not for a mapping.
    OldBtrfs,
    Other,
}

/// Which file system moves the data of this file when it is written; `None` if the data stays in place.
pub fn moved_by(file: &File) -> Option<Mover> {
    match file_system(file)? {
        BTRFS => {
            let is_marked = fs::ioctl_getflags(file).is_ok_and(|is| is.contains(IFlags::NOCOW));
            match is_marked {
                false => Some(Mover::Btrfs),
                true => (release() < KEPT_SINCE).then_some(Mover::OldBtrfs),
            }
        }
        ZFS | BCACHEFS => Some(Mover::Other),
        _ => None,
    }
}

/// The magic number of a file's file system. For overlayfs over btrfs it is that of btrfs: overlayfs reports the figures of the
/// file system that it writes to, and btrfs has no number of inodes.
fn file_system(file: &File) -> Option<u32> {
    let system = fs::fstatfs(file).ok()?;
    // The field's width differs between targets, and the numbers have 32 bits.
    Some(match system.f_type as u32 {
        OVERLAY if system.f_files == 0 && system.f_blocks > 0 => BTRFS,
        magic => magic,
    })
}

/// Whether a file that stays in place may share its blocks with other files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sharing {
    Never,
    /// It may, and can be given blocks of its own again.
    Undoable,
    /// It may, until each block is written.
    Lasting,
}

pub(super) fn sharing(file: &File) -> Sharing {
    match file_system(file) {
        // XFS may be below overlayfs.
        Some(XFS | OVERLAY) => Sharing::Undoable,
        Some(BTRFS) => Sharing::Lasting,
        _ => Sharing::Never,
    }
}

/// The major and minor version of the running kernel.
fn release() -> (u32, u32) {
    let system = rustix::system::uname();
    let release = system.release().to_string_lossy();
    let mut numbers = release.split('.').map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// Makes an empty file stay in place, if its file system supports that.
pub(super) fn keep(file: &File) {
    if moved_by(file) == Some(Mover::Btrfs)
        && let Ok(flags) = fs::ioctl_getflags(file)
    {
        // If this fails, the data is moved on writes, and the owner is told of that.
        let _ = fs::ioctl_setflags(file, flags | IFlags::NOCOW);
    }
}
