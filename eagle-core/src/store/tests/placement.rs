//! Where new blocks are placed, which decides how many pages of the file a write changes.

use std::collections::HashSet;

use super::super::{StringForm, Ttl};
use super::Fixture;
use super::defrag::{defrag, settle};

const KEYS: u64 = 16_000;
const ROUND: u64 = 1000;
/// With its key and header a value takes a block of 224 bytes.
const VALUE: [u8; 200] = [b'v'; 200];
const BLOCK_BYTES: u64 = 224;

/// Sets a key. Returns the number of the page of memory in which it now begins.
fn set(f: &mut Fixture, number: u64) -> usize {
    let key = format!("{{k}}{number:013}").into_bytes();
    f.one(&key, |view| {
        view.set_string(0, &key, &VALUE, StringForm::Auto, Ttl::Clear)
    })
    .unwrap();
    f.free().find(0, &key).unwrap().key().as_ptr().addr() / 4096
}

/// Overwrites random keys, two for each that there is. Returns the bytes of changed pages for each byte of the second half's blocks.
fn cost(f: &mut Fixture, random: &mut u64) -> f64 {
    let mut pages = 0;
    for round in 0..2 * KEYS / ROUND {
        let mut changed = HashSet::new();
        for _ in 0..ROUND {
            *random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            changed.insert(set(f, (*random >> 33) % KEYS));
        }
        settle(f);
        if round >= KEYS / ROUND {
            pages += changed.len();
        }
    }
    pages as f64 * 4096.0 / (KEYS * BLOCK_BYTES) as f64
}

#[test]
fn room_is_spent_within_its_limit_to_keep_new_blocks_together() {
    let (mut f, mut random) = (Fixture::new(), 1);
    for number in 0..KEYS {
        set(&mut f, number);
    }
    let used = f.keyspace.usage().used;
    let scattered = cost(&mut f, &mut random);
    let compact = f.keyspace.usage().pages;
    assert!(scattered > 4.0, "{scattered}");

    f.keyspace.place_together(compact + used / 8);
    let limited = cost(&mut f, &mut random);
    assert!(limited < scattered, "{limited}");
    assert!(f.keyspace.usage().pages <= compact + used / 8 + (256 << 10));

    f.keyspace.place_together(u64::MAX);
    let together = cost(&mut f, &mut random);
    assert!(together < 2.3, "{together}");
    assert!(f.keyspace.usage().pages < compact + used / 2);
    assert!(f.keyspace.spare_bytes() > used / 8);

    // A defragmentation fills the gaps all the same.
    assert!(defrag(&mut f) > 0);
    settle(&mut f);
    assert!(f.keyspace.usage().pages <= compact);
    f.check();
}
