//! The rights with which a query has read its rows.

use crate::command::request::context::Context;
use crate::command::request::permission::{catalogue, request_of};
use eagle_acl::{AccessRequest, DatabaseUse, Identity};
use smallvec::SmallVec;
use std::sync::Arc;

#[derive(Clone)]
pub(in crate::command) struct Grant {
    user: Arc<Identity>,
    command: usize,
    /// The names of the command and of the index. Rules see no further words of a query.
    words: [Vec<u8>; 2],
    databases: SmallVec<[DatabaseUse; 2]>,
    /// The patterns of the keys that the query could read; `None` for all keys.
    patterns: Option<Vec<Vec<u8>>>,
}

impl Grant {
    pub fn new(cx: &Context<'_>, argv: &[&[u8]], patterns: Option<Vec<Vec<u8>>>) -> Grant {
        let request = request_of(cx.session, &cx.config, cx.entry, argv);
        Grant {
            user: cx.session.user.clone(),
            command: request.command,
            words: [argv[0].to_vec(), argv[1].to_vec()],
            databases: request.databases,
            patterns,
        }
    }

    /// Whether the user still exists, and may run the query with all of its patterns.
    pub fn holds(&self) -> bool {
        if self.user.is_unrestricted() {
            return true;
        }
        let request = AccessRequest {
            command: self.command,
            argv: &[&self.words[0], &self.words[1]],
            keys: SmallVec::new(),
            channels: SmallVec::new(),
            databases: self.databases.clone(),
        };
        let present = eagle_acl::key_patterns(&self.user.user(), catalogue(), &request, false);
        !self.user.is_gone()
            && present.is_none_or(|present| {
                let former = self.patterns.as_ref();
                former.is_some_and(|former| former.iter().all(|pattern| present.contains(pattern)))
            })
    }
}
