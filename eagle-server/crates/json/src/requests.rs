//! Requests that both families understand alike: for replicas, append-only files and slot migrations.

use crate::Family;
use crate::document::{Document, Pieces};
use crate::draft::Key;
use crate::print::Printer;
use crate::value::{ARRAY, FAR, FLOATS, Items, Kind, OBJECT, PARTS, Value, WIDE, Wide, word};

/// A command's name, and the words after its key.
pub type Request = (&'static str, Vec<Vec<u8>>);

pub(crate) const SET: &str = "JSON.SET";

fn below(path: &[u8], key: Key<'_>) -> Vec<u8> {
    let mut path = path.to_vec();
    match key {
        Key::Index(index) => path.extend(format!("[{index}]").bytes()),
        Key::Name(name) => {
            let escaped = name.iter().flat_map(|byte| {
                b"\\'"
                    .contains(byte)
                    .then_some(b'\\')
                    .into_iter()
                    .chain([*byte])
            });
            path.extend(b"['".iter().copied().chain(escaped).chain(*b"']"));
        }
    }
    path
}

/// The path of a place.
pub(crate) fn path_of(place: &[Key<'_>]) -> Vec<u8> {
    place
        .iter()
        .fold(b"$".to_vec(), |path, key| below(&path, *key))
}

/// The compact text of one value.
pub(crate) fn text_of<'a>(document: Document<'a>, value: Value<'a>, family: Family) -> Vec<u8> {
    let mut printer = Printer::unbounded(document, family);
    printer.value(value, 0).expect("this printer has no bound");
    printer.out
}

/// The requests that make a document which does not change meanwhile, one piece at a time.
pub struct Requests {
    /// The next one is last.
    tasks: Vec<Task>,
}

struct Task {
    path: Vec<u8>,
    number: u64,
    role: Role,
}

enum Role {
    Value,
    /// A part of an array, which begins at this index.
    Part(usize),
    /// A leaf of this object.
    Leaf(Wide),
}

impl Default for Requests {
    fn default() -> Requests {
        Requests {
            tasks: vec![Task {
                path: b"$".to_vec(),
                number: 0,
                role: Role::Value,
            }],
        }
    }
}

/// Whether valkey-json finds and creates a member of this name by a path. It takes `/` and `~` for parts of a JSON pointer.
fn is_reachable(name: &[u8]) -> bool {
    name.len() <= 512 && !name.iter().any(|byte| b"/~\\\0".contains(byte))
}

fn are_reachable(members: Items<'_>) -> bool {
    members.step_by(2).all(|name| is_reachable(name.body))
}

impl Requests {
    /// The requests for the next piece; `None` after the last one.
    pub fn next_piece(&mut self, pieces: &dyn Pieces) -> Option<Vec<Request>> {
        let (Task { path, number, role }, document) = (self.tasks.pop()?, Document(pieces));
        let (known, mut requests) = (self.tasks.len(), Vec::new());
        match role {
            Role::Value => {
                let outline = self.outline(document, document.value(number), &path);
                requests.push((SET, vec![path, outline]));
            }
            Role::Part(start) if document.value(number).tag == PARTS => {
                self.defer_parts(document.value(number), &path, start)
            }
            Role::Part(start) => {
                let elements = document.value(number).items().zip(start..);
                let texts =
                    elements.map(|(value, at)| self.child(document, value, &path, Key::Index(at)));
                requests.push((
                    "JSON.ARRAPPEND",
                    [path.clone()].into_iter().chain(texts).collect(),
                ));
            }
            Role::Leaf(wide) if !are_reachable(document.leaf(number).0) => {
                requests.push((
                    SET,
                    vec![
                        path,
                        text_of(document, Value::of(&wide.to_vec()), Family::Redis),
                    ],
                ));
            }
            Role::Leaf(wide) => {
                let (mut members, next) = document.leaf(number);
                while let Some((name, value)) = members.member() {
                    let path = below(&path, Key::Name(name.body));
                    let outline = self.outline(document, value, &path);
                    requests.push((SET, vec![path, outline]));
                }
                self.tasks.extend((next != 0).then_some(Task {
                    path,
                    number: next,
                    role: Role::Leaf(wide),
                }));
            }
        }
        self.tasks[known..].reverse();
        Some(requests)
    }

    fn defer_parts(&mut self, array: Value<'_>, path: &[u8], mut start: usize) {
        for (count, number) in array.parts() {
            self.tasks.push(Task {
                path: path.to_vec(),
                number,
                role: Role::Part(start),
            });
            start += count;
        }
    }

    fn child<'a>(
        &mut self,
        document: Document<'a>,
        value: Value<'a>,
        path: &[u8],
        key: Key<'_>,
    ) -> Vec<u8> {
        match value.tag == FAR || value.is_container() && value.tag != FLOATS {
            true => self.outline(document, value, &below(path, key)),
            false => text_of(document, value, Family::Redis),
        }
    }

    /// The text of a value, with placeholders for other pieces, which become tasks.
    fn outline<'a>(&mut self, document: Document<'a>, value: Value<'a>, path: &[u8]) -> Vec<u8> {
        let mut defer = |number, role, placeholder: &str| {
            self.tasks.push(Task {
                path: path.to_vec(),
                number,
                role,
            });
            placeholder.as_bytes().to_vec()
        };
        let texts: Vec<Vec<u8>> = match value.tag {
            FAR => return defer(word(value.body, 0), Role::Value, "null"),
            WIDE => return defer(Wide::of(value).first, Role::Leaf(Wide::of(value)), "{}"),
            PARTS => {
                self.defer_parts(value, path, 0);
                Vec::new()
            }
            ARRAY => value
                .items()
                .enumerate()
                .map(|(at, child)| self.child(document, child, path, Key::Index(at)))
                .collect(),
            OBJECT if are_reachable(value.items()) => {
                let mut members = value.items();
                let member = |(name, child): (Value<'a>, Value<'a>)| {
                    [
                        text_of(document, name, Family::Redis),
                        self.child(document, child, path, Key::Name(name.body)),
                    ]
                    .join(&b':')
                };
                std::iter::from_fn(|| members.member())
                    .map(member)
                    .collect()
            }
            _ => return text_of(document, value, Family::Redis),
        };
        let brackets = if value.kind() == Kind::Object {
            b"{}"
        } else {
            b"[]"
        };
        [&brackets[..1], &texts.join(&b','), &brackets[1..]].concat()
    }
}
