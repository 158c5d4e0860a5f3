//! No number of scripts, functions or values ends in an error that redis-server does not have.

use eagledb_tests::steps::Counted;
use eagledb_tests::{Client, Launch, Reply};

/// More than the 8,000 Lua values that Rust can hold at a time.
const MANY: usize = 9000;

/// Runs `requests` on redis-server and on one thread of EagleDB. The replies must be the same; returns them.
fn same(requests: &[Vec<String>]) -> Vec<Reply> {
    let launches = [
        Launch::redis(),
        Launch::eagledb().option("worker-threads", "1"),
    ];
    let [expected, found] = launches.map(|launch| {
        let server = launch.option("busy-reply-threshold", "600000").start();
        let mut client = server.client();
        let chunks = requests.chunks(500).map(|chunk| client.pipeline(chunk));
        chunks.flatten().collect::<Vec<_>>()
    });
    for (request, (expected, found)) in requests.iter().zip(expected.iter().zip(&found)) {
        let shown = format!("{request:?}");
        assert!(
            found == expected,
            "{shown:.300}: {:.300}",
            format!("{found:?}")
        );
    }
    found
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn eval(script: &str) -> Vec<String> {
    words(&["EVAL", script, "0"])
}

/// Lua code that fills the table `t` with `count` different strings.
fn strings(count: usize) -> String {
    format!("local t = {{}} for i = 1, {count} do t[i] = 'v' .. i end")
}

#[test]
fn a_thread_runs_any_number_of_scripts() {
    let mut requests: Vec<_> = (0..MANY).map(|n| eval(&format!("return {n}"))).collect();
    // Compiled scripts take no room from the arguments of a call.
    let call = "return redis.call('RPUSH', 'list', unpack(t))";
    requests.push(eval(&format!("{} {call}", strings(7980))));
    // More text than a thread keeps compiled. The first script is compiled again.
    let padding = " ".repeat(1 << 20);
    requests.extend((0..34).map(|n| eval(&format!("return {n}{padding}"))));
    let return_1 = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    requests.push(words(&["EVALSHA", return_1, "0"]));
    let replies = same(&requests);
    assert_eq!(replies[MANY], Reply::Int(7980));
    assert_eq!(replies.last(), Some(&Reply::Int(1)));
}

#[test]
fn a_library_has_any_number_of_functions() {
    let plain: String = (0..MANY)
        .map(|n| format!("redis.register_function('plain{n}', function() return {n} end)\n"))
        .collect();
    let counting = format!(
        "local calls = 0 for n = 0, {MANY} do \
         redis.register_function('counting' .. n, function() calls = calls + 1 return {{n, calls}} end) end"
    );
    let mut requests = Vec::new();
    for (name, code) in [("plain", plain), ("counting", counting)] {
        let code = format!("#!lua name={name}\n{code}");
        for _ in 0..2 {
            requests.push(words(&["FUNCTION", "LOAD", "REPLACE", &code]));
            for n in [0, 4000, MANY - 1] {
                requests.push(words(&["FCALL", &format!("{name}{n}"), "0"]));
            }
        }
    }
    requests.push(words(&["FUNCTION", "STATS"]));
    let replies = same(&requests);
    assert!(replies.iter().all(|reply| reply.error().is_none()));
}

#[test]
fn arguments_replies_and_results_have_any_number_of_values() {
    let many = strings(MANY);
    let mut given = words(&["EVAL", "return {#KEYS, ARGV}", &MANY.to_string()]);
    given.extend((0..2 * MANY).map(|n| format!("{{word}}{n}")));
    let mut requests = vec![given];
    let scripts = [
        format!("{many} for i, v in ipairs(t) do redis.call('HSET', 'h', v, i) end return t"),
        "return #redis.call('HGETALL', 'h')".to_owned(),
        "redis.setresp(3) return redis.call('HGETALL', 'h').map.v8999".to_owned(),
        format!("{many} for i, v in ipairs(t) do t[i] = {{v, {{ok = v}}}} end return t"),
        format!("{many} return cjson.decode(cjson.encode(t))"),
        format!("{many} return cmsgpack.unpack(cmsgpack.pack(t))"),
        "return {cmsgpack.unpack(string.rep('\\161x', 7980))}".to_owned(),
        "return select('#', cmsgpack.unpack(string.rep('\\1', 7990)))".to_owned(),
        "return select('#', struct.unpack(string.rep('c1', 7980), string.rep('x', 7980)))"
            .to_owned(),
        format!(
            "local t = {{}} for i = 1, {MANY} do t[i] = redis.pcall('GET', 'h') end return t[{MANY}].err"
        ),
        format!(
            "local t = {{}} for i = 1, {MANY} do t[i] = coroutine.wrap(function() end) end return #t"
        ),
    ];
    requests.extend(scripts.iter().map(|script| eval(script)));
    let replies = same(&requests);
    assert!(replies.iter().all(|reply| reply.error().is_none()));
}

/// Both servers have a limit. Beyond it, the reply must say so.
#[test]
fn a_deep_result_is_whole_or_has_an_error() {
    let server = Launch::eagledb().start();
    for wrapped in [
        "{t}",
        "{map = {k = t}}",
        "{map = {[t] = 'v'}}",
        "{set = {[t] = true}}",
    ] {
        for (depth, expected) in [(1990, "innermost"), (MANY, "reached lua stack limit")] {
            let script =
                format!("local t = 'innermost' for i = 1, {depth} do t = {wrapped} end return t");
            let mut client = server.client();
            client.send(&eval(&script)).unwrap();
            let reply = String::from_utf8(client.finish()).unwrap();
            assert!(reply.contains(expected), "{script}");
        }
    }
}

#[test]
fn undeclared_slots_take_steps_in_proportion_to_their_number() {
    const SCRIPT: &str = "for i = 1, ARGV[1] do redis.call('EXISTS', 'key:' .. i) end return 1";
    let counted = Counted::start();
    let mut client: Client = counted.server.client();
    let mut steps = |keys: usize| {
        let before = counted.steps();
        client.call(&["EVAL", SCRIPT, "0", &keys.to_string()]).int();
        counted.steps() - before
    };
    // Creates the interpreter.
    steps(1);
    let (few, many) = (steps(400), steps(4000));
    assert!(many < 12 * few, "{few} and {many} steps");
}

/// Ten times as many strings take at most fifteen times the steps, wherever the few bytes are in which they differ.
#[test]
fn similar_strings_take_steps_in_proportion_to_their_number() {
    const USES: [(&str, &str); 3] = [
        ("reading", "return #list"),
        (
            "comparing",
            "local same = 0 for i, text in ipairs(list) do \
             if text == redis.call('LINDEX', KEYS[1], 0) or text > list[i - 1] then same = same + 1 end end return same",
        ),
        (
            "keys",
            "local seen, count = {}, 0 for _, text in ipairs(list) do seen[text] = 1 end \
             for _, text in ipairs(list) do count = count + seen[text] end return count",
        ),
    ];
    /// The length of the strings, and the positions of the four digits of their numbers.
    const SHAPES: [(usize, [usize; 4]); 5] = [
        (40, [0, 2, 4, 6]),
        (313, [3, 4, 5, 6]),
        (313, [308, 309, 310, 311]),
        (313, [7, 39, 71, 135]),
        (2000, [1000, 1001, 1002, 1003]),
    ];
    let counted = Counted::start();
    let mut client = counted.server.client();
    for (length, positions) in SHAPES {
        client.call(&["FLUSHALL"]).assert_ok();
        let mut push = vec![b"RPUSH".to_vec(), b"list".to_vec()];
        push.extend((0..3000).map(|number| {
            let mut text = vec![b'x'; length];
            for (position, digit) in positions.into_iter().zip(format!("{number:04}").bytes()) {
                text[position] = digit;
            }
            text
        }));
        client.call(&push).assert_no_error();
        for (name, code) in USES {
            let script =
                format!("local list = redis.call('LRANGE', KEYS[1], 0, ARGV[1] - 1) {code}");
            let mut steps = |count: i64| {
                // Compiles the script, and frees the strings of the last run.
                client
                    .call(&["EVAL", &script, "1", "list", "1"])
                    .assert_no_error();
                client
                    .call(&["EVAL", "collectgarbage()", "0"])
                    .assert_no_error();
                let before = counted.steps();
                let reply = client.call(&["EVAL", &script, "1", "list", &count.to_string()]);
                assert_eq!(reply, Reply::Int(count));
                counted.steps() - before
            };
            let (few, mut many) = (steps(300), steps(3000));
            // The server's periodic work adds steps to some runs.
            for _ in 0..5 {
                if many > 12 * few {
                    many = many.min(steps(3000));
                }
            }
            let case = format!("{name}, {length} bytes, {positions:?}: {few} and {many} steps");
            println!("{case}");
            assert!(many <= 15 * few, "{case}");
        }
    }
}
