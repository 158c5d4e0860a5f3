//! Detects append-only files that belong to the pool, but are shorter than the pool has recorded.

use super::manifest::{AofPlace, Manifest};
use super::read::{Fault, Requests};
use super::written::noted_bytes;
use eagle_core::store::Keyspace;
use std::fs::File;
use std::io;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LostEnd {
    /// The last file ends in the middle of a request or a transaction. A program that edits or restores the files would not leave them like
    /// that.
    Torn,
    /// The last file ends between two requests. For example, an operator has removed the last requests, or has restored an earlier copy.
    Shortened,
}

/// Returns true if the folder has an incremental file with a higher number than any in the manifest. That happens if the manifest has lost
/// its last lines.
fn has_later_file(place: &AofPlace, manifest: &Manifest) -> bool {
    let last = manifest.increments.last().map(|part| part.seq);
    let number = |name: &str| {
        name.strip_prefix(&format!("{}.", place.name))?
            .strip_suffix(".incr.aof")?
            .parse()
            .ok()
    };
    let entries = place.manifest().with_file_name(".").read_dir();
    let mut entries = entries.into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_str().and_then(number) > last)
}

/// Reads the last append-only file to find out how the files have lost their end. Returns `None` if the files do not belong to the pool, or
/// may contain a request that the pool lacks.
pub fn find(
    keyspace: &Keyspace,
    place: &AofPlace,
    manifest: &Manifest,
) -> io::Result<Option<LostEnd>> {
    let noted = noted_bytes(keyspace, place, manifest)?;
    let (Some(noted), Some(last)) = (noted, manifest.increments.last()) else {
        return Ok(has_later_file(place, manifest).then_some(LostEnd::Shortened));
    };
    let file = File::open(place.path_of(&last.name))?;
    let bytes = file.metadata()?.len();
    let mut requests = Requests::new(file, 0, bytes);
    let (mut complete_bytes, mut in_multi) = (0, false);
    let is_torn = loop {
        match requests.advance() {
            Ok(true) => {}
            Ok(false) => break in_multi,
            Err(Fault::Cut | Fault::Hole) => break true,
            // Do not diagnose a malformed or unreadable file here. The loader will refuse it and report the reason.
            Err(Fault::Format(..) | Fault::Io(_)) => return Ok(None),
        }
        let words = requests.words();
        let is = |name: &[u8]| matches!(words[..], [word] if word.eq_ignore_ascii_case(name));
        in_multi = is(b"multi") || in_multi && !is(b"exec");
        if !in_multi {
            complete_bytes = requests.position();
        }
    };
    Ok(match is_torn {
        true => (complete_bytes <= noted).then_some(LostEnd::Torn),
        false => (bytes < noted).then_some(LostEnd::Shortened),
    })
}
