//! Writing what can still be read of a damaged pool into a snapshot file.

use super::encoder::{Encoder, Spelling};
use super::indexes;
use eagle_base::whole_file::{Draft, sync_folder};
use eagle_core::store::{DATABASES_MAX, Lost, Salvage};
use eagle_rdb::writer::{RdbWriter, Use};
use eagle_rdb::{Compression, Format};
use std::io::{self, BufWriter};
use std::path::Path;

/// What a snapshot of a damaged pool has, and what it lacks.
#[derive(Debug, Default)]
pub struct Salvaged {
    pub keys: u64,
    /// Each with its database.
    pub lost: Vec<(u8, Lost)>,
    pub has_lost_functions: bool,
    /// The databases whose definitions of search indexes are lost, if they had any.
    pub lost_definitions: Vec<u8>,
}

/// Writes the snapshot `path`. Until it is complete, it has another name.
pub fn write(pool: &Salvage, path: &Path, format: Format) -> io::Result<Salvaged> {
    let draft = Draft::create(path.with_added_extension("new"), path, 0o666)?;
    let out = BufWriter::new(draft.file());
    let mut writer = RdbWriter::begin_for(out, format, Compression::Lzf, true)?;
    let (server, release) = format.author();
    writer.note(server, release.as_bytes())?;
    let mut salvaged = Salvaged::default();
    match pool.catalogue() {
        Some(catalogue) => writer.functions(&catalogue)?,
        None => salvaged.has_lost_functions = true,
    }
    for db in 0..DATABASES_MAX as u8 {
        let Some(definitions) = pool.definitions(db) else {
            salvaged.lost_definitions.push(db);
            continue;
        };
        for definition in &definitions {
            writer.note(indexes::INDEX_NOTE, &indexes::note(db, definition))?;
        }
    }
    let encoder = Encoder::new(Spelling::Snapshot, format, Compression::Lzf);
    let (mut buffer, mut written) = (Vec::new(), Ok(()));
    for db in 0..DATABASES_MAX as u8 {
        let mut select = Vec::new();
        encoder.select(&mut select, db);
        let lost = pool.keys(db, |view, entry| {
            buffer.clear();
            let Ok(Some([head, body])) = encoder.whole(&mut buffer, view, db, entry, Use::Unknown)
            else {
                return false;
            };
            if written.is_ok() {
                let parts = [&std::mem::take(&mut select), head, body];
                written = parts.iter().try_for_each(|part| writer.encoded(part));
            }
            salvaged.keys += 1;
            true
        });
        salvaged.lost.extend(lost.into_iter().map(|it| (db, it)));
    }
    written?;
    writer.finish()?.into_inner()?;
    draft.replace()?;
    sync_folder(path)?;
    Ok(salvaged)
}
