//! The requests behind the present one in a read buffer. `run/series.rs` runs them.

use eagle_base::clock::Moment;
use eagle_core::resp::{Ahead, Argv};
use eagle_core::store::HashedKeys;
use std::cell::{Cell, RefCell};

/// The requests behind the present one, and how many of them have run.
pub(crate) struct Series<'r> {
    ahead: &'r Ahead,
    /// The read buffer, from the end of the present request on.
    input: &'r [u8],
    /// The length of the present request.
    pub(in crate::command) first_bytes: usize,
    ran: Cell<usize>,
    /// Where in `input` the last request that has run begins, and where it ends.
    last: Cell<(usize, usize)>,
    /// The batch's prefetched keys and its version of the configuration, while the series runs.
    pub(in crate::command) known: RefCell<HashedKeys>,
    pub(in crate::command) config_version: Cell<u64>,
    /// In a cluster: the version of the topology before the first request was routed.
    pub(in crate::command) topology_version: Cell<Option<u64>>,
    /// The next request continues a run, but has not run yet. Its key is no longer among the `known` ones.
    pub(in crate::command) is_next_in_run: Cell<bool>,
    /// The client's requests for other nodes are forwarded.
    pub(in crate::command) is_forwarded: Cell<bool>,
    /// When the first request began, until the series has counted it for its slot. `None` without such statistics.
    pub(in crate::command) counted_since: Cell<Option<Moment>>,
    /// The time at which the last request has run.
    pub(in crate::command) now_ms: Cell<u64>,
}

impl<'r> Series<'r> {
    /// The series that the present request of `ahead` begins, if another request follows. That request has the
    /// first `bytes` of `input`.
    #[inline]
    pub(crate) fn behind(ahead: &'r Ahead, input: &'r [u8], bytes: usize) -> Option<Series<'r>> {
        (!ahead.is_empty()).then(|| Series {
            ahead,
            input: &input[bytes..],
            first_bytes: bytes,
            is_next_in_run: Cell::new(false),
            is_forwarded: Cell::new(false),
            counted_since: Cell::new(None),
            ran: Cell::new(0),
            last: Cell::new((0, 0)),
            known: RefCell::default(),
            config_version: Cell::new(0),
            topology_version: Cell::new(None),
            now_ms: Cell::new(0),
        })
    }

    /// How many requests have run after the first one.
    #[inline]
    pub(crate) fn ran(&self) -> usize {
        self.ran.get()
    }

    /// The words and the length of the first request that has not run.
    #[inline]
    pub(in crate::command) fn next(&self) -> Option<(Argv<'r>, usize)> {
        let (_, start) = self.last.get();
        self.ahead.waiting(self.ran(), &self.input[start..])
    }

    /// The words of all requests behind the present one.
    pub(in crate::command) fn all(&self) -> impl Iterator<Item = Argv<'r>> {
        (0..).scan(0, |start, nth| {
            let (argv, bytes) = self.ahead.waiting(nth, &self.input[*start..])?;
            *start += bytes;
            Some(argv)
        })
    }

    /// Notes that this request, of `bytes`, has run. Returns its bytes.
    #[inline]
    pub(in crate::command) fn note_ran(&self, bytes: usize) -> &'r [u8] {
        let (_, start) = self.last.get();
        self.last.set((start, start + bytes));
        self.ran.set(self.ran() + 1);
        self.is_next_in_run.set(false);
        &self.input[start..start + bytes]
    }

    /// The last word of the last request that has run after the first one.
    pub(in crate::command) fn last_word(&self) -> Option<&'r [u8]> {
        let (nth, (start, _)) = (self.ran().checked_sub(1)?, self.last.get());
        let (words, _) = self.ahead.waiting(nth, &self.input[start..])?;
        words.iter().next_back()
    }
}

/// Whether a word is `name`, in the same letter case. Names are short: a call of `memcmp` would take longer.
#[inline]
pub(in crate::command) fn is_named(word: &[u8], name: &[u8]) -> bool {
    word.len() == name.len() && word.iter().zip(name).all(|(one, other)| one == other)
}
