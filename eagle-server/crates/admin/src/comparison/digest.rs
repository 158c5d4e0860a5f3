//! The digest of a value. The digest does not depend on the order in which the items are read, or on how they are split into pages.
//!
//! The digest is the sum of the hashes of all items. If the order of the items matters, as in a list, each item is hashed together with its
//! position.

use xxhash_rust::xxh3::xxh3_128_with_seed;

/// The tolerance for comparing floating-point numbers, in units in the last place (ULPs). It is a relative error of about 1e-13. Redis,
/// Valkey and EagleDB may print or compute the same number differently by this much.
const ULPS_MAX: u128 = 512;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Digest {
    /// The sum of the hashes of all items, without their floating-point numbers.
    items: u128,
    /// The sum of the hashes of the floating-point numbers. This sum changes if any bit of any number differs.
    floats: u128,
    /// A weighted sum of the bit patterns of the floating-point numbers. It changes only a little if the numbers differ only in their last
    /// digits, so it allows a comparison with a tolerance.
    rough: u128,
    /// The sum of the weights that were used for `rough`.
    weights: u128,
}

/// The hash of an item that consists of these byte strings.
pub(super) fn hash(words: &[&[u8]]) -> u128 {
    words.iter().fold(1, |hash: u128, word| {
        xxh3_128_with_seed(word, hash as u64) ^ hash.rotate_left(64)
    })
}

impl Digest {
    pub fn add(&mut self, words: &[&[u8]]) {
        self.add_hash(hash(words));
    }

    pub fn add_hash(&mut self, hash: u128) {
        self.items = self.items.wrapping_add(hash);
    }

    /// Adds a floating-point number to the digest. The byte strings in `words` identify the number's place in the value.
    pub fn add_float(&mut self, words: &[&[u8]], number: f64) {
        let (place, bits) = (hash(words), bits_of(number));
        self.add_hash(place);
        let exact = hash(&[&place.to_le_bytes(), &bits.to_le_bytes()]);
        self.floats = self.floats.wrapping_add(exact);
        let weight = u128::from(place as u16) + 1;
        self.rough = self.rough.wrapping_add(weight * u128::from(bits));
        self.weights += weight;
    }

    /// Returns true if the two digests stand for equal values. If `is_exact` is false, floating-point numbers may differ in their last
    /// digits.
    pub fn matches(&self, other: &Digest, is_exact: bool) -> bool {
        let is_close = self.rough.abs_diff(other.rough) <= self.weights * ULPS_MAX;
        self.items == other.items && (self.floats == other.floats || is_close && !is_exact)
    }
}

/// Returns the bits of a number, with one fixed pattern for zero and one for NaN. This is needed because servers do not preserve the sign
/// of zero or the bits of a NaN.
pub(super) fn bits_of(number: f64) -> u64 {
    match number.is_nan() {
        true => f64::NAN.to_bits(),
        false => (number + 0.0).to_bits(),
    }
}

/// Adds a JSON text to the digest. The digest does not depend on the order of an object's members, on white space, or on how a string or a
/// number is spelled.
pub(super) fn add_json(digest: &mut Digest, mut text: &[u8]) {
    /// An array or an object whose closing bracket has not been read yet. `path` is the hash of its path in the document.
    enum Open {
        Array { path: u128, index: u64 },
        Object { path: u128, name: Option<u128> },
    }
    let mut open: Vec<Open> = Vec::new();
    while let Some(token) = next_token(&mut text) {
        let string = || serde_json::from_slice::<String>(token).map_or(token.to_vec(), Vec::from);
        let path = match (token[0], open.last_mut()) {
            (b']' | b'}', _) => {
                open.pop();
                continue;
            }
            (_, None) => 0,
            (_, Some(Open::Array { path, index })) => {
                *index += 1;
                hash(&[&path.to_le_bytes(), &index.to_le_bytes()])
            }
            (_, Some(Open::Object { path, name })) => match name.take() {
                Some(member) => member,
                None => {
                    *name = Some(hash(&[&path.to_le_bytes(), &string()]));
                    continue;
                }
            },
        };
        let (place, word) = (&path.to_le_bytes()[..], str::from_utf8(token).unwrap_or(""));
        let is_integer = word.parse::<i64>().is_ok() || word.parse::<u64>().is_ok();
        match (token[0], word.parse::<f64>()) {
            (b'"', _) => digest.add(&[place, b"string", &string()]),
            (_, Ok(number)) if !is_integer => digest.add_float(&[place], number),
            _ => digest.add(&[place, token]),
        }
        match token[0] {
            b'[' => open.push(Open::Array { path, index: 0 }),
            b'{' => open.push(Open::Object { path, name: None }),
            _ => {}
        }
    }
}

/// Takes the next bracket, string or other scalar from a JSON text.
fn next_token<'t>(text: &mut &'t [u8]) -> Option<&'t [u8]> {
    let is_gap = |byte: &u8| b",: \t\r\n".contains(byte);
    let rest = &text[text.iter().position(|byte| !is_gap(byte))?..];
    let len = match rest[0] {
        b'[' | b']' | b'{' | b'}' => 1,
        b'"' => {
            let mut at = 1;
            while rest.get(at).is_some_and(|byte| *byte != b'"') {
                at += if rest[at] == b'\\' { 2 } else { 1 };
            }
            rest.len().min(at + 1)
        }
        _ => (rest.iter())
            .position(|byte| is_gap(byte) || b"]}".contains(byte))
            .unwrap_or(rest.len()),
    };
    let token;
    (token, *text) = rest.split_at(len);
    Some(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(one: &str, other: &str, is_exact: bool) -> bool {
        let [one, other] = [one, other].map(|text| {
            let mut digest = Digest::default();
            add_json(&mut digest, text.as_bytes());
            digest
        });
        one.matches(&other, is_exact)
    }

    #[test]
    fn only_the_meaning_of_json_counts() {
        let spelled = r#"{ "b": [1e3, "\u00e9\/"], "a": {} }"#;
        assert!(matches(r#"{"a":{},"b":[1000.0,"é/"]}"#, spelled, true));
        for (one, other) in [
            (r#"{"a":1,"b":2}"#, r#"{"a":2,"b":1}"#),
            ("[1.5,2.5]", "[2.5,1.5]"),
            ("[[1],2]", "[1,[2]]"),
            ("[[],[]]", "[[[]]]"),
            ("[]", "{}"),
            ("1", r#""1""#),
            (r#"["a\",b"]"#, r#"["a\"","b"]"#),
            ("9007199254740993", "9007199254740992"),
            ("[1e300,0.1]", "[1e300,0.100000001]"),
        ] {
            assert!(!matches(one, other, false), "{one} and {other}");
        }
    }

    #[test]
    fn last_digits_may_differ_only_between_products() {
        let (one, other) = ("[0.30000000000000004,-7.1]", "[0.3,-7.100000000000001]");
        assert!(matches(one, other, false) && !matches(one, other, true));
    }
}
