//! The operations and the model with which vector sets are held to the laws of all types.

use std::ops::Range;

use proptest::prelude::*;

use super::{NewElement, VectorShape, VectorStep};
use crate::store::tests::laws::Subject;
use crate::store::tests::model::{Op, Value};
use crate::store::tests::plain::{PlainOp, PlainValue};
use crate::store::{StoreError, View};

pub(super) const SUBJECT: Subject = Subject {
    op: |db, key| {
        let ids = || (0..24u64, 1..6u64).prop_map(|(first, count)| first..first + count);
        let puts = (ids(), 0..5u8).prop_map(|(ids, fill)| Write::Put(ids, fill));
        prop_oneof![puts, ids().prop_map(Write::Remove)]
            .prop_map(move |write| write.on(db, key))
            .boxed()
    },
    read,
    values: || vec![vec![put(0..1, 0)], vec![put(0..10, 1)]],
    changes: || {
        let remove = |ids| Write::Remove(ids).on(0, 1);
        vec![
            (vec![], vec![put(0..1, 1)]),
            (vec![put(0..1, 1)], vec![remove(0..1)]),
            (vec![put(0..4, 0)], vec![put(3..5, 3)]),
            (vec![put(0..8, 0)], vec![put(8..9, 0)]),
            (vec![put(0..9, 2)], vec![remove(2..3)]),
        ]
    },
    grow: |view, key, id| Write::Put(id..id + 1, 1).run(view, 0, key),
};

const FORM: (VectorShape, &[u8]) = (
    VectorShape {
        vector_bytes: 70,
        m: 5,
        settings: 7,
    },
    b"matrix",
);

fn put(ids: Range<u64>, fill: u8) -> Op {
    Write::Put(ids, fill).on(0, 1)
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Element {
    name: Vec<u8>,
    vector: Vec<u8>,
    attributes: Vec<u8>,
    level: usize,
    /// The links on the highest level. They lead to number 0, which every set has.
    links: Vec<u32>,
}

fn element(id: u64, fill: u8) -> Element {
    Element {
        name: format!("{}{id}", ["", "a long prefix "][id as usize % 2]).into_bytes(),
        vector: vec![fill; 70],
        attributes: vec![fill; fill.into()],
        level: id as usize % 3,
        links: vec![0; fill.into()],
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Elements(Vec<Element>);

impl PlainValue for Elements {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }
}

#[derive(Debug)]
enum Write {
    Put(Range<u64>, u8),
    Remove(Range<u64>),
}

impl Write {
    fn elements(&self) -> impl Iterator<Item = Element> {
        let (ids, fill) = match self {
            Write::Put(ids, fill) => (ids, *fill),
            Write::Remove(ids) => (ids, 0),
        };
        ids.clone().map(move |id| element(id, fill))
    }
}

impl PlainOp for Write {
    type Value = Elements;

    fn replaces(&self) -> bool {
        false
    }

    fn run(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        for Element {
            ref name,
            ref vector,
            ref attributes,
            level,
            ref links,
        } in self.elements()
        {
            let set = view.vector_set(db, key)?;
            let old = set.and_then(|set| set.find(name)).map(|old| old.number);
            match (self, old) {
                (Write::Put(..), _) => {
                    let number = old.unwrap_or(set.map_or(0, |set| set.count()));
                    let new = NewElement {
                        name,
                        vector,
                        attributes,
                        level: level as u8,
                    };
                    view.edit_vector_set(
                        db,
                        key,
                        FORM,
                        [
                            VectorStep::Put(new),
                            VectorStep::Links {
                                number,
                                level,
                                links,
                            },
                        ],
                    )?;
                }
                (_, Some(number)) => {
                    view.edit_vector_set(db, key, FORM, [VectorStep::Remove(number)])?
                }
                _ if set.is_none() => _ = view.remove(db, key)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn apply(&self, old: Option<Elements>) -> Option<Elements> {
        let Elements(mut all) = old.unwrap_or_default();
        for element in self.elements() {
            match (self, all.iter().position(|old| old.name == element.name)) {
                (Write::Put(..), Some(number)) => all[number] = element,
                (Write::Put(..), None) => all.push(element),
                (_, Some(number)) => _ = all.swap_remove(number),
                (_, None) => {}
            }
        }
        (!all.is_empty()).then_some(Elements(all))
    }
}

fn read(view: &View<'_>, db: u8, key: &[u8]) -> Value {
    let set = view.vector_set(db, key).unwrap().unwrap();
    assert_eq!((set.shape(), set.matrix()), FORM);
    assert_eq!(set.starting_at(b"").count(), set.count() as usize);
    let all = (0..set.count()).map(|number| {
        let (found, mut links) = (set.element(number).unwrap(), Vec::new());
        assert_eq!(set.find(found.name).unwrap().number, number);
        (0..4).for_each(|level| set.links(number, level, &mut links));
        Element {
            name: found.name.into(),
            vector: found.vector.into(),
            attributes: found.attributes.into(),
            level: found.level,
            links,
        }
    });
    Elements(all.collect()).into_value()
}
