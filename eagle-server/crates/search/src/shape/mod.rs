//! The points and polygons of GEOSHAPE fields, and their relations.
//!
//! The stored form of a shape is its `Bounds` and its rings. `FORMAT.md` of this crate specifies the bytes.

mod ring;
#[cfg(test)]
mod tests;
mod vertex;
mod wkt;

use crate::Error;
use ring::{Place, Ring};
use std::cell::Cell;
use vertex::Vertex;

/// The steps that checking a polygon may take: for each vertex, and in all. A step takes some nanoseconds.
const CHECK_STEPS_EACH: usize = 2048;
const CHECK_STEPS_MAX: usize = 1 << 28;

/// Counts steps of work, and fails if there have been too many.
pub(crate) type Spend<'a> = &'a dyn Fn(usize) -> Result<(), Error>;

/// The surface on which shapes lie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coordinates {
    Flat,
    /// Longitude and latitude in degrees. An edge is the shorter arc of a great circle.
    Spherical,
}

impl Coordinates {
    /// In the order of their numbers in the files of Redis.
    pub(crate) const ALL: [Coordinates; 2] = [Coordinates::Flat, Coordinates::Spherical];

    pub fn name(self) -> &'static str {
        match self {
            Coordinates::Flat => "FLAT",
            Coordinates::Spherical => "SPHERICAL",
        }
    }
}

/// How the shape of a document lies to that of a query. FT.EXPLAIN shows the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Contains = 1,
    Within,
    Disjoint,
    Intersects,
}

impl Relation {
    pub(crate) fn parse(name: &[u8]) -> Option<Relation> {
        Some(match crate::arguments::keyword(name).as_str() {
            "CONTAINS" => Relation::Contains,
            "WITHIN" => Relation::Within,
            "DISJOINT" => Relation::Disjoint,
            "INTERSECTS" => Relation::Intersects,
            _ => return None,
        })
    }
}

/// A rectangle around a shape, in the first two coordinates of its [vertices](Vertex).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub low: [f64; 2],
    pub high: [f64; 2],
}

impl Bounds {
    const BYTES: usize = 32;

    /// Those of a stored shape.
    pub fn read(stored: &[u8]) -> Option<Bounds> {
        let numbers = stored.get(..Bounds::BYTES)?.as_chunks().0;
        let [left, bottom, right, top] = [0, 1, 2, 3].map(|at| f64::from_le_bytes(numbers[at]));
        Some(Bounds {
            low: [left, bottom],
            high: [right, top],
        })
    }

    fn around(vertices: impl Iterator<Item = Vertex>, margin: f64) -> Bounds {
        let (mut low, mut high) = ([f64::INFINITY; 2], [f64::NEG_INFINITY; 2]);
        for vertex in vertices {
            low = [0, 1].map(|axis| low[axis].min(vertex.at[axis] - margin));
            high = [0, 1].map(|axis| high[axis].max(vertex.at[axis] + margin));
        }
        Bounds { low, high }
    }

    pub fn meets(&self, other: &Bounds) -> bool {
        (0..2).all(|axis| self.low[axis] <= other.high[axis] && other.low[axis] <= self.high[axis])
    }
}

enum Figure {
    Point(Vertex),
    Polygon { shell: Ring, holes: Vec<Ring> },
}

/// A point, or a polygon with any holes.
pub(crate) struct Shape {
    figure: Figure,
    coordinates: Coordinates,
    pub bounds: Bounds,
}

/// The most vertices that a text in WKT can have.
pub(crate) fn vertices_in(text: &[u8]) -> usize {
    1 + memchr::memchr_iter(b',', text).count()
}

/// Checks a shape in WKT, and returns its stored form.
pub(crate) fn parse(text: &[u8], coordinates: Coordinates) -> Result<Vec<u8>, Error> {
    let rings = wkt::parse(text, coordinates)?;
    let shape = Shape::new(&rings, coordinates)?;
    let left = Cell::new((CHECK_STEPS_EACH * vertices_in(text)).min(CHECK_STEPS_MAX));
    shape.check(&|steps| {
        let rest = left.get().checked_sub(steps);
        left.set(rest.ok_or("the polygon is too intricate to be checked")?);
        Ok(())
    })?;
    let Bounds { low, high } = shape.bounds;
    let mut stored = Vec::from_iter(low.into_iter().chain(high).flat_map(f64::to_le_bytes));
    for ring in rings {
        stored.extend((ring.len() as u32).to_le_bytes());
        stored.extend(ring.into_iter().flatten().flat_map(f64::to_le_bytes));
    }
    Ok(stored)
}

impl Shape {
    fn new(rings: &[Vec<[f64; 2]>], coordinates: Coordinates) -> Result<Shape, Error> {
        let (figure, bounds) = match rings {
            [] => return Err("the shape is empty".into()),
            [only] if only.len() == 1 => {
                let point = Vertex::new(only[0], coordinates);
                (
                    Figure::Point(point),
                    Bounds::around([point].into_iter(), 0.0),
                )
            }
            [shell, holes @ ..] => {
                let shell = Ring::new(shell, coordinates)?;
                let holes = holes.iter().map(|hole| Ring::new(hole, coordinates));
                let (bounds, holes) = (shell.bounds, holes.collect::<Result<_, _>>()?);
                (Figure::Polygon { shell, holes }, bounds)
            }
        };
        Ok(Shape {
            figure,
            coordinates,
            bounds,
        })
    }

    /// Reads the stored form.
    pub fn decode(stored: &[u8], coordinates: Coordinates) -> Result<Shape, Error> {
        const DAMAGED: &str = "A shape in the index is damaged";
        let (mut rest, mut rings) = (stored.get(Bounds::BYTES..).ok_or(DAMAGED)?, Vec::new());
        while let Some((count, after)) = rest.split_first_chunk() {
            let bytes = 16 * u32::from_le_bytes(*count) as usize;
            let (ring, after) = after.split_at_checked(bytes).ok_or(DAMAGED)?;
            let pairs = ring.as_chunks::<8>().0.as_chunks::<2>().0;
            rings.push(Vec::from_iter(
                pairs.iter().map(|pair| pair.map(f64::from_le_bytes)),
            ));
            rest = after;
        }
        Shape::new(&rings, coordinates)
    }

    fn check(&self, spend: Spend<'_>) -> Result<(), Error> {
        let Figure::Polygon { shell, holes } = &self.figure else {
            return Ok(());
        };
        for ring in holes.iter().chain([shell]) {
            if !ring.is_simple(spend)? {
                return Err("invalid geometry: a ring touches or crosses itself".into());
            }
        }
        for (at, hole) in holes.iter().enumerate() {
            if hole.contact(shell, spend)?.leaves {
                return Err("invalid geometry: a hole is not within the polygon".into());
            }
            if any(&holes[..at], |other| Ok(hole.contact(other, spend)?.enters))? {
                return Err("invalid geometry: two holes overlap".into());
            }
        }
        Ok(())
    }

    /// Whether a stored shape has the relation to this one. An empty string is no shape, and has no relation.
    pub fn is_met_by(
        &self,
        stored: &[u8],
        relation: Relation,
        spend: Spend<'_>,
    ) -> Result<bool, Error> {
        match Bounds::read(stored) {
            Some(bounds) if bounds.meets(&self.bounds) => spend(stored.len())?,
            bounds => return Ok(bounds.is_some() && relation == Relation::Disjoint),
        }
        let other = Shape::decode(stored, self.coordinates)?;
        match relation {
            Relation::Contains => self.is_within(&other, spend),
            Relation::Within => other.is_within(self, spend),
            Relation::Intersects => self.intersects(&other, spend),
            Relation::Disjoint => Ok(!self.intersects(&other, spend)?),
        }
    }

    fn place_of(&self, point: Vertex, spend: Spend<'_>) -> Result<Place, Error> {
        let (shell, holes) = match &self.figure {
            // As in Redis, nothing is within a point.
            Figure::Point(own) if *own == point => return Ok(Place::Border),
            Figure::Point(_) => return Ok(Place::Outside),
            Figure::Polygon { shell, holes } => (shell, holes),
        };
        for hole in holes {
            match hole.place_of(point, spend)? {
                Place::Inside => return Ok(Place::Outside),
                Place::Border => return Ok(Place::Border),
                Place::Outside => {}
            }
        }
        shell.place_of(point, spend)
    }

    /// A polygon may touch the border of the other, but a point must not lie on it.
    fn is_within(&self, other: &Shape, spend: Spend<'_>) -> Result<bool, Error> {
        match (&self.figure, &other.figure) {
            (Figure::Point(point), _) => Ok(other.place_of(*point, spend)? == Place::Inside),
            (_, Figure::Point(_)) => Ok(false),
            (
                Figure::Polygon { shell, holes },
                Figure::Polygon {
                    shell: outer,
                    holes: gaps,
                },
            ) => {
                let is_covered = |gap: &Ring| {
                    Ok(gap.contact(shell, spend)?.enters
                        && !any(holes, |hole| Ok(!gap.contact(hole, spend)?.leaves))?)
                };
                Ok(!shell.contact(outer, spend)?.leaves && !any(gaps, is_covered)?)
            }
        }
    }

    fn intersects(&self, other: &Shape, spend: Spend<'_>) -> Result<bool, Error> {
        match (&self.figure, &other.figure) {
            (Figure::Point(point), _) => Ok(other.place_of(*point, spend)? != Place::Outside),
            (_, Figure::Point(_)) => other.intersects(self, spend),
            (
                Figure::Polygon { shell, holes },
                Figure::Polygon {
                    shell: outer,
                    holes: gaps,
                },
            ) => {
                let is_island = |ring: &Ring, holes: &[Ring]| {
                    any(holes, |hole| {
                        let contact = ring.contact(hole, spend)?;
                        Ok(!contact.leaves && !contact.touches)
                    })
                };
                let contact = shell.contact(outer, spend)?;
                Ok((contact.touches || contact.enters)
                    && !is_island(shell, gaps)?
                    && !is_island(outer, holes)?)
            }
        }
    }
}

fn any(rings: &[Ring], test: impl Fn(&Ring) -> Result<bool, Error>) -> Result<bool, Error> {
    let mut results = rings.iter().map(test);
    let found = results.find(|result| *result != Ok(false));
    found.unwrap_or(Ok(false))
}
