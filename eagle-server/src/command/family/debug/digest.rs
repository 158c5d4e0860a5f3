//! DEBUG DIGEST and DIGEST-VALUE: a [hash of data](crate::command::request::types::digest) that does not depend on the
//! order in which the data is stored.
//!
//! A value mixes its type number (32 bits, big-endian), and its type adds the content. A key that expires adds the word
//! `!!expire!!`. A database mixes its number, and then adds, for each key, a digest in which first the key and then the
//! value were mixed. All this follows the server of the dialect, so both have the same digest for a value.

use crate::command::request::types::{self, digest::Digest};
use eagle_base::config::Differences;
use eagle_core::store::{KeyInfo, StoreError, View};

/// Mixes the value of a key into a digest.
fn mix_value(
    digest: &mut Digest,
    view: &View<'_>,
    db: u8,
    entry: &KeyInfo<'_>,
    dialect: &Differences,
) -> Result<(), StoreError> {
    let of = types::of(entry);
    digest.mix(&of.digest_number.to_be_bytes());
    (of.digest)(digest, view, db, entry.key(), dialect)?;
    if entry.ttl_at().is_some() {
        digest.add(b"!!expire!!");
    }
    Ok(())
}

/// The digest of one value; all zero for a key that does not exist.
pub(super) fn of_value(
    view: &View<'_>,
    db: u8,
    key: &[u8],
    dialect: &Differences,
) -> Result<Digest, StoreError> {
    let mut digest = Digest::default();
    if let Some(entry) = view.find(db, key) {
        mix_value(&mut digest, view, db, &entry, dialect)?;
    }
    Ok(digest)
}

/// The digest of databases `dbs`; all zero if they are empty.
pub(super) fn of_databases(
    view: &View<'_>,
    dbs: std::ops::Range<u8>,
    dialect: &Differences,
) -> Result<Digest, StoreError> {
    let mut whole = Digest::default();
    for db in dbs {
        if view.len(db) == 0 {
            continue;
        }
        whole.mix(&u32::from(db).to_be_bytes());
        let mut outcome = Ok(());
        view.for_each(db, &mut |entry| {
            let mut digest = Digest::default();
            digest.mix(entry.key());
            let _scope = eagle_core::store::ReadScope::begin();
            outcome = outcome.and(mix_value(&mut digest, view, db, entry, dialect));
            whole.add_part(digest);
        });
        outcome?;
    }
    Ok(whole)
}
