//! Parses the arguments of SORT.

use crate::command::request::args::Args;
use crate::command::request::context::Context;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::permission::may_follow_patterns;
use crate::command::request::scan::slot_of_pattern;
use crate::command::service::sentinel::Service;
use eagle_core::store::key_slot;
use std::ops::Range;

/// What to sort by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By<'a> {
    /// The element itself.
    Element,
    /// The value that the pattern gives for each element.
    Pattern(&'a [u8]),
    /// Do not sort: keep the stored order. Requested by a pattern without a `*`, as in `BY nosort`.
    Nothing,
}

#[derive(Debug)]
pub(super) struct Options<'a> {
    pub(super) by: By<'a>,
    pub(super) descending: bool,
    pub(super) alpha: bool,
    limit: (i64, i64),
    pub(super) get: Vec<&'a [u8]>,
    pub(super) store: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    /// Parses the key and the options after it.
    pub(super) fn parse(
        cx: &Context<'_>,
        mut args: Args<'a>,
        may_store: bool,
    ) -> Result<(&'a [u8], Options<'a>), CommandError> {
        let argv = args.argv();
        let key = args.word()?;
        let mut options = Options {
            by: By::Element,
            descending: false,
            alpha: false,
            limit: (0, -1),
            get: Vec::new(),
            store: None,
        };
        let may_look_up = |option: &str, pattern: &[u8]| {
            // In a cluster, BY and GET patterns may refer to keys in other slots, so they must be checked. Skip the check if a primary has
            // already run the request, or if this shard has all slots because it serves Sentinel clients.
            let has_slots = cx.is_clustered()
                && cx.session.namespace().is_none()
                && !cx.origin().has_run_before()
                && Service::of(cx.node).is_err();
            let reason = if has_slots && !cx.config.dialect().sorts_by_patterns_of_one_slot {
                "in Cluster mode."
            } else if has_slots
                && pattern != b"#"
                && slot_of_pattern(pattern) != Some(key_slot(key))
            {
                "in Cluster mode when keys formed by the pattern may be in different slots."
            } else if !may_follow_patterns(cx, argv) {
                "due to insufficient ACL permissions."
            } else {
                return Ok(());
            };
            let text = format!("ERR {option} option of SORT denied {reason}");
            Err(CommandError::owned(text))
        };
        while !args.is_empty() {
            let left = args.len();
            if args.accept("ASC") {
                options.descending = false;
            } else if args.accept("DESC") {
                options.descending = true;
            } else if args.accept("ALPHA") {
                options.alpha = true;
            } else if left > 2 && args.accept("LIMIT") {
                options.limit = (args.integer()?, args.integer()?);
            } else if left > 1 && may_store && args.accept("STORE") {
                options.store = Some(args.word()?);
            } else if left > 1 && args.accept("BY") {
                let pattern = args.word()?;
                if !pattern.contains(&b'*') {
                    options.by = By::Nothing;
                    continue;
                }
                may_look_up("BY", pattern)?;
                // After `BY nosort`, a later pattern is ignored.
                if options.by != By::Nothing {
                    options.by = By::Pattern(pattern);
                }
            } else if left > 1 && args.accept("GET") {
                let pattern = args.word()?;
                may_look_up("GET", pattern)?;
                options.get.push(pattern);
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok((key, options))
    }

    /// Returns the range of the `len` elements that LIMIT selects.
    pub(super) fn range(&self, len: usize) -> Range<usize> {
        let (start, count) = self.limit;
        let bounded = |value: i64| usize::try_from(value).unwrap_or(usize::MAX).min(len);
        let start = bounded(start.max(0));
        let count = if count < 0 { len } else { bounded(count) };
        start..(start + count).min(len)
    }
}
