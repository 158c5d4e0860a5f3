//! Obstacles: parts of a primary's snapshot or stream that this server does not support. These are data of modules,
//! commands of later versions, and databases with high numbers.
//!
//! Skipping an obstacle would give a replica that looks healthy but has different data. Reconnecting every second would
//! make the primary write one snapshot after the other. So the link stays down, and the log and the health report say
//! why:
//!
//! | where the obstacle is | what the replica has | when it reconnects |
//! |---|---|---|
//! | in the stream | all before it, and nothing of its transaction | when the operator says so |
//! | in a snapshot | what a failed synchronisation leaves | after a pause that doubles each time |

use crate::command::request::args::parse_integer;
use crate::command::request::table::{Lookup, table};
use crate::command::source::failure;
use crate::repl::tells_of_slots;
use eagle_base::config::Config;
use eagle_rdb::cursor::Cursor;
use eagle_rdb::{DecodeError, dump};
use std::time::Duration;

/// The longest pause between two snapshots that cannot be loaded.
const REST_MAX: Duration = Duration::from_secs(3600);

/// The commands that frame the stream. A primary may send them whatever `rename-command` says here.
const FRAME: [&str; 5] = ["multi", "exec", "select", "ping", "replconf"];

/// At most this many bytes of a name are shown.
const NAME_BYTES_MAX: usize = 40;

/// Names the command, database or module type in a primary's request that this server does not support, if any.
pub(super) fn in_request(argv: &[&[u8]], config: &Config) -> Option<String> {
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let shown = |word: &[u8]| {
        word[..word.len().min(NAME_BYTES_MAX)]
            .escape_ascii()
            .to_string()
    };
    let found = match table().lookup(argv) {
        Lookup::Unknown if FRAME.iter().any(|name| is(argv[0], name)) => {
            table().lookup_written(argv)
        }
        found => found,
    };
    match (found, argv) {
        (Lookup::Unknown, _) if !failure::loses_data(argv) => None,
        (Lookup::Unknown, [name, ..]) => Some(format!("the command '{}'", shown(name))),
        (Lookup::UnknownSubcommand(_), [name, sub, ..]) if !tells_of_slots(argv) => {
            Some(format!("the command '{} {}'", shown(name), shown(sub)))
        }
        (_, [name, db]) if is(name, "select") => {
            let db = usize::try_from(parse_integer(db).ok()?).ok()?;
            (db >= config.databases()).then(|| format!("the database {db}"))
        }
        (_, [name, _, _, payload, ..]) if is(name, "restore") || is(name, "restore-asking") => {
            match dump::read_kind(&mut Cursor::new(payload)) {
                Err(error @ DecodeError::Module(_)) if dump::module_value_in(payload).is_none() => {
                    Some(error.to_string())
                }
                _ => dump::unsupported_data(payload).map(str::to_owned),
            }
        }
        _ => None,
    }
}

/// `cause` for the health report, which needs no login. An unknown command may be a known one under a secret name, by the
/// primary's `rename-command`. So only subcommands and the commands of modules, which have a dot, keep their names.
pub(super) fn without_secrets(cause: &str) -> String {
    let parts = cause.split_once("the command '");
    match parts.and_then(|(before, rest)| Some((before, rest.rsplit_once('\'')?))) {
        Some((before, (name, after))) if !name.contains(['.', ' ']) => {
            format!("{before}a command that the log names{after}")
        }
        _ => cause.to_owned(),
    }
}

/// The pause after so many snapshots in a row that could not be loaded, or that were followed by a write that failed.
pub(super) fn rest(snapshots: u32) -> Duration {
    Duration::from_millis(500 << snapshots.min(16)).min(REST_MAX)
}
