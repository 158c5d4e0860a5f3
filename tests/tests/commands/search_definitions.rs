//! Definitions that change while their indexes serve: SKIPINITIALSCAN, added fields, temporary indexes, and many indexes.

use super::search_commands::{PATIENCE, call, expect};
use eagledb_tests::replicas::{assert_same, follow, wait_online};
use eagledb_tests::server::check_pool;
use eagledb_tests::{Client, Launch, Server, wait_until};
use std::os::unix::fs::FileExt;

fn launch() -> Launch {
    Launch::eagledb()
        .option("search-timeout", "0")
        .option("repl-diskless-sync-delay", "0")
}

fn with_replica() -> [Server; 2] {
    let (primary, replica) = (launch().start(), launch().start());
    follow(&replica, &primary);
    wait_online(&primary);
    [primary, replica]
}

fn script(client: &mut Client, text: &str) {
    assert_eq!(client.call(&["EVAL", text, "0"]).error(), None);
}

fn kill_and_start(server: &mut Server) -> Client {
    let pool = server.pool_path().expect("a pool");
    server.kill9();
    check_pool(&pool);
    server.start();
    server.client()
}

fn wait_indexes(client: &mut Client, count: usize) {
    wait_until("the indexes to be dropped", PATIENCE, || {
        call(client, "FT._LIST").items().len() == count
    });
}

#[test]
fn skipinitialscan_leaves_out_earlier_keys_and_dd_keeps_them() {
    let [mut primary, replica] = with_replica();
    // The other index has the earlier writes noted, and the transaction keeps them from being read before the definition.
    expect(
        &mut primary.client(),
        "
        FT.CREATE other SCHEMA t TAG => OK
        MULTI => OK
        HSET {a}old t x => QUEUED
        HSET again t x => QUEUED
        FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG => QUEUED
        HSET again t x => QUEUED
        EXEC => OK
        HSET {a}new t x => :1
        SELECT 1 => OK
        HSET {a}old t x => :1
        SWAPDB 0 1 => OK
        HSET swapped t x => :1
        SWAPDB 0 1 => OK",
    );
    const FOUND: &str = "FT.SEARCH i * NOCONTENT => [:3, again, {a}new, swapped]";
    assert_same(&primary, &replica);
    expect(&mut replica.client(), FOUND);
    expect(&mut kill_and_start(&mut primary), FOUND);
    assert!(primary.stop().success());
    primary.start();
    expect(&mut primary.client(), FOUND);
    expect(
        &mut primary.client(),
        "FT.DROPINDEX i DD => OK \n KEYS {a}* => [{a}old] \n EXISTS again swapped => :0",
    );
}

#[test]
fn skipinitialscan_survives_a_kill_before_the_first_checkpoint() {
    let mut server = launch().start();
    expect(
        &mut server.client(),
        "
        HSET old t x => :1
        FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG => OK
        HSET new t x => :1",
    );
    expect(
        &mut kill_and_start(&mut server),
        "FT.SEARCH i * NOCONTENT => [:1, new]",
    );
}

#[test]
fn skipped_keys_are_added_where_redis_reads_all_keys() {
    let [primary, replica] = with_replica();
    let client = &mut primary.client();
    expect(client, "HSET old t x u y => :2");
    for (change, count) in [
        ("FT.ALIASADD alias i", 0),
        ("FT.ALTER i SKIPINITIALSCAN SCHEMA ADD u TAG", 0),
        ("FT.SYNUPDATE i group SKIPINITIALSCAN a b", 0),
        ("FT.ALTER i SCHEMA ADD u TAG", 1),
        ("FT.SYNUPDATE i group a b", 1),
        ("DEBUG RELOAD", 1),
    ] {
        expect(
            client,
            &format!("FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG => OK \n {change} => OK"),
        );
        let found = format!("FT.SEARCH i @t:{{x}} LIMIT 0 0 => [:{count}]");
        expect(client, &found);
        if change.starts_with("FT.") {
            assert_same(&primary, &replica);
            expect(&mut replica.client(), &found);
        }
        expect(client, "FT.DROPINDEX i => OK");
    }
}

#[test]
fn a_field_that_is_added_with_skipinitialscan_has_only_later_writes() {
    let mut server = launch().start();
    expect(
        &mut server.client(),
        "
        FT.CREATE i SCHEMA t TAG => OK
        HSET a t x n 0 => :2
        HSET b t x n 0 => :2
        FT.SEARCH i * LIMIT 0 0 => [:2]",
    );
    assert!(server.stop().success());
    server.start();
    expect(
        &mut server.client(),
        "
        FT.ALTER i SKIPINITIALSCAN SCHEMA ADD n NUMERIC => OK
        HSET b t x => :0",
    );
    expect(
        &mut kill_and_start(&mut server),
        "
        FT.SEARCH i @n<1 NOCONTENT DIALECT 2 => [:1, b]
        FT.SEARCH i * NOCONTENT SORTBY n => [:2, b, a]
        FT.ALTER i SCHEMA ADD v TAG => OK
        FT.SEARCH i @n<1 LIMIT 0 0 DIALECT 2 => [:2]",
    );
}

#[test]
fn a_damaged_index_leaves_skipped_keys_out_while_the_journal_has_all_writes() {
    for (later_writes, count) in [(1, 2), (300, 302)] {
        // The pool's checksums would find the damage first.
        let launch = launch().option("pool-checksums", "no");
        let mut server = launch.option("pool-size", "32mb").start();
        let (pool, client) = (server.pool_path().expect("a pool"), &mut server.client());
        expect(
            client,
            "
            HSET old t x => :1
            FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG => OK
            HSET new t NEEDLE => :1",
        );
        script(
            client,
            &format!(
                "for i = 1, {later_writes} do redis.call('HSET', i .. string.rep('x', 4000), 't', 'x') end"
            ),
        );
        assert!(server.stop().success());
        // Only the index has the tag in lower case.
        let file = std::fs::File::options().write(true).open(&pool).unwrap();
        for at in memchr::memmem::find_iter(&std::fs::read(&pool).unwrap(), b"needle") {
            file.write_all_at(b"noodle", at as u64).unwrap();
        }
        server.start();
        wait_until("the damage to be found", PATIENCE, || {
            server.log().contains("built again")
        });
        expect(
            &mut server.client(),
            &format!("FT.SEARCH i * LIMIT 0 0 => [:{count}]"),
        );
        assert!(server.stop().success());
        assert_eq!(
            server.log().contains("now covers all keys"),
            later_writes > 1
        );
    }
}

#[test]
fn earlier_fields_answer_while_an_added_one_is_built() {
    // A transaction fails rather than wait for a build of this size.
    const AT_ONCE: &str = "
        MULTI => OK
        FT.SEARCH i @t:{x} LIMIT 0 0 => QUEUED
        FT.SEARCH i word LIMIT 0 0 => QUEUED
        EXEC => [[:8000], [:8000]]";
    let [mut primary, replica] = with_replica();
    let client = &mut primary.client();
    expect(client, "FT.CREATE i SCHEMA t TAG w TEXT => OK");
    script(
        client,
        "for i = 1, 8000 do redis.call('HSET', i, 't', 'x', 'w', 'word', 'u', 'more') end",
    );
    assert_same(&primary, &replica);
    for server in [&primary, &replica] {
        expect(&mut server.client(), "FT.SEARCH i * LIMIT 0 0 => [:8000]");
    }
    expect(
        client,
        "
        MULTI => OK
        FT.ALTER i SCHEMA ADD u TEXT => QUEUED
        FT.SEARCH i @t:{x} LIMIT 0 0 => QUEUED
        FT.SEARCH i @u:more LIMIT 0 0 => QUEUED
        EXEC => [:8000], -TRYAGAIN
        WAIT 1 0 => :1",
    );
    primary.kill9();
    expect(&mut replica.client(), "REPLICAOF NO ONE => OK");
    expect(&mut replica.client(), AT_ONCE);
    primary.start();
    expect(&mut primary.client(), AT_ONCE);
    for server in [&primary, &replica] {
        expect(
            &mut server.client(),
            "FT.SEARCH i @u:more LIMIT 0 0 TIMEOUT 60000 => [:8000]",
        );
        assert!(!server.log().contains("built again"));
    }
}

#[test]
fn a_temporary_index_is_dropped_with_its_keys_unless_it_is_used() {
    let [primary, replica] = with_replica();
    let client = &mut primary.client();
    expect(
        client,
        "
        HSET a1 t x => :1
        HSET b1 t x => :1
        HSET c1 t x => :1
        FT.CREATE lasting TEMPORARY -1 PREFIX 1 c SCHEMA t TAG => OK
        FT.CREATE used TEMPORARY 3 PREFIX 1 b SCHEMA t TAG => OK
        FT.CREATE idle TEMPORARY 4 PREFIX 1 a SCHEMA t TAG => OK
        DEBUG RELOAD => OK",
    );
    wait_until("the idle index to be dropped", PATIENCE, || {
        expect(client, "FT.SEARCH used * NOCONTENT => [:1, b1]");
        call(client, "FT._LIST").items().len() == 2
    });
    expect(
        client,
        "
        FT.DROPINDEX used => OK
        FT.CREATE kept TEMPORARY 100 SCHEMA t TAG => OK
        FT.DROP kept _FORCEKEEPDOCS => OK
        KEYS * => [c1]",
    );
    assert_same(&primary, &replica);
    wait_indexes(&mut replica.client(), 1);
}

#[test]
fn a_user_cannot_delete_hidden_keys_by_a_temporary_index() {
    let server = launch().start();
    expect(
        &mut server.client(),
        "
        ACL SETUSER ann on nopass +@all ~a* %R~b* => OK
        AUTH ann x => OK
        FT.CREATE i TEMPORARY 100 PREFIX 2 a b SCHEMA t TAG => NOPERM
        FT.CREATE i TEMPORARY 100 PREFIX 1 a SCHEMA t TAG => OK",
    );
}

#[test]
fn each_of_many_indexes_has_its_own_keys_and_names() {
    let mut server = launch().start();
    let client = &mut server.client();
    script(
        client,
        "for i = 1, 5000 do
            redis.call('HSET', i .. ':old', 't', 'x')
            redis.call('FT.CREATE', 'i' .. i, 'PREFIX', 1, i .. ':', 'SCHEMA', 't', 'TEXT')
        end",
    );
    expect(
        client,
        "
        FT.ALIASADD alias i77 => OK
        FT.SYNUPDATE i77 group x y => OK
        FT.CREATE alias SCHEMA t TAG => Index already exists
        HSET 77:new t y => :1
        FT.DROPINDEX i7 DD => OK",
    );
    let found = "
        FT.SEARCH alias y LIMIT 0 0 => [:2]
        FT.SEARCH i5000 * NOCONTENT => [:1, 5000:old]
        FT.SEARCH i7 * => no such index
        DBSIZE => :5000";
    expect(client, found);
    let client = &mut kill_and_start(&mut server);
    expect(client, found);
    expect(client, "FLUSHALL => OK \n FT._LIST => []");
    kill_and_start(&mut server);
}
