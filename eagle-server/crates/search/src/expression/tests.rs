use super::*;

fn values(expression: &Expression) -> Vec<Value> {
    let value = |name: &Vec<u8>| match &name[..] {
        b"n" => Value::Number(6.0),
        b"t" => Value::text(b"Hello"),
        // Thursday, 29 February 2024, 13:14:15.
        b"time" => Value::Number(1_709_212_455.0),
        b"long" => Value::Text(vec![b'a'; 1 << 20]),
        _ => Value::Missing,
    };
    expression.properties().iter().map(value).collect()
}

fn evaluate(text: &str) -> Result<String, Error> {
    let expression = Expression::parse(text.as_bytes())?;
    let (value, _) = expression.evaluate(&values(&expression), &[0, 1, 2])?;
    let items = value.items().iter().map(|item| match item {
        Value::Null => "null".into(),
        _ => shown(&item.to_text()),
    });
    Ok(items.collect::<Vec<_>>().join("|"))
}

#[test]
fn operators_and_functions_give_their_values() {
    for case in include_str!("cases.txt").lines() {
        let (text, expected) = case.split_once(" => ").unwrap();
        assert_eq!(evaluate(text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn faults_and_limits_are_named() {
    for (text, expected) in [
        ("1 +", "Syntax error at offset 3"),
        ("1 < 2 < 3", "Syntax error"),
        ("'open", "Syntax error"),
        ("price", "Unknown symbol 'price'"),
        ("round(1)", "Unknown function name 'round'"),
        ("abs()", "expects 1 arguments, but got 0"),
        ("@gone + 1", "EXISTS if applicable for gone"),
        ("@t + 1", "Invalid numeric value"),
        ("'a\r\n' < 1", "Error converting string 'a  '"),
        ("format('%s')", "Not enough arguments"),
        (&"abs(".repeat(1000), "128 levels"),
        (&"2^".repeat(1000), "128 levels"),
        (&"1+".repeat(5000), "4096 operands"),
        (
            &format!("format(''{})", ",@long".repeat(300)),
            "too much text",
        ),
    ] {
        let error = evaluate(text).unwrap_err();
        assert!(error.contains(expected), "{error} lacks {expected}");
    }
    assert_eq!(evaluate(&("1+".repeat(3999) + "1")).unwrap(), "4000");
}

#[test]
fn the_filter_of_an_index_accepts_missing_values() {
    for (text, expected) in [("@gone != 1", false), ("@gone > 1 || @n == 6", true)] {
        let expression = Expression::parse(text.as_bytes()).unwrap();
        assert_eq!(expression.holds(&values(&expression)), Ok(expected));
    }
}
