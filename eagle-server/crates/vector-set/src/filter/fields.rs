//! Reads some top-level fields of a JSON object, and skips the others.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, Visitor};
use serde_json::Value as Json;

/// Returns the first value of each name.
pub(super) fn read(json: &[u8], names: &[String]) -> Vec<Option<Json>> {
    /// Shorter text cannot take much memory when it is parsed.
    const MEASURED_BYTES_MIN: usize = 16 << 10;
    if json.len() >= MEASURED_BYTES_MIN {
        eagle_budget::need(json.iter().map(|byte| parsed_bytes(*byte)).sum());
    }
    let mut values = vec![None; names.len()];
    // As in Redis, the fields before an error count.
    let _ = serde_json::Deserializer::from_slice(json).deserialize_map(Object {
        names,
        values: &mut values,
    });
    values
}

/// About the memory that a byte of text takes when it is parsed.
fn parsed_bytes(byte: u8) -> usize {
    match byte {
        b',' => 2 * size_of::<Json>(),
        b'[' => 4 * size_of::<Json>(),
        b'{' => 20 * size_of::<Json>(),
        _ => 1,
    }
}

struct Object<'a> {
    names: &'a [String],
    values: &'a mut [Option<Json>],
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while self.values.iter().any(Option::is_none)
            && let Some(index) = map.next_key_seed(Position(self.names))?
        {
            match index.map(|index| &mut self.values[index]) {
                Some(value @ None) => *value = Some(map.next_value()?),
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(())
    }
}

/// Reads a key as its position among these names.
struct Position<'a>(&'a [String]);

impl<'de> DeserializeSeed<'de> for Position<'_> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, key: D) -> Result<Option<usize>, D::Error> {
        key.deserialize_bytes(self)
    }
}

impl Visitor<'_> for Position<'_> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_bytes<E>(self, key: &[u8]) -> Result<Option<usize>, E> {
        Ok(self.0.iter().position(|name| name.as_bytes() == key))
    }
}
