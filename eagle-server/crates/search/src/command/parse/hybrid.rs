//! The arguments of FT.HYBRID.

use super::Parser;
use super::steps::Clauses;
use crate::Error;
use crate::arguments::{Arguments, invalid, keyword, unknown};
use crate::command::hybrid::{Explaining, Fusion, Hybrid};
use crate::command::plan::{Origin, Step};
use crate::command::row::Order;
use crate::command::{Command, Scoring};
use crate::query::{Knn, Node, Policy, Query, VectorRange};
use crate::schema::{FieldKind, Metric};
use crate::text::shown;

const YIELD: &str = "YIELD_SCORE_AS";
const K: usize = 10;

fn syntax(problem: impl std::fmt::Display) -> Error {
    format!("SEARCH_SYNTAX {problem}").into()
}

/// In FT.HYBRID, tags select documents but add nothing to their scores.
fn unweight_tags(node: &mut Node) {
    match node {
        Node::Tag { .. } => {
            *node = Node::Weight(0.0, std::mem::replace(node, Node::Nothing).into())
        }
        Node::And(nodes) | Node::Near(nodes, _) | Node::Or(nodes) => {
            nodes.iter_mut().for_each(unweight_tags)
        }
        Node::Optional(child) | Node::Weight(_, child) => unweight_tags(child),
        _ => {}
    }
}

/// The clause VSIM.
#[derive(Default)]
struct Similarity<'a> {
    field: &'a [u8],
    param: &'a [u8],
    k: Option<usize>,
    ef_runtime: Option<usize>,
    radius: Option<f64>,
    epsilon: Option<f64>,
    filter: Option<&'a [u8]>,
    policy: Option<Policy>,
    name: Option<&'a [u8]>,
}

impl<'a> Similarity<'a> {
    fn read(words: &mut Arguments<'a>) -> Result<Similarity<'a>, Error> {
        let mut marked = |mark: &[u8], problem| {
            words
                .word("VSIM")?
                .strip_prefix(mark)
                .ok_or_else(|| syntax(problem))
        };
        let mut clause = Similarity {
            field: marked(b"@", "Missing @ prefix for vector field name")?,
            param: marked(
                b"$",
                "Invalid vector argument, expected a parameter name starting with $",
            )?,
            ..Similarity::default()
        };
        if let Some((method, needed)) = [("KNN", "K"), ("RANGE", "RADIUS")]
            .into_iter()
            .find(|(method, _)| words.accept(method))
        {
            clause.options(words.counted(method)?, method)?;
            if clause.k.is_none() && clause.radius.is_none() {
                return Err(invalid(format!("Missing required argument {needed}")));
            }
        }
        if words.accept("FILTER") {
            let mut words = if words.has_count() {
                words.counted("FILTER")?
            } else {
                words.group(1, "FILTER")?
            };
            clause.filter = Some(words.word("FILTER")?);
            clause.options(words, "FILTER")?;
        }
        if clause.radius.is_some() && clause.policy.is_some() {
            return Err(invalid("POLICY is not allowed with RANGE"));
        }
        clause.name = words.value_of(YIELD)?;
        Ok(clause)
    }

    fn options(&mut self, mut words: Arguments, place: &str) -> Result<(), Error> {
        while let Some(word) = words.next() {
            let name = &keyword(word);
            match (place, name.as_str()) {
                ("KNN", "K") => self.k = Some(words.within(name, 1..)?),
                ("KNN", "EF_RUNTIME") => {
                    self.ef_runtime = Some(words.within(name, 1..=u32::MAX as usize)?)
                }
                ("RANGE", "RADIUS") => self.radius = Some(words.within(name, 0.0..)?),
                ("RANGE", "EPSILON") => {
                    self.epsilon = Some(words.within(name, f64::MIN_POSITIVE..)?)
                }
                ("FILTER", "POLICY") if words.accept("ADHOC") => {
                    self.policy = Some(Policy::BruteForce)
                }
                ("FILTER", "POLICY") if words.accept("BATCHES") => {
                    self.policy = Some(Policy::Batches)
                }
                // These two are hints for methods that the index does not use.
                ("KNN", "SHARD_K_RATIO") => _ = words.within(name, f64::MIN_POSITIVE..=1.0)?,
                ("FILTER", "BATCH_SIZE") => _ = words.within(name, 1_u64..)?,
                _ => return Err(unknown(word, place)),
            }
        }
        Ok(())
    }
}

/// The clause COMBINE.
struct Combination<'a> {
    fusion: Fusion,
    window: usize,
    name: Option<&'a [u8]>,
}

impl<'a> Combination<'a> {
    const DEFAULT: Self = Combination {
        fusion: Fusion::Ranks { constant: 60.0 },
        window: 20,
        name: None,
    };

    fn read(outer: &mut Arguments<'a>) -> Result<Combination<'a>, Error> {
        let method = ["RRF", "LINEAR"]
            .into_iter()
            .find(|method| outer.accept(method));
        let method = method.ok_or_else(|| syntax("Unknown COMBINE method"))?;
        let mut words = outer.counted(method)?;
        let (mut clause, mut alpha, mut beta) = (Combination::DEFAULT, None, None);
        while let Some(word) = words.next() {
            let name = &keyword(word);
            match (method, name.as_str()) {
                ("RRF", "CONSTANT") => {
                    clause.fusion = Fusion::Ranks {
                        constant: words.within(name, 0.0..)?,
                    }
                }
                ("LINEAR", "ALPHA") => alpha = Some(words.within(name, f64::MIN..=f64::MAX)?),
                ("LINEAR", "BETA") => beta = Some(words.within(name, f64::MIN..=f64::MAX)?),
                (_, "WINDOW") => clause.window = words.within(name, 1..)?,
                (_, YIELD) => clause.name = Some(words.word(name)?),
                _ => return Err(unknown(word, method)),
            }
        }
        match (alpha, beta) {
            (Some(_), None) => return Err(syntax("Missing value for BETA")),
            (None, Some(_)) => return Err(syntax("Missing value for ALPHA")),
            _ if method == "LINEAR" => {
                clause.fusion = Fusion::Linear([alpha.unwrap_or(0.3), beta.unwrap_or(0.7)])
            }
            _ => {}
        }
        clause.name = outer.value_of(YIELD)?.or(clause.name);
        Ok(clause)
    }
}

impl<'a> Parser<'a> {
    pub fn hybrid(&mut self) -> Result<(Command, Query), Error> {
        let (text, text_name) = self.text_clause()?;
        let similarity = Similarity::read(&mut self.words)?;
        let (mut clauses, mut combination, mut is_sorted) =
            (Clauses::default(), Combination::DEFAULT, true);
        let (mut paging, mut explains) = (None, false);
        while let Some(word) = self.words.next() {
            match keyword(word).as_str() {
                "COMBINE" => combination = Combination::read(&mut self.words)?,
                "NOSORT" => is_sorted = false,
                "WITHCURSOR" => paging = Some(self.paging()?),
                "EXPLAINSCORE" => explains = true,
                name @ ("DIALECT" | "WITHSCORES") => {
                    return Err(invalid(format!("{name} is not supported in FT.HYBRID")));
                }
                name if clauses.read(
                    name,
                    &mut self.words,
                    self.settings.search_results_max,
                )? || self.general_option(name)? => {}
                _ => return Err(unknown(word, "FT.HYBRID")),
            }
        }
        if paging.is_some() && (explains || !clauses.only_load()) {
            return Err(invalid(
                "WITHCURSOR in FT.HYBRID allows no EXPLAINSCORE, and no step but LOAD",
            ));
        }
        self.options.dialect =
            Some(
                self.dialect()
                    .max(if self.layout.is_expanded { 3 } else { 2 }),
            );
        let mut query = self.subquery(text, "SEARCH")?;
        unweight_tags(&mut query.root);
        let (nearest, metric) = self.nearest(&similarity, combination.window)?;
        let hybrid = Hybrid {
            nearest,
            metric,
            fusion: combination.fusion,
            window: combination.window,
            text_score: self.score_column(text_name, Origin::Score)?,
            vector_score: self.score_column(similarity.name, Origin::Distance(0))?,
            combined_score: self.score_column(combination.name, Origin::Computed)?,
            paging,
            explaining: explains
                .then(|| self.explaining(similarity.radius))
                .transpose()?,
        };
        self.plan_tail(clauses, hybrid.combined_score, is_sorted)?;
        if explains && self.plan.is_grouped() {
            return Err(invalid("EXPLAINSCORE is not supported with GROUPBY"));
        }
        Ok((Command::Hybrid(hybrid.into()), query))
    }

    fn explaining(&mut self, radius: Option<f64>) -> Result<Explaining, Error> {
        let tuning = &self.settings.tuning;
        if let Scoring::Hamming(_) = self.options.scoring(tuning)? {
            return Err(invalid("EXPLAINSCORE is not supported with HAMMING"));
        }
        Ok(Explaining {
            column: *self
                .layout
                .explanation
                .insert(self.plan.column(Origin::Computed)?),
            scorer: keyword(self.options.scorer.unwrap_or(&tuning.scorer)),
            radius,
        })
    }

    /// Reads SEARCH, up to and with the word VSIM. Returns the query, and the name of its score.
    fn text_clause(&mut self) -> Result<(&'a [u8], Option<&'a [u8]>), Error> {
        let words = &mut self.words;
        if words.has_count() && !words.accept("2") {
            return Err(invalid("FT.HYBRID currently supports only two subqueries"));
        }
        let text = words
            .value_of("SEARCH")?
            .ok_or_else(|| syntax("SEARCH keyword is required"))?;
        let mut name = None;
        while let Some(word) = words.next() {
            match keyword(word).as_str() {
                "SCORER" => self.options.scorer = Some(words.word("SCORER")?),
                YIELD => name = Some(words.word(YIELD)?),
                "VSIM" => return Ok((text, name)),
                _ => return Err(unknown(word, "SEARCH")),
            }
        }
        Err(syntax("VSIM argument is required"))
    }

    fn subquery(&mut self, text: &[u8], place: &str) -> Result<Query, Error> {
        match self.query(text)? {
            query if query.distances.is_empty() => Ok(query),
            _ => Err(format!(
                "SEARCH_VECTOR_NOT_ALLOWED Vector expressions are not allowed in FT.HYBRID {place}"
            )
            .into()),
        }
    }

    fn nearest(&mut self, clause: &Similarity, window: usize) -> Result<(Query, Metric), Error> {
        let found = self
            .schema
            .field(clause.field)
            .map(|field| (field, self.schema.fields[field].kind));
        let Some((field, FieldKind::Vector(kind))) = found else {
            return Err(syntax(format!(
                "Expected a VECTOR field `{}`",
                shown(clause.field)
            )));
        };
        let param = self
            .options
            .params
            .iter()
            .find(|param| param.0 == clause.param);
        let vector = param
            .ok_or_else(|| {
                format!(
                    "SEARCH_PARAM_NOT_FOUND Parameter not found `{}`",
                    shown(clause.param)
                )
            })?
            .1
            .to_vec();
        kind.check_query(&vector)?;
        let mut query = self.subquery(clause.filter.unwrap_or(b"*"), "VSIM FILTER")?;
        query.distances.push(b"__distance".into());
        let Similarity {
            k,
            ef_runtime,
            policy,
            epsilon,
            ..
        } = *clause;
        match clause.radius {
            Some(radius) => query.restrict(Node::VectorRange(VectorRange {
                field,
                vector,
                radius,
                epsilon,
                distance: Some(0),
            })),
            None => {
                query.knn = Some(Knn {
                    field,
                    vector,
                    k: k.unwrap_or(K).min(window),
                    ef_runtime,
                    policy,
                    distance: 0,
                })
            }
        }
        Ok((query, kind.metric))
    }

    fn score_column(&mut self, name: Option<&[u8]>, origin: Origin) -> Result<usize, Error> {
        match name {
            Some(name) => self.plan.add_new(name, origin),
            None => self.plan.column(origin),
        }
    }

    fn plan_tail(
        &mut self,
        mut clauses: Clauses,
        score: usize,
        is_sorted: bool,
    ) -> Result<(), Error> {
        if !is_sorted && clauses.sorts() {
            return Err(invalid("NOSORT is not allowed with SORTBY"));
        }
        let plan = &mut self.plan;
        plan.combined_score = Some(score);
        if !clauses.load_first() {
            plan.add(b"__key", Origin::Key)?;
            if plan
                .properties
                .iter()
                .all(|property| property.column != score)
            {
                plan.name(b"__score", score)?;
            }
        }
        clauses.add_to(plan, self.schema)?;
        if is_sorted {
            plan.page();
        }
        if let Some(Step::Page(page)) = plan
            .steps
            .iter_mut()
            .find(|step| !matches!(step, Step::Map(_)))
            && page.order.keys.is_empty()
        {
            page.order = Order::by_score(score);
        }
        self.layout.properties = Some(plan.properties.clone());
        Ok(())
    }
}
