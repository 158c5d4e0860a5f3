//! What a command gets and returns.

use eagle_core::resp::Writer;
use eagle_core::text::double::{DoubleForm, parse_f64};
use eagle_core::text::integer::parse_i64;
use eagle_protocol::Family;
pub(crate) use eagle_protocol::words::{after, is};
use std::ops::RangeInclusive;

use crate::draft::Draft;
use crate::{BYTES_MAX, Bytes, Defaults, Edit, Kind};

/// What a key holds.
#[derive(Clone, Copy)]
pub enum Found<'v> {
    Missing,
    /// A value that is no filter or sketch.
    Other,
    Sketch(Kind, &'v dyn Bytes),
}

/// The server in which a command runs.
pub trait Server {
    fn family(&self) -> Family;
    /// Whether the command comes from a primary or from an append-only file.
    fn is_following(&self) -> bool;
    fn doubles(&self) -> DoubleForm;
    /// The size of the pool, or `maxmemory`. No client may create a larger value, although its zeros would take no room.
    fn value_bytes_max(&self) -> u64;
    fn defaults(&self) -> Defaults;
    /// Random bytes.
    fn seed(&self) -> [u8; 32];
}

/// A command whose number of arguments fits its arity.
pub struct Call<'c, 'a> {
    /// The arguments after the key.
    pub args: &'a [&'a [u8]],
    pub found: Found<'c>,
    /// What the source keys of a merge hold. Empty unless the arguments have that many keys.
    pub sources: &'c [Found<'c>],
    pub out: &'c mut Writer,
    pub server: &'c dyn Server,
}

/// The change that a command makes to its key.
pub struct Change<'a> {
    pub kind: Kind,
    pub edit: Edit<'a>,
    /// Whether the command has added an item to a Bloom filter.
    pub adds_items: bool,
    pub replicated: Replicated,
}

/// The form of a command for replicas and append-only files, whose [`Defaults`] may differ. Another command is given by its name and its
/// arguments after the key.
pub enum Replicated {
    Unchanged,
    As(&'static str, Vec<Vec<u8>>),
    /// The command is unchanged, and this one runs before it.
    After(&'static str, Vec<Vec<u8>>),
}

impl Replicated {
    /// Makes this the form of the command, if that has changed its key.
    pub(crate) fn of(self, outcome: Outcome<'_>) -> Outcome<'_> {
        Ok(outcome?.map(|change| Change {
            replicated: self,
            ..change
        }))
    }
}

/// The words of a text as arguments.
pub(crate) fn arguments(text: &str) -> Vec<Vec<u8>> {
    text.split_whitespace().map(Vec::from).collect()
}

/// Why a command is refused. It then changes nothing, and the caller removes any part of its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    Arity,
    WrongType,
    Text(&'static str),
}

impl From<&'static str> for Error {
    fn from(text: &'static str) -> Error {
        Error::Text(text)
    }
}

pub type Outcome<'a> = Result<Option<Change<'a>>, Error>;

pub type Command = for<'c, 'a> fn(&mut Call<'c, 'a>) -> Outcome<'a>;

pub(crate) const NOT_FOUND: &str = "ERR not found";
pub(crate) const EXISTS: &str = "ERR item exists";

impl<'v> Found<'v> {
    /// The value, unless the key is missing.
    pub(crate) fn of(self, kind: Kind) -> Result<Option<&'v dyn Bytes>, Error> {
        match self {
            Found::Missing => Ok(None),
            Found::Sketch(held, value) if held == kind => Ok(Some(value)),
            _ => Err(Error::WrongType),
        }
    }

    /// The value. If the key is missing, the error has this text.
    pub(crate) fn must(self, kind: Kind, missing: &'static str) -> Result<&'v dyn Bytes, Error> {
        self.of(kind)?.ok_or(Error::Text(missing))
    }
}

impl Call<'_, '_> {
    /// Whether a value of this length may be created.
    pub(crate) fn has_room_for(&self, len: u64) -> bool {
        len <= BYTES_MAX && (self.server.is_following() || len <= self.server.value_bytes_max())
    }

    pub(crate) fn double(&mut self, number: f64) {
        let number = if number.is_nan() { f64::NAN } else { number };
        self.out
            .double_text(self.server.doubles().text(number).as_bytes());
    }

    /// Replies a name with its number, as a part of a map.
    pub(crate) fn field(&mut self, name: &str, number: u64) {
        self.out.simple(name);
        self.out.integer(number as i64);
    }

    pub(crate) fn fields(&mut self, fields: &[(&str, u64)]) {
        self.out.map(fields.len());
        fields
            .iter()
            .for_each(|(name, number)| self.field(name, *number));
    }
}

impl Kind {
    pub(crate) fn change(self, edit: Edit<'_>) -> Outcome<'_> {
        Ok(Some(Change {
            kind: self,
            edit,
            adds_items: false,
            replicated: Replicated::Unchanged,
        }))
    }

    pub(crate) fn keep(self, draft: Draft<'_>) -> Outcome<'static> {
        match draft.is_changed() {
            true => self.change(draft.into_edit()),
            false => Ok(None),
        }
    }
}

pub(crate) fn integer(word: &[u8], error: &'static str) -> Result<i64, Error> {
    Ok(parse_i64(word).ok_or(error)?)
}

pub(crate) fn within(
    number: i64,
    range: RangeInclusive<u64>,
    error: &'static str,
) -> Result<u64, Error> {
    Ok(u64::try_from(number)
        .ok()
        .filter(|number| range.contains(number))
        .ok_or(error)?)
}

pub(crate) fn integer_in(
    word: &[u8],
    range: RangeInclusive<u64>,
    error: &'static str,
) -> Result<u64, Error> {
    within(integer(word, error)?, range, error)
}

pub(crate) fn double(word: &[u8], error: &'static str) -> Result<f64, Error> {
    Ok(parse_f64(word).ok_or(error)?)
}

/// Whether a number lies between 0 and 1, and is neither.
pub(crate) fn is_fraction(number: f64) -> bool {
    number > 0.0 && number < 1.0
}

pub(crate) fn fraction(word: &[u8], error: &'static str) -> Result<f64, Error> {
    Ok(parse_f64(word)
        .filter(|number| is_fraction(*number))
        .ok_or(error)?)
}
