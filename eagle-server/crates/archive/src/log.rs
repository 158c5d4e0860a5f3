//! The objects of an archive, and a reader's view of its log.

use crate::catalogue::{End, Snapshot};
use crate::damaged;
use crate::losses::is_loss;
use crate::sealed::{Frames, Key, Opener, Sealer};
use crate::segment::{Fetched, Header, Segment, State};
use crate::store::{Store, Upload};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Read};
use std::ops::Range;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

pub(crate) const LOG: &str = "log";
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// Segments in a folder. Finding the last one takes two short lists.
pub(crate) const FOLDER_SEGMENTS: u64 = 4096;
/// More than the archiver ever puts into a segment, which may have a transaction of the largest backlog.
const SEGMENT_BYTES_MAX: usize = 8 << 30;

/// A reader fetches at most so many compressed bytes and so many segments ahead, or one larger segment.
const AHEAD_BYTES: usize = 32 << 20;
const AHEAD_SEGMENTS: usize = 32;
/// The same limits for the segments that it has read. A standby returns to them.
const CACHE_BYTES: usize = 32 << 20;
const CACHE_SEGMENTS: usize = 16;

#[derive(Clone)]
pub struct Archive {
    pub store: Store,
    pub key: Option<Key>,
}

pub(crate) fn segment_name(number: u64) -> String {
    format!("{LOG}/{:08}/{number:012}", number / FOLDER_SEGMENTS)
}

/// The segment's number in the name of a segment or a snapshot, even of an unfinished one. `None` for any other name.
pub(crate) fn segment_in(name: &str) -> Option<u64> {
    let is_random = |word: &str| word.len() == 8 && word.bytes().all(|it| it.is_ascii_hexdigit());
    let name = match name.strip_suffix(".partial") {
        Some(rest) => rest.rsplit_once('.').filter(|(_, word)| is_random(word))?.0,
        None => name,
    };
    let words: Vec<&str> = name.rsplit('/').next()?.split('-').collect();
    let number = words[0].parse().ok().filter(|_| words[0].len() == 12)?;
    let is_own = match words[..] {
        [_, track, random] => {
            name.starts_with(SNAPSHOTS) && track.parse::<u32>().is_ok() && is_random(random)
        }
        _ => name == segment_name(number),
    };
    is_own.then_some(number)
}

/// A new name for a snapshot that is begun while this segment is being filled.
pub fn snapshot_name(segment: u64, track: u32) -> String {
    let unique = rand::random::<u32>();
    format!("{SNAPSHOTS}/{segment:012}-{track}-{unique:08x}")
}

impl Archive {
    /// The state as of the last segment that can be used; `None` if there is no segment.
    pub fn state(&self) -> io::Result<Option<State>> {
        /// If so many fail, the key is probably wrong.
        const FAILURES_MAX: usize = 64;
        let (mut failures, mut below) = (Vec::<(u64, io::Error)>::new(), u64::MAX);
        'search: for folder in self.store.list(LOG)?.iter().rev() {
            for number in self.segments_in(folder)?.into_iter().rev() {
                if number >= below {
                    continue;
                }
                let state = self.segment(number, None).and_then(|last| {
                    // If its catalogue is lost, so is that of the segments in between.
                    below = last.header.catalogue_in;
                    self.state_of(&last.header)
                });
                match state {
                    Ok(state) => {
                        let unreadable = failures
                            .first()
                            .map(|(last, error)| (*last, error.to_string()));
                        return Ok(Some(State {
                            unreadable,
                            ..state
                        }));
                    }
                    Err(error) if !is_loss(&error) => return Err(error),
                    Err(_) if failures.len() == FAILURES_MAX => break 'search,
                    Err(error) => failures.push((number, error)),
                }
            }
        }
        failures
            .into_iter()
            .next()
            .map_or(Ok(None), |(_, error)| Err(error))
    }

    fn state_of(&self, last: &Header) -> io::Result<State> {
        let mut state = State::default();
        if last.catalogue.is_none() {
            let first = self.segment(last.catalogue_in, Some(&last.archive))?.header;
            if first.catalogue.is_none() || first.writer != last.writer {
                let name = segment_name(first.number);
                return Err(self.store.at(&name)(damaged(
                    "it is of another copy of the archive",
                )));
            }
            state.advance(&first);
        }
        state.advance(last);
        Ok(state)
    }

    /// The sorted numbers of the segments in a folder of the log.
    pub(crate) fn segments_in(&self, folder: &str) -> io::Result<Vec<u64>> {
        if folder.parse::<u64>().is_err() {
            return Ok(Vec::new());
        }
        let names = self.store.list(&format!("{LOG}/{folder}"))?.into_iter();
        let finished = names.filter(|name| !name.contains('.'));
        Ok(finished
            .filter_map(|name| segment_in(&format!("{LOG}/{folder}/{name}")))
            .collect())
    }

    /// Reads and checks a segment, which must be of the archive with this name.
    pub(crate) fn segment(&self, number: u64, archive: Option<&str>) -> io::Result<Fetched> {
        self.parse(number, self.frames(number, usize::MAX)?, archive)
    }

    /// Reads and checks the frames of a segment. It fails at once if the object has more than `room` bytes.
    fn frames(&self, number: u64, room: usize) -> io::Result<Frames> {
        let name = segment_name(number);
        let (object, bytes) = self.store.open_object(&name)?;
        if bytes > room as u64 {
            return Err(ErrorKind::FileTooLarge.into());
        }
        Opener::begin(object, &name, self.key.as_ref())
            .and_then(|opener| opener.into_frames(SEGMENT_BYTES_MAX))
            .map_err(self.store.at(&name))
    }

    fn parse(&self, number: u64, frames: Frames, archive: Option<&str>) -> io::Result<Fetched> {
        let read = || {
            let segment = Fetched::parse(frames)?;
            if archive.is_some_and(|archive| archive != segment.header.archive) {
                return Err(damaged("it belongs to another archive"));
            }
            if segment.header.number != number {
                return Err(damaged("it has another number"));
            }
            Ok(segment)
        };
        read().map_err(self.store.at(&segment_name(number)))
    }

    /// The object for a segment. Each call gives other bytes.
    pub fn seal(&self, segment: &Segment) -> io::Result<Vec<u8>> {
        let name = segment_name(segment.header.number);
        let mut sealer = Sealer::begin(Vec::new(), &name, self.key.as_ref())?;
        segment.write(&mut sealer)?;
        sealer.finish()
    }

    /// Stores a sealed segment. The call may be repeated after any error. Returns false if another writer has taken that number.
    pub fn append(&self, number: u64, sealed: &[u8]) -> io::Result<bool> {
        self.store.create_again(&segment_name(number), sealed)
    }

    /// Whether the store refuses to overwrite a segment that was just appended. Otherwise it cannot keep two writers apart.
    pub fn keeps_writers_apart(&self, number: u64, sealed: &[u8]) -> io::Result<bool> {
        match self.store.create(&segment_name(number), sealed) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(true),
            created => created.map(|()| false),
        }
    }

    pub fn begin_snapshot(&self, name: &str) -> io::Result<Sealer<Box<dyn Upload>>> {
        Sealer::begin(self.store.begin(name)?, name, self.key.as_ref()).map_err(self.store.at(name))
    }

    /// The RDB file of a snapshot. Errors of the reader do not name the object.
    pub fn open_snapshot(&self, snapshot: &Snapshot) -> io::Result<impl Read + Send + use<>> {
        let (object, _) = self.store.open_object(&snapshot.name)?;
        Opener::begin(object, &snapshot.name, self.key.as_ref())
            .map_err(self.store.at(&snapshot.name))
    }
}

/// The log as of one segment, with the segments that were read last.
pub struct Log {
    pub archive: Archive,
    pub state: Arc<State>,
    /// The number of reads that have failed because of an object.
    pub faults: u64,
    /// The segment that was used last is at the back.
    cache: VecDeque<Arc<Fetched>>,
    /// By the segment's number.
    ahead: BTreeMap<u64, Fetching>,
    /// The frame that was decompressed last. It may have the parts of many tracks.
    frame: Frame,
}

/// A segment that a thread fetches before it is needed. The thread decompresses nothing, because its heap would keep that memory.
struct Fetching {
    /// The most bytes that it may take.
    room: usize,
    thread: JoinHandle<io::Result<Frames>>,
}

#[derive(Default)]
struct Frame {
    segment: u64,
    /// Its position in the segment's content.
    start: usize,
    content: Vec<u8>,
}

impl Log {
    pub fn open(archive: Archive) -> io::Result<Log> {
        let absent = || {
            let text = format!("{} is no archive: it has no log", archive.store);
            io::Error::new(ErrorKind::NotFound, text)
        };
        Ok(Log {
            state: Arc::new(archive.state()?.ok_or_else(absent)?),
            archive,
            faults: 0,
            cache: VecDeque::new(),
            ahead: BTreeMap::new(),
            frame: Frame::default(),
        })
    }

    /// Moves on by the segments that were appended meanwhile. Returns whether there were any.
    pub fn follow(&mut self) -> io::Result<bool> {
        /// With more new segments, it is cheaper to look for the last one.
        const STEPS_MAX: usize = 8;
        for step in 0..STEPS_MAX {
            let state = &self.state;
            match self.archive.segment(state.head + 1, Some(&state.archive)) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(step > 0),
                // The archive may have been put back meanwhile.
                Ok(next) if next.header.writer != state.writer => break,
                next => {
                    let next = Arc::new(next?);
                    Arc::make_mut(&mut self.state).advance(&next.header);
                    self.keep(next);
                }
            }
        }
        self.look_again().map(|()| true)
    }

    /// Moves on to the last segment, even if those in between are gone. Losses are forgotten.
    pub fn look_again(&mut self) -> io::Result<()> {
        let fresh = Log::open(self.archive.clone())?;
        match fresh.state.archive == self.state.archive && fresh.state.writer == self.state.writer {
            true => self.state = fresh.state,
            false => *self = fresh,
        }
        Ok(())
    }

    /// The ends of the tracks after a segment. If its catalogue is gone, only those that have grown since.
    pub(crate) fn ends_after(&self, number: u64) -> io::Result<BTreeMap<u32, End>> {
        let header = self
            .archive
            .segment(number, Some(&self.state.archive))?
            .header;
        match self.archive.state_of(&header) {
            Err(error) if is_loss(&error) => Ok(header.ends),
            state => Ok(state?
                .catalogue
                .tracks()
                .map(|it| (it.id, it.end))
                .collect()),
        }
    }

    /// Reads and checks a segment up to the head.
    pub fn check(&mut self, number: u64) -> io::Result<()> {
        self.segment(number).map(drop)
    }

    /// A segment up to the head. Those after it are fetched in the background.
    pub(crate) fn segment(&mut self, number: u64) -> io::Result<Arc<Fetched>> {
        let is_cached = |number| self.cache.iter().position(|it| it.header.number == number);
        if let Some(segment) = is_cached(number).and_then(|at| self.cache.remove(at)) {
            self.cache.push_back(segment.clone());
            return Ok(segment);
        }
        let name = Some(self.state.archive.as_str());
        let fetched = self.ahead.remove(&number).map(|it| it.thread.join());
        let segment = match fetched {
            Some(Ok(Ok(frames))) => self.archive.parse(number, frames, name),
            // It may have lacked room, or the store may work again by now.
            _ => self.archive.segment(number, name),
        };
        let segment = Arc::new(segment.inspect_err(|error| {
            if is_loss(error) {
                self.faults += 1;
                self.lose_segments(number, number, error.to_string());
            }
        })?);
        self.keep(segment.clone());
        self.fetch_after(number, segment.frames.compressed_bytes());
        Ok(segment)
    }

    /// Starts to fetch the segments after one that has so many bytes.
    fn fetch_after(&mut self, number: u64, bytes: usize) {
        let wanted = number + 1..=(number + AHEAD_SEGMENTS as u64).min(self.state.head);
        let room = (bytes + bytes / 2).max(AHEAD_BYTES / AHEAD_SEGMENTS);
        // If this segment would not have fitted, the next ones probably do not.
        self.ahead
            .retain(|next, it| wanted.contains(next) && it.room >= bytes);
        for next in wanted {
            let is_cached = self.cache.iter().any(|it| it.header.number == next);
            if is_cached || self.ahead.contains_key(&next) {
                continue;
            }
            let taken: usize = self.ahead.values().map(|it| it.room).sum();
            if taken > 0 && taken + room > AHEAD_BYTES {
                return;
            }
            let archive = self.archive.clone();
            let fetch = move || archive.frames(next, room);
            if let Ok(thread) = thread::Builder::new().spawn(fetch) {
                self.ahead.insert(next, Fetching { room, thread });
            }
        }
    }

    fn keep(&mut self, segment: Arc<Fetched>) {
        self.cache.push_back(segment);
        let bytes = |cache: &VecDeque<Arc<Fetched>>| -> usize {
            cache.iter().map(|it| it.frames.compressed_bytes()).sum()
        };
        while self.cache.len() > CACHE_SEGMENTS
            || self.cache.len() > 2 && bytes(&self.cache) > CACHE_BYTES
        {
            self.cache.pop_front();
        }
    }

    /// Frees the segments before this one.
    pub(crate) fn forget_before(&mut self, number: u64) {
        self.cache.retain(|it| it.header.number >= number);
    }

    /// The first bytes of a range of a segment's content, up to the end of their frame.
    pub(crate) fn piece(&mut self, of: &Fetched, range: &Range<usize>) -> io::Result<&[u8]> {
        let (segment, last) = (of.header.number, &self.frame);
        let known = last.start..last.start + last.content.len();
        if last.segment != segment || !known.contains(&range.start) {
            let around = of.frames.around(range.start);
            let (start, content) = around.map_err(|error| self.at(segment, error))?;
            self.frame = Frame {
                segment,
                start,
                content,
            };
        }
        let rest = &self.frame.content[range.start - self.frame.start..];
        Ok(&rest[..rest.len().min(range.len())])
    }

    /// Counts a fault of a segment, and makes its error name the segment.
    pub(crate) fn at(&mut self, number: u64, error: io::Error) -> io::Error {
        self.faults += 1;
        self.archive.store.at(&segment_name(number))(error)
    }
}
