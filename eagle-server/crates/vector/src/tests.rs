//! Kernels against plain sums, and graphs against a scan of all points.

use std::cell::Cell;

use crate::distance::portable;
use crate::hnsw::{self, Graph, GraphMut, random};
use crate::*;

fn unit(seed: u64) -> f32 {
    (random(seed) >> 40) as f32 / (1 << 23) as f32 - 1.0
}

#[test]
fn kernels_equal_plain_sums_at_any_length_and_alignment() {
    use Element::*;
    for element in [F32, F64, F16, BF16, I8, U8] {
        for len in [0, 1, 31, 32, 33, 100, 384] {
            let component = |seed| match element {
                F32 => unit(seed).to_le_bytes().to_vec(),
                F64 => f64::from(unit(seed)).to_le_bytes().to_vec(),
                F16 => (random(seed) as u16 & 0xbfff).to_le_bytes().to_vec(),
                BF16 => unit(seed).to_le_bytes()[2..].to_vec(),
                I8 | U8 => vec![random(seed) as u8],
            };
            let bytes: Vec<u8> = [0]
                .into_iter()
                .chain((0..2 * len as u64).flat_map(component))
                .collect();
            let (a, b) = bytes[1..].split_at(len * element.size());
            let mut values = Vec::new();
            element.decode(&bytes[1..], &mut values);
            let pairs = || (0..len).map(|at| (f64::from(values[at]), f64::from(values[len + at])));
            assert!((element.dot(a, b) - pairs().map(|(a, b)| a * b).sum::<f64>()).abs() < 1e-3);
            assert!(
                (element.squared_l2(a, b) - pairs().map(|(a, b)| (a - b).powi(2)).sum::<f64>())
                    .abs()
                    < 1e-3
            );
            assert_eq!(
                hamming(a, b),
                a.iter().zip(b).map(|(a, b)| (a ^ b).count_ones()).sum()
            );
            if element == F32 {
                assert_eq!(
                    F32.dot(a, b),
                    f64::from(portable::floats::<false, 4, _>(a, b, f32::from_le_bytes))
                );
            }
            let mut codes = Vec::new();
            let step = quantise(&values, &mut codes) / 127.0;
            assert!(codes.iter().zip(&values).all(|(&code, value)| {
                (f32::from(code as i8) * step - value).abs() <= step * 0.501
            }));
            let (a, b) = codes.split_at(len);
            assert_eq!(f64::from(dot_quantised(a, b)), I8.dot(a, b));
        }
    }
    let mut halves = Vec::new();
    F16.decode(
        [0x3c00, 0xc000, 0x7bff, 1, 0x7c00]
            .map(u16::to_le_bytes)
            .as_flattened(),
        &mut halves,
    );
    assert_eq!(
        halves,
        [1.0, -2.0, 65504.0, 1.0 / 16_777_216.0, f32::INFINITY]
    );
    assert_eq!(
        U8.dot(&[255; 40_000], &[255; 40_000]),
        255.0 * 255.0 * 40_000.0
    );
}

struct Points(Vec<[f32; 3]>);

fn point(seed: u64) -> [f32; 3] {
    [0, 1, 2].map(|axis| unit(3 * seed + axis))
}

/// The distance is shifted, so that near points have negative ones.
fn apart(a: [f32; 3], b: [f32; 3]) -> f32 {
    (a[0] - b[0]).powi(2) + (a[1] - b[1]).powi(2) + (a[2] - b[2]).powi(2) - 0.05
}

impl Space for Points {
    fn between(&self, a: u32, b: u32) -> f32 {
        apart(self.0[a as usize], self.0[b as usize])
    }
}

/// Asserts that searches find nearly all of the ten nearest among `nodes`, and that a wide search finds every node.
fn assert_finds(graph: &impl Graph, points: &Points, nodes: &[u32]) {
    let accept = |node| nodes.binary_search(&node).is_ok();
    let mut hits = 0;
    for query in (9000..9020).map(point) {
        let target = |node: u32| apart(query, points.0[node as usize]);
        let mut all: Vec<_> = nodes.iter().copied().map(target).collect();
        let tenth = *all.select_nth_unstable_by(9, f32::total_cmp).1;
        let found = hnsw::search(graph, &target, 20, accept, || false);
        assert!(
            found.is_sorted_by_key(|near| near.distance)
                && found.iter().all(|near| accept(near.node))
        );
        hits += found[..10]
            .iter()
            .filter(|near| near.distance <= tenth)
            .count();
    }
    assert!(hits >= 190, "{hits} of 200");
    assert_eq!(
        hnsw::search(
            graph,
            &|node| points.between(0, node),
            usize::MAX,
            accept,
            || false
        )
        .len(),
        nodes.len()
    );
}

fn build(points: &Points, base: Option<(Packed, &[u32])>, cancel: bool) -> Option<Vec<u8>> {
    Build {
        count: points.0.len() as u32,
        m: 6,
        ef: 24,
        threads: 2,
        base,
        goes_on: &|| !cancel,
    }
    .run(points)
}

#[test]
fn a_packed_graph_finds_the_nearest_also_after_a_merge() {
    let points = Points((0..800).map(|seed| point(seed.min(720))).collect());
    let bytes = build(&points, None, false).unwrap();
    let graph = Packed::open(&bytes).unwrap();
    assert_finds(&graph, &points, &Vec::from_iter(0..800));
    assert_finds(&graph, &points, &Vec::from_iter((0..800).step_by(7)));
    assert_eq!(graph.search(&|_| 0.0, 5, |_| true, || true), None);
    assert_eq!(build(&points, None, true), None);

    let mut merged = Points((1000..1100).map(point).collect());
    let mut numbers = vec![NONE; 800];
    for old in (0..800).filter(|old| old % 3 != 0) {
        numbers[old] = merged.0.len() as u32;
        merged.0.push(points.0[old]);
    }
    let bytes = build(&merged, Some((graph, &numbers)), false).unwrap();
    assert_finds(
        &Packed::open(&bytes).unwrap(),
        &merged,
        &Vec::from_iter(0..merged.0.len() as u32),
    );
}

#[test]
fn tiny_and_damaged_graphs_yield_only_their_nodes() {
    for count in [0, 1, 2, 20] {
        let bytes = build(&Points((0..count).map(point).collect()), None, false).unwrap();
        let all =
            |bytes: &[u8]| Packed::open(bytes)?.search(&|node| node as f32, 99, |_| true, || false);
        assert_eq!(all(&bytes).unwrap().len() as u64, count);
        for at in (0..bytes.len()).step_by(4) {
            assert_eq!(all(&bytes[..at]), None);
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x11;
            assert!(
                all(&damaged)
                    .iter()
                    .flatten()
                    .all(|near| u64::from(near.node) < count)
            );
        }
    }
}

struct Lists {
    entry: Option<u32>,
    links: Vec<Vec<Vec<u32>>>,
}

impl Graph for Lists {
    fn bound(&self) -> u32 {
        self.links.len() as u32
    }

    fn entry(&self) -> Option<(u32, usize)> {
        self.entry.map(|node| (node, self.level(node)))
    }

    fn links(&self, node: u32, level: usize, out: &mut Vec<u32>) {
        out.extend(&self.links[node as usize][level]);
    }
}

impl GraphMut for Lists {
    fn m(&self) -> usize {
        6
    }

    fn level(&self, node: u32) -> usize {
        hnsw::draw_level(node.into(), 6)
    }

    fn set_entry(&mut self, node: Option<u32>) {
        self.entry = node;
    }

    fn add_link(&mut self, node: u32, level: usize, to: u32) {
        let links = &mut self.links[node as usize][level];
        assert!(node != to && !links.contains(&to) && links.len() < hnsw::capacity(6, level));
        links.push(to);
    }

    fn remove_link(&mut self, node: u32, level: usize, to: u32) {
        let links = &mut self.links[node as usize][level];
        links.remove(links.iter().position(|&link| link == to).unwrap());
    }
}

#[test]
fn a_mutual_graph_stays_searchable_while_it_is_emptied() {
    let points = Points((0..600).map(|seed| point(seed.min(540))).collect());
    let links = (0..600)
        .map(|node| vec![Vec::new(); hnsw::draw_level(node, 6) + 1])
        .collect();
    let mut graph = Lists { entry: None, links };
    let mut nodes = Vec::from_iter(0..600);
    nodes
        .iter()
        .for_each(|&node| hnsw::insert(&mut graph, &points, node, 24));
    while !nodes.is_empty() {
        if nodes.len() % 140 == 40 {
            assert_finds(&graph, &points, &nodes);
        }
        let node = nodes.remove(random(nodes.len() as u64) as usize % nodes.len());
        hnsw::remove(&mut graph, &points, node);
    }
    assert!(graph.entry.is_none() && graph.links.iter().flatten().all(Vec::is_empty));
}

/// Counts the distances that are measured.
struct Counting<'a>(&'a Points, Cell<usize>);

impl Space for Counting<'_> {
    fn between(&self, a: u32, b: u32) -> f32 {
        self.1.update(|count| count + 1);
        self.0.between(a, b)
    }
}

/// Inserts all points in rounds, each surveyed in `seen` before the first of its round is linked. Also returns the number of distances
/// that the linking has measured.
fn built_from_surveys(points: &Points, seen: &Points) -> (Lists, usize) {
    let (mut graph, counting) = (
        Lists {
            entry: None,
            links: Vec::new(),
        },
        Counting(points, Cell::new(0)),
    );
    for round in Vec::from_iter(0..points.0.len() as u32).chunks(16) {
        let surveys = Vec::from_iter(
            round
                .iter()
                .map(|&node| hnsw::Survey::new(&graph, seen, node, 24)),
        );
        for (&node, survey) in round.iter().zip(surveys) {
            graph.links.push(vec![Vec::new(); graph.level(node) + 1]);
            survey.insert(&mut graph, &counting, node, 24);
        }
    }
    (graph, counting.1.get())
}

#[test]
fn a_survey_saves_the_search_unless_it_is_of_other_vectors() {
    // The two points of a pair are inserted in one round, so no survey has the nearest neighbour.
    let of_pair = |seed: u64| point(seed / 2).map(|axis| axis + (seed % 2) as f32 * 1e-3);
    let points = Points((0..800).map(of_pair).collect());
    let others = Points((5000..5800).map(point).collect());
    let [right, wrong] = [&points, &others].map(|seen| {
        let (graph, distances) = built_from_surveys(&points, seen);
        assert_finds(&graph, &points, &Vec::from_iter(0..800));
        assert!((0..800).all(|node| graph.links[node][0].contains(&(node as u32 ^ 1))));
        distances
    });
    assert!(right < wrong * 3 / 4, "{right} and {wrong}");
}
