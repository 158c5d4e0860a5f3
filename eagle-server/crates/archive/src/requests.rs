//! Finding the requests in a piece of a replication stream, and following its SELECT, MULTI, EXEC and marks.

use crate::damaged;
use eagle_cluster::marks::Mark;
use eagle_core::resp::{Argv, Limits, Parser, Step};
use std::io;

pub(crate) struct Requests {
    parser: Parser,
    state: After,
}

pub(crate) enum Found<'r> {
    Mark(Mark),
    /// Its words, and its encoded form.
    Command(Argv<'r>, &'r [u8]),
    /// SELECT, MULTI, EXEC, another PING, or padding.
    Other,
}

impl Requests {
    /// The piece begins outside any transaction, with `db` selected.
    pub fn new(db: u8) -> Requests {
        Requests {
            parser: Parser::new(),
            state: After {
                consumed: 0,
                db,
                is_in_transaction: false,
            },
        }
    }

    /// The bytes of all requests so far.
    pub fn consumed(&self) -> usize {
        self.state.consumed
    }

    /// The next whole request. `rest` begins behind the last one. After `None`, it may be given again with more bytes.
    pub fn next<'r>(&'r mut self, rest: &'r [u8]) -> io::Result<Option<(Found<'r>, After)>> {
        if rest.first().is_some_and(|first| *first != b'*') {
            return Err(damaged("the stream has something that is no request"));
        }
        let step = self.parser.next(rest, &Limits::REPLICATION);
        let (len, is_command) = match step.map_err(|_| damaged("a request is damaged"))? {
            Step::Incomplete { .. } => return Ok(None),
            Step::Blank { consumed } => (consumed, false),
            Step::Command { consumed } => (consumed, true),
        };
        self.state.consumed += len;
        let argv = self.parser.argv(rest);
        let name = argv.arg(0).filter(|_| is_command);
        let is = |word: &[u8]| name.is_some_and(|name| name.eq_ignore_ascii_case(word));
        let found = if is(b"PING") {
            (argv.arg(1).and_then(Mark::parse)).map_or(Found::Other, Found::Mark)
        } else if is(b"SELECT") {
            let db = argv
                .arg(1)
                .and_then(|db| str::from_utf8(db).ok()?.parse().ok());
            self.state.db = db.ok_or_else(|| damaged("a SELECT is damaged"))?;
            Found::Other
        } else if is(b"MULTI") || is(b"EXEC") {
            self.state.is_in_transaction = is(b"MULTI");
            Found::Other
        } else if is_command {
            Found::Command(argv, &rest[..len])
        } else {
            Found::Other
        };
        Ok(Some((found, self.state)))
    }
}

/// The state of the stream after a request.
#[derive(Clone, Copy)]
pub(crate) struct After {
    /// The bytes of all requests so far.
    pub consumed: usize,
    pub db: u8,
    pub is_in_transaction: bool,
}
