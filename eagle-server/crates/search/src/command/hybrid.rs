//! FT.HYBRID: one ranking from those of a text query and of a vector query.

use std::collections::BTreeMap;

use super::output::Paging;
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
    /// WITHCURSOR: the rankings are not fused.
    pub paging: Option<Paging>,
    pub explaining: Option<Explaining>,
}

/// EXPLAINSCORE.
pub(super) struct Explaining {
    /// Until the fusion, it has the explanation of the text's score.
    pub column: usize,
    pub scorer: String,
    /// That of RANGE.
    pub radius: Option<f64>,
}

/// The place of a key in one ranking.
#[derive(Clone, Copy)]
struct Place {
    rank: u64,
    score: f64,
    /// Its part of the combined score.
    share: f64,
}

impl Hybrid {
    pub fn nearest_count(&self) -> usize {
        self.nearest.knn.as_ref().map_or(self.window, |knn| knn.k)
    }

    /// Replaces distances by similarities.
    pub fn score_vectors(&self, by_vector: &mut [Row]) {
        for row in by_vector {
            let distance = row.number(self.vector_score);
            row.values[self.vector_score] = Value::Number(match self.metric {
                Metric::L2 => 1.0 / (1.0 + distance),
                Metric::Cosine | Metric::InnerProduct => 1.0 - distance / 2.0,
            });
        }
    }

    /// One row for each key of the two rankings.
    pub fn fuse(&self, [by_text, by_vector]: [Vec<Row>; 2]) -> Vec<Row> {
        let mut fused = BTreeMap::new();
        let rankings = [(by_text, self.text_score), (by_vector, self.vector_score)];
        for (side, (rows, column)) in rankings.into_iter().enumerate() {
            for (row, rank) in rows.into_iter().zip(1_u64..) {
                let score = row.number(column);
                let share = match self.fusion {
                    Fusion::Ranks { constant } => 1.0 / (constant + rank as f64),
                    Fusion::Linear(weights) => weights[side] * score,
                };
                let (row, places) = fused.entry(row.key.clone()).or_insert((row, [None; 2]));
                places[side] = Some(Place { rank, score, share });
                row.values[column] = Value::Number(score);
                row.values[self.combined_score] =
                    Value::Number(row.number(self.combined_score) + share);
            }
        }
        let explained = |(mut row, places): (Row, _)| {
            if let Some(explaining) = &self.explaining {
                row.values[explaining.column] =
                    Value::Text(self.explain(explaining, &row, places).into());
            }
            row
        };
        fused.into_values().map(explained).collect()
    }

    /// The lines of EXPLAINSCORE. Details have one more tab in front.
    fn explain(&self, explaining: &Explaining, row: &Row, places: [Option<Place>; 2]) -> String {
        let [text_share, vector_share] = places.map(|place| place.map_or(0.0, |place| place.share));
        let (total, window) = (row.number(self.combined_score), self.window);
        let side = |side: usize| match (self.fusion, places[side]) {
            (Fusion::Ranks { .. }, None) => "rank = <no match>".into(),
            (Fusion::Linear(_), None) => "contribution = <no match>".into(),
            (Fusion::Ranks { .. }, Some(Place { rank, .. })) => format!("rank = {rank}"),
            (Fusion::Linear(weights), Some(Place { score, share, .. })) => {
                format!(
                    "contribution = {:.4} * {score:.4} = {share:.4}",
                    weights[side]
                )
            }
        };
        let method = match self.fusion {
            Fusion::Ranks { constant } => format!("RRF: window={window}, constant={constant:.2}"),
            Fusion::Linear([alpha, beta]) => {
                format!("LINEAR: alpha={alpha:.4}, beta={beta:.4}, window={window}")
            }
        };
        let mut lines = vec![
            format!("final score: {text_share:.4} + {vector_share:.4} = {total}"),
            format!("\tHybrid score ({method})"),
            format!("\t\ttext {}", side(0)),
        ];
        if let Some(details) = row.values[explaining.column].as_text() {
            lines.push(format!("\t\t\tText scorer: {}", explaining.scorer));
            lines.extend(
                String::from_utf8_lossy(details)
                    .lines()
                    .map(|line| format!("\t\t\t\t{line}")),
            );
        }
        lines.push(match explaining.radius {
            Some(radius) => format!("\t\tvector branch (RANGE: radius={radius:.4})"),
            None => "\t\tvector branch (KNN)".into(),
        });
        lines.push(format!("\t\t\tvector {}", side(1)));
        lines.join("\n")
    }
}
