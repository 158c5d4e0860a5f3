//! How a known difference is described and recognised. `known.rs` has the rules themselves.
//!
//! Requests and replies are matched as whole texts, by patterns in which `*` stands for any text:
//!
//! - A request is its words in lower case, with spaces between them. A script is also each command that it runs.
//! - A reply is written as [`Reply`] prints it: `+OK`, `-ERR text`, `:1`, `"bulk"`, `[a, b]`. Every nil is `nil`. An error
//!   loses the position that a script has added.

use super::run::Step;
use super::{Compare, Reference, payloads, script};
use crate::{Client, Reply};

/// No pattern needs more of a request's word, which may be very long.
const WORD_BYTES_MAX: usize = 40;

/// How often an example with `<n>` is repeated.
const EXAMPLE_ROUNDS: usize = 8;

/// Where the servers differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// In the reply to the request, or in an element of that reply.
    Reply,
    /// In the data after the request. The replies are equal.
    Data,
    /// In the later reply to a request that has blocked. A client that is still blocked has `+waits`.
    Served,
    /// In messages and invalidations. Each side is the array of those that only this server has sent.
    Told,
}

/// What else may differ afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Nothing, so the sequence goes on.
    None,
    /// The state of the servers, so the sequence runs again without the request. Such requests are not generated inside
    /// scripts of several commands, which may hide their replies.
    State,
    /// The same, but the request is an ordinary one that seldom differs. So it is generated in all scripts.
    StateSeldom,
}

/// A difference between EagleDB and some references.
#[derive(Debug)]
pub(super) struct Known {
    pub name: &'static str,
    pub references: &'static [Reference],
    pub part: Part,
    /// Patterns, of which one must match the request, one EagleDB's reply, and one the reference's.
    pub requests: &'static [&'static str],
    pub ours: &'static [&'static str],
    pub theirs: &'static [&'static str],
    /// A further condition, which patterns cannot express.
    pub condition: fn(&mut Case<'_>) -> bool,
    pub effect: Effect,
    /// Steps that show the difference, with ` ; ` between them. `3> ` before a step names its connection. Single quotes
    /// join words. `SCRIPT:` runs the rest of the step in a script, and `0x:` begins the body of a payload in hexadecimal.
    /// An example that depends on chance is repeated, with the number of the round in place of `<n>`.
    pub example: &'static str,
}

/// What a rule is asked about.
pub(super) struct Case<'c> {
    pub request: &'c Step,
    /// All steps so far.
    pub before: &'c [Step],
    /// The last steps, which may have served a blocked client or caused a message.
    pub recent: &'c [Step],
    pub ours: &'c Reply,
    pub theirs: &'c Reply,
    /// The auditor's connection to the reference. Only a rule with an effect may change anything through it.
    pub reference: &'c mut Client,
}

impl Known {
    pub(super) fn is_for(&self, reference: Reference) -> bool {
        self.references.contains(&reference)
    }

    /// Whether the rule names this request and both replies.
    pub(super) fn explains(&self, case: &mut Case<'_>) -> bool {
        let args = &case.request.args;
        let is_in_script = || {
            script::embedded(args)
                .iter()
                .any(|args| self.is_about(args))
        };
        (self.is_about(args) || case.request.is_script() && is_in_script())
            && is_among(self.ours, &text(case.ours))
            && is_among(self.theirs, &text(case.theirs))
            && (self.condition)(case)
    }

    /// Whether a script of several commands must not have this one.
    pub(super) fn avoids_in_scripts(&self, args: &[Vec<u8>]) -> bool {
        self.effect == Effect::State && self.is_about(args)
    }

    fn is_about(&self, args: &[Vec<u8>]) -> bool {
        // Most steps are ruled out by their first letter, without building their text.
        let letter = args
            .first()
            .and_then(|name| name.first())
            .map(u8::to_ascii_lowercase);
        let may_match =
            |pattern: &&str| pattern.starts_with('*') || pattern.bytes().next() == letter;
        if !self.requests.iter().any(may_match) {
            return false;
        }
        let words = args
            .iter()
            .map(|word| &word[..word.len().min(WORD_BYTES_MAX)]);
        let line = words.collect::<Vec<_>>().join(&b' ').to_ascii_lowercase();
        is_among(self.requests, &String::from_utf8_lossy(&line))
    }

    /// The steps of the example.
    pub(super) fn example_steps(&self) -> Vec<Step> {
        let rounds = if self.example.contains("<n>") {
            EXAMPLE_ROUNDS
        } else {
            1
        };
        let texts: Vec<String> = (0..rounds)
            .map(|round| self.example.replace("<n>", &round.to_string()))
            .collect();
        texts.join(" ; ").split(" ; ").map(example_step).collect()
    }
}

fn example_step(line: &str) -> Step {
    let numbered = line
        .split_once("> ")
        .and_then(|(number, rest)| Some((number.parse().ok()?, rest)));
    let (connection, line) = numbered.unwrap_or((0, line));
    let line = line.replace("SCRIPT:", "EVAL 'return redis.call(unpack(ARGV))' 0");
    let mut args: Vec<Vec<u8>> = Vec::new();
    for (index, piece) in line.split('\'').enumerate() {
        match index % 2 {
            0 => args.extend(piece.split_whitespace().map(example_word)),
            _ => args.push(piece.into()),
        }
    }
    // The reply of HELLO names the server.
    let compare = if line.starts_with("HELLO") {
        Compare::Shape
    } else {
        Compare::Exact
    };
    Step::of(connection, args, compare)
}

fn example_word(word: &str) -> Vec<u8> {
    let Some(digits) = word.strip_prefix("0x:") else {
        return word.into();
    };
    payloads::sealed(hex::decode(digits).expect("hexadecimal digits"))
}

/// A reply as patterns see it.
fn text(reply: &Reply) -> String {
    if reply.is_nil() {
        return "nil".to_owned();
    }
    let mut text = format!("{reply:?}").replace("\\'", "'");
    if reply.error().is_some()
        && text.contains(" on @user_")
        && let Some(at) = text.rfind(" script: ")
    {
        text.truncate(at);
    }
    text
}

fn is_among(patterns: &[&str], text: &str) -> bool {
    patterns.iter().any(|pattern| is_match(pattern, text))
}

/// Whether the whole text matches the pattern.
fn is_match(pattern: &str, text: &str) -> bool {
    let mut pieces = pattern.split('*');
    let Some(rest) = pieces.next().and_then(|first| text.strip_prefix(first)) else {
        return false;
    };
    let Some(last) = pieces.next_back() else {
        return rest.is_empty();
    };
    let rest = pieces.try_fold(rest, |rest, piece| Some(rest.split_once(piece)?.1));
    rest.is_some_and(|rest| rest.ends_with(last))
}

#[cfg(test)]
mod tests {
    use super::super::known::KNOWN;
    use super::*;

    #[test]
    fn a_pattern_matches_the_whole_text() {
        assert!(is_match("+OK", "+OK") && !is_match("+OK", "[+OK]") && !is_match("+OK", "+OK "));
        assert!(is_match("a*b*c", "a-b-b-c") && !is_match("a*b*c", "a-c-b"));
        assert!(is_match("[*]", "[]") && !is_match("\"*\"", "\""));
    }

    #[test]
    fn every_rule_names_the_request_and_both_replies() {
        for (at, rule) in KNOWN.iter().enumerate() {
            let name = rule.name;
            assert!(
                KNOWN[..at].iter().all(|other| other.name != name),
                "{name} is there twice"
            );
            assert!(
                !rule.references.is_empty() && !rule.requests.is_empty(),
                "{name}"
            );
            for side in [rule.ours, rule.theirs] {
                // A pattern begins with the type of the reply, and an error has its text.
                let is_open =
                    |pattern: &&str| pattern.starts_with('*') || ["-*", "-ERR *"].contains(pattern);
                assert!(
                    !side.is_empty() && !side.iter().any(is_open),
                    "{name} accepts any reply"
                );
            }
            let goes_on = rule.effect == Effect::None;
            assert!(
                !(goes_on && rule.part == Part::Data),
                "{name} must have an effect"
            );
        }
    }
}
