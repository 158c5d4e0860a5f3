//! Values as the fields of a module value in RDB files and DUMP payloads.

use std::ops::Range;

use crate::Edit;

/// The most bytes of a table that are stored in one transaction.
const PIECE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq)]
pub enum Field {
    Number(u64),
    Double(f64),
    Text(Vec<u8>),
    /// A string: this header, and then a part of the value.
    Table(Vec<u8>, Range<u64>),
    /// A string of this length, which [`cells`](crate::count_min::files::cells) computes.
    Cells(u64),
}

/// The origin of the fields of a value, and the destination of its pieces.
pub trait Input {
    type Fault;

    /// The version in the value's module type.
    fn version(&self) -> u16;
    fn number(&mut self) -> Result<u64, Self::Fault>;
    fn double(&mut self) -> Result<f64, Self::Fault>;
    fn string(&mut self) -> Result<Vec<u8>, Self::Fault>;
    /// Begins a string that is read in pieces, and returns its length.
    fn begin_table(&mut self) -> Result<u64, Self::Fault>;
    /// The next piece of that string, which is empty at its end. The first one is long enough for any header.
    fn table_piece(&mut self) -> Result<Vec<u8>, Self::Fault>;
    fn store(&mut self, edit: &Edit<'_>) -> Result<(), Self::Fault>;
    /// The fault for fields that make no valid value.
    fn corrupt(&self) -> Self::Fault;

    fn require(&self, is_valid: bool) -> Result<(), Self::Fault> {
        if is_valid {
            Ok(())
        } else {
            Err(self.corrupt())
        }
    }

    fn numbers<const N: usize>(&mut self) -> Result<[u64; N], Self::Fault> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            *number = self.number()?;
        }
        Ok(numbers)
    }

    /// Reads a string that must fill a range of the value, which gets the length `len`.
    fn load_table(&mut self, len: u64, table: Range<u64>) -> Result<(), Self::Fault> {
        let bytes = self.begin_table()?;
        self.require(bytes == table.end - table.start)?;
        self.load_rest(len, table.start)
    }

    /// Stores the remaining pieces of a string from a position on.
    fn load_rest(&mut self, len: u64, mut at: u64) -> Result<(), Self::Fault> {
        loop {
            let piece = self.table_piece()?;
            if piece.is_empty() {
                return Ok(());
            }
            self.store_table(len, at, &piece)?;
            at += piece.len() as u64;
        }
    }

    /// Stores bytes at a position of the value, which gets the length `len`.
    fn store_table(&mut self, len: u64, at: u64, table: &[u8]) -> Result<(), Self::Fault> {
        let mut pieces = table.chunks(PIECE_BYTES).zip((at..).step_by(PIECE_BYTES));
        pieces
            .try_for_each(|(piece, at)| self.store(&Edit::run(len.next_multiple_of(8), at, piece)))
    }
}

/// Takes a little-endian number of `len` bytes from the front. Missing bytes count as zeros.
pub(crate) fn take(bytes: &mut &[u8], len: usize) -> u64 {
    let (number, rest) = bytes.split_at(len.min(bytes.len()));
    *bytes = rest;
    crate::hash::little_endian(number)
}

/// Appends little-endian numbers, each with its count of bytes.
pub(crate) fn put(out: &mut Vec<u8>, numbers: &[(u64, usize)]) {
    for (number, len) in numbers {
        out.extend_from_slice(&number.to_le_bytes()[..*len]);
    }
}
