//! Reading the values of a document, for search. Paths and text are those of RedisJSON.

use crate::document::Document;
use crate::path::{self, Selector, Step};
use crate::print::Printer;
use crate::value::{self, EXACT, FLOATS, Kind, PARTS, SHORT, TRUE};
use crate::{Error, Family, Pieces, Rules};
use std::sync::Arc;

const RULES: Rules = Rules {
    family: Family::Redis,
    is_trusted: false,
};

/// A path that is parsed once, and used for many documents.
#[derive(Clone)]
pub struct Path {
    text: Arc<[u8]>,
    steps: Arc<[Step<'static>]>,
}

impl Path {
    pub fn parse(text: &[u8]) -> Result<Path, Error> {
        let path = path::Path::parse(text, RULES)?;
        Ok(Path {
            text: text.into(),
            steps: path::owned(path.steps).into(),
        })
    }

    /// Appends the values that the path selects. It fails if the path needs too much work.
    pub fn select<'a>(
        &'a self,
        pieces: &'a dyn Pieces,
        out: &mut impl Extend<Node<'a>>,
    ) -> Result<(), Error> {
        let document = Document(pieces);
        let mut found = document.value(0);
        for step in self.steps.iter() {
            let Step::Name(name) = step else {
                let selection = Selector::new(document, RULES, false).select(&self.steps)?;
                let values = selection.matches.iter().map(|found| found.value);
                out.extend(values.map(|value| Node { document, value }));
                return Ok(());
            };
            match document.member(found, name) {
                Some(member) => found = member,
                None => return Ok(()),
            }
        }
        out.extend([Node {
            document,
            value: found,
        }]);
        Ok(())
    }
}

impl PartialEq for Path {
    fn eq(&self, other: &Path) -> bool {
        self.text == other.text
    }
}

impl std::fmt::Debug for Path {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}", self.text.escape_ascii())
    }
}

/// A value in a document.
#[derive(Clone, Copy)]
pub struct Node<'a> {
    document: Document<'a>,
    value: value::Value<'a>,
}

/// The type of a [`Node`], with its value if it is no container.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Typed<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f64),
    String(&'a [u8]),
    Array,
    Object,
}

impl<'a> Node<'a> {
    pub fn root(pieces: &'a dyn Pieces) -> Node<'a> {
        let document = Document(pieces);
        Node {
            document,
            value: document.value(0),
        }
    }

    #[inline]
    pub fn typed(self) -> Typed<'a> {
        let value = self.value;
        match value.kind() {
            Kind::Null => Typed::Null,
            Kind::Boolean => Typed::Boolean(value.tag == TRUE),
            Kind::Number => value
                .integer()
                .map_or_else(|| Typed::Float(value.float()), Typed::Integer),
            Kind::String => Typed::String(value.body),
            Kind::Array => Typed::Array,
            Kind::Object => Typed::Object,
        }
    }

    /// A number as a 32-bit float. For the elements of embeddings, this is much faster than [`Node::typed`].
    #[inline]
    pub fn single(self) -> Option<f32> {
        match self.value.tag {
            EXACT | SHORT => self.value.body.try_into().ok().map(f32::from_le_bytes),
            _ => (self.value.kind() == Kind::Number).then(|| self.value.float() as f32),
        }
    }

    /// The children of a container, each with its name. Those of an array have an empty one.
    #[inline]
    pub fn children(self) -> impl Iterator<Item = (&'a [u8], Node<'a>)> {
        let document = self.document;
        let children = document.children(self.value, 0);
        children.map(move |(name, value)| (name, Node { document, value }))
    }

    /// Visits tags and bytes that differ for different values, for a hash. Equal values may be packed in different ways.
    pub fn packed(self, visit: &mut impl FnMut(u8, &[u8])) {
        let Node { document, value } = self;
        if !value.is_container() || value.tag == FLOATS {
            return visit(value.tag, value.body);
        }
        visit(value.tag, &(value.count() as u64).to_le_bytes());
        if value.tag == PARTS {
            let parts = value.parts().map(|(_, number)| document.value(number));
            return parts.for_each(|value| Node { document, value }.packed(visit));
        }
        for (name, child) in self.children() {
            if value.kind() == Kind::Object {
                visit(value.tag, name);
            }
            child.packed(visit);
        }
    }

    /// The value as JSON text.
    pub fn print(self) -> Result<Vec<u8>, Error> {
        let mut printer = Printer::new(self.document, Family::Redis);
        printer.value(self.value, 0)?;
        Ok(printer.out)
    }
}

/// Values of one document as the text of a JSON array.
pub fn print_array(nodes: &[Node<'_>]) -> Result<Vec<u8>, Error> {
    let Some(first) = nodes.first() else {
        return Ok(b"[]".to_vec());
    };
    let mut printer = Printer::new(first.document, Family::Redis);
    printer.list(nodes.iter().map(|node| node.value), 0)?;
    Ok(printer.out)
}

/// Parsed text is a document of one piece.
impl Pieces for crate::Parsed {
    fn piece(&self, _: u64) -> &[u8] {
        &self.bytes
    }

    fn last_number(&self) -> u64 {
        0
    }

    fn bytes(&self) -> u64 {
        self.bytes.len() as u64
    }
}
