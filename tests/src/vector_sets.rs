//! Vector sets for tests. Elements are named by numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use crate::sketches::must;
use crate::{Client, Reply};

/// The arguments for a vector of six dimensions, which the seed determines.
pub fn vector(seed: usize) -> String {
    let component = |axis: usize| {
        let mut hasher = DefaultHasher::new();
        (seed, axis).hash(&mut hasher);
        (hasher.finish() as i16).to_string()
    };
    format!(
        "VALUES 6 {}",
        Vec::from_iter((0..6).map(component)).join(" ")
    )
}

/// The request that gives an element the vector of a seed, and the seed as its attribute `n`.
pub fn addition(key: &str, name: usize, seed: usize) -> String {
    format!(
        "VADD {key} {} {name} M 6 EF 20 SETATTR {{\"n\":{seed}}}",
        vector(seed)
    )
}

/// Sends requests in one pipeline. All must succeed.
pub fn run(client: &mut Client, lines: impl IntoIterator<Item = String>) -> Vec<Reply> {
    let words = |line: String| line.split(' ').map(str::to_owned).collect();
    let replies = client.pipeline::<String>(&Vec::from_iter(lines.into_iter().map(words)));
    assert_eq!(replies.iter().find_map(Reply::error), None);
    replies
}

pub fn fill(client: &mut Client, key: &str, names: Range<usize>) {
    run(client, names.map(|name| addition(key, name, name)));
}

/// Requests that remove, replace, relabel and add elements in turn.
pub fn changes(key: &str, names: Range<usize>) -> impl Iterator<Item = String> {
    names.map(move |name| match name % 4 {
        0 => format!("VREM {key} {name}"),
        1 => addition(key, name, name + 5000),
        2 => format!("VSETATTR {key} {name} {{}}"),
        _ => addition(key, name + 10_000, name + 10_000),
    })
}

pub fn texts(reply: &Reply) -> BTreeSet<String> {
    reply.items().iter().map(Reply::text).collect()
}

/// The links of each element, from level 0 up. They must be mutual.
pub fn graph(client: &mut Client, key: &str) -> BTreeMap<String, Vec<BTreeSet<String>>> {
    let names = texts(&must(client, &format!("VRANDMEMBER {key} 1000000")));
    let links = run(
        client,
        names.iter().map(|name| format!("VLINKS {key} {name}")),
    );
    let links = links
        .iter()
        .map(|levels| levels.items().iter().rev().map(texts).collect());
    let graph: BTreeMap<String, Vec<BTreeSet<String>>> = names.into_iter().zip(links).collect();
    for (name, levels) in &graph {
        for (level, links) in levels.iter().enumerate() {
            assert!(
                links.iter().all(|link| graph[link][level].contains(name)),
                "{name}"
            );
        }
    }
    graph
}

/// Asserts that the graph is connected, and that searches find nearly all that a scan finds.
pub fn assert_searchable(client: &mut Client, key: &str) {
    let mut unreached = graph(client, key);
    let mut pending = Vec::from_iter(unreached.keys().next().cloned());
    while let Some(name) = pending.pop() {
        pending.extend(
            unreached
                .remove(&name)
                .into_iter()
                .flat_map(|mut levels| levels.remove(0)),
        );
    }
    assert_eq!(unreached, BTreeMap::new());
    let [found, due] = ["EF 30", "TRUTH"].map(|way| {
        run(
            client,
            (0..10).map(|seed| format!("VSIM {key} {} {way}", vector(90_000 + seed))),
        )
    });
    let hits: usize = found
        .iter()
        .zip(&due)
        .map(|(found, due)| (&texts(found) & &texts(due)).len())
        .sum();
    assert!(hits >= 90, "{hits} of 100");
}
