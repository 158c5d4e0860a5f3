//! `cjson`: JSON. Each module table has its own settings.

use super::super::stack::{Native, Result, Stack, Value};
use super::json_decode::decode;
use super::json_encode::encode;
use super::set_texts;
use eagle_core::text::c_string::c_string;

/// What to do with numbers that JSON cannot represent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InvalidNumbers {
    Refused,
    AsTheyAre,
    AsNull,
}

impl InvalidNumbers {
    const ALL: [InvalidNumbers; 3] = [Self::Refused, Self::AsTheyAre, Self::AsNull];
}

/// A table is an array if this field of its metatable is true. `sandbox.lua` creates such a metatable.
pub(super) const ARRAY_MARK: &str = "__is_cjson_array";

/// The settings of one module table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) sparse_convert: bool,
    /// An array is too sparse if it is more than this many times longer than its number of elements; 0 allows all.
    pub(super) sparse_ratio: i32,
    /// Arrays up to this length are never too sparse.
    pub(super) sparse_safe: i32,
    pub(super) encode_depth_max: i32,
    pub(super) decode_depth_max: i32,
    pub(super) encode_invalid_numbers: InvalidNumbers,
    pub(super) decode_invalid_numbers: bool,
    /// Significant digits.
    pub(super) precision: i32,
    /// Decoded arrays get a metatable with [`ARRAY_MARK`], so that empty ones are encoded as arrays again.
    pub(super) marks_arrays: bool,
    keep_buffer: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            encode_invalid_numbers: InvalidNumbers::Refused,
            decode_invalid_numbers: true,
            precision: 14,
            marks_arrays: false,
            keep_buffer: true,
        }
    }
}

impl Settings {
    /// The settings as numbers, for a Lua table.
    fn numbers(&self) -> [i32; 10] {
        [
            self.sparse_convert.into(),
            self.sparse_ratio,
            self.sparse_safe,
            self.encode_depth_max,
            self.decode_depth_max,
            self.encode_invalid_numbers as i32,
            self.decode_invalid_numbers.into(),
            self.precision,
            self.marks_arrays.into(),
            self.keep_buffer.into(),
        ]
    }

    /// The inverse of [`Settings::numbers`].
    fn from_numbers(numbers: [i32; 10]) -> Settings {
        Settings {
            sparse_convert: numbers[0] != 0,
            sparse_ratio: numbers[1],
            sparse_safe: numbers[2],
            encode_depth_max: numbers[3],
            decode_depth_max: numbers[4],
            encode_invalid_numbers: InvalidNumbers::ALL[numbers[5] as usize],
            decode_invalid_numbers: numbers[6] != 0,
            precision: numbers[7],
            marks_arrays: numbers[8] != 0,
            keep_buffer: numbers[9] != 0,
        }
    }

    /// Pushes the upvalue of the running function, and returns its module's settings. For the global module, the upvalue
    /// is nil and the interpreter has them. For one from `cjson.new`, it is a table of their numbers.
    #[inline]
    fn of_module(stack: &mut Stack<'_>) -> Result<Settings> {
        stack.push_upvalue()?;
        let table = stack.top();
        if stack.is_nil(table) {
            return Ok(stack.state().json.settings.get());
        }
        let mut numbers = [0; 10];
        for (position, number) in (1..).zip(&mut numbers) {
            stack.push_element(table, position)?;
            *number = stack.to_number(table + 1).unwrap_or_default() as i32;
            stack.pop(1);
        }
        Ok(Settings::from_numbers(numbers))
    }

    /// Stores them for the module whose upvalue is at `upvalue`.
    fn store(self, stack: &mut Stack<'_>, upvalue: usize) -> Result<()> {
        if stack.is_nil(upvalue) {
            stack.state().json.settings.set(self);
            return Ok(());
        }
        (1..)
            .zip(self.numbers())
            .try_for_each(|(position, number)| {
                stack.push_number(number.into())?;
                stack.set_element(upvalue, position)
            })
    }
}

const FUNCTIONS: &[(&str, Native)] = &[
    ("encode", |stack| {
        one_argument(stack)?;
        let settings = Settings::of_module(stack)?;
        encode(stack, &settings, 1).and(Ok(1))
    }),
    ("decode", |stack| {
        one_argument(stack)?;
        let (text, settings) = (stack.string(1)?, Settings::of_module(stack)?);
        decode(stack, &settings, text).and(Ok(1))
    }),
    ("encode_sparse_array", |stack| {
        configure(stack, 3, |stack, settings| {
            switch(stack, 1, &mut settings.sparse_convert)?;
            integer(stack, 2, &mut settings.sparse_ratio, 0, i32::MAX)?;
            integer(stack, 3, &mut settings.sparse_safe, 0, i32::MAX)
        })
    }),
    ("encode_max_depth", |stack| {
        configure(stack, 1, |stack, settings| {
            integer(stack, 1, &mut settings.encode_depth_max, 1, i32::MAX)
        })
    }),
    ("decode_max_depth", |stack| {
        configure(stack, 1, |stack, settings| {
            integer(stack, 1, &mut settings.decode_depth_max, 1, i32::MAX)
        })
    }),
    ("encode_number_precision", |stack| {
        configure(stack, 1, |stack, settings| {
            integer(stack, 1, &mut settings.precision, 1, 14)
        })
    }),
    // The buffer is the interpreter's; only the setting exists.
    ("encode_keep_buffer", |stack| {
        configure(stack, 1, |stack, settings| {
            switch(stack, 1, &mut settings.keep_buffer)
        })
    }),
    ("encode_invalid_numbers", |stack| {
        configure(stack, 1, encode_invalid_numbers)
    }),
    ("decode_invalid_numbers", |stack| {
        configure(stack, 1, |stack, settings| {
            switch(stack, 1, &mut settings.decode_invalid_numbers)
        })
    }),
    ("decode_array_with_array_mt", |stack| {
        configure(stack, 1, |stack, settings| {
            switch(stack, 1, &mut settings.marks_arrays)
        })
    }),
    ("new", |stack| {
        let upvalue = stack.push_table(0, 0)?;
        Settings::default().store(stack, upvalue)?;
        make_module(stack).and(Ok(1))
    }),
];

/// Pushes the global module's table.
pub(super) fn push(stack: &mut Stack<'_>) -> Result<()> {
    stack.push_nil()?;
    make_module(stack)
}

/// Replaces the top value by a module table whose functions have it as their upvalue.
fn make_module(stack: &mut Stack<'_>) -> Result<()> {
    let table = stack.push_table(0, 0)?;
    for (name, function) in FUNCTIONS {
        stack.push_copy(table - 1)?;
        stack.push_closure(*function)?;
        stack.set_named(table, name)?;
    }
    stack.push_null()?;
    stack.set_named(table, "null")?;
    set_texts(stack, table, &[("_NAME", "cjson"), ("_VERSION", "2.1.0")])?;
    stack.replace(table - 1);
    Ok(())
}

fn one_argument(stack: &Stack<'_>) -> Result<()> {
    if stack.arguments() == 1 {
        Ok(())
    } else {
        Err(stack.bad(1, "expected 1 argument"))
    }
}

/// Runs a function for `count` settings. `change` takes them from the arguments, and pushes their values. If it fails
/// halfway, the settings before keep their new values.
fn configure(
    stack: &mut Stack<'_>,
    count: usize,
    change: fn(&mut Stack<'_>, &mut Settings) -> Result<()>,
) -> Result<usize> {
    if stack.arguments() > count {
        return Err(stack.bad(count + 1, "found too many arguments"));
    }
    let mut settings = Settings::of_module(stack)?;
    let upvalue = stack.top();
    let changed = change(stack, &mut settings);
    settings.store(stack, upvalue)?;
    changed.and(Ok(count))
}

/// Changes an integer setting if there is an argument; pushes its value.
fn integer(
    stack: &mut Stack<'_>,
    index: usize,
    setting: &mut i32,
    min: i32,
    max: i32,
) -> Result<()> {
    if !stack.is_none_or_nil(index) {
        let value = stack.integer(index)? as i32;
        if !(min..=max).contains(&value) {
            let why = format!("expected integer between {min} and {max}");
            return Err(stack.bad(1, why));
        }
        *setting = value;
    }
    stack.push_number((*setting).into())
}

/// The index in `words` of the argument, if there is one. False and true stand for the first two words.
fn option(stack: &mut Stack<'_>, index: usize, words: &[&str]) -> Result<Option<usize>> {
    let word = match stack.argument(index) {
        None | Some(Value::Nil) => return Ok(None),
        Some(Value::Boolean(on)) => return Ok(Some(on.into())),
        Some(_) => stack.string(index)?,
    };
    match words.iter().position(|known| known.as_bytes() == word) {
        None => Err(stack.bad(index, [b"invalid option '", c_string(word), b"'"].concat())),
        found => Ok(found),
    }
}

/// Changes a switch if there is an argument; pushes its value.
fn switch(stack: &mut Stack<'_>, index: usize, setting: &mut bool) -> Result<()> {
    if let Some(chosen) = option(stack, index, &["off", "on"])? {
        *setting = chosen == 1;
    }
    stack.push_boolean(*setting)
}

fn encode_invalid_numbers(stack: &mut Stack<'_>, settings: &mut Settings) -> Result<()> {
    if let Some(chosen) = option(stack, 1, &["off", "on", "null"])? {
        settings.encode_invalid_numbers = InvalidNumbers::ALL[chosen];
    }
    match settings.encode_invalid_numbers {
        InvalidNumbers::Refused => stack.push_boolean(false),
        InvalidNumbers::AsTheyAre => stack.push_boolean(true),
        InvalidNumbers::AsNull => stack.push_string(b"null"),
    }
}
