//! Random documents and queries over few values, so that they often match.

use crate::document::{Document, Point};
use crate::examples;
use crate::query::{Knn, Node, NumberRange, Pattern, Proximity, Query, ShapeTest, VectorRange};
use crate::schema::{FieldId, Schema};
use crate::shape::{self, Coordinates, Relation};
use rand::RngExt;
use rand::rngs::StdRng;

pub const TITLE: FieldId = 0;
pub const TAGS: FieldId = 2;
pub const NUMBER: FieldId = 3;
const NUMBERS: FieldId = 4;
const POINTS: FieldId = 5;
const VECTORS: FieldId = 6;
const SHAPE: FieldId = 7;

const WORDS: [&str; 12] = [
    "run",
    "cat",
    "running",
    "cats",
    "cart",
    "runs",
    "dog",
    "the",
    "dig",
    "çat",
    "catalogue",
    "catalogues",
];

/// With `is_wide`, the fields `y` and `z` are among those that share a bit in postings.
pub fn schema(options: &str, is_wide: bool) -> Schema {
    let filler: String = (0..if is_wide { 29 } else { 0 })
        .map(|at| format!("$.f{at} AS f{at} TEXT "))
        .collect();
    examples::schema(&format!(
        "i ON JSON {options} SCHEMA $.t AS t TEXT WEIGHT 3 SORTABLE $.u[*] AS u TEXT INDEXEMPTY $.g[*] AS g TAG INDEXMISSING \
        $.n AS n NUMERIC $.m[*] AS m NUMERIC $.p[*] AS p GEO $.v[*] AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 \
        $.s AS s GEOSHAPE {filler} $.y AS y TEXT NOSTEM PHONETIC dm:en $.z AS z TEXT"
    ))
}

pub struct Dice(pub StdRng);

impl Dice {
    pub fn below(&mut self, end: usize) -> usize {
        self.0.random_range(0..end)
    }

    /// Favours small numbers.
    pub fn skewed(&mut self, end: usize) -> usize {
        let end = self.below(end) + 1;
        self.below(end)
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn several<T>(&mut self, least: usize, most: usize, one: impl Fn(&mut Dice) -> T) -> Vec<T> {
        (0..least + self.below(most - least + 1))
            .map(|_| one(self))
            .collect()
    }

    fn word(&mut self) -> &'static str {
        WORDS[self.skewed(WORDS.len())]
    }

    fn text(&mut self) -> String {
        self.several(0, 4, Dice::word).join(" ")
    }

    fn number(&mut self) -> f64 {
        self.below(20) as f64 / 2.0 - 3.0
    }

    fn point(&mut self) -> Point {
        Point {
            longitude: self.pick(&[-179.5, -20.0, 0.0, 1.0, 179.5]),
            latitude: self.pick(&[-1.0, 0.0, 60.0, 85.0]),
        }
    }

    fn shape(&mut self) -> String {
        let (x, y) = (self.number() + self.pick(&[0.0, 177.0]), self.number());
        match self.pick(&[0.0, 0.5, 3.0, 60.0]) {
            0.0 => format!("POINT({x} {y})"),
            size => format!("POLYGON(({x} {y},{} {y},{x} {}))", x + size, y + size),
        }
    }

    fn vector(&mut self) -> Vec<u8> {
        (0..2)
            .flat_map(|_| (self.number() as f32).to_le_bytes())
            .collect()
    }

    pub fn document(&mut self, schema: &Schema) -> Document {
        let points = self
            .several(0, 2, Dice::point)
            .into_iter()
            .map(|point| format!("{},{}", point.longitude, point.latitude));
        let mut members = vec![
            format!(r#""u":{:?}"#, self.several(0, 2, Dice::text)),
            format!(r#""g":{:?}"#, self.several(0, 3, Dice::word)),
            format!(r#""s":{:?}"#, self.shape()),
            format!(r#""n":{}"#, self.number()),
            format!(r#""m":{:?}"#, self.several(0, 3, Dice::number)),
            format!(r#""p":{:?}"#, Vec::from_iter(points)),
            format!(
                r#""v":{:?}"#,
                self.several(1, 3, |dice| [dice.number(), dice.number()])
            ),
        ];
        members.extend(["t", "y", "z"].map(|name| format!("{name:?}:{:?}", self.text())));
        members.retain(|_| !self.one_in(4));
        let document = examples::json(schema, format!("{{{}}}", members.join(",")))
            .unwrap()
            .unwrap();
        Document {
            score: self.pick(&[1.0, 1.0, 1.0, 0.5, 0.0]),
            ..document
        }
    }

    fn pattern(&mut self) -> Pattern {
        let word = self.pick(&WORDS).as_bytes();
        match self.below(14) {
            0 => Pattern::Prefix(word[..2].into()),
            1 => Pattern::Suffix(word[2..].into()),
            2 => Pattern::Infix(word[1..3].into()),
            3 => Pattern::Wildcard(self.pick(&["c*t", "?at*", "*", "d?g"]).into()),
            4 => Pattern::Fuzzy(word.into(), self.pick(&[1, 2, 3])),
            5 => Pattern::Exact(self.pick(&["", "\x01run", "\x01cat", "\x02KT"]).into()),
            6..10 => Pattern::Exact(self.word().into()),
            _ => Pattern::Exact(word.into()),
        }
    }

    fn range(&mut self, distance: Option<usize>) -> Node {
        Node::VectorRange(VectorRange {
            field: VECTORS,
            vector: self.vector(),
            radius: self.below(20) as f64,
            epsilon: None,
            distance,
        })
    }

    fn leaf(&mut self) -> Node {
        match self.below(22) {
            0 => [Node::All, Node::Nothing, Node::Missing(TAGS)][self.below(3)].clone(),
            1 | 2 => Node::Tag {
                field: TAGS,
                patterns: self.several(1, 3, Dice::pattern),
            },
            3..6 => {
                let range = NumberRange {
                    min: self.number() - 2.0,
                    max: self.number() + 2.0,
                    excludes_min: self.one_in(2),
                    excludes_max: self.one_in(2),
                };
                Node::Numeric {
                    field: self.pick(&[NUMBER, NUMBERS]),
                    range,
                }
            }
            6 => Node::Geo {
                field: POINTS,
                center: self.point(),
                meters: self.pick(&[0.0, 6e4, 1.2e5, 1.2e6, 3e7]),
            },
            7 => self.range(None),
            20 | 21 => Node::Shape(Box::new(ShapeTest {
                field: SHAPE,
                coordinates: Coordinates::Spherical,
                relation: self.pick(&[
                    Relation::Within,
                    Relation::Contains,
                    Relation::Intersects,
                    Relation::Disjoint,
                ]),
                stored: shape::parse(self.shape().as_bytes(), Coordinates::Spherical).unwrap(),
                shown: String::new(),
            })),
            8..12 => Node::Text {
                fields: self.0.random(),
                pattern: self.pattern(),
            },
            _ => Node::Text {
                fields: !0,
                pattern: self.pattern(),
            },
        }
    }

    fn node(&mut self, depth: usize) -> Node {
        let child = |dice: &mut Dice| dice.node(depth - 1);
        match self.below(13) {
            _ if depth == 0 => self.leaf(),
            0 | 1 => Node::And(self.several(2, 3, child)),
            2 | 3 => Node::Near(
                self.several(2, 3, child),
                Proximity {
                    slop: self.pick(&[0, 1, 3, 200]),
                    in_order: self.one_in(2),
                },
            ),
            4..7 => Node::Or(self.several(2, 3, child)),
            7 => Node::Not(child(self).into()),
            8 => Node::Optional(child(self).into()),
            9 => Node::Weight(self.pick(&[0.0, 0.5, 3.0]), child(self).into()),
            _ => self.leaf(),
        }
    }

    /// Distance 0 is that of KNN. Distance 1 is that of a range, which is the first child of the root.
    pub fn query(&mut self) -> Query {
        let depth = self.below(4);
        let root = match self.below(16) {
            0 => Node::All,
            1 => Node::Or(vec![self.range(Some(1)), self.node(depth)]),
            _ => self.node(depth),
        };
        let knn = self.one_in(5).then(|| Knn {
            field: VECTORS,
            vector: self.vector(),
            k: self.pick(&[0, 1, 7, 30, usize::MAX]),
            ef_runtime: None,
            policy: None,
            distance: 0,
        });
        Query {
            root,
            knn,
            distances: vec![b"nearest".into(), b"range".into()],
        }
    }
}
