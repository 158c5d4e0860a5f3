//! The parser of paths.

use super::{Filter, Path, Step, Term, Test};
use crate::value::{self, Kind};
use crate::{Error, Rules};
use std::borrow::Cow;

const BYTES_MAX: usize = 128 << 10;
/// The most steps of a path. Paths inside filters may have fewer.
const STEPS_MAX: usize = 256;
const NESTING_MAX: usize = 32;

const INVALID: &str = "SYNTAXERR Invalid JSON path";
const TOO_DEEP: &str = "LIMIT Parser recursion depth is exceeded";

pub(super) fn steps(text: &[u8], rules: Rules) -> Result<Vec<Step<'_>>, Error> {
    if text.len() > BYTES_MAX && !rules.is_trusted {
        return Err("LIMIT Query string size limit is exceeded".into());
    }
    rules.check_text(text)?;
    let mut parser = Parser {
        rest: text,
        rules,
        nesting: 0,
    };
    let is_legacy = Path::is_legacy(text, rules);
    parser.rest = &text[usize::from(!is_legacy)..];
    let cause = match parser.steps(is_legacy || rules.name_may_follow_dollar()) {
        Ok(steps) if parser.rest.is_empty() && !(text.is_empty() && rules.has_strict_paths()) => {
            return Ok(steps);
        }
        Ok(_) => "SYNTAXERR Invalid object member name",
        Err(cause) => cause,
    };
    let position = text.len() - parser.rest.len();
    Err(match cause.split_once(' ') {
        Some((_, why)) if rules.errors_have_position() => {
            format!("Error occurred at position {position}, {why}").into()
        }
        _ => cause.into(),
    })
}

struct Parser<'p> {
    rest: &'p [u8],
    rules: Rules,
    nesting: usize,
}

type Found<T> = Result<T, &'static str>;

impl<'p> Parser<'p> {
    /// Skips spaces, and takes `token` if it comes next.
    fn accept(&mut self, token: &str) -> bool {
        self.take_while(|byte| byte == b' ');
        self.rest
            .strip_prefix(token.as_bytes())
            .map(|rest| self.rest = rest)
            .is_some()
    }

    fn expect(&mut self, token: &str) -> Found<()> {
        self.accept(token).then_some(()).ok_or(INVALID)
    }

    fn take_while(&mut self, holds: impl Fn(u8) -> bool) -> &'p [u8] {
        let taken;
        (taken, self.rest) = self
            .rest
            .split_at(self.rest.iter().take_while(|byte| holds(**byte)).count());
        taken
    }

    /// With `is_bare`, the first name needs no dot.
    fn steps(&mut self, is_bare: bool) -> Found<Vec<Step<'p>>> {
        let mut steps = Vec::new();
        while steps.len() < STEPS_MAX >> self.nesting.min(4) {
            let is_descent = self.accept("..");
            let has_dot = is_descent || self.accept(".");
            steps.extend(is_descent.then_some(Step::Descend));
            if is_descent && self.rest.is_empty() && self.rules.path_may_end_in_descent() {
                // In Valkey, `..` at the end selects all containers.
                return Ok(steps);
            }
            let step = if self.accept("[") {
                self.bracket()?
            } else if !has_dot && (!is_bare || !steps.is_empty() || self.rest.is_empty()) {
                return Ok(steps);
            } else if self.accept("*") {
                Step::All
            } else {
                Step::Name(self.name()?.into())
            };
            // In Valkey, a filter after a wildcard tests the values that the wildcard selects.
            if self.rules.filter_absorbs_wildcard() && matches!(step, Step::Filter(_)) {
                steps.pop_if(|last| matches!(last, Step::All));
            }
            steps.push(step);
        }
        Err(TOO_DEEP)
    }

    fn is_strict(&self) -> bool {
        self.rules.has_strict_paths() && !self.rules.is_trusted
    }

    fn name(&mut self) -> Found<&'p [u8]> {
        let is_strict = self.is_strict();
        let name = self.take_while(|byte| match is_strict {
            _ if byte.is_ascii_alphanumeric() || !byte.is_ascii() => true,
            true => b"-_`~+#%$^/:".contains(&byte),
            false => !b".[]()<>=!'\" |&".contains(&byte),
        });
        Some(name)
            .filter(|name| !name.is_empty())
            .ok_or("SYNTAXERR Invalid object member name")
    }

    fn bracket(&mut self) -> Found<Step<'p>> {
        let step = if self.accept("*") {
            Step::All
        } else if self.accept("?") {
            Step::Filter(self.filter()?)
        } else if let Some(name) = self.quoted()? {
            let mut names = vec![name];
            while self.accept(",") {
                names.push(self.quoted()?.ok_or(INVALID)?);
            }
            if names.len() == 1 {
                Step::Name(names.remove(0))
            } else {
                Step::Names(names)
            }
        } else {
            self.indexes()?
        };
        self.expect("]").map(|()| step)
    }

    fn indexes(&mut self) -> Found<Step<'p>> {
        const NO_NUMBER: &str = "SYNTAXERR Array index is not a number";
        let first = self.integer();
        if self.accept(":") {
            let end = self.integer().unwrap_or(i64::MAX);
            return match self
                .accept(":")
                .then(|| self.integer())
                .flatten()
                .unwrap_or(1)
            {
                0 => Err("SYNTAXERR Step in the slice cannot be zero"),
                ..0 if self.is_strict() => Err(INVALID),
                step => Ok(Step::Slice {
                    start: first.unwrap_or(0),
                    end,
                    step,
                }),
            };
        }
        let missing = if self.rest.is_empty() {
            "SYNTAXERR Expression token cannot be empty"
        } else {
            NO_NUMBER
        };
        let mut indexes = vec![first.ok_or(missing)?];
        while self.accept(",") {
            indexes.push(self.integer().ok_or(NO_NUMBER)?);
        }
        Ok(if let [only] = indexes[..] {
            Step::Index(only)
        } else {
            Step::Indexes(indexes)
        })
    }

    fn integer(&mut self) -> Option<i64> {
        self.take_while(|byte| byte == b' ');
        let is_negative = matches!(self.rest, [b'-', b'0'..=b'9', ..]);
        self.rest = &self.rest[usize::from(matches!(self.rest, [b'-' | b'+', b'0'..=b'9', ..]))..];
        let digits = self.take_while(|byte| byte.is_ascii_digit());
        let size = digits.iter().fold(0i64, |size, digit| {
            size.saturating_mul(10)
                .saturating_add((digit - b'0').into())
        });
        (!digits.is_empty()).then_some(if is_negative { -size } else { size })
    }

    fn quoted(&mut self) -> Found<Option<Cow<'p, [u8]>>> {
        let Some(quote) = ["'", "\""]
            .into_iter()
            .find(|quote| self.accept(quote))
            .map(|quote| quote.as_bytes()[0])
        else {
            return Ok(None);
        };
        let mut is_escaped = false;
        let is_end = |byte: &u8| {
            let is_end = !is_escaped && *byte == quote;
            is_escaped = !is_escaped && *byte == b'\\';
            is_end
        };
        let len = self.rest.iter().position(is_end).ok_or(INVALID)?;
        let raw = &self.rest[..len];
        self.rest = &self.rest[len + 1..];
        if !raw.contains(&b'\\') {
            return Ok(Some(raw.into()));
        } else if quote == b'"' && self.rules.double_quotes_hold_json() {
            let parsed = crate::parse::parse(&[b"\"", raw, b"\""].concat(), self.rules, None)
                .map_err(|_| INVALID)?;
            return Ok(Some(parsed.value().body.to_vec().into()));
        }
        let (mut bytes, mut name) = (raw.iter().copied(), Vec::new());
        while let Some(byte) = bytes.next() {
            match (byte == b'\\').then(|| bytes.next()).flatten() {
                None => name.push(byte),
                Some(next) if next == quote || next == b'\\' => name.push(next),
                Some(_) if self.is_strict() => return Err(INVALID),
                Some(next) => match b"tbfnr".iter().position(|known| *known == next) {
                    Some(at) => name.push(b"\t\x08\x0c\n\r"[at]),
                    None => name.extend([byte, next]),
                },
            }
        }
        Ok(Some(name.into()))
    }

    fn filter(&mut self) -> Found<Filter<'p>> {
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            return Err(TOO_DEEP);
        }
        let mut filter = Vec::new();
        while filter.is_empty() || self.accept("||") {
            let mut tests = Vec::new();
            while tests.is_empty() || self.accept("&&") {
                tests.push(self.test()?);
            }
            filter.push(tests);
        }
        self.nesting -= 1;
        if let [tests] = &mut filter[..]
            && let [Test::Group(inner)] = &mut tests[..]
        {
            return Ok(std::mem::take(inner));
        }
        Ok(filter)
    }

    fn test(&mut self) -> Found<Test<'p>> {
        if self.accept("(") {
            let group = self.filter()?;
            return self.expect(")").map(|()| Test::Group(group));
        }
        let left = self.term()?;
        Ok(
            match ["==", "!=", "<=", ">=", "<", ">", "=~"]
                .into_iter()
                .find(|relation| self.accept(relation))
            {
                Some(relation) => Test::Compare(left, relation, self.term()?),
                None => Test::Exists(left),
            },
        )
    }

    fn term(&mut self) -> Found<Term<'p>> {
        if self.accept("@") {
            return self.steps(false).map(Term::Current);
        } else if self.accept("$") {
            return self.steps(false).map(Term::Root);
        } else if let Some(text) = self.quoted()? {
            return Ok(Term::Literal(value::string(&text).to_vec()));
        }
        let word = self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
        let parsed = crate::parse::parse(word, self.rules, None)
            .ok()
            .filter(|parsed| parsed.value().kind() != Kind::String);
        parsed
            .map(|parsed| Term::Literal(parsed.bytes))
            .ok_or("SYNTAXERR Invalid number")
    }
}
