//! Documents: the values that an index takes from a key.

mod extract;
mod source;
#[cfg(test)]
mod tests;

#[cfg(any(test, feature = "fuzzing"))]
pub use extract::digest;
pub(crate) use extract::{TOO_LARGE, vectors_of};
pub use source::has_digest;

use crate::Error;
use crate::text::{parse_number, push_sound};
use smallvec::SmallVec;

/// The indexed form of a key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Document {
    pub key: Vec<u8>,
    pub slot: u16,
    pub expiry: Option<u64>,
    pub field_expiry: Option<u64>,
    pub score: f32,
    /// A hash of the values that the schema reads. Expiries are no part of it.
    pub digest: u64,
    /// The sum of the frequencies of all words, without stems.
    pub length: u32,
    /// One for each field of the schema.
    pub fields: Vec<FieldValue>,
    /// The text of all terms, tags and sort values.
    pub bytes: Vec<u8>,
    /// Why a shape was left out. As in Redis, the other fields are indexed.
    pub failure: Option<Error>,
}

impl Document {
    #[inline]
    pub fn text(&self, span: Span) -> &[u8] {
        &self.bytes[span.start as usize..span.end as usize]
    }
}

/// A range of [`Document::bytes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub start: u32,
    pub end: u32,
}

/// One field of a document.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldValue {
    pub values: Values,
    /// Present for a field that is SORTABLE or NUMERIC, and has a value.
    pub sort: Option<SortValue>,
}

/// The values to index. Any of the lists may be empty.
#[derive(Clone, Debug, PartialEq)]
pub enum Values {
    /// The key lacks the field: `ismissing` finds it.
    Missing,
    /// The value is null or an invalid shape, or the field is NOINDEX.
    Nothing,
    /// In the order of their positions.
    Terms(Vec<Token>),
    /// Sorted by their text, each once.
    Tags(SmallVec<Span, 2>),
    /// None is NaN or a negative zero.
    Numbers(SmallVec<f64, 2>),
    Points(SmallVec<Point, 1>),
    /// The [stored form](crate::shape) of a shape.
    Shape(Vec<u8>),
    /// One vector after the other, in the field's element type.
    Vectors(Vec<u8>),
}

/// The first byte of a term that is the stem of another word. No word has this byte.
pub const STEM_MARK: u8 = 1;
/// The same for the sound of a word.
pub const SOUND_MARK: u8 = 2;

/// Whether a term is a stem or a sound.
#[inline]
pub(crate) fn is_marked(term: &[u8]) -> bool {
    matches!(term, [STEM_MARK | SOUND_MARK, ..])
}

/// The term for the sound of a word, if it has one.
pub(crate) fn sound_of(word: &[u8]) -> Option<Vec<u8>> {
    let mut term = vec![SOUND_MARK];
    push_sound(word, &mut term);
    (term.len() > 1).then_some(term)
}

/// A term as replies show it, with a sign for its mark.
pub(crate) fn spelled(term: &[u8]) -> Vec<u8> {
    match term {
        [STEM_MARK, stem @ ..] => [b"+", stem].concat(),
        [SOUND_MARK, sound @ ..] => [b"<", sound].concat(),
        _ => term.to_vec(),
    }
}

/// An occurrence of a term. The stem, the sound and the parts of a word follow it, at the same position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    pub term: Span,
    /// Positions begin at 1, and go on from one text field to the next.
    pub position: u32,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SortValue {
    Number(f64),
    Text(Span),
}

/// A place on the earth, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

impl Point {
    /// The radius that Redis takes for the earth.
    pub const EARTH_METERS: f64 = 6_372_797.560_856;

    /// Reads `longitude,latitude`. A blank may stand for the comma.
    pub fn parse(text: &[u8]) -> Result<Point, Error> {
        const LATITUDE_MAX: f64 = 85.051_128_78;
        let parts = text
            .trim_ascii()
            .splitn(2, |byte| matches!(byte, b',' | b' '));
        let mut numbers = parts.map_while(|part| parse_number(part.trim_ascii()));
        let (longitude, latitude) = numbers
            .next()
            .zip(numbers.next())
            .ok_or("SEARCH_PARSE_ARGS Invalid geo string")?;
        match longitude.abs() <= 180.0 && latitude.abs() <= LATITUDE_MAX {
            true => Ok(Point {
                longitude,
                latitude,
            }),
            false => Err(format!("SEARCH_GEO_COORDINATES_INVALID Invalid geo coordinates: {longitude:.6}, {latitude:.6}").into()),
        }
    }

    /// The distance along a great circle.
    pub fn meters_to(self, other: Point) -> f64 {
        let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let scale = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let sum = haversine(other.latitude - self.latitude)
            + scale * haversine(other.longitude - self.longitude);
        2.0 * Point::EARTH_METERS * sum.sqrt().min(1.0).asin()
    }
}
