//! Top-K sketches in RDB files.
//!
//! An entry of the heap has an address there, which Redis ignores when it loads. The first entry's address carries the state of the
//! random generator.

use super::{Entry, HEADER_BYTES, NAMES_BYTES_MAX, RANDOM_AT, TopK, USED_AT};
use crate::Field::{Double, Number, Table, Text};
use crate::fields::{put, take};
use crate::{Bytes, Edit, Field, Input};

const FILE_ENTRY_BYTES: usize = 24;

pub(crate) fn fields(value: &dyn Bytes) -> Vec<Field> {
    let (of, mut heap, mut address) = (TopK::read(value), Vec::new(), value.word(RANDOM_AT));
    for entry in of.entries(value) {
        let (fingerprint, len, count) = (
            entry.fingerprint.into(),
            entry.len.into(),
            entry.count.into(),
        );
        put(
            &mut heap,
            &[
                (fingerprint, 4),
                (len, 4),
                (std::mem::take(&mut address), 8),
                (count, 8),
            ],
        );
    }
    let mut fields = vec![
        Number(of.k),
        Number(of.width),
        Number(of.depth),
        Double(of.decay),
    ];
    fields.extend([Table(Vec::new(), HEADER_BYTES..of.heap_at()), Text(heap)]);
    fields.extend(
        of.entries(value)
            .map(|entry| Text([of.name(value, entry), vec![0]].concat())),
    );
    fields
}

pub(crate) fn load<I: Input>(input: &mut I) -> Result<(), I::Fault> {
    let ([k, width, depth], decay) = (input.numbers()?, input.double()?);
    let sketch = TopK {
        k,
        width,
        depth,
        decay,
    };
    let mut draft = sketch.draft().ok_or_else(|| input.corrupt())?;
    input.load_table(sketch.names_at(), HEADER_BYTES..sketch.heap_at())?;
    let heap = input.string()?;
    input.require(heap.len() == k as usize * FILE_ENTRY_BYTES)?;
    let (mut entries, mut names) = (Vec::new(), Vec::new());
    for mut bytes in heap.chunks(FILE_ENTRY_BYTES) {
        let ([fingerprint, _, address, count], mut name) = (
            [4, 4, 8, 4].map(|len| take(&mut bytes, len)),
            input.string()?,
        );
        let has_end = name.pop() == Some(0);
        input.require(has_end && (names.len() + name.len()) as u64 <= 2 * NAMES_BYTES_MAX)?;
        if entries.is_empty() {
            draft.set(RANDOM_AT, address);
        }
        let entry = Entry {
            fingerprint: fingerprint as u32,
            count: count as u32,
            name_at: if name.is_empty() {
                0
            } else {
                names.len() as u32
            },
            len: name.len() as u32,
        };
        put(&mut entries, &entry.words().map(|word| (word, 8)));
        names.extend(name);
        names.resize(names.len().next_multiple_of(8), 0);
    }
    let len = sketch.names_at() + names.len() as u64;
    draft.resize(len);
    draft.set(USED_AT, names.len() as u64);
    input.store(&Edit {
        replaces: false,
        ..draft.into_edit()
    })?;
    input.store_table(len, sketch.heap_at(), &entries)?;
    input.store_table(len, sketch.names_at(), &names)
}
