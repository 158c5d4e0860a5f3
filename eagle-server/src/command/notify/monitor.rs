//! The line that clients in MONITOR see of a command.

use crate::command::request::context::Context;
use crate::command::request::spec::{Categories, Flags};
use crate::command::request::table::Entry;
use bytes::Bytes;
use eagle_core::text::split_args::quote_into;
use smallvec::SmallVec;
use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

/// When MONITOR shows a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::command) enum Shown {
    /// Scripts: before the commands that they run.
    Before,
    /// All others: once they have run, when it is known which of their arguments are secret.
    After,
    /// Administrative commands, which are too dangerous to show.
    Never,
}

pub(in crate::command) fn shown(entry: &Entry) -> Shown {
    if entry.has(Flags::SKIP_MONITOR) && entry.command.family.has(Categories::SCRIPTING) {
        Shown::Before
    } else if entry.has(Flags::SKIP_MONITOR) || entry.has(Flags::ADMIN) {
        Shown::Never
    } else {
        Shown::After
    }
}

impl Context<'_> {
    /// Shows a command to the clients in MONITOR.
    pub(in crate::command) fn show(&self, argv: &[&[u8]]) {
        let line = Bytes::from(self.line(argv));
        let node = self.node;
        node.clients
            .monitors
            .for_each(|client| node.send(client, line.clone()));
    }

    fn line(&self, argv: &[&[u8]]) -> Vec<u8> {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let (info, db) = (&self.session.info, self.session.db);
        let mut line = Vec::with_capacity(64);
        let from = if self.session.in_script {
            "lua".to_owned()
        } else if info.unix_socket {
            format!("unix:{}", self.config.network.unixsocket)
        } else {
            info.addr.clone()
        };
        let (s, us) = (now.as_secs(), now.subsec_micros());
        write!(line, "+{s}.{us:06} [{db} {from}] ").expect("a vector takes all bytes");
        let mut secrets: SmallVec<usize, 2> = self.session.redacted().into();
        secrets.sort_unstable();
        for (position, word) in argv.iter().enumerate() {
            if position > 0 {
                line.push(b' ');
            }
            if secrets.binary_search(&position).is_ok() {
                quote_into(b"(redacted)", &mut line);
            } else {
                quote_into(word, &mut line);
            }
        }
        line.extend_from_slice(b"\r\n");
        line
    }
}
