//! The commands that the audit log has, and which of their arguments it shows.

use crate::audit::{self, Kind};
use crate::command::request::Request;
use crate::command::request::context::Context;
use crate::command::request::table::table;
use crate::session::Origin;
use eagle_base::config::{directive, discreet};
use eagle_core::resp::Mark;
use std::sync::LazyLock;

#[derive(Clone, Copy)]
enum Shown {
    /// All arguments before an `AUTH`.
    Arguments,
    /// The name of a user or a role, and its rules without passwords.
    Rules,
    /// The names of the directives that are set.
    Directives,
    /// The same after `SET` or `UNSET`.
    SharedDirectives,
}

const AUDITED: &[(Kind, Shown, &str)] = &[
    (
        Kind::Users,
        Shown::Rules,
        "acl|setuser acl|setrole acl|deluser",
    ),
    (
        Kind::Users,
        Shown::Arguments,
        "acl|delrole acl|load acl|save",
    ),
    (
        Kind::Settings,
        Shown::Directives,
        "config|set config|rewrite",
    ),
    (Kind::Settings, Shown::SharedDirectives, "cluster|shared"),
    (
        Kind::Flush,
        Shown::Arguments,
        "flushall flushdb swapdb sflush trimslots cluster|flushslot",
    ),
    (
        Kind::Topology,
        Shown::Arguments,
        "replicaof slaveof failover cluster|meet cluster|forget cluster|replicate cluster|failover cluster|reset cluster|addslots \
         cluster|addslotsrange cluster|delslots cluster|delslotsrange cluster|flushslots cluster|setslot cluster|bumpepoch \
         cluster|set-config-epoch cluster|migration cluster|migrateslots cluster|cancelslotmigrations cluster|admit-foreign",
    ),
];

/// The row of [`AUDITED`] for each command of the table.
static BY_ID: LazyLock<Vec<Option<(Kind, Shown)>>> = LazyLock::new(|| {
    let row = |name: &str| {
        AUDITED
            .iter()
            .find(|(.., names)| names.split(' ').any(|it| it == name))
    };
    let rows = table().entries().iter().map(|entry| row(&entry.full_name));
    rows.map(|row| row.map(|(kind, shown, _)| (*kind, *shown)))
        .collect()
});

impl Context<'_> {
    /// Records a command that has run, if it is one for the audit log. Its reply starts at `reply_at`.
    pub(super) fn audit(&self, request: &Request<'_>, reply_at: Mark) {
        let entry = request.entry;
        let Some((kind, shown)) = BY_ID[entry.id].filter(|_| self.origin() != Origin::File) else {
            return;
        };
        let arguments = &request.argv[entry.name_words()..];
        let only_reports = |word: &&[u8]| {
            word.eq_ignore_ascii_case(b"status") || word.eq_ignore_ascii_case(b"list")
        };
        if kind != Kind::Users && arguments.first().is_some_and(only_reports) {
            return;
        }
        let has_failed = self.out.since(reply_at).starts_with(b"-");
        let target = match shown {
            Shown::Directives => directives(arguments, 2),
            // Any argument of a command that has failed may be a misplaced password.
            _ if has_failed => Vec::new(),
            Shown::SharedDirectives if arguments[0].eq_ignore_ascii_case(b"set") => {
                [b"set ", &directives(&arguments[1..], 2)[..]].concat()
            }
            Shown::SharedDirectives => [b"unset ", &directives(&arguments[1..], 1)[..]].concat(),
            Shown::Rules => rules(arguments),
            Shown::Arguments => {
                let mut parts = arguments
                    .split(|word| word.eq_ignore_ascii_case(b"auth") && kind == Kind::Topology);
                parts.next().unwrap_or_default().join(&b' ')
            }
        };
        let is_client = self.origin().is_client();
        audit::record(&audit::Entry {
            kind,
            user: if is_client {
                self.session.user.name()
            } else {
                b""
            },
            address: &self.session.info.addr,
            action: &entry.full_name,
            outcome: match (has_failed, is_client) {
                (true, _) => "failed",
                (false, true) => "ok",
                (false, false) => "replicated",
            },
            target: &target,
        });
    }
}

/// The known directives among every `step`th of `words`.
fn directives(words: &[&[u8]], step: usize) -> Vec<u8> {
    let known = words
        .iter()
        .step_by(step)
        .filter_map(|name| directive::find(name));
    Vec::from_iter(known.map(|it| it.name))
        .join(" ")
        .into_bytes()
}

fn rules(words: &[&[u8]]) -> Vec<u8> {
    let shown = words.iter().map(|word| match word {
        [mark @ (b'>' | b'<' | b'#' | b'!'), ..] => {
            [&[*mark], discreet::HIDDEN.as_bytes()].concat()
        }
        _ => word.to_vec(),
    });
    Vec::from_iter(shown).join(&b' ')
}
