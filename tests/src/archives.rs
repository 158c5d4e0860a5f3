//! Archiving servers in tests, and comparing data across clusters of different shapes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use chrono::{DateTime, SecondsFormat, Utc};

use crate::admin::{self, Running};
use crate::replicas::LONG;
use crate::tool::Finished;
use crate::{Client, Launch, Reply, Server, wait_for};

/// Keys that are read in one pipeline.
const KEYS_AT_ONCE: usize = 256;

pub fn now_ms() -> u64 {
    Utc::now().timestamp_millis() as u64
}

/// A time as the commands take and print it.
pub fn shown(unix_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(unix_ms as i64).expect("a time");
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// The time that follows these words in a command's output.
#[track_caller]
pub fn time_after(said: &str, words: &str) -> u64 {
    let (_, rest) = said.split_once(words).unwrap_or_else(|| panic!("{said}"));
    let time = DateTime::parse_from_rfc3339(&rest[..shown(0).len()]);
    time.unwrap_or_else(|_| panic!("{said}")).timestamp_millis() as u64
}

pub fn text(path: &Path) -> &str {
    path.to_str().expect("the path is text")
}

/// All files below a folder, sorted.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let below = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => vec![path],
    };
    let mut files: Vec<PathBuf> = entries.flat_map(|entry| below(entry.path())).collect();
    files.sort();
    files
}

/// Options with which an archiver stores and checks without delay.
pub const QUICK: [&str; 6] = [
    "--interval",
    "100ms",
    "--idle-interval",
    "100ms",
    "--check-every",
    "100ms",
];

/// Ends an archiver or a follower, and returns all that it has printed.
pub fn stop(command: Running) -> String {
    command.signal(rustix::process::Signal::TERM);
    command.finish().success()
}

/// Starts `eagledb archive run`, and waits until it has a first instant.
pub fn start_archiver(server: &Server, archive: &str, options: &[&str]) -> Running {
    let port = server.port().to_string();
    let command = ["archive", "run", archive, "-p", &port];
    let mut archiver = Running::start(&[&command, options].concat());
    archiver.wait_said("The archive begins at");
    archiver
}

/// Starts `eagledb standby follow`.
pub fn start_follower(standby: &Server, archive: &str, options: &[&str]) -> Running {
    let port = standby.port().to_string();
    Running::start(&[&["standby", "follow", archive, "-p", &port], options].concat())
}

/// Runs `eagledb standby promote`.
pub fn promote(standby: &Server, archive: &str, options: &[&str]) -> Finished {
    let port = standby.port().to_string();
    admin::run(&[&["standby", "promote", archive, "-p", &port], options].concat())
}

pub fn standby() -> Launch {
    Launch::eagledb().option("standby-mode", "yes")
}

/// Runs `eagledb restore --at`.
pub fn restore(target: &Server, archive: &str, at: &str, options: &[&str]) -> Finished {
    let port = target.port().to_string();
    admin::run(&[&["restore", archive, "-p", &port, "--at", at], options].concat())
}

/// Waits until the archive has all that was written so far. Returns an instant that has it, and that has passed.
#[track_caller]
pub fn wait_archived(client: &mut Client) -> u64 {
    wait_instant(client, "archive_latest_instant_ms")
}

/// The same for a standby.
#[track_caller]
pub fn wait_applied(client: &mut Client) -> u64 {
    wait_instant(client, "standby_latest_instant_ms")
}

#[track_caller]
fn wait_instant(client: &mut Client, field: &str) -> u64 {
    let asked_ms = now_ms();
    wait_for(field, 2 * LONG, || {
        let instant_ms = client.info_number("archive", field)? as u64;
        (instant_ms > asked_ms).then_some(instant_ms)
    })
}

/// Each key's digest and expiry, by database and name; and the functions and the indexes.
pub type Facts = BTreeMap<String, Vec<Reply>>;

/// Reads these primaries. The keys in which a standby keeps its position are left out.
pub fn facts(primaries: impl IntoIterator<Item = Client>) -> Facts {
    let mut facts = Facts::new();
    for mut client in primaries {
        client
            .call(&["CLIENT", "ROUTING", "REDIRECT"])
            .assert_no_error();
        let keyspace = client.call(&["INFO", "keyspace"]).text();
        let lines = keyspace.lines();
        for (db, _) in lines.filter_map(|line| line.strip_prefix("db")?.split_once(':')) {
            client.call(&["SELECT", db]).assert_ok();
            let keys = client.call(&["KEYS", "*"]);
            let keys = keys.items().iter().filter_map(Reply::bytes);
            let keys: Vec<&[u8]> = keys
                .filter(|key| !key.starts_with(b"eagledb-standby:"))
                .collect();
            for keys in keys.chunks(KEYS_AT_ONCE) {
                let questions = keys.iter().flat_map(|key| {
                    let digest: Vec<&[u8]> = vec![b"DEBUG", b"DIGEST-VALUE", key];
                    [digest, vec![b"PEXPIRETIME", key]]
                });
                let answers = client.pipeline(&questions.collect::<Vec<_>>());
                for (key, answers) in keys.iter().zip(answers.chunks(2)) {
                    assert_eq!(answers[0].error().or(answers[1].error()), None);
                    facts.insert(format!("{db} {}", key.escape_ascii()), answers.to_vec());
                }
            }
        }
        client.call(&["SELECT", "0"]).assert_no_error();
        for library in client.call(&["FUNCTION", "LIST", "WITHCODE"]).items() {
            let fields = library.items();
            let code = fields.last().cloned().into_iter().collect();
            facts.insert(format!("library {}", fields[1].text()), code);
        }
        for index in client.call(&["FT._LIST"]).items() {
            facts.insert(format!("index {}", index.text()), Vec::new());
        }
    }
    facts
}

#[track_caller]
pub fn assert_same(expected: &Facts, found: &Facts) {
    let names = expected.keys().chain(found.keys());
    let differences: Vec<String> = names
        .filter(|name| expected.get(*name) != found.get(*name))
        .map(|name| {
            format!(
                "{name}: {:?}, not {:?}",
                found.get(name),
                expected.get(name)
            )
        })
        .collect();
    let shown = &differences[..differences.len().min(10)];
    assert!(shown.is_empty(), "{} differ: {shown:#?}", differences.len());
}
