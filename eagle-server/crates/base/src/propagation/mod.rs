//! The replication stream: how commands are written to the log ring, from which replicas and the append-only files
//! read them.
//!
//! It has the format of Redis's replication stream: requests, SELECT when the database changes, MULTI and EXEC around
//! commands that belong together. A replica adds nothing of its own; it [copies](Carried) the stream of its primary.

mod carried;
pub mod filler;
pub mod label;

pub use carried::{Carried, Fate, LabelWord};

use eagle_core::store::{Committed, Keyspace, RingRecord, View};

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// The commands that one transaction adds to the stream.
#[derive(Debug, Default)]
pub struct Stream {
    wanted: bool,
    commands: usize,
    first_db: u8,
    db: u8,
    /// Starts with MULTI, which is left out if there is only one command.
    bytes: Vec<u8>,
    /// How many of the view's expired keys, and of its hashes with expired fields, already have their deletions in the
    /// stream.
    expired: usize,
    lapsed: usize,
    is_apart: bool,
    /// In a group commit: the commands of the requests that have ended, and the length of `bytes` after them.
    ended_commands: usize,
    ended_len: usize,
    /// On a replica: the request that came from the primary.
    carried: Option<Box<Carried>>,
}

/// A state of a [`Stream`] to return to.
#[derive(Clone, Copy, Debug)]
pub struct StreamMark {
    commands: usize,
    first_db: u8,
    db: u8,
    len: usize,
    expired: usize,
    lapsed: usize,
}

impl Stream {
    /// An empty stream. If not `wanted`, it stays empty.
    pub fn new(wanted: bool) -> Stream {
        Stream {
            wanted,
            ..Stream::default()
        }
    }

    /// Starts the next transaction with an empty stream. If not `wanted`, it stays empty.
    #[inline]
    pub fn begin(&mut self, wanted: bool) {
        (self.wanted, self.commands) = (wanted, 0);
        (self.expired, self.lapsed, self.is_apart) = (0, 0, false);
        (self.ended_commands, self.ended_len) = (0, 0);
        if !self.bytes.is_empty() {
            self.bytes.clear();
        }
    }

    /// Whether nothing was added.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.commands == 0 && self.carried.is_none()
    }

    /// The length of the commands that the last commit has logged, without the SELECT before them.
    #[inline]
    pub fn committed_bytes(&self) -> usize {
        match self.commands > 1 && !self.is_apart {
            true => self.bytes.len(),
            false => self.bytes.len().saturating_sub(MULTI.len()),
        }
    }

    /// Ends the commands of one request, and returns their length. Further requests may share the commit, but no MULTI and EXEC.
    #[inline]
    pub fn end_request(&mut self) -> usize {
        let start = self.ended_len.max(MULTI.len());
        if self.commands - self.ended_commands > 1 && !self.is_apart {
            self.frame_from(start);
        }
        (self.ended_commands, self.ended_len) = (self.commands, self.bytes.len());
        self.ended_len.saturating_sub(start)
    }

    #[cold]
    fn frame_from(&mut self, start: usize) {
        self.bytes.splice(start..start, MULTI.iter().copied());
        self.bytes.extend_from_slice(EXEC);
    }

    /// The request from the primary, on a replica.
    pub fn carried(&mut self) -> &mut Option<Box<Carried>> {
        &mut self.carried
    }

    /// Whether the request being run came from the primary.
    #[inline]
    pub fn is_carrying(&self) -> bool {
        let carried = self.carried.as_ref();
        carried.is_some_and(|carried| carried.fate() != Fate::Done)
    }

    /// See [`Carried::put_off`].
    pub fn put_off(&mut self) {
        if let Some(carried) = &mut self.carried {
            carried.put_off();
        }
    }

    /// See [`Carried::refuse`].
    pub fn refuse(&mut self) {
        if let Some(carried) = &mut self.carried {
            carried.refuse();
        }
    }

    /// Whether anything reads the stream.
    #[inline]
    pub fn is_wanted(&self) -> bool {
        self.wanted
    }

    /// Saves the present state.
    pub fn mark(&self) -> StreamMark {
        StreamMark {
            commands: self.commands,
            first_db: self.first_db,
            db: self.db,
            len: self.bytes.len(),
            expired: self.expired,
            lapsed: self.lapsed,
        }
    }

    /// Removes everything added since `mark`.
    pub fn rewind(&mut self, mark: &StreamMark) {
        self.commands = mark.commands;
        self.first_db = mark.first_db;
        self.db = mark.db;
        self.bytes.truncate(mark.len);
        self.expired = mark.expired;
        self.lapsed = mark.lapsed;
    }

    /// Adds a command that runs in `db`.
    pub fn push(&mut self, db: u8, words: &[&[u8]]) {
        if self.wanted {
            self.begin_command(db);
            request(&mut self.bytes, words);
        }
    }

    /// Like [`Stream::push`], for a command that [`request`] has written.
    #[inline]
    pub fn push_encoded(&mut self, db: u8, command: &[u8]) {
        if self.wanted {
            self.begin_command(db);
            self.bytes.extend_from_slice(command);
        }
    }

    #[inline]
    fn begin_command(&mut self, db: u8) {
        if self.commands == 0 {
            self.bytes.extend_from_slice(MULTI);
            self.first_db = db;
        } else if db != self.db {
            self.bytes.extend_from_slice(selection(db));
        }
        self.db = db;
        self.commands += 1;
    }

    /// The commands are independent, so no MULTI and EXEC are needed around them.
    pub fn set_apart(&mut self) {
        self.is_apart = true;
    }

    /// Adds the deletion of a key by the server itself: by expiry, eviction, or because its slot has moved away.
    pub fn push_removal(&mut self, db: u8, key: &[u8], is_lazy: bool) {
        let verb: &[u8] = if is_lazy { b"UNLINK" } else { b"DEL" };
        self.push(db, &[verb, key]);
    }

    /// Adds the deletions of expired keys and fields that the view has found, except those added before.
    pub fn push_expired(&mut self, view: &View<'_>, is_lazy: bool) {
        if !self.wanted {
            return;
        }
        let expired = view.expired();
        // A rollback may have restored some keys, but none whose deletion is in the stream already.
        for (db, key) in expired.iter().skip(self.expired) {
            self.push_removal(*db, key, is_lazy);
        }
        self.expired = expired.len();
        let lapsed = view.lapsed();
        for hash in lapsed.iter().skip(self.lapsed) {
            for field in &hash.fields {
                self.push(hash.db, &[b"HDEL", &hash.key, field]);
            }
        }
        self.lapsed = lapsed.len();
    }

    /// Commits a view together with its commands. The view must not be used again.
    #[inline]
    pub fn commit<'a>(&mut self, view: &mut View<'a>) -> Committed<'a> {
        self.commit_framed(view, !self.is_apart)
    }

    /// Like `commit`, for [independent](Stream::set_apart) commands.
    pub fn commit_apart<'a>(&mut self, mut view: View<'a>) -> Committed<'a> {
        self.commit_framed(&mut view, false)
    }

    #[inline]
    fn commit_framed<'a>(&mut self, view: &mut View<'a>, framed: bool) -> Committed<'a> {
        // A primary's request is stored exactly as it came, or not at all, even if that primary is no longer
        // followed.
        if self.commands == 0 || self.is_carrying() {
            return match &mut self.carried {
                None => view.commit_in_place(None),
                Some(carried) => carried.commit(view),
            };
        }
        self.commit_logged(view, framed)
    }

    fn commit_logged<'a>(&mut self, view: &mut View<'a>, framed: bool) -> Committed<'a> {
        let skip = if self.ended_commands > 0 {
            self.end_request();
            MULTI.len()
        } else if framed && self.commands > 1 {
            self.bytes.extend_from_slice(EXEC);
            0
        } else {
            MULTI.len()
        };
        view.commit_in_place(Some(&RingRecord {
            enters: self.first_db.into(),
            bring: selection(self.first_db),
            body: &self.bytes[skip..],
            leaves: self.db.into(),
        }))
    }
}

/// Adds the deletion of a key that was never in this keyspace, as it had expired before it was loaded.
pub fn append_removal(keyspace: &Keyspace, db: u8, key: &[u8], is_lazy: bool) {
    let mut stream = Stream::new(true);
    stream.push_removal(db, key, is_lazy);
    keyspace.append_to_ring(&RingRecord {
        enters: db.into(),
        bring: selection(db),
        body: &stream.bytes[MULTI.len()..],
        leaves: db.into(),
    });
}

/// The SELECT request for a database. Precomputed, since every record prepares one and few need it.
fn selection(db: u8) -> &'static [u8] {
    static SELECTIONS: [Selection; 256] = {
        let mut selections = [Selection::of(0); 256];
        let mut db = 1;
        while db < selections.len() {
            selections[db] = Selection::of(db);
            db += 1;
        }
        selections
    };
    let Selection { bytes, len } = &SELECTIONS[usize::from(db)];
    &bytes[..*len]
}

#[derive(Clone, Copy)]
struct Selection {
    bytes: [u8; 25],
    len: usize,
}

impl Selection {
    const fn of(db: usize) -> Selection {
        let digits = 1 + (db > 9) as usize + (db > 99) as usize;
        let mut bytes = *b"*2\r\n$6\r\nSELECT\r\n$0\r\n\r\n\r\n\0";
        bytes[17] += digits as u8;
        let (mut at, mut rest) = (20 + digits, db);
        bytes[at] = b'\r';
        bytes[at + 1] = b'\n';
        while at > 20 {
            at -= 1;
            bytes[at] = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        Selection {
            bytes,
            len: 22 + digits,
        }
    }
}

/// Writes a request as clients send it.
pub fn request(bytes: &mut Vec<u8>, words: &[&[u8]]) {
    /// Writes a line with `sign` and a number, which is mostly small.
    #[inline(always)]
    fn head(bytes: &mut Vec<u8>, sign: u8, number: usize) {
        let digit = |number: usize| b'0' + (number % 10) as u8;
        match number {
            0..10 => bytes.extend_from_slice(&[sign, digit(number), b'\r', b'\n']),
            10..100 => {
                bytes.extend_from_slice(&[sign, digit(number / 10), digit(number), b'\r', b'\n']);
            }
            100..1000 => {
                let (hundreds, tens) = (digit(number / 100), digit(number / 10));
                bytes.extend_from_slice(&[sign, hundreds, tens, digit(number), b'\r', b'\n']);
            }
            _ => {
                bytes.push(sign);
                bytes.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
                bytes.extend_from_slice(b"\r\n");
            }
        }
    }
    let len: usize = words.iter().map(|word| word.len() + 16).sum();
    bytes.reserve(len + 16);
    head(bytes, b'*', words.len());
    for word in words {
        head(bytes, b'$', word.len());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
}

/// Parses a request: its arguments and its length in bytes. `None` if it is incomplete or invalid.
pub fn parse_request(bytes: &[u8]) -> Option<(Vec<&[u8]>, usize)> {
    /// The number in the line at `at`, and where the next line begins.
    fn head(bytes: &[u8], at: usize, sign: u8) -> Option<(usize, usize)> {
        let line = bytes.get(at..)?.strip_prefix(&[sign])?;
        let end = memchr::memmem::find(line, b"\r\n")?;
        let number = std::str::from_utf8(&line[..end]).ok()?.parse().ok()?;
        Some((number, at + 1 + end + 2))
    }
    let (count, mut next) = head(bytes, 0, b'*')?;
    let mut words = Vec::new();
    for _ in 0..count {
        let (len, begin) = head(bytes, next, b'$')?;
        let end = begin.checked_add(len)?;
        words.push(bytes.get(begin..end)?);
        next = end + 2;
        if bytes.get(end..next)? != b"\r\n" {
            return None;
        }
    }
    Some((words, next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_core::store::{Access, Keyspace, PoolOptions, StringForm, Ttl};

    /// What some transactions leave in the ring, as one line.
    fn logged(transactions: &[&[(u8, &str)]], apart: bool) -> String {
        let (keyspace, _) = Keyspace::open(&PoolOptions::in_memory(16 << 20)).unwrap();
        let mut worker = keyspace.worker();
        let guard = keyspace.pin();
        keyspace.resize_ring(&guard, Some(1 << 16)).unwrap();
        for commands in transactions {
            let mut view = keyspace.view(&mut worker, &guard, Access::All, 0);
            let mut stream = Stream::new(true);
            for (db, command) in *commands {
                view.set_string(*db, b"k", b"v", StringForm::Auto, Ttl::Clear)
                    .unwrap();
                let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
                stream.push(*db, &words);
            }
            if apart {
                drop(stream.commit_apart(view));
            } else {
                drop(stream.commit(&mut view));
            }
        }
        let mut bytes = vec![0; keyspace.ring_head() as usize];
        let mut reader = keyspace.ring_reader(0, false).unwrap();
        reader.read(&mut bytes).unwrap();
        let text = String::from_utf8(bytes).unwrap();
        let words = text.split("\r\n").filter(|word| !word.starts_with('$'));
        words.collect::<Vec<_>>().join(" ").trim().to_owned()
    }

    #[test]
    fn databases_and_groups_are_marked() {
        let text = logged(
            &[
                &[(0, "SET k v")],
                &[(0, "SET k v"), (0, "DEL k")],
                &[(3, "A"), (4, "B")],
                &[(4, "C")],
                &[],
            ],
            false,
        );
        let expected = "*2 SELECT 0 *3 SET k v *1 MULTI *3 SET k v *2 DEL k *1 EXEC \
                        *2 SELECT 3 *1 MULTI *1 A *2 SELECT 4 *1 B *1 EXEC *1 C";
        assert_eq!(text, expected);
    }

    #[test]
    fn databases_are_selected_as_clients_do() {
        for db in 0..=u8::MAX {
            let mut written = Vec::new();
            request(&mut written, &[b"SELECT", db.to_string().as_bytes()]);
            assert_eq!(selection(db), written);
        }
    }

    #[test]
    fn what_only_came_at_once_is_not_grouped() {
        let text = logged(&[&[(0, "DEL a"), (0, "DEL b")]], true);
        assert_eq!(text, "*2 SELECT 0 *2 DEL a *2 DEL b");
    }
}
