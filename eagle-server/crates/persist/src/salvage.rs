//! Writing what can still be read of a damaged pool into a snapshot file.

use super::encoder::{Encoder, Spelling};
use super::indexes;
use eagle_base::whole_file::{Draft, sync_folder};
use eagle_core::store::{DATABASES_MAX, KeyInfo, Lost, Remains, Salvage, View};
use eagle_rdb::keyspace::write_remains;
use eagle_rdb::writer::{RdbWriter, Use, write_key_head};
use eagle_rdb::{Compression, Format, function};
use std::io::{self, BufWriter};
use std::path::Path;

/// What a snapshot of a damaged pool has, and what it lacks.
#[derive(Debug, Default)]
pub struct Salvaged {
    pub keys: u64,
    pub omitted: u64,
    /// Each with its database.
    pub lost: Vec<(u8, Lost)>,
    pub has_lost_functions: bool,
    /// The databases whose definitions of search indexes are lost, if they had any.
    pub lost_definitions: Vec<u8>,
}

/// Writes the readable keys of a damaged pool to the snapshot file `path`, except the keys for which `omits` returns true. The data goes to
/// a temporary file, which is renamed when it is complete.
pub fn write(
    pool: &Salvage,
    path: &Path,
    format: Format,
    omits: impl Fn(&[u8]) -> bool,
) -> io::Result<Salvaged> {
    let draft = Draft::create(
        path.with_added_extension("new"),
        path,
        eagle_base::whole_file::access::PRIVATE,
    )?;
    let out = BufWriter::new(draft.file());
    let mut writer = RdbWriter::begin_for(out, format, Compression::Lzf, true)?;
    let (server, release) = format.author();
    writer.note(server, release.as_bytes())?;
    let mut salvaged = Salvaged::default();
    let is_valid = |catalogue: &Vec<u8>| function::each(catalogue, 0).all(|code| code.is_ok());
    match pool.catalogue().filter(is_valid) {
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
        let lost = pool.keys_and_remains(db, |view, entry, remains| {
            if omits(entry.key()) {
                salvaged.omitted += 1;
                return true;
            }
            buffer.clear();
            let encoded = match remains {
                None => (encoder.whole(&mut buffer, view, db, entry, Use::Unknown)).unwrap_or(None),
                Some(remains) => encode_remains(&mut buffer, view, entry, remains, format),
            };
            let Some([head, body]) = encoded else {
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

/// Like [`Encoder::whole`], but for a damaged key: it encodes only the elements that can still be read.
fn encode_remains<'b>(
    buffer: &'b mut Vec<u8>,
    view: &View<'_>,
    entry: &KeyInfo<'_>,
    remains: &Remains<'_>,
    format: Format,
) -> Option<[&'b [u8]; 2]> {
    write_remains(buffer, view, remains, format, Compression::Lzf);
    let (kind, end) = (*buffer.first()?, buffer.len());
    let (key, ttl_at) = (entry.key(), entry.ttl_at());
    write_key_head(buffer, key, ttl_at, Use::Unknown, kind, Compression::Lzf);
    Some([&buffer[end..], &buffer[1..end]])
}
