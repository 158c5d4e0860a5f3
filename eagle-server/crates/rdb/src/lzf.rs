//! LZF: fast and simple compression with back references of at most 8 KiB.
//!
//! ```text
//! 000nnnnn                        n + 1 literal bytes follow
//! nnndddd d + 1 byte              n + 2 bytes, n in 1..=6, from `distance` back
//! 111ddddd + 1 byte n + 1 byte    n + 9 bytes; distance = d (5 bits, 8 bits) + 1
//! ```
//!
//! Any output of this form is valid. This compressor makes the same choices as Redis, so that a dump has the same
//! bytes on both: one candidate per hash of three bytes, the same hash, no candidate at position 0, only the last two
//! positions of a match stored, and giving up at the same points. (Redis does not clear its table between inputs, so
//! its output sometimes depends on earlier ones. This one always behaves as with a clear table.)

use std::cell::RefCell;
use std::ops::Range;

use super::DecodeError;

const LITERALS_MAX: usize = 32;
const MATCH_BYTES_MIN: usize = 3;
const MATCH_BYTES_MAX: usize = 264;
/// This many bytes are compared without checking for the end of the input, unless the end is closer than this by at
/// least [`MATCH_BYTES_MIN`].
const MATCH_BYTES_EAGER: usize = 19;
pub(super) const DISTANCE_MAX: usize = 1 << 13;
/// One step looks this far ahead: at a match, and the hashes of its last positions.
const AHEAD: usize = MATCH_BYTES_MAX + 8;
const HASHES: usize = 1 << 16;
/// Three control bytes produce at most [`MATCH_BYTES_MAX`] bytes, so no output is longer than this many times its
/// input.
const EXPANSION_MAX: usize = MATCH_BYTES_MAX / 3;

pub(super) const TOO_SHORT: DecodeError =
    DecodeError::Corrupt("compressed string is shorter than announced");

/// The input of compression.
pub trait Plain {
    /// Its length.
    fn size(&self) -> usize;

    /// Returns a slice of the input and the position of its first byte. The slice reaches from `DISTANCE_MAX` before
    /// `position` to at least `AHEAD` after it, within the bounds of the input. `position` never decreases.
    fn around(&mut self, position: usize) -> (&[u8], usize);
}

/// Input in one piece.
impl Plain for &[u8] {
    fn size(&self) -> usize {
        self.len()
    }

    #[inline]
    fn around(&mut self, _: usize) -> (&[u8], usize) {
        (*self, 0)
    }
}

/// Input that is read piece by piece. It keeps only the bytes that compression needs.
pub struct Window<F> {
    len: usize,
    /// Appends the bytes of a range to a buffer.
    read: F,
    bytes: Vec<u8>,
    /// Position of the first of `bytes`.
    start: usize,
}

impl<F: FnMut(Range<usize>, &mut Vec<u8>)> Window<F> {
    /// Bytes to read at once.
    const STEP: usize = 64 << 10;

    /// An input of `len` bytes.
    pub fn new(len: usize, read: F) -> Window<F> {
        Window {
            len,
            read,
            bytes: Vec::new(),
            start: 0,
        }
    }
}

impl<F: FnMut(Range<usize>, &mut Vec<u8>)> Plain for Window<F> {
    fn size(&self) -> usize {
        self.len
    }

    #[inline]
    fn around(&mut self, position: usize) -> (&[u8], usize) {
        let end = self.start + self.bytes.len();
        if end < self.len && position + AHEAD > end {
            let start = position.saturating_sub(DISTANCE_MAX).max(self.start);
            self.bytes.drain(..start - self.start);
            self.start = start;
            let until = self.len.min(position + AHEAD + Self::STEP);
            (self.read)(end..until, &mut self.bytes);
        }
        (&self.bytes, self.start)
    }
}

/// Appends the compressed form of `input` if it fits into `bytes_max` bytes. Like Redis, it may also give up if the
/// result would end within a few bytes of that limit. If it returns `None`, some bytes may have been appended.
pub fn compress(out: &mut Vec<u8>, mut input: impl Plain, bytes_max: usize) -> Option<()> {
    RECENT.with_borrow_mut(|recent| compress_with(recent, out, &mut input, bytes_max))
}

/// Appends the compressed form of `input`, even if it is longer than `input`. It has no back references to earlier
/// output, so the results for the pieces of a string can be concatenated into a compressed form of the whole string.
pub(super) fn compress_piece(out: &mut Vec<u8>, input: &[u8]) {
    let start = out.len();
    if !may_shrink(input) || compress(out, input, input.len()).is_none() {
        out.truncate(start);
        for literals in input.chunks(LITERALS_MAX) {
            out.push(literals.len() as u8 - 1);
            out.extend_from_slice(literals);
        }
    }
}

/// Whether `input` is worth compressing, judged by a sample: whether any four bytes come again within reach.
///
/// The longer nothing is found, the more bytes are skipped, as in LZ4. So compressed or encrypted data cost a small part
/// of a compression, and other data a few steps.
pub(super) fn may_shrink(input: &[u8]) -> bool {
    const PLACES_BITS: u32 = 10;
    /// The step grows by one after so many samples, and begins again at one after [`STEP_MAX`].
    const SAMPLES_PER_STEP: usize = 32;
    const STEP_MAX: usize = 32;
    /// For shorter input the sample would take as long as the compression.
    const SAMPLED_BYTES_MIN: usize = 128;
    if input.len() < SAMPLED_BYTES_MIN {
        return true;
    }
    let four = |at: usize| {
        input
            .get(at..)?
            .first_chunk()
            .copied()
            .map(u32::from_le_bytes)
    };
    // The low bits of the last position of each hash.
    let mut places = [0u16; 1 << PLACES_BITS];
    let (mut position, mut samples) = (1, 0);
    while let Some(here) = four(position) {
        let place = &mut places[(here.wrapping_mul(0x9e37_79b1) >> (32 - PLACES_BITS)) as usize];
        let distance = usize::from((position as u16).wrapping_sub(*place));
        *place = position as u16;
        if four(position - distance) == Some(here) && (1..=DISTANCE_MAX).contains(&distance) {
            return true;
        }
        position += 1 + samples / SAMPLES_PER_STEP % STEP_MAX;
        samples += 1;
    }
    false
}

fn compress_with(
    recent: &mut Recent,
    out: &mut Vec<u8>,
    input: &mut impl Plain,
    bytes_max: usize,
) -> Option<()> {
    let input_len = input.size();
    recent.forget(input_len)?;
    let mut out = Output {
        start: out.len(),
        bytes: out,
        literals: 0,
        bytes_max,
    };
    let mut position = 0;
    while input_len - position >= MATCH_BYTES_MIN {
        let (bytes, start) = input.around(position);
        // Before this position, the slice has all that a step looks at.
        let end = match start + bytes.len() {
            end if end == input_len => end - (MATCH_BYTES_MIN - 1),
            end => end - AHEAD + 1,
        };
        let found = recent.find(bytes, start, position..end);
        let literals_end = found.map_or(end, |(at, _)| at);
        out.push_literals(&bytes[position - start..literals_end - start])?;
        position = literals_end;
        let Some((_, earlier)) = found else {
            continue;
        };
        let here = &bytes[position - start..];
        let len = match_len(&bytes[earlier - start..], here, input_len - position);
        out.push_match(position - earlier, len)?;
        position += len;
        if input_len - position < MATCH_BYTES_MIN {
            break;
        }
        for inside in len - 2..len {
            recent.exchange(&here[inside..], position - len + inside);
        }
    }
    let (bytes, start) = input.around(position);
    out.finish(&bytes[position - start..])
}

/// Decompresses `input`, which must give `plain_len` bytes.
pub fn decompress(input: &[u8], plain_len: u64) -> Result<Vec<u8>, DecodeError> {
    let mut out = Vec::new();
    walk(input, plain_len, |plain_len, step| {
        if out.capacity() == 0 {
            out.reserve_exact(plain_len);
        }
        step.append_to(&mut out);
    })?;
    Ok(out)
}

/// Checks that `input` decompresses to `plain_len` bytes, and passes each step to the caller. All back references are
/// valid.
///
/// If `plain_len` is 0, any input counts as empty: Redis cannot tell an empty result from an error.
pub(super) fn walk<'a>(
    input: &'a [u8],
    plain_len: u64,
    mut visit: impl FnMut(usize, Step<'a>),
) -> Result<(), DecodeError> {
    if plain_len == 0 {
        return Ok(());
    }
    let plain_len = usize::try_from(plain_len)
        .ok()
        .filter(|&len| len <= input.len().saturating_mul(EXPANSION_MAX))
        .ok_or(DecodeError::Corrupt(
            "compressed string announces more than it can hold",
        ))?;
    let (mut len, mut rest) = (0, input);
    while let Some(step) = Step::split_off(&mut rest)? {
        step.check(len as u64, plain_len as u64)?;
        len += step.len();
        visit(plain_len, step);
    }
    if len != plain_len {
        return Err(TOO_SHORT);
    }
    Ok(())
}

thread_local! {
    /// Kept between inputs, because clearing it costs more than compressing a short string.
    static RECENT: RefCell<Recent> = const { RefCell::new(Recent::new()) };
}

/// The last position of each hash of three bytes.
struct Recent {
    /// Positions in the present input, plus `base`. Smaller numbers are from earlier inputs.
    positions: Vec<u32>,
    base: u32,
    /// The first number that the present input does not use.
    end: u32,
}

impl Recent {
    const fn new() -> Recent {
        Recent {
            positions: Vec::new(),
            base: 1,
            end: 1,
        }
    }

    /// Prepares for an input of `len` bytes. `None` if it is too long.
    fn forget(&mut self, len: usize) -> Option<()> {
        let len = u32::try_from(len).ok().filter(|&len| len < u32::MAX)?;
        self.positions.resize(HASHES, 0);
        self.base = self.end;
        if self.base.checked_add(len).is_none() {
            self.positions.fill(0);
            self.base = 1;
        }
        self.end = self.base + len;
        Some(())
    }

    /// Records one of `positions` after the other, until a match begins at one. Returns that position, and the earlier
    /// one. `bytes` is the input from `start` on.
    fn find(
        &mut self,
        bytes: &[u8],
        start: usize,
        positions: Range<usize>,
    ) -> Option<(usize, usize)> {
        let threes = bytes[positions.start - start..].array_windows::<MATCH_BYTES_MIN>();
        positions.zip(threes).find_map(|(position, three)| {
            let earlier = self.exchange(three, position)?;
            bytes[earlier - start..]
                .starts_with(three)
                .then_some((position, earlier))
        })
    }

    /// Records `position` under the hash of the first three bytes of `here`, the input at that position. Returns the
    /// previous position with the same hash, if a match can refer to it.
    #[inline]
    fn exchange(&mut self, here: &[u8], position: usize) -> Option<usize> {
        let &[a, b, c] = here.first_chunk()?;
        let three = u32::from_be_bytes([0, a, b, c]);
        let hash = (three >> 8).wrapping_sub(three.wrapping_mul(5)) as usize % HASHES;
        let noted = self.base + position as u32;
        let distance = (noted - std::mem::replace(&mut self.positions[hash], noted)) as usize;
        // One comparison, which is mostly false: it excludes earlier inputs and position 0 too.
        (distance < position.min(DISTANCE_MAX + 1)).then(|| position - distance)
    }
}

/// How many bytes at both places are equal, up to the longest match. `left` bytes of input remain; the match must not
/// include the last two of them, unless the length is within a few bytes of the shortest match or of
/// [`MATCH_BYTES_EAGER`].
fn match_len(earlier: &[u8], here: &[u8], left: usize) -> usize {
    let sparing = (left - 2).min(MATCH_BYTES_MAX);
    let len_max = if sparing > MATCH_BYTES_EAGER - MATCH_BYTES_MIN {
        sparing.max(MATCH_BYTES_EAGER)
    } else {
        sparing.max(MATCH_BYTES_MIN)
    };
    let here = &here[..len_max.min(here.len())];
    let words = earlier.as_chunks::<8>().0.iter().zip(here.as_chunks().0);
    let whole = 8 * words.take_while(|(a, b)| a == b).count();
    let pairs = earlier[whole..].iter().zip(&here[whole..]);
    whole + pairs.take_while(|(a, b)| a == b).count()
}

/// The output of compression.
///
/// Each step checks for as much room as Redis does, which is sometimes more than it uses.
struct Output<'o> {
    bytes: &'o mut Vec<u8>,
    /// Where the output begins in `bytes`.
    start: usize,
    /// How many literals at the end of `bytes` belong to a run that can still grow. Its control byte, before them, is
    /// not final.
    literals: usize,
    bytes_max: usize,
}

impl Output<'_> {
    fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    fn push_literals(&mut self, bytes: &[u8]) -> Option<()> {
        // Each run that begins needs a control byte.
        let runs = |literals: usize| literals.div_ceil(LITERALS_MAX);
        let controls = runs(self.literals + bytes.len()) - runs(self.literals);
        if self.len() + controls + bytes.len() > self.bytes_max {
            return None;
        }
        self.append(bytes);
        Some(())
    }

    fn append(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.literals == 0 {
                self.bytes.push(0);
            }
            let (run, rest) = bytes.split_at(bytes.len().min(LITERALS_MAX - self.literals));
            self.bytes.extend_from_slice(run);
            self.literals += run.len();
            if self.literals == LITERALS_MAX {
                self.end_run();
            }
            bytes = rest;
        }
    }

    fn end_run(&mut self) {
        if self.literals > 0 {
            let control = self.bytes.len() - self.literals - 1;
            self.bytes[control] = self.literals as u8 - 1;
            self.literals = 0;
        }
    }

    fn push_match(&mut self, distance: usize, len: usize) -> Option<()> {
        // The longest form, and the control byte of the next run.
        if self.len() + 3 + 1 >= self.bytes_max {
            return None;
        }
        self.end_run();
        let [high, low] = (distance as u16 - 1).to_be_bytes();
        match len - 2 {
            short @ 1..7 => self
                .bytes
                .extend_from_slice(&[(short as u8) << 5 | high, low]),
            long => self
                .bytes
                .extend_from_slice(&[7 << 5 | high, (long - 7) as u8, low]),
        }
        Some(())
    }

    /// Adds the rest of the input, at most two bytes.
    fn finish(mut self, rest: &[u8]) -> Option<()> {
        let is_reckoned_in = self.literals == 0;
        if self.len() + usize::from(is_reckoned_in) + 3 > self.bytes_max {
            return None;
        }
        self.append(rest);
        self.end_run();
        Some(())
    }
}

/// The most input that one [`Step`] takes.
pub(super) const STEP_BYTES_MAX: usize = 1 + LITERALS_MAX;

/// One control byte with its operands.
pub(super) enum Step<'a> {
    Literals(&'a [u8]),
    Match { distance: usize, len: usize },
}

impl<'a> Step<'a> {
    pub(super) fn split_off(rest: &mut &'a [u8]) -> Result<Option<Step<'a>>, DecodeError> {
        const CUT: DecodeError = DecodeError::Corrupt("compressed string ends inside a sequence");
        let Some(&control) = rest.split_off_first() else {
            return Ok(None);
        };
        if usize::from(control) < LITERALS_MAX {
            let literals = rest.split_off(..usize::from(control) + 1).ok_or(CUT)?;
            return Ok(Some(Step::Literals(literals)));
        }
        let mut byte = || rest.split_off_first().copied().ok_or(CUT);
        let len = match control >> 5 {
            7 => 7 + 2 + usize::from(byte()?),
            short => 2 + usize::from(short),
        };
        let distance = 1 + usize::from(u16::from_be_bytes([control & 0x1f, byte()?]));
        Ok(Some(Step::Match { distance, len }))
    }

    /// Appends the bytes that this step produces. `out` must hold the bytes that a match refers to.
    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        match *self {
            Step::Literals(bytes) => out.extend_from_slice(bytes),
            Step::Match { distance, len } => repeat(out, distance, len),
        }
    }

    /// Checks that this step can follow `done` bytes of output, in a string of `plain_len` bytes.
    #[inline]
    pub(super) fn check(&self, done: u64, plain_len: u64) -> Result<(), DecodeError> {
        if self.len() as u64 > plain_len - done {
            return Err(DecodeError::Corrupt(
                "compressed string is longer than announced",
            ));
        }
        if matches!(*self, Step::Match { distance, .. } if distance as u64 > done) {
            return Err(DecodeError::Corrupt(
                "compressed string refers to before its start",
            ));
        }
        Ok(())
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Step::Literals(bytes) => bytes.len(),
            Step::Match { len, .. } => *len,
        }
    }
}

/// Appends `len` bytes from `distance` back. The source may overlap the bytes being appended.
fn repeat(out: &mut Vec<u8>, distance: usize, len: usize) {
    let from = out.len() - distance;
    let mut missing = len;
    while missing > 0 {
        // What was appended repeats the pattern, so each round can copy twice as much.
        let available = (out.len() - from).min(missing);
        out.extend_from_within(from..from + available);
        missing -= available;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn compressed(input: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        compress(&mut out, input, bytes_max).map(|()| out)
    }

    #[test]
    fn the_format_is_read_as_specified() {
        assert_eq!(
            decompress(&[2, b'a', b'b', b'c', 1 << 5, 2], 6).unwrap(),
            b"abcabc"
        );
        assert_eq!(
            decompress(&[0, b'x', 7 << 5, 255, 0], 265).unwrap(),
            [b'x'; 265]
        );
        assert_eq!(
            decompress(&[1, b'a', b'b', 3 << 5, 1], 7).unwrap(),
            b"abababa"
        );
        for nothing in [&[][..], &[0, b'x'], &[1, b'x'], &[1 << 5]] {
            assert_eq!(decompress(nothing, 0).unwrap(), b"");
        }
    }

    #[test]
    fn lies_are_refused() {
        for (input, plain_len) in [
            (&[0, b'x'][..], 2),
            (&[1, b'x'], 2),
            (&[0, b'x', 1 << 5], 4),
            (&[0, b'x', 7 << 5, 1], 11),
            (&[0, b'x', 1 << 5, 1], 4),
            (&[0, b'x', 1 << 5, 0], 3),
            (&[0, b'x'], u64::MAX),
            (&[], 1),
        ] {
            assert!(
                decompress(input, plain_len).is_err(),
                "{input:?} as {plain_len}"
            );
        }
    }

    #[test]
    fn compression_pays_or_is_refused() {
        let long = [b'a'; 100_000];
        let packed = compressed(&long, long.len() - 4).unwrap();
        assert!(packed.len() < long.len() / 80);
        assert_eq!(decompress(&packed, 100_000).unwrap(), long);
        let distinct: Vec<u8> = (0..=255).collect();
        assert_eq!(compressed(&distinct, distinct.len() - 4), None);
    }

    #[test]
    fn a_sample_tells_noise_from_data_that_repeat() {
        let mut state = 1u64;
        let mut byte = || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 56) as u8
        };
        let noise: Vec<u8> = (0..200_000).map(|_| byte()).collect();
        for len in [128, 1000, 70_000, 200_000] {
            assert!(!may_shrink(&noise[..len]), "{len}");
            let padded = [&noise[..len], &vec![0; len / 8][..]].concat();
            assert!(may_shrink(&padded), "{len} and zeros");
        }
        for period in [100, 333, 1000, 5000] {
            assert!(may_shrink(&noise[..period].repeat(4)), "period {period}");
        }
        let numbers: String = (0..100).map(|n| format!("id={},", n * 7919)).collect();
        assert!(may_shrink(numbers.as_bytes()));
    }

    proptest! {
        #[test]
        fn what_was_compressed_comes_back(
            words in proptest::collection::vec(prop_oneof![
                proptest::collection::vec(any::<u8>(), 0..40),
                (any::<u8>(), 1..600usize).prop_map(|(byte, len)| vec![byte; len]),
                Just(b"a fixed phrase that returns".to_vec()),
            ], 0..60),
        ) {
            let plain = words.concat();
            let packed = compressed(&plain, usize::MAX).unwrap();
            prop_assert_eq!(decompress(&packed, plain.len() as u64).unwrap(), plain);
        }

        #[test]
        fn what_is_got_piece_by_piece_is_compressed_the_same(
            pieces in proptest::collection::vec((any::<u8>(), 1..20_000usize, 1..9usize), 0..30),
            spare in 0..40usize,
        ) {
            let piece = |(seed, len, step): (u8, usize, usize)| {
                (0..len).map(move |at| seed.wrapping_add((at / step * step) as u8))
            };
            let plain: Vec<u8> = pieces.into_iter().flat_map(piece).collect();
            let bytes_max = plain.len().saturating_sub(spare);
            let mut out = b"before".to_vec();
            let mut longest = 0;
            let window = Window::new(plain.len(), |range: Range<usize>, bytes: &mut Vec<u8>| {
                bytes.extend_from_slice(&plain[range]);
                longest = longest.max(bytes.len());
            });
            let fits = compress(&mut out, window, bytes_max).is_some();
            let expected = compressed(&plain, bytes_max);
            prop_assert_eq!(fits, expected.is_some());
            if let Some(expected) = expected {
                prop_assert_eq!(&out[b"before".len()..], expected);
            }
            prop_assert!(longest < 100_000);
        }

        #[test]
        fn any_bytes_are_survived(bytes in proptest::collection::vec(any::<u8>(), 0..200), len in 0..5000u64) {
            if let Ok(plain) = decompress(&bytes, len) {
                prop_assert_eq!(plain.len() as u64, len);
            }
        }
    }
}
