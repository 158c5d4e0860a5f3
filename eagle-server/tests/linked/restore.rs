//! DUMP and RESTORE compared with redis-server: the replies must be the same, and each server must accept the
//! payloads of the other.

use eagledb_tests::{Client, Kind, Launch, Reply, Server};

/// EagleDB and redis-server, both with this directive.
fn pair(directive: &str, value: &str) -> [Server; 2] {
    [Kind::EagleDb, Kind::Redis].map(|kind| Launch::of(kind).option(directive, value).start())
}

/// Runs a command on both servers, which must reply the same.
#[track_caller]
fn same<A: AsRef<[u8]>>(clients: &mut [Client; 2], command: &[A]) -> Reply {
    let [ours, theirs] = clients.each_mut().map(|client| client.call(command));
    let words: Vec<_> = command
        .iter()
        .map(|word| word.as_ref().escape_ascii().to_string())
        .collect();
    assert_eq!(ours, theirs, "{}", words.join(" "));
    ours
}

fn payload(client: &mut Client, key: &str) -> Vec<u8> {
    let reply = client.call(&["DUMP", key]);
    reply.bytes().expect("the key exists").to_vec()
}

/// Sets keys of every type and encoding.
fn fill(clients: &mut [Client; 2]) -> Vec<String> {
    let long = "lorem ipsum ".repeat(50);
    for (key, value) in [
        ("int", "-12345"),
        ("text", "some text"),
        ("empty", ""),
        ("long", &long),
    ] {
        let _ = same(clients, &["SET", key, value]);
    }
    let _ = same(
        clients,
        &["HSET", "small", "field", "1", "other", "some value", "", ""],
    );
    let _ = same(clients, &["HSET", "wide", "field", &long]);
    for at in 0..600 {
        let _ = same(
            clients,
            &["HSET", "many", &format!("field:{at}"), &at.to_string()],
        );
    }
    ["int", "text", "empty", "long", "small", "wide", "many"]
        .map(str::to_owned)
        .to_vec()
}

/// The value of a key, sorted if its order is not defined.
fn value(client: &mut Client, key: &str) -> Vec<Reply> {
    if client.call(&["TYPE", key]).text() == "string" {
        return vec![client.call(&["GET", key])];
    }
    let mut pairs: Vec<_> = client
        .call(&["HGETALL", key])
        .items()
        .chunks(2)
        .map(<[_]>::to_vec)
        .collect();
    pairs.sort();
    pairs.concat()
}

#[test]
fn payloads_are_the_same_bytes_and_go_both_ways() {
    for compression in ["no", "yes"] {
        let servers = pair("rdbcompression", compression);
        let mut clients = servers.each_ref().map(Server::client);
        for key in fill(&mut clients) {
            // Payloads may differ in the order of a table, and in which strings are compressed.
            if compression == "no" && key != "many" {
                let _ = same(&mut clients, &["DUMP", &key]);
            }
            let payloads = clients.each_mut().map(|client| payload(client, &key));
            for from in payloads {
                let _ = same(
                    &mut clients,
                    &[&b"RESTORE"[..], b"copy", b"0", &from, b"REPLACE"],
                );
                let [ours, theirs] = clients.each_mut().map(|client| {
                    assert_eq!(client.call(&["PTTL", "copy"]), Reply::Int(-1));
                    value(client, "copy")
                });
                assert_eq!(ours, theirs, "{key}");
                assert_eq!(ours, value(&mut clients[0], &key), "{key}");
                let _ = same(&mut clients, &["OBJECT", "ENCODING", "copy"]);
            }
        }
    }
}

#[test]
fn restore_replies_as_redis_replies() {
    let servers = pair("sanitize-dump-payload", "yes");
    let mut clients = servers.each_ref().map(Server::client);
    let _ = same(&mut clients, &["DUMP", "none"]);
    let _ = same(&mut clients, &["SET", "key", "value"]);
    let good = payload(&mut clients[1], "key");
    let mut damaged = good.clone();
    damaged[2] ^= 1;
    let _ = same(&mut clients, &["DEL", "key"]);
    // A string that claims to be much longer than the payload, with a correct version and checksum.
    let too_long = forged(b"\x00\x7f\xffval");
    // A compressed string with an uncompressed length of 0, so that nobody decodes its contents.
    let nothing = forged(b"\x00\xc3\x02\x00\xa0\x08");

    let mut restore = |ttl: &str, payload: &[u8], options: &[&str]| {
        let mut command = vec![&b"RESTORE"[..], b"key", ttl.as_bytes(), payload];
        command.extend(options.iter().map(|word| word.as_bytes()));
        same(&mut clients, &command)
    };
    restore("0", &good, &[]).assert_ok();
    let _ = restore("0", &good, &[]);
    let _ = restore("x", &good, &[]);
    let _ = restore("0", &damaged, &[]);
    let _ = restore("x", &good, &["REPLACE"]);
    let _ = restore("-1", &good, &["REPLACE"]);
    let _ = restore("0", &damaged, &["REPLACE"]);
    let _ = restore("0", b"", &["REPLACE"]);
    let _ = restore("0", b"short", &["REPLACE"]);
    let _ = restore("0", &too_long, &["REPLACE"]);
    restore("0", &nothing, &["REPLACE"]).assert_ok();
    let _ = restore("0", &good, &["REPLACE", "NONSENSE"]);
    let _ = restore("0", &good, &["replace", "idletime"]);
    let _ = restore("0", &good, &["IDLETIME", "-1"]);
    let _ = restore("0", &good, &["IDLETIME", "x"]);
    let _ = restore("0", &good, &["FREQ", "256"]);
    let _ = restore("0", &good, &["FREQ", "-1"]);
    let _ = restore("0", &good, &["FREQ", "5", "IDLETIME", "5"]);
    let _ = restore("0", &good, &["IDLETIME", "5", "FREQ", "5"]);
    restore("0", &good, &["replace", "FREQ", "5", "absttl"]).assert_ok();
    // An expiry in the past: the old key is deleted, and no new one is created.
    restore("1", &good, &["REPLACE", "ABSTTL"]).assert_ok();
    let _ = same(&mut clients, &["EXISTS", "key"]);
    let _ = same(&mut clients, &["RESTORE", "key"]);
    let _ = same(&mut clients, &["DUMP"]);
}

#[test]
fn restore_sets_expiry_and_idle_time() {
    let servers = pair("maxmemory-policy", "allkeys-lru");
    let mut clients = servers.each_ref().map(Server::client);
    let _ = same(&mut clients, &["SET", "key", "value"]);
    let good = payload(&mut clients[1], "key");
    let with = |options: &[&str]| restore_with(&good, options);
    same(&mut clients, &with(&["1893456000000", "ABSTTL"])).assert_ok();
    let _ = same(&mut clients, &["PEXPIRETIME", "key"]);
    same(&mut clients, &with(&["60000"])).assert_ok();
    for client in &mut clients {
        let left = client.call(&["PTTL", "key"]).int();
        assert!((50_000..=60_000).contains(&left), "{left}");
    }
    same(&mut clients, &with(&["0", "IDLETIME", "1000"])).assert_ok();
    for client in &mut clients {
        let idle = client.call(&["OBJECT", "IDLETIME", "key"]).int();
        assert!((999..=1010).contains(&idle), "{idle}");
    }
    // Under this policy no frequency is stored, but the option is accepted.
    same(&mut clients, &with(&["0", "FREQ", "100"])).assert_ok();
    let _ = same(&mut clients, &["OBJECT", "FREQ", "key"]);
}

#[test]
fn restore_sets_the_frequency() {
    let servers = pair("maxmemory-policy", "allkeys-lfu");
    let mut clients = servers.each_ref().map(Server::client);
    // Otherwise the counter of one server might be decremented if a minute begins between the two commands.
    same(&mut clients, &["CONFIG", "SET", "lfu-decay-time", "0"]).assert_ok();
    let _ = same(&mut clients, &["SET", "key", "value"]);
    let good = payload(&mut clients[1], "key");
    same(&mut clients, &restore_with(&good, &["0", "FREQ", "100"])).assert_ok();
    let _ = same(&mut clients, &["OBJECT", "FREQ", "key"]);
    same(
        &mut clients,
        &restore_with(&good, &["0", "IDLETIME", "100"]),
    )
    .assert_ok();
    let _ = same(&mut clients, &["OBJECT", "IDLETIME", "key"]);
}

/// RESTORE of `key` with REPLACE; the first option is the TTL.
fn restore_with(payload: &[u8], options: &[&str]) -> Vec<Vec<u8>> {
    let mut command = vec![b"RESTORE".to_vec(), b"key".to_vec(), options[0].into()];
    command.extend([payload.to_vec(), b"REPLACE".to_vec()]);
    command.extend(options[1..].iter().map(|word| word.as_bytes().to_vec()));
    command
}

/// A value with a correct version and checksum.
fn forged(value: &[u8]) -> Vec<u8> {
    use eagle_rdb::{VERSION, crc64};
    let mut out = [value, &VERSION.to_le_bytes()].concat();
    out.extend_from_slice(&crc64::checksum(&out).to_le_bytes());
    out
}

/// A dump of function libraries with any code.
fn libraries(codes: &[&str]) -> Vec<u8> {
    const FUNCTION: u8 = 245;
    let mut value = Vec::new();
    for code in codes {
        // A length of 32 bits.
        value.extend([FUNCTION, 0x80]);
        value.extend((code.len() as u32).to_be_bytes());
        value.extend(code.bytes());
    }
    forged(&value)
}

/// Libraries are restored one by one, so the first fault in their order is reported. A library that exists already is
/// reported before its code is checked.
#[test]
fn function_restore_finds_the_first_fault_as_redis_does() {
    let servers = pair("save", "");
    let mut clients = servers.each_ref().map(Server::client);
    let library = |name: &str, function: &str| {
        format!("#!lua name={name}\nredis.register_function('{function}', function() return 1 end)")
    };
    let (old, new) = (library("old", "f1"), library("new", "f2"));
    let (no_code, no_function) = (
        "#!lua name=old\nthis is no code",
        "#!lua name=other\nreturn 1",
    );
    let (unnamed, strange) = ("#!lua\nreturn 1", "#!lua name=\u{1}\r\nreturn 1");
    let (fails, twice) = ("#!lua name=fails\nerror('it does')", library("twice", "f1"));
    let cases: &[&[&str]] = &[
        &[&new],
        &[&old],
        &[no_code],
        &[no_function],
        &[&new, no_code],
        &[&new, &old, no_code],
        &[no_function, &old],
        &[&old, no_function],
        &[&twice],
        &[&new, &twice],
        &[&new, &new],
        &[unnamed, &old],
        &[&old, unnamed],
        &[strange],
        &[fails, &old],
        &[&old, fails],
    ];
    for codes in cases {
        let payload = libraries(codes);
        for policy in ["APPEND", "REPLACE", "FLUSH"] {
            let _ = same(&mut clients, &["FUNCTION", "FLUSH"]);
            let _ = same(&mut clients, &["FUNCTION", "LOAD", &old]);
            let command = [&b"FUNCTION"[..], b"RESTORE", &payload, policy.as_bytes()];
            let _ = same(&mut clients, &command);
            for name in ["old", "new", "other", "twice", "fails"] {
                let list = ["FUNCTION", "LIST", "LIBRARYNAME", name, "WITHCODE"];
                let _ = same(&mut clients, &list);
            }
        }
    }
}
