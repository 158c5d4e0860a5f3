//! Scripts where Redis 7.0, Redis 8.0 and Valkey 9.1 differ. The expected values are those servers' replies.

use eagledb_tests::{Client, Launch, Reply, Server};

const DIALECTS: [&str; 3] = ["redis-7.0", "redis-8.0", "valkey-9.1"];

fn server(dialect: &str) -> Server {
    Launch::eagledb().option("dialect", dialect).start()
}

/// A reply as text. Of an error, without the place in the script.
fn shown(reply: &Reply) -> String {
    match reply.error() {
        Some(error) => error
            .split(" script: ")
            .next()
            .unwrap_or_default()
            .to_owned(),
        None if reply.is_nil() => "nil".to_owned(),
        None => reply.text(),
    }
}

const FORBIDDEN: &str = "ERR This Redis command is not allowed from script";

/// Scripts, and their replies in each dialect.
const SCRIPTS: &[(&str, [&str; 3])] = &[
    (
        "return redis.call('ECHO', 0.1)",
        ["0.10000000000000001", "0.1", "0.1"],
    ),
    (
        "return redis.call('ECHO', -tonumber('0'))",
        ["-0", "0", "0"],
    ),
    (
        "return redis.call('ECHO', -math.abs(0/0)) .. ' ' .. redis.call('ECHO', math.abs(0/0))",
        ["-nan nan"; 3],
    ),
    (
        "return {double = 0.1}",
        ["0.10000000000000001", "0.1", "0.1"],
    ),
    (
        "return server.REDIS_VERSION .. ' ' .. redis.REDIS_VERSION_NUM",
        ["7.0.15 458767", "8.0.6 524294", "7.2.4 459268"],
    ),
    (
        "return redis.SERVER_NAME and redis.SERVER_NAME .. redis.VALKEY_VERSION .. ' ' .. redis.VALKEY_VERSION_NUM",
        ["nil", "nil", "valkey9.1.2 590082"],
    ),
    (
        "return rawget(_G, 'os') and type(os.clock()) .. type(os.exit)",
        ["nil", "numbernil", "numbernil"],
    ),
    (
        "return redis.call('BLPOP', 'none', 0)",
        [FORBIDDEN, "nil", "nil"],
    ),
    (
        "return tostring(redis.call('WAIT', 1, 0))",
        [FORBIDDEN, "0", "0"],
    ),
    (
        "return table.concat(redis.call('WAITAOF', 0, 1, 0), ' ')",
        ["0 0"; 3],
    ),
    (
        "return redis.call('XREAD', 'BLOCK', 0, 'STREAMS', 'none', '$')",
        [
            "ERR XREAD command is not allowed with BLOCK option from scripts",
            "nil",
            "nil",
        ],
    ),
    (
        "return redis.call('MULTI')",
        [
            FORBIDDEN,
            FORBIDDEN,
            "ERR This Valkey command is not allowed from script",
        ],
    ),
    (
        "redis.log(9, 'x')",
        [
            "ERR Invalid debug level.",
            "ERR Invalid log level.",
            "ERR Invalid log level.",
        ],
    ),
    (
        "redis.setresp()",
        [
            "ERR redis.setresp() requires one argument.",
            "ERR redis.setresp() requires one argument.",
            "ERR server.setresp() requires one argument.",
        ],
    ),
    (
        "return redis.pcall('CONFIG', 'NOSUCH')",
        [
            "ERR Unknown Redis command called from script",
            "ERR Unknown Redis command called from script",
            "ERR unknown subcommand 'NOSUCH'. Try CONFIG HELP.",
        ],
    ),
    (
        "#!LUA\nreturn 'ran'",
        [
            "ERR Unexpected engine in script shebang: #!LUA",
            "ERR Unexpected engine in script shebang: #!LUA",
            "ran",
        ],
    ),
    (
        "local json = cjson.new() json.decode_array_with_array_mt(true)
         return json.encode(json.decode('[[],{},[1]]')) .. cjson.encode(cjson.decode('[]'))",
        ["[[],{},[1]]{}"; 3],
    ),
];

#[test]
fn scripts_reply_as_their_dialect_does() {
    for (column, dialect) in DIALECTS.into_iter().enumerate() {
        let server = server(dialect);
        let mut client = server.client();
        for (script, replies) in SCRIPTS {
            let reply = shown(&client.call(&["EVAL", script, "0"]));
            assert_eq!(reply, replies[column], "{dialect}: {script}");
        }
    }
}

#[test]
fn time_stands_within_a_script_only() {
    const SCRIPT: &str = "local first, until_s = redis.call('TIME'), os.clock() + 0.001
        while os.clock() < until_s do end
        return {table.concat(first, '.'), table.concat(redis.call('TIME'), '.')}";
    let server = server("redis-8.0");
    let mut client = server.client();
    let [first, second] = [(); 2].map(|()| client.call(&["EVAL", SCRIPT, "0"]));
    assert_eq!(first.items()[0].text(), first.items()[1].text());
    assert_ne!(first.items()[0].text(), second.items()[0].text());
}

fn sha(client: &mut Client, script: &str) -> String {
    const SHA1: &str = "return redis.sha1hex(ARGV[1])";
    let helper = client.call(&["SCRIPT", "LOAD", SHA1]).text();
    client.call(&["EVALSHA", &helper, "0", script]).text()
}

/// Each thread has its own compiled copy of a script. That must not outlive the cache's.
#[test]
fn the_least_recently_used_eval_script_is_evicted_for_all_threads() {
    for (dialect, evicts) in [("redis-7.0", false), ("valkey-9.1", true)] {
        let server = Launch::eagledb()
            .option("dialect", dialect)
            .option("worker-threads", "4")
            .start();
        let mut clients: Vec<Client> = (0..8).map(|_| server.client()).collect();
        let [idle, used, loaded] = ["return 'idle'", "return 'used'", "return 'loaded'"];
        for client in &mut clients {
            for script in [idle, used, loaded] {
                client.call(&["EVAL", script, "0"]).assert_no_error();
            }
        }
        let mut client = server.client();
        client.call(&["SCRIPT", "LOAD", loaded]).assert_no_error();
        for number in 0..15 {
            let script = |at| {
                vec![
                    "EVAL".to_owned(),
                    format!("return {}", number * 100 + at),
                    "0".to_owned(),
                ]
            };
            client.run_all(&(0..100).map(script).collect::<Vec<_>>());
            clients[number % 8]
                .call(&["EVAL", used, "0"])
                .assert_no_error();
        }
        if evicts {
            assert_eq!(client.info("number_of_cached_scripts"), "501");
            assert_eq!(client.info("evicted_scripts"), "1002");
        }
        for (script, is_there) in [(idle, !evicts), (used, true), (loaded, true)] {
            let sha = sha(&mut client, script);
            for client in &mut clients {
                let error = client.call(&["EVALSHA", &sha, "0"]).error();
                assert_eq!(error.is_none(), is_there, "{dialect}: {script}: {error:?}");
            }
            let text = if is_there {
                script
            } else {
                "NOSCRIPT No matching script."
            };
            assert_eq!(
                shown(&client.call(&["SCRIPT", "SHOW", &sha.to_uppercase()])),
                text
            );
        }
        clients[0].call(&["EVAL", idle, "0"]).assert_no_error();
        let sha = sha(&mut client, idle);
        assert_eq!(clients[1].call(&["EVALSHA", &sha, "0"]).text(), "idle");
    }
}

#[test]
fn settings_of_cjson_hold_on_every_thread_until_scripts_are_flushed() {
    let launch = Launch::eagledb().option("worker-threads", "3");
    let server = launch.on_all_threads().start();
    let mut clients = [(); 3].map(|()| server.client());
    let all_encode = |clients: &mut [Client], expected: &str| {
        for client in clients {
            let reply = client.call(&["EVAL", "return cjson.encode(1234)", "0"]);
            assert_eq!(reply.text(), expected);
        }
    };
    all_encode(&mut clients, "1234");
    for (at, digits, expected) in [(0, "2", "1.2e+03"), (1, "1", "1e+03"), (0, "2", "1.2e+03")] {
        let set = "return cjson.encode_number_precision(ARGV[1])";
        clients[at].call(&["EVAL", set, "0", digits]).int();
        all_encode(&mut clients, expected);
    }
    clients[2].call(&["SCRIPT", "FLUSH"]).assert_ok();
    all_encode(&mut clients, "1234");
}

#[test]
fn a_script_that_waits_for_a_time_ends() {
    const SCRIPT: &str = "local first = redis.call('TIME')[2]
        while redis.call('TIME')[2] == first do end
        return 1";
    for dialect in DIALECTS {
        let launch = Launch::eagledb().option("busy-reply-threshold", "50");
        let server = launch.option("dialect", dialect).start();
        assert_eq!(server.client().call(&["EVAL", SCRIPT, "0"]), Reply::Int(1));
    }
}
