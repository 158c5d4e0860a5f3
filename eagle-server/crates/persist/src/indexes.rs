//! The definitions of search indexes, in the keyspace and in files. Files have no index data: a server that loads a
//! definition builds the index from all keys.

use crate::aof::requests;
use eagle_base::propagation::request;
use eagle_core::store::{IndexDefinition, StoreError, View};
use eagle_search::Error;
use eagle_search::schema::{Schema, dictionary_requests};
use std::sync::Arc;

/// The auxiliary field of a snapshot that has one definition: a byte for the database, then the encoded schema.
pub const INDEX_NOTE: &str = "eagledb-index";

/// The keys that an index is made of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// How often a change of the definition has asked to read all keys again.
    pub scans: u32,
    /// With SKIPINITIALSCAN: only the keys that the journal notes from this position on.
    pub since: Option<u64>,
}

impl Coverage {
    /// Comes before a coverage. No encoded schema begins with it.
    const MARK: u8 = 0;

    /// The coverage of a definition in the keyspace, and its encoded schema.
    pub fn split(definition: &IndexDefinition) -> (Coverage, &[u8]) {
        let read = || {
            let (scans, rest) = definition
                .schema
                .strip_prefix(&[Coverage::MARK])?
                .split_first_chunk()?;
            let (since, schema) = rest.split_first_chunk()?;
            let coverage = Coverage {
                scans: u32::from_le_bytes(*scans),
                since: Some(u64::from_le_bytes(*since)).filter(|since| *since != u64::MAX),
            };
            Some((coverage, schema))
        };
        read().unwrap_or((Coverage::default(), &definition.schema))
    }

    fn join(self, schema: &Schema) -> Vec<u8> {
        let (scans, since) = (
            self.scans.to_le_bytes(),
            self.since.unwrap_or(u64::MAX).to_le_bytes(),
        );
        [&[Coverage::MARK][..], &scans, &since, &schema.encode()].concat()
    }
}

/// The schema of a definition in the keyspace.
pub fn schema_of(definition: &IndexDefinition) -> Schema {
    let (_, schema) = Coverage::split(definition);
    Schema::decode(schema).expect("the pool is damaged: a schema cannot be read")
}

/// The schemas of a database's indexes.
pub fn definitions(view: &View<'_>, db: u8) -> Vec<Arc<Schema>> {
    let all = view.index_definitions(db);
    all.iter().map(|one| Arc::new(schema_of(one))).collect()
}

/// The number of a database's indexes.
pub fn count(view: &View<'_>, db: u8) -> usize {
    let named = view.named_index_count(db);
    named.map_or_else(|| view.index_definitions(db).len(), |count| count as usize)
}

/// A pool of an earlier release has unnamed definitions, until an index of their database is created or changed.
fn unnamed(view: &View<'_>, db: u8) -> Option<Vec<IndexDefinition>> {
    view.named_index_count(db)
        .is_none()
        .then(|| view.index_definitions(db))
}

/// The definition of the index with this name.
pub fn definition(view: &View<'_>, db: u8, name: &[u8]) -> Option<IndexDefinition> {
    match unnamed(view, db) {
        Some(all) => all.into_iter().find(|one| schema_of(one).name == name),
        None => view.index_definition(db, name),
    }
}

/// The names of the indexes with this alias. After changes at two nodes at once, there may be several.
pub fn alias_holders(view: &View<'_>, db: u8, alias: &[u8]) -> Vec<Vec<u8>> {
    if let Some(all) = unnamed(view, db) {
        let has_alias = |schema: &Schema| schema.aliases.iter().any(|other| other == alias);
        return all
            .iter()
            .map(schema_of)
            .filter(has_alias)
            .map(|schema| schema.name)
            .collect();
    }
    let (stored, mut names) = (view.index_alias(db, alias), Vec::new());
    let mut rest = &stored[..];
    while let Some((len, after)) = rest.split_first_chunk() {
        let name;
        (name, rest) = after.split_at(u32::from_le_bytes(*len) as usize);
        names.push(name.to_vec());
    }
    names
}

/// Makes the table of aliases say that the index `name` has the aliases `new` in place of `old`.
fn move_aliases(
    view: &mut View<'_>,
    db: u8,
    name: &[u8],
    old: &[Vec<u8>],
    new: &[Vec<u8>],
) -> Result<(), StoreError> {
    let changed = old.iter().filter(|alias| !new.contains(alias));
    for alias in changed.chain(new.iter().filter(|alias| !old.contains(alias))) {
        let mut holders = alias_holders(view, db, alias);
        holders.retain(|holder| holder != name);
        holders.extend(new.contains(alias).then(|| name.to_vec()));
        let texts = holders
            .iter()
            .map(|holder| [&(holder.len() as u32).to_le_bytes()[..], holder].concat());
        view.set_index_alias(db, alias, &Vec::from_iter(texts).concat())?;
    }
    Ok(())
}

/// Makes all of some changes, or none.
fn atomically<T>(
    view: &mut View<'_>,
    change: impl FnOnce(&mut View<'_>) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let before = view.savepoint();
    change(view).inspect_err(|_| view.rollback_to(before))
}

fn name_definitions(view: &mut View<'_>, db: u8) -> Result<(), StoreError> {
    let Some(all) = unnamed(view, db) else {
        return Ok(());
    };
    view.set_index_definitions(db, &[])?;
    for definition in all {
        let schema = schema_of(&definition);
        view.set_index_definition(db, &schema.name, Some(definition))?;
        move_aliases(view, db, &schema.name, &[], &schema.aliases)?;
    }
    Ok(())
}

/// Creates an index, or replaces the one with that name, which it returns. The index keeps its id and its documents if the schema
/// only adds fields. Unless it `may_skip`, SKIPINITIALSCAN has no effect on new fields. Needs all slots locked.
pub fn define(
    view: &mut View<'_>,
    db: u8,
    schema: &Schema,
    may_skip: bool,
) -> Result<Option<Schema>, StoreError> {
    atomically(view, |view| {
        name_definitions(view, db)?;
        // Later writes get notes of their own.
        let position = view.keyspace().journal_skip();
        let stored = view.index_definition(db, &schema.name);
        let old = stored.as_ref().map(schema_of);
        let (id, coverage) = match stored
            .zip(old.as_ref())
            .filter(|(_, old)| schema.extends(old))
        {
            Some((stored, old)) => {
                let (mut coverage, _) = Coverage::split(&stored);
                if schema.scans_after(old) || !may_skip && schema.fields.len() > old.fields.len() {
                    (coverage.scans, coverage.since) = (coverage.scans.wrapping_add(1), None);
                }
                (stored.id, coverage)
            }
            None => {
                let since = (may_skip && schema.skips_scan).then_some(position);
                (rand::random(), Coverage { scans: 0, since })
            }
        };
        let definition = IndexDefinition {
            id,
            prefixes: schema.prefixes.clone(),
            schema: coverage.join(schema),
        };
        view.set_index_definition(db, &schema.name, Some(definition))?;
        let aliases = old.as_ref().map_or(&[][..], |old| &old.aliases);
        move_aliases(view, db, &schema.name, aliases, &schema.aliases)?;
        Ok(old)
    })
}

/// Drops an index, also in a full pool, and returns its schema. Needs all slots locked.
pub fn undefine(view: &mut View<'_>, db: u8, name: &[u8]) -> Result<Option<Schema>, StoreError> {
    let Some(stored) = definition(view, db, name) else {
        return Ok(None);
    };
    let schema = schema_of(&stored);
    view.use_reserve(true);
    let outcome = atomically(view, |view| match unnamed(view, db) {
        Some(mut all) => {
            all.retain(|one| one.id != stored.id);
            view.set_index_definitions(db, &all)
        }
        None => {
            view.set_index_definition(db, name, None)?;
            move_aliases(view, db, name, &schema.aliases, &[])
        }
    });
    view.use_reserve(false);
    outcome.map(|()| Some(schema))
}

/// The value of an [`INDEX_NOTE`].
pub(crate) fn note(db: u8, definition: &IndexDefinition) -> Vec<u8> {
    [&[db], Coverage::split(definition).1].concat()
}

/// The database and the schema in an [`INDEX_NOTE`].
pub fn read_note(value: &[u8]) -> Result<(u8, Schema), Error> {
    let (db, schema) = value.split_first().ok_or("the definition is empty")?;
    Ok((*db, Schema::decode(schema)?))
}

/// The requests that create these indexes, for a file whose keys follow them. They leave database 0 selected.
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
        for list in schema.synonyms.lists() {
            request(
                &mut out,
                &[&[&b"FT.SYNUPDATE"[..], &schema.name], &list[..]].concat(),
            );
        }
    }
    if !out.is_empty() {
        requests::select(&mut out, 0);
    }
    out
}
