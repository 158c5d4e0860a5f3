//! Printing values as JSON text: at once, or piece by piece.

use crate::document::{Document, Pieces};
use crate::number::print_float;
use crate::parse::plain_len;
use crate::value::{
    ARRAY, ESCAPED, EXACT, FAR, FLOATS, Items, Kind, OBJECT, PARTS, TRUE, Value, WIDE, Wide, word,
};
use crate::{Error, Family};

/// The white space of JSON.GET.
#[derive(Clone, Copy, Default)]
pub(crate) struct Layout<'a> {
    pub indent: &'a [u8],
    pub newline: &'a [u8],
    pub space: &'a [u8],
}

pub(crate) struct Printer<'a> {
    pub out: Vec<u8>,
    pub layout: Layout<'a>,
    document: Document<'a>,
    family: Family,
    bytes_max: usize,
}

impl<'a> Printer<'a> {
    /// A printer for a reply.
    pub fn new(document: Document<'a>, family: Family) -> Printer<'a> {
        let (out, bytes_max) = (Vec::with_capacity(512), crate::reply_bytes_max(document.0));
        Printer {
            out,
            bytes_max,
            ..Printer::unbounded(document, family)
        }
    }

    pub fn unbounded(document: Document<'a>, family: Family) -> Printer<'a> {
        Printer {
            out: Vec::new(),
            layout: Layout::default(),
            document,
            family,
            bytes_max: usize::MAX,
        }
    }

    /// Begins child number `at` of a container at `depth`.
    #[inline]
    pub fn child(&mut self, at: usize, depth: usize) -> Result<(), Error> {
        if at > 0 {
            self.out.push(b',');
        }
        self.line(depth + 1)
    }

    #[inline]
    pub fn line(&mut self, depth: usize) -> Result<(), Error> {
        let Layout {
            indent, newline, ..
        } = self.layout;
        if self.out.len() + depth * indent.len() > self.bytes_max {
            return Err(crate::REPLY_TOO_LONG.into());
        }
        if newline.len() + indent.len() > 0 {
            eagle_budget::need(newline.len() + depth * indent.len());
            self.out.extend_from_slice(newline);
            (0..depth).for_each(|_| self.out.extend_from_slice(indent));
        }
        Ok(())
    }

    #[inline]
    pub fn name(&mut self, name: &[u8]) {
        print_string(&mut self.out, name, self.family);
        self.out.push(b':');
        if !self.layout.space.is_empty() {
            self.out.extend_from_slice(self.layout.space);
        }
    }

    pub fn value(&mut self, value: Value<'a>, depth: usize) -> Result<(), Error> {
        eagle_budget::need(value.body.len());
        if !value.is_container() {
            print_scalar(&mut self.out, value, self.family);
            return Ok(());
        }
        let Layout {
            indent,
            newline,
            space,
        } = self.layout;
        if matches!(value.tag, ARRAY | OBJECT | FLOATS)
            && indent.len() + newline.len() + space.len() == 0
        {
            return self.compact(value);
        }
        let (is_object, mut count) = (value.kind() == Kind::Object, 0);
        self.out.push(if is_object { b'{' } else { b'[' });
        for (name, child) in self.document.children(value, 0) {
            self.child(count, depth)?;
            if is_object {
                self.name(name);
            }
            self.value(child, depth + 1)?;
            count += 1;
        }
        if count > 0 {
            self.line(depth)?;
        }
        self.out.push(if is_object { b'}' } else { b']' });
        Ok(())
    }

    /// Prints a flat container without white space, which most replies consist of.
    fn compact(&mut self, container: Value<'a>) -> Result<(), Error> {
        let (open, mut after, close) = match container.tag {
            OBJECT => (b'{', *b":,", b'}'),
            _ => (b'[', *b",,", b']'),
        };
        self.out.push(open);
        for item in container.items() {
            match item.tag {
                EXACT => print_float(&mut self.out, item.single().into()),
                FAR | ARRAY.. => self.value(self.document.near(item), 0)?,
                _ => print_scalar(&mut self.out, item, self.family),
            }
            self.out.push(after[0]);
            after.swap(0, 1);
        }
        self.out.pop_if(|last| *last == b',');
        self.out.push(close);
        self.line(0)
    }

    /// Prints values as an array.
    pub fn list(
        &mut self,
        values: impl Iterator<Item = Value<'a>>,
        depth: usize,
    ) -> Result<(), Error> {
        self.out.push(b'[');
        let mut is_open = self.family.breaks_line_in_empty_result() && depth > 0;
        for (at, value) in values.enumerate() {
            self.child(at, depth)?;
            self.value(value, depth + 1)?;
            is_open = true;
        }
        if is_open {
            self.line(depth)?;
        }
        self.out.push(b']');
        Ok(())
    }
}

#[inline(always)]
fn print_scalar(out: &mut Vec<u8>, value: Value<'_>, family: Family) {
    match value.kind() {
        Kind::String if value.tag == ESCAPED => print_string(out, value.body, family),
        Kind::String => {
            out.push(b'"');
            out.extend_from_slice(value.body);
            out.push(b'"');
        }
        Kind::Number => value.print_number(out),
        Kind::Boolean if value.tag == TRUE => out.extend_from_slice(b"true"),
        Kind::Boolean => out.extend_from_slice(b"false"),
        _ => out.extend_from_slice(b"null"),
    }
}

fn print_string(out: &mut Vec<u8>, mut rest: &[u8], family: Family) {
    out.push(b'"');
    loop {
        let (run, tail) = rest.split_at(plain_len(rest));
        out.extend_from_slice(run);
        let Some((byte, tail)) = tail.split_first() else {
            return out.push(b'"');
        };
        match b"\"\\\x08\x0c\n\r\t".iter().position(|known| known == byte) {
            Some(at) => out.extend_from_slice(&[b'\\', b"\"\\bfnrt"[at]]),
            None => out.extend_from_slice(family.escape(*byte).as_bytes()),
        }
        eagle_budget::spend(1);
        rest = tail;
    }
}

/// The text of a document that does not change meanwhile, one piece at a time. It keeps piece numbers, and no addresses.
pub struct Text {
    /// The next one is last.
    tasks: Vec<Task>,
}

enum Task {
    Text(Vec<u8>),
    /// The number of a piece.
    Value(u64),
    Part(u64),
    Leaf(u64),
}

impl Default for Text {
    fn default() -> Text {
        Text {
            tasks: vec![Task::Value(0)],
        }
    }
}

impl Text {
    /// The next part of the text; `None` at its end.
    pub fn next_part(&mut self, pieces: &dyn Pieces) -> Option<Vec<u8>> {
        let (document, mut found) = (Document(pieces), Found::default());
        match self.tasks.pop()? {
            Task::Text(text) => return Some(text),
            Task::Value(number) => found.value(document.value(number)),
            Task::Part(number) => found.children(document.value(number)),
            Task::Leaf(number) => {
                let (members, next) = document.leaf(number);
                found.items(members, true);
                if next != 0 {
                    found.text.push(b',');
                    found.defer(Task::Leaf(next));
                }
            }
        }
        if found.tasks.is_empty() {
            return Some(found.text);
        }
        self.tasks.push(Task::Text(found.text));
        self.tasks.extend(found.tasks.into_iter().rev());
        // An empty text after a leaf's successor would stay until the object ends.
        self.tasks
            .retain(|task| !matches!(task, Task::Text(text) if text.is_empty()));
        Some(Vec::new())
    }
}

/// The text of one piece, with tasks in place of other pieces.
#[derive(Default)]
struct Found {
    tasks: Vec<Task>,
    text: Vec<u8>,
}

impl Found {
    fn defer(&mut self, task: Task) {
        self.tasks
            .extend([Task::Text(std::mem::take(&mut self.text)), task]);
    }

    fn value(&mut self, value: Value<'_>) {
        let brackets = match value.tag {
            FAR => return self.defer(Task::Value(word(value.body, 0))),
            ARRAY | FLOATS | PARTS => b"[]",
            OBJECT | WIDE => b"{}",
            _ => return print_scalar(&mut self.text, value, Family::Redis),
        };
        self.text.push(brackets[0]);
        self.children(value);
        self.text.push(brackets[1]);
    }

    fn children(&mut self, parent: Value<'_>) {
        match parent.tag {
            WIDE => self.defer(Task::Leaf(Wide::of(parent).first)),
            PARTS => {
                for (at, (_, number)) in parent.parts().enumerate() {
                    self.text.extend((at > 0).then_some(b','));
                    self.defer(Task::Part(number));
                }
            }
            _ => self.items(parent.items(), parent.tag == OBJECT),
        }
    }

    fn items(&mut self, items: Items<'_>, is_object: bool) {
        for (at, item) in items.enumerate() {
            self.text
                .extend((at > 0).then_some(if is_object && at % 2 == 1 { b':' } else { b',' }));
            self.value(item);
        }
    }
}
