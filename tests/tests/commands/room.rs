//! The law of room: a transaction or script that changes one key 10,000 times takes at most four times the key's largest size, plus its
//! requests, plus a constant. `tests/cases/room` has a case for each command that writes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use eagledb_tests::growing::Case;
use eagledb_tests::{Client, Launch, Reply, Server, examples, inputs, memory, preset};

const CALLS: usize = 10_000;
const COPYING_CALLS: usize = 200;

/// A value that grows leaves a few blocks of each size behind, and blocks wait for the other threads before they are reused.
const CONSTANT_BYTES: usize = 2 << 20;

/// Repeats commands. Returns the bytes that a client would have sent for them.
const REPEAT: &str = r"
local times, n, dump, sent = tonumber(ARGV[1]), tonumber(ARGV[2]), redis.call('dump', 'k'), 0
local commands = {{}}
for at = 3, #ARGV do
    if ARGV[at] == ';' then table.insert(commands, {}) else table.insert(commands[#commands], ARGV[at]) end
end
for time = 1, times do
    local marks = {['#'] = time, ['%'] = time * 7919 % n}
    for _, command in ipairs(commands) do
        local words = {}
        for at, word in ipairs(command) do
            words[at] = word == '^' and dump or (word:gsub('[#%%]', marks))
            sent = sent + 6 + (word == '^' and 0 or #words[at])
        end
        redis.call(unpack(words))
    end
end
return sent";

/// One line of the file, with the keys of its section.
struct Line {
    sizes: [usize; 2],
    keys: Case,
    text: String,
    calls: usize,
}

impl Line {
    fn commands(&self) -> impl Iterator<Item = Vec<&str>> {
        (self.text.split(" ; ")).map(|command| command.split(' ').collect())
    }
}

/// The cases, and the commands that have none.
fn cases() -> (Vec<Line>, Vec<String>) {
    let text = std::fs::read_to_string(inputs::input("tests/cases/room")).unwrap();
    let (mut lines, mut left_out, mut section) = (Vec::new(), Vec::new(), "");
    for line in text.lines().filter(|line| !line.is_empty()) {
        match line.as_bytes()[0] {
            b'#' => {}
            b'!' => left_out.extend(line[2..].split(' ').map(str::to_lowercase)),
            b'[' => section = &line[1..],
            first => {
                let (sizes, keys) = section.split_once("] ").expect("a section");
                let (small, large) = sizes.split_once(' ').expect("two sizes");
                lines.push(Line {
                    sizes: [small, large].map(|size| size.parse().expect("a size")),
                    keys: format!("{keys} | PING").parse().unwrap(),
                    text: line.trim_start_matches("~ ").to_owned(),
                    calls: if first == b'~' { COPYING_CALLS } else { CALLS },
                });
            }
        }
    }
    (lines, left_out)
}

/// The pool is so small that a server which breaks the law fails, even if it hides that from `used_memory_peak`.
fn launch() -> Launch {
    let launch = Launch::eagledb().option("dialect", "redis-8.8");
    launch.option("pool-size", "48mb")
}

fn start() -> Server {
    launch().start()
}

fn number(client: &mut Client, section: &str, field: &str) -> usize {
    client.info_number(section, field).expect(field)
}

fn bytes_of_keys(client: &mut Client) -> usize {
    let usage = |key| client.call(&["MEMORY", "USAGE", key, "SAMPLES", "0"]);
    let sizes = ["k", "l", "m"].map(usage);
    sizes
        .iter()
        .filter(|it| !it.is_nil())
        .map(Reply::int)
        .sum::<i64>() as usize
}

/// Runs a case with keys of size `n`, and describes how it breaks the law.
fn fault_of(client: &mut Client, line: &Line, n: usize) -> Option<String> {
    client.call(&["FLUSHALL", "SYNC"]).assert_ok();
    line.keys.prepare(client, n);
    let bytes_before = bytes_of_keys(client);
    client.call(&["CONFIG", "RESETSTAT"]).assert_ok();
    let used = number(client, "memory", "used_memory");
    let changes = number(client, "persistence", "rdb_changes_since_last_save");

    let times = line.calls / line.commands().count();
    let [times_text, n_text] = [times, n].map(|number| number.to_string());
    let mut request = vec!["EVAL", REPEAT, "3", "k", "l", "m", &times_text, &n_text];
    request.extend(line.text.split(' '));
    let sent = match client.call(&request) {
        Reply::Int(sent) => sent as usize,
        other => return Some(format!("{other:?}")),
    };

    let changes = number(client, "persistence", "rdb_changes_since_last_save") - changes;
    if changes < times / 10 {
        return Some(format!("only {changes} changes"));
    }
    let taken = number(client, "memory", "used_memory_peak") - used;
    let key_bytes = bytes_before.max(bytes_of_keys(client));
    println!("{taken:>9} bytes for keys of {key_bytes:>7}: {}", line.text);
    (taken > 4 * key_bytes + sent + CONSTANT_BYTES)
        .then(|| format!("{taken} bytes for keys of {key_bytes} and requests of {sent}"))
}

/// The law holds only while no other thread stalls amid its work on the pool. So the pool is in memory, where no store waits for a busy disk,
/// and `tests/cases/computing-tests` does not lower this module's priority.
fn check_law(form: usize) {
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    let pool = folder.path().join("eagle.pool").display().to_string();
    let server = launch().option("pool-path", &pool).start();
    let mut client = server.client();
    let mut faults = Vec::new();
    for line in cases().0 {
        let n = line.sizes[form];
        faults.extend(
            fault_of(&mut client, &line, n).map(|fault| format!("{}, n = {n}: {fault}", line.text)),
        );
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    server_is_sound(server);
}

fn server_is_sound(mut server: Server) {
    let pool = server.pool_path().expect("a pool");
    assert!(server.stop().success());
    eagledb_tests::server::check_pool(&pool);
}

#[test]
fn every_command_that_writes_a_key_has_a_case() {
    let (lines, left_out) = cases();
    let mut named = BTreeSet::from_iter(left_out.iter().map(|name| name.replace('|', " ")));
    for words in lines.iter().flat_map(Line::commands) {
        named.extend([1, 2].map(|len| words[..len].join(" ").to_lowercase()));
    }
    let mut rows = examples::rows(&mut start().client());
    rows.retain(|row| row.has_keys && row.flags.iter().any(|flag| flag == "write"));
    assert!(rows.len() > 150, "{}", rows.len());
    rows.retain(|row| !named.contains(&row.name));
    let missing = Vec::from_iter(rows.iter().map(|row| &row.name));
    assert!(missing.is_empty(), "tests/cases/room lacks {missing:?}");
}

#[test]
fn small_values_keep_the_law_of_room() {
    check_law(0);
}

#[test]
fn large_values_keep_the_law_of_room() {
    check_law(1);
}

/// Sends the commands as one transaction, and returns the reply to EXEC.
fn transact(client: &mut Client, commands: &[Vec<String>]) -> Reply {
    client.call(&["MULTI"]).assert_ok();
    commands.chunks(1000).for_each(|some| client.run_all(some));
    client.call(&["EXEC"])
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

/// The fields of `hashes` hashes, 400 for each, in the order of a bulk import.
fn import(hashes: usize) -> Vec<Vec<String>> {
    let set = |at: usize| {
        words(&format!(
            "HSET hash:{} field:{} {at:020}",
            at / 400,
            at % 400
        ))
    };
    (0..hashes * 400).map(set).collect()
}

#[test]
fn a_bulk_import_takes_little_more_than_its_requests_also_at_a_replica() {
    let launch = || preset::eagledb().option("hash-max-listpack-entries", "512");
    let primary = launch().option("repl-diskless-sync-delay", "0").start();
    let replica = launch().start();
    let port = primary.port().to_string();
    (replica.client().call(&["REPLICAOF", "127.0.0.1", &port])).assert_ok();
    eagledb_tests::replicas::wait_online(&primary);
    let mut client = primary.client();
    let mut at_primary = 0;
    let at_replica = memory::growth(&replica, || {
        at_primary = memory::growth(&primary, || {
            transact(&mut client, &import(50)).assert_no_error()
        });
        assert_eq!(client.call(&["WAIT", "1", "0"]).int(), 1);
    });
    // Keeping each copy of a hash would take 140 MB.
    assert!(
        at_primary.max(at_replica) < 30 << 20,
        "{at_primary} and {at_replica} bytes"
    );
    assert_eq!(
        client.call(&["DEBUG", "DIGEST"]),
        replica.client().call(&["DEBUG", "DIGEST"])
    );
}

#[test]
fn the_peak_shows_the_room_that_a_script_has_freed_again() {
    let server = start();
    let mut client = server.client();
    let script = "for i = 1, 100 do redis.call('set', i, ('x'):rep(100000)) end for i = 1, 100 do redis.call('del', i) end";
    client.call(&["EVAL", script, "0"]).assert_no_error();
    let [used, peak] =
        ["used_memory", "used_memory_peak"].map(|field| number(&mut client, "memory", field));
    assert!(peak > used + 9_000_000, "{used} and {peak}");
}

#[test]
fn scripts_in_a_transaction_share_their_room_and_a_full_pool_undoes_them_all() {
    let server = start();
    let mut client = server.client();
    client.run_all(&import(1));
    let script = "for i = 1, ARGV[1] do redis.call('hset', KEYS[1], 'field:' .. i % 400, i) end";
    let call = |times: usize| {
        ["EVAL", script, "1", "hash:0", &times.to_string()]
            .map(str::to_owned)
            .to_vec()
    };
    // Each kind would take more than the pool.
    let mut commands = [vec![call(2); 5000], vec![call(10_000); 2]].concat();
    transact(&mut client, &commands).assert_no_error();
    client.run_all(&import(1));
    let digest = client.call(&["DEBUG", "DIGEST"]);
    commands.extend(
        (0..100).map(|key| words(&format!("SETRANGE large:{key} 0 {}", "x".repeat(1 << 20)))),
    );
    assert!(
        transact(&mut client, &commands)
            .expect_error()
            .starts_with("EXECABORT")
    );
    assert_eq!(client.call(&["DEBUG", "DIGEST"]), digest);
    server_is_sound(server);
}

/// A reader without a lock may be inside a block that the script has freed. The script fills the reused blocks with values of another type.
#[test]
fn readers_beside_a_long_script_see_only_committed_values() {
    let server = Launch::eagledb()
        .option("worker-threads", "4")
        .on_all_threads()
        .start();
    let mut writer = server.client();
    let script = r"
        for time = 1, 300 do
            redis.call('set', KEYS[2], ('\255'):rep(time % 90))
            redis.call('hset', KEYS[1], 'f' .. time % 3, ('x'):rep(2000 + time % 5), 'g' .. time % 7, ('y'):rep(time % 80))
        end
        for field = 0, 2 do redis.call('hset', KEYS[1], 'f' .. field, ('z'):rep(100)) end";
    let run = ["EVAL", script, "2", "{a}hash", "{a}text"];
    writer.call(&run).assert_no_error();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for mut reader in [(); 3].map(|()| server.client()) {
            let is_done = &is_done;
            scope.spawn(move || {
                while !is_done.load(Ordering::Relaxed) {
                    for reply in reader.pipeline(&vec![vec!["HGET", "{a}hash", "f1"]; 50]) {
                        assert_eq!(reply.text(), "z".repeat(100));
                    }
                }
            });
        }
        let replies = Vec::from_iter((0..100).map(|_| writer.try_call(&run)));
        is_done.store(true, Ordering::Relaxed);
        replies
            .into_iter()
            .for_each(|reply| reply.unwrap().assert_no_error());
    });
    server_is_sound(server);
}
