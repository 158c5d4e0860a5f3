//! Points and polygons in the well-known text (WKT) of the Open Geospatial Consortium.

use super::Coordinates;
use crate::Error;
use crate::text::{parse_number, shown};

const VERTICES_MAX: usize = 1_000_000;
const RINGS_MAX: usize = 10_000;
/// The exact tests multiply coordinates, which must not overflow.
const COORDINATE_MAX: f64 = 1e100;

/// The positions of each ring. A point is one ring with one position.
pub(super) fn parse(text: &[u8], coordinates: Coordinates) -> Result<Vec<Vec<[f64; 2]>>, Error> {
    if super::vertices_in(text) > VERTICES_MAX {
        return Err(format!("a shape is limited to {VERTICES_MAX} points").into());
    }
    let mut reader = Reader {
        rest: text,
        coordinates,
    };
    let rings = match crate::arguments::keyword(reader.word()).as_str() {
        "POINT" => vec![reader.list(1, Reader::position)?],
        "POLYGON" => reader.list(RINGS_MAX, Reader::ring)?,
        _ => return Err("unknown geometry type: only POINT and POLYGON are supported".into()),
    };
    match reader.rest.trim_ascii() {
        [] => Ok(rings),
        _ => Err(reader.expected("the end")),
    }
}

struct Reader<'a> {
    rest: &'a [u8],
    coordinates: Coordinates,
}

impl<'a> Reader<'a> {
    fn expected(&self, what: &str) -> Error {
        format!("Expected {what} at '{}'", shown(self.rest.trim_ascii())).into()
    }

    fn word(&mut self) -> &'a [u8] {
        let rest = self.rest.trim_ascii_start();
        let is_end = |byte: &u8| byte.is_ascii_whitespace() || b"(),".contains(byte);
        let (word, after) = rest.split_at(rest.iter().position(is_end).unwrap_or(rest.len()));
        self.rest = after;
        word
    }

    fn take(&mut self, sign: u8) -> bool {
        let after = self.rest.trim_ascii_start().strip_prefix(&[sign]);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    /// Items in parentheses, with commas between them.
    fn list<T>(
        &mut self,
        count_max: usize,
        read: fn(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        if !self.take(b'(') {
            return Err(self.expected("'('"));
        }
        let mut items = vec![read(self)?];
        while items.len() < count_max && self.take(b',') {
            items.push(read(self)?);
        }
        match self.take(b')') {
            true => Ok(items),
            false => Err(self.expected("')'")),
        }
    }

    fn ring(&mut self) -> Result<Vec<[f64; 2]>, Error> {
        match self.list(VERTICES_MAX, Reader::position)? {
            ring if ring.len() >= 3 => Ok(ring),
            _ => Err("invalid geometry: a ring has too few points".into()),
        }
    }

    fn number(&mut self) -> Result<f64, Error> {
        let word = self.word();
        let number = parse_number(word).filter(|number| number.abs() <= COORDINATE_MAX);
        number.ok_or_else(|| format!("Invalid coordinate '{}'", shown(word)).into())
    }

    /// Each meridian gets one longitude.
    fn position(&mut self) -> Result<[f64; 2], Error> {
        let (x, y) = (self.number()?, self.number()?);
        match self.coordinates {
            Coordinates::Spherical if y.abs() > 90.0 => {
                Err(format!("Invalid latitude {y:.6}").into())
            }
            Coordinates::Spherical if x <= -180.0 || x > 180.0 => {
                Ok([180.0 - (180.0 - x).rem_euclid(360.0), y])
            }
            _ => Ok([x, y]),
        }
    }
}
