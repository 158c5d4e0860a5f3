//! All data of a server, read with ordinary commands, in a form that is the same for every kind of server.
//!
//! DEBUG DIGEST is not enough to compare a copy with its original. It prints scores and marks expiring fields as its
//! dialect does, so it differs between dialects. It leaves out the times of expiry and the groups of streams. And Redis 8.8
//! hashes every missing element of an array, which never ends for a high index.

use std::collections::BTreeMap;

use crate::{Client, Reply, Server};

/// The facts about the data, by names such as `0 mykey expiry`: database, key, and kind of fact.
pub type Contents = BTreeMap<String, Reply>;

/// Reads all keys and functions. Each key that is no array also has a fact `digest`, from DEBUG DIGEST-VALUE.
pub fn read(server: &Server) -> Contents {
    let mut client = server.client();
    // Refused outside a cluster, where replicas serve reads without it.
    client.call(&["READONLY"]);
    let mut contents = Contents::new();
    let keyspace = client.call(&["INFO", "keyspace"]).text();
    for line in keyspace.lines() {
        let Some((db, _)) = line
            .strip_prefix("db")
            .and_then(|line| line.split_once(':'))
        else {
            continue;
        };
        client.call(&["SELECT", db]).ok();
        for key in client.call(&["KEYS", "*"]).items() {
            let key = key.bytes().expect("a key is a string");
            for (kind, fact) in facts(&mut client, key) {
                contents.insert(format!("{db} {} {kind}", key.escape_ascii()), fact);
            }
        }
    }
    for library in client.call(&["FUNCTION", "LIST", "WITHCODE"]).items() {
        let name = format!("library {}", field(library, "library_name").text());
        contents.insert(name, field(library, "library_code").clone());
    }
    contents
}

fn facts(client: &mut Client, key: &[u8]) -> Vec<(String, Reply)> {
    let mut ask = |before: &str, after: &str| {
        let (before, after) = (before.split_whitespace(), after.split_whitespace());
        let words = before
            .map(str::as_bytes)
            .chain([key])
            .chain(after.map(str::as_bytes));
        client.call(&words.collect::<Vec<_>>())
    };
    let kind = ask("TYPE", "").text();
    let value = match kind.as_str() {
        // It has just expired.
        "none" => return Vec::new(),
        "string" => ask("GET", ""),
        "list" => ask("LRANGE", "0 -1"),
        "set" => sorted(ask("SMEMBERS", "").items().to_vec()),
        "zset" => scored(&ask("ZRANGE", "0 -1 WITHSCORES")),
        "hash" => sorted(pairs(&ask("HGETALL", ""))),
        "array" => Reply::Array(vec![
            ask("ARSCAN", "0 18446744073709551614"),
            ask("ARNEXT", ""),
        ]),
        "stream" => ask("XINFO STREAM", "FULL COUNT 0"),
        other => panic!("a key of the type {other}"),
    };
    let mut facts = vec![("expiry".to_owned(), ask("PEXPIRETIME", ""))];
    if kind != "array" {
        facts.push(("digest".to_owned(), ask("DEBUG DIGEST-VALUE", "")));
    }
    if kind == "hash" {
        facts.push(("field expiry".to_owned(), field_expiry(client, key, &value)));
    }
    match kind.as_str() {
        "stream" if value.error().is_none() => facts.extend(of_stream(&value)),
        _ => facts.push((kind, value)),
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
