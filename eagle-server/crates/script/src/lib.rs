//! Scripting: Lua 5.1 as in Redis and Valkey, with interpreters for each thread.
//!
//! ```text
//!   shebang    flags in a script's first line          source      SHA1 -> script, shared by all threads
//!   sandbox    the globals that a script sees          functions   function libraries, also shared
//!   library/   cjson, cmsgpack, struct, bit, redis     running     slow scripts; killing them
//!   guards     checks before Lua's own functions       host        interface from scripts to the server
//!   reply      a command's reply as a Lua value        result      a script's result as a reply
//!   engine     an interpreter: compile, run            compiled    scripts compiled by an interpreter
//!   state      loading a library; the time limit       variables   whether a library keeps anything
//!   engines    which interpreter runs what             garbage     when an interpreter collects
//!   raise      errors, worded as in Redis              stack/      Lua's C interface behind a safe one
//! ```
//!
//! The interpreter is the standard one, with the shorter paths of `stack/lua/`. `sandbox` restricts it: the tables that scripts share are
//! read-only proxies of the real ones, only source text can be loaded as code, there are no finalizers, and C library functions that could
//! run forever or overflow the C stack are called only after a check.

#![deny(unsafe_code)]

mod compiled;
mod engine;
mod engines;
mod error;
mod functions;
mod garbage;
mod guards;
mod host;
mod library;
mod raise;
mod reply;
mod result;
mod running;
mod sandbox;
mod shebang;
mod source;
mod stack;
mod state;
#[cfg(test)]
mod tests;
mod variables;

use eagle_base::config::{Config, Differences};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

pub use engine::{Failure, Finished, Given, Returned};
pub use engines::{CommonEngine, CommonGuard, Engines, Script};
pub use error::ScriptError;
pub use functions::{Function, Libraries, Library, Policy, Registry, current_libraries};
pub use host::{Host, Refusal};
pub use result::ReplyErrors;
pub use running::{Busy, KillError, Present, Running, SlowScript};
pub use shebang::ScriptFlags;
pub use source::{Sha, Source, Sources, declared_flags, sha_text, sha1_hex};

/// The scripting state shared by all threads of a node.
pub struct Shared {
    /// The node's dialect, which never changes.
    dialect: &'static Differences,
    pub sources: Sources,
    pub functions: Registry,
    pub common: CommonEngine,
    pub running: Running,
    /// For test suites: scripts may call commands that are normally forbidden in them.
    pub unrestricted: AtomicBool,
    /// The memory used by all interpreters.
    pub memory: engine::Memory,
    json_of_scripts: Arc<library::NodeJson>,
    json_of_functions: Arc<library::NodeJson>,
}

impl Default for Shared {
    fn default() -> Shared {
        Shared::new(Config::default().dialect())
    }
}

impl Shared {
    /// No scripts and no libraries yet.
    pub fn new(dialect: &'static Differences) -> Shared {
        Shared {
            dialect,
            sources: Sources::default(),
            functions: Registry::default(),
            common: CommonEngine::default(),
            running: Running::default(),
            unrestricted: AtomicBool::default(),
            memory: engine::Memory::default(),
            json_of_scripts: Arc::default(),
            json_of_functions: Arc::default(),
        }
    }

    /// Replaces all libraries, and frees the variables of the removed ones. The caller has all slots locked, or no
    /// client is served yet.
    pub fn replace_libraries(&self, libraries: Libraries) {
        self.functions.replace(libraries);
        self.common.drop_replaced(&self.functions);
    }
}
