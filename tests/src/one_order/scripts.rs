//! Effects of scripts and transactions must be invisible until they end. Expiry must be consistent between them and
//! other clients.

use std::thread;

use super::{Found, Site, words};
use crate::{Client, Reply};

/// A script that creates keys, runs for some milliseconds, and deletes them.
const BRIEF_KEYS: &str = "for i = 1, 3 do redis.call('SET', KEYS[i], 1) end for i = 1, 1000000 do end \
                          return redis.call('DEL', unpack(KEYS))";

/// Reads that must find exactly one key.
const LOOKS: [(&str, &str); 7] = [
    ("RANDOMKEY", "\"{foo}stays\""),
    ("DBSIZE", ":1"),
    ("KEYS *", "[\"{foo}stays\"]"),
    ("SCAN 0 COUNT 1000000", "[\"0\", [\"{foo}stays\"]]"),
    ("EXISTS {foo}x {foo}y {foo}z", ":0"),
    ("MGET {foo}x {foo}stays", "[$-1, \"1\"]"),
    ("TYPE {foo}x", "+none"),
];

/// Sends some requests in one packet, and calls `look` repeatedly until all are answered. Returns the replies.
fn meanwhile(client: &mut Client, lines: &[Vec<&str>], mut look: impl FnMut()) -> Vec<Reply> {
    for line in lines {
        client.send(line).expect("the server reads");
    }
    client.flush().expect("the server reads");
    thread::scope(|scope| {
        let replies = lines.iter().map(|_| client.receive().expect("a reply"));
        let running = scope.spawn(|| replies.collect());
        while !running.is_finished() {
            look();
        }
        running.join().expect("the replies came")
    })
}

/// Other clients read while the script runs.
pub fn uncommitted_keys(site: &Site, tries: usize) -> Found {
    site.clear();
    site.owner().call(&["SET", "{foo}stays", "1"]).assert_ok();
    let mut clients: Vec<Client> = (0..4).map(|_| site.client()).collect();
    let mut runs = site.client();
    let mut found = Found::default();
    for number in 0..tries {
        let (look, expected) = LOOKS[number % LOOKS.len()];
        let other = &mut clients[number / LOOKS.len() % 4];
        let script = vec!["EVAL", BRIEF_KEYS, "3", "{foo}x", "{foo}y", "{foo}z"];
        let lines = vec![words(look); 20];
        let mut wrong = None;
        let replies = meanwhile(&mut runs, &[script], || {
            let replies = other.pipeline(&lines);
            let mut replies = replies.iter().map(|reply| format!("{reply:?}"));
            wrong = wrong
                .take()
                .or_else(|| replies.find(|reply| reply != expected));
        });
        assert_eq!(replies, [Reply::Int(3)]);
        found.note(wrong.is_none(), || {
            format!("a script at work | {look} -> {}", wrong.unwrap_or_default())
        });
    }
    found
}

/// Keeps a script running until after the key's expiry.
const PAST_ITS_TIME: &str = "for i = 1, 2000000 do end";

/// A key expires while a script or transaction is running that then writes to the key. A client that has seen the key
/// expired must never see its old value again.
pub fn keys_back_from_expiry(site: &Site, tries: usize) -> Found {
    site.clear();
    let mut clients: Vec<Client> = (0..4).map(|_| site.client()).collect();
    let mut runs = site.client();
    let mut found = Found::default();
    for number in 0..tries {
        let other = &mut clients[number / 4 % 4];
        let (call, old) = match number % 2 {
            0 => ("'PERSIST', KEYS[1]", "old"),
            _ => ("'APPEND', KEYS[1], 'new'", "oldnew"),
        };
        other.call(&["SET", "{foo}k", "old", "PX", "5"]).assert_ok();
        let script = format!("{PAST_ITS_TIME} return redis.call({call})");
        let is_script = number % 4 < 2;
        let plain = match number % 2 {
            0 => vec!["PERSIST", "{foo}k"],
            _ => vec!["APPEND", "{foo}k", "new"],
        };
        let lines = if is_script {
            vec![vec!["EVAL", &script, "1", "{foo}k"]]
        } else {
            let work = vec!["EVAL", PAST_ITS_TIME, "1", "{foo}k"];
            vec![vec!["MULTI"], work, plain, vec!["EXEC"]]
        };
        let mut is_gone = false;
        let replies = meanwhile(&mut runs, &lines, || {
            is_gone = is_gone || other.call(&["GET", "{foo}k"]).is_nil();
        });
        assert!(
            replies.iter().all(|reply| reply.error().is_none()),
            "{replies:?}"
        );
        let last = other.call(&["GET", "{foo}k"]);
        let is_back = is_gone && last.bytes() == Some(old.as_bytes());
        found.note(!is_back, || {
            let how = if is_script { "a script" } else { "EXEC" };
            format!("SET k old PX 5 | {how} works, then {call} | GET k -> nil, then {last:?}")
        });
        other.call(&["DEL", "{foo}k"]).assert_no_error();
    }
    found
}
