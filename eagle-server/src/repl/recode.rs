//! Rewriting the replication stream for a Redis or Valkey replica that does not know all of its commands.
//!
//! Such a replica logs an unknown command and continues, with other data than its primary has. In a transaction it drops
//! the whole transaction, and with `propagation-error-behavior panic` it exits. So it gets another request instead, of
//! exactly the [same length](eagle_base::propagation::filler): every node must count the same offsets, for WAIT, PSYNC and
//! failover.
//!
//! | in the stream | a replica that lacks it gets |
//! |---|---|
//! | a command of a data type | the result of the [`Rule`] that the type's entry has for the command |
//! | RESTORE | the value in a form that the replica reads; DEL if there is no such form |
//! | Valkey's reports on slots that move | nothing |
//! | the next long PING, once it lacks data | the [setting](super::omissions::Bar) that keeps it from being promoted |
//!
//! A replica that loses data in this way is [not a full copy](super::omissions).

use super::omissions::Bar;
use eagle_base::propagation::filler::{padded_request, stand_in};
use eagle_base::propagation::{parse_request, request};
use eagle_rdb::module_type::Recipient;
use eagle_rdb::{Format, Lack, LeftOut, VERSION_VALKEY, convert, dump};
use std::sync::OnceLock;

/// A request has no form of the same length that the replica can take. The replica needs a full synchronisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DoesNotFit;

/// What a replica gets for the requests of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rule {
    /// The request as it is.
    Pass,
    /// Nothing. Has the feature that the replica lacks, if data is lost.
    LeaveOut(Option<Lack>),
    /// The request that this function makes of the words. `None` if it cannot make one.
    Replace(for<'w> fn(&[&'w [u8]]) -> Option<Replacement<'w>>),
}

/// A request that stands for another one, and is not longer.
pub(crate) struct Replacement<'w> {
    pub words: Vec<&'w [u8]>,
    /// The feature that the replica lacks, if data is lost.
    pub lack: Option<Lack>,
}

/// Command names with their rules. Other commands pass.
pub(crate) type Rules = Vec<(&'static [u8], Rule)>;

static RULES_FOR: OnceLock<fn(Recipient) -> Rules> = OnceLock::new();

/// Registers the function that gives the rules for a replica. Later calls have no effect.
pub(crate) fn register_rules(rules_for: fn(Recipient) -> Rules) {
    RULES_FOR.get_or_init(|| rules_for);
}

/// How a request is treated, decided by its command name.
#[derive(Clone, Copy, Debug)]
enum Treatment {
    Rule(Rule),
    Restore,
    Cluster,
    Ping,
}

const PASS: Treatment = Treatment::Rule(Rule::Pass);

impl Treatment {
    fn is_pass(self) -> bool {
        matches!(self, Treatment::Rule(Rule::Pass))
    }
}

/// Whether a request of a primary is only about the owners of slots (a migration, or a failover), and changes no data.
pub fn tells_of_slots(words: &[&[u8]]) -> bool {
    let is = |word: &[u8], other: &str| word.eq_ignore_ascii_case(other.as_bytes());
    let subcommands = ["setslot", "syncslots", "failover"];
    matches!(words, [name, sub, ..] if is(name, "cluster") && subcommands.iter().any(|one| is(sub, one)))
}

/// Rewrites a stream, piece by piece. Only requests that may change are kept in memory as a whole.
pub(crate) struct Recoder {
    to: Recipient,
    /// The replica gets this in place of the next PING that is long enough.
    pub(super) bar: Option<Bar>,
    /// The commands whose requests may change.
    treated: Vec<(&'static [u8], Treatment)>,
    scanner: Scanner,
    /// The treatment of the current request; `None` until its name is complete.
    treatment: Option<Treatment>,
    /// The bytes of the current request so far, unless it is passed on.
    held: Vec<u8>,
    left_out: LeftOut,
}

impl Recoder {
    /// A recoder for a replica. The stream must begin at the start of a request.
    pub fn new(to: Recipient) -> Recoder {
        let rules_for = RULES_FOR.get().expect("the types are registered at start");
        let rules = rules_for(to).into_iter();
        let mut treated: Vec<_> = rules
            .map(|(name, rule)| (name, Treatment::Rule(rule)))
            .collect();
        treated.push((b"restore", Treatment::Restore));
        treated.push((b"restore-asking", Treatment::Restore));
        treated.push((b"ping", Treatment::Ping));
        if to.format.version != VERSION_VALKEY {
            treated.push((b"cluster", Treatment::Cluster));
        }
        Recoder {
            to,
            bar: None,
            treated,
            scanner: Scanner::default(),
            treatment: None,
            held: Vec::new(),
            left_out: LeftOut::default(),
        }
    }

    /// How many bytes of input are held back until their request is complete.
    pub fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// The writes that the replica has not got, or got only in part.
    pub fn left_out(&self) -> &LeftOut {
        &self.left_out
    }

    /// Takes the next bytes of the stream, and appends the bytes for the replica.
    pub fn recode(&mut self, mut input: &[u8], out: &mut Vec<u8>) -> Result<(), DoesNotFit> {
        while !input.is_empty() {
            let (len, stop) = self.scanner.advance(input);
            let (piece, rest) = input.split_at(len);
            input = rest;
            match self.treatment.is_some_and(Treatment::is_pass) {
                true => out.extend_from_slice(piece),
                false => self.held.extend_from_slice(piece),
            }
            match stop {
                Stop::Name(len) => {
                    let end = self.held.len() - 2;
                    self.decide(self.treatment_of(&self.held[end - len..end]), out);
                }
                Stop::Lost => self.decide(PASS, out),
                Stop::Elsewhere => {}
            }
            if self.scanner.is_between_requests()
                && let Some(treatment) = self.treatment.take()
                && !treatment.is_pass()
            {
                let bytes = std::mem::take(&mut self.held);
                self.rewrite(treatment, &bytes, out)?;
            }
        }
        Ok(())
    }

    fn treatment_of(&self, name: &[u8]) -> Treatment {
        let mut treated = self.treated.iter();
        let found = treated.find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map_or(PASS, |(_, treatment)| *treatment)
    }

    fn decide(&mut self, treatment: Treatment, out: &mut Vec<u8>) {
        self.treatment = Some(treatment);
        if treatment.is_pass() {
            out.append(&mut self.held);
        }
    }

    /// Appends the bytes that the replica gets for the request `bytes`.
    fn rewrite(
        &mut self,
        treatment: Treatment,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), DoesNotFit> {
        let (words, len) = parse_request(bytes).ok_or(DoesNotFit)?;
        match treatment {
            Treatment::Rule(Rule::LeaveOut(lack)) => {
                self.note(lack);
                out.extend(stand_in(len).ok_or(DoesNotFit)?);
            }
            Treatment::Rule(Rule::Replace(replace)) => {
                let replacement = replace(&words).ok_or(DoesNotFit)?;
                self.note(replacement.lack);
                if replacement.words == words {
                    out.extend_from_slice(bytes);
                } else if !padded_request(out, &replacement.words, len) {
                    return Err(DoesNotFit);
                }
            }
            Treatment::Cluster if tells_of_slots(&words) => {
                out.extend(stand_in(len).ok_or(DoesNotFit)?)
            }
            Treatment::Restore
                if words.len() > 3
                    && !convert::is_readable(words[3], self.format_for(words[3])) =>
            {
                self.rewrite_restore(&words, len, out)?;
            }
            Treatment::Ping => {
                let is_sent = |bar: &mut Bar| padded_request(out, &bar.request(), len);
                if self.bar.take_if(is_sent).is_none() {
                    out.extend_from_slice(bytes);
                }
            }
            Treatment::Rule(Rule::Pass) | Treatment::Cluster | Treatment::Restore => {
                out.extend_from_slice(bytes)
            }
        }
        Ok(())
    }

    /// The format to convert a payload to. It is no limit for the value of a module that the replica has.
    fn format_for(&self, payload: &[u8]) -> Format {
        match dump::module_value_in(payload) {
            Some((of, _)) if (of.lack)(self.to).is_none() => Format::whole(self.to.format.version),
            _ => self.to.format,
        }
    }

    fn rewrite_restore(
        &mut self,
        words: &[&[u8]],
        len: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), DoesNotFit> {
        match convert::convert(words[3], self.format_for(words[3])) {
            Ok(converted) => {
                self.note(converted.lack);
                let payload = convert::padded(converted.value, words[3].len(), self.to.format);
                let payload = payload.ok_or(DoesNotFit)?;
                request(out, &[&words[..3], &[&payload[..]], &words[4..]].concat());
            }
            Err(lack) => {
                self.note(Some(lack));
                // RESTORE may have replaced a value that the replica still has.
                padded_request(out, &[b"DEL", words[1]], len)
                    .then_some(())
                    .ok_or(DoesNotFit)?;
            }
        }
        Ok(())
    }

    fn note(&mut self, lack: Option<Lack>) {
        if let Some(lack) = lack {
            self.left_out.note(lack, self.to.format);
        }
    }
}

/// Finds the names and the ends of requests, wherever the input is cut.
#[derive(Default)]
struct Scanner {
    /// How many words of the current request are not complete yet.
    words_left: usize,
    is_named: bool,
    /// The number in the line being read; `None` before its first byte.
    number: Option<usize>,
    /// The length of the current word, and how many bytes of the word and its line end are still to come.
    word_len: usize,
    bytes_left: usize,
    is_lost: bool,
}

/// Where the scanner has stopped.
enum Stop {
    /// After the name of a command, which has this length.
    Name(usize),
    /// At the end of a request, or of the input.
    Elsewhere,
    /// The input is not a request, as after PSYNC with an offset inside a request. All further input passes unchanged.
    Lost,
}

impl Scanner {
    fn is_between_requests(&self) -> bool {
        self.words_left == 0 && self.number.is_none() && !self.is_lost
    }

    /// Scans to the next stop. Returns the number of bytes scanned.
    fn advance(&mut self, input: &[u8]) -> (usize, Stop) {
        let mut at = 0;
        while at < input.len() && !self.is_lost {
            if self.bytes_left == 0 {
                self.is_lost = self.take_of_line(input[at]).is_none();
                at += 1;
                continue;
            }
            let len = self.bytes_left.min(input.len() - at);
            at += len;
            self.bytes_left -= len;
            if self.bytes_left == 0 {
                self.words_left -= 1;
                if !std::mem::replace(&mut self.is_named, true) {
                    return (at, Stop::Name(self.word_len));
                }
                if self.words_left == 0 {
                    return (at, Stop::Elsewhere);
                }
            }
        }
        (
            input.len(),
            if self.is_lost {
                Stop::Lost
            } else {
                Stop::Elsewhere
            },
        )
    }

    /// Takes a byte of a line with a count or a length; `None` if the byte is not valid there.
    fn take_of_line(&mut self, byte: u8) -> Option<()> {
        let is_count = self.words_left == 0;
        self.number = match (self.number, byte) {
            (None, b'*') if is_count => Some(0),
            (None, b'$') if !is_count => Some(0),
            (Some(number), b'0'..=b'9') => Some(
                number
                    .checked_mul(10)?
                    .checked_add(usize::from(byte - b'0'))?,
            ),
            (Some(number), b'\r') => Some(number),
            (Some(count @ 1..), b'\n') if is_count => {
                (self.words_left, self.is_named) = (count, false);
                None
            }
            (Some(len), b'\n') if !is_count => {
                (self.word_len, self.bytes_left) = (len, len.checked_add(2)?);
                None
            }
            _ => return None,
        };
        Some(())
    }
}
