//! The leaves of a query that test numbers, points, shapes, vectors and keys.

use super::budget::Budget;
use super::nearest::within_radius;
use crate::Error;
use crate::document::Point;
use crate::index::bits::{Bits, WINDOW};
use crate::index::segment::coding::Column;
use crate::index::segment::postings::END;
use crate::index::segment::shapes::Shapes;
use crate::index::segment::vectors::{Probe, Vectors, rounded};
use crate::index::segment::{FieldSection, Numbers, Segment};
use crate::query::{NumberRange, ShapeTest, VectorRange};
use crate::schema::FieldId;
use crate::shape::{Bounds, Relation, Shape};
use std::ops::Range;

/// Some documents of a segment. Only windows with a member take room.
#[derive(Default)]
pub struct Set(Vec<Option<Box<Bits>>>);

impl Set {
    pub fn collect(
        documents: impl IntoIterator<Item = u32>,
        budget: &Budget,
    ) -> Result<Set, Error> {
        let mut set = Set::default();
        for document in documents {
            set.window_mut(document).insert(document);
            budget.spend(1)?;
        }
        budget.allocate(set.windows().count() * size_of::<Bits>())?;
        Ok(set)
    }

    #[inline]
    pub fn window_mut(&mut self, document: u32) -> &mut Bits {
        let at = (document / WINDOW) as usize;
        if at >= self.0.len() {
            self.0.resize(at + 1, None);
        }
        self.0[at].get_or_insert_with(|| Box::new(Bits::EMPTY))
    }

    #[inline]
    pub fn window(&self, document: u32) -> &Bits {
        self.0
            .get((document / WINDOW) as usize)
            .and_then(Option::as_deref)
            .unwrap_or(&Bits::EMPTY)
    }

    #[inline]
    pub fn contains(&self, document: u32) -> bool {
        self.window(document).contains(document)
    }

    pub fn count(&self) -> usize {
        self.windows().map(|(_, bits)| bits.count()).sum()
    }

    pub fn windows(&self) -> impl Iterator<Item = (u32, &Bits)> {
        self.0
            .iter()
            .zip(0..)
            .filter_map(|(bits, at)| Some((at * WINDOW, bits.as_deref()?)))
    }

    /// The start of the first window with a member, from `base` on.
    pub fn next(&self, base: u32) -> u32 {
        let skipped = self
            .0
            .iter()
            .skip((base / WINDOW) as usize)
            .position(Option::is_some);
        skipped.map_or(END, |skipped| base + skipped as u32 * WINDOW)
    }
}

enum Test<'a> {
    /// The set is the result.
    Listed,
    Numeric {
        numbers: Numbers<'a>,
        within: Range<u32>,
        range: NumberRange,
        column: Column<'a>,
    },
    Geo {
        points: Numbers<'a>,
        within: Range<u32>,
        center: Point,
        meters: f64,
    },
    Shape {
        shapes: Box<Shapes<'a>>,
        within: Range<u32>,
        shape: Box<Shape>,
        relation: Relation,
    },
    Vector {
        vectors: Box<Vectors<'a>>,
        range: &'a VectorRange,
        has_walked: bool,
    },
}

/// A condition on values. It tests few candidates one by one. For many, it first lists its documents in the whole segment.
pub struct Condition<'a> {
    test: Test<'a>,
    /// Includes all documents that pass.
    set: Option<Set>,
    /// An upper estimate of their number.
    pub cost: usize,
    /// The documents of the window that are within a vector range, with their distances.
    distances: Vec<(u32, f64)>,
}

impl<'a> Condition<'a> {
    fn new(cost: usize, test: Test<'a>) -> Self {
        Condition {
            test,
            set: None,
            cost,
            distances: Vec::new(),
        }
    }

    pub fn listed(set: Set) -> Self {
        let cost = set.count();
        Condition {
            set: Some(set),
            ..Condition::new(cost, Test::Listed)
        }
    }

    pub fn numeric(segment: &'a Segment, field: FieldId, range: NumberRange) -> Self {
        let (numbers, column) = (
            segment.numbers(field),
            segment.column((field, FieldSection::SortColumn)),
        );
        let within = numbers.within(&range);
        Condition::new(
            within.len(),
            Test::Numeric {
                numbers,
                within,
                range,
                column,
            },
        )
    }

    pub fn geo(points: Numbers<'a>, center: Point, meters: f64) -> Self {
        let reach = degrees(meters);
        let within = points.within(&NumberRange {
            min: center.latitude - reach,
            max: center.latitude + reach,
            excludes_min: false,
            excludes_max: false,
        });
        Condition::new(
            within.len(),
            Test::Geo {
                points,
                within,
                center,
                meters,
            },
        )
    }

    pub fn shape(shapes: Shapes<'a>, test: &ShapeTest) -> Result<Self, Error> {
        let shape = Shape::decode(&test.stored, test.coordinates)?;
        let within = match test.relation {
            Relation::Disjoint => shapes.bottoms.all(),
            _ => shapes.near(&shape.bounds),
        };
        Ok(Condition::new(
            within.len(),
            Test::Shape {
                shapes: Box::new(shapes),
                within,
                shape: Box::new(shape),
                relation: test.relation,
            },
        ))
    }

    pub fn vector(vectors: Vectors<'a>, range: &'a VectorRange) -> Self {
        // The highest cost makes an intersection compare vectors last.
        Condition::new(
            usize::MAX,
            Test::Vector {
                vectors: Box::new(vectors),
                range,
                has_walked: false,
            },
        )
    }

    pub fn next(&self, base: u32) -> u32 {
        self.set.as_ref().map_or(base, |set| set.next(base))
    }

    /// Removes the candidates that fail. The segment has `count` documents.
    pub fn filter(
        &mut self,
        base: u32,
        count: u32,
        candidates: &mut Bits,
        budget: &Budget,
    ) -> Result<(), Error> {
        if self.set.is_none() {
            let expected = candidates.count() * (count - base).div_ceil(WINDOW) as usize;
            self.set = self.list(expected, budget)?;
        }
        if let Some(set) = &self.set {
            candidates.intersect(set.window(base));
        }
        match &self.test {
            Test::Numeric { range, column, .. } if self.set.is_none() => {
                budget.spend(candidates.count())?;
                candidates.retain(base, |document| range.contains(column.float(document)));
            }
            Test::Shape {
                shapes,
                shape,
                relation,
                ..
            } => {
                budget.spend(candidates.count())?;
                for document in std::mem::replace(candidates, Bits::EMPTY).documents(base) {
                    let stored = shapes.stored.get(document);
                    if shape.is_met_by(stored, *relation, &|steps| budget.spend(steps))? {
                        candidates.insert(document);
                    }
                }
            }
            Test::Vector { vectors, range, .. } => {
                let field = &vectors.exact.field;
                let (probe, radius) = (
                    Probe::new(field, &range.vector),
                    rounded(field, range.radius),
                );
                self.distances.clear();
                for document in std::mem::replace(candidates, Bits::EMPTY).documents(base) {
                    if vectors.has_only_codes() {
                        let (least, cost) = vectors.least(&probe, document, 1.0);
                        budget.spend(cost)?;
                        if least > radius {
                            continue;
                        }
                    }
                    budget.spend(vectors.cost(document))?;
                    if let Some(distance) = vectors
                        .distance(&probe, document)?
                        .filter(|distance| *distance <= radius)
                    {
                        candidates.insert(document);
                        self.distances
                            .extend(range.distance.map(|_| (document, distance)));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Lists the documents, unless testing the expected number of candidates is faster.
    fn list(&mut self, expected: usize, budget: &Budget) -> Result<Option<Set>, Error> {
        match &mut self.test {
            Test::Numeric {
                numbers, within, ..
            } if expected >= within.len() || !numbers.are_sort_values() => Set::collect(
                within.clone().map(|at| numbers.owners.get(at) as u32),
                budget,
            )
            .map(Some),
            Test::Geo {
                points,
                within,
                center,
                meters,
            } => {
                budget.spend(within.len())?;
                let reach = longitude_reach(*center, *meters);
                let inside = within.clone().filter(|at| {
                    let longitude = points.longitude(*at);
                    let apart = (longitude - center.longitude).abs();
                    apart.min(360.0 - apart) <= reach
                        && center.meters_to(Point {
                            longitude,
                            latitude: points.value(*at),
                        }) <= *meters
                });
                Set::collect(inside.map(|at| points.owners.get(at) as u32), budget).map(Some)
            }
            Test::Shape {
                shapes,
                within,
                shape,
                relation,
            } if expected >= within.len() && *relation != Relation::Disjoint => {
                budget.spend(within.len())?;
                let owners = within
                    .clone()
                    .map(|at| shapes.bottoms.owners.get(at) as u32);
                let near = owners.filter(|document| {
                    Bounds::read(shapes.stored.get(*document))
                        .is_some_and(|bounds| bounds.meets(&shape.bounds))
                });
                Set::collect(near, budget).map(Some)
            }
            Test::Vector {
                vectors,
                range,
                has_walked,
            } if !*has_walked && expected >= WINDOW as usize / 4 => {
                *has_walked = true;
                within_radius(vectors, range, expected, budget)
            }
            _ => Ok(None),
        }
    }

    /// The distance that the condition yields for a document of the window, after its position in the query's list.
    pub fn distance(&self, document: u32) -> Option<(usize, f64)> {
        let Test::Vector { range, .. } = &self.test else {
            return None;
        };
        let at = self
            .distances
            .binary_search_by_key(&document, |(own, _)| *own)
            .ok()?;
        Some((range.distance?, self.distances[at].1))
    }
}

/// The angle of an arc on the earth, with a margin for rounding.
fn degrees(meters: f64) -> f64 {
    (meters / Point::EARTH_METERS).to_degrees() + 1e-6
}

/// The most degrees of longitude between the centre of a circle and a point in it.
fn longitude_reach(center: Point, meters: f64) -> f64 {
    match degrees(meters) {
        reach if center.latitude.abs() + reach >= 89.0 => 180.0,
        reach => (reach.to_radians().sin() / center.latitude.to_radians().cos())
            .asin()
            .to_degrees(),
    }
}
