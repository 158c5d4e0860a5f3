//! The node's script cache: SHA1 -> source. Each thread compiles the scripts that it runs.
//!
//! A client that writes its values into the text of each EVAL would fill the memory. So a dialect may limit the number
//! of scripts cached only by EVAL. Scripts from SCRIPT LOAD stay until SCRIPT FLUSH.

use super::error::ScriptError;
use super::shebang::{self, ScriptFlags};
use parking_lot::{Mutex, RwLock};
use sha1::{Digest, Sha1};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A SHA1 in lower-case hex digits.
pub type Sha = [u8; 40];

/// The SHA1 as text.
pub fn sha_text(sha: &Sha) -> &str {
    std::str::from_utf8(sha).unwrap_or_default()
}

/// A script.
#[derive(Debug)]
pub struct Source {
    body: Box<[u8]>,
    /// Where the code begins: after the first line, if that is a shebang.
    code_at: usize,
    pub flags: ScriptFlags,
    /// The cache may evict it.
    is_evictable: AtomicBool,
    /// The cache has evicted the script, so the threads' compiled copies of it must not be used.
    is_evicted: AtomicBool,
    /// When it was last used, by the cache's count of uses.
    used_at: AtomicU64,
}

impl Source {
    /// Parses the first line. The error is the reply's text.
    pub fn new(body: &[u8]) -> Result<Source, ScriptError> {
        let (flags, code) = shebang::of_script(body)?;
        Ok(Source {
            code_at: body.len() - code.len(),
            body: body.into(),
            flags,
            is_evictable: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            used_at: AtomicU64::new(0),
        })
    }

    /// The complete text, as given.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    pub(super) fn is_evictable(&self) -> bool {
        self.is_evictable.load(Ordering::Relaxed)
    }

    pub(super) fn is_evicted(&self) -> bool {
        self.is_evicted.load(Ordering::Acquire)
    }

    pub(super) fn code(&self) -> &[u8] {
        &self.body[self.code_at..]
    }
}

/// The scripts loaded or run since the last SCRIPT FLUSH.
#[derive(Default)]
pub struct Sources {
    by_sha: RwLock<HashMap<Sha, Arc<Source>>>,
    generation: AtomicU64,
    /// True once a script that declares flags in a shebang has been added, until the next flush.
    has_declared_flags: AtomicBool,
    /// The scripts that may be evicted. Locked only while the write lock of `by_sha` is held.
    evictable: Mutex<Vec<(Sha, Arc<Source>)>>,
    /// Counts the uses of evictable scripts, as a clock for LRU eviction.
    uses: AtomicU64,
    evicted: AtomicU64,
}

impl Sources {
    pub fn get(&self, sha: &Sha) -> Option<Arc<Source>> {
        self.by_sha.read().get(sha).cloned()
    }

    pub fn contains(&self, sha: &[u8]) -> bool {
        lower(sha).is_some_and(|sha| self.by_sha.read().contains_key(&sha))
    }

    /// Adds a successfully compiled script, which is never evicted.
    pub fn insert(&self, sha: Sha, source: Arc<Source>) {
        self.add(sha, source, None);
    }

    /// Adds a compiled script: as one of at most `evictable_max` evictable scripts, or permanently if that is `None`.
    /// Returns the cached source, which another thread may have added first.
    pub(super) fn add(
        &self,
        sha: Sha,
        source: Arc<Source>,
        evictable_max: Option<usize>,
    ) -> Arc<Source> {
        let mut by_sha = self.by_sha.write();
        let mut evictable = self.evictable.lock();
        if let Some(known) = by_sha.get(&sha) {
            if evictable_max.is_none() && known.is_evictable.swap(false, Ordering::Relaxed) {
                evictable.retain(|(other, _)| *other != sha);
            }
            return known.clone();
        }
        if let Some(max) = evictable_max {
            let used_at = |at: &usize| evictable[*at].1.used_at.load(Ordering::Relaxed);
            if evictable.len() >= max
                && let Some(oldest) = (0..evictable.len()).min_by_key(used_at)
            {
                let (sha, source) = evictable.swap_remove(oldest);
                source.is_evicted.store(true, Ordering::Release);
                by_sha.remove(&sha);
                self.evicted.fetch_add(1, Ordering::Relaxed);
            }
            source.is_evictable.store(true, Ordering::Relaxed);
            self.note_next_use(&source);
            evictable.push((sha, source.clone()));
        }
        if !source.flags.has(ScriptFlags::COMPATIBLE) {
            self.has_declared_flags.store(true, Ordering::Release);
        }
        by_sha.insert(sha, source.clone());
        source
    }

    /// Makes a script the last one to be evicted. Repeated uses of the same script write no shared memory.
    #[inline]
    pub(super) fn note_use(&self, source: &Source) {
        if source.is_evictable()
            && source.used_at.load(Ordering::Relaxed) != self.uses.load(Ordering::Relaxed)
        {
            self.note_next_use(source);
        }
    }

    fn note_next_use(&self, source: &Source) {
        let now = self.uses.fetch_add(1, Ordering::Relaxed) + 1;
        source.used_at.store(now, Ordering::Relaxed);
    }

    /// SCRIPT FLUSH: removes all scripts. Threads notice the new generation and drop their compiled scripts. The
    /// generation changes under the lock, before the scripts are removed. So while a thread sees the old generation, no
    /// client has found a script missing.
    pub fn flush(&self) {
        let mut by_sha = self.by_sha.write();
        self.generation.fetch_add(1, Ordering::Release);
        let old = std::mem::take(&mut *by_sha);
        self.evictable.lock().clear();
        self.has_declared_flags.store(false, Ordering::Release);
        drop(by_sha);
        drop(old);
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// How many scripts were evicted since the start, or since [`Sources::reset_evicted`].
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    pub fn reset_evicted(&self) {
        self.evicted.store(0, Ordering::Relaxed);
    }

    pub fn len(&self) -> usize {
        self.by_sha.read().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Approximate memory for the scripts, in bytes.
    pub fn bytes(&self) -> usize {
        const OVERHEAD: usize = size_of::<Sha>() + size_of::<Source>() + 3 * size_of::<usize>();
        let sources = self.by_sha.read();
        sources
            .values()
            .map(|source| source.body.len() + OVERHEAD)
            .sum()
    }
}

/// The SHA1 of a text, in hex digits.
pub fn sha1_hex(text: &[u8]) -> Sha {
    let mut digits = [0; 40];
    hex::encode_to_slice(Sha1::digest(text), &mut digits).expect("a SHA1 has 20 bytes");
    digits
}

/// The SHA1 in lower case; `None` if it has the wrong length.
pub(super) fn lower(sha: &[u8]) -> Option<Sha> {
    let mut lower: Sha = sha.try_into().ok()?;
    lower.make_ascii_lowercase();
    Some(lower)
}

impl Sources {
    /// The script with this SHA1 (ignoring case), and the SHA1 in lower case.
    pub fn named(&self, sha: &[u8]) -> Option<(Sha, Arc<Source>)> {
        let sha = lower(sha)?;
        Some((sha, self.get(&sha)?))
    }
}

/// Returns the flags that the script with this SHA1 declares in its shebang. Most caches have no script with a shebang. The lookup is then
/// skipped, because taking the lock would write memory that all threads share.
pub fn declared_flags(sources: &Sources, sha: &[u8]) -> Option<ScriptFlags> {
    if !sources.has_declared_flags.load(Ordering::Acquire) {
        return None;
    }
    let flags = sources.by_sha.read().get(&lower(sha)?)?.flags;
    (!flags.has(ScriptFlags::COMPATIBLE)).then_some(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_found_by_sha1_in_any_case() {
        let sources = Sources::default();
        let sha = sha1_hex(b"return 1");
        assert_eq!(&sha, b"e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
        sources.insert(sha, Arc::new(Source::new(b"return 1").unwrap()));
        assert!(sources.contains(&sha.to_ascii_uppercase()) && !sources.contains(b"e0e1"));
        assert!(sources.named(&sha.to_ascii_uppercase()).is_some());
        let before = sources.generation();
        sources.flush();
        assert!(sources.is_empty() && sources.generation() != before);
    }
}
