//! Count-min sketches in files. Version 1, from Redis 8.12 on, has the cell size before the cells.

use super::{CountMin, HEADER_BYTES, USUAL_CELL_BYTES};
use crate::Field::{Cells, Number, Table};
use crate::hash::little_endian;
use crate::{Bytes, Field, Input};
use std::ops::Range;

/// The latest version.
pub const VERSION: u16 = 1;

/// The oldest version that holds a sketch.
pub fn version_of(value: &dyn Bytes) -> u16 {
    u16::from(!CountMin::read(value).is_usual())
}

/// The first release of Redis's module that reads a version.
pub fn first_reader(version: u16) -> u32 {
    if version == 0 { 0 } else { 81_200 }
}

pub(crate) fn fields(value: &dyn Bytes) -> Vec<Field> {
    let of = CountMin::read(value);
    let mut fields = vec![Number(of.width), Number(of.depth), Number(of.total)];
    match of.is_usual() {
        true => fields.push(Table(Vec::new(), HEADER_BYTES..of.end())),
        false => fields.extend([
            Number(of.cell_bytes),
            Cells(of.cell_count() * of.cell_bytes),
        ]),
    }
    fields
}

/// A part of the string of [`Field::Cells`]. It must begin and end between two cells.
pub fn cells(value: &dyn Bytes, part: Range<u64>) -> Vec<u8> {
    let of = CountMin::read(value);
    let counts = of.counts(value, part.start / of.cell_bytes..part.end / of.cell_bytes);
    let cell = |count: u64| {
        let bytes = count.min(of.count_max()).to_le_bytes();
        bytes.into_iter().take(of.cell_bytes as usize)
    };
    counts.into_iter().flat_map(cell).collect()
}

pub(crate) fn load<I: Input>(input: &mut I) -> Result<(), I::Fault> {
    /// The cells that are stored in one transaction.
    const PIECE_CELLS: usize = 1 << 16;
    let [width, depth, total] = input.numbers()?;
    let cell_bytes = match input.version() {
        0 => USUAL_CELL_BYTES,
        _ => input.number()?,
    };
    let sketch = CountMin {
        width,
        depth,
        total,
        cell_bytes,
    };
    let draft = sketch.draft().ok_or_else(|| input.corrupt())?;
    // The table must confirm the size before the sketch takes any room.
    let bytes = input.begin_table()?;
    input.require(bytes == sketch.cell_count() * cell_bytes)?;
    input.store(&draft.into_edit())?;
    if sketch.is_usual() {
        return input.load_rest(sketch.end(), HEADER_BYTES);
    }
    // A piece may end within a cell.
    let (mut first, mut unstored, cell_bytes) = (0, Vec::new(), cell_bytes as usize);
    loop {
        let piece = input.table_piece()?;
        if piece.is_empty() {
            return Ok(());
        }
        unstored.extend(piece);
        let whole = unstored.len() / cell_bytes * cell_bytes;
        for cells in unstored[..whole].chunks(PIECE_CELLS * cell_bytes) {
            let counts = Vec::from_iter(cells.chunks(cell_bytes).map(little_endian));
            input.require(counts.iter().all(|count| *count <= sketch.count_max()))?;
            for (at, run) in sketch.runs(first, &counts) {
                input.store_table(sketch.len(), at, &run)?;
            }
            first += counts.len() as u64;
        }
        unstored.drain(..whole);
    }
}
