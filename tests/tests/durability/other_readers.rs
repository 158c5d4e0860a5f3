//! Each reader of a file, a payload or the replication stream gets what it can take.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use eagledb_tests::replicas::{LONG, follow, number, wait_linked, wait_online};
use eagledb_tests::{Client, Launch, Reply, Server, wait_until};

use crate::other_writers::{assert_streams, restore, restore_streams};

const LATER_MS: &str = "4000000000000";

/// DUMP of Valkey 9.1: a hash with the field f, and the field g that expires at [`LATER_MS`].
const OF_VALKEY: &[u8] = b"\x16\x02\x01f\x01a\xff\xff\xff\xff\xff\xff\xff\xff\x01g\x01b\0@\x94R\xa3\x03\0\0P\0\xe9\x86\x8d\x92\xea\x17\xdb\x8f";

fn call(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(reply.error(), None, "{line}");
    reply
}

fn at_once() -> Launch {
    Launch::eagledb().option("repl-diskless-sync-delay", "0")
}

/// Waits until the replica has the primary's offset. WAIT does not count a replica that lacks something.
fn wait_applied(primary: &mut Client, replica: &Server) {
    let mut replica = replica.client();
    wait_until("the same offset", LONG, || {
        replica.info("master_link_status") == "up"
            && number(&mut replica, "slave_repl_offset") == number(primary, "master_repl_offset")
    });
}

/// Makes the hash of [`OF_VALKEY`].
fn timed_hash(client: &mut Client, key: &str) {
    call(client, &format!("HSET {key} f a g b")).assert_no_error();
    call(client, &format!("HPEXPIREAT {key} {LATER_MS} FIELDS 1 g")).assert_no_error();
}

fn dumped(client: &mut Client, key: &str) -> Vec<u8> {
    client.call(&["DUMP", key]).bytes().unwrap().to_vec()
}

#[test]
fn files_and_payloads_have_the_version_of_the_dialect() {
    for (dialect, signature, forms) in [
        ("redis-7.0", b"REDIS0010", [(0, 10), (19, 10), (25, 12)]),
        ("redis-8.0", b"REDIS0012", [(0, 12), (21, 12), (25, 12)]),
        ("valkey-9.1", b"VALKEY080", [(0, 80), (21, 80), (22, 80)]),
    ] {
        let server = Launch::eagledb().option("dialect", dialect).start();
        let mut client = server.client();
        call(&mut client, "SET string v").assert_no_error();
        call(&mut client, "XADD stream 1-1 a b").assert_no_error();
        call(&mut client, "XGROUP CREATE stream g 0").assert_no_error();
        call(&mut client, "XREADGROUP GROUP g c STREAMS stream >").assert_no_error();
        timed_hash(&mut client, "hash");
        let payloads = ["string", "stream", "hash"].map(|key| dumped(&mut client, key));
        let form = |payload: &Vec<u8>| (payload[0], payload[payload.len() - 10]);
        assert_eq!(payloads.each_ref().map(form), forms, "{dialect}");
        assert_eq!(payloads[2] == OF_VALKEY, dialect == "valkey-9.1");
        let digest = call(&mut client, "DEBUG DIGEST").text();
        call(&mut client, "DEBUG RELOAD").assert_no_error();
        assert_eq!(call(&mut client, "DEBUG DIGEST").text(), digest);
        let file = fs::read(server.dir().join("dump.rdb")).unwrap();
        assert!(file.starts_with(signature), "{dialect}");
    }
}

/// Writes with all that Redis 7.0 lacks.
fn write_later_things(client: &mut Client) {
    let (fields, long) = ("FIELDS 1 f", "x".repeat(100_000));
    timed_hash(client, "stream");
    call(client, &format!("HSETEX plain {fields} 1")).assert_no_error();
    call(
        client,
        &format!("HSETEX fields FNX EX 1000 {fields} {long}"),
    )
    .assert_no_error();
    call(client, "MULTI").assert_no_error();
    call(client, "INCR counter").assert_no_error();
    call(client, &format!("HSETEX float EX 1000 {fields} 1")).assert_no_error();
    call(client, "HINCRBYFLOAT float f 0.5").assert_no_error();
    call(client, "HPERSIST stream FIELDS 1 g").assert_no_error();
    call(client, "EXEC").assert_no_error();
    call(client, "HSET short f 1").assert_no_error();
    call(client, "HPEXPIRE short 50 FIELDS 1 f").assert_no_error();
    restore(client, "valkey", OF_VALKEY).assert_ok();
    // Packed, it is much shorter than in any other form.
    for field in 0..50 {
        call(
            client,
            &format!("HSETEX packed PXAT {LATER_MS} FIELDS 1 a-long-name-{field} value"),
        )
        .assert_no_error();
    }
    let payload = dumped(client, "packed");
    restore(client, "restored", &payload).assert_ok();
    restore_streams(client);
    wait_until("the fields to expire", LONG, || {
        call(client, "HGETALL short").items().is_empty()
    });
}

fn fields(client: &mut Client, key: &str) -> Vec<String> {
    let all = client.call(&["HGETALL", key]);
    let pair = |pair: &[Reply]| format!("{}={}", pair[0].text(), pair[1].text());
    let mut pairs: Vec<String> = all.items().chunks(2).map(pair).collect();
    pairs.sort();
    pairs
}

#[test]
fn redis_7_0_follows_whatever_is_stored_and_has_the_same_offsets() {
    let primary = at_once().start();
    let mut client = primary.client();
    timed_hash(&mut client, "snapshot");
    let old = Launch::redis()
        .option("propagation-error-behavior", "panic")
        .start();
    let own = Launch::eagledb().start();
    follow(&old, &primary);
    wait_online(&primary);
    follow(&own, &primary);
    write_later_things(&mut client);
    call(&mut client, "CLIENT KILL TYPE replica").assert_no_error();
    call(&mut client, "HSETEX last EX 1000 FIELDS 1 f v").assert_no_error();
    wait_applied(&mut client, &old);
    wait_applied(&mut client, &own);
    let (mut theirs, mut ours) = (old.client(), own.client());
    for key in "snapshot stream plain fields float short valkey packed restored last".split(' ') {
        assert_eq!(fields(&mut theirs, key), fields(&mut client, key), "{key}");
    }
    assert_eq!(call(&mut theirs, "GET counter").text(), "1");
    assert_streams(&mut theirs);
    let digests = [&mut ours, &mut client].map(|side| call(side, "DEBUG DIGEST").text());
    assert_eq!(digests[0], digests[1]);
    assert_eq!(number(&mut client, "sync_full"), 2);
    assert_eq!(number(&mut theirs, "unexpected_error_replies"), 0);
    // Once for the snapshot, and once for each connection.
    let log = primary.log();
    assert_eq!(
        log.matches("version 10: the expiry of hash fields").count(),
        3,
        "{log}"
    );

    // It lacks the expiry of fields, so it takes over only by force. The others go on from their own offsets.
    call(&mut client, "CONFIG SET repl-ping-replica-period 3600").assert_no_error();
    wait_applied(&mut client, &old);
    call(
        &mut client,
        &format!("FAILOVER TO 127.0.0.1 {} FORCE TIMEOUT 1", old.port()),
    )
    .assert_no_error();
    wait_until("the handover", LONG, || theirs.info("role") == "master");
    wait_linked(&primary);
    assert_eq!(number(&mut theirs, "sync_full"), 0);
}

#[test]
fn arrays_are_left_out_by_name_for_a_replica_without_them() {
    // DUMP of Redis 8.8: an array with one element.
    const ARRAY: &[u8] = b"\x1c\x01\0\0\x03\x01x\x0e\0\xadV\x8e\x03\x97b\x8e\x9c";
    let primary = at_once().start();
    let old = Launch::redis()
        .option("propagation-error-behavior", "panic")
        .start();
    follow(&old, &primary);
    let mut client = primary.client();
    call(&mut client, "SET replaced 1").assert_no_error();
    let words = ["DEBUG", "REPLICATE", "RESTORE", "replaced", "0"].map(str::as_bytes);
    client
        .call(&[&words[..], &[ARRAY, b"REPLACE"]].concat())
        .assert_ok();
    // Requests of each length, around those that need another stand-in.
    for len in (1..10).chain(80..100) {
        let value = "v".repeat(len);
        call(&mut client, &format!("DEBUG REPLICATE ARSET a 0 {value}")).assert_no_error();
    }
    call(&mut client, "SET last 1").assert_no_error();
    wait_applied(&mut client, &old);
    let keys = old.client().call(&["KEYS", "*"]);
    assert_eq!(
        keys.items().iter().map(Reply::text).collect::<Vec<_>>(),
        ["last"]
    );
    assert_eq!(primary.log().matches("version 10: arrays").count(), 1);
}

/// Plays a replica that says `options`. Returns the snapshot, and the connection with the stream after it.
fn join(primary: &Server, options: &str) -> (Vec<u8>, BufReader<TcpStream>) {
    let link = TcpStream::connect(primary.address()).unwrap();
    link.set_read_timeout(Some(LONG)).unwrap();
    let mut link = BufReader::new(link);
    let mut line = String::new();
    let mut ask = |request: &str, awaited: char| {
        write!(link.get_mut(), "{request}\r\n").unwrap();
        line.clear();
        while !line.starts_with(awaited) {
            line.clear();
            assert_ne!(link.read_line(&mut line).unwrap(), 0);
            assert!(!line.starts_with('-'), "{line}");
        }
    };
    ask(&format!("REPLCONF {options}"), '+');
    ask("PSYNC ? -1", '$');
    let mut snapshot = vec![0; line[1..].trim().parse().unwrap()];
    link.read_exact(&mut snapshot).unwrap();
    (snapshot, link)
}

/// Reads the replication stream up to the next command called `name`, and returns that command. It skips other commands, and padding, which
/// is parsed as empty arrays.
fn next_request(stream: &mut BufReader<TcpStream>, name: &str) -> Reply {
    let deadline = Instant::now() + LONG;
    loop {
        let request = Reply::read(stream).unwrap();
        if matches!(request.items(), [first, ..] if first.text() == name) {
            return request;
        }
        assert!(Instant::now() < deadline, "the stream has no {name}");
    }
}

#[test]
fn a_replica_gets_the_version_that_its_handshake_shows() {
    let primary = at_once().start();
    let mut client = primary.client();
    timed_hash(&mut client, "hash");
    let payload = dumped(&mut client, "hash");
    for (oldest, options, signature, kind, restored) in [
        ("7.0", "capa psync2", b"REDIS0010", 16, (4, 10)),
        ("7.0", "version 8.1.3", b"REDIS0011", 16, (4, 11)),
        ("7.0", "capa rdb-channel-repl", b"REDIS0012", 25, (25, 12)),
        ("7.0", "version 9.1.2", b"VALKEY080", 22, (22, 80)),
        (
            "7.0",
            "capa eagledb version 9.1.0",
            b"REDIS0012",
            25,
            (25, 12),
        ),
        ("8.0", "capa psync2", b"REDIS0012", 25, (25, 12)),
        ("8.8", "capa rdb-channel-repl", b"REDIS0014", 25, (25, 12)),
    ] {
        call(
            &mut client,
            &format!("CONFIG SET repl-oldest-redis {oldest}"),
        )
        .assert_no_error();
        let (snapshot, mut stream) = join(&primary, options);
        assert!(snapshot.starts_with(signature), "{options}");
        let key = snapshot.windows(6).find(|key| key.ends_with(b"\x04hash"));
        assert_eq!(key.unwrap()[0], kind, "{options}");
        // The RDB type 16 is a hash without the expiry times of its fields. A replica that gets this type lacks data, so it must also get a
        // CONFIG command that prevents its promotion.
        if kind == 16 {
            next_request(&mut stream, "CONFIG").assert_no_error();
        }
        restore(&mut client, "hash", &payload).assert_ok();
        let request = next_request(&mut stream, "RESTORE");
        let sent = request.items()[3].bytes().unwrap();
        assert_eq!((sent[0], sent[sent.len() - 10]), restored, "{options}");
    }
}

/// Here the payload is written while no replica needs room in it.
#[test]
fn a_payload_without_room_for_an_older_form_costs_one_snapshot() {
    let primary = at_once().start();
    let mut client = primary.client();
    let old = Launch::redis().start();
    follow(&old, &primary);
    let mut theirs = old.client();
    call(&mut theirs, "REPLICAOF 127.0.0.1 0").assert_no_error();
    wait_until("the replica to be gone", LONG, || {
        number(&mut client, "connected_slaves") == 0
    });
    for field in 0..50 {
        call(
            &mut client,
            &format!("HSETEX packed PXAT {LATER_MS} FIELDS 1 a-long-name-{field} value"),
        )
        .assert_no_error();
    }
    let payload = dumped(&mut client, "packed");
    restore(&mut client, "restored", &payload).assert_ok();
    call(
        &mut theirs,
        &format!("REPLICAOF 127.0.0.1 {}", primary.port()),
    )
    .assert_no_error();
    wait_until("the key to arrive", LONG, || {
        theirs.call(&["HLEN", "restored"]) == client.call(&["HLEN", "restored"])
    });
    assert_eq!(number(&mut client, "sync_full"), 2);
}

#[test]
fn migrate_finds_the_form_that_redis_7_0_takes_or_names_what_it_lacks() {
    // Each worker keeps its own connections for MIGRATE, and on a busy machine a client may move to another worker.
    let source = Launch::eagledb().option("worker-threads", "1").start();
    let target = Launch::redis().start();
    let mut client = source.client();
    let port = target.port().to_string();
    // The second time, the connection knows what is refused.
    for _ in 0..2 {
        restore_streams(&mut client);
        timed_hash(&mut client, "hash");
        let line = format!("MIGRATE 127.0.0.1 {port}  0 20000 REPLACE KEYS given hash produced");
        let text = client
            .call(&line.split(' ').collect::<Vec<_>>())
            .expect_error();
        assert_eq!(
            text,
            "ERR Target instance cannot take the key 'hash': it does not have the expiry of hash fields"
        );
        assert_streams(&mut target.client());
        assert_eq!(call(&mut client, "KEYS *").items().len(), 1);
    }
    assert_eq!(target.client().info("errorstat_ERR"), "count=4");
}
