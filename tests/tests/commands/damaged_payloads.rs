//! Payloads damaged in one place are accepted or refused as by redis-server 7.0.15, and accepted ones give the same
//! value.
//!
//! Payloads of each type and encoding are changed at every position (for long ones near both ends): a bit is flipped,
//! a byte removed or inserted, the rest cut off, or the type changed. The checksum is always correct. Without `EAGLEDB_ALL=1`,
//! each position gets a third of these changes, and its neighbours the others.

use std::collections::BTreeSet;
use std::io;

use eagledb_tests::differential::payloads::{self, sealed};
use eagledb_tests::differential::{default_settings, is_unsound};
use eagledb_tests::{Client, Launch, Reply, Server, wants_all};

/// How many positions are changed at each end of a payload.
const PLACES: usize = 100;

/// Bytes that are inserted: the smallest and largest first bytes of each length encoding, and the end mark of
/// listpacks.
const BETWEEN: [u8; 12] = [
    0, 1, 7, 0x3f, 0x40, 0x7f, 0x80, 0x81, 0x82, 0xc0, 0xc3, 0xff,
];

/// Type numbers to try, some of which do not exist.
const TYPES: u8 = 24;

/// Payloads that are sent at once.
const BATCH: usize = 64;

#[test]
fn damaged_payloads_are_judged_as_in_redis() {
    let ours = Launch::eagledb().start();
    // Without its report, which would take long.
    let mut theirs = Reference::start(Launch::redis().option("crash-log-enabled", "no"));
    let mut ours = with_checks(&ours);
    let payloads = payloads::read(&mut theirs.client);
    let (mut taken, mut unsound) = (0, 0);
    let mut faults = Vec::new();
    for body in payloads.bodies() {
        let damaged: Vec<Vec<u8>> = damaged(body).into_iter().map(sealed).collect();
        for batch in damaged.chunks(BATCH) {
            let here = judge(&mut ours, batch).expect("the server answers");
            let there = theirs.judge(batch);
            for ((payload, here), there) in batch.iter().zip(here).zip(there) {
                let Some(there) = there else {
                    continue;
                };
                taken += usize::from(there.0.error().is_none());
                if here == there {
                    continue;
                }
                let is_refused = here.0.error().as_deref() == Some("ERR Bad data format");
                if is_refused && is_unsound(payload, |words| theirs.client.call(words)) {
                    unsound += 1;
                } else {
                    faults.push(format!(
                        "{}\n  ours   {here:?}\n  theirs {there:?}",
                        payload.escape_ascii()
                    ));
                }
            }
        }
    }
    assert!(
        faults.is_empty(),
        "{} payloads are judged otherwise\n{}",
        faults.len(),
        faults[..faults.len().min(20)].join("\n")
    );
    // Some damage is noticed by neither server, and some only by ours.
    assert!(taken > 1000, "{taken} payloads taken");
    assert!((1..2000).contains(&unsound), "{unsound} unsound streams");
    assert!(theirs.crashes < 50, "{} crashes", theirs.crashes);
}

/// The reply to RESTORE, and what the server then says about the key.
type Judgement = (Reply, Vec<Reply>);

/// Restores each payload to a key of its own.
fn judge(client: &mut Client, payloads: &[Vec<u8>]) -> io::Result<Vec<Judgement>> {
    let keys: Vec<String> = (0..payloads.len()).map(|at| format!("k{at}")).collect();
    let delete = ["DEL"].into_iter().chain(keys.iter().map(String::as_str));
    client
        .try_call(&delete.collect::<Vec<_>>())?
        .assert_no_error();
    for (key, payload) in keys.iter().zip(payloads) {
        client.send(&[b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"])?;
    }
    for question in keys.iter().flat_map(|key| asked_of(key)) {
        client.send(&question)?;
    }
    let mut receive =
        |count: usize| -> io::Result<Vec<Reply>> { (0..count).map(|_| client.receive()).collect() };
    let replies = receive(keys.len())?;
    let answers = keys.iter().map(|key| receive(asked_of(key).len()));
    replies
        .into_iter()
        .zip(answers)
        .map(|(reply, answers)| Ok((reply, answers?)))
        .collect()
}

/// The reference server. It crashes when it frees some damaged streams; which ones depends on the time that they contain.
struct Reference {
    client: Client,
    server: Server,
    crashes: usize,
}

impl Reference {
    fn start(launch: Launch) -> Reference {
        let server = launch.start();
        Reference {
            client: with_checks(&server),
            server,
            crashes: 0,
        }
    }

    /// Its judgement of each payload that does not crash it.
    fn judge(&mut self, payloads: &[Vec<u8>]) -> Vec<Option<Judgement>> {
        if let Ok(judged) = judge(&mut self.client, payloads) {
            return judged.into_iter().map(Some).collect();
        }
        self.restart();
        let alone = payloads.iter().map(|payload| {
            let judged = judge(&mut self.client, std::slice::from_ref(payload));
            if judged.is_err() {
                self.restart();
                self.crashes += 1;
            }
            judged.ok()?.pop()
        });
        alone.collect()
    }

    fn restart(&mut self) {
        // Some damage makes it work for minutes instead.
        self.server.kill9();
        self.server.start();
        self.client = with_checks(&self.server);
    }
}

/// A connection to a server that checks payloads completely.
fn with_checks(server: &Server) -> Client {
    let mut client = server.client();
    client
        .call(&["CONFIG", "SET", "sanitize-dump-payload", "yes"])
        .assert_ok();
    client.call(&default_settings(server)).assert_ok();
    client
}

/// Questions about each key: its value, its encoding, and the consumer groups, which the digest does not cover.
fn asked_of(key: &str) -> [Vec<&str>; 3] {
    [
        vec!["DEBUG", "DIGEST-VALUE", key],
        vec!["OBJECT", "ENCODING", key],
        vec!["XINFO", "GROUPS", key],
    ]
}

/// All payloads that differ from this one by a single change.
fn damaged(body: &[u8]) -> BTreeSet<Vec<u8>> {
    let mut all = BTreeSet::new();
    let (len, is_whole) = (body.len(), wants_all());
    let places = (0..len).filter(|at| *at < PLACES || len - at <= PLACES);
    for at in places {
        let is_taken = |number: &usize| is_whole || (at + number).is_multiple_of(3);
        for bit in (0..8).filter(is_taken) {
            let mut other = body.to_vec();
            other[at] ^= 1 << bit;
            all.insert(other);
        }
        for number in (0..BETWEEN.len()).filter(is_taken) {
            let mut other = body.to_vec();
            other.insert(at, BETWEEN[number]);
            all.insert(other);
        }
        let mut other = body.to_vec();
        other.remove(at);
        all.insert(other);
        all.insert(body[..at].to_vec());
    }
    all.extend((0..TYPES).map(|kind| [&[kind], &body[1..]].concat()));
    all
}
