//! HyperLogLog: estimates how many different elements were added, in at most 12 KiB.
//!
//! ```text
//!   "HYLL" | u8 encoding: 0 dense, 1 sparse | 3 zero bytes | u64 cached count, top bit: it is out of date
//!   16384 registers, dense or sparse
//! ```
//!
//! The hash of an element (MurmurHash2) selects a register by its low 14 bits. The register stores the longest run of
//! zero bits at the start of the other 50 bits, plus one. Bytes, hash and estimate are the same as in Redis, so a
//! string can be moved between the servers and continues to count. The cached count is in the string too: reading the
//! count of a string after a change modifies the string.

mod dense;
mod estimate;
mod sparse;

use crate::sync::vectorised;

/// Number of registers.
pub const REGISTERS: usize = 1 << INDEX_BITS;

/// Bits of the hash that choose the register.
const INDEX_BITS: u32 = 14;

/// The other bits of the hash, in which the run is counted.
const RUN_BITS: u32 = 64 - INDEX_BITS;

/// Bytes before the registers.
const HEADER_BYTES: usize = 16;

/// Bytes of the dense form.
const DENSE_BYTES: usize = HEADER_BYTES + dense::BYTES;

const MAGIC: &[u8; 4] = b"HYLL";

/// The bit of the last header byte that says that the cached count is out of date.
const STALE: u8 = 0x80;

/// The registers are not complete: the string was damaged, or never was a HyperLogLog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Corrupt;

/// How the registers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Six bits each.
    Dense,
    /// Run lengths, while most registers are zero.
    Sparse,
}

/// All registers, a byte each.
pub type Registers = [u8; REGISTERS];

/// A HyperLogLog in the bytes of a string, borrowed or owned.
#[derive(Clone, Debug)]
pub struct HyperLogLog<B> {
    bytes: B,
}

impl<B: AsRef<[u8]>> HyperLogLog<B> {
    /// The HyperLogLog in these bytes, if their header is valid. Sparse registers are checked when they are read.
    pub fn new(bytes: B) -> Option<HyperLogLog<B>> {
        let head: &[u8; HEADER_BYTES] = bytes.as_ref().first_chunk()?;
        is_one(head, bytes.as_ref().len() as u64).then_some(HyperLogLog { bytes })
    }

    /// The string.
    pub fn as_bytes(&self) -> &[u8] {
        self.bytes.as_ref()
    }

    /// The string.
    pub fn into_bytes(self) -> B {
        self.bytes
    }

    /// How the registers are stored.
    pub fn form(&self) -> Form {
        match self.as_bytes()[4] {
            0 => Form::Dense,
            _ => Form::Sparse,
        }
    }

    fn body(&self) -> &[u8] {
        &self.as_bytes()[HEADER_BYTES..]
    }

    /// The cached count, unless it is out of date.
    pub fn cached(&self) -> Option<u64> {
        let (_, word) = self.as_bytes()[..HEADER_BYTES].split_last_chunk()?;
        let word = u64::from_le_bytes(*word);
        (word >> 63 == 0).then_some(word)
    }

    /// Raises each of `registers` to the value of the same register here.
    pub fn merge_into(&self, registers: &mut Registers) -> Result<(), Corrupt> {
        match self.form() {
            Form::Dense => {
                dense::merge_into(self.body(), registers);
                Ok(())
            }
            Form::Sparse => sparse::runs(self.body(), |range, value| {
                registers[range]
                    .iter_mut()
                    .for_each(|register| *register = value.max(*register));
            }),
        }
    }

    /// The registers.
    pub fn registers(&self) -> Result<Box<Registers>, Corrupt> {
        let mut registers = Box::new([0; REGISTERS]);
        self.merge_into(&mut registers)?;
        Ok(registers)
    }

    /// The estimate, computed from the registers.
    pub fn count(&self) -> Result<u64, Corrupt> {
        Ok(count(&*self.registers()?))
    }

    /// The sparse registers as text: `z:n` and `Z:n` for runs of zeros in one byte and in two, `v:x,n` for `n`
    /// registers of value `x`.
    pub fn describe_sparse(&self) -> String {
        sparse::describe(self.body())
    }
}

/// The estimate for these registers.
pub fn count(registers: &Registers) -> u64 {
    estimate::estimate(&vectorised(
        #[inline(always)]
        || histogram(registers),
    ))
}

/// How many registers have each value.
///
/// The registers have only about twenty different values. A pass with vector instructions for each of these is faster
/// than one pass that increments a counter in memory for each register.
#[inline(always)]
fn histogram(registers: &Registers) -> [u32; 64] {
    /// With so many counters side by side, a byte is enough for each.
    const LANES: usize = 128;
    const { assert!(REGISTERS / LANES <= u8::MAX as usize) };
    let (mut low, mut high) = (63, 0);
    for register in registers {
        (low, high) = (low.min(register & 63), high.max(register & 63));
    }
    let mut histogram = [0; 64];
    for value in low..=high {
        let mut counts = [0u8; LANES];
        for row in registers.as_chunks::<LANES>().0 {
            for (count, register) in counts.iter_mut().zip(row) {
                *count = count.wrapping_add(u8::from(register & 63 == value));
            }
        }
        histogram[usize::from(value)] = counts.iter().map(|count| u32::from(*count)).sum();
    }
    histogram
}

/// The register of an element, and the value to which the element raises it.
pub fn register_of(element: &[u8]) -> (usize, u8) {
    /// The seed that Redis uses.
    const SEED: u64 = 0xadc8_3b19;
    let hash = super::murmur::murmur_64(element, SEED);
    // The bit after the last one ends every run.
    let run = (hash >> INDEX_BITS | 1 << RUN_BITS).trailing_zeros() + 1;
    (hash as usize & (REGISTERS - 1), run as u8)
}

/// Position of the cached count, a little-endian word.
pub const CACHED_AT: u64 = HEADER_BYTES as u64 - 8;

/// The most bytes that a HyperLogLog can have. If a string has more, but a valid header, its sparse registers within
/// this many bytes are already too many, as each run takes at most two bytes.
pub const BYTES_MAX: u64 = (HEADER_BYTES + 2 * REGISTERS + 1) as u64;

/// Whether a string with this start and length has the header of a HyperLogLog.
pub fn is_one(head: &[u8; HEADER_BYTES], len: u64) -> bool {
    let is_sound = match head[4] {
        0 => len == DENSE_BYTES as u64,
        1 => len >= HEADER_BYTES as u64,
        _ => false,
    };
    head.starts_with(MAGIC) && is_sound
}

/// Whether a string with this start and length is a dense HyperLogLog.
pub fn is_dense(head: &[u8; HEADER_BYTES], len: u64) -> bool {
    head.starts_with(MAGIC) && head[4] == 0 && len == DENSE_BYTES as u64
}

/// The byte of a dense string in which a register starts.
pub fn dense_position(register: usize) -> u64 {
    (HEADER_BYTES + dense::position(register)) as u64
}

/// Raises a register, given the bytes of a dense string from its [position](dense_position) on, at least two. Returns
/// how many of them have changed; `None` if it was not lower.
pub fn raise_dense(window: &mut [u8], register: usize, value: u8) -> Option<usize> {
    dense::raise_at(window, register, value)
}

/// The header byte that marks the cached count as out of date, with its position.
pub fn stale(head: &[u8; HEADER_BYTES]) -> (usize, u8) {
    (HEADER_BYTES - 1, head[HEADER_BYTES - 1] | STALE)
}

impl HyperLogLog<Vec<u8>> {
    /// A HyperLogLog without elements.
    pub fn empty() -> HyperLogLog<Vec<u8>> {
        let mut bytes = vec![0; HEADER_BYTES];
        bytes[..4].copy_from_slice(MAGIC);
        bytes[4] = 1;
        bytes.extend_from_slice(&sparse::EMPTY);
        HyperLogLog { bytes }
    }

    /// Adds an element. Returns whether a register has changed. The sparse form becomes dense beyond
    /// `sparse_bytes_max`.
    pub fn add(&mut self, element: &[u8], sparse_bytes_max: usize) -> Result<bool, Corrupt> {
        let (register, run) = register_of(element);
        self.raise(register, run, sparse_bytes_max)
    }

    /// Raises a register. Returns whether it was lower before.
    pub fn raise(
        &mut self,
        register: usize,
        value: u8,
        sparse_bytes_max: usize,
    ) -> Result<bool, Corrupt> {
        if self.form() == Form::Sparse {
            let body_max = sparse_bytes_max.saturating_sub(HEADER_BYTES);
            match sparse::raise(&mut self.bytes, HEADER_BYTES, register, value, body_max)? {
                sparse::Raised::Yes => {
                    self.invalidate();
                    return Ok(true);
                }
                sparse::Raised::No => return Ok(false),
                sparse::Raised::DoesNotFit => self.make_dense()?,
            }
        }
        let body = &mut self.bytes[HEADER_BYTES..];
        if dense::get(body, register) >= value {
            return Ok(false);
        }
        dense::set(body, register, value);
        Ok(true)
    }

    /// Converts the sparse form to the dense one.
    pub fn make_dense(&mut self) -> Result<(), Corrupt> {
        if self.form() == Form::Dense {
            return Ok(());
        }
        let registers = self.registers()?;
        self.bytes.truncate(HEADER_BYTES);
        self.bytes.resize(DENSE_BYTES, 0);
        self.bytes[4] = 0;
        self.set_dense(&registers);
        Ok(())
    }

    fn set_dense(&mut self, registers: &Registers) {
        dense::set_all(&mut self.bytes[HEADER_BYTES..], registers);
    }

    /// Raises each register to the value of the same one in `registers`. The result is that of
    /// [`raise`](HyperLogLog::raise) for one after the other.
    pub fn raise_all(
        &mut self,
        registers: &Registers,
        sparse_bytes_max: usize,
    ) -> Result<(), Corrupt> {
        if self.form() == Form::Sparse {
            let own = self.registers()?;
            let mut higher = (0..REGISTERS).filter(|at| registers[*at] > own[*at]);
            while self.form() == Form::Sparse {
                let Some(at) = higher.next() else {
                    return Ok(());
                };
                self.raise(at, registers[at], sparse_bytes_max)?;
            }
        }
        let mut merged = *registers;
        self.merge_into(&mut merged)?;
        self.set_dense(&merged);
        Ok(())
    }

    /// Marks the cached count as out of date.
    pub fn invalidate(&mut self) {
        self.bytes[HEADER_BYTES - 1] |= STALE;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SPARSE_MAX: usize = 3000;

    fn of(elements: impl Iterator<Item = u64>, sparse_max: usize) -> HyperLogLog<Vec<u8>> {
        let mut hll = HyperLogLog::empty();
        for element in elements {
            hll.add(&element.to_le_bytes(), sparse_max).unwrap();
        }
        hll
    }

    #[test]
    fn an_empty_one_is_that_of_redis() {
        let hll = HyperLogLog::empty();
        assert_eq!(hll.as_bytes(), b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0\x7f\xff");
        assert_eq!((hll.cached(), hll.count()), (Some(0), Ok(0)));
        assert_eq!(hll.describe_sparse(), "Z:16384");
    }

    /// The string that redis-server 7.0.15 creates for PFADD k a b c d e f g.
    #[test]
    fn elements_have_the_places_that_redis_gives_them() {
        let mut hll = HyperLogLog::empty();
        for element in [b"a", b"b", b"c", b"d", b"e", b"f", b"g"] {
            assert_eq!(hll.add(element, SPARSE_MAX), Ok(true));
            assert_eq!(hll.add(element, SPARSE_MAX), Ok(false));
        }
        assert_eq!(hll.count(), Ok(7));
        assert_eq!(
            hll.describe_sparse(),
            "Z:1646 v:1,1 Z:5645 v:1,1 Z:1085 v:2,1 z:57 v:1,1 Z:4274 v:2,1 Z:2445 v:1,1 Z:622 v:1,1 Z:603"
        );
    }

    #[test]
    fn what_is_no_hyperloglog_is_refused() {
        assert!(HyperLogLog::new(&b""[..]).is_none());
        assert!(HyperLogLog::new(&b"HYLL\x01\0\0\0\0\0\0\0\0\0\0"[..]).is_none());
        assert!(
            HyperLogLog::new(&b"HYLL\x00\0\0\0\0\0\0\0\0\0\0\0"[..]).is_none(),
            "dense, too short"
        );
        assert!(HyperLogLog::new(&b"HYLL\x02\0\0\0\0\0\0\0\0\0\0\0"[..]).is_none());
        assert!(HyperLogLog::new(&b"HYL-\x01\0\0\0\0\0\0\0\0\0\0\0\x7f\xff"[..]).is_none());
        let mut longer = HyperLogLog::empty().into_bytes();
        longer.extend_from_slice(b"hello");
        let hll = HyperLogLog::new(longer).unwrap();
        assert_eq!(hll.count(), Err(Corrupt));
    }

    #[test]
    fn estimates_are_close_and_the_form_does_not_matter() {
        for n in [10, 100, 1000, 20_000] {
            let (sparse, dense) = (of(0..n, usize::MAX), of(0..n, 0));
            assert_eq!(
                (sparse.form(), dense.form()),
                (
                    if n < 10_000 {
                        Form::Sparse
                    } else {
                        sparse.form()
                    },
                    Form::Dense
                )
            );
            assert_eq!(sparse.registers(), dense.registers());
            let error = dense.count().unwrap().abs_diff(n) as f64 / n as f64;
            assert!(error < 0.04, "{n}: off by {error}");
        }
    }

    #[test]
    fn the_count_is_cached_until_something_changes() {
        let mut hll = of(0..100, SPARSE_MAX);
        assert_eq!(hll.cached(), None);
        hll.bytes[HEADER_BYTES - 8..HEADER_BYTES].copy_from_slice(&101u64.to_le_bytes());
        assert_eq!(hll.cached(), Some(101));
        hll.make_dense().unwrap();
        assert_eq!((hll.cached(), hll.form()), (Some(101), Form::Dense));
        assert_eq!(hll.as_bytes().len(), 12304);
    }

    #[test]
    fn all_registers_at_once_agree_with_single_ones_with_any_instructions() {
        for (step, values) in [(37, 64), (11, 19), (1, 1)] {
            let registers: Registers = std::array::from_fn(|at| (at * step % 251 % values) as u8);
            let (mut body, mut counts) = (vec![0; dense::BYTES], [0; 64]);
            for (at, value) in registers.iter().enumerate() {
                dense::set(&mut body, at, *value);
                counts[usize::from(*value)] += 1;
            }
            assert_eq!(histogram(&registers), counts);
            assert_eq!(count(&registers), estimate::estimate(&counts));

            let (mut portable, mut chosen) = (vec![0xff; dense::BYTES], of(0..1, 0));
            dense::set_all(&mut portable, &registers);
            chosen.set_dense(&registers);
            assert!(portable == body && chosen.body() == body);

            let other: Registers = std::array::from_fn(|at| (at % 23) as u8);
            let expected: Registers = std::array::from_fn(|at| other[at].max(registers[at]));
            let mut merged = [other; 2];
            dense::merge_into(&body, &mut merged[0]);
            chosen.merge_into(&mut merged[1]).unwrap();
            assert!(merged == [expected; 2]);
        }
    }

    #[test]
    fn raising_all_registers_gives_the_bytes_of_raising_each() {
        for (own, added, sparse_max) in [(0, 50, 3000), (40, 90, 3000), (40, 900, 500), (70, 90, 0)]
        {
            let registers = of(20..added, 0).registers().unwrap();
            let mut at_once = of(0..own, sparse_max);
            let mut singly = at_once.clone();
            at_once.raise_all(&registers, sparse_max).unwrap();
            for at in (0..REGISTERS).filter(|at| registers[*at] > 0) {
                singly.raise(at, registers[at], sparse_max).unwrap();
            }
            assert!(at_once.as_bytes() == singly.as_bytes(), "{own} {added}");
        }
    }

    proptest! {
        #[test]
        fn registers_are_the_maxima_in_either_form(
            raises in prop::collection::vec((prop_oneof![0..40usize, 0..REGISTERS], 1..35u8), 1..300),
            sparse_max in prop_oneof![Just(0), Just(60usize), Just(3000)],
        ) {
            let mut model = Box::new([0; REGISTERS]);
            let mut hll = HyperLogLog::empty();
            for (register, value) in raises {
                let changes = model[register] < value;
                prop_assert_eq!(hll.raise(register, value, sparse_max), Ok(changes));
                model[register] = value.max(model[register]);
                if hll.form() == Form::Sparse {
                    prop_assert!(hll.as_bytes().len() <= sparse_max.max(18));
                }
            }
            prop_assert!(hll.registers() == Ok(model));
        }

        #[test]
        fn damaged_ones_never_panic(mut body in prop::collection::vec(any::<u8>(), 0..40), register in 0..REGISTERS, value in 1..40u8) {
            let mut bytes = HyperLogLog::empty().into_bytes();
            bytes.truncate(HEADER_BYTES);
            bytes.append(&mut body);
            let mut hll = HyperLogLog::new(bytes).unwrap();
            let _ = (hll.count(), hll.describe_sparse(), hll.raise(register, value, 3000), hll.make_dense());
        }
    }
}
