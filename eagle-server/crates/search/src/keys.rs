//! The keys of a database, as search reads them.

use crate::Error;

/// The value of a key that an index can cover.
#[derive(Clone, Copy)]
pub enum Value<'a> {
    /// The fields that have not expired, with their values.
    Hash(&'a [(&'a [u8], &'a [u8])]),
    Json(&'a dyn eagle_json::Pieces),
}

/// A key with its value.
#[derive(Clone, Copy)]
pub struct Record<'a> {
    pub key: &'a [u8],
    pub slot: u16,
    /// Unix milliseconds. The key has expired once the time is later.
    pub expiry: Option<u64>,
    /// The earliest expiry of a field of a hash.
    pub field_expiry: Option<u64>,
    pub value: Value<'a>,
}

/// Reads keys as they are now, which may be later than the state of the index that a query uses.
pub trait Keys {
    /// Calls `visit` if the key is a hash or a JSON document that has not expired. Its second argument is false if the key is
    /// known to be unchanged since the state of the index. Writers of the key's slot may wait while `visit` runs.
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Record<'_>, bool)) -> Result<(), Error>;
}

/// A set of hash slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slots(Box<[u64; 256]>);

impl Slots {
    /// Reads one bit for each slot, the lowest first.
    pub fn from_bits(bits: &[u8; 2048]) -> Slots {
        let (words, _) = bits.as_chunks();
        Slots(Box::new(std::array::from_fn(|at| {
            u64::from_le_bytes(words[at])
        })))
    }

    pub(crate) fn includes(&self, other: &Slots) -> bool {
        let words = self.0.iter().zip(other.0.iter());
        words.fold(0, |lacking, (own, other)| lacking | other & !own) == 0
    }

    #[inline]
    pub fn contains(&self, slot: u16) -> bool {
        self.0[usize::from(slot / 64) % 256] >> (slot % 64) & 1 != 0
    }
}

impl FromIterator<u16> for Slots {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Slots {
        let mut words = Box::new([0; 256]);
        for slot in slots {
            words[usize::from(slot / 64) % 256] |= 1 << (slot % 64);
        }
        Slots(words)
    }
}
