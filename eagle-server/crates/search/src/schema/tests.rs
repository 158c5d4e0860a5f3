use super::*;
use crate::examples::{every_type, schema, split};
use proptest::prelude::*;

#[test]
fn errors_name_the_argument() {
    for (words, error) in [
        ("i ON HASH", "No schema found"),
        ("i FAST SCHEMA a TAG", "Unknown argument `FAST`"),
        ("i PREFIX 9 a", "Bad arguments for PREFIX"),
        ("i TEMPORARY x SCHEMA a TAG", "Bad arguments for TEMPORARY"),
        (
            "i LANGUAGE klingon SCHEMA a TAG",
            "`klingon` is not supported",
        ),
        ("i SCHEMA a TEXT PHONETIC dm:xx", "Matcher Format"),
        (
            "i SCHEMA a VECTOR SVS-VAMANA 4 TYPE FLOAT32 REDUCE 2",
            "REDUCE is irrelevant",
        ),
        ("i SCHEMA a VECTOR FLAT 2 M 4", "algorithm FLAT: M"),
        (
            "i SCHEMA a VECTOR HNSW 2 DIM 99999",
            "`DIM`: Value is outside",
        ),
        ("i SCHEMA a VECTOR HNSW 2 DIM 4", "without specifying TYPE"),
        (
            "i SCHEMA a TAG b AS a TEXT",
            "Duplicate field in schema - a",
        ),
        ("i SCHEMA a TAG SEPARATOR ab", "single character"),
        ("i ON JSON SCHEMA $.[ TAG", "Invalid JSONPath '$.['"),
    ] {
        let found = Schema::parse(&split(words)).unwrap_err();
        assert!(found.contains(error), "{words}: {found}");
    }
}

#[test]
fn the_number_of_fields_is_limited() {
    for (kind, limit) in [("TEXT", 128), ("TAG", 1024)] {
        let full = schema(&(0..limit).fold("i SCHEMA".to_owned(), |all, at| {
            all + &format!(" f{at} {kind}")
        }));
        let error = full
            .alter(&split(&format!("SCHEMA ADD more {kind}")))
            .unwrap_err();
        assert!(error.contains(&format!("limited to {limit}")), "{error}");
    }
}

#[test]
fn a_field_may_be_named_like_an_option() {
    let first = schema("i SCHEMA a TAG SORTABLE separator TEXT SORTABLE text TEXT");
    let altered = first.alter(&split("SCHEMA ADD weight NUMERIC")).unwrap();
    assert_eq!(altered.field(b"weight"), Some(3));
    assert!(!altered.indexes_like(&first));
    assert_eq!(Schema::decode(&altered.encode()), Ok(altered));
}

#[test]
fn the_options_of_valkey_are_accepted() {
    assert_eq!(
        schema("i NOSTEM NOSTOPWORDS WITHOFFSETS MINSTEMSIZE 4 SCHEMA a TEXT NOSUFFIXTRIE"),
        schema("i STOPWORDS 0 SCHEMA a TEXT NOSTEM")
    );
}

#[test]
fn the_stored_form_has_aliases_and_synonyms() {
    let mut changed = every_type();
    changed.aliases.push(b"\0\xff".into());
    changed
        .synonyms
        .add(b"1", &[b"Car", b"auto", b"car"])
        .unwrap();
    assert!(changed.indexes_like(&every_type()));
    let bytes = changed.encode();
    assert_eq!(Schema::decode(&bytes), Ok(changed));
    assert!((0..bytes.len()).all(|len| Schema::decode(&bytes[..len]).is_err()));
    let first_version =
        b"\x01\x04\0\0\0\x01\0\0\0i\x06\0\0\0SCHEMA\x01\0\0\0a\x03\0\0\0TAG\0\0\0\0\0\0\0\0";
    assert_eq!(Schema::decode(first_version), Ok(schema("i SCHEMA a TAG")));
}

proptest! {
    #[test]
    fn each_accepted_schema_survives_storing(
        head in "( ON JSON| PREFIX 1 k| FILTER @a>1| LANGUAGE french| LANGUAGE chinese| SCORE 0\\.3| SCORE_FIELD b| NOHL| NOOFFSETS| STOPWORDS 1 É){0,4}",
        fields in "( ([a-f]|unf|as)( AS [g-z])? (TEXT( NOSTEM| WEIGHT 0\\.1| PHONETIC dm:fr)?|TAG( SEPARATOR ;)?|NUMERIC|GEO|GEOSHAPE( FLAT)?)( SORTABLE( UNF)?| NOINDEX| INDEXMISSING){0,2}){1,4}",
        value in "\\PC{0,12}",
    ) {
        crate::fuzzing::schema(format!("i{head} SCHEMA{fields}\na=2&b={value}\n{{\"a\":[{value:?},null],\"b\":2}}").as_bytes());
    }
}
