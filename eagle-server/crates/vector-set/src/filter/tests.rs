use eagle_vector::hnsw::random;

use super::{Filter, FilterError};

const ATTRIBUTES: &[u8] = br#"{"n":5,"s":"abc","d":"5","e":"","t":true,"z":null,"l":[1,"a"],"o":{"a":1},"a-b":1,"q":"\"\u00e9\n"}"#;

fn assert_all(texts: &str, expected: bool) {
    for text in texts.split(';') {
        assert_eq!(
            Filter::parse(text.as_bytes()).map(|filter| filter.matches(ATTRIBUTES)),
            Ok(expected),
            "{text}"
        );
    }
}

#[test]
fn expressions_have_the_values_that_redis_gives() {
    assert_all(
        ".n; .s; !.z; .l; []; .n==.d; .s==0; .s>='b'; .d>4; .t==1; .z==null; .z!=1; .z<1; .a-b; .n -1==4; ' 5'==5",
        true,
    );
    assert_all(
        "'a' in .l; '1' in .l; 'b' in .s; 1+1 in [2,]; -1 in [-1]; 2**3**2==512; -2**2==4; !0+1==2; 1 or 0 and 0",
        true,
    );
    assert_all(
        "3==3>0; 5.5%2==1.5; 1/0>9; 0/0; 1e2==100; (1)-1==0; 1 and!0; 8-2-1==5; 2+3*2**2==14; 0||1&&1",
        true,
    );
    assert_all(
        ".e; .z; .o; !.o; 1 or .x; .d=='5.0'; .s>'ab'; .z==0; .e==null; 'b' in .l; 5 in .d; .n-1==4; not 1==2; .5; '5x'==5",
        false,
    );
}

#[test]
fn booleans_escapes_and_exponents_are_understood() {
    assert_all(
        r#".t==true; !false; !!1; 1e-2<1; .z in [null]; .q=="\"é\n""#,
        true,
    );
}

#[test]
fn fields_before_an_error_count() {
    let filter = Filter::parse(b".n").unwrap();
    let matches = [
        r#"{"n":1"#,
        r#"{"n":1,"n":0}"#,
        r#"{"a":x,"n":1}"#,
        "[1]",
        "",
    ]
    .map(|json| filter.matches(json.as_bytes()));
    assert_eq!(matches, [true, true, false, false, false]);
}

#[test]
fn errors_name_their_place_or_limit() {
    for (text, at) in [
        ("", 0),
        ("(1", 0),
        ("1 +", 0),
        ("1 + @", 4),
        ("1 in [1 2]", 8),
        ("1 in [.n]", 6),
        ("1=='a", 3),
    ] {
        assert_eq!(
            Filter::parse(text.as_bytes()).err(),
            Some(FilterError::Syntax(at)),
            "{text}"
        );
    }
    for (part, count) in [
        ("(", 9999),
        ("!", 9999),
        ("2**", 9999),
        ("1+", 9999),
        (" ", 2 << 20),
    ] {
        assert!(
            matches!(
                Filter::parse(part.repeat(count).as_bytes()),
                Err(FilterError::Limit(_))
            ),
            "{part}"
        );
    }
}

#[test]
fn any_tokens_are_refused_or_have_a_value() {
    let tokens: Vec<_> = r"( ) [ ] , ' \ é .n 1 2 - e ** * ! in == null and"
        .split(' ')
        .collect();
    for seed in 0..20_000 {
        let text: String = (0..=seed % 8)
            .map(|at| tokens[random(8 * seed + at) as usize % tokens.len()])
            .collect();
        match Filter::parse(text.as_bytes()) {
            Ok(filter) => assert!(
                filter
                    .evaluate(&vec![Some(1.into()); filter.fields.len()])
                    .is_some(),
                "{text}"
            ),
            Err(error) => assert!(
                matches!(error, FilterError::Syntax(at) if at < text.len()),
                "{text}"
            ),
        }
    }
}
