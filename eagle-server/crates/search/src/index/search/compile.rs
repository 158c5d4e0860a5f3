//! Turns the tree of a query into the operators for one segment.

use super::budget::Budget;
use super::operator::{Kind, Operator};
use super::ranges::{Condition, Set};
use super::terms::{Needs, Term, Terms, expand};
use crate::index::Context;
use crate::index::segment::postings::Cursor;
use crate::index::segment::shapes::Shapes;
use crate::index::segment::vectors::Vectors;
use crate::index::segment::{Group, Segment, hash_key};
use crate::query::{Node, Pattern, Proximity};
use crate::schema::{FieldId, FieldKind, Schema, TextFields, VectorField};
use crate::{Error, Keys};

pub fn vector_field(schema: &Schema, id: FieldId) -> Result<VectorField, Error> {
    match schema.fields[id].kind {
        FieldKind::Vector(field) => Ok(field),
        _ => Err("Expected a VECTOR field".into()),
    }
}

pub struct Compiler<'a, 'b> {
    pub context: &'a Context,
    pub segment: &'a Segment,
    pub keys: Option<&'a dyn Keys>,
    pub budget: &'b Budget,
    /// Whether a list of tags scores as its best one, and not as their sum.
    pub is_dismax: bool,
}

impl<'a> Compiler<'a, '_> {
    pub fn compile(&self, node: &'a Node, needs: Needs) -> Result<Operator<'a>, Error> {
        self.budget.allocate(size_of::<Operator>())?;
        let (segment, schema) = (self.segment, &self.context.schema);
        let all = segment.count as usize;
        let condition = |condition: Condition<'a>| {
            Operator::new(condition.cost, Kind::Condition(condition), Vec::new())
        };
        Ok(match node {
            Node::All => Operator::new(all, Kind::All, Vec::new()),
            Node::Nothing => Operator::new(0, Kind::Or, Vec::new()),
            Node::Text { fields, pattern } => {
                let is_restricted = schema
                    .text_fields()
                    .any(|(_, field)| fields & field.bit() == 0);
                self.terms(
                    Group::TEXT,
                    std::slice::from_ref(pattern),
                    is_restricted.then_some(*fields),
                    needs,
                )?
            }
            Node::Tag { field, patterns } => self.terms(
                Group::tags(*field),
                patterns,
                None,
                Needs {
                    positions: false,
                    ..needs
                },
            )?,
            Node::Missing(field) => self.terms(
                Group::missing(*field),
                &[Pattern::Exact(Vec::new())],
                None,
                Needs::default(),
            )?,
            Node::Numeric { field, range } => {
                condition(Condition::numeric(segment, *field, *range))
            }
            Node::Geo {
                field,
                center,
                meters,
            } => condition(Condition::geo(segment.numbers(*field), *center, *meters)),
            Node::Shape(test) => {
                self.budget.allocate(3 * test.stored.len())?;
                condition(Condition::shape(Shapes::open(segment, test.field), test)?)
            }
            Node::VectorRange(range) => {
                let vectors =
                    Vectors::open(segment, range.field, vector_field(schema, range.field)?);
                let vectors = vectors.reading(self.keys, &schema.fields[range.field].source);
                condition(Condition::vector(vectors, range)).weighted(0.0)
            }
            Node::Keys(keys) => {
                self.budget.spend(8 * keys.len())?;
                let documents = keys
                    .iter()
                    .filter_map(|key| segment.find(key, hash_key(key, self.context.seed)));
                condition(Condition::listed(Set::collect(documents, self.budget)?)).weighted(0.0)
            }
            Node::And(nodes) => self.intersection(nodes, None, needs)?,
            Node::Near(nodes, proximity) => self.intersection(
                nodes,
                Some(*proximity),
                Needs {
                    positions: true,
                    ..needs
                },
            )?,
            Node::Or(nodes) => {
                let mut children = self.each(nodes, needs)?;
                // An empty intersection stays, since its terms count for the frequencies.
                children.retain(|child| child.cost > 0 || !child.children.is_empty());
                match &children[..] {
                    [only] if only.children.is_empty() => children.remove(0),
                    _ => Operator::new(
                        children
                            .iter()
                            .map(|child| child.cost)
                            .fold(0, usize::saturating_add),
                        Kind::Or,
                        children,
                    ),
                }
            }
            Node::Not(node) => {
                let child = self.compile(node, Needs::default())?;
                Operator::new(all.max(child.cost), Kind::Not, vec![child])
            }
            Node::Optional(node) => {
                Operator::new(usize::MAX, Kind::Optional, vec![self.compile(node, needs)?])
            }
            Node::Weight(weight, node) => self.compile(node, needs)?.weighted(*weight),
        })
    }

    fn each(&self, nodes: &'a [Node], needs: Needs) -> Result<Vec<Operator<'a>>, Error> {
        let mut operators = Vec::with_capacity(nodes.len());
        for node in nodes {
            operators.push(self.compile(node, needs)?);
        }
        Ok(operators)
    }

    fn intersection(
        &self,
        nodes: &'a [Node],
        proximity: Option<Proximity>,
        needs: Needs,
    ) -> Result<Operator<'a>, Error> {
        let children = self.each(nodes, needs)?;
        let mut order: Vec<usize> = (0..children.len()).collect();
        order.sort_by_key(|at| children[*at].cost);
        let cost = order.first().map_or(usize::MAX, |at| children[*at].cost);
        Ok(Operator::new(
            cost,
            Kind::And {
                order,
                proximity,
                lists: Vec::new(),
            },
            children,
        ))
    }

    fn terms(
        &self,
        group: Group,
        patterns: &[Pattern],
        fields: Option<TextFields>,
        needs: Needs,
    ) -> Result<Operator<'a>, Error> {
        let (dictionary, mut found) = (self.segment.dictionary(), Vec::new());
        for pattern in patterns {
            expand(&dictionary, group, pattern, self.budget, &mut found)?;
        }
        found.sort_unstable();
        found.dedup();
        self.budget.allocate(found.len() * size_of::<Term>())?;
        let term = |at| Term {
            text: dictionary.terms.get(at),
            cursor: Cursor::new(dictionary.postings.get(at)),
            idf: 0.0,
        };
        let terms: Vec<Term> = found.into_iter().map(term).collect();
        self.budget
            .allocate(terms.iter().map(|term| term.cursor.buffer_bytes()).sum())?;
        let cost = terms.iter().map(|term| term.cursor.count as usize).sum();
        let terms = Terms::new(terms, fields, patterns.len() == 1 || self.is_dismax, needs);
        Ok(Operator::new(cost, Kind::Terms(terms), Vec::new()))
    }
}
