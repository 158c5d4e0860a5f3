//! The arguments of XREAD and XREADGROUP.

use super::{id, no_key_or_group};
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::blocking;
use crate::command::request::context::Context;
use crate::command::request::errors::{self, CommandError};
use eagle_base::config::dialect::Differences;
use eagle_core::store::{StreamId, StreamRef};

const GROUP_OF_XREAD: CommandError = CommandError::new(
    "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.",
);
const NOACK_OF_XREAD: CommandError = CommandError::new(
    "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.",
);
const NO_GROUP_OPTION: CommandError = CommandError::new("ERR Missing GROUP option for XREADGROUP");
const LAST_OF_GROUP: CommandError = CommandError::new(
    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
     specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.",
);
const NEW_OF_XREAD: CommandError = CommandError::new(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
);
const LAST_ENTRY_OF_GROUP: CommandError = CommandError::new(
    "ERR The + ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
     specifying a proper ID, or use the > ID to get new messages. The + ID would just return an empty result set.",
);
const CLAIM_OF_XREAD: CommandError = CommandError::new(
    "ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.",
);
const IDLE_NOT_INTEGER: CommandError =
    CommandError::new("ERR min-idle-time is not an integer or out of range");
const IDLE_NEGATIVE: CommandError =
    CommandError::new("ERR min-idle-time must be a positive integer");
const MAXCOUNT_RANGE: CommandError = CommandError::new("ERR MAXCOUNT must be a positive integer");
const MAXSIZE_RANGE: CommandError = CommandError::new("ERR MAXSIZE must be a positive integer");
const MAXCOUNT_BELOW_COUNT: CommandError =
    CommandError::new("ERR MAXCOUNT must be greater than or equal to COUNT");

/// On whose behalf a group is read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Consumer<'k> {
    pub(super) group: &'k [u8],
    pub(super) name: &'k [u8],
    pub(super) no_ack: bool,
    /// CLAIM: pending entries come first that have waited for so many milliseconds.
    pub(super) min_idle: Option<i64>,
}

/// How much a reply may have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Limits {
    /// COUNT: entries of each stream.
    pub(super) each: Option<usize>,
    /// MAXCOUNT: entries of all streams.
    pub(super) entries: Option<usize>,
    /// MAXSIZE: bytes after which no further entry begins.
    pub(super) bytes: Option<usize>,
}

/// Where the reading of a stream begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// Behind this ID; for a consumer, among its own pending entries.
    After(StreamId),
    /// `+`: at the last entry.
    LastEntry,
    /// `>`: behind what the group has been given.
    Undelivered,
}

/// What decides how a request is read, besides its words.
#[derive(Clone, Copy)]
pub(super) struct Caller {
    pub(super) is_group: bool,
    pub(super) in_script: bool,
    pub(super) now_ms: u64,
    pub(super) dialect: &'static Differences,
}

/// What an XREAD or XREADGROUP asks for.
#[derive(Debug)]
pub(super) struct ReadRequest<'k> {
    pub(super) consumer: Option<Consumer<'k>>,
    pub(super) limits: Limits,
    /// Until when to wait for something, if at all.
    pub(super) block: Option<Option<u64>>,
    pub(super) keys: &'k [&'k [u8]],
    ids: &'k [&'k [u8]],
}

impl<'k> ReadRequest<'k> {
    pub(super) fn parse(
        mut args: Args<'k>,
        caller: Caller,
    ) -> Result<ReadRequest<'k>, CommandError> {
        let (mut group, mut no_ack, mut min_idle, mut block) = (None, false, None, None);
        let mut limits = Limits::default();
        let of_groups = |error| if caller.is_group { Ok(()) } else { Err(error) };
        loop {
            let more = args.len().saturating_sub(1);
            if more > 0 && args.accept("block") {
                if caller.in_script && !caller.dialect.scripts_call_blocking {
                    return Err(CommandError::quoting(&[
                        b"ERR ",
                        args.argv()[0],
                        b" command is not allowed with BLOCK option from scripts",
                    ]));
                }
                block = Some(blocking::milliseconds(args.word()?, caller.now_ms)?);
            } else if more > 0 && args.accept("count") {
                let count = usize::try_from(args.integer()?).ok();
                limits.each = count.filter(|count| *count > 0);
            } else if more > 0 && args.accept("maxcount") {
                limits.entries = Some(args.integer_in(1..=i64::MAX, MAXCOUNT_RANGE)? as usize);
            } else if more > 0 && args.accept("maxsize") {
                limits.bytes = Some(args.integer_in(1..=i64::MAX, MAXSIZE_RANGE)? as usize);
            } else if more > 0 && args.accept("claim") {
                of_groups(CLAIM_OF_XREAD)?;
                min_idle = match parse_integer(args.word()?) {
                    Ok(idle @ 0..) => Some(idle),
                    Ok(_) => return Err(IDLE_NEGATIVE),
                    Err(_) => return Err(IDLE_NOT_INTEGER),
                };
            } else if more > 0 && args.accept("streams") {
                break;
            } else if more > 1 && args.accept("group") {
                of_groups(GROUP_OF_XREAD)?;
                group = Some((args.word()?, args.word()?));
            } else if args.accept("noack") {
                of_groups(NOACK_OF_XREAD)?;
                no_ack = true;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        let words = args.rest();
        if !words.len().is_multiple_of(2) {
            return Err(unbalanced(caller));
        }
        if caller.is_group && group.is_none() {
            return Err(NO_GROUP_OPTION);
        }
        if limits.entries.is_some() && limits.entries < limits.each {
            return Err(MAXCOUNT_BELOW_COUNT);
        }
        let (keys, ids) = words.split_at(words.len() / 2);
        Ok(ReadRequest {
            consumer: group.map(|(group, name)| Consumer {
                group,
                name,
                no_ack,
                min_idle,
            }),
            limits,
            block,
            keys,
            ids,
        })
    }

    /// The stream at one of the keys. It is an error if a consumer's group is not there.
    pub(super) fn stream<'a>(
        &self,
        cx: &Context<'a>,
        key: &[u8],
    ) -> Result<Option<StreamRef<'a>>, CommandError> {
        let stream = cx.noted(cx.view.stream(cx.db(), key))?;
        if let Some(consumer) = &self.consumer
            && stream.is_none_or(|stream| stream.group(consumer.group).is_none())
        {
            let tail = " in XREADGROUP with GROUP option";
            return Err(no_key_or_group(key, consumer.group, tail));
        }
        Ok(stream)
    }

    /// Where the reading of each stream begins.
    pub(super) fn starts(&self, cx: &Context<'_>) -> Result<Vec<Start>, CommandError> {
        let is_group = self.consumer.is_some();
        let explains = cx.config.dialect().explains_last_entry_to_groups;
        let mut starts = Vec::with_capacity(self.ids.len());
        for (key, id) in self.keys.iter().zip(self.ids) {
            let stream = self.stream(cx, key)?;
            starts.push(match *id {
                b"$" if is_group => return Err(LAST_OF_GROUP),
                b"$" => Start::After(stream.map_or(StreamId::MIN, |stream| stream.last_id())),
                b"+" if !is_group => Start::LastEntry,
                b"+" if explains => return Err(LAST_ENTRY_OF_GROUP),
                b">" if !is_group => return Err(NEW_OF_XREAD),
                b">" => Start::Undelivered,
                id => match id::strict(id, 0)? {
                    // As in Redis, the last ID there is stands for `>`.
                    StreamId::MAX if is_group => Start::Undelivered,
                    id => Start::After(id),
                },
            });
        }
        Ok(starts)
    }
}

fn unbalanced(caller: Caller) -> CommandError {
    let (name, taken) = caller.dialect.unbalanced_streams[usize::from(caller.is_group)];
    CommandError::owned(format!(
        "ERR Unbalanced {name} list of streams: for each stream key an {taken} must be specified."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_base::config::dialect::Dialect;

    #[test]
    fn mistakes_are_refused() {
        let caller = |is_group| Caller {
            is_group,
            in_script: false,
            now_ms: 1,
            dialect: Dialect::Redis70.differences(),
        };
        for (line, is_group, error) in [
            ("streams a", false, unbalanced(caller(false))),
            ("group g c streams a 0", false, GROUP_OF_XREAD),
            ("noack streams a 0", false, NOACK_OF_XREAD),
            ("streams a 0", true, NO_GROUP_OPTION),
            ("count x streams a 0", false, errors::NOT_INTEGER),
            ("what streams a 0", false, errors::SYNTAX),
            ("count 1", false, errors::SYNTAX),
            ("streams", false, errors::SYNTAX),
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let parsed = ReadRequest::parse(Args::new(&words, 0), caller(is_group));
            assert_eq!(parsed.err(), Some(error), "{line}");
        }
    }
}
