//! Waiting bytes of a snapshot or a replica's stream: in memory up to a limit, and beyond it in a temporary file.
//!
//! The file has no name, so nothing is left of it however the process ends. The disk space of a chunk is freed as soon
//! as the chunk is read.

use eagle_base::whole_file::disk;
use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate};
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use xxhash_rust::xxh3::xxh3_64;

/// Chunks begin at multiples of this in the file, so that each can be given back as whole blocks.
const BLOCK_BYTES: u64 = 4096;

/// [`Spool::forget_written`] acts only if at least this many bytes were written since it last did.
const FORGET_BYTES: u64 = 4 << 20;

/// A handle to some bytes in a spool.
pub struct Chunk(u64);

/// A store of chunks. Each is put in once and taken out once, in any order.
pub struct Spool {
    dir: PathBuf,
    next: AtomicU64,
    memory: Mutex<BTreeMap<u64, Vec<u8>>>,
    memory_bytes: AtomicUsize,
    /// Locked before `memory`, and held while a chunk moves from `memory` to the file.
    overflow: Mutex<Overflow>,
}

/// The chunks that are in the file.
#[derive(Default)]
struct Overflow {
    file: Option<Arc<File>>,
    places: HashMap<u64, Place>,
    end: u64,
    /// Bytes written since the file was last dropped from the page cache.
    cached: u64,
    /// The file could not be created or written, so further chunks stay in memory.
    has_failed: bool,
}

/// Where a chunk is in the file.
struct Place {
    offset: u64,
    len: usize,
    /// The chunk's hash. The kernel drops pages that it has failed to write, so a later read may return other bytes,
    /// which must not get into a snapshot or a replica.
    hash: u64,
}

impl Spool {
    /// An empty spool. Its file is created in `dir` when it is first needed.
    pub fn new(dir: &Path) -> Spool {
        Spool {
            dir: dir.to_owned(),
            next: AtomicU64::new(0),
            memory: Mutex::default(),
            memory_bytes: AtomicUsize::new(0),
            overflow: Mutex::default(),
        }
    }

    /// Keeps bytes in memory. It never waits for the disk.
    pub fn put(&self, mut bytes: Vec<u8>) -> Chunk {
        bytes.shrink_to_fit();
        let number = self.next.fetch_add(1, Relaxed);
        self.memory_bytes.fetch_add(bytes.len(), Relaxed);
        self.memory.lock().insert(number, bytes);
        Chunk(number)
    }

    /// Moves the newest chunks to the file until at most `bytes_max` are in memory. If that fails they stay in memory:
    /// a snapshot for a replica is most needed when the disk is full or broken.
    pub fn trim(&self, bytes_max: usize) {
        while self.memory_bytes.load(Relaxed) > bytes_max {
            let mut overflow = self.overflow.lock();
            if overflow.has_failed {
                return;
            }
            let Some((number, bytes)) = self.memory.lock().pop_last() else {
                return;
            };
            if let Err(error) = overflow.write(&self.dir, number, &bytes) {
                tracing::warn!(
                    "Can't write a temporary file in {}, so the waiting parts of a snapshot or a replica's stream stay in memory: {error}",
                    self.dir.display()
                );
                overflow.has_failed = true;
                self.memory.lock().insert(number, bytes);
                return;
            }
            self.memory_bytes.fetch_sub(bytes.len(), Relaxed);
        }
    }

    /// Every few megabytes, syncs the file and drops it from the page cache, where it would push out pages of the pool.
    /// After an error, chunks may be lost.
    pub fn forget_written(&self) -> io::Result<()> {
        let mut overflow = self.overflow.lock();
        if overflow.cached < FORGET_BYTES {
            return Ok(());
        }
        overflow.cached = 0;
        let file = overflow.file.clone().expect("a chunk was written");
        drop(overflow);
        disk::sync_data(&file)?;
        disk::forget(&file);
        Ok(())
    }

    /// Takes a chunk out.
    pub fn take(&self, Chunk(number): Chunk) -> io::Result<Vec<u8>> {
        if let Some(bytes) = self.take_from_memory(number) {
            return Ok(bytes);
        }
        let mut overflow = self.overflow.lock();
        let Some(Place { offset, len, hash }) = overflow.places.remove(&number) else {
            let bytes = self.take_from_memory(number);
            return Ok(bytes.expect("it was put back after a failed write"));
        };
        let file = overflow.file.clone().expect("a chunk was written");
        drop(overflow);
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, offset)?;
        if xxh3_64(&bytes) != hash {
            return Err(io::Error::other(
                "the disk has lost a part of a temporary file",
            ));
        }
        // If the file system cannot punch holes, the space is freed when the spool is dropped.
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let _ = fallocate(
            &*file,
            hole,
            offset,
            (len as u64).next_multiple_of(BLOCK_BYTES),
        );
        Ok(bytes)
    }

    fn take_from_memory(&self, number: u64) -> Option<Vec<u8>> {
        let bytes = self.memory.lock().remove(&number)?;
        self.memory_bytes.fetch_sub(bytes.len(), Relaxed);
        Some(bytes)
    }
}

impl Overflow {
    fn write(&mut self, dir: &Path, number: u64, bytes: &[u8]) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(create_unnamed(dir)?)),
        };
        file.write_all_at(bytes, self.end)?;
        let (offset, len, hash) = (self.end, bytes.len(), xxh3_64(bytes));
        self.places.insert(number, Place { offset, len, hash });
        self.end += (bytes.len() as u64).next_multiple_of(BLOCK_BYTES);
        self.cached += bytes.len() as u64;
        Ok(())
    }
}

/// Creates a file in `dir`, and removes its name.
fn create_unnamed(dir: &Path) -> io::Result<File> {
    let path = dir.join(format!("temp-spool-{:016x}.rdb", rand::random::<u64>()));
    let mut options = File::options();
    options.read(true).write(true).create_new(true).mode(0o600);
    let file = options.open(&path)?;
    std::fs::remove_file(&path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunks_come_back(spool: &Spool, memory_bytes: usize) {
        let bytes = |number: u8| vec![number; 1000 * usize::from(number)];
        let chunks: Vec<_> = (1..=10).map(|n| (n, spool.put(bytes(n)))).collect();
        spool.trim(6000);
        assert_eq!(spool.memory_bytes.load(Relaxed), memory_bytes);
        let (odd, even): (Vec<_>, Vec<_>) = chunks.into_iter().partition(|(n, _)| n % 2 == 1);
        for (number, chunk) in even.into_iter().chain(odd) {
            assert!(spool.take(chunk).unwrap() == bytes(number));
        }
        assert_eq!(spool.memory_bytes.load(Relaxed), 0);
    }

    #[test]
    fn chunks_beyond_the_limit_go_to_a_file_without_a_name() {
        let dir = tempfile::tempdir().unwrap();
        let spool = Spool::new(dir.path());
        chunks_come_back(&spool, 6000);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn chunks_stay_in_memory_if_there_is_no_file() {
        let dir = tempfile::tempdir().unwrap();
        chunks_come_back(&Spool::new(&dir.path().join("missing")), 55_000);
    }
}
