use super::*;
use crate::examples::{every_type, hash, json, schema};
use crate::text::{Language, Stems};
use proptest::prelude::*;

/// The values of all fields, as one line.
fn shown(document: Result<Option<Document>, Error>) -> String {
    let document = document.unwrap().unwrap();
    let text = |span| String::from_utf8_lossy(document.text(span)).replace('\x01', "+");
    let field = |field: &FieldValue| {
        let values = match &field.values {
            Values::Terms(tokens) => Vec::from_iter(
                tokens
                    .iter()
                    .map(|token| format!("{}:{}", token.position, text(token.term))),
            )
            .join(" "),
            Values::Tags(tags) => tags.iter().map(|tag| text(*tag) + ";").collect(),
            other => format!("{other:?}"),
        };
        match field.sort {
            Some(SortValue::Text(span)) => format!("{values} by {}", text(span)),
            _ => values,
        }
    };
    Vec::from_iter(document.fields.iter().map(field)).join(" / ")
}

#[test]
fn texts_become_words_and_stems() {
    let schema = schema("i SCHEMA a TEXT WEIGHT 2 b TEXT NOSTEM SORTABLE");
    let document = hash(&schema, "a=The Cars,\nx_y of e\\-mail ÉTÉ\\&b=Runs");
    assert_eq!(document.clone().unwrap().unwrap().length, 9);
    assert_eq!(
        shown(document),
        "1:cars 1:+car 2:x_y 3:e-mail 4:été / 5:runs by runs"
    );
}

#[test]
fn a_word_that_is_mostly_endings_is_indexed() {
    assert_eq!(
        shown(hash(&schema("i LANGUAGE greek SCHEMA a TEXT"), "a=ισαισα")),
        "1:ισαισα 1:+ισα"
    );
}

#[test]
fn tags_are_trimmed_and_distinct() {
    let schema = schema(
        "i SCHEMA a TAG a AS b TAG CASESENSITIVE INDEXEMPTY c TAG SORTABLE UNF NOINDEX d TAG",
    );
    assert_eq!(
        shown(hash(&schema, "a=Y z , x,,X&c=C")),
        "x;y z; / ;X;Y z;x; / Nothing by C / Missing"
    );
}

#[test]
fn a_path_may_select_many_values() {
    let schema = schema(
        "i ON JSON SCHEMA $.t TEXT $..g TAG $.n[*] NUMERIC $.z TAG $.v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC IP",
    );
    let text = r#"{"t":["x",null,"y"],"g":"A,b","o":{"g":true},"n":[1,null,-0.0],"z":null,"v":[[1,2],[3,-1]]}"#;
    assert_eq!(
        shown(json(&schema, text)),
        "1:x 101:y / a,b;true; / Numbers([1.0, 0.0]) / Nothing / Vectors([1, 2, 3, 255])"
    );
    for text in [
        r#"{"t":1}"#,
        r#"{"g":{}}"#,
        r#"{"n":["1"]}"#,
        r#"{"v":[1]}"#,
        r#"{"v":[1,200]}"#,
    ] {
        assert!(json(&schema, text).is_err(), "{text}");
    }
}

#[test]
fn json_vectors_equal_their_blobs() {
    for (element, blob) in [
        ("FLOAT32", &0.1f32.to_le_bytes()[..]),
        ("FLOAT64", &0.1f64.to_le_bytes()),
        ("FLOAT16", b"\x66\x2e"),
        ("BFLOAT16", b"\xcd\x3d"),
    ] {
        let schema = |on| {
            schema(&format!(
                "i ON {on} SCHEMA v VECTOR FLAT 6 TYPE {element} DIM 1 DISTANCE_METRIC L2"
            ))
        };
        assert_eq!(
            shown(json(&schema("JSON"), r#"{"v":[0.1]}"#)),
            shown(hash(&schema("HASH"), [b"v=", blob].concat()))
        );
        assert!(hash(&schema("HASH"), [b"v=", &[0xff; 8][..blob.len()]].concat()).is_err());
    }
}

#[test]
fn one_bad_value_fails_the_document() {
    for text in ["n=x", "n=", "n=nan", "p=1", "p=0,89", "v=abc"] {
        assert!(hash(&every_type(), text).is_err(), "{text}");
    }
}

#[test]
fn the_rule_selects_keys_and_reads_language_and_score() {
    assert_eq!(hash(&schema("i PREFIX 1 x SCHEMA a TAG"), "a=1"), Ok(None));
    let schema =
        schema("i FILTER @age>9&&@__key=='k' LANGUAGE_FIELD l SCORE_FIELD s SCHEMA t TEXT");
    assert_eq!(json(&schema, r#"{"age":10}"#), Ok(None));
    assert_eq!(hash(&schema, "age=9"), Ok(None));
    assert_eq!(hash(&schema, "t=x"), Ok(None));
    let document = hash(&schema, "age=10&l=German&s=0.5&t=Häuser");
    assert_eq!(document.clone().unwrap().unwrap().score, 0.5);
    assert_eq!(shown(document), "1:häuser 1:+haus");
}

#[test]
fn the_digest_follows_only_the_indexed_values() {
    let schema = schema("i ON JSON SCHEMA a TAG b TAG");
    let digest = |members| {
        json(&schema, format!("{{{members}}}"))
            .unwrap()
            .unwrap()
            .digest
    };
    assert_eq!(digest(r#""a":"x""#), digest(r#""c":1,"a":"x""#));
    let all = [
        "",
        r#""a":"""#,
        r#""a":null"#,
        r#""a":"xy""#,
        r#""b":"xy""#,
        r#""a":["x","y"]"#,
        r#""a":"x","b":"y""#,
    ];
    assert_eq!(
        std::collections::BTreeSet::from(all.map(digest)).len(),
        all.len()
    );
}

proptest! {
    #[test]
    fn cached_stems_equal_computed_ones(word in "[a-uäé]{1,22}(ing|en|ies|s)?") {
        for name in ["english", "english", "german", "german", "turkish"] {
            let language = Language::parse(name.as_bytes()).unwrap();
            let mut bytes = word.clone().into_bytes();
            Stems::with(|stems| stems.append(language, &mut bytes, 0));
            prop_assert_eq!(bytes.get(word.len() + 1..).map(Vec::from), language.stem(word.as_bytes()));
        }
    }
}
