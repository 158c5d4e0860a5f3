//! Cuckoo filters in RDB files, and as chunks.

use super::Cuckoo;
use crate::Field::{Number, Table};
use crate::draft::Draft;
use crate::fields::{put, take};
use crate::{Bytes, Chunks, Field, Input};

pub(super) const CHUNK_HEADER_BYTES: usize = 38;

pub(crate) fn fields(value: &dyn Bytes) -> Vec<Field> {
    let of = Cuckoo::read(value);
    let header = [
        of.count,
        of.buckets,
        of.items,
        of.deletions,
        of.bucket_size,
        of.iterations,
        of.expansion,
    ];
    let tables = of.tables().flat_map(|table| {
        [
            Number(table.buckets),
            Table(Vec::new(), table.at..table.end()),
        ]
    });
    header.map(Number).into_iter().chain(tables).collect()
}

pub(crate) fn load<I: Input>(input: &mut I) -> Result<(), I::Fault> {
    let [
        count,
        buckets,
        items,
        deletions,
        bucket_size,
        iterations,
        expansion,
    ] = input.numbers()?;
    let filter = Cuckoo {
        items,
        deletions,
        buckets,
        count,
        bucket_size,
        iterations,
        expansion,
    };
    input.require(filter.end().is_some())?;
    input.store(&Draft::fresh(super::HEADER_BYTES, &filter.words()).into_edit())?;
    for table in filter.tables() {
        let buckets = input.number()?;
        input.require(buckets == table.buckets)?;
        input.load_table(table.end(), table.at..table.end())?;
    }
    Ok(())
}

pub(crate) fn chunks(value: &dyn Bytes) -> Chunks {
    let (of, mut header) = (Cuckoo::read(value), Vec::new());
    put(
        &mut header,
        &[of.items, of.buckets, of.deletions, of.count].map(|number| (number, 8)),
    );
    put(
        &mut header,
        &[of.bucket_size, of.iterations, of.expansion].map(|number| (number, 2)),
    );
    let tables = of.tables().map(|table| table.at..table.end()).collect();
    Chunks { header, tables }
}

/// The empty filter that a first chunk describes.
pub(super) fn from_header(mut header: &[u8]) -> Option<Draft<'static>> {
    let [
        items,
        buckets,
        deletions,
        count,
        bucket_size,
        iterations,
        expansion,
    ] = [8, 8, 8, 8, 2, 2, 2].map(|len| take(&mut header, len));
    let filter = Cuckoo {
        items,
        deletions,
        buckets,
        count,
        bucket_size,
        iterations,
        expansion,
    };
    filter.draft()
}
