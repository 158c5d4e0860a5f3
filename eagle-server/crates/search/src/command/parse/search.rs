//! The arguments of FT.SEARCH.

use super::Parser;
use super::options::limit;
use super::steps::{Load, loads};
use crate::Error;
use crate::arguments::{invalid, keyword, unknown};
use crate::command::highlight::{Highlights, Summary};
use crate::command::plan::{Origin, Page};
use crate::command::row::{Order, SortKey};
use crate::command::{Command, Scoring};
use crate::document::Point;
use crate::query::{Node, NumberRange, Query, meters_per};
use crate::schema::{FieldId, FieldKind, KeyType};
use crate::text::{parse_number, shown};

/// The most FILTER and GEOFILTER options.
const FILTERS_MAX: usize = 64;
/// The longest tag of HIGHLIGHT, and the longest separator of SUMMARIZE.
const MARK_BYTES_MAX: usize = 1024;

#[derive(Default)]
struct Search<'a> {
    no_content: bool,
    with_scores: bool,
    explains_scores: bool,
    with_payloads: bool,
    with_sort_keys: bool,
    returns: Option<Vec<Load<'a>>>,
    /// A name, and whether the order is descending.
    sort: Option<(&'a [u8], bool)>,
    limit: Option<(usize, usize)>,
}

impl Parser<'_> {
    pub fn search(&mut self) -> Result<(Command, Query), Error> {
        let text = self.words.word("FT.SEARCH")?;
        let (mut search, mut highlights) = (Search::default(), Highlights::default());
        while let Some(word) = self.words.next() {
            match keyword(word).as_str() {
                "NOCONTENT" => search.no_content = true,
                "WITHSCORES" => search.with_scores = true,
                "EXPLAINSCORE" => search.explains_scores = true,
                "WITHPAYLOADS" => search.with_payloads = true,
                "WITHSORTKEYS" => search.with_sort_keys = true,
                "RETURN" => search.returns = Some(loads(&mut self.words, "RETURN")?),
                "LIMIT" => {
                    search.limit = Some(limit(&mut self.words, self.settings.search_results_max)?)
                }
                "SORTBY" if search.sort.is_some() => {
                    return Err(invalid("Multiple SORTBY steps are not allowed"));
                }
                "SORTBY" => {
                    search.sort = Some((self.words.word("SORTBY")?, self.words.is_descending()))
                }
                "FILTER" => self.numeric_filter()?,
                "GEOFILTER" => self.geo_filter()?,
                "HIGHLIGHT" => self.highlight(&mut highlights)?,
                "SUMMARIZE" => self.summarize(&mut highlights)?,
                name @ ("ADDSCORES" | "WITHCURSOR") => {
                    return Err(invalid(format!("{name} is not supported on FT.SEARCH")));
                }
                name if self.query_option(name)? || self.general_option(name)? => {}
                _ => return Err(unknown(word, "FT.SEARCH")),
            }
        }
        // A whole document, or the array of a path's values, is no text of a field.
        let returns_json =
            search.returns.is_none() || self.dialect() >= 3 || self.layout.is_expanded;
        if self.schema.on == KeyType::Json && returns_json && !highlights.is_empty() {
            return Err(invalid(
                "HIGHLIGHT/SUMMARIZE on JSON needs RETURN, FORMAT STRING and dialect 1 or 2",
            ));
        }
        let query = self.query(text)?;
        self.add_distances(&query)?;
        self.plan_page(&search)?;
        self.plan_content(&search)?;
        highlights.language = self.options.query.language;
        Ok((Command::Search(highlights), query))
    }

    fn plan_page(&mut self, search: &Search) -> Result<(), Error> {
        let (plan, layout) = (&mut self.plan, &mut self.layout);
        let (offset, count) = search.limit.unwrap_or((0, 10));
        let order = match search.sort {
            Some((name, is_descending)) => Order::by(vec![SortKey {
                column: plan.resolve(name, self.schema)?,
                is_descending,
            }]),
            None if count == 0 => Order::default(),
            None => Order::by_score(plan.column(Origin::Score)?),
        };
        layout.key = Some(plan.column(Origin::Key)?);
        if search.with_scores {
            layout.score = Some(plan.column(Origin::Score)?);
        }
        if search.explains_scores {
            layout.explanation = Some(match self.options.scoring(&self.settings.tuning)? {
                _ if !search.with_scores => {
                    Err(invalid("EXPLAINSCORE must be accompanied with WITHSCORES"))
                }
                Scoring::Hamming(_) => Err(invalid("EXPLAINSCORE is not supported with HAMMING")),
                Scoring::Index(_) => plan.column(Origin::Computed),
            }?);
        }
        // A computed column that no step fills gives null.
        if search.with_sort_keys {
            layout.sort_key = Some(match search.sort {
                Some(_) => order.keys[0].column,
                None => plan.column(Origin::Computed)?,
            });
        }
        if search.with_payloads {
            let origin = self
                .schema
                .payload_field
                .clone()
                .map(|source| Origin::Stored {
                    source,
                    is_numeric: false,
                });
            layout.payload = Some(plan.column(origin.unwrap_or(Origin::Computed))?);
        }
        *plan.page() = Page {
            order,
            offset,
            count,
        };
        Ok(())
    }

    fn plan_content(&mut self, search: &Search) -> Result<(), Error> {
        let (plan, schema) = (&mut self.plan, self.schema);
        if search.no_content || search.returns.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        if let Some(returns) = &search.returns {
            returns
                .iter()
                .try_for_each(|load| plan.load(load.path, load.name, schema))?;
            plan.properties
                .retain(|property| returns.iter().any(|load| load.name == property.name));
        } else {
            plan.load_all(schema)?;
            // The reply begins with the field of SORTBY, as the key has it.
            if let Some(field) = search.sort.and_then(|(name, _)| schema.field(name)) {
                let field = &schema.fields[field];
                let text = plan.add(
                    &field.name,
                    Origin::Stored {
                        source: field.source.clone(),
                        is_numeric: false,
                    },
                )?;
                // Redis has read this field with the whole hash, so even a number is a text in its sort key.
                if search.with_sort_keys && !field.is_sortable && schema.on == KeyType::Hash {
                    self.layout.sort_key = Some(text);
                }
            }
        }
        self.layout.properties = Some(plan.properties.clone());
        Ok(())
    }

    /// Adds a condition on a field. In dialect 1, a field that is unknown or of another type matches nothing.
    fn restrict(
        &mut self,
        name: &[u8],
        kind: FieldKind,
        node: impl FnOnce(FieldId) -> Node,
    ) -> Result<(), Error> {
        if self.options.restrictions.len() == FILTERS_MAX {
            return Err(format!(
                "SEARCH_LIMIT_OVER A search may have {FILTERS_MAX} filters at most"
            )
            .into());
        }
        let field = self
            .schema
            .field(name)
            .filter(|field| self.schema.fields[*field].kind == kind);
        let unknown = || {
            format!(
                "SEARCH_QUERY_BAD Unknown Field '{}' for a filter of this type",
                shown(name)
            )
        };
        self.options
            .restrictions
            .push(field.map(node).ok_or_else(|| unknown().into()));
        Ok(())
    }

    fn numeric_filter(&mut self) -> Result<(), Error> {
        let name = self.words.word("FILTER")?;
        let mut bound = |side: &str| {
            let word = self.words.word("FILTER")?;
            let excluded = word.strip_prefix(b"(");
            let bound =
                parse_number(excluded.unwrap_or(word)).map(|number| (number, excluded.is_some()));
            bound.ok_or_else(|| invalid(format!("Bad {side} range: {}", shown(word))))
        };
        let ((min, excludes_min), (max, excludes_max)) = (bound("lower")?, bound("upper")?);
        let range = NumberRange {
            min,
            max,
            excludes_min,
            excludes_max,
        };
        self.restrict(name, FieldKind::Numeric, |field| Node::Numeric {
            field,
            range,
        })
    }

    fn geo_filter(&mut self) -> Result<(), Error> {
        let words = &mut self.words;
        let name = words.word("GEOFILTER")?;
        let center = Point {
            longitude: words.within("<lon>", -180.0..=180.0)?,
            latitude: words.within("<lat>", -90.0..=90.0)?,
        };
        let (radius, unit): (f64, _) = (words.within("<radius>", 0.0..)?, words.word("GEOFILTER")?);
        let meters = radius
            * meters_per(unit)
                .ok_or_else(|| invalid(format!("Unknown distance unit {}", shown(unit))))?;
        self.restrict(name, FieldKind::Geo, |field| Node::Geo {
            field,
            center,
            meters,
        })
    }

    /// The FIELDS of HIGHLIGHT or SUMMARIZE. None stand for all.
    fn marked_fields(&mut self) -> Result<Vec<Option<FieldId>>, Error> {
        if self.schema.no_offsets || self.schema.no_highlights {
            return Err("SEARCH_QUERY_BAD Cannot use highlight/summarize because NOOFSETS was specified at index level".into());
        }
        let names = self
            .words
            .accept("FIELDS")
            .then(|| self.words.counted("FIELDS"))
            .transpose()?
            .unwrap_or_default();
        if names.rest().is_empty() {
            return Ok(vec![None]);
        }
        let unknown = |name| {
            format!(
                "SEARCH_PROP_NOT_FOUND Property `{}` is not in schema",
                shown(name)
            )
            .into()
        };
        names
            .map(|name| {
                self.schema
                    .field(name)
                    .map(Some)
                    .ok_or_else(|| unknown(name))
            })
            .collect()
    }

    fn mark(&mut self, option: &str) -> Result<Vec<u8>, Error> {
        match self.words.word(option)? {
            mark if mark.len() <= MARK_BYTES_MAX => Ok(mark.to_vec()),
            _ => Err(
                format!("SEARCH_LIMIT_OVER {option} may have {MARK_BYTES_MAX} bytes at most")
                    .into(),
            ),
        }
    }

    fn highlight(&mut self, highlights: &mut Highlights) -> Result<(), Error> {
        let fields = self.marked_fields()?;
        let tags = match self.words.accept("TAGS") {
            true => [self.mark("TAGS")?, self.mark("TAGS")?],
            false => ["<b>".into(), "</b>".into()],
        };
        highlights
            .tags
            .extend(fields.into_iter().map(|field| (field, tags.clone())));
        Ok(())
    }

    fn summarize(&mut self, highlights: &mut Highlights) -> Result<(), Error> {
        let fields = self.marked_fields()?;
        let mut summary = Summary {
            fragments: 3,
            words: 20,
            separator: "... ".into(),
        };
        loop {
            if self.words.accept("FRAGS") {
                summary.fragments = self.words.number::<u16>("FRAGS")?.into();
            } else if self.words.accept("LEN") {
                summary.words = self.words.number::<u32>("LEN")? as usize;
            } else if self.words.accept("SEPARATOR") {
                summary.separator = self.mark("SEPARATOR")?;
            } else {
                highlights
                    .summaries
                    .extend(fields.into_iter().map(|field| (field, summary.clone())));
                return Ok(());
            }
        }
    }
}
