//! The commands. Each takes the document of its key, and returns a reply and the change to store.

mod arrays;
mod editor;
mod get;
mod inspect;
mod scalars;
mod set;

pub use arrays::{arrappend, arrinsert, arrpop, arrtrim};
pub use eagle_protocol::Reply;
pub use get::{get, get_of_many, resp};
pub use inspect::{arrindex, arrlen, depth, fields, memory, objkeys, objlen, strlen, type_of};
pub use scalars::{clear, numincrby, nummultby, numpowby, strappend, toggle};
pub use set::{del, del_keeping_empty, merge, set, set_of_many};

use crate::document::Document;
use crate::path::{Match, Miss, Path, Selection, Selector};
use crate::requests::SET;
use crate::value::{Kind, UNSIGNED, Value};
use crate::{Changes, Error, Pieces, Request, Rules};
use eagle_core::text::integer::parse_i64;
use eagle_protocol::words::is;

/// A request for one key.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    pub rules: Rules,
    pub is_resp3: bool,
    /// The command's name, for errors.
    pub name: &'a str,
    /// The words after the key.
    pub args: &'a [&'a [u8]],
    /// `None` if the key does not exist.
    pub document: Option<&'a dyn Pieces>,
    /// Whether [`Done::instead`] is wanted.
    pub is_replicated: bool,
}

pub enum Change {
    None,
    /// Some pieces of the document.
    Edit(Changes),
    /// All pieces of a new document.
    Replace(Changes),
    RemoveKey,
}

/// The result of a command.
pub struct Done {
    pub reply: Reply,
    pub change: Change,
    /// The requests to replicate, if the two families might run the command itself differently.
    pub instead: Option<Vec<Request>>,
}

impl Done {
    /// Whether JSON.SET of the root is among the requests for replicas, or is the command itself.
    pub fn sets_root(&self) -> bool {
        let is_of_root = |(name, words): &Request| *name == SET && Path::is_root(&words[0]);
        matches!(self.change, Change::Replace(_)) || self.instead.iter().flatten().any(is_of_root)
    }
}

pub type Outcome = Result<Done, Error>;

const OK: Reply = Reply::Simple("OK");
const NO_PATH: &str = "NONEXISTENT JSON path does not exist";

trait Alone {
    /// The outcome of a command that changes nothing.
    fn alone(self) -> Outcome;
}

impl Alone for Reply {
    fn alone(self) -> Outcome {
        Ok(Done {
            reply: self,
            change: Change::None,
            instead: None,
        })
    }
}

impl<'a> Call<'a> {
    fn wrong_arity(&self) -> Error {
        let name = self.rules.name_in_arity_error(self.name);
        format!("ERR wrong number of arguments for '{name}' command").into()
    }

    /// Valkey refuses more arguments; Redis ignores them.
    fn at_most(&self, count: usize) -> Result<(), Error> {
        if self.args.len() > count && self.rules.refuses_extra_arguments() {
            Err(self.wrong_arity())
        } else {
            Ok(())
        }
    }

    fn word(&self, at: usize) -> Result<&'a [u8], Error> {
        self.args.get(at).copied().ok_or_else(|| self.wrong_arity())
    }

    fn integer(&self, at: usize) -> Result<i64, Error> {
        Ok(parse_i64(self.word(at)?).ok_or(self.rules.not_an_integer())?)
    }

    /// The first argument; by default the root, in the legacy syntax.
    fn path_text(&self) -> &'a [u8] {
        self.args.first().copied().unwrap_or(b".")
    }

    fn is_legacy(&self) -> bool {
        Path::is_legacy(self.path_text(), self.rules)
    }

    fn path(&self) -> Result<Path<'a>, Error> {
        Path::parse(self.path_text(), self.rules)
    }

    fn existing(&self) -> Result<Document<'a>, Error> {
        Ok(Document(self.document.ok_or(self.rules.no_key())?))
    }

    /// Valkey's error for a path that has ended early.
    fn check_miss(&self, found: &Selection<'_>, is_legacy: bool) -> Result<(), Error> {
        Err(match found.miss.filter(|_| self.rules.explains_misses()) {
            Some(Miss::NoArray) => "WRONGTYPE JSON element is not an array".into(),
            Some(Miss::OutOfBounds) => "OUTOFBOUNDARIES Array index is out of bounds".into(),
            Some(Miss::NoContainer) if is_legacy => "SYNTAXERR Invalid JSON path".into(),
            Some(Miss::NoContainer) => "ERR Invalid use of wildcard".into(),
            _ => return Ok(()),
        })
    }

    /// The values that a path selects, for reading.
    fn read<'p>(
        &self,
        selector: &mut Selector<'p>,
        path: &'p Path<'p>,
    ) -> Result<Vec<Match<'p>>, Error> {
        let found = selector.select(&path.steps)?;
        if path.is_legacy {
            self.check_miss(&found, true)?;
        }
        Ok(found.matches)
    }

    fn no_path(&self) -> Error {
        self.rules.no_path().into()
    }

    /// The error if a legacy path selects no value of a kind.
    fn none_of(&self, kind: Kind, matches: &[Match<'_>]) -> Error {
        let noun = match kind {
            Kind::Array => "an array",
            Kind::Object => "an object",
            Kind::String => "a string",
            Kind::Number => "a number",
            Kind::Boolean | Kind::Null => "a bool",
        };
        match (self.rules.explains_misses(), kind) {
            (false, Kind::Number) => "ERR Path does not exist or does not contains a number".into(),
            (false, _) => format!("ERR Path does not exist or not {noun}").into(),
            (true, _) if matches.is_empty() => NO_PATH.into(),
            (true, _) => format!("WRONGTYPE JSON element is not {noun}").into(),
        }
    }

    fn type_name(&self, value: Value<'_>) -> &'static str {
        match value.kind() {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Number if value.integer().is_some() => "integer",
            Kind::Number if value.tag == UNSIGNED && self.rules.unsigned_is_integer() => "integer",
            Kind::Number => "number",
            Kind::String => "string",
            Kind::Array => "array",
            Kind::Object => "object",
        }
    }

    /// Redis's error for a value of another type.
    fn expected(&self, wanted: &str) -> Error {
        format!("WRONGTYPE wrong type of path value - expected {wanted}").into()
    }
}
