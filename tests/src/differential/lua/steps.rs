//! Generates Lua scripts of many small statements. They test the parts of Lua's interpreter that the server's build patches: reading and
//! writing tables with and without metatables, comparing values, and converting whole numbers to and from text.

use super::{LuaScript, Scripts};
use rand::RngExt;

/// Creates the tables `a`, `b` and `c`, the list `log`, and the function `try`, which logs the results or the error of a function.
const START: &str = "local a, b, c, log = {1, 2, 3, x = 4}, {nil, 5, nil, 6, y = false}, {}, {} \
    local function try(f) log[#log + 1] = all(pcall(f)) end\n";

const TABLES: &[&str] = &["a", "b", "c"];

#[rustfmt::skip]
const KEYS: &[&str] = &[
    "0", "1", "2", "3", "4", "5", "-1", "1.5", "2^32 + 1", "0/0", "1/0", "'1'", "'x'", "'y'", "'z'", "'__index'", "'__newindex'", "true", "nil",
];

#[rustfmt::skip]
const STORED: &[&str] = &["nil", "nil", "false", "7", "'text'", "{}", "{8, x = 9}", "a", "b", "c"];

#[rustfmt::skip]
const METATABLES: &[&str] = &[
    "nil", "{}", "a", "b", "c", "{__index = a}", "{__index = b}", "{__index = 'text'}", "{__newindex = c}", "{__index = c, __newindex = b}",
    "{__index = function(_, key) return key end}", "{__newindex = function(_, key) log[#log + 1] = all(key) end}",
];

/// Numbers and strings near the limits at which the patched interpreter leaves its fast paths.
#[rustfmt::skip]
const OPERANDS: &[&str] = &[
    "0", "-(0 * ARGV[1])", "-1", "9", "10", "0.5", "0/0", "1/0", "1e14 - 1", "1e14", "1 - 1e14", "-1e14", "2^53", "2^63", "''", "'0'", "'007'",
    "'12 '", "' 12'", "'1e2'", "'0x10'", "'12\\0'", "'999999999999999'", "'9007199254740993'", "'a'", "'ab'", "'a\\0'", "'a\\0b'", "'a\\0c'",
    "('a'):rep(99)", "('a\\0'):rep(50)", "nil",
];

impl Scripts {
    /// Generates a script that runs random statements, and returns the log of their results and the final content of its tables.
    pub(super) fn steps(&mut self) -> LuaScript {
        let steps = (0..20).map(|_| format!("try(function() {} end)\n", self.step()));
        let steps: String = steps.collect();
        LuaScript {
            body: format!("{START}{steps}return table.concat(log, '|') .. show({{a, b, c}}, 4)"),
            argument: b"1".into(),
        }
    }

    fn step(&mut self) -> String {
        let (table, key) = (self.pick(TABLES), self.pick(KEYS));
        let (left, right) = (self.pick(OPERANDS), self.pick(OPERANDS));
        match self.rng.random_range(0..12) {
            0..3 => format!("{table}[{key}] = {}", self.pick(STORED)),
            3..6 => format!("return show({table}[{key}], 6)"),
            6 | 7 => format!("setmetatable({table}, {})", self.pick(METATABLES)),
            8 => format!("local x, y = {left}, {right} return x < y, x <= y, not (x < y), x >= y"),
            9 => format!("local x, y = {left}, {right} return x .. y, tostring(x), tonumber(y)"),
            10 => format!("local x, y = {left}, {right} return x + y"),
            _ => format!("return string.format('%s %d', {left}, {right})"),
        }
    }
}
