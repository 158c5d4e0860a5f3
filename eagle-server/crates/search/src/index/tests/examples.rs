//! Limits, growth and the stored form.

use super::{count, hits, query, settle};
use crate::document::Document;
use crate::index::{Change, Index, Scope, Wanted};
use crate::query::{Node, Options, Pattern, Query};
use crate::{Deadline, examples};
use std::time::{Duration, Instant};

fn document(index: &Index, number: usize) -> Document {
    let document = examples::hash(index.schema(), format!("t=all word{number}"))
        .unwrap()
        .unwrap();
    Document {
        key: number.to_string().into(),
        ..document
    }
}

fn add(index: &mut Index, numbers: std::ops::Range<usize>) {
    index.apply(
        numbers
            .map(|number| Change::Put(document(index, number)))
            .collect(),
    );
}

fn filled(count: usize) -> Index {
    let mut index = Index::new(examples::schema("i SCHEMA t TEXT NOSTEM").into());
    add(&mut index, 0..count);
    index.seal();
    index
}

fn parse(index: &Index, text: &str) -> Query {
    Query::parse(text.as_bytes(), index.schema(), &Options::default()).unwrap()
}

#[test]
fn patterns_expand_to_all_their_terms() {
    let index = filled(1024);
    for (text, expected) in [
        ("all", 1024),
        ("wo*", 1024),
        ("*rd1*", 135),
        ("%%%word%%%", 1000),
    ] {
        assert_eq!(
            count(&index, &parse(&index, text), &Scope::default()),
            Ok(expected),
            "{text}"
        );
    }
}

#[test]
fn fuzzy_terms_skip_no_match() {
    let mut words = vec![String::new()];
    for at in 0..156 {
        words.extend(["b", "c", "x", "é", "ü"].map(|letter| format!("{}{letter}", words[at])));
    }
    let mut index = filled(0);
    let put = |word: &String| {
        let document = examples::hash(index.schema(), format!("t={word}"))
            .unwrap()
            .unwrap();
        Change::Put(Document {
            key: word.clone().into(),
            ..document
        })
    };
    index.apply(words.iter().map(put).collect());
    for (word, distance) in words.iter().step_by(29).zip([1, 1, 2].into_iter().cycle()) {
        let pattern = Pattern::Fuzzy(word.clone().into(), distance);
        let expected = words[1..]
            .iter()
            .filter(|word| pattern.matches(word.as_bytes()))
            .count();
        assert_eq!(
            count(
                &index,
                &query(Node::Text {
                    fields: !0,
                    pattern
                }),
                &Scope::default()
            ),
            Ok(expected as u64),
            "{word}"
        );
    }
}

#[test]
fn a_query_that_needs_too_much_memory_fails() {
    let index = filled(2000);
    let wide = query(Node::Or(vec![parse(&index, "wo*").root; 1000]));
    assert!(
        count(&index, &wide, &Scope::default())
            .unwrap_err()
            .contains("more than 256 MB")
    );
}

#[test]
fn a_deadline_that_passes_during_a_query_is_an_error() {
    let index = filled(8192);
    let deadline = Deadline(Some(Instant::now() + Duration::from_millis(20)));
    let outlast = |_: &[u8]| {
        while deadline.check().is_ok() {
            std::thread::yield_now();
        }
        true
    };
    let scope = Scope {
        deadline,
        may_read: Some(&outlast),
        ..Scope::default()
    };
    assert_eq!(
        count(&index, &parse(&index, "all"), &scope),
        Err("Timeout limit was reached".into())
    );
}

#[test]
fn the_last_change_of_a_key_in_a_batch_counts() {
    let mut index = filled(1);
    let put = |number| Change::Put(document(&index, number));
    index.apply(vec![
        put(1),
        put(2),
        put(3),
        put(1),
        Change::Remove(b"0".into()),
        put(0),
        Change::Remove(b"3".into()),
    ]);
    let found = hits(
        &index,
        &query(Node::All),
        &Scope::default(),
        &Wanted::default(),
    );
    assert_eq!(
        Vec::from_iter(found.iter().map(|hit| hit.key())),
        [b"0", b"2", b"1"]
    );
}

#[test]
fn segments_stay_few_and_are_seldom_copied() {
    let (mut index, mut written) = (filled(0), 0);
    for number in 0..500 {
        add(&mut index, number..number + 1);
        assert!(index.stats().segments <= 16);
    }
    for batch in 1..30 {
        add(&mut index, batch * 500..(batch + 1) * 500);
        written += settle(&mut index, false) as u64;
        assert!(index.stats().segments <= 16);
    }
    assert!(written <= 4 * index.stats().total_bytes);
    settle(&mut index, true);
    assert!(index.stats().segments <= 3);
    index.remove_slots(&[0].into_iter().collect());
    assert!(index.parts().is_empty());
}

#[test]
fn a_seal_does_not_store_earlier_changes_of_expiries_again() {
    let mut index = filled(4000);
    let mut expire = |count, expiry| {
        let before = index.parts();
        index.apply(
            (0..count)
                .map(|number| {
                    Change::Put(Document {
                        expiry: Some(expiry),
                        ..document(&index, number)
                    })
                })
                .collect(),
        );
        index.seal();
        index
            .parts()
            .iter()
            .filter(|part| !before.contains(part))
            .map(|(_, bytes)| bytes.len())
            .sum::<usize>()
    };
    expire(4000, 5);
    assert!(expire(3, 6) < 1000);
    assert_eq!(expire(3, 6), 0);
    let found = [5, 6, 7].map(|now_ms| {
        count(
            &index,
            &query(Node::All),
            &Scope {
                now_ms,
                ..Scope::default()
            },
        )
        .unwrap()
    });
    assert_eq!(found, [4000, 3, 0]);
}

#[test]
fn a_merge_reserves_its_inputs_and_is_installed_once() {
    let mut index = filled(10);
    add(&mut index, 10..20);
    index.seal();
    let (earlier, merge) = (
        index.clone(),
        index.plan_merge(true, true, usize::MAX).unwrap(),
    );
    assert!(earlier.plan_merge(true, false, usize::MAX).is_none());
    assert!(merge.run(1, &|| false).is_none());
    assert!(settle(&mut index, true) > 0);
    let parts = index.parts();
    index.install(
        earlier
            .plan_merge(true, false, usize::MAX)
            .unwrap()
            .run(1, &|| true)
            .unwrap(),
    );
    assert_eq!(index.parts(), parts);
}

#[test]
fn a_damaged_manifest_or_a_missing_part_is_refused() {
    let index = filled(10);
    let is_refused =
        |manifest: &[u8], parts| Index::open(index.schema().clone(), manifest, parts).is_err();
    for at in 0..index.manifest().len() {
        let mut manifest = index.manifest();
        manifest[at] ^= 1;
        assert!(is_refused(&manifest, index.parts()) && is_refused(&manifest[..at], index.parts()));
    }
    for at in 0..index.parts().len() {
        let mut parts = index.parts();
        parts[at].1.truncate(100);
        assert!(is_refused(&index.manifest(), parts.clone()));
        parts.remove(at);
        assert!(is_refused(&index.manifest(), parts));
    }
}

/// If this fails, raise the version in the manifest's header and update `FORMAT.md`.
#[test]
fn the_stored_bytes_are_unchanged() {
    let mut index = Index::new(examples::every_type().into());
    index.context.seed = 1;
    let put = |number: u64, expiry| {
        let text = format!("t=running dogs {number}&u=dogs&c=A,b{number}&n={number}&p=1,2&v=ab");
        let document = examples::hash(&examples::every_type(), text)
            .unwrap()
            .unwrap();
        Change::Put(Document {
            key: number.to_string().into(),
            expiry,
            ..document
        })
    };
    index.apply((0..130).map(|number| put(number, None)).collect());
    index.apply(vec![
        put(1, Some(9)),
        Change::Failed {
            key: b"2".into(),
            error: "bad".into(),
        },
    ]);
    index.seal();
    // The line of the tables changes with the compiler's version of Unicode.
    let tables = crate::text::tables(index.schema());
    let mut bytes = index.manifest().split_off(tables.len());
    bytes.extend(index.parts().into_iter().flat_map(|(_, part)| part));
    assert_eq!(xxhash_rust::xxh3::xxh3_64(&bytes), 16368741135879915530);
}
