//! Requests for one slot that arrive in one packet: no other client's command may come in between.

use super::{Found, Site, words};
use crate::{Client, Reply};

const CLIENTS: usize = 4;
/// Packets that each client sends before it reads replies.
const PACKETS: usize = 16;

/// The commands of one packet, and the replies if no other command comes in between.
fn packet(number: usize, value: &str) -> (Vec<String>, Vec<Reply>) {
    let text = |text: &str| Reply::Bulk(text.as_bytes().to_vec());
    let ok = || Reply::Simple(b"OK".to_vec());
    let (lines, replies) = match number % 4 {
        0 => (
            vec!["SET {foo}k VALUE", "GET {foo}k", "DEL {foo}k"],
            vec![ok(), text(value), Reply::Int(1)],
        ),
        1 => (
            vec![
                "RPUSH {foo}l VALUE",
                "LRANGE {foo}l 0 -1",
                "LLEN {foo}l",
                "LPOP {foo}l",
            ],
            vec![
                Reply::Int(1),
                Reply::Array(vec![text(value)]),
                Reply::Int(1),
                text(value),
            ],
        ),
        // The keys of these commands do not follow their names.
        2 => (
            vec![
                "SET {foo}k VALUE",
                "OBJECT REFCOUNT {foo}k",
                "XREAD COUNT 1 STREAMS {foo}none 0",
                "LMPOP 1 {foo}none LEFT",
                "BITOP NOT {foo}copy {foo}k",
            ],
            vec![
                ok(),
                Reply::Int(1),
                Reply::NilArray,
                Reply::NilArray,
                Reply::Int(value.len() as i64),
            ],
        ),
        _ => (
            vec![
                "SET {foo}a VALUE",
                "SET {foo}b VALUE",
                "MGET {foo}a {foo}b",
                "DEL {foo}a {foo}b",
            ],
            vec![
                ok(),
                ok(),
                Reply::Array(vec![text(value), text(value)]),
                Reply::Int(2),
            ],
        ),
    };
    let lines = lines.iter().map(|line| line.replace("VALUE", value));
    (lines.collect(), replies)
}

/// Several clients send packets for the same keys.
pub fn mixed_pipelines(site: &Site, tries: usize) -> Found {
    site.clear();
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| site.client()).collect();
    let mut found = Found::default();
    for round in 0..tries.div_ceil(PACKETS) {
        let mut due = Vec::new();
        for number in 0..PACKETS {
            for (index, client) in clients.iter_mut().enumerate() {
                // The values of two clients differ in length too.
                let value = format!("{}:{number:02}", "x".repeat(index));
                let (lines, replies) = packet(round, &value);
                for line in &lines {
                    client.send(&words(line)).expect("the server reads");
                }
                client.flush().expect("the server reads");
                due.push((index, lines, replies));
            }
        }
        for (index, lines, expected) in due {
            let got: Vec<Reply> = lines
                .iter()
                .map(|_| clients[index].receive().expect("a reply"))
                .collect();
            found.note(got == expected, || format!("{lines:?} -> {got:?}"));
        }
    }
    found
}

/// A client sends many requests and disconnects. Once CLIENT LIST has no line for it, none of them may run any more.
pub fn requests_of_closed_clients(site: &Site, tries: usize) -> Found {
    let mut watcher = site.owner();
    let mut found = Found::default();
    for _ in 0..tries {
        let mut writer = site.owner();
        let id = writer.call(&["CLIENT", "ID"]).int().to_string();
        writer.send(&["CLIENT", "REPLY", "OFF"]).unwrap();
        for _ in 0..4000 {
            writer.send(&["INCR", "{foo}count"]).unwrap();
        }
        writer.flush().unwrap();
        // The last bytes are read and run in two steps. A request that changes nothing is last.
        writer.send(&["ECHO", &"x".repeat(100_000)]).unwrap();
        writer.flush().unwrap();
        writer.close();
        let deadline = std::time::Instant::now() + crate::replicas::LONG;
        while !watcher
            .call(&["CLIENT", "LIST", "ID", &id])
            .text()
            .is_empty()
        {
            crate::check_deadline(deadline, format_args!("the client to be gone"));
        }
        let count = watcher.call(&["GETSET", "{foo}count", "0"]);
        found.note(!count.is_nil() && count.text() == "4000", || {
            format!("4000 INCR, closed | CLIENT LIST without it, GET -> {count:?}")
        });
    }
    found
}
