//! The search must detect every kind of fault that a multi-threaded server can have, and must accept histories that
//! only look faulty.

use eagledb_tests::Reply;
use eagledb_tests::linearizable::{Action, History, Op, Outcome, Verdict, explain, smallest};

const MILLI: u64 = 1_000_000;

/// A history from lines like `client, start, end: commands -> replies`, with times in milliseconds, and `;` between
/// commands and between replies.
fn history(lines: &[&str]) -> History {
    let mut history = History::default();
    for line in lines {
        let (head, rest) = line.split_once(": ").expect("commands");
        let (commands, replies) = rest.split_once(" -> ").expect("a reply");
        let numbers: Vec<u64> = head
            .split(", ")
            .map(|word| word.parse().expect("a number"))
            .collect();
        let [client, start, end] = numbers[..] else {
            panic!("three numbers: {line}")
        };
        let (kind, commands) = commands.split_once('|').unwrap_or(("", commands));
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let mut commands: Vec<Vec<String>> = commands.split("; ").map(words).collect();
        let action = match kind {
            "packet" => Action::Packet(commands),
            "multi" => Action::Transaction(commands),
            "script" => Action::Script(commands),
            "wait" => Action::Blocking(commands.remove(0)),
            _ => Action::One(commands.remove(0)),
        };
        let outcome = match replies {
            "closed" => Outcome::Closed,
            replies => Outcome::Told(replies.split("; ").map(reply).collect()),
        };
        let client = client as usize;
        history
            .clients
            .resize(history.clients.len().max(client + 1), Vec::new());
        history.clients[client].push(Op {
            start: start * MILLI,
            end: end * MILLI,
            action,
            outcome,
            is_left_out: false,
        });
    }
    history
}

/// A reply from `OK`, a number after a colon, `nil`, `[several words]` or a text.
fn reply(text: &str) -> Reply {
    let bulk = |text: &str| Reply::Bulk(text.as_bytes().to_vec());
    let list = text
        .strip_prefix('[')
        .and_then(|text| text.strip_suffix(']'));
    match (text, text.strip_prefix(':'), list) {
        ("OK", ..) => Reply::Simple(b"OK".to_vec()),
        ("nil", ..) => Reply::NilBulk,
        (_, Some(number), _) => Reply::Int(number.parse().expect("a number")),
        (_, _, Some("")) => Reply::Array(Vec::new()),
        (_, _, Some(items)) => Reply::Array(items.split(' ').map(reply).collect()),
        _ => bulk(text),
    }
}

#[track_caller]
fn check(expected: Verdict, lines: &[&str]) {
    assert_eq!(explain(&history(lines), 100_000), expected, "{lines:#?}");
}

#[track_caller]
fn faulty(lines: &[&str]) {
    check(Verdict::Impossible, lines);
}

#[track_caller]
fn right(lines: &[&str]) {
    check(Verdict::Explained, lines);
}

#[test]
fn half_a_change_of_several_keys() {
    let set = "0, 0, 9: MSET a 1 b 1 -> OK";
    right(&[
        set,
        "1, 1, 2: MGET a b -> [1 1]",
        "2, 1, 2: MGET a b -> [nil nil]",
    ]);
    faulty(&[set, "1, 1, 2: MGET a b -> [1 nil]"]);
    let all = ["0, 0, 1: SET a 1 -> OK", "0, 2, 9: RENAME a b -> OK"];
    for (good, bad) in [
        ("1, 3, 4: EXISTS a b -> :1", "1, 3, 4: EXISTS a b -> :0"),
        ("1, 3, 4: TOUCH a b -> :1", "1, 3, 4: TOUCH a b -> :2"),
        ("1, 3, 4: DBSIZE -> :1", "1, 3, 4: DBSIZE -> :0"),
        ("1, 3, 4: KEYS * -> [b]", "1, 3, 4: KEYS * -> []"),
        ("1, 3, 4: RANDOMKEY -> a", "1, 3, 4: RANDOMKEY -> nil"),
    ] {
        right(&[all[0], all[1], good]);
        faulty(&[all[0], all[1], bad]);
    }
}

#[test]
fn two_readers_that_see_two_changes_in_different_orders() {
    faulty(&[
        "0, 0, 9: SET a 1 -> OK",
        "1, 0, 9: SET b 1 -> OK",
        "2, 1, 2: MGET a b -> [1 nil]",
        "3, 1, 2: MGET a b -> [nil 1]",
    ]);
}

#[test]
fn a_value_read_after_it_was_replaced() {
    let writes = ["0, 0, 1: SET a 1 -> OK", "0, 2, 3: SET a 2 -> OK"];
    right(&[writes[0], writes[1], "1, 2, 5: GET a -> 1"]);
    faulty(&[writes[0], writes[1], "1, 4, 5: GET a -> 1"]);
}

#[test]
fn a_lost_and_a_doubled_pop() {
    let push = "0, 0, 1: RPUSH l x -> :1";
    faulty(&[push, "1, 2, 3: LLEN l -> :0"]);
    faulty(&[push, "1, 2, 5: LPOP l -> x", "2, 2, 5: LPOP l -> x"]);
    right(&[push, "1, 2, 5: LPOP l -> x", "2, 2, 5: LPOP l -> nil"]);
}

#[test]
fn an_element_given_to_who_has_closed() {
    let gone = "0, 0, 5: wait|BLPOP l 0 -> closed";
    right(&[gone, "1, 6, 7: RPUSH l x -> :1", "1, 8, 9: LLEN l -> :1"]);
    faulty(&[gone, "1, 6, 7: RPUSH l x -> :1", "1, 8, 9: LLEN l -> :0"]);
    // The client was still connected when the element was pushed.
    right(&[gone, "1, 3, 7: RPUSH l x -> :1", "1, 8, 9: LLEN l -> :0"]);
}

#[test]
fn an_element_that_others_see_or_take_while_somebody_waits_for_it() {
    // The client is known to be blocked on both lists, so the element that it gets must have been pushed later.
    let waits = "0, 0, 9: wait|BLPOP a b 0 -> [b y]";
    faulty(&[
        waits,
        "1, 1, 2: RPUSH a x -> :1",
        "2, 3, 4: LLEN a -> :1",
        "2, 5, 6: RPUSH b y -> :1",
        "2, 7, 8: LLEN b -> :0",
        "3, 7, 8: LPOP a -> nil",
    ]);
    // The client that blocked first must be served first.
    faulty(&[
        "0, 0, 1: SET k 1 -> OK",
        "0, 2, 9: wait|BLPOP l 0 -> [l y]",
        "1, 2, 9: wait|BLPOP l 0 -> [l x]",
        "2, 3, 4: packet|RPUSH l x; LLEN l; RPUSH l y; LLEN l -> :1; :1; :1; :0",
    ]);
    // Elements pushed by a transaction are given to blocked clients when it has ended.
    right(&[
        "0, 0, 9: wait|BLPOP l 0 -> [l y]",
        "1, 3, 4: multi|RPUSH l x; LPOP l; RPUSH l y; LLEN l -> :1; x; :1; :1",
        "1, 5, 6: LLEN l -> :0",
    ]);
    faulty(&[
        "0, 0, 9: wait|BLPOP l 0 -> [l x]",
        "1, 3, 4: multi|RPUSH l x; LPOP l; RPUSH l y; LLEN l -> :1; x; :1; :1",
    ]);
}

#[test]
fn a_packet_a_transaction_or_a_script_with_another_client_in_between() {
    for kind in ["packet", "multi", "script"] {
        let run = format!("0, 0, 9: {kind}|SET k 1; GET k; DEL k -> OK; 1; :1");
        let mixed = format!("0, 0, 9: {kind}|SET k 1; GET k; DEL k -> OK; 2; :1");
        let other = "1, 0, 9: SET k 2 -> OK";
        right(&[&run, other]);
        faulty(&[&mixed, other]);
        faulty(&[&run, "1, 1, 2: GET k -> 1"]);
    }
}

#[test]
fn a_key_that_expires_between_a_push_and_the_pop_of_a_blocked_client() {
    let set = |ttl| format!("0, 0, 1: multi|RPUSH b x; RPUSH b y; PEXPIRE b {ttl} -> :1; :2; :1");
    let waits = "1, 0, 20: wait|BLMOVE a b LEFT RIGHT 0 -> x";
    let pushes = "2, 9, 11: packet|LMOVE b a LEFT RIGHT; LRANGE b 0 -1 -> x; [x]";
    right(&[&set(10), waits, pushes]);
    faulty(&[&set(16), waits, pushes]);
}

#[test]
fn an_expired_key_that_comes_back() {
    let set = "0, 0, 1: SET k v PX 10 -> OK";
    right(&[set, "1, 5, 20: PERSIST k -> :1", "2, 40, 41: GET k -> v"]);
    right(&[set, "1, 5, 20: PERSIST k -> :0", "2, 40, 41: GET k -> nil"]);
    faulty(&[
        set,
        "1, 5, 20: PERSIST k -> :1",
        "2, 14, 15: GET k -> nil",
        "2, 40, 41: GET k -> v",
    ]);
    // The key may expire between two requests, but not within a transaction.
    let reads = "EXISTS k; GET k -> :1; nil";
    right(&[set, &format!("1, 5, 20: packet|{reads}")]);
    faulty(&[set, &format!("1, 5, 20: multi|{reads}")]);
    // A key must not expire long before or long after its time.
    faulty(&[set, "2, 2, 3: GET k -> nil"]);
    faulty(&[set, "2, 40, 41: GET k -> v"]);
}

/// The checker must allow that a slow request finds a key, and takes effect only after the key's expiry time. The tests in `expiry_order`
/// show that the real server does this.
#[test]
fn only_a_request_that_was_sent_in_time_finds_an_expired_key() {
    let set = "0, 0, 1: SET k v PX 10 -> OK";
    for (slow, earlier) in [
        ("script|GET k; SET j 1 -> v; OK", "GET j -> nil"),
        ("multi|GET k; SET j 1 -> v; OK", "GET j -> nil"),
        ("script|GET k; KEYS * -> v; [j k]", "SET j 1 -> OK"),
        ("MGET k j -> [v 1]", "SET j 1 -> OK"),
    ] {
        let [in_time, late] = [5, 20].map(|start| format!("1, {start}, 50: {slow}"));
        let earlier = &format!("2, 30, 31: {earlier}");
        right(&[set, &in_time, earlier]);
        // A request that was sent after the expiry must not find the key, even if another client has been blocked since before the expiry.
        faulty(&[set, &late, earlier, "3, 0, 60: wait|BLPOP l 0 -> nil"]);
        // If a slow request finds the key after its expiry time, then no request that ran in between may have found the key, or seen that
        // it is gone.
        for other in [
            "GET k -> v",
            "GET k -> nil",
            "KEYS * -> [k]",
            "KEYS * -> []",
            "PERSIST k -> :1",
            "DEL k -> :0",
        ] {
            faulty(&[set, &in_time, &format!("2, 20, 21: {other}"), earlier]);
        }
    }
}

#[test]
fn a_slow_script_that_publishes_after_its_key_has_expired() {
    let verdict = |[start, end]: [u64; 2], read: &str| {
        let mut all = history(&[
            "0, 0, 1: SET k v PX 10 -> OK",
            &format!("1, {start}, {end}: script|GET k; PUBLISH one slow -> v; :1"),
            &format!("2, 20, 21: GET {read} -> nil"),
            "2, 30, 31: PUBLISH one fast -> :1",
        ]);
        all.heard = vec![
            ["fast", "slow"]
                .map(|text| ["one", text].map(str::to_owned))
                .into(),
        ];
        explain(&all, 1000)
    };
    assert_eq!(verdict([5, 50], "j"), Verdict::Explained);
    assert_eq!(verdict([5, 50], "k"), Verdict::Impossible);
    assert_eq!(verdict([20, 50], "j"), Verdict::Impossible);
    assert_eq!(verdict([5, 25], "j"), Verdict::Impossible);
}

#[test]
fn an_element_that_is_lost_in_an_expired_key() {
    let set = "0, 0, 1: multi|RPUSH b x; PEXPIRE b 10 -> :1; :1";
    let pushes = "2, 30, 31: RPUSH a y -> :1";
    let waits = "3, 2, 60: wait|BLPOP l 0 -> nil";
    for moves in [
        "1, 2, 40: wait|BLMOVE a b LEFT RIGHT 0 -> y",
        "1, 35, 40: LMOVE a b LEFT RIGHT -> y",
    ] {
        right(&[set, moves, pushes, waits, "2, 45, 46: LLEN b -> :1"]);
        faulty(&[set, moves, pushes, waits, "2, 45, 46: LLEN b -> :2"]);
    }
    faulty(&[
        set,
        pushes,
        waits,
        "2, 35, 40: LMOVE a b LEFT RIGHT -> y",
        "2, 45, 46: LLEN b -> :0",
    ]);
    // When a push unblocks a client, the time of the push decides which keys have expired for that client.
    faulty(&[
        set,
        "1, 2, 40: wait|BLMOVE a b LEFT RIGHT 0 -> y",
        "2, 30, 31: packet|RPUSH a y; LLEN a -> :1; :0",
        "2, 45, 46: LLEN b -> :0",
    ]);
}

#[test]
fn two_subscribers_that_hear_different_orders() {
    let published = [
        "0, 0, 9: PUBLISH one x -> :2",
        "1, 0, 9: PUBLISH two y -> :2",
    ];
    let message = |channel: &str, text: &str| [channel.to_owned(), text.to_owned()];
    let [x, y] = [message("one", "x"), message("two", "y")];
    let mut heard = history(&published);
    heard.heard = vec![vec![x.clone(), y.clone()]; 2];
    assert_eq!(explain(&heard, 1000), Verdict::Explained);
    heard.heard[1] = vec![y, x];
    assert_eq!(explain(&heard, 1000), Verdict::Impossible);
}

#[test]
fn what_does_not_matter_is_left_out() {
    let noise = |client: u64| {
        (0..20).map(move |at| {
            let start = 10 * at;
            format!(
                "{client}, {start}, {}: MSET a {client}{at} b {client}{at} -> OK",
                start + 12 - client
            )
        })
    };
    let mut lines: Vec<String> = (2..5).flat_map(noise).collect();
    lines.push("0, 101, 105: MGET a b -> [1 2]".to_owned());
    lines.push("1, 0, 1: MSET a 1 b 2 -> OK".to_owned());
    lines.push("1, 2, 3: MSET a 7 b 7 -> OK".to_owned());
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let shown = smallest(&history(&lines)).to_string();
    assert!(shown.contains("MGET a b"), "{shown}");
    assert!(shown.lines().count() <= 6, "{shown}");
}

#[test]
fn parts_are_looked_at_apart() {
    let all = history(&[
        "0, 0, 1: SET a 1 -> OK",
        "0, 2, 3: MGET b c -> [nil nil]",
        "1, 0, 1: GET c -> nil",
        "1, 2, 3: PUBLISH one x -> :0",
    ]);
    let mut sizes: Vec<usize> = all.parts().iter().map(History::len).collect();
    sizes.sort_unstable();
    assert_eq!(sizes, [1, 1, 2]);
    let mut all = all;
    all.clients
        .extend(history(&["0, 5, 6: DBSIZE -> :1"]).clients);
    assert_eq!(all.parts().len(), 2);
}
