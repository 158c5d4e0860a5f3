//! The conditions of EXEC, from Valkey 9.2: `IFEQ key value`, `IFNE key value`, `NX key` and `XX key`.
//!
//! For each condition, a GET of its key stands at the front of the transaction's queue. Those requests never run. They make the keys count
//! for locking, routing and paging.

use super::Request;
use super::errors::CommandError;
use super::permission;
use super::spec::Traits;
use super::table::{Entry, table};
use crate::session::Session;
use std::borrow::Cow;

/// Each condition as its words: the keyword, the key, and perhaps a value. The iterator ends at the first word that begins none.
pub(in crate::command) fn of<'w>(argv: &'w [&'w [u8]]) -> impl Iterator<Item = &'w [&'w [u8]]> {
    const KEYWORDS: [(&[u8], usize); 4] = [(b"IFEQ", 3), (b"IFNE", 3), (b"NX", 2), (b"XX", 2)];
    let mut rest = &argv[1..];
    std::iter::from_fn(move || {
        let first = rest.first()?;
        let (_, len) = KEYWORDS
            .iter()
            .find(|(keyword, _)| first.eq_ignore_ascii_case(keyword))?;
        rest.split_off(..*len)
    })
}

/// Whether the request is EXEC, and all its arguments are conditions. The command's row allows no arguments, as in Redis.
pub(in crate::command) fn are_valid(entry: &Entry, argv: &[&[u8]]) -> bool {
    entry.is(Traits::RUNS_QUEUE) && 1 + of(argv).map(<[_]>::len).sum::<usize>() == argv.len()
}

/// The stored names of the conditions' keys.
pub(in crate::command) fn keys<'w>(session: &Session, argv: &'w [&'w [u8]]) -> Vec<Cow<'w, [u8]>> {
    let stored = |key: &'w [u8]| match session.namespace() {
        Some(namespace) => Cow::Owned(namespace.kept(key)),
        None => Cow::Borrowed(key),
    };
    of(argv).map(|words| stored(words[1])).collect()
}

/// The request that stands for a condition in the queue. `words` are GET and the key.
pub(in crate::command) fn stand_in<'r>(words: &'r [&'r [u8]; 2]) -> Request<'r> {
    let mut entries = table().entries().iter();
    let get = entries.find(|entry| entry.full_name == "get");
    Request::with_key(get.expect("the table has GET"), words, None)
}

/// Splits a queue into the requests that stand for the conditions of its EXEC, and the commands.
pub(in crate::command) fn split<'q, 'r>(
    argv: &[&[u8]],
    queue: &'q [Request<'r>],
) -> (&'q [Request<'r>], &'q [Request<'r>]) {
    queue.split_at(of(argv).count())
}

/// Fails unless the client may read the keys of these conditions.
pub(in crate::command) fn check_access(
    session: &Session,
    exec: &'static Entry,
    tested: &[Request<'_>],
) -> Result<(), CommandError> {
    let may_read = |request: &Request<'_>| {
        let said = session.namespace().and_then(|it| it.said(request.argv[1]));
        permission::key_reader(session, exec)(said.unwrap_or(request.argv[1]))
    };
    match tested.iter().all(may_read) {
        true => Ok(()),
        false => Err(CommandError::new("NOPERM No permissions to access a key")),
    }
}
