//! A request's columns and steps, with all names resolved.

use super::group::Grouping;
use super::row::{Budget, Order, Row};
use crate::Error;
use crate::expression::Expression;
use crate::schema::{FieldId, FieldKind, KeyType, Schema, Source};
use crate::text::shown;

const COLUMNS_MAX: usize = 4096;
/// Each use of a name searches the columns, and planning has no deadline.
const USES_MAX: usize = 2 * COLUMNS_MAX;

/// The source of a column of documents.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Origin {
    Key,
    Score,
    /// A position among the query's distances.
    Distance(usize),
    /// The sort value that the index has for a field.
    Index(FieldId),
    /// A value that is read from the key.
    Stored {
        source: Source,
        is_numeric: bool,
    },
    /// A step fills the column.
    Computed,
}

pub(super) enum Step {
    Map(Map),
    Page(Page),
    Group(Grouping),
}

/// APPLY or FILTER.
pub(super) struct Map {
    pub expression: Expression,
    /// The column of each of the expression's properties.
    pub inputs: Vec<usize>,
    /// A filter has none. No other step writes to this column, so a step can be repeated.
    pub output: Option<usize>,
}

/// SORTBY and LIMIT.
#[derive(Clone)]
pub(super) struct Page {
    pub order: Order,
    pub offset: usize,
    pub count: usize,
}

impl Page {
    pub fn end(&self) -> usize {
        self.offset.saturating_add(self.count)
    }
}

impl Step {
    /// The columns that the step reads.
    pub fn inputs(&self) -> Vec<usize> {
        match self {
            Step::Map(map) => map.inputs.clone(),
            Step::Page(page) => page.order.keys.iter().map(|key| key.column).collect(),
            Step::Group(grouping) => grouping.inputs().collect(),
        }
    }

    pub fn name(&self) -> &'static str {
        match self {
            Step::Map(Map { output: None, .. }) => "Filter",
            Step::Map(_) => "Projector",
            Step::Page(page) if page.order.keys.is_empty() => "Pager/Limiter",
            Step::Page(_) => "Sorter",
            Step::Group(_) => "Grouper",
        }
    }
}

/// Runs the APPLY and FILTER steps that `steps` begins with. Returns whether the row passes.
pub(super) fn map_row(steps: &[Step], row: &mut Row, budget: &mut Budget) -> Result<bool, Error> {
    let mut added = 0;
    for step in steps {
        let Step::Map(map) = step else { break };
        let (value, work) = map.expression.evaluate(&row.values, &map.inputs)?;
        added += value.bytes();
        budget.allow(added)?;
        budget.work(work)?;
        match map.output {
            Some(column) => row.values[column] = value,
            None if value.is_true() => {}
            None => return Ok(false),
        }
    }
    Ok(true)
}

/// A column under its name.
#[derive(Clone)]
pub(super) struct Property {
    pub name: Vec<u8>,
    pub column: usize,
}

#[derive(Default)]
pub(super) struct Plan {
    /// The columns before the first GROUPBY.
    pub columns: Vec<Origin>,
    /// Whether all fields of a hash are loaded.
    pub loads_all: bool,
    /// The column of `__score` in FT.HYBRID, which is shown only on demand.
    pub combined_score: Option<usize>,
    pub steps: Vec<Step>,
    /// The properties that rows have after the last step, in the order of the reply.
    pub properties: Vec<Property>,
    /// The names that steps have read, loaded or defined so far.
    uses: usize,
}

impl Plan {
    fn count_use(&mut self) -> Result<(), Error> {
        self.uses += 1;
        match self.uses > USES_MAX {
            true => Err(format!(
                "SEARCH_LIMIT_OVER Steps may name properties {USES_MAX} times at most"
            )
            .into()),
            false => Ok(()),
        }
    }

    pub fn is_grouped(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Group(_)))
    }

    /// Whether the fields of `LOAD *` reach the reply, or a reducer.
    pub fn uses_all_fields(&self) -> bool {
        let collects = |step: &Step| matches!(step, Step::Group(grouping) if grouping.collections().any(|one| one.has_fields));
        self.loads_all && (!self.is_grouped() || self.steps.iter().any(collects))
    }

    pub fn find(&self, name: &[u8]) -> Option<usize> {
        self.properties
            .iter()
            .find(|property| property.name == name)
            .map(|property| property.column)
    }

    pub fn position(&self, origin: &Origin) -> Option<usize> {
        self.columns.iter().position(|known| known == origin)
    }

    /// The column with this origin, which is added if need be. A computed column is always new.
    pub fn column(&mut self, origin: Origin) -> Result<usize, Error> {
        if origin != Origin::Computed
            && let Some(column) = self.position(&origin)
        {
            return Ok(column);
        }
        let last_grouping = self
            .steps
            .iter_mut()
            .rfind(|step| matches!(step, Step::Group(_)));
        let width = if let Some(Step::Group(grouping)) = last_grouping {
            grouping.width += 1;
            grouping.width
        } else {
            self.columns.push(origin);
            self.columns.len()
        };
        check_width(width).map(|()| width - 1)
    }

    /// Gives the name to a column, and takes it from any other.
    pub fn name(&mut self, name: &[u8], column: usize) -> Result<usize, Error> {
        match self
            .properties
            .iter_mut()
            .find(|property| property.name == name)
        {
            Some(property) => property.column = column,
            None => self.properties.push(Property {
                name: name.to_vec(),
                column,
            }),
        }
        check_width(self.properties.len()).map(|()| column)
    }

    pub fn add(&mut self, name: &[u8], origin: Origin) -> Result<usize, Error> {
        let column = self.column(origin)?;
        self.name(name, column)
    }

    /// Adds a property whose name must be new.
    pub fn add_new(&mut self, name: &[u8], origin: Origin) -> Result<usize, Error> {
        self.count_use()?;
        match self.find(name) {
            Some(_) => Err(format!(
                "SEARCH_FIELD_DUP Property `{}` specified more than once",
                shown(name)
            )
            .into()),
            None => self.add(name, origin),
        }
    }

    /// The column of a property that a step reads. The schema's fields need no LOAD.
    pub fn resolve(&mut self, name: &[u8], schema: &Schema) -> Result<usize, Error> {
        self.count_use()?;
        if let Some(column) = self.find(name) {
            return Ok(column);
        }
        if let (b"__score", Some(column), false) = (name, self.combined_score, self.is_grouped()) {
            return self.name(name, column);
        }
        let origin = match schema.field(name) {
            _ if self.is_grouped() => None,
            _ if self.loads_all => Some(stored(name, schema)),
            Some(field) if has_sort_values(field, schema) => Some(Origin::Index(field)),
            field => field.map(|_| stored(name, schema)),
        };
        match origin {
            Some(origin) => self.add(name, origin),
            None => Err(format!(
                "SEARCH_PROP_NOT_FOUND Property `{}` not loaded nor in schema",
                shown(name)
            )
            .into()),
        }
    }

    /// Loads a field or a path under a name. A score, a distance or the result of APPLY is not replaced.
    pub fn load(&mut self, path: &[u8], name: &[u8], schema: &Schema) -> Result<(), Error> {
        self.count_use()?;
        let is_of_query = |column: &usize| {
            matches!(
                self.columns[*column],
                Origin::Score | Origin::Distance(_) | Origin::Computed
            )
        };
        let known = [name, path]
            .into_iter()
            .filter_map(|name| self.find(name))
            .find(is_of_query);
        match known.or(self.combined_score.filter(|_| path == b"__score")) {
            Some(column) => self.name(name, column)?,
            None => self.add(name, stored(path, schema))?,
        };
        Ok(())
    }

    pub fn load_all(&mut self, schema: &Schema) -> Result<(), Error> {
        match schema.on {
            KeyType::Hash => self.loads_all = true,
            KeyType::Json => self.load(b"$", b"$", schema)?,
        }
        Ok(())
    }

    /// The step that SORTBY and LIMIT share until the next GROUPBY. It stands where the first of them does.
    pub fn page(&mut self) -> &mut Page {
        let last = self
            .steps
            .iter()
            .rposition(|step| !matches!(step, Step::Map(_)));
        let at = last
            .filter(|at| matches!(self.steps[*at], Step::Page(_)))
            .unwrap_or_else(|| {
                self.steps.push(Step::Page(Page {
                    order: Order::default(),
                    offset: 0,
                    count: 10,
                }));
                self.steps.len() - 1
            });
        match &mut self.steps[at] {
            Step::Page(page) => page,
            _ => unreachable!("the step is a page"),
        }
    }
}

pub(super) fn check_width(width: usize) -> Result<(), Error> {
    match width > COLUMNS_MAX {
        true => {
            Err(format!("SEARCH_LIMIT_OVER A row may have {COLUMNS_MAX} properties at most").into())
        }
        false => Ok(()),
    }
}

fn has_sort_values(field: FieldId, schema: &Schema) -> bool {
    let field = &schema.fields[field];
    match field.kind {
        FieldKind::Numeric => field.is_indexed || field.is_sortable,
        FieldKind::Text(_) | FieldKind::Tag(_) => field.is_sortable,
        FieldKind::Geo | FieldKind::Shape(_) | FieldKind::Vector(_) => false,
    }
}

/// The origin for a field of the schema, a field of a hash, a JSON path or `__key`. An invalid path selects nothing.
fn stored(name: &[u8], schema: &Schema) -> Origin {
    if let Some(field) = schema.field(name).map(|field| &schema.fields[field]) {
        return Origin::Stored {
            source: field.source.clone(),
            is_numeric: field.kind == FieldKind::Numeric,
        };
    }
    if name == b"__key" {
        return Origin::Key;
    }
    let is_path = schema.on == KeyType::Json && name.starts_with(b"$");
    let path = is_path.then(|| Source::parse_path(name).ok()).flatten();
    Origin::Stored {
        source: Source {
            text: name.to_vec(),
            path,
        },
        is_numeric: false,
    }
}
