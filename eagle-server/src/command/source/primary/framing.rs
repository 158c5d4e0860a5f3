//! Finding the requests in a primary's stream.
//!
//! The parser accepts inline commands and does not check every line end, but a primary sends only well-formed arrays.
//! So if anything else arrives, this node is out of step: it is reading the inside of a value as requests.

use crate::command::request::series::Series;
use eagle_core::resp::{Ahead, Argv, Limits, Parser, Step, Syntax};
use eagle_core::store::PREFETCH_MAX;

/// The next item in the stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Piece {
    /// A request of this length.
    Request(usize),
    /// A newline that the primary sends as a keepalive. It does not count towards the offset.
    SignOfLife,
    /// More has to arrive first.
    Part,
}

/// The next bytes of the stream are not a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct OutOfStep;

#[derive(Default)]
pub(super) struct Framing {
    parser: Parser,
    ahead: Ahead,
    /// The present request was found by `ahead`, not by `parser`.
    is_ahead: bool,
}

impl Framing {
    /// Finds and returns the next requests of `input`, unless some from the last search are left.
    pub fn look_ahead(&mut self, input: &[u8]) -> Option<&Ahead> {
        /// This syntax checks every line end.
        const LIMITS: Limits = Limits {
            syntax: Syntax::Valkey,
            ..Limits::REPLICATION
        };
        if !self.ahead.is_empty() || self.parser.is_mid_request() {
            return None;
        }
        self.ahead.find(input, PREFETCH_MAX, &LIMITS);
        Some(&self.ahead)
    }

    /// Call it unless the next input begins behind the present request.
    pub fn forget_ahead(&mut self) {
        self.ahead.clear();
    }

    /// Looks at the start of `input`, which has everything from the last call if that returned [`Piece::Part`].
    pub fn next(&mut self, input: &[u8], argument_bytes_max: usize) -> Result<Piece, OutOfStep> {
        let found = self.ahead.take();
        self.is_ahead = found.is_some();
        if let Some(consumed) = found {
            return Ok(Piece::Request(consumed));
        }
        if !self.parser.is_mid_request() {
            match input.first() {
                None => return Ok(Piece::Part),
                Some(b'*') => {}
                Some(b'\n') => return Ok(Piece::SignOfLife),
                Some(_) => return Err(OutOfStep),
            }
        }
        let limits = Limits {
            bulk_bytes_max: argument_bytes_max,
            ..Limits::REPLICATION
        };
        match self.parser.next(input, &limits) {
            Ok(Step::Incomplete { .. }) => Ok(Piece::Part),
            Ok(Step::Command { consumed }) if ends_lines(&input[..consumed], &self.argv(input)) => {
                Ok(Piece::Request(consumed))
            }
            _ => Err(OutOfStep),
        }
    }

    /// The series that the request just found begins, which has the first `bytes` of `input`.
    pub fn series<'a>(&'a self, input: &'a [u8], bytes: usize) -> Option<Series<'a>> {
        Series::behind(&self.ahead, input, bytes)
    }

    /// Passes the requests that have run in that series. Returns their length.
    pub fn skip(&mut self, count: usize) -> usize {
        (0..count).filter_map(|_| self.ahead.take()).sum()
    }

    /// The arguments of the request just found at the start of `input`.
    pub fn argv<'a>(&'a self, input: &'a [u8]) -> Argv<'a> {
        if self.is_ahead {
            self.ahead.argv(input)
        } else {
            self.parser.argv(input)
        }
    }
}

/// Whether all lines of a request end in CR LF.
fn ends_lines(request: &[u8], argv: &Argv<'_>) -> bool {
    let mut end = 0;
    for word in argv.iter() {
        let begin = word.as_ptr().addr() - request.as_ptr().addr();
        let head = &request[end..begin];
        let mark = memchr::memchr(b'$', head).unwrap_or(0);
        if !head[..mark].ends_with(b"\r\n") || !head.ends_with(b"\r\n") {
            return false;
        }
        end = begin + word.len();
    }
    request[end..] == *b"\r\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_base::propagation::request;
    use proptest::prelude::*;

    const MAX: usize = 1 << 20;

    fn next(input: &[u8]) -> Result<Piece, OutOfStep> {
        let piece = Framing::default().next(input, MAX);
        let mut framing = Framing::default();
        framing.look_ahead(input);
        assert_eq!(
            framing.next(input, MAX),
            piece,
            "looking ahead changes nothing"
        );
        piece
    }

    #[test]
    fn anything_but_a_request_is_out_of_step() {
        for input in [
            &b"PING\r\n"[..],
            b"+OK\r\n",
            b"\r\n",
            b"\0",
            b"\xef\xbb\xbf",
            b"*0\r\n",
            b"*-1\r\n",
            b"*x\r\n",
            b"*1\r\nPING\r\n",
            b"*1\rx$4\r\nPING\r\n",
            b"*1\r\n$4\rxPING\r\n",
            b"*1\r\n$4\r\nPINGxx",
            b"*2\r\n$4\r\nPINGxx$1\r\na\r\n",
            b"*1\r\n$1048577\r\n",
            b"*1\r\n$-1\r\n",
        ] {
            assert_eq!(next(input), Err(OutOfStep), "{}", input.escape_ascii());
        }
        assert_eq!(next(b"\n*1\r\n"), Ok(Piece::SignOfLife));
    }

    proptest! {
        #[test]
        fn requests_are_found_however_they_arrive_and_no_line_end_may_differ(
            words in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..12), 1..5),
            cut in any::<prop::sample::Index>(),
        ) {
            let words: Vec<&[u8]> = words.iter().map(|word| &word[..]).collect();
            let mut bytes = Vec::new();
            request(&mut bytes, &words);
            let mut framing = Framing::default();
            let cut = cut.index(bytes.len());
            prop_assert_eq!(framing.next(&bytes[..cut], MAX), Ok(Piece::Part));
            prop_assert_eq!(framing.next(&bytes, MAX), Ok(Piece::Request(bytes.len())));
            prop_assert!(framing.argv(&bytes).iter().eq(words.iter().copied()));
            let mut at = bytes.len();
            for word in words.iter().rev() {
                for end in [at - 2, at - 1] {
                    let mut changed = bytes.clone();
                    changed[end] = b'x';
                    prop_assert_ne!(next(&changed), Ok(Piece::Request(bytes.len())));
                }
                at -= word.len() + 2;
                at -= format!("${}\r\n", word.len()).len();
            }
        }

        #[test]
        fn any_bytes_can_be_looked_at(
            bytes in proptest::collection::vec(prop_oneof![any::<u8>(), Just(b'*'), Just(b'$'), Just(b'1'), Just(b'\r'), Just(b'\n')], 0..40),
        ) {
            if let Ok(Piece::Request(len)) = next(&bytes) {
                prop_assert!(len <= bytes.len());
            }
        }
    }
}
