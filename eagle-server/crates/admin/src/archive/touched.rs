//! The keys that the log may change between the snapshots and an instant. Only those need a private server: the others are restored
//! straight from the snapshots, without being loaded and dumped first.

use super::{Classify, Effect};
use crate::backup::{Origin, StoredFile};
use crate::outcome::Failure;
use crate::snapshot::{self, Tally, Wanted};
use crate::waiting;
use eagle_archive::cursor::{Command, Cursor, Until, read_together};
use eagle_archive::log::Log;
use eagle_archive::timeline::Plan;
use eagle_rdb::Value;
use eagle_rdb::reader::Key;
use eagle_rdb::writer::RdbWriter;
use eagle_rdb::{Compression, Format, VERSION_VALKEY, crc64};
use std::cell::Cell;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const BITS: usize = 1 << 25;
/// Finding the keys takes a pass over the log. It is given up when it has read more than the snapshots have, plus so much.
const SPARE_BYTES: u64 = 4 << 20;
/// Fetching a segment counts as so many bytes.
const SEGMENT_BYTES: u64 = 32 << 10;
/// Commands whose names begin so may depend on more than the keys that they name: on patterns, indexes or compaction rules.
const REACHING: [&[u8]; 3] = [b"SORT", b"FT.", b"TS."];

/// A bit for each hash of a key's name. So it has some untouched keys too, which only costs time.
pub struct Touched(Vec<u8>);

/// Why a pass over the log has ended early.
enum Stop {
    AllKeys,
    Failed(Failure),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Stop {
        Stop::Failed(error.into())
    }
}

impl Touched {
    /// `None` if all keys must go through the private servers.
    pub(super) fn find(
        log: &mut Log,
        plan: &Plan<'_>,
        classify: Classify,
    ) -> Result<Option<Touched>, Failure> {
        if plan.shares.iter().any(|share| !share.importing.is_empty()) {
            return Ok(None);
        }
        let shares = || plan.shares.iter();
        let bytes_left =
            Cell::new(shares().fold(SPARE_BYTES, |sum, it| sum.saturating_add(it.snapshot.bytes)));
        let spend = |bytes: u64| {
            bytes_left.set(bytes_left.get().checked_sub(bytes).ok_or(Stop::AllKeys)?);
            Ok(())
        };
        let until = Until::instant(plan.instant_ms);
        let mut readers: Vec<_> = shares()
            .map(|share| (share.track, Cursor::at(share.snapshot.place), until))
            .collect();
        let (mut touched, mut positions) = (Touched(vec![0; BITS / 8]), Vec::new());
        let visit = |_, command: &Command<'_>| {
            let words: Vec<&[u8]> = command.words.iter().collect();
            let begins_name = |start: &&[u8]| {
                words[0]
                    .get(..start.len())
                    .is_some_and(|it| it.eq_ignore_ascii_case(start))
            };
            positions.clear();
            match classify(&words, &mut positions) {
                Effect::None => {}
                Effect::Keys if !REACHING.iter().any(begins_name) => {
                    positions.iter().for_each(|at| touched.add(words[*at]));
                }
                _ => return Err(Stop::AllKeys),
            }
            spend(command.encoded.len() as u64)
        };
        let mut last_segment = 0;
        let after_segment = |segment| {
            waiting::go_on().map_err(Stop::Failed)?;
            match std::mem::replace(&mut last_segment, segment) == segment {
                true => Ok(()),
                false => spend(SEGMENT_BYTES),
            }
        };
        match read_together(log, &mut readers, visit, after_segment) {
            Ok(()) => Ok(Some(touched)),
            Err(Stop::AllKeys) => Ok(None),
            Err(Stop::Failed(failure)) => Err(failure),
        }
    }

    /// The index of a key's byte, and its mask.
    fn bit_of(key: &[u8]) -> (usize, u8) {
        let bit = crc64::checksum(key) as usize % BITS;
        (bit / 8, 1 << (bit % 8))
    }

    fn add(&mut self, key: &[u8]) {
        let (index, mask) = Touched::bit_of(key);
        self.0[index] |= mask;
    }

    pub fn has(&self, key: &[u8]) -> bool {
        let (index, mask) = Touched::bit_of(key);
        self.0[index] & mask != 0
    }

    /// Moves the snapshot at `path` to `aside`, and leaves a file with only the touched keys in its place. Returns the snapshot without
    /// those keys; `None` if it stays where it is, because a change of one of its keys may change another.
    pub(super) fn divide(
        self: &Arc<Touched>,
        path: &Path,
        aside: PathBuf,
        wanted: Wanted<'_>,
    ) -> io::Result<Option<StoredFile>> {
        fs::rename(path, &aside)?;
        let origin = Origin::File(aside.clone());
        let (input, bytes) = origin.open()?;
        let out = BufWriter::with_capacity(1 << 20, File::create(path)?);
        // A file of this version may have values of all types.
        let format = Format::whole(VERSION_VALKEY);
        let mut writer = RdbWriter::begin_for(out, format, Compression::Off, false)?;
        let mut has_links = false;
        let takes = |key: &Key<'_>| {
            if let Value::Module(value) = &key.value {
                has_links |= value.linked_keys().next().is_some();
            }
            if waiting::is_interrupted() {
                return Err(io::Error::other("interrupted"));
            }
            let is_touched = self.has(&key.key);
            if is_touched {
                let db = u8::try_from(key.db).map_err(io::Error::other)?;
                let value = [&[key.kind], key.encoded].concat();
                writer.key(db, &key.key, key.expires_at_ms, key.last_use, &value)?;
            }
            Ok(is_touched)
        };
        let contents = snapshot::sift(input, bytes, wanted, &Tally::default(), takes)?;
        writer.finish()?.flush()?;
        if has_links {
            return fs::rename(aside, path).map(|()| None);
        }
        let mut rest = StoredFile::new(origin, wanted.slots.clone(), contents);
        rest.touched = Some(self.clone());
        Ok(Some(rest))
    }
}
