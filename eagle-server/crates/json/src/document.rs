//! Reading a document across its pieces.

use crate::value::{
    ARRAY, BRANCH, FAR, FLOATS, Items, Kind, LINKS_BYTES, OBJECT, PAIR_BYTES, PARTS, Value, WIDE,
    Wide, word,
};

/// The stored pieces of a document. Piece 0 is the root.
pub trait Pieces {
    /// The piece with this number, which exists.
    fn piece(&self, number: u64) -> &[u8];
    /// The highest number of a piece.
    fn last_number(&self) -> u64;
    /// The bytes of all pieces.
    fn bytes(&self) -> u64;
}

/// A document. No value that it returns is [`FAR`].
#[derive(Clone, Copy)]
pub(crate) struct Document<'a>(pub &'a dyn Pieces);

impl<'a> Document<'a> {
    pub fn value(self, number: u64) -> Value<'a> {
        Value::of(self.0.piece(number))
    }

    #[inline]
    pub fn near(self, value: Value<'a>) -> Value<'a> {
        if value.tag == FAR {
            self.value(word(value.body, 0))
        } else {
            value
        }
    }

    /// The members of a leaf of a wide object, and the number of the next leaf.
    pub fn leaf(self, number: u64) -> (Items<'a>, u64) {
        let piece = self.0.piece(number);
        (Value::of(&piece[LINKS_BYTES..]).items(), word(piece, 1))
    }

    pub fn member(self, object: Value<'a>, name: &[u8]) -> Option<Value<'a>> {
        let value = match object.tag {
            OBJECT => object.items().named(name),
            WIDE => self.find(Wide::of(object), name).map(|(_, value)| value),
            _ => None,
        };
        value.map(|value| self.near(value))
    }

    /// An element of an array.
    pub fn element(self, mut array: Value<'a>, mut index: usize) -> Option<Value<'a>> {
        while array.tag == PARTS {
            let (_, (_, number)) = array.part_with(&mut index)?;
            array = self.value(number);
        }
        array.items().nth(index).map(|value| self.near(value))
    }

    /// The leaf of a member of a wide object, and the member's value.
    pub fn find(self, wide: Wide, name: &[u8]) -> Option<(u64, Value<'a>)> {
        let (hash, mut number, mut shift) = (wide.hash(name), wide.index, 0);
        while number != 0 {
            let node = self.0.piece(number);
            if node[0] != BRANCH {
                let pairs = node[1..]
                    .chunks(PAIR_BYTES)
                    .filter(|pair| pair[8..] == hash.to_le_bytes());
                return pairs
                    .map(|pair| word(pair, 0))
                    .find_map(|leaf| Some((leaf, self.leaf(leaf).0.named(name)?)));
            }
            (number, shift) = (word(&node[1..], (hash >> shift & 15) as usize), shift + 4);
        }
        None
    }

    /// The children of a container, each with its name. Those of an array have an empty one, and begin at index `from`.
    pub fn children(self, parent: Value<'a>, from: usize) -> Children<'a> {
        eagle_budget::spend(1);
        let is_object = parent.kind() == Kind::Object;
        let mut children = Children {
            document: self,
            items: Items::default(),
            is_object,
            leaf: 0,
            parts: Vec::new(),
        };
        children.enter(parent, from);
        children
    }

    pub fn measure(self, value: Value<'a>) -> Measure {
        let own = Measure {
            values: 1,
            depth: 0,
            bytes: if value.is_container() {
                3
            } else {
                1 + value.body.len()
            },
        };
        self.children(value, 0).fold(own, |sum, (name, child)| {
            let Measure {
                values,
                depth,
                bytes,
            } = self.measure(child);
            Measure {
                values: sum.values + values,
                depth: sum.depth.max(depth + 1),
                bytes: sum.bytes + name.len() + bytes,
            }
        })
    }

    /// Whether two values are equal. With `is_strict`, an integer differs from every float.
    pub fn equal(self, one: Value<'a>, other: Value<'a>, is_strict: bool) -> bool {
        eagle_budget::spend_bytes(one.body.len());
        let equal = |one, other| self.equal(one, other, is_strict);
        match one.kind() {
            kind if kind != other.kind() => false,
            Kind::Null | Kind::Boolean => one.tag == other.tag,
            Kind::String => one.body == other.body,
            Kind::Number => match (one.integer(), other.integer()) {
                (Some(one), Some(other)) => one == other,
                (left, right) => (!is_strict || left == right) && one.float() == other.float(),
            },
            _ if one.count() != other.count() => false,
            Kind::Array => self
                .children(one, 0)
                .zip(self.children(other, 0))
                .all(|(one, other)| equal(one.1, other.1)),
            Kind::Object => self
                .children(other, 0)
                .all(|(name, value)| self.member(one, name).is_some_and(|own| equal(own, value))),
        }
    }
}

/// The size of a value with all below it.
pub(crate) struct Measure {
    pub values: usize,
    pub depth: usize,
    /// About its packed bytes.
    pub bytes: usize,
}

pub(crate) struct Children<'a> {
    document: Document<'a>,
    items: Items<'a>,
    is_object: bool,
    /// The next leaf of a wide object.
    leaf: u64,
    /// The parts of a long array that are left, the next one last.
    parts: Vec<u64>,
}

impl<'a> Children<'a> {
    fn enter(&mut self, parent: Value<'a>, mut from: usize) {
        match parent.tag {
            ARRAY | OBJECT | FLOATS => {
                self.items = parent.items();
                self.items.by_ref().take(from).count();
            }
            WIDE => self.leaf = Wide::of(parent).first,
            PARTS => {
                let mut parts = parent.parts().skip_while(|(count, _)| {
                    from.checked_sub(*count).map(|rest| from = rest).is_some()
                });
                if let Some((_, first)) = parts.next() {
                    let at = self.parts.len();
                    self.parts.extend(parts.map(|(_, number)| number));
                    self.parts[at..].reverse();
                    self.enter(self.document.value(first), from);
                }
            }
            _ => {}
        }
    }
}

impl<'a> Iterator for Children<'a> {
    type Item = (&'a [u8], Value<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.items.next() {
                Some(name) if self.is_object => {
                    return Some((name.body, self.document.near(self.items.next()?)));
                }
                Some(value) => return Some((&[], self.document.near(value))),
                None if self.leaf != 0 => (self.items, self.leaf) = self.document.leaf(self.leaf),
                None => {
                    let part = self.parts.pop()?;
                    self.enter(self.document.value(part), 0);
                }
            }
        }
    }
}
