//! A plain model of the keyspace, and commands that run on both.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::super::{
    Access, DATABASES_MAX, KeyInfo, Keyspace, RingRecord, StoreError, StringForm, Text, Ttl, View,
    Worker, key_slot, types,
};
use super::field_ops::{FieldOp, Fields, field_name, loaded};
use super::lists::ListStep;
use super::plain::{AnyOp, AnyValue};
use super::streams::{StreamModel, StreamOp};
use super::strings::Part;
use super::zsets::ZsetOp;
use crate::pmem::{Pool, Sim};
use proptest::prelude::*;
use proptest::strategy::Union;

/// A value of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::store) enum Value {
    Text(Vec<u8>),
    Hash(Fields),
    Stream(StreamModel),
    Set(BTreeSet<Vec<u8>>),
    /// Members and the bits of their scores.
    Zset(BTreeMap<Vec<u8>, u64>),
    List(VecDeque<Vec<u8>>),
    /// A value of a type whose model is in the type's own folder.
    Plain(AnyValue),
}

impl Value {
    /// What a view finds at a key.
    pub(in crate::store) fn of(view: &View<'_>, db: u8, entry: &KeyInfo<'_>) -> Value {
        (types::of(entry.value_type()).laws.read)(view, db, entry.key())
    }

    /// The length that the store should report.
    pub(in crate::store) fn len(&self) -> u64 {
        match self {
            Value::Text(text) => text.len() as u64,
            Value::Hash(fields) => fields.len() as u64,
            Value::Stream(stream) => stream.len(),
            Value::Set(members) => members.len() as u64,
            Value::Zset(members) => members.len() as u64,
            Value::List(elements) => elements.len() as u64,
            Value::Plain(value) => value.len(),
        }
    }
}

/// What all databases should hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::store) struct Model {
    pub(in crate::store) databases: BTreeMap<(u8, Vec<u8>), (Value, Option<u64>)>,
    pub(in crate::store) catalogue: Vec<u8>,
}

/// A command. Keys are numbers: the first hundred share a slot.
#[derive(Clone, Debug)]
pub(in crate::store) enum Op {
    Set {
        db: u8,
        key: u8,
        value: Vec<u8>,
        ttl: Ttl,
    },
    SetInt {
        db: u8,
        key: u8,
        value: i64,
    },
    Part {
        db: u8,
        key: u8,
        part: Part,
    },
    Remove {
        db: u8,
        key: u8,
    },
    SetTtl {
        db: u8,
        key: u8,
        at_ms: Option<u64>,
    },
    HashSet {
        db: u8,
        key: u8,
        fields: std::ops::Range<u8>,
        value: Vec<u8>,
    },
    HashRemove {
        db: u8,
        key: u8,
        fields: std::ops::Range<u8>,
    },
    SetHash {
        db: u8,
        key: u8,
        fields: std::ops::Range<u8>,
        ttl: Ttl,
    },
    Field {
        db: u8,
        key: u8,
        op: FieldOp,
    },
    Stream {
        db: u8,
        key: u8,
        op: StreamOp,
    },
    /// The members are integers up to 50, words above.
    List {
        db: u8,
        key: u8,
        step: ListStep,
    },
    SetAdd {
        db: u8,
        key: u8,
        members: std::ops::Range<u8>,
    },
    SetRemove {
        db: u8,
        key: u8,
        members: std::ops::Range<u8>,
    },
    SetSet {
        db: u8,
        key: u8,
        members: std::ops::Range<u8>,
        ttl: Ttl,
    },
    Zset {
        db: u8,
        key: u8,
        op: ZsetOp,
    },
    /// An operation of a type whose model is in the type's own folder.
    Plain {
        db: u8,
        key: u8,
        op: Arc<dyn AnyOp>,
    },
    Rename {
        from: (u8, u8),
        to: (u8, u8),
    },
    Copy {
        from: (u8, u8),
        to: (u8, u8),
    },
    FlushDb {
        db: u8,
    },
    FlushAll,
    Catalogue {
        bytes: Vec<u8>,
    },
    FlushSlot {
        db: u8,
        key: u8,
    },
    Swap {
        a: u8,
        b: u8,
    },
}

pub(in crate::store) fn key_name(key: u8) -> Vec<u8> {
    if key < 100 {
        format!("{{t}}{key}").into_bytes()
    } else {
        format!("key:{key}").into_bytes()
    }
}

fn member_name(member: u8) -> Vec<u8> {
    match member {
        // Some need a wider intset.
        40..50 => (i64::from(member) << 40).to_string().into_bytes(),
        0..40 => member.to_string().into_bytes(),
        _ => format!("m{member}").into_bytes(),
    }
}

fn member_names(members: &std::ops::Range<u8>) -> Vec<Vec<u8>> {
    members.clone().map(member_name).collect()
}

impl Op {
    /// The slots the command works on; `None` for all.
    pub(in crate::store) fn slots(&self) -> Option<Vec<u16>> {
        let keys = match self {
            Op::Set { key, .. }
            | Op::SetInt { key, .. }
            | Op::Part { key, .. }
            | Op::Remove { key, .. }
            | Op::SetTtl { key, .. }
            | Op::HashSet { key, .. }
            | Op::HashRemove { key, .. }
            | Op::SetHash { key, .. }
            | Op::Field { key, .. }
            | Op::Stream { key, .. }
            | Op::List { key, .. }
            | Op::SetAdd { key, .. }
            | Op::SetRemove { key, .. }
            | Op::SetSet { key, .. }
            | Op::Zset { key, .. }
            | Op::Plain { key, .. }
            | Op::FlushSlot { key, .. } => vec![*key],
            Op::Rename { from, to } | Op::Copy { from, to } => vec![from.1, to.1],
            Op::FlushDb { .. } | Op::FlushAll | Op::Catalogue { .. } | Op::Swap { .. } => {
                return None;
            }
        };
        let mut slots: Vec<u16> = keys
            .into_iter()
            .map(|key| key_slot(&key_name(key)))
            .collect();
        slots.sort_unstable();
        slots.dedup();
        Some(slots)
    }

    /// Runs the command in a view.
    pub(in crate::store) fn run(&self, view: &mut View<'_>) -> Result<(), StoreError> {
        let names =
            |fields: &std::ops::Range<u8>| fields.clone().map(field_name).collect::<Vec<_>>();
        match self {
            Op::Set {
                db,
                key,
                value,
                ttl,
            } => view.set_string(*db, &key_name(*key), value, StringForm::Auto, *ttl),
            Op::SetInt { db, key, value } => view.set_int(*db, &key_name(*key), *value, Ttl::Keep),
            Op::Part { db, key, part } => part.run(view, *db, &key_name(*key)),
            Op::Remove { db, key } => view.remove(*db, &key_name(*key)).map(drop),
            Op::SetTtl { db, key, at_ms } => view.set_ttl(*db, &key_name(*key), *at_ms).map(drop),
            Op::HashSet {
                db,
                key,
                fields,
                value,
            } => {
                let names = names(fields);
                let pairs: Vec<_> = names
                    .iter()
                    .map(|name| (name.as_slice(), value.as_slice()))
                    .collect();
                view.hash_set_many(*db, &key_name(*key), &pairs).map(drop)
            }
            Op::HashRemove { db, key, fields } => {
                let names = names(fields);
                let fields: Vec<_> = names.iter().map(Vec::as_slice).collect();
                view.hash_remove(*db, &key_name(*key), &fields).map(drop)
            }
            Op::SetHash {
                db,
                key,
                fields,
                ttl,
            } => {
                let names = names(fields);
                let loaded: Vec<_> = names.iter().map(|name| loaded(name, None)).collect();
                view.set_hash(*db, &key_name(*key), &loaded, *ttl)
            }
            Op::Field { db, key, op } => op.run(view, *db, &key_name(*key)),
            Op::List { db, key, step } => step.run(view, *db, &key_name(*key)),
            Op::Stream { db, key, op } => op.run(view, *db, &key_name(*key)),
            Op::SetAdd { db, key, members } => {
                let names = member_names(members);
                let members: Vec<_> = names.iter().map(Vec::as_slice).collect();
                view.set_add(*db, &key_name(*key), &members).map(drop)
            }
            Op::SetRemove { db, key, members } => {
                let names = member_names(members);
                let members: Vec<_> = names.iter().map(Vec::as_slice).collect();
                view.set_remove(*db, &key_name(*key), &members).map(drop)
            }
            Op::SetSet {
                db,
                key,
                members,
                ttl,
            } => {
                let names: BTreeSet<_> = member_names(members).into_iter().collect();
                let members: Vec<_> = names.iter().map(|name| Text::Bytes(name)).collect();
                view.set_set(*db, &key_name(*key), &members, *ttl)
            }
            Op::Zset { db, key, op } => op.run(view, *db, &key_name(*key)),
            Op::Plain { db, key, op } => op.run_in(view, *db, &key_name(*key)),
            Op::Rename { from, to } => view
                .rename(from.0, &key_name(from.1), to.0, &key_name(to.1))
                .map(drop),
            Op::Copy { from, to } => view
                .copy(from.0, &key_name(from.1), to.0, &key_name(to.1))
                .map(drop),
            Op::FlushDb { db } => view.flush_db(*db),
            Op::FlushAll => view.flush_all(),
            Op::Catalogue { bytes } => view.set_catalogue(bytes),
            Op::FlushSlot { db, key } => view.flush_slot(*db, key_slot(&key_name(*key))).map(drop),
            Op::Swap { a, b } => view.swap_db(*a, *b),
        }
    }
}

impl Model {
    /// Runs a command on the model.
    pub(in crate::store) fn apply(&mut self, op: &Op, now_ms: u64) -> Result<(), StoreError> {
        let all = &mut self.databases;
        let live = |all: &BTreeMap<_, (Value, Option<u64>)>, at: &(u8, Vec<u8>)| {
            all.get(at)
                .filter(|(_, ttl)| ttl.is_none_or(|ttl| now_ms <= ttl))
                .cloned()
        };
        let place = |(db, key): (u8, u8)| (db, key_name(key));
        let ttl_of = |all: &BTreeMap<_, _>, at: &(u8, Vec<u8>), ttl| match ttl {
            Ttl::Keep => live(all, at).and_then(|(_, ttl)| ttl),
            Ttl::Clear => None,
            Ttl::At(at_ms) => Some(at_ms),
        };
        match op {
            Op::Set {
                db,
                key,
                value,
                ttl,
            } => {
                let at = place((*db, *key));
                let ttl = ttl_of(all, &at, *ttl);
                all.insert(at, (Value::Text(value.clone()), ttl));
            }
            Op::SetInt { db, key, value } => {
                let at = place((*db, *key));
                let ttl = ttl_of(all, &at, Ttl::Keep);
                all.insert(at, (Value::Text(value.to_string().into_bytes()), ttl));
            }
            Op::Part { db, key, part } => {
                let at = place((*db, *key));
                let (mut text, ttl) = match live(all, &at) {
                    Some((Value::Text(text), ttl)) => (text, ttl),
                    Some(_) => return Err(StoreError::WrongType),
                    None => (Vec::new(), None),
                };
                part.apply(&mut text);
                all.insert(at, (Value::Text(text), ttl));
            }
            Op::Remove { db, key } => {
                all.remove(&place((*db, *key)));
            }
            Op::SetTtl { db, key, at_ms } => {
                let at = place((*db, *key));
                match live(all, &at) {
                    Some((value, _)) => all.insert(at, (value, *at_ms)),
                    None => all.remove(&at),
                };
            }
            Op::HashSet {
                db,
                key,
                fields,
                value,
            } => {
                let at = place((*db, *key));
                let (mut hash, ttl) = match live(all, &at) {
                    Some((Value::Hash(hash), ttl)) => (hash, ttl),
                    Some(_) => return Err(StoreError::WrongType),
                    None => (BTreeMap::new(), None),
                };
                if !fields.is_empty() {
                    hash.extend(
                        fields
                            .clone()
                            .map(|field| (field_name(field), (value.clone(), None))),
                    );
                    all.insert(at, (Value::Hash(hash), ttl));
                }
            }
            Op::HashRemove { db, key, fields } => {
                let at = place((*db, *key));
                match live(all, &at) {
                    Some((Value::Hash(mut hash), ttl)) => {
                        fields
                            .clone()
                            .for_each(|field| drop(hash.remove(&field_name(field))));
                        if hash.is_empty() {
                            all.remove(&at);
                        } else {
                            all.insert(at, (Value::Hash(hash), ttl));
                        }
                    }
                    Some(_) => return Err(StoreError::WrongType),
                    None => drop(all.remove(&at)),
                }
            }
            Op::SetHash {
                db,
                key,
                fields,
                ttl,
            } => {
                let at = place((*db, *key));
                let ttl = ttl_of(all, &at, *ttl);
                let hash: BTreeMap<_, _> = fields
                    .clone()
                    .map(|field| (field_name(field), (b"loaded".to_vec(), None)))
                    .collect();
                if hash.is_empty() {
                    all.remove(&at);
                } else {
                    all.insert(at, (Value::Hash(hash), ttl));
                }
            }
            Op::List { db, key, step } => {
                let at = place((*db, *key));
                let (mut list, ttl) = match live(all, &at) {
                    Some((Value::List(list), ttl)) => (list, ttl),
                    Some(_) => return Err(StoreError::WrongType),
                    // These steps do not call the store unless there is a list, so an expired key stays.
                    None if matches!(
                        step,
                        ListStep::Set(..) | ListStep::Insert(..) | ListStep::Trim(..)
                    ) =>
                    {
                        return Ok(());
                    }
                    None => (VecDeque::new(), None),
                };
                step.apply(&mut list);
                if list.is_empty() {
                    all.remove(&at);
                } else {
                    all.insert(at, (Value::List(list), ttl));
                }
            }
            Op::Field { db, key, op } => {
                let at = place((*db, *key));
                let (old, ttl) = match live(all, &at) {
                    _ if op.replaces() => (None, None),
                    Some((Value::Hash(fields), ttl)) => (Some(fields), ttl),
                    Some(_) => return Err(StoreError::WrongType),
                    None => (None, None),
                };
                match op.apply(old, now_ms) {
                    Some(new) => drop(all.insert(at, (Value::Hash(new), ttl))),
                    None => drop(all.remove(&at)),
                }
            }
            Op::Stream { db, key, op } => {
                let at = place((*db, *key));
                let (old, ttl) = match live(all, &at) {
                    Some((Value::Stream(stream), ttl)) => (Some(stream), ttl),
                    Some(_) => return Err(StoreError::WrongType),
                    None => (None, None),
                };
                match op.apply(old) {
                    Some(new) => drop(all.insert(at, (Value::Stream(new), ttl))),
                    None => drop(all.remove(&at)),
                }
            }
            Op::SetAdd { db, key, members } => {
                let at = place((*db, *key));
                let (mut set, ttl) = match live(all, &at) {
                    Some((Value::Set(set), ttl)) => (set, ttl),
                    Some(_) => return Err(StoreError::WrongType),
                    None => (BTreeSet::new(), None),
                };
                if !members.is_empty() {
                    set.extend(member_names(members));
                    all.insert(at, (Value::Set(set), ttl));
                }
            }
            Op::SetRemove { db, key, members } => {
                let at = place((*db, *key));
                match live(all, &at) {
                    Some((Value::Set(mut set), ttl)) => {
                        set.retain(|member| !member_names(members).contains(member));
                        if set.is_empty() {
                            all.remove(&at);
                        } else {
                            all.insert(at, (Value::Set(set), ttl));
                        }
                    }
                    Some(_) => return Err(StoreError::WrongType),
                    None => drop(all.remove(&at)),
                }
            }
            Op::SetSet {
                db,
                key,
                members,
                ttl,
            } => {
                let at = place((*db, *key));
                let ttl = ttl_of(all, &at, *ttl);
                let set: BTreeSet<_> = member_names(members).into_iter().collect();
                if set.is_empty() {
                    all.remove(&at);
                } else {
                    all.insert(at, (Value::Set(set), ttl));
                }
            }
            Op::Zset { db, key, op } => {
                let at = place((*db, *key));
                let old = live(all, &at);
                let ttl = ttl_of(all, &at, op.ttl());
                let old = match old {
                    None => None,
                    Some((Value::Zset(zset), _)) => Some(zset),
                    Some(_) if op.replaces() => None,
                    Some(_) => return Err(StoreError::WrongType),
                };
                match op.apply(old) {
                    Some(zset) => drop(all.insert(at, (Value::Zset(zset), ttl))),
                    None => drop(all.remove(&at)),
                }
            }
            Op::Plain { db, key, op } => {
                let at = place((*db, *key));
                let (old, ttl) = live(all, &at).unzip();
                match op.apply_to(old)? {
                    Some(new) => drop(all.insert(at, (new, ttl.flatten()))),
                    None => drop(all.remove(&at)),
                }
            }
            Op::Rename { from, to } | Op::Copy { from, to } => {
                let (from, to) = (place(*from), place(*to));
                if from != to {
                    let value = live(all, &from);
                    if value.is_none() || matches!(op, Op::Rename { .. }) {
                        all.remove(&from);
                    }
                    if let Some(value) = value {
                        all.insert(to, value);
                    }
                }
            }
            Op::FlushDb { db } => all.retain(|(at, _), _| at != db),
            Op::FlushAll => all.clear(),
            Op::Catalogue { bytes } => self.catalogue.clone_from(bytes),
            Op::FlushSlot { db, key } => {
                let slot = key_slot(&key_name(*key));
                all.retain(|(at, name), _| at != db || key_slot(name) != slot);
            }
            Op::Swap { a, b } => {
                let swapped = |db: u8| {
                    if db == *a {
                        *b
                    } else if db == *b {
                        *a
                    } else {
                        db
                    }
                };
                *all = std::mem::take(all)
                    .into_iter()
                    .map(|((db, key), v)| ((swapped(db), key), v))
                    .collect();
            }
        }
        Ok(())
    }

    /// Removes keys and fields whose time has come.
    pub(in crate::store) fn expire(&mut self, now_ms: u64) {
        let live = |at: &Option<u64>| at.is_none_or(|at| now_ms <= at);
        self.databases.retain(|_, (value, ttl)| {
            if let Value::Hash(hash) = value {
                hash.retain(|_, (_, at)| live(at));
            }
            live(ttl) && !matches!(value, Value::Hash(hash) if hash.is_empty())
        });
    }

    /// What the keyspace holds. Expired keys that are still there are included.
    pub(in crate::store) fn of(keyspace: &Keyspace, worker: &mut Worker) -> Model {
        let guard = keyspace.pin();
        let view = keyspace.view(worker, &guard, Access::All, 0);
        let mut model = Model {
            catalogue: view.catalogue().to_vec(),
            ..Model::default()
        };
        for db in 0..DATABASES_MAX as u8 {
            let mut count = 0;
            view.for_each(db, &mut |entry| {
                count += 1;
                let value = Value::of(&view, db, entry);
                model
                    .databases
                    .insert((db, entry.key().to_vec()), (value, entry.ttl_at()));
            });
            assert_eq!(count, keyspace.len(db));
        }
        model
    }
}

/// A keyspace on a simulated medium.
pub(in crate::store) fn open(sim: &Sim) -> (Keyspace, Worker) {
    let (pool, _) = Pool::simulated(sim).expect("opens");
    let keyspace = Keyspace::on(pool).expect("opens");
    lower_thresholds(&keyspace);
    let worker = keyspace.worker();
    (keyspace, worker)
}

/// Lowers the size thresholds, so that small values get the encodings of large values. If `EAGLEDB_COMPRESSED` is set, it also makes the
/// keyspace compress all values.
pub(in crate::store) fn lower_thresholds(keyspace: &Keyspace) {
    if std::env::var_os("EAGLEDB_COMPRESSED").is_some() {
        keyspace.compress_at_once(crate::store::AtOnce::All);
        keyspace.compress_collections(true);
    }
    let settings = keyspace.settings();
    settings.hash_packed_entries_max.store(6, Relaxed);
    settings.hash_packed_value_max.store(20, Relaxed);
    settings.stream_node_entries_max.store(5, Relaxed);
    settings.set_intset_entries_max.store(6, Relaxed);
    keyspace.limit_packed_sets(8, 20);
    settings.zset_packed_entries_max.store(6, Relaxed);
}

/// Runs commands as one transaction.
pub(in crate::store) fn exec(
    keyspace: &Keyspace,
    worker: &mut Worker,
    ops: &[Op],
    now_ms: u64,
) -> Result<(), StoreError> {
    // What the log says does not matter here, and without a ring it is said to nobody.
    exec_logged(keyspace, worker, ops, now_ms, format!("{ops:?}").as_bytes())
}

/// The same, adding `body` to the log ring.
pub(in crate::store) fn exec_logged(
    keyspace: &Keyspace,
    worker: &mut Worker,
    ops: &[Op],
    now_ms: u64,
    body: &[u8],
) -> Result<(), StoreError> {
    let guard = keyspace.pin();
    let slots: Option<Vec<Vec<u16>>> = ops.iter().map(Op::slots).collect();
    let slots = slots.map(|slots| {
        let mut slots = slots.concat();
        slots.sort_unstable();
        slots.dedup();
        slots
    });
    let access = slots
        .as_ref()
        .map_or(Access::All, |slots| Access::Slots(slots));
    let mut view = keyspace.view(worker, &guard, access, now_ms);
    // Half of the transactions of several commands reuse their blocks, as long ones do.
    let mut steps = (ops.len() > 1 && body.len().is_multiple_of(2)).then(|| view.begin_steps());
    for op in ops {
        op.run(&mut view)?;
        if let Some(steps) = &mut steps {
            view.end_step(steps);
        }
    }
    view.commit_logged(&RingRecord {
        enters: 0,
        bring: b"",
        body,
        leaves: 0,
    });
    Ok(())
}

pub(in crate::store) fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        3 => prop::collection::vec(any::<u8>(), 0..30),
        2 => any::<i16>().prop_map(|n| n.to_string().into_bytes()),
        1 => (400..1200usize).prop_map(|len| vec![b'x'; len]),
    ]
}

pub(in crate::store) fn ttl() -> impl Strategy<Value = Ttl> {
    prop_oneof![
        Just(Ttl::Keep),
        Just(Ttl::Clear),
        (1000..3000u64).prop_map(Ttl::At)
    ]
}

/// Any command: of any type of the table, or on keys of any type.
pub(in crate::store) fn op() -> impl Strategy<Value = Op> {
    let db = || 0..3u8;
    let place = move || (db(), prop_oneof![0..40u8, 98..104u8]);
    // Each type has four keys, and shares half of them with the next type.
    let of_types = types::TABLE.iter().zip(0u8..).map(|(entry, number)| {
        let op = entry.laws.op;
        (db(), 2 * number..2 * number + 4).prop_flat_map(move |(db, key)| op(db, key))
    });
    prop_oneof![
        80 => Union::new(of_types),
        8 => (place(), bytes(), ttl()).prop_map(|((db, key), value, ttl)| Op::Set { db, key, value, ttl }),
        6 => place().prop_map(|(db, key)| Op::Remove { db, key }),
        3 => (place(), prop::option::of(1000..3000u64)).prop_map(|((db, key), at_ms)| Op::SetTtl { db, key, at_ms }),
        2 => (place(), place()).prop_map(|(from, to)| Op::Rename { from, to }),
        2 => (place(), place()).prop_map(|(from, to)| Op::Copy { from, to }),
        1 => db().prop_map(|db| Op::FlushDb { db }),
        1 => Just(Op::FlushAll),
        2 => bytes().prop_map(|bytes| Op::Catalogue { bytes }),
        1 => place().prop_map(|(db, key)| Op::FlushSlot { db, key }),
        1 => (db(), db()).prop_map(|(a, b)| Op::Swap { a, b }),
    ]
}
