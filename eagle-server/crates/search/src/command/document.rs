//! FT.ADD and FT.GET, which write and read a hash as a document of an index.

use crate::arguments::{Arguments, keyword};
use crate::document::Document;
use crate::expression::{Expression, Value};
use crate::schema::{FieldKind, KeyType, Schema, Source};
use crate::text::{Language, parse_number, shown};
use crate::{Error, Record, Reply};

/// The fields of the hash that hold the options of FT.ADD.
const SCORE: &[u8] = b"__score";
const LANGUAGE: &[u8] = b"__language";
const PAYLOAD: &[u8] = b"__payload";

/// The arguments of FT.ADD after the key.
#[derive(Default)]
pub struct Addition<'a> {
    /// `None` if it need not be stored.
    score: Option<&'a [u8]>,
    language: Option<&'a [u8]>,
    payload: Option<&'a [u8]>,
    condition: Option<&'a [u8]>,
    pub replaces: bool,
    /// The fields that are not given stay.
    pub is_partial: bool,
    pub needs_key: bool,
    fields: &'a [&'a [u8]],
}

impl<'a> Addition<'a> {
    pub fn parse(words: &'a [&'a [u8]]) -> Result<Addition<'a>, Error> {
        let mut words = Arguments::new(words);
        let text = words.word("FT.ADD")?;
        let score = parse_number(text).ok_or("Could not parse document score")?;
        if !(0.0..=1.0).contains(&score) {
            return Err("Score must be between 0 and 1".into());
        }
        let mut addition = Addition::default();
        loop {
            let word = words.next().ok_or("No field list found")?;
            match keyword(word).as_str() {
                "REPLACE" => addition.replaces = true,
                "PARTIAL" => addition.is_partial = true,
                "NOCREATE" => addition.needs_key = true,
                "LANGUAGE" => addition.language = Some(words.word("LANGUAGE")?),
                "PAYLOAD" => addition.payload = Some(words.word("PAYLOAD")?),
                "IF" => addition.condition = Some(words.word("IF")?),
                "FIELDS" => break,
                _ => return Err(format!("Unknown keyword `{}` provided", shown(word)).into()),
            }
        }
        addition.fields = words.rest();
        if !addition.fields.len().is_multiple_of(2) {
            return Err("Fields must be specified in FIELD VALUE pairs".into());
        }
        if addition
            .language
            .is_some_and(|name| Language::parse(name).is_none())
        {
            return Err("Unsupported language".into());
        }
        addition.score = (score != 1.0 || addition.is_partial).then_some(text);
        Ok(addition)
    }

    /// The names and values to write, in turn.
    pub fn pairs(&self) -> impl Iterator<Item = &'a [u8]> {
        let options = [
            (SCORE, self.score),
            (LANGUAGE, self.language),
            (PAYLOAD, self.payload),
        ];
        let options = options
            .into_iter()
            .filter_map(|(name, value)| Some([name, value?]));
        self.fields.iter().copied().chain(options.flatten())
    }

    /// Whether the condition of IF holds for the existing hash, whose fields `get` reads.
    pub fn admits<'h>(
        &self,
        schema: &Schema,
        get: impl Fn(&[u8]) -> Option<&'h [u8]>,
    ) -> Result<bool, Error> {
        let Some(condition) = self.condition else {
            return Ok(true);
        };
        let expression = Expression::parse(condition)?;
        let mut bytes = 0;
        let value = |name: &Vec<u8>| -> Result<Value, Error> {
            let unknown = || format!("Property `{}` not loaded nor in pipeline", shown(name));
            let field = &schema.fields[schema.field(name).ok_or_else(unknown)?];
            let Some(text) = get(&field.source.text) else {
                return Ok(Value::Missing);
            };
            bytes += text.len();
            if bytes > eagle_budget::query_bytes_max() {
                return Err("SEARCH_LIMIT_OVER The expression handles too much text".into());
            }
            let number = parse_number(text).filter(|_| field.kind == FieldKind::Numeric);
            Ok(number.map_or_else(|| Value::text(text), Value::Number))
        };
        let values: Result<Vec<_>, _> = expression.properties().iter().map(value).collect();
        expression.holds(&values?)
    }

    /// The schema with a SCORE_FIELD, LANGUAGE_FIELD or PAYLOAD_FIELD for each option that needs one; `None` if it has them already.
    pub fn adapted(&self, schema: &Schema) -> Option<Schema> {
        let needed = |given: Option<&[u8]>, present: &Option<Source>, name: &[u8]| {
            let is_needed = given.is_some() && present.is_none() && schema.on == KeyType::Hash;
            is_needed.then(|| Source {
                text: name.to_vec(),
                path: None,
            })
        };
        let score = needed(self.score, &schema.score_field, SCORE);
        let language = needed(self.language, &schema.language_field, LANGUAGE);
        let payload = needed(self.payload, &schema.payload_field, PAYLOAD);
        (score.is_some() || language.is_some() || payload.is_some()).then(|| {
            let mut adapted = schema.clone();
            adapted.score_field = adapted.score_field.or(score);
            adapted.language_field = adapted.language_field.or(language);
            adapted.payload_field = adapted.payload_field.or(payload);
            adapted
        })
    }
}

/// The reply of FT.GET for a key. As in Redis, an empty value is null, and a JSON document has no fields.
pub fn reply(schema: &Schema, record: &Record<'_>) -> Reply {
    if !matches!(
        Document::extract(schema, record, eagle_budget::query_bytes_max()),
        Ok(Some(_))
    ) {
        return Reply::Null;
    }
    let crate::Value::Hash(fields) = record.value else {
        return Reply::Array(Vec::new());
    };
    let options = [
        &schema.score_field,
        &schema.language_field,
        &schema.payload_field,
    ];
    let is_option = |name: &[u8]| {
        options
            .into_iter()
            .flatten()
            .any(|source| source.text.eq_ignore_ascii_case(name))
    };
    let pair = |(name, value): &(&[u8], &[u8])| {
        let value = if value.is_empty() {
            Reply::Null
        } else {
            Reply::bulk(value)
        };
        [Reply::bulk(name), value]
    };
    Reply::Array(
        fields
            .iter()
            .filter(|(name, _)| !is_option(name))
            .flat_map(pair)
            .collect(),
    )
}
