//! The entry point of the fuzz target, which a property test also calls.

use super::{Addition, Dictionary, Edits, Lookup, Records};
use crate::fuzzing::check_error;
use std::cell::Cell;
use std::collections::BTreeMap;

/// Records in memory, which count how many are read.
#[derive(Default)]
pub(super) struct Memory {
    records: BTreeMap<Vec<u8>, Vec<u8>>,
    pub reads: Cell<usize>,
}

impl Records for Memory {
    fn count(&self) -> u64 {
        self.records.len() as u64
    }

    fn starting_at<'s>(
        &'s self,
        name: &[u8],
    ) -> Box<dyn Iterator<Item = (&'s [u8], &'s [u8])> + 's> {
        Box::new(self.records.range(name.to_vec()..).map(|(name, value)| {
            self.reads.set(self.reads.get() + 1);
            (&name[..], &value[..])
        }))
    }
}

impl Memory {
    pub fn dictionary(&self) -> Dictionary<'_> {
        Dictionary(Some(self))
    }

    pub fn apply(&mut self, edits: Edits) {
        for (name, value) in edits {
            match value {
                Some(value) => self.records.insert(name, value),
                None => self.records.remove(&name),
            };
        }
    }
}

/// Each line is `+`, `-` or `?`, and the arguments of FT.SUGADD, FT.SUGDEL or FT.SUGGET. A lookup must equal a scan of all texts.
pub fn requests(input: &[u8]) {
    let mut memory = Memory::default();
    for line in input.split(|byte| *byte == b'\n') {
        let Some((verb, rest)) = line.split_first() else {
            continue;
        };
        let words = Vec::from_iter(rest.split(|byte| *byte == b' '));
        let dictionary = memory.dictionary();
        let edits = match verb {
            b'+' => Addition::parse(&words).map(|addition| addition.edits(dictionary)),
            b'-' => Ok(dictionary.remove(words[0])),
            _ => Lookup::parse(&words).map(|lookup| {
                check(&lookup, dictionary);
                Vec::new()
            }),
        };
        match edits {
            Ok(edits) => memory.apply(edits),
            Err(error) => check_error(&error),
        }
    }
}

fn check(lookup: &Lookup, dictionary: Dictionary<'_>) {
    let all = Vec::from_iter(
        dictionary
            .starting_at(b"")
            .map(|(_, suggestion)| suggestion),
    );
    assert_eq!(all.len() as u64, dictionary.count());
    assert_eq!(all.len(), dictionary.by_score().count());
    let scored = all
        .iter()
        .filter_map(|one| Some((one.text, lookup.score(one.text, one.score)?)));
    let mut due = Vec::from_iter(scored);
    due.sort_by(|one, other| other.1.total_cmp(&one.1).then(one.0.cmp(other.0)));
    due.truncate(lookup.count);
    assert_eq!(lookup.best(dictionary), due);
    lookup.reply(dictionary);
}
