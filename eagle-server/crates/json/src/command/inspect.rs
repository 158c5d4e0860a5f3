//! The commands that reply a fact about each selected value.

use super::get::{Shape, Shaper};
use super::{Alone, Call, NO_PATH, Outcome, Reply};
use crate::Error;
use crate::document::{Document, Measure};
use crate::parse::parse;
use crate::path::{Match, Path, Selector};
use crate::value::{Kind, Value};

impl Call<'_> {
    /// Replies a fact about each value of a kind. For a legacy path that is the first value, and `refuse` gives Redis's reply
    /// if that is missing or of another kind.
    fn facts<'p>(
        &self,
        (selector, path): (&mut Selector<'p>, &'p Path<'p>),
        kind: Kind,
        refuse: impl Fn(Option<Value<'_>>) -> Outcome,
        mut fact: impl FnMut(&mut Selector<'p>, Value<'p>) -> Result<Reply, Error>,
    ) -> Outcome {
        let matches = self.read(selector, path)?;
        let values = || matches.iter().map(|found: &Match<'p>| found.value);
        if !path.is_legacy {
            let other =
                if self.name == "json.objkeys" && self.rules.objkeys_of_other_type_is_empty() {
                    Reply::Array(Vec::new())
                } else {
                    Reply::Null
                };
            let each = |value: Value<'p>| {
                if value.kind() == kind {
                    fact(selector, value)
                } else {
                    Ok(other.clone())
                }
            };
            return Reply::Array(values().map(each).collect::<Result<_, _>>()?).alone();
        }
        match values()
            .take(self.rules.legacy_matches_read())
            .find(|value| value.kind() == kind)
        {
            Some(value) => fact(selector, value)?.alone(),
            None if !self.rules.explains_misses() => refuse(values().next()),
            None => Err(self.none_of(kind, &matches)),
        }
    }

    fn length(&self, kind: Kind, refuse: impl Fn(Option<Value<'_>>) -> Outcome) -> Outcome {
        self.at_most(1)?;
        if self.document.is_none() && (self.is_legacy() || self.rules.missing_key_is_null()) {
            return Reply::Null.alone();
        } else if self.document.is_none() && kind == Kind::Object {
            return Err(self.none_of(kind, &[]));
        }
        let (document, path) = (self.existing()?, self.path()?);
        let selector = &mut Selector::new(document, self.rules, false);
        self.facts((selector, &path), kind, refuse, |_, value| {
            Ok(Reply::count(value.count()))
        })
    }

    fn not_a(&self, wanted: &str, first: Option<Value<'_>>) -> Outcome {
        Err(first.map_or_else(|| self.no_path(), |_| self.expected(wanted)))
    }

    fn measures(&self, figure: fn(Value<'_>, Measure) -> usize) -> Outcome {
        self.at_most(1)?;
        let Some(document) = self.document.map(Document) else {
            return if self.rules.missing_key_is_null() {
                Reply::Null.alone()
            } else if self.is_legacy() {
                Reply::Integer(0).alone()
            } else {
                Reply::Array(Vec::new()).alone()
            };
        };
        let path = self.path()?;
        let (mut selector, mut replies) = (Selector::new(document, self.rules, false), Vec::new());
        for Match { value, .. } in self.read(&mut selector, &path)? {
            let measure = document.measure(value);
            selector.spend(measure.values)?;
            replies.push(Reply::count(figure(value, measure)));
        }
        match path.is_legacy {
            true => replies
                .into_iter()
                .next()
                .ok_or_else(|| self.no_path())?
                .alone(),
            false => Reply::Array(replies).alone(),
        }
    }
}

pub fn strlen(call: &Call<'_>) -> Outcome {
    call.length(Kind::String, |first| call.not_a("string", first))
}

pub fn arrlen(call: &Call<'_>) -> Outcome {
    call.length(Kind::Array, |first| {
        Err(first.map_or_else(|| call.no_path(), |_| call.none_of(Kind::Array, &[])))
    })
}

pub fn objlen(call: &Call<'_>) -> Outcome {
    call.length(Kind::Object, |first| {
        first.map_or(Reply::Null.alone(), |_| call.not_a("object", first))
    })
}

pub fn objkeys(call: &Call<'_>) -> Outcome {
    call.at_most(1)?;
    if call.document.is_none() && (call.is_legacy() || call.rules.missing_key_is_null()) {
        return Reply::Null.alone();
    }
    let (document, path) = (call.existing()?, call.path()?);
    let mut selector = Selector::new(document, call.rules, false);
    let mut shaper = Shaper::new(call, document, Shape::Text);
    let refuse = |first: Option<Value<'_>>| {
        first.map_or(
            Reply::Null.alone(),
            |_| Err(call.none_of(Kind::Object, &[])),
        )
    };
    null_if_missing(
        call.facts((&mut selector, &path), Kind::Object, refuse, |_, object| {
            document
                .children(object, 0)
                .map(|(name, _)| shaper.bulk(name))
                .collect::<Result<_, _>>()
                .map(Reply::Array)
        }),
    )
}

/// Some commands of Valkey reply null for these errors.
fn null_if_missing(outcome: Outcome) -> Outcome {
    outcome.or_else(|error| {
        if error == NO_PATH || error == "SYNTAXERR Invalid JSON path" {
            Reply::Null.alone()
        } else {
            Err(error)
        }
    })
}

pub fn type_of(call: &Call<'_>) -> Outcome {
    call.at_most(1)?;
    let names = |document| {
        let path = call.path()?;
        let matches = call.read(&mut Selector::new(document, call.rules, false), &path)?;
        let name = |name: &'static str| {
            if call.rules.type_is_simple_string() {
                return Reply::Simple(name);
            }
            Reply::Bulk(name.into())
        };
        let mut names = matches
            .iter()
            .map(|found| name(call.type_name(found.value)));
        if path.is_legacy {
            names.next().unwrap_or(Reply::Null)
        } else {
            Reply::Array(names.collect())
        }
        .alone()
    };
    let reply = null_if_missing(
        call.document
            .map(Document)
            .map_or(Reply::Null.alone(), names),
    )?
    .reply;
    if call.is_resp3 && call.rules.type_is_nested_in_resp3() {
        Reply::Array(vec![reply])
    } else {
        reply
    }
    .alone()
}

pub fn arrindex(call: &Call<'_>) -> Outcome {
    if call.args.len() > 4 {
        return Err(call.wrong_arity());
    }
    let bound = |at| {
        if at < call.args.len() {
            call.integer(at)
        } else {
            Ok(0)
        }
    };
    let (start, end) = (bound(2)?, bound(3)?);
    let is_strict = call.rules.arrindex_tells_integers_from_floats();
    let sought =
        parse(call.word(1)?, call.rules, None).map_err(|error| call.rules.invalid_value(&error))?;
    let path = call.path()?;
    let document = Document(call.document.ok_or(call.rules.no_key_to_search())?);
    let selector = &mut Selector::new(document, call.rules, false);
    call.facts(
        (selector, &path),
        Kind::Array,
        |first| call.not_a("array", first),
        |selector, array| {
            let len = array.count() as i64;
            let (start, end) = if call.rules.ranges_count_from_end() {
                let start = if start < 0 { start + len } else { start };
                (start.min(len - 1), if end <= 0 { end + len } else { end })
            } else {
                (start, if end == 0 || end == -1 { len } else { end })
            };
            let range = start.max(0)..end.min(len);
            selector.spend(range.clone().count())?;
            let mut elements = document.children(array, range.start as usize).zip(range);
            Ok(Reply::Integer(
                elements
                    .find(|((_, element), _)| document.equal(*element, sought.value(), is_strict))
                    .map_or(-1, |(_, at)| at),
            ))
        },
    )
}

/// JSON.DEBUG MEMORY.
pub fn memory(call: &Call<'_>) -> Outcome {
    call.measures(|_, measure| measure.bytes)
}

/// JSON.DEBUG FIELDS.
pub fn fields(call: &Call<'_>) -> Outcome {
    call.measures(|value, measure| measure.values - usize::from(value.is_container()))
}

/// JSON.DEBUG DEPTH.
pub fn depth(call: &Call<'_>) -> Outcome {
    call.measures(|_, measure| measure.depth)
}
