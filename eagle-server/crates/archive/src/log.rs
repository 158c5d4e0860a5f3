//! The objects of an archive, and a reader's view of its log.

use crate::catalogue::{Catalogue, Snapshot};
use crate::damaged;
use crate::sealed::{Frames, Key, Opener, Sealer};
use crate::segment::{Fetched, Segment, State};
use crate::store::{Store, Upload};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Read};
use std::ops::Range;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

const LOG: &str = "log";
const SNAPSHOTS: &str = "snapshots";
/// Segments in a folder. Finding the last one takes two short lists.
const FOLDER_SEGMENTS: u64 = 4096;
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

fn segment_name(number: u64) -> String {
    format!("{LOG}/{:08}/{number:012}", number / FOLDER_SEGMENTS)
}

/// The number at the start of a name.
fn number_in(name: &str) -> Option<u64> {
    name.split(['.', '-']).next()?.parse().ok()
}

/// A new name for a snapshot that is begun while this segment is being filled.
pub fn snapshot_name(segment: u64, track: u32) -> String {
    let unique = rand::random::<u32>();
    format!("{SNAPSHOTS}/{segment:012}-{track}-{unique:08x}")
}

impl Archive {
    /// The state as of the last segment; `None` if there is no segment.
    pub fn state(&self) -> io::Result<Option<State>> {
        let Some(head) = self.last_segment()? else {
            return Ok(None);
        };
        let last = self.segment(head, None)?.header;
        let mut state = State::default();
        if last.catalogue.is_none() {
            state.advance(&self.segment(last.catalogue_in, Some(&last.archive))?.header);
        }
        state.advance(&last);
        Ok(Some(state))
    }

    fn last_segment(&self) -> io::Result<Option<u64>> {
        for folder in self.store.list(LOG)?.iter().rev() {
            if folder.parse::<u64>().is_ok() {
                let names = self.store.list(&format!("{LOG}/{folder}"))?;
                if let Some(last) = names.iter().filter_map(|name| name.parse().ok()).max() {
                    return Ok(Some(last));
                }
            }
        }
        Ok(None)
    }

    /// Reads and checks a segment, which must be of the archive with this name.
    fn segment(&self, number: u64, archive: Option<&str>) -> io::Result<Fetched> {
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

    /// Deletes the objects that a stored catalogue does not need. Snapshots that were begun from `open_segment` on may be unfinished,
    /// and stay. Returns the number of deleted objects.
    pub fn sweep(&self, catalogue: &Catalogue, open_segment: u64) -> io::Result<usize> {
        let mut count = 0;
        let mut sweep = |folder: &str, is_needless: &dyn Fn(&str, u64) -> bool| {
            let names = self.store.list(folder)?.into_iter();
            let needless: Vec<String> = names
                .filter_map(|name| Some((format!("{folder}/{name}"), number_in(&name)?)))
                .filter_map(|(name, number)| is_needless(&name, number).then_some(name))
                .collect();
            count += needless.len();
            self.store.delete(&needless)
        };
        let snapshots = || catalogue.tracks.iter().flat_map(|track| &track.snapshots);
        sweep(SNAPSHOTS, &|name, segment| {
            segment < open_segment && snapshots().all(|snapshot| snapshot.name != name)
        })?;
        let first = catalogue.first_segment;
        for folder in self.store.list(LOG)? {
            if (folder.parse::<u64>()).is_ok_and(|number| number <= first / FOLDER_SEGMENTS) {
                sweep(&format!("{LOG}/{folder}"), &|_, segment| segment < first)?;
            }
        }
        Ok(count)
    }
}

/// The log as of one segment, with the segments that were read last.
pub struct Log {
    pub archive: Archive,
    pub state: Arc<State>,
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
                next => {
                    let next = Arc::new(next?);
                    Arc::make_mut(&mut self.state).advance(&next.header);
                    self.keep(next);
                }
            }
        }
        self.look_again().map(|()| true)
    }

    /// Moves on to the last segment, even if those in between are gone.
    pub fn look_again(&mut self) -> io::Result<()> {
        let fresh = Log::open(self.archive.clone())?;
        match fresh.state.archive == self.state.archive {
            true => self.state = fresh.state,
            false => *self = fresh,
        }
        Ok(())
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
        let segment = Arc::new(match fetched {
            Some(Ok(Ok(frames))) => self.archive.parse(number, frames, name)?,
            // It may have lacked room, or the store may work again by now.
            _ => self.archive.segment(number, name)?,
        });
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

    /// Makes an error name a segment.
    pub(crate) fn at(&self, number: u64, error: io::Error) -> io::Error {
        self.archive.store.at(&segment_name(number))(error)
    }
}
