//! Properties of all types, on values in the heap. The replies that were compared with Redis are in `tests/cases/sketches`.

use eagle_protocol::Family;
use proptest::prelude::*;

use crate::fuzzing::{COMMANDS, Key, damage, requests};
use crate::{Field, Kind};

impl Key {
    fn ask(&mut self, line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (_, _, command) = COMMANDS
            .iter()
            .find(|(name, ..)| name.as_bytes() == words[0])
            .expect("a command");
        match self.call(*command, &words[1..]) {
            Ok(reply) => String::from_utf8_lossy(&reply)
                .replace("\r\n", " ")
                .trim_end()
                .to_owned(),
            Err(error) => format!("{error:?}"),
        }
    }

    fn after(lines: &str) -> Key {
        let mut key = Key::default();
        lines.split('\n').for_each(|line| drop(key.ask(line)));
        key
    }
}

/// For each type: requests that build a value, and requests that use it.
const SESSIONS: [(&str, &str); 7] = [
    (
        "BF.RESERVE 0.01 2\nBF.MADD a b c",
        "BF.MADD d e f g h i j\nBF.MEXISTS a z\nBF.INFO\nBF.DEBUG\nBF.SCANDUMP 0\nBF.SCANDUMP 1",
    ),
    (
        "BF.INSERT CAPACITY 2 TIGHTENING 0.3 ITEMS a b c",
        "BF.MADD d e f g h i j\nBF.MEXISTS a z\nBF.INFO\nBF.DEBUG",
    ),
    (
        "CF.RESERVE 4 EXPANSION 2\nCF.INSERT ITEMS a b c d e f",
        "CF.INSERT ITEMS g h i j k l m n\nCF.DEL a\nCF.COMPACT\nCF.COUNT b\nCF.INFO",
    ),
    (
        "CMS.INITBYDIM 3 3\nCMS.INCRBY a 5",
        "CMS.INCRBY a 1 b 2\nCMS.MERGE 1 k WEIGHTS 3\nCMS.QUERY a",
    ),
    (
        "CMS.INITBYDIM 3 3 CELL_SIZE 8\nCMS.INCRBY a 5000000000",
        "CMS.INCRBY a -1 b 2\nCMS.MERGE 1 k WEIGHTS 3\nCMS.QUERY a",
    ),
    (
        "TOPK.RESERVE 3 2 2 0.9\nTOPK.ADD a b a",
        "TOPK.INCRBY c 9 a-longer-name 20 e 30\nTOPK.COUNT a\nTOPK.LIST WITHCOUNT",
    ),
    (
        "TDIGEST.CREATE COMPRESSION 1\nTDIGEST.ADD 1 2 3 4 5 6 7 8 9 1 2 3 4 5 6 7",
        "TDIGEST.QUANTILE 0 0.3 1\nTDIGEST.ADD 1e308 -1e308 1 1 1 2 2 2 3 3 3 4\nTDIGEST.MERGE 1 k\nTDIGEST.CDF 2\nTDIGEST.REVRANK 3\n\
         TDIGEST.BYREVRANK 2\nTDIGEST.TRIMMED_MEAN 0.1 0.9",
    ),
];

fn bits() -> impl Strategy<Value = u64> {
    prop_oneof![
        (0..64u32).prop_map(|bit| 1 << bit),
        0..8u64,
        any::<u64>(),
        Just(u64::MAX)
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_payload_is_refused_or_works(session in 0..7usize, damages in prop::collection::vec((0..400usize, bits()), 1..4)) {
        let mut key = Key::after(SESSIONS[session].0);
        key.family = match session { 1 => Family::Valkey, _ => Family::Redis };
        damages.into_iter().for_each(|(place, bits)| damage(&mut key, place, bits));
        SESSIONS[session].1.split('\n').for_each(|line| drop(key.ask(line)));
        key.assert_reloads();
    }

    #[test]
    fn a_damaged_first_chunk_is_refused_or_works(is_bloom: bool, at in 0..130usize, bits: u8) {
        let (family, (build, uses)) = if is_bloom { ("BF", SESSIONS[0]) } else { ("CF", SESSIONS[2]) };
        let (kind, value) = Key::after(build).value.unwrap();
        let mut header = kind.chunks(&value).unwrap().header;
        let len = header.len();
        header[at % len] ^= bits;
        let (_, _, load) = COMMANDS.iter().find(|(name, ..)| *name == format!("{family}.LOADCHUNK")).unwrap();
        let mut key = Key::default();
        prop_assert_eq!(key.call(*load, &[b"1", &header]).is_ok(), key.value.is_some());
        uses.split('\n').for_each(|line| drop(key.ask(line)));
        key.assert_reloads();
    }

    #[test]
    fn no_request_panics(session in 0..7usize, lines in prop::collection::vec((0..COMMANDS.len(), prop::collection::vec(
        "0|1|2|3|-1|0\\.5|1e-320|1e308|inf|4294967296|9223372036854775807|ITEMS|EXPANSION|CAPACITY|WEIGHTS|COMPRESSION|x", 0..6)), 0..8)) {
        let lines = lines.iter().map(|(command, words)| format!("{} {}\n", COMMANDS[*command].0, words.join(" ")));
        let lines: String = lines.collect();
        requests(lines.as_bytes());
        requests(format!("V\n{}\n{lines}", SESSIONS[session].0).as_bytes());
    }

    /// A read without a lock may see words of different states.
    #[test]
    fn a_probe_ends_whatever_the_words_are(session in 0..4usize, at in 0..16usize, bits in bits()) {
        let mut key = Key::after(SESSIONS[session].0);
        let value = &mut key.value.as_mut().unwrap().1;
        let at = 8 * at % value.len();
        value[at..at + 8].copy_from_slice(&bits.to_le_bytes());
        ["BF.MEXISTS a z", "CF.MEXISTS a z", "CF.COUNT a", "CMS.QUERY a"].iter().for_each(|line| drop(key.ask(line)));
    }
}

/// The bitmaps are those of the crate bloomfilter 3.0, on which Valkey's module is built.
#[test]
fn valkeys_family_has_the_sizes_and_places_of_its_library() {
    const SEED: &str = "0123456789abcdefghijklmnopqrstuv";
    for (capacity, error, hashes, bitmap) in [
        (10, 0.01, 7, "a052800910004a0805420410"),
        (
            20,
            0.001,
            10,
            "a0028008102000a80100000c0440200010004001040004000012000100000a0800420010",
        ),
        (5, 0.04, 6, "59004ccb32"),
    ] {
        let mut key = Key::after(&format!(
            "BF.INSERT CAPACITY {capacity} ERROR {error} SEED {SEED}"
        ));
        key.call(
            crate::bloom::commands::madd,
            &[b"a", b"", b"a longer item of some bytes"],
        )
        .unwrap();
        let Some(Field::Text(found)) = key.fields().pop() else {
            panic!("the bitmap is the last field");
        };
        let hex = |bytes: &[u8]| {
            bytes
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<Vec<_>>()
                .concat()
        };
        let header = format!(
            "01{:02x}00000000000000{hashes:02x}000000{}",
            bitmap.len() / 2,
            hex(SEED.as_bytes())
        );
        assert_eq!(hex(&found), header + bitmap);
    }
}

/// The crates bloomfilter 3.0 and bincode 1.3 have made the data, from the fields that Valkey's module gives them.
#[test]
fn bf_load_makes_the_filter_that_its_items_make() {
    const DATA: &str = "01030000007b14ae47e17a843f333333333333d33f010200000000000000300000000000000001030000000000000008000000303132333435363738\
        396162636465666768696a6b6c6d6e6f70717273747576133459020000000000000002000000000000003700000000000000010a0000000000000009\
        000000303132333435363738396162636465666768696a6b6c6d6e6f707172737475764c64c004320d06940407030000000000000006000000000000\
        00";
    let byte = |at| u8::from_str_radix(&DATA[at..at + 2], 16).unwrap();
    let data: Vec<u8> = (0..DATA.len()).step_by(2).map(byte).collect();
    let (mut key, load) = (Key::default(), crate::bloom::commands::load);
    for at in 0..data.len() {
        assert!(key.call(load, &[&data[..at]]).is_err(), "{at} bytes");
        let (mut damaged, mut other) = (data.clone(), Key::default());
        damaged[at] ^= 0xff;
        _ = other.call(load, &[&damaged]);
        other.ask("BF.MADD a b c d");
        other.assert_reloads();
    }
    key.call(load, &[&data]).unwrap();
    let made = Key::after(
        "BF.INSERT CAPACITY 2 ERROR 0.01 TIGHTENING 0.3 EXPANSION 3 SEED 0123456789abcdefghijklmnopqrstuv ITEMS 0 1 2 3 4",
    );
    assert_eq!(key.value, made.value);
    assert!(key.ask("BF.LOAD x").contains("BUSYKEY"));
}

/// Drafts of Valkey's module have the same version number, but put the bitmap before the counts.
#[test]
fn valkeys_bitmap_in_another_place_is_refused() {
    for items in ["a", "a b c d e f g h"] {
        let fields = Key::after(&format!(
            "BF.INSERT CAPACITY 2 TIGHTENING 0.5 ITEMS {items}"
        ))
        .fields();
        assert!(Key::load(Kind::ValkeyBloom, fields.clone()).is_some());
        for at in 0..fields.len() - 1 {
            let mut moved = fields.clone();
            moved[at..].rotate_right(1);
            assert!(Key::load(Kind::ValkeyBloom, moved).is_none(), "{at}");
        }
    }
}

#[test]
fn valkeys_family_has_the_numbers_and_sizes_of_its_module() {
    let mut key = Key {
        value: None,
        family: Family::Valkey,
    };
    assert!(key.ask("BF.RESERVE nan 1").contains("range"));
    assert_eq!(key.ask("BF.RESERVE 0.01 +1 EXPANSION 02"), "+OK");
    assert_eq!(key.ask("BF.MADD a b"), "*2 :1 :1");
    assert_eq!(key.ask("BF.INFO SIZE"), ":501");
}

fn words(prefix: &str, numbers: std::ops::Range<usize>) -> String {
    numbers
        .map(|number| format!(" {prefix}{number}"))
        .collect::<Vec<_>>()
        .concat()
}

#[test]
fn a_filter_that_has_grown_has_all_its_items_and_few_others() {
    for (create, add, probe) in [
        ("BF.RESERVE 0.01 50", "BF.MADD", "BF.MEXISTS"),
        (
            "BF.INSERT CAPACITY 50 TIGHTENING 0.5",
            "BF.MADD",
            "BF.MEXISTS",
        ),
        ("CF.RESERVE 512", "CF.INSERT ITEMS", "CF.MEXISTS"),
    ] {
        let mut key = Key::after(&format!("{create}\n{add}{}", words("in", 0..1000)));
        assert!(
            !key.ask(&format!("{probe}{}", words("in", 0..1000)))
                .contains(":0"),
            "{create}"
        );
        let wrong = key
            .ask(&format!("{probe}{}", words("out", 0..1000)))
            .matches(":1")
            .count();
        assert!(wrong < 50, "{create}: {wrong}");
    }
}

/// This is how a replica goes on after a snapshot.
#[test]
fn a_loaded_sketch_changes_as_the_saved_one_does() {
    for (kind, create, add) in [
        (Kind::TopK, "TOPK.RESERVE 5 4 2 0.9", "TOPK.ADD"),
        (Kind::TDigest, "TDIGEST.CREATE COMPRESSION 5", "TDIGEST.ADD"),
    ] {
        let mut key = Key::after(create);
        for round in 0..20 {
            let mut loaded = Key::load(kind, key.fields()).unwrap();
            let line = format!("{add}{}", words(&"1".repeat(round % 11), 0..27));
            assert_eq!(loaded.ask(&line), key.ask(&line));
            assert_eq!(loaded.fields(), key.fields());
            assert_eq!(
                loaded.ask("TDIGEST.QUANTILE 0.3"),
                key.ask("TDIGEST.QUANTILE 0.3")
            );
        }
    }
}

#[test]
fn top_k_finds_frequent_items_among_noise_and_reuses_the_room_of_names() {
    let mut key = Key::after("TOPK.RESERVE 8 50 4 0.9");
    for round in 0..200 {
        key.ask(&format!(
            "TOPK.ADD{} a a a b b c",
            words("noise", 20 * round..20 * round + 20)
        ));
    }
    assert!(key.ask("TOPK.LIST").starts_with("*8 $1 a $1 b $1 c "));
    assert!(key.value.unwrap().1.len() < 48 + 8 * 200 + 8 * (16 + 2 * 16) + 8);
}

#[test]
fn a_t_digest_estimates_quantiles_closely() {
    let mut key = Key::after("TDIGEST.CREATE");
    let values: Vec<String> = (0..10_000)
        .map(|number| (number * 7919 % 10_000).to_string())
        .collect();
    values
        .chunks(100)
        .for_each(|some| drop(key.ask(&format!("TDIGEST.ADD {}", some.join(" ")))));
    for (quantile, error) in [(0.001, 2.0), (0.5, 50.0), (0.99, 10.0)] {
        let reply = key.ask(&format!("TDIGEST.QUANTILE {quantile}"));
        let found: f64 = reply.rsplit(' ').next().unwrap().parse().unwrap();
        assert!(
            (found - 10_000.0 * quantile).abs() <= error,
            "{quantile}: {found}"
        );
    }
}

#[test]
fn a_sketch_takes_no_room_for_cells_that_its_payload_lacks() {
    let header = [1 << 20, 1, 0].map(crate::Field::Number);
    let fields = header.into_iter().chain([crate::Field::Text(vec![0; 4])]);
    let (loaded, value) = Key::try_load(crate::Kind::CountMin, fields.collect());
    assert_eq!((loaded, value.len()), (false, 0));
}
