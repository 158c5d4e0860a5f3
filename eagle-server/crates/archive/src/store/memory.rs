//! Objects in memory, for models and fuzzers.

use super::{Objects, Stamp, Store, Upload};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read, Write};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::UNIX_EPOCH;

#[derive(Clone, Default)]
pub(crate) struct Memory {
    objects: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
    /// The number of objects that were opened.
    pub reads: Arc<AtomicUsize>,
}

impl Memory {
    pub fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.objects.lock().expect("no holder panics")
    }

    pub fn store(&self) -> Store {
        Store {
            location: "memory".to_owned(),
            objects: Arc::new(self.clone()),
        }
    }
}

impl Objects for Memory {
    fn create(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut objects = self.objects();
        if objects.contains_key(name) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        objects.insert(name.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(Draft {
            memory: self.clone(),
            name: name.to_owned(),
            bytes: Vec::new(),
        }))
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        self.reads.fetch_add(1, Relaxed);
        let bytes = self.objects().get(name).ok_or(ErrorKind::NotFound)?.clone();
        let len = bytes.len() as u64;
        Ok((Box::new(io::Cursor::new(bytes)), len))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let below = self.stamps(folder)?;
        let names: BTreeSet<&str> = below
            .iter()
            .filter_map(|(name, _)| name.split('/').next())
            .collect();
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn stamps(&self, folder: &str) -> io::Result<Vec<(String, Stamp)>> {
        let stamp = |(name, bytes): (&String, &Vec<u8>)| {
            let name = name.strip_prefix(folder)?.strip_prefix('/')?;
            Some((
                name.to_owned(),
                Stamp {
                    bytes: bytes.len() as u64,
                    modified: UNIX_EPOCH,
                },
            ))
        };
        Ok(self.objects().iter().filter_map(stamp).collect())
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        self.objects().retain(|name, _| !names.contains(name));
        Ok(())
    }
}

struct Draft {
    memory: Memory,
    name: String,
    bytes: Vec<u8>,
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Draft {
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.memory.create(&self.name, &self.bytes)
    }
}
