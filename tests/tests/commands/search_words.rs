//! Sounds, languages, shapes, spelling and explained scores, on one server.

use super::search_commands::{call, expect};
use eagledb_tests::{Client, Launch, Reply};

const SQUARE: &str = "POLYGON((0 0,0 10,10 10,10 0,0 0))";

fn shaped(client: &mut Client, relation: &str, shape: &str) -> String {
    let query = format!("@s:[{relation} $s]");
    let options = ["NOCONTENT", "DIALECT", "2", "PARAMS", "2", "s", shape];
    let reply = client.call(&[&["FT.SEARCH", "i", &query], &options[..]].concat());
    let mut keys = Vec::from_iter(reply.items()[1..].iter().map(Reply::text));
    keys.sort();
    keys.concat()
}

#[test]
fn a_phonetic_field_finds_words_that_sound_alike() {
    let server = Launch::eagledb().start();
    expect(
        &mut server.client(),
        "
        FT.CREATE i SCHEMA n TEXT PHONETIC dm:en t TEXT => OK
        HSET a n Jon => :1
        HSET b n John => :1
        HSET c t John => :1
        FT.SEARCH i jon NOCONTENT => [:2, a, b]
        FT.SEARCH i jon NOCONTENT VERBATIM => [:1, a]
        FT.SEARCH i @n:jon=>{$phonetic:false} NOCONTENT => [:1, a]
        FT.SEARCH i @t:jon=>{$phonetic:true} => does not support phonetics
        FT.SEARCH i *jn* => [:0]
        FT.SEARCH i jonn HIGHLIGHT INKEYS 1 b => <b>John</b>
        FT.EXPLAIN i @n:smith => @n:<SM0(expanded)
        FT.SEARCH i jonn WITHSCORES EXPLAINSCORE => [Final BM25 : words BM25 0.47 * document score 1.00, [<JN: (0.47 =",
    );
}

#[test]
fn each_key_is_split_by_its_own_language() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    expect(
        &mut client,
        "
        FT.CREATE i LANGUAGE_FIELD l SCHEMA t TEXT => OK
        FT.CREATE z LANGUAGE chinese SCHEMA t TEXT => OK
        HSET a l chinese t 中文包含英文的句子 => :2
        HSET b t 中华人民共和国，支持主从同步 => :1
        HSET c l indonesian t membaca => :2
        FT.SEARCH i 英文 NOCONTENT => [:1, a]
        FT.SEARCH i 句子中文 NOCONTENT LANGUAGE chinese => [:1, a]
        FT.SEARCH i 同步 NOCONTENT => [:0]
        FT.SEARCH i dibaca NOCONTENT LANGUAGE indonesian => [:1, c]
        FT.SEARCH z 人民 NOCONTENT => [:1, b]
        FT.SEARCH z \"包含英文\" NOCONTENT DIALECT 2 => [:1, a]
        FT.SEARCH z \"英文包含\" NOCONTENT DIALECT 2 => [:0]",
    );
    let reply = call(&mut client, "FT.SEARCH z 人民|主从同步 HIGHLIGHT");
    assert_eq!(
        reply.items()[2].items()[1].text(),
        "中华<b>人民</b>共和国，支持<b>主从</b><b>同步</b>"
    );
}

#[test]
fn shapes_are_found_by_their_relations() {
    let server = Launch::eagledb().start();
    let client = &mut server.client();
    call(client, "FT.CREATE i SCHEMA s GEOSHAPE FLAT t TAG").assert_ok();
    for (key, shape) in [
        ("a", "POINT(5 5)"),
        ("b", "POINT(0 5)"),
        ("c", "POLYGON((1 1,1 2,2 2))"),
        ("d", "POLYGON((-1 -1,30 -1,-1 30))"),
        ("e", "POINT(20 20)"),
        ("f", "POLYGON((0 0,9 9,0 9,9 0))"),
    ] {
        client
            .call(&["HSET", key, "s", shape, "t", key])
            .assert_no_error();
    }
    for (relation, keys) in [
        ("WITHIN", "ac"),
        ("CONTAINS", "d"),
        ("INTERSECTS", "abcd"),
        ("DISJOINT", "e"),
    ] {
        assert_eq!(shaped(client, relation, SQUARE), keys, "{relation}");
    }
    expect(
        client,
        "
        FT.SEARCH i @t:{f} NOCONTENT => [:1, f]
        FT.INFO i => a ring touches or crosses itself
        FT.INFO i => +GEOSHAPE, +coord_system, +FLAT",
    );
}

#[test]
fn spelling_uses_the_index_and_dictionaries() {
    let server = Launch::eagledb().start();
    expect(
        &mut server.client(),
        "
        FT.CREATE i SCHEMA t TEXT u TEXT => OK
        HSET a t red,bed => :1
        HSET b t red u rod => :2
        FT.SPELLCHECK i rad|red => [[+TERM, rad, [[1, red], [0.5, rod]]]]
        FT.SPELLCHECK i @u:rad => [[+TERM, rad, [[0.5, rod]]]]
        FT.SPELLCHECK i rad TERMS INCLUDE i => Dict does not exist: i
        FT.DICTADD i Rad raid rad rad => :3
        FT.DICTADD i raid => :0
        FT.DICTDEL i rad none => :1
        FT.DICTDUMP i => [Rad, raid]
        FT._LIST => [i]
        FT.SPELLCHECK i rad TERMS EXCLUDE i => []
        FT.SPELLCHECK i rid TERMS INCLUDE i => [[1, red], [0.5, rod], [0, Rad], [0, raid]]
        INFO search => search_number_of_indexes:1
        ACL SETUSER limited on nopass +@all ~a => OK
        AUTH limited x => OK
        FT.SPELLCHECK i rod => [[+TERM, rod, [[0.5, red]]]]
        AUTH default x => OK
        FT.DICTDEL i Rad raid => :2
        FT.SPELLCHECK i rad TERMS EXCLUDE i => Dict does not exist: i
        FT.DICTADD i x => :1
        FLUSHDB => OK
        FT.DICTDUMP i => []",
    );
}

#[test]
fn a_vamana_field_is_searched_and_described() {
    let server = Launch::eagledb().start();
    expect(
        &mut server.client(),
        "
        FT.CREATE i SCHEMA v VECTOR SVS-VAMANA 10 TYPE FLOAT16 DIM 1 DISTANCE_METRIC L2 COMPRESSION lvq8 GRAPH_MAX_DEGREE 40 => OK
        HSET a v a0 => :1
        HSET b v a9 => :1
        FT.INFO i => +graph_max_degree, :40, +construction_window_size, :200, +compression, +LVQ8, +training_threshold, :10240
        FT.SEARCH i *=>[KNN\t1\t@v\t$q\tSEARCH_WINDOW_SIZE\t20] PARAMS 2 q a8 NOCONTENT DIALECT 2 => [:1, b]",
    );
}
