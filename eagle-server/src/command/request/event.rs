//! What a request publishes: keyspace events (`notify-keyspace-events`) and messages.
//!
//! Handlers add them in order. They are sent after the changes are committed, while the slots are still locked. So a
//! client that gets an event finds the keyspace as the event says, and the events of one key come in the order of its
//! changes.
//!
//! A client that gets its own events sees each one where Redis would have written it: before the reply of the command
//! if the handler raised it first, else after the reply.

use crate::pubsub::FieldEvent;
use crate::session::CachingFlags;
use crate::tracking::{Maker, PrefixList};
use eagle_base::config::special::EventClasses;
use eagle_core::resp::Mark;
use eagle_core::store::ValueType;
use hashbrown::HashMap;
use std::cell::Cell;
use std::ops::Range;

/// Something to publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// What happened to a key.
    Key {
        db: u8,
        name: &'static str,
        key: Box<[u8]>,
        /// The classes of events, and the kinds of channels, that were configured when it happened.
        wanted: EventClasses,
    },
    /// What happened to fields of a hash.
    Fields(Box<FieldEvent>),
    /// PUBLISH, SPUBLISH.
    Message {
        channel: Box<[u8]>,
        payload: Box<[u8]>,
        sharded: bool,
    },
}

/// A note for client-side caching, besides the changes that the view records. Each has the number of changes recorded
/// before it.
#[derive(Clone)]
pub enum CacheNote {
    /// A key was read for the client while its slot was locked: only later changes make its copy stale.
    Read(usize, Box<[u8]>),
    /// The client changed its tracking options. This has the options from before.
    Asked {
        before: usize,
        flags: CachingFlags,
        /// The prefixes of broadcast mode until then.
        prefixes: PrefixList,
    },
    /// A database was emptied: for what was cached before, no more invalidations are needed.
    Flushed(usize),
}

/// A notice, and its position among the replies to the client that caused it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub notice: Notice,
    /// Raised before the handler had written any reply.
    before_reply: bool,
    pub at: Mark,
}

/// A state of [`Events`] to return to when a command fails.
#[derive(Clone, Copy, Debug)]
pub struct EventsMark {
    len: usize,
    reply_at: Mark,
    misses: u32,
    expired: usize,
    created: usize,
    lapsed: usize,
    caches: usize,
    not_itself: usize,
}

type TypesByKey = HashMap<Box<[u8]>, ValueType>;

/// The events of one request, in order.
#[derive(Default)]
pub struct Events {
    list: Vec<Event>,
    /// Where the reply of the command being run begins.
    reply_at: Mark,
    /// Look-ups of reading commands that found nothing.
    misses: Cell<u32>,
    /// For how many changes of the view an event was added: keys removed as expired, keys created, and hashes that
    /// lost expired fields.
    pub(in crate::command) expired: usize,
    pub(in crate::command) created: usize,
    pub(in crate::command) lapsed: usize,
    /// The types that the keys of the running write had before it, while replaced values raise events.
    pub(in crate::command) types: Option<Box<TypesByKey>>,
    /// For client-side caching, in order.
    pub(in crate::command) caches: Vec<CacheNote>,
    /// Which of the changes recorded by the view were not made by the client itself: ascending, disjoint ranges.
    not_itself: Vec<(Range<usize>, Maker)>,
}

impl Events {
    /// Whether there is nothing to publish, and nothing for client-side caching.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty() && self.caches.is_empty() && self.not_itself.is_empty()
    }

    /// Starts a command whose reply will start at `reply_at`.
    #[inline]
    pub fn begin(&mut self, reply_at: Mark) -> EventsMark {
        let mark = EventsMark {
            len: self.list.len(),
            reply_at: self.reply_at,
            misses: self.misses.get(),
            expired: self.expired,
            created: self.created,
            lapsed: self.lapsed,
            caches: self.caches.len(),
            not_itself: self.not_itself.len(),
        };
        self.reply_at = reply_at;
        mark
    }

    /// Adds a notice; `now_at` is where the next reply will be written.
    pub fn push(&mut self, notice: Notice, now_at: Mark) {
        self.list.push(Event {
            notice,
            before_reply: now_at <= self.reply_at,
            at: now_at,
        });
    }

    /// Adds key events before all others of the command begun at `mark`.
    pub fn push_front(&mut self, mark: &EventsMark, notices: Vec<Notice>) {
        let at = self.reply_at;
        let events = notices.into_iter().map(|notice| Event {
            notice,
            before_reply: true,
            at,
        });
        self.list.splice(mark.len..mark.len, events);
    }

    /// Removes what the command begun at `mark` has added, because it failed. Its missed look-ups stay, and the keys
    /// it has read.
    pub fn rewind(&mut self, mark: &EventsMark) {
        self.list.truncate(mark.len);
        let mut at = 0;
        self.caches.retain(|note| {
            at += 1;
            at <= mark.caches || matches!(note, CacheNote::Read(..))
        });
        self.not_itself.truncate(mark.not_itself);
        self.expired = mark.expired;
        self.created = mark.created;
        self.lapsed = mark.lapsed;
    }

    /// Ends the command begun at `mark`, whose reply ends at `end`. Returns how many of its look-ups missed. If
    /// `places` is true, its events move to the start and the end of its reply; else they stay where the commands
    /// inside it have placed them.
    #[inline]
    pub fn end(&mut self, mark: &EventsMark, end: Mark, places: bool) -> u32 {
        if places {
            for event in &mut self.list[mark.len..] {
                event.at = if event.before_reply {
                    self.reply_at
                } else {
                    end
                };
            }
        }
        let misses = self.misses.get() - mark.misses;
        self.reply_at = mark.reply_at;
        self.misses.set(mark.misses);
        misses
    }

    /// Ends a request without events. The view of the next request has no changes yet.
    #[inline]
    pub(in crate::command) fn forget_noted(&mut self) {
        (self.expired, self.created, self.lapsed) = (0, 0, 0);
    }

    /// Records who made these `changes` of the view, if not the client itself. What was recorded before for some of
    /// them stays.
    pub fn note_maker(&mut self, changes: Range<usize>, by: Maker) {
        if changes.is_empty() {
            return;
        }
        let known = self
            .not_itself
            .partition_point(|(known, _)| known.start < changes.start);
        let known = self.not_itself.split_off(known);
        let mut next = changes.start;
        for (range, maker) in known {
            self.push_maker(next..range.start, by);
            next = range.end;
            self.not_itself.push((range, maker));
        }
        self.push_maker(next..changes.end, by);
    }

    fn push_maker(&mut self, changes: Range<usize>, by: Maker) {
        if !changes.is_empty() {
            self.not_itself.push((changes, by));
        }
    }

    /// Who made this change of the view, if not the client itself.
    pub fn maker_of(&self, change: usize) -> Option<Maker> {
        let noted = &self.not_itself;
        let behind = noted.partition_point(|(changes, _)| changes.end <= change);
        let noted = noted.get(behind)?;
        noted.0.contains(&change).then_some(noted.1)
    }

    /// The number of notices.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Moves the notices from number `since` on before the reply: a script's reply is written after everything it did.
    pub fn put_before_reply(&mut self, since: usize) {
        for event in &mut self.list[since..] {
            event.before_reply = true;
            event.at = self.reply_at;
        }
    }

    /// Counts a look-up of a reading command that found nothing.
    #[inline]
    pub fn miss(&self) {
        self.misses.set(self.misses.get() + 1);
    }

    /// Whether any look-up of a reading command found nothing since `mark`.
    #[inline]
    pub fn missed(&self, mark: &EventsMark) -> bool {
        self.misses.get() > mark.misses
    }

    /// All events.
    pub fn into_list(self) -> Vec<Event> {
        self.list
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_core::resp::{Protocol, Writer};

    fn key_event(name: &'static str) -> Notice {
        Notice::Key {
            db: 0,
            name,
            key: (*b"k").into(),
            wanted: EventClasses::default(),
        }
    }

    #[test]
    fn events_stand_before_or_behind_the_reply_of_their_command() {
        let (mut events, mut out) = (Events::default(), Writer::new(Protocol::Resp3));
        out.array(1);
        let mark = events.begin(out.mark());
        events.push(key_event("before"), out.mark());
        let begin = out.mark();
        out.ok();
        events.push(key_event("behind"), out.mark());
        out.integer(1);
        assert_eq!(events.end(&mark, out.mark(), true), 0);
        let places: Vec<Mark> = events.into_list().iter().map(|event| event.at).collect();
        assert_eq!(places, [begin, out.mark()]);
    }

    #[test]
    fn changes_have_the_maker_that_was_noted_first() {
        let mut events = Events::default();
        events.note_maker(1..2, Maker::Served);
        events.note_maker(3..4, Maker::Served);
        events.note_maker(0..5, Maker::None);
        events.note_maker(5..5, Maker::None);
        events.note_maker(7..8, Maker::None);
        let makers: Vec<_> = (0..9).map(|change| events.maker_of(change)).collect();
        let (none, served) = (Some(Maker::None), Some(Maker::Served));
        let expected = [none, served, none, served, none, None, None, none, None];
        assert_eq!(makers, expected);
    }

    #[test]
    fn a_failed_command_leaves_its_misses_only() {
        let (mut events, out) = (Events::default(), Writer::new(Protocol::Resp3));
        let first = events.begin(out.mark());
        events.push(key_event("kept"), out.mark());
        let second = events.begin(out.mark());
        events.push(key_event("dropped"), out.mark());
        events.miss();
        events.rewind(&second);
        assert_eq!(events.end(&second, out.mark(), true), 1);
        assert_eq!(events.end(&first, out.mark(), true), 0);
        assert_eq!(events.into_list().len(), 1);
    }
}
