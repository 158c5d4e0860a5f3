//! The names of indexes. In a namespace, names, aliases and key prefixes are stored with the namespace's prefix.

use crate::command::request::context::Context;
use crate::command::request::errors::CommandError;
use crate::command::service::search::definitions;
use crate::indexing;
use eagle_search::schema::Schema;
use std::sync::Arc;

/// Frameworks compare the whole text of this error after FT.DROPINDEX.
pub(super) const UNKNOWN: CommandError = CommandError::new("Unknown Index name");

/// The error of a query. Frameworks look for the phrase of the version that they know, so it has those of all versions.
pub(super) const NOT_FOUND: CommandError =
    CommandError::new("Unknown index name: no such index (Index not found)");

pub(super) fn prefix(cx: &Context<'_>) -> &'static [u8] {
    cx.session
        .namespace()
        .map_or(&[], |namespace| namespace.prefix())
}

pub(super) fn stored(cx: &Context<'_>, name: &[u8]) -> Vec<u8> {
    [prefix(cx), name].concat()
}

/// A client outside a namespace may give an index the namespace's name, and keys outside it.
pub(super) fn is_visible(prefix: &[u8], schema: &Schema) -> bool {
    let mut names = schema.prefixes.iter().chain([&schema.name]);
    names.all(|name| name.starts_with(prefix))
}

/// The index with this stored name or alias, visible or not. The requests of a primary concern only the pool.
pub(super) fn holder(cx: &Context<'_>, name: &[u8]) -> Option<Arc<Schema>> {
    match cx.origin().is_routed() {
        true => definitions::find(cx.node, &cx.view, cx.db(), name),
        false => cx.node.indexes().schema(&cx.view, cx.db(), name),
    }
}

/// The index that the client calls `name`.
pub(super) fn find(cx: &Context<'_>, name: &[u8]) -> Option<Arc<Schema>> {
    holder(cx, &stored(cx, name))
        .filter(|schema| schema.dictionary.is_none() && is_visible(prefix(cx), schema))
}

/// The indexes and dictionaries that the client sees in a database.
pub(super) fn all(cx: &Context<'_>, db: u8) -> Vec<Arc<Schema>> {
    let mut all = match cx.origin().is_routed() {
        true => definitions::all(cx.node, &cx.view, db),
        false => indexing::definitions(&cx.view, db),
    };
    all.retain(|schema| is_visible(prefix(cx), schema));
    all
}

/// Replaces the name, the aliases and the key prefixes.
pub(super) fn translate(mut schema: Schema, change: impl Fn(&[u8]) -> Vec<u8>) -> Schema {
    let lists = schema.prefixes.iter_mut().chain(&mut schema.aliases);
    lists
        .chain([&mut schema.name])
        .for_each(|name| *name = change(name));
    schema
}
