//! Which interpreter runs a script or a function.
//!
//! As in Redis, scripts (EVAL) and functions (FCALL) have separate interpreters. Here each thread has its own two,
//! created when first needed. A thread compiles a script when it first runs it, and loads a library when it first
//! calls one of its functions.
//!
//! That does not work for a library that has [variables](super::variables), as each thread would have its own copy of
//! them. All such libraries are loaded in one further interpreter, which the threads use in turn ([`CommonEngine`]).

use super::compiled::{Compiled, Scripts};
use super::engine::{Engine, Finished, Given, Mode};
use super::error::ScriptError;
use super::functions::{Function, Library, Registry};
use super::host::Host;
use super::running::{Began, Present, Running};
use super::source::{self, Sha, Source, sha1_hex};
use super::stack::Kept;
use super::{Shared, shebang, variables};
use hashbrown::HashMap;
use parking_lot::{ReentrantMutex, ReentrantMutexGuard};
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time limit for a library to register its functions, when a client loads it.
const LOAD_TIME_MAX: Duration = Duration::from_millis(500);

/// The interpreters of one thread.
#[derive(Default)]
pub struct Engines {
    eval: RefCell<Option<Rc<EvalEngine>>>,
    functions: OnceCell<FunctionEngine>,
    began: OnceCell<Arc<Began>>,
}

/// A compiled script, with the engine that compiled it.
pub struct Script {
    eval: Rc<EvalEngine>,
    compiled: Rc<Compiled>,
}

impl std::ops::Deref for Script {
    type Target = Compiled;

    fn deref(&self) -> &Compiled {
        &self.compiled
    }
}

impl Engines {
    fn eval(&self, shared: &Shared) -> Result<Rc<EvalEngine>, ScriptError> {
        let generation = shared.sources.generation();
        let mut eval = self.eval.borrow_mut();
        if let Some(eval) = eval.as_ref().filter(|eval| eval.generation == generation) {
            return Ok(eval.clone());
        }
        let new = Rc::new(EvalEngine {
            engine: Engine::new(Mode::Eval, shared)?,
            scripts: RefCell::default(),
            generation,
        });
        Ok(eval.insert(new).clone())
    }

    /// The script with this text, for EVAL. Adds it to the node's cache if necessary. The error is the reply's text.
    pub fn script(&self, shared: &Shared, body: &[u8]) -> Result<Script, ScriptError> {
        self.script_of(shared, body, shared.dialect.eval_scripts_max)
    }

    /// Like `script`, for SCRIPT LOAD: the script is never evicted, even if EVAL cached it first.
    pub fn load_script(&self, shared: &Shared, body: &[u8]) -> Result<Script, ScriptError> {
        let script = self.script_of(shared, body, None)?;
        if script.source().is_evictable() {
            // A new source, in case the old one is being evicted.
            let source = Arc::new(Source::new(body)?);
            shared.sources.insert(script.sha(), source);
        }
        Ok(script)
    }

    fn script_of(
        &self,
        shared: &Shared,
        body: &[u8],
        evictable_max: Option<usize>,
    ) -> Result<Script, ScriptError> {
        // As long as the engine is current, the node's cache has all scripts that the engine finds.
        let eval = self.eval(shared)?;
        let known = eval.scripts.borrow().with_text(body).cloned();
        if let Some(compiled) = known {
            return Ok(Script { eval, compiled });
        }
        let sha = sha1_hex(body);
        let compiled = match shared.sources.get(&sha) {
            Some(source) => eval.compile(sha, source, |known| known)?,
            None => {
                shebang::check_engine(body, shared.dialect)?;
                let cache = |new| shared.sources.add(sha, new, evictable_max);
                eval.compile(sha, Arc::new(Source::new(body)?), cache)?
            }
        };
        Ok(Script { eval, compiled })
    }

    /// The script with this SHA1 in the node's cache, if there is one.
    pub fn script_named(&self, shared: &Shared, sha: &[u8]) -> Result<Option<Script>, ScriptError> {
        let Some(sha) = source::lower(sha) else {
            return Ok(None);
        };
        let eval = self.eval(shared)?;
        let known = eval.scripts.borrow().with_sha(&sha).cloned();
        if let Some(compiled) = known {
            return Ok(Some(Script { eval, compiled }));
        }
        let Some(source) = shared.sources.get(&sha) else {
            return Ok(None);
        };
        let compiled = eval.compile(sha, source, |known| known)?;
        Ok(Some(Script { eval, compiled }))
    }

    /// Runs a script.
    pub fn run_script(
        &self,
        shared: &Shared,
        script: &Script,
        given: Given<'_>,
        host: &mut (dyn Host + '_),
    ) -> Finished {
        let Script { eval, compiled } = script;
        shared.sources.note_use(compiled.source());
        eval.engine
            .run(&compiled.function, compiled.name(), given, host)
    }

    /// Loads a library; returns the functions that it registers. The error is the reply's text.
    pub fn load_library(
        &self,
        shared: &Shared,
        code: &[u8],
        is_bounded: bool,
    ) -> Result<Library, ScriptError> {
        let (name, script) = shebang::of_library(code)?;
        let engine = &FunctionEngine::of(&self.functions, shared)?.engine;
        let until = is_bounded.then(|| Instant::now() + LOAD_TIME_MAX);
        let chunk = engine.compile_library(script)?;
        // This run only finds the functions. The library is loaded again where it is called.
        let registered = engine.load(&chunk, until)?.into_iter();
        let functions: Vec<_> = registered.map(|one| one.function).collect();
        if functions.is_empty() {
            return Err("ERR No functions registered".to_owned().into());
        }
        Ok(Library {
            name,
            code: code.into(),
            functions,
            has_variables: variables::may_have_variables(&engine.dump(&chunk)),
        })
    }

    /// Calls a function of a library. If the library has variables, the caller must hold [`CommonEngine::lock`] until
    /// it has written the result, which may be one of those variables.
    pub fn run_function(
        &self,
        shared: &Shared,
        library: &Arc<Library>,
        function: &Function,
        given: Given<'_>,
        host: &mut (dyn Host + '_),
    ) -> Result<Finished, ScriptError> {
        let common = library.has_variables.then(|| shared.common.lock());
        let place = common.as_ref().map_or(&self.functions, |common| &*common.0);
        let functions = FunctionEngine::of(place, shared)?;
        functions.drop_replaced(&shared.functions);
        functions.run(library, &function.name, given, host)
    }

    /// Shows other threads that this one runs a script, until the result is dropped.
    pub fn begin(&self, running: &Running, now: Instant) -> Present<'_> {
        running.begin(self.began.get_or_init(|| running.add_thread()), now)
    }
}

/// An interpreter for scripts, with the scripts that it has compiled.
struct EvalEngine {
    engine: Engine,
    scripts: RefCell<Scripts>,
    /// The generation of the node's script cache when the interpreter was created.
    generation: u64,
}

impl EvalEngine {
    /// Compiles a script. If that succeeds, `cache` returns the source as the node's cache has it.
    fn compile(
        &self,
        sha: Sha,
        source: Arc<Source>,
        cache: impl FnOnce(Arc<Source>) -> Arc<Source>,
    ) -> Result<Rc<Compiled>, ScriptError> {
        let mut scripts = self.scripts.borrow_mut();
        if scripts.is_full() {
            // The node's cache keeps their texts. Those still in use are compiled again.
            *scripts = Scripts::default();
            self.engine.free_dropped();
        } else {
            scripts.sweep();
        }
        let function = self.engine.compile(source.code())?;
        let compiled = Rc::new(Compiled::new(sha, cache(source), function));
        scripts.insert(&compiled);
        Ok(compiled)
    }
}

/// The interpreter for all libraries that have variables.
///
/// A thread that calls one of their functions has the keyspace's right of way, which only one thread has at a time. So
/// it does not have to wait for this lock.
#[derive(Default)]
pub struct CommonEngine(ReentrantMutex<OnceCell<FunctionEngine>>);

/// Holds the lock of the [`CommonEngine`].
pub struct CommonGuard<'a>(ReentrantMutexGuard<'a, OnceCell<FunctionEngine>>);

impl CommonEngine {
    /// Locks it. A thread may do so repeatedly.
    pub fn lock(&self) -> CommonGuard<'_> {
        CommonGuard(self.0.lock())
    }

    /// Frees the variables of libraries that no longer exist. If a function is running, the next function call frees
    /// them.
    pub(super) fn drop_replaced(&self, registry: &Registry) {
        if let Some(functions) = self.0.try_lock().as_deref().and_then(OnceCell::get) {
            functions.drop_replaced(registry);
        }
    }
}

/// An interpreter for functions, with the libraries that it has loaded.
struct FunctionEngine {
    engine: Engine,
    /// By the library's name.
    loaded: RefCell<HashMap<String, Loaded>>,
    /// The registry's generation when `loaded` was last compared with the registry.
    generation: Cell<u64>,
}

struct Loaded {
    library: Arc<Library>,
    /// By the function's name.
    callbacks: HashMap<String, Kept>,
}

impl FunctionEngine {
    /// The interpreter in `place`. Creates it if necessary.
    fn of<'p>(
        place: &'p OnceCell<FunctionEngine>,
        shared: &Shared,
    ) -> Result<&'p FunctionEngine, ScriptError> {
        if let Some(functions) = place.get() {
            return Ok(functions);
        }
        let engine = Engine::new(Mode::Functions, shared)?;
        Ok(place.get_or_init(|| FunctionEngine {
            engine,
            loaded: RefCell::default(),
            generation: Cell::new(0),
        }))
    }

    fn drop_replaced(&self, registry: &Registry) {
        let generation = registry.generation();
        if self.generation.replace(generation) != generation {
            let libraries = registry.snapshot();
            self.retain(|library| {
                let current = libraries.library(&library.name);
                current.is_some_and(|current| Arc::ptr_eq(current, library))
            });
        }
    }

    fn retain(&self, is_current: impl Fn(&Arc<Library>) -> bool) {
        let mut loaded = self.loaded.borrow_mut();
        let before = loaded.len();
        loaded.retain(|_, loaded| is_current(&loaded.library));
        if loaded.len() < before {
            self.engine.free_dropped();
        }
    }

    fn run(
        &self,
        library: &Arc<Library>,
        name: &str,
        given: Given<'_>,
        host: &mut (dyn Host + '_),
    ) -> Result<Finished, ScriptError> {
        loop {
            let loaded = self.loaded.borrow();
            match loaded.get(&library.name) {
                Some(found) if Arc::ptr_eq(&found.library, library) => {
                    let callback = found.callbacks.get(name);
                    let callback = callback.ok_or_else(|| "ERR Function not found".to_owned())?;
                    return Ok(self.engine.run(callback, name, given, host));
                }
                _ => drop(loaded),
            }
            self.load(library)?;
        }
    }

    fn load(&self, library: &Arc<Library>) -> Result<(), ScriptError> {
        let (_, script) = shebang::of_library(&library.code)?;
        let chunk = self.engine.compile_library(script)?;
        let registered = self.engine.load(&chunk, None)?.into_iter();
        let loaded = Loaded {
            library: library.clone(),
            callbacks: registered
                .map(|one| (one.function.name, one.callback))
                .collect(),
        };
        self.loaded
            .borrow_mut()
            .insert(library.name.clone(), loaded);
        Ok(())
    }
}
