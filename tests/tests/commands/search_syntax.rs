//! The query language, through a server.

use eagledb_tests::inputs::input;
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::{Launch, Reply, preset};

/// `tests/lab/modules/compare_queries.py` has recorded the cases beside RediSearch 2.10. A line is a request, or a dialect, a
/// query and the keys that it finds.
#[test]
fn queries_find_the_keys_that_redis_finds() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    let cases = std::fs::read_to_string(input("tests/cases/search-queries")).unwrap();
    assert!(cases.lines().count() > 300);
    for line in cases.lines() {
        let words: Vec<String> = serde_json::from_str(line).unwrap();
        let [dialect, query, expected] = &words[..] else {
            assert_eq!(client.call(&words).error(), None, "{line}");
            continue;
        };
        let reply = client.call(&[
            "FT.SEARCH",
            "i",
            query,
            "NOCONTENT",
            "LIMIT",
            "0",
            "99",
            "DIALECT",
            dialect,
        ]);
        let mut keys = Vec::from_iter(reply.items()[1..].iter().map(Reply::text));
        keys.sort();
        assert_eq!(keys.concat(), *expected, "{line}");
    }
}

#[test]
fn the_examples_of_the_reference_say_what_it_says() {
    let server = preset::eagledb().start();
    let mut reader = Reader::new(&[], &[]);
    reader.replace("redis-cli", format!("redis-cli -p {}", server.port()));
    reader.follow(&Page("search-syntax.md").block("write queries"));
}
