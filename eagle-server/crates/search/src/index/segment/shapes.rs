//! The shapes of a GEOSHAPE field in a segment.

use super::coding::{Strings, u64_at};
use super::{FieldSection, Numbers, Segment};
use crate::query::NumberRange;
use crate::schema::FieldId;
use crate::shape::Bounds;
use std::ops::Range;

#[derive(Clone, Copy)]
pub struct Shapes<'a> {
    /// The stored form of each document's shape, or nothing.
    pub stored: Strings<'a>,
    /// The lower edges of their bounds.
    pub bottoms: Numbers<'a>,
    /// No bounds are higher than this.
    height: f64,
}

impl<'a> Shapes<'a> {
    pub fn open(segment: &'a Segment, field: FieldId) -> Shapes<'a> {
        Shapes {
            stored: segment.strings(
                (field, FieldSection::Codes),
                (field, FieldSection::VectorBounds),
            ),
            bottoms: segment.numbers(field),
            height: f64::from_bits(u64_at(segment.bytes((field, FieldSection::Extras)), 0)),
        }
    }

    /// The range of [`Shapes::bottoms`] with all shapes that may meet these bounds.
    pub(crate) fn near(&self, bounds: &Bounds) -> Range<u32> {
        self.bottoms.within(&NumberRange {
            min: (bounds.low[1] - self.height.next_up()).next_down(),
            max: bounds.high[1],
            excludes_min: false,
            excludes_max: false,
        })
    }
}
