//! ARGREP: the elements of an array that match texts or patterns.

use super::{LIMIT_RANGE, READS, SINCE, between, find, index, pattern};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, Scope};
use eagle_core::text::glob::{self, Case};
use memchr::memmem::Finder;
use regex::bytes::Regex;

const PREDICATES_MAX: usize = 250;
const TOO_MANY: CommandError = CommandError::new("ERR too many predicates, maximum is 250");
const EXPRESSION_BYTES_MAX: usize = 2048;
const TOO_LONG: CommandError =
    CommandError::new("ERR regular expression is too long, maximum is 2048 bytes");

/// ARGREP key start end <EXACT|MATCH|GLOB|RE> text ... [AND|OR] [LIMIT count] [WITHVALUES] [NOCASE] -- returns the
/// indexes of the elements that match. `-` is the first index and `+` the last.
pub(super) const ARGREP: Command = Command::new(
    "argrep",
    -6,
    argrep,
    Docs::new("array", SINCE, "Find the elements of an array that match texts or patterns")
        .complexity("O(log N) for N elements, and a match against each element in the range")
        .syntax("key start:string end:string predicate=<EXACT string | MATCH string | GLOB pattern | RE expression>... options=[AND | OR | LIMIT limit | WITHVALUES | NOCASE]..."),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn argrep(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, start, end) = (args.word()?, bound(args.word()?)?, bound(args.word()?)?);
    let search = Search::parse(args)?;
    let array = find(cx, key)?;
    let last = array.map_or(0, |array| array.span() - 1);
    let elements = between(array, start.unwrap_or(last), end.unwrap_or(last));
    let (header, mut count) = (cx.out.deferred(), 0);
    for (index, value) in elements
        .filter(|element| search.matches(element.1))
        .take(search.limit)
    {
        if search.with_values {
            cx.out.array(2);
        }
        cx.out.unsigned(index);
        if search.with_values {
            cx.out.bulk(value);
        }
        count += 1;
    }
    cx.out.finish_array(header, count);
    Ok(Flow::Done)
}

/// Parses an end of the range; `None` is the last index in use.
fn bound(word: &[u8]) -> Result<Option<u64>, CommandError> {
    match word {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        word => index(word).map(Some),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Test {
    Exact,
    Match,
    Glob,
    Expression,
}

const TESTS: [(&str, Test); 4] = [
    ("exact", Test::Exact),
    ("match", Test::Match),
    ("glob", Test::Glob),
    ("re", Test::Expression),
];

enum Predicate<'k> {
    Is(&'k [u8]),
    /// With NOCASE it looks for the text in lower case.
    Has(Box<Finder<'static>>),
    Glob(&'k [u8]),
    Expression(Regex),
}

/// What ARGREP looks for, and what it replies.
struct Search<'k> {
    predicates: Vec<Predicate<'k>>,
    /// AND: all predicates must hold, not one.
    needs_all: bool,
    case: Case,
    limit: usize,
    with_values: bool,
}

impl<'k> Search<'k> {
    fn parse(mut args: Args<'k>) -> Result<Search<'k>, CommandError> {
        let mut search = Search {
            predicates: Vec::new(),
            needs_all: false,
            case: Case::Sensitive,
            limit: usize::MAX,
            with_values: false,
        };
        let mut tests = Vec::new();
        while !args.is_empty() {
            if let Some((_, test)) = TESTS.into_iter().find(|(word, _)| args.accept(word)) {
                let text = args.word()?;
                if tests.len() == PREDICATES_MAX {
                    return Err(TOO_MANY);
                }
                if test == Test::Expression && text.len() > EXPRESSION_BYTES_MAX {
                    return Err(TOO_LONG);
                }
                tests.push((test, text));
            } else if args.accept("limit") {
                search.limit = args.integer_in(1..=i64::MAX, LIMIT_RANGE)? as usize;
            } else if args.accept("withvalues") {
                search.with_values = true;
            } else if args.accept("nocase") {
                search.case = Case::Insensitive;
            } else if args.accept("and") {
                search.needs_all = true;
            } else if args.accept("or") {
                search.needs_all = false;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        if tests.is_empty() {
            return Err(errors::SYNTAX);
        }
        for (test, text) in tests {
            let has = |text: &[u8]| Predicate::Has(Box::new(Finder::new(text).into_owned()));
            search.predicates.push(match (test, search.case) {
                (Test::Exact, _) => Predicate::Is(text),
                (Test::Match, Case::Sensitive) => has(text),
                (Test::Match, Case::Insensitive) => has(&text.to_ascii_lowercase()),
                (Test::Glob, _) => Predicate::Glob(text),
                (Test::Expression, case) => Predicate::Expression(pattern::compile(text, case)?),
            });
        }
        Ok(search)
    }

    fn matches(&self, value: &[u8]) -> bool {
        let holds = |predicate: &Predicate<'_>| match (predicate, self.case) {
            (Predicate::Is(text), Case::Sensitive) => value == *text,
            (Predicate::Is(text), Case::Insensitive) => value.eq_ignore_ascii_case(text),
            (Predicate::Has(text), Case::Sensitive) => text.find(value).is_some(),
            (Predicate::Has(text), _) => text.find(&value.to_ascii_lowercase()).is_some(),
            (Predicate::Glob(pattern), case) => glob::matches(pattern, value, case),
            (Predicate::Expression(expression), _) => expression.is_match(value),
        };
        match self.needs_all {
            true => self.predicates.iter().all(holds),
            false => self.predicates.iter().any(holds),
        }
    }
}
