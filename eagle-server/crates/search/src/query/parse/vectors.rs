//! KNN and VECTOR_RANGE.

use super::attributes::Attribute;
use super::{Parser, error_at, invalid_number};
use crate::Error;
use crate::arguments::keyword;
use crate::query::lexer::{Kind, Token};
use crate::query::{Knn, Node, Policy, VectorRange};
use crate::schema::{Algorithm, FieldId, FieldKind, VectorField};
use crate::text::shown;

const DISTANCES_MAX: usize = 64;

fn bad_query(reason: &str) -> Error {
    format!("SEARCH_QUERY_BAD Error parsing vector similarity query: {reason}").into()
}

fn bad_option(reason: &str) -> Error {
    format!("{reason} (Error parsing vector similarity parameters)").into()
}

impl VectorField {
    /// Fails unless a query may compare the field with this vector.
    pub(crate) fn check_query(&self, vector: &[u8]) -> Result<(), Error> {
        let (size, expected) = (vector.len(), self.bytes());
        if size != expected {
            return Err(bad_query(&format!(
                "query vector blob size ({size}) does not match index's expected size ({expected})."
            )));
        }
        if !self.element.are_finite(vector) {
            return Err(bad_query("an element is infinite or not a number"));
        }
        Ok(())
    }
}

impl Parser<'_> {
    pub(super) fn add_distance(&mut self, name: &[u8]) -> Result<usize, Error> {
        let reason = if self.schema.field(name).is_some() {
            "already exists in schema"
        } else if self.distances.iter().any(|own| own == name) {
            "specified more than once"
        } else if self.distances.len() == DISTANCES_MAX {
            return Err(format!(
                "SEARCH_LIMIT_OVER A query is limited to {DISTANCES_MAX} distances"
            )
            .into());
        } else {
            self.distances.push(name.to_vec());
            return Ok(self.distances.len() - 1);
        };
        Err(format!("SEARCH_FIELD_DUP Property `{}` {reason}", shown(name)).into())
    }

    /// Reads a parameter as a vector of the field `name`.
    fn vector(&mut self, name: Token<'_>) -> Result<(FieldId, Algorithm, Vec<u8>), Error> {
        let id = self.known_field(name)?;
        let FieldKind::Vector(field) = self.schema.fields[id].kind else {
            return Err(error_at("Expected a VECTOR field", name));
        };
        let parameter = self.expect(Kind::Parameter)?;
        let vector = self.parameter(parameter.text)?;
        field.check_query(vector)?;
        Ok((id, field.algorithm, vector.to_vec()))
    }

    pub(super) fn vector_range(&mut self, name: Token<'_>) -> Result<Node, Error> {
        self.lexer.advance();
        let radius = self.number()?;
        let (field, _, vector) = self.vector(name)?;
        if radius < 0.0 {
            return Err(bad_query(&format!(
                "negative radius ({radius}) given in a range query"
            )));
        }
        Ok(Node::VectorRange(VectorRange {
            field,
            vector,
            radius,
            epsilon: None,
            distance: None,
        }))
    }

    /// Reads `[KNN k @field $vector name value ...]`, and the attributes after it.
    pub(super) fn knn(&mut self, has_filter: bool) -> Result<Knn, Error> {
        self.expect_sign(b'[')?;
        if !self.is_keyword("KNN") {
            return Err(error_at(
                "Syntax error: Expecting Vector Similarity command",
                self.lexer.token,
            ));
        }
        self.lexer.advance();
        let (count, text) = (self.lexer.token, self.value()?);
        let k = match str::from_utf8(text)
            .ok()
            .and_then(|text| text.parse::<u64>().ok())
        {
            Some(k) => k.min(u32::MAX.into()) as usize,
            None if count.kind == Kind::Parameter => return Err(invalid_number(text, count.text)),
            None => return Err(error_at("Syntax error", count)),
        };
        let name = self.expect(Kind::Field)?;
        let (field, algorithm, vector) = self.vector(name)?;
        let mut attributes = Vec::new();
        while !self.take_sign(b']') {
            self.spend(1, 0)?;
            attributes.push(Attribute {
                name: self.expect(Kind::Word)?.text,
                value: self.value()?,
            });
        }
        if self.take(Kind::Arrow) {
            attributes.extend(self.attributes()?);
        }
        let (mut ef_runtime, mut policy, mut distance) = (None, None, None);
        let is_vamana = matches!(algorithm, Algorithm::Hnsw(hnsw) if hnsw.vamana.is_some());
        for attribute in attributes {
            let window = || {
                attribute
                    .integer(1)
                    .map(|size| size.min(u32::MAX.into()) as usize)
            };
            match &attribute.name.to_ascii_lowercase()[..] {
                b"as" | b"yield_distance_as" => {
                    if let Some(first) = distance.replace(attribute.value) {
                        let names = [first, attribute.value].map(shown).join(" and ");
                        return Err(format!(
                            "SEARCH_FIELD_DUP Distance field was specified twice for vector query: {names}"
                        )
                        .into());
                    }
                }
                b"ef_runtime" if algorithm != Algorithm::Flat => ef_runtime = Some(window()?),
                b"search_window_size" if is_vamana => ef_runtime = Some(window()?),
                b"hybrid_policy" | b"batch_size" if !has_filter => {
                    return Err(bad_option(
                        "SEARCH_HYBRID_ATTR_NON_HYBRID hybrid query attributes were sent for a non-hybrid query",
                    ));
                }
                b"hybrid_policy" => policy = Some(parse_policy(attribute.value)?),
                // These tune Redis's way to the result, and not the result.
                b"batch_size" => _ = attribute.integer(1)?,
                b"search_buffer_capacity" if is_vamana => _ = attribute.integer(1)?,
                b"use_search_history" if is_vamana => {
                    if !matches!(keyword(attribute.value).as_str(), "ON" | "OFF" | "AUTO") {
                        return Err(attribute.invalid());
                    }
                }
                b"shard_k_ratio" => _ = attribute.number(|ratio| ratio > 0.0 && ratio <= 1.0)?,
                b"epsilon" => {
                    return Err(bad_option(
                        "SEARCH_RANGE_ATTR_NON_RANGE range query attributes were sent for a non-range query",
                    ));
                }
                _ => return Err(bad_option("SEARCH_OPTION_INVALID Invalid option")),
            }
        }
        let default = [b"__", &self.schema.fields[field].name[..], b"_score"].concat();
        let distance = self.add_distance(distance.unwrap_or(&default))?;
        Ok(Knn {
            field,
            vector,
            k,
            ef_runtime,
            policy,
            distance,
        })
    }
}

fn parse_policy(name: &[u8]) -> Result<Policy, Error> {
    match &name.to_ascii_uppercase()[..] {
        b"ADHOC_BF" => Ok(Policy::BruteForce),
        b"BATCHES" => Ok(Policy::Batches),
        _ => Err(bad_option(
            "SEARCH_HYBRID_POLICY_BAD invalid hybrid policy was given",
        )),
    }
}
