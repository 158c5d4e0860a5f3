//! Merges that run in the background, while the index goes on changing.

use super::marks::{Edits, Marked, records};
use super::segment::combine::Combination;
use super::{Context, Index, Part, policy};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A planned merge. No other merge takes its inputs until it, or its result, is dropped.
pub struct Merge {
    context: Context,
    inputs: Vec<Arc<Marked>>,
    builds_graphs: bool,
}

impl Drop for Merge {
    fn drop(&mut self) {
        for input in &self.inputs {
            input.is_reserved.store(false, Relaxed);
        }
    }
}

impl Merge {
    pub fn builds_graphs(&self) -> bool {
        self.builds_graphs
    }

    /// Writes the new segment. Calls `goes_on` for each term and vector; `None` if that has returned false.
    pub fn run(self, threads: usize, goes_on: &(dyn Fn() -> bool + Sync)) -> Option<Merged> {
        let combination =
            Combination::new(&self.inputs, self.builds_graphs.then_some(threads), goes_on);
        let bytes = combination.write(&self.context.schema, self.context.seed)?;
        Some(Merged {
            output: Marked::new(&self.context, bytes),
            numbers: combination.numbers,
            merge: self,
        })
    }
}

/// The result of a merge, for [`Index::install`].
pub struct Merged {
    merge: Merge,
    output: Marked,
    /// For each input, the new number of each document.
    numbers: Vec<Vec<u32>>,
}

impl Merged {
    pub fn bytes(&self) -> usize {
        self.output.segment.part.bytes.len()
    }

    /// The numbers of the parts that were merged.
    pub fn inputs(&self) -> impl Iterator<Item = u64> {
        let parts = self.merge.inputs.iter().flat_map(|input| input.parts());
        parts.map(|part| part.number)
    }

    /// The new parts, which the server may store before it installs the merge.
    pub fn parts(&self) -> Vec<(u64, Bytes)> {
        self.output
            .parts()
            .map(|part| (part.number, part.bytes.clone()))
            .collect()
    }
}

impl Index {
    /// Plans the merge that is most due. A small one takes tens of milliseconds and builds no graph. An idle index is merged
    /// into fewer segments. Segments are not joined beyond `bytes_max`.
    pub fn plan_merge(&self, is_idle: bool, is_small: bool, bytes_max: usize) -> Option<Merge> {
        let (run, builds_graphs) = policy::choose(&self.segments, is_idle, is_small, bytes_max)?;
        self.reserve(run, builds_graphs)
    }

    /// Plans to rewrite the index segment whose deleted documents take the most bytes, without those documents. If `keeps_graphs` is false,
    /// the vector graphs are dropped. That makes the rewrite far faster, and a later merge builds them again.
    pub fn plan_purge(&self, keeps_graphs: bool) -> Option<Merge> {
        let (at, has_graph) = policy::most_deleted(&self.segments)?;
        self.reserve(at..at + 1, has_graph && keeps_graphs)
    }

    /// Whether graphs are due or being built for many vectors, which queries compare one by one until then.
    pub fn awaits_graph(&self, bytes_max: usize) -> bool {
        policy::awaits_graph(&self.segments, bytes_max)
    }

    fn reserve(&self, run: Range<usize>, builds_graphs: bool) -> Option<Merge> {
        let reserved = self.segments[run.clone()]
            .iter()
            .take_while(|input| !input.is_reserved.swap(true, Relaxed));
        let merge = Merge {
            context: self.context.clone(),
            inputs: reserved.cloned().collect(),
            builds_graphs,
        };
        (merge.inputs.len() == run.len()).then_some(merge)
    }

    /// Replaces the inputs of a merge by its output, with the changes since the plan. The merge must have been planned on this
    /// state or an earlier one. It is dropped if an input was gone by then.
    pub fn install(&mut self, merged: Merged) {
        let Merged {
            merge,
            mut output,
            numbers,
        } = merged;
        let is_same = |(now, then): (&Arc<Marked>, &Arc<Marked>)| {
            Arc::ptr_eq(&now.is_reserved, &then.is_reserved)
        };
        let Some(start) = self
            .segments
            .windows(merge.inputs.len())
            .position(|run| run.iter().zip(&merge.inputs).all(is_same))
        else {
            return;
        };
        let mut edits = Edits::default();
        for ((now, then), numbers) in self.segments[start..]
            .iter()
            .zip(&merge.inputs)
            .zip(&numbers)
        {
            carry_over(then, now, numbers, &mut edits);
        }
        output.edit(&self.context, edits);
        let output = (output.living > 0).then(|| Arc::new(output));
        Arc::make_mut(&mut self.segments).splice(start..start + merge.inputs.len(), output);
    }
}

/// Adds the changes between two states of a segment, under the documents' new numbers.
fn carry_over(then: &Marked, now: &Marked, numbers: &[u32], edits: &mut Edits) {
    for base in then.windows() {
        let mut deleted = then.living_in(base).clone();
        deleted.subtract(now.living_in(base));
        edits.deleted.extend(
            deleted
                .documents(base)
                .map(|document| numbers[document as usize]),
        );
    }
    let is_new = |run: &&Part| then.runs.iter().all(|old| old.number != run.number);
    let mut changed: Vec<_> = now
        .runs
        .iter()
        .rev()
        .filter(is_new)
        .flat_map(|run| records(run, 0))
        .collect();
    changed.sort_by_key(|(document, _)| *document);
    changed.dedup_by_key(|(document, _)| *document);
    changed.retain(|(document, _)| now.is_living(*document));
    edits.expiries.extend(
        changed
            .into_iter()
            .map(|(document, expiries)| (numbers[document as usize], expiries)),
    );
}
