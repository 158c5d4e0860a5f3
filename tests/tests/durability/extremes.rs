//! A law over the command table: whatever its arguments and its value, a command on data answers or refuses within a time and a cap on
//! memory. The manual lists the commands that have no bound.
//!
//! Each command gets one of its variations, or `EAGLEDB_EXTREMES_CASES` of them; with `EAGLEDB_ALL` it gets all. `EAGLEDB_EXTREMES_OF`
//! selects commands by the beginnings of their names, separated by commas.

use std::time::Duration;
use std::{env, io};

use eagledb_tests::examples::{self, Row};
use eagledb_tests::extremes::{self, LARGE_VALUES, run, scatter, split_last, words};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Server, memory, wait_until};

const MAXMEMORY: usize = 64 << 20;
const RESIDENT_BYTES_MAX: usize = MAXMEMORY * 3 / 2 + (128 << 20);
/// The server's processor time for a case, which does not depend on the load of the machine.
const SECONDS_MAX: f64 = 3.0;
const REPLY_WAIT_MAX: Duration = Duration::from_secs(30);

/// These read the whole of a value of any type.
const WHOLE_VALUES: [&str; 3] = ["copy", "dump", "memory usage"];

/// The law is about commands on data. MIGRATE would connect to the hosts in its varied arguments.
fn is_left_out(row: &Row) -> bool {
    let has = |flag: &str| row.flags.iter().any(|own| own == flag);
    !has("readonly") && !has("write") || has("admin") || row.name == "migrate"
}

fn unbounded() -> Vec<String> {
    let page = eagledb_tests::pages::Page("limits.md").text();
    let (_, section) = page.split_once("\n## Commands without a bound\n").unwrap();
    let cells = section
        .lines()
        .filter_map(|line| line.split('|').nth(2))
        .skip(2);
    cells
        .flat_map(|cell| cell.split(','))
        .map(|name| name.trim().to_lowercase())
        .collect()
}

struct Subject {
    server: Server,
    client: Client,
    /// The type of each of [`LARGE_VALUES`]. Database 1 has them under their numbers.
    types: Vec<String>,
}

impl Subject {
    /// Starts a server whose data leave room below `maxmemory` for the values and the request of a case.
    fn start(timeout_ms: &str) -> Subject {
        let launch = Launch::eagledb().under(&["prlimit", "--data=1073741824"]);
        // The limit counts the whole stack of each thread.
        let launch = launch.option("worker-threads", "2");
        let server = launch.option("maxmemory", &MAXMEMORY.to_string()).start();
        let mut client = server.client();
        run(&mut client, "SELECT 1").assert_ok();
        let store = |(number, line)| {
            run(
                &mut client,
                &format!("{line}; RENAME a {number}; TYPE {number}"),
            )
            .text()
        };
        let types = LARGE_VALUES.iter().enumerate().map(store).collect();
        while client.info_number("memory", "used_memory").unwrap() < MAXMEMORY / 8 * 5 {
            run(&mut client, "RPUSH ballast <1000000|x>").int();
        }
        run(&mut client, "SELECT 0").assert_ok();
        for directive in ["command-timeout", "search-timeout"] {
            client
                .call(&["CONFIG", "SET", directive, timeout_ms])
                .assert_ok();
        }
        Subject {
            server,
            client,
            types,
        }
    }

    fn clear(&mut self) {
        // There may be no index.
        let _ = run(&mut self.client, "FT.DROPINDEX i");
        run(&mut self.client, "FLUSHDB SYNC").assert_ok();
    }

    fn present_types(&mut self) -> Vec<String> {
        let mut types = ["TYPE a", "TYPE b"]
            .map(|line| run(&mut self.client, line).text())
            .to_vec();
        types.retain(|name| name != "none");
        assert!(
            types.iter().all(|name| self.types.contains(name)),
            "LARGE_VALUES lacks one of {types:?}"
        );
        types
    }

    /// Each variation of each example, on the example's own data and on the large values of its type.
    fn cases(&mut self, row: &Row) -> Vec<String> {
        let mut cases = Vec::new();
        for example in extremes::examples(row) {
            let (setup, command) = split_last(&example);
            self.clear();
            send(&mut self.client, setup).unwrap();
            let mut types = self.present_types();
            if types.is_empty() && row.has_keys {
                send(&mut self.client, &case("", command, row)).unwrap();
                types = self.present_types();
            }
            let takes_any = row.has_keys && types.is_empty() || WHOLE_VALUES.contains(&&*row.name);
            let numbers = (0..self.types.len())
                .filter(|number| takes_any || types.contains(&self.types[*number]));
            let copy = |number| {
                format!(
                    "{setup}; SELECT 1; COPY {number} a DB 0 REPLACE; COPY {number} b DB 0 REPLACE; SELECT 0"
                )
            };
            let mut setups: Vec<_> = numbers.map(copy).collect();
            if types.is_empty() {
                setups.retain(|setup| send(&mut self.client, &case(setup, command, row)).unwrap());
            }
            setups.push(setup.to_owned());
            for varied in extremes::variations(command) {
                cases.extend(setups.iter().map(|setup| case(setup, &varied, row)));
            }
            cases.extend(
                extremes::with_extreme_numbers(setup)
                    .iter()
                    .map(|setup| case(setup, command, row)),
            );
        }
        cases
    }

    fn seconds(&mut self) -> f64 {
        let info = run(&mut self.client, "INFO cpu").text();
        let fields = info.lines().filter_map(|line| line.split_once(':'));
        let used = fields.filter(|(name, _)| ["used_cpu_user", "used_cpu_sys"].contains(name));
        used.map(|(_, seconds)| seconds.parse::<f64>().unwrap())
            .sum()
    }

    /// Returns how a case breaks the law, if it does.
    fn fault(&mut self, case: &str) -> Option<String> {
        self.clear();
        let before = self.seconds();
        let mut sent = Ok(true);
        let peak = memory::peak(&self.server, || sent = send(&mut self.client, case));
        if let Err(error) = sent {
            return Some(format!("no reply ({error})"));
        }
        let seconds = self.seconds() - before;
        let is_large =
            peak > RESIDENT_BYTES_MAX && peak - memory::program(&self.server) > RESIDENT_BYTES_MAX;
        (is_large || seconds > SECONDS_MAX).then(|| format!("{} MiB, {seconds:.1} s", peak >> 20))
    }
}

/// In a transaction, a blocking command does not wait.
fn case(setup: &str, command: &str, row: &Row) -> String {
    if row.flags.iter().any(|flag| flag == "blocking") {
        format!("{setup}; MULTI; {command}; EXEC")
    } else {
        format!("{setup}; {command}")
    }
}

/// Sends the commands of a line. Returns whether the last one has succeeded.
fn send(client: &mut Client, line: &str) -> io::Result<bool> {
    let mut has_succeeded = true;
    for command in line.split("; ").filter(|command| !command.is_empty()) {
        client.send(&words(command))?;
        has_succeeded = client.receive_within(REPLY_WAIT_MAX)?.error().is_none();
    }
    Ok(has_succeeded)
}

#[test]
fn a_thread_does_not_keep_the_memory_of_a_large_command() {
    let server = Launch::eagledb().option("worker-threads", "1").start();
    let mut client = server.client();
    run(&mut client, r#"JSON.SET a $ {"a":"<500000|x>"}"#).assert_ok();
    let heap = |client: &mut Client| client.info_number("memory", "used_memory_heap").unwrap();
    let before = heap(&mut client);
    for _ in 0..3 {
        let reply = run(&mut client, "JSON.GET a $[<40|'a',>'a']");
        assert!(reply.bytes().unwrap().len() > 20_000_000);
    }
    wait_until("the heap to shrink", REPLY_WAIT_MAX, || {
        heap(&mut client) < before + (12 << 20)
    });
}

#[test]
fn free_memory_of_an_earlier_command_does_not_add_to_a_large_one() {
    let launch = Launch::eagledb().option("worker-threads", "1");
    let server = launch.option("command-max-memory", "136mb").start();
    let mut client = server.client();
    run(&mut client, r#"JSON.SET a $ [<1000|1,>"<2000000|x>"]"#).assert_ok();
    let mut peak_after = |strings: &str| {
        let script = "local t = {} for i = 1, ARGV[1] do t[i] = string.rep('x', 8000 + i) end \
                      local last = string.rep('y', 50000) t = nil collectgarbage() return 1";
        client.call(&["EVAL", script, "0", strings]).int();
        memory::peak(&server, || {
            let reply = run(&mut client, "JSON.GET a NEWLINE <4000000|x> $..*");
            assert!(reply.error().is_some());
        })
    };
    let (alone, later) = (peak_after("0"), peak_after("4000"));
    assert!(later < alone + (16 << 20), "{later} bytes, after {alone}");
}

#[test]
fn each_command_answers_or_refuses_within_its_time_and_memory() {
    let is_whole = env::var_os("EAGLEDB_ALL").is_some();
    let count = env::var("EAGLEDB_EXTREMES_CASES").map_or(1, |count| count.parse().unwrap());
    let timeout_ms = if is_whole { "500" } else { "50" };
    let mut subject = Subject::start(timeout_ms);
    let mut rows = examples::rows(&mut subject.client);
    let unbounded = unbounded();
    for name in &unbounded {
        assert!(
            rows.iter().any(|row| row.name == *name),
            "the manual lists {name}, which is no command"
        );
    }
    rows.retain(|row| !is_left_out(row) && !unbounded.contains(&row.name));
    if let Ok(names) = env::var("EAGLEDB_EXTREMES_OF") {
        rows.retain(|row| names.split(',').any(|name| row.name.starts_with(name)));
    }
    // These take the large values away.
    rows.sort_by_key(|row| {
        (
            ["flushall", "swapdb"].contains(&&*row.name),
            row.name.clone(),
        )
    });
    let mut faults = Vec::new();
    for row in &rows {
        let mut cases = subject.cases(row);
        if !is_whole {
            cases.sort_by_cached_key(|case| scatter(case));
            cases.truncate(count);
        }
        println!("{}: {} cases", row.name, cases.len());
        if let Some(fault) = cases
            .iter()
            .find_map(|case| Some(format!("{}: {case}", subject.fault(case)?)))
        {
            println!("{fault}");
            faults.push(fault);
            if subject.server.exit_status().is_none() {
                subject.server.kill9();
            }
            subject = Subject::start(timeout_ms);
        }
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
    let Subject { mut server, .. } = subject;
    let pool = server.pool_path().expect("a pool");
    run(&mut server.client(), "SET last word").assert_ok();
    server.kill9();
    server.start();
    assert_eq!(run(&mut server.client(), "GET last").text(), "word");
    server.stop();
    check_pool(&pool);
}
