//! Changing arrays. A long one is a counted tree: each part is a flat array, or a long array of a lower height. No part is empty.

use super::{CHILD_BYTES_MAX, Draft, Edit, Key, LEAF_BYTES, PIECE_BYTES_MAX, tagged};
use crate::document::Document;
use crate::number::floats;
use crate::value::{ARRAY, Items, PARTS, Value, container};
use std::ops::Range;

const PARTS_MAX: usize = 64;

/// The element count and the piece number.
type Part = (usize, u64);

fn flat(count: usize, items: &[u8]) -> Vec<u8> {
    floats(count, items).unwrap_or_else(|| container(ARRAY, count, items))
}

impl<'a> Draft<'a> {
    pub(super) fn seal_array(&mut self, count: usize, items: &[u8]) -> Vec<u8> {
        if let Some(whole) = (items.len() <= 3 * PIECE_BYTES_MAX)
            .then(|| flat(count, items))
            .filter(|whole| whole.len() <= PIECE_BYTES_MAX)
        {
            return whole;
        }
        let all = self.move_out(items, false, CHILD_BYTES_MAX);
        let (mut items, mut parts) = (Items::of(&all), Vec::new());
        while !items.rest.is_empty() {
            let (start, mut count) = (items.rest, 0);
            while start.len() - items.rest.len() < LEAF_BYTES && items.next().is_some() {
                count += 1;
            }
            parts.push((
                count,
                self.add(flat(count, &start[..start.len() - items.rest.len()])),
            ));
        }
        self.join(1, &parts)
    }

    /// The array of these parts, which are all lower than `height`.
    fn join(&mut self, height: u8, parts: &[Part]) -> Vec<u8> {
        match parts {
            [] => container(ARRAY, 0, &[]),
            [(_, only)] => self.take(*only).into_owned(),
            _ if parts.len() <= PARTS_MAX => {
                let words = parts
                    .iter()
                    .flat_map(|(count, number)| [*count as u64, *number]);
                let body: Vec<u8> = [height]
                    .into_iter()
                    .chain(words.flat_map(u64::to_le_bytes))
                    .collect();
                Value {
                    tag: PARTS,
                    body: &body,
                }
                .to_vec()
            }
            _ => {
                let mut groups = Vec::new();
                for group in parts.chunks(PARTS_MAX * 3 / 4) {
                    let joined = self.join(height, group);
                    groups.push((Value::of(&joined).count(), self.add(joined)));
                }
                self.join(height + 1, &groups)
            }
        }
    }

    /// Appends the new form of the part in piece `number` to the parts of an array of `height`.
    fn push_part(&mut self, parts: &mut Vec<Part>, height: u8, number: u64, new: Vec<u8>) {
        let value = Value::of(&new);
        self.changes.insert(number, None);
        if value.tag == PARTS && value.body[0] == height {
            parts.extend(value.parts());
        } else if value.tag == PARTS && value.body[0] > height {
            for (_, number) in value.parts() {
                let piece = self.load(number).into_owned();
                self.push_part(parts, height, number, piece);
            }
        } else if value.count() > 0 && !self.merge_part(parts.last_mut(), value) {
            parts.push((value.count(), number));
            self.put(number, new);
        }
    }

    /// Appends a short flat array to the part before it, if that has room.
    fn merge_part(&mut self, before: Option<&mut Part>, short: Value<'_>) -> bool {
        let Some(before) =
            before.filter(|_| short.tag != PARTS && short.body.len() < LEAF_BYTES / 8)
        else {
            return false;
        };
        let old = Document(self).value(before.1);
        if old.tag == PARTS || old.body.len() >= LEAF_BYTES {
            return false;
        }
        before.0 += short.count();
        let merged = flat(before.0, &[tagged(old), tagged(short)].concat());
        self.put(before.1, merged);
        true
    }

    pub(super) fn edit_part(
        &mut self,
        array: Value<'_>,
        mut index: usize,
        rest: &[Key<'_>],
        edit: Edit<'_, 'a>,
    ) -> Option<Vec<u8>> {
        let (at, (count, number)) = array.part_with(&mut index)?;
        let (piece, place) = (self.load(number), [&[Key::Index(index)], rest].concat());
        let new = self.edit_in(Value::of(&piece), &place, edit)?;
        // Most edits leave a flat part with as many elements, so that no other piece changes.
        if Value::of(&new).tag != PARTS && Value::of(&new).count() == count {
            self.put(number, new);
            return None;
        }
        let old: Vec<Part> = array.parts().collect();
        let mut parts = old[..at].to_vec();
        self.push_part(&mut parts, array.body[0], number, new);
        parts.extend(&old[at + 1..]);
        (parts != old).then(|| self.join(array.body[0], &parts))
    }

    /// Replaces a range of the elements by `count` imported ones.
    pub fn splice(
        &mut self,
        array: Value<'_>,
        range: Range<usize>,
        count: usize,
        new: &[u8],
    ) -> Vec<u8> {
        if array.tag != PARTS {
            let all = tagged(array);
            let mut items = Items::of(&all);
            match range.start == array.count() {
                true => items.rest = &[],
                false => _ = items.by_ref().take(range.start).count(),
            }
            let before = &all[..all.len() - items.rest.len()];
            items
                .by_ref()
                .take(range.len())
                .for_each(|item| self.free(item));
            return self.seal_array(
                array.count() - range.len() + count,
                &[before, new, items.rest].concat(),
            );
        }
        let (mut parts, mut start, mut inserted) =
            (Vec::new(), 0, (count > 0).then_some((count, new)));
        for (len, number) in array.parts() {
            let within = |index: usize| index.saturating_sub(start).min(len);
            let removed = within(range.start)..within(range.end);
            match inserted.take_if(|_| range.start <= start + len) {
                None if removed.is_empty() => parts.push((len, number)),
                None if removed.len() == len => self.free_piece(number),
                here => {
                    let (count, new) = here.unwrap_or_default();
                    let part = self.splice(Value::of(&self.load(number)), removed, count, new);
                    self.push_part(&mut parts, array.body[0], number, part);
                }
            }
            start += len;
        }
        self.join(array.body[0], &parts)
    }
}
