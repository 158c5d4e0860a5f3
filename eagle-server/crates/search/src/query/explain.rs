//! The text of FT.EXPLAIN.

use super::{Node, Pattern, Proximity, Query};
use crate::document::spelled;
use crate::schema::{FieldId, Schema, TextFields};
use crate::text::shown;

const EXACT: Proximity = Proximity {
    slop: 0,
    in_order: true,
};
/// A longer text is cut. Lists of fields can make it far longer than its query.
const BYTES_MAX: usize = 16 << 20;

impl Query {
    /// The tree as indented lines.
    pub fn explain(&self, schema: &Schema) -> String {
        let mut printer = Printer {
            query: self,
            schema,
            out: String::new(),
        };
        let Some(knn) = &self.knn else {
            printer.node(&self.root, 0, 1.0);
            return printer.out;
        };
        printer.out += "VECTOR {";
        if self.root != Node::All {
            printer.out += "\n";
            printer.node(&self.root, 1, 1.0);
            printer.out += "} => {";
        }
        let option = knn.ef_runtime.map(|ef| format!(", EF_RUNTIME = {ef}"));
        let target = printer.vector_target(knn.field, option, Some(knn.distance));
        printer.out + &format!("K={} nearest vectors {target}}}\n", knn.k)
    }
}

struct Printer<'a> {
    query: &'a Query,
    schema: &'a Schema,
    out: String,
}

impl Printer<'_> {
    fn line(&mut self, depth: usize, text: &str) {
        self.out
            .extend(std::iter::repeat_n("  ", depth).chain([text, "\n"]));
    }

    fn name(&self, field: FieldId) -> String {
        shown(&self.schema.fields[field].name)
    }

    fn scope(&self, node: &Node) -> String {
        match common_fields(node) {
            TextFields::MAX => String::new(),
            0 => "@NULL:".into(),
            fields => {
                let named = self
                    .schema
                    .text_fields()
                    .filter(|(_, text)| fields & text.bit() != 0);
                let names: Vec<_> = named.map(|(field, _)| shown(&field.name)).collect();
                format!("@{}:", names.join("|"))
            }
        }
    }

    fn vector_target(
        &self,
        field: FieldId,
        option: Option<String>,
        distance: Option<usize>,
    ) -> String {
        let mut text = format!(
            "in vector index associated with field @{}",
            self.name(field)
        );
        text.extend(option);
        text.extend(distance.map(|at| {
            format!(
                ", yields distance as `{}`",
                shown(&self.query.distances[at])
            )
        }));
        text
    }

    /// The first line of a node.
    fn head(&self, node: &Node) -> String {
        let text = match node {
            Node::All => "<WILDCARD>",
            Node::Nothing => "<empty>",
            Node::Near(_, EXACT) => "EXACT {",
            Node::And(_) | Node::Near(..) => "INTERSECT {",
            Node::Or(_) => "UNION {",
            Node::Not(_) => "NOT{",
            Node::Optional(_) => "OPTIONAL{",
            Node::Weight(_, node) => return self.head(node),
            Node::Text { pattern, .. } => &pattern_text(pattern),
            Node::Tag { field, .. } => &format!("TAG:@{} {{", self.name(*field)),
            Node::Missing(field) => &format!("ISMISSING{{{}}}", self.name(*field)),
            Node::Keys(keys) => &format!(
                "IDS {{{}}}",
                String::from_iter(keys.iter().map(|key| shown(key) + ","))
            ),
            Node::Numeric { field, range } => {
                let [low, high] = [range.excludes_min, range.excludes_max]
                    .map(|excludes| if excludes { "<" } else { "<=" });
                &format!(
                    "NUMERIC {{{:.6} {low} @{} {high} {:.6}}}",
                    range.min,
                    self.name(*field),
                    range.max
                )
            }
            Node::Geo {
                field,
                center,
                meters,
            } => &format!(
                "GEO {}:{{{:.6},{:.6} --> {meters:.6} m}}",
                self.name(*field),
                center.longitude,
                center.latitude
            ),
            Node::Shape(test) => &format!("GEOSHAPE{{{} {}}}", test.relation as u8, test.shown),
            Node::VectorRange(range) => {
                let option = range
                    .epsilon
                    .map(|epsilon| format!(", EPSILON = {epsilon}"));
                let target = self.vector_target(range.field, option, range.distance);
                &format!(
                    "VECTOR {{Vectors that are within {} distance radius {target}}}",
                    range.radius
                )
            }
        };
        self.scope(node) + text
    }

    fn node(&mut self, node: &Node, depth: usize, weight: f64) {
        if let Node::Weight(own, inner) = node {
            return self.node(inner, depth, weight * own);
        }
        let (head, attributes) = (self.head(node), attributes_text(node, weight));
        if node.children().is_empty() && !matches!(node, Node::Tag { .. }) {
            return self.line(depth, &(head + &attributes));
        }
        self.line(depth, &head);
        if let Node::Tag { patterns, .. } = node {
            patterns
                .iter()
                .for_each(|pattern| self.line(depth + 1, &pattern_text(pattern)));
        }
        let is_word = Node::are_forms_of_a_word(node.children());
        for (at, child) in node.children().iter().enumerate() {
            if self.out.len() > BYTES_MAX {
                self.line(depth + 1, "...");
                break;
            }
            match is_word && at > 0 {
                true => self.line(depth + 1, &(self.head(child) + "(expanded)")),
                false => self.node(child, depth + 1, 1.0),
            }
        }
        self.line(depth, &format!("}}{attributes}"));
    }
}

/// The fields that all terms below a node are searched in, or all fields if they differ.
fn common_fields(node: &Node) -> TextFields {
    match node {
        Node::Text { fields, .. } => *fields,
        Node::Not(_) | Node::Optional(_) => TextFields::MAX,
        _ => {
            let same = |one, other| if one == other { one } else { TextFields::MAX };
            node.children()
                .iter()
                .map(common_fields)
                .reduce(same)
                .unwrap_or(TextFields::MAX)
        }
    }
}

fn pattern_text(pattern: &Pattern) -> String {
    match pattern {
        Pattern::Exact(text) => match &text[..] {
            [] => "\"\"".into(),
            _ => shown(&spelled(text)),
        },
        Pattern::Prefix(text) => format!("PREFIX{{{}*}}", shown(text)),
        Pattern::Suffix(text) => format!("SUFFIX{{*{}}}", shown(text)),
        Pattern::Infix(text) => format!("INFIX{{*{}*}}", shown(text)),
        Pattern::Wildcard(text) => format!("WILDCARD{{{}}}", shown(text)),
        Pattern::Fuzzy(text, _) => format!("FUZZY{{{}}}", shown(text)),
        Pattern::UpTo(pattern, _) => pattern_text(pattern),
    }
}

fn attributes_text(node: &Node, weight: f64) -> String {
    let mut text = String::from_iter((weight != 1.0).then(|| format!(" $weight: {weight};")));
    if let Node::Near(_, proximity @ Proximity { slop, in_order }) = node
        && *proximity != EXACT
    {
        text.extend((*slop != u32::MAX).then(|| format!(" $slop: {slop};")));
        text += &format!(" $inorder: {in_order};");
    }
    if text.is_empty() {
        text
    } else {
        format!(" => {{{text} }}")
    }
}
