//! Reads the parts of keys that all products and versions must agree on. No request takes long, however large its key is.

use crate::outcome::Failure;
use crate::peer::{Peer, Request, items_of, number_of, request, text_of};
use eagle_core::resp::Reply;

/// Larger values are compared only by their length.
const ELEMENTS_MAX: u64 = 256;
const BYTES_MAX: u64 = 64 << 10;
/// A key that expires sooner may be gone at one server, whose clock is ahead.
const EXPIRY_MARGIN_MS: i64 = 5000;
/// Servers print different numbers of digits.
const RELATIVE_ERROR_MAX: f64 = 1e-13;

/// How the reply with the content of a value is compared.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Exact,
    /// Groups of so many words, in any order.
    Unordered(usize),
    /// Each second word is a number.
    Scored,
    /// The names and scalars of a JSON text, in any order. The length is not compared: it is the memory of the document.
    Json,
}

/// The requests for the length and the content of a type, with `#` for the key, and the greatest length whose content is read.
fn requests_for(kind: &str) -> (&'static str, &'static str, u64, Form) {
    match kind {
        "string" => ("STRLEN #", "GET #", BYTES_MAX, Form::Exact),
        "list" => ("LLEN #", "LRANGE # 0 -1", ELEMENTS_MAX, Form::Exact),
        "hash" => ("HLEN #", "HGETALL #", ELEMENTS_MAX, Form::Unordered(2)),
        "set" => ("SCARD #", "SMEMBERS #", ELEMENTS_MAX, Form::Unordered(1)),
        "zset" => (
            "ZCARD #",
            "ZRANGE # 0 -1 WITHSCORES",
            ELEMENTS_MAX,
            Form::Scored,
        ),
        "stream" => ("XLEN #", "XRANGE # - +", ELEMENTS_MAX, Form::Exact),
        "ReJSON-RL" => ("JSON.DEBUG MEMORY #", "JSON.GET #", BYTES_MAX, Form::Json),
        "TSDB-TYPE" => ("", "TS.REVRANGE # - + COUNT 256", 0, Form::Scored),
        "CMSk-TYPE" => ("", "CMS.INFO #", 0, Form::Exact),
        "MBbloom--" | "bloomfltr" => ("BF.CARD #", "", 0, Form::Exact),
        "trietype0" => ("FT.SUGLEN #", "", 0, Form::Exact),
        "vectorset" => ("VCARD #", "", 0, Form::Exact),
        "array" => ("ARCOUNT #", "", 0, Form::Exact),
        _ => ("", "", 0, Form::Exact),
    }
}

/// One key at one server. A part is `None` if it was not read.
#[derive(Default, PartialEq)]
pub struct Summary {
    /// The server has refused a request.
    pub is_refused: bool,
    kind: Option<String>,
    expires: Option<bool>,
    expires_soon: bool,
    length: Option<u64>,
    content: Option<Content>,
}

#[derive(Default, PartialEq)]
struct Content {
    words: Vec<Vec<u8>>,
    numbers: Vec<f64>,
}

impl Summary {
    /// How the key at the new server differs from this one at the old server.
    pub fn difference(&self, new: &Summary) -> Option<&'static str> {
        fn differ<T: PartialEq>(one: &Option<T>, other: &Option<T>) -> bool {
            one.is_some() && other.is_some() && one != other
        }
        let contents = self.content.as_ref().zip(new.content.as_ref());
        match (self.kind.as_deref()?, new.kind.as_deref()?) {
            _ if self.expires_soon || new.expires_soon => None,
            ("none", "none") => None,
            (_, "none") => Some("is missing"),
            ("none", _) => Some("is only at the replica"),
            (before, after) if before != after => Some("has another type"),
            _ if differ(&self.expires, &new.expires) => Some("expires at only one server"),
            _ if differ(&self.length, &new.length) => Some("has another length"),
            _ if contents.is_some_and(|(before, after)| !before.matches(after)) => {
                Some("has another value")
            }
            _ => None,
        }
    }

    fn requests(&self) -> (&'static str, &'static str, u64, Form) {
        requests_for(self.kind.as_deref().unwrap_or_default())
    }
}

impl Content {
    fn of(reply: &Reply, form: Form) -> Content {
        let mut words = Vec::new();
        flatten(reply, &mut words);
        let mut content = Content::default();
        match form {
            Form::Exact => content.words = words,
            Form::Unordered(width) => {
                let mut groups: Vec<_> = words.chunks(width).collect();
                groups.sort_unstable();
                content.words = groups.concat();
            }
            Form::Scored => {
                for [name, score] in words.as_chunks().0 {
                    content.words.push(name.clone());
                    content.add_scalar(&score.to_ascii_lowercase());
                }
            }
            Form::Json => {
                let text = words.concat();
                text.split(|byte| b"{}[],:".contains(byte))
                    .for_each(|word| content.add_scalar(word));
                content.words.sort_unstable();
                content.numbers.sort_unstable_by(f64::total_cmp);
            }
        }
        content
    }

    fn add_scalar(&mut self, word: &[u8]) {
        match String::from_utf8_lossy(word).parse::<f64>() {
            Ok(number) if number.is_finite() => self.numbers.push(number),
            Ok(number) => self.words.push(number.to_string().into_bytes()),
            Err(_) => self.words.push(word.to_vec()),
        }
    }

    fn matches(&self, other: &Content) -> bool {
        let is_close =
            |(one, other): (&f64, &f64)| (one - other).abs() <= one.abs() * RELATIVE_ERROR_MAX;
        self.words == other.words
            && self.numbers.len() == other.numbers.len()
            && self.numbers.iter().zip(&other.numbers).all(is_close)
    }
}

fn flatten(reply: &Reply, words: &mut Vec<Vec<u8>>) {
    match reply {
        Reply::Bulk(word) | Reply::Simple(word) => words.push(word.clone()),
        Reply::Integer(number) => words.push(number.to_string().into_bytes()),
        _ => items_of(reply).iter().for_each(|item| flatten(item, words)),
    }
}

/// Reads some keys of one database at one server.
pub struct Reader<'r, 'a> {
    pub peer: &'r mut Peer<'a>,
    pub db: u64,
    /// The requests that prepare a connection. Each pipeline has them, as it may use a new connection.
    preamble: Vec<Request>,
}

impl<'r, 'a> Reader<'r, 'a> {
    pub fn new(peer: &'r mut Peer<'a>) -> Result<Reader<'r, 'a>, Failure> {
        let mut preamble = Vec::new();
        if peer.info()?.is_cluster() {
            // After a CLUSTER command, a proxying node scans only its own keys.
            peer.cluster_info()?;
            preamble.push(request(&["READONLY"]));
        }
        let no_touch = request(&["CLIENT", "NO-TOUCH", "ON"]);
        if peer.try_call(&no_touch)?.is_ok() {
            preamble.push(no_touch);
        }
        Ok(Reader {
            peer,
            db: 0,
            preamble,
        })
    }

    /// Runs a pipeline. The inner errors are refusals.
    pub fn ask(
        &mut self,
        requests: impl IntoIterator<Item = Request>,
    ) -> Result<Vec<Result<Reply, String>>, Failure> {
        let all: Vec<Request> = self.preamble.iter().cloned().chain(requests).collect();
        Ok(self
            .peer
            .try_call_all(self.db, &all)?
            .split_off(self.preamble.len()))
    }

    pub fn summaries(&mut self, keys: &[Vec<u8>]) -> Result<Vec<Summary>, Failure> {
        let mut all: Vec<Summary> = keys.iter().map(|_| Summary::default()).collect();
        self.fill(
            keys,
            &mut all,
            |_| "TYPE #",
            |key, reply| key.kind = Some(text_of(reply)),
        )?;
        self.fill(
            keys,
            &mut all,
            |_| "PTTL #",
            |key, reply| {
                key.expires = Some(number_of(reply).is_some());
                key.expires_soon = matches!(reply, Reply::Integer(0..EXPIRY_MARGIN_MS));
            },
        )?;
        self.fill(
            keys,
            &mut all,
            |key| key.requests().0,
            |key, reply| key.length = number_of(reply),
        )?;
        let content_request = |key: &Summary| {
            let (_, line, length_max, _) = key.requests();
            if key.is_refused || key.length > Some(length_max) {
                ""
            } else {
                line
            }
        };
        self.fill(keys, &mut all, content_request, |key, reply| match reply {
            // Equal HyperLogLogs may have different bytes.
            Reply::Bulk(bytes) if bytes.starts_with(b"HYLL") => key.length = None,
            _ => key.content = Some(Content::of(reply, key.requests().3)),
        })?;
        for key in all.iter_mut().filter(|key| key.requests().3 == Form::Json) {
            key.length = None;
        }
        Ok(all)
    }

    /// Sends the request that `line_of` gives for each key, unless it is empty, and lets `note` store the reply.
    fn fill(
        &mut self,
        keys: &[Vec<u8>],
        summaries: &mut [Summary],
        line_of: fn(&Summary) -> &'static str,
        note: fn(&mut Summary, &Reply),
    ) -> Result<(), Failure> {
        let all = keys.iter().zip(summaries);
        let asked: Vec<_> = all
            .filter(|(_, summary)| !line_of(summary).is_empty())
            .collect();
        let replies = self.ask(asked.iter().map(|(key, summary)| {
            let word = |word: &str| {
                if word == "#" {
                    key.to_vec()
                } else {
                    word.into()
                }
            };
            line_of(summary).split(' ').map(word).collect()
        }))?;
        for ((_, summary), reply) in asked.into_iter().zip(replies) {
            match reply {
                Ok(reply) => note(summary, &reply),
                Err(_) => summary.is_refused = true,
            }
        }
        Ok(())
    }
}
