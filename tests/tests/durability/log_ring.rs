//! The log ring must have the same commands as redis-server 7.0.15 writes to its append-only file; and after kill -9
//! at any moment, it must match the data in the pool.

use eagledb_tests::binary::eagledb;
use eagledb_tests::differential::Generator;
use eagledb_tests::{Client, Launch, Reply, Server, number_from_env, wait_served};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

type Command = Vec<Vec<u8>>;

/// The sequences of a run without `EAGLEDB_DIFF_SECONDS`, however long they take.
const SHORT_ROUNDS: u64 = 12;

/// Times in the two streams may differ by this much.
const SKEW_MS: u64 = 10_000;

fn eagle() -> Launch {
    Launch::eagledb()
        .option("pool-log", "yes")
        .option("pool-log-size", "64mb")
}

/// The commands in the ring of a pool that no server uses.
fn ring(pool: &Path) -> Vec<Command> {
    let out = std::process::Command::new(eagledb())
        .args(["pool", "log", "--raw"])
        .arg(pool)
        .output()
        .expect("the binary runs");
    assert!(out.status.success(), "{out:?}");
    commands(&out.stdout)
}

/// The commands of a stream, whose last one may be incomplete.
fn commands(bytes: &[u8]) -> Vec<Command> {
    let mut input = bytes;
    let mut commands = Vec::new();
    loop {
        while input.starts_with(b"#") {
            input = &input[memchr::memchr(b'\n', input).expect("a line") + 1..];
        }
        let Ok(reply) = Reply::read(&mut input) else {
            return commands;
        };
        let words = reply.items().iter();
        commands.push(
            words
                .map(|word| word.bytes().expect("a word").to_vec())
                .collect(),
        );
    }
}

fn shown(command: &Command) -> String {
    let words = command
        .iter()
        .map(|word| format!("{:.60}", word.escape_ascii().to_string()));
    words.collect::<Vec<_>>().join(" ")
}

fn is_about_now(word: &[u8]) -> Option<u64> {
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap();
    let now_ms = now.as_millis() as u64;
    let number: u64 = std::str::from_utf8(word).ok()?.parse().ok()?;
    (number.abs_diff(now_ms) < 1_000_000_000_000).then_some(number)
}

/// Whether two commands are equal except for times from the clock.
fn same(a: &Command, b: &Command) -> bool {
    a.len() == b.len()
        && a.iter().zip(b).all(|(a, b)| {
            a == b
                || matches!(
                    (is_about_now(a), is_about_now(b)),
                    (Some(a), Some(b)) if a.abs_diff(b) < SKEW_MS
                )
        })
}

fn aof(server: &Server) -> Vec<Command> {
    let dir = server.dir().join("appendonlydir");
    let mut files: Vec<_> = std::fs::read_dir(&dir)
        .expect("an append-only file")
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.to_string_lossy().ends_with(".incr.aof"))
        .collect();
    files.sort();
    let bytes: Vec<u8> = files
        .iter()
        .flat_map(|path| std::fs::read(path).unwrap())
        .collect();
    commands(&bytes)
}

/// The default seed is always the same.
fn first_seed() -> u64 {
    number_from_env("EAGLEDB_SEED").unwrap_or(6532)
}

/// Disables active expiry, because each server would delete keys at other times.
fn quiet(server: &Server) -> [Client; 2] {
    let mut clients = [server.client(), server.client()];
    clients[0]
        .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
        .assert_ok();
    clients[0].call(&["FLUSHALL"]).assert_ok();
    clients
}

#[test]
fn it_has_what_redis_logs() {
    let seed = first_seed();
    let seconds = number_from_env("EAGLEDB_DIFF_SECONDS");
    let mut ours = eagle().start();
    let mut theirs = Launch::redis()
        .option("appendonly", "yes")
        .option("aof-use-rdb-preamble", "no")
        .option("enable-debug-command", "yes")
        .start();
    let begun = Instant::now();
    let is_over = |rounds| match seconds {
        Some(seconds) => begun.elapsed() >= Duration::from_secs(seconds),
        None => rounds == SHORT_ROUNDS,
    };
    let mut rounds = 0;
    let pool = ours.pool_path().expect("a pool file");
    {
        let (mut a, mut b) = (quiet(&ours), quiet(&theirs));
        while !is_over(rounds) {
            let mut generator = Generator::new(seed + rounds, [].into());
            for connection in 0..2 {
                a[connection].call(&["RESET"]).assert_no_error();
                b[connection].call(&["RESET"]).assert_no_error();
            }
            for client in [&mut a[0], &mut b[0]] {
                client.call(&["FLUSHALL"]).assert_ok();
                client
                    .call(&["SET", "round", &rounds.to_string()])
                    .assert_ok();
                // A blocking command that finds an element is logged as it was sent, with the same upper and lower
                // case.
                client.call(&["RPUSH", "spelt", "a", "b"]).assert_no_error();
                client
                    .call(&["blmove", "spelt", "spelt", "Left", "right", "1"])
                    .assert_no_error();
                // The same for PFCOUNT when it stores its result in the key. When it finds a stored result, it is not
                // logged.
                client
                    .call(&["PFADD", "counted", "a", "b"])
                    .assert_no_error();
                client.call(&["PFCOUNT", "counted"]).assert_no_error();
                client.call(&["PFCOUNT", "counted"]).assert_no_error();
            }
            for _ in 0..300 {
                let step = generator.data_step(2);
                let replies =
                    [&mut a, &mut b].map(|side| side[step.connection].try_call(&step.args));
                if replies.iter().any(Result::is_err) {
                    // The command was probably QUIT.
                    a[step.connection] = ours.client();
                    b[step.connection] = theirs.client();
                }
            }
            rounds += 1;
        }
    }
    ours.stop();
    theirs.stop();
    let (mut ours, theirs) = (ring(&pool), aof(&theirs));
    // Messages go to replicas, but into no append-only file.
    ours.retain(|command| !command[0].to_ascii_uppercase().ends_with(b"PUBLISH"));
    let differing = ours.iter().zip(&theirs).position(|(a, b)| !same(a, b));
    let at = differing.unwrap_or(ours.len().min(theirs.len()));
    let context = |commands: &[Command]| {
        let lines = commands.iter().skip(at.saturating_sub(6)).take(12);
        lines
            .map(|command| format!("    {}\n", shown(command)))
            .collect::<String>()
    };
    println!(
        "{rounds} rounds from seed {seed}, {} commands",
        theirs.len()
    );
    assert!(
        differing.is_none() && ours.len() == theirs.len(),
        "seed {seed}: the streams part at {at} of {} and {}\n  ours\n{}  theirs\n{}",
        ours.len(),
        theirs.len(),
        context(&ours),
        context(&theirs),
    );
    assert!(theirs.len() > 300);
}

/// The command in the form that a replica executes: an approximate limit for trimming was replaced by the exact one,
/// and a LIMIT (which clients may not use with it) has no effect.
fn obeyed(command: &Command) -> Command {
    let mut command = command.clone();
    let is_trimming = [b"XADD".as_slice(), b"XTRIM"].contains(&&*command[0].to_ascii_uppercase());
    let mut options = command.iter().take(8);
    let limit = options.position(|word| word.eq_ignore_ascii_case(b"LIMIT"));
    if let Some(at) = limit.filter(|_| is_trimming)
        && command[..at].contains(&b"=".to_vec())
    {
        command.drain(at..at + 2);
    }
    command
}

/// Replaying the ring on an empty server gives the dataset that survived in the pool.
#[test]
fn its_replay_is_the_pool_after_kill_9() {
    let mut server = eagle().start();
    let pool = server.pool_path().expect("a pool file");
    let seed = first_seed();
    for round in 0..4 {
        std::thread::scope(|scope| {
            for thread in 0..3 {
                let mut client = server.client();
                scope.spawn(move || {
                    let mut generator = Generator::new(seed + round * 10 + thread, [].into());
                    loop {
                        let step = generator.data_step(1);
                        let name = step.args[0].to_ascii_uppercase();
                        // Commands that end the connection or do not concern data.
                        let skipped: [&[u8]; 6] =
                            [b"QUIT", b"RESET", b"DEBUG", b"CONFIG", b"CLIENT", b"HELLO"];
                        if skipped.contains(&&name[..]) {
                            continue;
                        }
                        if client.try_call(&step.args).is_err() {
                            break;
                        }
                    }
                });
            }
            wait_served(&mut server.client(), 1000);
            std::thread::sleep(Duration::from_millis(700 + 150 * round));
            server.kill9();
        });
        eagledb_tests::server::check_pool(&pool);
        let stream = ring(&pool);
        assert!(stream.len() > 100, "{} commands", stream.len());
        server.start();
        let mut replayed = Launch::eagledb().start();
        let mut client = replayed.client();
        // No key may be deleted by only one of the two servers because it expires.
        for server in [&server, &replayed] {
            server
                .client()
                .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
                .assert_ok();
        }
        for command in &stream {
            let command = &obeyed(command);
            if let Some(error) = client.call(command).error() {
                panic!("{}: {error}", shown(command));
            }
        }
        let digest = |server: &Server| {
            let mut client = server.client();
            // Expired keys do not count, and accessing them deletes them.
            for db in 0..16 {
                client.call(&["SELECT", &db.to_string()]).assert_ok();
                for key in client.call(&["KEYS", "*"]).items() {
                    client
                        .call(&[b"EXISTS".as_slice(), key.bytes().unwrap()])
                        .assert_no_error();
                }
            }
            client.call(&["DEBUG", "DIGEST"]).text()
        };
        assert_eq!(
            digest(&server),
            digest(&replayed),
            "round {round} of seed {seed}"
        );
        replayed.stop();
        let offset: u64 = server.client().info("master_repl_offset").parse().unwrap();
        assert!(offset > 0);
        assert_eq!(server.client().info("repl_backlog_active"), "1");
    }
}
