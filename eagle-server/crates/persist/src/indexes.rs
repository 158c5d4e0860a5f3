//! The definitions of search indexes, in the keyspace and in files. Files have no index data: a server that loads a
//! definition builds the index.

use crate::aof::requests;
use eagle_base::propagation::request;
use eagle_core::store::{IndexDefinition, StoreError, View};
use eagle_search::Error;
use eagle_search::schema::{Schema, dictionary_requests};
use std::sync::Arc;

/// The auxiliary field of a snapshot that has one definition: a byte for the database, then the encoded schema.
pub const INDEX_NOTE: &str = "eagledb-index";

/// The schema of a definition in the keyspace.
pub fn schema_of(definition: &IndexDefinition) -> Schema {
    Schema::decode(&definition.schema).expect("the pool is damaged: a schema cannot be read")
}

/// The schemas of a database's indexes, the oldest first.
pub fn definitions(view: &View<'_>, db: u8) -> Vec<Arc<Schema>> {
    let all = view.index_definitions(db);
    all.iter().map(|one| Arc::new(schema_of(one))).collect()
}

/// Creates an index, or replaces the one with that name. Needs all slots locked.
pub fn define(view: &mut View<'_>, db: u8, schema: &Schema) -> Result<(), StoreError> {
    define_all(view, db, [schema])
}

/// Like [`define`] for several indexes. An index gets a new id, and so is built anew, unless its documents stay the same.
pub fn define_all<'s>(
    view: &mut View<'_>,
    db: u8,
    schemas: impl IntoIterator<Item = &'s Schema>,
) -> Result<(), StoreError> {
    let mut all = view.index_definitions(db);
    let mut names: Vec<_> = all.iter().map(|one| schema_of(one).name).collect();
    for schema in schemas {
        let mut new = IndexDefinition {
            id: rand::random(),
            prefixes: schema.prefixes.clone(),
            schema: schema.encode(),
        };
        match names.iter().position(|name| *name == schema.name) {
            Some(at) => {
                if schema_of(&all[at]).indexes_like(schema) {
                    new.id = all[at].id;
                }
                all[at] = new;
            }
            None => {
                names.push(schema.name.clone());
                all.push(new);
            }
        }
    }
    view.set_index_definitions(db, &all)
}

/// Drops an index, also in a full pool; returns whether it existed. Needs all slots locked.
pub fn undefine(view: &mut View<'_>, db: u8, name: &[u8]) -> Result<bool, StoreError> {
    let mut all = view.index_definitions(db);
    let Some(at) = all.iter().position(|one| schema_of(one).name == name) else {
        return Ok(false);
    };
    all.remove(at);
    view.use_reserve(true);
    let stored = view.set_index_definitions(db, &all);
    view.use_reserve(false);
    stored.map(|()| true)
}

/// The value of an [`INDEX_NOTE`].
pub(crate) fn note(db: u8, definition: &IndexDefinition) -> Vec<u8> {
    [&[db], &definition.schema[..]].concat()
}

/// The database and the schema in an [`INDEX_NOTE`].
pub fn read_note(value: &[u8]) -> Result<(u8, Schema), Error> {
    let (db, schema) = value.split_first().ok_or("the definition is empty")?;
    Ok((*db, Schema::decode(schema)?))
}

/// The requests that create these indexes. They leave database 0 selected.
pub(crate) fn creating_requests(definitions: &[(u8, IndexDefinition)]) -> Vec<u8> {
    let mut out = Vec::new();
    for (db, definition) in definitions {
        let schema = schema_of(definition);
        if let Some(all) = dictionary_requests(None, Some(&schema)) {
            requests::select(&mut out, *db);
            all.iter().for_each(|words| request(&mut out, words));
            continue;
        }
        let words = schema.words();
        let mut create: Vec<&[u8]> = vec![b"FT._CREATEIFNX"];
        create.extend(words.iter().map(Vec::as_slice));
        requests::select(&mut out, *db);
        request(&mut out, &create);
        for alias in &schema.aliases {
            request(&mut out, &[b"FT._ALIASADDIFNX", alias, &schema.name]);
        }
        for (group, terms) in schema.synonyms.groups() {
            let mut update: Vec<&[u8]> = vec![b"FT.SYNUPDATE", &schema.name, group];
            update.extend(terms.iter().map(Vec::as_slice));
            request(&mut out, &update);
        }
    }
    if !out.is_empty() {
        requests::select(&mut out, 0);
    }
    out
}
