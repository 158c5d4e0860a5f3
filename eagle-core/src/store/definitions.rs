//! The definitions of a database's search indexes. They hang on its root array, so they are flushed, swapped and staged with
//! its keys. One immutable block has them all, and is replaced with all slots locked.

use super::blocks::Reader;
use super::catalogue::{content, replace};
use super::dash::Words;
use super::error::StoreError;
use super::keyspace::Keyspace;
use super::root;
use super::view::View;

/// The definition of a search index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexDefinition {
    /// The caller's number for the index.
    pub id: u64,
    /// The journal notes the hashes and JSON documents whose keys begin with one of these.
    pub prefixes: Vec<Vec<u8>>,
    /// The store does not look into these bytes.
    pub schema: Vec<u8>,
}

impl IndexDefinition {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.id.to_le_bytes());
        out.extend((self.prefixes.len() as u64).to_le_bytes());
        for text in self.prefixes.iter().chain([&self.schema]) {
            out.extend((text.len() as u64).to_le_bytes());
            out.extend(text);
        }
    }

    fn read(bytes: &mut &[u8]) -> Option<IndexDefinition> {
        fn word(bytes: &mut &[u8]) -> Option<u64> {
            Some(u64::from_le_bytes(*bytes.split_off(..8)?.first_chunk()?))
        }
        fn text(bytes: &mut &[u8]) -> Option<Vec<u8>> {
            let len = word(bytes)? as usize;
            Some(bytes.split_off(..len)?.to_vec())
        }
        Some(IndexDefinition {
            id: word(bytes)?,
            prefixes: (0..word(bytes)?)
                .map(|_| text(bytes))
                .collect::<Option<_>>()?,
            schema: text(bytes)?,
        })
    }
}

fn read_block(reader: &Reader<'_>, at: u64) -> Vec<IndexDefinition> {
    let mut bytes = if at == 0 { &[] } else { content(reader, at) };
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let definition = IndexDefinition::read(&mut bytes);
        all.push(definition.expect("the pool is damaged: a definition is cut off"));
    }
    all
}

impl Keyspace {
    /// The offset of the block with the definitions of `db`, or 0.
    pub(super) fn definitions_block(&self, reader: &Reader<'_>, db: u8) -> u64 {
        self.array(reader, db)
            .map_or(0, |array| reader.load(root::definitions_at(array)))
    }

    /// The definitions of these databases, each with its database. They must not change meanwhile.
    pub(super) fn definitions_of(
        &self,
        reader: &Reader<'_>,
        databases: impl Iterator<Item = u8>,
    ) -> Vec<(u8, IndexDefinition)> {
        let of = |db| read_block(reader, self.definitions_block(reader, db));
        databases
            .flat_map(|db| of(db).into_iter().map(move |definition| (db, definition)))
            .collect()
    }

    /// Has the journal note exactly the keys that the definitions cover, those of staged databases included.
    pub(super) fn fit_journal(&self, reader: &Reader<'_>) {
        let all = self.definitions_of(reader, 0..=u8::MAX).into_iter();
        self.journal_prefixes(all.flat_map(|(_, one)| one.prefixes).collect(), false);
    }
}

impl View<'_> {
    /// The definitions of `db`, with this view's own changes. Needs no lock.
    pub fn index_definitions(&self, db: u8) -> Vec<IndexDefinition> {
        let block = |reader: &Reader<'_>| self.keyspace().definitions_block(reader, db);
        let at = match self.locks.any() {
            true => block(&self.reader()),
            false => self.read(0, block).0,
        };
        read_block(&self.reader(), at)
    }

    /// Replaces the definitions of `db`. Needs [`Access::All`](super::Access::All). Counts as a change.
    pub fn set_index_definitions(
        &mut self,
        db: u8,
        definitions: &[IndexDefinition],
    ) -> Result<(), StoreError> {
        assert!(self.locks_all(), "definitions change with all slots locked");
        let mut bytes = Vec::new();
        definitions.iter().for_each(|one| one.write(&mut bytes));
        self.change(|change| {
            let keyspace = change.keyspace;
            keyspace.make_journal(change.writer.guard)?;
            keyspace.make_array(change.writer.guard, db)?;
            keyspace.raise_definitions_version();
            // The present prefixes stay, as the transaction may be undone.
            let prefixes = definitions.iter().flat_map(|one| one.prefixes.clone());
            keyspace.journal_prefixes(prefixes.collect(), true);
            let array = keyspace.array(&change.writer.reader(), db);
            let word_at = root::definitions_at(array.expect("just made"));
            replace(change, word_at, &bytes)
        })
    }

    /// Ends the journal's notes for the prefixes of dropped indexes. Does nothing unless the view has locked some slots but not
    /// all: only then are the definitions that it sees committed and constant.
    pub fn narrow_journal(&self) {
        if self.locks.any() && !self.locks_all() {
            self.keyspace().fit_journal(&self.reader());
        }
    }
}
