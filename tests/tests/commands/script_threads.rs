//! Scripts and functions run on several threads, and clients see what they see of redis-server's one: one set of
//! variables for each library, a script that is known as soon as it runs, and a slow log without the time spent
//! waiting for it. What both servers can do is tested on both.

use std::ops::Range;
use std::time::Duration;

use eagledb_tests::{Client, Kind, Launch, Reply, Server, wait_until};

const PATIENCE: Duration = Duration::from_secs(120);

/// Connections go to the threads in turn.
const THREADS: usize = 4;

fn both() -> [Server; 2] {
    let eagledb = Launch::eagledb()
        .option("worker-threads", &THREADS.to_string())
        .on_all_threads();
    [Launch::redis(), eagledb].map(|launch| launch.option("busy-reply-threshold", "600000").start())
}

/// One client for each thread.
fn clients(server: &Server) -> [Client; THREADS] {
    std::array::from_fn(|_| {
        let mut client = server.client();
        client.call(&["PING"]).assert_no_error();
        client
    })
}

fn load(client: &mut Client, code: &str) {
    let code = format!("#!lua name=library\n{code}");
    let loaded = client.call(&["FUNCTION", "LOAD", "REPLACE", &code]);
    assert_eq!(loaded.text(), "library");
}

/// Sends a script that logs "has begun", and waits for that line.
fn begin(server: &Server, client: &mut Client, request: &[&str]) {
    let begun = || server.log().matches("has begun").count();
    let before = begun();
    client.send(request).unwrap();
    client.flush().unwrap();
    wait_until("the script to begin", PATIENCE, || begun() > before);
}

const HAS_BEGUN: &str = "redis.log(redis.LOG_WARNING, 'has begun')";

/// Lua code that runs for so many milliseconds.
fn runs_for(ms: u32) -> String {
    format!(
        "local function now() local t = redis.call('TIME') return t[1] * 1000 + t[2] / 1000 end \
         local began = now() while now() < began + {ms} do end"
    )
}

#[test]
fn variables_of_a_library_exist_once() {
    for server in both() {
        let mut clients = clients(&server);
        for code in [
            "local n = 0 redis.register_function('next', function() n = n + 1 return n end)",
            "local t = {} redis.register_function('next', function() t[#t + 1] = 1 return #t end)",
            "local function make() local n = 0 return function() n = n + 1 return n end end \
             redis.register_function('next', make())",
            "local co redis.register_function('next', function() co = co or coroutine.wrap(function() \
             for n = 1, 100 do coroutine.yield(n) end end) return co() end)",
        ] {
            // Replacing a library resets its variables.
            load(&mut clients[0], code);
            for n in 1..=2 * THREADS {
                let reply = clients[n % THREADS].call(&["FCALL", "next", "0"]);
                assert_eq!(reply, Reply::Int(n as i64), "{:?}: {code}", server.kind());
            }
        }
    }
}

/// A script that needs a slot of another thread normally begins again, and would count twice.
#[test]
fn a_function_with_variables_runs_once_whatever_others_have_locked() {
    const CALLS: usize = 200;
    let code = "local n = 0 redis.register_function('next', function() \
        n = n + 1 redis.call('INCR', 'a') return {n, redis.call('INCR', 'calls')} end)";
    for server in both() {
        let [mut first, mut second, mut third, mut other] = clients(&server);
        load(&mut first, code);
        let check = |reply: &Reply| assert_eq!(reply.items()[0], reply.items()[1]);
        std::thread::scope(|scope| {
            for (client, key) in [(&mut first, "a"), (&mut second, "calls")] {
                scope.spawn(move || {
                    (0..CALLS).for_each(|_| check(&client.call(&["FCALL", "next", "1", key])));
                });
            }
            scope.spawn(|| {
                let transaction = [vec!["MULTI"], vec!["FCALL", "next", "0"], vec!["EXEC"]];
                (0..CALLS / 10).for_each(|_| check(&third.pipeline(&transaction)[2].items()[0]));
            });
            let holds = "for i = 1, 20000 do end return redis.call('INCR', KEYS[1])";
            for _ in 0..CALLS {
                other.call(&["EVAL", holds, "2", "a", "calls"]).int();
            }
        });
        let calls = (2 * CALLS + CALLS / 10).to_string();
        assert_eq!(other.call(&["GET", "calls"]).text(), calls);
    }
}

/// Only EagleDB runs two at a time.
#[test]
fn functions_without_variables_run_beside_each_other() {
    let [_, server] = both();
    let [mut endless, mut other, ..] = clients(&server);
    let code = format!(
        "local answer = 42 local function helper() return answer end \
         redis.register_function('endless', function() {HAS_BEGUN} while true do end end) \
         redis.register_function('answer', function() return helper() end)"
    );
    load(&mut other, &code);
    begin(&server, &mut endless, &["FCALL", "endless", "1", "a"]);
    assert_eq!(other.call(&["FCALL", "answer", "1", "b"]), Reply::Int(42));
}

#[test]
fn a_script_that_has_just_begun_is_known() {
    let endless = format!("{HAS_BEGUN} while true do end");
    for server in both() {
        let [mut runs, mut asks, mut kills, _] = clients(&server);
        let code = format!(
            "local t = {{}} redis.register_function('endless', function() t.x = 1 {endless} end)"
        );
        load(&mut runs, &code);
        let threshold = ["CONFIG", "SET", "busy-reply-threshold", "500"];
        runs.call(&threshold).assert_ok();
        let mut killed = |request: &[&str], meanwhile: &mut dyn FnMut()| {
            begin(&server, &mut runs, request);
            meanwhile();
            let ended = runs.receive().unwrap().expect_error();
            assert!(ended.contains("killed by user"), "{ended}");
        };

        killed(&["EVAL", &endless, "0"], &mut || {
            kills.call(&["SCRIPT", "KILL"]).assert_ok();
        });
        killed(&["FCALL", "endless", "0"], &mut || {
            kills.call(&["FUNCTION", "KILL"]).assert_ok();
        });
        killed(&["FCALL", "endless", "0"], &mut || {
            let stats = asks.call(&["FUNCTION", "STATS"]);
            assert_eq!(stats.items()[1].items()[1].text(), "endless");
            kills.call(&["FUNCTION", "KILL"]).assert_ok();
        });
    }
}

#[test]
fn a_script_that_ends_in_time_is_not_killed() {
    let script = format!("{HAS_BEGUN} {} return 1", runs_for(300));
    for server in both() {
        let [mut runs, mut kills, ..] = clients(&server);
        begin(&server, &mut runs, &["EVAL", &script, "0"]);
        let refused = kills.call(&["SCRIPT", "KILL"]).expect_error();
        assert!(refused.starts_with("NOTBUSY"), "{refused}");
        assert_eq!(runs.receive().unwrap(), Reply::Int(1));
    }
}

#[test]
fn server_is_another_name_for_redis() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let script = "server.call('SET', 'k', 'v') return {server == redis, server.pcall('GET', 'k')}";
    let reply = client.call(&["EVAL", script, "0"]);
    assert_eq!(
        (reply.items()[0].int(), reply.items()[1].text()),
        (1, "v".to_owned())
    );
    let refused = client
        .call(&["EVAL", "server.call = 1", "0"])
        .expect_error();
    assert!(refused.contains("readonly table"), "{refused}");
    let code = "server.register_function('get', function() return server.call('GET', 'k') end)";
    load(&mut client, code);
    assert_eq!(client.call(&["FCALL", "get", "0"]).text(), "v");
}

/// Whether the longest wait for a lock lies in this range of milliseconds.
fn has_waited(client: &mut Client, ms: Range<i64>) -> bool {
    let events = client.call(&["LATENCY", "LATEST"]);
    let mut events = events.items().iter().map(Reply::items);
    events.any(|event| event[0].text() == "lock-wait" && ms.contains(&event[3].int()))
}

/// A thread waits up to 10 ms for a slot before it puts a request off. So the script here holds the key for less, and
/// the test is repeated until a request has waited for more than the limit of the slow log.
#[test]
fn waiting_for_a_script_is_not_the_time_of_the_command() {
    let script = format!("redis.call('MSET', 'a', 1, 'b', 1) {}", runs_for(8));
    for server in both() {
        let [mut runs, mut waits, mut looks, _] = clients(&server);
        let limits = [
            "slowlog-log-slower-than",
            "3000",
            "latency-monitor-threshold",
            "3",
        ];
        looks
            .call(&[&["CONFIG", "SET"][..], &limits].concat())
            .assert_ok();
        for request in [
            &["INCR", "a"][..],
            &["GET", "a"],
            &["MSET", "a", "1", "b", "2"],
        ] {
            // A busy machine can make any command slow, but not each time.
            wait_until("a wait that is not in the slow log", PATIENCE, || {
                looks.run_all(&[vec!["LATENCY", "RESET"], vec!["SLOWLOG", "RESET"]]);
                runs.send(&["EVAL", &script, "2", "a", "b"]).unwrap();
                runs.flush().unwrap();
                std::thread::sleep(Duration::from_millis(2));
                assert_eq!(waits.call(request).error(), None);
                runs.receive().unwrap().assert_no_error();
                let log = looks.call(&["SLOWLOG", "GET"]);
                let is_request = |entry: &Reply| entry.items()[3].items()[0].text() == request[0];
                (server.kind() == Kind::Redis || has_waited(&mut looks, 3..10))
                    && !log.items().iter().any(is_request)
            });
        }
    }
}

#[test]
fn a_long_wait_is_shown_as_a_whole() {
    let [_, server] = both();
    let [mut runs, mut waits, ..] = clients(&server);
    let threshold = ["CONFIG", "SET", "latency-monitor-threshold", "50"];
    waits.call(&threshold).assert_ok();
    let script = format!("{HAS_BEGUN} {}", runs_for(300));
    wait_until("a request that is put off for long", PATIENCE, || {
        begin(&server, &mut runs, &["EVAL", &script, "1", "a"]);
        waits.call(&["INCR", "a"]).int();
        runs.receive().unwrap().assert_no_error();
        has_waited(&mut waits, 50..i64::MAX)
    });
    assert!(waits.info_number("pool", "lock_waits") >= Some(1));
    assert!(waits.info_number("pool", "lock_wait_usec") >= Some(50_000));
}

/// A rate limiter calls TIME, and compares it with the time that it has stored in a key.
#[test]
fn time_does_not_go_backwards_between_scripts_that_use_an_undeclared_key() {
    const NOW: &str = "local time = redis.call('TIME') local now = time[1] * 1e6 + time[2]";
    const STORE: &str =
        "return now - (redis.call('SET', ARGV[1], string.format('%d', now), 'GET') or 0)";
    let quick = format!("{NOW} {STORE}");
    // It waits for a subscriber, because that takes no lock.
    let waits =
        format!("{NOW} {HAS_BEGUN} while redis.call('PUBSUB', 'NUMSUB', 'go')[2] == 0 do end");
    let slow = format!("{waits} {STORE}");
    let locks_all = format!("{waits} redis.call('KEYS', '*') {STORE}");
    for dialect in ["redis-7.0", "redis-8.8"] {
        let launch = Launch::eagledb().option("dialect", dialect);
        let launch = launch.option("worker-threads", &THREADS.to_string());
        let server = launch
            .option("busy-reply-threshold", "600000")
            .on_all_threads()
            .start();
        let [mut first, mut second, ..] = clients(&server);
        load(
            &mut first,
            &format!("redis.register_function('slow', function(_, ARGV) {slow} end)"),
        );
        for (request, key_of_second, runs) in [
            (["EVAL", &slow], "last", 2),
            (["EVAL", &locks_all], "last", 2),
            (["FCALL", "slow"], "last", 2),
            (["EVAL", &slow], "other", 1),
        ] {
            let begun = || server.log().matches("has begun").count();
            let before = begun();
            begin(
                &server,
                &mut first,
                &[request[0], request[1], "1", "first", "last"],
            );
            assert!(
                second
                    .call(&["EVAL", &quick, "1", "second", key_of_second])
                    .int()
                    >= 0
            );
            second.call(&["SUBSCRIBE", "go"]).assert_no_error();
            let elapsed_us = first.receive().unwrap().int();
            second.call(&["UNSUBSCRIBE"]).assert_no_error();
            assert!(elapsed_us >= 0, "{dialect}: {elapsed_us} µs in {request:?}");
            wait_until("the log", PATIENCE, || begun() >= before + runs);
            assert_eq!(begun() - before, runs, "{dialect}: {request:?}");
        }
    }
}

#[test]
fn a_script_that_cannot_run_again_stores_no_earlier_time_than_another() {
    const NOW: &str = "local time = redis.call('TIME') local now = time[1] * 1e6 + time[2]";
    const STORE: &str =
        "return now - (redis.call('SET', 'last', string.format('%d', now), 'GET') or 0)";
    let quick = format!("{NOW} {STORE}");
    let slow = format!(
        "{NOW} {HAS_BEGUN} local function s() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end \
         while redis.call('PUBSUB', 'NUMSUB', 'go')[2] == 0 and s() < now / 1e6 + ARGV[1] do end {STORE}"
    );
    let server = Launch::eagledb()
        .option("worker-threads", &THREADS.to_string())
        .option("busy-reply-threshold", "600000")
        .on_all_threads()
        .start();
    let [mut first, mut second, mut third, _] = clients(&server);
    let code = format!(
        "local t = {{}} redis.register_function('slow', function(_, ARGV) t.x = 1 {slow} end)"
    );
    load(&mut first, &code);

    begin(&server, &mut first, &["FCALL", "slow", "1", "first", "600"]);
    assert!(second.call(&["EVAL", &quick, "1", "second"]).int() >= 0);
    let stored = second.call(&["GET", "last"]);
    third.call(&["SUBSCRIBE", "go"]).assert_no_error();
    let error = first.receive().unwrap().expect_error();
    assert!(error.contains("a later TIME"), "{error}");
    assert_eq!(second.call(&["GET", "last"]), stored);
    third.call(&["UNSUBSCRIBE"]).assert_no_error();

    // From now on, the other script waits for the function.
    begin(&server, &mut first, &["FCALL", "slow", "1", "first", "0.3"]);
    assert!(second.call(&["EVAL", &quick, "1", "second"]).int() >= 0);
    assert!(first.receive().unwrap().int() >= 0);
}
