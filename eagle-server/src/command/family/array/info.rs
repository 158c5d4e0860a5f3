//! ARINFO: describes an array.
//!
//! Redis keeps an array in slices of 4096 indexes, and tells how these are filled. Here the same figures describe how
//! the elements are spread over such slices, whatever chunks they lie in.

use super::{READS, SINCE, find};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors;
use crate::command::request::spec::{Categories, Command, Docs, Flags, Scope};
use eagle_core::resp::Writer;
use eagle_core::store::ArrayRef;
use std::ops::RangeInclusive;

const SLICE_INDEXES: u64 = 4096;

/// A slice with more elements counts as dense.
const SPARSE_ELEMENTS_MAX: u64 = 10;

/// ARINFO key [FULL] -- returns the sizes of an array; with FULL, also how its slices are filled.
pub(super) const ARINFO: Command = Command::new(
    "arinfo",
    -2,
    arinfo,
    Docs::new(
        "array",
        SINCE,
        "Report the sizes of an array, and how densely it is filled",
    )
    .complexity("O(log N) per used slice of 4096 indexes, for N elements; O(N) with FULL")
    .syntax("key [FULL]"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn arinfo(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, is_full) = (args.word()?, args.accept("full"));
    args.finish()?;
    let array = find(cx, key)?.ok_or(errors::NO_SUCH_KEY)?;
    let next = Some(array.next_index()).filter(|next| *next != u64::MAX);
    let figures = [
        ("count", array.count()),
        ("len", array.span()),
        ("next-insert-index", next.unwrap_or(0)),
        ("slices", slices(array).count() as u64),
        ("directory-size", array.chunk_count()),
        ("super-dir-entries", 0),
        ("slice-size", SLICE_INDEXES),
    ];
    cx.out.map(figures.len() + if is_full { 5 } else { 0 });
    for (name, figure) in figures {
        cx.out.bulk(name);
        cx.out.unsigned(figure);
    }
    if is_full {
        write_filling(cx.out, array);
    }
    Ok(Flow::Done)
}

/// For each slice that has elements: the indexes from its first element to its end.
fn slices(array: ArrayRef<'_>) -> impl Iterator<Item = RangeInclusive<u64>> {
    let from = move |index| {
        let (first, _) = array.range(index..=u64::MAX).next()?;
        Some(first..=first | (SLICE_INDEXES - 1))
    };
    std::iter::successors(from(0), move |slice| from(slice.end().checked_add(1)?))
}

/// Writes the five figures of FULL.
fn write_filling(out: &mut Writer, array: ArrayRef<'_>) {
    let (mut dense, mut dense_elements, mut dense_places, mut sparse) = (0, 0, 0, 0);
    for slice in slices(array) {
        let first = *slice.start();
        let elements = array.range(slice);
        let (count, last) = elements.fold((0, first), |(count, _), (index, _)| (count + 1, index));
        if count > SPARSE_ELEMENTS_MAX {
            dense += 1;
            dense_elements += count;
            dense_places += last - first + 1;
        } else {
            sparse += 1;
        }
    }
    for (name, count) in [("dense-slices", dense), ("sparse-slices", sparse)] {
        out.bulk(name);
        out.unsigned(count);
    }
    for (name, sum, parts) in [
        ("avg-dense-size", dense_places, dense),
        ("avg-dense-fill", dense_elements, dense_places),
        ("avg-sparse-size", array.count() - dense_elements, sparse),
    ] {
        out.bulk(name);
        out.double(sum as f64 / parts.max(1) as f64);
    }
}
