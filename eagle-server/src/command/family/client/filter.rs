//! The filters of CLIENT LIST and CLIENT KILL.
//!
//! A client must pass all of them. Most have a form with `NOT-`, which is a filter of its own. If a filter is given
//! twice, the last one counts.

use crate::command::request::args::Args;
use crate::command::request::client_line::{capabilities, flags};
use crate::command::request::context::Context;
use crate::command::request::errors::{self, CommandError, one_line};
use crate::session::{ClientFilter, ClientInfo, ClientKind};
use eagle_base::clock::steady_s;
use eagle_core::text::integer::parse_i64;
use hashbrown::HashSet;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The names of the filters, and whether each has a form with `NOT-`.
const KEYWORDS: [(&str, bool); 15] = [
    ("ID", true),
    ("TYPE", true),
    ("ADDR", true),
    ("LADDR", true),
    ("USER", true),
    ("SKIPME", false),
    ("MAXAGE", false),
    ("IDLE", false),
    ("FLAGS", true),
    ("NAME", true),
    ("LIB-NAME", true),
    ("LIB-VER", true),
    ("DB", true),
    ("CAPA", true),
    ("IP", true),
];

/// The flags that may be asked for. No client has some of them here.
const FLAG_LETTERS: &[u8] = b"OSMPxbtRBdcuAUreTIiEN";

/// The name of a filter, as a request has it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Keyword {
    name: &'static str,
    is_negated: bool,
}

impl Keyword {
    fn parse(word: &[u8]) -> Option<Keyword> {
        let (word, is_negated) = match word.split_at_checked("NOT-".len()) {
            Some((start, rest)) if start.eq_ignore_ascii_case(b"NOT-") => (rest, true),
            _ => (word, false),
        };
        let mut known = KEYWORDS
            .iter()
            .filter(|(_, may_negate)| *may_negate || !is_negated);
        let (name, _) = known.find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()))?;
        Some(Keyword { name, is_negated })
    }

    fn spelled(self) -> String {
        format!("{}{}", if self.is_negated { "NOT-" } else { "" }, self.name)
    }
}

/// Whether `word` names a filter that CLIENT LIST of Redis does not have.
pub(super) fn is_later_keyword(word: &[u8]) -> bool {
    Keyword::parse(word)
        .is_some_and(|found| found.is_negated || !matches!(found.name, "ID" | "TYPE"))
}

/// What a filter asks of a client.
enum Condition {
    Ids(HashSet<u64>),
    Like(ClientFilter),
    /// It connected in this second of Unix time, or before.
    ConnectedBy(i64),
    /// Its last request came in this second of Unix time, or before.
    ActiveBy(i64),
    /// It has all of these letters.
    Flags(String),
    Capabilities(String),
    Name(String),
    Library(String),
    LibraryVersion(String),
    Database(usize),
    Ip(String),
}

impl Condition {
    fn holds_for(&self, client: &ClientInfo) -> bool {
        let has_all = |own: &str, wanted: &str| wanted.chars().all(|letter| own.contains(letter));
        // A name that is not set is not the empty name.
        let is_named = |own: String, wanted: &str| !own.is_empty() && own == wanted;
        let second = |unix_ms: u64| (unix_ms / 1000) as i64;
        match self {
            Condition::Ids(ids) => ids.contains(&client.id),
            Condition::Like(filter) => filter.matches(client),
            Condition::ConnectedBy(latest) => second(client.connected_at_ms) <= *latest,
            Condition::ActiveBy(latest) => second(client.last_active_ms()) <= *latest,
            Condition::Flags(wanted) => has_all(&flags(client), wanted),
            Condition::Capabilities(wanted) => has_all(capabilities(client), wanted),
            Condition::Name(name) => is_named(client.name(), name),
            Condition::Library(name) => is_named(client.library().0, name),
            Condition::LibraryVersion(version) => is_named(client.library().1, version),
            Condition::Database(db) => usize::from(client.db()) == *db,
            Condition::Ip(ip) => {
                let host = client
                    .addr
                    .rsplit_once(':')
                    .map(|(host, _)| host.trim_matches(['[', ']']));
                !client.unix_socket && host == Some(ip.as_str())
            }
        }
    }

    /// Reads the value of a filter other than ID.
    fn parse(cx: &Context<'_>, keyword: Keyword, value: &[u8]) -> Result<Condition, CommandError> {
        let mut like = ClientFilter::default();
        let ago = |name| Ok::<_, CommandError>(steady_s() as i64 - parse_seconds(name, value)?);
        match keyword.name {
            "TYPE" => like.kind = Some(parse_kind(value)?),
            "ADDR" => like.addr = Some(one_line(value)),
            "LADDR" => like.laddr = Some(one_line(value)),
            "USER" => {
                let unknown = || CommandError::quoting(&[b"ERR No such user '", value, b"'"]);
                like.user = Some(cx.node.clients.acl.find(value).ok_or_else(unknown)?);
            }
            "SKIPME" if value.eq_ignore_ascii_case(b"yes") => {
                like.except = Some(cx.session.info.id)
            }
            "SKIPME" if value.eq_ignore_ascii_case(b"no") => {}
            "MAXAGE" => return ago("maxage").map(Condition::ConnectedBy),
            "IDLE" => return ago("idle").map(Condition::ActiveBy),
            "FLAGS" => return parse_letters(keyword, FLAG_LETTERS, value).map(Condition::Flags),
            "CAPA" => return parse_letters(keyword, b"r", value).map(Condition::Capabilities),
            "NAME" => return Ok(Condition::Name(one_line(value))),
            "LIB-NAME" => return Ok(Condition::Library(one_line(value))),
            "LIB-VER" => return Ok(Condition::LibraryVersion(one_line(value))),
            "DB" => {
                return parse_database(keyword, cx.config.databases(), value)
                    .map(Condition::Database);
            }
            "IP" => return Ok(Condition::Ip(one_line(value))),
            _ => return Err(errors::SYNTAX),
        }
        Ok(Condition::Like(like))
    }
}

/// The filters of one request.
#[derive(Default)]
pub(super) struct Filter(BTreeMap<Keyword, Condition>);

impl Filter {
    pub(super) fn of_list(cx: &Context<'_>, args: Args<'_>) -> Result<Filter, CommandError> {
        Filter::default().read(cx, args, true)
    }

    /// Unless SKIPME says otherwise, the client that asks does not pass.
    pub(super) fn of_kill(cx: &Context<'_>, args: Args<'_>) -> Result<Filter, CommandError> {
        let others = ClientFilter {
            except: Some(cx.session.info.id),
            ..ClientFilter::default()
        };
        Filter::only("SKIPME", others).read(cx, args, cx.config.dialect().client_ids_add_up)
    }

    /// The old form of CLIENT KILL.
    pub(super) fn of_address(address: &[u8]) -> Filter {
        let addr = Some(one_line(address));
        Filter::only(
            "ADDR",
            ClientFilter {
                addr,
                ..ClientFilter::default()
            },
        )
    }

    fn only(name: &'static str, like: ClientFilter) -> Filter {
        let keyword = Keyword {
            name,
            is_negated: false,
        };
        Filter(BTreeMap::from([(keyword, Condition::Like(like))]))
    }

    /// The clients that pass, in the order of their ids. Some may have disconnected unnoticed.
    pub(super) fn select(&self, cx: &Context<'_>) -> Vec<Arc<ClientInfo>> {
        let conditions = self.0.iter();
        let conditions: Vec<(bool, &Condition)> = conditions
            .map(|(keyword, condition)| (keyword.is_negated, condition))
            .collect();
        let passes = |client: &ClientInfo| {
            let mut conditions = conditions.iter();
            conditions.all(|(is_negated, condition)| condition.holds_for(client) != *is_negated)
        };
        let clients = &cx.node.clients.registry;
        let ids = conditions.iter().find_map(|condition| match condition {
            (false, Condition::Ids(ids)) => Some(ids),
            _ => None,
        });
        let Some(ids) = ids else {
            return clients.all_if(passes);
        };
        let mut ids: Vec<u64> = ids.iter().copied().collect();
        ids.sort_unstable();
        let mut named = clients.find_all(&ids);
        named.retain(|client| passes(client));
        named
    }

    fn read(
        mut self,
        cx: &Context<'_>,
        mut args: Args<'_>,
        ids_add_up: bool,
    ) -> Result<Filter, CommandError> {
        while !args.is_empty() {
            let keyword = Keyword::parse(args.word()?).ok_or(errors::SYNTAX)?;
            let condition = match keyword.name {
                "ID" if ids_add_up || keyword.is_negated => {
                    let mut ids = match self.0.remove(&keyword) {
                        Some(Condition::Ids(ids)) => ids,
                        _ => HashSet::new(),
                    };
                    while args.peek().and_then(parse_i64).is_some() {
                        ids.insert(parse_id(args.word()?)?);
                    }
                    Condition::Ids(ids)
                }
                "ID" => Condition::Ids(HashSet::from_iter([parse_id(args.word()?)?])),
                _ => Condition::parse(cx, keyword, args.word()?)?,
            };
            self.0.insert(keyword, condition);
        }
        Ok(self)
    }
}

pub(super) fn parse_kind(word: &[u8]) -> Result<ClientKind, CommandError> {
    ClientKind::parse(word)
        .ok_or_else(|| CommandError::quoting(&[b"ERR Unknown client type '", word, b"'"]))
}

fn parse_id(word: &[u8]) -> Result<u64, CommandError> {
    let id = parse_i64(word).filter(|id| *id > 0).map(|id| id as u64);
    id.ok_or(CommandError::new("ERR client-id should be greater than 0"))
}

fn parse_seconds(name: &str, word: &[u8]) -> Result<i64, CommandError> {
    let fault = match parse_i64(word) {
        Some(seconds @ 1..) => return Ok(seconds),
        Some(_) => "should be greater than 0",
        None => "is not an integer or out of range",
    };
    Err(CommandError::owned(format!("ERR {name} {fault}")))
}

/// Each of the letters in `word` once, if all are `known`.
fn parse_letters(keyword: Keyword, known: &[u8], word: &[u8]) -> Result<String, CommandError> {
    if word.iter().all(|letter| known.contains(letter)) {
        let wanted = known.iter().filter(|letter| word.contains(letter));
        return Ok(wanted.map(|letter| char::from(*letter)).collect());
    }
    let what = keyword.name.to_ascii_lowercase();
    let which = if keyword.is_negated {
        keyword.spelled()
    } else {
        "provided".to_owned()
    };
    let text = format!("ERR Unknown {what} found in the {which} filter: ");
    Err(CommandError::quoting(&[text.as_bytes(), word]))
}

fn parse_database(keyword: Keyword, databases: usize, word: &[u8]) -> Result<usize, CommandError> {
    let fault = match parse_i64(word).and_then(|db| i32::try_from(db).ok()) {
        Some(db @ 0..) if (db as usize) < databases => return Ok(db as usize),
        Some(_) => format!("number should be between 0 and {}", databases - 1),
        None => "is not an integer or out of range".to_owned(),
    };
    Err(CommandError::owned(format!(
        "ERR {} {fault}",
        keyword.spelled()
    )))
}
