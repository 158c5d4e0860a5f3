//! The data types that Redis has in modules: how their values are written to files and read from them.
//!
//! This layer does not know these types. The server [registers](register) them once from its table of types, before it
//! reads or writes a value. A value of a module type that is not registered is refused by name.

use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use eagle_core::store::{KeyInfo, StoreError, ValueType, View};

use super::module_fields::{FieldWriter, LoadFault, Loader};
use super::{Format, Lack, module};
pub use crate::pieces::Budget;

/// Appends the fields of the next piece of the value at a database and key. Returns whether that was the last piece.
pub type Save = Box<
    dyn FnMut(&mut FieldWriter<'_>, &View<'_>, u8, &[u8], &mut Budget) -> Result<bool, StoreError>
        + Send,
>;

/// Like [`Save`], but appends the requests that create the piece.
pub type Rewrite = Box<
    dyn FnMut(&mut Vec<u8>, &View<'_>, u8, &[u8], &mut Budget) -> Result<bool, StoreError> + Send,
>;

/// How the values of a type are written to RDB files, DUMP payloads and append-only files.
#[derive(Clone, Copy, Debug)]
pub enum Coding {
    /// In Redis's own formats for this type, which are implemented here and in `aof::requests`.
    Redis,
    /// As values of a module.
    Module(&'static Codec),
}

/// The functions that a Redis module registers for its type.
#[derive(Debug)]
pub struct Codec {
    /// The name in the module type ID: nine of the characters `A-Z a-z 0-9 - _`.
    pub name: &'static str,
    pub module: Module,
    /// Whether the module supports COPY.
    pub module_copies: bool,
    /// The latest version that is written, below 1024.
    pub version: u16,
    /// For a type that writes each value in the oldest version that holds it.
    pub older: Option<OlderVersions>,
    /// The versions that are read.
    pub reads: RangeInclusive<u16>,
    /// Begins to write a value as fields. The value does not change between two pieces, but its blocks may move.
    pub save: fn() -> Save,
    /// Reads a value of the given version, and stores it in at least one piece.
    pub load: fn(&mut Loader<'_>, u16) -> Result<(), LoadFault>,
    /// Begins to write a value as requests.
    pub rewrite: fn() -> Rewrite,
}

/// The versions of a type that older releases of its module read.
#[derive(Debug)]
pub struct OlderVersions {
    /// The version in which the value at a database and key is written.
    pub of_value: fn(&View<'_>, u8, &[u8]) -> Result<u16, StoreError>,
    /// The first release of the module that reads a version, as in MODULE LIST.
    pub first_reader: fn(u16) -> u32,
}

impl Codec {
    /// The version in which the value at `key` is written.
    pub fn version_of(&self, view: &View<'_>, db: u8, key: &[u8]) -> Result<u16, StoreError> {
        let older = self.older.as_ref();
        older.map_or(Ok(self.version), |older| (older.of_value)(view, db, key))
    }

    /// The same for a value in `version`.
    pub fn value_head_in(&self, version: u16) -> Vec<u8> {
        let mut head = vec![module::VALUE];
        super::length::write(&mut head, module::id(self.name, version));
        head
    }
}

/// The module that has a type: its name and version in MODULE LIST.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Module {
    pub in_redis: (&'static str, u32),
    pub in_valkey: (&'static str, u32),
}

/// The value of `repl-modules`, and how often it has changed.
static AT_REPLICAS: Mutex<(String, u64)> = Mutex::new((String::new(), 0));

fn at_replicas() -> MutexGuard<'static, (String, u64)> {
    AT_REPLICAS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Notes the names of the modules that all Redis and Valkey replicas have, separated by spaces.
pub fn set_at_replicas(names: &str) {
    let mut known = at_replicas();
    if known.0 != names {
        *known = (names.to_owned(), known.1 + 1);
    }
}

/// How often [`set_at_replicas`] has changed the names.
pub fn changes_at_replicas() -> u64 {
    at_replicas().1
}

impl Module {
    pub fn is_called(self, name: &str) -> bool {
        name.eq_ignore_ascii_case(self.in_redis.0) || name.eq_ignore_ascii_case(self.in_valkey.0)
    }

    /// Whether it is among these names, which are separated by spaces.
    pub fn is_among(self, names: &str) -> bool {
        names.split(' ').any(|name| self.is_called(name))
    }
}

/// Some of the [`modules`], such as those that a Redis or Valkey has loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Modules(u32);

impl Modules {
    /// Those among these names, which are separated by spaces.
    pub fn named(names: &str) -> Modules {
        let found = registered().iter().enumerate();
        let found = found.filter(|(_, of)| of.codec.module.is_among(names));
        Modules(found.fold(0, |bits, (at, _)| bits | 1 << at))
    }

    /// Those that all Redis and Valkey replicas have, by `repl-modules`.
    pub fn declared() -> Modules {
        Modules::named(&at_replicas().0)
    }

    pub fn with(self, others: Modules) -> Modules {
        Modules(self.0 | others.0)
    }

    pub fn has(self, module: Module) -> bool {
        let at = registered().iter().position(|of| of.codec.module == module);
        at.is_some_and(|at| self.0 >> at & 1 != 0)
    }
}

/// A Redis or Valkey that gets data from this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recipient {
    pub format: Format,
    pub modules: Modules,
}

impl Recipient {
    /// A reader of `format` with the declared modules.
    pub fn of(format: Format) -> Recipient {
        Recipient {
            format,
            modules: Modules::declared(),
        }
    }
}

/// The modules of the registered types.
pub fn modules() -> Vec<Module> {
    let mut modules: Vec<_> = registered().iter().map(|of| of.codec.module).collect();
    modules.dedup();
    modules
}

/// Whether the module of this name is built in.
pub fn has_module(name: &str) -> bool {
    modules().iter().any(|module| module.is_called(name))
}

/// Whether a version of the module type of this name is built in.
pub(crate) fn has_type(name: &str) -> bool {
    registered().iter().any(|of| of.codec.name == name)
}

/// A registered type.
#[derive(Debug)]
pub struct ModuleType {
    pub id: ValueType,
    pub codec: &'static Codec,
    /// What a Redis or Valkey lacks of the type.
    pub lack: fn(Recipient) -> Option<Lack>,
}

static TYPES: OnceLock<Vec<ModuleType>> = OnceLock::new();

/// Registers all module types. Later calls have no effect.
pub fn register(types: impl FnOnce() -> Vec<ModuleType>) {
    TYPES.get_or_init(types);
}

fn registered() -> &'static [ModuleType] {
    TYPES.get().map_or(&[], Vec::as_slice)
}

impl ModuleType {
    /// The type of a key; `None` if it has one of Redis's own formats. Fails if the type is not registered.
    #[inline]
    pub fn of(entry: &KeyInfo<'_>) -> Result<Option<&'static ModuleType>, StoreError> {
        let id = entry.value_type();
        if id.kind().is_some() {
            return Ok(None);
        }
        let found = registered().iter().find(|known| known.id == id);
        found.map(Some).ok_or(StoreError::WrongType)
    }

    /// The type that reads values with this module type ID.
    pub(super) fn reading(module_id: u64) -> Option<&'static ModuleType> {
        let (name, version) = (module::name(module_id), module::version(module_id));
        let reads = |codec: &Codec| codec.name == name && codec.reads.contains(&version);
        registered().iter().find(|known| reads(known.codec))
    }

    /// The module type ID that is written before the value at `key`.
    pub(super) fn module_id(&self, view: &View<'_>, db: u8, key: &[u8]) -> Result<u64, StoreError> {
        Ok(module::id(
            self.codec.name,
            self.codec.version_of(view, db, key)?,
        ))
    }

    /// Why values of this type must be left out for a reader of `format`, if they must.
    pub fn lack_of(&self, format: Format) -> Option<Lack> {
        format
            .is_limit
            .then(|| (self.lack)(Recipient::of(format)))?
    }
}
