//! Copying the file of a pool that no process has open.

use super::in_place;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

const PIECE_BYTES: u64 = 1 << 20;

/// Copies the pool in `from` to the empty file `to`, and syncs that. Holes stay holes; opening the copy fills those that are in use.
/// The copy keeps the time of the last change, by which a start compares a pool with other files.
pub fn copy(from: &File, to: &File) -> io::Result<()> {
    let found = from.metadata()?;
    in_place::keep(to);
    to.set_len(found.len())?;
    let (mut piece, mut at) = (vec![0; PIECE_BYTES as usize], 0);
    loop {
        at = match seek(from, SeekFrom::Data(at)) {
            Err(Errno::NXIO) => break,
            data => data?,
        };
        let hole = seek(from, SeekFrom::Hole(at))?;
        while at < hole {
            let piece = &mut piece[..PIECE_BYTES.min(hole - at) as usize];
            from.read_exact_at(piece, at)?;
            to.write_all_at(piece, at)?;
            at += piece.len() as u64;
        }
    }
    to.set_modified(found.modified()?)?;
    to.sync_all()
}
