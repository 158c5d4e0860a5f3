//! Filters and sketches for tests.

use crate::{Client, Reply};

/// The keys that [`fill`] creates, after their prefix.
pub const KEYS: [&str; 7] = [
    "small", "bloom", "seeded", "cuckoo", "counts", "top", "digest",
];

/// Sends a request whose words are separated by spaces. It must succeed.
#[track_caller]
pub fn must(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(reply.error(), None, "{}", &line[..line.len().min(80)]);
    reply
}

/// Like [`must`], for a request whose result does not matter.
#[track_caller]
pub fn must_run(client: &mut Client, line: &str) {
    must(client, line).assert_no_error();
}

/// Numbers, separated by spaces.
pub fn numbers(range: std::ops::Range<usize>) -> String {
    range
        .map(|number| number.to_string())
        .collect::<Vec<_>>()
        .join(" ")
}

/// Creates a packed filter, and a value of each type that is written in several pieces.
pub fn fill(client: &mut Client, prefix: &str) {
    for line in [
        "BF.RESERVE #small 0.01 20",
        "BF.RESERVE #bloom 0.01 200000",
        "BF.INSERT #seeded CAPACITY 200000 TIGHTENING 0.4",
        "CF.RESERVE #cuckoo 200000",
        "CMS.INITBYDIM #counts 20001 3",
        "TOPK.RESERVE #top 5 10000 2 0.9",
        "TDIGEST.CREATE #digest COMPRESSION 2000",
        &format!("TDIGEST.ADD #digest {}", numbers(0..5000)),
    ] {
        must_run(client, &line.replace('#', prefix));
    }
    change(client, prefix, 0);
}

/// Adds 300 items to each value, and removes one where that is possible.
pub fn change(client: &mut Client, prefix: &str, round: usize) {
    let items = numbers(300 * round..300 * round + 300);
    for start in [
        "BF.MADD #small",
        "BF.MADD #bloom",
        "BF.MADD #seeded",
        "CF.INSERT #cuckoo ITEMS",
        "CMS.INCRBY #counts",
        "TOPK.INCRBY #top",
        "TDIGEST.ADD #digest",
    ] {
        must_run(client, &format!("{} {items}", start.replace('#', prefix)));
    }
    must_run(client, &format!("CF.DEL {prefix}cuckoo {}", 300 * round));
}

/// The digest of each value.
pub fn digests(client: &mut Client, prefix: &str) -> Reply {
    let keys = KEYS.map(|key| format!("{prefix}{key}")).join(" ");
    assert_eq!(
        must(client, &format!("EXISTS {keys}")).int(),
        KEYS.len() as i64
    );
    must(client, &format!("DEBUG DIGEST-VALUE {keys}"))
}
