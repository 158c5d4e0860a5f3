//! Scripts stay inside their sandbox and use only keys that are locked for them; function libraries survive a crash.

use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Kind, Launch, Reply, Server};

/// A redis-server and an EagleDB that get the same commands.
struct Both {
    clients: [Client; 2],
    _servers: [Server; 2],
}

impl Both {
    fn start() -> Both {
        let servers = [Kind::Redis, Kind::EagleDb].map(|kind| Launch::of(kind).start());
        Both {
            clients: [servers[0].client(), servers[1].client()],
            _servers: servers,
        }
    }

    /// The reply, which must be the same from both.
    #[track_caller]
    fn call(&mut self, args: &[&str]) -> Reply {
        let [redis, eagledb] = &mut self.clients;
        let expected = redis.call(args);
        let found = eagledb.call(args);
        assert_eq!(found, expected, "{args:?}");
        found
    }

    #[track_caller]
    fn eval(&mut self, script: &str) -> Reply {
        self.call(&["EVAL", script, "0"])
    }

    /// Both servers must refuse the script with this message, and continue to work.
    #[track_caller]
    fn refused(&mut self, script: &str, why: &str) {
        let reply = format!("{:?}", self.eval(script));
        assert!(reply.contains(why), "{script}: {reply}");
        assert_eq!(self.eval("return 7"), Reply::Int(7));
    }
}

const READ_ONLY: &str = "Attempt to modify a readonly table";

#[test]
fn bytecode_is_not_loaded() {
    let mut both = Both::start();
    let loads = "return type(loadstring('\\27Lua\\81\\0\\1\\4\\8\\4\\8\\0'))";
    assert_eq!(both.eval(loads).text(), "nil");
    // Source code is loaded.
    assert_eq!(both.eval("return loadstring('return 5')()"), Reply::Int(5));
}

#[test]
fn what_is_dumped_is_not_loaded() {
    let mut both = Both::start();
    let load = "return loadstring(string.dump(function() return 1 end))()";
    both.refused(load, "attempt to call a nil value");
}

#[test]
fn the_metatable_of_strings_does_not_change() {
    let mut both = Both::start();
    let assign = "getmetatable('').__index = function() return 1 end";
    both.refused(assign, READ_ONLY);
    assert_eq!(both.eval("return ('x'):rep(3)").text(), "xxx");
}

#[test]
fn globals_are_not_written() {
    let mut both = Both::start();
    both.refused("escaped = 10", READ_ONLY);
    both.refused("_G.escaped = 10", READ_ONLY);
    both.refused("rawset(_G, 'escaped', 10)", READ_ONLY);
    both.refused("setmetatable(_G, {})", READ_ONLY);
    both.refused("getmetatable(_G).__index = _G", READ_ONLY);
    let unset = "attempted to access nonexistent global variable";
    both.refused("return escaped", unset);
}

#[test]
fn tables_of_the_server_are_not_written() {
    let mut both = Both::start();
    for name in [
        "redis", "string", "table", "math", "cjson", "cmsgpack", "bit", "struct",
    ] {
        both.refused(&format!("{name}.call = function() return 1 end"), READ_ONLY);
        both.refused(&format!("rawset({name}, 'call', 1)"), READ_ONLY);
    }
    assert_eq!(
        both.eval("return redis.call('PING')"),
        Reply::Simple("PONG".into())
    );
}

#[test]
fn sorting_by_patterns_locks_the_keys_that_they_lead_to() {
    let mut both = Both::start();
    let _ = both.call(&["RPUSH", "l", "3", "1", "2"]);
    let _ = both.call(&["MSET", "w1", "9", "w2", "8", "w3", "7"]);
    for script in [
        "return redis.call('SORT', KEYS[1], 'BY', 'w*', 'GET', 'w*', 'GET', '#')",
        "return redis.call('SORT', KEYS[1], 'BY', 'w*', 'STORE', 'sorted')",
        "return redis.call('SORT', KEYS[1], 'BY', 'nosort', 'GET', 'w*')",
    ] {
        let _ = both.call(&["EVAL", script, "1", "l"]);
        let _ = both.call(&["MULTI"]);
        let _ = both.call(&["EVAL", script, "1", "l"]);
        let _ = both.call(&["EXEC"]);
    }
    let script = "return redis.call('SORT_RO', KEYS[1], 'BY', 'w*', 'GET', 'w*')";
    let _ = both.call(&["EVAL_RO", script, "1", "l"]);
    let _ = both.call(&["LRANGE", "sorted", "0", "-1"]);
}

#[test]
fn scripts_may_unpack_as_much_as_in_redis() {
    let mut both = Both::start();
    for count in [7_998, 7_999, 8_000] {
        let script = format!(
            "local t = {{}} for i = 1, {count} do t[i] = i end return select('#', unpack(t))"
        );
        let _ = both.eval(&script);
        let _ = both.eval(&format!("return #{{unpack({{}}, 1, {count})}}"));
    }
}

/// Redis walks all the way in such a case, and nothing can stop it. Here the function must be limited.
#[test]
fn no_function_walks_far_below_a_table() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    for position in ["2^31", "-2^31", "'2147483648'", "-65537", "'-1e9'"] {
        let script = format!("table.insert({{1}}, {position}, 2)");
        let refused = client.call(&["EVAL", &script, "0"]).expect_error();
        assert!(
            refused.contains("bad argument #2 to 'insert' (position out of bounds)"),
            "{position}: {refused}"
        );
    }
    let script = "local t = {1, 2} table.insert(t, -65536, 3) table.insert(t, '2', 4) \
        table.insert(t, 2^53, 5) return {t[-65536], t[0], t[2], #t}";
    let mut both = Both::start();
    let _ = both.eval(script);
}

const LIBRARY: &str = "#!lua name=counters\n\
    redis.register_function('add', function(keys, args) return redis.call('INCRBY', keys[1], args[1]) end)\n\
    redis.register_function{function_name = 'look', callback = function(keys) \
    return redis.call('GET', keys[1]) end, flags = {'no-writes'}}";

#[test]
fn a_library_survives_kill_9() {
    let mut server = Launch::eagledb().start();
    let pool = server.pool_path();
    let mut client = server.client();
    let _ = client.call(&["FUNCTION", "LOAD", LIBRARY]);
    let add = ["FCALL", "add", "1", "n", "5"];
    assert_eq!(client.call(&add), Reply::Int(5));
    let dumped = client.call(&["FUNCTION", "DUMP"]);
    let listed = client.call(&["FUNCTION", "LIST", "WITHCODE"]);

    server.kill9();
    if let Some(pool) = &pool {
        check_pool(pool);
    }
    server.start();
    let mut client = server.client();
    assert_eq!(client.call(&["FUNCTION", "DUMP"]), dumped);
    assert_eq!(client.call(&["FUNCTION", "LIST", "WITHCODE"]), listed);
    assert_eq!(client.call(&add), Reply::Int(10));
    assert_eq!(client.call(&["FCALL_RO", "look", "1", "n"]).text(), "10");

    // Deleted libraries must stay deleted.
    let _ = client.call(&["FUNCTION", "DELETE", "counters"]);
    server.kill9();
    server.start();
    let mut client = server.client();
    assert!(matches!(client.call(&add), Reply::Error(_)));
}
