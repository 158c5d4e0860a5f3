//! Parses an expression by precedence climbing.

use serde_json::Value as Json;

use super::{Filter, FilterError, OPERATORS, Step};

const TEXT_BYTES_MAX: usize = 1 << 20;
const STEPS_MAX: usize = 4096;
const DEPTH_MAX: usize = 128;

/// Redis quotes the whole text if its tokens are valid but do not fit together.
const MALFORMED: FilterError = FilterError::Syntax(0);

impl Filter {
    pub fn parse(text: &[u8]) -> Result<Filter, FilterError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(FilterError::Limit("1 MiB"));
        }
        let rest =
            str::from_utf8(text).map_err(|error| FilterError::Syntax(error.valid_up_to()))?;
        let mut parser = Parser {
            rest,
            filter: Filter {
                text_bytes: text.len(),
                ..Filter::default()
            },
        };
        parser.expression(0, 0)?;
        if parser.rest.trim_ascii().is_empty() {
            Ok(parser.filter)
        } else {
            Err(MALFORMED)
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
    filter: Filter,
}

impl<'a> Parser<'a> {
    fn error(&self) -> FilterError {
        if self.rest.is_empty() {
            MALFORMED
        } else {
            FilterError::Syntax(self.filter.text_bytes - self.rest.len())
        }
    }

    /// Skips spaces, and then `token` if it is next.
    fn accept(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest
            .strip_prefix(token)
            .map(|rest| self.rest = rest)
            .is_some()
    }

    fn take_while(&mut self, mut is_part: impl FnMut(char) -> bool) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(
            self.rest
                .find(|next| !is_part(next))
                .unwrap_or(self.rest.len()),
        );
        taken
    }

    fn emit(&mut self, step: Step) -> Result<(), FilterError> {
        if self.filter.program.len() == STEPS_MAX {
            return Err(FilterError::Limit("4096 operators and operands"));
        }
        self.filter.program.push(step);
        Ok(())
    }

    /// Reads operands that are joined by operators of at least the precedence `lowest`.
    fn expression(&mut self, lowest: u8, depth: usize) -> Result<(), FilterError> {
        self.operand(depth)?;
        while let Some(&(sign, precedence, operator)) = OPERATORS
            .iter()
            .find(|known| known.1 >= lowest && self.accept(known.0))
        {
            // Only powers group from the right.
            self.expression(precedence + u8::from(sign != "**"), depth + 1)?;
            self.emit(Step::Binary(operator))?;
        }
        Ok(())
    }

    fn operand(&mut self, depth: usize) -> Result<(), FilterError> {
        if depth > DEPTH_MAX {
            return Err(FilterError::Limit("128 levels of nesting"));
        }
        if self.accept("(") {
            self.expression(0, depth + 1)?;
            return self.accept(")").then_some(()).ok_or(MALFORMED);
        }
        let step = if self.accept("!") || self.accept("not") {
            self.operand(depth + 1)?;
            Step::Not
        } else if self.accept(".") {
            self.field()
        } else if self.accept("[") {
            Step::Literal(self.list()?)
        } else {
            Step::Literal(self.scalar()?)
        };
        self.emit(step)
    }

    fn field(&mut self) -> Step {
        let name = self.take_while(|next| next.is_alphanumeric() || matches!(next, '_' | '-'));
        let fields = &mut self.filter.fields;
        Step::Field(
            fields
                .iter()
                .position(|known| known == name)
                .unwrap_or_else(|| {
                    fields.push(name.to_owned());
                    fields.len() - 1
                }),
        )
    }

    fn list(&mut self) -> Result<Json, FilterError> {
        let mut items = Vec::new();
        while !self.accept("]") {
            items.push(self.scalar()?);
            if !self.accept(",") && !self.rest.starts_with(']') {
                return Err(self.error());
            }
        }
        Ok(Json::Array(items))
    }

    fn scalar(&mut self) -> Result<Json, FilterError> {
        for (word, value) in [
            ("null", Json::Null),
            ("true", true.into()),
            ("false", false.into()),
        ] {
            if self.accept(word) {
                return Ok(value);
            }
        }
        let error = self.error();
        if self.rest.starts_with(['"', '\'']) {
            self.string()
        } else {
            self.number()
        }
        .ok_or(error)
    }

    fn number(&mut self) -> Option<Json> {
        let mut may_be_sign = true;
        let text = self.take_while(|next| {
            let is_exponent = matches!(next, 'e' | 'E');
            let is_sign =
                std::mem::replace(&mut may_be_sign, is_exponent) && matches!(next, '-' | '+');
            is_sign || is_exponent || matches!(next, '0'..='9' | '.')
        });
        // The parser of attributes comes first, so that equal digits give equal numbers.
        let number = text
            .parse()
            .ok()
            .or_else(|| serde_json::Number::from_f64(text.parse().ok()?));
        number.map(Json::Number)
    }

    fn string(&mut self) -> Option<Json> {
        let (mut characters, mut text) = (self.rest.chars(), String::new());
        let quote = characters.next()?;
        loop {
            text.push(match characters.next()? {
                next if next == quote => break,
                '\\' => match characters.next()? {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    escaped => escaped,
                },
                next => next,
            });
        }
        self.rest = characters.as_str();
        Some(Json::String(text))
    }
}
