//! A segment that has only the codes of its vectors gives exact distances, and reads few keys for them.

use super::{hits, reopen, settle};
use crate::document::Document;
use crate::index::{Change, Index, Scope, Wanted};
use crate::query::{Knn, Node, NumberRange, Policy, Query, VectorRange};
use crate::schema::FieldKind;
use crate::{Error, Keys, Record, Value, examples};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::cell::Cell;

const DIMENSION: usize = 64;
const COUNT: usize = 2100;

/// Hashes with a vector and a number. The name of each is its place.
struct Hashes {
    vectors: Vec<Vec<u8>>,
    reads: Cell<usize>,
}

impl Keys for Hashes {
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Record<'_>, bool)) -> Result<(), Error> {
        self.reads.set(self.reads.get() + 1);
        let number = place(key);
        let tenth = (number % 10).to_string();
        let fields = [
            (&b"v"[..], &self.vectors[number][..]),
            (b"n", tenth.as_bytes()),
        ];
        let record = Record {
            key,
            slot: 0,
            expiry: None,
            field_expiry: None,
            value: Value::Hash(&fields),
        };
        visit(record, true);
        Ok(())
    }
}

fn place(key: &[u8]) -> usize {
    str::from_utf8(key).unwrap().parse().unwrap()
}

/// Like an embedding, it has far fewer degrees of freedom than elements.
fn vector(random: &mut StdRng) -> Vec<u8> {
    let causes: [f32; 12] = std::array::from_fn(|_| random.random_range(-1.0..1.0));
    let element =
        |at: usize| causes[at % 12] * (1 + at / 12) as f32 + random.random_range(-0.3..0.3);
    (0..DIMENSION)
        .map(element)
        .flat_map(f32::to_le_bytes)
        .collect()
}

impl Hashes {
    fn add(&mut self, index: &mut Index, count: usize, random: &mut StdRng) {
        let mut changes = Vec::new();
        for _ in 0..count {
            self.vectors.push(vector(random));
            let key = (self.vectors.len() - 1).to_string();
            let mut put = |record: Record<'_>, _| {
                changes.extend(
                    Document::extract(index.schema(), &record, usize::MAX)
                        .unwrap()
                        .map(Change::Put),
                );
            };
            self.read(key.as_bytes(), &mut put).unwrap();
        }
        index.apply(changes);
    }

    /// The places and distances of the hits.
    fn find(&self, index: &Index, root: Node, knn: Option<Knn>) -> Vec<(usize, f64)> {
        let scope = Scope {
            keys: Some(self),
            ..Scope::default()
        };
        let distances = vec![b"d".into()];
        let found = hits(
            index,
            &Query {
                root,
                knn,
                distances,
            },
            &scope,
            &Wanted::default(),
        );
        let mut found = Vec::from_iter(
            found
                .iter()
                .map(|hit| (place(hit.key()), hit.distance(0).unwrap())),
        );
        found.sort_by(|one, other| one.1.total_cmp(&other.1));
        found
    }

    /// Compares queries with a plain scan. Scans and ranges must equal it, and walks nearly.
    fn compare(&self, index: &Index, random: &mut StdRng) {
        const ROUNDS: usize = 10;
        let FieldKind::Vector(field) = index.schema().fields[0].kind else {
            unreachable!("the first field has the vectors");
        };
        let (mut missed, mut walk_reads) = (0, 0);
        for _ in 0..ROUNDS {
            let probe = vector(random);
            let mut plain = Vec::from_iter(
                self.vectors
                    .iter()
                    .map(|own| field.distance(&probe, own))
                    .enumerate(),
            );
            plain.sort_by(|one, other| one.1.total_cmp(&other.1));
            let knn = |policy, ef_runtime| {
                let (vector, k) = (probe.clone(), 10);
                Some(Knn {
                    field: 0,
                    vector,
                    k,
                    ef_runtime,
                    policy,
                    distance: 0,
                })
            };
            let lacking = |found: &[(usize, f64)], due: &[(usize, f64)]| {
                let is_same = |one: &(usize, f64), other: &(usize, f64)| {
                    one.0 == other.0 && (one.1 - other.1).abs() <= 1e-5 * other.1.abs().max(1.0)
                };
                assert_eq!(found.len(), 10);
                due[..10]
                    .iter()
                    .filter(|due| !found.iter().any(|hit| is_same(hit, due)))
                    .count()
            };
            self.reads.set(0);
            let scanned = self.find(index, Node::All, knn(Some(Policy::BruteForce), None));
            assert_eq!(lacking(&scanned, &plain), 0);
            assert!(self.reads.take() < COUNT / 20);
            missed += lacking(&self.find(index, Node::All, knn(None, Some(60))), &plain);
            walk_reads += self.reads.take();
            let range = VectorRange {
                field: 0,
                vector: probe.clone(),
                radius: plain[9].1.midpoint(plain[10].1),
                epsilon: Some(1e9),
                distance: Some(0),
            };
            assert_eq!(
                lacking(&self.find(index, Node::VectorRange(range), None), &plain),
                0
            );
            let range = NumberRange {
                min: 0.0,
                max: 2.0,
                excludes_min: false,
                excludes_max: false,
            };
            plain.retain(|(place, _)| place % 10 <= 2);
            let filtered = self.find(
                index,
                Node::Numeric { field: 1, range },
                knn(Some(Policy::Batches), None),
            );
            assert_eq!(lacking(&filtered, &plain), 0);
        }
        assert!(
            missed <= ROUNDS / 2 && walk_reads <= 30 * ROUNDS,
            "{missed} {walk_reads}"
        );
    }
}

#[test]
fn a_large_graph_drops_its_exact_vectors_and_measures_on_the_keys() {
    for metric in ["COSINE", "L2", "IP"] {
        let (random, schema) = (
            &mut StdRng::seed_from_u64(1),
            format!(
                "i SCHEMA v VECTOR HNSW 10 TYPE FLOAT32 DIM {DIMENSION} DISTANCE_METRIC {metric} M 8 EF_CONSTRUCTION 24 n NUMERIC"
            ),
        );
        let mut index = Index::new(examples::schema(&schema).into());
        let mut hashes = Hashes {
            vectors: Vec::new(),
            reads: Cell::new(0),
        };
        for count in [COUNT, 520] {
            hashes.add(&mut index, count, random);
            assert!(index.awaits_graph(usize::MAX));
            settle(&mut index, true);
            reopen(&mut index);
            let stats = index.stats();
            assert!(!index.awaits_graph(usize::MAX) && stats.segments == 1);
            assert!(
                stats.vector_bytes < stats.documents * (DIMENSION as u64 + 8 + 80),
                "{stats:?}"
            );
        }
        hashes.compare(&index, random);

        // A key that has another vector by now is found where the index has it.
        let probe = std::mem::replace(&mut hashes.vectors[0], vector(random));
        let knn = Knn {
            field: 0,
            vector: probe,
            k: 10,
            ef_runtime: None,
            policy: Some(Policy::BruteForce),
            distance: 0,
        };
        assert!(
            hashes
                .find(&index, Node::All, Some(knn))
                .iter()
                .any(|(place, _)| *place == 0)
        );
    }
}
