//! Whether the files that a start would load have every write of the pool. Only then may they replace a damaged pool.
//!
//! The append-only files do while they are being written. A snapshot does until the next change or load. At a clean shutdown, the
//! pool notes the [`print`] of such files, so that the next start knows it too.

use super::saving;
use crate::node::Node;
use eagle_base::config::Config;
use eagle_base::progress;
use eagle_persist::aof::{AofPlace, Manifest, Mode};
use eagle_persist::load::fingerprint;
use eagle_rdb::Versions;
use eagle_rdb::reader::Reader;
use std::fs::File;
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// The paths of the append-only files, the base first.
fn append_only_files(config: &Config) -> Option<Vec<PathBuf>> {
    let place = AofPlace::of(config);
    let manifest = Manifest::read(&place).ok()??;
    Some(Vec::from_iter(
        manifest.live().map(|part| place.path_of(&part.name)),
    ))
}

/// Identifies the files that a start without a pool would load. It is never 0.
pub(crate) fn print(config: &Config) -> Option<u64> {
    if !config.persistence.appendonly {
        let mut file = File::open(saving::file(config)).ok()?;
        return Some(xxh3_64(&fingerprint(&mut file).ok()?) | 1);
    }
    let mut hash = Xxh3::new();
    for path in append_only_files(config)? {
        hash.update(path.file_name()?.as_encoded_bytes());
        hash.update(&path.metadata().ok()?.len().to_le_bytes());
    }
    Some(hash.digest() | 1)
}

/// Notes that the snapshot file of `config` has all data but the changes that the node counts. `loads` is the node's count of loads
/// when that was so.
pub(crate) fn note_snapshot(node: &Node, config: &Config, loads: u64) {
    let saved = print(config).map(|print| (print, loads));
    *node.services().saved.lock() = saved;
}

/// Whether the files have all writes so far. It waits for the append-only file.
pub(crate) fn have_all_writes(node: &Node) -> bool {
    let (config, log) = (node.config.snapshot(), &node.append_log);
    if config.persistence.appendonly {
        let is_written = log.figures().mode == Mode::On;
        return is_written && log.place() == Some(AofPlace::of(&config)) && log.flush();
    }
    let saved = *node.services().saved.lock();
    let present = || Some((print(&config)?, node.loading.count()));
    node.changes() == 0 && saved.is_some() && saved == present()
}

/// Whether the snapshot, or the base of the append-only files, can be read to its end and matches its checksum. The disk that
/// has damaged a pool may have damaged them too.
pub(crate) fn can_be_read(config: &Config) -> bool {
    if !config.persistence.appendonly {
        return is_whole(&saving::file(config));
    }
    append_only_files(config).is_some_and(|paths| {
        let is_snapshot = |path: &&PathBuf| path.extension().is_some_and(|end| end == "rdb");
        paths.iter().filter(is_snapshot).all(|path| is_whole(path))
    })
}

fn is_whole(snapshot: &Path) -> bool {
    let read = || {
        let file = File::open(snapshot).ok()?;
        let bytes = file.metadata().ok()?.len();
        let mut reader = Reader::begin_of(Versions::Any, file, bytes, true).ok()?;
        while reader.next_any(|_| ()).ok()?.is_some() {
            progress::step();
        }
        Some(())
    };
    read().is_some()
}
