//! The edits of one command, and the requests that repeat them in either family.

use super::{Call, Change, Done, Outcome, Reply};
use crate::Error;
use crate::document::Document;
use crate::draft::{Draft, Key};
use crate::parse::Parsed;
use crate::path::{Match, Path, Selector};
use crate::requests::{Request, SET, path_of, text_of};
use crate::value::{Kind, Value};

/// The most bytes that one command adds by copying its arguments to many places.
pub(super) const COPIED_BYTES_MAX: usize = 64 << 20;

pub(super) struct Editor<'a> {
    call: &'a Call<'a>,
    pub draft: Draft<'a>,
    /// `None` if the command itself is replicated, or nothing is.
    log: Option<Vec<Request>>,
}

impl<'a> Editor<'a> {
    /// `is_plain`: both families run this request alike.
    pub fn new(call: &'a Call<'a>, is_plain: bool) -> Editor<'a> {
        Editor {
            call,
            draft: Draft::new(call.document),
            log: (call.is_replicated && !is_plain).then(Vec::new),
        }
    }

    /// Refuses to put a value at these places, or `levels` below them, if the document would get too deep or too large.
    pub fn admit<'p>(
        &self,
        places: impl Iterator<Item = &'p [Key<'p>]>,
        levels: usize,
        new: &[Parsed],
    ) -> Result<(), Error> {
        let (count, deepest) = places.fold((0, 0), |(count, deepest), place| {
            (count + 1, place.len().max(deepest))
        });
        let bytes: usize = new.iter().map(|new| new.bytes.len()).sum();
        if count > 0
            && new
                .iter()
                .any(|new| deepest + levels + new.depth > self.call.rules.depth_max())
        {
            return Err(self.call.rules.too_deep().into());
        } else if count > 1
            && bytes.saturating_mul(count - 1) > COPIED_BYTES_MAX
            && !self.call.rules.is_trusted
        {
            return Err("ERR the value is too large to be copied to so many places".into());
        }
        Ok(())
    }

    pub fn note(
        &mut self,
        name: &'static str,
        place: &[Key<'_>],
        words: impl FnOnce(Document<'_>) -> Vec<Vec<u8>>,
    ) {
        if let Some(log) = &mut self.log {
            eagle_budget::spend(place.len());
            log.push((
                name,
                [vec![path_of(place)], words(Document(&self.draft))].concat(),
            ));
        }
    }

    /// The value at a place, after the edits so far.
    pub fn value(&self, place: &[Key<'_>]) -> Option<Value<'_>> {
        let document = Document(&self.draft);
        place
            .iter()
            .try_fold(document.value(0), |parent, key| match key {
                Key::Name(name) => document.member(parent, name),
                Key::Index(at) if parent.kind() == Kind::Array => document.element(parent, *at),
                Key::Index(_) => None,
            })
    }

    fn note_set(&mut self, place: &[Key<'_>], new: Value<'_>) {
        let family = self.call.rules.family;
        self.note(SET, place, |document| vec![text_of(document, new, family)]);
    }

    /// Replaces the value at a place by a flat one. Returns whether there was a value.
    pub fn set(&mut self, place: &[Key<'_>], new: Value<'_>) -> bool {
        let mut is_found = false;
        self.draft.edit(place, &mut |draft, old| {
            is_found = true;
            draft.free(old);
            Some(draft.import(new))
        });
        if is_found {
            self.note_set(place, new);
        }
        is_found
    }

    /// Adds the member at a place, unless its object is gone or has it already.
    pub fn add(&mut self, place: &[Key<'_>], new: Value<'_>) {
        if let [parent @ .., Key::Name(name)] = place
            && self
                .value(parent)
                .is_some_and(|parent| parent.kind() == Kind::Object)
            && self.value(place).is_none()
        {
            self.draft.edit(parent, &mut |draft, object| {
                let new = draft.import(new);
                Some(draft.add_member(object, name, &new))
            });
            self.note_set(place, new);
        }
    }

    /// Removes the member or element at a place, which exists.
    pub fn remove(&mut self, place: &[Key<'_>]) {
        let swaps = self.call.rules.last_member_fills_gap();
        let Some((last, parent)) = place.split_last() else {
            return;
        };
        self.draft
            .edit(parent, &mut |draft, container| match *last {
                Key::Name(name) => draft.remove_member(container, name, swaps),
                Key::Index(at) => Some(draft.splice(container, at..at + 1, 0, &[])),
            });
        // JSON.DEL of the root's last child would remove the key in Redis.
        match self
            .value(&[])
            .filter(|root| root.count() == 0)
            .map(Value::to_vec)
        {
            Some(empty) => self.note_set(&[], Value::of(&empty)),
            None => self.note("JSON.DEL", place, |_| Vec::new()),
        }
    }

    pub fn finish(self, reply: Reply) -> Outcome {
        let change = if self.draft.changes.is_empty() {
            Change::None
        } else {
            Change::Edit(self.draft.changes)
        };
        Ok(Done {
            reply,
            change,
            instead: self.log,
        })
    }
}

/// Which reply a legacy path gets if it selects several values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Legacy {
    Last,
    /// In Valkey the first one; in Redis the last one.
    First,
}

impl Call<'_> {
    /// The values that a path selects, with their places. A legacy path must select one of `kind`.
    pub(super) fn targets<'p>(
        &self,
        document: Document<'p>,
        path: &'p Path<'p>,
        kind: Kind,
    ) -> Result<Vec<Match<'p>>, Error> {
        let found = Selector::new(document, self.rules, true).select(&path.steps)?;
        if path.is_legacy || kind != Kind::Boolean {
            self.check_miss(&found, path.is_legacy)?;
        }
        match path.is_legacy && !found.matches.iter().any(|found| found.value.kind() == kind) {
            true => Err(self.none_of(kind, &found.matches)),
            false => Ok(found.matches),
        }
    }

    /// Edits each value of a kind, the innermost first, so that no edit moves the place of a later one. Returns the result for
    /// each match.
    pub(super) fn each<T>(
        &self,
        matches: &[Match<'_>],
        kind: Kind,
        mut edit: impl FnMut(&[Key<'_>]) -> Result<T, Error>,
    ) -> Result<Vec<Option<T>>, Error> {
        let mut order: Vec<usize> = (0..matches.len())
            .filter(|at| matches[*at].value.kind() == kind)
            .collect();
        order.sort_by_key(|at| std::cmp::Reverse(matches[*at].place.len()));
        let mut results: Vec<_> = matches.iter().map(|_| None).collect();
        for at in order {
            results[at] = Some(edit(&matches[at].place)?);
        }
        Ok(results)
    }

    /// The reply for the results of [`Call::each`].
    pub(super) fn gathered(
        &self,
        results: Vec<Option<Reply>>,
        path: &Path<'_>,
        legacy: Legacy,
    ) -> Reply {
        match path.is_legacy {
            true if legacy == Legacy::Last || self.rules.legacy_write_replies_last() => {
                results.into_iter().flatten().next_back()
            }
            true => results
                .into_iter()
                .flatten()
                .find(|reply| *reply != Reply::Null),
            false => Some(Reply::Array(
                results
                    .into_iter()
                    .map(|reply| reply.unwrap_or(Reply::Null))
                    .collect(),
            )),
        }
        .unwrap_or(Reply::Null)
    }
}

/// The places of the matches of a kind.
pub(super) fn places<'m>(
    matches: &'m [Match<'m>],
    kind: Kind,
) -> impl Iterator<Item = &'m [Key<'m>]> {
    matches
        .iter()
        .filter(move |found| found.value.kind() == kind)
        .map(|found| &found.place[..])
}
