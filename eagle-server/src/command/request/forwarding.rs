//! What proxy mode (`cluster-routing proxy`) does with each command. A field of the command's row says it, or it
//! follows from the rest of the row.
//!
//! The test at the end of this file writes `eagle-server/docs/forwarding.md` from here and from the table. Another test
//! checks a running cluster against it.

use super::spec::{Command, Flags};

/// How the replies to the parts of a command become its reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Merge {
    /// `MGET`: all elements, in the order of the keys.
    Elements,
    /// The sum of the counts.
    Sum,
    /// `+OK`, if all parts reply that.
    Ok,
}

/// How the replies of all nodes to a command about the whole keyspace become one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gather {
    /// Like the replies to the parts of a command.
    Merged(Merge),
    /// One list with the elements of all lists.
    Keys,
    /// One of the keys that the nodes have drawn.
    Draw,
    /// The nodes are asked one after the other.
    Scan,
    /// `INFO keyspace`: the numbers of all nodes.
    Keyspace,
    /// One list with every name once.
    Names,
    /// One list of names and sums.
    Counts,
    /// The sum, of nodes that may have clients but no keys.
    Patterns,
    /// The first one: all nodes reply the same.
    First,
}

/// Where a blocking command has its timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timeout {
    /// The last argument, in seconds.
    Last,
    /// The first argument after the name, in seconds.
    First,
    /// The argument at this position, in seconds.
    At(u8),
    /// The argument after the first BLOCK, in milliseconds. Without BLOCK the command does not wait.
    Block,
}

/// What proxy mode does with a command for keys of other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Forwarding {
    /// It has no keys, and always runs on this node.
    Here,
    /// As `Here`. If it subscribes to keyspace events, this node also listens at the others.
    Events { are_patterns: bool },
    /// As `Here`. It changes scripts or functions: in a namespace, and for functions at a replica, it does so in all shards.
    Library,
    /// It is about the whole keyspace: all nodes are asked.
    Whole(Gather),
    /// It tells of keys or clients, wherever they are: all nodes are asked. In transactions and scripts it is as `Here`.
    Tally(Gather),
    /// It is about the client's earlier writes (WAIT): the nodes that took them are asked.
    Confirm,
    /// It ends a slow script, at whichever node that runs.
    Kill,
    /// It has no keys, and uses neither the connection nor the node. So it may be part of a transaction at another
    /// node.
    Anywhere,
    /// It goes to the node that serves its slot.
    Owner,
    /// As `Owner`; if its keys have several slots, it is split. `words` arguments belong to each key, which is the
    /// first of them.
    Split { words: usize, merge: Merge },
    /// As `Owner`, but on a connection of its own, as it may block for long.
    Wait(Timeout),
    /// As `Owner`, but on a connection of its own, and it may take as long as its own arguments say.
    Errand,
    /// It runs a script, which may call any command. It goes to the owner.
    Script,
    /// It starts, ends or guards a transaction, which runs where its keys are.
    Transaction,
    /// This node subscribes at the owner for its clients.
    Listen,
    /// It ends what [`Forwarding::Listen`] began.
    Unlisten,
    /// It is redirected even in proxy mode, as nodes send it to each other.
    Redirect,
}

impl Command {
    /// What proxy mode does with this command.
    pub fn forwarding(&self) -> Forwarding {
        if let Some(forwarding) = self.forwarding {
            forwarding
        } else if self.keys.is_empty() && self.find_keys.is_none() {
            Forwarding::Here
        } else if self.flags.has(Flags::ASKING) {
            Forwarding::Redirect
        } else if self.runs_script() {
            Forwarding::Script
        } else {
            Forwarding::Owner
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::request::spec::Traits;
    use crate::command::request::table::{Entry, table};
    use std::fmt::Write;

    /// The text of the document for each kind, in its order.
    const KINDS: &[(&str, &str)] = &[
        (
            "owner",
            "The command goes to the owner over the pooled connections, and the reply is passed on unchanged. Keys of \
             several slots must all be on one node, or the command gets `CROSSSLOT`.",
        ),
        (
            "split",
            "Like `owner`. If the keys have several slots and are not all on this node, the command is split by slot, \
             and the replies are merged. It is then not atomic: if one part fails, its error is the reply, and the \
             other parts have taken effect.",
        ),
        (
            "wait",
            "The command goes to the owner on a dedicated connection while it blocks. It ends when it is served or \
             times out, by CLIENT UNBLOCK on this node, when the client disconnects, or when the owner fails \
             (`CLUSTERDOWN`). If the slot moves, it blocks on the new owner for the remaining time; `$` and `+` then \
             mean the end of the stream or time series at that moment. XREAD, XREADGROUP and TS.READ without BLOCK are \
             like `owner`.",
        ),
        (
            "errand",
            "The command goes to the owner on a dedicated connection, and may take its own timeout plus \
             `cluster-proxy-timeout`.",
        ),
        (
            "script",
            "The script goes to the owner of its keys. If it declares no keys, it runs on this node, and restarts on \
             the owner of the first key that it uses and this node does not serve. A script that this node knows is \
             loaded on the owner before its EVALSHA. For functions, see Differences from one Redis. \
             Users with any restriction must exist on the owner, which applies their rules there to the script.",
        ),
        (
            "transaction",
            "This node queues the commands. EXEC runs the queue on this node, or sends it whole to the owner; see \
             Transactions.",
        ),
        (
            "listen",
            "This node subscribes on the owner, once for all its clients, and passes the messages on. The channels \
             may have several slots. If a slot moves, this node subscribes on the new owner. If that is unreachable \
             for `cluster-proxy-timeout`, the client gets the `sunsubscribe` message that Redis 7.0.15 sends when a \
             slot moves.",
        ),
        (
            "unlisten",
            "The command ends subscriptions of this client, and is not forwarded. This node unsubscribes on the owner \
             once no client is left.",
        ),
        (
            "redirect",
            "The reply is MOVED or ASK, even in proxy mode, because nodes send this command to each other.",
        ),
        (
            "anywhere",
            "The command has no keys. It runs on this node, or on the node that runs its transaction.",
        ),
        (
            "whole",
            "The command covers all keys. It goes to every node that serves slots, and the replies are merged. If one \
             node fails, its error is the reply. SCAN cursors are valid on every node; as with any cluster client, a \
             scan may miss keys whose slots move or whose primary is replaced meanwhile. Not allowed in transactions \
             and scripts.",
        ),
        (
            "tally",
            "The command counts or lists something across the cluster. It goes to every node, and the replies are \
             merged. For INFO, this applies only to `INFO keyspace`. In a transaction it is like `here`.",
        ),
        (
            "search",
            "The command applies to the whole cluster in both routing modes; see [Search in a cluster](search-cluster.md).",
        ),
        (
            "confirm",
            "The command goes to the nodes that took the client's writes, and the reply is the lowest number of \
             replicas among them. In a transaction it is like `here`.",
        ),
        (
            "kill",
            "The command stops a slow script on this node if there is one. Otherwise it goes to all other nodes, and \
             succeeds if one of them stops a script.",
        ),
        (
            "here",
            "The command has no keys. It runs on this node and applies only to this node. Not allowed in a \
             transaction on another node.",
        ),
    ];

    fn word(entry: &Entry) -> &'static str {
        match entry.command.forwarding() {
            _ if entry.is(Traits::SEARCHES) => "search",
            Forwarding::Here | Forwarding::Events { .. } | Forwarding::Library => "here",
            Forwarding::Whole(_) => "whole",
            Forwarding::Tally(_) => "tally",
            Forwarding::Confirm => "confirm",
            Forwarding::Kill => "kill",
            Forwarding::Anywhere => "anywhere",
            Forwarding::Owner => "owner",
            Forwarding::Split { .. } => "split",
            Forwarding::Wait(_) => "wait",
            Forwarding::Errand => "errand",
            Forwarding::Script => "script",
            Forwarding::Transaction => "transaction",
            Forwarding::Listen => "listen",
            Forwarding::Unlisten => "unlisten",
            Forwarding::Redirect => "redirect",
        }
    }

    const BEGIN: &str = "<!-- The part from here on is written from the command table: EAGLEDB_WRITE=1 cargo test --workspace --lib forwarding -->\n";

    fn tables() -> String {
        let mut text = BEGIN.to_owned();
        text.push_str("\n## Kinds\n\n| kind | what happens in proxy mode |\n|---|---|\n");
        for (kind, meaning) in KINDS {
            writeln!(text, "| {kind} | {meaning} |").unwrap();
        }
        text.push_str("\n## Commands\n\n| kind | commands |\n|---|---|\n");
        let mut rows: Vec<(&str, &str)> = table()
            .entries()
            .iter()
            .filter(|entry| entry.subcommands.is_empty() && !entry.full_name.starts_with("trial"))
            .map(|entry| (entry.full_name.as_str(), word(entry)))
            .collect();
        rows.sort_unstable();
        for (kind, _) in KINDS {
            let names = rows.iter().filter(|row| row.1 == *kind);
            let names = Vec::from_iter(names.map(|row| format!("`{}`", row.0.replace('|', " "))));
            let names = match *kind {
                "owner" => "all commands with keys that are not listed below",
                "here" => "all others",
                _ => &names.join(", "),
            };
            writeln!(text, "| {kind} | {names} |").unwrap();
        }
        text
    }

    #[test]
    fn the_document_says_what_the_table_says() {
        let page = eagledb_tests::pages::Page("forwarding.md");
        let found = page.text();
        let (prose, _) = found
            .split_once(BEGIN)
            .expect("the mark of the written part");
        let due = format!("{prose}{}", tables());
        if std::env::var_os("EAGLEDB_WRITE").is_some() {
            std::fs::write(page.path(), &due).unwrap();
        } else {
            assert!(
                found == due,
                "forwarding.md is out of date: EAGLEDB_WRITE=1 cargo test --workspace --lib forwarding"
            );
        }
    }

    fn has_keys(entry: &Entry) -> bool {
        !entry.command.keys.is_empty() || entry.command.find_keys.is_some()
    }

    #[test]
    fn every_row_fits_its_kind() {
        for entry in table().entries() {
            let (name, command) = (entry.full_name.as_str(), entry.command);
            let kind = command.forwarding();
            let is_keyless = matches!(
                kind,
                Forwarding::Here
                    | Forwarding::Events { .. }
                    | Forwarding::Library
                    | Forwarding::Whole(_)
                    | Forwarding::Tally(_)
                    | Forwarding::Confirm
                    | Forwarding::Kill
                    | Forwarding::Anywhere
                    | Forwarding::Transaction
            );
            assert_eq!(
                is_keyless && name != "watch",
                !has_keys(entry),
                "{name}: {kind:?}"
            );
            assert_eq!(
                matches!(kind, Forwarding::Wait(_)),
                has_keys(entry) && entry.has(Flags::BLOCKING),
                "{name}: what waits must not hold up the pooled connections"
            );
            assert_eq!(kind == Forwarding::Script, command.runs_script(), "{name}");
            if let Forwarding::Split { words, .. } = kind {
                let expected = match name {
                    "mset" => 2,
                    "json.mset" | "ts.madd" => 3,
                    _ => 1,
                };
                assert_eq!(words, expected);
            }
        }
    }
}
