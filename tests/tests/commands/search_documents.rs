//! FT.ADD, FT.DEL, FT.GET and FT.MGET. The replies are those of RediSearch 2.10.5.

use super::search_commands::{PATIENCE, call, expect};
use eagledb_tests::replicas::follow;
use eagledb_tests::{Launch, wait_until};

#[test]
fn documents_are_written_and_read_as_hashes() {
    let [server, replica] = [(); 2].map(|()| {
        Launch::eagledb()
            .option("repl-diskless-sync-delay", "0")
            .start()
    });
    follow(&replica, &server);
    let client = &mut server.client();
    expect(
        client,
        "
        FT.CREATE i PREFIX 1 d SCHEMA t TEXT n NUMERIC => OK
        FT.ADD i d1 1 FIELDS t hello n 5 => OK
        FT.ADD i d1 1 FIELDS t hello => Document already exists
        FT.ADD i d2 1 NOCREATE FIELDS t x => Document does not exist
        FT.ADD i d2 2 FIELDS t x => Score must be between 0 and 1
        FT.ADD i d2 1 FIELDS t => FIELD VALUE pairs
        FT.ADD j d2 1 FIELDS t x => Unknown Index name
        FT.ADD i d2 0.5 LANGUAGE german PAYLOAD pp FIELDS t hello => OK
        HGETALL d2 => [t, hello, __score, 0.5, __language, german, __payload, pp]
        FT.GET i d2 => [t, hello]
        FT.SEARCH i hello WITHSCORES SCORER DOCSCORE NOCONTENT => [:2, d1, 1, d2, 0.5]
        FT.ADD i d1 1 REPLACE PARTIAL IF @n>7 FIELDS t x => NOADD
        FT.ADD i d2 1 REPLACE PARTIAL IF @n>7 FIELDS t x => NOADD
        FT.ADD i d1 1 REPLACE PARTIAL IF @z>7 FIELDS t x => Property `z` not loaded
        FT.ADD i d1 1 REPLACE PARTIAL IF @n<10 FIELDS t x => OK
        FT.GET i d1 => [t, x, n, 5]
        FT.ADD i d1 1 REPLACE FIELDS n 6 => OK
        FT.ADD i other 1 FIELDS t x => OK
        FT.ADD i d3 1 FIELDS n bad => OK
        FT.MGET i other d1 d3 d4 => [$-1, [n, 6], $-1, $-1]
        SET d4 x => OK
        FT.ADD i d4 1 REPLACE FIELDS t x => Invalid Redis key
        FT.DEL i other DD => :1
        FT.DEL i other => :0",
    );
    let (digest, copy) = (call(client, "DEBUG DIGEST"), &mut replica.client());
    wait_until("the replica to catch up", PATIENCE, || {
        call(copy, "DEBUG DIGEST") == digest
    });
    expect(
        copy,
        "FT.SEARCH i hello WITHSCORES SCORER DOCSCORE NOCONTENT => [:1, d2, 0.5]",
    );
    expect(
        client,
        "
        ACL SETUSER ann on nopass +@search ~d1 => OK
        AUTH ann x => OK
        FT.GET i d1 => [n, 6]
        FT.MGET i d1 d2 => NOPERM
        FT.DEL i d2 => NOPERM",
    );
}

#[test]
fn a_first_score_adds_no_key_that_an_index_has_skipped() {
    let server = Launch::eagledb().start();
    expect(
        &mut server.client(),
        "
        HSET old t hello => :1
        FT.CREATE i SKIPINITIALSCAN SCHEMA t TEXT => OK
        FT.CREATE j SKIPINITIALSCAN SCORE_FIELD __score SCHEMA t TEXT => OK
        FT.ADD i d1 1 FIELDS t hello => OK
        FT.ADD i d2 0.5 FIELDS t hello => must name the fields
        FT.ADD j d2 0.5 FIELDS t hello => OK
        FT.SEARCH j hello WITHSCORES SCORER DOCSCORE NOCONTENT => [:2, d1, 1, d2, 0.5]
        FT.DROPINDEX i DD => OK
        KEYS * => [old]",
    );
}

#[test]
fn adding_documents_keeps_a_temporary_index() {
    let server = Launch::eagledb().start();
    let client = &mut server.client();
    expect(
        client,
        "
        FT.CREATE used TEMPORARY 3 PREFIX 1 b SCHEMA t TAG => OK
        FT.CREATE idle TEMPORARY 4 PREFIX 1 a SCHEMA t TAG => OK
        HSET a1 t x => :1",
    );
    wait_until("the idle index to be dropped", PATIENCE, || {
        expect(client, "FT.ADD used b1 1 REPLACE FIELDS t x => OK");
        call(client, "FT._LIST").items().len() == 1
    });
    expect(client, "KEYS * => [b1]");
}
