//! The objects of an archive, and a reader's view of its log.

use crate::catalogue::{Catalogue, Snapshot};
use crate::damaged;
use crate::sealed::{Key, Opener, Sealer};
use crate::segment::{Segment, State};
use crate::store::{Store, Upload};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::sync::Arc;

const LOG: &str = "log";
const SNAPSHOTS: &str = "snapshots";
/// Segments in a folder. Finding the last one takes two short lists.
const FOLDER_SEGMENTS: u64 = 4096;
/// More than the archiver ever puts into a segment, which may have a transaction of the largest backlog.
const SEGMENT_BYTES_MAX: u64 = 8 << 30;

/// A reader fetches about so many bytes ahead, in at most so many segments at once. Its cache has a few times as much.
const AHEAD_BYTES: usize = 16 << 20;
const AHEAD_SEGMENTS: usize = 32;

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
    fn segment(&self, number: u64, archive: Option<&str>) -> io::Result<Segment> {
        let name = segment_name(number);
        let (object, _) = self.store.open_object(&name)?;
        let read = || {
            let mut content = Vec::new();
            let opener = Opener::begin(object, &name, self.key.as_ref())?;
            opener.take(SEGMENT_BYTES_MAX).read_to_end(&mut content)?;
            let segment = Segment::parse(content)?;
            if archive.is_some_and(|archive| archive != segment.header.archive) {
                return Err(damaged("it belongs to another archive"));
            }
            Ok(segment)
        };
        read().map_err(self.store.at(&name))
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
    cache: VecDeque<Arc<Segment>>,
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
        if fresh.state.archive != self.state.archive {
            self.cache.clear();
        }
        self.state = fresh.state;
        Ok(())
    }

    /// A segment up to the head. Those after it are fetched at the same time.
    pub fn segment(&mut self, number: u64) -> io::Result<Arc<Segment>> {
        let is_cached = |number| self.cache.iter().position(|it| it.header.number == number);
        if let Some(segment) = is_cached(number).and_then(|at| self.cache.remove(at)) {
            self.cache.push_back(segment.clone());
            return Ok(segment);
        }
        let usual_bytes = self.cache.back().map_or(AHEAD_BYTES, |it| it.bytes.len());
        // The window at most doubles, in case the next segments are far larger.
        let ahead = (AHEAD_BYTES / usual_bytes.max(1)).min(self.cache.len());
        let last = (number + ahead.min(AHEAD_SEGMENTS) as u64).min(self.state.head);
        let fetch = |number| self.archive.segment(number, Some(&self.state.archive));
        let (wanted, later) = std::thread::scope(|scope| {
            let threads: Vec<_> = (number + 1..=last)
                .filter(|next| self.cache.iter().all(|it| it.header.number != *next))
                .map(|next| scope.spawn(move || fetch(next)))
                .collect();
            let wanted = fetch(number);
            // A later segment fails when it is needed, if it ever is.
            let later = threads.into_iter().filter_map(|it| it.join().ok()?.ok());
            (wanted, later.collect::<Vec<_>>())
        });
        let wanted = Arc::new(wanted?);
        for segment in later.into_iter().rev() {
            self.keep(Arc::new(segment));
        }
        self.keep(wanted.clone());
        Ok(wanted)
    }

    fn keep(&mut self, segment: Arc<Segment>) {
        self.cache.push_back(segment);
        let bytes = |cache: &VecDeque<Arc<Segment>>| -> usize {
            cache.iter().map(|segment| segment.bytes.len()).sum()
        };
        while self.cache.len() > 2 * AHEAD_SEGMENTS
            || self.cache.len() > 2 && bytes(&self.cache) > 4 * AHEAD_BYTES
        {
            self.cache.pop_front();
        }
    }

    /// Makes an error name a segment.
    pub(crate) fn at(&self, number: u64, error: io::Error) -> io::Error {
        self.archive.store.at(&segment_name(number))(error)
    }
}
