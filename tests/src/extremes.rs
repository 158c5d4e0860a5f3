//! Extreme variations of the examples of commands, and large values to run them on.
//!
//! In a line, `<3|text>` stands for the text three times. In that text, `#` counts from 0. The text `%` is `a` or `b` at random.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use crate::examples::{self, Row};
use crate::replicas::LONG;
use crate::{Client, Reply, Server, wait_until};

/// A command that would run for hours.
pub const SLOW: &str = "TOPK.RESERVE t 1 1 65536 0.9; TOPK.INCRBY t a 100000<1000| b 100000>";

/// Values of each type that are large, or costly to work on. They have the names that the examples ask for.
pub const LARGE_VALUES: &[&str] = &[
    "SET <a> <1000000|x>",
    "RPUSH <a> <500000|x> x y<20000| #>",
    "HSET <a> f <500000|x><10000| # #>",
    "SADD <a> <500000|x> x y<10000| #>",
    "ZADD <a> 0 <500000|x> 1 x 2 y 3 P<10000| # #>",
    "XADD <a> 1-1 f <500000|x>; XGROUP CREATE <a> g 0",
    "ARSET <a> 0 x <500000|x><10000| #>",
    r#"JSON.SET <a> $ {"a":[<100000|1,>2],"n":1,"s":"<1000000|x>","t":true}"#,
    r#"JSON.SET <a> $ {"a":["<500000|x>"],"n":<100|[><50000|{"a":[]},>1<100|]>}"#,
    "BF.RESERVE <a> 0.001 30000000",
    "BF.RESERVE <a> 1e-200 1 EXPANSION 1; BF.MADD <a><20| #>",
    "CF.RESERVE <a> 30000000",
    "CF.RESERVE <a> 512 BUCKETSIZE 255 MAXITERATIONS 65535 EXPANSION 0; CF.INSERT <a> ITEMS<510| #>",
    "CF.RESERVE <a> 4 EXPANSION 32768",
    "CMS.INITBYDIM <a> 200 65536",
    "TOPK.RESERVE <a> 1 1 16384 0.9; TOPK.INCRBY <a> a 100000",
    "TOPK.RESERVE <a> 1048576",
    "TOPK.RESERVE <a> 2; TOPK.ADD <a> <200000|x>",
    "TDIGEST.CREATE <a> COMPRESSION 1048576; TDIGEST.ADD <a><50000| #>",
    "TS.CREATE <a> CHUNK_SIZE 1048576 DUPLICATE_POLICY sum LABELS a 1 b <500000|x>; TS.MADD<10000| a # #>",
    r#"VADD <a> VALUES 2 1 2 x SETATTR {"n":[<100000|1,>1]}; VADD <a> VALUES 2 2 1 <500000|y>"#,
    "FT.SUGADD <a> x 1 PAYLOAD <500000|x>",
];

/// More examples: of commands without keys, and of options that set the size of a value or a reply.
const FURTHER: &[&str] = &[
    "SET <a> x; KEYS *",
    "SET <a> x; SCAN 0 MATCH * COUNT 10",
    "HSET <a> f v; HEXPIRE <a> 9 FIELDS 1 f",
    "HSET <a> f v; HEXPIREAT <a> 9 FIELDS 1 f",
    "HSET <a> f v; HPEXPIRE <a> 9 FIELDS 1 f",
    "HSET <a> f v; HPEXPIREAT <a> 9 FIELDS 1 f",
    "HSET <a> f v; HEXPIRETIME <a> FIELDS 1 f",
    "HSET <a> f v; HPEXPIRETIME <a> FIELDS 1 f",
    "HSET <a> f v; HTTL <a> FIELDS 1 f",
    "HSET <a> f v; HPTTL <a> FIELDS 1 f",
    "HSET <a> f v; HPERSIST <a> FIELDS 1 f",
    "HSET <a> f v; HGETDEL <a> FIELDS 1 f",
    "HSET <a> f v; HGETEX <a> FIELDS 1 f",
    "HSETEX <a> EX 9 FIELDS 1 f v",
    "CF.ADD <a> x; CF.MEXISTS <a> x",
    "CMS.INITBYDIM <a> 4 2; CMS.MERGE <a> 1 <a>",
    "BF.INSERT <a> CAPACITY 2 ERROR 0.1 EXPANSION 2 ITEMS x y z",
    "CF.RESERVE <a> 4 BUCKETSIZE 2 MAXITERATIONS 2 EXPANSION 2; CF.INSERT <a> ITEMS x x x x x",
    "TOPK.RESERVE <a> 2 2 2 0.9; TOPK.INCRBY <a> x 100000 y 100000",
    r#"JSON.SET <a> $ {"a":[1]}; JSON.GET <a> INDENT x NEWLINE x SPACE x $..*"#,
    "TS.ADD <a> 1 2; TS.ADD <a> 99999 2; TS.RANGE <a> - + AGGREGATION avg 1 EMPTY",
    "TS.ADD <a> 1 2 LABELS a 1; TS.MGET SELECTED_LABELS b FILTER a=1",
    "TS.ADD <a> 1 2 LABELS a 1; TS.MRANGE - + AGGREGATION avg 1 EMPTY FILTER a=1 GROUPBY a REDUCE sum",
    "TS.ADD <a> 1 2 LABELS a 1; TS.MREVRANGE - + WITHLABELS FILTER a=1",
    "TS.ADD <a> 1 2 LABELS a 1; TS.QUERYINDEX a=1",
    "TS.ADD <a> 1 2 LABELS a 1; TS.QUERYLABELS VALUES a FILTER a=1",
    "VADD <a> REDUCE 1 VALUES 2 1 2 x EF 9 M 9 SETATTR 1",
    "VADD <a> VALUES 2 1 2 x; VRANDMEMBER <a> 2",
    "VADD <a> VALUES 2 1 2 x; VSIM <a> ELE x COUNT 2 EF 2 WITHATTRIBS FILTER .n",
    "HSET <a> f v; FT.CREATE i PREFIX 1 a SCHEMA f AS g TEXT v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 M 4 DISTANCE_METRIC L2",
    "FT.CREATE i SCHEMA f TEXT; HSET <a> f v; FT.SEARCH i * RETURN 1 f LIMIT 0 9",
    "FT.CREATE i SCHEMA f TEXT; HSET <a> f v; FT.SEARCH i v SUMMARIZE FRAGS 2 LEN 2 HIGHLIGHT TAGS x y",
    "FT.CREATE i SCHEMA f TEXT; HSET <a> f v; FT.AGGREGATE i * LOAD 1 @f GROUPBY 1 @f REDUCE RANDOM_SAMPLE 2 @f 9",
    "FT.CREATE i SCHEMA f TEXT; FT.EXPLAIN i v",
    "FT.SUGADD <a> x 1 PAYLOAD p; FT.SUGGET <a> x FUZZY MAX 9 WITHPAYLOADS",
    "FT.CREATE i SCHEMA f TEXT; FT.SYNUPDATE i g v",
    "FT.CREATE i SCHEMA f TEXT; HSET <a> f v; FT.DICTADD d w; FT.SPELLCHECK i x DISTANCE 2 TERMS INCLUDE d",
];

/// An index of many documents, and examples that run on it.
const INDEX: &str = r#"FT.CREATE i ON JSON SCHEMA $.f AS f TEXT $.g AS g TAG $.n AS n NUMERIC $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2; JSON.MSET<2000| d# $ {"f":"word#,v","g":"g#g","n":#,"v":[#,1]}>"#;
const ON_INDEX: &[&str] = &[
    "FT.SEARCH i word* RETURN 1 $ SORTBY n LIMIT 0 2000",
    "FT.SEARCH i v HIGHLIGHT TAGS x y RETURN 1 f LIMIT 0 2000",
    "FT.AGGREGATE i * LOAD 1 @f APPLY upper(@f) AS u GROUPBY 1 @n REDUCE TOLIST 1 @u WITHCURSOR COUNT 9",
    "FT.HYBRID i SEARCH v VSIM @v $q KNN 2 K 9 COMBINE RRF 2 WINDOW 9 LOAD 1 @f PARAMS 2 q aaa@aaa@",
    "FT.PROFILE i SEARCH QUERY word* LIMIT 0 9",
    "FT.EXPLAINCLI i word*",
    "FT.ALTER i SCHEMA ADD $.f AS h TEXT",
    "FT.ALIASADD j i",
    "FT.TAGVALS i g",
    "FT.INFO i",
    "FT.DROPINDEX i DD",
];

const NUMBERS: [&str; 11] = [
    "0",
    "1e-300",
    "1e308",
    "65535",
    "9000000",
    "-9000000",
    "500000000",
    "4294967295",
    "9223372036854775807",
    "-9223372036854775807",
    "18446744073709551615",
];
const LARGE_WORDS: [&str; 2] = ["<4000000|x>", "[<2000000|1,>1]"];
const PATHS: [&str; 4] = [
    "$..*..*..*",
    "$[<9000|'a','s',>'n']",
    "$..[?(@=~@)]",
    "$..[?(@==$..*)]",
];
const REPEATS: usize = 50_000;

/// The examples of a row. A row without one gets `1` for each argument.
pub fn examples(row: &Row) -> Vec<String> {
    let name = row.name.to_uppercase();
    let is_of_row = |line: &&&str| split_last(line).1.split(' ').next() == Some(&name);
    let written = examples::EXAMPLES.iter().chain(FURTHER).filter(is_of_row);
    let mut lines: Vec<_> = written.map(|line| (*line).to_owned()).collect();
    let on_index = ON_INDEX.iter().filter(is_of_row);
    lines.extend(on_index.map(|command| format!("{INDEX}; {command}")));
    if lines.is_empty() {
        lines = examples::examples(row);
    }
    if lines.is_empty() {
        let count = (row.arity.unsigned_abs() as usize).saturating_sub(row.words.len());
        lines.push(name + &" 1".repeat(count));
    }
    lines
}

/// The commands that prepare the data, and the last command.
pub fn split_last(line: &str) -> (&str, &str) {
    line.rsplit_once("; ").unwrap_or(("", line))
}

/// The line with each extreme number in place of each of its numbers.
pub fn with_extreme_numbers(line: &str) -> Vec<String> {
    let spaced = line.replace("; ", " ; ");
    let varied = replaced(&spaced, |word| word.parse::<f64>().is_ok(), &NUMBERS);
    varied
        .iter()
        .map(|line| line.replace(" ; ", "; "))
        .collect()
}

/// A command as it is, and with extreme numbers, large words, costly paths and repeated arguments.
pub fn variations(command: &str) -> Vec<String> {
    let mut varied = vec![command.to_owned()];
    varied.extend(with_extreme_numbers(command));
    varied.extend(replaced(
        command,
        |word| !is_keyword(word) && !word.starts_with('<'),
        &LARGE_WORDS,
    ));
    varied.extend(replaced(command, |word| word.starts_with('$'), &PATHS));
    let words = examples::words(command, |_| String::new());
    for start in 1..words.len() {
        for end in start + 1..=words.len().min(start + 3) {
            let mut before = words[..start].to_vec();
            let group = words[start..end].join(" ");
            let after: String = words[start..].join(" ");
            varied.push(format!("{}<{REPEATS}| {group}> {after}", before.join(" ")));
            if !is_keyword(&words[start]) {
                varied.push(format!("{}<{REPEATS}| #{group}> {after}", before.join(" ")));
            }
            // The number before a word may count such words.
            if let Ok(count) = words[start - 1].parse::<usize>()
                && end == start + 1
            {
                before[start - 1] = (count + REPEATS).to_string();
                varied.push(format!("{}<{REPEATS}| {group}> {after}", before.join(" ")));
            }
        }
    }
    varied
}

fn is_keyword(word: &str) -> bool {
    word.len() > 1 && word.starts_with(|first: char| first.is_ascii_uppercase())
}

fn replaced(line: &str, is_replaced: impl Fn(&str) -> bool, others: &[&str]) -> Vec<String> {
    let words: Vec<_> = line.split(' ').collect();
    let mut lines = Vec::new();
    for at in (1..words.len()).filter(|at| is_replaced(words[*at])) {
        lines.extend(others.iter().map(|other| {
            [&words[..at], &[*other], &words[at + 1..]]
                .concat()
                .join(" ")
        }));
    }
    lines
}

/// A number that looks random, and is the same in each run.
pub fn scatter(value: impl Hash) -> usize {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish() as usize
}

/// The words of a command, with its repetitions written out.
pub fn words(mut command: &str) -> Vec<String> {
    let mut text = String::new();
    while let Some((before, rest)) = command.split_once('<') {
        let (inside, after) = rest.split_once('>').expect("a closing bracket");
        let (count, part) = inside.split_once('|').unwrap_or(("1", inside));
        let count = count.parse().expect("a count");
        text.push_str(before);
        if part == "%" {
            text.extend((0..count).map(|number| ['a', 'b'][scatter(number) % 2]));
        } else if part.contains('#') {
            text.extend((0..count).map(|number| part.replace('#', &number.to_string())));
        } else {
            text.push_str(&part.repeat(count));
        }
        command = after;
    }
    (text + command).split(' ').map(str::to_owned).collect()
}

/// Runs the commands of a line, and returns the last reply. The commands before the last must succeed.
#[track_caller]
pub fn run(client: &mut Client, line: &str) -> Reply {
    let (setup, last) = split_last(line);
    for command in setup.split_terminator("; ") {
        assert_eq!(client.call(&words(command)).error(), None, "{command}");
    }
    client.call(&words(last))
}

/// Sends a command on a new connection, without waiting for its reply.
pub fn begin(server: &Server, command: &str) -> Client {
    let mut client = server.client();
    client.send(&words(command)).unwrap();
    client.flush().unwrap();
    client
}

/// Keeps the slot of the key `t` locked by a command without a time limit.
pub fn hold_slot(server: &Server) -> Client {
    let (setup, command) = split_last(SLOW);
    run(
        &mut server.client(),
        &format!("{setup}; CONFIG SET command-timeout 0"),
    )
    .assert_no_error();
    let slow = begin(server, command);
    wait_until("the slot to be held", LONG, || {
        !begin(server, "DEL {t}x {t}y")
            .has_reply_within(Duration::from_millis(200))
            .unwrap()
    });
    slow
}
