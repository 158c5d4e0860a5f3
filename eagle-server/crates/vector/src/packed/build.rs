//! Builds a packed graph on several threads.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicUsize};
use std::sync::{Mutex, PoisonError};

use super::{Packed, VERSION};
use crate::hnsw::{
    Around, Graph, NONE, Near, Space, capacity, draw_level, is_diverse, measure, rank, surroundings,
};

/// The nodes that one thread inserts before the others join. In a tiny graph, nodes that miss each other would matter.
const ALONE: usize = 256;
const LOCKS: usize = 1024;

/// The parameters of a graph over the nodes `0..count`.
pub struct Build<'a> {
    pub count: u32,
    pub m: usize,
    /// The number of candidates for the links of a node.
    pub ef: usize,
    pub threads: usize,
    /// A graph whose links are kept, and the new number of each of its nodes, or [`NONE`] for a removed one. It is ignored if it has
    /// another `m`, or has lost more than half of its nodes.
    pub base: Option<(Packed<'a>, &'a [u32])>,
    /// Called for each node. Once it returns false, the build is cancelled.
    pub goes_on: &'a (dyn Fn() -> bool + Sync),
}

impl Build<'_> {
    /// Returns the bytes for [`Packed::open`], or `None` if the build was cancelled.
    pub fn run(&self, space: &(impl Space + Sync)) -> Option<Vec<u8>> {
        let m = self.m.max(2);
        let kept = self.kept(m);
        let seed = u64::from(self.count) << 32;
        let mut levels: Vec<_> = (0..self.count)
            .map(|node| draw_level(seed | u64::from(node), m))
            .collect();
        let mut is_new = vec![true; levels.len()];
        if let Some((base, _)) = self.base {
            for &(old, node) in &kept {
                levels[node as usize] = base.upper_rows(old).len();
                is_new[node as usize] = false;
            }
        }
        let mut draft = Draft::new(space, m, self.ef.max(m), &levels);
        let level = |node: &u32| levels[*node as usize];
        if let Some((base, numbers)) = self.base {
            self.each(&kept, |(old, _)| draft.inherit(&base, numbers, old))?;
            draft.entry = kept.iter().map(|&(_, node)| node).max_by_key(level);
        }
        // The highest node goes first, so that the entry does not change while several threads run.
        let mut new: Vec<_> = (0..self.count)
            .filter(|&node| is_new[node as usize])
            .collect();
        if let Some(highest) = new.iter().copied().max_by_key(level) {
            new.retain(|&node| node != highest);
            draft.insert(highest);
            draft.entry = draft.entry.into_iter().chain([highest]).max_by_key(level);
        }
        let (first, rest) = new.split_at(ALONE.min(new.len()));
        self.each(first, |node| draft.insert(node))?;
        self.each(rest, |node| draft.insert(node))?;
        draft.connect(self.goes_on)?;
        Some(draft.pack())
    }

    /// Lists the old and new numbers of the nodes whose links are kept.
    fn kept(&self, m: usize) -> Vec<(u32, u32)> {
        let Some((base, numbers)) = self
            .base
            .filter(|(base, numbers)| base.m == m && numbers.len() == base.count as usize)
        else {
            return Vec::new();
        };
        let kept: Vec<_> = (0..base.count)
            .zip(numbers.iter().copied())
            .filter(|&(_, node)| node != NONE)
            .collect();
        if kept.len() * 2 < numbers.len() {
            Vec::new()
        } else {
            kept
        }
    }

    fn each<T: Copy + Sync>(&self, items: &[T], run: impl Fn(T) + Sync) -> Option<()> {
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(&item) = items.get(next.fetch_add(1, Relaxed)) {
                if !(self.goes_on)() {
                    break;
                }
                run(item);
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..self.threads.min(items.len() / ALONE) {
                // If a thread cannot start, the others do its share.
                let _ = std::thread::Builder::new()
                    .name("graph".into())
                    .spawn_scoped(scope, work);
            }
            work();
        });
        (self.goes_on)().then_some(())
    }
}

/// A graph under construction. A row is written under its node's lock and read without: any mix of old and new links is valid.
struct Draft<'a, S> {
    space: &'a S,
    m: usize,
    ef: usize,
    entry: Option<u32>,
    ground: Vec<AtomicU32>,
    /// The first upper row of each node, and the number of rows.
    starts: Vec<usize>,
    upper: Vec<AtomicU32>,
    locks: Vec<Mutex<()>>,
}

impl<'a, S: Space> Draft<'a, S> {
    fn new(space: &'a S, m: usize, ef: usize, levels: &[usize]) -> Self {
        let unused = |count| (0..count).map(|_| AtomicU32::new(NONE)).collect();
        let (mut starts, mut rows) = (vec![0], 0);
        for level in levels {
            rows += level;
            starts.push(rows);
        }
        let locks = (0..LOCKS).map(|_| Mutex::new(())).collect();
        Self {
            space,
            m,
            ef,
            entry: None,
            ground: unused(levels.len() * 2 * m),
            starts,
            upper: unused(rows * m),
            locks,
        }
    }

    fn level(&self, node: u32) -> usize {
        self.starts[node as usize + 1] - self.starts[node as usize]
    }

    fn row(&self, node: u32, level: usize) -> &[AtomicU32] {
        match level {
            0 => &self.ground[node as usize * 2 * self.m..][..2 * self.m],
            _ if level > self.level(node) => &[],
            _ => &self.upper[(self.starts[node as usize] + level - 1) * self.m..][..self.m],
        }
    }

    fn ranked(&self, node: u32, others: &[u32]) -> Vec<Near> {
        let mut ranked = Vec::new();
        measure(&Around(self.space, node), others, &mut ranked);
        rank(node, &mut ranked);
        ranked
    }

    /// Chooses at most `limit` of the ranked candidates, in different directions.
    fn select(&self, candidates: &[Near], limit: usize) -> Vec<u32> {
        let mut chosen = Vec::with_capacity(limit);
        for &candidate in candidates {
            if chosen.len() < limit && is_diverse(self.space, &chosen, candidate, limit) {
                chosen.push(candidate);
            }
        }
        chosen.iter().map(|near| near.node).collect()
    }

    /// Adds links to a node, and thins them out if they are too many.
    fn link(&self, node: u32, level: usize, added: &[u32]) {
        let _lock = self.locks[node as usize % LOCKS]
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let row = self.row(node, level);
        let mut links = Vec::with_capacity(row.len() + added.len());
        self.links(node, level, &mut links);
        for link in added {
            if !links.contains(link) {
                links.push(*link);
            }
        }
        if links.len() > row.len() {
            links = self.select(&self.ranked(node, &links), row.len());
        }
        for (at, place) in row.iter().enumerate() {
            place.store(links.get(at).copied().unwrap_or(NONE), Relaxed);
        }
    }

    fn insert(&self, node: u32) {
        // From the ground up, so that a search that meets the node can go on below.
        for (level, candidates) in surroundings(self, self.space, node, self.level(node), self.ef)
            .iter()
            .enumerate()
        {
            let links = self.select(candidates, self.m);
            self.link(node, level, &links);
            links
                .iter()
                .for_each(|&other| self.link(other, level, &[node]));
        }
    }

    /// Copies the links of a node of the base. The neighbours of its removed neighbours may take their places.
    fn inherit(&self, base: &Packed, numbers: &[u32], old: u32) {
        let node = numbers[old as usize];
        let renumber = |links: &[u32]| -> Vec<u32> {
            links
                .iter()
                .map(|&link| numbers[link as usize])
                .filter(|&link| link != NONE && link != node)
                .collect()
        };
        for level in 0..=self.level(node) {
            let (mut direct, mut onward) = (Vec::new(), Vec::new());
            base.links(old, level, &mut direct);
            for &removed in direct
                .iter()
                .filter(|&&link| numbers[link as usize] == NONE)
            {
                base.links(removed, level, &mut onward);
            }
            let links = renumber(&direct);
            self.link(node, level, &links);
            if onward.is_empty() {
                continue;
            }
            onward.extend(&direct);
            onward.sort_unstable();
            onward.dedup();
            let mut added = self.select(
                &self.ranked(node, &renumber(&onward)),
                capacity(self.m, level),
            );
            added.retain(|link| !links.contains(link));
            added.truncate(direct.len() - links.len());
            self.link(node, level, &added);
            added
                .iter()
                .for_each(|&other| self.link(other, level, &[node]));
        }
    }

    /// Links to each node that cannot be reached from the entry on level 0, from the nearest one that can and has room.
    fn connect(&self, goes_on: &dyn Fn() -> bool) -> Option<()> {
        let mut is_reached = vec![false; self.bound() as usize];
        let mut pending = Vec::from_iter(self.entry);
        for node in 0..self.bound() {
            while let Some(next) = pending.pop() {
                if !std::mem::replace(&mut is_reached[next as usize], true) {
                    self.links(next, 0, &mut pending);
                }
            }
            if !goes_on() {
                return None;
            }
            if is_reached[node as usize] {
                continue;
            }
            let has_room = |host| {
                self.row(host, 0)
                    .last()
                    .is_some_and(|link| link.load(Relaxed) == NONE)
            };
            let hosts = surroundings(self, self.space, node, 0, self.ef).concat();
            let mut hosts = hosts
                .iter()
                .map(|near| near.node)
                .chain((0..node).rev().take(self.ef));
            if let Some(host) = hosts.find(|&host| is_reached[host as usize] && has_room(host)) {
                self.link(host, 0, &[node]);
                self.link(node, 0, &[host]);
                pending.push(node);
            }
        }
        Some(())
    }

    fn pack(&self) -> Vec<u8> {
        let rows = self.upper.len() / self.m;
        let header = [
            VERSION,
            self.bound(),
            self.m as u32,
            self.entry.unwrap_or(NONE),
            rows as u32,
        ];
        let owners = (0..self.bound()).flat_map(|node| std::iter::repeat_n(node, self.level(node)));
        let load = |link: &AtomicU32| link.load(Relaxed);
        let mut bytes =
            Vec::with_capacity(4 * (header.len() + self.ground.len() + rows + self.upper.len()));
        let words = header
            .into_iter()
            .chain(self.ground.iter().map(load))
            .chain(owners)
            .chain(self.upper.iter().map(load));
        words.for_each(|word| bytes.extend(word.to_le_bytes()));
        bytes
    }
}

impl<S: Space> Graph for Draft<'_, S> {
    fn bound(&self) -> u32 {
        (self.starts.len() - 1) as u32
    }

    fn entry(&self) -> Option<(u32, usize)> {
        self.entry.map(|node| (node, self.level(node)))
    }

    fn links(&self, node: u32, level: usize, out: &mut Vec<u32>) {
        out.extend(
            self.row(node, level)
                .iter()
                .map(|link| link.load(Relaxed))
                .take_while(|&link| link != NONE),
        );
    }

    fn prefetch_links(&self, node: u32) {
        self.row(node, 0)
            .iter()
            .step_by(16)
            .for_each(crate::prefetch_line);
    }
}
