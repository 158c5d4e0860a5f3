use super::fuzzing::{self, Memory};
use super::{Lookup, Suggestion};
use proptest::prelude::*;

proptest! {
    #[test]
    fn a_lookup_equals_a_scan(
        writes in prop::collection::vec("[+]{1}[abcAßé]{0,5} -?[0-4]( INCR)?( PAYLOAD p)?|-[abc]{1,2}", 0..60),
        lookups in prop::collection::vec("[?][abcdsÉ]{0,4}( FUZZY)?( MAX [1-9])?( TRIM)?", 1..20),
    ) {
        fuzzing::requests([writes, lookups].concat().join("\n").as_bytes());
    }
}

#[test]
fn a_lookup_reads_a_small_part_of_a_large_dictionary() {
    let mut memory = Memory::default();
    for number in 0..20_000 {
        let text = format!("{number:05} street");
        let suggestion = Suggestion {
            text: text.as_bytes(),
            score: 1e6 / (1 + number * 7919 % 20_000) as f32,
            payload: b"",
        };
        memory.apply(memory.dictionary().store(suggestion));
    }
    for line in ["", "1", "123", "12345", "1 FUZZY", "1x34 FUZZY", "x"] {
        memory.reads.set(0);
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let found = Lookup::parse(&words).unwrap().best(memory.dictionary());
        assert_eq!(found.is_empty(), line == "x");
        assert!(memory.reads.get() < 1000, "{line}: {:?}", memory.reads);
    }
}
