//! Creates valid input for every fuzz target, from the scripts of edge cases and from running servers, so that a
//! fuzzer starts with valid data.
//!
//! `EAGLEDB_FUZZ_SEEDS` names the folder of the corpora (`tests/lab/fuzz.sh` sets it). Without it, the seeds are created
//! and discarded, which checks that there still are some for each target.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use eagle_core::text::split_args::split_args;
use eagledb_tests::differential::payloads;
use eagledb_tests::inputs::input;
use eagledb_tests::{Client, Launch, Reply, wait_for};

/// Longer input only slows a fuzzer down.
const SEED_BYTES_MAX: usize = 4096;
/// Every target must have more seeds than this.
const SEEDS_MIN: usize = 5;

/// How long a node may take to greet another.
const GREETING_TIMEOUT: Duration = Duration::from_secs(30);

/// Seeds of each target.
#[derive(Debug, Default)]
struct Seeds(BTreeMap<&'static str, BTreeSet<Vec<u8>>>);

impl Seeds {
    fn add(&mut self, target: &'static str, seed: Vec<u8>) {
        if seed.len() <= SEED_BYTES_MAX {
            self.0.entry(target).or_default().insert(seed);
        }
    }

    /// Two texts in the format of the fuzzing library: the length of the first one follows both.
    fn add_pair(&mut self, target: &'static str, a: &[u8], b: &[u8]) {
        if a.len() + b.len() < usize::from(u8::MAX) {
            self.add(target, [a, b, &[a.len() as u8]].concat());
        }
    }

    /// A payload of DUMP. One target gets the value, and adds version and checksum again; another one gets only the
    /// packed blob in it.
    fn add_dump(&mut self, payload: &[u8]) {
        let body = &payload[..payload.len() - 10];
        self.add("rdb_dump", body.to_vec());
        // Blobs of up to 63 bytes have one byte of length, others up to 16,383 two.
        for start in [2, 3] {
            let blob = body.get(start..).unwrap_or_default();
            let unpacked_len = blob.len().min(usize::from(u16::MAX)) as u16;
            self.add("rdb_blobs", [&unpacked_len.to_le_bytes(), blob].concat());
        }
    }

    fn write(&self, folder: &Path) {
        for (target, seeds) in &self.0 {
            let corpus = folder.join(target);
            std::fs::create_dir_all(&corpus).expect("a folder can be made");
            for seed in seeds {
                let mut name = DefaultHasher::new();
                seed.hash(&mut name);
                let path = corpus.join(format!("seed-{:016x}", name.finish()));
                std::fs::write(path, seed).expect("a seed can be written");
            }
        }
    }
}

#[test]
fn every_fuzz_target_has_seeds() {
    let mut seeds = Seeds::default();
    let server = Launch::eagledb().start();
    for script in scripts() {
        let text = std::fs::read_to_string(script).expect("a script is readable");
        run(&mut server.client(), &text, &mut seeds);
    }
    let mut client = server.client();
    client.call(&["FLUSHALL"]).assert_ok();
    let payloads = payloads::read(&mut client);
    payloads
        .values()
        .for_each(|payload| seeds.add_dump(payload));
    add_frames(&mut seeds);
    add_series_requests(&mut seeds);
    add_archive_events(&mut seeds);
    add_search_commands(&mut seeds);
    add_tls_clients(&mut seeds);
    add_vector_filters(&mut seeds);
    add_json(&mut seeds);
    add_search(&mut seeds);
    add_sketches(&mut seeds);
    let folder = tempfile::tempdir().expect("a folder can be made");
    let asked = std::env::var_os("EAGLEDB_FUZZ_SEEDS").map(PathBuf::from);
    seeds.write(asked.as_deref().unwrap_or(folder.path()));
    for target in targets() {
        let count = seeds.0.get(&*target).map_or(0, BTreeSet::len);
        println!("{target}: {count} seeds");
        assert!(count > SEEDS_MIN, "{target}: {count} seeds");
    }
}

/// Each pair of the filters in the cases of vector sets, with the last attributes there.
fn add_vector_filters(seeds: &mut Seeds) {
    let cases =
        std::fs::read_to_string(input("tests/cases/vector_sets")).expect("the cases are there");
    let after = |word: &'static str| {
        cases
            .split(word)
            .skip(1)
            .filter_map(|rest| rest.split([';', '\n']).next())
    };
    let attributes = after(" SETATTR ").last().expect("a case has attributes");
    for first in after(" FILTER ") {
        for second in after(" FILTER ") {
            seeds.add(
                "vector_filter",
                format!("{first} or {second}\0{attributes}").into_bytes(),
            );
        }
    }
}

/// The cases of the unit tests of search commands and of their expressions.
fn add_search_commands(seeds: &mut Seeds) {
    let cases = |module: &str| {
        std::fs::read_to_string(input(format!(
            "eagle-server/crates/search/src/{module}/cases.txt"
        )))
        .expect("the cases are there")
    };
    for line in cases("expression").lines() {
        seeds.add("search_expression", line.replace(" => ", "\0").into_bytes());
    }
    for line in cases("command")
        .lines()
        .filter(|line| line.starts_with("FT."))
    {
        seeds.add(
            "search_request",
            eagle_search::command::fuzzing::split(line).join(&0),
        );
    }
}

/// The documents and arguments of the recorded JSON cases. The first byte of a request chooses its command.
fn add_json(seeds: &mut Seeds) {
    let path = input("tests/cases/json/redis-8.0");
    let cases = std::fs::read_to_string(path).expect("the cases are there");
    for (number, line) in cases.lines().enumerate() {
        let (_, document, request, ..): (u8, String, Vec<String>, String, String) =
            serde_json::from_str(line).expect("a case");
        seeds.add("json_document", document.into_bytes());
        let arguments = request[2..].join("\0");
        seeds.add(
            "json_request",
            [&[number as u8], arguments.as_bytes()].concat(),
        );
    }
}

/// The recorded queries, and a schema for each type of field with a hash and a JSON document.
fn add_search(seeds: &mut Seeds) {
    let cases =
        std::fs::read_to_string(input("tests/cases/search-queries")).expect("the cases are there");
    for line in cases.lines() {
        let words: Vec<String> = serde_json::from_str(line).expect("a case");
        seeds.add("search_query", words[1].clone().into_bytes());
    }
    seeds.add(
        "search_query",
        b"@v:[VECTOR_RANGE 1 $v]=>[KNN $n @v $v AS d]".into(),
    );
    let vector = "VECTOR HNSW 6 TYPE INT8 DIM 3 DISTANCE_METRIC L2";
    let shapes = [
        "POINT(1 1)",
        "POLYGON((0 0,4 0,0 4,0 0))",
        "POLYGON((0 0,9 0,9 9,0 9),(1 1,4 1,1 4))",
        "POLYGON((170 -10,-170 -10,180 90))",
    ];
    for one in shapes {
        for other in shapes {
            seeds.add("search_shape", format!("{one}\n{other}").into_bytes());
        }
    }
    seeds.add(
        "search_query",
        b"@s:[WITHIN $s] @f:jon=>{$phonetic:false}".into(),
    );
    for kind in [
        "TEXT PHONETIC dm:en WEIGHT 2",
        "TAG SORTABLE",
        "NUMERIC",
        "GEO",
        "GEOSHAPE",
        vector,
        "VECTOR HNSW 8 TYPE FLOAT16 DIM 3 DISTANCE_METRIC L2 COMPRESSION SQ8",
    ] {
        for rule in [
            "FILTER @a!=1 LANGUAGE_FIELD b",
            "ON JSON",
            "LANGUAGE tagalog MINSTEMSIZE 1 MULTITEXTSLOP 9",
        ] {
            let seed = format!("i {rule} SCHEMA a {kind}\na=1,2&b=german\n{{\"a\":[1,2,3]}}");
            seeds.add("search_schema", seed.into_bytes());
        }
    }
    for options in ["REPLACE PARTIAL", "IF @n>1", "LANGUAGE german", "PAYLOAD p"] {
        for score in ["0", "0.5", "1"] {
            let seed = format!("{score} {options} FIELDS t word n 2");
            eagle_search::fuzzing::addition(seed.as_bytes());
            seeds.add("search_addition", seed.into_bytes());
        }
    }
    for change in ["+help 2 INCR", "+Été -1 PAYLOAD p", "-hello"] {
        for lookup in ["hel", "hxl FUZZY TRIM", "é MAX 1 WITHPAYLOADS", "hello"] {
            let seed = format!("+hello 1\n+help 3\n{change}\n?{lookup}");
            seeds.add("search_suggestions", seed.into_bytes());
        }
    }
}

/// The recorded sessions with filters and sketches: a line for each request, without its key.
fn add_sketches(seeds: &mut Seeds) {
    let cases =
        std::fs::read_to_string(input("tests/cases/sketches")).expect("the cases are there");
    let mut session = String::new();
    for line in cases.lines() {
        let (_, mut request, _): (u8, Vec<String>, String) =
            serde_json::from_str(line).expect("a case");
        if request[0] == "FLUSHALL" {
            seeds.add("sketch_requests", std::mem::take(&mut session).into_bytes());
        } else if request[0].contains('.') && request.len() > 1 {
            request.remove(1);
            session += &(request.join(" ") + "\n");
        }
    }
}

/// The recorded sessions of time series, in lower case and without the prefix of the commands.
fn add_series_requests(seeds: &mut Seeds) {
    let cases =
        std::fs::read_to_string(input("tests/cases/time_series")).expect("the cases are there");
    let mut session = String::new();
    for line in cases.lines() {
        let (_, request, _): (u8, Vec<String>, String) =
            serde_json::from_str(line).expect("a case");
        if request[0] == "FLUSHALL" {
            seeds.add(
                "series_requests",
                (std::mem::take(&mut session) + "damage k 20 1").into_bytes(),
            );
        } else if let Some(line) = request.join(" ").strip_prefix("TS.") {
            session += &(line.to_lowercase() + "\n");
        }
    }
}

/// Each way to misbehave with each cipher suite. As records, the rest is data, a KeyUpdate, and a goodbye.
fn add_tls_clients(seeds: &mut Seeds) {
    const REST: &[u8] = b"\x03\x04PING\x02\x05\x18\0\0\x01\x01\x01\x02\x01\0";
    for (how, suite) in (0..4).flat_map(|how| (0..6).map(move |suite| (how, suite))) {
        seeds.add("tls_client", [&[how, suite, 9], REST].concat());
    }
}

/// Runs a script in both protocol versions. Requests, replies and the resulting values become seeds.
fn run(client: &mut Client, text: &str, seeds: &mut Seeds) {
    for protocol in ["2", "3"] {
        client.call(&["FLUSHALL"]).assert_ok();
        client.call(&["HELLO", protocol]).assert_no_error();
        let (mut sent, mut inline) = (vec![0, 7], vec![1, 3]);
        for line in text.lines() {
            // Marks that say how to compare replies.
            let mark = |word: &str| matches!(word, "~" | "=" | "?") || word.starts_with('@');
            let line = match line.split_once(' ') {
                Some((word, rest)) if mark(word) => rest,
                _ => line,
            };
            if line.is_empty() || line.starts_with('#') || line.starts_with("=> ") {
                continue;
            }
            seeds.add("split_args", line.as_bytes().to_vec());
            inline.extend([line.as_bytes(), b"\r\n"].concat());
            let args = split_args(line.as_bytes()).expect("balanced quotes");
            let mut request = format!("*{}\r\n", args.len()).into_bytes();
            for arg in &args {
                request.extend(format!("${}\r\n", arg.len()).as_bytes());
                request.extend([&arg[..], b"\r\n"].concat());
            }
            sent.extend(&request);
            for pair in args.windows(2) {
                let is_number = |arg: &[u8]| {
                    std::str::from_utf8(arg).is_ok_and(|arg| arg.parse::<f64>().is_ok())
                };
                if pair.iter().any(|arg| is_number(arg)) {
                    seeds.add_pair("number", &pair[0], &pair[1]);
                }
                if pair
                    .iter()
                    .any(|arg| arg.iter().any(|byte| b"*?[".contains(byte)))
                {
                    seeds.add_pair("glob", &pair[1], &pair[0]);
                }
            }
            // Commands that end the connection or have no reply.
            let is = |name: &str| args[0].eq_ignore_ascii_case(name.as_bytes());
            if is("quit") || is("monitor") || is("shutdown") || is("client") || is("reset") {
                continue;
            }
            let reply = client.call(&args);
            let mut bytes = Vec::new();
            write_reply(&reply, &mut bytes);
            seeds.add("reply", bytes);
        }
        seeds.add("request", sent);
        seeds.add("request", inline);
        client.call(&["RESET"]).assert_no_error();
        for key in client.call(&["KEYS", "*"]).items() {
            let key = key.bytes().expect("a name");
            if let Reply::Bulk(payload) = client.call(&[b"DUMP", key]) {
                seeds.add_dump(&payload);
            }
        }
    }
}

/// Writes a reply in the format of the protocol.
fn write_reply(reply: &Reply, out: &mut Vec<u8>) {
    let line = |out: &mut Vec<u8>, kind: &str, text: &[u8]| {
        out.extend([kind.as_bytes(), text, b"\r\n"].concat());
    };
    let count = |items: usize| items.to_string().into_bytes();
    let bulk = |out: &mut Vec<u8>, kind: &str, text: &[u8]| {
        line(out, kind, &count(text.len()));
        line(out, "", text);
    };
    match reply {
        Reply::Simple(text) => line(out, "+", text),
        Reply::Error(text) => line(out, "-", text),
        Reply::Int(number) => line(out, ":", number.to_string().as_bytes()),
        Reply::Bulk(text) => bulk(out, "$", text),
        Reply::NilBulk => line(out, "$", b"-1"),
        Reply::NilArray => line(out, "*", b"-1"),
        Reply::Null => line(out, "_", b""),
        Reply::Double(text) => line(out, ",", text),
        Reply::Bool(is) => line(out, "#", if *is { b"t" } else { b"f" }),
        Reply::BigNumber(text) => line(out, "(", text),
        Reply::Verbatim(text) => bulk(out, "=", text),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            let kind = match reply {
                Reply::Array(_) => "*",
                Reply::Set(_) => "~",
                _ => ">",
            };
            line(out, kind, &count(items.len()));
            items.iter().for_each(|item| write_reply(item, out));
        }
        Reply::Map(pairs) => {
            line(out, "%", &count(pairs.len()));
            for (key, value) in pairs {
                write_reply(key, out);
                write_reply(value, out);
            }
        }
    }
}

/// Frames of the cluster bus: the first one that a node sends to another, and others with the same header.
fn add_frames(seeds: &mut Seeds) {
    const BODY_AT: usize = 2256;
    let node = Launch::eagledb().start_alone();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = listener
        .local_addr()
        .expect("it is bound")
        .port()
        .to_string();
    let meet = ["CLUSTER", "MEET", "127.0.0.1", &port, &port];
    node.client().call(&meet).assert_ok();
    listener.set_nonblocking(true).expect("it is a socket");
    let (mut link, _) = wait_for("the node to come", GREETING_TIMEOUT, || {
        listener.accept().ok()
    });
    link.set_nonblocking(false).expect("it is a socket");
    link.set_read_timeout(Some(GREETING_TIMEOUT))
        .expect("a time limit");
    let mut frame = vec![0; 8];
    link.read_exact(&mut frame).expect("a greeting");
    let len = u32::from_be_bytes(frame[4..8].try_into().expect("four bytes"));
    frame.resize(len as usize, 0);
    link.read_exact(&mut frame[8..]).expect("all of it");
    // The fields that the target takes from its input: type and count, flags of the node, flags of the message.
    let around = |kind: u16, count: u16, body: &[u8]| {
        let counts = [kind.to_be_bytes(), count.to_be_bytes()].concat();
        let flags = [&frame[2214..2216], &frame[2252..2254]].concat();
        [&counts, &flags, body].concat()
    };
    let greeting = &frame[BODY_AT..];
    let gossips = u16::from_be_bytes(frame[14..16].try_into().expect("two bytes"));
    for kind in 0..3 {
        seeds.add("bus_frame", around(kind, gossips, greeting));
    }
    let name = [b'a'; 40];
    let publish = [&1u32.to_be_bytes()[..], &5u32.to_be_bytes(), b"chello"].concat();
    let update = [&7u64.to_be_bytes()[..], &name, &[0x55; 2048]].concat();
    let module = [&1u64.to_be_bytes()[..], &3u32.to_be_bytes(), b"\x01abc"].concat();
    for (kind, body) in [
        (3, &name[..]),
        (4, &publish),
        (5, b""),
        (6, b""),
        (7, &update),
        (8, b""),
        (9, &module),
        (10, &publish),
    ] {
        seeds.add("bus_frame", around(kind, 0, body));
    }
    seeds.add("bus_frame", frame);
}

/// Any bytes are events. An odd step passes all kinds of them.
fn add_archive_events(seeds: &mut Seeds) {
    for step in (1..32u8).step_by(2) {
        let events: Vec<u8> = (0..64u8)
            .flat_map(|at| [at.wrapping_mul(step), at + step])
            .collect();
        seeds.add("archive_objects", events[..48].to_vec());
        seeds.add("archive_history", events);
    }
}

/// The names of all targets.
fn targets() -> Vec<String> {
    let folders =
        ["eagle-core", "eagle-server"].map(|name| input(format!("{name}/fuzz/fuzz_targets")));
    let mut names: Vec<String> = folders
        .iter()
        .flat_map(|folder| entries(folder))
        .map(|path| {
            path.file_stem()
                .expect("a file")
                .to_string_lossy()
                .into_owned()
        })
        .collect();
    names.sort();
    names
}

/// All scripts, in order.
fn scripts() -> Vec<PathBuf> {
    let groups = entries(&input("tests/cases/replies"));
    let mut scripts: Vec<PathBuf> = groups.iter().flat_map(|group| entries(group)).collect();
    scripts.sort();
    scripts
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a folder");
    entries
        .map(|entry| entry.expect("readable").path())
        .collect()
}
