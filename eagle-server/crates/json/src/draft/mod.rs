//! Changing a document. A draft collects the changed pieces in memory, so a command that fails has stored nothing.
//!
//! An edit takes a value and returns its new packed form. A piece refers to others only by number, so an edit ends at the first
//! piece whose references and counts stay the same.

mod array;
mod object;

use crate::document::{Document, Pieces};
use crate::parse::Parsed;
use crate::value::{self, ARRAY, FAR, FLOATS, Items, OBJECT, PARTS, Value, WIDE, Wide, word};
use std::collections::BTreeMap;

/// A longer container is divided. Only long strings and names make a longer piece.
const PIECE_BYTES_MAX: usize = 4096;
/// When a container is divided, longer children get pieces of their own.
const CHILD_BYTES_MAX: usize = 1024;
/// A part or a leaf is filled to about this length.
const LEAF_BYTES: usize = 2048;

/// A step from a container to its child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Key<'a> {
    Name(&'a [u8]),
    Index(usize),
}

/// Returns the new form of a value, or `None` if the form stays.
pub(crate) type Edit<'e, 'a> = &'e mut dyn FnMut(&mut Draft<'a>, Value<'_>) -> Option<Vec<u8>>;

/// Pieces to store, by number. `None` removes one.
pub type Changes = BTreeMap<u64, Option<Vec<u8>>>;

impl Parsed {
    /// All pieces of a document with this value.
    pub fn into_pieces(self) -> Changes {
        let mut draft = Draft::new(None);
        let root = match self.bytes.len() <= PIECE_BYTES_MAX {
            true => self.bytes,
            false => draft.import(self.value()),
        };
        draft.put(0, root);
        draft.changes
    }
}

pub(crate) struct Draft<'a> {
    base: Option<&'a dyn Pieces>,
    pub changes: Changes,
    /// The highest number in use, once it was needed.
    last: Option<u64>,
}

impl Pieces for Draft<'_> {
    fn piece(&self, number: u64) -> &[u8] {
        match (self.changes.get(&number), self.base) {
            (Some(Some(piece)), _) => piece,
            (None, Some(base)) => base.piece(number),
            _ => unreachable!("piece {number} was freed"),
        }
    }

    fn last_number(&self) -> u64 {
        self.last
            .unwrap_or_else(|| self.base.map_or(0, Pieces::last_number))
    }

    fn bytes(&self) -> u64 {
        self.base.map_or(0, Pieces::bytes)
    }
}

impl<'a> Draft<'a> {
    pub fn new(base: Option<&'a dyn Pieces>) -> Draft<'a> {
        Draft {
            base,
            changes: Changes::new(),
            last: None,
        }
    }

    fn load(&self, number: u64) -> std::borrow::Cow<'a, [u8]> {
        match self.base.filter(|_| !self.changes.contains_key(&number)) {
            Some(base) => base.piece(number).into(),
            None => self.piece(number).to_vec().into(),
        }
    }

    fn put(&mut self, number: u64, piece: Vec<u8>) {
        eagle_budget::spend_bytes(piece.len());
        self.changes.insert(number, Some(piece));
    }

    fn add(&mut self, piece: Vec<u8>) -> u64 {
        let number = self.last_number() + 1;
        self.last = Some(number);
        self.put(number, piece);
        number
    }

    /// Removes a piece, and returns it.
    fn take(&mut self, number: u64) -> std::borrow::Cow<'a, [u8]> {
        let piece = self.load(number);
        self.changes.insert(number, None);
        piece
    }

    /// Removes all pieces to which a value refers.
    pub fn free(&mut self, value: Value<'_>) {
        match value.tag {
            FAR => self.free_piece(word(value.body, 0)),
            ARRAY | OBJECT => value.items().for_each(|item| self.free(item)),
            PARTS => value
                .parts()
                .for_each(|(_, number)| self.free_piece(number)),
            WIDE => self.free_wide(Wide::of(value)),
            _ => {}
        }
    }

    fn free_piece(&mut self, number: u64) {
        let piece = self.take(number);
        self.free(Value::of(&piece));
    }

    /// The form of a flat value in this document.
    pub fn import(&mut self, value: Value<'_>) -> Vec<u8> {
        if value.body.len() <= PIECE_BYTES_MAX || !value.is_container() {
            return value.to_vec();
        }
        let is_divided =
            |item: &Value<'_>| item.is_container() && item.body.len() > PIECE_BYTES_MAX;
        let bytes = value
            .items()
            .map(|item| {
                if is_divided(&item) {
                    PIECE_BYTES_MAX
                } else {
                    packed_len(item)
                }
            })
            .sum();
        eagle_budget::need(bytes);
        let mut items = Vec::with_capacity(bytes);
        for item in value.items() {
            if is_divided(&item) {
                items.extend(self.import(item));
            } else {
                item.write(&mut items);
            }
        }
        self.seal(value.tag, value.count(), &items)
    }

    fn seal(&mut self, tag: u8, count: usize, items: &[u8]) -> Vec<u8> {
        eagle_budget::need(items.len());
        if tag == OBJECT {
            self.seal_object(count, items)
        } else {
            self.seal_array(count, items)
        }
    }

    /// Gives each child above `bytes_max` a piece of its own.
    fn move_out(&mut self, items: &[u8], is_object: bool, bytes_max: usize) -> Vec<u8> {
        let mut out = Vec::new();
        for (at, item) in Items::of(items).enumerate() {
            match item.body.len() > bytes_max && (!is_object || at % 2 == 1) {
                true => Value {
                    tag: FAR,
                    body: &self.add(item.to_vec()).to_le_bytes(),
                }
                .write(&mut out),
                false => item.write(&mut out),
            }
        }
        out
    }

    /// Edits the value at a place, if there is one.
    pub fn edit(&mut self, place: &[Key<'_>], edit: Edit<'_, 'a>) {
        let root = self.load(0);
        if let Some(root) = self.edit_in(Value::of(&root), place, edit) {
            self.put(0, root);
        }
    }

    fn edit_in(
        &mut self,
        value: Value<'_>,
        place: &[Key<'_>],
        edit: Edit<'_, 'a>,
    ) -> Option<Vec<u8>> {
        eagle_budget::spend_bytes(value.body.len());
        match (value.tag, place) {
            (FAR, _) => {
                let number = word(value.body, 0);
                let new = self.edit_in(Value::of(&self.load(number)), place, edit)?;
                if new.len() <= 32 {
                    self.changes.insert(number, None);
                    return Some(new);
                }
                self.put(number, new);
                None
            }
            (_, []) => edit(self, value),
            (ARRAY | FLOATS, [Key::Index(_), ..]) | (OBJECT, [Key::Name(_), ..]) => {
                let items = self.edit_child(value, place, edit)?;
                Some(self.seal(value.tag, value.count(), &items))
            }
            (PARTS, [Key::Index(index), rest @ ..]) => self.edit_part(value, *index, rest, edit),
            (WIDE, [Key::Name(name), ..]) => {
                let (leaf, _) = Document(self).find(Wide::of(value), name)?;
                let piece = self.load(leaf);
                let members = Value::of(&piece[value::LINKS_BYTES..]);
                let items = self.edit_child(members, place, edit)?;
                self.put_leaf(leaf, &piece, members.count(), &items);
                None
            }
            _ => None,
        }
    }

    /// Edits a place below a flat container. Returns the container's new items.
    fn edit_child(
        &mut self,
        parent: Value<'_>,
        place: &[Key<'_>],
        edit: Edit<'_, 'a>,
    ) -> Option<Vec<u8>> {
        let all = tagged(parent);
        let mut items = Items::of(&all);
        let child = match place[0] {
            Key::Index(index) => items.nth(index)?,
            Key::Name(name) => items.named(name)?,
        };
        let new = self.edit_in(child, &place[1..], edit)?;
        let before = all.len() - items.rest.len() - packed_len(child);
        Some([&all[..before], &new, items.rest].concat())
    }
}

fn packed_len(value: Value<'_>) -> usize {
    let length = (value.body.len() | 1).ilog2() as usize / 7 + 1;
    1 + usize::from(value.tag >= value::PLAIN) * length + value.body.len()
}

/// The items of a flat container, each with its tag.
fn tagged(flat: Value<'_>) -> std::borrow::Cow<'_, [u8]> {
    if flat.tag != FLOATS {
        return flat.items().rest.into();
    }
    let mut out = Vec::with_capacity(5 * flat.count());
    flat.items().for_each(|item| item.write(&mut out));
    out.into()
}
