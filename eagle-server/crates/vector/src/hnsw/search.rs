//! The best-first search.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Around, Graph, Near, Space, Target, rank};

/// How many vectors are being loaded while one is measured.
const AHEAD: usize = 32;
/// A thread keeps the buffers of a search that visited at most this many nodes.
const KEPT_VISITS: usize = 1 << 16;

/// A [`Near`] that compares as one integer. Among equal distances the higher node comes first, and NaN is farthest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key(u64);

impl Key {
    const SIGN: u32 = 1 << 31;

    #[inline]
    fn new(Near { distance, node }: Near) -> Self {
        let bits = distance.min(f32::INFINITY).to_bits();
        let ordered = if bits & Self::SIGN == 0 {
            bits | Self::SIGN
        } else {
            !bits
        };
        Self(u64::from(ordered) << 32 | u64::from(!node))
    }

    #[inline]
    fn near(self) -> Near {
        let ordered = (self.0 >> 32) as u32;
        let bits = if ordered & Self::SIGN == 0 {
            !ordered
        } else {
            ordered ^ Self::SIGN
        };
        Near {
            distance: f32::from_bits(bits),
            node: !(self.0 as u32),
        }
    }
}

/// The nodes that a search has measured.
#[derive(Default)]
struct Visited {
    bits: Vec<u64>,
    nodes: Vec<u32>,
}

impl Visited {
    fn reset(&mut self, bound: u32) {
        for node in self.nodes.drain(..) {
            self.bits[node as usize / 64] = 0;
        }
        self.bits
            .resize(self.bits.len().max(bound as usize / 64 + 1), 0);
    }

    /// Marks the nodes that `append` gives, and returns the new ones. No branch depends on a mark, since none could be predicted.
    #[inline]
    fn visit(&mut self, bound: u32, append: impl FnOnce(&mut Vec<u32>)) -> &[u32] {
        let start = self.nodes.len();
        append(&mut self.nodes);
        let (nodes, bits) = (&mut self.nodes[start..], &mut self.bits[..]);
        let mut new = 0;
        for at in 0..nodes.len() {
            let node = nodes[at];
            if node < bound {
                let (word, bit) = (&mut bits[node as usize / 64], 1 << (node % 64));
                nodes[new] = node;
                new += usize::from(*word & bit == 0);
                *word |= bit;
            }
        }
        self.nodes.truncate(start + new);
        &self.nodes[start..]
    }
}

#[derive(Default)]
struct Walk {
    visited: Visited,
    measured: Vec<Near>,
    frontier: BinaryHeap<Reverse<Key>>,
    best: BinaryHeap<Key>,
}

impl Walk {
    /// Lends the thread's buffers.
    fn with<T>(run: impl FnOnce(&mut Self) -> T) -> T {
        thread_local!(static KEPT: Cell<Walk> = Cell::default());
        let mut walk = KEPT.take();
        let result = run(&mut walk);
        if walk.visited.nodes.len() <= KEPT_VISITS {
            KEPT.set(walk);
        }
        result
    }

    /// Walks greedily from the entry through the levels above `level`.
    fn descend(
        &mut self,
        graph: &impl Graph,
        target: &impl Target,
        (node, top): (u32, usize),
        level: usize,
    ) -> Near {
        let bound = graph.bound();
        self.visited.reset(bound);
        let mut best = Key::new(Near {
            distance: target.distance(node),
            node,
        });
        for level in (level + 1..=top).rev() {
            loop {
                let new = self
                    .visited
                    .visit(bound, |out| graph.links(best.near().node, level, out));
                measure(target, new, &mut self.measured);
                match self.measured.iter().copied().map(Key::new).min() {
                    Some(nearer) if nearer < best => best = nearer,
                    _ => break,
                }
            }
        }
        best.near()
    }

    /// Finds the `ef` nearest accepted nodes of a level, in any order.
    fn explore(
        &mut self,
        graph: &impl Graph,
        target: &impl Target,
        (start, level): (Near, usize),
        ef: usize,
        mut accept: impl FnMut(u32) -> bool,
        mut stop: impl FnMut() -> bool,
    ) -> Vec<Near> {
        let Self {
            visited,
            measured,
            frontier,
            best,
        } = self;
        let bound = graph.bound();
        visited.reset(bound);
        visited.visit(bound, |out| out.push(start.node));
        frontier.clear();
        measured.clear();
        measured.push(start);
        let mut horizon = Key(u64::MAX);
        loop {
            for &near in measured.iter() {
                let key = Key::new(near);
                if key >= horizon {
                    continue;
                }
                frontier.push(Reverse(key));
                if !accept(near.node) {
                    continue;
                }
                if best.len() < ef {
                    best.push(key);
                } else if let Some(mut farthest) = best.peek_mut() {
                    *farthest = key;
                }
                if best.len() == ef {
                    horizon = best.peek().copied().unwrap_or(key);
                }
            }
            let Some(Reverse(next)) = frontier.pop().filter(|next| next.0 <= horizon && !stop())
            else {
                return best.drain().map(Key::near).collect();
            };
            if let Some(Reverse(after)) = frontier.peek() {
                graph.prefetch_links(after.near().node);
            }
            let new = visited.visit(bound, |out| graph.links(next.near().node, level, out));
            measure(target, new, measured);
        }
    }
}

/// Replaces the contents of `out` by the nodes with their distances.
#[inline]
pub(crate) fn measure(target: &impl Target, nodes: &[u32], out: &mut Vec<Near>) {
    out.clear();
    nodes
        .iter()
        .take(AHEAD)
        .for_each(|&node| target.prefetch(node));
    out.extend(nodes.iter().enumerate().map(|(at, &node)| {
        if let Some(&ahead) = nodes.get(at + AHEAD) {
            target.prefetch(ahead);
        }
        Near {
            distance: target.distance(node),
            node,
        }
    }));
}

/// Finds up to `ef` accepted nodes, nearest first. The search also passes through nodes that are not accepted.
///
/// `stop` is asked before the links of each node are followed. If it returns true, the result has the best nodes so far.
pub fn search(
    graph: &impl Graph,
    target: &impl Target,
    ef: usize,
    accept: impl FnMut(u32) -> bool,
    stop: impl FnMut() -> bool,
) -> Vec<Near> {
    let Some(entry) = graph.entry() else {
        return Vec::new();
    };
    let mut found = Walk::with(|walk| {
        let start = walk.descend(graph, target, entry, 0);
        walk.explore(graph, target, (start, 0), ef, accept, stop)
    });
    rank(0, &mut found);
    found
}

/// Finds the ranked candidates for the links of `node`, on each level from 0 to `level` that the graph has.
pub(crate) fn surroundings(
    graph: &impl Graph,
    space: &impl Space,
    node: u32,
    level: usize,
    ef: usize,
) -> Vec<Vec<Near>> {
    let Some(entry) = graph.entry() else {
        return Vec::new();
    };
    let target = Around(space, node);
    let mut levels = vec![Vec::new(); level.min(entry.1) + 1];
    Walk::with(|walk| {
        let mut start = walk.descend(graph, &target, entry, level);
        for (level, found) in levels.iter_mut().enumerate().rev() {
            *found = walk.explore(
                graph,
                &target,
                (start, level),
                ef,
                |other| other != node,
                || false,
            );
            rank(node, found);
            start = found.first().copied().unwrap_or(start);
        }
    });
    levels
}
