//! The commands for filters and sketches: replies, sizes, and the features that every type has.

use eagledb_tests::inputs::input;
use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::sketches::{fill, must, must_run, numbers};
use eagledb_tests::{Client, Launch, Reply, preset};

#[track_caller]
fn assert_replies(client: &mut Client, cases: &[(&str, &str)]) {
    for (line, wanted) in cases {
        let found = format!("{:?}", client.call(&line.split(' ').collect::<Vec<_>>()));
        assert!(found.starts_with(wanted), "{line}: {found}");
    }
}

/// `tests/lab/modules/compare_sketches.py` has recorded the cases beside the module, with its payloads. A line has the protocol version,
/// a request and its reply, with one character for each byte.
#[test]
fn replies_are_those_of_redisbloom() {
    let server = Launch::eagledb().option("dialect", "redis-8.0").start();
    let mut client = server.client();
    let cases =
        std::fs::read_to_string(input("tests/cases/sketches")).expect("the cases are there");
    assert!(cases.lines().count() > 1000);
    let bytes = |text: &String| text.chars().map(|byte| byte as u8).collect::<Vec<_>>();
    for line in cases.lines() {
        let (protocol, request, reply): (u8, Vec<String>, String) =
            serde_json::from_str(line).expect("a case");
        if request == ["FLUSHALL"] {
            must_run(&mut client, &format!("HELLO {protocol}"));
        }
        let found = client.call(&request.iter().map(bytes).collect::<Vec<_>>());
        assert_eq!(
            found,
            Reply::read(&mut &bytes(&reply)[..]).expect("a reply"),
            "{line}"
        );
    }
}

#[test]
fn the_examples_of_the_manual_say_what_it_says() {
    let server = preset::eagledb().start();
    let mut reader = Reader::new(&[], &[]);
    reader.replace("redis-cli", format!("redis-cli -p {}", server.port()));
    reader.follow(&Page("filters.md").block("use filters"));
}

#[test]
fn valkeys_dialect_creates_filters_of_its_own_family() {
    let server = Launch::eagledb().option("dialect", "valkey-9.1").start();
    let mut client = server.client();
    assert!(
        must(&mut client, "INFO modules")
            .text()
            .contains("module:name=bf,ver=10000,")
    );
    must_run(&mut client, "HELLO 3");
    // The filter for one item has 24 bits. One of 40 random seeds would make its second item a false positive.
    must_run(&mut client, "CONFIG SET bf.bloom-use-random-seed no");
    assert_replies(
        &mut client,
        &[
            ("BF.MADD k a b a", "[:1, :1, :0]"),
            ("TYPE k", "+bloomfltr"),
            ("BF.EXISTS k a", ":1"),
            ("BF.INFO k ERROR", ",0.01"),
            (
                "BF.INFO k",
                "[+Capacity, :100, +Size, :384, +Number of filters, :1, +Number of items inserted, :2, +Error rate",
            ),
            ("BF.INSERT empty CAPACITY 1000", "[]"),
            ("BF.INSERT new NOCREATE ITEMS a", "-ERR not found"),
            ("BF.INSERT new SEED short", "-ERR invalid seed"),
            (
                "BF.INSERT new NONSCALING VALIDATESCALETO 9",
                "-ERR cannot use NONSCALING",
            ),
            (
                "BF.INSERT new VALIDATESCALETO 999999999999999",
                "-ERR provided VALIDATESCALETO causes bloom object",
            ),
            (
                "BF.INSERT new VALIDATESCALETO 999999 EXPANSION 1",
                "-ERR provided VALIDATESCALETO causes false positive",
            ),
            ("BF.RESERVE new 0.0001 1 NONSCALING", "+OK"),
            (
                "BF.INSERT new ITEMS a b c",
                "[:1, -ERR non scaling filter is full]",
            ),
            ("BF.SCANDUMP k 0", "-ERR this filter has Valkey"),
            ("SET text a", "+OK"),
            ("BF.EXISTS text a", "-WRONGTYPE"),
        ],
    );
}

#[test]
fn zeros_take_no_room_and_sizes_have_limits() {
    let server = Launch::eagledb().start();
    let mut client = server.client();
    assert!(
        must(&mut client, "INFO modules")
            .text()
            .contains("module:name=bf,ver=80800,")
    );
    let mut usage = |line: &str| {
        must_run(&mut client, line);
        must(&mut client, "MEMORY USAGE k").int()
    };
    // The first array has 224 bytes, and the second bitmap 1,378,472.
    assert!((224..=304).contains(&usage("BF.ADD k a")));
    assert!(
        usage("EVAL redis.call('DEL','k')redis.call('BF.RESERVE','k',0.01,1000000) 1 k") < 18_000
    );
    let full = usage(&format!("BF.MADD k {}", numbers(0..500)));
    assert!((1_378_472..1_380_000).contains(&full), "{full}");
    assert_replies(
        &mut client,
        &[
            (
                "BF.RESERVE new 1e-300 1000000000",
                "-ERR Insufficient memory",
            ),
            ("CMS.INITBYDIM new 1 65537", "-CMS: invalid init arguments"),
            (
                "CMS.INITBYDIM new 4611686018427 1",
                "-CMS: invalid init arguments",
            ),
            ("TOPK.RESERVE new 1048577", "-ERR Insufficient memory"),
            (
                "TDIGEST.CREATE new COMPRESSION 1048577",
                "-ERR T-Digest: allocation failed",
            ),
            ("BF.PIECE new MBbloom-- 8 0 x", "-ERR only a slot migration"),
            ("EXISTS new", ":0"),
        ],
    );
}

#[test]
fn sketches_work_in_transactions_and_scripts_and_under_rights() {
    let server = Launch::eagledb().start();
    let (mut client, mut other) = (server.client(), server.client());
    fill(&mut client, "");
    assert_replies(
        &mut client,
        &[
            (
                "EVAL return(redis.call('BF.ADD',KEYS[1],'a')) 1 bloom",
                ":1",
            ),
            (
                "EVAL_RO return(redis.call('BF.MEXISTS',KEYS[1],'a','b')) 1 bloom",
                "[:1, :0]",
            ),
            (
                "EVAL return(redis.call('CMS.MERGE','counts',2,'counts','counts')) 0",
                "+OK",
            ),
            ("CMS.INCRBY counts 0 1 2 x", "-CMS: Cannot parse number"),
            ("CMS.QUERY counts 0", "[:2]"),
            (
                "TOPK.INCRBY top a 900 b -1 c 1",
                "[\"290\", -TopK: increment",
            ),
            ("WATCH bloom", "+OK"),
        ],
    );
    must_run(&mut other, "BF.ADD bloom c");
    assert_replies(
        &mut client,
        &[
            ("MULTI", "+OK"),
            ("EXEC", "*-1"),
            ("MULTI", "+OK"),
            ("CF.ADD cuckoo a", "+QUEUED"),
            ("CF.COUNT cuckoo a", "+QUEUED"),
            ("TDIGEST.MERGE sum 2 digest digest", "+QUEUED"),
            ("TDIGEST.MAX sum", "+QUEUED"),
            ("EXEC", r#"[:1, :1, +OK, "4999"]"#),
            (
                "ACL SETUSER app on nopass ~bloom ~counts +@bloom -@write +@cms",
                "+OK",
            ),
            ("AUTH app any", "+OK"),
            ("BF.EXISTS bloom c", ":1"),
            ("BF.ADD bloom d", "-NOPERM"),
            ("BF.EXISTS small c", "-NOPERM"),
            ("CF.EXISTS bloom c", "-NOPERM"),
            ("CMS.MERGE counts 1 secret", "-NOPERM"),
        ],
    );
}

#[test]
fn a_change_raises_an_event_and_invalidates_caches() {
    for (dialect, added) in [("redis-8.0", "bf.add"), ("valkey-9.1", "bloom.add")] {
        let server = Launch::eagledb().option("dialect", dialect).start();
        let [mut writer, mut listener, mut cache] = [(); 3].map(|()| server.client());
        fill(&mut writer, "");
        for line in [
            "CONFIG SET notify-keyspace-events Edg",
            "PSUBSCRIBE __keyevent*",
        ] {
            must_run(&mut listener, line);
        }
        must_run(&mut cache, "HELLO 3");
        must_run(&mut cache, "CLIENT TRACKING ON");
        // An item that the filter has changes nothing.
        assert_eq!(must(&mut writer, "BF.ADD small 1").int(), 0);
        for (read, write, event) in [
            ("BF.EXISTS bloom a", "BF.ADD bloom a", added),
            ("CF.EXISTS cuckoo 1", "CF.DEL cuckoo 1", "cf.del"),
            ("CMS.QUERY counts a", "CMS.INCRBY counts a 1", "cms.incrby"),
            ("TOPK.LIST top", "TOPK.INCRBY top a 500", "topk.incrby"),
            (
                "TDIGEST.MIN digest",
                "TDIGEST.RESET digest",
                "tdigest.reset",
            ),
        ] {
            must_run(&mut cache, read);
            must_run(&mut writer, write);
            let key = write.split(' ').nth(1).expect("a key");
            assert_eq!(
                listener.message()[2..],
                [format!("__keyevent@0__:{event}"), key.to_owned()]
            );
            let told = cache.receive().expect("an invalidation");
            assert_eq!(
                format!("{told:?}"),
                format!(r#">["invalidate", ["{key}"]]"#)
            );
        }
    }
}

/// The readers take no lock. The counts of two items stay equal, and the cuckoo filter grows, shrinks and moves its fingerprints.
#[test]
fn readers_on_other_threads_see_whole_changes() {
    let server = Launch::eagledb().on_all_threads().start();
    let mut writer = server.client();
    for line in [
        "CMS.INITBYDIM counts 5000 4",
        "CF.RESERVE cuckoo 512",
        "CF.ADD cuckoo kept",
    ] {
        must_run(&mut writer, line);
    }
    std::thread::scope(|threads| {
        let mut reader = server.client();
        let reading = threads.spawn(move || {
            let probes = [
                vec!["CMS.QUERY", "counts", "a", "b"],
                vec!["CF.EXISTS", "cuckoo", "kept"],
            ];
            for _ in 0..60 {
                let replies =
                    reader.pipeline(&probes.iter().cycle().take(60).cloned().collect::<Vec<_>>());
                for pair in replies.chunks(2) {
                    assert_eq!(
                        (&pair[0].items()[0], pair[1].int()),
                        (&pair[0].items()[1], 1)
                    );
                }
            }
        });
        let items = numbers(0..700);
        while !reading.is_finished() {
            must_run(&mut writer, &format!("CF.INSERT cuckoo ITEMS {items}"));
            let change = |item| {
                [
                    vec!["CF.DEL", "cuckoo", item],
                    vec!["CMS.INCRBY", "counts", "a", "1", "b", "1"],
                ]
            };
            writer.run_all(&items.split(' ').flat_map(change).collect::<Vec<_>>());
        }
    });
}
