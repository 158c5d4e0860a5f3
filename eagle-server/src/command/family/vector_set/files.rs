//! Vector sets in RDB files and DUMP payloads, in the format of Redis 8. Fields in brackets depend on the flags.
//!
//! ```text
//!   set       dimensions, elements, quantisation + 256 M, flags, [input dimensions, matrix], each element
//!   element   name, [attributes], codes, count of the following numbers, ID, level + version << 24, each level, range << 32 + norm
//!   level     count of links, their limit, their IDs, and from version 1 on the farthest link's distance << 32 + its position
//! ```

use super::read::neighbours;
use crate::command::request::types::pieces::{GONE, STEP_BYTES};
use eagle_core::store::types::vector_set::{ElementRef, NewElement, VectorSetRef, VectorStep};
use eagle_rdb::DecodeError;
use eagle_rdb::module_fields::{FieldWriter, LoadFault, Loader};
use eagle_rdb::module_type::Save;
use eagle_vector_set::{Form, Import, MAX_LEVEL, Vector, capacity};
use std::collections::HashSet;

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;
const NODE_VERSION: u64 = 1;

const BAD_SETTINGS: DecodeError =
    DecodeError::Corrupt("vector set with invalid settings, or too large a projection");
const BAD_ELEMENT: DecodeError =
    DecodeError::Corrupt("vector set with an invalid or repeated element");
const BAD_LINKS: DecodeError = DecodeError::Corrupt("vector set with invalid links");

pub(super) fn save() -> Save {
    // The head, each row of the matrix and each element are one part.
    let mut part = 0;
    Box::new(move |fields, view, db, key, budget| {
        let set = view.vector_set(db, key)?.ok_or(GONE)?;
        let form = Form::of(&set);
        let (rows, row_bytes) = (
            form.dimensions.min(form.matrix_len()),
            4 * form.input_dimensions,
        );
        while part <= rows + set.count() as usize {
            if part == 0 {
                save_head(fields, &set, form);
            } else if budget.is_spent() {
                return Ok(false);
            } else if part <= rows {
                match set.matrix().chunks(row_bytes).nth(part - 1) {
                    Some(row) => fields.continue_string(row),
                    None => fields.continue_string(&form.standard_row(part - 1)),
                }
                budget.spend(row_bytes);
            } else {
                let element = set.element((part - rows - 1) as u32).ok_or(GONE)?;
                budget.spend_block(save_element(fields, &set, form, &element));
            }
            part += 1;
        }
        Ok(true)
    })
}

fn save_head(fields: &mut FieldWriter<'_>, set: &VectorSetRef<'_>, form: Form) {
    let [quantisation, m, dimensions, input] = form.numbers();
    let flags =
        u64::from(input > 0) * HAS_PROJECTION + u64::from(set.attributed() > 0) * HAS_ATTRIBUTES;
    for number in [dimensions, set.count().into(), m << 8 | quantisation, flags] {
        fields.number(number);
    }
    if input > 0 {
        fields.number(input);
        fields.begin_string(4 * form.matrix_len() as u64);
    }
}

/// Returns about how many bytes it has written.
fn save_element(
    fields: &mut FieldWriter<'_>,
    set: &VectorSetRef<'_>,
    form: Form,
    element: &ElementRef<'_>,
) -> usize {
    // The format has no field for the entry. With the lowest ID it is the entry again after loading.
    let id = |number: u32| match number {
        _ if number == set.entry() => 1,
        0 => u64::from(set.entry()) + 1,
        _ => u64::from(number) + 1,
    };
    let pair = |high: u32, low: u32| u64::from(high) << 32 | u64::from(low);
    let mut numbers = vec![
        id(element.number),
        NODE_VERSION << 24 | element.level as u64,
    ];
    for level in 0..=element.level {
        let neighbours = neighbours(set, element, level);
        numbers.extend([neighbours.len() as u64, capacity(form.m, level) as u64]);
        numbers.extend(neighbours.iter().map(|neighbour| id(neighbour.number)));
        // The bits of distances sort as their values do.
        let distances = neighbours
            .iter()
            .map(|neighbour| form.distance(element.vector, neighbour.vector).to_bits());
        numbers.push(
            distances
                .zip(0..)
                .map(|(distance, at)| pair(distance, at))
                .max()
                .unwrap_or(0),
        );
    }
    let vector = Vector::of(element.vector);
    numbers.push(pair(vector.range.to_bits(), vector.norm.to_bits()));
    fields.string(element.name);
    if set.attributed() > 0 {
        fields.string(element.attributes);
    }
    fields.string(vector.codes);
    fields.number(numbers.len() as u64);
    numbers.iter().for_each(|&number| fields.number(number));
    element.name.len() + element.attributes.len() + vector.codes.len() + 8 * numbers.len()
}

/// Stores the elements as they come. Their links wait in the heap until all IDs are known.
pub(super) fn load(loader: &mut Loader<'_>, _: u16) -> Result<(), LoadFault> {
    let [dimensions, count, settings, flags] = [
        loader.number()?,
        loader.number()?,
        loader.number()?,
        loader.number()?,
    ];
    let (input, mut matrix) = match flags & HAS_PROJECTION {
        0 => (0, Vec::new()),
        _ => (loader.number()?, loader.string()?),
    };
    let form = Form::from_numbers([settings & 0xff, settings >> 8, dimensions, input]);
    let form = form
        .filter(|form| {
            matrix.len() == 4 * form.matrix_len() && flags <= HAS_PROJECTION | HAS_ATTRIBUTES
        })
        .ok_or(BAD_SETTINGS)?;
    if input > 0
        && matrix
            .chunks(4 * input as usize)
            .enumerate()
            .all(|(at, row)| row == form.standard_row(at))
    {
        matrix = Vec::new();
    }
    let store = |loader: &mut Loader<'_>, steps: &[VectorStep<'_>]| {
        loader.store(&|view, db, key| {
            view.edit_vector_set(db, key, (form.shape(), &matrix), steps.iter().copied())
        })
    };
    let (mut graph, mut names) = (Import::default(), HashSet::new());
    for _ in 0..count {
        let name = loader.string()?;
        let attributes = if flags & HAS_ATTRIBUTES == 0 {
            Vec::new()
        } else {
            loader.string()?
        };
        let codes = loader.string()?;
        let numbers = (0..loader.number()?)
            .map(|_| loader.number())
            .collect::<Result<Vec<_>, _>>()?;
        let [id, head, ref rows @ .., scales] = numbers[..] else {
            return Err(BAD_LINKS.into());
        };
        graph.push(id, levels(head, rows).ok_or(BAD_LINKS)?);
        let vector = Vector {
            norm: f32::from_bits(scales as u32),
            range: f32::from_bits((scales >> 32) as u32),
            codes: &codes,
        }
        .stored();
        if !form.admits(&vector)
            || name.len().max(attributes.len()) > NewElement::TEXT_BYTES_MAX
            || names.contains(&name)
        {
            return Err(BAD_ELEMENT.into());
        }
        store(
            loader,
            &[VectorStep::Put(NewElement {
                name: &name,
                vector: &vector,
                attributes: &attributes,
                level: head as u8,
            })],
        )?;
        names.insert(name);
    }
    drop(names);
    let graph = graph.link(form.m).ok_or(BAD_LINKS)?;
    let mut steps = graph
        .steps()
        .chain([VectorStep::Entry(graph.entry)])
        .peekable();
    while steps.peek().is_some() {
        store(
            loader,
            &Vec::from_iter(steps.by_ref().take(STEP_BYTES / (8 * form.m))),
        )?;
    }
    Ok(())
}

/// Splits an element's numbers into the links of each level.
fn levels(head: u64, mut rest: &[u64]) -> Option<Vec<Vec<u64>>> {
    /// Redis lets a node have more links than M allows, but never this many.
    const LINKS_MAX: u64 = 4 * *Form::M.end() as u64;
    let (level, version) = (usize::from(head as u8), head >> 24);
    if level > MAX_LEVEL || version > NODE_VERSION {
        return None;
    }
    let mut levels = Vec::with_capacity(level + 1);
    for _ in 0..=level {
        let (&[count, limit], after) = rest.split_first_chunk()?;
        let (links, after) = after
            .split_at_checked(count as usize)
            .filter(|_| count <= limit.min(LINKS_MAX))?;
        levels.push(links.to_vec());
        rest = after.get(usize::from(version > 0)..)?;
    }
    rest.is_empty().then_some(levels)
}
