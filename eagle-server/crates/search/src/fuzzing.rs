//! The entry points of the fuzz targets, which the property tests also call. Each panics if it finds a fault.

use crate::document::Document;
use crate::examples;
use crate::index::{Change, Index, Order, Scope, Wanted};
use crate::query::{Options, Query};
use crate::schema::Schema;
use crate::shape::{self, Coordinates, Relation, Shape};
use std::sync::LazyLock;

pub(crate) fn check_error(error: &str) {
    assert!(
        error.len() < 4096 && !error.contains(['\r', '\n']),
        "{error:?}"
    );
}

/// The input is a query. It is parsed, explained and evaluated in both grammars, with an index and without.
pub fn query(input: &[u8]) {
    static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
        let more = examples::split("SCHEMA ADD s GEOSHAPE FLAT f TEXT PHONETIC dm:en");
        examples::every_type()
            .alter(&more)
            .expect("the fields are valid")
    });
    static DOCUMENT: LazyLock<Document> = LazyLock::new(|| {
        let document = examples::hash(
            &SCHEMA,
            "t=red cars été&u=&g=x,y z&c=X&n=1&p=1,1&v=ab&s=POINT(1 1)&f=jon",
        );
        document.ok().flatten().expect("the document is valid")
    });
    static INDEX: LazyLock<Index> = LazyLock::new(|| {
        let mut index = Index::new(SCHEMA.clone().into());
        index.apply(vec![Change::Put(DOCUMENT.clone())]);
        index
    });
    let params: [(&[u8], &[u8]); 4] = [
        (b"v", b"aa"),
        (b"n", b"1"),
        (b"q", input),
        (b"s", b"POLYGON((0 0,4 0,0 4))"),
    ];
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

/// Each of two lines is a shape in WKT. Their relations must agree with each other.
pub fn shape(input: &[u8]) {
    use Relation::{Contains, Disjoint, Intersects, Within};
    for coordinates in Coordinates::ALL {
        let lines = input.splitn(2, |byte| *byte == b'\n');
        let parsed =
            lines.map(|line| shape::parse(line, coordinates).map_err(|error| check_error(&error)));
        let [one, other] = &Vec::from_iter(parsed.flatten())[..] else {
            continue;
        };
        let holds = |own: &[u8], relation, other: &[u8]| {
            let other = Shape::decode(other, coordinates).expect("a stored shape decodes");
            other.is_met_by(own, relation, &|_| Ok(())) == Ok(true)
        };
        assert!(holds(one, Intersects, one));
        assert_eq!(holds(one, Within, other), holds(other, Contains, one));
        assert_ne!(holds(one, Intersects, other), holds(one, Disjoint, other));
        // On the sphere, rounding may decide where a vertex lies on an edge.
        if coordinates == Coordinates::Flat {
            assert_eq!(holds(one, Intersects, other), holds(other, Intersects, one));
        }
    }
}

/// The arguments of FT.ADD after the key, separated by spaces. The schema that they ask for must be stored and read unchanged.
pub fn addition(input: &[u8]) {
    static SCHEMA: LazyLock<Schema> = LazyLock::new(examples::every_type);
    let words = Vec::from_iter(input.split(|byte| *byte == b' '));
    let admitted = crate::command::document::Addition::parse(&words).and_then(|addition| {
        assert!(addition.pairs().count().is_multiple_of(2));
        if let Some(schema) = addition.adapted(&SCHEMA) {
            assert_eq!(Schema::decode(&schema.encode()).as_ref(), Ok(&schema));
            assert_eq!(addition.adapted(&schema), None);
        }
        addition.admits(&SCHEMA, |_| words.last().copied())
    });
    if let Err(error) = admitted {
        check_error(&error);
    }
}

/// The first line has the arguments of FT.CREATE. Each other line is read as a hash, as JSON, and as a definition of Valkey or our own.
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
            Schema::decode(line).err(),
        ];
        errors.iter().flatten().for_each(|error| check_error(error));
    }
}
