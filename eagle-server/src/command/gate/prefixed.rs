//! A [series](crate::command::run::series) in a namespace. Its requests are copied with the stored names of their keys, and the copy
//! takes the place of the read buffer.

use super::ahead::KeyPlaces;
use crate::command::request::Request;
use crate::command::request::context::Flow;
use crate::command::request::keys;
use crate::command::request::series::Series;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::table::{Entry, table};
use crate::command::run::batch::Batch;
use crate::command::run::series::{WORDS_MAX, is_plain, may_begin};
use crate::session::Session;
use eagle_cluster::Namespace;
use eagle_core::resp::{Ahead, Limits, Writer};
use eagle_core::store::{Intent, PREFETCH_MAX};
use smallvec::SmallVec;
use std::cell::Cell;

/// To copy a longer request would cost more than the series saves.
const REQUEST_BYTES_MAX: usize = 1024;

type Words<'w> = SmallVec<&'w [u8], 8>;

thread_local! {
    /// This thread's last copy, whose memory the next one takes.
    static SPARE: Cell<Option<Prefixed>> = const { Cell::new(None) };
}

/// Requests with the stored names of their keys.
#[derive(Default)]
pub(super) struct Prefixed {
    bytes: Writer,
    ahead: Ahead,
}

impl Prefixed {
    /// Copies the request `argv`, and those `behind` it that can run with it. `None` if there are none such.
    pub(super) fn of(
        namespace: Namespace,
        batch: &Batch<'_>,
        session: &Session,
        (entry, argv): (&'static Entry, &[&[u8]]),
        behind: &Series<'_>,
    ) -> Option<Prefixed> {
        let (thread, node) = (batch.thread, &batch.thread.node);
        // All keys have one slot, whose requests run together only if all read or all write.
        let key_of = |other: &Entry, argv: &[&[u8]], bytes: usize| {
            let fits = is_plain(other)
                && !other.is(Traits::LEAVES_NAMESPACE)
                && other.has(Flags::WRITE) == entry.has(Flags::WRITE)
                && other.command.accepts(argv.len())
                && argv.len() <= WORDS_MAX
                && bytes <= REQUEST_BYTES_MAX;
            let key = keys::only(other, argv).filter(|_| fits)?;
            argv.iter().position(|word| std::ptr::eq(*word, key))
        };
        let first_key = key_of(entry, argv, behind.first_bytes)?;
        let mut others = (behind.all().take(PREFETCH_MAX - 1)).map_while(|other| {
            let words: Words<'_> = other.iter().collect();
            let key = key_of(table().command(words[0])?, &words, other.bytes_total())?;
            Some((words, key))
        });
        let second = others.next()?;
        let is_here = |cluster| thread.topology(cluster).is_settled(namespace.slot());
        let first = Request::with_key(entry, argv, Some(node.keyspace.know(argv[first_key])));
        // The statistics of slots count the bytes that the client has sent.
        if !node.cluster.as_deref().is_none_or(is_here)
            || batch.config.cluster.cluster_slot_stats_enabled
            || !may_begin(batch, session, &first, behind)
        {
            return None;
        }
        let mut copy = SPARE.take().unwrap_or_default();
        copy.add(namespace, argv, first_key);
        for (words, key) in std::iter::once(second).chain(others) {
            copy.add(namespace, &words, key);
        }
        Some(copy)
    }

    fn add(&mut self, namespace: Namespace, argv: &[&[u8]], key: usize) {
        self.bytes.array(argv.len());
        for (position, word) in argv.iter().enumerate() {
            match position == key {
                true => self.bytes.bulk_parts(&[namespace.prefix(), word]),
                false => self.bytes.bulk(word),
            }
        }
    }

    /// Lets `perform` run the first request with its series, and tells `behind` how many more have run.
    pub(super) fn run<'b>(
        mut self,
        batch: &mut Batch<'b>,
        session: &mut Session,
        entry: &'static Entry,
        behind: &Series<'_>,
        perform: impl FnOnce(&mut Batch<'b>, &mut Session, &Request<'_>) -> Flow,
    ) -> Flow {
        let (node, input) = (&batch.thread.node, self.bytes.as_bytes());
        self.ahead.find(input, PREFETCH_MAX, &Limits::default());
        let writes = entry.has(Flags::WRITE);
        let intent = if writes { Intent::Change } else { Intent::Read };
        let keys = (self.ahead.all(input)).filter_map(|argv| KeyPlaces::get().find(argv));
        (node.keyspace).prefetch_for(intent, batch.guard, session.db, keys, &mut batch.known);
        batch.known.note_reads(std::iter::repeat(!writes));

        let first_bytes = self.ahead.take().expect("the copy has short requests");
        let argv: Words<'_> = self.ahead.argv(input).iter().collect();
        let series = Series::behind(&self.ahead, input, first_bytes);
        let mut request = Request::read(node, &mut batch.known, entry, &argv);
        request.series =
            (series.as_ref()).filter(|series| may_begin(batch, session, &request, series));
        let flow = perform(batch, session, &request);
        for _ in 0..series.as_ref().map_or(0, Series::ran) {
            let (_, bytes) = behind.next().expect("each copy has its original");
            behind.note_ran(bytes);
        }
        // The hashes belong to addresses of the copy.
        batch.known.clear();
        drop(request);
        drop((series, argv));
        self.bytes.clear();
        SPARE.set(Some(self));
        flow
    }
}
