use super::*;
use crate::Error;
use crate::examples::{every_type, hash};
use proptest::prelude::*;

fn options(dialect: u8) -> Options<'static> {
    Options {
        dialect,
        params: &[(b"v", b"aa"), (b"n", b"5"), (b"w", b"Red"), (b"g", b"y-z")],
        ..Options::default()
    }
}

fn parse(text: &str, dialect: u8) -> Result<Query, Error> {
    Query::parse(text.as_bytes(), &every_type(), &options(dialect))
}

/// The numbers of the documents that match.
fn found(text: &str, options: Options<'_>) -> String {
    let mut schema = every_type();
    schema.synonyms.add(b"1", &[b"crimson", b"red"]).unwrap();
    let query = Query::parse(text.as_bytes(), &schema, &options).expect(text);
    let documents = [
        "t=red cars of Paris&g=x,y-z&c=X&n=5&p=2.35,48.85&v=ab",
        "t=car painted red&u=&g=new york&c=&n=-1&v=az",
        "u=cars été&c=x",
    ];
    let matching = ('0'..)
        .zip(documents)
        .filter(|(_, text)| query.matches(&schema, &hash(&schema, text).unwrap().unwrap()));
    matching.map(|(number, _)| number).collect()
}

#[test]
fn each_clause_finds_its_documents() {
    let in_all = [
        ("*", "012"),
        ("", ""),
        ("the", ""),
        ("the RED", "01"),
        ("car", "01"),
        ("cars", "012"),
        ("\"cars\"", "02"),
        ("crimson", "01"),
        ("\"cars of paris\"", "0"),
        ("\"cars red\"", ""),
        ("@u:cars", "2"),
        ("@t|u:ÉTÉ", "2"),
        ("red -paris", "1"),
        ("red ~paris", "01"),
        ("pa*", "01"),
        ("p*", ""),
        ("*ted", "1"),
        ("*ari*", "0"),
        ("%ete%", ""),
        ("%%ete%%", "2"),
        ("(red car)=>{$slop:0}", "0"),
        ("(car red)=>{$slop:1;$inorder:true}", "1"),
        ("@g:{y\\-z}", "0"),
        ("@g:{New York | x}", "01"),
        ("@g:{ne*}", "1"),
        ("@c:{x}", "2"),
        ("@n:[-inf (5]", "1"),
        ("@n:[(-1 +inf]", "0"),
        ("@p:[2 49 31 km]", "0"),
        ("@p:[2 49 30 km]", ""),
    ];
    let since_2 = [
        ("$w", "01"),
        ("@g:{$g}", "0"),
        ("@g:{\"y-z\"}", "0"),
        ("@c:{''}", "1"),
        ("@u:\"\"", "1"),
        ("w'?t?'", "2"),
        ("ismissing(@g)", "2"),
        ("@n:[$n]", "0"),
        ("@n != 5", "12"),
        ("@n>-$n @n<5", "1"),
        ("@v:[VECTOR_RANGE 1 $v]", "0"),
        ("(*)=>[KNN 1 @v $v]", "01"),
    ];
    for (dialect, cases) in [(1, &in_all[..]), (2, &in_all), (3, &since_2)] {
        for (text, expected) in cases {
            assert_eq!(
                found(text, options(dialect)),
                *expected,
                "{text} in dialect {dialect}"
            );
        }
    }
    assert_eq!(
        found(
            "car",
            Options {
                verbatim: true,
                ..options(2)
            }
        ),
        "1"
    );
    assert_eq!(
        found(
            "cars",
            Options {
                in_fields: &[b"u"],
                ..options(2)
            }
        ),
        "2"
    );
    assert_eq!(
        found(
            "red car",
            Options {
                in_order: true,
                ..options(2)
            }
        ),
        "0"
    );
}

#[test]
fn precedence_depends_on_the_dialect() {
    for (text, in_1, in_2) in [
        ("-x y", "-(x y)", "(-x) y"),
        ("~x -y", "~(x (-y))", "(~x) (-y)"),
        ("@t:x y", "@t:(x y)", "(@t:x) y"),
        ("x|y @g:{z}", "(x|y) @g:{z}", "x|(y @g:{z})"),
        ("w|x|y @g:{z}", "(w|x|y) @g:{z}", "(w|x|y) @g:{z}"),
        ("@t:x|y", "@t:(x|y)", "(@t:x)|y"),
        ("@t:x yy*", "(@t:x) (yy*)", "@t:(x yy*)"),
        ("x y | z w", "(x y)|(z w)", "(x y)|(z w)"),
        ("@g:{x} y | z", "@g:{x} (y|z)", "(@g:{x} y)|z"),
        ("-@g:{x} @c:{y}", "-(@g:{x} @c:{y})", "(-@g:{x}) @c:{y}"),
    ] {
        assert_eq!(parse(text, 1).unwrap(), parse(in_1, 2).unwrap(), "{text}");
        assert_eq!(parse(text, 2).unwrap(), parse(in_2, 1).unwrap(), "{text}");
    }
}

#[test]
fn errors_name_the_place() {
    for (text, error) in [
        ("x (y", "Syntax error at offset 3 near y"),
        ("@g:{a-b}", "Syntax error at offset 5 near a"),
        ("x @no:y", "Unknown field at offset 2 near no"),
        ("@t:{x}", "Expected a TAG field"),
        ("$no", "not found `no`"),
        ("@n:[$w 1]", "(Red) for parameter `w`"),
        ("@g:{''}", "INDEXEMPTY"),
        ("@t:''", "INDEXEMPTY"),
        ("ismissing(@n)", "INDEXMISSING"),
        ("x=>{$size:1}", "Invalid attribute size"),
        ("*=>[KNN 1 @v $w]", "blob size (3)"),
        ("*=>[KNN 1 @v $v AS n]", "`n` already exists"),
    ] {
        let found = parse(text, 2).unwrap_err();
        assert!(found.contains(error), "{text}: {found}");
    }
}

#[test]
fn depth_and_size_are_limited() {
    for dialect in [1, 2] {
        for text in ["(".repeat(9999), "-".repeat(9999), "~".repeat(99) + "x"] {
            assert!(parse(&text, dialect).unwrap_err().contains("too deeply"));
        }
        assert!(parse(&"@t:".repeat(9999), dialect).is_err());
        // Query builders nest their chains to the left.
        let chain = "(".repeat(250) + "x" + &"|@g:{y})".repeat(250);
        assert_eq!(parse(&chain, dialect).unwrap().root.children().len(), 251);
    }
    assert!(
        parse(&format!("\"{}\"", "x ".repeat(140_000)), 2)
            .unwrap_err()
            .contains("limited")
    );
}

#[test]
fn a_query_without_parentheses_stays_flat() {
    let text = "x".to_owned() + &"|y|z ismissing".repeat(100);
    assert_eq!(parse(&text, 2).unwrap().root.children().len(), 201);
}

#[test]
fn explain_prints_the_tree() {
    let query = parse(
        "(@t:cars -@g:{x} @n>1)=>{$weight:2}=>[KNN $n @v $v EF_RUNTIME 7 AS d]",
        2,
    )
    .unwrap();
    let expected = "\
VECTOR {
  INTERSECT {
    @t:UNION {
      @t:cars
      @t:+car(expanded)
      @t:car(expanded)
    }
    NOT{
      TAG:@g {
        x
      }
    }
    NUMERIC {1.000000 < @n <= inf}
  } => { $weight: 2; }
} => {K=5 nearest vectors in vector index associated with field @v, EF_RUNTIME = 7, yields distance as `d`}
";
    assert_eq!(query.explain(&every_type()), expected);
}

fn levenshtein(one: &[char], other: &[char]) -> usize {
    let ([x, left @ ..], [y, right @ ..]) = (one, other) else {
        return one.len() + other.len();
    };
    (levenshtein(left, right) + usize::from(x != y))
        .min(1 + levenshtein(left, other).min(levenshtein(one, right)))
}

fn glob(pattern: &[char], text: &[char]) -> bool {
    match pattern {
        [] => text.is_empty(),
        ['*', rest @ ..] => (0..=text.len()).any(|at| glob(rest, &text[at..])),
        ['?', rest @ ..] => !text.is_empty() && glob(rest, &text[1..]),
        ['\\', first, rest @ ..] | [first, rest @ ..] => {
            text.first() == Some(first) && glob(rest, &text[1..])
        }
    }
}

fn chars(text: &str) -> Vec<char> {
    text.chars().collect()
}

proptest! {
    #[test]
    fn fuzzy_terms_follow_the_definition(word in "[aéè]{0,4}", term in "[aéè]{0,6}", distance in 1..=3u8) {
        let pattern = Pattern::Fuzzy(word.clone().into(), distance);
        let expected = levenshtein(&chars(&word), &chars(&term)) <= distance.into();
        prop_assert_eq!(pattern.matches(term.as_bytes()), expected);
        prop_assert!(!expected || (0..=term.len()).all(|len| pattern.dead_prefix(&term.as_bytes()[..len]).is_none()));
    }

    #[test]
    fn wildcards_follow_the_definition(text in r"(a|é|\*|\*|\?|\\){0,5}", terms in prop::collection::vec("[aéè*]{0,4}", 20)) {
        let pattern = Pattern::Wildcard(text.clone().into());
        for term in terms {
            let expected = glob(&chars(&text), &chars(&term));
            prop_assert_eq!(pattern.matches(term.as_bytes()), expected);
            prop_assert!(!expected || term.as_bytes().starts_with(pattern.prefix()));
        }
    }

    #[test]
    fn proximity_equals_trying_all_choices(sets in prop::array::uniform3(prop::collection::btree_set(1..16u32, 1..5)), slop in 0..4u32, in_order: bool) {
        let [first, second, third] = sets.map(Vec::from_iter);
        let fits = |x: &u32, y: &u32, z: &u32| x.max(y).max(z) - x.min(y).min(z) <= slop + 2 && (!in_order || x < y && y < z);
        let expected = first.iter().any(|x| second.iter().any(|y| third.iter().any(|z| fits(x, y, z))));
        prop_assert_eq!(Proximity { slop, in_order }.holds(&[&first, &[], &second, &third]), expected);
    }

    #[test]
    fn no_query_panics(text in r#"(@[tgnpv]:?|[-~|(){}\[\]*%'"\\ \n]|=>|\$[vnq]|red |é|w|1e|\.|KNN 1|>=){0,12}"#) {
        crate::fuzzing::query(text.as_bytes());
    }
}
