//! Changes of a graph whose links are all mutual. A node then knows every link to it, and can be removed at once.

use super::{Around, Graph, Near, Space, capacity, is_diverse, measure, rank, surroundings};

/// The most former neighbours of a removed node that are considered as the new link of each.
const REPAIR_CANDIDATES: usize = 64;

/// A graph that one writer changes.
pub trait GraphMut: Graph {
    fn m(&self) -> usize;

    /// Returns the highest level of a node.
    fn level(&self, node: u32) -> usize;

    fn set_entry(&mut self, node: Option<u32>);

    /// Adds one direction of a link. The node has room for it.
    fn add_link(&mut self, node: u32, level: usize, to: u32);

    /// Removes one direction of a link.
    fn remove_link(&mut self, node: u32, level: usize, to: u32);
}

/// One level of a graph.
struct Level<'a, G, S> {
    graph: &'a mut G,
    space: &'a S,
    level: usize,
}

impl<G: GraphMut, S: Space> Level<'_, G, S> {
    fn capacity(&self) -> usize {
        capacity(self.graph.m(), self.level)
    }

    fn links(&self, node: u32) -> Vec<u32> {
        let mut links = Vec::with_capacity(self.capacity());
        self.graph.links(node, self.level, &mut links);
        links
    }

    fn ranked(&self, node: u32, others: &[u32]) -> Vec<Near> {
        let mut ranked = Vec::new();
        measure(&Around(self.space, node), others, &mut ranked);
        rank(node, &mut ranked);
        ranked
    }

    fn has_room(&self, node: u32) -> bool {
        self.links(node).len() < self.capacity()
    }

    fn join(&mut self, a: u32, b: u32) {
        self.graph.add_link(a, self.level, b);
        self.graph.add_link(b, self.level, a);
    }

    fn part(&mut self, a: u32, b: u32) {
        self.graph.remove_link(a, self.level, b);
        self.graph.remove_link(b, self.level, a);
    }

    /// Links `node`, which has room, to `host`. A full host gives up its farthest link that has a detour over one other node, so the
    /// graph stays connected. It prefers a link whose detour leads over a nearer node. Returns false if the host refuses.
    fn offer(&mut self, node: u32, host: u32) -> bool {
        let mut links = self.links(host);
        if links.len() >= self.capacity() {
            links.push(node);
            let ranked = self.ranked(host, &links);
            let mut spare = None;
            for (at, &far) in ranked.iter().enumerate().rev() {
                let onward = self.links(far.node);
                if onward.len() <= self.graph.m() / 2 {
                    continue;
                }
                let mut detours = ranked[..at]
                    .iter()
                    .filter(|via| onward.contains(&via.node))
                    .peekable();
                if detours.peek().is_some() {
                    spare = spare.or(Some(far.node));
                }
                if detours.any(|via| self.space.between(via.node, far.node) <= far.distance) {
                    spare = Some(far.node);
                    break;
                }
            }
            match spare {
                Some(spare) if spare != node => self.part(host, spare),
                _ => return false,
            }
        }
        self.join(node, host);
        true
    }

    /// Puts `node`, which has no links, into the middle of the farthest link of a full host.
    fn splice(&mut self, node: u32, host: u32) {
        if let Some(far) = self.ranked(host, &self.links(host)).pop() {
            self.part(host, far.node);
            self.join(node, far.node);
        }
        self.join(node, host);
    }

    /// Gives a node without links its links among the ranked candidates.
    fn attach(&mut self, node: u32, candidates: &[Near]) {
        let m = self.graph.m();
        let Some((&nearest, others)) = candidates.split_first() else {
            return;
        };
        if !self.offer(node, nearest.node) {
            self.splice(node, nearest.node);
        }
        let mut chosen = vec![nearest];
        let mut links = self.links(node);
        for &candidate in others {
            if links.len() >= m {
                break;
            }
            if !links.contains(&candidate.node)
                && is_diverse(self.space, &chosen, candidate, m)
                && self.offer(node, candidate.node)
            {
                chosen.push(candidate);
                links.push(candidate.node);
            }
        }
        for candidate in others {
            if links.len() >= m / 2 {
                break;
            }
            if !links.contains(&candidate.node) && self.has_room(candidate.node) {
                self.join(node, candidate.node);
                links.push(candidate.node);
            }
        }
    }

    /// Links the former neighbours of a removed node to each other: first to connect them all, then to replace their lost links.
    fn repair(&mut self, orphans: &[u32]) {
        let mut groups = Groups((0..orphans.len()).collect());
        let mut pairs = Vec::new();
        for (a, &orphan) in orphans.iter().enumerate() {
            let links = self.links(orphan);
            for (b, other) in orphans
                .iter()
                .enumerate()
                .skip(a + 1)
                .take(REPAIR_CANDIDATES)
            {
                if links.contains(other) {
                    groups.unite(a, b);
                } else {
                    pairs.push((self.space.between(orphan, *other), a, b));
                }
            }
        }
        pairs.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut is_served = vec![false; orphans.len()];
        for &(_, a, b) in &pairs {
            if groups.find(a) != groups.find(b) && self.bridge(orphans[a], orphans[b]) {
                groups.unite(a, b);
                (is_served[a], is_served[b]) = (true, true);
            }
        }
        for (served, &orphan) in is_served.iter_mut().zip(orphans) {
            *served |= self.links(orphan).len() >= self.capacity() * 3 / 4;
        }
        for &(_, a, b) in &pairs {
            if !is_served[a] && !is_served[b] {
                self.join(orphans[a], orphans[b]);
                (is_served[a], is_served[b]) = (true, true);
            }
        }
    }

    fn bridge(&mut self, a: u32, b: u32) -> bool {
        if self.has_room(a) {
            self.offer(a, b)
        } else {
            self.has_room(b) && self.offer(b, a)
        }
    }
}

/// Disjoint sets, as the parent of each member.
struct Groups(Vec<usize>);

impl Groups {
    fn find(&mut self, mut member: usize) -> usize {
        while self.0[member] != member {
            self.0[member] = self.0[self.0[member]];
            member = self.0[member];
        }
        member
    }

    fn unite(&mut self, a: usize, b: usize) {
        let (a, b) = (self.find(a), self.find(b));
        self.0[b] = a;
    }
}

/// Links a node that has no links yet, considering the `ef` nearest nodes of each of its levels.
pub fn insert(graph: &mut impl GraphMut, space: &impl Space, node: u32, ef: usize) {
    let levels = surroundings(graph, space, node, graph.level(node), ef.max(graph.m()));
    insert_among(graph, space, node, &levels);
}

/// Links a node that has no links yet, given the ranked candidates on each of its levels that the graph has.
pub(super) fn insert_among(
    graph: &mut impl GraphMut,
    space: &impl Space,
    node: u32,
    levels: &[Vec<Near>],
) {
    for (level, candidates) in levels.iter().enumerate() {
        Level {
            graph,
            space,
            level,
        }
        .attach(node, candidates);
    }
    if levels.len() <= graph.level(node) {
        graph.set_entry(Some(node));
    }
}

/// Removes all links of a node, and repairs its neighbours. An entry hands over to its highest neighbour, if it has any.
pub fn remove(graph: &mut impl GraphMut, space: &impl Space, node: u32) {
    let mut heir = None;
    for level in 0..=graph.level(node) {
        let mut level = Level {
            graph,
            space,
            level,
        };
        let mut orphans = level.links(node);
        orphans.sort_unstable();
        for &orphan in &orphans {
            space.prefetch(orphan);
            level.part(node, orphan);
        }
        level.repair(&orphans);
        heir = orphans.first().copied().or(heir);
    }
    if graph.entry().is_some_and(|(entry, _)| entry == node) {
        graph.set_entry(heir);
    }
}

/// Links a node to known neighbours on a level that they all have, as far as there is room. It ends with at least one link.
pub fn link(
    graph: &mut impl GraphMut,
    space: &impl Space,
    node: u32,
    level: usize,
    neighbours: &[u32],
) {
    let mut level = Level {
        graph,
        space,
        level,
    };
    for &other in neighbours {
        if level.has_room(node) && !level.links(node).contains(&other) {
            level.offer(node, other);
        }
    }
    if let Some(&host) = neighbours.first().filter(|_| level.links(node).is_empty()) {
        level.splice(node, host);
    }
}
