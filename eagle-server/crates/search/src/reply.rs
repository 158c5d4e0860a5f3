//! A reply as a tree, which can be written in RESP2 or RESP3.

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

    /// Appends the reply to `out`.
    pub fn write(&self, resp3: bool, out: &mut Vec<u8>) {
        match self {
            Reply::Null if resp3 => line(b'_', b"", out),
            Reply::Null => header(b'$', -1, out),
            Reply::Boolean(is_true) if resp3 => line(b'#', if *is_true { b"t" } else { b"f" }, out),
            Reply::Boolean(is_true) => header(b':', u8::from(*is_true), out),
            Reply::Integer(number) => header(b':', *number, out),
            Reply::Double(number) if resp3 => line(b',', double_text(*number).as_bytes(), out),
            Reply::Double(number) => bulk(double_text(*number).as_bytes(), out),
            Reply::Simple(text) => line(b'+', text.as_bytes(), out),
            Reply::Bulk(text) => bulk(text, out),
            Reply::Array(items) | Reply::Set(items) => {
                header(
                    if resp3 && matches!(self, Reply::Set(_)) {
                        b'~'
                    } else {
                        b'*'
                    },
                    items.len(),
                    out,
                );
                items.iter().for_each(|item| item.write(resp3, out));
            }
            Reply::Map(entries) => {
                match resp3 {
                    true => header(b'%', entries.len(), out),
                    false => header(b'*', entries.len() * 2, out),
                }
                for (name, value) in entries {
                    name.write(resp3, out);
                    value.write(resp3, out);
                }
            }
        }
    }
}

/// The shortest text that reads back as the same number.
fn double_text(number: f64) -> String {
    match number.abs() {
        size if size.is_nan() => "nan".into(),
        0.0 | 1e-6..1e21 => format!("{number}"),
        _ => format!("{number:e}"),
    }
}

fn line(kind: u8, text: &[u8], out: &mut Vec<u8>) {
    out.push(kind);
    out.extend_from_slice(text);
    out.extend_from_slice(b"\r\n");
}

fn header(kind: u8, number: impl itoa::Integer, out: &mut Vec<u8>) {
    line(kind, itoa::Buffer::new().format(number).as_bytes(), out);
}

fn bulk(text: &[u8], out: &mut Vec<u8>) {
    header(b'$', text.len(), out);
    out.extend_from_slice(text);
    out.extend_from_slice(b"\r\n");
}
