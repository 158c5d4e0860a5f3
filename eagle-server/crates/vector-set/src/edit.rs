//! Changes of a vector set. The new links are worked out in the heap and then stored at once, so readers wait only for the stores.
//!
//! Without a [`Survey`], a change depends on nothing but the set and the request, so a replica gets the same graph.

use std::collections::BTreeMap;

use eagle_core::store::types::vector_set::{NewElement, VectorSetRef, VectorStep};
use eagle_core::store::{StoreError, View};
use eagle_vector::hnsw::{self, Graph, GraphMut, Space, Survey};

use crate::Form;

/// An element to add or to replace. `form` is that of the set, if there is one.
pub struct Addition<'a> {
    pub form: Form,
    /// The projection matrix of a new set, unless it is the standard one.
    pub matrix: &'a [u8],
    pub name: &'a [u8],
    pub vector: &'a [u8],
    /// `None` keeps the attributes of a replaced element.
    pub attributes: Option<&'a [u8]>,
    pub placement: Placement<'a>,
}

/// How an element gets its links.
#[derive(Clone, Copy)]
pub enum Placement<'a> {
    /// A search finds this many candidates.
    Search(usize),
    /// The same search has run already, on an earlier state of the set.
    Surveyed(usize, &'a Survey),
    /// The names of its neighbours are known for each of its levels. Names that the set lacks are ignored.
    Beside(&'a [&'a [&'a [u8]]]),
}

/// Adds or replaces an element, and returns whether it is new.
pub fn add(
    view: &mut View<'_>,
    db: u8,
    key: &[u8],
    addition: &Addition<'_>,
) -> Result<bool, StoreError> {
    let Addition {
        form,
        matrix,
        name,
        vector,
        attributes,
        placement,
    } = *addition;
    let set = view.vector_set(db, key)?;
    let old = set.and_then(|set| set.find(name));
    let level = match (old, placement) {
        (Some(old), _) => old.level,
        (None, Placement::Beside(levels)) => levels.len() - 1,
        (None, Placement::Search(_) | Placement::Surveyed(..)) => level_of(name, form),
    };
    let attributes = attributes
        .or(old.map(|old| old.attributes))
        .unwrap_or_default();
    let put = [VectorStep::Put(NewElement {
        name,
        vector,
        attributes,
        level: level as u8,
    })];
    let draft = set
        .filter(|_| old.is_none_or(|old| old.vector != vector))
        .map(|set| {
            let node = old.map_or(set.count(), |old| old.number);
            let (mut draft, space) = (
                Draft::new(set, node, level),
                Vectors {
                    set,
                    form,
                    node,
                    vector,
                },
            );
            if old.is_some() {
                draft.detach(&space);
            }
            match placement {
                Placement::Search(ef) => hnsw::insert(&mut draft, &space, node, ef),
                Placement::Surveyed(ef, survey) => survey.insert(&mut draft, &space, node, ef),
                Placement::Beside(levels) => draft.place(&space, levels),
            }
            draft
        });
    view.edit_vector_set(
        db,
        key,
        (form.shape(), matrix),
        put.into_iter().chain(draft.iter().flat_map(Draft::steps)),
    )?;
    Ok(old.is_none())
}

/// Searches for the neighbours of an element that will be added. Needs no lock.
pub fn survey(set: VectorSetRef<'_>, level: usize, vector: &[u8], ef: usize) -> Survey {
    let (form, node) = (Form::of(&set), set.count());
    let space = Vectors {
        set,
        form,
        node,
        vector,
    };
    Survey::new(&Draft::new(set, node, level), &space, node, ef)
}

/// The highest level of a new element.
pub fn level_of(name: &[u8], form: Form) -> usize {
    let mix = |seed, &byte| hnsw::random(seed ^ u64::from(byte));
    hnsw::draw_level(name.iter().fold(0, mix), form.m)
}

/// Removes an element, and returns whether it was there.
pub fn remove(view: &mut View<'_>, db: u8, key: &[u8], name: &[u8]) -> Result<bool, StoreError> {
    let Some((set, old)) = view
        .vector_set(db, key)?
        .and_then(|set| Some((set, set.find(name)?)))
    else {
        return Ok(false);
    };
    let mut draft = Draft::new(set, old.number, old.level);
    draft.detach(&Vectors {
        set,
        form: Form::of(&set),
        node: old.number,
        vector: old.vector,
    });
    draft.redirect(set.count() - 1, old.number);
    // A search that stands at the removed element goes on along its old links.
    draft.rows.retain(|&(node, _), _| node != old.number);
    view.edit_vector_set(
        db,
        key,
        (set.shape(), &[]),
        draft.steps().chain([VectorStep::Remove(old.number)]),
    )?;
    Ok(true)
}

/// Replaces the attributes of an element, and returns whether it is there.
pub fn set_attributes(
    view: &mut View<'_>,
    db: u8,
    key: &[u8],
    name: &[u8],
    attributes: &[u8],
) -> Result<bool, StoreError> {
    let Some((set, old)) = view
        .vector_set(db, key)?
        .and_then(|set| Some((set, set.find(name)?)))
    else {
        return Ok(false);
    };
    let new = NewElement {
        name,
        vector: old.vector,
        attributes,
        level: old.level as u8,
    };
    view.edit_vector_set(db, key, (set.shape(), &[]), [VectorStep::Put(new)])?;
    Ok(true)
}

/// The vectors of a set, with that of the node that changes.
struct Vectors<'a> {
    set: VectorSetRef<'a>,
    form: Form,
    node: u32,
    vector: &'a [u8],
}

impl Space for Vectors<'_> {
    #[inline]
    fn between(&self, a: u32, b: u32) -> f32 {
        eagle_budget::spend_bytes(self.vector.len());
        let vector = |node| {
            if node == self.node {
                Some(self.vector)
            } else {
                self.set.vector(node)
            }
        };
        vector(a)
            .zip(vector(b))
            .map_or(f32::INFINITY, |(a, b)| self.form.distance(a, b))
    }

    #[inline]
    fn prefetch(&self, node: u32) {
        self.set.prefetch_vector(node);
    }
}

/// The graph of a set while one node changes, with the rows of links that are not stored yet.
struct Draft<'a> {
    set: VectorSetRef<'a>,
    node: u32,
    level: usize,
    entry: Option<u32>,
    rows: BTreeMap<(u32, usize), Vec<u32>>,
}

impl<'a> Draft<'a> {
    fn new(set: VectorSetRef<'a>, node: u32, level: usize) -> Self {
        Self {
            set,
            node,
            level,
            entry: Some(set.entry()),
            rows: BTreeMap::new(),
        }
    }

    fn row(&mut self, node: u32, level: usize) -> &mut Vec<u32> {
        eagle_budget::spend(1);
        let capacity = hnsw::capacity(self.m(), level);
        self.rows.entry((node, level)).or_insert_with(|| {
            let mut links = Vec::with_capacity(capacity);
            self.set.links(node, level, &mut links);
            links
        })
    }

    /// Takes the node out of the graph.
    fn detach(&mut self, space: &Vectors<'_>) {
        hnsw::remove(self, space, self.node);
        let others = (0..self.set.count()).filter(|&other| other != self.node);
        self.entry = self
            .entry
            .or_else(|| others.max_by_key(|&other| self.level(other)));
    }

    /// Links the node to the named elements.
    fn place(&mut self, space: &Vectors<'_>, levels: &[&[&[u8]]]) {
        for (level, names) in (0..=self.level).zip(levels) {
            let found = names.iter().filter_map(|name| self.set.find(name));
            let neighbours: Vec<_> = found
                .filter(|other| other.level >= level && other.number != self.node)
                .map(|other| other.number)
                .collect();
            hnsw::link(self, space, self.node, level, &neighbours);
        }
        if self.entry().is_none_or(|(_, top)| top < self.level) {
            self.entry = Some(self.node);
        }
    }

    /// Makes all references to a node use its next number.
    fn redirect(&mut self, from: u32, to: u32) {
        let rename = |link: &mut u32| *link = if *link == from { to } else { *link };
        for level in 0..=self.level(from) {
            for neighbour in self.row(from, level).clone() {
                self.row(neighbour, level).iter_mut().for_each(rename);
            }
        }
        self.entry.iter_mut().for_each(rename);
    }

    fn steps(&self) -> impl Iterator<Item = VectorStep<'_>> {
        let rows = self
            .rows
            .iter()
            .map(|(&(number, level), links)| VectorStep::Links {
                number,
                level,
                links,
            });
        rows.chain(self.entry.map(VectorStep::Entry))
    }
}

impl Graph for Draft<'_> {
    fn bound(&self) -> u32 {
        self.set.count()
    }

    fn entry(&self) -> Option<(u32, usize)> {
        self.entry.map(|node| (node, self.level(node)))
    }

    #[inline]
    fn links(&self, node: u32, level: usize, out: &mut Vec<u32>) {
        match self.rows.get(&(node, level)) {
            Some(links) => out.extend(links),
            None => self.set.links(node, level, out),
        }
    }

    #[inline]
    fn prefetch_links(&self, node: u32) {
        self.set.prefetch_links(node);
    }
}

impl GraphMut for Draft<'_> {
    fn m(&self) -> usize {
        self.set.shape().m as usize
    }

    fn level(&self, node: u32) -> usize {
        self.set
            .element(node)
            .map_or(self.level, |element| element.level)
    }

    fn set_entry(&mut self, node: Option<u32>) {
        self.entry = node;
    }

    fn add_link(&mut self, node: u32, level: usize, to: u32) {
        self.row(node, level).push(to);
    }

    fn remove_link(&mut self, node: u32, level: usize, to: u32) {
        let links = self.row(node, level);
        if let Some(at) = links.iter().position(|&link| link == to) {
            links.swap_remove(at);
        }
    }
}
