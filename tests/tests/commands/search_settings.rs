//! The `search-*` directives, and FT.CONFIG.

use super::search_commands::{PATIENCE, call, expect};
use eagledb_tests::replicas::follow;
use eagledb_tests::{Launch, Peer, wait_until};

#[test]
fn directives_change_the_results_of_queries() {
    let server = Launch::eagledb().option("search-workers", "4").start();
    expect(
        &mut server.client(),
        "
        FT.CREATE i SCORE 0.5 SCHEMA t TEXT g TAG => OK
        HSET c t abc g xc => :2
        FT.SEARCH i a* NOCONTENT => [:0]
        HSET a t aba g xa => :2
        HSET b t abb g xb => :2
        FT.CONFIG SET MINPREFIX 1 => OK
        FT.SEARCH i a* NOCONTENT => [:3,
        FT.CONFIG SET MAXEXPANSIONS 2 => OK
        FT.SEARCH i a* NOCONTENT => [:2, a, b]
        FT.SEARCH i -@g:{x*} NOCONTENT => [:1, c]
        FT.SEARCH i *c NOCONTENT => [:1, c]
        CONFIG SET search-default-scorer DOCSCORE => OK
        FT.SEARCH i abc NOCONTENT WITHSCORES => [:1, c, 0.5]
        CONFIG SET search-default-scorer BM25STD.TANH search-bm25std-tanh-factor 10000 => OK
        FT.SEARCH i abc NOCONTENT WITHSCORES => [:1, c, 0.0000
        FT.CONFIG SET INDEX_CURSOR_LIMIT 1 => OK
        FT.AGGREGATE i * LOAD 1 t WITHCURSOR COUNT 1 => [t, abc]
        FT.AGGREGATE i * LOAD 1 t WITHCURSOR COUNT 1 => INDEX_CURSOR_LIMIT of 1
        FT.CONFIG GET MAXPREFIXEXPANSIONS => [[+MAXPREFIXEXPANSIONS, 2]]
        FT.CONFIG SET _NUMERIC_COMPRESS true => OK
        FT.CONFIG HELP _NUMERIC_COMPRESS => search-_numeric-compress, +Value, true]]
        FT.CONFIG SET MAXDOCTABLESIZE 5 => Not modifiable at runtime
        FT.CONFIG SET MINSTEMLEN 1 => between 2 and
        HELLO 3 => proto
        FT.SEARCH i a* => Max prefix expansions limit was reached",
    );
    for name in ["search-workers", "search-_numeric-compress"] {
        let line = format!("The directive '{name}' has no effect");
        assert!(server.log().contains(&line), "{}", server.log());
    }
}

#[test]
fn an_index_keeps_the_rules_for_terms_that_it_was_created_with() {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let mut server = launch.option("search-multi-text-slop", "3").start();
    let replica = Launch::eagledb().option("search-min-stem-len", "9").start();
    follow(&replica, &server);
    let schema = "ON JSON SCHEMA $.t AS t TEXT $.p AS p TEXT PHONETIC dm:en";
    expect(
        &mut server.client(),
        &format!(
            r#"
            FT.CREATE before {schema} => OK
            CONFIG SET search-min-stem-len 5 search-min-phonetic-term-len 5 => OK
            FT.CREATE after {schema} => OK
            FT.CREATE named MINSTEMSIZE 4 MULTITEXTSLOP 9 {schema} => OK
            FT.CREATE wrong MULTITEXTSLOP 0 {schema} => outside acceptable bounds
            JSON.SET k $ {{"t":["dogs","birds"],"p":"john"}} => OK
            WAIT 1 0 => :1"#
        ),
    );
    let checks = "
        FT.SEARCH before @t:dog NOCONTENT => [:1, k]
        FT.SEARCH before @p:jon NOCONTENT => [:1, k]
        FT.SEARCH after @t:dog NOCONTENT => [:0]
        FT.SEARCH after @t:bird NOCONTENT => [:1, k]
        FT.SEARCH after @p:jon NOCONTENT => [:0]
        FT.SEARCH after dogs,birds SLOP 1 NOCONTENT => [:0]
        FT.SEARCH after dogs,birds SLOP 2 NOCONTENT => [:1, k]
        FT.SEARCH named dogs,birds SLOP 2 NOCONTENT => [:0]
        FT.SEARCH named @t:dog NOCONTENT => [:1, k]";
    expect(&mut replica.client(), checks);
    expect(
        &mut server.client(),
        &format!("{checks} \n DEBUG RELOAD => OK {checks}"),
    );
    server.kill9();
    server.start();
    expect(&mut server.client(), checks);
}

#[test]
fn a_redis_replica_gets_a_definition_without_the_rules_for_terms() {
    let Some(redis) = Peer::Redis88.launch() else {
        return;
    };
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let (server, replica) = (
        launch.option("repl-modules", "search").start(),
        redis.start(),
    );
    follow(&replica, &server);
    expect(
        &mut server.client(),
        "FT.CREATE i MINSTEMSIZE 6 SCHEMA t TEXT => OK",
    );
    // This Redis has no search, so its log quotes the request.
    wait_until("the request", PATIENCE, || {
        replica.log().contains("'i' 'ON' 'HASH'")
    });
}

#[test]
fn a_query_that_runs_out_of_time_may_return_a_part() {
    const KEYS: i64 = 4000;
    // Each row takes many steps, so that no machine handles all of them in a millisecond.
    let apply = format!("APPLY @n{} AS m", "+@n".repeat(1000));
    let query = format!("FT.AGGREGATE i * {apply} GROUPBY 0 REDUCE COUNT 0 AS n TIMEOUT 1");
    let server = Launch::eagledb().start();
    let client = &mut server.client();
    call(client, "FT.CREATE i SCHEMA n NUMERIC").assert_ok();
    let write = |key: i64| {
        ["HSET", &key.to_string(), "n", "1"]
            .map(str::to_owned)
            .to_vec()
    };
    client.run_all(&Vec::from_iter((0..KEYS).map(write)));
    expect(client, &format!("{query} => Timeout limit was reached"));
    call(client, "FT.CONFIG SET ON_TIMEOUT RETURN").assert_ok();
    // On a busy machine the time may be over before the first row.
    let counted = eagledb_tests::wait_for("a part of the rows", PATIENCE, || {
        let reply = call(client, &query);
        Some(
            reply.items().get(1)?.items()[1]
                .text()
                .parse::<i64>()
                .unwrap(),
        )
        .filter(|count| *count > 0)
    });
    assert!(counted < KEYS, "{counted}");
    call(client, "HELLO 3").assert_no_error();
    let reply = call(client, &query);
    assert!(reply.error().is_none() && format!("{reply:?}").contains("Timeout limit was reached"));
}
