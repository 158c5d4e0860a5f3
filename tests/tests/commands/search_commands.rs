//! The FT commands on one server: definitions, order, users, cursors and replicas.

use eagledb_tests::{Client, Launch, Peer, Reply, Server, admin, wait_until};
use std::time::Duration;

pub(super) const PATIENCE: Duration = Duration::from_secs(60);

pub(super) fn call(client: &mut Client, line: &str) -> Reply {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

/// Sends the lines as one pipeline. Each has a request, ` => `, and a part of its reply.
#[track_caller]
pub(super) fn expect(client: &mut Client, lines: &str) {
    let cases: Vec<_> = lines
        .trim()
        .lines()
        .map(|line| line.trim().split_once(" => ").unwrap())
        .collect();
    let requests: Vec<Vec<&str>> = cases
        .iter()
        .map(|(line, _)| line.split(' ').collect())
        .collect();
    for ((line, due), reply) in cases.iter().zip(client.pipeline(&requests)) {
        let reply = reply
            .error()
            .unwrap_or_else(|| format!("{reply:?}").replace('"', ""));
        assert!(reply.contains(due), "{line}: {reply}");
    }
}

fn filled() -> (Server, Client) {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    expect(
        &mut client,
        "
        FT.CREATE i PREFIX 2 a b SCHEMA t TAG => OK
        HSET a1 t x => :1
        HSET a2 t y u z => :2
        HSET b1 t secret => :1
        HSET c1 t x => :1",
    );
    (server, client)
}

#[test]
fn indexes_are_changed_and_dropped() {
    let (_server, mut client) = filled();
    expect(
        &mut client,
        "
        FT.CREATE i SCHEMA t TAG => Index already exists
        _FT._CREATEIFNX i SCHEMA t TEXT => OK
        FT.ALIASADD n i => OK
        FT.ALIASADD n i => Alias already exists
        FT.ALIASADD m n => name is an alias
        FT.ALIASLIST i => [n]
        FT.ALIASLIST n => index
        FT.ALTER n SCHEMA ADD u TAG => OK
        FT.ALTER i SCHEMA ADD u TAG => Duplicate field
        FT._ALTERIFNX i SCHEMA ADD u TAG => OK
        FT.SEARCH n @u:{z} NOCONTENT => [:1, a2]
        FT.CREATE j PREFIX 1 c SCHEMA t TAG => OK
        FT.ALIASUPDATE n j => OK
        FT.SEARCH n * NOCONTENT => [:1, c1]
        FT.ALIASDEL n => OK
        FT.ALIASDEL n => Alias does not exist
        FT.INFO n => Unknown index name
        FT._LIST => [i, j]
        FT.DROP j KEEPDOCS => OK
        FT.DROPINDEX j => Unknown Index name
        FT._DROPINDEXIFX j _FORCEKEEPDOCS => OK
        FT.DROPINDEX i DD => OK
        KEYS * => [c1]
        FT._LIST => []
        FT.CONFIG SET default_dialect 2 => OK
        CONFIG GET search-default-dialect => 2
        MODULE LIST => search, ver, :80800
        ACL CAT search => ft.search",
    );
}

#[test]
fn a_search_sees_earlier_writes_and_no_later_ones() {
    let (_server, mut client) = filled();
    expect(
        &mut client,
        "
        HSET a3 t new => :1
        FT.SEARCH i @t:{new} => [:1, a3, [t, new]]
        DEL a3 => :1
        FT.SEARCH i @t:{new} => [:0]
        EVAL redis.call('DEL','a1')return(redis.call('FT.SEARCH','i','*')[1]) 0 => :2
        MULTI => OK
        FT.CREATE j PREFIX 1 c SCHEMA t TAG => QUEUED
        HSET c2 t x => QUEUED
        FT.SEARCH j @t:{x} LIMIT 0 0 => QUEUED
        FT.DROPINDEX j DD => QUEUED
        EXEC => [:2]
        DBSIZE => :2",
    );
}

#[test]
fn a_user_finds_counts_and_deletes_only_permitted_keys() {
    let (server, mut client) = filled();
    // The selector allows the key b1, but not for these commands.
    expect(
        &mut client,
        "
        ACL SETUSER ann on nopass +@search %R~a* ~a1 (+get ~*) => OK
        AUTH ann x => OK
        FT.SEARCH i * NOCONTENT => [:2, a1, a2]
        FT.AGGREGATE i * GROUPBY 0 REDUCE COUNT 0 AS n => [n, 2]
        FT.TAGVALS i t => [x, y]
        FT.CONFIG SET TIMEOUT 1 => NOPERM
        FT.DROPINDEX i DD => OK",
    );
    expect(&mut server.client(), "EXISTS a1 => :0 \n DBSIZE => :3");
}

#[test]
fn cursors_belong_to_their_user_and_are_limited() {
    const OPEN: &str = "FT.AGGREGATE i * LOAD 1 @t WITHCURSOR COUNT 1";
    let (_server, mut client) = filled();
    let id = call(&mut client, OPEN).items()[1].int();
    expect(
        &mut client,
        &format!(
            "
        ACL SETUSER ann on nopass +@all ~* => OK
        INFO search => search_global_total_user:1
        FT.CURSOR READ i {id} => :{id}
        AUTH ann x => OK
        FT.CURSOR READ i {id} => Cursor not found
        FT.CURSOR DEL i {id} => Cursor does not exist
        AUTH default x => OK
        CONFIG SET search-cursor-max-memory 8000 => OK
        {OPEN} => search-cursor-max-memory
        FT.CURSOR DEL i {id} => OK
        {OPEN} MAXIDLE 1 => [t,"
        ),
    );
    wait_until("the idle cursor to be freed", PATIENCE, || {
        call(&mut client, OPEN).error().is_none()
    });
}

#[test]
fn definitions_reach_the_append_only_file_and_replicas_that_have_search() {
    let primary = Launch::eagledb()
        .option("appendonly", "yes")
        .option("repl-diskless-sync-delay", "0")
        .start();
    let replicas = [Launch::eagledb().start(), Launch::redis().start()];
    for mut client in replicas.iter().map(Server::client) {
        call(
            &mut client,
            &format!("REPLICAOF 127.0.0.1 {}", primary.port()),
        )
        .assert_ok();
        wait_until("the replica to follow", PATIENCE, || {
            client.info("master_link_status") == "up"
        });
    }
    expect(
        &mut primary.client(),
        "
        FT.CREATE i SCHEMA t TAG => OK
        FT.CREATE j PREFIX 1 b SCHEMA t TAG => OK
        FT.SYNUPDATE i g boy => OK
        FT.ALIASADD n j => OK
        FT.ALIASUPDATE n i => OK
        MULTI => OK
        FT.ALTER i SCHEMA ADD u TAG => QUEUED
        HSET a u x => QUEUED
        HSET b u x => QUEUED
        EXEC => OK
        FT.DROPINDEX j DD => OK
        WAIT 2 0 => :2",
    );
    let checks =
        "FT.SYNDUMP i => [boy, [g]] \n FT._LIST => [i] \n FT.SEARCH n @u:{x} NOCONTENT => [:1, a]";
    expect(&mut replicas[0].client(), checks);
    expect(&mut replicas[1].client(), "KEYS * => [a]");
    wait_until("the warning", PATIENCE, || {
        primary.log().contains("does not get the search index 'i'")
    });
    call(&mut primary.client(), "DEBUG LOADAOF").assert_ok();
    expect(&mut primary.client(), checks);
}

/// A server with 10,000 hashes and no index.
fn with_many_keys() -> (Server, Client) {
    const SCRIPT: &str = "for i = 1, 10000 do redis.call('HSET', 'k' .. i, 't', 'w' .. i) end";
    let server = Launch::eagledb()
        .option("search-timeout", "0")
        .option("repl-diskless-sync-delay", "0")
        .start();
    let mut client = server.client();
    assert!(client.call(&["EVAL", SCRIPT, "0"]).is_nil());
    (server, client)
}

#[test]
fn a_transaction_does_not_hold_up_writers_to_build_an_index() {
    let (_server, mut client) = with_many_keys();
    expect(
        &mut client,
        "
        MULTI => OK
        FT.CREATE i SCHEMA t TAG => QUEUED
        FT.SEARCH i * LIMIT 0 0 => QUEUED
        EXEC => TRYAGAIN
        FT.SEARCH i * LIMIT 0 0 => [:10000]",
    );
}

#[test]
fn an_index_counts_as_being_built_from_the_moment_of_its_definition() {
    let server = Launch::eagledb().start();
    for index in ["first", "second"] {
        let lines = format!(
            "MULTI => OK
            FT.CREATE {index} SCHEMA t TAG => QUEUED
            INFO search => QUEUED
            EXEC => active_indexes_indexing:1
            FT.SEARCH {index} * => [:0]
            INFO search => active_indexes_indexing:0"
        );
        expect(&mut server.client(), &lines);
    }
}

#[test]
fn a_client_may_not_restore_a_definition() {
    let (_server, mut client) = filled();
    expect(&mut client, "FT._RESTOREIFNX SCHEMA 26 x => Only a primary");
}

#[test]
fn a_key_that_was_not_indexed_is_reported_by_its_name_in_the_namespace() {
    let server = Launch::eagledb().start();
    expect(
        &mut server.client(),
        "
        CLIENT NAMESPACE shop => OK
        FT.CREATE i SCHEMA n NUMERIC => OK
        HSET book n text => :1
        FT.SEARCH i * => [:0]
        FT.INFO i => error key, book",
    );
}

#[test]
fn expanded_json_has_the_booleans_of_resp3() {
    let server = Launch::eagledb().start();
    expect(
        &mut server.client(),
        r#"
        HELLO 3 => proto
        FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC => OK
        JSON.SET k $ {"n":1,"flags":[true,false]} => OK
        FT.SEARCH i * RETURN 1 $.flags FORMAT EXPAND => [#true, #false]"#,
    );
}

#[test]
fn open_operators_do_not_multiply_the_time_to_parse_a_query() {
    let (_server, mut client) = filled();
    let used = |client: &mut Client| client.info("used_cpu_user").parse::<f64>().unwrap();
    let [flat, nested] = [1, 200].map(|depth| {
        // Each open operator needs the token after the arrow.
        let query = format!("{}@t:{{x}}=>{}[", "-".repeat(depth), " ".repeat(1_000_000));
        let before = used(&mut client);
        let error = client
            .call(&["FT.SEARCH", "i", &query, "DIALECT", "2"])
            .expect_error();
        assert!(error.contains("Syntax error"), "{error}");
        used(&mut client) - before
    });
    assert!(nested < 10.0 * flat + 0.2, "{nested} s against {flat} s");
}

fn move_to(old: &Server, new: &Server, option: &str) -> String {
    admin::run(&[
        "move",
        "--from",
        &old.address(),
        "--to",
        &new.address(),
        option,
    ])
    .success()
}

#[test]
fn a_move_hands_over_when_the_indexes_are_built() {
    let ((old, mut client), new) = (with_many_keys(), Launch::eagledb().start());
    expect(&mut client, "FT.CREATE i SCHEMA t TEXT => OK");
    move_to(&old, &new, "--yes");
    expect(
        &mut new.client(),
        "INFO search => num_docs_in_indexes:10000",
    );
}

#[test]
fn a_move_warns_that_redis_does_not_replicate_every_vadd() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let new = Launch::eagledb().start();
    for (old, warns) in [(redis, true), (Launch::eagledb(), false)] {
        let old = old.option("repl-diskless-sync-delay", "0").start();
        expect(&mut old.client(), "VADD v VALUES 2 1 2 x => :1");
        let said = move_to(&old, &new, "--check");
        assert_eq!(said.contains("clients use VADD"), warns, "{said}");
    }
}

#[test]
fn a_cursor_ends_with_the_rights_that_it_was_opened_with() {
    const CREATE: &str = "ACL SETUSER u reset on >p ~a* ~b* +@all";
    let (server, mut admin) = filled();
    let login = || {
        let mut client = server.client();
        call(&mut client, "AUTH u p").assert_ok();
        client
    };
    for (changes, is_kept) in [
        (&["ACL SETUSER u >other ~c* -set"][..], true),
        (&["ACL SETUSER u resetkeys ~a*"], false),
        (&["ACL SETUSER u -ft.aggregate"], false),
        (&["ACL DELUSER u", CREATE], false),
    ] {
        call(&mut admin, CREATE).assert_ok();
        let first = call(&mut login(), "FT.AGGREGATE i * LOAD 1 t WITHCURSOR COUNT 1");
        for change in changes {
            assert_eq!(call(&mut admin, change).error(), None);
        }
        let next = call(
            &mut login(),
            &format!("FT.CURSOR READ i {}", first.items()[1].int()),
        );
        assert_eq!(next.error().is_none(), is_kept, "{changes:?}: {next:?}");
    }
    wait_until("the rows to be freed", PATIENCE, || {
        admin.info_number("search", "search_global_total_user") == Some(0)
    });
}

#[test]
fn a_word_at_which_the_stemmer_fails_is_found_and_not_logged() {
    let server = Launch::eagledb().start();
    expect(
        &mut server.client(),
        "FT.CREATE i LANGUAGE greek SCHEMA t TEXT => OK
        HSET k t ισαισα => :1
        FT.SEARCH i ισαισα NOCONTENT => [:1, k]",
    );
    assert!(!server.log().contains("panicked"), "{}", server.log());
}

#[test]
fn last_pages_sort_keys_and_figures_are_those_of_redis() {
    let (_server, mut client) = filled();
    let id = call(&mut client, "FT.AGGREGATE i * LOAD 1 @t WITHCURSOR COUNT 3").items()[1].int();
    expect(
        &mut client,
        &format!(
            "
        FT.INFO i => idle, :1, +global_total, :1, +index_capacity, :2147483647, +index_total, :1
        FT.CURSOR READ i {id} => [[:0], :0]
        FT.CREATE j PREFIX 1 d SCHEMA n NUMERIC m NUMERIC SORTABLE => OK
        HSET d n 1.50 m 2.50 => :2
        FT.SEARCH j * SORTBY n WITHSORTKEYS => d, $1.50,
        FT.SEARCH j * SORTBY n WITHSORTKEYS RETURN 1 n => d, #1.5,
        FT.SEARCH j * SORTBY m WITHSORTKEYS => d, #2.5,"
        ),
    );
}

#[test]
fn a_hybrid_query_opens_a_cursor_for_each_ranking_or_none() {
    let server = Launch::eagledb()
        .option("search-index-cursor-limit", "3")
        .start();
    let client = &mut server.client();
    expect(
        client,
        "
        FT.CREATE i SCHEMA t TEXT v VECTOR HNSW 8 TYPE FLOAT16 DIM 1 DISTANCE_METRIC L2 COMPRESSION SQ8 => OK
        HSET a t tea => :1
        HSET b v aa => :1
        DEBUG RELOAD => OK
        FT.INFO i => compression, +SQ8, +training_threshold, :10240",
    );
    let query = "FT.HYBRID i SEARCH tea VSIM @v $q WITHCURSOR PARAMS 2 q aa";
    let opened = call(client, query);
    let [by_text, by_vector] = [1, 3].map(|at| opened.items()[at].int());
    let lines = format!(
        "{query} => INDEX_CURSOR_LIMIT
        FT.CURSOR READ i {by_text} => [:1, [__key, a, __score,
        {query} => VSIM
        FT.CURSOR READ i {by_vector} => [:1, [__key, b, __score, 1]]"
    );
    expect(client, &lines);
}
