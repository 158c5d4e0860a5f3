use super::*;
use crate::examples::schema;
use proptest::prelude::*;

fn items(text: &str) -> Vec<Item> {
    let item = |word: &str| match (word.parse(), word.parse()) {
        (Ok(number), _) => Item::Number(number),
        (_, Ok(double)) => Item::Double(double),
        _ => Item::String([word.as_bytes(), b"\0"].concat()),
    };
    text.split_whitespace().map(item).collect()
}

const RULE: &str = "HASH 1 p: 0 0 0 0 1.0 0";
const FULL: &str = "1 shop 379 2  title 1 $.t 1 803 0 0 2.5  tags 1 $.g 8 0 0 1 ;  JSON 2 a: b: 1 @title!='x' 1 $.l 0 0 0.5 9 1 \
    1 der  2 auto 1 g wagen 1 g  0 1 store";

#[test]
fn a_definition_of_redis_keeps_options_synonyms_and_aliases() {
    let mut expected = schema(
        "shop ON JSON PREFIX 2 a: b: FILTER @title!='x' LANGUAGE_FIELD $.l SCORE 0.5 LANGUAGE german \
        INDEXALL ENABLE STOPWORDS 1 der SCHEMA $.t AS title TEXT WEIGHT 2.5 NOSTEM INDEXEMPTY INDEXMISSING SORTABLE \
        $.g AS tags TAG SEPARATOR ; CASESENSITIVE",
    );
    expected.aliases.push(b"store".into());
    expected.synonyms.add(b"g", &[b"auto", b"wagen"]).unwrap();
    assert_eq!(redis_indexes(26, &items(FULL)), Ok(vec![expected]));
}

#[test]
fn vectors_are_read_in_each_version_of_redis() {
    let expected = schema(
        "i PREFIX 1 p: SCHEMA f VECTOR FLAT 6 TYPE FLOAT64 DIM 4 DISTANCE_METRIC IP \
        h VECTOR HNSW 8 TYPE FLOAT32 DIM 4 DISTANCE_METRIC COSINE M 8",
    );
    for (versions, flat, hnsw) in [
        (19..=19, "0 1 4 1 9 9", "1 0 4 2 9 8 200 10"),
        (20..=20, "32 0 1 4 1 9 9", "16 1 0 4 2 9 8 200 10"),
        (21..=21, "32 0 1 4 1 0 9 9", "16 1 0 4 2 0 9 8 200 10"),
        (22..=24, "32 0 1 4 1 0 9 9", "16 2 1 0 0 4 2 0 9 8 200 10"),
        (25..=26, "32 0 1 4 1 0", "16 2 1 0 0 4 2 0 8 200 10 0.0"),
        (27..=27, "32 0 1 4 1 0", "16 2 1 0 0 4 2 0 8 200 10 0.01 1"),
        (
            28..=29,
            "32 0 1 4 1 0",
            "16 2 1 0 0 4 2 0 8 200 10 0.01 0 0 1",
        ),
    ] {
        for version in versions {
            let index_all = if version >= 24 { "0" } else { "" };
            let record = items(&format!(
                "1 i 83 2 f 0 16 0 0 {flat} h 0 16 0 0 {hnsw} {RULE} {index_all} 0 0"
            ));
            assert_eq!(
                redis_indexes(version, &record),
                Ok(vec![expected.clone()]),
                "{version}"
            );
        }
    }
}

#[test]
fn the_compression_of_a_graph_is_read_from_redis() {
    let field = "h 0 16 0 0 16 2 1 0 0 4 2 0 16 200 10 0.01 1 500 1";
    let expected = schema(
        "i PREFIX 1 p: SCHEMA h VECTOR HNSW 10 TYPE FLOAT32 DIM 4 DISTANCE_METRIC COSINE COMPRESSION SQ8 TRAINING_THRESHOLD 500",
    );
    let record = items(&format!("1 i 83 1 {field} {RULE} 0 0 0"));
    assert_eq!(redis_indexes(28, &record), Ok(vec![expected]));
}

#[test]
fn sounds_shapes_and_vamana_are_read_from_redis() {
    for (field, expected) in [
        ("1 9 0 0 1.0", "TEXT PHONETIC dm:en SORTABLE"),
        ("32 0 0 0", "GEOSHAPE FLAT"),
        ("32 512 0 1", "GEOSHAPE INDEXMISSING"),
        (
            "16 0 0 16 2 3 2048 0 4 2 0 67588 40 100 2 0 0.0",
            "VECTOR SVS-VAMANA 16 TYPE FLOAT32 DIM 4 DISTANCE_METRIC COSINE COMPRESSION LeanVec4x8 \
            TRAINING_THRESHOLD 2048 GRAPH_MAX_DEGREE 40 CONSTRUCTION_WINDOW_SIZE 100 REDUCE 2",
        ),
    ] {
        let record = items(&format!("1 i 83 1 f 0 {field} {RULE} 0 0 0"));
        let expected = schema(&format!("i PREFIX 1 p: SCHEMA f {expected}"));
        assert_eq!(Schema::decode(&expected.encode()).as_ref(), Ok(&expected));
        assert_eq!(redis_indexes(26, &record), Ok(vec![expected]));
    }
}

#[test]
fn the_dictionaries_of_redis_become_definitions() {
    let record = items("2 none 0 slang 2 yo 1.0 Hey 1.0");
    let [slang] = &redis_dictionaries(1, &record).unwrap()[..] else {
        panic!("an empty dictionary does not exist");
    };
    let (name, dictionary) = slang.as_dictionary().unwrap();
    assert_eq!(name, b"slang");
    assert!(dictionary.terms().eq([&b"Hey"[..], b"yo"]));
    let bytes = slang.encode();
    assert_eq!(Schema::decode(&bytes).as_ref(), Ok(slang));
    assert!(Schema::decode(&bytes[..bytes.len() - 1]).is_err());
    assert!((0..record.len()).all(|len| redis_dictionaries(1, &record[..len]).is_err()));
}

#[test]
fn a_temporary_index_keeps_its_time() {
    let record = items(&format!("1 i 595 1 f 0 2 0 0 {RULE} 0 77000 0"));
    assert_eq!(
        redis_indexes(26, &record).unwrap()[0].idle_seconds_max,
        Some(77)
    );
}

#[test]
fn a_refusal_names_the_index_and_the_feature() {
    let record = items(&format!("1 i 83 1 f 0 32 0 0 7 {RULE} 0 0 0"));
    assert_eq!(
        redis_indexes(26, &record).unwrap_err(),
        "index 'i': coordinate system 7 is not supported"
    );
    assert!(
        redis_indexes(29, &items(&format!("{FULL} 7")))
            .unwrap_err()
            .contains("version 29")
    );
}

/// A field of a message that holds these bytes, fewer than 128.
fn nested(id: u8, parts: &[&[u8]]) -> Vec<u8> {
    let bytes = parts.concat();
    [
        &[id << 3 | 2, i8::try_from(bytes.len()).unwrap() as u8],
        &bytes[..],
    ]
    .concat()
}

fn valkey_index() -> (Vec<u8>, Schema) {
    let attribute = |name: &[u8], kind, options: &[u8]| {
        nested(
            6,
            &[
                &nested(1, &[name]),
                &nested(2, &[b"$.", name]),
                &nested(3, &[&nested(kind, &[options])]),
            ],
        )
    };
    let message = [
        b"\x0a\x01i\x12\x02p:\x18\x02\x40\x03\x50\x01\x5a\x01a".to_vec(),
        nested(9, &[b",.<>{}[]\"':;!@#$%^&*()-+=~/\\|?"]),
        attribute(
            b"v",
            1,
            b"\x08\x80\x03\x18\x03\x20\x01\x32\x07\x08\x10\x10\xc8\x01\x18\x0a",
        ),
        attribute(b"g", 3, b"\x0a\x01,"),
        attribute(b"t", 4, b"\x10\x01"),
    ];
    let words = "i ON JSON PREFIX 1 p: STOPWORDS 1 a SCHEMA $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 384 DISTANCE_METRIC COSINE \
        $.g AS g TAG SEPARATOR , $.t AS t TEXT NOSTEM";
    (message.concat(), schema(words))
}

#[test]
fn the_supplements_of_a_valkey_section_are_skipped() {
    let ((message, expected), mut record) = (valkey_index(), ValkeyRecord::default());
    let section = [&b"\x08\x01\x10\x02"[..], &nested(3, &[&message])].concat();
    for _ in 0..2 {
        assert_eq!(record.take(&section), Ok(Some((3, expected.clone()))));
        for string in [&b"header"[..], &section, b"", b"", b""] {
            assert!(record.finish().is_err());
            assert_eq!(record.take(string), Ok(None));
        }
        assert_eq!(record.finish(), Ok(()));
    }
}

#[test]
fn an_update_of_valkey_creates_or_drops() {
    let (message, expected) = valkey_index();
    let update = |db, schema| {
        Ok(Update {
            db,
            name: b"i".into(),
            schema,
        })
    };
    let entry = |more: &[u8]| nested(4, &[&nested(2, &[&message, more])]);
    assert_eq!(
        internal_update(b"{3}i", &entry(b"")),
        update(3, Some(expected))
    );
    assert_eq!(internal_update(b"i", b"\x08\x02"), update(0, None));
    for (more, reason) in [
        (&b"\x60\xff\xff\x7f"[..], "MINSTEMSIZE"),
        (b"\x4a\x01,", "PUNCTUATION"),
        (b"\x78\x01", "option 15"),
    ] {
        assert!(
            internal_update(b"i", &entry(more))
                .unwrap_err()
                .contains(reason)
        );
    }
}

proptest! {
    #[test]
    fn a_damaged_definition_is_refused_or_can_be_stored(at: prop::sample::Index, number: u64, shift in 0..64) {
        let (mut record, (mut message, _)) = (items(FULL), valkey_index());
        *at.get_mut(&mut record) = Item::Number(number >> shift);
        *at.get_mut(&mut message) = number as u8;
        let update = internal_update(b"i", &nested(4, &[&nested(2, &[&message])]));
        let mut schemas = redis_indexes(26, &record).unwrap_or_default();
        schemas.extend(update.ok().and_then(|update| update.schema));
        for schema in schemas {
            prop_assert_eq!(Schema::decode(&schema.encode()), Ok(schema));
        }
    }
}
