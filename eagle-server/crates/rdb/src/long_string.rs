//! Reading a string of any length piece by piece.

use super::cursor::Cursor;
use super::length::{self, Length};
use super::lzf::{self, DISTANCE_MAX, STEP_BYTES_MAX, Step};
use super::{DecodeError, string};

/// About how much memory a piece takes.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// A string whose beginning has been read. By default it is empty.
#[derive(Default)]
pub struct LongString {
    /// The length that the string announces.
    pub len: u64,
    rest: Rest,
}

#[derive(Default)]
enum Rest {
    #[default]
    Nothing,
    Integer(Vec<u8>),
    /// With the bytes that are not read yet.
    Plain(u64),
    Packed(Unpacking),
}

impl LongString {
    pub(super) fn begin(cursor: &mut Cursor<'_>) -> Result<LongString, DecodeError> {
        let start = cursor.clone();
        let (len, rest) = match length::read(cursor)? {
            Length::Plain(len) => (len, Rest::Plain(len)),
            Length::Special(string::LZF) => {
                let unpacking = Unpacking {
                    packed_left: length::read_plain(cursor)?,
                    len: length::read_plain(cursor)?,
                    done: 0,
                    recent: Vec::new(),
                };
                (unpacking.len, Rest::Packed(unpacking))
            }
            Length::Special(_) => {
                *cursor = start;
                let text = string::read(cursor)?.into_owned();
                (text.len() as u64, Rest::Integer(text))
            }
        };
        Ok(LongString { len, rest })
    }

    /// The next piece, which is empty at the end. If the input is incomplete, the call has no effect.
    pub(super) fn piece(&mut self, cursor: &mut Cursor<'_>) -> Result<Vec<u8>, DecodeError> {
        match &mut self.rest {
            Rest::Nothing => Ok(Vec::new()),
            Rest::Integer(text) => Ok(std::mem::take(text)),
            Rest::Plain(left) => {
                let piece = cursor.take((*left).min(PIECE_BYTES as u64))?;
                *left -= piece.len() as u64;
                Ok(piece.to_vec())
            }
            Rest::Packed(unpacking) => {
                let recent = &mut unpacking.recent;
                recent.drain(..recent.len().saturating_sub(DISTANCE_MAX));
                let given = recent.len();
                unpacking.piece(cursor)?;
                if unpacking.packed_left == 0 && unpacking.done != unpacking.len {
                    return Err(lzf::TOO_SHORT);
                }
                Ok(unpacking.recent[given..].to_vec())
            }
        }
    }
}

/// A string that is being decompressed.
struct Unpacking {
    /// Compressed bytes that are not read yet.
    packed_left: u64,
    /// The length of the string, and how much of it is decompressed.
    len: u64,
    done: u64,
    /// The last bytes of output, at least as many as back references can reach.
    recent: Vec<u8>,
}

impl Unpacking {
    /// Decompresses about one piece.
    fn piece(&mut self, cursor: &mut Cursor<'_>) -> Result<(), DecodeError> {
        let input = cursor
            .clone()
            .take(self.packed_left.min(PIECE_BYTES as u64))?;
        // Unless the string ends there, the last step of the input may be cut off.
        let kept = match input.len() as u64 == self.packed_left {
            true => 0,
            false => STEP_BYTES_MAX,
        };
        let (mut rest, end) = (input, self.done + PIECE_BYTES as u64);
        while rest.len() > kept && self.done < end {
            let step = Step::split_off(&mut rest)?.expect("there are bytes");
            step.check(self.done, self.len)?;
            step.append_to(&mut self.recent);
            self.done += step.len() as u64;
        }
        let used = (input.len() - rest.len()) as u64;
        self.packed_left -= used;
        cursor.take(used).map(drop)
    }
}
