//! Integers, columns and lists of strings as bytes.

/// The `N` bytes at an offset, or zeros beyond the end.
#[inline(always)]
fn array_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes
        .get(at..at + N)
        .and_then(|bytes| bytes.try_into().ok())
        .unwrap_or([0; N])
}

#[inline(always)]
pub fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(array_at(bytes, at))
}

#[inline(always)]
pub fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(array_at(bytes, at))
}

/// The first number of the range for which `is_before` is false.
#[inline]
pub fn partition(range: std::ops::Range<u32>, is_before: impl Fn(u32) -> bool) -> u32 {
    let (mut low, mut high) = (range.start, range.end);
    while low < high {
        let middle = low + (high - low) / 2;
        match is_before(middle) {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    low
}

/// Like [`partition`], but faster if the result is near the start.
#[inline]
pub fn gallop(range: std::ops::Range<u32>, is_before: impl Fn(u32) -> bool) -> u32 {
    let (mut low, mut step) = (range.start, 1);
    while low + step <= range.end && is_before(low + step - 1) {
        low += step;
        step *= 2;
    }
    partition(low..range.end.min(low + step - 1), is_before)
}

/// Numbers, stored as differences from the least one in as few bytes as the greatest needs.
#[derive(Clone, Copy)]
pub struct Column<'a> {
    least: u64,
    width: usize,
    mask: u64,
    values: &'a [u8],
}

impl<'a> Column<'a> {
    pub fn write(out: &mut Vec<u8>, values: &[u64]) {
        let least = values.iter().copied().min().unwrap_or(0);
        let span = values.iter().max().map_or(0, |most| most - least);
        let width = 8 - span.leading_zeros() as usize / 8;
        out.extend(least.to_le_bytes());
        out.push(width as u8);
        if width > 0 {
            for value in values {
                out.extend((value - least).to_le_bytes());
                out.truncate(out.len() - (8 - width));
            }
            out.resize(out.len() + 8 - width, 0);
        }
    }

    #[inline]
    pub fn open(bytes: &'a [u8]) -> Column<'a> {
        let width = bytes.get(8).map_or(0, |width| u32::from(*width).min(8));
        Column {
            least: u64_at(bytes, 0),
            width: width as usize,
            mask: u64::MAX.unbounded_shr(64 - 8 * width),
            values: bytes.get(9..).unwrap_or_default(),
        }
    }

    #[inline(always)]
    pub fn get(&self, at: u32) -> u64 {
        self.least
            .wrapping_add(u64_at(self.values, at as usize * self.width) & self.mask)
    }

    #[inline(always)]
    pub fn float(&self, at: u32) -> f64 {
        f64::from_bits(self.get(at))
    }

    /// The value of all rows, if they have the same.
    pub fn constant(&self) -> Option<u64> {
        (self.width == 0).then_some(self.least)
    }
}

/// Byte strings, one after the other.
#[derive(Clone, Copy)]
pub struct Strings<'a> {
    pub bytes: &'a [u8],
    /// The start of each string, and the end of the last.
    pub bounds: Column<'a>,
}

impl<'a> Strings<'a> {
    #[inline]
    pub fn get(&self, at: u32) -> &'a [u8] {
        let range = self.bounds.get(at) as usize..self.bounds.get(at + 1) as usize;
        self.bytes.get(range).unwrap_or_default()
    }
}
