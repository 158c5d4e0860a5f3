//! Series beside plain models.

use crate::aggregate::AGGREGATORS;
use crate::chunk::repack;
use crate::files::{self, Field};
use crate::fuzzing::{Loading, Memory, requests};
use crate::options::{any_value, sample_value};
use crate::{Keys, Sample, Series, reply};
use eagle_core::resp::{Protocol, Writer};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeMap;

/// The integers, strings and doubles of a reply, as numbers.
fn numbers(out: &Writer) -> Vec<f64> {
    let lines = str::from_utf8(out.as_bytes()).unwrap().lines();
    lines
        .filter_map(|line| line.strip_prefix([':', '+', ','])?.parse().ok())
        .collect()
}

fn ask(keys: &mut Memory, line: &str) -> Vec<f64> {
    numbers(&keys.run(line.as_bytes()).expect(line))
}

fn value() -> impl Strategy<Value = f64> {
    prop_oneof![1 => any::<f64>(), 9 => (-99_999..99_999, 0..8).prop_map(|(whole, places)| f64::from(whole) / 10f64.powi(places))]
}

/// A request with extreme numbers in the places of `#`, and aggregators in those of `?`.
fn extreme_request() -> impl Strategy<Value = String> {
    const FORMS: &[&str] = &[
        "add k # #",
        "madd k # # k # nan t # #",
        "incrby k # TIMESTAMP #",
        "del k # #",
        "alter k RETENTION # IGNORE # #",
        "createrule k t AGGREGATION ? # #",
        "deleterule k t",
        "info k DEBUG",
        "get t LATEST",
        "damage k % #",
        "damage t % #",
        "range k # # COUNT 9 ALIGN # AGGREGATION ?,twa # BUCKETTIMESTAMP + EMPTY",
        "revrange t # + LATEST COUNT 9 ALIGN # AGGREGATION ? # EMPTY",
        "mrevrange - # AGGREGATION ? # FILTER a=(b,#) GROUPBY a REDUCE ?",
    ];
    const NUMBERS: &[&str] = &[
        "0",
        "1",
        "2",
        "7",
        "-1",
        "1.7e308",
        "4611686018427387904",
        "9223372036854775806",
        "9223372036854775807",
    ];
    (
        select(FORMS),
        vec(select(NUMBERS), 5),
        select(&AGGREGATORS[..]),
        0..60u8,
    )
        .prop_map(|(form, numbers, (_, name), index)| {
            let form = form.replace('?', name).replace('%', &index.to_string());
            numbers
                .iter()
                .fold(form, |line, number| line.replacen('#', number, 1))
        })
}

proptest! {
    #[test]
    fn short_values_are_read_as_all_others(word in "-?[0-9]{0,9}[.]{0,2}[0-9]{0,9}") {
        let [found, due] = [sample_value, any_value].map(|parse| parse(word.as_bytes()).map(f64::to_bits));
        assert_eq!(found, due);
    }

    #[test]
    fn chunks_and_replies_keep_every_bit(steps in vec((any::<u64>(), 8..64u32, value()), 1..60), size in 48..400u32) {
        let (mut time, mut samples) = (0u64, Vec::new());
        for (step, shift, value) in steps {
            time += 1 + (step >> shift);
            samples.push(Sample { time, value });
            for protocol in [Protocol::Resp2, Protocol::Resp3] {
                let mut out = Writer::new(protocol);
                reply::row(&mut out, time, &[value]);
                assert!(out.as_bytes().starts_with(format!("*2\r\n:{time}\r\n").as_bytes()));
                assert_eq!(numbers(&out)[1].to_bits(), value.to_bits());
            }
        }
        let (chunks, bits) = (repack(&samples, size), |sample: Sample| (sample.time, sample.value.to_bits()));
        assert!(chunks.iter().flat_map(|chunk| chunk.samples()).map(bits).eq(samples.into_iter().map(bits)));
    }

    #[test]
    fn a_series_is_a_sorted_map(steps in vec((0..9u8, 0..40u64, value()), 1..80)) {
        let (mut keys, mut model, mut retention) = (Memory::default(), BTreeMap::<u64, f64>::new(), 0);
        ask(&mut keys, "create k");
        for (index, (kind, number, value)) in steps.into_iter().enumerate() {
            let (time, before) = (2 * index as u64 + number, model.len());
            if kind == 0 {
                model.retain(|at, _| !(time..=time + 9).contains(at));
                assert_eq!(ask(&mut keys, &format!("del k {time} {}", time + 9)), [(before - model.len()) as f64]);
            } else if kind == 1 {
                retention = number / 10 * 30;
                ask(&mut keys, &format!("alter k RETENTION {retention}"));
            } else {
                model.insert(time, value);
                ask(&mut keys, &format!("madd k {time} {value:?}"));
            }
            let last = model.keys().next_back().copied().unwrap_or(0);
            model.retain(|at, _| retention == 0 || at + retention >= last);
        }
        keys.reload();
        let row = |(time, value): (&u64, &f64)| [*time as f64, *value];
        assert_eq!(ask(&mut keys, "range k - +"), Vec::from_iter(model.iter().flat_map(row)));
        assert_eq!(ask(&mut keys, "revrange k 30 90"), Vec::from_iter(model.range(30..=90).rev().flat_map(row)));
        assert_eq!(ask(&mut keys, "info k")[0], model.len() as f64);
    }

    #[test]
    fn a_target_has_the_aggregation_of_its_source(
        (_, name) in select(&AGGREGATORS[..]), alignment in 0..20, steps in vec((0..9u8, 0..30usize, 0..50usize), 1..40),
    ) {
        let mut keys = Memory::default();
        for line in ["create k", "create t", &format!("createrule k t AGGREGATION {name} 10 {alignment}")] {
            ask(&mut keys, line);
        }
        for (index, (kind, offset, value)) in steps.into_iter().enumerate() {
            let time = 3 * index + offset;
            match kind {
                0 => keys.reload(),
                // A late sample does not correct the curve in the neighbouring buckets.
                _ if name == "twa" => drop(ask(&mut keys, &format!("add k {} {value}", 3 * index))),
                1 => drop(ask(&mut keys, &format!("del k {} {}", time.saturating_sub(value), time))),
                2 => drop(ask(&mut keys, &format!("add k {time} nan"))),
                _ => drop(ask(&mut keys, &format!("add k {time} {value}"))),
            }
        }
        let due = ask(&mut keys, &format!("range k - + ALIGN {alignment} AGGREGATION {name} 10"));
        assert_eq!(ask(&mut keys, "range t - + LATEST"), due);
    }

    #[test]
    fn extreme_numbers_and_damaged_fields_do_no_harm(lines in vec(extreme_request(), 1..50)) {
        requests(format!("create k LABELS a b\ncreate t UNCOMPRESSED LABELS a b\n{}", lines.join("\n")).as_bytes());
    }
}

#[test]
fn decimals_are_small_and_expired_chunks_are_freed() {
    let mut keys = Memory::default();
    ask(&mut keys, "create k CHUNK_SIZE 4096 RETENTION 2000");
    for time in 0..8000 {
        ask(
            &mut keys,
            &format!("add k {time} 2{}.{:02}", time % 3, time * 37 % 100),
        );
    }
    assert!(keys.memory_usage(b"k") < 3 * 2000);
}

#[test]
fn empty_buckets_have_a_limit() {
    let mut keys = Memory::default();
    ask(&mut keys, "add k 0 1");
    ask(&mut keys, "add k 9000000000000 1");
    assert!(keys.run(b"range k - + AGGREGATION sum 1 EMPTY").is_err());
    assert_eq!(
        ask(&mut keys, "range k - + COUNT 2 AGGREGATION sum 1 EMPTY"),
        [0.0, 1.0, 1.0, 0.0]
    );
}

/// Each rule has the samples 3 and 5 in its open bucket.
#[test]
fn older_formats_keep_their_open_buckets() {
    for version in 2..=files::VERSION {
        let only = |versions: std::ops::Range<u16>, text| {
            if versions.contains(&version) {
                text
            } else {
                ""
            }
        };
        for (aggregator, state, due) in [
            (1, format!("5.0 3.0 {}", only(0..6, "x")), 3.0),
            (3, format!("8.0 {}", only(3..7, "0")), 8.0),
            (4, format!("8.0 2.0 {}", only(4..10, "0")), 4.0),
            (5, format!("2.0 {}", only(3..7, "0")), 2.0),
            (6, format!("3.0 {}", only(3..10, "0")), 3.0),
            (12, "8.0 34.0 2".to_owned(), 2.0),
        ] {
            let (policy, ignore) = (only(3..10, "2"), only(8..10, "0 0.0"));
            let (alignment, has_samples) = (only(6..10, "0"), only(9..10, "1"));
            let text = format!(
                "k 0 4096 1 0 0.0 0 {policy} 0 {ignore} 0 1 t 100 {alignment} {aggregator} 100 {has_samples} {state} 0"
            );
            let fields = text
                .split_whitespace()
                .map(|word| match (word.parse(), word.parse()) {
                    (Ok(number), _) => Field::Number(number),
                    (_, Ok(number)) => Field::Double(number),
                    _ => Field::Text(word.into()),
                });
            let mut loading = Loading(Vec::from_iter(fields).into_iter(), BTreeMap::new());
            files::load(&mut loading, version).expect(&text);
            let result = Series::new(&&loading.1).head.rules[0].state.result();
            assert_eq!(
                (result, loading.0.len()),
                (Some(due), 0),
                "{version}: {text}"
            );
        }
    }
}
