//! Parses the options of XADD and XTRIM.

use super::id::{self, NewId};
use super::idempotent::Idempotence;
use super::references::References;
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::errors::{self, CommandError};
use eagle_core::store::{Trim, TrimTo};

const BOTH: CommandError = CommandError::new(
    "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
);
const NEGATIVE_LEN: CommandError = CommandError::new("ERR The MAXLEN argument must be >= 0.");
const NEGATIVE_LIMIT: CommandError = CommandError::new("ERR The LIMIT argument must be >= 0.");
const LIMIT_ALONE: CommandError = CommandError::new(
    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
);
const NO_STRATEGY: CommandError =
    CommandError::new("ERR syntax error, XTRIM must be called with a trimming strategy");
const LIMIT_EXACT: CommandError =
    CommandError::new("ERR syntax error, LIMIT cannot be used without the special ~ option");
const IDEMPOTENT_WITH_ID: CommandError =
    CommandError::new("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");

/// The parsed options of XADD or XTRIM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TrimOptions<'a> {
    pub(super) idempotence: Option<Idempotence<'a>>,
    pub(super) no_make: bool,
    pub(super) trim: Option<Trim>,
    /// KEEPREF, DELREF or ACKED, if one was given.
    pub(super) references: Option<References>,
    /// The position of the bound among the arguments. The argument before it may be `~`: then only whole nodes are
    /// removed.
    pub(super) bound_at: usize,
    /// For XADD: the ID, and its position among the arguments.
    pub(super) id: NewId,
    pub(super) id_at: usize,
}

impl<'a> TrimOptions<'a> {
    /// Parses the options after the key.
    ///
    /// - `adds`: the command is XADD, so stop after the ID.
    /// - `node_entries_max`: the maximum entries per node, 0 for no maximum. Without LIMIT, the limit for `~` follows
    ///   from it.
    /// - `is_obeyed`: the command comes from this node's primary, which has already applied the limit.
    pub(super) fn parse(
        args: &mut Args<'a>,
        adds: bool,
        node_entries_max: u64,
        is_obeyed: bool,
    ) -> Result<TrimOptions<'a>, CommandError> {
        let mut options = TrimOptions {
            idempotence: None,
            no_make: false,
            trim: None,
            references: None,
            bound_at: 0,
            id: NewId::Auto,
            id_at: 0,
        };
        let mut limit = None;
        while let Some(word) = args.peek() {
            let more = args.len() - 1;
            if adds && word == b"*" {
                options.id_at = args.position();
                args.word()?;
                break;
            } else if more > 0 && args.accept("maxlen") {
                let (approximate, bound) = options.bound(args)?;
                let len = parse_integer(bound)?;
                let len = u64::try_from(len).map_err(|_| NEGATIVE_LEN)?;
                options.set(TrimTo::Len(len), approximate);
            } else if more > 0 && args.accept("minid") {
                let (approximate, bound) = options.bound(args)?;
                options.set(TrimTo::From(id::strict(bound, 0)?), approximate);
            } else if more > 0 && args.accept("limit") {
                limit = Some(u64::try_from(args.integer()?).map_err(|_| NEGATIVE_LIMIT)?);
            } else if options.references.is_none()
                && let Some(references) = References::accept(args)
            {
                options.references = Some(references);
            } else if adds && args.accept("nomkstream") {
                options.no_make = true;
            } else if adds && Idempotence::accept(args, &mut options.idempotence)? {
                continue;
            } else if adds {
                options.id_at = args.position();
                options.id = NewId::parse(args.word()?)?;
                if options.idempotence.is_some() && !is_obeyed {
                    return Err(IDEMPOTENT_WITH_ID);
                }
                break;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        let Some(trim) = &mut options.trim else {
            return match limit {
                Some(1..) => Err(LIMIT_ALONE),
                _ if !adds => Err(NO_STRATEGY),
                _ if limit.is_some() && !is_obeyed => Err(LIMIT_EXACT),
                _ => Ok(options),
            };
        };
        if !is_obeyed {
            trim.limit = match limit {
                Some(_) if !trim.approximate => return Err(LIMIT_EXACT),
                Some(limit) => limit,
                None if trim.approximate => limit_of(node_entries_max),
                None => 0,
            };
        }
        Ok(options)
    }

    /// Parses `[=|~] bound`. Returns whether `~` was given, and the bound.
    fn bound(&mut self, args: &mut Args<'a>) -> Result<(bool, &'a [u8]), CommandError> {
        if self.trim.is_some() {
            return Err(BOTH);
        }
        let sign = args.peek().filter(|_| args.len() > 1);
        let approximate = sign == Some(b"~");
        if approximate || sign == Some(b"=") {
            args.word()?;
        }
        self.bound_at = args.position();
        Ok((approximate, args.word()?))
    }

    fn set(&mut self, to: TrimTo, approximate: bool) {
        self.trim = Some(Trim {
            to,
            approximate,
            limit: 0,
        });
    }
}

/// The default limit for `~`: as many entries as 100 full nodes have.
fn limit_of(node_entries_max: u64) -> u64 {
    match 100u64.wrapping_mul(node_entries_max) as i64 {
        ..=0 => 10_000,
        limit => (limit as u64).min(1_000_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_core::store::StreamId;

    fn parse(line: &str, adds: bool) -> Result<TrimOptions<'_>, CommandError> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        TrimOptions::parse(&mut Args::new(words.leak(), 0), adds, 100, false)
    }

    #[test]
    fn options_are_read_up_to_the_id() {
        let options = parse("maxlen ~ 5 limit 7 nomkstream 3-* f v", true).unwrap();
        let trim = Trim {
            to: TrimTo::Len(5),
            approximate: true,
            limit: 7,
        };
        assert_eq!((options.trim, options.bound_at), (Some(trim), 2));
        assert_eq!((options.id, options.id_at), (NewId::AutoSeq(3), 6));
        assert!(options.no_make);
        let trim = parse("MINID = 5-1", false).unwrap().trim.unwrap();
        assert_eq!(trim.to, TrimTo::From(StreamId::new(5, 1)));
        assert_eq!((trim.approximate, trim.limit), (false, 0));
        assert_eq!(
            parse("maxlen ~ 5", false).unwrap().trim.unwrap().limit,
            10_000
        );
    }

    #[test]
    fn what_does_not_go_together_is_refused() {
        for (line, adds, error) in [
            ("maxlen 1 minid 1", false, BOTH),
            ("maxlen -1", false, NEGATIVE_LEN),
            ("maxlen ~ 1 limit -1", false, NEGATIVE_LIMIT),
            ("limit 1 * f v", true, LIMIT_ALONE),
            ("limit 0", false, NO_STRATEGY),
            ("maxlen 1 limit 0", false, LIMIT_EXACT),
            ("maxlen 1 what", false, errors::SYNTAX),
            ("maxlen", false, errors::SYNTAX),
        ] {
            assert_eq!(parse(line, adds), Err(error), "{line}");
        }
    }
}
