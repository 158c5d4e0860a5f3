//! Scripts see Lua as Redis has changed it. These are the differences between Redis's `deps/lua` and Lua 5.1.5:
//!
//! | change | tested by |
//! |---|---|
//! | the hash of a string covers all bytes | [`tables_are_visited_in_the_order_of_redis`], and the steps in `script_counts.rs` |
//! | compiled code is not loaded; tables can be read-only | [`the_changes_of_redis_have_their_effect`], and `scripting.rs` |
//! | `os` has only `clock` | the same, and `script_dialects.rs` |
//! | `unpack` and the lookup of an integer key do not overflow | the same |
//! | the collector does not free the name of a chunk that is being loaded | the same |
//! | the stack has room for the parameters of a function with `...` | the same |
//! | the libraries `cjson`, `cmsgpack`, `struct` and `bit`, with their checks and read-only tables | the same, and `generated_scripts.rs` |
//! | the length of a long bracket is not an `int` | the same; an interpreter's memory is too small for a bracket that overflows |

use eagledb_tests::differential::Reference;
use eagledb_tests::{Launch, Reply};

/// Each script must run to its end, with the same result on the reference and in its dialect.
fn assert_same(reference: Reference, scripts: &[impl AsRef<str>]) {
    let Some(theirs) = reference.theirs() else {
        return;
    };
    let ours = Launch::eagledb().option("dialect", reference.dialect());
    let servers = [ours.start(), theirs.start()];
    let mut clients = servers.each_ref().map(|server| server.client());
    for script in scripts.iter().map(AsRef::as_ref) {
        let request = [
            "EVAL", script, "5", "a", "b", "c", "d", "e", "1", "2", "3", "4", "5",
        ];
        let [found, expected] = clients.each_mut().map(|client| client.call(&request));
        assert_eq!(expected.error(), None, "{script}");
        assert_eq!(found, expected, "{reference:?}: {script}");
    }
}

#[test]
fn the_changes_of_redis_have_their_effect() {
    let parameters: Vec<String> = (0..190).map(|number| format!("p{number}")).collect();
    let many_parameters = format!(
        "local function f({}, ...) return p189 == nil end \
         local function deep(n) if n == 0 then return f() end return (deep(n - 1)) end \
         for n = 0, 60 do assert(coroutine.wrap(deep)(n)) end return 1",
        parameters.join(", ")
    );
    assert_same(
        Reference::Redis88,
        &[
            "return type(loadstring(string.dump(function() end)))",
            "local code = string.dump(function() end) return type(load(function() local piece = code code = nil return piece end))",
            "return {tostring(pcall(rawset, string, 'x', 1)), tostring(pcall(setmetatable, math, {})), \
             tostring(pcall(table.insert, redis, 1)), tostring(pcall(function() cjson.x = 1 end))}",
            "local names = {} for name in pairs(os) do names[#names + 1] = name end return names",
            "local results = {} for _, range in ipairs{{0, 2^31 - 1}, {-2^31, 2^31 - 1}, {-2, 2^31 - 1}, {-2^31, -2^31}, \
             {2^31 - 2, 2^31 - 1}, {-2^31, 1 - 2^31}, {2^31 - 1, -2^31}} do \
             local got = {pcall(unpack, {1, 2, 3}, range[1], range[2])} \
             results[#results + 1] = tostring(got[1]) .. tostring(got[2]) end return results",
            "local t = {1, 2, 3} t[-2^31] = 'low' t[2^31 - 1] = 'high' \
             return {t[-2^31], rawget(t, 2^31 - 1), unpack(t, -2^31, -2^31)}",
            "local pieces = {'error(', '\"failed\")'} \
             local chunk = load(function() collectgarbage() local _ = ('x'):rep(7) return table.remove(pieces, 1) end) \
             return select(2, pcall(chunk))",
            &many_parameters,
            "local level = ('='):rep(1e6) return {loadstring('return [' .. level .. '[text]' .. level .. ']')(), \
             type(loadstring('return [' .. level .. 'text'))}",
            "return {bit.tohex(65535, -2^31), bit.tohex(65535, 2^31 - 1)}",
            "return {tostring(pcall(struct.pack, '>I2147483648', 10)), tostring(pcall(struct.unpack, 'b', 'x', 0)), \
             tostring(pcall(struct.unpack, 'bc0', '\\255'))}",
            "return {tostring(pcall(cmsgpack.unpack, '\\219\\255\\255\\255\\255x')), \
             tostring(pcall(cmsgpack.unpack, ('\\1'):rep(9000)))}",
            "local json = cjson.new() json.decode_array_with_array_mt(true) return json.encode(json.decode('[[], {}]'))",
            "local json = cjson.new() json.decode_array_with_array_mt(true) local meta = getmetatable(json.decode('[]')) \
             return {tostring(pcall(function() meta.x = 1 end)), tostring(pcall(rawset, meta, 'x', 1)), next(meta), \
             json.encode(meta), json.encode(setmetatable({}, meta)), json.encode(setmetatable(json.decode('[]'), nil))}",
        ],
    );
}

#[test]
fn tables_are_visited_in_the_order_of_redis() {
    let mut scripts = Vec::new();
    for length in [20, 28, 29, 30, 61, 313, 5000] {
        let key = format!("local function key(i) return 100 + i .. ('k'):rep({length}) end");
        scripts.push(format!(
            "{key} local t, order = {{}}, {{}} for i = 1, 50 do t[key(i)] = i end \
             for _, i in pairs(t) do order[#order + 1] = i end return {{order, redis.sha1hex(cjson.encode(t))}}"
        ));
        // A string is found again after it has become a key, while the list of all strings grows and shrinks.
        scripts.push(format!(
            "{key} local t, held, found = {{}}, {{}}, 0 \
             for i = 1, 800 do held[i] = key(i) assert(t[held[i]] == nil) t[held[i]] = i end \
             for round = 1, 3 do \
             local other = {{}} for i = 1, 20000 / round ^ 4 do other[i] = 'other' .. i end other = nil collectgarbage() \
             for i = 1, 800 do if key(i) == held[i] and t[key(i)] == i then found = found + 1 end end end return found"
        ));
    }
    assert_same(Reference::Redis88, &scripts);
}

#[test]
fn an_array_with_holes_has_the_length_of_the_dialect() {
    // For each length up to 9, and each choice of holes.
    let lengths = |array: &str| {
        format!(
            "redis.call('SET', 'a', 1) local lengths = {{}} for n = 1, 9 do for holes = 0, 2 ^ n - 1 do local keys = {{}} \
             for i = 1, n do keys[i] = bit.band(holes, 2 ^ (i - 1)) == 0 and 'a' or 'b' end \
             {array} lengths[#lengths + 1] = #t end end return table.concat(lengths)"
        )
    };
    let scripts = [
        lengths("redis.setresp(3) local t = redis.call('MGET', unpack(keys))"),
        lengths(
            "local t = redis.call('MGET', unpack(keys)) for i = 1, n do t[i] = t[i] or nil end",
        ),
        "redis.setresp(3) return redis.call('MGET', 'a', 'a', 'a', 'b', 'a')".to_owned(),
        "KEYS[4], ARGV[4] = nil return {#KEYS, #ARGV}".to_owned(),
    ];
    for reference in [
        Reference::Redis70,
        Reference::Redis80,
        Reference::Redis88,
        Reference::Valkey91,
    ] {
        assert_same(reference, &scripts);
    }
}

#[test]
fn a_pattern_may_have_any_length() {
    let scripts = [
        "local text = ('abcdefghij'):rep(2000) local pattern = text",
        // Each sign is escaped, as a script does to search for a text.
        "local text = ('a-b*c+d?(e)[f]%.'):rep(2000) local pattern = text:gsub('%p', '%%%0')",
        "local text = ('a-<>'):rep(5000) local pattern = ('[a-z][]*-]%b<>'):rep(5000)",
        "local text = ('ab'):rep(4000) local pattern = '(' .. ('a+b'):rep(4000) .. ')'",
    ];
    let uses = "text = '!' .. text .. '!' \
                return {{text:find(pattern)}, #text:match(pattern), #text:gmatch(pattern)(), {text:gsub(pattern, 'x')}}";
    assert_same(
        Reference::Redis70,
        &scripts.map(|script| format!("{script} {uses}")),
    );
}

/// The matcher would overflow its stack, as that of Redis does.
#[test]
fn a_pattern_with_too_many_repeated_items_is_refused() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let script = "return #ARGV[1]:rep(ARGV[3]):match(ARGV[2]:rep(ARGV[3]))";
    for (text, item) in [
        ("a", "a?"),
        ("ab", "a*b"),
        ("ab", "a-b"),
        ("]b", "[]]+b"),
        ("bc", "[%b]+c"),
        ("a!", "[^]!]+!"),
        ("x%%", "%bx%%%+"),
    ] {
        let mut repeated =
            |count: usize| client.call(&["EVAL", script, "0", text, item, &count.to_string()]);
        assert_eq!(
            repeated(4096),
            Reply::Int(4096 * text.len() as i64),
            "{item}"
        );
        let refusal = repeated(200_000).expect_error();
        assert!(refusal.contains("pattern too complex"), "{item}: {refusal}");
    }
}
