//! Sending a large hash, set or sorted set in pieces.
//!
//! A cursor finds every member that is there all the time. Each other one is named by the change that adds or removes it. So
//! all names in changes are noted, and looked up later: the member is sent as it is then, or removed on the target. A word that
//! is no name at all (a score, an option) does no harm.

use super::copier::STEP_BYTES;
use super::pieces::ELEMENT_BYTES;
use eagle_base::propagation::request;
use eagle_core::store::{Encoding, HashRef, Kind, StoreError, View};
use eagle_core::text::double::DoubleText;
use eagle_persist::aof::requests::Many;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The value is begun again if the noted names take more than this.
const NOTED_BYTES_MAX: usize = 64 << 20;

/// Members to visit with one call of the cursor.
const SCAN_COUNT: usize = 32;

/// How much of such a value was sent.
pub(super) struct Members {
    pub kind: Kind,
    /// The commands that add and remove members.
    verbs: [&'static [u8]; 2],
    /// `None` at its end.
    cursor: Option<u64>,
    noted: BTreeSet<Box<[u8]>>,
    noted_bytes: usize,
}

/// A member with what belongs to it.
struct Member<'a> {
    name: Cow<'a, [u8]>,
    value: Value<'a>,
}

enum Value<'a> {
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

impl Members {
    /// Nothing is sent yet. `None` for other types.
    pub fn of(kind: Kind) -> Option<Members> {
        let verbs: [&[u8]; 2] = match kind {
            Kind::Hash => [b"HSET", b"HDEL"],
            Kind::Set => [b"SADD", b"SREM"],
            Kind::Zset => [b"ZADD", b"ZREM"],
            _ => return None,
        };
        Some(Members {
            kind,
            verbs,
            cursor: Some(0),
            noted: BTreeSet::new(),
            noted_bytes: 0,
        })
    }

    /// Notes the names in a change. Returns false if it does not name all members that it changes.
    pub fn follow(&mut self, command: &str, argv: &[&[u8]]) -> bool {
        let step = match (self.kind, command) {
            (Kind::Hash, "hset" | "hmset" | "hsetnx" | "hincrby") => 2,
            (Kind::Hash, "hdel" | "hsetex" | "hpexpireat" | "hpersist") => 1,
            (Kind::Set, "sadd" | "srem") | (Kind::Zset, "zadd" | "zincrby" | "zrem") => 1,
            _ => return false,
        };
        argv[2..]
            .iter()
            .step_by(step)
            .for_each(|name| self.note(name));
        self.noted_bytes <= NOTED_BYTES_MAX
    }

    fn note(&mut self, name: &[u8]) {
        if self.noted.insert(name.into()) {
            self.noted_bytes += name.len() + ELEMENT_BYTES;
        }
    }

    /// Appends the requests for the next piece of `key`. Returns whether it was the last.
    pub fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let (mut found, mut gone, mut bytes) = (Vec::new(), Vec::new(), 0);
        // The cursor goes on in each step, however many names are noted.
        while let Some(cursor) = self.cursor.filter(|_| bytes < STEP_BYTES) {
            let (members, next) = self.scan(view, (db, key), cursor)?;
            self.cursor = Some(next).filter(|next| *next != 0);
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
            match self.look_up(view, (db, key), &name)? {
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
        self.write(key, &found, &gone, out);
        if self.kind == Kind::Hash {
            write_expiries(view, db, key, &found, out)?;
        }
        Ok(self.cursor.is_none() && self.noted.is_empty())
    }

    /// Some members from `cursor` on, and the next cursor.
    fn scan<'a>(
        &self,
        view: &View<'a>,
        (db, key): (u8, &[u8]),
        cursor: u64,
    ) -> Result<(Vec<Member<'a>>, u64), StoreError> {
        let mut members = Vec::new();
        let mut add = |name, value| members.push(Member { name, value });
        let next = match self.kind {
            Kind::Hash => view.hash(db, key)?.map(|hash| {
                hash.scan(cursor, SCAN_COUNT, &mut |name, value| {
                    add(name.into(), Value::Field(value))
                })
            }),
            Kind::Set => view.set(db, key)?.map(|set| {
                set.scan(cursor, SCAN_COUNT, &mut |name| {
                    add(name.to_cow(), Value::None)
                })
            }),
            _ => view.zset(db, key)?.map(|zset| {
                zset.scan(cursor, SCAN_COUNT, &mut |name, score| {
                    add(name.into(), Value::Score(score))
                })
            }),
        };
        Ok((members, next.unwrap_or(0)))
    }

    fn look_up<'a>(
        &self,
        view: &View<'a>,
        (db, key): (u8, &[u8]),
        name: &[u8],
    ) -> Result<Option<Value<'a>>, StoreError> {
        Ok(match self.kind {
            Kind::Hash => view
                .hash(db, key)?
                .and_then(|hash| hash.get(name))
                .map(Value::Field),
            Kind::Set => view
                .set(db, key)?
                .filter(|set| set.contains(name))
                .map(|_| Value::None),
            _ => view
                .zset(db, key)?
                .and_then(|zset| zset.score(name))
                .map(Value::Score),
        })
    }

    fn write(&self, key: &[u8], found: &[Member<'_>], gone: &[Box<[u8]>], out: &mut Vec<u8>) {
        let mut added = Many::new(out, self.verbs[0], key);
        for Member { name, value } in found {
            match value {
                Value::None => added.add(&[name]),
                Value::Field(value) => added.add(&[name, value]),
                Value::Score(score) => added.add(&[DoubleText::new(*score).as_bytes(), name]),
            }
        }
        added.end();
        let mut removed = Many::new(out, self.verbs[1], key);
        gone.iter().for_each(|name| removed.add(&[name]));
        removed.end();
    }
}

/// HSET has cleared the expiry of these fields: sets it for those that have one.
fn write_expiries(
    view: &View<'_>,
    db: u8,
    key: &[u8],
    fields: &[Member<'_>],
    out: &mut Vec<u8>,
) -> Result<(), StoreError> {
    let is_timed =
        |hash: &HashRef<'_, '_>| hash.encoding() == Encoding::ListpackEx || hash.expiring_len() > 0;
    let Some(hash) = view.hash(db, key)?.filter(is_timed) else {
        return Ok(());
    };
    for Member { name, .. } in fields {
        if let Some(Some(at_ms)) = hash.ttl_at(name) {
            let at_ms = at_ms.to_string();
            request(
                out,
                &[b"HPEXPIREAT", key, at_ms.as_bytes(), b"FIELDS", b"1", name],
            );
        }
    }
    Ok(())
}
