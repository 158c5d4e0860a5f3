//! The steps that close a sequence, and the sequence that closes a run.

use super::coverage::{command_of, upper_words};
use super::pools::{DATABASES, KEYS};
use super::{AUDITOR, Compare, Generator, Step};

impl Generator {
    /// A sequence with one step for each of these commands, picked from ordinary sequences. It lacks a command that
    /// is never generated.
    pub fn sequence_of(&mut self, mut names: Vec<String>) -> Vec<Step> {
        const SEARCHED_SEQUENCES: usize = 500;
        const SEARCHED_STEPS: usize = 400;
        let mut steps = Vec::new();
        for _ in 0..SEARCHED_SEQUENCES {
            if names.is_empty() {
                break;
            }
            self.theme.clear();
            for step in self.sequence(SEARCHED_STEPS) {
                let command = command_of(&self.documented, &upper_words(&step));
                let at =
                    command.and_then(|command| names.iter().position(|name| *name == command.name));
                // A key that expires needs the step after it.
                if let Some(at) = at.filter(|_| !step.expires) {
                    names.swap_remove(at);
                    steps.push(Step::of(step.connection, step.args, step.compare));
                }
            }
        }
        steps.extend(audit());
        steps
    }
}

/// The final questions of a sequence: a digest of the whole keyspace, and properties of each key that the digest does
/// not cover.
pub(super) fn audit() -> Vec<Step> {
    let ask = |words: &[&str], compare| Step::new(AUDITOR, words, compare);
    let mut steps = vec![ask(&["DEBUG", "DIGEST"], Compare::Exact)];
    for db in DATABASES {
        steps.push(ask(&["SELECT", db], Compare::Exact));
        let mut words = vec!["DEBUG", "DIGEST-VALUE"];
        words.extend(KEYS);
        steps.push(ask(&words, Compare::Exact));
        steps.push(ask(&["KEYS", "*"], Compare::Unordered));
        for &key in KEYS {
            steps.push(ask(&["OBJECT", "ENCODING", key], Compare::Exact));
            steps.push(ask(&["PTTL", key], Compare::Time(2000)));
        }
    }
    steps
}
