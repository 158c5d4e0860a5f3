//! Checks the graph of a file, whose nodes have any IDs, and gives its nodes their numbers.

use std::cmp::Reverse;
use std::collections::HashMap;

use eagle_core::store::types::vector_set::VectorStep;
use eagle_vector::hnsw::capacity;

/// The links of a node on each of its levels.
type Levels<T> = Vec<Vec<T>>;

/// The nodes that have been read, in the order of their numbers.
#[derive(Default)]
pub struct Import(Vec<(u64, Levels<u64>)>);

/// A graph whose links are mutual, and fit into their elements.
pub struct Linked {
    pub entry: u32,
    nodes: Vec<Levels<u32>>,
}

impl Import {
    pub fn push(&mut self, id: u64, levels: Levels<u64>) {
        self.0.push((id, levels));
    }

    /// Returns `None` if there is no node, an ID or a link is repeated, or a link is not mutual. The entry is the highest node with
    /// the lowest ID.
    pub fn link(self, m: usize) -> Option<Linked> {
        let numbers: HashMap<u64, u32> =
            self.0.iter().map(|node| node.0).zip(0..u32::MAX).collect();
        let entry = self
            .0
            .iter()
            .min_by_key(|(id, levels)| (Reverse(levels.len()), id))?;
        let entry = *numbers
            .get(&entry.0)
            .filter(|_| numbers.len() == self.0.len())?;
        let row = |ids: Vec<u64>| {
            ids.iter()
                .map(|id| numbers.get(id).copied())
                .collect::<Option<Vec<_>>>()
        };
        let nodes = self
            .0
            .into_iter()
            .map(|(_, levels)| levels.into_iter().map(row).collect())
            .collect::<Option<_>>()?;
        let mut linked = Linked { entry, nodes };
        linked.is_mutual().then(|| {
            linked.trim(m);
            linked
        })
    }
}

impl Linked {
    fn is_mutual(&self) -> bool {
        // The row in which each node was last seen as a link.
        let mut seen = vec![None; self.nodes.len()];
        (0..).zip(&self.nodes).all(|(node, levels)| {
            levels.iter().enumerate().all(|(level, links)| {
                links.iter().all(|&link| {
                    let is_new = seen[link as usize].replace((node, level)) != Some((node, level));
                    link != node
                        && is_new
                        && self.nodes[link as usize]
                            .get(level)
                            .is_some_and(|back| back.contains(&node))
                })
            })
        })
    }

    /// Redis lets a few nodes outgrow their limit. They lose the links to those neighbours that have the most.
    fn trim(&mut self, m: usize) {
        for node in 0..self.nodes.len() {
            for level in 0..self.nodes[node].len() {
                let mut links = std::mem::take(&mut self.nodes[node][level]);
                if links.len() > capacity(m, level) {
                    links.sort_by_key(|&link| self.nodes[link as usize][level].len());
                    for link in links.drain(capacity(m, level)..) {
                        self.nodes[link as usize][level].retain(|&back| back as usize != node);
                    }
                }
                self.nodes[node][level] = links;
            }
        }
    }

    /// The steps that store all links.
    pub fn steps(&self) -> impl Iterator<Item = VectorStep<'_>> {
        let nodes = (0..).zip(&self.nodes);
        nodes.flat_map(|(number, levels)| {
            levels
                .iter()
                .enumerate()
                .map(move |(level, links)| VectorStep::Links {
                    number,
                    level,
                    links,
                })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(nodes: &[(u64, &[u64])]) -> Option<Linked> {
        Import(
            nodes
                .iter()
                .map(|&(id, links)| (id, vec![links.to_vec()]))
                .collect(),
        )
        .link(1)
    }

    #[test]
    fn a_broken_graph_is_refused() {
        assert_eq!(link(&[(9, &[7]), (7, &[9])]).unwrap().entry, 1);
        assert!(link(&[]).is_none());
        assert!(link(&[(9, &[7]), (7, &[])]).is_none());
        assert!(link(&[(9, &[7, 7]), (7, &[9, 9])]).is_none());
        assert!(link(&[(9, &[9])]).is_none());
        assert!(link(&[(9, &[8])]).is_none());
        assert!(link(&[(9, &[]), (9, &[])]).is_none());
    }

    #[test]
    fn surplus_links_are_dropped_on_both_sides() {
        let linked = link(&[(0, &[1, 2, 3]), (1, &[0, 2]), (2, &[0, 1]), (3, &[0])]).unwrap();
        assert_eq!(
            linked.nodes.concat(),
            [vec![3, 1], vec![0, 2], vec![1], vec![0]]
        );
    }
}
