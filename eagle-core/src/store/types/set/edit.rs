//! Sets: an intset while small and all integers, packed while small, else a table of member blobs.
//!
//! ```text
//!   intset   entry blob: the intset
//!   packed   entry blob: the packed set
//!   table    entry blob: byte offset of the header of a member table; members have no value
//! ```
//!
//! A set never goes back to an earlier form by itself; what replaces a set whole (SUNIONSTORE, RESTORE) takes the form
//! that fits it.

use std::borrow::Cow;

use hashbrown::HashSet;
use smallvec::SmallVec;

use crate::store::blocks::{Blob, Reader};
use crate::store::change::{Change, Contents, FoundEntry, Place};
use crate::store::encoding::PACKED_BYTES_MAX;
use crate::store::encoding::intset::Intset;
use crate::store::encoding::packed_set::{GrownSet, MEMBER_BYTES_MAX, PackedSet};
use crate::store::entry::{Encoding, Text, Ttl, TypeCode};
use crate::store::error::StoreError;
use crate::store::member_table::{MemberTable, Removal};
use crate::text::integer::parse_i64;

/// A set in any form.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) enum SetForm<'a> {
    Intset(Intset<'a>),
    Packed(PackedSet<'a>),
    Table(MemberTable),
}

impl<'a> SetForm<'a> {
    /// The set in an entry's blob.
    pub(in crate::store) fn read(
        reader: &Reader<'a>,
        blob: &Blob,
    ) -> Result<SetForm<'a>, StoreError> {
        match blob.encoding() {
            _ if blob.code() != TypeCode::Set => Err(StoreError::WrongType),
            Encoding::Hashtable => Ok(SetForm::Table(MemberTable::read(reader, blob))),
            Encoding::Listpack | Encoding::COMPRESSED_PACKED => {
                Ok(SetForm::Packed(PackedSet::new(blob.packed(reader))))
            }
            _ => Ok(SetForm::Intset(Intset::new(blob.packed(reader)))),
        }
    }

    /// Number of members.
    pub(in crate::store) fn len(&self, reader: &Reader<'_>) -> u64 {
        match self {
            SetForm::Intset(set) => set.len() as u64,
            SetForm::Packed(set) => set.len() as u64,
            SetForm::Table(table) => table.len(reader),
        }
    }

    /// Whether `member` is in the set.
    #[inline]
    pub(in crate::store) fn contains(&self, reader: &Reader<'_>, member: Text<'_>) -> bool {
        match self {
            SetForm::Intset(set) => member.integer().is_some_and(|member| set.contains(member)),
            SetForm::Packed(set) => set.contains(member),
            SetForm::Table(table) => {
                table.contains(reader, member.as_bytes(&mut itoa::Buffer::new()))
            }
        }
    }
}

/// The members before the first that is no integer: how many they are, and their distinct values in ascending order.
fn leading_integers(members: impl Iterator<Item = Option<i64>>) -> (usize, SmallVec<i64, 16>) {
    let mut integers: SmallVec<i64, 16> = members.map_while(|member| member).collect();
    let count = integers.len();
    integers.sort_unstable();
    integers.dedup();
    (count, integers)
}

/// Whether the packed form has room for these members, whatever the limits say.
pub(super) fn can_be_packed<'m>(mut members: impl Iterator<Item = Text<'m>>) -> bool {
    let mut bytes = 0;
    members.all(|member| {
        bytes += member.len();
        member.len() <= MEMBER_BYTES_MAX && bytes <= PACKED_BYTES_MAX
    })
}

/// Members, each in the place of its first occurrence.
fn distinct<'m>(members: impl Iterator<Item = &'m [u8]>) -> Vec<&'m [u8]> {
    let mut seen = HashSet::new();
    members.filter(|member| seen.insert(*member)).collect()
}

impl Change<'_, '_> {
    /// Adds members to the set at a place, which is made if absent; the number of new ones.
    pub(in crate::store) fn add_members(
        &mut self,
        place: &Place<'_>,
        members: &[&[u8]],
    ) -> Result<usize, StoreError> {
        let reader = self.writer.reader();
        let old = match place.live() {
            Some(here) => Some(SetForm::read(&reader, &here.blob)?),
            None => None,
        };
        if members.is_empty() {
            return Ok(0);
        }
        match old {
            Some(SetForm::Table(table)) => {
                let mut new = 0;
                for member in members {
                    self.writer.settle();
                    new += usize::from(table.add(&mut self.writer, member)?);
                }
                if new > 0 {
                    self.note_change(place.db, place.key);
                }
                Ok(new)
            }
            Some(SetForm::Intset(set)) => self.add_to_intset(place, set, members, Ttl::Keep),
            Some(SetForm::Packed(set)) => {
                let members = members.iter().map(|member| Text::Bytes(member));
                self.add_to_packed(place, set, members, Ttl::Keep)
            }
            None => self.add_to_intset(place, Intset::EMPTY, members, Ttl::Clear),
        }
    }

    fn add_to_intset(
        &mut self,
        place: &Place<'_>,
        set: Intset<'_>,
        members: &[&[u8]],
        ttl: Ttl,
    ) -> Result<usize, StoreError> {
        let entries_max = self.keyspace.settings().set_intset_entries_max();
        let (leading, mut new) = leading_integers(members.iter().map(|member| parse_i64(member)));
        new.retain(|member| !set.contains(*member));
        let others = members[leading..].iter().map(|member| Text::Bytes(member));
        if new.is_empty() && others.len() == 0 {
            return Ok(0);
        }
        let fits = new.is_empty() || set.len() + new.len() <= entries_max;
        if fits && others.len() == 0 {
            let value = set.with(&new);
            self.put_value(place, (TypeCode::Set, Encoding::Intset), &value, ttl)?;
            return Ok(new.len());
        }
        // As in Redis: the integers stay in order, and an intset that overflows becomes a table however small it is.
        let len = if set.len() == 0 && !fits {
            let members = members.iter().map(|member| Text::Bytes(member));
            self.add_to_packed(place, PackedSet::EMPTY, members, ttl)?
        } else if set.len() + new.len() == 0 {
            self.add_to_packed(place, PackedSet::EMPTY, others, ttl)?
        } else {
            let integers = set.with(&new);
            let all = Intset::new(&integers).iter().map(Text::Int).chain(others);
            match fits {
                true => self.add_to_packed(place, PackedSet::EMPTY, all, ttl)?,
                false => self.put_distinct(place, all, ttl)?,
            }
        };
        Ok(len - set.len())
    }

    /// Stores a packed set with further members, as a table if they do not fit; the number of new ones.
    fn add_to_packed<'m>(
        &mut self,
        place: &Place<'_>,
        set: PackedSet<'m>,
        members: impl Iterator<Item = Text<'m>> + Clone,
        ttl: Ttl,
    ) -> Result<usize, StoreError> {
        match self.grown(set, members.clone()) {
            Some(grown) if grown.added() == 0 => Ok(0),
            Some(grown) => {
                let value = grown.pack();
                self.put_value(place, (TypeCode::Set, Encoding::Listpack), &value, ttl)?;
                Ok(grown.added())
            }
            None => Ok(self.put_distinct(place, set.iter().chain(members), ttl)? - set.len()),
        }
    }

    /// A packed set with further members; `None` if a new one does not fit the packed form.
    fn grown<'m>(
        &self,
        set: PackedSet<'m>,
        members: impl Iterator<Item = Text<'m>>,
    ) -> Option<GrownSet<'m>> {
        let (entries_max, value_max) = self.keyspace.packed_set_limits();
        let mut grown = GrownSet::new(set);
        for member in members {
            if member.len() <= value_max.min(MEMBER_BYTES_MAX) {
                grown.add(member);
            } else if !set.contains(member) {
                return None;
            }
            let is_over =
                set.len() + grown.added() > entries_max || grown.member_bytes() > PACKED_BYTES_MAX;
            if is_over && grown.added() > 0 {
                return None;
            }
        }
        Some(grown)
    }

    /// Stores a table of these members, among which some may be equal; the number of its members.
    fn put_distinct<'m>(
        &mut self,
        place: &Place<'_>,
        members: impl Iterator<Item = Text<'m>>,
        ttl: Ttl,
    ) -> Result<usize, StoreError> {
        let members: Vec<Cow<'_, [u8]>> = members.map(|member| member.to_cow()).collect();
        let members = distinct(members.iter().map(Cow::as_ref));
        self.put_set_table(place, &members, ttl)?;
        Ok(members.len())
    }

    /// Replaces whatever is at a place by a set of these members, which are distinct. No members: removes it.
    pub(in crate::store) fn put_set(
        &mut self,
        place: &Place<'_>,
        members: &[Text<'_>],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        if members.is_empty() {
            self.remove(place, Contents::Discard)?;
            return Ok(());
        }
        let entries_max = self.keyspace.settings().set_intset_entries_max();
        if members.len() <= entries_max
            && let (leading, integers) = leading_integers(members.iter().map(Text::integer))
            && leading == members.len()
        {
            let value = Intset::EMPTY.with(&integers);
            return self.put_value(place, (TypeCode::Set, Encoding::Intset), &value, ttl);
        }
        if members.len() <= self.keyspace.packed_set_limits().0
            && let Some(set) = self.grown(PackedSet::EMPTY, members.iter().copied())
        {
            return self.put_value(place, (TypeCode::Set, Encoding::Listpack), &set.pack(), ttl);
        }
        let members: Vec<Cow<'_, [u8]>> = members.iter().map(Text::to_cow).collect();
        let members: Vec<&[u8]> = members.iter().map(Cow::as_ref).collect();
        self.put_set_table(place, &members, ttl)
    }

    fn put_set_table(
        &mut self,
        place: &Place<'_>,
        members: &[&[u8]],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        let members = members.iter().map(|&member| (member, &b""[..]));
        let table = MemberTable::build(&mut self.writer, members)?;
        self.put_value(
            place,
            (TypeCode::Set, Encoding::Hashtable),
            &table.to_bytes(),
            ttl,
        )
    }

    /// Removes members of the set at a place, and the set with the last one; the number removed.
    pub(in crate::store) fn remove_members(
        &mut self,
        place: &Place<'_>,
        here: &FoundEntry,
        members: &[&[u8]],
    ) -> Result<usize, StoreError> {
        let reader = self.writer.reader();
        let removal = match SetForm::read(&reader, &here.blob)? {
            SetForm::Table(table) => table.remove_all(&mut self.writer, members)?,
            SetForm::Packed(set) => match set.without(members) {
                None => return Ok(0),
                Some((removed, _)) if removed == set.len() => Removal::All(removed),
                Some((removed, value)) => {
                    self.put_value(
                        place,
                        (TypeCode::Set, Encoding::Listpack),
                        &value,
                        Ttl::Keep,
                    )?;
                    return Ok(removed);
                }
            },
            SetForm::Intset(set) => {
                let Some(value) = set.without(members.iter().copied().filter_map(parse_i64)) else {
                    return Ok(0);
                };
                let left = Intset::new(&value).len();
                if left == 0 {
                    Removal::All(set.len())
                } else {
                    self.put_value(place, (TypeCode::Set, Encoding::Intset), &value, Ttl::Keep)?;
                    return Ok(set.len() - left);
                }
            }
        };
        match removal {
            Removal::Some(0) => Ok(0),
            Removal::Some(removed) => {
                self.note_change(place.db, place.key);
                Ok(removed)
            }
            Removal::All(removed) => {
                self.remove(place, Contents::Discard)?;
                Ok(removed)
            }
        }
    }
}
