//! The steps of FT.AGGREGATE and FT.HYBRID.

use super::collect::collection;
use super::options::limit;
use crate::Error;
use crate::arguments::{Arguments, bad_arguments, invalid, keyword, without_at};
use crate::command::group::Grouping;
use crate::command::plan::{Map, Origin, Plan, Step, check_width};
use crate::command::reducer::{Function, Reducer};
use crate::command::row::{Order, SortKey};
use crate::expression::Expression;
use crate::schema::Schema;
use crate::text::shown;

const STEPS_MAX: usize = 256;
const SORT_KEYS_MAX: usize = 8;
const SAMPLE_MAX: usize = 1000;

/// An item of LOAD or RETURN.
pub(super) struct Load<'a> {
    pub path: &'a [u8],
    pub name: &'a [u8],
}

pub(super) fn loads<'a>(words: &mut Arguments<'a>, option: &str) -> Result<Vec<Load<'a>>, Error> {
    let (mut words, mut loads) = (words.counted(option)?, Vec::new());
    while let Some(path) = words.next() {
        let path = if option == "LOAD" {
            without_at(path)
        } else {
            path
        };
        let name = words.value_of("AS").map_err(|_| {
            invalid(format!(
                "{option} path AS name - must be accompanied with NAME"
            ))
        })?;
        loads.push(Load {
            path,
            name: name.unwrap_or(path),
        });
        check_width(loads.len())?;
    }
    Ok(loads)
}

struct Reduce<'a> {
    function: &'a [u8],
    arguments: Arguments<'a>,
    name: Option<&'a [u8]>,
}

enum Clause<'a> {
    /// `None` is `*`.
    Load(Option<Vec<Load<'a>>>),
    /// An expression, and for APPLY the name of its result.
    Map(&'a [u8], Option<&'a [u8]>),
    /// The keys, and MAX or zero.
    Sort(Arguments<'a>, usize),
    Limit((usize, usize)),
    Group(Arguments<'a>, Vec<Reduce<'a>>),
}

/// Steps whose names are not resolved yet: the query adds names, and depends on options that may follow the steps.
#[derive(Default)]
pub(super) struct Clauses<'a>(Vec<Clause<'a>>);

impl<'a> Clauses<'a> {
    /// Reads the arguments of a step. Returns false if `name` begins none.
    pub fn read(
        &mut self,
        name: &str,
        words: &mut Arguments<'a>,
        results_max: usize,
    ) -> Result<bool, Error> {
        self.0.push(match name {
            "LOAD" if words.accept("*") => Clause::Load(None),
            "LOAD" => Clause::Load(Some(loads(words, name)?)),
            "FILTER" => Clause::Map(words.word(name)?, None),
            "APPLY" => {
                let text = words.word(name)?;
                Clause::Map(text, words.value_of("AS")?.or(Some(text)))
            }
            "SORTBY" => Clause::Sort(
                words.counted(name)?,
                if words.accept("MAX") {
                    words.number("MAX")?
                } else {
                    0
                },
            ),
            "LIMIT" => Clause::Limit(limit(words, results_max)?),
            "GROUPBY" => {
                let (by, mut reduces) = (words.counted(name)?, Vec::new());
                while let Some(function) = words.value_of("REDUCE")? {
                    reduces.push(Reduce {
                        function,
                        arguments: words.counted(&shown(function))?,
                        name: words.value_of("AS")?,
                    });
                }
                check_width(by.rest().len() + reduces.len())?;
                Clause::Group(by, reduces)
            }
            _ => return Ok(false),
        });
        match self.0.len() > STEPS_MAX {
            true => Err(format!(
                "SEARCH_LIMIT_OVER An aggregation may have {STEPS_MAX} steps at most"
            )
            .into()),
            false => Ok(true),
        }
    }

    pub fn sorts(&self) -> bool {
        self.0
            .iter()
            .any(|clause| matches!(clause, Clause::Sort(..)))
    }

    pub fn only_load(&self) -> bool {
        self.0
            .iter()
            .all(|clause| matches!(clause, Clause::Load(_)))
    }

    /// Moves all LOAD steps to the front. Returns whether there is one.
    pub fn load_first(&mut self) -> bool {
        self.0
            .sort_by_key(|clause| !matches!(clause, Clause::Load(_)));
        matches!(self.0.first(), Some(Clause::Load(_)))
    }

    pub fn add_to(self, plan: &mut Plan, schema: &Schema) -> Result<(), Error> {
        for clause in self.0 {
            match clause {
                Clause::Load(_) if plan.is_grouped() => {
                    return Err(
                        "SEARCH_QUERY_BAD LOAD cannot be applied after projectors or reducers"
                            .into(),
                    );
                }
                Clause::Load(None) => plan.load_all(schema)?,
                Clause::Load(Some(loads)) => loads
                    .iter()
                    .try_for_each(|load| plan.load(load.path, load.name, schema))?,
                Clause::Map(text, name) => {
                    let expression = Expression::parse(text)?;
                    let inputs = expression
                        .properties()
                        .iter()
                        .map(|name| plan.resolve(name, schema))
                        .collect::<Result<_, _>>()?;
                    let output = name
                        .map(|name| plan.add(name, Origin::Computed))
                        .transpose()?;
                    plan.steps.push(Step::Map(Map {
                        expression,
                        inputs,
                        output,
                    }));
                }
                Clause::Sort(keys, max) => sort(keys, max, plan, schema)?,
                Clause::Limit(limit) => {
                    let page = plan.page();
                    (page.offset, page.count) = limit;
                }
                Clause::Group(by, reduces) => group(by, &reduces, plan, schema)?,
            }
        }
        Ok(())
    }
}

pub(super) fn sort_keys(
    mut words: Arguments,
    plan: &mut Plan,
    schema: &Schema,
) -> Result<Vec<SortKey>, Error> {
    let mut keys = Vec::new();
    while let Some(word) = words.next() {
        let name = word.strip_prefix(b"@").ok_or_else(|| {
            invalid(format!(
                "MISSING ASC or DESC after sort field ({})",
                shown(word)
            ))
        })?;
        keys.push(SortKey {
            column: plan.resolve(name, schema)?,
            is_descending: words.is_descending(),
        });
        if keys.len() > SORT_KEYS_MAX {
            return Err(format!(
                "SEARCH_LIMIT_OVER Cannot sort by more than {SORT_KEYS_MAX} fields"
            )
            .into());
        }
    }
    Ok(keys)
}

fn sort(words: Arguments, max: usize, plan: &mut Plan, schema: &Schema) -> Result<(), Error> {
    let keys = sort_keys(words, plan, schema)?;
    if max > 0 {
        plan.page().count = max;
    }
    if keys.is_empty() {
        return Ok(());
    }
    if !std::mem::replace(&mut plan.page().order, Order::by(keys))
        .keys
        .is_empty()
    {
        return Err(invalid(
            "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step",
        ));
    }
    // After `LIMIT .. APPLY .. SORTBY`, the sorting may need the result of APPLY.
    if let Some(at) = plan
        .steps
        .iter()
        .rposition(|step| matches!(step, Step::Page(_)))
    {
        plan.steps[at..].rotate_left(1);
    }
    Ok(())
}

fn group(
    words: Arguments,
    reduces: &[Reduce],
    plan: &mut Plan,
    schema: &Schema,
) -> Result<(), Error> {
    let by = words.clone().map(|word| match word.strip_prefix(b"@") {
        Some(name) => plan.resolve(name, schema),
        None => Err(bad_arguments(
            "GROUPBY",
            format!("Unknown property `{0}`. Did you mean `@{0}`?", shown(word)),
        )),
    });
    let by = by.collect::<Result<_, _>>()?;
    let reducers = reduces
        .iter()
        .map(|reduce| reduce.resolve(plan, schema))
        .collect::<Result<_, _>>()?;
    plan.steps.push(Step::Group(Grouping {
        by,
        reducers,
        width: 0,
    }));
    plan.properties.clear();
    for name in words
        .map(|word| without_at(word).to_vec())
        .chain(reduces.iter().map(Reduce::name))
    {
        plan.add_new(&name, Origin::Computed)?;
    }
    Ok(())
}

impl Reduce<'_> {
    fn name(&self) -> Vec<u8> {
        self.name.map(<[u8]>::to_vec).unwrap_or_else(|| {
            let arguments = self
                .arguments
                .clone()
                .map(without_at)
                .collect::<Vec<_>>()
                .join(&b',');
            [b"__generated_alias", self.function, &arguments]
                .concat()
                .to_ascii_lowercase()
        })
    }

    fn resolve(&self, plan: &mut Plan, schema: &Schema) -> Result<Reducer, Error> {
        let (name, mut words) = (keyword(self.function), self.arguments.clone());
        let input = (name != "COUNT" && name != "COLLECT").then(|| words.word(&name));
        let function = match name.as_str() {
            "COUNT" => Function::Count,
            "SUM" => Function::Sum,
            "AVG" => Function::Average,
            "MIN" => Function::Min,
            "MAX" => Function::Max,
            "STDDEV" => Function::Deviation,
            "COUNT_DISTINCT" => Function::Distinct,
            "COUNT_DISTINCTISH" => Function::DistinctEstimate,
            "TOLIST" => Function::List,
            "RANDOM_SAMPLE" => Function::Sample(words.within(&name, ..=SAMPLE_MAX)?),
            "QUANTILE" => {
                let share = words.within(&name, 0.0..=1.0)?;
                // Quantiles are exact, so a resolution has no effect.
                if words.has_count() {
                    words.next();
                }
                Function::Quantile(share)
            }
            "FIRST_VALUE" => {
                let by = words
                    .value_of("BY")?
                    .map(|by| plan.resolve(without_at(by), schema))
                    .transpose()?;
                Function::First(by.map(|column| SortKey {
                    column,
                    is_descending: words.is_descending(),
                }))
            }
            "COLLECT" => Function::Collect(collection(&mut words, plan, schema)?),
            "HLL" | "HLL_SUM" => {
                return Err(invalid(format!("The reducer {name} is not supported")));
            }
            _ => {
                return Err(format!(
                    "SEARCH_REDUCER_NOT_FOUND No such reducer: {}",
                    shown(self.function)
                )
                .into());
            }
        };
        words.end(&name)?;
        let input = input
            .map(|input| plan.resolve(without_at(input?), schema))
            .transpose()?;
        Ok(Reducer { function, input })
    }
}
