//! An error as a Rust value, and the Lua value that a script sees of it.

use super::interpreter::{Held, slot};
use super::values::Stack;

/// Lua's error when it runs out of memory.
pub(crate) const NOT_ENOUGH_MEMORY: &str = "not enough memory";

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Boxed, so that a result fits in registers.
pub(crate) type Error = Box<Raised>;

/// An error on its way to a script or its caller.
#[derive(Clone, Debug)]
pub(crate) enum Raised {
    /// As raised by C functions of Lua. The text includes the position.
    Text(Vec<u8>),
    /// As raised by functions of Redis.
    Table {
        /// Starts with the error code.
        err: Vec<u8>,
        /// Error statistics have counted it already.
        counted: bool,
    },
    /// The interpreter has reached its memory limit.
    Memory,
    /// Lua has raised a value, which waits in the registry.
    Thrown,
}

impl Raised {
    /// The stack has no room for another value.
    #[cold]
    pub(super) fn overflow() -> Error {
        Box::new(Raised::Text(b"stack overflow".to_vec()))
    }
}

impl std::fmt::Display for Raised {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Raised::Text(text) | Raised::Table { err: text, .. } => {
                f.write_str(&String::from_utf8_lossy(text))
            }
            Raised::Memory => f.write_str(NOT_ENOUGH_MEMORY),
            Raised::Thrown => f.write_str("error in Lua"),
        }
    }
}

impl Stack<'_> {
    /// Pushes the error table that `redis.pcall` returns.
    pub(crate) fn push_error_table(&mut self, err: &[u8], counted: bool) -> Result<()> {
        let table = self.push_table(0, 1)?;
        self.push_held(Held::Err)?;
        self.push_string(err)?;
        self.set(table)?;
        if counted {
            self.push_held(Held::Counted)?;
            self.push_boolean(true)?;
            self.set(table)?;
        }
        Ok(())
    }

    /// Replaces everything above the arguments by the error's value, or by Lua's error for a lack of memory.
    #[cold]
    pub(crate) fn leave_error(&mut self, error: &Raised) {
        self.clear();
        let pushed = match error {
            Raised::Text(text) => self.push_string(text),
            Raised::Table { err, counted } => self.push_error_table(err, *counted),
            Raised::Memory => self.push_slot(slot::NO_MEMORY),
            Raised::Thrown => self.take_thrown(),
        };
        if pushed.is_err() {
            self.clear();
            let pushed = self.push_slot(slot::NO_MEMORY);
            pushed.expect("a frame begins with room");
        }
    }
}
