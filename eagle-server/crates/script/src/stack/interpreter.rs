//! A Lua state with its allocator, and the values that are kept in its registry.

use super::error::{Error, Raised, Result};
use super::heap::Heap;
use super::values::{Stack, Value};
use super::{calls, catching, natives};
use crate::state::InterpreterState;
use mlua_sys::{self as ffi, LUA_REGISTRYINDEX, lua_State};
use parking_lot::ReentrantMutex;
use std::any::Any;
use std::cell::{Cell, OnceCell, RefCell};
use std::ffi::{c_int, c_void};
use std::ptr::{self, NonNull};
use std::sync::{Arc, Weak};

/// How often an interpreter can be entered at once. Only test suites let a script run another one.
const ENTRIES_MAX: usize = 3;

/// The indexes in Lua's registry. All below [`slot::KEPT`] are filled at the start, and so stay in the registry's array
/// part, where a store does not allocate.
pub(super) mod slot {
    use std::ffi::c_int;

    /// The C function of protected calls.
    pub const PERFORMER: c_int = 1;
    /// The value of [`Raised::Thrown`](super::Raised::Thrown).
    pub const THROWN: c_int = 2;
    /// The first of Lua's own messages.
    pub const NO_MEMORY: c_int = 3;
    /// The first of the Lua threads besides the main one.
    pub const THREADS: c_int = 8;
    /// The first [`Held`](super::Held).
    pub const HELD: c_int = 12;
    /// The first [`Kept`](super::Kept).
    pub const KEPT: c_int = 33;
}

/// The values that every interpreter holds, so that they are found without hashing.
#[derive(Clone, Copy)]
pub(crate) enum Held {
    /// The real table of globals.
    Globals,
    /// The metatable of its face.
    GlobalsMeta,
    /// The globals while a library is being loaded.
    LoadingGlobals,
    /// The real table behind each face.
    Reals,
    /// The result of `getmetatable` for each face.
    Metas,
    /// The read-only metatable with which cjson marks the arrays that it has decoded.
    ArrayMeta,
    /// The outermost error handler.
    Handler,
    // The rest are the strings of `Held::NAMES`.
    Keys,
    Argv,
    Err,
    Counted,
    Ok,
    Double,
    BigNumber,
    Verbatim,
    Map,
    Set,
}

impl Held {
    const NAMES: [(Held, &str); 10] = [
        (Held::Keys, "KEYS"),
        (Held::Argv, "ARGV"),
        (Held::Err, "err"),
        (Held::Counted, "ignore_error_stats_update"),
        (Held::Ok, "ok"),
        (Held::Double, "double"),
        (Held::BigNumber, "big_number"),
        (Held::Verbatim, "verbatim_string"),
        (Held::Map, "map"),
        (Held::Set, "set"),
    ];

    fn slot(self) -> c_int {
        slot::HELD + self as c_int
    }
}

/// Everything of an interpreter that lives outside Lua. Lua has its address as the allocator's argument.
pub(super) struct Machine {
    pub(super) heap: Heap,
    pub(super) state: InterpreterState,
    /// A Lua thread for each entry, the main one first. The last one has no entry, and lends its stack for short errands.
    threads: Cell<[*mut lua_State; ENTRIES_MAX + 1]>,
    entries: Cell<usize>,
    /// Counts the operations that may have changed a table, or replaced one on a stack.
    pub(super) writes: Cell<u64>,
    /// Set if the script must end, whatever errors it catches.
    pub(super) stopped: RefCell<Option<Raised>>,
    /// A panic that waits until Lua has returned.
    pub(super) panic: Cell<Option<Box<dyn Any + Send>>>,
    /// Slots of dropped [`Kept`] values.
    free_slots: RefCell<Vec<c_int>>,
    next_slot: Cell<c_int>,
    owner: OnceCell<Weak<ReentrantMutex<Owner>>>,
}

impl Machine {
    /// # Safety
    /// `l` is a thread of an [`Interpreter`] that is locked, and that outlives `'a`.
    #[inline]
    pub(super) unsafe fn of<'a>(l: *mut lua_State) -> &'a Machine {
        let mut machine = ptr::null_mut();
        // SAFETY: the state was created with the address of its machine.
        unsafe {
            ffi::lua_getallocf(l, &mut machine);
            &*machine.cast()
        }
    }

    /// Lets the hook of the interpreter's own threads run after each `steps` instructions.
    pub(super) fn set_hooks(&self, steps: c_int) {
        for thread in self.threads.get() {
            // SAFETY: the registry keeps the threads alive.
            unsafe { natives::set_hook(thread, steps) };
        }
    }

    /// Stores `false` in a slot that exists.
    pub(super) fn clear_slot(&self, slot: c_int) {
        let errands = self.threads.get()[ENTRIES_MAX];
        // SAFETY: this thread's stack is empty and has room. A store at an existing key does not allocate.
        unsafe {
            ffi::lua_pushboolean(errands, 0);
            ffi::lua_rawseti_(errands, LUA_REGISTRYINDEX, slot);
        }
    }
}

unsafe extern "C" fn allocate(
    machine: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    // SAFETY: the machine outlives the state, and Lua 5.1 passes each block with its size, and null with 0.
    unsafe {
        let heap = &(*machine.cast::<Machine>()).heap;
        heap.resize(block.cast(), old, new).cast()
    }
}

/// Owns a machine and its Lua state.
struct Owner(NonNull<Machine>);

// SAFETY: neither Lua nor the heap is bound to a thread, and the machine's other fields are `Send`.
unsafe impl Send for Owner where InterpreterState: Send {}

impl Owner {
    fn machine(&self) -> &Machine {
        // SAFETY: it lives until the owner is dropped.
        unsafe { self.0.as_ref() }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let main = self.machine().threads.get()[0];
        // SAFETY: nothing else refers to the state or the machine. Closing runs no code, as there are no finalizers.
        unsafe {
            if !main.is_null() {
                ffi::lua_close(main);
            }
            drop(Box::from_raw(self.0.as_ptr()));
        }
    }
}

/// A Lua state with the libraries `base`, `table`, `string` and `math`.
pub(crate) struct Interpreter(Arc<ReentrantMutex<Owner>>);

impl Interpreter {
    /// An interpreter that uses at most `limit` bytes.
    pub(crate) fn new(state: InterpreterState, limit: usize) -> Result<Interpreter> {
        let machine = NonNull::from(Box::leak(Box::new(Machine {
            heap: Heap::new(limit),
            state,
            threads: Cell::new([ptr::null_mut(); _]),
            entries: Cell::new(0),
            writes: Cell::new(0),
            stopped: RefCell::default(),
            panic: Cell::new(None),
            free_slots: RefCell::default(),
            next_slot: Cell::new(slot::KEPT),
            owner: OnceCell::new(),
        })));
        let owner = Owner(machine);
        // SAFETY: the owner keeps the machine until the state is closed. Both calls catch their errors.
        let is_open = unsafe {
            let main = ffi::lua_newstate(allocate, machine.as_ptr().cast());
            owner.machine().threads.set([main; _]);
            !main.is_null() && ffi::lua_cpcall(main, open, ptr::null_mut()) == 0
        };
        if !is_open {
            return Err(Error::new(Raised::Memory));
        }
        owner.machine().set_hooks(natives::STEPS);
        Ok(Interpreter(Arc::new_cyclic(|weak| {
            owner.machine().owner.get_or_init(|| weak.clone());
            ReentrantMutex::new(owner)
        })))
    }

    /// Runs `body` with an empty stack. A script that was stopped counts as stopped until `body` ends.
    #[inline]
    pub(crate) fn enter<T>(&self, body: impl FnOnce(&mut Stack<'_>) -> Result<T>) -> Result<T> {
        let owner = self.0.lock();
        let machine = owner.machine();
        let entries = machine.entries.get();
        if entries == ENTRIES_MAX {
            return Err(Raised::overflow());
        }
        machine.entries.set(entries + 1);
        let entry = Entry(machine, machine.threads.get()[entries]);
        // SAFETY: the interpreter is locked, and this thread is idle. Its empty frame has Lua's minimum of room.
        body(&mut unsafe { Stack::new(entry.1, machine, 0, false) })
    }
}

/// Ends an entry, also after a panic.
struct Entry<'a>(&'a Machine, *mut lua_State);

impl Drop for Entry<'_> {
    #[inline]
    fn drop(&mut self) {
        let Entry(machine, thread) = *self;
        // SAFETY: the entry's `Stack` is gone, and all its calls have returned.
        unsafe { ffi::lua_settop(thread, 0) };
        machine.entries.set(machine.entries.get() - 1);
        if machine.entries.get() == 0 && machine.stopped.borrow().is_some() {
            machine.stopped.take();
            machine.set_hooks(natives::STEPS);
        }
    }
}

/// Fills a new state. Runs in a protected call.
unsafe extern "C-unwind" fn open(l: *mut lua_State) -> c_int {
    /// Lua creates these strings where it cannot handle a lack of memory. So they always exist.
    const MESSAGES: [&str; 4] = [
        super::NOT_ENOUGH_MEMORY,
        "error in error handling",
        "C stack overflow",
        "cannot resume non-suspended coroutine",
    ];
    // SAFETY: at most two values are on the stack, and nothing here has a destructor.
    unsafe {
        let store_string = |slot, text: &str| {
            ffi::lua_pushlstring_(l, text.as_ptr().cast(), text.len());
            ffi::lua_rawseti_(l, LUA_REGISTRYINDEX, slot);
        };
        ffi::lua_settop(l, 0);
        for slot in 1..slot::KEPT {
            ffi::lua_pushboolean(l, 0);
            ffi::lua_rawseti_(l, LUA_REGISTRYINDEX, slot);
        }
        for (slot, text) in (slot::NO_MEMORY..).zip(&MESSAGES) {
            store_string(slot, text);
        }
        for (held, text) in &Held::NAMES {
            store_string(held.slot(), text);
        }
        ffi::lua_pushcfunction(l, calls::perform);
        ffi::lua_rawseti_(l, LUA_REGISTRYINDEX, slot::PERFORMER);
        ffi::lua_pushvalue(l, ffi::LUA_GLOBALSINDEX);
        ffi::lua_rawseti_(l, LUA_REGISTRYINDEX, Held::Globals.slot());
        let mut threads = [l; ENTRIES_MAX + 1];
        for (slot, thread) in (slot::THREADS..).zip(&mut threads[1..]) {
            *thread = ffi::lua_newthread(l);
            ffi::lua_rawseti_(l, LUA_REGISTRYINDEX, slot);
        }
        Machine::of(l).threads.set(threads);
        for library in &[
            ffi::luaopen_base,
            ffi::luaopen_table,
            ffi::luaopen_string,
            ffi::luaopen_math,
        ] {
            ffi::lua_pushcfunction(l, *library);
            ffi::lua_call(l, 0, 0);
        }
        // The first creates userdata with finalizers, and the others load compiled code.
        for name in &[c"newproxy", c"dofile", c"loadfile", c"load"] {
            ffi::lua_pushnil(l);
            ffi::lua_setglobal(l, name.as_ptr());
        }
        ffi::lua_register(l, c"pcall".as_ptr(), catching::pcall);
        ffi::lua_register(l, c"xpcall".as_ptr(), catching::xpcall);
    }
    0
}

/// A Lua value that Rust holds. It keeps its interpreter alive.
pub(crate) struct Kept {
    interpreter: Interpreter,
    slot: c_int,
}

impl Kept {
    pub(crate) fn interpreter(&self) -> &Interpreter {
        &self.interpreter
    }
}

impl std::fmt::Debug for Kept {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Kept").field(&self.slot).finish()
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        let owner = self.interpreter.0.lock();
        owner.machine().clear_slot(self.slot);
        owner.machine().free_slots.borrow_mut().push(self.slot);
    }
}

impl<'a> Stack<'a> {
    #[inline]
    pub(crate) fn state(&self) -> &'a InterpreterState {
        &self.machine.state
    }

    #[inline]
    pub(super) fn push_slot(&mut self, slot: c_int) -> Result<()> {
        // SAFETY: the registry is a table, and a raw read does not raise.
        self.push_with(|l| unsafe { ffi::lua_rawgeti_(l, LUA_REGISTRYINDEX, slot) })
    }

    /// Pops a value other than nil into a slot.
    #[inline]
    fn store(&mut self, slot: c_int) -> Result<()> {
        assert!(self.value(self.top()) != Value::Nil);
        // SAFETY: it pops one value, and raises only for a lack of memory.
        unsafe { self.allocating(0, 1, 0, |l| ffi::lua_rawseti_(l, LUA_REGISTRYINDEX, slot)) }
    }

    #[inline]
    pub(crate) fn push_held(&mut self, held: Held) -> Result<()> {
        self.push_slot(held.slot())
    }

    /// Pops a value other than nil, and holds it.
    pub(crate) fn hold(&mut self, held: Held) -> Result<()> {
        self.store(held.slot())
    }

    /// Pushes a value that this interpreter has kept.
    #[inline]
    pub(crate) fn push_kept(&mut self, kept: &Kept) -> Result<()> {
        let owner = self.machine.owner.get().map(Weak::as_ptr);
        assert!(owner == Some(Arc::as_ptr(&kept.interpreter.0)));
        self.push_slot(kept.slot)
    }

    /// Pops a value other than nil, and keeps it.
    pub(crate) fn keep(&mut self) -> Result<Kept> {
        let machine = self.machine;
        let free = machine.free_slots.borrow().last().copied();
        let slot = free.unwrap_or(machine.next_slot.get());
        self.store(slot)?;
        if machine.free_slots.borrow_mut().pop().is_none() {
            machine.next_slot.set(slot + 1);
        }
        let owner = machine.owner.get().and_then(Weak::upgrade);
        let interpreter = Interpreter(owner.expect("it is entered"));
        Ok(Kept { interpreter, slot })
    }

    /// Pops a table, and makes it the globals of all code that is loaded from now on.
    pub(crate) fn set_globals(&mut self) -> Result<()> {
        let table = self.table_index(self.top());
        assert!(self.machine.entries.get() == 1 && self.l == self.machine.threads.get()[0]);
        self.reserve(1)?;
        for thread in self.machine.threads.get() {
            // SAFETY: there is room for the copy here, and on the other threads, which are idle. Nothing allocates.
            unsafe {
                ffi::lua_xpush(self.l, thread, table);
                ffi::lua_replace(thread, ffi::LUA_GLOBALSINDEX);
            }
        }
        self.pop(1);
        Ok(())
    }

    /// The bytes that Lua uses, with its garbage.
    #[inline]
    pub(crate) fn used_memory(&self) -> usize {
        self.machine.heap.used()
    }

    /// Whether more than half of the memory limit is in use.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.machine.heap.used() > self.machine.heap.limit() / 2
    }

    /// Frees all garbage, and returns the memory to the system's allocator.
    pub(crate) fn collect(&mut self) {
        // SAFETY: it leaves the stack alone. It fails only if the table of strings cannot shrink, after the sweep.
        let _ = unsafe { self.allocating(0, 0, 0, |l| _ = ffi::lua_gc(l, ffi::LUA_GCCOLLECT, 0)) };
        self.machine.heap.give_back();
    }

    /// Runs at most `steps` steps of the collector, and returns whether they have ended a cycle. If so, Lua begins its
    /// next one when the memory in use has grown to `pause` percent.
    pub(crate) fn collect_some(&mut self, steps: c_int, pause: c_int) -> bool {
        let is_done = Cell::new(false);
        // SAFETY: these leave the stack alone, and only the step can fail, for a lack of memory.
        unsafe {
            let usual = ffi::lua_gc(self.l, ffi::LUA_GCSETPAUSE, pause);
            let step = |l| is_done.set(ffi::lua_gc(l, ffi::LUA_GCSTEP, steps) != 0);
            let _ = self.allocating(0, 0, 0, step);
            ffi::lua_gc(self.l, ffi::LUA_GCSETPAUSE, usual);
        }
        is_done.get()
    }
}
