//! Client-side caching ([`crate::tracking`]): what a request records for it, and sending the invalidations at its end.
//!
//! ```text
//!   default mode     told when the change is committed; the request's own client after the reply
//!   broadcast mode   told when the turn of the connection ends, once for all its changes
//! ```

use crate::command::request::Request;
use crate::command::request::context::Context;
use crate::command::request::event::{CacheNote, Events};
use crate::command::request::spec::Flags;
use crate::node::{Node, OwnInvalidations, Thread};
use crate::session::{CachingFlags, ClientInfo, Session};
use crate::tracking::{Author, Delivery, Maker, PrefixList, TurnChanges};
use eagle_core::store::Committed;
use std::cell::RefCell;

impl Context<'_> {
    /// Records a flush: once this request is committed, caching clients are told that all keys are gone.
    pub fn flushed(&mut self) {
        if let Some(cluster) = &self.node.cluster {
            cluster.jobs.note_flush();
        }
        if self.node.clients.tracking.any() {
            let before = self.view.touched().len();
            self.events.caches.push(CacheNote::Flushed(before));
        }
    }

    /// Call it before the client changes its tracking options: earlier changes are reported under the old options.
    pub fn asks_anew(&mut self) {
        let before = self.view.touched().len();
        if before > 0 || !self.events.caches.is_empty() {
            self.events.caches.push(CacheNote::Asked {
                before,
                flags: self.session.info.caching.flags(),
                prefixes: self.node.clients.tracking.prefixes_now(),
            });
        }
    }

    /// Remembers the keys that a command is about to read, for a client that caches keys.
    pub(in crate::command) fn remember_reads(&mut self, request: &Request<'_>) {
        // Keys read by a script are remembered when it reads them.
        let entry = request.entry;
        if entry.has(Flags::READONLY) && !entry.runs_script() && !self.session.in_script {
            self.remember_keys(request);
        }
    }

    /// Remembers keys for a script's read: those of the call, and in Redis 7.0's dialect also all that the script has declared.
    pub(in crate::command) fn remember_script_read(
        &mut self,
        script: &Request<'_>,
        call: &Request<'_>,
    ) {
        if self.config.dialect().scripts_track_declared_keys {
            self.remember_keys(script);
        }
        self.remember_keys(call);
    }

    /// Remembers the keys of a command, if its client caches keys and wants these tracked.
    pub(in crate::command) fn remember_keys(&mut self, request: &Request<'_>) {
        let info = &self.session.info;
        if !info.caching.wants_keys(self.session.caching_said)
            || info.caching.flags().has(CachingFlags::BCAST)
        {
            return;
        }
        for key in request.keys().map(|key| key.name) {
            if self.view.may_write() {
                let before = self.view.touched().len();
                self.events.caches.push(CacheNote::Read(before, key.into()));
            } else {
                self.node.clients.tracking.remember(info, key);
            }
        }
    }
}

/// Sends invalidations for changes that no client made. Clients in broadcast mode get them at the end of the turn,
/// if its `changes` are given.
pub(in crate::command) fn tell_caches(
    node: &Node,
    changes: Option<&RefCell<TurnChanges>>,
    changed: &[(u8, Box<[u8]>)],
) {
    let Some(changes) = changes else {
        tell_caches_of(node, None, changed);
        return;
    };
    if !changed.is_empty() {
        note_all(node, &mut changes.borrow_mut(), Maker::None, changed);
        let keys = changed.iter().map(|(_, key)| &**key);
        node.tell_caches(|tracking, to| tracking.tell_readers(keys, None, to));
    }
}

/// Tells clients that keys of another node have changed; `None` if any may have.
///
/// In broadcast mode only clients that use forwarding are told. The relays of other nodes use that mode without forwarding, and two
/// relays would pass an invalidation back and forth for ever.
pub(in crate::command) fn tell_of_elsewhere(node: &Node, keys: Option<&[&[u8]]>) {
    let is_told = |client: &ClientInfo| {
        !client.caching.flags().has(CachingFlags::BCAST) || client.caching.covers_all_nodes()
    };
    node.tell_caches(|tracking, to_all| {
        let to = &Delivery {
            clients: to_all.clients,
            send: &|addressee, message| {
                if is_told(addressee.tracker) {
                    (to_all.send)(addressee, message);
                }
            },
        };
        let Some(keys) = keys else {
            return tracking.invalidate_other_nodes(to);
        };
        let mut changes = TurnChanges::default();
        let prefixes = tracking.prefixes_now();
        for key in keys {
            changes.note(&prefixes, key, Maker::None);
        }
        tracking.broadcast(&changes, to);
        tracking.tell_readers(keys.iter().copied(), None, to);
    });
}

/// Sends all invalidations at once, for changes made by `author`. Returns the messages for that client.
pub(in crate::command) fn tell_caches_of(
    node: &Node,
    author: Option<&ClientInfo>,
    changed: &[(u8, Box<[u8]>)],
) -> OwnInvalidations {
    if changed.is_empty() {
        return OwnInvalidations::default();
    }
    let by = author.map(|client| client.id);
    let mut changes = TurnChanges::default();
    note_all(
        node,
        &mut changes,
        by.map_or(Maker::None, Maker::Client),
        changed,
    );
    node.tell_caches_but(by, |tracking, to| {
        tracking.broadcast(&changes, to);
        let keys = changed.iter().map(|(_, key)| &**key);
        tracking.tell_readers(keys, author.map(Author::now), to);
    })
}

fn note_all(node: &Node, changes: &mut TurnChanges, by: Maker, changed: &[(u8, Box<[u8]>)]) {
    if node.clients.tracking.prefixes() > 0 {
        let prefixes = node.clients.tracking.prefixes_now();
        for (_, key) in changed {
            changes.note(&prefixes, key, by);
        }
    }
}

/// Sends invalidations for what a request has changed and flushed, in this order. While the slots are still locked, it
/// also remembers the keys that the request's own client has read; if they changed after that, the client is told at
/// once. Returns the messages for that client.
pub(in crate::command) fn update_caches(
    thread: &Thread,
    session: &Session,
    events: &Events,
    committed: &Committed<'_>,
) -> OwnInvalidations {
    let node = &*thread.node;
    let touched = committed.touched();
    if touched.is_empty() && events.caches.is_empty() {
        return OwnInvalidations::default();
    }
    let info = &session.info;
    if node.clients.tracking.prefixes() > 0 {
        note_turn_changes(
            node,
            &mut thread.turn.borrow_mut(),
            info.id,
            events,
            committed,
        );
    }
    node.tell_caches_but(Some(info.id), |tracking, to| {
        // In the order of events: so a key that was read twice and then changed gives one invalidation.
        let mut told = 0;
        let author = |flags| Some(Author { id: info.id, flags });
        let mut tell = |until: usize, flags: CachingFlags| {
            // Changes of a command that failed are no longer in the list.
            let until = until.clamp(told, touched.len());
            let changed = touched[told..until].iter().map(|(_, key)| &**key);
            tracking.tell_readers(changed, author(flags), to);
            told = until;
        };
        let mut flags = flags_before(&events.caches, info);
        for (at, note) in events.caches.iter().enumerate() {
            match note {
                CacheNote::Read(before, key) => {
                    tell(*before, flags);
                    tracking.remember(info, key);
                }
                CacheNote::Flushed(before) => {
                    tell(*before, flags);
                    tracking.invalidate_all(author(flags), to);
                }
                CacheNote::Asked { before, .. } => {
                    tell(*before, flags);
                    flags = flags_before(&events.caches[at + 1..], info);
                }
            }
        }
        tell(touched.len(), flags);
    })
}

/// Adds the changes of a request of `client` to the turn of its connection. For each change, the prefixes at that time
/// count.
fn note_turn_changes(
    node: &Node,
    changes: &mut TurnChanges,
    client: u64,
    events: &Events,
    committed: &Committed<'_>,
) {
    let now = node.clients.tracking.prefixes_now();
    let notes = events.caches.iter();
    let mut asked = notes.filter_map(|note| match note {
        CacheNote::Asked {
            before, prefixes, ..
        } => Some((*before, prefixes)),
        _ => None,
    });
    let mut until: Option<(usize, &PrefixList)> = asked.next();
    let touched = committed.touched();
    for (at, (_, key)) in touched.iter().enumerate() {
        let by = match events.maker_of(at) {
            Some(by) => by,
            None if committed.unasked().binary_search(&at).is_ok() => Maker::None,
            None => Maker::Client(client),
        };
        while until.is_some_and(|(before, _)| before <= at) {
            until = asked.next();
        }
        changes.note(until.map_or(&now, |(_, prefixes)| prefixes), key, by);
    }
    let is_flush =
        |note: &CacheNote| matches!(note, CacheNote::Flushed(before) if *before >= touched.len());
    if events.caches.iter().any(is_flush) {
        changes.note_flush();
    }
}

/// The tracking options of the client before `notes`. Invalidations for its own changes follow the options at the time
/// of the change.
fn flags_before(notes: &[CacheNote], client: &ClientInfo) -> CachingFlags {
    let asked = notes.iter().find_map(|note| match note {
        CacheNote::Asked { flags, .. } => Some(*flags),
        _ => None,
    });
    asked.unwrap_or(client.caching.flags())
}
