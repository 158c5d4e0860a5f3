//! Keeps the way back open for somebody who tries a preset on the files of Redis or Valkey.
//!
//! A preset chooses a dialect whose RDB version most servers cannot read. So the server keeps writing the version of the files that it
//! finds. Its own files then have that version at the next start.

use crate::command::saving;
use eagle_base::config::Config;
use eagle_base::config::topic::preset::Preset;
use eagle_persist::aof::{AofPlace, Manifest};
use eagle_rdb::{VERSION, VERSION_MAX, VERSION_VALKEY};
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The RDB version to write into files in place of the preset's, if there is one. `of_dialect` is the version of the server's dialect.
pub(super) fn to_keep(config: &Config, of_dialect: u16) -> Option<u16> {
    if config.preset.preset == Preset::None || of_dialect != VERSION_MAX {
        return None;
    }
    let place = AofPlace::of(config);
    let base = match Manifest::read(&place) {
        Ok(Some(manifest)) => manifest.base.map(|base| place.path_of(&base.name)),
        _ => Some(place.single()),
    };
    let versions = base.into_iter().chain([saving::file(config)]);
    let mut versions = versions.filter_map(|path| version_of(&path));
    let kept = versions.find_map(|found| match found {
        ..VERSION_MAX => Some(found.max(VERSION)),
        VERSION_VALKEY.. => Some(VERSION_VALKEY),
        _ => None,
    })?;
    tracing::info!(
        "Snapshots and append-only files are written in RDB version {kept}, to suit the files that were found"
    );
    Some(kept)
}

fn version_of(path: &Path) -> Option<u16> {
    let mut signature = [0; 9];
    File::open(path).ok()?.read_exact(&mut signature).ok()?;
    let text = str::from_utf8(&signature).ok()?;
    let digits = text.strip_prefix("REDIS").or(text.strip_prefix("VALKEY"))?;
    digits.parse().ok()
}
