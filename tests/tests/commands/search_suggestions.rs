//! Dictionaries of suggestions. The replies and the payload are those of RediSearch 2.10.5.

use super::search_commands::{call, expect};
use eagledb_tests::Launch;

#[test]
fn suggestions_are_ranked_as_in_redis() {
    let server = Launch::eagledb().start();
    expect(
        &mut server.client(),
        "
        FT.SUGADD s hello 1 => :1
        FT.SUGADD s Hello 2 PAYLOAD p => :2
        FT.SUGADD s help 3 => :3
        FT.SUGADD s Straße 1 => :4
        FT.SUGADD s zero 0 => :4
        FT.SUGADD s x y => ERR invalid score
        FT.SUGADD s x 1 FOO => Unknown argument `FOO`
        FT.SUGGET s hel WITHSCORES => [help, 2.1213202476501465, Hello, 1.154700517654419, hello, 0.5773502588272095]
        FT.SUGGET s HELLO WITHSCORES => [hello, 2147483648, Hello, 2]
        FT.SUGGET s HELLO TRIM => [hello]
        FT.SUGGET s hxl FUZZY WITHSCORES MAX 2 => [help, 0.2870894968509674, Hello, 0.15627172589302063]
        FT.SUGGET s strase WITHSCORES => , 1]
        FT.SUGGET s hel MAX 0 => MAX: Value is outside acceptable bounds
        FT.SUGGET none hel => []
        FT.SUGADD s Hello 7 INCR => :4
        FT.SUGGET s hel MAX 1 WITHPAYLOADS => [Hello, p]
        FT.SUGDEL s HELLO => :0
        FT.SUGDEL s Hello => :1
        FT.SUGLEN s => :3
        TYPE s => trietype0
        FT.SUGADD one a 1 => :1
        FT.SUGDEL one a => :1
        EXISTS one => :0
        ACL SETUSER ann on nopass +@search %R~s => OK
        AUTH ann x => OK
        FT.SUGGET s hel => [help, hello]
        FT.SUGADD s a 1 => NOPERM",
    );
}

#[test]
fn a_dictionary_has_the_form_of_redis_and_survives_a_kill() {
    const PAYLOAD: &[u8] = b"\x07\x81\xb6\xb8\x9e\xb7*^\xd0\x01\x02\x01\x05\x03ab\0\x04\0\0\0\0\0\0\xf8?\x05\x03pp\0\0\
        \x0c\0\xf3\xcd|\xbe\xc1\xf0\xedE";
    const FOOTER_BYTES: usize = 10;
    let mut server = Launch::eagledb().start();
    server
        .client()
        .call(&[b"RESTORE", &b"s"[..], b"0", PAYLOAD])
        .assert_ok();
    server.kill9();
    server.start();
    let client = &mut server.client();
    expect(client, "FT.SUGGET s ax FUZZY WITHPAYLOADS => [ab, pp]");
    let dumped = call(client, "DUMP s");
    let body = &PAYLOAD[..PAYLOAD.len() - FOOTER_BYTES];
    assert!(dumped.bytes().unwrap().starts_with(body), "{dumped:?}");
}
