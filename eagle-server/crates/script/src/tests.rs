//! Whole scripts in an interpreter with a small memory limit, and with hosts that panic, stop scripts or run others.

use crate::engine::{Engine, Mode};
use crate::{Finished, Given, Host, Refusal, Shared};
use eagle_core::resp::{Protocol, Writer};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The payload of the host's panics.
struct Unwinding;

/// `ECHO` has its argument as the raw reply, `EVAL` runs a script in the same engine, and `PANIC` panics.
struct TestHost<'e> {
    engine: &'e Engine,
    calls: usize,
    on_interrupt: fn() -> Option<Vec<u8>>,
}

impl<'e> TestHost<'e> {
    fn new(engine: &'e Engine) -> TestHost<'e> {
        TestHost {
            engine,
            calls: 0,
            on_interrupt: || None,
        }
    }

    /// The script's reply.
    fn run(&mut self, script: &str, args: &[&[u8]]) -> String {
        let (engine, mut out) = (self.engine, Writer::new(Protocol::Resp2));
        let function = match engine.compile(script.as_bytes()) {
            Ok(function) => function,
            Err(error) => return format!("-{error}"),
        };
        match engine.run(&function, "f", Given { keys: &[], args }, self) {
            Finished::Returned(returned) => _ = returned.write(&mut out, Protocol::Resp2),
            Finished::Failed(failure) => out.error(failure.text),
        }
        String::from_utf8_lossy(out.as_bytes()).trim_end().into()
    }
}

impl Host for TestHost<'_> {
    fn call(&mut self, argv: &[&[u8]], reply: &mut Vec<u8>) -> Result<(), Refusal> {
        self.calls += 1;
        match argv[0] {
            b"ECHO" => reply.extend(argv[1]),
            b"EVAL" => {
                let script = str::from_utf8(argv[1]).unwrap();
                reply.extend(self.run(script, &argv[1..]).bytes().chain(*b"\r\n"));
            }
            _ => resume_unwind(Box::new(Unwinding)),
        }
        Ok(())
    }

    fn set_protocol(&mut self, _: Protocol) {}

    fn set_replication(&mut self, _: u8) {}

    fn may_run(&self, _: &[&[u8]]) -> Option<bool> {
        resume_unwind(Box::new(Unwinding))
    }

    fn interrupt(&mut self) -> Option<Vec<u8>> {
        (self.on_interrupt)()
    }
}

const LARGE: usize = 1 << 30;

fn engine(limit: usize) -> Engine {
    Engine::with_limit(Mode::Eval, &Shared::default(), limit).unwrap()
}

/// Ways in which a script can catch the errors of `f`.
const CATCHERS: [&str; 8] = [
    "f()",
    "while true do pcall(f) end",
    "while true do xpcall(f, function() while true do end end) end",
    "while true do coroutine.resume(coroutine.create(f)) end",
    "coroutine.wrap(function() while true do pcall(coroutine.wrap(f)) end end)()",
    "while true do load(f) end",
    "while true do pcall(table.sort, {1, 2, 3}, f) end",
    "error(setmetatable({}, {__index = f, __newindex = f}))",
];

/// The limit rises in small steps, so that each allocation in turn is the one that fails.
#[test]
fn each_converter_survives_the_memory_limit() {
    let words: Vec<String> = (0..40).map(|n| format!("{n:060}")).collect();
    let each = |show: fn(&String) -> String| words.iter().map(show).collect::<String>();
    let json = format!(
        "[{}1]",
        each(|word| format!(r#"{{"{word}":[1,"\n"],"b":2,"c":3}},"#))
    );
    let array = format!("*40\r\n{}", each(|word| format!("*1\r\n+{word}\r\n")));
    let map = format!(
        "%40\r\n{}",
        each(|word| format!("$60\r\n{word}\r\n-E {word}\r\n"))
    );
    let many: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
    let cases: [(&str, &[&[u8]]); 9] = [
        ("return ARGV", &many),
        ("return redis.call('ECHO', ARGV[1])", &[array.as_bytes()]),
        ("return redis.call('ECHO', ARGV[1])", &[map.as_bytes()]),
        (
            "return cjson.new().encode(cjson.decode(ARGV[1]))",
            &[json.as_bytes()],
        ),
        (
            "return cmsgpack.unpack(cmsgpack.pack(cjson.decode(ARGV[1])))",
            &[json.as_bytes()],
        ),
        (
            "return {struct.unpack(('c9'):rep(300), struct.pack('sc0', ARGV[1], 7))}",
            &[json.as_bytes()],
        ),
        (
            "local t = {} for k in pairs(_G) do t[#t + 1] = tostring(#t) .. bit.tohex(#t) end return t",
            &[],
        ),
        ("local t = {} for i = 1, 150 do t = {t} end return t", &[]),
        ("error(ARGV[1])", &[json.as_bytes()]),
    ];
    let shared = Shared::default();
    let small = |limit| Engine::with_limit(Mode::Eval, &shared, limit).ok();
    let least = (1..).map(|n| 500 * n).find(|limit| small(*limit).is_some());
    for (script, args) in cases {
        let whole = TestHost::new(&engine(LARGE)).run(script, args);
        assert_eq!(
            whole.starts_with('-'),
            script.starts_with("error"),
            "{whole}"
        );
        let mut failures = 0;
        for engine in (least.unwrap()..).step_by(307).filter_map(small) {
            let reply = TestHost::new(&engine).run(script, args);
            if reply == whole {
                break;
            }
            let is_refusal = reply.contains("not enough memory") || reply.contains("stack limit");
            assert!(reply.starts_with('-') && is_refusal, "{script}: {reply}");
            failures += 1;
        }
        assert!(failures > 5, "{script} has met the limit {failures} times");
    }
}

#[test]
fn the_memory_of_a_script_that_ran_out_is_freed() {
    let shared = Shared::default();
    let engine = Engine::with_limit(Mode::Eval, &shared, 1 << 20).unwrap();
    let mut host = TestHost::new(&engine);
    for element in [
        "{}",
        "cjson.decode('[[1],[2]]')",
        "redis.call('ECHO', '+OK')",
    ] {
        let script = format!("local t while true do t = {{t, {element}}} end");
        assert!(host.run(&script, &[]).contains("not enough memory"));
        assert!(shared.memory.of_scripts() < 100_000);
        assert_eq!(host.run("return 7", &[]), ":7");
    }
}

#[test]
fn no_script_catches_a_panic_of_the_host() {
    let engine = engine(LARGE);
    for catcher in CATCHERS {
        for (body, calls) in [
            ("redis.pcall('PANIC')", 1),
            ("redis.call('EVAL', 'pcall(redis.call, 1)')", 2),
            ("redis.acl_check_cmd('GET')", 0),
            ("while true do end", 0),
        ] {
            let mut host = TestHost::new(&engine);
            if body.starts_with("while") {
                host.on_interrupt = || resume_unwind(Box::new(Unwinding));
            }
            let script = format!("local function f() {body} end {catcher}");
            let ended = catch_unwind(AssertUnwindSafe(|| host.run(&script, &[])));
            assert!(ended.unwrap_err().is::<Unwinding>(), "{script}");
            assert_eq!(host.calls, calls, "{script}");
            assert_eq!(host.run("return redis.call('ECHO', ':7')", &[]), ":7");
        }
    }
}

#[test]
fn no_script_outlasts_its_stop() {
    let engine = engine(LARGE);
    let mut host = TestHost::new(&engine);
    host.on_interrupt = || Some(b"ERR killed".to_vec());
    for catcher in CATCHERS {
        let script = format!("local function f() while true do end end {catcher}");
        assert!(host.run(&script, &[]).starts_with("-ERR "), "{script}");
        assert_eq!(host.run("return 7", &[]), ":7");
    }
}

/// Instructions are counted only at backward jumps and at the start of a function, so each way to run for ever needs one of them.
#[test]
fn every_endless_script_is_stopped() {
    let engine = engine(LARGE);
    let mut host = TestHost::new(&engine);
    host.on_interrupt = || Some(b"ERR killed".to_vec());
    for script in [
        "repeat until false",
        "local x = 1 repeat until x < 0",
        "local x = 1 repeat until x <= 0",
        "local x = 'a' repeat until x < ''",
        "local x repeat until x",
        "for _ = 1, 1/0 do end",
        "for _ in type, 1 do end",
        "local function f() return f() end f()",
        "local function f(n) if n > 0 then f(n - 1) f(n - 1) end end f(100)",
    ] {
        assert!(host.run(script, &[]).starts_with("-ERR killed"), "{script}");
    }
}

#[test]
fn a_script_can_run_others_to_a_limit() {
    let engine = engine(LARGE);
    let mut host = TestHost::new(&engine);
    let outer = "local word = ARGV[1] .. '!' return {redis.call('EVAL', ARGV[1]), word}";
    let reply = host.run(outer, &[b"collectgarbage() return 1"]);
    assert_eq!(reply, "*2\r\n:1\r\n$26\r\ncollectgarbage() return 1!");
    let endless = "return redis.call('EVAL', ARGV[1])";
    assert!(
        host.run(endless, &[endless.as_bytes()])
            .contains("stack overflow")
    );
}

#[test]
fn deep_and_wide_data_ends_in_a_result_or_an_error() {
    let cases = [
        (
            "return #j.encode(j.decode(('{\"a\":1,\"b\":'):rep(3500) .. 1 .. ('}'):rep(3500)))",
            ":42001",
        ),
        (
            "return #j.encode(j.decode(('[1,'):rep(3500) .. 1 .. (']'):rep(3500)))",
            ":14001",
        ),
        (
            "j.decode(('['):rep(9000))",
            "too many nested data structures (3501)",
        ),
        (
            "local t = {} t[1] = t j.encode(t)",
            "excessive nesting (4001)",
        ),
        ("local t = {} t.t = t j.encode(t)", "excessive nesting"),
        (
            "return #cmsgpack.unpack(('\\145'):rep(4000) .. '\\1')",
            ":1",
        ),
        ("cmsgpack.unpack(('\\145'):rep(9000))", "stack overflow"),
        (
            "cmsgpack.unpack(('\\130\\161a\\1\\161b'):rep(9000))",
            "stack overflow",
        ),
        (
            "cmsgpack.unpack('\\221\\255\\255\\255\\255\\1')",
            "Missing bytes",
        ),
        (
            "cmsgpack.unpack(('\\1'):rep(9000))",
            "too many return values",
        ),
        (
            "redis.call('ECHO', ('*1\\r\\n'):rep(200))",
            "reached lua stack limit",
        ),
        (
            "return redis.call('ECHO', '*1\\r\\n*1\\r\\n+OK', unpack({('x'):rep(7990):byte(1, -1)}))",
            "+OK",
        ),
        ("return select('#', pcall(unpack, {}, 1, 7997))", ":7998"),
        (
            "return select('#', xpcall(function() return unpack({}, 1, 7997) end, type))",
            ":7998",
        ),
        ("unpack({}, -2^31, 2^31 - 1)", "too many results to unpack"),
        ("unpack({}, -2^31, false)", "bad argument #3"),
        (
            "local function f() coroutine.wrap(f)() end f()",
            "C stack overflow",
        ),
        (
            "local function f() string.gsub('a', 'a', f) end f()",
            "C stack overflow",
        ),
        (
            "local function f() return 1 + f() end f()",
            "stack overflow",
        ),
        ("error(redis)", "-ERR "),
    ];
    let run = move || {
        let engine = engine(LARGE);
        for (script, expected) in cases {
            let script = format!(
                "local j = cjson.new() j.encode_max_depth(9999) j.decode_max_depth(9999) {script}"
            );
            let reply = TestHost::new(&engine).run(&script, &[]);
            assert!(reply.contains(expected), "{script}: {reply:.200}");
        }
    };
    // The stack of a worker.
    let thread = std::thread::Builder::new().stack_size(16 << 20);
    thread.spawn(run).unwrap().join().unwrap();
}

/// A script sees the layout of a table in the order of its keys and in its length.
#[test]
fn decoded_tables_have_the_layout_of_grown_ones() {
    let script = "
        local function layout(t)
          local seen = {#t}
          for _, key in ipairs{'', 1, 3, 'z', 7, 12} do
            t[key] = key ~= '' or nil
            for key in pairs(t) do seen[#seen + 1] = key end
            seen[#seen + 1] = #t
          end
          return table.concat(seen, ' ')
        end
        local keys = {'\\161a', '\\161b', '\\161c', '\\1', '\\2'}
        for n = 1, 3000 do
          local len, is_map, grown = n % 11, n % 2 == 0, {}
          local packed = string.char((is_map and 128 or 144) + len)
          for i = 1, len do
            local key, value = is_map and keys[math.random(5)] or '', math.random(5) > 1 or nil
            grown[is_map and cmsgpack.unpack(key) or i] = value
            packed = packed .. key .. cmsgpack.pack(value)
          end
          if layout(cmsgpack.unpack(packed)) ~= layout(grown) then return packed end
        end
        return 1";
    let script = format!("math.randomseed(1) {script}");
    assert_eq!(TestHost::new(&engine(LARGE)).run(&script, &[]), ":1");
}

#[test]
fn garbage_stays_in_proportion() {
    let shared = Shared::default();
    let engine = Engine::new(Mode::Eval, &shared).unwrap();
    for (tables, bytes_max) in [(1, 100 << 10), (100, 500 << 10)] {
        let script = format!("for i = 1, {tables} do local t = {{}} end");
        let function = engine.compile(script.as_bytes()).unwrap();
        for _ in 0..3000 {
            let (keys, args) = (&[][..], &[][..]);
            engine.run(
                &function,
                "f",
                Given { keys, args },
                &mut TestHost::new(&engine),
            );
            assert!(shared.memory.of_scripts() < bytes_max);
        }
    }
}
