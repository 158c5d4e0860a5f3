//! Reading a set.

use super::edit::{SetForm, can_be_packed};
use crate::store::blocks::Reader;
use crate::store::dash::layout::Record;
use crate::store::encoding::intset::IntsetIter;
use crate::store::encoding::packed_set::PackedSetIter;
use crate::store::entry::{Encoding, Text};
use crate::store::member_table::pair;
use crate::store::view::key_ref::{self, KeyRef};

/// A set as a view sees it.
///
/// Without a lock each call is atomic by itself. Iteration needs the slot locked.
#[derive(Clone, Copy)]
pub struct SetRef<'v, 'a> {
    at: KeyRef<'v, 'a>,
    form: SetForm<'a>,
}

impl<'v, 'a> SetRef<'v, 'a> {
    pub(in crate::store) fn new(at: KeyRef<'v, 'a>, form: SetForm<'a>) -> SetRef<'v, 'a> {
        SetRef { at, form }
    }

    fn read<T>(&self, gone: T, read: impl Fn(&Reader<'a>, &SetForm<'a>) -> T) -> T {
        match self.form {
            SetForm::Intset(_) | SetForm::Packed(_) => read(&self.at.view.reader(), &self.form),
            SetForm::Table(_) => self.at.read(&self.form, SetForm::read, gone, read),
        }
    }

    /// Number of members; zero only if the set has gone since it was found, which a lock prevents.
    pub fn len(&self) -> u64 {
        self.read(0, |reader, form| form.len(reader))
    }

    /// Whether the set has gone since it was found.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// `intset`, `listpack` or `hashtable`.
    pub fn encoding(&self) -> Encoding {
        match self.form {
            SetForm::Intset(_) => Encoding::Intset,
            SetForm::Packed(_) => Encoding::Listpack,
            SetForm::Table(_) => Encoding::Hashtable,
        }
    }

    /// Whether the members are too long for the packed form, however high its limits are set. Needs the slot locked.
    pub fn exceeds_packed_form(&self) -> bool {
        !can_be_packed(self.iter())
    }

    /// The bytes of an intset, which Redis packs in the same way; `None` if the set has another form.
    pub fn intset(&self) -> Option<&'a [u8]> {
        match self.form {
            SetForm::Intset(set) => Some(set.bytes()),
            SetForm::Packed(_) | SetForm::Table(_) => None,
        }
    }

    /// Whether `member` is in the set.
    pub fn contains(&self, member: &[u8]) -> bool {
        self.has(Text::Bytes(member))
    }

    /// The same for a member of another set, which may be a number.
    #[inline]
    pub(super) fn has(&self, member: Text<'_>) -> bool {
        self.read(false, |reader, form| form.contains(reader, member))
    }

    /// Whether all `sets` have `member`. It is hashed once.
    #[inline]
    pub(super) fn all_have(sets: &[Self], member: Text<'_>) -> bool {
        let (mut digits, mut hash) = (itoa::Buffer::new(), None);
        sets.iter().all(|set| {
            let reader = set.at.view.reader();
            if !matches!(set.form, SetForm::Table(_)) {
                return set.form.contains(&reader, member);
            }
            let name = member.as_bytes(&mut digits);
            let hash = *hash.get_or_insert_with(|| reader.hasher.hash(name));
            set.read(false, |reader, form| match form {
                SetForm::Table(table) => table.find(reader, hash, name).is_some(),
                form => form.contains(reader, member),
            })
        })
    }

    /// Which of `members` are in the set, all at one instant.
    pub fn contains_each(&self, members: &[&[u8]]) -> Vec<bool> {
        let none = vec![false; members.len()];
        self.read(none, |reader, form| {
            members
                .iter()
                .map(|member| form.contains(reader, Text::Bytes(member)))
                .collect()
        })
    }

    /// All members: ascending integers while an intset, in insertion order while packed, bytes in hash order when a
    /// table.
    pub fn iter(&self) -> SetIter<'a> {
        match self.form {
            SetForm::Intset(set) => SetIter(Inner::Intset(set.iter())),
            SetForm::Packed(set) => SetIter(Inner::Packed(set.iter())),
            SetForm::Table(_) => {
                let gone = (self.at.view.reader(), Vec::new());
                let (reader, records) = self.read(gone, |reader, form| {
                    let records = match form {
                        SetForm::Table(table) => table.records(reader),
                        SetForm::Intset(_) | SetForm::Packed(_) => Vec::new(),
                    };
                    (*reader, records)
                });
                SetIter(Inner::Table {
                    reader,
                    records: records.into_iter(),
                })
            }
        }
    }

    /// Visits some members, at least `count` unless the end comes first, and returns the cursor to go on with; zero
    /// begins and ends. A set that is no table is visited whole.
    pub fn scan(&self, cursor: u64, count: usize, visit: &mut dyn FnMut(Text<'a>)) -> u64 {
        if !matches!(self.form, SetForm::Table(_)) {
            self.iter().for_each(visit);
            return 0;
        }
        let step = |position| {
            self.read((Vec::new(), None), |reader, form| match form {
                SetForm::Table(table) => table.scan_step(reader, position),
                SetForm::Intset(_) | SetForm::Packed(_) => (Vec::new(), None),
            })
        };
        let reader = self.at.view.reader();
        key_ref::scan(cursor, count, step, &mut |record| {
            visit(Text::Bytes(pair(&reader, record).0));
        })
    }

    /// A random member, drawn uniformly with `rng`. Needs the slot locked. Empty if the set has gone since it was
    /// found.
    pub fn random(&self, rng: &mut dyn FnMut() -> u64) -> Text<'a> {
        let drawn = match self.form {
            SetForm::Intset(set) => {
                let n = rng() % set.len().max(1) as u64;
                set.get(n as usize).map(Text::Int)
            }
            SetForm::Packed(set) => set.get((rng() % set.len().max(1) as u64) as usize),
            SetForm::Table(table) => table
                .random(&self.at.view.reader(), rng)
                .map(|(member, _)| Text::Bytes(member)),
        };
        drawn.unwrap_or(Text::Bytes(b""))
    }
}

/// Iterator over the members of a set.
#[derive(Clone)]
pub struct SetIter<'a>(Inner<'a>);

#[derive(Clone)]
enum Inner<'a> {
    Intset(IntsetIter<'a>),
    Packed(PackedSetIter<'a>),
    Table {
        reader: Reader<'a>,
        records: std::vec::IntoIter<Record>,
    },
}

impl<'a> Iterator for SetIter<'a> {
    type Item = Text<'a>;

    #[inline]
    fn next(&mut self) -> Option<Text<'a>> {
        match &mut self.0 {
            Inner::Intset(members) => members.next().map(Text::Int),
            Inner::Packed(members) => members.next(),
            Inner::Table { reader, records } => records
                .next()
                .map(|record| Text::Bytes(pair(reader, record).0)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match &self.0 {
            Inner::Intset(members) => members.size_hint(),
            Inner::Packed(members) => members.size_hint(),
            Inner::Table { records, .. } => records.size_hint(),
        }
    }
}

impl ExactSizeIterator for SetIter<'_> {}
