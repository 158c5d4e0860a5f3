//! Compares append-only files with their checksums, without loading them.

use super::content::Checksum;
use super::manifest::{AofPlace, Manifest};
use super::read::{Fault, Requests};
use crate::trailer::{self, Trailer};
use std::fs::File;
use std::io;
use std::path::Path;

/// Whether a start would find no damage in the files. The last one may break off, as after a power cut.
#[doc(hidden)]
pub fn are_intact(place: &AofPlace, manifest: &Manifest) -> io::Result<bool> {
    let last = manifest.increments.last();
    for part in manifest.live() {
        if !is_intact(&place.path_of(&part.name), last == Some(part))? {
            return Ok(false);
        }
    }
    Ok(!manifest.is_empty())
}

fn is_intact(path: &Path, may_break_off: bool) -> io::Result<bool> {
    let file = File::open(path)?;
    if path.extension().is_some_and(|ending| ending == "rdb") {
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

/// The files of a running server at one moment.
pub(super) struct Expected {
    pub place: AofPlace,
    pub manifest: Manifest,
    pub last_bytes: u64,
    /// Of the incremental files.
    pub checksum: Option<Checksum>,
}

impl Expected {
    /// Reads the files. A file that has gone is no difference, as a rewrite may have replaced it.
    pub fn differs(&self) -> bool {
        let is_same =
            || {
                let (place, manifest) = (&self.place, &self.manifest);
                let base = manifest.base.as_ref().map(|base| place.path_of(&base.name));
                let found = Checksum::read(place, manifest, self.last_bytes)?;
                Ok(self.checksum == Some(found)
                    && base.map_or(Ok(true), |it| is_intact(&it, false))?)
            };
        is_same().map_or_else(
            |error: io::Error| error.kind() != io::ErrorKind::NotFound,
            |is_same| !is_same,
        )
    }
}
