//! Reads compressed strings, and compresses a string at the moment when it is written.

use super::StringShape;
use super::read::{Expansion, StringRead};
use crate::store::blocks::Reader;
use crate::store::change::Change;
use crate::store::encoding::compressed::{Compressed, Content};
use crate::store::entry::{StringForm, Text};
use crate::store::error::StoreError;
use crate::store::keyspace::Keyspace;
use crate::store::view::View;
use crate::sync::loan;

/// No command accepts a text that is longer than this as a number.
const NUMBER_BYTES_MAX: u64 = 8 << 10;

impl<'a> View<'a> {
    /// Does the work of [`View::with_string`] for a string that has turned out to be compressed. It looks the key up again, and
    /// decompresses the string as part of that lock-free read. This is needed because the dictionary could be replaced meanwhile, and only
    /// the validation at the end of the read detects that.
    #[inline(never)]
    pub(super) fn with_expanded<T>(
        &self,
        db: u8,
        key: &[u8],
        read: impl FnOnce(&StringRead<'_, 'a>) -> T,
    ) -> Result<Option<T>, StoreError> {
        let Some((string, plain)) = self.expanded(db, key) else {
            return self.with_held_string(db, key, read);
        };
        Ok(Some(read(&StringRead {
            reader: &self.reader(),
            shape: StringShape::Compressed(string),
            expansion: Expansion::Done(&plain),
        })))
    }

    /// Looks up `key`, and returns its string in both compressed and decompressed form. Returns `None` if the key holds no compressed
    /// string, or if the string is damaged.
    fn expanded(&self, db: u8, key: &[u8]) -> Option<(Compressed<'a>, Vec<u8>)> {
        let (slot, keyspace) = (self.slot_of(key), self.keyspace());
        let (found, _) = self.read(slot, |reader| {
            let string = self
                .lookup(reader, db, slot, key)?
                .blob
                .compressed_string(reader)?;
            Some((string, reader.try_expand(string)?))
        });
        found.inspect(|(_, plain)| keyspace.compression.reads.note(db, key, plain.len()))
    }
}

impl Change<'_, '_> {
    /// Compresses the string `plain`, which is about to be written, and returns the bytes to store. Returns `None` if the string is to be
    /// stored uncompressed.
    #[inline(never)]
    pub(super) fn compressed_at_once(&self, plain: &[u8], form: StringForm) -> Option<Vec<u8>> {
        let is_wanted =
            self.compresses_at_once(form == StringForm::Auto) || self.keyspace.compresses_loaded();
        is_wanted.then(|| self.compress((plain, Content::String), plain.len()))?
    }
}

/// Decompresses a string that the caller wants to parse as a number. Returns an empty text if the string cannot be a number. The caller
/// holds the lock of the string's slot.
#[cold]
pub(super) fn number_text<'a>(
    keyspace: &Keyspace,
    reader: &Reader<'a>,
    string: Compressed<'_>,
) -> Text<'a> {
    // Keep the decompressed copy only if it may be a number. A kept copy is freed only when the epoch pin ends, and a script holds one pin
    // for all its commands. So a script could otherwise pile up many copies.
    let may_be_number = |text: &Vec<u8>| {
        let mut rest = text
            .iter()
            .take_while(|byte| **byte != 0)
            .skip("-infinity".len());
        rest.all(|byte| byte.is_ascii_hexdigit() || b".+-pP".contains(byte))
    };
    let text = (string.len() <= NUMBER_BYTES_MAX).then(|| keyspace.expand(reader, string));
    Text::Bytes(
        text.filter(may_be_number)
            .map_or(b"", |text| loan::bytes(reader.guard, text)),
    )
}
