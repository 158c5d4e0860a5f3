//! The entry points of the fuzz targets, which the property tests also call. Each panics if it finds a fault.

use crate::document::Document;
use crate::examples;
use crate::index::{Change, Index, Order, Scope, Wanted};
use crate::query::{Options, Query};
use crate::schema::Schema;
use std::sync::LazyLock;

fn check_error(error: &str) {
    assert!(
        error.len() < 4096 && !error.contains(['\r', '\n']),
        "{error:?}"
    );
}

/// The input is a query. It is parsed, explained and evaluated in both grammars, with an index and without.
pub fn query(input: &[u8]) {
    static SCHEMA: LazyLock<Schema> = LazyLock::new(examples::every_type);
    static DOCUMENT: LazyLock<Document> = LazyLock::new(|| {
        let document = examples::hash(&SCHEMA, "t=red cars été&u=&g=x,y z&c=X&n=1&p=1,1&v=ab");
        document.ok().flatten().expect("the document is valid")
    });
    static INDEX: LazyLock<Index> = LazyLock::new(|| {
        let mut index = Index::new(SCHEMA.clone().into());
        index.apply(vec![Change::Put(DOCUMENT.clone())]);
        index
    });
    let params: [(&[u8], &[u8]); 3] = [(b"v", b"aa"), (b"n", b"1"), (b"q", input)];
    for (dialect, slop) in [(1, None), (2, None), (3, Some(1))] {
        let options = Options {
            dialect,
            slop,
            params: &params,
            ..Options::default()
        };
        match Query::parse(input, &SCHEMA, &options) {
            Ok(query) => {
                let text = query.explain(&SCHEMA);
                assert!(text.ends_with('\n'));
                let is_match = query.matches(&SCHEMA, &DOCUMENT);
                match INDEX.top(
                    &query,
                    &Scope::default(),
                    &Wanted::default(),
                    Order::Score,
                    0,
                ) {
                    // The index rounds a radius, and knows the `k` of KNN.
                    Ok(top) => assert!(top.total == u64::from(is_match) || text.contains("VECTOR")),
                    Err(error) => check_error(&error),
                }
            }
            Err(error) => check_error(&error),
        }
    }
}

/// The first line has the arguments of FT.CREATE. Each other line is read as a hash, as JSON, and as a definition of Valkey.
pub fn schema(input: &[u8]) {
    let mut lines = input.split(|byte| *byte == b'\n');
    let words = Vec::from_iter(lines.next().unwrap_or_default().split(|byte| *byte == b' '));
    let schema = match Schema::parse(&words) {
        Ok(schema) => schema,
        Err(error) => return check_error(&error),
    };
    assert_eq!(Schema::decode(&schema.encode()).as_ref(), Ok(&schema));
    for line in lines {
        let errors = [
            examples::hash(&schema, line).err(),
            examples::json(&schema, line).err(),
            crate::foreign::internal_update(line, line).err(),
        ];
        errors.iter().flatten().for_each(|error| check_error(error));
    }
}
