//! Finding the append-only files at startup.
//!
//! Redis before version 7 keeps one file, outside the AOF directory. That file becomes the base of a new manifest: the
//! manifest is written first, then the file is moved. A start that finds only the first step done does the second.

use super::manifest::{AofPlace, Manifest, ManifestError};
use eagle_base::whole_file::{disk, sync_folder};
use eagle_core::text::misleading::Misleading;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// Append-only files that were found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FoundFiles {
    pub place: AofPlace,
    pub manifest: Manifest,
    /// When the files were last written or copied into place, in Unix nanoseconds.
    pub changed_at_ns: i64,
}

impl FoundFiles {
    /// Looks for the files. Logs the details of an error, and returns the final line for the caller to log.
    pub fn look(place: &AofPlace) -> Result<Option<FoundFiles>, String> {
        let manifest = Manifest::read(place).map_err(|error| told(&error))?;
        let mut manifest = manifest.unwrap_or_default();
        let changed_at_ns = changed_at_ns(place, &manifest);
        if is_to_be_moved(place, &manifest) {
            manifest = Manifest::of_single(place);
            let name = place.single_name().display();
            move_single(place, &manifest).map_err(|error| {
                format!(
                    "Error trying to move the old AOF file {name} into dir {}: {error}",
                    place.folder().display()
                )
            })?;
            tracing::info!(
                "Successfully migrated an old-style AOF file ({name}) into the AOF directory ({}).",
                place.folder().display()
            );
        }
        Ok((!manifest.is_empty()).then(|| FoundFiles {
            place: place.clone(),
            manifest,
            changed_at_ns,
        }))
    }
}

/// Logs the details of a manifest error, and returns the final line for the caller to log.
fn told(error: &ManifestError) -> String {
    if let ManifestError::Invalid { line, .. } = error {
        tracing::warn!("*** FATAL AOF MANIFEST FILE ERROR ***");
        if let Some((number, text)) = line {
            tracing::warn!("Reading the manifest file, at line {number}");
            tracing::warn!(">>> '{text}'");
            if let Some(found) = Misleading::first_in(text.as_bytes()) {
                tracing::warn!("In that line, {found}");
            }
        }
    }
    error.to_string()
}

/// Converts a time to nanoseconds.
pub fn ns(s: i64, ns: i64) -> i64 {
    s.saturating_mul(1_000_000_000).saturating_add(ns)
}

/// When a file was last changed or copied here. This uses ctime: a copy may keep the original's mtime, but not its
/// ctime.
fn changed_at_ns(place: &AofPlace, manifest: &Manifest) -> i64 {
    let parts = manifest.live().map(|part| place.path_of(&part.name));
    let paths = [place.manifest(), place.single()].into_iter().chain(parts);
    let changed_at_ns = |path: PathBuf| {
        fs::metadata(path)
            .map(|file| ns(file.ctime(), file.ctime_nsec()))
            .ok()
    };
    paths.filter_map(changed_at_ns).max().unwrap_or(0)
}

/// Whether the single file of an older version exists and must be moved.
fn is_to_be_moved(place: &AofPlace, manifest: &Manifest) -> bool {
    let is_begun = || {
        let base = manifest.base.as_ref();
        manifest.increments.is_empty()
            && base.is_some_and(|base| base.name == place.single_name())
            && !place.path_of(place.single_name()).exists()
    };
    place.single().is_file() && (manifest.is_empty() || is_begun())
}

fn move_single(place: &AofPlace, manifest: &Manifest) -> io::Result<()> {
    place.create_folder()?;
    manifest.write(place)?;
    let target = place.path_of(place.single_name());
    disk::rename(&place.single(), &target)?;
    sync_folder(&target)?;
    sync_folder(&place.single())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_an_older_version_becomes_the_base() {
        let folder = tempfile::tempdir().unwrap();
        let place = AofPlace::new(folder.path(), "files", "aof");
        assert_eq!(FoundFiles::look(&place).unwrap(), None);
        fs::write(place.single(), "old").unwrap();
        // In the second case the manifest was written, but the file not moved yet.
        for is_begun in [false, true] {
            if is_begun {
                fs::rename(place.path_of(place.single_name()), place.single()).unwrap();
            }
            let found = FoundFiles::look(&place).unwrap().unwrap();
            assert_eq!(found.manifest, Manifest::of_single(&place));
            assert!(!place.single().exists());
            let moved = fs::read(place.path_of(place.single_name())).unwrap();
            assert_eq!(moved, b"old");
        }
        // With a complete manifest, another single file is left alone.
        fs::write(place.single(), "another").unwrap();
        assert!(FoundFiles::look(&place).unwrap().is_some());
        assert_eq!(fs::read(place.single()).unwrap(), b"another");
    }
}
