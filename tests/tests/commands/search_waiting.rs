//! Queries that run or wait for a search thread, while their index changes or their time passes.

use super::search_commands::{PATIENCE, call, expect};
use eagledb_tests::{Client, Launch, Reply, Server, wait_until};
use rustix::process::Signal;
use std::time::Duration;

/// With one worker, queries reach the search threads in the order in which they were sent.
fn start() -> (Server, Client) {
    let server = Launch::eagledb()
        .option("worker-threads", "1")
        .option("search-timeout", "0")
        .start();
    let client = server.client();
    (server, client)
}

/// Sends a request, and waits until the server has accepted it.
fn begin(server: &Server, mut client: Client, line: &str) -> Client {
    let mut observer = server.client();
    call(&mut observer, "CONFIG RESETSTAT").assert_ok();
    client.send(&Vec::from_iter(line.split(' '))).unwrap();
    client.flush().unwrap();
    wait_until("the request to be accepted", PATIENCE, || {
        let counts = call(&mut observer, "INFO commandstats").text();
        counts.contains("cmdstat_ft.")
    });
    client
}

/// Makes an index of `count` hashes, whose names begin with that of the index.
fn fill(client: &mut Client, index: &str, count: usize) {
    let script = format!("for i = 1, {count} do redis.call('HSET', '{index}' .. i, 't', 'x') end");
    assert!(client.call(&["EVAL", &script, "0"]).is_nil());
    let lines = format!(
        "FT.CREATE {index} PREFIX 1 {index} SCHEMA t TAG => OK
        FT.SEARCH {index} * LIMIT 0 0 => [:{count}]"
    );
    expect(client, &lines);
}

/// A [`slow_count`] of this many keys lasts until the test drops their index.
const MANY: usize = 5000;

/// A query that counts the keys, and works through megabytes of text for each.
fn slow_count(index: &str) -> String {
    let doubling = "APPLY format('%s%s',@t,@t) AS t ".repeat(17);
    let work = "APPLY upper(@t) AS t ".repeat(40);
    format!("FT.AGGREGATE {index} * LOAD 1 t {doubling}{work}GROUPBY 0 REDUCE COUNT 0 AS n")
}

/// Keeps all search threads busy until the index `busy` is dropped.
fn occupy_threads(server: &Server) -> Vec<Client> {
    fill(&mut server.client(), "busy", MANY);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let query = |_| begin(server, server.client(), &slow_count("busy"));
    (0..cores.clamp(2, 64)).map(query).collect()
}

/// Makes changes and drops the index `busy`, in one transaction.
fn free_threads_after(client: &mut Client, changes: &[&str]) {
    for line in [&["MULTI"], changes, &["FT.DROPINDEX busy"]].concat() {
        call(client, line).assert_no_error();
    }
    for reply in call(client, "EXEC").items() {
        assert_eq!(reply.error(), None);
    }
}

#[track_caller]
fn assert_fails(mut client: Client, words: &str) {
    let error = client.receive().unwrap().expect_error();
    assert!(error.contains(words), "{error}");
}

#[test]
fn a_waiting_query_follows_its_alias_when_the_former_index_is_dropped() {
    let (server, mut client) = start();
    fill(&mut client, "old", 1);
    fill(&mut client, "new", 2);
    expect(&mut client, "FT.ALIASADD n old => OK");
    let _busy = occupy_threads(&server);
    let mut reader = begin(&server, server.client(), "FT.SEARCH n * LIMIT 0 0");
    free_threads_after(&mut client, &["FT.ALIASUPDATE n new", "FT.DROPINDEX old"]);
    assert_eq!(reader.receive().unwrap().items(), [Reply::Int(2)]);
}

#[test]
fn a_running_query_follows_its_alias_when_the_former_index_is_dropped() {
    let (server, mut client) = start();
    fill(&mut client, "old", MANY);
    expect(&mut client, "FT.ALIASADD n old => OK");
    let mut reader = begin(&server, server.client(), &slow_count("n"));
    // This ends with a query, which gets a thread after the slow one.
    fill(&mut client, "new", 2);
    expect(
        &mut client,
        "FT.ALIASUPDATE n new => OK \n FT.DROPINDEX old => OK",
    );
    assert_eq!(reader.receive().unwrap().items()[1].items()[1].text(), "2");
}

#[test]
fn a_query_without_a_time_limit_waits_for_locked_slots() {
    let (server, mut client) = start();
    fill(&mut client, "i", MANY);
    let reader = begin(&server, server.client(), &slow_count("i"));
    // This ends with a query, which gets a thread after the slow one.
    fill(&mut client, "other", 1);
    // KEYS locks all slots.
    let script = "redis.call('KEYS', 'none') local began = redis.call('TIME')[1]
        repeat until redis.call('TIME')[1] - began > 1";
    assert!(client.call(&["EVAL", script, "0"]).is_nil());
    expect(&mut client, "FT.DROPINDEX i => OK");
    assert_fails(reader, "index");
}

#[test]
fn a_waiting_drop_deletes_no_keys_of_the_index_that_has_got_its_alias() {
    let (server, mut client) = start();
    fill(&mut client, "old", 1);
    expect(&mut client, "FT.ALIASADD n old => OK");
    let _busy = occupy_threads(&server);
    let mut dropper = begin(&server, server.client(), "FT.DROPINDEX n DD");
    free_threads_after(
        &mut client,
        &[
            "FT.CREATE new PREFIX 1 old SCHEMA t TAG",
            "FT.ALIASUPDATE n new",
            "FT.DROPINDEX old",
        ],
    );
    dropper.receive().unwrap().expect_error();
    expect(&mut client, "FT.SEARCH n * NOCONTENT => [:1, old1]");
}

#[test]
fn a_waiting_query_stays_in_its_namespace_when_its_index_is_replaced() {
    let (server, mut client) = start();
    let mut inside = server.client();
    expect(
        &mut inside,
        "CLIENT NAMESPACE shop => OK \n FT.CREATE i SCHEMA t TAG => OK",
    );
    let _busy = occupy_threads(&server);
    let inside = begin(&server, inside, "FT.SEARCH i *");
    free_threads_after(
        &mut client,
        &[
            "HSET outside t secret",
            "FT.DROPINDEX {shop}:i",
            "FT.CREATE {shop}:i PREFIX 1 outside SCHEMA t TAG",
        ],
    );
    assert_fails(inside, "Unknown index name");
}

#[test]
fn a_waiting_query_sees_all_keys_of_a_file_that_is_loaded_meanwhile() {
    let (server, mut client) = start();
    fill(&mut client, "saved", 100);
    expect(
        &mut client,
        "SAVE => OK \n CONFIG SET key-load-delay 10000 => OK",
    );
    let _busy = occupy_threads(&server);
    let mut reader = begin(&server, server.client(), "FT.SEARCH saved * LIMIT 0 0");
    // The load begins by dropping all indexes, and the file lacks `busy`.
    expect(&mut client, "DEBUG RELOAD NOSAVE => OK");
    assert_eq!(reader.receive().unwrap().items(), [Reply::Int(100)]);
}

#[test]
fn a_query_that_has_waited_too_long_for_a_thread_does_not_run() {
    /// No setting makes the server's limit shorter.
    const WAIT_MAX: Duration = Duration::from_secs(10);
    let (server, mut client) = start();
    fill(&mut client, "i", 1);
    let _busy = occupy_threads(&server);
    let limited = begin(&server, server.client(), "FT.SEARCH i * TIMEOUT 10000");
    let mut unlimited = begin(&server, server.client(), "FT.SEARCH i * LIMIT 0 0");
    // A stopped server uses no CPU while the limit passes.
    server.signal(Signal::STOP);
    std::thread::sleep(WAIT_MAX);
    server.signal(Signal::CONT);
    free_threads_after(&mut client, &[]);
    assert_fails(limited, "Timeout limit was reached");
    assert_eq!(unlimited.receive().unwrap().items(), [Reply::Int(1)]);
}

#[test]
fn a_query_ends_with_its_client() {
    for is_killed in [false, true] {
        let (server, mut client) = start();
        fill(&mut client, "i", 1);
        let mut busy = occupy_threads(&server);
        if is_killed {
            call(&mut client, "CLIENT KILL TYPE normal").assert_no_error();
        } else {
            busy.clear();
        }
        // This fails unless it gets a thread within its timeout.
        expect(&mut client, "FT.SEARCH i * LIMIT 0 0 TIMEOUT 10000 => [:1]");
    }
}
