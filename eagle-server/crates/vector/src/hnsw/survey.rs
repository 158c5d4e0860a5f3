//! An insertion in two steps. The search takes most of the time and changes nothing, so many can run at once.

use super::mutual::insert_among;
use super::{Around, GraphMut, Near, Space, insert, is_diverse, measure, rank, surroundings};

/// With more nodes added since a survey, comparing them all would save little against a new search.
const NEWER_MAX: usize = 1024;

/// The candidates for the links of a new node, found in an earlier state of the graph. Each is checked before its use, so a survey of
/// any other graph or vector only costs time.
pub struct Survey {
    levels: Vec<Shortlist>,
    /// The nodes from this number on are newer.
    bound: u32,
}

/// The result of the search on one level.
struct Shortlist {
    /// The nearest nodes, and the farther ones that lead in a new direction. The others would hardly get a link.
    candidates: Vec<Near>,
    /// A search would not have kept a node beyond this distance.
    horizon: f32,
}

impl Shortlist {
    fn of(found: &[Near], space: &impl Space, m: usize, ef: usize) -> Shortlist {
        let (mut candidates, mut diverse) = (Vec::new(), Vec::new());
        for &near in found {
            // More than the node may have, since a full neighbour can refuse its link.
            let is_new = diverse.len() < 2 * m && is_diverse(space, &diverse, near, m);
            diverse.extend(is_new.then_some(near));
            if is_new || candidates.len() < m {
                candidates.push(near);
            }
        }
        let horizon = found
            .get(ef - 1)
            .map_or(f32::INFINITY, |last| last.distance);
        Shortlist {
            candidates,
            horizon,
        }
    }
}

impl Survey {
    pub fn new(graph: &impl GraphMut, space: &impl Space, node: u32, ef: usize) -> Survey {
        let ef = ef.max(graph.m());
        let levels = surroundings(graph, space, node, graph.level(node), ef);
        Survey {
            bound: graph.bound(),
            levels: Vec::from_iter(
                levels
                    .iter()
                    .map(|found| Shortlist::of(found, space, graph.m(), ef)),
            ),
        }
    }

    /// Like [`insert`], but searches only if the survey is out of date. All other numbers below the graph's bound must be linked nodes.
    pub fn insert(&self, graph: &mut impl GraphMut, space: &impl Space, node: u32, ef: usize) {
        match self.revised(graph, space, node) {
            Some(levels) => insert_among(graph, space, node, &levels),
            None => insert(graph, space, node, ef),
        }
    }

    /// The ranked candidates of each level: those that still have their distance, and the newer nodes.
    fn revised(
        &self,
        graph: &impl GraphMut,
        space: &impl Space,
        node: u32,
    ) -> Option<Vec<Vec<Near>>> {
        let ((_, top), newer) = (graph.entry()?, self.bound..graph.bound());
        if self.levels.len() != graph.level(node).min(top) + 1 || newer.len() > NEWER_MAX {
            return None;
        }
        let revise = |(level, found): (usize, &Shortlist)| {
            let fits = |other: u32| {
                other != node && other < newer.end && (level == 0 || graph.level(other) >= level)
            };
            let mut earlier = found.candidates.iter().filter(|near| fits(near.node));
            let nodes = earlier
                .clone()
                .map(|near| near.node)
                .chain(newer.clone().filter(|other| fits(*other)));
            let mut candidates = Vec::new();
            measure(
                &Around(space, node),
                &Vec::from_iter(nodes),
                &mut candidates,
            );
            candidates.retain(|now| {
                earlier
                    .next()
                    .map_or(now.distance <= found.horizon, |then| then == now)
            });
            let kept = candidates
                .iter()
                .filter(|near| near.node < self.bound)
                .count();
            rank(node, &mut candidates);
            (4 * kept > 3 * found.candidates.len()).then_some(candidates)
        };
        self.levels.iter().enumerate().map(revise).collect()
    }
}
