//! Graphs find nearly the same documents as a plain scan, with exact distances.

use super::plain::distance;
use super::{hits, query, reopen, settle};
use crate::document::{Document, Values};
use crate::examples;
use crate::index::segment::FieldSection;
use crate::index::{Change, Index, Scope, Wanted};
use crate::query::{Knn, Node, NumberRange, Policy, Query, VectorRange};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const DIMENSION: usize = 5;

struct Case {
    index: Index,
    documents: Vec<Document>,
    element: &'static str,
    /// Added to each element.
    offset: f32,
    random: StdRng,
}

impl Case {
    fn new(element: &'static str, metric: &str, offset: f32) -> Case {
        let schema = examples::schema(&format!(
            "i SCHEMA v VECTOR HNSW 10 TYPE {element} DIM {DIMENSION} DISTANCE_METRIC {metric} M 6 EF_CONSTRUCTION 20 n NUMERIC"
        ));
        Case {
            index: Index::new(schema.into()),
            documents: Vec::new(),
            element,
            offset,
            random: StdRng::seed_from_u64(1),
        }
    }

    fn vector(&mut self) -> Vec<u8> {
        let values = (0..DIMENSION).map(|_| self.random.random_range(-100.0..100.0) + self.offset);
        Vec::from_iter(values.flat_map(|value: f32| match self.element {
            "FLOAT32" => value.to_le_bytes().to_vec(),
            "FLOAT64" => f64::from(value).to_le_bytes().to_vec(),
            "FLOAT16" => half::f16::from_f32(value).to_le_bytes().to_vec(),
            "BFLOAT16" => half::bf16::from_f32(value).to_le_bytes().to_vec(),
            _ => vec![value as i8 as u8],
        }))
    }

    /// Documents have none, one or two vectors, and every seventh expires.
    fn add(&mut self, numbers: std::ops::Range<usize>) {
        let mut changes = Vec::new();
        for number in numbers {
            let mut document = examples::hash(self.index.schema(), format!("n={}", number % 100))
                .unwrap()
                .unwrap();
            (document.key, document.expiry) =
                (number.to_string().into(), (number % 7 == 0).then_some(1));
            document.fields[0].values = Values::Vectors(
                (0..[1, 1, 0, 1, 2][number % 5])
                    .flat_map(|_| self.vector())
                    .collect(),
            );
            self.documents.push(document.clone());
            changes.push(Change::Put(document));
        }
        self.index.apply(changes);
    }

    fn remove(&mut self, last_digit: &[u8]) {
        let removed = self
            .documents
            .extract_if(.., |document| document.key.ends_with(last_digit));
        self.index.apply(
            removed
                .map(|document| Change::Remove(document.key))
                .collect(),
        );
    }

    /// The share of the nearest documents that KNN and ranges find. Each hit must pass the filter, and have its exact distance.
    fn recall(&mut self) -> f64 {
        let (mut right, mut all) = (0, 0);
        let scope = Scope {
            now_ms: 2,
            ..Scope::default()
        };
        let up_to = |max| Node::Numeric {
            field: 1,
            range: NumberRange {
                min: 0.0,
                max,
                excludes_min: false,
                excludes_max: false,
            },
        };
        for (root, policy) in [
            (Node::All, None),
            (Node::All, None),
            (up_to(60.0), None),
            (up_to(3.0), None),
            (up_to(20.0), Some(Policy::Batches)),
        ] {
            let (vector, schema) = (self.vector(), self.index.schema());
            let knn = Knn {
                field: 0,
                vector: vector.clone(),
                k: 10,
                ef_runtime: Some(40),
                policy,
                distance: 0,
            };
            let nearest = Query {
                root: root.clone(),
                knn: Some(knn),
                distances: vec![b"d".into()],
            };
            let passing = self
                .documents
                .iter()
                .filter(|document| document.expiry.is_none() && nearest.matches(schema, document));
            let mut plain: Vec<_> = passing
                .map(|document| {
                    (
                        distance(schema, document, 0, &vector).unwrap(),
                        &document.key,
                    )
                })
                .collect();
            plain.sort_by(|one, other| one.0.total_cmp(&other.0));
            let radius = plain
                .get(10)
                .map_or(f64::MAX, |next| next.0.midpoint(plain[9].0));
            let range = Node::VectorRange(VectorRange {
                field: 0,
                vector,
                radius,
                epsilon: None,
                distance: Some(0),
            });
            for query in [
                Query {
                    distances: vec![b"d".into()],
                    ..query(Node::And(vec![root, range]))
                },
                nearest,
            ] {
                let found = hits(&self.index, &query, &scope, &Wanted::default());
                assert!(query.knn.is_none() || found.len() == plain.len().min(10));
                let mut unseen = plain.clone();
                for hit in found {
                    let (exact, _) = unseen.remove(
                        unseen
                            .iter()
                            .position(|(_, key)| *key == hit.key())
                            .unwrap(),
                    );
                    assert!(
                        (hit.distance(0).unwrap() - exact).abs() <= 1e-4 * exact.abs().max(0.01)
                    );
                    assert!(query.knn.is_some() || exact <= radius);
                    right += usize::from(exact <= radius);
                }
                all += plain.len().min(10);
            }
        }
        right as f64 / all as f64
    }

    /// Links all vectors in one graph, and returns whether it uses codes.
    fn link(&mut self, is_idle: bool) -> bool {
        settle(&mut self.index, is_idle);
        reopen(&mut self.index);
        let stats = self.index.stats();
        assert_eq!(
            (stats.segments, stats.unlinked_vectors, stats.deleted),
            (1, 0, 0)
        );
        assert!(self.recall() >= 0.95);
        !self.index.segments[0]
            .segment
            .bytes((0, FieldSection::Codes))
            .is_empty()
    }
}

#[test]
fn each_element_type_and_metric_has_exact_distances() {
    for element in ["FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16", "INT8", "UINT8"] {
        for metric in ["L2", "IP", "COSINE"] {
            let mut case = Case::new(element, metric, 0.0);
            case.add(0..40);
            assert_eq!(case.recall(), 1.0, "{element} {metric}");
        }
    }
}

#[test]
fn new_vectors_join_the_graph_and_deleted_ones_leave_it() {
    let mut case = Case::new("FLOAT32", "L2", 0.0);
    case.add(0..700);
    assert!(case.link(false));
    case.remove(b"1");
    case.add(700..1300);
    assert!(case.recall() >= 0.95);
    assert!(case.link(false));
    case.remove(b"4");
    assert!(case.link(true));
}

#[test]
fn graphs_use_codes_only_if_they_tell_neighbours_apart() {
    for (element, metric, offset, has_codes) in [
        ("FLOAT16", "COSINE", 0.0, true),
        ("FLOAT64", "IP", 0.0, true),
        ("FLOAT32", "L2", 1e5, false),
    ] {
        let mut case = Case::new(element, metric, offset);
        case.add(0..520);
        assert_eq!(case.link(false), has_codes);
    }
}
