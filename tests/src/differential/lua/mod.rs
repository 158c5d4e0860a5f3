//! Generated scripts that work inside Lua. They call Lua's functions and those of the extra libraries with arguments
//! of any type, and catch errors in all possible ways.
//!
//! Known differences are not generated: an uncaught error with a table that is not a reply (7.0.15 crashes). The
//! position of an error inside a coroutine is not compared.

mod data;
mod steps;
mod words;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use words::{
    ARGUMENTS, BITS, FUNCTIONS, OPERATORS, PATTERNS, STRUCT_PARTS, STRUCT_VALUES, TEXTS, VALUES,
};

/// A Lua function that prints values of any type, tables sorted by key. It ends in a line break, so that the script's
/// own first line is the third.
const SHOW: &str = "local function show(value, depth) local kind = type(value) \
    if kind == 'number' then return string.format('%.17g', value) end \
    if kind == 'string' then return string.format('%q', value) end \
    if kind ~= 'table' then return tostring(value) end \
    if depth > 6 then return '...' end \
    local keys, items = {}, {} for key in pairs(value) do keys[#keys + 1] = key end \
    table.sort(keys, function(a, b) return type(a) .. tostring(a) < type(b) .. tostring(b) end) \
    for _, key in ipairs(keys) do items[#items + 1] = show(key, depth + 1) .. '=' .. show(value[key], depth + 1) end \
    return '{' .. table.concat(items, ',') .. '}' end\n\
    local function all(...) local items = {} for i = 1, select('#', ...) do items[i] = show((select(i, ...)), 0) end \
    return table.concat(items, ';') end\n";

/// A script with its argument.
#[derive(Clone, Debug)]
pub struct LuaScript {
    /// The script itself, after the function that prints values.
    pub body: String,
    /// Its only argument.
    pub argument: Vec<u8>,
}

impl LuaScript {
    /// The command that runs it.
    pub fn command(&self) -> [Vec<u8>; 4] {
        let source = format!("{SHOW}{}", self.body);
        let argument = self.argument.clone();
        [b"EVAL".into(), source.into(), b"0".into(), argument]
    }

    /// Whether errors in it may have no position.
    pub fn is_in_coroutine(&self) -> bool {
        self.body.contains("coroutine")
    }
}

/// Generates scripts; the same seed gives the same ones.
pub struct Scripts {
    rng: SmallRng,
}

impl Scripts {
    /// Scripts of one seed.
    pub fn new(seed: u64) -> Scripts {
        Scripts {
            rng: SmallRng::seed_from_u64(seed),
        }
    }

    fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from.choose(&mut self.rng).expect("not empty").clone()
    }

    /// The next script that ends in reasonable time.
    pub fn script(&mut self) -> LuaScript {
        loop {
            let script = self.any_script();
            // Here 7.0.15 takes a minute to walk to the end of the table.
            if !(script.body.contains("table.insert") && script.body.contains("2^31")) {
                return script;
            }
        }
    }

    fn any_script(&mut self) -> LuaScript {
        let of_text = |body: String, argument: &str| LuaScript {
            body,
            argument: argument.into(),
        };
        match self.rng.random_range(0..28) {
            0..4 => self.guarded_data(),
            4..7 => self.guarded_format(),
            7 => {
                let (text, expression) = (self.pick(TEXTS), self.expression());
                of_text(guarded(&expression), text)
            }
            8..10 => {
                let (a, b) = (self.pick(VALUES), self.pick(VALUES));
                let operator = self.pick(OPERATORS);
                of_text(guarded(&format!("({a}) {operator} ({b})")), "")
            }
            10 => of_text(format!("return {}", self.pick(VALUES)), ""),
            11..15 => self.steps(),
            _ => of_text(self.call_somehow(), "x1y22"),
        }
    }

    /// A call of some function, with its error caught in some way or not at all.
    fn call_somehow(&mut self) -> String {
        let (function, arguments) = self.call();
        match self.rng.random_range(0..8) {
            0 | 1 => format!(
                "return all(pcall(function() local a, b, c = {function}({arguments}) return a, b, c end))"
            ),
            2 => {
                let comma = if arguments.is_empty() { "" } else { ", " };
                format!("return all(pcall({function}{comma}{arguments}))")
            }
            3 => format!(
                "return all(xpcall(function() return ({function}({arguments})) end, \
                 function(e) return 'handled ' .. tostring(e) end))"
            ),
            4 => {
                let (other, others) = self.call();
                format!(
                    "local co = coroutine.create(function(...) local r = {{{function}({arguments})}} \
                     coroutine.yield(r[1]) local a = {other}({others}) return a end) local o = {{}} \
                     for i = 1, 3 do o[i] = all(coroutine.resume(co)) end return table.concat(o, '|')"
                )
            }
            5 => format!(
                "local f = coroutine.wrap(function() local a = {function}({arguments}) return a end) return all(pcall(f))"
            ),
            6 => format!(
                "local function g() local y = {function}({arguments}) return y end\n\
                 local function h() return g() end\nlocal r = {{pcall(h)}} return all(unpack(r))"
            ),
            // An error value that is not a valid error reply crashes redis-server.
            _ if function == "error" => format!("{function}('uncaught')"),
            _ => format!("{function}({arguments}) return 1"),
        }
    }

    /// A function and its arguments.
    fn call(&mut self) -> (&'static str, String) {
        let function = self.pick(FUNCTIONS);
        let count = match self.pick(&[0, 1, 1, 1, 2, 2, 3, 4]) {
            // Without a level.
            2.. if function == "error" => 1,
            count => count,
        };
        (function, self.values(count))
    }

    fn values(&mut self, count: usize) -> String {
        let values: Vec<_> = (0..count)
            .map(|_| match self.rng.random() {
                true => self.pick(VALUES),
                false => self.pick(ARGUMENTS),
            })
            .collect();
        values.join(", ")
    }

    /// Reading and writing JSON and MessagePack.
    fn guarded_data(&mut self) -> LuaScript {
        const JSON_BYTES: &[u8] = b"{}[]\",:\\u0129eE+-.ntf \x00\xff/*NaIi";
        let every_byte: Vec<u8> = (0..=255).collect();
        let (expression, argument) = match self.rng.random_range(0..8) {
            0 | 1 => {
                let json = self.json(0).into_bytes();
                (
                    "cjson.decode(ARGV[1])".into(),
                    self.damage(json, JSON_BYTES),
                )
            }
            2 => {
                let json = self.json(0).into_bytes();
                ("cjson.encode(cjson.decode(ARGV[1]))".into(), json)
            }
            3 => {
                let packed = self.messages(2);
                let damaged = self.damage(packed, &every_byte);
                ("cmsgpack.unpack(ARGV[1])".into(), damaged)
            }
            4 => {
                let function = self.pick(&["unpack_one", "unpack_limit"]);
                let limits = self.pick(&[
                    "0", "1", "2", "-1", "nil", "0, 1", "1, 1", "2, 0", "1, 5", "0, -1", "-1, 0",
                ]);
                let call = format!("cmsgpack.{function}(ARGV[1], {limits})");
                (call, self.messages(3))
            }
            5 => {
                let packed = self.messages(1);
                let call = "cmsgpack.pack(cmsgpack.unpack(ARGV[1]))";
                (call.into(), packed)
            }
            6 => {
                let count = self.rng.random_range(0..3);
                (format!("cmsgpack.pack({})", self.values(count)), vec![])
            }
            _ => {
                let count = self.pick(&[0, 1, 1, 1, 2]);
                (format!("cjson.encode({})", self.values(count)), vec![])
            }
        };
        LuaScript {
            body: guarded(&expression),
            argument,
        }
    }

    /// `struct`, `bit` and `string.format`.
    fn guarded_format(&mut self) -> LuaScript {
        let mut argument = vec![];
        let expression = match self.rng.random_range(0..4) {
            0 => {
                let values: Vec<_> = (0..self.rng.random_range(0..5))
                    .map(|_| format!(", {}", self.pick(STRUCT_VALUES)))
                    .collect();
                format!("struct.pack('{}'{})", self.layout(), values.concat())
            }
            1 => {
                let len = self.rng.random_range(0..13);
                argument = self.bytes(len);
                let from = self.pick(&["", "", ", 1", ", 2", ", 0", ", -1", ", 100"]);
                format!("struct.unpack('{}', ARGV[1]{from})", self.layout())
            }
            2 => {
                let operands: Vec<_> = (0..self.rng.random_range(0..4))
                    .map(|_| match self.rng.random() {
                        true => self.pick(VALUES).to_string(),
                        false => self.number(),
                    })
                    .collect();
                format!("bit.{}({})", self.pick(BITS), operands.join(", "))
            }
            _ => {
                let flag = self.pick(&["", "-", "+", " ", "0", "#"]);
                let width = self.pick(&["", "5", "12", "99", "100"]);
                let precision = self.pick(&["", ".0", ".3", ".99", ".100", "."]);
                let conversions: Vec<char> = "diouxXeEfgGcqsaAp%l".chars().collect();
                let conversion = self.pick(&conversions);
                let value = match self.rng.random_range(0..5) {
                    0 => String::new(),
                    1 | 2 => format!(", {}", self.number()),
                    _ => format!(", {}", self.pick(VALUES)),
                };
                format!("string.format('%{flag}{width}{precision}{conversion}'{value})")
            }
        };
        LuaScript {
            body: guarded(&expression),
            argument,
        }
    }

    /// A format string for `struct`.
    fn layout(&mut self) -> String {
        let count = self.rng.random_range(0..5);
        (0..count).map(|_| self.pick(STRUCT_PARTS)).collect()
    }

    /// An expression that converts text or numbers in one of Lua's ways.
    fn expression(&mut self) -> String {
        let (value, other) = (self.pick(VALUES), self.pick(VALUES));
        match self.rng.random_range(0..8) {
            0 => format!("tostring({})", self.number()),
            1 => "tonumber(ARGV[1])".into(),
            2 => format!("tonumber(ARGV[1], {})", self.rng.random_range(0..40)),
            3 => format!("string.sub(ARGV[1], {value}, {other})"),
            4 => "loadstring(ARGV[1])".into(),
            5 => format!("string.find(ARGV[1], {})", self.pick(PATTERNS)),
            6 => format!("string.gsub(ARGV[1], {}, {value})", self.pick(PATTERNS)),
            _ => format!("({value}).x"),
        }
    }

    /// A number of any magnitude.
    fn number(&mut self) -> String {
        let unit: f64 = self.rng.random();
        match self.rng.random_range(0..6) {
            0 => self.rng.random_range(-5..=5).to_string(),
            1 => self.rng.random::<i64>().to_string(),
            2 => format!("{:e}", unit * 10f64.powi(self.rng.random_range(-20..20))),
            3 => self.rng.random_range(0..1u64 << 33).to_string(),
            4 => (-unit).to_string(),
            _ => format!("{:e}", 2f64.powi(self.rng.random_range(-1070..1020))),
        }
    }
}

/// Code that returns the results of an expression, or its error.
fn guarded(expression: &str) -> String {
    format!("return all(pcall(function() local a, b, c, d = {expression} return a, b, c, d end))")
}
