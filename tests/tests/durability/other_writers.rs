//! Files and payloads of Redis 8.8 and Valkey 9: read, or refused by name.

use eagledb_tests::{Client, Launch, Reply};

use crate::brought_files::{dump, refusal, start_with};

/// DUMP of Redis 8.8: a stream whose consumer c has the entry 2-1, and has given back 1-1 with XNACK.
const GIVEN_BACK: &[u8] = b"\x1b\x01\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01((\0\0\0\x0f\0\x02\x01\0\x01\x01\x01\x81a\x02\0\x01\x02\
    \x01\0\x01\0\x01\x81b\x02\x04\x01\x02\x01\x01\x01\0\x01\x81b\x02\x04\x01\xff\x02\x02\x01\x01\x01\0\0\x02\x01\x01g\x02\x01\x02\x02\
    \0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\x1b\x8d@\xaf\xa2\x01\0\0\x01\x01\x01c\
    \x1b\x8d@\xaf\xa2\x01\0\0\x1b\x8d@\xaf\xa2\x01\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\
    @d@d\0\0\0\x0e\0\xb1\xef\xfcqHF\xf9=";

/// DUMP of Redis 8.8: a stream with one entry of an idempotent producer.
const PRODUCED: &[u8] = b"\x1b\x01\x10\0\0\x01\xa2\xaf@\x8d\x1d\0\0\0\0\0\0\0\0\x1d\x1d\0\0\0\n\0\x01\x01\0\x01\x01\x01\x81a\x02\0\x01\
    \x02\x01\0\x01\0\x01\x81b\x02\x04\x01\xff\x01\x81\0\0\x01\xa2\xaf@\x8d\x1d\0\x81\0\0\x01\xa2\xaf@\x8d\x1d\0\0\0\x01\0@d@d\x01\x04\
    prod\x01\x03id1\x81\0\0\x01\xa2\xaf@\x8d\x1d\0\x01\0\x0e\0l\xd2\xf7j\x1e\xf5\x8ce";

pub fn restore(client: &mut Client, key: &str, payload: &[u8]) -> Reply {
    client.call(&[&b"RESTORE"[..], key.as_bytes(), b"0", payload, b"REPLACE"])
}

/// Restores both streams of Redis 8.8.
pub fn restore_streams(client: &mut Client) {
    restore(client, "given", GIVEN_BACK).assert_ok();
    restore(client, "produced", PRODUCED).assert_ok();
}

#[track_caller]
pub fn assert_streams(client: &mut Client) {
    assert_eq!(client.call(&["XLEN", "produced"]).int(), 1);
    let pendings = client.call(&["XPENDING", "given", "g", "-", "+", "9"]);
    let is_of_c = |pending: &Reply| pending.items()[1].text() == "c";
    let owners: Vec<_> = pendings.items().iter().map(is_of_c).collect();
    assert_eq!(owners, [false, true]);
}

#[test]
fn streams_of_redis_8_8_are_read() {
    let value = |payload: &'static [u8]| &payload[1..payload.len() - 10];
    // Slot information, and metadata of a key that readers may ignore.
    let (slot, meta) = (
        b"\xf4\x05\x01\0",
        b"\xf3\x01\x01\x10\x83\x10\x05\x01x\x02\x07\0",
    );
    let records = [
        slot,
        &b"\x1b\x05given"[..],
        value(GIVEN_BACK),
        meta,
        b"\x1b\x08produced",
        value(PRODUCED),
    ];
    let server = start_with(Launch::eagledb(), &dump("REDIS0014", &records));
    let mut client = server.client();
    assert_streams(&mut client);
    client.call(&["FLUSHALL"]).assert_ok();
    restore_streams(&mut client);
    assert_streams(&mut client);
}

#[test]
fn record_243_is_read_by_the_family_of_the_file() {
    let key = b"\0\x01a\x011";
    let import = [&b"\xf3\x28"[..], &[b'7'; 40], b"\x01\x05\x41\0"].concat();
    let server = start_with(Launch::eagledb(), &dump("VALKEY080", &[&import, key]));
    assert_eq!(server.client().call(&["GET", "a"]).text(), "1");
    // Redis 8.8 calls this class EIMQ.
    let said = refusal(&dump("REDIS0014", &[b"\xf3\x01\0\x10\x83\x10\0", key]));
    assert!(said.contains("'META-EIMQ'"), "{said}");
}

#[test]
fn the_version_check_concerns_payloads_and_in_valkeys_dialect_files() {
    const VERSION_222: &[u8] = b"\0\x03bar\xde\0\x0fYUza\xd3\xec\xe0";
    let file = dump("VALKEY082", &[b"\0\x01a\x011"]);
    let server = start_with(Launch::eagledb(), &file);
    let mut client = server.client();
    let text = restore(&mut client, "b", VERSION_222).expect_error();
    assert_eq!(text, "ERR DUMP payload version or checksum are wrong");
    client
        .call(&["CONFIG", "SET", "rdb-version-check", "relaxed"])
        .assert_ok();
    restore(&mut client, "b", VERSION_222).assert_ok();
    assert_eq!(client.call(&["EXISTS", "a", "b"]).int(), 2);

    let mut valkey = Launch::eagledb().option("dialect", "valkey-9.1").settle();
    std::fs::write(valkey.dir().join("dump.rdb"), file).unwrap();
    valkey.spawn();
    assert!(valkey.wait_ready_or_end().is_err());
    assert!(valkey.log().contains("version 82"), "{}", valkey.log());
}
