//! DEBUG: settings and reports for test suites. Refused unless `enable-debug-command` allows it.
//!
//! The subcommands here do what their names say, or do nothing because EagleDB does not have what they are about.
//! Other subcommands of Redis are unknown here, so that a test notices.

mod bus;
mod digest;
mod ignored;
mod populate;
mod protocol;
mod reload;
mod restart;

use super::config::rewrite_file;
use super::dump;
use super::generic::refcount;
use crate::command::notify::clock::idle_s;
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError, subcommand_syntax};
use crate::command::request::spec::{Command, Docs, Family, Flags, Scope, Traits};
use eagle_base::config::special::os_error_text;
use eagle_base::propagation::request;

use eagle_core::store::DATABASES_MAX;
use eagle_core::text::memory_size::parse_memory_size;
use eagle_core::text::{double, integer};
use populate::Population;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub const FAMILY: Family = Family {
    name: "debug",
    commands: &[&DEBUG],
};

/// DEBUG subcommand [argument ...]
const DEBUG: Command = Command::new(
    "debug",
    -2,
    debug,
    Docs::new(
        "server",
        "1.0.0",
        "Inspect or disturb the server, for tests",
    )
    .complexity("Each subcommand has its own cost")
    .internal(),
)
.flags(&[
    Flags::ADMIN,
    Flags::NOSCRIPT,
    Flags::LOADING,
    Flags::STALE,
    Flags::PROTECTED,
])
// Any key may be read, and a digest must see all keys at the same instant.
.scope(Scope::All)
.is(Traits::DEBUGS)
.is(Traits::OF_SERVER);

/// The first argument is the subcommand's name.
type SubcommandHandler = fn(&mut Context<'_>, &[&[u8]]) -> Outcome;

struct Subcommand {
    name: &'static str,
    /// The minimum and maximum number of words after the name.
    words: (usize, usize),
    run: SubcommandHandler,
    help: &'static [&'static str],
}

const fn subcommand(
    name: &'static str,
    words: (usize, usize),
    run: SubcommandHandler,
    help: &'static [&'static str],
) -> Subcommand {
    Subcommand {
        name,
        words,
        run,
        help,
    }
}

const MANY: usize = usize::MAX;

const SUBCOMMANDS: &[Subcommand] = &[
    subcommand(
        "AOF-FLUSH-SLEEP",
        (1, 1),
        aof_flush_sleep,
        &[
            "AOF-FLUSH-SLEEP <microsec>",
            "    Delay each write to the append-only file by this time.",
        ],
    ),
    subcommand(
        "CHANGE-REPL-ID",
        (0, 0),
        change_repl_id,
        &[
            "CHANGE-REPL-ID",
            "    Start a new replication history, for tests.",
            "    Replicas that reconnect then need a full synchronisation.",
        ],
    ),
    subcommand(
        "CONFIG-REWRITE-FORCE-ALL",
        (0, 0),
        rewrite_config,
        &[
            "CONFIG-REWRITE-FORCE-ALL",
            "    Save every directive in the configuration file,",
            "    even one that has its default.",
        ],
    ),
    subcommand(
        "DIGEST",
        (0, 0),
        digest,
        &[
            "DIGEST",
            "    Hash all data. Servers with equal data give equal hashes.",
        ],
    ),
    subcommand(
        "DIGEST-VALUE",
        (0, MANY),
        digest_value,
        &[
            "DIGEST-VALUE <key> [<key> ...]",
            "    Hash the value of each key.",
        ],
    ),
    subcommand(
        "ERROR",
        (1, 1),
        error,
        &[
            "ERROR <string>",
            "    Send <string> back as an error, to test clients.",
        ],
    ),
    subcommand(
        "LOADAOF",
        (0, 0),
        reload::load_append_only,
        &[
            "LOADAOF",
            "    Replace the data with what the append-only files hold.",
        ],
    ),
    subcommand(
        "LOG",
        (1, 1),
        log,
        &[
            "LOG <message>",
            "    Put a line with this text into the log.",
        ],
    ),
    subcommand(
        "OBJECT",
        (1, 2),
        object,
        &[
            "OBJECT <key> [FAST]",
            "    Describe how the key is stored. FAST leaves out the",
            "    serialized length, which takes long for a large value.",
        ],
    ),
    subcommand(
        "PAUSE-CRON",
        (1, 1),
        pause_cron,
        &["PAUSE-CRON <0|1>", "    Stop periodic work."],
    ),
    subcommand(
        "POPULATE",
        (1, 3),
        populate,
        &[
            "POPULATE <count> [<prefix>] [<size>]",
            "    Fill the database with <count> strings, named <prefix>:0 and upwards, of <size>",
            "    bytes each. The default prefix is 'key'. The owners of slots are not checked.",
        ],
    ),
    subcommand(
        "PROTOCOL",
        (1, 1),
        |cx, words| protocol::reply(cx, words[1]),
        &[
            "PROTOCOL <type>",
            "    Send a sample of one kind of reply, to test clients. The kinds are array,",
            "    attrib, bignum, double, false, integer, map, null, push, set, string, true",
            "    and verbatim.",
        ],
    ),
    subcommand(
        "QUICKLIST-PACKED-THRESHOLD",
        (1, 1),
        quicklist_packed_threshold,
        &[
            "QUICKLIST-PACKED-THRESHOLD <size>",
            "    In snapshots and payloads, a list element of this size or more gets a node",
            "    to itself. 0 means 1 GB, as at the start. The limit is 4 GB.",
        ],
    ),
    subcommand(
        "RELOAD",
        (0, MANY),
        reload::reload,
        &[
            "RELOAD [option ...]",
            "    Write a snapshot, empty the databases, and load the snapshot.",
            "    * MERGE: a key of the file replaces an existing one.",
            "    * NOFLUSH: keep the existing keys. Without MERGE, it is an error",
            "      if the file has one of them.",
            "    * NOSAVE: write nothing, and use the file that is there.",
        ],
    ),
    subcommand(
        "REPLICATE",
        (1, MANY),
        replicate,
        &[
            "REPLICATE <command>",
            "    Send a request to the replicas, and do not run it here.",
        ],
    ),
    subcommand(
        "RESTART",
        (0, 1),
        restart::restart,
        &[
            "RESTART [<milliseconds>]",
            "    Rewrite the configuration file, and after the delay start again from it. Nothing",
            "    is saved first, as with kill -9.",
        ],
    ),
    subcommand(
        "SET-ACTIVE-EXPIRE",
        (1, 1),
        set_active_expire,
        &[
            "SET-ACTIVE-EXPIRE <0|1>",
            "    With 0, an expired key stays until a request finds it.",
            "    With 1, background work removes it.",
        ],
    ),
    subcommand(
        "SET-DISABLE-DENY-SCRIPTS",
        (1, 1),
        set_disable_deny_scripts,
        &[
            "SET-DISABLE-DENY-SCRIPTS <0|1>",
            "    Setting it to 1 lets scripts call the commands that are not for scripts.",
        ],
    ),
    subcommand(
        "SET-SKIP-CHECKSUM-VALIDATION",
        (1, 1),
        set_skip_checksum_validation,
        &[
            "SET-SKIP-CHECKSUM-VALIDATION <0|1>",
            "    Setting it to 1 lets RESTORE take payloads with a wrong checksum.",
        ],
    ),
    subcommand(
        "SLEEP",
        (1, 1),
        sleep,
        &[
            "SLEEP <seconds>",
            "    Stall the server and its cluster bus for this time, which may have a fraction.",
        ],
    ),
    subcommand(
        "SLOTMIGRATION",
        (2, 2),
        slot_migration,
        &[
            "SLOTMIGRATION (PREVENT-PAUSE|PREVENT-FAILOVER) <0|1>",
            "    Stop migrations before their source pauses writers, or before their target takes the slots.",
        ],
    ),
    subcommand(
        "STEP-CLOCK",
        (1, 1),
        step_clock,
        &[
            "STEP-CLOCK <milliseconds>",
            "    Move the wall clock of this process, as if the machine's clock were set.",
        ],
    ),
    subcommand(
        "STORED-BYTES",
        (1, 1),
        stored_bytes,
        &[
            "STORED-BYTES <key>",
            "    Like MEMORY USAGE, but after compression.",
        ],
    ),
];

fn subcommands() -> impl Iterator<Item = &'static Subcommand> {
    [SUBCOMMANDS, bus::SUBCOMMANDS, ignored::SUBCOMMANDS]
        .into_iter()
        .flatten()
}

fn debug(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let word = args.word()?;
    let words = args.rest();
    if words.is_empty() && word.eq_ignore_ascii_case(b"help") {
        let lines: Vec<&str> = subcommands().flat_map(|row| row.help).copied().collect();
        return cx.reply_help(&lines);
    }
    let row = subcommands().find(|row| {
        word.eq_ignore_ascii_case(row.name.as_bytes())
            && (row.words.0..=row.words.1).contains(&words.len())
    });
    match row {
        Some(row) => (row.run)(cx, &args.argv()[1..]),
        None => Err(refusal(word)),
    }
}

fn refusal(word: &[u8]) -> CommandError {
    subcommand_syntax("DEBUG", word)
}

/// Whether a switch is turned on. A word that is not a number turns it off, as in Redis.
fn is_on(word: &[u8]) -> bool {
    integer::parse_i64(word).is_some_and(|number| number != 0)
}

fn set_switch(cx: &mut Context<'_>, switch: &AtomicBool, on: bool) -> Outcome {
    switch.store(on, Ordering::Relaxed);
    cx.reply_ok()
}

fn set_active_expire(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let node = cx.node;
    set_switch(cx, &node.process.debug.active_expire, is_on(words[1]))
}

fn set_disable_deny_scripts(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let node = cx.node;
    set_switch(cx, &node.scripts.unrestricted, is_on(words[1]))
}

fn set_skip_checksum_validation(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let node = cx.node;
    set_switch(cx, &node.process.debug.forged_payloads, is_on(words[1]))
}

fn slot_migration(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let node = cx.node;
    let jobs = &node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)?.jobs;
    match &words[1].to_ascii_lowercase()[..] {
        b"prevent-pause" => set_switch(cx, &jobs.prevents_pause, is_on(words[2])),
        b"prevent-failover" => set_switch(cx, &jobs.prevents_failover, is_on(words[2])),
        _ => Err(errors::SYNTAX),
    }
}

fn pause_cron(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let node = cx.node;
    set_switch(cx, &node.process.debug.cron_paused, is_on(words[1]))
}

fn step_clock(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let step_ms = integer::parse_i64(words[1]).and_then(|ms| i32::try_from(ms).ok());
    eagle_base::clock::step_wall_clock(step_ms.ok_or(errors::NOT_INTEGER)?.into());
    cx.reply_ok()
}

fn stored_bytes(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let entry = cx.view.find(cx.db(), words[1]);
    match entry.and_then(|entry| super::memory::key_bytes(&cx.view, cx.db(), &entry)) {
        Some(bytes) => cx.reply_integer(bytes as i64),
        None => cx.reply_null(),
    }
}

fn aof_flush_sleep(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let delay_us = integer::parse_i64(words[1]).unwrap_or(0).max(0) as u64;
    let delay = &cx.node.files.append_log.write_delay_us;
    delay.store(delay_us, Ordering::Relaxed);
    cx.reply_ok()
}

/// Sleeps with all slots locked and all other threads stopped.
fn sleep(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let seconds = double::parse_f64(words[1]).unwrap_or(0.0).max(0.0);
    let duration = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
    cx.node.process.debug.sleep.run(duration);
    cx.reply_ok()
}

fn rewrite_config(cx: &mut Context<'_>, _: &[&[u8]]) -> Outcome {
    match rewrite_file(cx, true) {
        Some(Ok(())) => cx.reply_ok(),
        outcome => {
            let text = outcome.map_or_else(
                || "No such file or directory".to_owned(),
                |failed| failed.map_or_else(|error| os_error_text(&error), |()| String::new()),
            );
            Err(CommandError::owned(format!(
                "ERR CONFIG-REWRITE-FORCE-ALL failed: {text}"
            )))
        }
    }
}

fn change_repl_id(cx: &mut Context<'_>, _: &[&[u8]]) -> Outcome {
    tracing::warn!("Changing replication IDs after receiving change-repl-id");
    cx.node
        .replication
        .history
        .renew(&cx.node.keyspace, &cx.node.keyspace.pin());
    cx.reply_ok()
}

fn log(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    tracing::warn!("DEBUG LOG: {}", errors::one_line(words[1]));
    cx.reply_ok()
}

fn error(_: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    Err(CommandError::owned(errors::one_line(words[1])))
}

fn digest(cx: &mut Context<'_>, _: &[&[u8]]) -> Outcome {
    let digest = digest::of_databases(&cx.view, 0..DATABASES_MAX as u8, cx.config.dialect())?;
    cx.out.simple(digest.to_string());
    Ok(Flow::Done)
}

fn digest_value(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    cx.out.array(words.len() - 1);
    for key in &words[1..] {
        let digest = digest::of_value(&cx.view, cx.session.db, key, cx.config.dialect())?;
        cx.out.simple(digest.to_string());
    }
    Ok(Flow::Done)
}

/// Details of a key, even if it has expired but is not deleted yet.
fn object(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    if (words.get(2)).is_some_and(|word| !word.eq_ignore_ascii_case(b"fast")) {
        return Err(refusal(words[0]));
    }
    let now_ms = cx.view.set_now_ms(0);
    let outcome = describe_object(cx, words);
    cx.view.set_now_ms(now_ms);
    outcome
}

fn describe_object(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    /// What a DUMP payload has besides the value: type, version and checksum.
    const FRAME_BYTES: usize = 1 + 2 + 8;
    let db = cx.db();
    let entry = cx.view.find(db, words[1]).ok_or(errors::NO_SUCH_KEY)?;
    let mut length = String::new();
    // The only option, FAST, leaves out the length.
    if words.len() == 2 {
        let payload = dump::payload(&cx.view, db, &entry, cx.compression())?;
        length = format!(" serializedlength:{}", payload.len() - FRAME_BYTES);
    }
    let idle_s = idle_s(entry.clock(), cx.now_ms);
    let text = format!(
        "Value at:{:p} refcount:{} encoding:{}{length} lru:{} lru_seconds_idle:{idle_s}",
        entry.key().as_ptr(),
        refcount(cx, words[1]).unwrap_or(1),
        super::encoding::name(cx, &entry),
        entry.clock(),
    );
    cx.out.simple(text);
    Ok(Flow::Done)
}

fn populate(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let number = |word: &[u8]| {
        parse_integer(word)
            .ok()
            .and_then(|number| u64::try_from(number).ok())
            .ok_or(errors::NOT_POSITIVE)
    };
    let value_bytes = words.get(3).map_or(Ok(0), |word| number(word))?;
    if value_bytes > cx.config.clients.proto_max_bulk_len {
        return Err(errors::STRING_TOO_LONG);
    }
    let population = Population {
        db: cx.db(),
        count: number(words[1])?,
        prefix: words.get(2).map_or(b"key".to_vec(), |word| word.to_vec()),
        value_bytes: value_bytes as usize,
    };
    let thread = cx.thread.clone();
    Ok(Flow::Later(Box::pin(population.run(thread))))
}

/// Adds a command to the replication stream without running it.
fn replicate(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    if !cx.node.replication.following.is_replica() {
        let mut command = Vec::new();
        request(&mut command, &words[1..]);
        cx.node.keyspace.append_apart(&command);
    }
    cx.reply_ok()
}

fn quicklist_packed_threshold(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    const BYTES_MAX: u64 = 4 << 30;
    const BYTES_DEFAULT: u64 = 1 << 30;
    match parse_memory_size(words[1]) {
        Some(bytes) if bytes <= BYTES_MAX => {
            let bytes = if bytes == 0 { BYTES_DEFAULT } else { bytes };
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            let settings = cx.node.keyspace.settings();
            settings
                .list_plain_bytes_min
                .store(bytes, Ordering::Relaxed);
            cx.reply_ok()
        }
        _ => Err(CommandError::new(
            "ERR argument must be a memory value bigger than 1 and smaller than 4gb",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_sorted_and_explained() {
        assert!(SUBCOMMANDS.is_sorted_by_key(|row| row.name));
        for row in subcommands() {
            assert!(row.help[0].starts_with(row.name), "{}", row.name);
        }
    }

    #[test]
    fn switches_are_numbers() {
        assert!(is_on(b"1") && is_on(b"-2"));
        assert!(!is_on(b"0") && !is_on(b"x"));
    }
}
