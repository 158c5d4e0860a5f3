//! Writes whose expiry time is in the past, or too far in the future.

use eagledb_tests::differential::Reference;
use eagledb_tests::{Client, Launch, Reply};

/// The reply to a write, its keyspace events, the keys that it leaves, and the counts of expired keys and fields.
type Effects = (Reply, Vec<String>, i64, [Option<usize>; 2]);

fn dump(client: &mut Client, value: &[u8]) -> Vec<u8> {
    client.call(&[b"SET", &b"dumped"[..], value]).assert_ok();
    let payload = client.call(&["DUMP", "dumped"]);
    assert_eq!(client.call(&["DEL", "dumped"]).int(), 1);
    payload.bytes().expect("a payload").to_vec()
}

/// Runs each write on a missing key and on a string. `PAYLOAD` stands for a dump.
fn effects(launch: Launch, classes: &str, writes: &[&str]) -> Vec<Effects> {
    let server = launch.option("notify-keyspace-events", classes).start();
    let (mut client, mut listener) = (server.client(), server.client());
    client
        .call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"])
        .assert_ok();
    let payload = dump(&mut client, b"value");
    listener
        .call(&["PSUBSCRIBE", "__keyevent@0__:*"])
        .assert_no_error();
    let mut events = |client: &mut Client| -> Vec<String> {
        client
            .call(&["PUBLISH", "__keyevent@0__:end", ""])
            .assert_no_error();
        let channels = std::iter::repeat_with(|| listener.receive().unwrap().items()[2].text());
        channels
            .take_while(|name| !name.ends_with(":end"))
            .collect()
    };
    let expired = |client: &mut Client| {
        ["expired_keys", "expired_subkeys"].map(|name| client.info_number("stats", name))
    };
    let mut all = Vec::new();
    for write in writes {
        for exists in [false, true] {
            client.call(&["FLUSHALL"]).assert_ok();
            if exists {
                client.call(&["SET", "k", "1"]).assert_ok();
            }
            events(&mut client);
            client.call(&["CONFIG", "RESETSTAT"]).assert_ok();
            let word = |word: &str| match word {
                "PAYLOAD" => payload.clone(),
                _ => word.into(),
            };
            let reply = client.call(&write.split(' ').map(word).collect::<Vec<_>>());
            let keys = client.call(&["DBSIZE"]).int();
            all.push((reply, events(&mut client), keys, expired(&mut client)));
        }
    }
    all
}

#[test]
fn a_time_in_the_past_has_the_events_and_counts_of_the_dialect() {
    const COMMON: &[&str] = &[
        "SET k v EXAT 1",
        "SET k v PXAT 1 GET",
        "SET k v PXAT 1 NX",
        "SET k v PXAT 1 XX",
        "GETEX k EXAT 1",
        "EXPIREAT k 1",
        "PEXPIRE k -1",
        "RESTORE k 1 PAYLOAD REPLACE ABSTTL",
    ];
    const MSETEX: [&str; 2] = ["MSETEX 1 k v EXAT 1", "MSETEX 2 k v l w EX 1000"];
    const HSETEX: &str = "HSETEX h EXAT 1 FIELDS 2 f v g w";
    let of_8_8 = [
        HSETEX,
        MSETEX[0],
        MSETEX[1],
        "INCREX k EXAT 1",
        "SET k v IFEQ 1 EXAT 1",
    ];
    for (reference, later) in [
        (Reference::Redis70, &[][..]),
        (Reference::Redis80, &[HSETEX]),
        (Reference::Redis88, &of_8_8),
        (Reference::Valkey91, &MSETEX),
    ] {
        let Some(theirs) = reference.theirs() else {
            continue;
        };
        let writes = [COMMON, later].concat();
        let ours = Launch::eagledb().option("dialect", reference.dialect());
        let [ours, theirs] = [ours, theirs].map(|launch| effects(launch, "EAn", &writes));
        let pairs = std::iter::zip(ours, theirs);
        for (number, (found, expected)) in pairs.enumerate() {
            assert_eq!(found, expected, "{reference:?}: {}", writes[number / 2]);
        }
    }
}

#[test]
fn msetex_tells_of_replaced_values_as_redis_does() {
    const WRITES: &[&str] = &[
        "MSETEX 1 k v EXAT 1",
        "MSETEX 2 l v k w EXAT 1",
        "MSETEX 2 k v k w EXAT 1",
        "MSETEX 1 k v XX EXAT 1",
        "MSETEX 2 k v l w EX 1000",
        "MSETEX 2 k v k w EX 1000",
        "MSETEX 1 k v KEEPTTL",
        "EVAL redis.call('SADD','s',1)redis.call('MSETEX',1,'s',1,'EXAT',1) 0",
        "EVAL redis.call('SADD','s',1)redis.call('MSETEX',1,'s',1,'EX',1000) 0",
    ];
    let Some(theirs) = Reference::Redis88.theirs() else {
        return;
    };
    let ours = Launch::eagledb().option("dialect", "redis-8.8");
    let [ours, theirs] = [ours, theirs].map(|launch| effects(launch, "EAnoc", WRITES));
    for (number, (found, expected)) in std::iter::zip(ours, theirs).enumerate() {
        assert_eq!(found, expected, "{}", WRITES[number / 2]);
    }
}

#[test]
fn restore_refuses_a_time_to_live_that_overflows_and_keeps_the_key() {
    let server = Launch::eagledb().option("rdbcompression", "no").start();
    let mut client = server.client();
    let endless = i64::MAX.to_string();
    // A long payload is restored on another thread.
    for value in [vec![b'v'; 10], vec![b'v'; 4 << 20]] {
        let payload = dump(&mut client, &value);
        for name in ["restore", "restore-asking"] {
            client.call(&["SET", "k", "old"]).assert_ok();
            let mut words = vec![
                name.as_bytes(),
                b"k",
                endless.as_bytes(),
                &payload,
                b"REPLACE",
            ];
            let refusal = format!("ERR invalid expire time in '{name}' command");
            assert_eq!(client.call(&words).error(), Some(refusal));
            assert_eq!(client.call(&["GET", "k"]).text(), "old");

            words.push(b"ABSTTL");
            client.call(&words).assert_ok();
            assert_eq!(client.call(&["PEXPIRETIME", "k"]).int(), i64::MAX);
        }
    }
}
