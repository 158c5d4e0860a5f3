//! The HNSW graph of Malkov and Yashunin, over any storage of links and vectors.
//!
//! Every node is on level 0, with at most `2 * m` links. One in `m` nodes of a level is also on the next, with at most `m` links.

mod mutual;
mod search;
mod survey;

pub use mutual::{GraphMut, insert, link, remove};
pub use search::search;
pub(crate) use search::{measure, surroundings};
pub use survey::Survey;

/// The number of no node.
pub const NONE: u32 = u32::MAX;
/// The highest level.
pub const MAX_LEVEL: usize = 16;

/// A node with its distance. A smaller distance is nearer, and may be negative.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Near {
    pub distance: f32,
    pub node: u32,
}

/// The distances between nodes.
pub trait Space {
    fn between(&self, a: u32, b: u32) -> f32;

    /// Starts loading the node's vector.
    fn prefetch(&self, _node: u32) {}
}

/// The distances of nodes from the vector that is sought.
pub trait Target {
    fn distance(&self, node: u32) -> f32;

    /// Starts loading the node's vector.
    fn prefetch(&self, _node: u32) {}
}

impl<F: Fn(u32) -> f32> Target for F {
    fn distance(&self, node: u32) -> f32 {
        self(node)
    }
}

/// A node of a space as a target.
pub(crate) struct Around<'a, S>(pub &'a S, pub u32);

impl<S: Space> Target for Around<'_, S> {
    #[inline]
    fn distance(&self, node: u32) -> f32 {
        self.0.between(self.1, node)
    }

    #[inline]
    fn prefetch(&self, node: u32) {
        self.0.prefetch(node);
    }
}

/// The links of a graph.
pub trait Graph {
    /// Returns a number above those of all nodes. A search ignores links from this number on.
    fn bound(&self) -> u32;

    /// Returns the node at which searches start, and its level.
    fn entry(&self) -> Option<(u32, usize)>;

    /// Appends the node's links on a level to `out`.
    fn links(&self, node: u32, level: usize, out: &mut Vec<u32>);

    /// Starts loading the node's links on level 0.
    fn prefetch_links(&self, _node: u32) {}
}

/// Returns the most links of a node on a level.
pub const fn capacity(m: usize, level: usize) -> usize {
    if level == 0 { 2 * m } else { m }
}

/// Returns the number at a position of the pseudo-random sequence SplitMix64.
pub fn random(position: u64) -> u64 {
    let mut bits = position.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

/// Draws the level of a new node.
pub fn draw_level(seed: u64, m: usize) -> usize {
    ((u64::MAX / random(seed).max(1)).ilog(m.max(2) as u64) as usize).min(MAX_LEVEL)
}

/// Sorts possible links of `node`, nearest first. Ties go to the closest number, so that equal vectors form a chain.
pub(crate) fn rank(node: u32, candidates: &mut [Near]) {
    let tie = |near: &Near| (near.node.abs_diff(node), near.node);
    candidates.sort_unstable_by(|a, b| {
        a.distance
            .total_cmp(&b.distance)
            .then_with(|| tie(a).cmp(&tie(b)))
    });
}

/// Tells whether a link to `candidate` would lead in a new direction: none of the nearer `links` is closer to it than their owner.
/// Equal vectors get at most half of the `limit`, or they would form an island.
pub(crate) fn is_diverse(
    space: &impl Space,
    links: &[Near],
    candidate: Near,
    limit: usize,
) -> bool {
    let ties = links
        .iter()
        .rev()
        .take_while(|link| link.distance == candidate.distance);
    ties.count() < (limit / 2).max(2)
        && !links
            .iter()
            .any(|link| space.between(candidate.node, link.node) < candidate.distance)
}
