//! Exact tests on the corners of shapes.
//!
//! A vertex is a ray from the origin of space: through a point of the unit sphere, or of the plane z = 1. A line of either
//! surface then lies in a plane through the origin, so the same tests serve both.

use super::Coordinates;
use robust::{Coord3D, orient3d};

#[derive(Clone, Copy, Debug)]
pub(super) struct Vertex {
    pub at: [f64; 3],
    /// The longitude. Rounding moves the rays of one meridian out of their plane, but they must count as one line.
    meridian: Option<f64>,
}

impl PartialEq for Vertex {
    fn eq(&self, other: &Vertex) -> bool {
        self.at == other.at
    }
}

impl From<[f64; 3]> for Vertex {
    fn from(at: [f64; 3]) -> Vertex {
        Vertex { at, meridian: None }
    }
}

impl Vertex {
    pub fn new([x, y]: [f64; 2], coordinates: Coordinates) -> Vertex {
        match coordinates {
            Coordinates::Flat => [x, y, 1.0].into(),
            Coordinates::Spherical if y.abs() == 90.0 => [0.0, y.signum(), 0.0].into(),
            Coordinates::Spherical => {
                let ((east, ahead), (north, radius)) =
                    (x.to_radians().sin_cos(), y.to_radians().sin_cos());
                Vertex {
                    at: [radius * east, north, radius * ahead],
                    meridian: Some(x),
                }
            }
        }
    }

    pub fn dot(self, other: Vertex) -> f64 {
        (0..3).map(|axis| self.at[axis] * other.at[axis]).sum()
    }

    pub fn cross(self, other: Vertex) -> Vertex {
        let (a, b) = (self.at, other.at);
        let parts = [(1, 2), (2, 0), (0, 1)];
        parts.map(|(i, j)| a[i] * b[j] - a[j] * b[i]).into()
    }

    pub fn distance(self, other: Vertex) -> f64 {
        let step = Vertex::from([0, 1, 2].map(|axis| self.at[axis] - other.at[axis]));
        step.dot(step).sqrt()
    }

    /// The axis of space that is nearest to this ray, or the farthest.
    pub fn axis(self, is_nearest: bool) -> Vertex {
        let mut axes = [0, 1, 2];
        axes.sort_by(|one, other| self.at[*one].abs().total_cmp(&self.at[*other].abs()));
        let mut at = [0.0; 3];
        at[axes[if is_nearest { 2 } else { 0 }]] = 1.0;
        at.into()
    }
}

/// In the plane, twice the area of a triangle. It is negative if the corners go clockwise. The sign is exact.
pub(super) fn determinant(a: Vertex, b: Vertex, c: Vertex) -> f64 {
    let [a, b, c, origin] = [a.at, b.at, c.at, [0.0; 3]].map(|[x, y, z]| Coord3D { x, y, z });
    orient3d(a, b, c, origin)
}

/// 1 if `point` is left of the line from `a` to `b`, -1 if it is right of it, and 0 if it is on it.
pub(super) fn side(a: Vertex, b: Vertex, point: Vertex) -> i8 {
    let is_meridian = a.meridian.is_some() && [b, point].map(|end| end.meridian) == [a.meridian; 2];
    if is_meridian || point == a || point == b {
        return 0;
    }
    let area = determinant(a, b, point);
    i8::from(area > 0.0) - i8::from(area < 0.0)
}

/// For three vertices of one line: whether `one` and `other` lie in the same direction from `start`.
pub(super) fn is_same_way(start: Vertex, one: Vertex, other: Vertex) -> bool {
    let aside = start.cross(one).axis(true);
    side(start, one, aside) == side(start, other, aside)
}

/// Whether a point is on the edge from `a` to `b`, without `b`.
pub(super) fn is_on_edge(point: Vertex, a: Vertex, b: Vertex) -> bool {
    point == a || side(a, b, point) == 0 && is_same_way(a, b, point) && is_same_way(b, a, point)
}

/// Whether two edges cross at a point that is an end of neither.
pub(super) fn cross([a, b]: [Vertex; 2], [c, d]: [Vertex; 2]) -> bool {
    let first = side(a, b, c);
    first != 0 && side(b, a, d) == first && side(c, d, b) == first && side(d, c, a) == first
}

/// Whether two open angles at one point overlap. Each turns left from the direction of its first vertex to that of its second.
pub(super) fn angles_overlap(point: Vertex, one: [Vertex; 2], other: [Vertex; 2]) -> bool {
    let begins_in = |ray: Vertex, [start, end]: [Vertex; 2]| {
        let is_in_first_half = |target: Vertex| match side(point, start, target) {
            0 => is_same_way(point, start, target),
            turn => turn > 0,
        };
        match (is_in_first_half(ray), is_in_first_half(end)) {
            (own, ends) if own == ends => side(point, ray, end) > 0,
            (own, _) => own,
        }
    };
    begins_in(one[0], other) || begins_in(other[0], one)
}
