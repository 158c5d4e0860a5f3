//! A shard in memory, and the entry points of the fuzz targets. Each entry point panics if it finds a fault.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use eagle_json::Parsed;

use super::{Outcome, Partial, Request, Settings, Shard};
use crate::document::Document;
use crate::expression::{self, Expression};
use crate::index::{Change, Frequencies, Index, Scope};
use crate::schema::Schema;
use crate::{Deadline, Error, Keys, Record, Value};

/// The arguments of a line. Backticks enclose one with blanks.
pub fn split(line: &str) -> Vec<&[u8]> {
    let parts = line
        .split('`')
        .enumerate()
        .flat_map(|(at, part)| match at % 2 {
            0 => part.split_whitespace().collect(),
            _ => vec![part],
        });
    parts.map(str::as_bytes).collect()
}

/// Keys with their index. A value is JSON text, or a line with the fields and values of a hash.
pub(super) struct Memory {
    pub index: Index,
    pub values: BTreeMap<Vec<u8>, String>,
}

impl Keys for Memory {
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Record<'_>, bool)) -> Result<(), Error> {
        let mut visit = |value: Value| {
            visit(
                Record {
                    key,
                    slot: 0,
                    expiry: None,
                    field_expiry: None,
                    value,
                },
                true,
            )
        };
        match self.values.get(key) {
            Some(text) if text.starts_with('{') => visit(Value::Json(
                &Parsed::stored(text.as_bytes()).expect("valid JSON"),
            )),
            Some(line) => visit(Value::Hash(
                &split(line)
                    .chunks(2)
                    .map(|pair| (pair[0], pair[1]))
                    .collect::<Vec<_>>(),
            )),
            None => {}
        }
        Ok(())
    }
}

impl Memory {
    pub const SCHEMA: &str = "idx PAYLOAD_FIELD note SCHEMA name TEXT SORTABLE kind TAG price NUMERIC place GEO \
        v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2";

    pub fn new(definition: &str) -> Memory {
        let schema = Schema::parse(&split(definition)).expect("a valid schema");
        Memory {
            index: Index::new(Arc::new(schema)),
            values: BTreeMap::new(),
        }
    }

    pub fn sample() -> Memory {
        let mut shard = Memory::new(Memory::SCHEMA);
        shard.put(
            "a",
            "name `Red apples` kind fruit price 3 v aa place 10,50 note ripe",
        );
        shard.put(
            "b",
            "name `green apple pie` kind fruit,cake price 12.50 v ad",
        );
        shard.put("c", "name Carrot kind root price 1 v ab");
        shard.put("d", "name Pear kind fruit");
        shard
    }

    pub fn json_sample() -> Memory {
        let mut shard = Memory::new(
            "idx ON JSON SCHEMA $name AS name TEXT SORTABLE $.kind[*] AS kind TAG $.price AS price NUMERIC \
            $.place AS place GEO $.v AS v VECTOR HNSW 6 TYPE UINT8 DIM 2 DISTANCE_METRIC COSINE",
        );
        shard.put(
            "a",
            r#"{"name":"Red apples","kind":["fruit","x"],"price":3,"v":[1,2],"ripe":true}"#,
        );
        shard.put(
            "b",
            r#"{"name":["apple","pie"],"price":[1.5,9],"v":[[0,0],[7,1]],"place":null}"#,
        );
        shard
    }

    pub fn put(&mut self, key: &str, value: &str) {
        self.values.insert(key.into(), value.into());
        let mut document = Ok(None);
        let read = self.read(key.as_bytes(), &mut |record, _| {
            document = Document::extract(self.index.schema(), &record, usize::MAX)
        });
        self.index.apply(
            read.and(document)
                .expect("a valid document")
                .map(Change::Put)
                .into_iter()
                .collect(),
        );
    }
}

/// Runs a command as the server does. Also returns the number of runs that had to be repeated.
pub(super) fn ask(
    shards: &[Memory],
    args: &[&[u8]],
    settings: &Settings,
    deadline: Deadline,
) -> Result<(Outcome, usize), Error> {
    let request = Request::parse(args, shards[0].index.schema(), settings)?;
    let scope = &Scope {
        now_ms: 0,
        slots: None,
        may_read: None,
        deadline,
        keys: None,
    };
    let is_alone = shards.len() == 1;
    let shards = shards.iter().map(|keys| Shard {
        index: &keys.index,
        keys,
        scope,
        frequencies: None,
        is_alone,
        is_last_try: false,
    });
    let mut frequencies = (!is_alone && request.needs_frequencies()).then(Frequencies::default);
    if let Some(sum) = &mut frequencies {
        for shard in shards.clone() {
            sum.add(&request.frequencies(&shard)?);
        }
    }
    let (mut parts, mut repeats) = (Vec::new(), 0);
    for mut shard in shards {
        shard.frequencies = frequencies.as_ref();
        let mut part = request.run(&shard)?;
        if part.is_none() {
            repeats += 1;
            part = request.run(&Shard {
                is_last_try: true,
                ..shard
            })?;
        }
        let encoded = part.expect("the last try has a result").encode();
        parts.push(Partial::decode(&encoded).expect("a part decodes"));
    }
    Ok((request.finish(parts, deadline)?, repeats))
}

fn assert_one_line<T>(result: Result<T, Error>) {
    assert!(
        result
            .err()
            .is_none_or(|error| !error.contains(['\r', '\n']))
    );
}

/// An expression, and after a zero byte the value of all its properties.
pub fn expression(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == 0);
    assert_one_line(
        Expression::parse(parts.next().unwrap_or_default()).and_then(|parsed| {
            let value = parts
                .next()
                .map(expression::Value::text)
                .unwrap_or_default();
            parsed.evaluate(&[value], &vec![0; parsed.properties().len()])
        }),
    );
}

/// The arguments of a command, with zero bytes between them. It runs on one shard, on two with changed keys, and on JSON.
pub fn request(input: &[u8]) {
    static SHARDS: LazyLock<[Memory; 3]> = LazyLock::new(|| {
        let mut changed = Memory::sample();
        changed.values.remove(&b"c"[..]);
        changed.values.insert("a".into(), "name apple v zz".into());
        [Memory::sample(), changed, Memory::json_sample()]
    });
    let args: Vec<_> = input.split(|byte| *byte == 0).collect();
    for (shards, resp3) in [(0..1, false), (0..2, false), (2..3, true)] {
        let settings = Settings {
            resp3,
            memory_max: 1 << 20,
            ..Settings::default()
        };
        assert_one_line(ask(&SHARDS[shards], &args, &settings, Deadline(None)));
    }
}
