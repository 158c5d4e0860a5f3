//! The replication stream for a replica that cannot take all of it: a Redis or a Valkey.
//!
//! Such a replica logs a command that it does not know and goes on, with other data than its primary has; in a
//! transaction it drops the whole transaction, and with `propagation-error-behavior panic` it ends. So it gets another
//! request instead. That has exactly the [same length](eagle_base::propagation::filler): every node counts the same offsets,
//! for WAIT, PSYNC and failover.
//!
//! | in the stream | a replica that lacks it gets |
//! |---|---|
//! | HPEXPIREAT, HPERSIST | nothing; HDEL follows when the field expires |
//! | HSETEX, HGETDEL | HSET, HDEL |
//! | RESTORE | the value in a form that it reads; DEL if there is none |
//! | commands of arrays, XNACK | nothing |
//! | what Valkey tells its replicas of slots that move | nothing |
//!
//! A replica that loses something by this is [no full copy](super::omissions).

use eagle_base::propagation::filler::{padded_request, stand_in};
use eagle_base::propagation::{parse_request, request};
use eagle_rdb::{Format, Lack, LeftOut, VERSION_MAX, VERSION_VALKEY, convert};

/// A request has no form of the same length that the replica can take. Only a snapshot brings it further.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DoesNotFit;

/// What to do with a request, by its command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Pass,
    /// With what the replica lacks because of that, if anything.
    LeaveOut(Option<Lack>),
    /// The plain command gets the key, and all that follows `FIELDS count`.
    Plain(&'static [u8]),
    Restore,
    Cluster,
}

impl Rule {
    fn of(name: &[u8], format: Format) -> Rule {
        let is = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
        let (lacks_expiry, is_newest) =
            (!format.keeps_field_expiry(), format.version == VERSION_MAX);
        match name.first().map(u8::to_ascii_lowercase) {
            Some(b'h') if lacks_expiry && is("hpexpireat") => {
                Rule::LeaveOut(Some(Lack::FieldExpiry))
            }
            Some(b'h') if lacks_expiry && is("hpersist") => Rule::LeaveOut(None),
            Some(b'h') if lacks_expiry && is("hsetex") => Rule::Plain(b"HSET"),
            Some(b'h') if lacks_expiry && is("hgetdel") => Rule::Plain(b"HDEL"),
            Some(b'r') if is("restore") || is("restore-asking") => Rule::Restore,
            // Only the commands of arrays begin like this.
            Some(b'a') if !is_newest && matches!(name.get(1), Some(b'r' | b'R')) => {
                Rule::LeaveOut(Some(Lack::ARRAYS))
            }
            Some(b'x') if !is_newest && is("xnack") => Rule::LeaveOut(Some(Lack::GivenBack)),
            Some(b'c') if format.version != VERSION_VALKEY && is("cluster") => Rule::Cluster,
            _ => Rule::Pass,
        }
    }
}

fn is_expiry_option(word: &[u8]) -> bool {
    ["ex", "px", "exat", "pxat"]
        .iter()
        .any(|option| word.eq_ignore_ascii_case(option.as_bytes()))
}

/// Whether a request of a primary only says how far the move of a slot is, and changes no data.
pub fn tells_of_slots(words: &[&[u8]]) -> bool {
    let is = |word: &[u8], other: &str| word.eq_ignore_ascii_case(other.as_bytes());
    matches!(words, [name, sub, ..] if is(name, "cluster") && (is(sub, "setslot") || is(sub, "syncslots")))
}

/// Rewrites a stream, piece by piece. Only requests that may change are kept in memory as a whole.
pub(super) struct Recoder {
    format: Format,
    scanner: Scanner,
    /// Of the present request; `None` until its name is complete.
    rule: Option<Rule>,
    /// What has come of the present request, unless it is passed on.
    held: Vec<u8>,
    left_out: LeftOut,
}

impl Recoder {
    /// For a stream that begins with a request.
    pub fn new(format: Format) -> Recoder {
        Recoder {
            format,
            scanner: Scanner::default(),
            rule: None,
            held: Vec::new(),
            left_out: LeftOut::default(),
        }
    }

    /// Bytes that were taken, and have no output yet.
    pub fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// The writes that the replica has not got, or got only in part.
    pub fn left_out(&self) -> &LeftOut {
        &self.left_out
    }

    /// Takes the next bytes of the stream, and appends what the replica gets.
    pub fn recode(&mut self, mut input: &[u8], out: &mut Vec<u8>) -> Result<(), DoesNotFit> {
        while !input.is_empty() {
            let (len, stop) = self.scanner.advance(input);
            let (piece, rest) = input.split_at(len);
            input = rest;
            match self.rule {
                Some(Rule::Pass) => out.extend_from_slice(piece),
                _ => self.held.extend_from_slice(piece),
            }
            match stop {
                Stop::Name(len) => {
                    let end = self.held.len() - 2;
                    self.decide(Rule::of(&self.held[end - len..end], self.format), out);
                }
                Stop::Lost => self.decide(Rule::Pass, out),
                Stop::Elsewhere => {}
            }
            if self.scanner.is_between_requests()
                && let Some(rule) = self.rule.take()
                && rule != Rule::Pass
            {
                let bytes = std::mem::take(&mut self.held);
                self.rewrite(rule, &bytes, out)?;
            }
        }
        Ok(())
    }

    fn decide(&mut self, rule: Rule, out: &mut Vec<u8>) {
        self.rule = Some(rule);
        if rule == Rule::Pass {
            out.append(&mut self.held);
        }
    }

    /// Appends what stands for the request `bytes`.
    fn rewrite(&mut self, rule: Rule, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), DoesNotFit> {
        let (words, len) = parse_request(bytes).ok_or(DoesNotFit)?;
        match rule {
            Rule::LeaveOut(lack) => {
                self.note(lack);
                out.extend(stand_in(len).ok_or(DoesNotFit)?);
            }
            Rule::Cluster if tells_of_slots(&words) => out.extend(stand_in(len).ok_or(DoesNotFit)?),
            Rule::Plain(name) => {
                let is_mark = |at: &usize| words[*at].eq_ignore_ascii_case(b"fields");
                let mark = (2..words.len() - 1).find(is_mark).ok_or(DoesNotFit)?;
                // Redis 8.8 may put options after the fields.
                let count = eagle_core::text::integer::parse_i64(words[mark + 1]);
                let count = count.and_then(|count| usize::try_from(count).ok());
                let field_words = if name == b"HSET" { 2 } else { 1 };
                let fields = count
                    .and_then(|count| words[mark + 2..].get(..count.checked_mul(field_words)?));
                let fields = fields.ok_or(DoesNotFit)?;
                let mut options = words[2..mark]
                    .iter()
                    .chain(&words[mark + 2 + fields.len()..]);
                let sets_expiry = options.any(|word| is_expiry_option(word));
                self.note(sets_expiry.then_some(Lack::FieldExpiry));
                let plain = [&[name, words[1]][..], fields].concat();
                padded_request(out, &plain, len)
                    .then_some(())
                    .ok_or(DoesNotFit)?;
            }
            Rule::Restore if words.len() > 3 && !convert::is_readable(words[3], self.format) => {
                self.rewrite_restore(&words, len, out)?;
            }
            _ => out.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn rewrite_restore(
        &mut self,
        words: &[&[u8]],
        len: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), DoesNotFit> {
        match convert::convert(words[3], self.format) {
            Ok(converted) => {
                self.note(converted.lack);
                let payload = convert::padded(converted.value, words[3].len(), self.format);
                let payload = payload.ok_or(DoesNotFit)?;
                request(out, &[&words[..3], &[&payload[..]], &words[4..]].concat());
            }
            Err(lack) => {
                self.note(Some(lack));
                // The value may replace one that the replica has.
                padded_request(out, &[b"DEL", words[1]], len)
                    .then_some(())
                    .ok_or(DoesNotFit)?;
            }
        }
        Ok(())
    }

    fn note(&mut self, lack: Option<Lack>) {
        if let Some(lack) = lack {
            self.left_out.note(lack, self.format);
        }
    }
}

/// Finds the names and the ends of requests, wherever the input is cut.
#[derive(Default)]
struct Scanner {
    /// Words of the present request that are not complete yet.
    words_left: usize,
    is_named: bool,
    /// The number in the line being read; `None` before its first byte.
    number: Option<usize>,
    /// The length of the present word, and how much of it and of its line end is still to come.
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
    /// The input is no request, as after PSYNC with an offset inside of one. All of it is passed on as it is.
    Lost,
}

impl Scanner {
    fn is_between_requests(&self) -> bool {
        self.words_left == 0 && self.number.is_none() && !self.is_lost
    }

    /// Goes on to the next stop. Returns the number of bytes up to there.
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

    /// Takes a byte of a line with a count or a length; `None` if it cannot be one.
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
