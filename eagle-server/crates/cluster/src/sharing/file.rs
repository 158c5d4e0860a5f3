//! The file of a catalogue. It has one of two forms, with numbers in eight big-endian bytes:
//!
//! ```text
//!   whole   WHOLE | entries | their XXH3
//!   log     LOG | one or more records, each: length of its entries | entries | their XXH3
//! ```
//!
//! The records of a log are merged. A crash may leave the last one unfinished, unless it is the first.

use super::{Catalogue, read_entries};
use eagle_base::whole_file::{Draft, sync_folder};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::xxh3_64;

const WHOLE: &[u8] = b"EAGLESHARED1";
const LOG: &[u8] = b"EAGLESHARED2";

/// A smaller catalogue is always written whole.
const LOG_BYTES_MIN: usize = 32 << 10;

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
    let Some(mut rest) = bytes.strip_prefix(LOG) else {
        return checked(bytes.strip_prefix(WHOLE)?);
    };
    let mut catalogue = checked(take_record(&mut rest)?)?;
    while let Some(record) = take_record(&mut rest) {
        match checked(record) {
            Some(entries) => drop(catalogue.merge_all(&entries)),
            None if rest.iter().all(|byte| *byte == 0) => break,
            None => return None,
        }
    }
    Some(catalogue)
}

/// The entries of the next record, with their checksum.
fn take_record<'b>(rest: &mut &'b [u8]) -> Option<&'b [u8]> {
    let length = u64::from_be_bytes(*rest.split_off(..8)?.first_chunk()?);
    rest.split_off(..usize::try_from(length.checked_add(8)?).ok()?)
}

fn checked(bytes: &[u8]) -> Option<Catalogue> {
    read_entries(unseal(bytes)?)
}

/// The bytes before their checksum, if that is right.
pub(super) fn unseal(bytes: &[u8]) -> Option<&[u8]> {
    let (body, sum) = bytes.split_last_chunk::<8>()?;
    (xxh3_64(body).to_be_bytes() == *sum).then_some(body)
}

fn record(entries: &[u8]) -> Vec<u8> {
    let (length, sum) = (entries.len() as u64, xxh3_64(entries));
    [&length.to_be_bytes(), entries, &sum.to_be_bytes()].concat()
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut draft = Draft::create(path.with_added_extension("tmp"), path, 0o600)?;
    draft.write_all(bytes)?;
    draft.replace()?;
    sync_folder(path)
}

/// Replaces the file durably.
pub fn write(path: &Path, entries: &[u8]) -> io::Result<()> {
    write_sealed(path, WHOLE, entries)
}

pub(super) fn write_sealed(path: &Path, magic: &[u8], body: &[u8]) -> io::Result<()> {
    replace(path, &[magic, body, &xxh3_64(body).to_be_bytes()].concat())
}

/// The file of a catalogue that may be large. A change takes about the time for its own entries.
#[derive(Default)]
pub struct Log {
    pub(super) path: PathBuf,
    /// The bytes that may still be appended.
    room: usize,
}

impl Log {
    pub fn new(path: PathBuf) -> Log {
        Log { path, room: 0 }
    }

    /// Stores a catalogue durably. `changed` has the entries that are new since the last call, if they are known.
    pub fn store(
        &mut self,
        changed: Option<&[u8]>,
        all: impl FnOnce() -> Vec<u8>,
    ) -> io::Result<()> {
        let room = std::mem::take(&mut self.room);
        if let Some(record) = changed.map(record).filter(|record| record.len() <= room)
            && let Ok(mut file) = File::options().append(true).open(&self.path)
        {
            file.write_all(&record)?;
            return file.sync_data().map(|()| self.room = room - record.len());
        }
        let entries = all();
        if entries.len() < LOG_BYTES_MIN {
            return write(&self.path, &entries);
        }
        replace(&self.path, &[LOG, &record(&entries)].concat()).map(|()| self.room = entries.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;
    use crate::sharing::{Kind, Spread, Subject, entries};

    #[test]
    fn a_log_that_is_cut_off_has_its_finished_records_and_a_damaged_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let (mut log, mut spread) = (Log::new(path.clone()), Spread::new(Subject::Indexes));
        let mut states = Vec::new();
        for (name, bytes) in [("a", Some(LOG_BYTES_MIN)), ("b", Some(1)), ("a", None)] {
            let change = (
                (Kind::Index, name.into()),
                bytes.map(|bytes| vec![1; bytes].into()),
            );
            let new = spread.change(vec![change], NodeId::parse(&[b'a'; 40]).unwrap(), 1);
            log.store(Some(&entries(&new)), || spread.entries())
                .unwrap();
            states.push((
                std::fs::read(&path).unwrap().len(),
                spread.catalogue().clone(),
            ));
        }
        let mut bytes = std::fs::read(&path).unwrap();
        for length in states[0].0 - 1..=bytes.len() {
            let expected = states.iter().rfind(|(end, _)| *end <= length);
            assert!(parse(&bytes[..length]).as_ref() == expected.map(|(_, catalogue)| catalogue));
        }
        bytes[states[1].0 - 1] ^= 1;
        assert!(parse(&bytes).is_none());
    }
}
