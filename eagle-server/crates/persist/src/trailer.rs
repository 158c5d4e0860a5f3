//! Compares a snapshot file with the checksum at its end, without decoding it.

use eagle_rdb::crc64::Running;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The number of bytes that are read from the file at a time.
const PIECE_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trailer {
    Matches,
    Differs,
    /// The file was written with `rdbchecksum no`.
    Absent,
}

/// Verifies the checksum of `file`. `beat` is called for each piece that is read, and can stop the check by returning an error.
pub fn check(file: &File, mut beat: impl FnMut() -> io::Result<()>) -> io::Result<Trailer> {
    let mut stored = [0; 8];
    let Some(end) = file.metadata()?.len().checked_sub(stored.len() as u64) else {
        return Ok(Trailer::Differs);
    };
    file.read_exact_at(&mut stored, end)?;
    if stored == [0; 8] {
        return Ok(Trailer::Absent);
    }
    let (mut checksum, mut piece) = (Running::default(), Vec::new());
    for at in (0..end).step_by(PIECE_BYTES as usize) {
        piece.resize((end - at).min(PIECE_BYTES) as usize, 0);
        file.read_exact_at(&mut piece, at)?;
        checksum.add(&piece);
        beat()?;
    }
    Ok(match checksum.end() == u64::from_le_bytes(stored) {
        true => Trailer::Matches,
        false => Trailer::Differs,
    })
}
