//! The manual's page on search.

use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::preset;

#[test]
fn the_examples_of_the_manual_say_what_it_says() {
    let server = preset::eagledb().start();
    let mut reader = Reader::new(&[], &[]);
    reader.replace("redis-cli", format!("redis-cli -p {}", server.port()));
    reader.follow(&Page("search.md").block("search products"));
    reader.follow(&Page("search.md").block("search vectors"));
    reader.follow(&Page("search.md").block("check spelling"));
    reader.follow(&Page("search.md").block("search suggestions"));
}
