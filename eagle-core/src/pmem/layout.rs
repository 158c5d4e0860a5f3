//! The layout of the medium. `FORMAT.md` describes the same in prose; the assertions at the end of this file keep the
//! two consistent.
//!
//! ```text
//! 0      superblock A   4 KiB
//! 4096   superblock B   4 KiB
//! 8192   pool state     4 KiB    frontier: pages ever handed out; the log ring
//! 12288  root area      4 KiB    belongs to the store layer
//! 16384  lanes          8 KiB each
//! ...    page table     8 B for each page of the capacity, sparse beyond the heap's end
//! ...    heap           64 KiB pages
//! ```
//!
//! All words are little endian and lie at multiples of eight.

use super::{Offset, class};

/// First eight bytes of both superblocks.
pub const MAGIC: [u8; 8] = *b"EAGLPOOL";

/// Version of this layout. A pool has it while it has [seals](super::seals), which programs of earlier versions would not keep.
pub const FORMAT_VERSION: u32 = 7;

/// The version of a pool without seals. Every older pool gets it when it is opened, as the keyspace then stores packed forms that
/// programs of earlier versions would misread.
pub const FORMAT_VERSION_UNSEALED: u32 = 6;

/// The version whose number says that slabs may have their bitmaps apart. Later ones have a flag for it.
pub const FORMAT_VERSION_PAGED: u32 = 5;

/// The oldest version that can be read. In version 2, each block that a transaction in flight has allocated or freed
/// has a log entry of its own. Up to version 3, runs have whole pages ([`PageEntry::Run`]); they are converted when
/// the pool is opened. Everything else is the same.
pub const FORMAT_VERSION_MIN: u32 = 2;

/// Bytes of a superblock's page; copies begin at 0 and at this offset.
pub const SUPERBLOCK_BYTES: u64 = 4096;

/// The word that holds the frontier: how many heap pages have ever been in use. After that, the page table is all
/// zeros.
pub const FRONTIER: Offset = Offset::from_raw(2 * SUPERBLOCK_BYTES);

/// The words of the log ring, on the same page as the frontier. The head has a cache line of its own, as every
/// transaction that logs writes it.
pub const RING_HEAD: Offset = FRONTIER.plus(64);
/// The position of the first byte of the stream that the ring still has.
pub const RING_FLOOR: Offset = FRONTIER.plus(128);
/// The ring's block; 0 if there is no ring.
pub const RING_BLOCK: Offset = FRONTIER.plus(136);
/// Bytes of the ring, without its checksums.
pub const RING_BYTES: Offset = FRONTIER.plus(144);
/// The label: a note of the ring's owner about the stream.
pub const RING_LABEL: Offset = FRONTIER.plus(192);
/// Bytes of the label.
pub const RING_LABEL_BYTES: usize = 128;

/// The owner's note about the files beside the pool. These two lines are written in turn.
pub const NOTE_LINES: [Offset; 2] = [FRONTIER.plus(320), FRONTIER.plus(384)];
/// Words of that note.
pub const NOTE_WORDS: usize = 6;

/// The store layer's root area.
pub const ROOT: Offset = Offset::from_raw(3 * SUPERBLOCK_BYTES);

/// Bytes of the root area.
pub const ROOT_BYTES: u64 = 4096;

/// The first lane.
pub const LANES: u64 = ROOT.raw() + ROOT_BYTES;

/// Bytes of a lane: its header and the first chunk of its log.
pub const LANE_BYTES: u64 = 8192;

/// Bytes of a lane's header; word 0 is the generation, the rest is zero.
pub const LANE_HEADER_BYTES: u64 = 64;

/// The most lanes before the page table. Recovery checks each of them.
pub const LANES_MAX: usize = 1024;

/// Bytes of a heap page.
pub const PAGE_BYTES: u64 = 1 << PAGE_SHIFT;

/// Binary logarithm of [`PAGE_BYTES`].
pub const PAGE_SHIFT: u32 = 16;

/// Bytes of a frame. Runs start and end at multiples of it; the operating system has no smaller units of storage.
pub const FRAME_BYTES: u64 = 4096;

/// Frames of a page.
pub const PAGE_FRAMES: u32 = (PAGE_BYTES / FRAME_BYTES) as u32;

/// Bytes of the smallest cell for a bitmap that lies apart from its slab. A cell of size n has 2^n times as many.
pub const CELL_BYTES_MIN: u64 = 64;

/// The size of the cells of the class with the most blocks.
const CELL_SIZE_MAX: u8 = 4;

/// The most heap pages: the number of the last granule must fit 40 bits. One GiB is reserved for everything before the
/// heap.
pub const PAGES_MAX: u64 = ((1 << (super::GRANULE_BITS + 3)) - (2 << 30)) / PAGE_BYTES;

/// The headers of the lanes in a page of the heap, each with the number that salts its log.
pub fn lanes_in(page: Offset) -> impl Iterator<Item = (Offset, usize)> {
    let headers = (0..PAGE_BYTES / LANE_BYTES).map(move |index| page.plus(index * LANE_BYTES));
    headers.map(|header| (header, header.raw() as usize))
}

/// Positions that depend on the figures in the superblock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Geometry {
    lanes: usize,
    pages: u64,
    page_table: u64,
    heap: u64,
}

impl Geometry {
    /// The geometry of a pool with `lanes` lanes and a page table for `pages` pages.
    pub const fn new(lanes: usize, pages: u64) -> Geometry {
        let page_table = (LANES + lanes as u64 * LANE_BYTES).next_multiple_of(PAGE_BYTES);
        let heap = (page_table + pages * 8).next_multiple_of(PAGE_BYTES);
        Geometry {
            lanes,
            pages,
            page_table,
            heap,
        }
    }

    /// Number of lanes.
    pub fn lanes(&self) -> usize {
        self.lanes
    }

    /// Pages the page table has words for.
    pub fn pages(&self) -> u64 {
        self.pages
    }

    /// Header of a lane.
    #[inline]
    pub fn lane(&self, index: usize) -> Offset {
        debug_assert!(index < self.lanes);
        Offset::from_raw(LANES + index as u64 * LANE_BYTES)
    }

    /// Start of the page table.
    #[inline]
    pub fn page_table(&self) -> u64 {
        self.page_table
    }

    /// Start of the heap.
    #[inline]
    pub fn heap(&self) -> u64 {
        self.heap
    }

    /// The page table's word for a page.
    #[inline]
    pub fn page_entry(&self, page: u32) -> Offset {
        Offset::from_raw(self.page_table + u64::from(page) * 8)
    }

    /// For the place of a word of a slab's own bitmap: the first page of the slab, and the number of the word.
    #[inline]
    pub fn bitmap_word(&self, word: Offset) -> (u32, usize) {
        // The heap starts at a multiple of the page size, and the bitmap is in the slab's first page, after the tag.
        let page = (word.raw() - self.heap) >> PAGE_SHIFT;
        let index = word.raw() % PAGE_BYTES / 8 - 1;
        (page as u32, index as usize)
    }

    /// Start of a page.
    #[inline]
    pub fn page(&self, page: u32) -> Offset {
        Offset::from_raw(self.heap + (u64::from(page) << PAGE_SHIFT))
    }

    /// Start of a frame. Frames are numbered from the start of the heap.
    #[inline]
    pub fn frame(&self, frame: u32) -> Offset {
        Offset::from_raw(self.heap + u64::from(frame) * FRAME_BYTES)
    }

    /// The number of the frame that starts at an offset in the heap.
    #[inline]
    pub fn frame_at(&self, at: Offset) -> u32 {
        debug_assert!(at.raw() >= self.heap && at.raw().is_multiple_of(FRAME_BYTES));
        ((at.raw() - self.heap) / FRAME_BYTES) as u32
    }

    /// The page an offset lies in, whether it is in use or not.
    #[inline]
    pub fn page_of(&self, at: Offset) -> Option<u32> {
        let page = at.raw().checked_sub(self.heap)? >> PAGE_SHIFT;
        (page < self.pages).then_some(page as u32)
    }
}

/// A word of the page table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageEntry {
    /// Not in use, or inside a run or log chunk.
    Free,
    /// First page of a slab of a size class. The word also says where its bitmap is: see [`slab_cell`].
    Slab { class: u8 },
    /// A later page of a slab, `back` pages after its first one.
    SlabTail { back: u32 },
    /// A page in which one or two runs start.
    Runs(Runs),
    /// First page of a run in format 3, which has whole pages.
    Run { pages: u32 },
    /// First page of an additional chunk of a lane's log.
    Log { pages: u32 },
    /// A page with the bitmaps of slabs, in cells of this size.
    Bitmaps { size: u8 },
    /// A page of lanes beyond those of the geometry. Only an open pool has any.
    Lanes,
    /// The table of seals of a region, with its own checksum or 0.
    Seals { region: u32, sum: u32 },
}

const KIND_SLAB: u64 = 1;
const KIND_SLAB_TAIL: u64 = 2;
const KIND_RUN: u64 = 3;
const KIND_LOG: u64 = 4;
const KIND_RUNS: u64 = 5;
const KIND_BITMAPS: u64 = 6;
const KIND_LANES: u64 = 7;
const KIND_SEALS: u64 = 8;

/// In the word of a slab: the offset of its cell, in units of [`CELL_BYTES_MIN`]; 0 if it has its own bitmap.
const CELL_SHIFT: u32 = 16;
const CELL_BITS: u64 = ((1 << 37) - 1) << CELL_SHIFT;

/// The runs that start in a page. There is at most one in each half, as a run is longer than half a page.
///
/// They may belong to different transactions, so each has bits of its own in the page's word: bits 8..30 for the run
/// that starts in the first half, 32..54 for the other. The lowest three bits are its first frame within the half; the
/// others are its length in frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Runs(u64);

impl Runs {
    const HALF_FRAMES: u32 = PAGE_FRAMES / 2;
    const SHIFTS: [u32; 2] = [8, 32];
    const BITS: u64 = (1 << 22) - 1;

    /// A run of `frames` frames that starts at frame `first` of its page.
    #[inline]
    pub fn one(first: u32, frames: u32) -> Runs {
        debug_assert!(first < PAGE_FRAMES && frames > Runs::HALF_FRAMES && frames < 1 << 19);
        let (half, first) = (first / Runs::HALF_FRAMES, first % Runs::HALF_FRAMES);
        let bits = u64::from(first) | u64::from(frames) << 3;
        Runs(bits << Runs::SHIFTS[half as usize])
    }

    /// Each run: the number of its first frame in the page, and its frames.
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = (u32, u32)> {
        (0..2).filter_map(move |half| {
            let bits = self.0 >> Runs::SHIFTS[half as usize] & Runs::BITS;
            let first = half * Runs::HALF_FRAMES + (bits & 7) as u32;
            (bits != 0).then_some((first, (bits >> 3) as u32))
        })
    }

    /// Only the run that starts at frame `first` of the page.
    #[inline]
    pub fn beginning_at(self, first: u32) -> Option<Runs> {
        let mut runs = self.iter();
        let (first, frames) = runs.find(|(other, _)| *other == first)?;
        Some(Runs::one(first, frames))
    }

    /// Frames of all of them.
    #[inline]
    pub fn frames(self) -> u32 {
        self.iter().map(|(_, frames)| frames).sum()
    }

    /// Their bits in the page's word.
    #[inline]
    pub fn bits(self) -> u64 {
        self.0
    }

    fn decode(word: u64) -> Option<Runs> {
        let runs = Runs(word & !0xff);
        let mut end = 0;
        let mut bits = 0;
        for (first, frames) in runs.iter() {
            if first < end || frames <= Runs::HALF_FRAMES {
                return None;
            }
            end = first + frames;
            bits |= Runs::one(first, frames).0;
        }
        (bits == runs.0).then_some(runs)
    }
}

impl PageEntry {
    /// The word on the medium: kind in bits 0..8, class in 8..16, a page count in 32..64; see [`Runs`] for theirs.
    #[inline]
    pub fn encode(self) -> u64 {
        match self {
            PageEntry::Free => 0,
            PageEntry::Slab { class } => KIND_SLAB | u64::from(class) << 8,
            PageEntry::SlabTail { back } => KIND_SLAB_TAIL | u64::from(back) << 32,
            PageEntry::Runs(runs) => KIND_RUNS | runs.0,
            PageEntry::Run { pages } => KIND_RUN | u64::from(pages) << 32,
            PageEntry::Log { pages } => KIND_LOG | u64::from(pages) << 32,
            PageEntry::Bitmaps { size } => KIND_BITMAPS | u64::from(size) << 8,
            PageEntry::Lanes => KIND_LANES,
            PageEntry::Seals { region, sum } => {
                KIND_SEALS | u64::from(region) << 8 | u64::from(sum) << 32
            }
        }
    }

    /// Reads a word, or `None` if it is not one that [`PageEntry::encode`] or [`slab_word`] makes.
    #[inline]
    pub fn decode(word: u64) -> Option<PageEntry> {
        let count = (word >> 32) as u32;
        let class = (word >> 8) as u8;
        let entry = match word & 0xff {
            0 => PageEntry::Free,
            KIND_SLAB => return slab_class(word).map(|class| PageEntry::Slab { class }),
            KIND_SLAB_TAIL if count > 0 => PageEntry::SlabTail { back: count },
            KIND_RUNS => PageEntry::Runs(Runs::decode(word)?),
            KIND_RUN if count > 0 => PageEntry::Run { pages: count },
            KIND_LOG if count > 0 => PageEntry::Log { pages: count },
            KIND_BITMAPS if class <= CELL_SIZE_MAX => PageEntry::Bitmaps { size: class },
            KIND_LANES => PageEntry::Lanes,
            KIND_SEALS => {
                let (region, sum) = PageEntry::seals_in(word)?;
                PageEntry::Seals { region, sum }
            }
            _ => return None,
        };
        (entry.encode() == word).then_some(entry)
    }

    /// The region and the checksum in the word of a table of seals; `None` for any other word.
    #[inline]
    pub fn seals_in(word: u64) -> Option<(u32, u32)> {
        (word & 0xff == KIND_SEALS).then_some((word as u32 >> 8, (word >> 32) as u32))
    }
}

/// The class of a slab, from the word of its first page; `None` for any other word. A faster [`PageEntry::decode`] for
/// callers that only look for slabs.
#[inline]
pub fn slab_class(word: u64) -> Option<u8> {
    let class = (word >> 8) as u8;
    let is_slab = word & !(CELL_BITS | 0xff00) == KIND_SLAB && usize::from(class) < class::CLASSES;
    is_slab.then_some(class)
}

/// The word of a slab whose bitmap is in `cell`, or else its own.
pub fn slab_word(class: u8, cell: Option<Offset>) -> u64 {
    let cell = cell.map_or(0, |at| at.raw() / CELL_BYTES_MIN);
    PageEntry::Slab { class }.encode() | cell << CELL_SHIFT
}

/// The cell that has the bitmap of a slab, from the word of its first page; `None` if it has its own.
#[inline]
pub fn slab_cell(word: u64) -> Option<Offset> {
    let cell = word >> CELL_SHIFT;
    (cell != 0).then(|| Offset::from_raw(cell * CELL_BYTES_MIN))
}

/// The bitmap of the slab that begins at `slab` and has this word.
#[inline]
pub fn slab_bitmap(word: u64, slab: Offset) -> Offset {
    slab_cell(word).unwrap_or(slab.plus(8))
}

/// Whether a word of the page table has a run.
#[inline]
pub fn has_run(word: u64, run: Runs) -> bool {
    let mut runs = run.iter();
    matches!(PageEntry::decode(word), Some(PageEntry::Runs(all))
        if runs.all(|(first, _)| all.beginning_at(first) == Some(run)))
}

/// Tag in the first word of a slab; the class is in its low byte.
const SLAB_TAG: u64 = 0x4541_474c_534c_4100;

/// The first word of a slab's header. The allocation bitmap follows it.
#[inline]
pub fn slab_tag(class: u8) -> u64 {
    SLAB_TAG | u64::from(class)
}

const _: () = {
    assert!(
        cfg!(target_endian = "little"),
        "the medium is little endian"
    );
    assert!(FRONTIER.raw() == 8192);
    assert!(ROOT.raw() == 12288);
    assert!(LANES == 16384);
    assert!(LANES.is_multiple_of(4096) && LANE_BYTES.is_multiple_of(4096));
    assert!(PAGE_BYTES == 65536);
    assert!(class::CLASSES <= 256);
    assert!(PAGES_MAX * PAGE_FRAMES as u64 <= u32::MAX as u64);
    assert!(class::SLAB_BLOCK_BYTES_MAX as u64 >= PAGE_BYTES / 2);
    assert!(super::Pool::BLOCK_BYTES_MAX as u64 / FRAME_BYTES < 1 << 19);
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_entries_round_trip() {
        for entry in [
            PageEntry::Free,
            PageEntry::Slab { class: 0 },
            PageEntry::Slab {
                class: class::CLASSES as u8 - 1,
            },
            PageEntry::SlabTail { back: 3 },
            PageEntry::Run { pages: 9600 },
            PageEntry::Runs(Runs(0)),
            PageEntry::Runs(Runs::one(0, 9)),
            PageEntry::Runs(Runs::one(7, 1 << 18)),
            PageEntry::Runs(Runs::one(15, 9)),
            PageEntry::Runs(Runs(Runs::one(3, 10).0 | Runs::one(13, 500).0)),
            PageEntry::Log { pages: 1 },
            PageEntry::Bitmaps { size: 4 },
            PageEntry::Lanes,
            PageEntry::Seals {
                region: 1 << 17,
                sum: u32::MAX,
            },
        ] {
            assert_eq!(PageEntry::decode(entry.encode()), Some(entry));
            let class = match entry {
                PageEntry::Slab { class } => Some(class),
                _ => None,
            };
            assert_eq!(slab_class(entry.encode()), class);
        }
        let overlapping = Runs::one(0, 16).0 | Runs::one(12, 9).0;
        for word in [
            9,
            KIND_LANES | 1 << 8,
            KIND_BITMAPS | 5 << 8,
            KIND_RUNS | 1 << 8,
            KIND_RUNS | 8 << 11,
            KIND_RUNS | 1 << 31,
            KIND_RUNS | overlapping,
            KIND_RUN,
            KIND_SLAB | 0xff00,
            KIND_SLAB | 1 << 53,
            1 << 33,
        ] {
            assert_eq!(PageEntry::decode(word), None, "{word:#x}");
            assert_eq!(slab_class(word), None, "{word:#x}");
        }
    }

    #[test]
    fn runs_that_begin_in_one_page_are_told_apart() {
        for first in 0..PAGE_FRAMES {
            for frames in [9, 10, 16, 17, 1 << 18] {
                let run = Runs::one(first, frames);
                assert_eq!(run.iter().collect::<Vec<_>>(), [(first, frames)]);
            }
        }
        let both = Runs(Runs::one(2, 9).0 | Runs::one(11, 40).0);
        assert_eq!(both.iter().collect::<Vec<_>>(), [(2, 9), (11, 40)]);
        assert_eq!(both.beginning_at(11), Some(Runs::one(11, 40)));
        assert_eq!(both.beginning_at(3), None);
    }

    /// A change of any of these numbers changes the format, and must raise its version.
    #[test]
    fn the_format_is_pinned() {
        let geometry = Geometry::new(64, 1 << 24);
        assert_eq!(geometry.lane(63).raw(), 0x4000 + 63 * 8192);
        assert_eq!(
            (geometry.page_table(), geometry.heap()),
            (0x90000, 0x8090000)
        );
        assert_eq!(PageEntry::Slab { class: 5 }.encode(), 0x501);
        assert_eq!(PageEntry::SlabTail { back: 2 }.encode(), 0x2_0000_0002);
        assert_eq!(PageEntry::Run { pages: 3 }.encode(), 0x3_0000_0003);
        assert_eq!(PageEntry::Log { pages: 4 }.encode(), 0x4_0000_0004);
        let runs = Runs(Runs::one(2, 9).0 | Runs::one(11, 40).0);
        assert_eq!(PageEntry::Runs(runs).encode(), 0x143_0000_4a05);
        assert_eq!(PageEntry::Bitmaps { size: 2 }.encode(), 0x206);
        assert_eq!(PageEntry::Lanes.encode(), 7);
        let cell = Offset::from_raw((1 << 43) - 64);
        assert_eq!(slab_word(5, Some(cell)), 0x1f_ffff_ffff_0501);
        assert_eq!(slab_cell(slab_word(5, Some(cell))), Some(cell));
        assert_eq!(slab_class(slab_word(5, Some(cell))), Some(5));
        let sizes = class::TABLE.iter().map(class::Class::cell_size);
        assert_eq!(sizes.max(), Some(CELL_SIZE_MAX));
        assert_eq!(slab_tag(5), 0x4541_474c_534c_4105);
        let shapes: Vec<u8> = class::TABLE
            .iter()
            .flat_map(|shape| [shape.block_bytes, shape.blocks, shape.data, shape.pages])
            .flat_map(u32::to_le_bytes)
            .collect();
        assert_eq!(crc32c::crc32c(&shapes), 0xac43_fdb9);
    }

    #[test]
    fn areas_do_not_overlap() {
        let geometry = Geometry::new(3, 70_000);
        assert!(geometry.lane(2).raw() + LANE_BYTES <= geometry.page_table());
        assert!(geometry.page_entry(69_999).raw() + 8 <= geometry.heap());
        assert_eq!(geometry.page(1).raw() - geometry.page(0).raw(), PAGE_BYTES);
        let largest = Geometry::new(LANES_MAX, PAGES_MAX);
        assert!((largest.heap() + PAGES_MAX * PAGE_BYTES) / 8 <= 1 << 40);
    }
}
