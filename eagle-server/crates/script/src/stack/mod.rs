//! Lua's C interface behind a safe one. This is the only folder of the server with `unsafe` code.
//!
//! ```text
//!   interpreter  owns a Lua state; values kept outside the stack      heap      its allocator, with the memory limit
//!   values       the stack of one call: reading and pushing           tables    reading and writing tables
//!   calls        calls from Rust to Lua: loading, running, frames     natives   calls from Lua to Rust; the hook
//!   catching     `pcall` and `xpcall`                                 error     errors as Rust values
//!   lua/         builds Lua, with shorter paths for its common cases, and hashes of whole strings
//! ```
//!
//! # Why it is sound
//!
//! **No Lua error crosses a Rust frame that owns anything.** Lua raises errors by `longjmp`, which runs no destructor.
//! Each method of [`Stack`] therefore returns normally, in one of three ways:
//!
//! 1. It calls only functions that cannot raise, after it has checked types and keys: raw access, no metamethods.
//! 2. It allocates, and the allocator cannot refuse. The allocator refuses only at the memory limit, and one operation
//!    needs less than eight times the memory in use plus its own bytes (see `Heap::is_roomy`). A step of the collector
//!    runs no code, because no userdata exists, and so no finalizer.
//! 3. It runs in a protected call: whatever may run a script's code, and allocations when the heap is not roomy.
//!
//! A Rust function fails by returning an [`Error`]. The function that Lua has called raises it after everything is
//! dropped. So `longjmp` crosses only the `extern` functions of this folder and the closures of protected calls, which
//! hold pointers and numbers.
//!
//! **No panic crosses a C frame.** Each call from Lua to Rust catches panics. The payload is put aside and the script is
//! stopped: the hook then raises an error at every instruction, so that catching it does not help. The panic resumes
//! when the protected call has returned to Rust. The allocator does not panic.
//!
//! **The stack never overflows.** A [`Stack`] knows its height and its room, asks Lua for more before a push, and checks
//! each index. `lua_checkstack` of the vendored Lua reports a lack of memory and does not raise it.
//!
//! **Borrowed strings stay alive.** Lua does not move a string, nor free one that is on a stack. A value that was read
//! borrows the `Stack`, so nothing can be popped meanwhile. Arguments are borrowed for the whole call: they are never
//! popped, and a string among them is never replaced.
//!
//! **One `Stack` owns one frame.** A lock keeps other threads out. If the server enters an interpreter again while a
//! script calls it, the inner `Stack` is that of another Lua thread.
//!
//! **Scripts are source text.** Lua does not verify compiled code. [`Stack::load`] refuses it, and so does the sandbox's
//! `loadstring`.
//!
//! **The changes to Lua keep its invariants.** The functions of `lua/shortcuts.h` neither allocate nor raise an error. They write only to
//! slots that already exist, and then call the collector's write barrier, as Lua's own code does. `lua/hashes.h` changes the
//! hash of a string only while no table has it as a key, and the interpreter's list of strings keeps it at the place of its first hash.

#![allow(unsafe_code)]

mod calls;
mod catching;
mod error;
mod heap;
mod interpreter;
mod natives;
mod tables;
mod values;

pub(crate) use calls::Frame;
pub(crate) use error::{Error, NOT_ENOUGH_MEMORY, Raised, Result};
pub(crate) use interpreter::{Held, Interpreter, Kept};
pub(crate) use natives::{Guard, Native};
pub(crate) use values::{Stack, Value};
