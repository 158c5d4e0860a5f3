//! EagleDB describes its commands in its own words.

use std::collections::BTreeSet;

use eagledb_tests::prose::prose_of;
use eagledb_tests::{Launch, Peer, Reply};

/// The sentences of COMMAND DOCS, COMMAND INFO, each HELP and each DOCTOR.
fn sentences(launch: Launch) -> BTreeSet<String> {
    // CLUSTER HELP needs a node of a cluster.
    let server = launch.cluster_node(15_000).start();
    let mut client = server.client();
    client.call(&["HELLO", "3"]).assert_no_error();
    let mut texts = Vec::new();
    for request in [["COMMAND", "DOCS"], ["COMMAND", "INFO"], ["DEBUG", "HELP"]] {
        let found = prose_of(client.call(&request));
        assert!(!found.is_empty(), "{request:?} has no prose");
        texts.extend(found);
    }
    for name in client
        .call(&["COMMAND", "LIST"])
        .items()
        .iter()
        .map(Reply::text)
    {
        match name.split_once('|') {
            Some((container, "help")) => texts.extend(prose_of(client.call(&[container, "HELP"]))),
            Some((container, "doctor")) => texts.push(client.call(&[container, "DOCTOR"]).text()),
            _ => {}
        }
    }
    let all = texts.iter().flat_map(|text| text.split(". "));
    let found: BTreeSet<String> = all.filter(|text| is_sentence(text)).map(words_of).collect();
    assert!(found.len() > 500, "only {} sentences", found.len());
    found
}

/// A bare formula such as `O(log N)`, or the name of a command, is no sentence.
fn is_sentence(text: &str) -> bool {
    let is_word = |word: &str| word.len() > 1 && word != "log";
    text.split(|c: char| !c.is_ascii_lowercase()).any(is_word)
}

/// The text without capitals and punctuation.
fn words_of(text: &str) -> String {
    let words = text.split(|c: char| !c.is_alphanumeric());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join(" ").to_lowercase()
}

#[test]
fn no_sentence_about_a_command_is_that_of_a_reference_server() {
    let dialects = BTreeSet::from(Peer::ALL.map(Peer::dialect));
    let in_dialect = |dialect| sentences(Launch::eagledb().option("dialect", dialect));
    let ours: BTreeSet<String> = dialects.into_iter().flat_map(in_dialect).collect();
    let mut shared = Vec::new();
    for peer in Peer::ALL {
        let theirs = peer.launch().map(sentences).unwrap_or_default();
        shared.extend(
            ours.intersection(&theirs)
                .map(|text| format!("{peer:?}: {text}")),
        );
    }
    assert!(shared.is_empty(), "{}", shared.join("\n"));
}
