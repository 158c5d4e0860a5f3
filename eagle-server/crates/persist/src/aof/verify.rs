//! Checks the content of append-only files, without loading them.

use super::content::Checksum;
use super::manifest::{AofPlace, Manifest};
use super::read::{Fault, HEAD_BYTES_MAX, Requests};
use super::sum::{MARK, SECTOR_BYTES};
use crate::load::has_only_notes;
use crate::trailer::{self, Trailer};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Returns true if the server could load the files without finding damage. The last file may have an incomplete end, as after a power cut.
pub fn are_intact(place: &AofPlace, manifest: &Manifest) -> io::Result<bool> {
    let last = manifest.increments.last();
    for part in manifest.live() {
        if !is_intact(&place.path_of(&part.name), last == Some(part))? {
            return Ok(false);
        }
    }
    Ok(!manifest.is_empty())
}

/// Returns true if these are the first append-only files that their server has created, and they contain no keys, functions or write
/// commands.
pub fn are_blank(place: &AofPlace, manifest: &Manifest) -> io::Result<bool> {
    const NO_WRITES: [&[u8]; 3] = [b"ping", b"replconf", b"select"];
    for part in manifest.live() {
        let path = place.path_of(&part.name);
        let file = File::open(&path)?;
        if manifest.base.as_ref() == Some(part) && part.seq > 1 {
            return Ok(false);
        }
        if is_snapshot(&path) {
            match has_only_notes(&file)? {
                true => continue,
                false => return Ok(false),
            }
        }
        let bytes = file.metadata()?.len();
        let mut requests = Requests::new(file, 0, bytes);
        loop {
            let is_no_write =
                |name: &[u8]| NO_WRITES.iter().any(|it| name.eq_ignore_ascii_case(it));
            match requests.advance() {
                Ok(true) if is_no_write(requests.words()[0]) => {}
                Ok(false) => break,
                _ => return Ok(false),
            }
        }
    }
    Ok(true)
}

/// Returns true if the incremental file at `path` is longer than the SELECT with which each such file begins.
pub(crate) fn has_writes(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    File::open(path)?
        .take(SECTOR_BYTES)
        .read_to_end(&mut start)?;
    let line_end = memchr::memchr(b'\n', &start).filter(|_| start.starts_with(MARK));
    Ok((start.len() - line_end.map_or(0, |end| end + 1)) as u64 > HEAD_BYTES_MAX)
}

fn is_snapshot(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "rdb")
}

fn is_intact(path: &Path, may_break_off: bool) -> io::Result<bool> {
    let file = File::open(path)?;
    if is_snapshot(path) {
        return Ok(trailer::check(&file, || Ok(()))? == Trailer::Matches);
    }
    let bytes = file.metadata()?.len();
    let mut requests = Requests::new(file, 0, bytes);
    loop {
        match requests.advance() {
            Ok(true) => {}
            Ok(false) => return Ok(true),
            Err(Fault::Cut | Fault::Hole) => return Ok(may_break_off),
            Err(Fault::Format(..) | Fault::Io(_)) => return Ok(false),
        }
    }
}

/// Describes what the append-only files of the running server should contain at one moment.
pub(super) struct Expected {
    pub place: AofPlace,
    pub manifest: Manifest,
    pub last_bytes: u64,
    /// The checksum of the incremental files.
    pub checksum: Option<Checksum>,
}

impl Expected {
    /// Reads the files, and returns true if they differ from the expected content. A missing file is not a difference, because a rewrite
    /// may have replaced it.
    pub fn differs(&self) -> bool {
        // With `rdbchecksum no`, only the length and the last bytes of a base can be compared, which the caller has done.
        let is_unchanged = |base: &Path| match is_snapshot(base) {
            true => Ok(trailer::check(&File::open(base)?, || Ok(()))? != Trailer::Differs),
            false => is_intact(base, false),
        };
        let is_same = || {
            let (place, manifest) = (&self.place, &self.manifest);
            let base = manifest.base.as_ref().map(|base| place.path_of(&base.name));
            let found = Checksum::read(place, manifest, self.last_bytes)?;
            Ok(self.checksum == Some(found) && base.as_deref().map_or(Ok(true), is_unchanged)?)
        };
        is_same().map_or_else(
            |error: io::Error| error.kind() != io::ErrorKind::NotFound,
            |is_same| !is_same,
        )
    }
}
