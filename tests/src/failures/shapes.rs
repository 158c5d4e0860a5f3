//! How the checker's lists are stored: in each type of value, and written by commands, transactions and scripts.

use super::history::Element;
use crate::Reply;

/// The bytes of an element in a string.
const WIDTH: usize = 12;
/// In a time series, an element is its client times this, plus its number.
const PER_CLIENT: u64 = 1_000_000;
/// The error of [`Shape::Retried`], before the list's length.
const INVITATION: &str = "TRYAGAIN pushed ";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    List,
    String,
    Array,
    Stream,
    Document,
    Hash,
    Set,
    SortedSet,
    Series,
    Vectors,
    /// A list whose length a sketch counts, and whose last element a filter must have.
    Sketched,
    /// A list that a script writes before it replies with an error that invites a retry.
    Retried,
}

pub const SHAPES: [Shape; 12] = [
    Shape::List,
    Shape::String,
    Shape::Array,
    Shape::Stream,
    Shape::Document,
    Shape::Hash,
    Shape::Set,
    Shape::SortedSet,
    Shape::Series,
    Shape::Vectors,
    Shape::Sketched,
    Shape::Retried,
];

pub type Request = Vec<String>;

/// The words of a line.
pub fn request(line: &str) -> Request {
    line.split(' ').map(str::to_owned).collect()
}

impl Shape {
    /// The requests that append an element. The last reply has the new length.
    pub fn push(self, key: &str, element: Element) -> Vec<Request> {
        let one = |line: String| vec![request(&line)];
        let transaction =
            |first: String, last: String| ["MULTI", &first, &last, "EXEC"].map(request).to_vec();
        let script = |body: &str| {
            let text = format!("local call, key, element = redis.call, KEYS[1], ARGV[1] {body}");
            let number = u64::from(element.client) * PER_CLIENT + u64::from(element.number);
            let rest = request(&format!(
                "3 {key} {key}:count {key}:filter {element} {number}"
            ));
            vec![[vec!["EVAL".to_owned(), text], rest].concat()]
        };
        let numbered = |count: &str, add: &str| {
            script(&format!(
                "local n = call('{count}', key) + 1 local name = string.format('%08d:%s', n, element) call({add}) return n"
            ))
        };
        match self {
            Shape::List => one(format!("RPUSH {key} {element}")),
            Shape::String => one(format!("APPEND {key} {:,<WIDTH$}", element.to_string())),
            Shape::Array => transaction(
                format!("ARINSERT {key} {element}"),
                format!("ARCOUNT {key}"),
            ),
            Shape::Stream => transaction(
                format!("XADD {key} * element {element}"),
                format!("XLEN {key}"),
            ),
            Shape::Document => transaction(
                format!("JSON.SET {key} . [] NX"),
                format!("JSON.ARRAPPEND {key} . \"{element}\""),
            ),
            Shape::Hash => numbered("HLEN", "'HSET', key, name, n"),
            Shape::Set => numbered("SCARD", "'SADD', key, name"),
            Shape::SortedSet => numbered("ZCARD", "'ZADD', key, n, name"),
            Shape::Vectors => numbered("VCARD", "'VADD', key, 'VALUES', 2, n, 1, name"),
            Shape::Series => script("return call('TS.ADD', key, call('INCR', KEYS[2]), ARGV[2])"),
            Shape::Sketched => script(
                "local last = call('LINDEX', key, -1) \
                 if not last then call('CMS.INITBYDIM', KEYS[2], 8, 2) else assert(call('BF.EXISTS', KEYS[3], last) == 1) end \
                 call('RPUSH', key, element) call('BF.ADD', KEYS[3], element) \
                 return call('CMS.INCRBY', KEYS[2], 'all', 1)[1]",
            ),
            Shape::Retried => script(&format!(
                "return redis.error_reply('{INVITATION}' .. call('RPUSH', key, element))"
            )),
        }
    }

    /// The length in the reply to a push; `None` if the push has failed.
    pub fn length(self, reply: &Reply) -> Option<usize> {
        match reply {
            Reply::Int(bytes) if self == Shape::String => Some(*bytes as usize / WIDTH),
            Reply::Int(length) => Some(*length as usize),
            Reply::Array(replies) => self.length(replies.last()?),
            other => other.error()?.split_once(INVITATION)?.1.parse().ok(),
        }
    }

    /// The request for all elements. A string is read together with the keys `beside`, which may be on other nodes.
    pub fn read(self, key: &str, beside: &[&str]) -> Request {
        request(&match self {
            Shape::List | Shape::Sketched | Shape::Retried => format!("LRANGE {key} 0 -1"),
            Shape::String => [&["MGET", key], beside].concat().join(" "),
            Shape::Array => format!("ARSCAN {key} 0 {PER_CLIENT}"),
            Shape::Stream => format!("XRANGE {key} - +"),
            Shape::Document => format!("JSON.GET {key}"),
            Shape::Hash => format!("HKEYS {key}"),
            Shape::Set => format!("SMEMBERS {key}"),
            Shape::SortedSet => format!("ZRANGE {key} 0 -1"),
            Shape::Vectors => format!("VRANGE {key} - +"),
            Shape::Series => format!("TS.RANGE {key} - +"),
        })
    }

    /// The elements in the reply to that; `None` if the read has failed.
    pub fn elements(self, reply: &Reply) -> Option<Vec<Element>> {
        if let Some(error) = reply.error() {
            return error.ends_with("the key does not exist").then(Vec::new);
        }
        let mut texts = Vec::new();
        collect_texts(reply, &mut texts);
        if matches!(self, Shape::Hash | Shape::Set) {
            texts.sort();
        }
        let words = texts
            .iter()
            .flat_map(|text| text.split([',', '"', '[', ']']));
        let words = words.filter(|word| !word.is_empty());
        let element = |word: &str| match word.parse::<f64>() {
            Ok(number) if self == Shape::Series => Element {
                client: (number as u64 / PER_CLIENT) as u16,
                number: (number as u64 % PER_CLIENT) as u32,
            },
            _ => Element::read(word.split_once(':').map_or(word, |(_, rest)| rest)),
        };
        Some(match self {
            // Each entry has an ID, a field and a value.
            Shape::Stream => words.skip(2).step_by(3).map(element).collect(),
            _ => words.map(element).collect(),
        })
    }
}

fn collect_texts(reply: &Reply, texts: &mut Vec<String>) {
    match reply {
        Reply::Array(items) => items.iter().for_each(|item| collect_texts(item, texts)),
        Reply::Bulk(_) | Reply::Simple(_) => texts.push(reply.text()),
        _ => {}
    }
}
