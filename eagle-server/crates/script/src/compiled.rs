//! The scripts that an interpreter has compiled, found by their text (EVAL) or their SHA1 (EVALSHA).
//!
//! EVAL sends the text each time. Computing its SHA1, to look it up in the node's [cache](super::Sources), costs as
//! much as running a small script. So texts are first looked up by a cheap keyed hash, and then compared completely.

use super::source::{Sha, Source, sha_text};
use super::stack::Kept;
use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use std::hash::BuildHasher;
use std::rc::Rc;
use std::sync::Arc;

/// How much an interpreter keeps compiled, in bytes of text. Compiled scripts count for its memory limit, and the
/// node's cache may grow without a limit.
const KEPT_BYTES_MAX: usize = 32 << 20;

/// The overhead counted for each script, in addition to its text.
const SCRIPT_BYTES: usize = 512;

/// With fewer scripts than this, an interpreter does not check which of them the node's cache has evicted.
const SWEPT_MIN: usize = 1024;

/// A script, compiled by the interpreter that will run it.
#[derive(Debug)]
pub struct Compiled {
    sha: Sha,
    name: Box<str>,
    source: Arc<Source>,
    pub(super) function: Kept,
}

impl Compiled {
    pub(super) fn new(sha: Sha, source: Arc<Source>, function: Kept) -> Compiled {
        Compiled {
            sha,
            name: sha_text(&sha).into(),
            source,
            function,
        }
    }

    /// The SHA1 as text.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn sha(&self) -> Sha {
        self.sha
    }

    /// The script itself.
    pub fn source(&self) -> &Arc<Source> {
        &self.source
    }
}

/// The compiled scripts of one interpreter.
#[derive(Default)]
pub(super) struct Scripts {
    by_sha: HashMap<Sha, Rc<Compiled>>,
    by_text: HashTable<Rc<Compiled>>,
    hasher: DefaultHashBuilder,
    bytes: usize,
    /// How many scripts were left by the last [`Scripts::sweep`].
    swept_to: usize,
}

impl Scripts {
    /// The script with this text.
    pub(super) fn with_text(&self, text: &[u8]) -> Option<&Rc<Compiled>> {
        let hash = self.hasher.hash_one(text);
        let is_it = |script: &Rc<Compiled>| script.source.body() == text;
        let found = self.by_text.find(hash, is_it);
        found.filter(|script| !script.source.is_evicted())
    }

    /// The script with this SHA1.
    pub(super) fn with_sha(&self, sha: &Sha) -> Option<&Rc<Compiled>> {
        self.by_sha
            .get(sha)
            .filter(|script| !script.source.is_evicted())
    }

    /// Whether the interpreter should drop its scripts before it compiles another one.
    pub(super) fn is_full(&self) -> bool {
        self.bytes > KEPT_BYTES_MAX
    }

    /// Drops the scripts that the node's cache has evicted, each time the number of compiled scripts has doubled.
    pub(super) fn sweep(&mut self) {
        if self.by_sha.len() < SWEPT_MIN.max(2 * self.swept_to) {
            return;
        }
        let evicted = self
            .by_sha
            .extract_if(|_, script| script.source.is_evicted());
        let evicted: Vec<_> = evicted.map(|(_, script)| script).collect();
        for script in &evicted {
            self.remove_text(script);
        }
        self.swept_to = self.by_sha.len();
    }

    /// Adds a script, in place of one with the same SHA1.
    pub(super) fn insert(&mut self, script: &Rc<Compiled>) {
        if let Some(old) = self.by_sha.insert(script.sha, script.clone()) {
            self.remove_text(&old);
        }
        self.bytes += SCRIPT_BYTES + script.source.body().len();
        let hasher = &self.hasher;
        let hash = |script: &Rc<Compiled>| hasher.hash_one(script.source.body());
        self.by_text
            .insert_unique(hash(script), script.clone(), hash);
    }

    fn remove_text(&mut self, script: &Rc<Compiled>) {
        let text = script.source.body();
        let is_it = |other: &Rc<Compiled>| Rc::ptr_eq(other, script);
        if let Ok(found) = self.by_text.find_entry(self.hasher.hash_one(text), is_it) {
            found.remove();
            self.bytes -= SCRIPT_BYTES + text.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Engine, Mode};
    use crate::{Shared, sha1_hex};

    #[test]
    fn scripts_are_found_by_text_and_by_sha1() {
        let engine = Engine::new(Mode::Eval, &Shared::default()).unwrap();
        let mut scripts = Scripts::default();
        let texts: Vec<String> = (0..100).map(|number| format!("return {number}")).collect();
        for text in &texts {
            let body = text.as_bytes();
            let source = Arc::new(Source::new(body).unwrap());
            let function = engine.compile(body).unwrap();
            let script = Rc::new(Compiled::new(sha1_hex(body), source, function));
            scripts.insert(&script);
            scripts.insert(&script);
        }
        for text in &texts {
            let body = text.as_bytes();
            let found = scripts.with_text(body).unwrap();
            assert_eq!(found.source().body(), body);
            let named = scripts.with_sha(&sha1_hex(body)).unwrap();
            assert!(Rc::ptr_eq(found, named));
        }
        assert_eq!(scripts.by_text.len(), texts.len());
        assert!(scripts.with_text(b"return 100").is_none());
    }
}
