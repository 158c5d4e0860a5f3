//! A key as a view has found it, and how its collection is read without a lock.
//!
//! Each read is atomic by itself. A packed collection is one immutable blob, and needs nothing more. One that is
//! changed in place is read first; then, if its slot has changed since the key was looked up, the key is looked up
//! again and the read repeated, until it has seen one state of the slot.

use super::View;
use crate::store::blocks::{Blob, Reader};
use crate::store::dash::hash::POSITION_BITS;
use crate::store::error::StoreError;
use crate::store::member_table::MemberTable;
use crate::sync::ReadStamp;

const POSITION_MASK: u64 = (1 << POSITION_BITS) - 1;

/// Reads the form of a type from an entry's blob.
pub(in crate::store) type FormOf<'a, F> = fn(&Reader<'a>, &Blob) -> Result<F, StoreError>;

/// Where a key was found, and in which state of its slot.
#[derive(Clone, Copy)]
pub(in crate::store) struct KeyRef<'v, 'a> {
    pub(in crate::store) view: &'v View<'a>,
    pub(in crate::store) db: u8,
    pub(in crate::store) slot: u16,
    pub(in crate::store) key: &'v [u8],
    /// The state of the slot; `None` if the slot is locked.
    pub(in crate::store) stamp: Option<ReadStamp>,
}

impl<'a> KeyRef<'_, 'a> {
    /// Lets the compressor count a read of many members, if the table has compressed ones.
    #[inline]
    pub(in crate::store) fn note_read_of(&self, table: MemberTable, count: u64) {
        /// Single members are cheap to decompress.
        const COUNT_MIN: u64 = 8;
        let (keyspace, reader) = (self.view.keyspace(), &self.view.reader());
        if count >= COUNT_MIN
            && keyspace.may_have_compressed_members()
            && table.has_among_first(reader, 2, |blob| blob.compressed_part(reader).is_some())
        {
            keyspace
                .compression
                .reads
                .note(self.db, self.key, 256 * count as usize);
        }
    }

    /// Reads a collection that is changed in place. Without a lock, and if the slot has changed meanwhile, looks the
    /// key up again and repeats the read; returns `gone` if the key is no longer there.
    pub(in crate::store) fn read<F, T>(
        &self,
        form: &F,
        form_of: FormOf<'a, F>,
        gone: T,
        read: impl Fn(&Reader<'a>, &F) -> T,
    ) -> T {
        let result = read(&self.view.reader(), form);
        let Some(stamp) = self.stamp else {
            return result;
        };
        if self.view.keyspace().slots().validate(self.slot, stamp) {
            return result;
        }
        let again = |reader: &Reader<'a>| {
            let here = self.view.lookup(reader, self.db, self.slot, self.key)?;
            let form = form_of(reader, &here.blob).ok()?;
            Some(read(reader, &form))
        };
        self.view.read(self.slot, again).0.unwrap_or(gone)
    }
}

/// Scans a table from `cursor` on. `step` returns the records of one bucket and the position after it. Visits at
/// least `count` records unless the end comes first, and returns the next cursor; zero begins and ends.
pub(in crate::store) fn scan<T>(
    cursor: u64,
    count: usize,
    step: impl Fn(u64) -> (Vec<T>, Option<u64>),
    visit: &mut dyn FnMut(T),
) -> u64 {
    let mut position = cursor & POSITION_MASK;
    let mut visited = 0;
    loop {
        let (records, next) = step(position);
        visited += records.len();
        records.into_iter().for_each(&mut *visit);
        match next {
            None => return 0,
            Some(next) if visited >= count => return next,
            Some(next) => position = next,
        }
    }
}
