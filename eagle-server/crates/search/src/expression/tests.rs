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
    let cases = r#"1 + 2 * 3 - 4 => 3
        10-2-3 => 5
        2 ^ 3 ^ 2 => 512
        -@n ^ 2 => -36
        7.5 % 2 + '1e1' => 11.5
        2 / 3 => 0.666666666667
        1 / 30000 => 3.33333333333e-05
        1e20 => 1e+20
        100000000000.25 => 100000000000
        -1 / 0 => -inf
        sqrt(@t) => nan
        !@n == 5 && 1 => 1
        1 || 0 && @gone => 1
        '10' < '9' && '10' > 9 && @t != 1 && 2 <= 2 && NULL < 0 => 1
        case(exists(@gone), @gone, @n) => 6
        abs(-2) + CEIL(.2) + floor(1.8) + log2(8) + log(exp(2)) => 9
        format("%s %s%% %s \"", upper(@t), @n, lower(1)) => HELLO 6% (null) "
        substr(@t, 1, 3) => ell
        substr(@t, -4, -2) => el
        strlen(substr(@t, 1e30, -1e30)) => 0
        contains('aaaa', 'aa') + contains('ab', '') + startswith(@t, 'He') => 7
        split(' a, b c,,') => a|b c
        split('-a;b/c-', ';/', '-') => a|b|c
        to_number(to_str(1.5)) => 1.5
        timefmt(@time) => 2024-02-29T13:14:15Z
        timefmt(minute(@time), '%T') => 13:14:00
        timefmt(hour(@time), '%T') => 13:00:00
        timefmt(month(@time)) => 2024-02-01T00:00:00Z
        format('%s %s %s', dayofweek(@time), dayofmonth(@time), dayofyear(@time)) => 4 29 59
        year(@time) + monthofyear(@time) => 2025
        parsetime('29.02.24', '%d.%m.%y') == day(@time) => 1
        parsetime('2024-02', '%Y-%m') == month(@time) => 1
        parsetime(timefmt(@time), '%FT%TZ') => 1709212455
        parsetime('soon', '%Y') => null
        timefmt(0, '%!') => null
        year(1e300) => null
        geodistance('13.361389,38.115556', 15.087269, 37.502669) => 166274.26
        geodistance(1, 2) => nan"#;
    for case in cases.lines() {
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
