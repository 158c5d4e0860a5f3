//! Indexes and queries under `maxmemory`.

use super::search_commands::{PATIENCE, call, expect};
use eagledb_tests::replicas::number;
use eagledb_tests::{Client, Launch, Server, memory, wait_until};

const MIB: u64 = 1 << 20;

fn start(maxmemory: &str, policy: &str) -> (Server, Client) {
    let server = Launch::eagledb()
        .option("maxmemory", maxmemory)
        .option("maxmemory-policy", policy)
        .option("search-timeout", "0")
        .start();
    let client = server.client();
    (server, client)
}

/// Writes hashes whose field `t` is `text`, and returns how many were accepted.
fn write(client: &mut Client, count: usize, text: &str) -> usize {
    let keys = Vec::from_iter((0..count).map(|number| format!("k{number}")));
    let requests = Vec::from_iter(keys.iter().map(|key| vec!["HSET", key, "t", text]));
    let replies = requests.chunks(100).flat_map(|some| client.pipeline(some));
    replies.filter(|reply| reply.error().is_none()).count()
}

fn found(client: &mut Client) -> i64 {
    call(client, "FT.SEARCH i * LIMIT 0 0").items()[0].int()
}

fn set_maxmemory(client: &mut Client, bytes: u64) {
    call(client, &format!("CONFIG SET maxmemory {bytes}")).assert_ok();
}

/// Makes an index that is this many times as large as the texts.
fn create_copies(client: &mut Client, copies: usize) {
    let fields: String = (0..copies)
        .map(|n| format!(" t AS t{n} TEXT SORTABLE UNF NOINDEX"))
        .collect();
    call(client, &format!("FT.CREATE i SCHEMA{fields}")).assert_ok();
}

/// `keys_bytes` plus the size of the built index.
fn settled_bytes(client: &mut Client, keys_bytes: u64) -> u64 {
    found(client);
    let index = client.info_number("search", "search_used_memory_indexes");
    keys_bytes + index.unwrap() as u64
}

#[test]
fn long_texts_are_indexed_in_small_steps_and_a_kill_between_them_loses_none() {
    let (mut server, mut client) = start("64mb", "noeviction");
    write(&mut client, 300, &"x y ".repeat(5000));
    let growth = memory::growth(&server, || {
        call(&mut client, "FT.CREATE i SCHEMA t TEXT").assert_ok();
        assert_eq!(found(&mut client), 300);
    });
    assert!((growth as u64) < 64 * MIB, "{growth}");
    write(&mut client, 300, &"z ".repeat(5000));
    server.kill9();
    server.start();
    expect(
        &mut server.client(),
        "FT.SEARCH i z LIMIT 0 0 => [:300] \n FT.SEARCH i x LIMIT 0 0 => [:0]",
    );
}

#[test]
fn a_key_with_too_many_words_counts_as_a_failure() {
    let (_server, mut client) = start("64mb", "noeviction");
    write(&mut client, 1, &"x ".repeat(500_000));
    expect(
        &mut client,
        "HSET short t x => :1
        FT.CREATE i SCHEMA t TEXT => OK
        FT.SEARCH i x NOCONTENT => [:1, short]
        FT.INFO i => SEARCH_OOM",
    );
}

#[test]
fn an_index_that_does_not_fit_waits_for_room() {
    let (server, mut client) = start("16mb", "noeviction");
    write(&mut client, 200, &"x".repeat(40_000));
    create_copies(&mut client, 8);
    wait_until("the build to pause", PATIENCE, || {
        server.log().contains("not built further")
    });
    wait_until("queries to name the cause", PATIENCE, || {
        let reply = client.call(&["EVAL", "return redis.call('FT.SEARCH', 'i', '*')", "0"]);
        reply.expect_error().contains("room below maxmemory")
    });
    assert!(number(&mut client, "used_memory") < 48 * MIB);
    set_maxmemory(&mut client, 200 * MIB);
    assert_eq!(found(&mut client), 200);
}

#[test]
fn writers_do_not_outrun_the_memory_of_their_index() {
    let (_server, mut client) = start("32mb", "noeviction");
    create_copies(&mut client, 3);
    let accepted = write(&mut client, 600, &"x".repeat(50_000));
    assert!((100..300).contains(&accepted), "{accepted}");
    assert_eq!(found(&mut client), accepted as i64);
}

#[test]
fn half_of_the_memory_keeps_about_half_of_the_indexed_keys() {
    let (_server, mut client) = start("0", "allkeys-lru");
    write(&mut client, 4000, &"x".repeat(3000));
    let keys_bytes = number(&mut client, "used_memory");
    create_copies(&mut client, 2);
    let half = settled_bytes(&mut client, keys_bytes) / 2;
    set_maxmemory(&mut client, half);
    // `used_memory` may not include the new index yet.
    wait_until("the memory to be freed", PATIENCE, || {
        found(&mut client) < 2200 && number(&mut client, "used_memory") < half + half / 16
    });
    let left = found(&mut client);
    assert!(left >= 1600, "{left}");
}

#[test]
fn overwriting_vectors_needs_no_further_room() {
    const COUNT: usize = 2000;
    for policy in ["allkeys-lru", "noeviction"] {
        let (_server, mut client) = start("0", policy);
        write(&mut client, COUNT, &"a".repeat(4096));
        let keys_bytes = number(&mut client, "used_memory");
        call(
            &mut client,
            "FT.CREATE i SCHEMA t VECTOR FLAT 6 TYPE FLOAT64 DIM 512 DISTANCE_METRIC L2",
        )
        .assert_ok();
        let used = settled_bytes(&mut client, keys_bytes);
        set_maxmemory(&mut client, used / 4 * 5);
        for letter in ["b", "c", "d", "e"] {
            assert_eq!(write(&mut client, COUNT, &letter.repeat(4096)), COUNT);
            assert_eq!(found(&mut client), COUNT as i64);
        }
        assert_eq!(number(&mut client, "evicted_keys"), 0);
    }
}

#[test]
fn queries_and_cursors_share_a_part_of_maxmemory() {
    let (server, mut client) = start("16mb", "noeviction");
    write(&mut client, 100, &"x".repeat(50_000));
    call(&mut client, "FT.CREATE i SCHEMA n NUMERIC").assert_ok();
    let growth = memory::growth(&server, || {
        for doublings in [5, 12] {
            let steps = "APPLY format('%s%s',@t,@t) AS t ".repeat(doublings);
            expect(
                &mut client,
                &format!("FT.AGGREGATE i * LOAD 1 t {steps}=> SEARCH_"),
            );
        }
    });
    assert!((growth as u64) < 80 * MIB, "{growth}");
    let heap = number(&mut client, "used_memory_heap");
    assert!((MIB..number(&mut client, "used_memory_rss")).contains(&heap));
    let open = |_: &u32| {
        call(&mut client, "FT.AGGREGATE i * LOAD 1 t WITHCURSOR COUNT 1")
            .error()
            .is_none()
    };
    assert_eq!((0..10).take_while(open).count(), 4);
}
