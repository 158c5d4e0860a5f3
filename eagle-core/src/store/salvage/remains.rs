//! Recovers the elements that are still readable in a large hash, set, sorted set or list that is damaged.

use super::{attempt, records};
use crate::store::blocks::{Blob, Reader};
use crate::store::btree::verify::readable_entries;
use crate::store::dash::Words;
use crate::store::dash::layout::Record;
use crate::store::entry::{HashField, Text, TypeCode};
use crate::store::member_table::MemberTable;
use crate::store::types::list::chunk::Chunk;
use crate::store::types::list::{End, Large};
use crate::store::types::zset::sorted::Member;

/// The elements that could be read from a damaged collection. There is at least one.
#[derive(Debug)]
pub enum Remains<'a> {
    Hash(Vec<HashField<'a>>),
    Set(Vec<&'a [u8]>),
    /// The members and their scores, in no particular order.
    Zset(Vec<(&'a [u8], f64)>),
    /// The elements, in the order of the list.
    List(Vec<Text<'a>>),
}

impl Remains<'_> {
    pub(super) fn len(&self) -> usize {
        match self {
            Remains::Hash(fields) => fields.len(),
            Remains::Set(members) => members.len(),
            Remains::Zset(members) => members.len(),
            Remains::List(elements) => elements.len(),
        }
    }
}

/// The readable elements of an entry's value, and the original number of elements if it is known. Unwinds if the value's header is damaged.
pub(super) fn of<'a>(reader: &Reader<'a>, blob: &Blob) -> Option<(Remains<'a>, Option<u64>)> {
    let header = blob.is_apart().then(|| blob.value_word(reader))?;
    // The headers of a hash, a set and a sorted set all begin with the same fields, so `MemberTable` can read each of them.
    let table = MemberTable::at(header);
    let remains = match blob.code() {
        TypeCode::Hash => Remains::Hash(members(reader, table, |record| {
            let field = Blob::of(reader, record);
            HashField {
                name: field.key(reader),
                value: field.field_value(reader),
                ttl_at: field.ttl_at(reader, record),
            }
        })),
        TypeCode::Set => Remains::Set(members(reader, table, |record| {
            Blob::of(reader, record).key(reader)
        })),
        TypeCode::Zset => Remains::Zset(members(reader, table, |record| {
            Member::read(reader, record.blob()).scored(reader)
        })),
        TypeCode::List => Remains::List(elements(reader, Large { header })),
        _ => return None,
    };
    let all = attempt(|| match remains {
        Remains::List(_) => Large { header }.len(reader),
        _ => table.len(reader),
    });
    (remains.len() > 0).then_some((remains, all))
}

fn members<T>(reader: &Reader<'_>, table: MemberTable, read: impl Fn(Record) -> T) -> Vec<T> {
    let len = u32::try_from(table.len(reader)).unwrap_or(u32::MAX);
    let records = records(reader, table.root(reader), len).into_iter();
    records.filter_map(|it| attempt(|| read(it))).collect()
}

fn elements<'a>(reader: &Reader<'a>, list: Large) -> Vec<Text<'a>> {
    let [head, tail] = [End::Head, End::Tail].map(|end| reader.load(list.end_at(end)));
    let between = readable_entries(reader, reader.load(list.header));
    let chunks = between.into_iter().map(|entry| entry.b);
    let chunks = [head].into_iter().chain(chunks).chain([tail]);
    let read = |at| attempt(|| Vec::from_iter(Chunk::load(reader, at).run(reader)));
    let runs = chunks.filter(|at| *at != 0).filter_map(read);
    runs.flatten().collect()
}
