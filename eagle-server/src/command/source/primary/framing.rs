//! Finding the requests in a primary's stream.
//!
//! Clients may send commands in plain text, and the parser does not look at every line end. A stream has neither. So
//! if anything else than a request arrives, this node is out of step: it takes the inside of a value for requests.

use eagle_core::resp::{Argv, Limits, Parser, Step};

/// What the stream goes on with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Piece {
    /// A request of this length.
    Request(usize),
    /// A line end by which the primary shows that it is alive. It has no offset.
    SignOfLife,
    /// More has to arrive first.
    Part,
}

/// The stream goes on with something that is no request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct OutOfStep;

#[derive(Default)]
pub(super) struct Framing(Parser);

impl Framing {
    /// Looks at the start of `input`, which has everything from the last call if that returned [`Piece::Part`].
    pub fn next(&mut self, input: &[u8], argument_bytes_max: usize) -> Result<Piece, OutOfStep> {
        if !self.0.is_mid_request() {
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
        match self.0.next(input, &limits) {
            Ok(Step::Incomplete { .. }) => Ok(Piece::Part),
            Ok(Step::Command { consumed }) if ends_lines(&input[..consumed], &self.argv(input)) => {
                Ok(Piece::Request(consumed))
            }
            _ => Err(OutOfStep),
        }
    }

    /// The arguments of the request just found at the start of `input`.
    pub fn argv<'a>(&'a self, input: &'a [u8]) -> Argv<'a> {
        self.0.argv(input)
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
        Framing::default().next(input, MAX)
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
