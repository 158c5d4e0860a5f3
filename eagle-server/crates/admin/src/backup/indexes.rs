//! Restores the search indexes of a backup. It has their definitions, and the servers build them.

use super::feed::Target;
use super::stored::Stored;
use crate::outcome::{Failure, fail, warn};
use crate::peer::{Peer, Request, items_of, request};
use eagle_core::resp::Reply;
use eagle_search::schema::{Schema, dictionary_requests};
use std::collections::{BTreeMap, BTreeSet};

/// Fails unless the server has search, and lets the user create indexes. It changes nothing.
pub fn check(peer: &mut Peer<'_>, stored: &Stored) -> Result<(), Failure> {
    let Some((_, first)) = stored
        .contents()
        .find_map(|contents| contents.indexes.schemas.first())
    else {
        return Ok(());
    };
    call(peer, first, &[b"FT._LIST"])?;
    // Servers check permissions before they find that the schema is missing.
    match peer.try_call(&[&b"FT.CREATE"[..], &first.name, b"ON", b"HASH", b"REHEARSAL"])? {
        Err(refusal) if refusal.starts_with("NOPERM") => refused(peer, first, &refusal),
        _ => Ok(()),
    }
}

/// Creates all indexes. One that exists already is kept, unless `overwrites`.
pub fn create(
    targets: &mut [Target<'_>],
    stored: &Stored,
    overwrites: bool,
) -> Result<(), Failure> {
    // Every shard has its own copy of each definition.
    let mut seen = BTreeMap::new();
    for (db, schema) in stored
        .contents()
        .flat_map(|contents| &contents.indexes.schemas)
    {
        match seen.insert((db, &schema.name), schema) {
            None => create_one(targets, *db, schema, overwrites)?,
            Some(other) if other == schema => {}
            Some(_) => warn(&format!(
                "the shards define the index {} differently; the first definition is restored.",
                schema.name.escape_ascii()
            )),
        }
    }
    Ok(())
}

/// Asks each primary in turn, since only some products pass a definition on to the others.
fn create_one(
    targets: &mut [Target<'_>],
    db: u64,
    schema: &Schema,
    overwrites: bool,
) -> Result<(), Failure> {
    if let Some(requests) = dictionary_requests(None, Some(schema)) {
        // The terms join those that a dictionary has already.
        for Target { peer, .. } in targets {
            select(peer, db, schema)?;
            for words in &requests {
                call(peer, schema, words)?;
            }
        }
        return Ok(());
    }
    for Target { peer, .. } in targets.iter_mut() {
        if !exists(peer, db, schema)? {
            continue;
        }
        if overwrites {
            let mut request: Vec<&[u8]> = vec![b"FT.DROPINDEX", &schema.name];
            // A temporary index would take the restored keys with it.
            request.extend(schema.idle_seconds_max.map(|_| &b"_FORCEKEEPDOCS"[..]));
            call(peer, schema, &request)?;
        } else {
            warn(&format!(
                "{} has an index {} already, and keeps its definition.",
                peer.address,
                schema.name.escape_ascii()
            ));
        }
    }
    for Target { peer, .. } in targets {
        if !exists(peer, db, schema)? {
            define(peer, schema)?;
        }
    }
    Ok(())
}

fn select(peer: &mut Peer<'_>, db: u64, schema: &Schema) -> Result<(), Failure> {
    // A user who may not select has never left database 0.
    if let Err(refusal) = peer.try_call(&["SELECT", &db.to_string()])?
        && db != 0
    {
        return refused(peer, schema, &refusal);
    }
    Ok(())
}

/// Selects the database, and looks for the index in it.
fn exists(peer: &mut Peer<'_>, db: u64, schema: &Schema) -> Result<bool, Failure> {
    select(peer, db, schema)?;
    let name = String::from_utf8_lossy(&schema.name);
    let listed = call(peer, schema, &[b"FT._LIST"])?;
    Ok(items_of(&listed).iter().any(|other| match other {
        Reply::Bulk(other) => other[..] == schema.name,
        other => crate::peer::text_of(other) == name,
    }))
}

fn define(peer: &mut Peer<'_>, schema: &Schema) -> Result<(), Failure> {
    for request in requests(schema) {
        let words: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
        call(peer, schema, &words)?;
    }
    Ok(())
}

/// The requests that define all indexes in a server without any, each with its database.
pub fn definitions(stored: &Stored) -> Vec<(u64, Request)> {
    let mut seen = BTreeSet::new();
    let schemas = stored.contents().flat_map(|it| &it.indexes.schemas);
    schemas
        .filter(|(db, schema)| seen.insert((*db, &schema.name)))
        .flat_map(|(db, schema)| requests(schema).into_iter().map(|words| (*db, words)))
        .collect()
}

fn requests(schema: &Schema) -> Vec<Request> {
    if let Some(requests) = dictionary_requests(None, Some(schema)) {
        return requests.iter().map(|words| request(words)).collect();
    }
    // The keys are there already, and must be indexed.
    let words = Schema {
        skips_scan: false,
        ..schema.clone()
    }
    .words();
    let mut requests = vec![[request(&["FT.CREATE"]), words].concat()];
    for alias in &schema.aliases {
        requests.push(request(&[&b"FT.ALIASUPDATE"[..], alias, &schema.name]));
    }
    for list in schema.synonyms.lists() {
        let update = [&[&b"FT.SYNUPDATE"[..], &schema.name], &list[..]].concat();
        requests.push(request(&update));
    }
    requests
}

fn call(peer: &mut Peer<'_>, schema: &Schema, words: &[&[u8]]) -> Result<Reply, Failure> {
    peer.try_call(words)?
        .or_else(|refusal| refused(peer, schema, &refusal))
}

fn refused<T>(peer: &Peer<'_>, schema: &Schema, refusal: &str) -> Result<T, Failure> {
    fail(format!(
        "{} refuses the search index {}: {refusal}",
        peer.address,
        schema.name.escape_ascii()
    ))
}
