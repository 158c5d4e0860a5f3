//! Chunks of samples in Gorilla coding: the change of the step between timestamps, and the XOR of neighbouring values.
//!
//! Decimal fractions such as 21.37 use all bits of a double, so their XOR saves little. A chunk whose values all have few decimal places
//! therefore codes them as whole numbers. The bits of an [`UNSCALED`] chunk are those of Redis's files.

use crate::Sample;
use crate::wire::{put_words, take_words};

/// The bytes of a piece before its bits: the first value, and the state of the coder.
const HEADER_BYTES: usize = 40;
const STATE_AT: usize = 8;

/// With the length that the store puts before a piece, these sizes fill a block. Scaled chunks are shorter because they are denser,
/// and a read decodes from the start of a chunk.
const PIECE_BYTES_MAX: usize = 4096 - LENGTH_BYTES;
const SCALED_PIECE_BYTES_MAX: usize = 1024 - LENGTH_BYTES;
const LENGTH_BYTES: usize = 4;

/// The factor of each scale.
const FACTORS: [f64; 8] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1.0];
/// The scale that takes any value.
pub const UNSCALED: u8 = 7;

/// The bits of a change of the step, by the number of ones before it.
const STEP_BITS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];

#[inline]
fn factor(scale: u8) -> f64 {
    FACTORS[usize::from(scale & 7)]
}

/// The bits that stand for a value, if this scale keeps it exactly.
#[inline]
fn scaled(value: f64, scale: u8) -> Option<u64> {
    if value.is_nan() {
        return Some(0x7ff8 << 48);
    } else if scale == UNSCALED {
        return Some(value.to_bits());
    }
    let whole = (((value.abs() * factor(scale) + 0.5) as i64) as f64).copysign(value);
    (whole.abs() < 1e12 && whole / factor(scale) == value).then_some(whole.to_bits())
}

/// The state after the last sample of a chunk.
#[derive(Clone, Copy, Debug)]
pub struct Coder {
    pub time: u64,
    pub step: u64,
    pub value: u64,
    pub count: usize,
    pub bits: usize,
    /// The zeros on either side of the present window of an XOR.
    pub leading: u32,
    pub trailing: u32,
    pub scale: u8,
}

/// Bytes that a sample changes: its bits from the byte that holds the first one, or the state of the coder.
pub struct Code {
    at: usize,
    words: [[u8; 8]; 4],
    bits: usize,
}

impl Code {
    #[inline]
    fn put(&mut self, value: u64, bits: u32) {
        let (index, wide) = (self.bits / 64, u128::from(value) << (self.bits % 64));
        self.words[index] = (u64::from_le_bytes(self.words[index]) | wide as u64).to_le_bytes();
        self.words[index + 1] = ((wide >> 64) as u64).to_le_bytes();
        self.bits += bits as usize;
    }
}

impl AsRef<[u8]> for Code {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        &self.words.as_flattened()[..self.bits.div_ceil(8)]
    }
}

impl Coder {
    /// The state after the first sample, whose value has these bits.
    pub fn new(time: u64, value: u64, scale: u8) -> Coder {
        Coder {
            time,
            step: 0,
            value,
            count: 1,
            bits: 0,
            leading: 32,
            trailing: 32,
            scale,
        }
    }

    #[inline]
    pub fn last(&self) -> Sample {
        Sample {
            time: self.time,
            value: f64::from_bits(self.value) / factor(self.scale),
        }
    }

    #[inline]
    fn words(&self) -> [u64; 4] {
        let small = u64::from(self.leading | self.trailing << 8 | u32::from(self.scale) << 16);
        [
            self.time,
            self.step,
            self.value,
            self.count as u64 | (self.bits as u64) << 16 | small << 32,
        ]
    }

    /// Codes a later sample after `data`. Returns `None` if the scale does not fit its value.
    #[inline]
    pub fn then(mut self, data: &[u8], sample: Sample) -> Option<(Coder, Code)> {
        let (value, step) = (scaled(sample.value, self.scale)?, sample.time - self.time);
        let mut code = Code {
            at: self.bits / 8,
            words: [[0; 8]; 4],
            bits: self.bits % 8,
        };
        code.words[0][0] = data.get(code.at).copied().unwrap_or(0);
        let change = step.wrapping_sub(self.step) as i64;
        if change == 0 {
            code.bits += 1;
        } else {
            let needed = 65 - (change ^ change >> 63).leading_zeros();
            let ones = STEP_BITS.iter().filter(|bits| **bits < needed).count();
            code.put((1 << ones) - 1, (ones as u32 + 1).min(6));
            code.put(low(change as u64, STEP_BITS[ones]), STEP_BITS[ones]);
        }
        let xor = value ^ self.value;
        if xor == 0 {
            code.bits += 1;
        } else {
            let (leading, trailing) = (xor.leading_zeros().min(31), xor.trailing_zeros());
            let width = 64 - leading - trailing;
            // A new window costs 11 bits.
            if leading >= self.leading && trailing >= self.trailing && self.width() < width + 11 {
                code.put(0b01, 2);
            } else {
                code.put(u64::from(0b11 | leading << 2 | (width - 1) << 7), 13);
                (self.leading, self.trailing) = (leading, trailing);
            }
            code.put(xor >> self.trailing, self.width());
        }
        let (count, bits) = (self.count + 1, 8 * code.at + code.bits);
        Some((
            Coder {
                time: sample.time,
                step,
                value,
                count,
                bits,
                ..self
            },
            code,
        ))
    }

    #[inline]
    fn width(&self) -> u32 {
        64u32.saturating_sub(self.leading + self.trailing)
    }

    /// Reads the next sample. Any bits are accepted.
    #[inline(always)]
    fn advance(&mut self, data: &[u8]) {
        let mut ahead = peek(data, self.bits);
        if ahead & 1 == 0 {
            (ahead, self.bits) = (ahead >> 1, self.bits + 1);
        } else {
            let ones = ahead.trailing_ones().min(6) as usize;
            let (at, unused) = (self.bits + (ones + 1).min(6), 64 - STEP_BITS[ones]);
            self.step = self
                .step
                .wrapping_add_signed((peek(data, at) << unused) as i64 >> unused);
            self.bits = at + STEP_BITS[ones] as usize;
            ahead = peek(data, self.bits);
        }
        self.time = self.time.wrapping_add(self.step);
        self.bits += 1;
        if ahead & 1 == 1 {
            self.bits += 1;
            if ahead & 2 != 0 {
                self.leading = ahead as u32 >> 2 & 31;
                self.trailing = 63u32.saturating_sub(self.leading + (ahead as u32 >> 7 & 63));
                self.bits += 11;
            }
            self.value ^= low(peek(data, self.bits), self.width()) << self.trailing;
            self.bits += self.width() as usize;
        }
    }
}

/// The lowest 1 to 64 bits of a word.
#[inline(always)]
fn low(word: u64, bits: u32) -> u64 {
    word & u64::MAX.wrapping_shr(64 - bits)
}

/// The 64 bits from a position on, with zeros after the end.
#[inline(always)]
fn peek(data: &[u8], bit: usize) -> u64 {
    #[cold]
    fn padded(data: &[u8], at: usize) -> u128 {
        data.iter()
            .skip(at)
            .rfold(0, |wide, byte| wide << 8 | u128::from(*byte))
    }
    let wide = match data
        .get(bit / 8..bit / 8 + 16)
        .and_then(<[u8]>::first_chunk)
    {
        Some(bytes) => u128::from_le_bytes(*bytes),
        None => padded(data, bit / 8),
    };
    (wide >> (bit % 8)) as u64
}

/// A chunk has at least one sample. Its `data` may end with spare zeros.
pub struct Chunk<Data> {
    pub first_time: u64,
    pub first_value: u64,
    pub coder: Coder,
    pub data: Data,
}

impl<'p> Chunk<&'p [u8]> {
    #[inline]
    pub fn read(first_time: u64, mut data: &'p [u8]) -> Option<Self> {
        let [first_value, time, step, value, small] = take_words(&mut data)?;
        let [.., leading, trailing, scale, _] = small.to_le_bytes();
        let (count, bits) = (usize::from(small as u16), usize::from((small >> 16) as u16));
        let coder = Coder {
            time,
            step,
            value,
            count,
            bits,
            leading: leading.into(),
            trailing: trailing.into(),
            scale,
        };
        Some(Chunk {
            first_time,
            first_value,
            coder,
            data,
        })
    }

    /// The parts of the piece that a later sample changes; `None` if it does not fit.
    #[inline]
    pub fn patches(&self, sample: Sample) -> Option<[(usize, Code); 2]> {
        let (coder, code) = self.coder.then(self.data, sample)?;
        let state = Code {
            at: STATE_AT,
            words: coder.words().map(u64::to_le_bytes),
            bits: 8 * (HEADER_BYTES - STATE_AT),
        };
        (coder.bits <= 8 * self.data.len())
            .then_some([(state.at, state), (HEADER_BYTES + code.at, code)])
    }

    pub fn to_draft(&self) -> Draft {
        let data = self.data[..self.coder.bits.div_ceil(8)].to_vec();
        Chunk {
            first_time: self.first_time,
            first_value: self.first_value,
            coder: self.coder,
            data,
        }
    }
}

impl<Data: AsRef<[u8]>> Chunk<Data> {
    #[inline]
    pub fn samples(&self) -> impl Iterator<Item = Sample> {
        let (mut coder, data) = (
            Coder::new(self.first_time, self.first_value, self.coder.scale),
            self.data.as_ref(),
        );
        (0..self.coder.count).map(move |index| {
            if index > 0 {
                coder.advance(data);
            }
            coder.last()
        })
    }
}

/// A chunk in memory, without spare bytes.
pub type Draft = Chunk<Vec<u8>>;

impl Draft {
    /// Codes ascending samples, however many. Returns `None` if there are none, or if the scale does not fit.
    pub fn of(mut samples: impl Iterator<Item = Sample>, scale: u8) -> Option<Draft> {
        let first = samples.next()?;
        let coder = Coder::new(first.time, scaled(first.value, scale)?, scale);
        let mut draft = Chunk {
            first_time: first.time,
            first_value: coder.value,
            coder,
            data: Vec::new(),
        };
        for sample in samples {
            draft.accept(draft.coder.then(&draft.data, sample)?);
        }
        Some(draft)
    }

    pub fn new(sample: Sample) -> Draft {
        let draft = (0..=UNSCALED).find_map(|scale| Draft::of([sample].into_iter(), scale));
        draft.expect("the last scale takes any value")
    }

    fn accept(&mut self, (coder, code): (Coder, Code)) {
        self.data.truncate(code.at);
        self.data.extend_from_slice(code.as_ref());
        self.coder = coder;
    }

    fn data_bytes_max(&self, chunk_size: u32) -> usize {
        let piece = if factor(self.coder.scale) > 1.0 {
            SCALED_PIECE_BYTES_MAX
        } else {
            PIECE_BYTES_MAX
        };
        (piece - HEADER_BYTES).min(chunk_size as usize)
    }

    /// Adds a later sample, with a higher scale if necessary. Returns false if the chunk is full.
    pub fn push(&mut self, sample: Sample, chunk_size: u32) -> bool {
        if let Some(next) = self.coder.then(&self.data, sample) {
            let fits = next.0.bits <= 8 * self.data_bytes_max(chunk_size);
            if fits {
                self.accept(next);
            }
            return fits;
        }
        let recoded = (self.coder.scale + 1..=UNSCALED)
            .filter(|scale| scaled(sample.value, *scale).is_some())
            .find_map(|scale| Draft::of(self.samples().chain([sample]), scale))
            .filter(|draft| draft.data.len() <= draft.data_bytes_max(chunk_size));
        recoded.map(|draft| *self = draft).is_some()
    }

    pub fn piece(&self) -> Vec<u8> {
        let mut piece = Vec::with_capacity(HEADER_BYTES + self.data.len());
        put_words(&mut piece, &[self.first_value]);
        put_words(&mut piece, &self.coder.words());
        piece.extend_from_slice(&self.data);
        piece
    }

    /// The piece with spare bytes for further samples. Its size doubles, so each byte is copied about once.
    pub fn piece_with_room(&self, chunk_size: u32) -> Vec<u8> {
        let mut piece = self.piece();
        let len = (piece.len() + LENGTH_BYTES).next_power_of_two() - LENGTH_BYTES;
        piece.resize(
            len.min(HEADER_BYTES + self.data_bytes_max(chunk_size))
                .max(piece.len()),
            0,
        );
        piece
    }
}

/// Adds a later sample to the last chunk, or begins another one.
pub fn extend(chunks: &mut Vec<Draft>, sample: Sample, chunk_size: u32) {
    if !chunks
        .last_mut()
        .is_some_and(|last| last.push(sample, chunk_size))
    {
        chunks.push(Draft::new(sample));
    }
}

/// The chunks for the samples of a changed one. An overfull chunk is halved, so that further insertions find room.
pub fn repack(samples: &[Sample], chunk_size: u32) -> Vec<Draft> {
    let pack = |samples: &[Sample]| {
        let mut chunks = Vec::new();
        samples
            .iter()
            .for_each(|sample| extend(&mut chunks, *sample, chunk_size));
        chunks
    };
    match pack(samples) {
        chunks if chunks.len() == 2 => samples
            .chunks(samples.len().div_ceil(2))
            .flat_map(pack)
            .collect(),
        chunks => chunks,
    }
}
