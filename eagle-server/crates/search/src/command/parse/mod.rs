//! From the arguments of a command to a request.

mod collect;
mod hybrid;
mod options;
mod search;
mod steps;

use std::sync::Arc;
use std::time::Instant;

use super::output::{Layout, Paging};
use super::plan::{Origin, Plan};
use super::profile::Profile;
use super::spelling::Spellcheck;
use super::{Command, Request, Settings};
use crate::Error;
use crate::arguments::{Arguments, invalid, keyword, unknown};
use crate::query::{Node, Query};
use crate::schema::{FieldKind, KeyType, Schema};
use options::Options;
use steps::Clauses;

const CURSOR_COUNT: usize = 1000;

struct Parser<'a> {
    schema: &'a Schema,
    settings: &'a Settings,
    words: Arguments<'a>,
    options: Options<'a>,
    plan: Plan,
    layout: Layout,
}

impl Request {
    /// Parses a whole command, with its name and that of the index.
    pub fn parse(
        args: &[&[u8]],
        schema: &Arc<Schema>,
        settings: &Settings,
    ) -> Result<Request, Error> {
        let started = Instant::now();
        let [name, _index, words @ ..] = args else {
            return Err("ERR wrong number of arguments".into());
        };
        let mut parser = Parser {
            schema,
            settings,
            words: Arguments::new(words),
            options: Options::default(),
            plan: Plan::default(),
            layout: Layout::default(),
        };
        let (name, is_limited) = match keyword(name).trim_start_matches("FT.") {
            "PROFILE" => parser
                .profile()
                .map(|(name, is_limited)| (name, Some(is_limited)))?,
            name => (name.to_owned(), None),
        };
        let (command, query) = match name.as_str() {
            "SEARCH" => parser.search()?,
            "AGGREGATE" => parser.aggregate()?,
            "HYBRID" => parser.hybrid()?,
            "EXPLAIN" => (Command::Explain { as_lines: false }, parser.search()?.1),
            "EXPLAINCLI" => (Command::Explain { as_lines: true }, parser.search()?.1),
            "TAGVALS" => parser.tag_values()?,
            "SPELLCHECK" => {
                let (check, query) =
                    Spellcheck::parse(&mut parser.words, schema, settings.dialect)?;
                (Command::Spellcheck(check), query)
            }
            _ => return Err("ERR unknown command".into()),
        };
        if is_limited.is_some() && command.has_cursor() {
            return Err(invalid("FT.PROFILE does not support cursor"));
        }
        parser.check_format()?;
        Ok(Request {
            schema: schema.clone(),
            settings: settings.clone(),
            command,
            query,
            scoring: parser.options.scoring(&settings.tuning)?,
            shows_all_values: parser.dialect() >= 3,
            plan: parser.plan,
            layout: parser.layout,
            timeout_ms: parser.options.timeout_ms,
            started,
            profile: is_limited.map(|is_limited| Profile {
                is_limited,
                parsing: started.elapsed(),
            }),
        })
    }
}

impl Parser<'_> {
    /// The command that FT.PROFILE runs, and whether the profile is LIMITED.
    fn profile(&mut self) -> Result<(String, bool), Error> {
        let name = ["SEARCH", "AGGREGATE", "HYBRID"]
            .into_iter()
            .find(|name| self.words.accept(name));
        let name = name.ok_or_else(|| invalid("No `SEARCH`, `AGGREGATE`, or `HYBRID` provided"))?;
        let is_limited = self.words.accept("LIMITED");
        match self.words.accept("QUERY") {
            true => Ok((name.into(), is_limited)),
            false => Err(invalid("The QUERY keyword is expected")),
        }
    }

    fn tag_values(&mut self) -> Result<(Command, Query), Error> {
        let field = self
            .schema
            .field(self.words.word("FT.TAGVALS")?)
            .ok_or("SEARCH_ATTR_BAD No such field")?;
        self.words.end("FT.TAGVALS")?;
        let query = Query {
            root: Node::All,
            knn: None,
            distances: Vec::new(),
        };
        match self.schema.fields[field].kind {
            FieldKind::Tag(_) => Ok((Command::TagValues(field), query)),
            _ => Err("SEARCH_ATTR_BAD Not a tag field".into()),
        }
    }

    fn aggregate(&mut self) -> Result<(Command, Query), Error> {
        let text = self.words.word("FT.AGGREGATE")?;
        let (mut clauses, mut paging, mut adds_scores) = (Clauses::default(), None, false);
        while let Some(word) = self.words.next() {
            match keyword(word).as_str() {
                "ADDSCORES" => adds_scores = true,
                "WITHCURSOR" => paging = Some(self.paging()?),
                name @ ("RETURN" | "HIGHLIGHT" | "SUMMARIZE" | "NOCONTENT" | "WITHSCORES"
                | "WITHPAYLOADS" | "WITHSORTKEYS") => {
                    return Err(invalid(format!("{name} is not supported on FT.AGGREGATE")));
                }
                name if clauses.read(
                    name,
                    &mut self.words,
                    self.settings.aggregate_results_max,
                )? => {}
                name if self.query_option(name)? || self.general_option(name)? => {}
                _ => return Err(unknown(word, "FT.AGGREGATE")),
            }
        }
        let query = self.query(text)?;
        self.add_distances(&query)?;
        if adds_scores {
            self.plan.add(b"__score", Origin::Score)?;
        }
        clauses.add_to(&mut self.plan, self.schema)?;
        self.layout.properties = Some(self.plan.properties.clone());
        Ok((Command::Aggregate(paging), query))
    }

    fn paging(&mut self) -> Result<Paging, Error> {
        let mut paging = Paging {
            count: CURSOR_COUNT,
            idle_ms: u64::MAX,
        };
        loop {
            if self.words.accept("COUNT") {
                paging.count = self.words.within("COUNT", 1..)?;
            } else if self.words.accept("MAXIDLE") {
                paging.idle_ms = self.words.within("MAXIDLE", 1..)?;
            } else {
                return Ok(paging);
            }
        }
    }

    fn add_distances(&mut self, query: &Query) -> Result<(), Error> {
        for (at, name) in query.distances.iter().enumerate() {
            self.plan.add_new(name, Origin::Distance(at))?;
        }
        Ok(())
    }

    fn check_format(&self) -> Result<(), Error> {
        let needed = match self.layout.is_expanded {
            true if !self.settings.resp3 => "RESP3",
            true if self.schema.on != KeyType::Json => "JSON",
            true if self.options.dialect.is_some_and(|dialect| dialect < 3) => {
                "dialect 3 or greater"
            }
            _ => return Ok(()),
        };
        Err(format!("SEARCH_VALUE_BAD EXPAND format is only supported with {needed}").into())
    }
}
