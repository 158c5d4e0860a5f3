//! Whether a library has variables: anything that one call can change and a later call can see.
//!
//! Globals are read-only, so functions can keep something only in the library's local variables that they have
//! captured (upvalues): by assigning to one, or by changing a table that one refers to. This module reads the
//! library's compiled code (Lua 5.1) and proves that neither can happen:
//!
//! 1. The main chunk runs straight through, and calls only the server's functions. So it creates all functions itself.
//! 2. The locals that these functions capture hold no tables, only constants and functions.
//! 3. No function assigns to one of those locals.
//!
//! A library that breaks a rule is treated as one with variables. That may make it slower, but never wrong.

/// The bytes before the main chunk.
const HEADER_BYTES: usize = 12;

/// The opcodes that matter here.
mod op {
    pub const MOVE: u32 = 0;
    pub const LOADK: u32 = 1;
    pub const LOADBOOL: u32 = 2;
    pub const LOADNIL: u32 = 3;
    pub const GETUPVAL: u32 = 4;
    pub const GETGLOBAL: u32 = 5;
    pub const GETTABLE: u32 = 6;
    pub const SETUPVAL: u32 = 8;
    pub const SETTABLE: u32 = 9;
    pub const NEWTABLE: u32 = 10;
    /// The first of the operators.
    pub const ADD: u32 = 12;
    /// The last of the operators.
    pub const CONCAT: u32 = 21;
    pub const CALL: u32 = 28;
    pub const RETURN: u32 = 30;
    pub const SETLIST: u32 = 34;
    pub const CLOSURE: u32 = 36;
}

/// `dump` is the library's main chunk, as `string.dump` returns it.
pub(super) fn may_have_variables(dump: &[u8]) -> bool {
    let main = dump.get(HEADER_BYTES..);
    let main = main.and_then(|rest| Reader(rest).prototype());
    main.and_then(|main| check_main(&main)).is_none()
}

/// What a register of the main chunk holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    /// A constant, or a function of the library.
    Fixed,
    /// The server's read-only table, or a field of it.
    Api,
    Table,
}

/// `None` if a rule is broken.
fn check_main(main: &Prototype) -> Option<()> {
    // Operands have at most nine bits.
    let mut registers = [Content::Fixed; 512];
    let mut captured = Vec::new();
    let mut code = main.code.iter().copied();
    while let Some(instruction) = code.next() {
        let (a, b, c) = (instruction.a(), instruction.b(), instruction.c());
        match instruction.op() {
            op::MOVE => registers[a] = registers[b],
            op::LOADK | op::LOADBOOL | op::ADD..=op::CONCAT => registers[a] = Content::Fixed,
            op::LOADNIL => registers.get_mut(a..=b)?.fill(Content::Fixed),
            op::GETGLOBAL => registers[a] = Content::Api,
            op::GETTABLE if registers[b] == Content::Api => registers[a] = Content::Api,
            op::NEWTABLE => registers[a] = Content::Table,
            op::SETTABLE | op::RETURN => {}
            // With C = 0, the next word is no instruction.
            op::SETLIST if c != 0 => {}
            // With C = 1, the results are dropped.
            op::CALL if registers[a] == Content::Api && c == 1 => {}
            op::CLOSURE => {
                let function = main.inner.get(instruction.bx())?;
                captured.extend(code.by_ref().take(function.upvalues).map(Instruction::b));
                check_function(function, &vec![true; function.upvalues])?;
                registers[a] = Content::Fixed;
            }
            // This includes CLOSE, so a captured register is never used for something else.
            _ => return None,
        }
    }
    let is_table = |register: &usize| registers[*register] == Content::Table;
    (!captured.iter().any(is_table)).then_some(())
}

/// `None` if `function`, or one inside it, assigns to a local of the library. `of_library` says which of its upvalues
/// are such locals; the other upvalues live only for one call.
fn check_function(function: &Prototype, of_library: &[bool]) -> Option<()> {
    let mut code = function.code.iter().copied();
    while let Some(instruction) = code.next() {
        match instruction.op() {
            op::SETUPVAL if *of_library.get(instruction.b())? => return None,
            op::SETLIST if instruction.c() == 0 => _ = code.next(),
            op::CLOSURE => {
                let inner = function.inner.get(instruction.bx())?;
                // One instruction follows for each upvalue, and says where it comes from.
                let is_of_library = |from: Instruction| match from.op() {
                    op::GETUPVAL => of_library.get(from.b()).copied(),
                    _ => Some(false),
                };
                let sources = code.by_ref().take(inner.upvalues);
                let of_library: Option<Vec<bool>> = sources.map(is_of_library).collect();
                // Lua's compiler limits the depth to 200.
                check_function(inner, &of_library?)?;
            }
            _ => {}
        }
    }
    Some(())
}

/// A compiled function.
struct Prototype {
    upvalues: usize,
    code: Vec<Instruction>,
    inner: Vec<Prototype>,
}

/// From the lowest bit: opcode (6 bits), A (8), C (9), B (9). Bx is B and C together.
#[derive(Clone, Copy)]
struct Instruction(u32);

impl Instruction {
    fn op(self) -> u32 {
        self.0 & 0x3f
    }

    fn a(self) -> usize {
        (self.0 >> 6 & 0xff) as usize
    }

    fn b(self) -> usize {
        (self.0 >> 23) as usize
    }

    fn c(self) -> usize {
        (self.0 >> 14 & 0x1ff) as usize
    }

    fn bx(self) -> usize {
        (self.0 >> 14) as usize
    }
}

/// The rest of a dump. Numbers in it have the sizes and the byte order of this machine.
struct Reader<'d>(&'d [u8]);

impl Reader<'_> {
    fn prototype(&mut self) -> Option<Prototype> {
        // The chunk's name, the first and the last line.
        self.skip_string()?;
        self.skip(8)?;
        let [upvalues, _parameters, _is_vararg, _registers] = self.bytes()?;
        let code = self.list(|this| Some(Instruction(u32::from_ne_bytes(this.bytes()?))))?;
        self.list(Reader::skip_constant)?;
        let inner = self.list(Reader::prototype)?;
        // For debugging: line numbers, locals with their ranges, names of upvalues.
        self.list(|this| this.skip(4))?;
        self.list(|this| this.skip_string().and_then(|()| this.skip(8)))?;
        self.list(Reader::skip_string)?;
        Some(Prototype {
            upvalues: upvalues.into(),
            code,
            inner,
        })
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = u32::from_ne_bytes(self.bytes()?);
        (0..count).map(|_| item(self)).collect()
    }

    /// A nil, a boolean, a number or a string, after Lua's number for its type.
    fn skip_constant(&mut self) -> Option<()> {
        match self.bytes()? {
            [0] => Some(()),
            [1] => self.skip(1),
            [3] => self.skip(size_of::<f64>()),
            [4] => self.skip_string(),
            _ => None,
        }
    }

    fn skip_string(&mut self) -> Option<()> {
        let len = usize::from_ne_bytes(self.bytes()?);
        self.skip(len)
    }

    fn skip(&mut self, len: usize) -> Option<()> {
        self.0.split_off(..len).map(|_| ())
    }

    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Shared;
    use crate::engine::{Engine, Mode};

    fn has_variables(code: &str) -> bool {
        let engine = Engine::new(Mode::Functions, &Shared::default()).unwrap();
        may_have_variables(&engine.dump(&engine.compile_library(code.as_bytes()).unwrap()))
    }

    #[test]
    fn constants_and_helpers_are_no_variables() {
        for code in [
            "redis.register_function('f', function(keys) local t = {} t[1] = keys return t end)",
            "local day, name, on, none = 24 * 3600.5, 'a' .. 'b', true
             local function helper(n) if n > 0 then return helper(n - 1) end return day, name, on, none end
             local function f() return helper(3) end
             redis.register_function{function_name = 'f', callback = f, flags = {'no-writes'}}",
            "local even, odd
             function even(n) return n == 0 or odd(n - 1) end
             function odd(n) return n ~= 0 and even(n - 1) end
             local register = redis.register_function
             register('f', even)",
            "redis.register_function('f', function()
               local sum = 0
               local function add(n) sum = sum + n end
               add(1)
               return sum
             end)",
        ] {
            assert!(!has_variables(code), "{code}");
        }
    }

    #[test]
    fn whatever_can_outlast_a_call_is_a_variable() {
        let long = format!(
            "local n local function f() local t = {{{}}} n = t end",
            "1,".repeat(30_000)
        );
        for code in [
            "local n = 0 local function f() n = n + 1 end",
            "local n = 0 local function f() return function() return function() n = 1 end end end",
            "local t = {} local function f() t.x = 1 end",
            "local t = {} local u = t local function f() table.insert(u, 1) end",
            "local t local function f() t.x = 1 end t = {}",
            "local t = {{}} local u = t[1] local function f() u.x = 1 end",
            "local f do local t = {} f = function() t.x = 1 end end local n = 1",
            "local t = redis.x or {} local function f() t.x = 1 end",
            "local words = ('a b'):gmatch('%a') local function f() return words() end",
            "local function make() local n = 0 return function() n = n + 1 end end local f = make()",
            "local function start() local n = 0 redis.register_function('f', function() n = 1 end) end start()",
            &long,
        ] {
            assert!(has_variables(code), "{code:.200}");
        }
        assert!(may_have_variables(b"\x1bLua"));
    }
}
