//! Moving a large hash, set or sorted set in pieces.
//!
//! A cursor finds every member that exists all the time. Any other member is named by the change that adds or removes it.
//! So all names in changes are noted, and looked up later: the member is sent as it is then, or removed on the target.
//! Noting a word that is no name (a score, an option) does no harm.

use crate::command::request::types::pieces::{Change, ELEMENT_BYTES, Pieces, STEP_BYTES};
use eagle_core::store::{StoreError, View};
use eagle_core::text::double::DoubleText;
use eagle_persist::aof::requests::Many;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::marker::PhantomData;

/// The value is begun again if the noted names take more than this.
const NOTED_BYTES_MAX: usize = 64 << 20;

/// Members to visit with one call of the cursor.
pub(super) const SCAN_COUNT: usize = 32;

/// A type whose values are members with unique names.
pub(super) trait Collection {
    /// The commands that add and remove members.
    const VERBS: [&'static [u8]; 2];

    /// How a change by this command is followed; `None` if it cannot be.
    fn following(command: &str) -> Option<Following>;

    /// Adds about [`SCAN_COUNT`] members from `cursor` on. Returns the next cursor; `None` if there is no such key.
    fn scan<'a>(
        view: &View<'a>,
        db: u8,
        key: &[u8],
        cursor: u64,
        found: &mut Vec<Member<'a>>,
    ) -> Result<Option<u64>, StoreError>;

    /// The value of a member, if the member exists.
    fn look_up<'a>(
        view: &View<'a>,
        db: u8,
        key: &[u8],
        name: &[u8],
    ) -> Result<Option<Value<'a>>, StoreError>;

    /// Appends any requests that must follow those that have added these members.
    fn complete(
        _view: &View<'_>,
        _db: u8,
        _key: &[u8],
        _added: &[Member<'_>],
        _out: &mut Vec<u8>,
    ) -> Result<(), StoreError> {
        Ok(())
    }
}

/// How a change is followed.
pub(super) enum Following {
    /// All changed members are among the words after the key, at multiples of this distance.
    Names(usize),
    /// The target runs the change too.
    PassOn,
}

/// How much of a collection was sent.
pub(super) struct Members<C> {
    /// `None` when the scan has ended.
    cursor: Option<u64>,
    noted: BTreeSet<Box<[u8]>>,
    noted_bytes: usize,
    collection: PhantomData<C>,
}

pub(super) struct Member<'a> {
    pub name: Cow<'a, [u8]>,
    pub value: Value<'a>,
}

/// The data that a member has besides its name.
pub(super) enum Value<'a> {
    None,
    Field(&'a [u8]),
    Score(f64),
}

impl Member<'_> {
    fn bytes(&self) -> usize {
        let value = match self.value {
            Value::Field(value) => value.len(),
            Value::None | Value::Score(_) => 0,
        };
        self.name.len() + value + ELEMENT_BYTES
    }
}

impl<C: Collection + 'static> Members<C> {
    pub fn begin() -> Box<dyn Pieces> {
        Box::new(Members::<C> {
            cursor: Some(0),
            noted: BTreeSet::new(),
            noted_bytes: 0,
            collection: PhantomData,
        })
    }
}

impl<C> Members<C> {
    fn note(&mut self, name: &[u8]) {
        if self.noted.insert(name.into()) {
            self.noted_bytes += name.len() + ELEMENT_BYTES;
        }
    }
}

impl<C: Collection> Pieces for Members<C> {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let (mut found, mut gone, mut bytes) = (Vec::new(), Vec::new(), 0);
        // The cursor goes on in each step, however many names are noted.
        while let Some(cursor) = self.cursor.filter(|_| bytes < STEP_BYTES) {
            let mut members = Vec::new();
            self.cursor = C::scan(view, db, key, cursor, &mut members)?.filter(|next| *next != 0);
            for member in members {
                if bytes < 2 * STEP_BYTES {
                    bytes += member.bytes();
                    found.push(member);
                } else {
                    self.note(&member.name);
                }
            }
        }
        let bytes_max = bytes + STEP_BYTES;
        while bytes < bytes_max
            && let Some(name) = self.noted.pop_first()
        {
            self.noted_bytes -= name.len() + ELEMENT_BYTES;
            match C::look_up(view, db, key, &name)? {
                Some(value) => {
                    let name = Cow::Owned(name.into());
                    let member = Member { name, value };
                    bytes += member.bytes();
                    found.push(member);
                }
                None => {
                    bytes += name.len() + ELEMENT_BYTES;
                    gone.push(name);
                }
            }
        }
        write(C::VERBS, key, &found, &gone, out);
        C::complete(view, db, key, &found, out)?;
        Ok(self.cursor.is_none() && self.noted.is_empty())
    }

    fn follow(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> bool {
        match C::following(change.entry.command.name) {
            Some(Following::Names(distance)) => {
                let names = change.argv[2..].iter().step_by(distance);
                names.for_each(|name| self.note(name));
                self.noted_bytes <= NOTED_BYTES_MAX
            }
            Some(Following::PassOn) => change.pass_on(out),
            None => false,
        }
    }

    fn fits(&self, _: &View<'_>, _: u8, _: &[u8]) -> bool {
        true
    }
}

fn write(
    verbs: [&'static [u8]; 2],
    key: &[u8],
    found: &[Member<'_>],
    gone: &[Box<[u8]>],
    out: &mut Vec<u8>,
) {
    let mut added = Many::new(out, verbs[0], key);
    for Member { name, value } in found {
        match value {
            Value::None => added.add(&[name]),
            Value::Field(value) => added.add(&[name, value]),
            Value::Score(score) => added.add(&[DoubleText::new(*score).as_bytes(), name]),
        }
    }
    added.end();
    let mut removed = Many::new(out, verbs[1], key);
    gone.iter().for_each(|name| removed.add(&[name]));
    removed.end();
}
