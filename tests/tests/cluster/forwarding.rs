//! In proxy mode, every command sent to a node that does not own its key must do what `eagle-server/docs/forwarding.md`
//! says, with the same reply as from the owner.

use std::time::Duration;

use eagledb_tests::examples::{
    self, LIBRARY, SCRIPT, document, half_second, rows, sha_of_examples,
};
use eagledb_tests::{Client, Cluster, Launch, Reply};

/// Hash tags of the slots 12182 and 12539, which both belong to the last of three nodes.
const FORWARDED: &str = "{foo}";
const DIRECT: &str = "{key}";

fn cluster() -> Cluster {
    let cluster = Cluster::forwarding();
    for node in &cluster.nodes {
        node.client()
            .call(&["FUNCTION", "LOAD", LIBRARY])
            .assert_no_error();
    }
    // Only the forwarding node knows the script.
    let sha = cluster.nodes[0].client().call(&["SCRIPT", "LOAD", SCRIPT]);
    assert_eq!(sha.text(), sha_of_examples());
    cluster
}

/// The words of a line, with this hash tag in the names of its keys.
fn words(line: &str, tag: &str) -> Vec<String> {
    examples::words(line, |_| tag.to_owned())
}

/// A reply without the hash tags, so that the replies for both keys can be compared.
fn comparable(reply: &Reply) -> String {
    format!("{reply:?}")
        .replace(FORWARDED, "")
        .replace(DIRECT, "")
}

fn clear(owner: &mut Client) {
    for tag in [FORWARDED, DIRECT] {
        for key in ["a", "b", "c"] {
            owner
                .call(&["DEL", &format!("{tag}{key}")])
                .assert_no_error();
        }
    }
}

fn digests(owner: &mut Client, tag: &str) -> Vec<String> {
    let keys = ["a", "b", "c"].map(|key| format!("{tag}{key}"));
    let digest = |key: &String| owner.call(&["DEBUG", "DIGEST-VALUE", key]).items()[0].text();
    keys.iter().map(digest).collect()
}

#[test]
fn every_command_is_in_the_document() {
    let server = Launch::eagledb().start();
    let (rows, mut document) = (rows(&mut server.client()), document());
    for row in &rows {
        let kind = document.remove(&row.name);
        let kind = kind.unwrap_or_else(|| panic!("{} is not in forwarding.md", row.name));
        let keyless = [
            "here",
            "whole",
            "tally",
            "search",
            "confirm",
            "anywhere",
            "kill",
            "transaction",
        ]
        .contains(&&*kind)
            && row.name != "watch";
        assert_eq!(row.has_keys, !keyless, "{}: {kind}", row.name);
    }
    assert!(
        document.is_empty(),
        "commands that are no more: {document:?}"
    );
    assert!(rows.len() > 340, "only {} commands", rows.len());
}

/// Each command is tested alone and in a transaction, in both protocol versions.
#[test]
fn every_command_with_keys_is_answered_as_by_the_owner() {
    let cluster = cluster();
    let document = document();
    let mut proxy = cluster.nodes[0].client();
    let mut owner = cluster.nodes[2].client();
    owner.call(&["CLIENT", "ROUTING", "REDIRECT"]).assert_ok();
    let rows = rows(&mut owner);
    let mut answered = 0;
    let mut differences = Vec::new();
    for protocol in ["2", "3"] {
        proxy.call(&["HELLO", protocol]).assert_no_error();
        owner.call(&["HELLO", protocol]).assert_no_error();
        for row in rows.iter().filter(|row| row.has_keys) {
            let kind = document[&row.name].as_str();
            // These have tests of their own, in proxy.rs.
            if ["listen", "unlisten", "transaction"].contains(&kind) {
                continue;
            }
            for example in examples::examples(row) {
                for in_transaction in [false, true] {
                    let (before, line) = example.rsplit_once("; ").unwrap_or(("", &example));
                    let tells_seconds = examples::tells_seconds(line);
                    let run = |client: &mut Client, tag| {
                        if in_transaction {
                            client.call(&["MULTI"]).assert_ok();
                        }
                        let reply = client.call(&words(line, tag));
                        match in_transaction {
                            true if reply.error().is_some() => {
                                client.call(&["DISCARD"]).assert_ok();
                                reply
                            }
                            true => client.call(&["EXEC"]),
                            false => reply,
                        }
                    };
                    let (expected, found) = loop {
                        let begun = half_second();
                        clear(&mut owner);
                        for tag in [FORWARDED, DIRECT] {
                            for line in before.split("; ").filter(|line| !line.is_empty()) {
                                // A fieldset belongs to its connection.
                                if line.starts_with("HIMPORT PREPARE") {
                                    proxy.call(&words(line, tag)).assert_ok();
                                }
                                owner.call(&words(line, tag)).assert_no_error();
                            }
                        }
                        if line.starts_with("EVALSHA") {
                            owner.call(&["SCRIPT", "LOAD", SCRIPT]).assert_no_error();
                        }
                        let expected = run(&mut owner, DIRECT);
                        if line.starts_with("EVALSHA") {
                            owner.call(&["SCRIPT", "FLUSH"]).assert_no_error();
                        }
                        let found = run(&mut proxy, FORWARDED);
                        // Times in seconds can only be compared within the same half second.
                        if !tells_seconds || half_second() == begun {
                            break (expected, found);
                        }
                    };
                    let place = format!("{line} (RESP{protocol}, transaction: {in_transaction})");
                    match kind {
                        "redirect" => {
                            let error = found.error().unwrap_or_default();
                            let due = if in_transaction {
                                "ERR cluster-routing"
                            } else {
                                "MOVED "
                            };
                            assert!(error.starts_with(due), "{place}: {found:?}");
                            continue;
                        }
                        "errand" if in_transaction => {
                            let error = found.error().unwrap_or_default();
                            assert!(
                                error.contains("is not forwarded in a transaction"),
                                "{place}: {found:?}"
                            );
                            continue;
                        }
                        _ => {}
                    }
                    answered += usize::from(found.error().is_none());
                    if comparable(&found) != comparable(&expected) {
                        differences
                            .push(format!("{place}: {found:?}, but {expected:?} at the owner"));
                    }
                    if digests(&mut owner, FORWARDED) != digests(&mut owner, DIRECT) {
                        differences.push(format!("{place}: the keys differ afterwards"));
                    }
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(answered > 600, "only {answered} commands did anything");
}

/// A command without keys runs on the node that gets it. In a transaction on another node it is refused at once,
/// unless the document says that it can run anywhere.
#[test]
fn a_wrong_number_of_keys_does_not_abort_a_transaction_elsewhere() {
    let cluster = cluster();
    let mut client = cluster.nodes[0].client();
    for line in ["MULTI", "ZDIFF 0 foo", "INCR foo", "BLMPOP 0 x foo LEFT"] {
        assert_eq!(
            eagledb_tests::filling::call(&mut client, line).error(),
            None
        );
    }
    let reply = client.call(&["EXEC"]);
    let errors = reply.items().iter().map(|item| item.error().is_some());
    assert_eq!(Vec::from_iter(errors), [true, false, true]);
}

#[test]
fn commands_without_keys_are_no_part_of_a_transaction_elsewhere() {
    let cluster = cluster();
    let document = document();
    let mut client = cluster.nodes[0].client();
    let anywhere = [
        ("echo", &["hello"][..], "hello"),
        ("ping", &["you"], "you"),
        ("time", &[], ""),
        ("publish", &["channel", "message"], ""),
    ];
    for row in rows(&mut client).iter().filter(|row| !row.has_keys) {
        let kind = document[&row.name].as_str();
        if kind == "transaction" || ["quit", "reset"].contains(&&*row.name) {
            continue;
        }
        for key_first in [true, false] {
            client.call(&["MULTI"]).assert_ok();
            let mut line = row.words.clone();
            line.resize(
                line.len().max(row.arity.unsigned_abs() as usize),
                "1".to_owned(),
            );
            if kind == "anywhere" {
                let (_, args, due) = anywhere
                    .iter()
                    .find(|(name, ..)| *name == row.name)
                    .unwrap_or_else(|| panic!("{} may run anywhere: say here how", row.name));
                line.truncate(1);
                line.extend(args.iter().map(|arg| (*arg).to_owned()));
                if key_first {
                    client.call(&["SET", "foo", "1"]).assert_no_error();
                }
                assert_eq!(
                    client.call(&line),
                    Reply::Simple(b"QUEUED".to_vec()),
                    "{line:?}"
                );
                client.call(&["STRLEN", "foo"]).assert_no_error();
                let replies = client.call(&["EXEC"]);
                let reply = &replies.items()[usize::from(key_first)];
                assert!(reply.error().is_none(), "{line:?}: {replies:?}");
                assert!(
                    due.is_empty() || reply.text() == *due,
                    "{line:?}: {replies:?}"
                );
                continue;
            }
            let queued = match key_first {
                true => {
                    client.call(&["SET", "foo", "1"]).assert_no_error();
                    client.call(&line)
                }
                false => {
                    let queued = client.call(&line);
                    match queued.error() {
                        Some(_) => queued,
                        None => client.call(&["SET", "foo", "1"]),
                    }
                }
            };
            let error = queued.error().unwrap_or_default();
            let clear = error.contains("cannot be part of a transaction that runs at another node")
                // Refused because of NO_MULTI or `enable-module-command`.
                || error.contains("not allowed");
            assert!(clear, "{line:?}: {queued:?}");
            let ended = client.call(&["EXEC"]).error().unwrap_or_default();
            assert!(ended.starts_with("EXECABORT "), "{line:?}: {ended}");
        }
    }
    assert!(
        client.receive_within(Duration::from_millis(50)).is_err(),
        "all was answered"
    );
}
