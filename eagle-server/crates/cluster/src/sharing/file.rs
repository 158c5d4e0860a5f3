//! The file of a catalogue: `MAGIC`, the entries, and their XXH3 in eight big-endian bytes.

use super::{Catalogue, read_entries};
use eagle_base::whole_file::{Draft, sync_folder};
use std::io::{self, Write};
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

const MAGIC: &[u8] = b"EAGLESHARED1";

/// A missing file counts as empty. `content` names the entries in an error.
pub fn read(path: &Path, content: &str) -> Result<Catalogue, String> {
    let shown = path.display();
    match std::fs::read(path) {
        Ok(bytes) => parse(&bytes).ok_or_else(|| {
            format!("{shown} is damaged. Remove it, and this node gets the {content} from the other nodes")
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Catalogue::default()),
        Err(error) => Err(format!("Can't read {shown}: {error}")),
    }
}

fn parse(bytes: &[u8]) -> Option<Catalogue> {
    let (entries, sum) = bytes.strip_prefix(MAGIC)?.split_last_chunk::<8>()?;
    read_entries(entries).filter(|_| xxh3_64(entries).to_be_bytes() == *sum)
}

/// Replaces the file durably.
pub fn write(path: &Path, entries: &[u8]) -> io::Result<()> {
    let mut draft = Draft::create(path.with_added_extension("tmp"), path, 0o600)?;
    draft.write_all(&[MAGIC, entries, &xxh3_64(entries).to_be_bytes()].concat())?;
    draft.replace()?;
    sync_folder(path)
}
