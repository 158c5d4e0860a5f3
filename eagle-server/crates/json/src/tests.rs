//! Properties of the parsers, and of edits across pieces. serde_json is the model.

use crate::command::{self, Reply};
use crate::fuzzing::{self, Command, run, text};
use crate::{Changes, Family, Parsed, Requests};
use proptest::prelude::*;
use serde_json::{Value, json};

const CBOR: &[u8] = b"\xa3\x61a\xd8\x55\x44\x9a\x99\x99\x3e\x61b\xd8\x48\x42\xff\x02\x61c\x83\xf9\x3e\x00\xf6\xda\0\x01\0\0\x42\xfd\x3d";
const PATH: &str = r#"\$?(\.a|\.b|\.\.|\.?\*|\[-?[0-2](,0|:|::-1)?\]|\[\?\(@(\.a)?(>1|=~'a'|&&\$\.b)?\)\]){0,4}(\.|\[|\]|\?\(|\)|@|'|"|\\| ){0,2}"#;
const ARGUMENTS: &str = r#"(\x00(0|1|-1|1e308|9223372036854775807|-9223372036854775808|"s"|null|\[\[\]\]|\{"a":null\})){0,3}"#;

fn must(pieces: &mut Changes, command: Command, args: &[&str]) -> usize {
    let args: Vec<&[u8]> = args.iter().map(|word| word.as_bytes()).collect();
    run(pieces, Family::Redis, command, &args).unwrap().1
}

fn stored(value: &Value) -> Changes {
    Parsed::stored(value.to_string().as_bytes())
        .unwrap()
        .into_pieces()
}

/// Asserts that every way of reading gives the model, and that every piece belongs to the document.
fn assert_is(pieces: &Changes, model: &Value) {
    let (whole, mut own) = (text(pieces), pieces.clone());
    assert!(serde_json::from_slice::<Value>(&whole).unwrap() == *model);
    assert!(
        run(&mut own, Family::Redis, command::get, &[]).unwrap().0 == Reply::Bulk(whole.clone())
    );
    let (mut requests, mut copy) = (Requests::default(), Changes::new());
    for (name, words) in std::iter::from_fn(|| requests.next_piece(pieces)).flatten() {
        let command = if name == "JSON.SET" {
            command::set
        } else {
            command::arrappend
        };
        run(
            &mut copy,
            Family::Valkey,
            command,
            &words.iter().map(Vec::as_slice).collect::<Vec<_>>(),
        )
        .unwrap();
    }
    assert!(text(&copy) == whole);
    must(&mut own, command::clear, &[]);
    assert_eq!(own.len(), 1, "pieces have leaked");
}

fn any_json() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        any::<i64>().prop_map(Value::from),
        any::<bool>().prop_map(Value::from),
        "\\PC{0,20}|[\"\\\\\n\\x01]{3}|x{3000}".prop_map(Value::from)
    ];
    scalar.prop_recursive(4, 60, 8, |inner| {
        let object = prop::collection::btree_map("[a-c/']{0,2}", inner.clone(), 0..8);
        prop_oneof![
            prop::collection::vec(inner, 0..8).prop_map(Value::from),
            object.prop_map(Value::from_iter)
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_document_prints_as_it_was_parsed(value in any_json()) {
        assert_is(&stored(&value), &value);
    }

    #[test]
    fn the_parser_accepts_what_serde_json_accepts(texts in prop::collection::vec(r#"(\[|\]|\{|\}|,|:|"a"|"|\\|1|0|-|\.|e|null| ){0,7}"#, 50)) {
        for text in texts {
            prop_assert_eq!(Parsed::stored(text.as_bytes()).is_ok(), serde_json::from_str::<Value>(&text).is_ok(), "{}", text);
        }
    }

    #[test]
    fn integers_of_every_length_keep_their_value(numbers in prop::collection::vec((any::<u64>(), 0..64u32), 20)) {
        let value = Value::from_iter(numbers.iter().flat_map(|(bits, shift)| [json!(bits >> shift), json!(*bits as i64 >> shift)]));
        assert_is(&stored(&json!([value])), &json!([value]));
    }

    #[test]
    fn floats_keep_their_value_and_in_valkey_their_text(singles in prop::collection::vec(-1f32..1.0, 10), double in -1e30f64..1e30, scale in 1..18usize) {
        let exact = singles.iter().map(|single| f64::from(*single).to_string()).collect();
        let odd = vec![format!("{double:e}"), format!("{:.scale$}1", singles[0])];
        for numbers in [singles.iter().map(f32::to_string).collect::<Vec<_>>(), exact, odd] {
            let (given, mut pieces) = (format!("[{}]", numbers.join(",")), Changes::new());
            prop_assert_eq!(text(&Parsed::stored(given.as_bytes()).unwrap().into_pieces()), given.as_bytes());
            must(&mut pieces, command::set, &["$", &given]);
            let values = |text: &str| text.trim_matches(['[', ']']).split(',').map(|number| number.parse().unwrap()).collect::<Vec<f64>>();
            prop_assert_eq!(values(str::from_utf8(&text(&pieces)).unwrap()), values(&given));
        }
    }

    #[test]
    fn no_request_panics_or_leaves_a_document_that_does_not_load(requests in prop::collection::vec((any::<u8>(), PATH, ARGUMENTS), 40)) {
        for (command, path, arguments) in requests {
            fuzzing::request(&[&[command], path.as_bytes(), arguments.as_bytes()].concat());
        }
    }

    #[test]
    fn damaged_text_and_cbor_are_refused_or_loaded(changes in prop::collection::vec((0..64usize, any::<u8>()), 30)) {
        for (at, byte) in changes {
            for valid in [CBOR, br#"{"a":[1,-2.50,1e3,"\u00e9\n"],"b":{"c":null,"c":[true]}}"#] {
                let mut damaged = valid.to_vec();
                damaged[at % valid.len()] = byte;
                fuzzing::document(&damaged);
            }
        }
    }
}

#[test]
fn random_edits_of_long_arrays_and_wide_objects_agree_with_the_model() {
    let mut state = 1u64;
    let mut below = |bound: usize| {
        state = state
            .wrapping_mul(6364136223846793005)
            .wrapping_add(1442695040888963407);
        (state >> 33) as usize % bound
    };
    let members = Value::from_iter((0..600).map(|at| (format!("m{at}"), at)));
    let mut model = json!({"list": vec!["x".repeat(500); 400], "map": members});
    let mut pieces = stored(&model);
    for round in 0..2500 {
        let new = match below(12) {
            0 => json!(vec![round; 2000]),
            1 => json!({"long": "y".repeat(below(6000))}),
            _ => json!("z".repeat(below(300))),
        };
        let (new_text, name) = (new.to_string(), format!("m{}", below(700)));
        let list = model["list"].as_array_mut().unwrap();
        let at = below(list.len());
        let (index, member) = (format!("$.list[{at}]"), format!("$.map.{name}"));
        match below(if round < 1000 { 5 } else { 14 }) {
            0 => (list[at], _) = (new, must(&mut pieces, command::set, &[&index, &new_text])),
            1 | 2 => {
                list.insert(at, new);
                must(
                    &mut pieces,
                    command::arrinsert,
                    &["$.list", &at.to_string(), &new_text],
                );
            }
            3 => {
                (model["map"][&name], _) =
                    (new, must(&mut pieces, command::set, &[&member, &new_text]))
            }
            4..8 if list.len() > 1 => {
                _ = (list.remove(at), must(&mut pieces, command::del, &[&index]))
            }
            _ => {
                model["map"].as_object_mut().unwrap().remove(&name);
                run(
                    &mut pieces,
                    [Family::Redis, Family::Valkey][round % 2],
                    command::del,
                    &[member.as_bytes()],
                )
                .unwrap();
            }
        }
        if round % 800 == 799 {
            assert_is(&pieces, &model);
        }
    }
    must(&mut pieces, command::arrtrim, &["$.list", "20", "22"]);
    must(&mut pieces, command::del, &["$.map.*"]);
    assert_is(
        &pieces,
        &json!({"list": model["list"].as_array().unwrap()[20..23], "map": {}}),
    );
}

#[test]
fn a_change_in_ten_megabytes_writes_a_few_kilobytes() {
    let record = format!(r#"{{"n":1,"text":"{}"}}"#, "x".repeat(250));
    let members: Vec<String> = (0..20_000)
        .map(|at| format!("\"m{at}\":{record}"))
        .collect();
    let text = format!(
        r#"{{"list":[{}],"map":{{{}}}}}"#,
        vec![&record[..]; 20_000].join(","),
        members.join(",")
    );
    assert!(text.len() > 10 << 20);
    let mut pieces = Parsed::stored(text.as_bytes()).unwrap().into_pieces();
    for (command, args, bytes_max) in [
        (command::set as Command, &["$.list[12345].n", "2"][..], 2500),
        (command::numincrby, &["$.map.m12345.n", "2"], 2500),
        (command::set, &["$.map.new", "2"], 8000),
        (command::arrinsert, &["$.list", "777", "2"], 8000),
        (command::del, &["$.list[9999]"], 8000),
        (command::del, &["$.map.m777"], 16000),
    ] {
        let written = must(&mut pieces, command, args);
        assert!((1..=bytes_max).contains(&written), "{args:?}: {written}");
    }
}

#[test]
fn typed_arrays_of_cbor_are_read() {
    assert_eq!(
        text(&Parsed::cbor(CBOR).unwrap().into_pieces()),
        br#"{"a":[0.3],"b":[-1,2],"c":[1.5,null,[0.1235]]}"#
    );
}

#[test]
fn requests_beyond_a_limit_are_refused_and_change_nothing() {
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let many = format!("$.s[{}]", vec!["0"; 20_000].join(","));
    let (long, text) = (
        format!("$.{}", "a".repeat(200_000)),
        format!("\"{}\"", "x".repeat(2000)),
    );
    let large = format!("\"{}\"", "x".repeat(10_000));
    let patch = json!({"a": 1, "b": 2, "c": 3, "d": 4, "e": 5}).to_string();
    let rooted = "$.deep".to_owned()
        + &format!("{}[?($.deep", "..*".repeat(6)).repeat(12)
        + &")]".repeat(12);
    let mut pieces = Changes::new();
    let document = format!(r#"{{"deep":{},"s":["{}"]}}"#, nested(120), "y".repeat(3000));
    must(&mut pieces, command::set, &["$", &document]);
    let before = pieces.clone();
    for (command, args, cause) in [
        (
            command::set as Command,
            &["$", &nested(129)][..],
            "recursion limit",
        ),
        (
            command::set,
            &["$", &"[".repeat(1 << 20)],
            "recursion limit",
        ),
        (
            command::set,
            &[&format!("$.deep{}", "[0]".repeat(119)), &nested(9)],
            "recursion limit",
        ),
        (command::get, &[&long], "size limit"),
        (
            command::get,
            &[&format!("${}", ".a".repeat(300))],
            "depth is exceeded",
        ),
        (
            command::get,
            &[&format!("$[?{}@{}]", "(".repeat(40), ")".repeat(40))],
            "depth is exceeded",
        ),
        (command::get, &["$..*..*..*..*..*"], "too much work"),
        (command::get, &[&rooted], "too much work"),
        (command::get, &[&many], "reply is too long"),
        (command::strappend, &[&many, &text], "too much work"),
        (command::set, &[&many, &large], "so many places"),
        (command::merge, &[&many, &patch], "too much work"),
    ] {
        let args: Vec<&[u8]> = args.iter().map(|word| word.as_bytes()).collect();
        let error = run(&mut pieces, Family::Redis, command, &args).unwrap_err();
        assert!(error.contains(cause), "{cause}: {error}");
        assert!(pieces == before);
    }
}
