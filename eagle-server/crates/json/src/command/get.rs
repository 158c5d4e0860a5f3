//! JSON.GET, JSON.MGET and JSON.RESP.

use super::{Alone, Call, NO_PATH, Outcome, Reply, is};
use crate::document::Document;
use crate::path::{Path, Selector};
use crate::print::{Layout, Printer};
use crate::value::{Kind, TRUE, Value};
use crate::{Error, REPLY_TOO_LONG, reply_bytes_max};

/// How a value becomes a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Text,
    /// `FORMAT EXPAND1`: strings and containers are text.
    Shallow,
    /// `FORMAT EXPAND`.
    Deep,
    /// JSON.RESP.
    Resp,
}

impl Shape {
    /// The value of FORMAT, where `text` is the name of the default.
    pub fn parse(word: &[u8], text: &str) -> Result<Shape, Error> {
        match word {
            b"EXPAND1" => Ok(Shape::Shallow),
            b"EXPAND" => Ok(Shape::Deep),
            _ if word == text.as_bytes() => Ok(Shape::Text),
            _ => Err("ERR wrong reply format".into()),
        }
    }
}

pub(super) const NO_FORMAT: &str = "ERR FORMAT argument is not supported on RESP2";

/// Makes replies of values, within the bound on a reply's length.
pub(super) struct Shaper<'a> {
    call: &'a Call<'a>,
    document: Document<'a>,
    layout: Layout<'a>,
    shape: Shape,
    bytes_left: usize,
}

impl<'a> Shaper<'a> {
    pub fn new(call: &'a Call<'a>, document: Document<'a>, shape: Shape) -> Shaper<'a> {
        Shaper {
            call,
            document,
            layout: Layout::default(),
            shape,
            bytes_left: reply_bytes_max(document.0),
        }
    }

    fn spend(&mut self, bytes: usize) -> Result<(), Error> {
        eagle_budget::need(bytes);
        self.bytes_left = self
            .bytes_left
            .checked_sub(bytes + size_of::<Reply>())
            .ok_or(REPLY_TOO_LONG)?;
        Ok(())
    }

    pub fn bulk(&mut self, bytes: &[u8]) -> Result<Reply, Error> {
        self.spend(bytes.len())
            .map(|()| Reply::Bulk(bytes.to_vec()))
    }

    pub fn reply(&mut self, value: Value<'a>) -> Result<Reply, Error> {
        let is_resp = self.shape == Shape::Resp;
        let is_nested = matches!(value.kind(), Kind::String | Kind::Array | Kind::Object);
        if self.shape == Shape::Text || self.shape == Shape::Shallow && is_nested {
            let mut printer = Printer::unbounded(self.document, self.call.rules.family);
            if self.shape == Shape::Shallow {
                printer = Printer::new(self.document, self.call.rules.family);
                printer.layout = self.layout;
            }
            printer.value(value, 0)?;
            return self.bulk(&printer.out);
        }
        self.spend(0)?;
        let children = self.document.children(value, 0);
        Ok(match (value.kind(), value.integer()) {
            (_, Some(number)) => Reply::Integer(number),
            (Kind::Null, _) => Reply::Null,
            (Kind::Boolean, _) if is_resp => {
                Reply::Simple(if value.tag == TRUE { "true" } else { "false" })
            }
            (Kind::Boolean, _) => Reply::Boolean(value.tag == TRUE),
            (Kind::Number, _) if is_resp && self.call.rules.resp_floats_are_text() => {
                Reply::Bulk(valkey_float(value.float()).into())
            }
            (Kind::Number, _) => Reply::Double(value.float()),
            (Kind::String, _) => self.bulk(value.body)?,
            (Kind::Array, _) => {
                let head = is_resp.then_some(Ok(Reply::Simple("[")));
                Reply::Array(
                    head.into_iter()
                        .chain(children.map(|(_, child)| self.reply(child)))
                        .collect::<Result<_, _>>()?,
                )
            }
            (Kind::Object, _) if is_resp => {
                let mut items = vec![Reply::Simple("{")];
                for (name, child) in children {
                    let pair = [self.bulk(name)?, self.reply(child)?];
                    if self.call.rules.resp_nests_members() {
                        items.push(Reply::Array(pair.into()))
                    } else {
                        items.extend(pair)
                    }
                }
                Reply::Array(items)
            }
            (Kind::Object, _) => {
                let pair = |(name, child)| Ok((self.bulk(name)?, self.reply(child)?));
                Reply::Map(children.map(pair).collect::<Result<_, Error>>()?)
            }
        })
    }
}

fn valkey_float(number: f64) -> String {
    match number == 0.0 || (1e-6..1e21).contains(&number.abs()) {
        true if number.fract() == 0.0 => format!("{number}.0"),
        true => format!("{number}"),
        false => format!("{number:e}"),
    }
}

pub fn get(call: &Call<'_>) -> Outcome {
    let (mut layout, mut shape, mut texts) = (Layout::default(), Shape::Text, Vec::new());
    let mut words = call.args.iter().copied();
    while let Some(word) = words.next() {
        let missing = || {
            if call.rules.missing_value_is_arity_error() {
                return call.wrong_arity();
            }
            call.rules.syntax_error().into()
        };
        match word {
            _ if is(word, "INDENT") => layout.indent = words.next().ok_or_else(missing)?,
            _ if is(word, "NEWLINE") => layout.newline = words.next().ok_or_else(missing)?,
            _ if is(word, "SPACE") => layout.space = words.next().ok_or_else(missing)?,
            _ if is(word, "NOESCAPE") => {}
            _ if !is(word, "FORMAT") || !call.rules.has_format_option() => texts.push(word),
            _ if !call.is_resp3 && texts.is_empty() => return Err(NO_FORMAT.into()),
            _ => shape = Shape::parse(words.next().ok_or_else(missing)?, "STRING")?,
        }
    }
    let Some(document) = call.document.map(Document) else {
        return Reply::Null.alone();
    };
    match texts[..] {
        _ if shape != Shape::Text && call.is_resp3 => expanded(
            Shaper {
                layout,
                ..Shaper::new(call, document, shape)
            },
            &texts,
        ),
        [] => print_one(call, document, b".", layout),
        [text] => print_one(call, document, text, layout),
        _ => print_many(call, document, texts, layout),
    }
}

fn print_one(call: &Call<'_>, document: Document<'_>, text: &[u8], layout: Layout<'_>) -> Outcome {
    let path = Path::parse(text, call.rules)?;
    let matches = call.read(&mut Selector::new(document, call.rules, false), &path)?;
    let mut printer = Printer::new(document, call.rules.family);
    printer.layout = layout;
    match path.is_legacy {
        true => printer.value(matches.first().ok_or_else(|| call.no_path())?.value, 0)?,
        false => printer.list(matches.iter().map(|found| found.value), 0)?,
    }
    Reply::Bulk(printer.out).alone()
}

fn print_many(
    call: &Call<'_>,
    document: Document<'_>,
    mut texts: Vec<&[u8]>,
    layout: Layout<'_>,
) -> Outcome {
    let is_legacy = texts.iter().all(|text| Path::is_legacy(text, call.rules));
    let mut seen = std::collections::HashSet::new();
    let skips = call.rules.get_skips_repeated_and_invalid_paths();
    texts.retain(|text| !skips || seen.insert(*text));
    let parse = |text| Path::parse(text, call.rules).map(|path| Path { is_legacy, ..path });
    let paths = texts
        .into_iter()
        .map(parse)
        .filter(|path| path.is_ok() || !skips);
    let paths: Vec<Path<'_>> = paths.collect::<Result<_, _>>()?;
    let mut selector = Selector::new(document, call.rules, false);
    let mut printer = Printer::new(document, call.rules.family);
    printer.layout = layout;
    printer.out.push(b'{');
    for (at, path) in paths.iter().enumerate() {
        let matches = call.read(&mut selector, path)?;
        printer.child(at, 0)?;
        printer.name(path.text);
        match is_legacy {
            true => printer.value(matches.first().ok_or_else(|| call.no_path())?.value, 1)?,
            false => printer.list(matches.iter().map(|found| found.value), 1)?,
        }
    }
    printer.line(0)?;
    printer.out.push(b'}');
    Reply::Bulk(printer.out).alone()
}

fn expanded(shaper: Shaper<'_>, texts: &[&[u8]]) -> Outcome {
    let root = [&b"."[..]];
    let texts = if texts.is_empty() { &root } else { texts };
    let rules = shaper.call.rules;
    let paths: Vec<_> = texts
        .iter()
        .map(|text| Path::parse(text, rules).ok())
        .collect();
    let mut selector = Selector::new(shaper.document, rules, false);
    let mut shaper = shaper;
    let mut all = Vec::new();
    for path in &paths {
        let found = path
            .as_ref()
            .map(|path| selector.select(&path.steps))
            .transpose()?
            .unwrap_or_default();
        all.push(Reply::Array(
            found
                .matches
                .iter()
                .map(|found| shaper.reply(found.value))
                .collect::<Result<_, _>>()?,
        ));
    }
    Reply::Array(all).alone()
}

/// The reply of JSON.MGET for one key. The only argument is the path.
pub fn get_of_many(call: &Call<'_>) -> Outcome {
    let Some(document) = call.document.map(Document) else {
        return Reply::Null.alone();
    };
    match print_one(call, document, call.path_text(), Layout::default()) {
        // The errors of limits are reported in both families.
        Err(error) if error == REPLY_TOO_LONG || error == crate::TOO_MUCH_WORK => Err(error),
        Err(error)
            if call.rules.mget_hides_errors()
                || error == NO_PATH
                || error == "SYNTAXERR Invalid JSON path" =>
        {
            Reply::Null.alone()
        }
        outcome => outcome,
    }
}

pub fn resp(call: &Call<'_>) -> Outcome {
    call.at_most(1)?;
    let Some(document) = call.document.map(Document) else {
        return Reply::Null.alone();
    };
    let path = call.path()?;
    let matches = call.read(&mut Selector::new(document, call.rules, false), &path)?;
    let mut shaper = Shaper::new(call, document, Shape::Resp);
    let mut replies = matches.iter().map(|found| shaper.reply(found.value));
    match path.is_legacy {
        true => replies.next().ok_or_else(|| call.no_path())??.alone(),
        false => Reply::Array(replies.collect::<Result<_, _>>()?).alone(),
    }
}
