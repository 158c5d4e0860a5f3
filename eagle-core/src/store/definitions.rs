//! The definitions of a database's search indexes. They hang on its root array, so they are flushed, swapped and staged with
//! its keys. They change with all slots locked.
//!
//! One table has the definitions by their names, and another has the aliases. Definitions without names are in one immutable block.

use std::sync::atomic::{Ordering::Acquire, fence};
use std::time::Duration;

use super::blocks::Reader;
use super::catalogue::{content, replace};
use super::change::Change;
use super::dash::{Words, WordsMut};
use super::error::StoreError;
use super::keyspace::Keyspace;
use super::locks::Access;
use super::member_table::{MemberTable, Removal, pair};
use super::root;
use super::trash::TrashKind;
use super::view::View;

/// How long a reader without locks waits for one, to keep writers of definitions out.
const LOCK_WAIT_MAX: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
enum Table {
    Definitions,
    Aliases,
}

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

fn decode(mut bytes: &[u8]) -> Vec<IndexDefinition> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let definition = IndexDefinition::read(&mut bytes);
        all.push(definition.expect("the pool is damaged: a definition is cut off"));
    }
    all
}

/// The blocks with the definitions of a database.
#[derive(Clone, Copy, Default)]
struct Blocks {
    /// The offset of the block of unnamed definitions, or 0.
    unnamed: u64,
    tables: [Option<MemberTable>; 2],
}

impl Blocks {
    fn table(self, table: Table) -> Option<MemberTable> {
        self.tables[table as usize]
    }

    /// The encoded definitions: the unnamed ones, and then the others in the order of their names.
    fn bytes(self, reader: &Reader<'_>) -> Vec<u8> {
        let records = self
            .table(Table::Definitions)
            .map(|table| table.records(reader));
        let mut named = Vec::from_iter(
            records
                .into_iter()
                .flatten()
                .map(|record| pair(reader, record)),
        );
        named.sort_unstable();
        let unnamed = (self.unnamed != 0).then(|| content(reader, self.unnamed));
        Vec::from_iter(
            unnamed
                .into_iter()
                .chain(named.into_iter().map(|(_, bytes)| bytes)),
        )
        .concat()
    }
}

impl Keyspace {
    fn definition_blocks(&self, reader: &Reader<'_>, db: u8) -> Blocks {
        let table = |word_at| {
            Some(reader.load(word_at))
                .filter(|at| *at != 0)
                .map(MemberTable::at)
        };
        let of = |array| Blocks {
            unnamed: reader.load(root::definitions_at(array)),
            tables: root::index_tables_at(array).map(table),
        };
        self.array(reader, db).map(of).unwrap_or_default()
    }

    pub(super) fn has_definitions(&self, reader: &Reader<'_>, db: u8) -> bool {
        let blocks = self.definition_blocks(reader, db);
        blocks.unnamed != 0 || blocks.tables.iter().any(Option::is_some)
    }

    /// See [`View::index_scope`]. The header of the table never moves.
    pub(super) fn index_scope(&self, reader: &Reader<'_>, db: u8) -> u64 {
        let table = self.definition_blocks(reader, db).table(Table::Definitions);
        table.map_or(0, |table| table.header() / 8)
    }

    /// The definitions of these databases, each with its database. They must not change meanwhile.
    pub(super) fn definitions_of(
        &self,
        reader: &Reader<'_>,
        databases: impl Iterator<Item = u8>,
    ) -> Vec<(u8, IndexDefinition)> {
        let of = |db| decode(&self.definition_blocks(reader, db).bytes(reader));
        databases
            .flat_map(|db| of(db).into_iter().map(move |definition| (db, definition)))
            .collect()
    }

    /// Has the journal note exactly the keys that the definitions cover, those of staged databases included.
    pub(super) fn fit_journal(&self, reader: &Reader<'_>) {
        let all = self.definitions_of(reader, 0..=u8::MAX);
        self.journal_prefixes(all.iter().map(|(_, one)| one), false);
    }
}

impl Change<'_, '_> {
    /// Makes the journal and the root array of `db`, which is returned. The journal notes the keys of `added` from now on.
    fn prepare_definitions(
        &mut self,
        db: u8,
        added: &[IndexDefinition],
    ) -> Result<u64, StoreError> {
        self.keyspace.make_journal(self.writer.guard)?;
        self.keyspace.make_array(self.writer.guard, db)?;
        // The present prefixes stay, as the transaction may be undone.
        self.keyspace.journal_prefixes(added.iter(), true);
        // Before the version rises: see `View::read_definitions`.
        self.writer.exclude_readers();
        Ok(self
            .keyspace
            .array(&self.writer.reader(), db)
            .expect("just made"))
    }

    /// Sets a member of the table that the word at `word_at` names, or removes it if `value` is empty.
    fn set_in_table(&mut self, word_at: u64, name: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.notes.dirty += 1;
        match (self.writer.load(word_at), value) {
            (0, []) => Ok(()),
            (0, _) => {
                self.keyspace
                    .raise_layout(self.writer.guard, root::VERSION_NAMED_INDEXES)?;
                let table = MemberTable::build(&mut self.writer, [(name, value)].into_iter())?;
                self.writer.store(word_at, table.header())
            }
            (header, []) => match MemberTable::at(header).remove_all(&mut self.writer, &[name])? {
                Removal::All(_) => self.discard_table(word_at),
                Removal::Some(_) => Ok(()),
            },
            (header, _) => MemberTable::at(header)
                .set(&mut self.writer, name, value)
                .map(drop),
        }
    }

    fn discard_table(&mut self, word_at: u64) -> Result<(), StoreError> {
        let header = self.writer.load(word_at);
        if header == 0 {
            return Ok(());
        }
        self.discard(TrashKind::Collection, header)?;
        self.writer.store(word_at, 0)
    }
}

impl<'a> View<'a> {
    /// Reads one state of the definitions of `db`. Without a lock, `read` is repeated if a definition has changed meanwhile, but
    /// not if only keys have.
    fn read_definitions<T>(&self, db: u8, read: impl Fn(&Reader<'a>, Blocks) -> T) -> T {
        let keyspace = self.keyspace();
        let blocks = |reader: &Reader<'_>| keyspace.definition_blocks(reader, db);
        if self.locks.any() {
            return read(&self.reader(), blocks(&self.reader()));
        }
        let mut _lock = None;
        loop {
            // A writer that has raised the version before this point keeps the read of the blocks out until it ends.
            let version = keyspace.definitions_version();
            let result = read(&self.reader(), self.read(0, blocks).0);
            fence(Acquire);
            if keyspace.definitions_version() == version {
                return result;
            }
            // A long read would never end amid many changes.
            _lock = keyspace.try_lock(Access::Slots(&[0]), LOCK_WAIT_MAX);
        }
    }

    fn in_table(&self, db: u8, table: Table, name: &[u8]) -> Vec<u8> {
        self.read_definitions(db, |reader, blocks| {
            let value = blocks
                .table(table)
                .and_then(|table| table.value(reader, name));
            value.unwrap_or_default().to_vec()
        })
    }

    /// The definitions of `db`, with this view's own changes: the unnamed ones, and then the others in the order of their names.
    /// Needs no lock.
    pub fn index_definitions(&self, db: u8) -> Vec<IndexDefinition> {
        decode(&self.read_definitions(db, |reader, blocks| blocks.bytes(reader)))
    }

    /// The definition with this name. Needs no lock.
    pub fn index_definition(&self, db: u8, name: &[u8]) -> Option<IndexDefinition> {
        decode(&self.in_table(db, Table::Definitions, name)).pop()
    }

    /// The number of definitions in `db`, unless some have no name. Needs no lock.
    pub fn named_index_count(&self, db: u8) -> Option<u64> {
        self.read_definitions(db, |reader, blocks| {
            let table = blocks.table(Table::Definitions);
            (blocks.unnamed == 0).then(|| table.map_or(0, |table| table.len(reader)))
        })
    }

    /// A number for the keys of `db` in the journal. It goes with them to another database, and stays the same as long as they
    /// have a named definition. Needs no lock.
    pub fn index_scope(&self, db: u8) -> u64 {
        self.read_definitions(db, |reader, _| self.keyspace().index_scope(reader, db))
    }

    /// The bytes that were stored for an alias; empty if there are none. Needs no lock.
    pub fn index_alias(&self, db: u8, alias: &[u8]) -> Vec<u8> {
        self.in_table(db, Table::Aliases, alias)
    }

    /// Replaces all definitions and aliases of `db` by unnamed definitions. Needs [`Access::All`]. Counts as a
    /// change.
    pub fn set_index_definitions(
        &mut self,
        db: u8,
        definitions: &[IndexDefinition],
    ) -> Result<(), StoreError> {
        assert!(self.locks_all(), "definitions change with all slots locked");
        let mut bytes = Vec::new();
        definitions.iter().for_each(|one| one.write(&mut bytes));
        self.change(|change| {
            let array = change.prepare_definitions(db, definitions)?;
            change.keyspace.raise_definitions_version();
            for word_at in root::index_tables_at(array) {
                change.discard_table(word_at)?;
            }
            replace(change, root::definitions_at(array), &bytes)
        })
    }

    /// Sets or removes the definition with this name, in a time that does not depend on the others. Needs
    /// [`Access::All`]. Counts as a change.
    pub fn set_index_definition(
        &mut self,
        db: u8,
        name: &[u8],
        definition: Option<IndexDefinition>,
    ) -> Result<(), StoreError> {
        let mut bytes = Vec::new();
        definition.iter().for_each(|one| one.write(&mut bytes));
        self.set_in_table(
            db,
            Table::Definitions,
            (name, &bytes),
            definition.as_slice(),
        )
    }

    /// Stores bytes for an alias, or removes it if they are empty. Needs [`Access::All`]. Counts as a change.
    pub fn set_index_alias(
        &mut self,
        db: u8,
        alias: &[u8],
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        self.set_in_table(db, Table::Aliases, (alias, bytes), &[])
    }

    fn set_in_table(
        &mut self,
        db: u8,
        table: Table,
        (name, value): (&[u8], &[u8]),
        added: &[IndexDefinition],
    ) -> Result<(), StoreError> {
        assert!(self.locks_all(), "definitions change with all slots locked");
        self.change(|change| {
            let array = change.prepare_definitions(db, added)?;
            change.keyspace.note_redefinition(db, name);
            change.set_in_table(root::index_tables_at(array)[table as usize], name, value)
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
