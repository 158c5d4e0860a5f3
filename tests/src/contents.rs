//! All data of a server, read with ordinary commands, in a form that is the same for every kind of server.
//!
//! DEBUG DIGEST is not enough to compare a copy with its original. It prints scores and marks expiring fields as its
//! dialect does, so it differs between dialects. It leaves out the times of expiry and the groups of streams. And Redis 8.8
//! hashes every missing element of an array, which never ends for a high index.

use std::collections::BTreeMap;

use crate::{Client, Reply, Server};

/// Keys that are read in one pipeline.
const KEYS_AT_ONCE: usize = 64;

/// The facts about the data, by names such as `0 mykey expiry`: database, key, and kind of fact.
pub type Contents = BTreeMap<String, Reply>;

/// Reads all keys and functions. Most keys also have a fact `digest`, from DEBUG DIGEST-VALUE.
pub fn read(server: &Server) -> Contents {
    let mut client = server.client();
    // Refused outside a cluster, where replicas serve reads without it.
    let _ = client.call(&["READONLY"]);
    let mut contents = Contents::new();
    let keyspace = client.call(&["INFO", "keyspace"]).text();
    for line in keyspace.lines() {
        let Some((db, _)) = line
            .strip_prefix("db")
            .and_then(|line| line.split_once(':'))
        else {
            continue;
        };
        client.call(&["SELECT", db]).assert_ok();
        let keys = client.call(&["KEYS", "*"]);
        let keys: Vec<&[u8]> = keys.items().iter().filter_map(Reply::bytes).collect();
        for keys in keys.chunks(KEYS_AT_ONCE) {
            let types: Vec<_> = keys.iter().map(|key| words("TYPE @", key)).collect();
            let types: Vec<String> = client.pipeline(&types).iter().map(Reply::text).collect();
            let typed = || keys.iter().zip(&types);
            let questions =
                typed().flat_map(|(key, kind)| questions(kind).map(|line| words(line, key)));
            let answers = client.pipeline(&questions.collect::<Vec<_>>());
            for ((key, kind), answers) in typed().zip(answers.as_chunks().0) {
                for (name, fact) in facts(&mut client, key, kind, answers) {
                    contents.insert(format!("{db} {} {name}", key.escape_ascii()), fact);
                }
            }
        }
    }
    for library in client.call(&["FUNCTION", "LIST", "WITHCODE"]).items() {
        let name = format!("library {}", field(library, "library_name").text());
        contents.insert(name, field(library, "library_code").clone());
    }
    contents
}

/// The words of a command in which `@` stands for the key.
fn words<'a>(line: &'a str, key: &'a [u8]) -> Vec<&'a [u8]> {
    let words = line.split(' ');
    words
        .map(|word| if word == "@" { key } else { word.as_bytes() })
        .collect()
}

/// The commands that read the value, the expiry and the digest of a key of this type.
fn questions(kind: &str) -> [&'static str; 3] {
    let value = match kind {
        "none" | "string" => "GET @",
        "list" => "LRANGE @ 0 -1",
        "set" => "SMEMBERS @",
        "zset" => "ZRANGE @ 0 -1 WITHSCORES",
        "hash" => "HGETALL @",
        "stream" => "XINFO STREAM @ FULL COUNT 0",
        "array" => {
            return [
                "ARSCAN @ 0 18446744073709551614",
                "PEXPIRETIME @",
                "ARNEXT @",
            ];
        }
        other => panic!("a key of the type {other}"),
    };
    [value, "PEXPIRETIME @", "DEBUG DIGEST-VALUE @"]
}

/// The facts in the answers to the [`questions`].
fn facts(
    client: &mut Client,
    key: &[u8],
    kind: &str,
    answers: &[Reply; 3],
) -> Vec<(String, Reply)> {
    let [value, expiry, digest] = answers.clone();
    if expiry == Reply::Int(-2) {
        // It has just expired.
        return Vec::new();
    }
    let mut facts = vec![("expiry".to_owned(), expiry)];
    let mut add = |name: &str, fact| facts.push((name.to_owned(), fact));
    if kind == "array" {
        add(kind, Reply::Array(vec![value, digest]));
        return facts;
    }
    // The digest includes the sign of a zero, which depends on the encoding.
    let is_zero = |pair: &[Reply]| matches!(pair[1].bytes(), Some(b"0" | b"-0"));
    if kind != "zset" || !value.items().chunks(2).any(is_zero) {
        add("digest", digest);
    }
    match kind {
        "hash" => {
            let hash = sorted(pairs(&value));
            add("field expiry", field_expiry(client, key, &hash));
            add(kind, hash);
        }
        "set" => add(kind, sorted(value.items().to_vec())),
        "zset" => add(kind, scored(&value)),
        "stream" => facts.extend(of_stream(&value)),
        _ => add(kind, value),
    }
    facts
}

fn sorted(mut items: Vec<Reply>) -> Reply {
    items.sort();
    Reply::Array(items)
}

fn pairs(flat: &Reply) -> Vec<Reply> {
    let pairs = flat.items().chunks(2);
    pairs.map(|pair| Reply::Array(pair.to_vec())).collect()
}

/// Members and scores, with each score printed in one way.
fn scored(flat: &Reply) -> Reply {
    let pairs = flat.items().chunks(2).map(|pair| {
        let score: f64 = pair[1].text().parse().expect("a score");
        // Whether a zero keeps its sign depends on the encoding.
        let score = Reply::Double(format!("{:e}", score + 0.0).into_bytes());
        Reply::Array(vec![pair[0].clone(), score])
    });
    Reply::Array(pairs.collect())
}

/// The fields that expire, with their times. A server that lacks the command has none.
fn field_expiry(client: &mut Client, key: &[u8], hash: &Reply) -> Reply {
    let names: Vec<&Reply> = hash.items().iter().map(|pair| &pair.items()[0]).collect();
    let count = names.len().to_string();
    let mut words: Vec<&[u8]> = vec![b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()];
    words.extend(names.iter().filter_map(|name| name.bytes()));
    let Reply::Array(times) = client.call(&words) else {
        return Reply::Array(Vec::new());
    };
    let expiring = names
        .into_iter()
        .zip(times)
        .filter(|(_, at)| at.int() != -1);
    Reply::Array(
        expiring
            .map(|(name, at)| Reply::Array(vec![name.clone(), at]))
            .collect(),
    )
}

/// The value after `name` in a flat list of names and values.
fn field<'a>(map: &'a Reply, name: &str) -> &'a Reply {
    let mut pairs = map.items().chunks(2);
    let found = pairs.find(|pair| pair[0].bytes() == Some(name.as_bytes()));
    &found.unwrap_or_else(|| panic!("no {name} in {map:?}"))[1]
}

/// The facts in the reply to XINFO STREAM FULL. Times are left out: each server takes them from its own clock.
fn of_stream(info: &Reply) -> Vec<(String, Reply)> {
    let names = [
        "entries",
        "last-generated-id",
        "max-deleted-entry-id",
        "entries-added",
    ];
    let mut facts = Vec::from(names.map(|name| (name.to_owned(), field(info, name).clone())));
    for group in field(info, "groups").items() {
        let mut add = |kind: &str, fact: Reply| {
            facts.push((format!("group {:?} {kind}", field(group, "name")), fact));
        };
        add(
            "last-delivered-id",
            field(group, "last-delivered-id").clone(),
        );
        let read = field(group, "entries-read");
        // A counter that a client has set to the highest number overflows in Redis.
        if matches!(read, Reply::Int(0..0x4000_0000_0000_0000)) {
            add("entries-read", read.clone());
        }
        let pending = field(group, "pending").items().iter();
        // ID, consumer, number of deliveries.
        let pending =
            pending.map(|entry| Reply::Array([0, 1, 3].map(|at| entry.items()[at].clone()).into()));
        add("pending", Reply::Array(pending.collect()));
        let consumers = field(group, "consumers").items().iter();
        add(
            "consumers",
            sorted(
                consumers
                    .map(|consumer| field(consumer, "name").clone())
                    .collect(),
            ),
        );
    }
    facts
}
