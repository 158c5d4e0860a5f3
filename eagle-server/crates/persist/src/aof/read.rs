//! Reading the requests of an append-only file one by one, keeping only the longest one in memory.
//!
//! Lines that begin with `#` are time stamps and other remarks. Three kinds of damage are told apart:
//!
//! - *cut*: the file ends within a request, as after a crash;
//! - *hole*: after a power cut the file has its full length, but some sectors were never written and read as zeros;
//! - anything else is a [flaw](Flaw), and nothing may be cut off because of it.
//!
//! A hole inside a value, or a changed byte, can only be detected by a checksum (`sum.rs`). A changed byte is reported as an I/O error.

use super::form::{Flaw, Scan, Scanner};
use super::offset;
use super::sum::{MARK, SECTOR_BYTES, Sum, complete_len};
use memchr::memmem;
use std::io::{self, Read};

/// The least to read at once.
const WINDOW_BYTES: usize = 256 << 10;

/// Buffer capacity kept after a long request.
const ROOM_BYTES: usize = 4 << 20;

/// The longest `#` line.
const REMARK_BYTES_MAX: usize = 1024;

/// How far to search for further requests after an argument that seems to extend beyond the end of the file.
const FOLLOWERS_BYTES_MAX: usize = 1 << 20;

/// When the reader finds damaged bytes, it looks for a later checksum line which says that those bytes were already synced to disk. That
/// would rule out a power cut as the cause. It searches at most this many bytes.
const SEARCH_BYTES_MAX: u64 = 64 << 20;

/// Why there is no next request.
#[derive(Debug)]
pub enum Fault {
    Io(io::Error),
    /// The file ends within a request.
    Cut,
    /// The file has a hole.
    Hole,
    /// The bytes at this position are wrong.
    Format(u64, Flaw),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Fault {
        Fault::Io(error)
    }
}

/// A file being read.
pub struct Requests<R> {
    input: R,
    /// Bytes of the file after the window, not read yet.
    behind: u64,
    window: Vec<u8>,
    /// Where the present request begins in the window, and its length.
    at: usize,
    pub(super) len: usize,
    /// Where the window begins in the file.
    window_at: u64,
    scanner: Scanner,
    /// The number of bytes in the file up to the end of the current request, not counting `#` lines.
    data_bytes: u64,
    /// If an argument of the previous request was not followed by CR LF: the position, and the flaw.
    odd_end: Option<(u64, Flaw)>,
    /// The replication offset after the last request that was read. See [`offset::reached`].
    pub(super) offset: Option<u64>,
    /// The replication offset at which the file begins. See [`offset::first`].
    pub(super) first_offset: Option<u64>,
    /// The replication ID to which `offset` refers.
    pub(super) history: Option<String>,
    /// True if an `#OFFSET` line did not match the offset that the requests before it had reached.
    pub(super) has_jumped: bool,
}

/// The maximum length of the SELECT request at the start of an incremental file.
pub(super) const HEAD_BYTES_MAX: u64 = 25;

impl<R: Read> Requests<R> {
    /// Starts to read at `position` of a file that has `behind` more bytes.
    pub fn new(input: R, position: u64, behind: u64) -> Requests<R> {
        Requests {
            input,
            behind,
            window: Vec::new(),
            at: 0,
            len: 0,
            window_at: position,
            scanner: Scanner::default(),
            data_bytes: position,
            odd_end: None,
            offset: None,
            first_offset: None,
            history: None,
            has_jumped: false,
        }
    }

    /// Goes on to the next request; false at the end of the file.
    pub fn advance(&mut self) -> Result<bool, Fault> {
        self.at += std::mem::take(&mut self.len);
        loop {
            match self.window.get(self.at).copied() {
                Some(b'#') if self.pass_remark()? => continue,
                None | Some(b'#') => {}
                Some(b'*') => match self.scanner.scan(&self.window[self.at..]) {
                    Scan::Whole(len) => {
                        // As in Redis, the bytes between the arguments are not checked.
                        if self.scanner.broken().is_some() && self.is_hole()? {
                            return Err(Fault::Hole);
                        }
                        self.odd_end = self.broken();
                        self.len = len;
                        self.data_bytes += len as u64;
                        self.offset = self.offset.map(|offset| offset + len as u64);
                        return Ok(true);
                    }
                    // Read no further if the rest of the file is too short for the request.
                    Scan::Part(len) if len as u64 > self.left() => return Err(self.end_amid()?),
                    Scan::Part(_) => {}
                    Scan::Broken => return Err(self.format()?),
                },
                Some(_) => return Err(self.format()?),
            }
            if !self.fill()? {
                return match self.window.get(self.at) {
                    None => Ok(false),
                    Some(_) => Err(self.end_amid()?),
                };
            }
        }
    }

    /// Skips a `#` line. Returns false if its end is not in the window yet.
    fn pass_remark(&mut self) -> Result<bool, Fault> {
        let rest = &self.window[self.at..];
        let Some(end) = memchr::memchr2(b'\n', 0, rest) else {
            return match rest.len() > REMARK_BYTES_MAX {
                true => Err(self.format()?),
                false => Ok(false),
            };
        };
        // A `#` line has no zeros, so a line end after them belongs to something else.
        if rest[end] == 0 {
            let position = self.window_at + (self.at + end) as u64;
            // Treat the zeros as a hole from a power cut only if they extend to the end of the sector, as such a hole always does.
            let left = (SECTOR_BYTES - position % SECTOR_BYTES) as usize;
            let is_empty = rest[end..].iter().take(left).all(|byte| *byte == 0);
            return Err(match is_empty && !self.was_synced(position + 1)? {
                true => Fault::Hole,
                false => self.format()?,
            });
        }
        let sum = Sum::parse(&rest[..=end]);
        if let Some(offset) = offset::parse(&rest[..=end]) {
            self.has_jumped |= self.offset.replace(offset).is_some_and(|old| old != offset);
            self.history = None;
        } else if let Some(id) = offset::parse_history(&rest[..=end]) {
            self.history = Some(id.to_owned());
        }
        if self.data_bytes <= HEAD_BYTES_MAX {
            self.first_offset = self.first_offset.or(self.offset);
        }
        self.at += end + 1;
        if let Some(sum) = sum {
            self.look_at(sum)?;
        }
        Ok(true)
    }

    /// The number of bytes from the start of the current request to the end of the file.
    fn left(&self) -> u64 {
        (self.window.len() - self.at) as u64 + self.behind
    }

    /// The position and kind of the current request's first deviation from the form that Redis writes.
    fn broken(&self) -> Option<(u64, Flaw)> {
        let begin = self.window_at + self.at as u64;
        let broken = self.scanner.broken();
        broken.map(|(at, flaw)| (begin + at as u64, flaw))
    }

    /// Diagnoses why the next bytes are not a request.
    fn format(&mut self) -> io::Result<Fault> {
        let rest = &self.window[self.at..];
        let is_request = rest.starts_with(b"*");
        if !is_request {
            self.scanner.scan(rest);
        }
        if self.is_hole()? {
            return Ok(Fault::Hole);
        }
        let position = self.window_at + self.at as u64;
        let start = Flaw::of_start(&self.window[self.at..], position == 0);
        // After an argument with a wrong length or line end, the following bytes are garbage: report the argument.
        let (position, flaw) = match self.odd_end {
            Some(odd) if !is_request => odd,
            _ if !is_request => (position, start),
            _ => self.broken().unwrap_or((position, start)),
        };
        Ok(Fault::Format(position, flaw))
    }

    /// Diagnoses a file that ends within the current request.
    fn end_amid(&mut self) -> io::Result<Fault> {
        if self.window[self.at] != b'*' {
            // Half a `#` line must be cut off: a server that continues the file would write after it.
            return Ok(Fault::Cut);
        }
        if self.is_hole()? {
            return Ok(Fault::Hole);
        }
        if let Some((position, flaw)) = self.broken() {
            return Ok(Fault::Format(position, flaw));
        }
        while self.window.len() - self.at < FOLLOWERS_BYTES_MAX && self.fill()? {}
        let rest = &self.window[self.at..];
        Ok(
            match has_followers(&rest[..rest.len().min(FOLLOWERS_BYTES_MAX)]) {
                true => {
                    let position = self.window_at + self.at as u64;
                    Fault::Format(position, Flaw::LengthBeyondOthers)
                }
                false => Fault::Cut,
            },
        )
    }

    /// Checks the next bytes against their checksum.
    fn look_at(&mut self, sum: Sum) -> Result<(), Fault> {
        let len = sum.bytes as usize;
        while self.window.len() - self.at < len && self.fill()? {}
        let summed = &self.window[self.at..];
        let summed = &summed[..len.min(summed.len())];
        if sum.is_of(summed) {
            return Ok(());
        }
        let complete = complete_len(summed);
        let ends_early = complete < len && matches!(summed.get(complete), None | Some(b'#'));
        // The file has fewer requests than its last checksum line announces. Accept that in three cases:
        // - No request follows the line. A failed write has then left only its checksum line.
        // - The write was smaller than a sector. An operator may then have removed a request such as FLUSHALL. A power cut cannot be the
        //   cause, because it would have left a broken request.
        // - A longer write ends after a request, but not where a sector ends, and has no hole. That is such an edit too.
        let start = self.window_at + self.at as u64;
        let end = start + summed.len() as u64;
        let is_edited = !(start + complete as u64).is_multiple_of(SECTOR_BYTES)
            && !has_empty_sector(start, &summed[..complete]);
        if ends_early && (complete == 0 || sum.bytes < SECTOR_BYTES || is_edited) {
            return Ok(());
        }
        if summed.len() < len && summed.get(complete) != Some(&b'#') {
            return Err(self.cut_write(complete)?);
        }
        if has_empty_sector(start, summed) && !self.was_synced(end)? {
            return Err(Fault::Hole);
        }
        let text = format!(
            "the bytes from position {start} to {end} do not match their checksum. If you have edited the file, remove \
             the #SUM: line before them"
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, text).into())
    }

    /// Classifies the fault of a file that ends in the middle of its last checksummed write. The loader gets no request of that write. It
    /// may truncate the file only if the write is intact apart from its missing end. The first `complete` bytes of the write are complete
    /// requests.
    fn cut_write(&mut self, complete: usize) -> io::Result<Fault> {
        self.at += complete;
        self.scanner.scan(&self.window[self.at..]);
        match self.window.get(self.at) {
            None => Ok(Fault::Cut),
            Some(b'*') => self.end_amid(),
            Some(_) => self.format(),
        }
    }

    /// Whether a later checksum line says that the file was on disk up to `end`.
    fn was_synced(&mut self, end: u64) -> io::Result<bool> {
        let mut from = 0;
        loop {
            let rest = &self.window[self.at..];
            while let Some(found) = memmem::find(&rest[from..], MARK) {
                let line = &rest[from + found..];
                let line = memchr::memchr(b'\n', line).map(|end| &line[..=end]);
                if line
                    .and_then(Sum::parse)
                    .is_some_and(|sum| sum.synced >= end)
                {
                    return Ok(true);
                }
                from += found + 1;
            }
            from = from.max(rest.len().saturating_sub(REMARK_BYTES_MAX));
            let searched = self.window_at + self.window.len() as u64;
            if searched > end + SEARCH_BYTES_MAX || !self.fill()? {
                return Ok(false);
            }
        }
    }

    /// Whether the next request breaks off in a hole.
    fn is_hole(&mut self) -> io::Result<bool> {
        let Some((mut broken, _)) = self.scanner.broken() else {
            return Ok(false);
        };
        let position = self.window_at + (self.at + broken) as u64;
        let left = (SECTOR_BYTES - position % SECTOR_BYTES) as usize;
        if self.window.len() < self.at + broken + left {
            // Moves the request to the start of the window.
            self.fill()?;
        }
        broken += self.at;
        let rest = &self.window[broken..self.window.len().min(broken + left)];
        let is_empty = !rest.is_empty() && rest.iter().all(|byte| *byte == 0);
        Ok(is_empty && !self.was_synced(position + 1)?)
    }

    /// The arguments of the present request.
    pub fn words(&self) -> Vec<&[u8]> {
        let request = &self.window[self.at..];
        let words = self.scanner.words().iter();
        words.map(|word| &request[word.clone()]).collect()
    }

    /// Where the present request ends in the file.
    pub fn position(&self) -> u64 {
        self.window_at + (self.at + self.len) as u64
    }

    /// Reads more: as much as the window already holds unread, so that a long request is moved only a few times.
    /// False at the end of the file.
    fn fill(&mut self) -> io::Result<bool> {
        self.window.drain(..self.at);
        self.window_at += self.at as u64;
        self.at = 0;
        if self.window.len() < WINDOW_BYTES && self.window.capacity() > ROOM_BYTES {
            self.window.shrink_to(WINDOW_BYTES);
        }
        let wanted = (self.window.len().max(WINDOW_BYTES) as u64).min(self.behind);
        let input = self.input.by_ref();
        let read = input.take(wanted).read_to_end(&mut self.window)? as u64;
        // If the file shrinks meanwhile, it ends where it ends now.
        self.behind = if read == wanted {
            self.behind - wanted
        } else {
            0
        };
        Ok(read > 0)
    }
}

/// Returns true if `bytes` are all zero within at least one disk sector. `start` is the position of `bytes` in the file.
fn has_empty_sector(start: u64, bytes: &[u8]) -> bool {
    let first = (SECTOR_BYTES - start % SECTOR_BYTES) as usize;
    let (first, rest) = bytes.split_at(first.min(bytes.len()));
    let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR_BYTES as usize));
    sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}

/// Whether complete requests follow the first request of `text`. In a file that a crash has truncated, none do.
fn has_followers(text: &[u8]) -> bool {
    let mut scanner = Scanner::default();
    memmem::find_iter(text, b"\r\n*").any(|end| {
        let next = &text[end + 2..];
        match scanner.scan(next) {
            Scan::Whole(len) => {
                let is_strict = scanner.broken().is_none();
                is_strict && matches!(next.get(len), None | Some(b'*' | b'#'))
            }
            _ => false,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_base::propagation::request;
    use proptest::prelude::*;

    /// The first words of the requests in `text`, where the last complete one ends, and why reading ended.
    fn read(text: &[u8]) -> (Vec<String>, u64, &'static str) {
        let mut requests = Requests::new(text, 0, text.len() as u64);
        let (mut words, mut position) = (Vec::new(), 0);
        loop {
            let end = match requests.advance() {
                Ok(true) => {
                    let word = requests.words()[0].escape_ascii().to_string();
                    words.push(word);
                    position = requests.position();
                    continue;
                }
                Ok(false) => "end",
                Err(Fault::Cut) => "cut",
                Err(Fault::Hole) => "hole",
                Err(Fault::Format(..)) => "format",
                Err(Fault::Io(_)) => "checksum",
            };
            return (words, position, end);
        }
    }

    #[test]
    fn requests_are_read_between_remarks() {
        let mut text = b"#TS:1628217470\r\n".to_vec();
        request(&mut text, &[b"A", b"1"]);
        text.extend_from_slice(b"#TS:1628217471\r\n#TS:1628217472\r\n");
        request(&mut text, &[b"B", &vec![b'x'; 5 << 20]]);
        let long = text.len() as u64;
        text.extend_from_slice(b"#TS:1");
        assert_eq!(read(&text), (vec!["A".into(), "B".into()], long, "cut"));
        assert_eq!(read(b""), (vec![], 0, "end"));
    }

    #[test]
    fn a_cut_is_told_from_damage() {
        let mut text = Vec::new();
        request(&mut text, &[b"A", b"1"]);
        let whole = text.len();
        request(&mut text, &[b"B", b"12"]);
        for end in whole + 1..text.len() {
            let expected = (vec!["A".to_owned()], whole as u64, "cut");
            assert_eq!(read(&text[..end]), expected, "cut at {end}");
        }
        for (behind, expected) in [
            (&b"!!!"[..], "format"),
            (b"\0\0\0!", "format"),
            (b"\0\0\0\0", "hole"),
            (b"SET a b\r\n", "format"),
            (b"*0\r\n", "format"),
            (b"*x\r\n", "format"),
            (b"*1\r\n!3\r\nSET\r\n", "format"),
            (b"*1\r\n$x\r\nSET\r\n", "format"),
            (b"*1\r\n$-1\r\nSET\r\n", "format"),
            (b"*1\r\n$99999999999\r\nSET\r\n", "cut"),
        ] {
            let text = [&text[..whole], behind].concat();
            let expected = (vec!["A".to_owned()], whole as u64, expected);
            assert_eq!(read(&text), expected, "{}", behind.escape_ascii());
        }
    }

    proptest! {
        /// Only damage that a crash can cause may lead to truncation.
        #[test]
        fn a_changed_byte_or_other_line_ends_cut_nothing_off(
            words in proptest::collection::vec(proptest::collection::vec("[a-z0-9\r\n*$#]{0,9}", 1..4), 2..6),
            at in any::<prop::sample::Index>(),
            byte in prop_oneof![any::<u8>(), Just(b'9'), Just(b'\n'), Just(b'*'), Just(b'$')],
        ) {
            let (mut text, mut last) = (Vec::new(), 0);
            for words in &words {
                last = text.len();
                let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
                request(&mut text, &words);
            }
            let mut changed = text.clone();
            changed[at.index(last)] = byte;
            prop_assert_ne!(read(&changed).2, "cut");
            let is_end = |byte: &u8| *byte != b'\r';
            let unix: Vec<u8> = text.iter().copied().filter(is_end).collect();
            prop_assert_ne!(read(&unix).2, "cut");
        }
    }

    /// Zeros inside a value look like data; only the checksum shows the hole.
    #[test]
    fn a_value_with_a_hole_is_not_read() {
        let (mut first, mut second) = (Vec::new(), Vec::new());
        request(&mut first, &[b"SET", b"a", &[b'v'; 3000]]);
        request(&mut second, &[b"SET", b"b", &[0; 3000]]);
        let line = Sum::of(&first, 0).unwrap().to_line();
        let later = |synced: usize| {
            let line = Sum::of(&second, synced as u64).unwrap().to_line();
            [line.as_bytes(), &second].concat()
        };
        let whole = line.len() + first.len();
        let text = [line.as_bytes(), &first, &later(0)].concat();
        let both = vec!["SET".to_owned(); 2];
        assert_eq!(read(&text), (both, text.len() as u64, "end"));
        let mut torn = text.clone();
        torn[1024..1536].fill(0);
        assert_eq!(read(&torn), (vec![], 0, "hole"));
        assert_eq!(read(&torn[..1000]), (vec![], 0, "cut"));
        // A hole in the checksum line itself.
        let mut unsummed = torn.clone();
        unsummed[5..512].fill(0);
        assert_eq!(read(&unsummed), (vec![], 0, "hole"));
        // A later checksum line says that this part was on disk, so its damage does not come from a power cut.
        let damaged = [&torn[..whole], &later(whole)].concat();
        assert_eq!(read(&damaged), (vec![], 0, "checksum"));
        // A single flipped bit does not come from a power cut either.
        let mut flipped = text.clone();
        flipped[1024] ^= 8;
        assert_eq!(read(&flipped), (vec![], 0, "checksum"));
        // A failed write has left its checksum line.
        let twice = [line.as_bytes(), &later(0)].concat();
        assert_eq!(
            read(&twice),
            (vec!["SET".to_owned()], twice.len() as u64, "end")
        );
    }

    #[test]
    fn no_changed_bit_gives_other_requests() {
        let words = |text: &[u8]| {
            let mut requests = Requests::new(text, 0, text.len() as u64);
            let mut words = Vec::new();
            loop {
                match requests.advance() {
                    Ok(true) => words.push(requests.words().join(&b' ')),
                    Ok(false) | Err(Fault::Cut | Fault::Hole) => return Some(words),
                    Err(_) => return None,
                }
            }
        };
        let mut text = Vec::new();
        for value in [&b"100"[..], &[b'v'; 600], b"200", &[b'v'; 600]] {
            let mut write = Vec::new();
            request(&mut write, &[b"SET", b"balance", value]);
            text.extend(Sum::of(&write, 0).unwrap().to_line().bytes().chain(write));
            let all = words(&text);
            assert!(all.is_some());
            for bit in 0..text.len() * 8 {
                let mut changed = text.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                let found = words(&changed);
                assert!(found.is_none() || found == all, "bit {bit}");
            }
        }
    }

    /// Whichever sector is missing, everything before it is read and nothing after it.
    #[test]
    fn nothing_behind_a_hole_is_read() {
        let mut text = Vec::new();
        let mut ends = vec![0];
        for number in 0..100 {
            let value = "v".repeat(number % 37);
            request(
                &mut text,
                &[b"SET", number.to_string().as_bytes(), value.as_bytes()],
            );
            ends.push(text.len());
        }
        let sector = SECTOR_BYTES as usize;
        for from in (0..text.len()).step_by(sector) {
            // The beginning of the missing sector may have been written earlier.
            for kept in ends
                .iter()
                .filter(|end| (from..from + sector).contains(end))
                .chain([&from])
            {
                let mut torn = text.clone();
                let end = text.len().min(from + sector);
                if *kept == end {
                    continue;
                }
                torn[*kept..end].fill(0);
                let whole = ends.iter().rposition(|end| end <= kept).unwrap();
                let expected = (vec!["SET".to_owned(); whole], ends[whole] as u64, "hole");
                assert_eq!(read(&torn), expected, "zeros from {kept} to {end}");
            }
        }
    }
}
