//! Generated scripts that compute something in Lua must get the same replies from EagleDB and from redis-server
//! 7.0.15: results, and the text of every error with its position.
//!
//! `EAGLEDB_DIFF_SECONDS` asks for a longer run; `EAGLEDB_SEED` repeats one of its rounds.

use std::collections::BTreeMap;

use eagledb_tests::differential::{LuaScript, Scripts};
use eagledb_tests::{Client, Launch, Reply, Seeds, number_from_env};

/// Scripts of one seed.
const ROUND: usize = 2000;
/// Rounds of a short run.
const ROUNDS: u64 = 3;
/// Differences shown.
const SHOWN_MAX: usize = 12;

#[test]
fn generated_scripts_do_the_same() {
    let rounds = number_from_env("EAGLEDB_SEED").map_or(ROUNDS, |_| 1);
    // One for each kind of script and reply.
    let mut differences = BTreeMap::new();
    let (mut results, mut errors) = (0, 0);
    for seed in Seeds::new("EAGLEDB_DIFF_SECONDS", "EAGLEDB_SEED", 1, rounds) {
        // Start new servers, because scripts can change settings of cjson permanently.
        let (ours, theirs) = (Launch::eagledb().start(), Launch::redis().start());
        let (mut ours, mut theirs) = (ours.client(), theirs.client());
        let mut scripts = Scripts::new(seed);
        for script in (0..ROUND).map(|_| scripts.script()) {
            let [here, there] = [&mut ours, &mut theirs].map(|client| run(client, &script));
            if here != there {
                let kind = format!("{:.40} {there:.30}", script.body);
                differences.entry(kind).or_insert(format!(
                    "seed {seed}: {script:?}\n  ours   {here}\n  theirs {there}"
                ));
            } else if there.starts_with("error ") {
                errors += 1;
            } else {
                results += 1;
            }
        }
        if differences.len() >= SHOWN_MAX {
            break;
        }
    }
    println!("{results} scripts had the same result, and {errors} the same error");
    let shown: Vec<_> = differences.into_values().take(SHOWN_MAX).collect();
    assert!(shown.is_empty(), "{}", shown.join("\n"));
    assert!(
        results * 4 >= results + errors,
        "too few scripts have run to their end"
    );
}

/// The reply to a script, without parts that differ between servers.
fn run(client: &mut Client, script: &LuaScript) -> String {
    match client.try_call(&script.command()) {
        Ok(reply) => comparable(script, &reply),
        Err(error) => panic!("{error} instead of a reply to {script:?}"),
    }
}

/// A reply without addresses, and without the positions of errors inside coroutines.
fn comparable(script: &LuaScript, reply: &Reply) -> String {
    let mut text = match reply {
        Reply::Bulk(bytes) => bytes.escape_ascii().to_string(),
        Reply::Error(bytes) => format!("error {}", bytes.escape_ascii()),
        other => format!("{other:?}"),
    };
    replace_each(&mut text, "0x", "(address)", |c| c.is_ascii_hexdigit());
    // Later versions have added it to cjson.
    text = text.replace(r#"\"decode_array_with_array_mt\"=function: (address),"#, "");
    if script.is_in_coroutine() {
        replace_each(&mut text, "user_script:", "", |c| {
            c.is_ascii_digit() || c == ':' || c == ' '
        });
    }
    text
}

/// Replaces each `mark` and the characters after it that belong to it.
fn replace_each(text: &mut String, mark: &str, by: &str, belongs: fn(char) -> bool) {
    let mut parts = text.split(mark);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        replaced.push_str(by);
        replaced.push_str(part.trim_start_matches(belongs));
    }
    *text = replaced;
}
