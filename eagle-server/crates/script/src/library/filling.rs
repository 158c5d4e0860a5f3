//! Fills the tables of decoded data with few reallocations.
//!
//! Lua rebuilds a table at its 1st, 2nd, 3rd, 5th, 9th element and so on. Here the first elements wait on the stack, so
//! that the table can be created with its size. Scripts can see a table's layout, in the order of `pairs` and in the
//! length of an array with holes. So a size is given only where the layout is the one that growing would have led to.

use super::super::stack::{Result, Stack, Value};

/// Values wait only while the stack is lower than this, so that deep data finds room.
const WAITING_TOP_MAX: usize = 500;

/// An array whose elements are pushed one by one. Until the table exists, they stay on the stack from `at` on.
pub(super) struct Array {
    at: usize,
    len: i32,
    exists: bool,
}

impl Array {
    #[inline]
    pub(super) fn new(stack: &Stack<'_>) -> Array {
        Array {
            at: stack.top() + 1,
            len: 0,
            exists: false,
        }
    }

    /// Takes the top value as the next element.
    #[inline]
    pub(super) fn add(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        self.len += 1;
        if self.exists {
            stack.set_element(self.at, self.len)
        } else if stack.top() > WAITING_TOP_MAX {
            self.create(stack)
        } else {
            Ok(())
        }
    }

    /// Takes the nil on top as the next element.
    pub(super) fn add_nil(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        stack.pop(1);
        self.finish(stack)?;
        stack.push_nil()?;
        self.add(stack)
    }

    fn create(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        let size = match self.len as usize {
            0 => 0,
            len => len.next_power_of_two(),
        };
        stack.push_table(size, 0)?;
        stack.insert(self.at);
        self.exists = true;
        stack.set_elements(self.at)
    }

    /// Leaves the table on top.
    #[inline]
    pub(super) fn finish(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        match self.exists {
            true => Ok(()),
            false => self.create(stack),
        }
    }
}

/// A table whose keys and values are pushed pair by pair. Only its first pair can wait: from the third on, the layout
/// depends on the smaller tables before it.
pub(super) struct Map {
    at: usize,
    exists: bool,
}

impl Map {
    #[inline]
    pub(super) fn new(stack: &Stack<'_>) -> Map {
        Map {
            at: stack.top() + 1,
            exists: false,
        }
    }

    /// Takes the top value and the key below it.
    #[inline]
    pub(super) fn add(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        match self.exists {
            true => stack.set(self.at),
            false => self.add_early(stack),
        }
    }

    fn add_early(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        let (at, top) = (self.at, stack.top());
        let Value::String(key) = stack.value(top - 1) else {
            return self.create(stack, 0);
        };
        if top > at + 1 {
            let fields = if stack.value(at) == Value::String(key) {
                1
            } else {
                2
            };
            self.create(stack, fields)
        } else if top > WAITING_TOP_MAX || stack.is_nil(top) {
            self.create(stack, 1)
        } else {
            Ok(())
        }
    }

    /// Creates the table, and stores the pairs that wait, the first one first.
    fn create(&mut self, stack: &mut Stack<'_>, fields: u8) -> Result<()> {
        let at = self.at;
        stack.push_table(0, fields)?;
        stack.insert(at);
        self.exists = true;
        if stack.top() == at + 4 {
            stack.push_copy(at + 1)?;
            stack.push_copy(at + 2)?;
            stack.set(at)?;
        }
        if stack.top() > at {
            stack.set(at)?;
        }
        stack.truncate(at);
        Ok(())
    }

    /// Leaves the table on top.
    #[inline]
    pub(super) fn finish(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        match self.exists {
            true => Ok(()),
            false => self.create(stack, u8::from(stack.top() > self.at)),
        }
    }
}
