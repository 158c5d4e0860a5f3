//! The lists of fields that a client has named with HIMPORT PREPARE.

use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) type Fields = Arc<[Box<[u8]>]>;

#[derive(Default)]
pub(crate) struct Fieldsets {
    by_name: BTreeMap<Box<[u8]>, Fields>,
    bytes: usize,
}

impl Fieldsets {
    /// About how much memory these words take in a fieldset.
    pub fn bytes_of(words: impl IntoIterator<Item = impl AsRef<[u8]>>) -> usize {
        const OVERHEAD_BYTES: usize = 32;
        let bytes = words.into_iter().map(|word| word.as_ref().len());
        bytes.map(|len| len + OVERHEAD_BYTES).sum()
    }

    pub fn get(&self, name: &[u8]) -> Option<&Fields> {
        self.by_name.get(name)
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn insert(&mut self, name: &[u8], fields: &[&[u8]]) {
        self.remove(name);
        self.bytes += Fieldsets::bytes_of([name]) + Fieldsets::bytes_of(fields);
        let fields = fields.iter().map(|field| Box::from(*field));
        self.by_name.insert(name.into(), fields.collect());
    }

    /// Returns whether there was such a fieldset.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        let Some(fields) = self.by_name.remove(name) else {
            return false;
        };
        self.bytes -= Fieldsets::bytes_of([name]) + Fieldsets::bytes_of(&*fields);
        true
    }
}

impl super::Session {
    /// Changes the fieldsets, and counts them as the client's memory.
    pub(crate) fn change_fieldsets<T>(&mut self, change: impl FnOnce(&mut Fieldsets) -> T) -> T {
        let result = change(&mut self.fieldsets);
        let order = std::sync::atomic::Ordering::Relaxed;
        self.info.fieldset_bytes.store(self.fieldsets.bytes, order);
        result
    }
}
