//! The requests in a connection's read buffer.
//!
//! ```text
//!            +--> Ahead: complete requests, many at once; their keys are prefetched together
//!   buffer --+
//!            +--> Parser: any other request, also one that is still arriving
//! ```
//!
//! The requests that `Ahead` has found are forgotten whenever the buffer changes, and the rest of the buffer is scanned
//! again. Only the parser keeps state from one read to the next: its progress in an incomplete request, or a complete
//! one that could not run yet.

use crate::command::{self, Batch, KeyPlaces, Series};
use crate::session::Session;
use eagle_core::resp::{Ahead, Argv, Limits, Parser, ProtocolError, Step};
use eagle_core::store::{Intent, PREFETCH_MAX};

/// The most arguments of one request.
const ARGUMENTS_MAX: usize = 1024 * 1024;
/// Requests with up to this many arguments need no allocation.
pub(in crate::net) const ARGUMENTS_INLINE: usize = 32;
/// Most requests have no more arguments than this.
pub(in crate::net) const ARGUMENTS_FEW: usize = 6;

/// The name of a request, its key, and the member that it names.
pub(in crate::net) type Named<'i> = (&'i [u8], &'i [u8], Option<&'i [u8]>);

pub(in crate::net) struct Requests {
    parser: Parser,
    ahead: Ahead,
    /// The current request was found by `ahead`, not by `parser`.
    is_ahead: bool,
    /// Length of a request that was parsed but could not run yet.
    parsed: Option<usize>,
}

impl Requests {
    pub(in crate::net) fn new() -> Requests {
        Requests {
            parser: Parser::new(),
            ahead: Ahead::default(),
            is_ahead: false,
            parsed: None,
        }
    }

    /// The next request. `input` begins where the one before ended.
    #[inline]
    pub(in crate::net) fn next(
        &mut self,
        batch: &mut Batch<'_>,
        session: &Session,
        input: &[u8],
    ) -> Result<Step, ProtocolError> {
        if self.ahead.is_empty() && self.parsed.is_none() && !self.parser.is_mid_request() {
            self.look_ahead(batch, session, input);
        }
        match self.ahead.take() {
            Some(consumed) => {
                self.is_ahead = true;
                Ok(Step::Command { consumed })
            }
            None => {
                self.is_ahead = false;
                match self.parsed.take() {
                    Some(consumed) => Ok(Step::Command { consumed }),
                    None => self.parser.next(input, &limits(batch, session)),
                }
            }
        }
    }

    /// Finds the requests at the start of `input`. If there are several, prefetches what they will access.
    fn look_ahead(&mut self, batch: &mut Batch<'_>, session: &Session, input: &[u8]) {
        // Find one request more than are kept: it shows whether the next request uses the slot of the last kept one.
        let found = self
            .ahead
            .find(input, PREFETCH_MAX + 1, &limits(batch, session));
        batch.known.clear();
        // In a namespace, keys are stored under other names than those in the request.
        if found > 1 && session.namespace().is_none() {
            self.prefetch(batch, session.db, input);
        }
        self.ahead.keep(PREFETCH_MAX);
    }

    /// Hashes the keys of the requests that were found ahead, and prefetches what they will access.
    #[inline(never)]
    fn prefetch(&self, batch: &mut Batch<'_>, db: u8, input: &[u8]) {
        let keyspace = &batch.thread.node.keyspace;
        let places = KeyPlaces::get();
        // Usually all of them are the same command.
        let intent = match self
            .ahead
            .all(input)
            .find(|argv| argv.len() > 1)
            .and_then(|argv| argv.arg(0))
        {
            Some(name) if command::changes_keys(name) => Intent::Change,
            _ => Intent::Read,
        };
        let mut keys = self.ahead.all(input).filter_map(|argv| places.find(argv));
        keyspace.prefetch_for(intent, batch.guard, db, &mut keys, &mut batch.known);
        if let Some((key, _)) = keys.next() {
            batch.known.push_next(keyspace.know(key));
        }
        if batch.known.has_run() {
            let mut last = (&b""[..], false);
            let names = self
                .ahead
                .all(input)
                .filter_map(|argv| places.find(argv).and(argv.arg(0)));
            batch.known.note_reads(names.map(|name| {
                if name != last.0 {
                    last = (name, command::only_reads(name));
                }
                last.1
            }));
        }
    }

    /// The arguments of the present request, which begins where `input` does.
    #[inline]
    pub(in crate::net) fn argv<'a>(&'a self, input: &'a [u8]) -> Argv<'a> {
        if self.is_ahead {
            self.ahead.argv(input)
        } else {
            self.parser.argv(input)
        }
    }

    /// The series that the present request begins, which has the first `bytes` of `input`.
    #[inline]
    pub(in crate::net) fn series<'a>(
        &'a self,
        input: &'a [u8],
        bytes: usize,
    ) -> Option<Series<'a>> {
        Series::behind(&self.ahead, input, bytes)
    }

    /// Makes the next request, which has run in a series, the present one. Returns its length.
    #[inline]
    pub(in crate::net) fn skip(&mut self) -> usize {
        self.ahead
            .take()
            .expect("a series has only requests that were found ahead")
    }

    /// If `input` is exactly one request, and that names a key: its name, its key, and the member that it names.
    /// [`Requests::next`] then need not find the request again.
    pub(in crate::net) fn find_only<'i>(
        &mut self,
        batch: &Batch<'_>,
        session: &Session,
        input: &'i [u8],
    ) -> Option<Named<'i>> {
        if self.parsed.is_some() || self.parser.is_mid_request() {
            return None;
        }
        self.ahead.find(input, 1, &limits(batch, session));
        let first = self.ahead.waiting(0, input);
        if first.is_none_or(|(_, bytes)| bytes != input.len()) {
            self.ahead.clear();
        }
        self.ahead.named(input, command::named_at).next()
    }

    /// Puts back the present request, of `consumed` bytes, which cannot run yet: `next` will return it again.
    pub(in crate::net) fn put_back(&mut self, consumed: usize) {
        self.ahead.clear();
        self.parsed = (!self.is_ahead).then_some(consumed);
    }

    /// Forgets the requests found ahead. Call it before the buffer or the client's request limits change.
    #[inline]
    pub(in crate::net) fn forget_ahead(&mut self) {
        self.ahead.clear();
    }

    /// The number of bytes of the incomplete request that are already parsed.
    pub(in crate::net) fn parsed_bytes(&self) -> usize {
        self.parser.parsed_bytes()
    }
}

/// Copies `words` to the start of `places`, which must be long enough. Returns the filled part.
#[inline(always)]
pub(in crate::net) fn filled<'p, 'w>(
    places: &'p mut [&'w [u8]],
    words: Argv<'w>,
) -> &'p [&'w [u8]] {
    for (place, word) in places.iter_mut().zip(words.iter()) {
        *place = word;
    }
    &places[..words.len()]
}

fn limits(batch: &Batch<'_>, session: &Session) -> Limits {
    Limits {
        args_max: ARGUMENTS_MAX,
        bulk_bytes_max: session.input_limit(batch.config.clients.proto_max_bulk_len as usize),
        unauthenticated: !session.authenticated,
        syntax: batch.config.dialect().request_syntax,
    }
}
