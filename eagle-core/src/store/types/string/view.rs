//! The string operations of a view.

use std::ops::Range;
use std::time::Duration;

use super::StringShape;
use super::large::LARGE_STRING_BYTES_MIN;
use super::read::{StringRead, WINDOW_BYTES};
use crate::store::blocks::{Blob, entry_of};
use crate::store::entry::{Encoding, KeyInfo, StringForm, StringValue, Text, Ttl};
use crate::store::error::StoreError;
use crate::store::locks::Locks;
use crate::store::view::{SlotHeld, View};

/// Some bytes of a string, and what else is needed to change them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StringWindow {
    /// The bytes from the position asked for; zeros beyond the end.
    pub bytes: [u8; WINDOW_BYTES],
    /// Length of the string, 0 if there is none.
    pub len: u64,
    /// Whether the string exists and is `raw` already.
    pub is_raw: bool,
}

/// A string from which another one is made. It is valid until the view changes something. The default is empty.
#[derive(Clone, Copy, Debug)]
pub struct StringSource<'a> {
    shape: StringShape<'a>,
    /// Its length.
    pub bytes: u64,
}

impl Default for StringSource<'_> {
    fn default() -> Self {
        StringSource {
            shape: StringShape::EMPTY,
            bytes: 0,
        }
    }
}

/// Appends a range of the new string, which is made from the given ones.
pub type MakePart<'m, 'a> = &'m mut dyn FnMut(&[StringRead<'_, 'a>], Range<u64>, &mut Vec<u8>);

impl<'a> View<'a> {
    /// Sets `key` to a string, whatever it held before.
    pub fn set_string(
        &mut self,
        db: u8,
        key: &[u8],
        value: &[u8],
        form: StringForm,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            change.put_string(&place, value, form, ttl)
        })
    }

    /// Sets `key` to an integer (`int` encoding), whatever it held before.
    #[cfg(test)]
    pub fn set_int(&mut self, db: u8, key: &[u8], value: i64, ttl: Ttl) -> Result<(), StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            change.put_int(&place, value, ttl)
        })
    }

    /// The string at `key`, whole.
    #[inline]
    pub fn string(&self, db: u8, key: &[u8]) -> Result<Option<StringValue<'a>>, StoreError> {
        match self.string_shape(db, key)? {
            None => Ok(None),
            Some(StringShape::Text(text)) => Ok(Some(StringValue::Text(text))),
            Some(StringShape::Large(_)) => self.joined(db, key),
            Some(StringShape::Compressed(_)) => self.with_expanded(db, key, |string| {
                StringValue::Joined(string.part(0..string.len()).into_owned())
            }),
        }
    }

    #[inline]
    fn string_shape(&self, db: u8, key: &[u8]) -> Result<Option<StringShape<'a>>, StoreError> {
        let slot = self.slot_of(key);
        self.read(slot, |reader| {
            self.lookup(reader, db, slot, key)
                .map(|here| StringShape::read(reader, &here.blob))
                .transpose()
        })
        .0
    }

    #[cold]
    fn joined(&self, db: u8, key: &[u8]) -> Result<Option<StringValue<'a>>, StoreError> {
        let _lock = self.hold(self.slot_of(key));
        let reader = self.reader();
        Ok(self.held_shape(db, key)?.map(|shape| match shape {
            StringShape::Text(text) => StringValue::Text(text),
            StringShape::Compressed(string) => {
                StringValue::Joined(self.keyspace().expand(&reader, string))
            }
            StringShape::Large(large) => {
                StringValue::Joined(large.copy_out(&reader, 0..large.len(&reader)))
            }
        }))
    }

    /// Locks a slot for reading, for a string in chunks. Returns `None` if the view has locked it already.
    fn hold(&self, slot: u16) -> Option<Locks<'a>> {
        if self.locks.any() {
            assert!(self.locks.covers(slot), "slot {slot} is not locked");
            return None;
        }
        /// How long one attempt waits if the view has no limit of its own.
        const WAIT_MAX: Duration = Duration::from_secs(1);
        let slots = self.keyspace().slots();
        loop {
            match slots.read_within(slot, self.read_wait_max.unwrap_or(WAIT_MAX)) {
                Some(locks) => return Some(locks),
                None if self.read_wait_max.is_none() => {}
                None => std::panic::resume_unwind(Box::new(SlotHeld)),
            }
        }
    }

    /// Reads the string's form. The slot is locked.
    fn held_shape(&self, db: u8, key: &[u8]) -> Result<Option<StringShape<'a>>, StoreError> {
        let reader = self.reader();
        self.lookup(&reader, db, self.slot_of(key), key)
            .map(|here| StringShape::read(&reader, &here.blob))
            .transpose()
    }

    /// Reads parts of the string at `key` in one state of it, without copying. If the string is in chunks, its slot
    /// is locked meanwhile, so `read` must not use this view.
    pub fn with_string<T>(
        &self,
        db: u8,
        key: &[u8],
        read: impl FnOnce(&StringRead<'_, 'a>) -> T,
    ) -> Result<Option<T>, StoreError> {
        match self.string_shape(db, key)? {
            None => Ok(None),
            Some(shape @ StringShape::Text(_)) => {
                let reader = &self.reader();
                Ok(Some(read(&StringRead::new(self.keyspace(), reader, shape))))
            }
            Some(StringShape::Large(_)) => self.with_held_string(db, key, read),
            Some(StringShape::Compressed(_)) => self.with_expanded(db, key, read),
        }
    }

    #[cold]
    pub(super) fn with_held_string<T>(
        &self,
        db: u8,
        key: &[u8],
        read: impl FnOnce(&StringRead<'_, 'a>) -> T,
    ) -> Result<Option<T>, StoreError> {
        let _lock = self.hold(self.slot_of(key));
        let reader = &self.reader();
        let shape = self.held_shape(db, key)?;
        if let Some(StringShape::Large(large)) = shape {
            self.note_read_of_chunks(db, key, large);
        }
        Ok(shape.map(|shape| read(&StringRead::new(self.keyspace(), reader, shape))))
    }

    /// Returns the string value of `entry`. This view must have found the entry while it held the slot's lock, and must not have changed
    /// the entry since. Returns `None` if the value is not a string, or if the string is stored in chunks or compressed.
    pub fn text_of(&self, entry: &KeyInfo<'_>) -> Option<Text<'a>> {
        let reader = self.reader();
        match StringShape::read(&reader, &Blob::read(&reader, entry.blob_at)) {
            Ok(StringShape::Text(text)) if self.locks.any() => Some(text),
            _ => None,
        }
    }

    /// Length of the string at `key`.
    pub fn string_len(&self, db: u8, key: &[u8]) -> Result<Option<u64>, StoreError> {
        let slot = self.slot_of(key);
        self.read(slot, |reader| {
            let Some(here) = self.lookup(reader, db, slot, key) else {
                return Ok(None);
            };
            Ok(Some(match StringShape::read(reader, &here.blob)? {
                StringShape::Text(text) => text.len() as u64,
                StringShape::Large(large) => large.len(reader),
                StringShape::Compressed(string) => string.len(),
            }))
        })
        .0
    }

    /// The byte at a position of the string at `key`; zero beyond its end.
    pub fn string_byte(&self, db: u8, key: &[u8], at: u64) -> Result<Option<u8>, StoreError> {
        let slot = self.slot_of(key);
        let (found, _) = self.read(slot, |reader| {
            let Some(here) = self.lookup(reader, db, slot, key) else {
                return Ok(None);
            };
            Ok(Some(match StringShape::read(reader, &here.blob)? {
                StringShape::Text(text) => {
                    let mut digits = itoa::Buffer::new();
                    let bytes = text.as_bytes(&mut digits);
                    let at = usize::try_from(at).unwrap_or(usize::MAX);
                    Some(bytes.get(at).copied().unwrap_or(0))
                }
                StringShape::Large(large) => large.byte(reader, at),
                StringShape::Compressed(_) => None,
            }))
        });
        match found {
            Ok(Some(None)) => self.with_expanded(db, key, |string| string.window(at)[0]),
            found => found.map(Option::flatten),
        }
    }

    /// The bytes around a position of the string at `key`, whose slot is locked.
    pub fn string_window(&self, db: u8, key: &[u8], at: u64) -> Result<StringWindow, StoreError> {
        assert!(self.may_write(), "a window is read with its slot locked");
        let (slot, reader) = (self.slot_of(key), self.reader());
        let mut window = StringWindow {
            bytes: [0; WINDOW_BYTES],
            len: 0,
            is_raw: false,
        };
        let Some(here) = self.lookup(&reader, db, slot, key) else {
            return Ok(window);
        };
        let string = StringRead::new(
            self.keyspace(),
            &reader,
            StringShape::read(&reader, &here.blob)?,
        );
        window.len = string.len();
        window.is_raw =
            entry_of(&reader, here.found.record, &here.blob).encoding() == Encoding::Raw;
        window.bytes = string.window(at);
        Ok(window)
    }

    /// Writes bytes at a position of the string at `key`; its length afterwards. The string is created if absent, and
    /// extended with zeros if it is shorter than the position. It is `raw` afterwards. For a long string the time
    /// depends on the number of bytes written, except the first time.
    pub fn write_string(
        &mut self,
        db: u8,
        key: &[u8],
        at: u64,
        bytes: &[u8],
    ) -> Result<u64, StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            change.patch_string(&place, at, bytes)
        })
    }

    /// Replaces whatever `key` holds by a string of `len` bytes made from others. `make` gets the strings at
    /// `sources` (an empty one for a missing key) and one range after another, and appends the bytes of that range.
    /// `key` may be among the sources. A long string is never in memory whole.
    pub fn make_string(
        &mut self,
        db: u8,
        key: &[u8],
        sources: &[&[u8]],
        len: u64,
        ttl: Ttl,
        make: MakePart<'_, 'a>,
    ) -> Result<(), StoreError> {
        let source = |source: &&[u8]| Ok(self.string_source(db, source)?.unwrap_or_default());
        let sources: Result<Vec<_>, StoreError> = sources.iter().map(source).collect();
        self.make_string_of(db, key, &sources?, len, ttl, make)
    }

    /// The string at `key`, as a source for [`View::make_string_of`].
    pub fn string_source(
        &self,
        db: u8,
        key: &[u8],
    ) -> Result<Option<StringSource<'a>>, StoreError> {
        assert!(self.may_write(), "sources are read with their slots locked");
        let reader = &self.reader();
        Ok(self.held_shape(db, key)?.map(|shape| StringSource {
            shape,
            bytes: StringRead::new(self.keyspace(), reader, shape).len(),
        }))
    }

    /// Like [`View::make_string`], for sources that have been looked up.
    pub fn make_string_of(
        &mut self,
        db: u8,
        key: &[u8],
        sources: &[StringSource<'a>],
        len: u64,
        ttl: Ttl,
        make: MakePart<'_, 'a>,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            let reader = &change.writer.reader();
            let reads = sources
                .iter()
                .map(|&StringSource { shape, .. }| StringRead::new(change.keyspace, reader, shape));
            let strings: Vec<StringRead<'_, 'a>> = reads.collect();
            let mut make = |range, bytes: &mut Vec<u8>| make(&strings, range, bytes);
            if len < LARGE_STRING_BYTES_MIN {
                let mut bytes = Vec::with_capacity(len as usize);
                make(0..len, &mut bytes);
                return change.put_string(&place, &bytes, StringForm::Raw, ttl);
            }
            change.put_made(&place, len, ttl, &mut make)
        })
    }

    /// Stores the string at `key` in another form. Only `OBJECT ENCODING` shows the difference: it is not counted as
    /// a change, and watchers are not told.
    pub fn recode_string(
        &mut self,
        db: u8,
        key: &[u8],
        value: &[u8],
        form: StringForm,
    ) -> Result<(), StoreError> {
        self.unnoticed(|view| view.set_string(db, key, value, form, Ttl::Keep))
    }

    /// The text of the string at `key`, to be read as a number. A string in chunks is too long for a number and reads
    /// as empty.
    pub fn number_text(&self, db: u8, key: &[u8]) -> Result<Option<Text<'a>>, StoreError> {
        let text = |shape: StringShape<'a>| shape.number_text(self.keyspace(), &self.reader());
        match self.string_shape(db, key)? {
            Some(StringShape::Compressed(_)) => {
                self.with_held_string(db, key, |string| text(string.shape))
            }
            shape => Ok(shape.map(text)),
        }
    }

    /// Replaces the number at `key`, keeping its expiry, or creates one. `next` gets the present text as
    /// [`View::number_text`] returns it, and returns the new number. If it returns an error, nothing changes.
    pub fn update_int<E>(
        &mut self,
        db: u8,
        key: &[u8],
        next: impl FnOnce(Option<Text<'a>>) -> Result<i64, E>,
    ) -> Result<Result<i64, E>, StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            let (old, ttl) = match place.live() {
                Some(here) => {
                    let shape = StringShape::read(&change.writer.reader(), &here.blob)?;
                    (
                        Some(shape.number_text(change.keyspace, &change.writer.reader())),
                        Ttl::Keep,
                    )
                }
                None => (None, Ttl::Clear),
            };
            let next = next(old);
            if let Ok(value) = next {
                change.put_int(&place, value, ttl)?;
            }
            Ok(next)
        })
    }

    /// Sets keys to strings, one after the other, whatever they held before.
    pub fn set_strings(
        &mut self,
        db: u8,
        pairs: &[[&[u8]; 2]],
        form: StringForm,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            for [key, value] in pairs {
                change.writer.settle();
                let place = change.place(db, key);
                change.put_string(&place, value, form, ttl)?;
            }
            Ok(())
        })
    }

    /// Bytes of the string at `key` outside its entry. The slot is locked.
    #[cfg(test)]
    pub fn string_bytes(&self, db: u8, key: &[u8]) -> Result<u64, StoreError> {
        assert!(
            self.may_write(),
            "chunks are counted with their slot locked"
        );
        Ok(match self.held_shape(db, key)? {
            Some(StringShape::Large(large)) => large.bytes(&self.reader()),
            _ => 0,
        })
    }

    /// Copies out a range of the string at `key`, as far as it reaches.
    pub fn string_part(
        &self,
        db: u8,
        key: &[u8],
        range: Range<u64>,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.with_string(db, key, |string| {
            let mut part = Vec::new();
            string.pieces(range, &mut |piece| {
                piece.for_each(|bytes| part.extend_from_slice(bytes));
            });
            part
        })
    }
}
