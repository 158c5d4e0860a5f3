//! Commands that work through compressed keys piece by piece give the replies of Redis, also where a value has many pieces.

use eagledb_tests::extremes::{scatter, words};
use eagledb_tests::filling::call;
use eagledb_tests::replicas::{LONG, assert_same, follow};
use eagledb_tests::{Client, Launch, Reply, Server};

/// EagleDB with every value compressed, and Redis.
struct Pair {
    clients: [Client; 2],
    _servers: [Server; 2],
}

impl Pair {
    fn start() -> Pair {
        let servers = [
            Launch::eagledb().option("compression", "all").start(),
            Launch::redis().start(),
        ];
        Pair {
            clients: servers.each_ref().map(Server::client),
            _servers: servers,
        }
    }

    fn fill(&mut self, script: &str) {
        for client in &mut self.clients {
            client.send(&["EVAL", script, "0"]).unwrap();
            client.receive_within(LONG).unwrap().assert_no_error();
        }
    }

    /// The line may have [repetitions](eagledb_tests::extremes).
    #[track_caller]
    fn compare(&mut self, line: &str) {
        let [ours, theirs] = self
            .clients
            .each_mut()
            .map(|client| client.call(&words(line)));
        assert!(ours == theirs && ours.error().is_none(), "{line}");
    }
}

#[test]
fn sort_merges_its_runs() {
    let mut pair = Pair::start();
    pair.fill(
        "for i = 1, 50000 do local n = i * 7919 % 20011 redis.call('RPUSH', 'l', n) redis.call('ZADD', 'z', i % 7, n)
            redis.call('SET', 'w' .. n, n % 100) redis.call('HSET', 'h' .. n, 'f', string.rep('x', n % 80) .. n) end",
    );
    for key in ["l", "z"] {
        for by in [
            "",
            " ALPHA DESC",
            " BY w* DESC",
            " BY h*->f ALPHA",
            " BY nosort",
            " BY nosort DESC",
        ] {
            for limit in [
                "",
                " LIMIT 3 5",
                " LIMIT 19990 30",
                " LIMIT 49990 30",
                " LIMIT 5 0",
            ] {
                pair.compare(&format!("SORT {key}{by}{limit}"));
            }
        }
    }
    pair.compare("SORT l BY w* GET # GET h*->f GET none* STORE l");
    pair.compare("LRANGE l 0 -1");
}

#[test]
fn sort_keeps_the_order_of_equal_weights_across_runs() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let fill = "for i = 1, 80000 do redis.call('RPUSH', 'l', i) if i % 3 > 0 then redis.call('SET', 'w' .. i, string.rep('x', 30 * (i % 3 - 1) + 1)) end end";
    client.send(&["EVAL", fill, "0"]).unwrap();
    client.receive_within(LONG).unwrap().assert_no_error();
    let mut expected = Vec::from_iter(1..=80_000);
    expected.sort_by_key(|number| number % 3);
    for (start, count) in [(0, 80_000), (0, 100), (53_300, 100)] {
        let sorted = call(
            &mut client,
            &format!("SORT l BY w* ALPHA LIMIT {start} {count}"),
        );
        let wanted = expected[start..][..count].iter().map(i32::to_string);
        assert!(
            sorted.items().iter().map(Reply::text).eq(wanted),
            "{start} {count}"
        );
    }
}

#[test]
fn searches_by_value_skip_only_chunks_without_it() {
    let mut pair = Pair::start();
    pair.fill("for i = 1, 12000 do redis.call('RPUSH', 'l', i % 2 == 0 and i % 3001 or 'job:' .. i % 3001 .. string.rep('x', 40), i % 5) end");
    for step in 0..1500 {
        let [choice, number, count] = [0, 1, 2].map(|part| scatter((step, part)));
        let element = match number % 6002 {
            number @ ..3001 => number.to_string(),
            number => format!("job:{}<40|x>", number - 3001),
        };
        let (count, index) = ((count % 5) as i64 - 2, number % 9000);
        pair.compare(&match choice % 8 {
            0 | 1 => format!("LREM l {count} {element}"),
            2 => format!("LPOS l {element} COUNT 0"),
            3 => format!("LPOS l {element} RANK {} MAXLEN {index}", count | 1),
            4 => format!("LINSERT l AFTER {element} {step}"),
            5 => format!("LSET l {index} {element}"),
            6 => "LPOP l 7".to_owned(),
            _ => "RPOPLPUSH l l".to_owned(),
        });
    }
    for line in [
        "LREM l -1000 1",
        "LREM l 1000 2",
        "LREM l 0 3",
        "LRANGE l 0 -1",
        "RPUSH same<3000| 1234567890x>",
        "LREM same 0 1234567890x",
        "EXISTS same",
    ] {
        pair.compare(line);
    }
}

#[test]
fn many_compressed_sets_are_combined() {
    let mut pair = Pair::start();
    pair.fill(
        "for key = 0, 199 do for i = 1, key % 2 == 0 and 100 or 900 do
            local member = i % 3 == 0 and 1000000 + i or 'member:' .. i .. string.rep('x', i <= 100 and 50 or 0)
            if i % 50 ~= key / 5 then redis.call('ZADD', 'z' .. key, i % 11, member) if i <= 100 then redis.call('SADD', 's' .. key, member) end end
        end redis.call('SADD', 's' .. key, 'only:' .. key) redis.call('ZADD', 'z' .. key, key, 'only:' .. key) end",
    );
    for line in [
        "SINTERSTORE out<200| s#>",
        "SUNIONSTORE out<200| s#>",
        "SDIFFSTORE out s199<199| s#>",
        "SDIFFSTORE out s1 s2",
    ] {
        pair.compare(line);
        pair.compare("SORT out ALPHA");
    }
    for line in [
        "SINTERCARD 200<200| s#> LIMIT 7",
        "ZINTER 200<200| z#> WITHSCORES",
        "ZINTER 3 z1 z3 z5 WITHSCORES",
        "ZINTER 400<200| z# s#> WITHSCORES",
        "ZINTERCARD 2 z1 z3 LIMIT 30",
        "ZUNION 400<200| s# z#> AGGREGATE MAX WITHSCORES",
        "ZDIFF 200 z199<199| z#>",
        "ZMSCORE z1<300| member:#><300| 1000#> 1000003 1000003",
    ] {
        pair.compare(line);
    }
}

#[test]
fn bitop_combines_many_strings_in_groups() {
    let server = Launch::eagledb().option("compression", "all").start();
    let mut client = server.client();
    // Most bytes are 0 or 255 in all strings but a few, so that no result is trivial.
    let byte = |key: usize, at: usize| match (scatter((key, at % 500)) % 16, at % 2) {
        (0, _) => scatter((at % 500, key)) as u8,
        (_, odd) => 255 * odd as u8,
    };
    let lens = (0..19).map(|key| if key == 9 { 300_000 } else { 9000 + 5000 * key });
    let strings = Vec::from_iter(
        lens.enumerate()
            .map(|(key, len)| Vec::from_iter((0..len).map(|at| byte(key, at)))),
    );
    for (key, string) in strings.iter().enumerate() {
        client
            .call(&[b"SET", format!("k{key}").as_bytes(), string])
            .assert_ok();
    }
    for name in ["AND", "OR", "XOR", "DIFF", "DIFF1", "ANDOR", "ONE"] {
        let expected = (0..300_000).map(|at| {
            let bytes = || {
                strings
                    .iter()
                    .map(move |string| string.get(at).copied().unwrap_or(0))
            };
            let (first, others) = (
                bytes().next().unwrap(),
                bytes().skip(1).fold(0, |any, byte| any | byte),
            );
            match name {
                "AND" => bytes().fold(255, |all, byte| all & byte),
                "OR" => first | others,
                "XOR" => bytes().fold(0, |odd, byte| odd ^ byte),
                "DIFF" => first & !others,
                "DIFF1" => !first & others,
                "ANDOR" => first & others,
                _ => {
                    (first | others)
                        & !bytes()
                            .fold((0, 0), |(any, several), byte| {
                                (any | byte, several | any & byte)
                            })
                            .1
                }
            }
        });
        assert_eq!(
            client
                .call(&words(&format!("BITOP {name} out<19| k#>")))
                .int(),
            300_000
        );
        assert!(
            call(&mut client, "GET out") == Reply::Bulk(expected.collect()),
            "{name}"
        );
    }
}

#[test]
fn lmovem_moves_many_batches_in_order() {
    const COUNT: usize = 3000;
    let launch = || {
        Launch::eagledb()
            .option("compression", "all")
            .option("repl-diskless-sync-delay", "0")
    };
    let (server, replica) = (launch().start(), launch().start());
    follow(&replica, &server);
    let mut client = server.client();
    let texts = |reply: Reply| Vec::from_iter(reply.items().iter().map(Reply::text));
    let all = Vec::from_iter((0..COUNT).map(|number| format!("{number:0500}")));
    for case in 0..32 {
        let [from_left, to_left, is_bulk, is_same, is_whole] =
            std::array::from_fn(|bit| case >> bit & 1 == 1);
        let (mut source, count) = (all.clone(), if is_whole { COUNT } else { COUNT - 100 });
        let mut moved = Vec::from_iter(source.drain(if from_left {
            0..count
        } else {
            COUNT - count..COUNT
        }));
        if from_left == to_left && !is_bulk {
            moved.reverse();
        }
        let (target, old) = if is_same {
            ("a", source)
        } else {
            ("b", vec!["old".to_owned()])
        };
        call(&mut client, "DEL a b").assert_no_error();
        call(&mut client, &format!("RPUSH a {}", all.join(" "))).assert_no_error();
        call(&mut client, "RPUSH b old").assert_no_error();
        let [from, to] = [from_left, to_left].map(|is_left| if is_left { "LEFT" } else { "RIGHT" });
        let line = format!(
            "LMOVEM a {target} {from} {to} COUNT {count} {}",
            if is_bulk { "BULK" } else { "OBO" }
        );
        assert!(texts(call(&mut client, &line)) == moved, "{line}");
        let expected = if to_left { [moved, old] } else { [old, moved] }.concat();
        assert!(
            texts(call(&mut client, &format!("LRANGE {target} 0 -1"))) == expected,
            "{line}"
        );
        assert_same(&server, &replica);
    }
}
