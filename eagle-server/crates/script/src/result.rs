//! Converts the result of a script to a reply. No code of the script runs meanwhile.

use super::library::to_integer;
use super::stack::{Held, Kept, Result, Stack, Value};
use eagle_core::resp::{Deferred, Protocol, Writer};
use eagle_core::text::c_string::c_string;
use smallvec::SmallVec;

/// The most places on Lua's stack for the open arrays and maps of a result. This limits its nesting.
const PLACES_MAX: usize = 7980;

const DEPTH_REACHED: &[u8] = b"ERR reached lua stack limit";

/// Errors in a script's result: each with its text, and whether error statistics have counted it.
pub type ReplyErrors = Vec<(Vec<u8>, bool)>;

/// Writes a value other than a table. `protocol` is the version that the script has chosen.
#[inline]
pub(super) fn write_plain(out: &mut Writer, value: Value<'_>, protocol: Protocol) {
    match value {
        Value::String(text) => out.bulk(text),
        Value::Boolean(value) if protocol == Protocol::Resp3 => out.bool(value),
        Value::Boolean(true) => out.integer(1),
        Value::Number(number) => out.integer(to_integer(number)),
        _ => out.null(),
    }
}

/// Writes any value.
pub(super) fn write(out: &mut Writer, value: &Kept, protocol: Protocol) -> ReplyErrors {
    let mut writing = Writing {
        out,
        protocol,
        errors: Vec::new(),
        open: SmallVec::new(),
    };
    let start = writing.out.mark();
    let written = value.interpreter().enter(|stack| {
        stack.push_kept(value)?;
        writing.value(stack)?;
        while !writing.open.is_empty() {
            writing.go_on(stack)?;
        }
        Ok(())
    });
    if written.is_err() {
        // The interpreter has no memory for a higher stack.
        writing.out.truncate(start);
        writing.errors.clear();
        writing.error(DEPTH_REACHED, false);
    }
    writing.errors
}

/// An array, map or set that has been written only in part. Its table is on the stack.
struct Open {
    kind: Kind,
    header: Deferred,
    written: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Array,
    /// The last key is above the table.
    Map,
    /// The last key is above the table, and above that its value, which has not been written yet.
    MapAfterKey,
    /// The last key is above the table.
    Set,
}

/// Writes without recursion, because scripts may nest tables deeper than the thread's stack allows.
struct Writing<'w> {
    out: &'w mut Writer,
    protocol: Protocol,
    errors: ReplyErrors,
    open: SmallVec<Open, 4>,
}

impl Writing<'_> {
    /// Writes the top value and pops it. For an array, map or set, writes only the header and adds the rest to `open`.
    /// Returns whether the value is complete.
    #[inline]
    fn value(&mut self, stack: &mut Stack<'_>) -> Result<bool> {
        let top = stack.top();
        match stack.value(top) {
            _ if top > PLACES_MAX => self.error(DEPTH_REACHED, false),
            Value::Table => {
                if !self.single(stack, top)? {
                    return self.begin(stack, top).and(Ok(false));
                }
            }
            value => write_plain(self.out, value, self.protocol),
        }
        stack.truncate(top - 1);
        Ok(true)
    }

    fn error(&mut self, text: &[u8], counted: bool) {
        // Redis prints the error as a C string.
        let mut text = c_string(text).to_vec();
        while text.pop_if(|byte| matches!(byte, b'\r' | b'\n')).is_some() {}
        self.out.error(&text);
        self.errors.push((text, counted));
    }

    /// Writes a table that stands for a single value, if it is one. Leaves its fields on the stack.
    fn single(&mut self, stack: &mut Stack<'_>, table: usize) -> Result<bool> {
        if let Value::String(err) = stack.push_field(table, Held::Err)? {
            let err = err.to_vec();
            let counted = stack.push_field(table, Held::Counted)? == Value::Boolean(true);
            self.error(&err, counted);
            return Ok(true);
        }
        if let Value::String(status) = stack.push_field(table, Held::Ok)? {
            self.out.simple(one_line(c_string(status)));
            return Ok(true);
        }
        if let Value::Number(number) = stack.push_field(table, Held::Double)? {
            let form = stack.state().dialect.double_form;
            self.out.double_text(form.text(number).as_bytes());
            return Ok(true);
        }
        if let Value::String(digits) = stack.push_field(table, Held::BigNumber)? {
            self.out.big_number(one_line(digits));
            return Ok(true);
        }
        if stack.push_field(table, Held::Verbatim)? == Value::Table {
            let verbatim = stack.top();
            stack.push_named(verbatim, "format")?;
            stack.push_named(verbatim, "string")?;
            if let Value::String(format) = stack.value(verbatim + 1)
                && let Value::String(text) = stack.value(verbatim + 2)
            {
                let mut name = [b' '; 3];
                for (to, from) in name.iter_mut().zip(format) {
                    *to = *from;
                }
                self.out.verbatim(&name, text);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Opens the table as an array, or puts its map or set in its place.
    fn begin(&mut self, stack: &mut Stack<'_>, table: usize) -> Result<()> {
        let kind = if stack.push_field(table, Held::Map)? == Value::Table {
            Kind::Map
        } else if stack.push_field(table, Held::Set)? == Value::Table {
            Kind::Set
        } else {
            Kind::Array
        };
        if kind == Kind::Array {
            stack.truncate(table);
        } else {
            stack.replace(table);
            stack.truncate(table);
            stack.push_nil()?;
        }
        self.open.push(Open {
            kind,
            header: self.out.deferred(),
            written: 0,
        });
        Ok(())
    }

    /// Writes more elements of the innermost open table, or ends it.
    fn go_on(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        let (at, top) = (self.open.len() - 1, stack.top());
        match self.open[at].kind {
            Kind::Array => loop {
                stack.push_element(top, self.open[at].written as i32 + 1)?;
                if stack.is_nil(top + 1) {
                    stack.truncate(top - 1);
                    break;
                }
                self.open[at].written += 1;
                if !self.value(stack)? {
                    return Ok(());
                }
            },
            Kind::MapAfterKey => {
                self.open[at].kind = Kind::Map;
                return self.value(stack).and(Ok(()));
            }
            kind if stack.next(top - 1)? => {
                match kind {
                    Kind::Set => stack.pop(1),
                    _ => self.open[at].kind = Kind::MapAfterKey,
                }
                self.open[at].written += 1;
                stack.push_copy(top)?;
                return self.value(stack).and(Ok(()));
            }
            _ => stack.pop(1),
        }
        let open = self.open.remove(at);
        match open.kind {
            Kind::Array => self.out.finish_array(open.header, open.written),
            Kind::Set => self.out.finish_set(open.header, open.written),
            _ => self.out.finish_map(open.header, open.written),
        }
        Ok(())
    }
}

fn one_line(text: &[u8]) -> SmallVec<u8, 32> {
    let mapped = text.iter().map(|byte| match byte {
        b'\r' | b'\n' => b' ',
        other => *other,
    });
    mapped.collect()
}
