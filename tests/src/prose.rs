//! The texts for people in replies of HELP, COMMAND DOCS and COMMAND INFO. Each server has its own, so comparisons
//! leave them out.

use crate::Reply;

/// The reply without its prose. Names, versions and syntax stay, and so do the fields that had prose.
pub fn without_prose(reply: &Reply) -> Reply {
    let mut rest = reply.clone();
    take_prose(&mut rest, &mut Vec::new());
    rest
}

/// The texts that [`without_prose`] removes. COMMAND DOCS must be in RESP3.
pub fn prose_of(mut reply: Reply) -> Vec<String> {
    let mut texts = Vec::new();
    take_prose(&mut reply, &mut texts);
    texts
}

fn take_prose(reply: &mut Reply, texts: &mut Vec<String>) {
    match reply {
        Reply::Array(lines) if is_help(lines) => {
            for lines in lines.chunk_by(|a, b| explains(a) && explains(b)) {
                if explains(&lines[0]) {
                    texts.push(lines.iter().map(Reply::text).collect());
                }
            }
            lines.retain(|line| !explains(line));
        }
        // A key specification in RESP2. A script returns its fields in any order.
        Reply::Array(fields) if fields.iter().any(|field| is(field, "begin_search")) => {
            let name_at = fields.iter().position(|field| is(field, "notes"));
            if let Some(notes) = name_at.and_then(|at| fields.get_mut(at + 1)) {
                take(notes, texts);
            }
        }
        Reply::Array(items) | Reply::Set(items) => {
            items.iter_mut().for_each(|item| take_prose(item, texts));
        }
        Reply::Map(fields) => {
            let has = |name| fields.iter().any(|(key, _)| is(key, name));
            let describes_command = has("group") || has("begin_search");
            for (key, value) in fields {
                match (key.bytes().filter(|_| describes_command), value) {
                    (Some(b"summary" | b"complexity" | b"replaced_by" | b"notes"), text) => {
                        take(text, texts)
                    }
                    (Some(b"history"), Reply::Set(changes)) => {
                        for change in changes {
                            if let Reply::Array(pair) = change {
                                take(&mut pair[1], texts);
                            }
                        }
                    }
                    (_, value) => take_prose(value, texts),
                }
            }
        }
        _ => {}
    }
}

fn take(text: &mut Reply, texts: &mut Vec<String>) {
    if let Reply::Bulk(bytes) = text {
        texts.push(String::from_utf8_lossy(bytes).into_owned());
        bytes.clear();
    }
}

fn is(reply: &Reply, word: &str) -> bool {
    reply.bytes() == Some(word.as_bytes())
}

fn is_help(lines: &[Reply]) -> bool {
    matches!(lines.first(), Some(heading @ Reply::Simple(_)) if heading.text().contains(" <subcommand> "))
}

/// Whether a line of HELP is indented, below the syntax of its subcommand.
fn explains(line: &Reply) -> bool {
    matches!(line, Reply::Simple(text) if text.starts_with(b" "))
}
