//! The regular expressions of filters. The automaton is driven from here, so that the command's budget can stop a search.

use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::syntax;

/// The limit for the text of a pattern, and for its compiled form.
const PATTERN_BYTES_MAX: usize = 128 << 10;
/// The memory of the parser for each byte of a pattern, at worst.
const PARSER_BYTES: usize = 400;
/// The bytes of text between two checkpoints.
const STEP_BYTES: usize = 256;

const NEVER_GIVES_UP: &str = "the automaton may clear its cache any number of times";

pub(super) struct Pattern {
    automaton: DFA,
    cache: Cache,
}

impl Pattern {
    /// Returns `None` if the pattern is invalid or too large.
    pub fn compile(text: &[u8]) -> Option<Pattern> {
        if text.len() > PATTERN_BYTES_MAX {
            return None;
        }
        eagle_budget::need(PARSER_BYTES * text.len());
        let text = str::from_utf8(text).ok()?;
        let build = |is_unicode| {
            let compiler = thompson::Config::new()
                .utf8(false)
                .which_captures(WhichCaptures::None)
                .nfa_size_limit(Some(PATTERN_BYTES_MAX));
            DFA::builder()
                .syntax(syntax::Config::new().utf8(false).unicode(is_unicode))
                .thompson(compiler)
                .build(text)
                .ok()
        };
        // This build has no Unicode tables, so classes such as `\w` and `(?i)` fall back to ASCII.
        let automaton = build(true).or_else(|| build(false))?;
        let cache = automaton.create_cache();
        Some(Pattern { automaton, cache })
    }

    pub fn is_match(&mut self, text: &[u8]) -> bool {
        let Pattern { automaton, cache } = self;
        let mut state = automaton
            .start_state_forward(cache, &Input::new(text))
            .expect(NEVER_GIVES_UP);
        for part in text.chunks(STEP_BYTES) {
            eagle_budget::spend(part.len());
            for byte in part {
                state = automaton
                    .next_state(cache, state, *byte)
                    .expect(NEVER_GIVES_UP);
                if state.is_match() || state.is_dead() {
                    return state.is_match();
                }
            }
        }
        automaton
            .next_eoi_state(cache, state)
            .expect(NEVER_GIVES_UP)
            .is_match()
    }
}
