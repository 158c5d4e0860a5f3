//! How many bytes of the pool a table takes, without the blobs that its records refer to.

use super::Words;
use super::layout::{Form, NodeRef};

/// The bytes of a table's nodes, and of its directory.
pub(crate) fn table_bytes<W: Words>(words: &W, root: NodeRef) -> u64 {
    let mut bytes = node_bytes(root);
    if root.form() == Form::Directory {
        let mut word = 0;
        while word < 1 << root.depth() {
            let segment = NodeRef::from_raw(words.load(root.at() + 8 * word));
            bytes += node_bytes(segment);
            word += 1 << root.depth().saturating_sub(segment.depth());
        }
    }
    bytes
}

/// The bytes of one node or directory.
pub(crate) fn node_bytes(node: NodeRef) -> u64 {
    match node.form() {
        Form::Empty => 0,
        Form::Small => 64,
        Form::Medium => 128,
        Form::Buckets { log2 } => 256 << log2,
        Form::Directory => 8 << node.depth(),
    }
}
