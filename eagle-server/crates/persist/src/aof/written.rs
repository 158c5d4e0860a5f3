//! The pool's note on the append-only files: which they are, and how far they have the pool's replication stream.
//!
//! ```text
//! word 0   files      hash of the names and contents of the files in use, except for the last one's content
//!      1   other      the same hash for the files of the next manifest, while that is being written; otherwise the
//!                     [checksum](super::content) of the incremental files, or 0
//!      2   bytes      length of the last file; the highest bit is set if it ends between two records
//!      3   end        hash of its last bytes
//!      4   position   the position in the replication backlog up to which the files have the stream
//!      5   history    hash of the replication ID for that position; 0: the files cannot be continued
//! ```
//!
//! The note is updated after each write. So after a crash the last file may be longer than noted, but then the log ring
//! has the same bytes. If the ring does not, another program has changed, replaced or truncated the files.

use super::content::Checksum;
use super::manifest::{AofPlace, Manifest, Part};
use eagle_base::propagation::parse_request;
use eagle_core::store::Keyspace;
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// This many bytes at the end of a file are compared, to tell it from others of the same length.
const END_BYTES: usize = 64;

/// The most bytes by which `#` lines and similar extras make one write differ from the ring.
pub(super) const ASIDE_BYTES_MAX: u64 = 64 << 10;

/// The bit in the word `bytes` that is set if the last file ends between two records.
const BETWEEN: u64 = 1 << 63;

/// The position in the stream that the files reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StreamEnd<'h> {
    /// The replication ID.
    pub history: &'h str,
    pub position: u64,
    /// The files end between two records.
    pub is_between: bool,
}

/// The note.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Written {
    files: u64,
    other: u64,
    checksum: Option<Checksum>,
    bytes: u64,
    is_between: bool,
    end: u64,
    position: u64,
    history: u64,
}

impl Written {
    fn of(keyspace: &Keyspace) -> Option<Written> {
        keyspace.note().map(Written::from_words)
    }

    /// Reads the note from the file of a pool that cannot be opened. See "The owner's note" in FORMAT.md. The checksum of its line is not
    /// tested, because a torn line matches no files.
    fn in_file(pool: &File) -> io::Result<Written> {
        const LINES_AT: u64 = 8192 + 320;
        let mut lines = [[[0; 8]; 8]; 2];
        pool.read_exact_at(lines.as_flattened_mut().as_flattened_mut(), LINES_AT)?;
        let [one, other] = lines.map(|line| line.map(u64::from_le_bytes));
        let [_, words @ .., _] = one.max(other);
        Ok(Written::from_words(words))
    }

    fn from_words([files, other, bytes, end, position, history]: [u64; 6]) -> Written {
        Written {
            files,
            other: if other & 1 == 1 { other } else { 0 },
            checksum: Checksum::from_word(other),
            bytes: bytes & !BETWEEN,
            is_between: bytes & BETWEEN != 0,
            end,
            position,
            history,
        }
    }

    fn note(&self, keyspace: &Keyspace) {
        keyspace.set_note(&[
            self.files,
            match (self.other, self.checksum) {
                (0, Some(checksum)) => checksum.to_word(),
                (other, _) => other,
            },
            self.bytes | if self.is_between { BETWEEN } else { 0 },
            self.end,
            self.position,
            self.history,
        ]);
    }
}

/// The hash of a replication ID; never 0.
fn history_of(id: &str) -> u64 {
    xxh3_64(id.as_bytes()) | 1
}

/// The last bytes of a file, up to [`END_BYTES`].
#[derive(Clone, Default, Debug)]
struct End(Vec<u8>);

impl End {
    /// The end of the first `bytes` bytes of a file.
    fn read(file: &File, bytes: u64) -> io::Result<End> {
        let len = bytes.min(END_BYTES as u64);
        let mut end = vec![0; len as usize];
        file.read_exact_at(&mut end, bytes - len)?;
        Ok(End(end))
    }

    /// Appends bytes.
    fn push(&mut self, bytes: &[u8]) {
        let new = &bytes[bytes.len().saturating_sub(END_BYTES)..];
        let old = (self.0.len() + new.len()).saturating_sub(END_BYTES);
        self.0.drain(..old);
        self.0.extend_from_slice(new);
    }

    fn hash(&self) -> u64 {
        xxh3_64(&self.0)
    }
}

/// The length of a file, and its last bytes.
fn measure(place: &AofPlace, part: &Part) -> io::Result<(u64, End)> {
    let file = File::open(place.path_of(&part.name))?;
    let bytes = file.metadata()?.len();
    Ok((bytes, End::read(&file, bytes)?))
}

/// Like `measure`, but a missing file counts as empty, so that a new base can still replace it.
fn measure_if_present(place: &AofPlace, part: &Part) -> io::Result<(u64, End)> {
    match measure(place, part) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Default::default()),
        measured => measured,
    }
}

/// The hash of the files in use, except for the last one's content.
fn identity(place: &AofPlace, manifest: &Manifest) -> io::Result<u64> {
    let mut hasher = Xxh3::new();
    let mut parts = manifest.live().peekable();
    while let Some(part) = parts.next() {
        hasher.update(part.name.as_bytes());
        hasher.update(b"/");
        if parts.peek().is_some() {
            let (bytes, end) = measure_if_present(place, part)?;
            hasher.update(&bytes.to_le_bytes());
            hasher.update(&end.hash().to_le_bytes());
        }
    }
    Ok(hasher.digest() | 1)
}

/// How the files compare with the pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// The pool has all their data.
    Held,
    /// Another program has written to the files or copied them into place.
    Foreign,
    /// The pool has no note on any files.
    Unknown,
}

/// Compares the files in `manifest` with the pool's note. `outlived`: the pool has survived a power cut, so the last
/// file may be shorter than noted.
pub fn standing(
    keyspace: &Keyspace,
    place: &AofPlace,
    manifest: &Manifest,
    outlived: bool,
) -> io::Result<Standing> {
    let Some(written) = Written::of(keyspace) else {
        return Ok(Standing::Unknown);
    };
    let identity = identity(place, manifest)?;
    let is_held = match manifest.live().next_back() {
        // The last file does not grow while the manifest changes, so it need not be checked.
        _ if identity == written.other => true,
        _ if identity != written.files => false,
        None => true,
        Some(last) => has_all(keyspace, place, last, &written, outlived)?,
    };
    Ok(if is_held {
        Standing::Held
    } else {
        Standing::Foreign
    })
}

/// Whether the pool in the file `pool` was writing to these files when its server ended, and they have all that it had written to them. The
/// pool need not be trustworthy.
pub fn were_written_by(pool: &File, place: &AofPlace, manifest: &Manifest) -> io::Result<bool> {
    let (written, identity) = (Written::in_file(pool)?, identity(place, manifest)?);
    let is_stream = ![0, history_of("")].contains(&written.history) && !manifest.is_left(place);
    let Some(last) = manifest.live().next_back().filter(|_| is_stream) else {
        return Ok(false);
    };
    let file = File::open(place.path_of(&last.name))?;
    let has_end = || End::read(&file, written.bytes).is_ok_and(|end| end.hash() == written.end);
    Ok(identity == written.other || identity == written.files && has_end())
}

/// Returns true if the append-only files have the names and lengths that the pool has recorded, but the last file ends with different
/// bytes. That indicates a faulty disk, because neither writing nor restoring the files has this effect.
pub fn is_altered(keyspace: &Keyspace, place: &AofPlace, manifest: &Manifest) -> io::Result<bool> {
    let (Some(written), Some(last)) = (Written::of(keyspace), manifest.increments.last()) else {
        return Ok(false);
    };
    let (bytes, end) = measure(place, last)?;
    let are_same = identity(place, manifest)? == written.files && bytes == written.bytes;
    Ok(are_same && end.hash() != written.end)
}

/// The length of the last file, as the pool has recorded it. `None` if the pool's record is about other files.
pub(super) fn noted_bytes(
    keyspace: &Keyspace,
    place: &AofPlace,
    manifest: &Manifest,
) -> io::Result<Option<u64>> {
    let identity = identity(place, manifest)?;
    let written = Written::of(keyspace).filter(|written| written.files == identity);
    Ok(written.map(|written| written.bytes))
}

/// The length of the last file and the checksum of the incremental files, as the pool has recorded them. `None` if the record has no
/// checksum, or is about other files.
pub fn noted_content(
    keyspace: &Keyspace,
    place: &AofPlace,
    manifest: &Manifest,
) -> Option<(u64, Checksum)> {
    let written = Written::of(keyspace)?;
    let are_same = identity(place, manifest).ok()? == written.files;
    Some((written.bytes, written.checksum.filter(|_| are_same)?))
}

/// Computes the checksum of the files that were just loaded, and adds it to the pool's record of them.
pub fn note_content(keyspace: &Keyspace, place: &AofPlace, manifest: &Manifest) -> io::Result<()> {
    if let Some(mut written) = Written::of(keyspace) {
        written.checksum = Some(Checksum::read(place, manifest, u64::MAX)?);
        written.note(keyspace);
    }
    Ok(())
}

/// Returns the checksum of the incremental files. It starts from the checksum that the pool has recorded, and adds the bytes that were
/// appended after that record, just before a crash.
fn continued_checksum(
    keyspace: &Keyspace,
    place: &AofPlace,
    manifest: &Manifest,
) -> Option<Checksum> {
    let Some(last) = manifest.increments.last() else {
        return Some(Checksum::default());
    };
    let (bytes, checksum) = noted_content(keyspace, place, manifest)?;
    let mut file = File::open(place.path_of(&last.name)).ok()?;
    let is_long_enough = file.metadata().ok()?.len() >= bytes;
    file.seek(SeekFrom::Start(bytes)).ok()?;
    checksum.with_read(file).ok().filter(|_| is_long_enough)
}

/// Whether the pool has everything that is in the last file.
fn has_all(
    keyspace: &Keyspace,
    place: &AofPlace,
    last: &Part,
    written: &Written,
    outlived: bool,
) -> io::Result<bool> {
    let file = File::open(place.path_of(&last.name))?;
    let bytes = file.metadata()?.len();
    let Some(more) = bytes.checked_sub(written.bytes) else {
        return Ok(outlived);
    };
    if End::read(&file, written.bytes)?.hash() != written.end {
        return Ok(false);
    }
    let behind = keyspace.ring_head().saturating_sub(written.position);
    if more == 0 || more > behind + ASIDE_BYTES_MAX {
        return Ok(more == 0);
    }
    let Some(mut reader) = keyspace.ring_reader(written.position, false) else {
        return Ok(false);
    };
    let mut tail = vec![0; more as usize];
    file.read_exact_at(&mut tail, written.bytes)?;
    let mut stream = vec![0; behind.min(more + ASIDE_BYTES_MAX) as usize];
    let read = reader.read(&mut stream);
    Ok(read.is_ok_and(|bytes| written_from(&tail, &stream[..bytes]).is_some()))
}

/// Checks whether the writer could have produced `file` from the beginning of `stream`; either may end within a
/// request. If so, returns how many bytes of `stream` the file covers, and whether they end with a complete request.
pub(super) fn written_from(mut file: &[u8], mut stream: &[u8]) -> Option<(usize, bool)> {
    let len = stream.len();
    let mut is_whole = true;
    let is = |words: &[&[u8]], names: &[&str]| {
        let first = words.first().copied().unwrap_or_default();
        (names.iter()).any(|name| first.eq_ignore_ascii_case(name.as_bytes()))
    };
    while !file.is_empty() {
        if file[0] == b'#' {
            let line = memchr::memchr(b'\n', file).map_or(file.len(), |end| end + 1);
            file = &file[line..];
            continue;
        }
        let request = parse_request(file);
        let len = request.as_ref().map_or(file.len(), |(_, len)| *len);
        if stream.starts_with(&file[..len]) {
            is_whole = request.is_some();
            (file, stream) = (&file[len..], &stream[len..]);
            continue;
        }
        match (parse_request(stream), request) {
            (Some((words, len)), _) if is(&words, &["ping", "replconf"]) => stream = &stream[len..],
            (_, Some((words, len))) if is(&words, &["select"]) => file = &file[len..],
            _ => return None,
        }
    }
    Some((len - stream.len(), is_whole))
}

/// Where the writer continues after a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Resume {
    /// Truncate the last file to this length; the rest is written again.
    pub bytes: u64,
    /// The position in the log ring to continue from, if the ring still has it.
    pub position: u64,
    /// The file ends between two records, as far as is known.
    pub is_between: bool,
}

impl Resume {
    /// Finds the point at which the server can resume appending to its append-only files. All their writes must [be in the
    /// pool](Standing::Held). `histories` are the replication IDs of the backlog, each with its last offset. Returns `None` if the files
    /// must be rewritten instead.
    pub fn of(
        keyspace: &Keyspace,
        place: &AofPlace,
        manifest: &Manifest,
        histories: &[(&str, u64)],
    ) -> io::Result<Option<Resume>> {
        let (Some(written), Some(last)) = (Written::of(keyspace), manifest.live().next_back())
        else {
            return Ok(None);
        };
        let (length, _) = measure(place, last)?;
        let bytes = match identity(place, manifest)? {
            identity if identity == written.files => written.bytes,
            identity if identity == written.other => length,
            _ => return Ok(None),
        };
        let is_continued = histories
            .iter()
            .any(|(id, end)| written.history == history_of(id) && written.position <= *end);
        Ok((is_continued && bytes <= length).then_some(Resume {
            bytes,
            position: written.position,
            is_between: written.is_between,
        }))
    }
}

/// Keeps the pool's note up to date while the files change. There is only one at a time.
#[derive(Debug)]
pub struct Ledger {
    place: AofPlace,
    written: Written,
    end: End,
}

impl Ledger {
    /// Notes that the pool has all data of these files as they are now. From now on only the end of the last one is
    /// written to; if there are none, [`Ledger::change`] adds the first. `stream` says how far the files have the
    /// stream; `None` if they do not hold the pool's stream.
    pub fn begin(
        keyspace: &Keyspace,
        place: &AofPlace,
        manifest: &Manifest,
        stream: Option<StreamEnd<'_>>,
    ) -> io::Result<Ledger> {
        let mut ledger = Ledger::of(place, manifest, stream)?;
        ledger.written.checksum =
            stream.and_then(|_| continued_checksum(keyspace, place, manifest));
        ledger.written.note(keyspace);
        Ok(ledger)
    }

    fn of(
        place: &AofPlace,
        manifest: &Manifest,
        stream: Option<StreamEnd<'_>>,
    ) -> io::Result<Ledger> {
        let last = manifest.live().next_back();
        let measured = last
            .map(|last| measure_if_present(place, last))
            .transpose()?;
        let (bytes, end) = measured.unwrap_or_default();
        Ok(Ledger {
            place: place.clone(),
            written: Written {
                files: identity(place, manifest)?,
                other: 0,
                checksum: None,
                bytes,
                end: end.hash(),
                is_between: stream.is_some_and(|held| held.is_between),
                position: stream.map_or(0, |held| held.position),
                history: stream.map_or(0, |held| history_of(held.history)),
            },
            end,
        })
    }

    /// Notes that `bytes` were appended to the last file, which now has the stream up to `position`. `is_between`: it
    /// ends between two records.
    pub fn wrote(&mut self, keyspace: &Keyspace, bytes: &[u8], position: u64, is_between: bool) {
        self.end.push(bytes);
        self.written.checksum = self.written.checksum.map(|sum| sum.with(bytes));
        self.written.bytes += bytes.len() as u64;
        self.written.end = self.end.hash();
        self.written.position = position;
        self.written.is_between = is_between;
        self.written.note(keyspace);
    }

    /// Notes a new replication ID for the stream in the files. Positions stay the same.
    pub fn rename(&mut self, keyspace: &Keyspace, id: &str) {
        self.written.history = history_of(id);
        self.written.note(keyspace);
    }

    /// Removes the checksum from the pool's record of the files. Without it, nothing proves that the files have all data of the pool.
    pub(super) fn drop_checksum(&mut self, keyspace: &Keyspace) {
        self.written.checksum = None;
        self.written.note(keyspace);
    }

    pub(super) fn checksum(&self) -> Option<Checksum> {
        self.written.checksum
    }

    /// Durably replaces the manifest by `manifest`. All its files must exist, and nobody may write to them meanwhile.
    /// `stream` is as for [`Ledger::begin`]. If this fails, the old manifest stays valid.
    pub fn change(
        &mut self,
        keyspace: &Keyspace,
        manifest: &Manifest,
        stream: Option<StreamEnd<'_>>,
    ) -> io::Result<()> {
        self.change_with(keyspace, manifest, stream, None)
    }

    /// Writes the new `manifest`, and updates the pool's record of the files so that it is valid even after a crash in between. `checksum`
    /// is the checksum of the incremental files that `manifest` lists.
    pub(super) fn change_with(
        &mut self,
        keyspace: &Keyspace,
        manifest: &Manifest,
        stream: Option<StreamEnd<'_>>,
        checksum: Option<Checksum>,
    ) -> io::Result<()> {
        let mut next = Ledger::of(&self.place, manifest, stream)?;
        next.written.checksum = checksum;
        self.written.other = next.written.files;
        self.written.note(keyspace);
        manifest.write(&self.place)?;
        next.written.note(keyspace);
        *self = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::manifest::BaseForm;
    use super::*;
    use eagle_core::store::PoolOptions;
    use std::fs::{self, OpenOptions};
    use std::io::Write;

    #[test]
    fn an_empty_request_in_the_file_is_not_from_the_writer() {
        assert_eq!(written_from(b"*0\r\n", b"*1\r\n$4\r\nEXEC\r\n"), None);
    }

    /// A pool with a log ring, and a folder with a base and an incremental file.
    struct Bench {
        keyspace: Keyspace,
        place: AofPlace,
        manifest: Manifest,
        _folder: tempfile::TempDir,
    }

    impl Bench {
        fn new() -> Bench {
            let folder = tempfile::tempdir().unwrap();
            let (keyspace, _) = Keyspace::open(&PoolOptions::in_memory(16 << 20)).unwrap();
            keyspace
                .resize_ring(&keyspace.pin(), Some(1 << 16))
                .unwrap();
            let place = AofPlace::new(folder.path(), "files", "aof");
            place.create_folder().unwrap();
            let mut manifest = Manifest::default();
            let base = manifest.next_base(&place, BaseForm::Rdb).name.clone();
            fs::write(place.path_of(&base), "a base").unwrap();
            manifest.next_increment(&place);
            let bench = Bench {
                keyspace,
                place,
                manifest,
                _folder: folder,
            };
            bench.append(b"");
            bench
        }

        fn append(&self, bytes: &[u8]) {
            let last = &self.manifest.increments.last().unwrap().name;
            let mut options = OpenOptions::new();
            let file = options
                .create(true)
                .append(true)
                .open(self.place.path_of(last));
            file.unwrap().write_all(bytes).unwrap();
        }

        fn standing(&self) -> Standing {
            standing(&self.keyspace, &self.place, &self.manifest, false).unwrap()
        }

        fn resume(&self, id: &str) -> Option<Resume> {
            let histories = [(id, u64::MAX)];
            Resume::of(&self.keyspace, &self.place, &self.manifest, &histories).unwrap()
        }
    }

    fn held(position: u64) -> Option<StreamEnd<'static>> {
        Some(StreamEnd {
            history: "id",
            position,
            is_between: true,
        })
    }

    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
    const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

    #[test]
    fn what_only_this_pool_has_written_it_has() {
        let bench = Bench::new();
        let keyspace = &bench.keyspace;
        assert_eq!(bench.standing(), Standing::Unknown);
        let (place, manifest) = (&bench.place, &bench.manifest);
        let mut ledger = Ledger::begin(keyspace, place, manifest, held(0)).unwrap();
        assert_eq!(bench.standing(), Standing::Held);
        let head = keyspace.append_apart(SET).unwrap();
        bench.append(SET);
        ledger.wrote(keyspace, SET, head, true);
        let resume = Resume {
            bytes: SET.len() as u64,
            position: head,
            is_between: true,
        };
        assert_eq!(
            (bench.standing(), bench.resume("id")),
            (Standing::Held, Some(resume))
        );
        assert_eq!(bench.resume("another"), None);

        // A crash after a write but before its note, within a request.
        keyspace.append_apart(PING);
        keyspace.append_apart(SET);
        keyspace.append_apart(SET);
        bench.append(b"#TS:1700000000\r\n");
        bench.append(SET);
        bench.append(&SET[..9]);
        assert_eq!(
            (bench.standing(), bench.resume("id")),
            (Standing::Held, Some(resume))
        );
        // Another server continues the file.
        bench.append(PING);
        assert_eq!(bench.standing(), Standing::Foreign);
    }

    #[test]
    fn files_that_were_cut_or_replaced_are_foreign() {
        let bench = Bench::new();
        let (keyspace, place, manifest) = (&bench.keyspace, &bench.place, &bench.manifest);
        bench.append(SET);
        drop(Ledger::begin(keyspace, place, manifest, None).unwrap());
        assert_eq!(
            (bench.standing(), bench.resume("id")),
            (Standing::Held, None)
        );
        let last = place.path_of(&manifest.increments[0].name);
        fs::write(&last, &SET[1..]).unwrap();
        assert_eq!(bench.standing(), Standing::Foreign);
        let outlived = standing(keyspace, place, manifest, true).unwrap();
        assert_eq!(
            outlived,
            Standing::Held,
            "a power cut takes what was not synced"
        );
        fs::write(&last, SET.to_ascii_lowercase()).unwrap();
        assert_eq!(bench.standing(), Standing::Foreign);
        fs::write(&last, SET).unwrap();
        assert_eq!(bench.standing(), Standing::Held);
        let base = place.path_of(&manifest.base.as_ref().unwrap().name);
        fs::write(base, "a BASE").unwrap();
        assert_eq!(bench.standing(), Standing::Foreign);
    }

    #[test]
    fn the_manifest_changes_between_two_notes_that_fit() {
        let mut bench = Bench::new();
        let (keyspace, place) = (&bench.keyspace, &bench.place);
        bench.append(SET);
        let stream = held(7);
        let mut ledger = Ledger::begin(keyspace, place, &bench.manifest, stream).unwrap();
        let mut next = bench.manifest.clone();
        let added = place.path_of(&next.next_increment(place).name);
        fs::write(added, "").unwrap();
        // The manifest cannot be replaced, so the old files stay valid.
        fs::create_dir(place.manifest()).unwrap();
        assert!(ledger.change(keyspace, &next, stream).is_err());
        assert_eq!(bench.standing(), Standing::Held);
        let either = standing(keyspace, place, &next, false).unwrap();
        assert_eq!(either, Standing::Held);
        fs::remove_dir(place.manifest()).unwrap();
        ledger.change(keyspace, &next, stream).unwrap();
        assert_eq!(bench.standing(), Standing::Foreign);
        bench.manifest = Manifest::read(place).unwrap().unwrap();
        assert_eq!((bench.standing(), &bench.manifest), (Standing::Held, &next));
        let resume = bench
            .resume("id")
            .map(|resume| (resume.bytes, resume.position));
        assert_eq!(resume, Some((0, 7)));
    }
}
