//! FT.HYBRID: one ranking from those of a text query and of a vector query.

use std::collections::BTreeMap;

use super::row::Row;
use crate::expression::Value;
use crate::query::Query;
use crate::schema::Metric;

#[derive(Clone, Copy)]
pub(super) enum Fusion {
    /// Reciprocal rank fusion.
    Ranks { constant: f64 },
    /// The weights of the text's score and of the vector's.
    Linear([f64; 2]),
}

pub(super) struct Hybrid {
    /// The vector query. The request has the text query.
    pub nearest: Query,
    pub metric: Metric,
    pub fusion: Fusion,
    /// The most rows that each query contributes.
    pub window: usize,
    /// Three columns. Until the fusion, the second one has the distance.
    pub text_score: usize,
    pub vector_score: usize,
    pub combined_score: usize,
}

impl Hybrid {
    pub fn nearest_count(&self) -> usize {
        self.nearest.knn.as_ref().map_or(self.window, |knn| knn.k)
    }

    /// One row for each key of the two rankings.
    pub fn fuse(&self, by_text: Vec<Row>, mut by_vector: Vec<Row>) -> Vec<Row> {
        for row in &mut by_vector {
            let distance = row.number(self.vector_score);
            row.values[self.vector_score] = Value::Number(match self.metric {
                Metric::L2 => 1.0 / (1.0 + distance),
                Metric::Cosine | Metric::InnerProduct => 1.0 - distance / 2.0,
            });
        }
        let mut fused = BTreeMap::new();
        let rankings = [(by_text, self.text_score), (by_vector, self.vector_score)];
        for (side, (rows, column)) in rankings.into_iter().enumerate() {
            for (row, rank) in rows.into_iter().zip(1_u64..) {
                let score = row.number(column);
                let share = match self.fusion {
                    Fusion::Ranks { constant } => 1.0 / (constant + rank as f64),
                    Fusion::Linear(weights) => weights[side] * score,
                };
                let row = fused.entry(row.key.clone()).or_insert(row);
                row.values[column] = Value::Number(score);
                row.values[self.combined_score] =
                    Value::Number(row.number(self.combined_score) + share);
            }
        }
        fused.into_values().collect()
    }
}
