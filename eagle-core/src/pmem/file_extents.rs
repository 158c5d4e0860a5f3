//! Which parts of a file have blocks on the disk, and of what kind (the ioctl FIEMAP).

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

const FS_IOC_FIEMAP: u32 = 0xc020_660b;
const FLAG_UNWRITTEN: u32 = 0x800;
const FLAG_SHARED: u32 = 0x2000;

/// So many extents are asked for at once.
const BATCH: usize = 256;

/// A part of a file that has blocks.
#[derive(Debug, Clone)]
pub struct FileExtent {
    pub bytes: Range<u64>,
    /// Another file or a snapshot has the same blocks. A change needs new ones.
    pub is_shared: bool,
    /// The blocks are allocated, but read as zeros.
    pub is_unwritten: bool,
}

/// The kernel's `struct fiemap`.
#[repr(C)]
struct Request {
    start: u64,
    length: u64,
    flags: u32,
    found: u32,
    room: u32,
    reserved: u32,
    extents: [RawExtent; BATCH],
}

/// The kernel's `struct fiemap_extent`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct RawExtent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved_words: [u64; 2],
    flags: u32,
    reserved: [u32; 3],
}

/// The extents within a range, in their order. Fails if the file system does not tell them, as tmpfs and NFS.
pub fn extents_in(file: &File, bytes: Range<u64>) -> io::Result<Vec<FileExtent>> {
    let (mut extents, mut at) = (Vec::new(), bytes.start);
    while at < bytes.end {
        let mut request = Request {
            start: at,
            length: bytes.end - at,
            flags: 0,
            found: 0,
            room: BATCH as u32,
            reserved: 0,
            extents: [RawExtent::default(); BATCH],
        };
        // SAFETY: the request has the kernel's layout, and room for as many extents as it says.
        if unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP as _, &raw mut request) } != 0 {
            return Err(io::Error::last_os_error());
        }
        for raw in request.extents.iter().take(request.found as usize) {
            let part = raw.logical.max(at)..bytes.end.min(raw.logical + raw.length);
            if !part.is_empty() {
                at = part.end;
                extents.push(FileExtent {
                    bytes: part,
                    is_shared: raw.flags & FLAG_SHARED != 0,
                    is_unwritten: raw.flags & FLAG_UNWRITTEN != 0,
                });
            }
        }
        if (request.found as usize) < BATCH || at == request.start {
            break;
        }
    }
    Ok(extents)
}

/// The parts of `bytes` that none of the ranges covers. These are in their order, and within `bytes`.
pub fn gaps(ranges: impl Iterator<Item = Range<u64>>, bytes: Range<u64>) -> Vec<Range<u64>> {
    let (mut gaps, mut at) = (Vec::new(), bytes.start);
    for range in ranges.chain(std::iter::once(bytes.end..bytes.end)) {
        if at < range.start {
            gaps.push(at..range.start);
        }
        at = range.end;
    }
    gaps
}

/// The parts of `bytes` that are in one of the ranges. These are in their order.
pub fn overlaps(ranges: &[Range<u64>], bytes: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let Range { start, end } = bytes;
    let first = ranges.partition_point(|range| range.end <= start);
    let met = ranges[first..].iter();
    met.take_while(move |range| range.start < end)
        .map(move |range| range.start.max(start)..range.end.min(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_and_overlaps_of_ranges() {
        let holes = gaps([2..4, 4..5, 7..9].into_iter(), 0..12);
        assert_eq!(holes, [0..2, 5..7, 9..12]);
        assert_eq!(Vec::from_iter(overlaps(&holes, 2..10)), [5..7, 9..10]);
        assert_eq!(overlaps(&holes, 7..9).count(), 0);
    }
}
