//! Writing replies, in both versions of the protocol.
//!
//! A command writes its reply once, with the types it means (a map, a double, a null). Types that version 2 does not
//! have are converted here, as in Redis:
//!
//! | written                  | RESP3         | RESP2                            |
//! |--------------------------|---------------|----------------------------------|
//! | `null`, `null_array`     | `_`           | `$-1`, `*-1`                     |
//! | `map(n)`                 | `%n`          | `*2n`                            |
//! | `set(n)`, `push(n)`      | `~n`, `>n`    | `*n`                             |
//! | `double`                 | `,3.5`        | `$3 3.5`                         |
//! | `bool`                   | `#t`          | `:1`                             |
//! | `big_number`             | `(123`        | `$3 123`                         |
//! | `verbatim`               | `=7 txt:abc`  | `$3 abc`                         |
//! | `attribute(n)`           | `\|n`         | nothing, and so its pairs        |
//!
//! Aggregates start with the number of their elements. If that is not known yet, [`Writer::deferred`] reserves the
//! header, which is filled in later, innermost first.
//!
//! A writer may have a [limit](Writer::set_bytes_max). Beyond that it overflows: everything written is freed, and all
//! further writes are ignored. So a command can go on writing without checking whether the client will still get the
//! reply.

use std::io::Write;

use bytes::Bytes;

use crate::text::double::DoubleText;

/// The protocol version of a client. It starts with 2, and HELLO may change it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Version 2.
    #[default]
    Resp2,
    /// Version 3.
    Resp3,
}

/// A position in the reply, to return to with [`Writer::truncate`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(usize);

/// A header to be written when the number of elements is known. It cannot be copied, and must not be forgotten: a
/// reply with an unfinished header is invalid.
#[derive(Debug)]
#[must_use = "finish the aggregate, or truncate to a mark before it"]
pub struct Deferred {
    at: usize,
}

/// The longest header of an aggregate: a marker, 20 digits, a line end.
const HEADER_BYTES_MAX: usize = 23;

/// How many bytes stay allocated when a writer is cleared.
const CAPACITY_KEPT_BYTES_MAX: usize = 64 * 1024;

/// By how much a request for room may exceed what is then written, as a header may turn out shorter.
const BOUND_SLACK_BYTES: usize = 64;

/// Appends replies to a buffer, which is reused.
#[derive(Debug)]
pub struct Writer {
    out: Vec<u8>,
    /// The replies start here. Before it is unused room of a deferred header.
    start: usize,
    protocol: Protocol,
    /// How much may be written. Checked only when the buffer must grow.
    bytes_max: usize,
    /// After an overflow: how long the output would have been. The buffer has no capacity any more.
    overflow_bytes: Option<usize>,
}

impl Default for Writer {
    fn default() -> Self {
        Self::new(Protocol::default())
    }
}

impl Writer {
    /// An empty writer.
    pub fn new(protocol: Protocol) -> Self {
        Self {
            out: Vec::new(),
            start: 0,
            protocol,
            bytes_max: usize::MAX,
            overflow_bytes: None,
        }
    }

    /// A writer that allocates only once if its output is no longer than `bytes`.
    pub fn with_capacity(protocol: Protocol, bytes: usize) -> Self {
        let mut writer = Self::new(protocol);
        writer.out.reserve(bytes);
        writer
    }

    /// Limits the length of the output, from now on. It is checked only when the buffer must grow, which doubles it.
    /// So the output may reach twice the limit before this is noticed, or the size that a cleared writer keeps.
    #[inline]
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// The limit for the length of the output.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Makes the writer overflow now, for callers that know a lower limit.
    pub fn overflow(&mut self) {
        self.give_up(self.len());
    }

    /// Whether the limit was exceeded. Then the writer is empty.
    #[inline]
    pub fn has_overflowed(&self) -> bool {
        self.overflow_bytes.is_some()
    }

    /// How long the output would have been when it exceeded the limit, if it did.
    pub fn overflow_bytes(&self) -> Option<usize> {
        self.overflow_bytes
    }

    /// The protocol version of the replies.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Changes the version for what is written from now on.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// All that was written since the writer was last cleared.
    pub fn as_bytes(&self) -> &[u8] {
        &self.out[self.start..]
    }

    /// Bytes written since the writer was last cleared.
    pub fn len(&self) -> usize {
        self.out.len() - self.start
    }

    /// Whether nothing was written since the writer was last cleared.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes allocated, for accounting.
    pub fn capacity_bytes(&self) -> usize {
        self.out.capacity()
    }

    /// Removes everything written. A large buffer is released, a usual one is kept.
    pub fn clear(&mut self) {
        self.out.clear();
        self.start = 0;
        self.out.shrink_to(CAPACITY_KEPT_BYTES_MAX);
    }

    /// Takes everything written, without copying it, and leaves the writer empty.
    pub fn take(&mut self) -> Bytes {
        let start = std::mem::take(&mut self.start);
        Bytes::from(std::mem::take(&mut self.out)).slice(start..)
    }

    /// Moves everything written to the end of `to`, and leaves the writer empty. Long output is not copied if `to` is
    /// empty.
    pub fn move_to(&mut self, to: &mut Vec<u8>) {
        if to.is_empty() && self.len() >= CAPACITY_KEPT_BYTES_MAX {
            *to = std::mem::take(&mut self.out);
            to.drain(..std::mem::take(&mut self.start));
        } else {
            to.extend_from_slice(self.as_bytes());
            self.clear();
        }
    }

    /// Drops the first `bytes` bytes, which were sent. Marks and deferred headers become invalid.
    pub fn consume(&mut self, bytes: usize) {
        assert!(bytes <= self.len(), "more was sent than written");
        self.start += bytes;
        if self.is_empty() {
            self.clear();
        }
    }

    /// The present end of the output.
    pub fn mark(&self) -> Mark {
        Mark(self.len())
    }

    /// Removes everything written after `mark`.
    pub fn truncate(&mut self, mark: Mark) {
        self.out.truncate(self.start + mark.0);
    }

    /// Inserts replies between those already written, each at its mark. The marks must be ascending. All other marks
    /// and reserved headers after the first of them become invalid.
    pub fn insert(&mut self, pieces: &[(Mark, Bytes)]) {
        let Some((first, _)) = pieces.first() else {
            return;
        };
        if !self.has_room(pieces.iter().map(|(_, bytes)| bytes.len()).sum()) {
            return;
        }
        let tail = self.out.split_off(self.start + first.0);
        let mut from = 0;
        for (mark, bytes) in pieces {
            let to = (mark.0 - first.0).min(tail.len());
            self.out.extend_from_slice(&tail[from..to]);
            self.out.extend_from_slice(bytes);
            from = to;
        }
        self.out.extend_from_slice(&tail[from..]);
    }

    /// What was written after `mark`; nothing once the writer has overflowed.
    pub fn since(&self, mark: Mark) -> &[u8] {
        match self.overflow_bytes {
            None => &self.as_bytes()[mark.0..],
            Some(_) => &[],
        }
    }

    /// Appends bytes that are already a reply, or a part of one.
    #[inline]
    pub fn raw(&mut self, reply: &[u8]) {
        if self.has_room(reply.len()) {
            self.out.extend_from_slice(reply);
        }
    }

    /// `+OK`
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// A status: `+<text>`. Line ends in it become spaces.
    pub fn simple(&mut self, text: impl AsRef<[u8]>) {
        self.line(b'+', text.as_ref());
    }

    /// An error: `-<text>`, whose first word is the error's code. Line ends in it become spaces.
    pub fn error(&mut self, text: impl AsRef<[u8]>) {
        self.line(b'-', text.as_ref());
    }

    /// An integer.
    pub fn integer(&mut self, value: i64) {
        match value {
            0 => self.raw(b":0\r\n"),
            1 => self.raw(b":1\r\n"),
            _ => self.raw_line(b':', itoa::Buffer::new().format(value).as_bytes()),
        }
    }

    /// An integer; above the range of a signed one, a big number.
    pub fn unsigned(&mut self, value: u64) {
        match i64::try_from(value) {
            Ok(value) => self.integer(value),
            Err(_) => self.big_number(itoa::Buffer::new().format(value)),
        }
    }

    /// A byte string.
    pub fn bulk(&mut self, bytes: impl AsRef<[u8]>) {
        self.bulk_of(b'$', bytes.as_ref());
    }

    /// A byte string, or null.
    pub fn bulk_or_null(&mut self, bytes: Option<impl AsRef<[u8]>>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// A byte string made of several parts, which are not joined first.
    pub fn bulk_parts(&mut self, parts: &[&[u8]]) {
        self.header(b'$', parts.iter().map(|part| part.len()).sum());
        for part in parts {
            self.raw(part);
        }
        self.raw(b"\r\n");
    }

    /// A byte string. A long one is not copied if nothing was written before.
    pub fn bulk_owned(&mut self, mut bytes: Vec<u8>) {
        let len = bytes.len();
        if !self.is_empty() || len < CAPACITY_KEPT_BYTES_MAX {
            return self.bulk(bytes);
        }
        if self.has_overflowed() || self.overflows(len) {
            return;
        }
        self.clear();
        self.header(b'$', len);
        bytes.reserve_exact(self.len() + 2);
        bytes.splice(0..0, self.out.drain(..));
        bytes.extend_from_slice(b"\r\n");
        self.out = bytes;
    }

    /// A byte string of `len` bytes, which `write` appends with [`raw`](Writer::raw).
    pub fn bulk_pieces(&mut self, len: usize, write: impl FnOnce(&mut Writer)) {
        if !self.has_room(HEADER_BYTES_MAX + len + 2) {
            return;
        }
        self.header(b'$', len);
        let end = self.out.len() + len;
        write(self);
        debug_assert_eq!(self.out.len(), end, "as many bytes as were announced");
        self.raw(b"\r\n");
    }

    /// `value` in decimal, as a byte string.
    pub fn bulk_integer(&mut self, value: i64) {
        let Ok(short @ 1..100_000_000) = u32::try_from(value) else {
            return self.bulk(itoa::Buffer::new().format(value));
        };
        if self.has_room(HEADER_BYTES_MAX + 10) {
            // Copies of fixed lengths need no call.
            let digits = eight_digits(short);
            let zeros = digits.trailing_zeros() / 8;
            let text = (digits | u64::from_le_bytes([b'0'; 8])) >> (8 * zeros);
            self.out
                .extend_from_slice(&[b'$', b'8' - zeros as u8, b'\r', b'\n']);
            self.out.extend_from_slice(&text.to_le_bytes());
            self.out.truncate(self.out.len() - zeros as usize);
            self.out.extend_from_slice(b"\r\n");
        }
    }

    /// `text`, as formatted by `Display`, as a byte string. It must be short, since the limit is not checked.
    pub fn bulk_display(&mut self, text: impl std::fmt::Display) {
        let header = self.deferred();
        if self.has_overflowed() {
            return;
        }
        write!(self.out, "{text}").expect("a vector takes all bytes");
        let bytes = self.out.len() - self.start - header.at - HEADER_BYTES_MAX;
        self.finish(header, b'$', bytes);
        self.raw(b"\r\n");
    }

    /// Null, in place of a value.
    pub fn null(&mut self) {
        self.raw(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Null, in place of an array.
    pub fn null_array(&mut self) {
        self.raw(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// An array; `len` elements follow.
    pub fn array(&mut self, len: usize) {
        self.header(b'*', len);
    }

    /// A map; `pairs` keys with values follow.
    pub fn map(&mut self, pairs: usize) {
        let (marker, len) = self.map_header(pairs);
        self.header(marker, len);
    }

    /// A set; `len` elements follow.
    pub fn set(&mut self, len: usize) {
        self.header(self.set_marker(), len);
    }

    /// A push message (pub/sub, invalidation); `len` elements follow.
    pub fn push(&mut self, len: usize) {
        self.header(self.in_resp3(b'>'), len);
    }

    /// Starts the attributes of the next reply: `pairs` keys with values. Returns whether to write them: version 2 has
    /// no attributes, so nothing must be written then.
    #[must_use = "in RESP2 the pairs must be left out"]
    pub fn attribute(&mut self, pairs: usize) -> bool {
        let written = self.protocol == Protocol::Resp3;
        if written {
            self.header(b'|', pairs);
        }
        written
    }

    /// A floating point number, formatted like `%.17g`.
    pub fn double(&mut self, value: f64) {
        self.double_text(DoubleText::new(value).as_bytes());
    }

    /// A floating point number that the caller has formatted.
    pub fn double_text(&mut self, text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => self.raw_line(b',', text),
        }
    }

    /// A boolean.
    pub fn bool(&mut self, value: bool) {
        self.raw(match (self.protocol, value) {
            (Protocol::Resp2, true) => b":1\r\n",
            (Protocol::Resp2, false) => b":0\r\n",
            (Protocol::Resp3, true) => b"#t\r\n",
            (Protocol::Resp3, false) => b"#f\r\n",
        });
    }

    /// An integer of any size, given in decimal. Line ends in it become spaces.
    pub fn big_number(&mut self, digits: impl AsRef<[u8]>) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits),
            Protocol::Resp3 => self.line(b'(', digits.as_ref()),
        }
    }

    /// A text to be shown unchanged; `format` is `txt` or `mkd`.
    pub fn verbatim(&mut self, format: &[u8; 3], text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                self.header(b'=', text.len() + 4);
                self.raw(format);
                self.raw(b":");
                self.raw(text);
                self.raw(b"\r\n");
            }
        }
    }

    /// Reserves the header of an aggregate. The caller writes and counts the elements next. Several headers may be
    /// open; each is finished after those reserved later.
    pub fn deferred(&mut self) -> Deferred {
        let at = self.len();
        self.raw(&[0; HEADER_BYTES_MAX]);
        Deferred { at }
    }

    /// Finishes a reserved header: an array of `len` elements.
    pub fn finish_array(&mut self, header: Deferred, len: usize) {
        self.finish(header, b'*', len);
    }

    /// Finishes a reserved header: a map of `pairs` keys with values.
    pub fn finish_map(&mut self, header: Deferred, pairs: usize) {
        let (marker, len) = self.map_header(pairs);
        self.finish(header, marker, len);
    }

    /// Finishes a reserved header: a set of `len` elements.
    pub fn finish_set(&mut self, header: Deferred, len: usize) {
        self.finish(header, self.set_marker(), len);
    }

    /// Writes the header at the end of the room reserved for it. Then it closes the gap before the header by moving
    /// the shorter side: what comes before, or what comes after. So a large reply at the start of the buffer is not
    /// moved at all.
    ///
    /// Positions are relative to `start`. So marks and headers reserved earlier stay valid when the part before is
    /// moved together with `start`.
    fn finish(&mut self, header: Deferred, marker: u8, len: usize) {
        if self.has_overflowed() {
            return;
        }
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(len).as_bytes();
        let header_bytes = digits.len() + 3;
        let gap = self.start + header.at;
        let elements = gap + HEADER_BYTES_MAX;
        assert!(
            elements <= self.out.len(),
            "the reply was truncated before its header was written"
        );
        let text_at = elements - header_bytes;
        self.out[text_at] = marker;
        self.out[text_at + 1..elements - 2].copy_from_slice(digits);
        self.out[elements - 2..elements].copy_from_slice(b"\r\n");
        if header.at <= self.out.len() - text_at {
            self.out
                .copy_within(self.start..gap, self.start + text_at - gap);
            self.start += text_at - gap;
        } else {
            self.out.copy_within(text_at.., gap);
            self.out.truncate(self.out.len() - (text_at - gap));
        }
    }

    #[inline]
    fn header(&mut self, marker: u8, len: usize) {
        if len < 10 {
            self.raw(&[marker, b'0' + len as u8, b'\r', b'\n']);
        } else if len < 100 {
            let (tens, ones) = (b'0' + (len / 10) as u8, b'0' + (len % 10) as u8);
            self.raw(&[marker, tens, ones, b'\r', b'\n']);
        } else if len < 1000 {
            let digit = |number: usize| b'0' + (number % 10) as u8;
            self.raw(&[
                marker,
                digit(len / 100),
                digit(len / 10),
                digit(len),
                b'\r',
                b'\n',
            ]);
        } else {
            self.raw_line(marker, itoa::Buffer::new().format(len).as_bytes());
        }
    }

    fn bulk_of(&mut self, marker: u8, bytes: &[u8]) {
        if self.has_room(HEADER_BYTES_MAX + bytes.len() + 2) {
            self.header(marker, bytes.len());
            self.raw(bytes);
            self.raw(b"\r\n");
        }
    }

    /// A line with any bytes.
    fn line(&mut self, marker: u8, text: &[u8]) {
        let at = self.out.len();
        self.raw_line(marker, text);
        if self.has_overflowed() {
            return;
        }
        let end = self.out.len() - 2;
        for byte in &mut self.out[at..end] {
            if matches!(byte, b'\r' | b'\n') {
                *byte = b' ';
            }
        }
    }

    /// A line whose bytes contain no line end.
    fn raw_line(&mut self, marker: u8, text: &[u8]) {
        if self.has_room(text.len() + 3) {
            self.out.push(marker);
            self.out.extend_from_slice(text);
            self.out.extend_from_slice(b"\r\n");
        }
    }

    /// Whether this many more bytes may be written. If so, there is room for them.
    #[inline(always)]
    fn has_room(&mut self, bytes: usize) -> bool {
        self.out.capacity() - self.out.len() >= bytes || self.grow(bytes)
    }

    #[cold]
    #[inline(never)]
    fn grow(&mut self, bytes: usize) -> bool {
        if self.has_overflowed() || self.overflows(bytes) {
            return false;
        }
        self.out.reserve(bytes);
        true
    }

    /// Whether this many more bytes would exceed the limit. If so, everything written is freed.
    fn overflows(&mut self, bytes: usize) -> bool {
        let bytes_wanted = self.len() + bytes;
        let overflows = bytes_wanted > self.bytes_max.saturating_add(BOUND_SLACK_BYTES);
        if overflows {
            self.give_up(bytes_wanted);
        }
        overflows
    }

    fn give_up(&mut self, bytes_wanted: usize) {
        self.overflow_bytes = Some(bytes_wanted);
        self.out = Vec::new();
        self.start = 0;
    }

    fn map_header(&self, pairs: usize) -> (u8, usize) {
        match self.protocol {
            Protocol::Resp2 => (b'*', pairs * 2),
            Protocol::Resp3 => (b'%', pairs),
        }
    }

    fn set_marker(&self) -> u8 {
        self.in_resp3(b'~')
    }

    /// `marker`, or the one of an array in version 2.
    fn in_resp3(&self, marker: u8) -> u8 {
        match self.protocol {
            Protocol::Resp2 => b'*',
            Protocol::Resp3 => marker,
        }
    }
}

/// The decimal digits of a number below 10^8, one in each byte, the first in the lowest. Each step divides all parts at once.
#[inline]
fn eight_digits(number: u32) -> u64 {
    let fours = u64::from(number / 10_000) | u64::from(number % 10_000) << 32;
    let hundreds = ((fours * 10_486) >> 20) & 0x7f_0000_007f;
    let twos = hundreds | (fours - 100 * hundreds) << 16;
    let tens = ((twos * 103) >> 10) & 0x000f_000f_000f_000f;
    tens | (twos - 10 * tens) << 8
}

#[cfg(test)]
mod tests;
