//! Keys of several slots in one command, transaction or script: where one node has them all they are used like those of one slot;
//! over several nodes they are refused, or the command is split.

use std::time::Duration;

use eagledb_tests::examples::{
    LIBRARY, SCRIPT, document, examples, half_second, rows, tells_seconds, words,
};
use eagledb_tests::routed::key_slot;
use eagledb_tests::{Client, Cluster, Launch, Reply};

/// Hash tags for the keys `a`, `b` and `c` of the examples.
type Tags = [&'static str; 3];

/// All in one slot, of the last of three nodes.
const ONE_SLOT: Tags = ["{foo}"; 3];
/// In three slots of that node.
const ONE_NODE: Tags = ["{foo}", "{key}", "{a}"];
/// At three nodes.
const NODES: Tags = ["{foo}", "{bar}", "{world}"];

fn tag(tags: Tags) -> impl Fn(&str) -> String {
    move |key: &str| tags[usize::from(key.as_bytes()[0] - b'a')].to_owned()
}

/// A reply without the hash tags.
fn comparable(reply: &Reply) -> String {
    let tags = ONE_NODE.iter().chain(&NODES);
    tags.fold(format!("{reply:?}"), |text, tag| text.replace(tag, ""))
}

/// The commands of an example, each alone or the last one in a transaction.
fn run(client: &mut Client, example: &str, tags: Tags, in_transaction: bool) -> Reply {
    for tags in [ONE_SLOT, ONE_NODE, NODES] {
        for key in ["a", "b", "c"] {
            // A node that redirects refuses the keys of other nodes.
            let _ = client.call(&["DEL", &format!("{}{key}", tag(tags)(key))]);
        }
    }
    let (before, line) = example.rsplit_once("; ").unwrap_or(("", example));
    for line in before.split("; ").filter(|line| !line.is_empty()) {
        let _ = client.call(&words(line, tag(tags)));
    }
    let line = words(line, tag(tags));
    if !in_transaction {
        return client.call(&line);
    }
    client.call(&["MULTI"]).assert_ok();
    let queued = client.call(&line);
    let ended = client.call(&["EXEC"]);
    match queued.error() {
        Some(_) => queued,
        None => ended,
    }
}

/// What is in the keys of an example.
fn contents(client: &mut Client, tags: Tags) -> [Reply; 3] {
    ["a", "b", "c"].map(|key| {
        let key = format!("{}{key}", tag(tags)(key));
        // The payload of a time series contains its key.
        match client.call(&["TS.RANGE", &key, "-", "+"]) {
            samples if samples.error().is_none() => samples,
            _ => client.call(&["DUMP", &key]),
        }
    })
}

#[test]
fn the_tags_are_where_the_tests_need_them() {
    let slots = |tags: Tags| tags.map(|tag| key_slot(tag.as_bytes()));
    let nodes = |tags| slots(tags).map(|slot| slot / 5462);
    assert_eq!(nodes(ONE_NODE), [2; 3]);
    let [a, b, c] = slots(ONE_NODE);
    assert!(a != b && b != c && a != c);
    assert_eq!(nodes(NODES), [2, 0, 1]);
}

/// Every command of the table, through another node, at the node itself, and where a directive allows it.
#[test]
fn slots_of_one_node_are_used_like_one() {
    let cluster = Cluster::forwarding();
    for node in &cluster.nodes {
        node.client()
            .call(&["FUNCTION", "LOAD", LIBRARY])
            .assert_no_error();
        node.client()
            .call(&["SCRIPT", "LOAD", SCRIPT])
            .assert_no_error();
    }
    let alone = Cluster::create(vec![
        Launch::eagledb()
            .option("cluster-allow-cross-slot-keys", "yes");
        3
    ]);
    alone.nodes[2]
        .client()
        .call(&["FUNCTION", "LOAD", LIBRARY])
        .assert_no_error();
    alone.nodes[2]
        .client()
        .call(&["SCRIPT", "LOAD", SCRIPT])
        .assert_no_error();
    let mut clients = [
        ("through another node", cluster.nodes[0].client()),
        ("at the node", cluster.nodes[2].client()),
        ("by the directive", alone.nodes[2].client()),
    ];
    let document = document();
    let rows = rows(&mut cluster.nodes[0].client());
    let (mut differences, mut answered) = (Vec::new(), 0);
    for row in rows.iter().filter(|row| row.has_keys) {
        let kind = document[&row.name].as_str();
        if ["listen", "unlisten", "transaction", "redirect", "errand"].contains(&kind) {
            continue;
        }
        for example in examples(row).iter().filter(|example| {
            let line = example.rsplit("; ").next().unwrap_or_default();
            // The keys of a compaction rule must have one slot.
            line.matches('<').count() > 1 && !example.contains("TS.CREATERULE")
        }) {
            for (place, client) in &mut clients {
                for in_transaction in [false, true] {
                    let (due, found) = loop {
                        let begun = half_second();
                        let due = run(client, example, ONE_SLOT, in_transaction);
                        let due = (comparable(&due), contents(client, ONE_SLOT));
                        let found = run(client, example, ONE_NODE, in_transaction);
                        let found = (comparable(&found), contents(client, ONE_NODE));
                        if !tells_seconds(example) || half_second() == begun {
                            break (due, found);
                        }
                    };
                    answered += usize::from(!due.0.starts_with("Error"));
                    if due != found {
                        differences.push(format!(
                            "{example} {place} (transaction: {in_transaction}):\n  {found:?}\n  {due:?}"
                        ));
                    }
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(answered > 200, "only {answered} commands did anything");
}

/// Over several nodes a command is split if that keeps its meaning. Any other one must be refused, and change nothing.
#[test]
fn keys_of_several_nodes_are_refused_or_split() {
    let cluster = Cluster::forwarding();
    for node in &cluster.nodes {
        node.client()
            .call(&["FUNCTION", "LOAD", LIBRARY])
            .assert_no_error();
    }
    let mut client = cluster.nodes[0].client();
    let document = document();
    let rows = rows(&mut client);
    let (mut refused, mut split) = (0, 0);
    for row in rows.iter().filter(|row| row.has_keys) {
        let kind = document[&row.name].as_str();
        if ["listen", "unlisten", "transaction", "redirect", "errand"].contains(&kind) {
            continue;
        }
        for example in examples(row) {
            let line = example.rsplit("; ").next().unwrap_or_default();
            let keys = ["<a>", "<b>", "<c>"].map(|key| usize::from(line.contains(key)));
            if keys.iter().sum::<usize>() < 2 {
                continue;
            }
            let due = run(&mut client, &example, ONE_SLOT, false);
            let due = (comparable(&due), contents(&mut client, ONE_SLOT));
            let found = run(&mut client, &example, NODES, false);
            if kind == "split" {
                let found = (comparable(&found), contents(&mut client, NODES));
                assert_eq!(found, due, "{example}");
                split += 1;
                continue;
            }
            let error = found.expect_error();
            assert!(
                error.starts_with("CROSSSLOT ") && error.contains("in braces"),
                "{example}: {error}"
            );
            refused += 1;
        }
    }
    assert!(refused > 30 && split >= 6, "{refused} {split}");
}

#[test]
fn without_the_directive_a_node_is_as_redis() {
    let cluster = Cluster::create(vec![Launch::eagledb(); 3]);
    let mut client = cluster.nodes[2].client();
    let due = "CROSSSLOT Keys in request don't hash to the same slot";
    assert_eq!(client.call(&["MGET", "foo", "key"]).expect_error(), due);
    client
        .call(&["CONFIG", "SET", "cluster-allow-cross-slot-keys", "yes"])
        .assert_ok();
    assert_eq!(client.call(&["MGET", "foo", "key"]).items().len(), 2);
    let error = client.call(&["MGET", "foo", "bar"]).expect_error();
    assert!(
        error.starts_with(due) && error.contains("user-namespaces"),
        "{error}"
    );
    // Keys of one other node are served there.
    let moved = client.call(&["RENAME", "bar", "hello"]).expect_error();
    assert!(moved.starts_with("MOVED "), "{moved}");
}

/// Watched keys, and clients that wait for keys, may be in several slots as well.
#[test]
fn waiting_and_watching_reach_over_slots() {
    let cluster = Cluster::forwarding();
    let mut other = cluster.nodes[1].client();
    for number in [0, 2] {
        let mut client = cluster.nodes[number].client();
        client.call(&["WATCH", "foo", "key"]).assert_ok();
        client.call(&["MULTI"]).assert_ok();
        client.call(&["SET", "a", "1"]).assert_no_error();
        client.call(&["SET", "key", "1"]).assert_no_error();
        assert_eq!(client.call(&["EXEC"]).items().len(), 2);
        for changed in ["foo", "key"] {
            client.call(&["WATCH", "foo", "key"]).assert_ok();
            other.call(&["SET", changed, "theirs"]).assert_ok();
            client.call(&["MULTI"]).assert_ok();
            client.call(&["SET", "a", "mine"]).assert_no_error();
            assert!(client.call(&["EXEC"]).is_nil(), "{changed}");
        }
        client
            .send(&["BLPOP", "{foo}l", "{key}l", "0"])
            .expect("it reads");
        client.flush().expect("it reads");
        assert!(client.receive_within(Duration::from_millis(50)).is_err());
        other.call(&["LPUSH", "{key}l", "x"]).assert_no_error();
        let popped = client.receive().expect("it was served");
        assert_eq!(popped.items()[0].text(), "{key}l");
    }
}

/// While a slot moves, a command that needs it and another one waits until all its keys are here, or says where they are.
#[test]
fn a_slot_that_moves_away_takes_its_keys_along() {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[2].client();
    client.call(&["SADD", "foo", "1"]).assert_no_error();
    client.call(&["SADD", "key", "2"]).assert_no_error();
    assert_eq!(client.call(&["SUNION", "foo", "key"]).items().len(), 2);
    cluster.move_slot(key_slot(b"key"), 2, 0);
    for node in &cluster.nodes {
        let error = node.client().call(&["SUNION", "foo", "key"]).expect_error();
        assert!(error.starts_with("CROSSSLOT "), "{error}");
        assert_eq!(node.client().call(&["EXISTS", "foo", "key"]).int(), 2);
    }
    cluster.move_slot(key_slot(b"foo"), 2, 0);
    for node in &cluster.nodes {
        assert_eq!(
            node.client().call(&["SUNION", "foo", "key"]).items().len(),
            2
        );
    }
}

/// A script that declares no keys must do the same at every node.
#[test]
fn a_script_without_keys_goes_where_its_keys_are() {
    let cluster = Cluster::forwarding();
    let at_one = "redis.call('set', 'foo', ARGV[1]) return {redis.call('get', 'foo'), redis.call('incr', 'key')}";
    let at_two = "redis.call('set', 'foo', 'lost') return redis.call('get', 'bar')";
    for (number, node) in cluster.nodes.iter().enumerate() {
        let mut client = node.client();
        let text = number.to_string();
        let reply = client.call(&["EVAL", at_one, "0", &text]);
        assert_eq!(reply.items()[0].text(), text, "{reply:?}");
        assert_eq!(reply.items()[1].int(), number as i64 + 1);
        let error = client.call(&["EVAL", at_two, "0"]).expect_error();
        assert!(error.contains("non local key"), "{error}");
        assert_eq!(client.call(&["EVAL", "return 7", "0"]).int(), 7);
    }
}
