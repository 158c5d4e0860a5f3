use super::*;
use Coordinates::{Flat, Spherical};
use Relation::{Contains, Disjoint, Intersects, Within};
use proptest::prelude::*;
use std::collections::BTreeSet;

/// The relations that `own` has to `other`.
fn relations(own: &str, other: &str, coordinates: Coordinates) -> Vec<Relation> {
    let [own, other] = [own, other].map(|text| parse(text.as_bytes(), coordinates).expect(text));
    let other = Shape::decode(&other, coordinates).unwrap();
    let holds = |relation: &Relation| other.is_met_by(&own, *relation, &|_| Ok(())).unwrap();
    let all = [Contains, Within, Disjoint, Intersects].into_iter();
    all.filter(holds).collect()
}

#[test]
fn borders_and_holes_count_as_in_redis() {
    const FRAME: &str = "POLYGON((0 0,0 10,10 10,10 0,0 0),(4 4,6 4,6 6,4 6,4 4))";
    for (shape, expected) in [
        ("POINT(1 1)", &[Within, Intersects][..]),
        ("POINT(0 5)", &[Intersects]),
        ("POINT(4 4)", &[Intersects]),
        ("POINT(5 5)", &[Disjoint]),
        (FRAME, &[Contains, Within, Intersects]),
        ("POLYGON((0 0,4 0,4 10,0 10))", &[Within, Intersects]),
        ("POLYGON((4 4,6 4,6 6,4 6))", &[Intersects]),
        ("POLYGON((4.5 4.5,5 4.5,5 5))", &[Disjoint]),
        ("POLYGON((1 1,9 1,9 9,1 9))", &[Intersects]),
        (
            "POLYGON((1 1,9 1,9 9,1 9),(3 3,7 3,7 7,3 7))",
            &[Within, Intersects],
        ),
        ("POLYGON((10 10,11 10,11 11))", &[Intersects]),
        (
            "polygon ((-1 -1, 11 -1, 11 11, -1 11)) ",
            &[Contains, Intersects],
        ),
    ] {
        assert_eq!(relations(shape, FRAME, Flat), expected, "{shape}");
    }
    assert_eq!(relations("POINT(1 1)", "POINT(1 1)", Flat), [Intersects]);
}

#[test]
fn edges_on_the_sphere_are_arcs_of_great_circles() {
    const WIDE: &str = "POLYGON((-40 40,40 40,40 60,-40 60))";
    const PACIFIC: &str = "POLYGON((170 -10,-170 -10,-170 10,170 10))";
    const ARCTIC: &str = "POLYGON((0 70,120 70,-120 70))";
    for (point, polygon, expected) in [
        ("POINT(0 42)", WIDE, &[Disjoint][..]),
        ("POINT(0 64)", WIDE, &[Within, Intersects]),
        ("POINT(40 51.3)", WIDE, &[Intersects]),
        ("POINT(180 0)", PACIFIC, &[Within, Intersects]),
        ("POINT(185 3)", PACIFIC, &[Within, Intersects]),
        ("POINT(0 0)", PACIFIC, &[Disjoint]),
        ("POINT(33 90)", ARCTIC, &[Within, Intersects]),
        ("POINT(0 -90)", ARCTIC, &[Disjoint]),
    ] {
        assert_eq!(relations(point, polygon, Spherical), expected, "{point}");
    }
}

#[test]
fn an_invalid_shape_is_refused_with_the_reason() {
    let comb = (0..3000).map(|at| format!("{} {}", at % 2 * 9000 + at, at % 2 * 9000));
    let comb = format!(
        "POLYGON(({},12000 -1,0 -1))",
        Vec::from_iter(comb).join(",")
    );
    for (text, reason) in [
        ("LINESTRING(1 1,2 2)", "unknown geometry type"),
        ("POINT(1 2 3)", "Expected ')'"),
        ("POINT(1 2),", "Expected the end"),
        ("POINT(1 inf)", "Invalid coordinate"),
        ("POLYGON((1 1,2 2,2 2,1 1))", "too few points"),
        ("POLYGON((0 0,1 1,2 2))", "crosses itself"),
        ("POLYGON((0 0,9 9,0 9,9 0))", "crosses itself"),
        ("POLYGON((0 0,9 0,0 9),(1 1,9 1,1 2))", "not within"),
        (
            "POLYGON((0 0,9 0,0 9),(1 1,3 1,1 3),(1 1,2 1,1 2))",
            "overlap",
        ),
        (&comb, "too intricate"),
    ] {
        let error = parse(text.as_bytes(), Flat).unwrap_err();
        assert!(error.contains(reason), "{text:.60}: {error}");
    }
    for (text, reason) in [
        ("POINT(0 91)", "latitude"),
        ("POLYGON((0 0,120 0,-120 0))", "hemisphere"),
    ] {
        let error = parse(text.as_bytes(), Spherical).unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

/// Columns of unit squares that begin at `left`, and all cross one row. Returns the outline and the squares.
fn skyline(left: i32, row: i32, columns: &[(i32, i32)]) -> (String, BTreeSet<(i32, i32)>) {
    let (mut bottom, mut top, mut squares) = (Vec::new(), Vec::new(), BTreeSet::new());
    for ((below, above), x) in columns.iter().zip(left..) {
        let (low, high) = (row - below, row + 1 + above);
        bottom.extend([x, x + 1].map(|x| format!("{x} {low}")));
        top.extend([x, x + 1].map(|x| format!("{x} {high}")));
        squares.extend((low..high).map(|y| (x, y)));
    }
    bottom.extend(top.into_iter().rev());
    (format!("POLYGON(({}))", bottom.join(",")), squares)
}

proptest! {
    #[test]
    fn polygons_of_squares_relate_as_their_squares_do(
        places in [(0..4, 0..4), (0..4, 0..4)],
        columns in [prop::collection::vec((0..3, 0..3), 1..3), prop::collection::vec((0..3, 0..3), 1..6)],
    ) {
        let [(one, own), (other, theirs)] = [0, 1].map(|at| skyline(places[at].0, places[at].1, &columns[at]));
        let touch = own.iter().any(|a| theirs.iter().any(|b| (a.0 - b.0).abs() <= 1 && (a.1 - b.1).abs() <= 1));
        let expected = [(Contains, own.is_superset(&theirs)), (Within, own.is_subset(&theirs)), (Disjoint, !touch), (Intersects, touch)];
        let expected = Vec::from_iter(expected.into_iter().filter_map(|(relation, holds)| holds.then_some(relation)));
        prop_assert_eq!(relations(&one, &other, Flat), expected, "{} {}", one, other);
    }

    #[test]
    fn any_shape_obeys_the_laws_of_relations(
        texts in prop::array::uniform2("POINT\\([0-4] [0-4]\\)|POLYGON\\(\\(([0-4] [0-4],){2,4}[0-4] [0-4]\\)(,\\(([1-3] [1-3],){2}2 2\\))?\\)"),
    ) {
        crate::fuzzing::shape(texts.join("\n").as_bytes());
    }
}
