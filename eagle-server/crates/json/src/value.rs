//! The packed form of a value: a tag, and a body. `eagle-core/FORMAT.md` specifies it.

/// Tags below this one are strings of that length, which print without escapes.
const SMALL: u8 = 0x40;
pub(crate) const NULL: u8 = 0x80;
pub(crate) const FALSE: u8 = 0x81;
pub(crate) const TRUE: u8 = 0x82;
/// A 32-bit float that stands for its exact value.
pub(crate) const EXACT: u8 = 0x83;
/// A 32-bit float that stands for the value of its shortest text.
pub(crate) const SHORT: u8 = 0x84;
pub(crate) const DOUBLE: u8 = 0x85;
pub(crate) const UNSIGNED: u8 = 0x86;
/// The number of the piece that has the value.
pub(crate) const FAR: u8 = 0x87;
/// This tag and the next seven: an integer of one to eight bytes.
const INTEGER: u8 = 0x88;
/// This tag and the next fifteen: a varint of digits and sign, with 1 to 16 digits after the point.
pub(crate) const DECIMAL: u8 = 0x90;
/// From this tag on, the body follows its length.
pub(crate) const PLAIN: u8 = 0xa0;
pub(crate) const ESCAPED: u8 = 0xa1;
/// A float that keeps its text.
pub(crate) const TEXT: u8 = 0xa2;
pub(crate) const ARRAY: u8 = 0xa3;
pub(crate) const OBJECT: u8 = 0xa4;
/// An array of 32-bit floats: their tag, then their bodies.
pub(crate) const FLOATS: u8 = 0xa5;
/// A long array: a height, then the element count and piece number of each part.
pub(crate) const PARTS: u8 = 0xa6;
/// A wide object: see [`Wide`].
pub(crate) const WIDE: u8 = 0xa7;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

/// A packed value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Value<'a> {
    pub tag: u8,
    pub body: &'a [u8],
}

impl<'a> Value<'a> {
    /// The value at the start of `bytes`.
    #[inline]
    pub fn of(mut bytes: &'a [u8]) -> Value<'a> {
        Value::take(&mut bytes)
    }

    /// Takes the value at the start of `bytes`.
    #[inline]
    pub fn take(bytes: &mut &'a [u8]) -> Value<'a> {
        let (tag, mut rest) = (bytes[0], &bytes[1..]);
        let len = match tag {
            0..SMALL => usize::from(tag),
            SMALL..=TRUE => 0,
            EXACT | SHORT => 4,
            DOUBLE..=FAR => 8,
            INTEGER..DECIMAL => usize::from(tag - INTEGER) + 1,
            DECIMAL..PLAIN => rest.iter().take_while(|byte| **byte >= 0x80).count() + 1,
            _ => eagle_varint::take_trusted(&mut rest) as usize,
        };
        let body;
        (body, *bytes) = rest.split_at(len);
        Value { tag, body }
    }

    #[inline]
    pub fn write(self, out: &mut Vec<u8>) {
        out.push(self.tag);
        if self.tag >= PLAIN {
            eagle_varint::push(out, self.body.len() as u64);
        }
        out.extend_from_slice(self.body);
    }

    pub fn to_vec(self) -> Vec<u8> {
        eagle_budget::need(self.body.len());
        let mut out = Vec::with_capacity(self.body.len() + 6);
        self.write(&mut out);
        out
    }

    /// The type of a value that is not [`FAR`].
    #[inline]
    pub fn kind(self) -> Kind {
        match self.tag {
            0..SMALL | PLAIN | ESCAPED => Kind::String,
            NULL => Kind::Null,
            FALSE | TRUE => Kind::Boolean,
            ARRAY | FLOATS | PARTS => Kind::Array,
            OBJECT | WIDE => Kind::Object,
            _ => Kind::Number,
        }
    }

    pub fn is_container(self) -> bool {
        self.tag >= ARRAY
    }

    #[inline]
    pub fn integer(self) -> Option<i64> {
        match self.tag {
            SMALL..NULL => Some(i64::from(self.tag - SMALL)),
            INTEGER..DECIMAL => {
                let mut bytes = [0; 8];
                bytes[8 - self.body.len()..].copy_from_slice(self.body);
                Some(i64::from_le_bytes(bytes) >> (64 - 8 * self.body.len()))
            }
            _ => None,
        }
    }

    /// The elements, members or bytes of a container or a string.
    pub fn count(self) -> usize {
        match self.tag {
            ARRAY | OBJECT => eagle_varint::take_trusted(&mut { self.body }) as usize,
            FLOATS => self.body.len() / 4,
            PARTS => self.parts().map(|(count, _)| count).sum(),
            WIDE => Wide::of(self).count as usize,
            _ => self.body.len(),
        }
    }

    /// The elements of a flat array, or the names and values of a flat object in turn.
    #[inline]
    pub fn items(self) -> Items<'a> {
        let mut rest = self.body;
        let tag = (self.tag == FLOATS).then(|| rest[0]);
        match tag {
            Some(_) => rest = &rest[1..],
            None => _ = eagle_varint::take_trusted(&mut rest),
        }
        Items { tag, rest }
    }

    /// The element count and piece number of each part of a long array.
    pub fn parts(self) -> impl Iterator<Item = (usize, u64)> + use<'a> {
        self.body[1..]
            .as_chunks::<16>()
            .0
            .iter()
            .map(|part| (word(part, 0) as usize, word(part, 1)))
    }

    /// The part of a long array that has an element, with its position. `index` becomes the element's index in that part.
    pub fn part_with(self, index: &mut usize) -> Option<(usize, (usize, u64))> {
        for (at, part) in self.parts().enumerate() {
            if *index < part.0 {
                return Some((at, part));
            }
            *index -= part.0;
        }
        None
    }
}

/// The items of a flat container.
#[derive(Clone, Default)]
pub(crate) struct Items<'a> {
    /// The tag of all elements, in an array of floats.
    pub tag: Option<u8>,
    pub rest: &'a [u8],
}

impl<'a> Items<'a> {
    pub fn of(rest: &'a [u8]) -> Items<'a> {
        Items { tag: None, rest }
    }

    #[inline]
    pub fn member(&mut self) -> Option<(Value<'a>, Value<'a>)> {
        Some((self.next()?, self.next()?))
    }

    /// The value of a member. The items go on after it.
    #[inline]
    pub fn named(&mut self, name: &[u8]) -> Option<Value<'a>> {
        std::iter::from_fn(|| self.member())
            .find(|(own, _)| own.body == name)
            .map(|(_, value)| value)
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Value<'a>;

    #[inline]
    fn next(&mut self) -> Option<Value<'a>> {
        match self.tag {
            _ if self.rest.is_empty() => None,
            None => Some(Value::take(&mut self.rest)),
            Some(tag) => self.rest.split_off(..4).map(|body| Value { tag, body }),
        }
    }
}

/// A wide object: a doubly linked list of leaves in the order of the members, and an index from names to leaves.
///
/// A leaf is the numbers of the previous and the next leaf, and a flat object. The index is a trie over the hashes of names.
#[derive(Clone, Copy, Default)]
pub(crate) struct Wide {
    pub count: u64,
    pub first: u64,
    pub last: u64,
    pub index: u64,
    pub seed: u64,
}

/// The bytes of a leaf before its flat object.
pub(crate) const LINKS_BYTES: usize = 16;
/// The first byte of a node of the index that has 16 piece numbers. Other nodes have pairs of hash and leaf.
pub(crate) const BRANCH: u8 = 1;
pub(crate) const PAIR_BYTES: usize = 12;

impl Wide {
    pub fn of(value: Value<'_>) -> Wide {
        let [count, first, last, index, seed] = [0, 1, 2, 3, 4].map(|at| word(value.body, at));
        Wide {
            count,
            first,
            last,
            index,
            seed,
        }
    }

    pub fn to_vec(self) -> Vec<u8> {
        let words =
            [self.count, self.first, self.last, self.index, self.seed].map(u64::to_le_bytes);
        Value {
            tag: WIDE,
            body: words.as_flattened(),
        }
        .to_vec()
    }

    pub fn hash(self, name: &[u8]) -> u32 {
        xxhash_rust::xxh3::xxh3_64_with_seed(name, self.seed) as u32
    }
}

/// The 64-bit word number `at`.
#[inline]
pub(crate) fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*bytes[8 * at..].first_chunk().expect("a whole word"))
}

pub(crate) fn write_integer(out: &mut Vec<u8>, number: i64) {
    if (0..64).contains(&number) {
        return out.push(SMALL + number as u8);
    }
    let len = (65 - (number ^ (number >> 63)).leading_zeros()).div_ceil(8) as usize;
    out.push(INTEGER + len as u8 - 1);
    out.extend_from_slice(&number.to_le_bytes()[..len]);
}

#[inline]
pub(crate) fn needs_escape(byte: u8) -> bool {
    byte < 0x20 || byte == b'"' || byte == b'\\'
}

/// A string that is known to need no escapes.
#[inline]
pub(crate) fn plain(body: &[u8]) -> Value<'_> {
    let tag = body.len().min(SMALL.into()) as u8;
    Value {
        tag: if tag < SMALL { tag } else { PLAIN },
        body,
    }
}

pub(crate) fn string(body: &[u8]) -> Value<'_> {
    match body.iter().any(|byte| needs_escape(*byte)) {
        true => Value { tag: ESCAPED, body },
        false => plain(body),
    }
}

/// Appends the tag, the length and the count of a flat container whose items have `bytes` bytes.
pub(crate) fn write_head(out: &mut Vec<u8>, tag: u8, count: usize, bytes: usize) {
    out.push(tag);
    eagle_varint::push(out, bytes as u64 + u64::from((count | 1).ilog2() / 7 + 1));
    eagle_varint::push(out, count as u64);
}

pub(crate) fn container(tag: u8, count: usize, items: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(items.len() + 12);
    write_head(&mut out, tag, count, items.len());
    out.extend_from_slice(items);
    out
}
