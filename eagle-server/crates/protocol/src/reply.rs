//! A reply as a tree, which can be written in RESP2 or RESP3.

use eagle_core::resp::Writer;

/// A reply. RESP2 has no maps, sets, doubles or booleans: it gets flat arrays, strings and integers in their place.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Null,
    Boolean(bool),
    Integer(i64),
    Double(f64),
    /// A simple string. Users' text belongs in [`Reply::Bulk`].
    Simple(&'static str),
    Bulk(Vec<u8>),
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    Map(Vec<(Reply, Reply)>),
}

impl Reply {
    pub fn bulk(text: impl AsRef<[u8]>) -> Reply {
        Reply::Bulk(text.as_ref().to_vec())
    }

    /// An integer from an unsigned number.
    pub fn count(count: impl TryInto<i64>) -> Reply {
        Reply::Integer(count.try_into().unwrap_or(i64::MAX))
    }

    /// A map whose keys are simple strings.
    pub fn map(entries: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
        Reply::Map(
            entries
                .into_iter()
                .map(|(name, value)| (Reply::Simple(name), value))
                .collect(),
        )
    }

    /// Appends the reply to `out`. Modules print doubles differently, so `double` writes those.
    pub fn write(self, out: &mut Writer, double: &impl Fn(&mut Writer, f64)) {
        match self {
            Reply::Null => out.null(),
            Reply::Boolean(is_true) => out.bool(is_true),
            Reply::Integer(number) => out.integer(number),
            Reply::Double(number) => double(out, number),
            Reply::Simple(text) => out.simple(text),
            Reply::Bulk(bytes) => {
                eagle_budget::need(if out.is_empty() { 0 } else { bytes.len() });
                out.bulk_owned(bytes);
            }
            Reply::Array(items) => {
                out.array(items.len());
                items.into_iter().for_each(|item| item.write(out, double));
            }
            Reply::Set(items) => {
                out.set(items.len());
                items.into_iter().for_each(|item| item.write(out, double));
            }
            Reply::Map(entries) => {
                out.map(entries.len());
                for (name, value) in entries {
                    name.write(out, double);
                    value.write(out, double);
                }
            }
        }
    }
}
