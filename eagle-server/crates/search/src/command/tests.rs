use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::fuzzing::{self, Memory, ask, split};
use super::*;
use crate::{Deadline, Record};

/// A reply on one line, without measured times.
fn text(reply: &Reply) -> String {
    match reply {
        Reply::Null => "nil".into(),
        Reply::Boolean(is_true) => is_true.to_string(),
        Reply::Integer(number) => number.to_string(),
        Reply::Double(number) => number.to_string(),
        Reply::Simple(text) => (*text).into(),
        Reply::Bulk(text) => String::from_utf8_lossy(text).into(),
        Reply::Array(items) | Reply::Set(items) => {
            format!("[{}]", items.iter().map(text).collect::<Vec<_>>().join(" "))
        }
        Reply::Map(entries) => {
            let entries = entries
                .iter()
                .filter(|(name, _)| !text(name).ends_with("time"));
            let entries: Vec<_> = entries
                .map(|(name, value)| text(name) + ":" + &text(value))
                .collect();
            format!("{{{}}}", entries.join(", "))
        }
    }
}

fn reply_with(shards: &[Memory], line: &str, settings: &Settings) -> String {
    match ask(shards, &split(line), settings, Deadline(None)) {
        Err(error) => format!("!{error}"),
        Ok((Outcome::Reply(reply), _)) => text(&reply),
        Ok((Outcome::Cursor(cursor), _)) => pages(cursor),
        Ok((Outcome::Rankings(cursors, _), _)) => (*cursors).map(pages).join(" | "),
    }
}

fn pages(mut cursor: super::Cursor) -> String {
    let pages =
        std::iter::from_fn(|| (cursor.bytes() > 0).then(|| text(&cursor.read(None, 7, false).0)));
    pages.collect::<Vec<_>>().join(" ")
}

fn reply(shards: &[Memory], line: &str) -> String {
    reply_with(shards, line, &Settings::default())
}

fn cases() -> Vec<[&'static str; 2]> {
    let lines = include_str!("cases.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.collect::<Vec<_>>().as_chunks().0.to_vec()
}

#[test]
fn requests_give_their_replies() {
    let mut shards = [Memory::sample()];
    for _ in ["fresh", "sealed"] {
        for [line, expected] in cases() {
            let found = reply(&shards, line);
            match expected.strip_prefix('!') {
                Some(part) => assert!(found.contains(part), "{line}: {found}"),
                None => assert_eq!(found, expected, "{line}"),
            }
        }
        shards[0].index.seal();
    }
}

#[test]
fn an_explanation_adds_up_to_the_score() {
    let shards = [Memory::sample(), Memory::sample()];
    for scorer in ["BM25STD", "BM25", "TFIDF", "TFIDF.DOCNORM"] {
        for query in [
            "*",
            "red apple",
            "(ap*|pie)=>{$weight:3} ~@kind:{fruit|cake} -pear @price:[0 20]",
        ] {
            let line = format!(
                "FT.SEARCH idx `{query}` SCORER {scorer} WITHSCORES EXPLAINSCORE NOCONTENT"
            );
            let found = reply(&shards, &line);
            let words =
                Vec::from_iter(found.split([' ', '[', ']']).filter(|word| !word.is_empty()));
            let (score, line) = (words[2].parse::<f64>().expect(&found), &words[3..]);
            let line = line
                .iter()
                .take_while(|word| !word.starts_with('(') && !word.ends_with("*:"));
            let numbers = Vec::from_iter(line.filter_map(|word| word.parse::<f64>().ok()));
            let product = numbers[0] * numbers[1] / numbers[2..].iter().product::<f64>();
            assert!((product - score).abs() < 0.006, "{found}");
        }
    }
}

#[test]
fn json_values_follow_the_dialect_and_the_format() {
    let mut shards = [Memory::new("idx ON JSON SCHEMA $.n[*] AS n NUMERIC")];
    shards[0].put("shop:a", r#"{"n":[2,1.5],"o":{"t":"x"}}"#);
    let settings = Settings {
        resp3: true,
        key_prefix: "shop:".into(),
        ..Settings::default()
    };
    for (options, format, content) in [
        ("INKEYS 1 a", "STRING", r#"$:{"n":[2,1.5],"o":{"t":"x"}}"#),
        ("RETURN 3 n $.o.t $.none", "STRING", "n:2, $.o.t:x"),
        (
            "RETURN 2 n $.o.t DIALECT 3",
            "STRING",
            r#"n:[2,1.5], $.o.t:["x"]"#,
        ),
        ("FORMAT EXPAND", "EXPAND", "$:[{n:[2 1.5], o:{t:x}}]"),
    ] {
        let result = format!("{{id:a, extra_attributes:{{{content}}}, values:[]}}");
        let expected = format!(
            "{{attributes:[], format:{format}, results:[{result}], total_results:1, warning:[]}}"
        );
        assert_eq!(
            reply_with(&shards, &format!("FT.SEARCH idx * {options}"), &settings),
            expected
        );
    }
}

#[test]
fn an_option_for_json_has_its_effect_or_is_refused() {
    let shards = [Memory::json_sample()];
    let settings = Settings {
        resp3: true,
        ..Settings::default()
    };
    for (options, expected) in [
        ("RETURN 2 kind $price", "{kind:fruit, $price:3}"),
        ("RETURN 1 $.ripe FORMAT EXPAND", "{$.ripe:[true]}"),
        ("HIGHLIGHT RETURN 1 name", "{name:<b>Red</b> apples}"),
        ("HIGHLIGHT", "needs RETURN"),
        ("SUMMARIZE RETURN 1 name DIALECT 3", "needs RETURN"),
        ("HIGHLIGHT RETURN 1 name FORMAT EXPAND", "needs RETURN"),
    ] {
        let found = reply_with(&shards, &format!("FT.SEARCH idx red {options}"), &settings);
        assert!(found.contains(expected), "{options}: {found}");
    }
}

#[test]
fn a_profile_shows_the_steps_of_shards_and_of_the_merge() {
    assert_eq!(
        reply(
            &[Memory::sample()],
            "FT.PROFILE idx AGGREGATE QUERY @kind:{fruit} GROUPBY 1 @kind LIMIT 0 1"
        ),
        "[[2 {kind:fruit}] {Shards:[{Iterators profile:{Type:TAG}, Result processors profile:[{Type:Index, \
         Results processed:3} {Type:Grouper}]}], Coordinator:{Result processors profile:[{Type:Pager/Limiter}]}}]"
    );
}

#[test]
fn keys_that_change_during_a_query_are_tested_again() {
    let mut shards = [Memory::sample()];
    shards[0].values.remove(&b"c"[..]);
    shards[0]
        .values
        .insert("a".into(), "name dear price 99".into());
    shards[0]
        .values
        .insert("b".into(), "name new price 7 v ac".into());
    for (line, repeats, expected) in [
        (
            "FT.SEARCH idx `@price:[0 20]` SORTBY price WITHSORTKEYS LIMIT 0 1 RETURN 1 name",
            1,
            "[1 b #7 {name:new}]",
        ),
        (
            "FT.SEARCH idx `*=>[KNN 1 @v $q AS d]` PARAMS 2 q aa RETURN 2 d name DIALECT 2",
            1,
            "[1 b {d:4, name:new}]",
        ),
        ("FT.SEARCH idx pear RETURN 1 name", 0, "[1 d {name:Pear}]"),
        (
            "FT.AGGREGATE idx `@price:[0 20]` LOAD 1 name APPLY @price+1 AS p LIMIT 0 1",
            0,
            "[2 {name:new, price:7, p:8}]",
        ),
    ] {
        assert_eq!(reply(&shards, line), expected);
        assert_eq!(
            ask(&shards, &split(line), &Settings::default(), Deadline(None))
                .unwrap()
                .1,
            repeats
        );
    }
}

#[test]
fn a_limit_is_an_error_and_only_kept_rows_count() {
    let mut shards = [Memory::new(Memory::SCHEMA)];
    (0..500).for_each(|n| shards[0].put(&format!("k{n}"), &format!("price {n} kind k{}", n % 3)));
    let settings = Settings {
        memory_max: 5000,
        aggregate_results_max: 2,
        ..Settings::default()
    };
    let loads = format!("LOAD 100 {}", "kind ".repeat(100)).repeat(100);
    let doubling = "APPLY format('%s%s',@kind,@kind) AS kind ".repeat(60);
    for (steps, expected) in [
        ("LOAD * WITHCURSOR", "!SEARCH_OOM"),
        ("GROUPBY 1 @price LIMIT 0 1", "!SEARCH_OOM"),
        ("GROUPBY 0 REDUCE QUANTILE 2 @price 1", "!SEARCH_OOM"),
        (&doubling, "!SEARCH_OOM"),
        (&loads, "!SEARCH_LIMIT_OVER Steps may name"),
        ("GROUPBY 1 @kind", "!SEARCH_LIMIT_OVER"),
        ("GROUPBY 0 REDUCE TOLIST 1 @kind AS l", "[1 {l:[k0 k1 k2]}]"),
        (
            "SORTBY 3 @kind @price DESC MAX 1",
            "[500 {kind:k0, price:498}]",
        ),
    ] {
        let found = reply_with(&shards, &format!("FT.AGGREGATE idx * {steps}"), &settings);
        assert!(found.starts_with(expected), "{steps}: {found}");
    }
}

#[test]
fn the_deadline_ends_a_long_step() {
    // Each row joins one group 16 million times.
    let line = format!(
        "FT.AGGREGATE idx * APPLY split('{}') AS a APPLY @a AS b GROUPBY 2 @a @b",
        "x,".repeat(4000)
    );
    let deadline = Deadline(Some(Instant::now() + Duration::from_millis(30)));
    let error = ask(
        &[Memory::sample()],
        &split(&line),
        &Settings::default(),
        deadline,
    )
    .err();
    assert!(error.unwrap().contains("Timeout limit was reached"));
}

#[test]
fn the_deadline_ends_the_test_of_a_changed_key() {
    let mut shards = [Memory::sample()];
    let words = String::from_iter((0..20_000).map(|n| format!("{n} ")));
    shards[0]
        .values
        .insert("d".into(), format!("name `{words}`"));
    let line = format!("FT.AGGREGATE idx pear{} LOAD 1 name", "|*zz*".repeat(2000));
    let deadline = Deadline(Some(Instant::now() + Duration::from_millis(50)));
    let error = ask(&shards, &split(&line), &Settings::default(), deadline).err();
    assert!(error.unwrap().contains("Timeout limit was reached"));
}

#[test]
fn a_changed_key_is_tested_only_after_its_writers_may_go_on() {
    /// Ends the query where the server would unlock the key's slot.
    struct UntilUnlock<'a>(&'a Memory);
    impl Keys for UntilUnlock<'_> {
        fn read(&self, key: &[u8], visit: &mut dyn FnMut(Record<'_>, bool)) -> Result<(), Error> {
            self.0.read(key, visit).and(Err("unlocked".into()))
        }
    }
    // Testing each of these words against each pattern would pass the deadline.
    let mut memory = Memory::sample();
    let words = String::from_iter((0..200_000).map(|n| format!("{n} ")));
    memory.values.insert("d".into(), format!("name `{words}`"));
    let line = format!(
        "FT.AGGREGATE idx pear{} LOAD 1 name",
        "|*zz*".repeat(50_000)
    );
    let request = Request::parse(&split(&line), memory.index.schema(), &Settings::default());
    let deadline = Deadline(Some(Instant::now() + Duration::from_secs(30)));
    let outcome = request.unwrap().run(&Shard {
        index: &memory.index,
        keys: &UntilUnlock(&memory),
        scope: &Scope {
            deadline,
            ..Scope::default()
        },
        frequencies: None,
        is_alone: true,
        is_last_try: true,
    });
    assert_eq!(outcome.err().unwrap(), "unlocked");
    assert!(deadline.check().is_ok());
}

#[test]
fn the_estimate_of_distinct_values_is_near() {
    let items: Vec<_> = (0..12_000).map(|n| n.to_string()).collect();
    let line = format!(
        "FT.AGGREGATE idx pear APPLY split('{}') AS x GROUPBY 1 @x GROUPBY 0 REDUCE COUNT_DISTINCTISH 1 @x AS n \
         APPLY abs(@n/12000-1)<0.05 AS n",
        items.join(",")
    );
    assert_eq!(reply(&[Memory::sample()], &line), "[1 {n:1}]");
}

#[test]
fn a_damaged_part_causes_no_panic() {
    let keys = &Memory::sample();
    let scope = &Scope {
        now_ms: 0,
        slots: None,
        may_read: None,
        deadline: Deadline(None),
        keys: None,
    };
    let shard = Shard {
        index: &keys.index,
        keys,
        scope,
        frequencies: None,
        is_alone: false,
        is_last_try: false,
    };
    for steps in [
        "SORTBY 1 @name",
        "GROUPBY 1 @kind REDUCE COUNT 0 REDUCE QUANTILE 2 @price 1",
    ] {
        let request = Request::parse(
            &split(&format!("FT.AGGREGATE idx * {steps}")),
            keys.index.schema(),
            &Settings::default(),
        )
        .unwrap();
        let bytes = request.run(&shard).unwrap().unwrap().encode();
        for at in 0..bytes.len() {
            // Without its warnings, it is the part of an earlier version.
            assert_eq!(
                Partial::decode(&bytes[..at]).is_ok(),
                at + size_of::<super::Warnings>() >= bytes.len()
            );
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            let parts = [&bytes, &damaged]
                .into_iter()
                .flat_map(|bytes| Partial::decode(bytes));
            assert!(
                request
                    .finish(parts.collect(), Deadline(None))
                    .err()
                    .is_none_or(|error| error == MISMATCH)
            );
        }
    }
}

/// The order of each reply has no ties, since those follow each shard's own history.
const SPLIT_REQUESTS: [&str; 12] = [
    "FT.SEARCH idx red WITHSCORES LIMIT 1 4",
    "FT.SEARCH idx red WITHSCORES SCORER BM25STD.NORM LIMIT 2 3 NOCONTENT",
    "FT.SEARCH idx red|blu* WITHSCORES SCORER TFIDF SORTBY price DESC LIMIT 2 5",
    "FT.SEARCH idx `@kind:{k1}=>[KNN 5 @v $q]` SORTBY price DESC LIMIT 1 3 PARAMS 2 q 00 DIALECT 2",
    "FT.AGGREGATE idx `*=>[KNN 7 @v $q]` FILTER @price%2 GROUPBY 1 @kind REDUCE COUNT 0 PARAMS 2 q 00 DIALECT 2",
    "FT.AGGREGATE idx red ADDSCORES SCORER BM25STD.NORM FILTER @__score>0.7 SORTBY 1 @price",
    "FT.AGGREGATE idx * LOAD * FILTER @price%3 SORTBY 3 @kind DESC @price LIMIT 2 9 FILTER @price>5 WITHCURSOR COUNT 4",
    "FT.AGGREGATE idx * APPLY @price/7 AS p GROUPBY 1 @kind REDUCE SUM 1 @p REDUCE AVG 1 @p REDUCE MIN 1 @p REDUCE MAX 1 @p \
     REDUCE QUANTILE 2 @p 0.7 REDUCE TOLIST 1 @p REDUCE COUNT_DISTINCT 1 @name REDUCE COUNT_DISTINCTISH 1 @p \
     REDUCE FIRST_VALUE 4 @name BY @p DESC REDUCE STDDEV 1 @p AS s APPLY floor(@s*1000+0.5) AS s",
    "FT.AGGREGATE idx * APPLY `split(@name,' ')` AS w GROUPBY 2 @w @kind REDUCE COUNT 0 AS n GROUPBY 1 @n REDUCE COUNT 0 LIMIT 0 3",
    "FT.HYBRID idx SEARCH red VSIM @v $q COMBINE RRF 2 WINDOW 6 SORTBY 3 @__score DESC @price PARAMS 2 q 00",
    "FT.HYBRID idx SEARCH red VSIM @v $q RANGE 2 RADIUS 200 COMBINE LINEAR 2 WINDOW 5 LOAD * PARAMS 2 q 00",
    "FT.TAGVALS idx kind",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn any_split_gives_the_reply_of_one_node(
        count in 2..5_usize,
        documents in prop::collection::vec((any::<Index>(), select(&["red", "blue"][..]), 0..3), 0..40),
    ) {
        let mut whole = [Memory::new(Memory::SCHEMA)];
        let mut shards: Vec<_> = (0..count).map(|_| Memory::new(Memory::SCHEMA)).collect();
        for (at, (shard, word, kind)) in documents.iter().enumerate() {
            let (filler, price, element) = (" x".repeat(at * 7 % 41), at * 11 % 41, char::from(48 + (at * 17 % 41) as u8));
            let value = format!("name `{word}{filler}` kind k{kind} price {price} v 0{element}");
            whole[0].put(&format!("k{at}"), &value);
            shard.get_mut(&mut shards).put(&format!("k{at}"), &value);
        }
        shards[0].index.seal();
        for line in SPLIT_REQUESTS {
            let expected = reply(&whole, line);
            prop_assert!(!expected.starts_with('!'), "{}: {}", line, expected);
            prop_assert_eq!(reply(&shards, line), expected, "{}", line);
        }
        // Pages of ties neither repeat a key nor omit one.
        for order in ["", "SORTBY kind DESC"] {
            let page = |at| reply(&shards, &format!("FT.SEARCH idx * NOCONTENT {order} LIMIT {at} 7"));
            let pages: String = (0..documents.len()).step_by(7).map(page).collect();
            let keys: std::collections::BTreeSet<_> = pages.split([' ', ']']).filter(|word| word.starts_with('k')).collect();
            prop_assert_eq!(keys.len(), documents.len());
        }
    }
}

proptest! {
    #[test]
    fn no_request_panics(choices: [[Index; 5]; 8], odd in select(&["", "0", "-1", "nan", "18446744073709551615", "@", "\r\n"][..])) {
        let cases = cases();
        for [first, second, cut, join, replaced] in choices {
            let (mut args, other) = (split(first.get(&cases)[0]), split(second.get(&cases)[0]));
            let crossed = [&args[..=cut.index(args.len())], &other[join.index(other.len())..]].concat();
            fuzzing::request(&crossed.join(&0));
            fuzzing::request(&[&args[..], &other[3..]].concat().join(&0));
            *replaced.get_mut(&mut args) = odd.as_bytes();
            fuzzing::request(&args.join(&0));
        }
    }

    #[test]
    fn no_expression_panics(
        input in r"[-!(]?(substr|format|split|timefmt|parsetime|month|contains|geodistance|case)\(((@a|-?9e[0-9]{1,2}|''|NULL)[,,,^<]){0,2}@a\)\x00(%[ -~]|[0-9é,]){0,6}",
    ) {
        fuzzing::expression(input.as_bytes());
    }
}

#[test]
fn collect_needs_memory_only_for_its_result() {
    let mut shards = [Memory::new(Memory::SCHEMA)];
    (0..1000).for_each(|n| shards[0].put(&n.to_string(), &format!("kind {} price {n}", n % 2)));
    let settings = Settings {
        memory_max: 10_000,
        ..Settings::default()
    };
    for (arguments, due) in [
        ("4 FIELDS 1 @kind DISTINCT", "[{kind:0} {kind:1}]"),
        (
            "10 FIELDS 1 @price SORTBY 2 @price DESC LIMIT 1 2",
            "[{price:998} {price:997}]",
        ),
        ("3 FIELDS 1 @kind", "SEARCH_OOM"),
    ] {
        let line = format!("FT.AGGREGATE idx * GROUPBY 0 REDUCE COLLECT {arguments} AS c");
        let found = reply_with(&shards, &line, &settings);
        assert!(found.contains(due), "{line}: {found}");
    }
}
