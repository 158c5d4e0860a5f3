//! Finds all complete requests in a buffer in one pass.
//!
//! A client that pipelines has sent many requests by the time the first one runs. The memory that they need is
//! prefetched for all of them together, so all are looked at first; what was found then need not be parsed again. This
//! handles the usual form of a request: an array of a few words of less than a megabyte. The first request that is anything else, or
//! incomplete, is left to the [parser](super::Parser), with everything after it.

use super::argv::{Argv, Span};
use super::limits::{Limits, Syntax};
use super::parser::{has_line_ends, short_array_head, short_bulk_head};

/// The most words of a request that is found here. The parser accepts any number.
const WORDS_MAX: usize = 64;

/// For how many words memory is kept from one search to the next.
const WORDS_KEPT_MAX: usize = 128;

/// A request in the buffer.
#[derive(Clone, Copy, Debug)]
struct Request {
    /// Its length in bytes.
    bytes: usize,
    /// The index after its last word, among the words of all requests.
    words_end: usize,
}

/// Requests found in a buffer and not yet run. Only positions are stored, so clear this before the buffer changes.
#[derive(Debug, Default)]
pub struct Ahead {
    requests: Vec<Request>,
    /// The words of all requests, as positions relative to the start of their request.
    words: Vec<Span>,
    /// How many requests were taken. The last of them is the present one.
    taken: usize,
    /// The words of the present request, as a range of `words`.
    present: (usize, usize),
}

impl Ahead {
    /// Forgets all requests.
    #[inline]
    pub fn clear(&mut self) {
        self.requests.clear();
        self.words.clear();
        if self.words.capacity() > WORDS_KEPT_MAX {
            self.words.shrink_to(WORDS_KEPT_MAX);
        }
        self.taken = 0;
        self.present = (0, 0);
    }

    /// Finds the requests at the start of `buf`, at most `requests_max`. They replace those found before. Returns how
    /// many there are.
    pub fn find(&mut self, buf: &[u8], requests_max: usize, limits: &Limits) -> usize {
        self.clear();
        let words_max = match limits.unauthenticated {
            true => WORDS_MAX.min(Limits::UNAUTHENTICATED_ARGS_MAX),
            false => WORDS_MAX,
        };
        let words_max = words_max.min(limits.args_max);
        let mut rest = buf;
        while self.requests.len() < requests_max
            && let Some(bytes) = self.find_one(rest, words_max, limits.bulk_bytes_max)
        {
            let words_end = self.words.len();
            self.requests.push(Request { bytes, words_end });
            rest = &rest[bytes..];
        }
        if limits.syntax == Syntax::Valkey {
            self.keep_well_ended(buf);
        }
        self.requests.len()
    }

    /// Leaves the first request with a wrong line end to the parser, and all behind it.
    fn keep_well_ended(&mut self, buf: &[u8]) {
        let (mut at, mut first) = (0, 0);
        let wrong = self.requests.iter().position(|request| {
            let is_right = has_line_ends(&buf[at..], &self.words[first..request.words_end]);
            (at, first) = (at + request.bytes, request.words_end);
            !is_right
        });
        self.requests.truncate(wrong.unwrap_or(usize::MAX));
    }

    /// Stores the words of the request at the start of `buf`, and returns its length. If it does not have the usual
    /// form, the words stay unchanged.
    #[inline]
    fn find_one(&mut self, buf: &[u8], words_max: usize, bytes_max: usize) -> Option<usize> {
        let (mut pos, count) = short_array_head(buf)?;
        if count == 0 || count > words_max {
            return None;
        }
        let before = self.words.len();
        self.words.reserve(count);
        for _ in 0..count {
            let word = short_bulk_head(&buf[pos..])
                .filter(|(head, len)| *len <= bytes_max && buf.len() - pos >= head + len + 2);
            let Some((head, len)) = word else {
                self.words.truncate(before);
                return None;
            };
            let start = pos + head;
            let end = start + len;
            self.words.push(Span { start, end });
            pos = end + 2;
        }
        Some(pos)
    }

    /// For each request found: its key, and the element of the key's value that it names, if any. `places` gives the
    /// positions of both words for a command name. `buf` must be the buffer they were found in.
    pub fn keys<'a>(
        &self,
        buf: &'a [u8],
        places: impl Fn(&[u8]) -> (usize, Option<usize>),
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        self.named(buf, places)
            .map(|(_, key, inside)| (key, inside))
    }

    /// The same, with the command's name first.
    pub fn named<'a>(
        &self,
        buf: &'a [u8],
        places: impl Fn(&[u8]) -> (usize, Option<usize>),
    ) -> impl Iterator<Item = (&'a [u8], &'a [u8], Option<&'a [u8]>)> {
        let (mut at, mut first) = (0, 0);
        self.requests.iter().filter_map(move |request| {
            let words = &self.words[first..request.words_end];
            let start = at;
            (at, first) = (at + request.bytes, request.words_end);
            let word = |span: &Span| &buf[start + span.start..start + span.end];
            let name = words.first().map(word)?;
            let (key, inside) = places(name);
            let inside = inside.and_then(|place| words.get(place)).map(word);
            Some((name, words.get(key).map(word)?, inside))
        })
    }

    /// The words of each request found. `buf` must be the buffer they were found in.
    #[inline]
    pub fn all<'a>(&'a self, mut buf: &'a [u8]) -> impl Iterator<Item = Argv<'a>> {
        let mut first = 0;
        self.requests.iter().map(move |request| {
            let argv = Argv::new(buf, &self.words[first..request.words_end]);
            (buf, first) = (&buf[request.bytes..], request.words_end);
            argv
        })
    }

    /// Forgets all but the first `count` requests. The next search will find them again.
    pub fn keep(&mut self, count: usize) {
        self.requests.truncate(count);
        let words = self.requests.last().map_or(0, |last| last.words_end);
        self.words.truncate(words);
    }

    /// Whether all requests that were found have been taken.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.taken == self.requests.len()
    }

    /// Takes the next request. Returns its length.
    #[inline]
    pub fn take(&mut self) -> Option<usize> {
        let request = self.requests.get(self.taken)?;
        self.taken += 1;
        self.present = (self.present.1, request.words_end);
        Some(request.bytes)
    }

    /// The words and the length of a request that is not taken yet: the next one if `nth` is zero. `buf` begins where
    /// that request does.
    #[inline]
    pub fn waiting<'a>(&'a self, nth: usize, buf: &'a [u8]) -> Option<(Argv<'a>, usize)> {
        let (request, before) = self.requests.get(..=self.taken + nth)?.split_last()?;
        let first = before.last().map_or(0, |before| before.words_end);
        let words = &self.words[first..request.words_end];
        Some((Argv::new(buf, words), request.bytes))
    }

    /// The words of the request taken last, which starts at the start of `buf`.
    #[inline]
    pub fn argv<'a>(&'a self, buf: &'a [u8]) -> Argv<'a> {
        let (first, end) = self.present;
        Argv::new(buf, &self.words[first..end])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::{Parser, Step};
    use proptest::prelude::*;

    const LIMITS: Limits = Limits {
        args_max: 1024,
        bulk_bytes_max: 512,
        unauthenticated: false,
        syntax: Syntax::Redis,
    };

    fn found(input: &[u8]) -> (usize, Vec<Vec<u8>>) {
        let mut ahead = Ahead::default();
        let count = ahead.find(input, 3, &LIMITS);
        let places = |name: &[u8]| match name {
            b"EVAL" => (3, None),
            b"HGET" => (1, Some(2)),
            _ => (1, None),
        };
        let keys = ahead.keys(input, places);
        let words = keys.flat_map(|(key, inside)| [Some(key), inside]);
        (count, words.flatten().map(<[u8]>::to_vec).collect())
    }

    #[test]
    fn the_keys_are_seen() {
        let input = b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n*1\r\n$4\r\nPING\r\n*3\r\n$3\r\nSET\r\n$2\r\nbb\r\n$0\r\n\r\n";
        assert_eq!(found(input), (3, vec![b"a".to_vec(), b"bb".to_vec()]));
        assert_eq!(Ahead::default().find(input, 1, &LIMITS), 1);
        let scripts = b"*4\r\n$4\r\nEVAL\r\n$1\r\ns\r\n$1\r\n1\r\n$1\r\nk\r\n*3\r\n$4\r\nEVAL\r\n$1\r\ns\r\n$1\r\n0\r\n";
        assert_eq!(found(scripts), (2, vec![b"k".to_vec()]));
        let hashes = b"*3\r\n$4\r\nHGET\r\n$1\r\nh\r\n$1\r\nf\r\n*2\r\n$4\r\nHGET\r\n$1\r\nh\r\n";
        let words = [b"h", b"f", b"h"].map(|word| word.to_vec());
        assert_eq!(found(hashes), (2, words.to_vec()));
    }

    #[test]
    fn what_is_not_whole_or_odd_is_left() {
        let whole = b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n";
        for cut in 0..whole.len() {
            assert_eq!(found(&whole[..cut]).0, 0, "{cut}");
        }
        for odd in [
            &b"GET a\r\n"[..],
            b"*-1\r\n",
            b"*0\r\n",
            b"*02\r\n$3\r\nGET\r\n$1\r\na\r\n",
            b"*99\r\n$1\r\na\r\n",
            b"*2\r\n$3\r\nGET\r\n$99999999999\r\na\r\n",
            b"*2\r\n$3\r\nGET\r\n+a\r\n",
        ] {
            let both = [&whole[..], odd, whole].concat();
            assert_eq!(found(&both), (1, vec![b"a".to_vec()]), "{odd:?}");
        }
    }

    #[test]
    fn limits_hold() {
        let many = [b"*11\r\n".to_vec(), b"$1\r\na\r\n".repeat(11)].concat();
        let long = [&b"*1\r\n$600\r\n"[..], &[b'a'; 602]].concat();
        let guest = Limits {
            unauthenticated: true,
            ..LIMITS
        };
        let mut ahead = Ahead::default();
        assert_eq!(ahead.find(&many, 1, &LIMITS), 1);
        assert_eq!(ahead.find(&many, 1, &guest), 0);
        assert_eq!(ahead.find(&long, 1, &LIMITS), 0);
    }

    #[test]
    fn long_words_are_found_up_to_six_digits() {
        let limits = Limits {
            bulk_bytes_max: usize::MAX,
            ..LIMITS
        };
        for len in [999, 1000, 12_345, 999_999, 1_000_000] {
            let head = format!("*2\r\n$4\r\nECHO\r\n${len}\r\n");
            let input = [head.as_bytes(), &vec![b'7'; len], b"\r\n"].concat();
            let mut ahead = Ahead::default();
            for cut in (0..head.len() + 2).chain([input.len() - 1]) {
                assert_eq!(ahead.find(&input[..cut], 1, &limits), 0, "{len} {cut}");
            }
            ahead.find(&input, 1, &limits);
            let found = ahead.waiting(0, &input);
            let found = found.map(|(words, bytes)| (words[1].len(), bytes));
            assert_eq!(found, (len < 1_000_000).then_some((len, input.len())));
        }
    }

    proptest! {
        /// The parser finds everything that is found here, word by word.
        #[test]
        fn the_parser_agrees(
            pieces in prop::collection::vec(prop_oneof![
                8 => prop::collection::vec(prop::collection::vec(any::<u8>(), 0..120), 0..12).prop_map(|words| {
                    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
                    for word in words {
                        bytes.extend(format!("${}\r\n", word.len()).into_bytes());
                        bytes.extend(word);
                        bytes.extend(b"\r\n");
                    }
                    bytes
                }),
                1 => prop::collection::vec(prop::sample::select(b"*$0123\r\n-".to_vec()), 0..8),
            ], 0..8),
        ) {
            let input = pieces.concat();
            let (mut ahead, mut parser) = (Ahead::default(), Parser::new());
            ahead.find(&input, usize::MAX, &LIMITS);
            let mut rest = &input[..];
            while let Some((waiting, _)) = ahead.waiting(0, rest) {
                let waiting: Vec<Vec<u8>> = waiting.iter().map(<[u8]>::to_vec).collect();
                let bytes = ahead.take().unwrap();
                let step = parser.next(rest, &LIMITS);
                prop_assert_eq!(step, Ok(Step::Command { consumed: bytes }));
                let (found, parsed) = (ahead.argv(rest), parser.argv(rest));
                prop_assert!(found.iter().eq(parsed.iter()) && found.iter().eq(&waiting));
                rest = &rest[bytes..];
            }
        }
    }
}
