//! Damaging the pool file of a server, as a disk does.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{SeekFrom, seek};

use crate::replicas::LONG;
use crate::{Server, wait_until};

pub const FRAME_BYTES: u64 = 4096;
const PAGE_BYTES: u64 = 65536;

/// The content of a pool file.
#[derive(Clone, Debug)]
pub struct PoolImage {
    pub len: u64,
    /// The frames that are not all zeros, by their offsets.
    pub frames: BTreeMap<u64, Vec<u8>>,
}

impl PoolImage {
    pub fn read(path: &Path) -> PoolImage {
        let file = File::open(path).expect("there is a pool");
        let len = file.metadata().expect("it is open").len();
        let (mut frames, mut at) = (BTreeMap::new(), 0);
        while let Ok(data) = seek(&file, SeekFrom::Data(at)) {
            let mut frame = vec![0; FRAME_BYTES as usize];
            let stored = FRAME_BYTES.min(len - data) as usize;
            (file.read_exact_at(&mut frame[..stored], data)).expect("it is so long");
            if frame != [0; FRAME_BYTES as usize] {
                frames.insert(data, frame);
            }
            at = data + FRAME_BYTES;
        }
        PoolImage { len, frames }
    }

    /// Writes the frames below the length into a new file.
    pub fn write(&self, path: &Path) {
        let _ = std::fs::remove_file(path);
        let file = File::create_new(path).expect("the directory is writable");
        for (at, frame) in self.frames.range(..self.len) {
            file.write_all_at(frame, *at).expect("the disk has room");
        }
        file.set_len(self.len).expect("the disk has room");
    }

    fn word(&self, at: u64) -> u64 {
        let frame = self.frames.get(&(at / FRAME_BYTES * FRAME_BYTES));
        let bytes = frame.and_then(|frame| frame[(at % FRAME_BYTES) as usize..].first_chunk());
        bytes.map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// Returns the offsets at which the page table and the heap begin. See "Areas" in FORMAT.md.
    pub fn areas(&self) -> (u64, u64) {
        let table = (16384 + 8192 * self.word(80)).next_multiple_of(PAGE_BYTES);
        let heap = (table + 8 * self.word(72)).next_multiple_of(PAGE_BYTES);
        (table, heap)
    }

    /// Returns the offset of each frame (the unit that one checksum covers) of the heap that has a checksum and is not all zeros. See
    /// "Seals" in FORMAT.md.
    pub fn sealed_frames(&self) -> Vec<u64> {
        const FRONTIER_AT: u64 = 8192;
        const REGION_FRAMES: u64 = PAGE_BYTES / 4;
        let (table, heap) = self.areas();
        let words = (0..self.word(FRONTIER_AT)).map(|page| (self.word(table + 8 * page), page));
        let seals = words.filter(|(word, _)| word & 0xff == 8);
        let pages = BTreeMap::from_iter(seals.map(|(word, page)| (word >> 8 & 0xff_ffff, page)));
        let is_sealed = |at: &u64| {
            let frame = (at - heap) / FRAME_BYTES;
            pages.get(&(frame / REGION_FRAMES)).is_some_and(|page| {
                let at = heap + page * PAGE_BYTES + frame % REGION_FRAMES * 4;
                (self.word(at & !7) >> (8 * (at & 7))) as u32 != 0
            })
        };
        let frames = self.frames.range(heap..).map(|(at, _)| *at);
        frames.filter(is_sealed).collect()
    }

    /// The offset of each place within a frame that has `text`.
    pub fn places_of(&self, text: &str) -> Vec<u64> {
        let places = self.frames.iter().flat_map(|(at, frame)| {
            memchr::memmem::find_iter(frame, text).map(move |inside| at + inside as u64)
        });
        places.collect()
    }
}

/// Waits until the server's pool contains `text`, and every occurrence of it is covered by a checksum. Returns the offset of the last
/// occurrence.
pub fn wait_sealed(server: &Server, text: &str) -> u64 {
    let mut places = Vec::new();
    wait_until("a checksum", LONG, || {
        let image = PoolImage::read(&server.pool_path().unwrap());
        let sealed = image.sealed_frames();
        places = image.places_of(text);
        let is_sealed = |at: &u64| sealed.contains(&(at / FRAME_BYTES * FRAME_BYTES));
        !places.is_empty() && places.iter().all(is_sealed)
    });
    places[places.len() - 1]
}

/// Flips a bit in each copy of `text` in a pool file.
#[track_caller]
pub fn flip_text(pool: &Path, text: &str) {
    let places = PoolImage::read(pool).places_of(text);
    assert!(!places.is_empty(), "the pool lacks {text}");
    for at in places {
        flip(pool, at);
    }
}

/// Flips a bit of the byte at `at`.
pub fn flip(path: &Path, at: u64) {
    let file = File::options().read(true).write(true).open(path);
    let (file, mut byte) = (file.expect("the file exists"), [0]);
    file.read_exact_at(&mut byte, at).expect("it is so long");
    file.write_all_at(&[byte[0] ^ 8], at).expect("writable");
}

/// Makes a pool look as if the machine had rebooted, by writing a different boot ID into its superblocks. Unlike a real reboot, this loses
/// no pages. So a test can only check what the server decides at its next start.
pub fn reboot(pool: &Path) {
    /// The offsets of the two copies of the superblock. See "superblock" in FORMAT.md.
    const COPIES: [u64; 2] = [0, 4096];
    const BOOT_ID_AT: usize = 56;
    const CHECKSUM_AT: usize = 248;
    let pool = File::options()
        .read(true)
        .write(true)
        .open(pool)
        .expect("a pool");
    for at in COPIES {
        let mut block = [0; CHECKSUM_AT + 4];
        pool.read_exact_at(&mut block, at).expect("a superblock");
        let (body, sum) = block.split_at_mut(CHECKSUM_AT);
        assert_eq!(sum, crc32c::crc32c(body).to_le_bytes(), "FORMAT.md says so");
        body[BOOT_ID_AT] ^= 1;
        sum.copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
        pool.write_all_at(&block, at).expect("a superblock");
    }
}

/// Fills the frame (the unit that one checksum covers) that contains the offset `at` with zeros.
pub fn zero_frame(path: &Path, at: u64) {
    let file = File::options().write(true).open(path);
    let (file, zeros) = (file.expect("the file exists"), [0; FRAME_BYTES as usize]);
    (file.write_all_at(&zeros, at / FRAME_BYTES * FRAME_BYTES)).expect("writable");
}
