//! Closed lines that do not touch themselves, and how two of them lie to each other.

use super::vertex::{Vertex, angles_overlap, cross, determinant, is_on_edge, is_same_way, side};
use super::{Bounds, Coordinates, Spend};
use crate::Error;

/// The least cosine of the angle between the centre of a ring on the sphere and a vertex.
const REACH_MIN: f64 = 1e-6;
/// Covers the rounding of a distance on the unit sphere.
const MARGIN: f64 = 1e-14;
/// The steps that the exact tests for an edge count as.
const TEST_STEPS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Inside,
    Border,
    Outside,
}

/// How the area in a ring lies to that in another.
#[derive(Clone, Copy, Default)]
pub(super) struct Contact {
    /// The two lines have a point in common.
    pub touches: bool,
    /// A part of the area is inside the other ring.
    pub enters: bool,
    /// A part of it is outside.
    pub leaves: bool,
}

pub(super) struct Ring {
    /// Three or more, with the inside on their left.
    vertices: Vec<Vertex>,
    coordinates: Coordinates,
    /// The ring lies in the half of space around this ray.
    centre: Vertex,
    pub bounds: Bounds,
}

/// The line from one vertex of a ring to the next.
struct Edge {
    bounds: Bounds,
    at: usize,
    is_of_other: bool,
}

/// The centre of a hemisphere with all vertices. A guess moves towards the farthest vertex, in ever smaller steps.
fn hemisphere(vertices: &[Vertex]) -> Option<Vertex> {
    let mut guess = [0, 1, 2].map(|axis| {
        let all = vertices.iter().map(|vertex| vertex.at[axis]);
        (all.clone().fold(1.0, f64::min) + all.fold(-1.0, f64::max)) / 2.0
    });
    for step in 2..64 {
        let length = Vertex::from(guess).distance([0.0; 3].into());
        let centre = Vertex::from(guess.map(|part| part / length));
        let farthest = vertices
            .iter()
            .min_by(|one, other| centre.dot(**one).total_cmp(&centre.dot(**other)))?;
        if centre.dot(*farthest) > REACH_MIN {
            return Some(centre);
        }
        guess =
            [0, 1, 2].map(|axis| guess[axis] + (farthest.at[axis] - guess[axis]) / f64::from(step));
    }
    None
}

/// Visits the pairs of edges whose bounds meet, until `visit` returns true. Returns whether it did.
fn any_pair(
    mut edges: Vec<Edge>,
    spend: Spend<'_>,
    mut visit: impl FnMut(&Edge, &Edge) -> bool,
) -> Result<bool, Error> {
    edges.sort_unstable_by(|one, other| one.bounds.low[0].total_cmp(&other.bounds.low[0]));
    for (at, edge) in edges.iter().enumerate() {
        let mut steps = TEST_STEPS;
        let later = edges[at + 1..].iter();
        for other in later.take_while(|other| other.bounds.low[0] <= edge.bounds.high[0]) {
            let meets = edge.bounds.meets(&other.bounds);
            steps += if meets { TEST_STEPS } else { 1 };
            if meets && visit(edge, other) {
                return Ok(true);
            }
        }
        spend(steps)?;
    }
    Ok(false)
}

impl Ring {
    /// The positions may go either way round. On the sphere, the inside is the smaller part.
    pub fn new(positions: &[[f64; 2]], coordinates: Coordinates) -> Result<Ring, Error> {
        let mut vertices = Vec::from_iter(positions.iter().map(|at| Vertex::new(*at, coordinates)));
        vertices.dedup();
        if vertices.first() == vertices.last() {
            vertices.pop();
        }
        if vertices.len() < 3 {
            return Err("invalid geometry: a ring has too few points".into());
        }
        let (centre, bounds) = match coordinates {
            Coordinates::Flat => (
                [0.0, 0.0, 1.0].into(),
                Bounds::around(vertices.iter().copied(), 0.0),
            ),
            Coordinates::Spherical => {
                let centre = hemisphere(&vertices).ok_or("a polygon must fit in a hemisphere")?;
                let distances = vertices.iter().map(|vertex| centre.distance(*vertex));
                let radius = distances.fold(0.0, f64::max) + MARGIN;
                (centre, Bounds::around([centre].into_iter(), radius))
            }
        };
        // The area of the ring's shadow on the plane that touches the centre.
        let areas = vertices[1..].windows(2).map(|pair| {
            determinant(vertices[0], pair[0], pair[1]) / centre.dot(pair[0]) / centre.dot(pair[1])
        });
        if areas.sum::<f64>() < 0.0 {
            vertices.reverse();
        }
        Ok(Ring {
            vertices,
            coordinates,
            centre,
            bounds,
        })
    }

    fn vertex(&self, at: usize) -> Vertex {
        self.vertices[at % self.vertices.len()]
    }

    fn ends(&self, at: usize) -> [Vertex; 2] {
        [self.vertex(at), self.vertex(at + 1)]
    }

    fn edges(&self, is_of_other: bool) -> impl Iterator<Item = Edge> {
        (0..self.vertices.len()).map(move |at| {
            let [a, b] = self.ends(at);
            let bulge = match self.coordinates {
                Coordinates::Flat => 0.0,
                Coordinates::Spherical => a.distance(b).powi(2) / 4.0 + MARGIN,
            };
            Edge {
                bounds: Bounds::around([a, b].into_iter(), bulge),
                at,
                is_of_other,
            }
        })
    }

    /// If the point is on this edge, the inner angle of the ring there.
    fn angle_at(&self, point: Vertex, at: usize) -> Option<[Vertex; 2]> {
        let [a, b] = self.ends(at);
        match point == a {
            true => Some([b, self.vertex(at + self.vertices.len() - 1)]),
            false => is_on_edge(point, a, b).then_some([b, a]),
        }
    }

    pub fn is_simple(&self, spend: Spend<'_>) -> Result<bool, Error> {
        let turns_back = |at: usize| {
            let [before, corner, after] = [0, 1, 2].map(|step| self.vertex(at + step));
            side(before, corner, after) == 0 && is_same_way(corner, before, after)
        };
        let meet = |one: &Edge, other: &Edge| {
            let ([a, b], [c, d]) = (self.ends(one.at), self.ends(other.at));
            cross([a, b], [c, d]) || is_on_edge(a, c, d) || is_on_edge(c, a, b)
        };
        Ok(!(0..self.vertices.len()).any(turns_back)
            && !any_pair(self.edges(false).collect(), spend, meet)?)
    }

    /// Counts the edges that cross a line from the point to a place beyond the ring's half of space.
    pub fn place_of(&self, point: Vertex, spend: Spend<'_>) -> Result<Place, Error> {
        spend(1)?;
        if self.centre.dot(point) < REACH_MIN / 2.0
            || !self.bounds.meets(&Bounds::around([point].into_iter(), 0.0))
        {
            return Ok(Place::Outside);
        }
        spend(TEST_STEPS * self.vertices.len())?;
        let beyond = self.centre.cross(self.centre.axis(false));
        let is_left = |vertex| side(point, beyond, vertex) > 0;
        let (mut is_inside, mut begins_left) = (false, is_left(self.vertex(0)));
        for at in 0..self.vertices.len() {
            let [a, b] = self.ends(at);
            let (ends_left, turn) = (is_left(b), side(a, b, point));
            if turn == 0 && is_on_edge(point, a, b) {
                return Ok(Place::Border);
            }
            is_inside ^= begins_left != ends_left && (turn > 0) == ends_left;
            begins_left = ends_left;
        }
        Ok(if is_inside {
            Place::Inside
        } else {
            Place::Outside
        })
    }

    /// If the rings touch without crossing, their angles at those points tell all. If they do not touch, one vertex of each does.
    pub fn contact(&self, other: &Ring, spend: Spend<'_>) -> Result<Contact, Error> {
        let mut contact = Contact::default();
        if self.bounds.meets(&other.bounds) {
            spend(self.vertices.len() + other.vertices.len())?;
            let own = self.edges(false);
            let others = other.edges(true);
            let edges = own
                .filter(|edge| edge.bounds.meets(&other.bounds))
                .chain(others.filter(|edge| edge.bounds.meets(&self.bounds)));
            any_pair(edges.collect(), spend, |one, next| {
                match (one.is_of_other, next.is_of_other) {
                    (false, true) => self.note_contact(one.at, other, next.at, &mut contact),
                    (true, false) => self.note_contact(next.at, other, one.at, &mut contact),
                    _ => {}
                }
                contact.enters && contact.leaves
            })?;
        }
        if !contact.touches {
            contact.leaves = other.place_of(self.vertex(0), spend)? != Place::Inside;
            contact.enters =
                !contact.leaves || self.place_of(other.vertex(0), spend)? == Place::Inside;
        }
        Ok(contact)
    }

    /// Adds what one edge of each ring shows.
    fn note_contact(&self, own: usize, other: &Ring, theirs: usize, contact: &mut Contact) {
        if cross(self.ends(own), other.ends(theirs)) {
            (contact.touches, contact.enters, contact.leaves) = (true, true, true);
        }
        for point in [self.vertex(own), other.vertex(theirs)] {
            if let Some(angle) = self.angle_at(point, own)
                && let Some([start, end]) = other.angle_at(point, theirs)
            {
                contact.touches = true;
                contact.enters |= angles_overlap(point, angle, [start, end]);
                contact.leaves |= angles_overlap(point, angle, [end, start]);
            }
        }
    }
}
