//! The command table as plain data. A test generates the manual's page of commands from it.

use crate::command::{Entry, table};

/// A command, or a subcommand.
pub struct CommandRow {
    /// In lower case, with `|` before the name of a subcommand.
    pub name: &'static str,
    pub group: &'static str,
    pub syntax: &'static str,
    pub arity: i64,
    pub flags: Vec<&'static str>,
    pub since: &'static str,
    pub is_deprecated: bool,
    pub is_internal: bool,
}

/// All commands. A container is listed only if it also runs without a subcommand.
pub fn commands() -> Vec<CommandRow> {
    let can_run = |entry: &&Entry| entry.subcommands.is_empty() || entry.command.accepts(1);
    table().entries().iter().filter(can_run).map(row).collect()
}

fn row(entry: &'static Entry) -> CommandRow {
    let docs = &entry.command.docs;
    CommandRow {
        name: &entry.full_name,
        group: docs.group,
        syntax: docs.syntax,
        arity: entry.command.arity.into(),
        flags: entry.command.flags.names().collect(),
        since: docs.since,
        is_deprecated: !docs.deprecated.0.is_empty(),
        is_internal: docs.is_internal,
    }
}
