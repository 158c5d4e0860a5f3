//! Function libraries. They are part of the dataset, stored in the pool's catalogue in the format of FUNCTION DUMP.
//!
//! Only the code is stored. To know which functions a library registers, it is run at startup and when it is loaded.

use super::error::ScriptError;
use super::shebang::{self, ScriptFlags};
use arc_swap::ArcSwap;
use hashbrown::HashMap;
use std::collections::{BTreeMap, HashSet};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A function, as registered by its library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    pub name: String,
    pub description: Option<Vec<u8>>,
    pub flags: ScriptFlags,
}

/// A library.
#[derive(Debug)]
pub struct Library {
    pub name: String,
    /// The complete code, including the first line.
    pub code: Box<[u8]>,
    pub functions: Vec<Function>,
    /// The library may keep state from one call to the next.
    pub has_variables: bool,
}

impl Library {
    /// The library's name, from the first line of its code. The error is the reply's text.
    pub fn name_in(code: &[u8]) -> Result<String, ScriptError> {
        shebang::of_library(code).map(|(name, _)| name)
    }
}

/// What FUNCTION RESTORE does with existing libraries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// Remove all.
    Flush,
    /// Keep all; fail if a new one has the same name.
    Append,
    /// Replace those with the same name.
    Replace,
}

/// All libraries at one moment.
#[derive(Clone, Debug, Default)]
pub struct Libraries {
    by_name: BTreeMap<String, Arc<Library>>,
    /// Each function's library and its index there, by name in lower case, because function names ignore case.
    by_function: HashMap<String, (Arc<Library>, usize)>,
}

impl Libraries {
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Library>> {
        self.by_name.values()
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub fn functions(&self) -> usize {
        self.by_function.len()
    }

    pub fn library(&self, name: &str) -> Option<&Arc<Library>> {
        self.by_name.get(name)
    }

    /// The library with this function.
    pub fn with_function(&self, name: &[u8]) -> Option<&Arc<Library>> {
        self.function(name).map(|(library, _)| library)
    }

    /// The function with this name, and its library.
    pub fn function(&self, name: &[u8]) -> Option<(&Arc<Library>, &Function)> {
        let name = std::str::from_utf8(name).ok()?;
        let as_given = self.by_function.get(name);
        let (library, index) =
            as_given.or_else(|| self.by_function.get(&name.to_ascii_lowercase()))?;
        Some((library, &library.functions[*index]))
    }

    /// Removes a library; returns whether it existed.
    pub fn remove(&mut self, name: &str) -> bool {
        let Some(library) = self.by_name.remove(name) else {
            return false;
        };
        for function in &library.functions {
            self.by_function.remove(&function.name.to_ascii_lowercase());
        }
        true
    }

    /// Adds libraries. The error is the reply's text; then nothing has changed.
    pub fn add(&mut self, new: Vec<Library>, policy: Policy) -> Result<(), String> {
        self.join_all(new.into_iter().map(Arc::new).collect(), policy)
    }

    /// Adds all libraries of `other`. The error is the reply's text; then nothing has changed.
    pub fn join(&mut self, other: Libraries, policy: Policy) -> Result<(), String> {
        self.join_all(other.by_name.into_values().collect(), policy)
    }

    fn join_all(&mut self, new: Vec<Arc<Library>>, policy: Policy) -> Result<(), String> {
        self.check(&new, policy)?;
        if policy == Policy::Flush {
            *self = Libraries::default();
        }
        for library in &new {
            self.remove(&library.name);
        }
        for library in new {
            for (index, function) in library.functions.iter().enumerate() {
                let name = function.name.to_ascii_lowercase();
                self.by_function.insert(name, (library.clone(), index));
            }
            self.by_name.insert(library.name.clone(), library);
        }
        Ok(())
    }

    /// Whether the names of the new libraries and of their functions are free.
    fn check(&self, new: &[Arc<Library>], policy: Policy) -> Result<(), String> {
        let exists = |library: &&Arc<Library>| self.by_name.contains_key(&library.name);
        if let (Policy::Append, Some(library)) = (policy, new.iter().find(exists)) {
            return Err(format!("ERR Library {} already exists", library.name));
        }
        let replaced: HashSet<&String> = new.iter().map(|library| &library.name).collect();
        let stays =
            |library: &Arc<Library>| policy != Policy::Flush && !replaced.contains(&library.name);
        let mut added = HashSet::new();
        for function in new.iter().flat_map(|library| &library.functions) {
            let name = &function.name;
            let is_taken = self.with_function(name.as_bytes()).is_some_and(stays);
            if is_taken || !added.insert(name.to_ascii_lowercase()) {
                return Err(format!("ERR Function {name} already exists"));
            }
        }
        Ok(())
    }

    /// Approximate memory for code and descriptions, in bytes.
    pub fn bytes(&self) -> usize {
        const OVERHEAD: usize = size_of::<Library>() + size_of::<Function>();
        self.iter()
            .map(|library| {
                library.code.len() + library.name.len() + OVERHEAD * library.functions.len()
            })
            .sum()
    }
}

/// The libraries of a node; readers take a snapshot.
#[derive(Default)]
pub struct Registry {
    libraries: ArcSwap<Libraries>,
    /// Counts the replacements.
    generation: AtomicU64,
}

impl Registry {
    pub fn snapshot(&self) -> Arc<Libraries> {
        self.libraries.load_full()
    }

    /// Replaces all libraries. The caller has all slots locked, or no client is served yet.
    pub fn replace(&self, libraries: Libraries) {
        let old = self.libraries.swap(Arc::new(libraries));
        self.generation.fetch_add(1, Ordering::Release);
        drop(old);
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }
}

/// Returns the libraries for the time of one request. Unlike [`Registry::snapshot`], this writes no memory that other threads use.
pub fn current_libraries(registry: &Registry) -> impl Deref<Target = Arc<Libraries>> + use<> {
    registry.libraries.load()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn library(name: &str, functions: &[&str]) -> Library {
        let functions = functions.iter().map(|name| Function {
            name: (*name).to_owned(),
            description: None,
            flags: ScriptFlags::default(),
        });
        Library {
            name: name.to_owned(),
            code: Box::default(),
            functions: functions.collect(),
            has_variables: false,
        }
    }

    #[test]
    fn libraries_collide_by_name_and_by_function() {
        let mut all = Libraries::default();
        all.add(vec![library("a", &["f", "g"])], Policy::Append)
            .unwrap();
        let again = all.add(vec![library("a", &["h"])], Policy::Append);
        assert_eq!(again, Err("ERR Library a already exists".to_owned()));
        let other = all.add(vec![library("b", &["g"])], Policy::Replace);
        assert_eq!(other, Err("ERR Function g already exists".to_owned()));
        assert_eq!((all.len(), all.functions()), (1, 2));
        all.add(vec![library("a", &["h"])], Policy::Replace)
            .unwrap();
        assert!(all.with_function(b"f").is_none() && all.with_function(b"h").is_some());
        all.add(vec![library("b", &["g"])], Policy::Flush).unwrap();
        assert!(all.library("a").is_none() && all.remove("b") && all.functions() == 0);
    }
}
