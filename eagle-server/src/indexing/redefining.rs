//! Makes the list of indexes follow the definitions in the pool.

use super::building::Walk;
use super::live::{Life, Live};
use super::source::{Interrupt, Source};
use super::state::State;
use eagle_core::store::{DATABASES_MAX, IndexDefinition, Keyspace, SLOTS, View};
use eagle_persist::indexes::{Coverage, definition, schema_of};
use hashbrown::HashSet;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The definitions that may have changed.
#[derive(Default)]
struct News {
    version: u64,
    /// The head of the journal.
    head: u64,
    /// Each with its database and the scope of that.
    definitions: Vec<(u8, u64, IndexDefinition)>,
    /// The ids of indexes that are dropped, unless they are among those.
    doubted: HashSet<u64>,
}

impl State {
    /// The lock of any slot keeps definitions from changing.
    fn news(&self, view: &View<'_>) -> News {
        let keyspace = view.keyspace();
        let mut news = News {
            version: keyspace.definitions_version(),
            head: keyspace.journal_head(),
            ..News::default()
        };
        let Some(mut names) = self
            .version
            .and_then(|known| keyspace.redefined_since(known).1)
        else {
            view.narrow_journal();
            news.doubted
                .extend(self.indexes.all().map(|live| live.id()));
            for db in 0..DATABASES_MAX as u8 {
                let (scope, all) = (view.index_scope(db), view.index_definitions(db));
                news.definitions
                    .extend(all.into_iter().map(|one| (db, scope, one)));
            }
            return news;
        };
        names.sort_unstable();
        names.dedup();
        for (db, name) in names {
            news.doubted
                .extend(self.indexes.named(db, &name).map(|live| live.id()));
            news.definitions
                .extend(definition(view, db, &name).map(|one| (db, view.index_scope(db), one)));
        }
        news
    }

    pub(super) fn read_definitions(&mut self, source: Source<'_>) -> Result<(), Interrupt> {
        let keyspace = source.keyspace;
        if self.version == Some(keyspace.definitions_version()) {
            return Ok(());
        }
        let slot = rand::random_range(0..SLOTS as u16);
        let mut news = source.look(slot, |view| self.news(view))?;
        for (_, _, definition) in &news.definitions {
            news.doubted.remove(&definition.id);
        }
        for id in &news.doubted {
            self.indexes.remove(*id);
        }
        // Indexes join builds by their databases, which SWAPDB changes for all at once.
        for (db, scope, definition) in &news.definitions {
            let has_moved = |live: &Arc<Live>| (live.db, live.scope) != (*db, *scope);
            if self.indexes.get(definition.id).is_some_and(has_moved) {
                self.indexes
                    .edit(definition.id, |live| (live.db, live.scope) = (*db, *scope));
            }
        }
        for (db, scope, definition) in &news.definitions {
            self.follow(keyspace, (*db, *scope), definition);
        }
        // Without a checkpoint, the state begins at the journal's head, as after lost notes.
        let saved = std::mem::take(&mut self.saved);
        if self.version.is_none() && saved.is_empty() && !self.indexes.is_empty() {
            source.await_writers()?;
        }
        // Narrowing reads all definitions, so it waits until many prefixes may be unused.
        self.changes_since_narrowing +=
            (news.version - self.version.unwrap_or(news.version)) as usize;
        if self.changes_since_narrowing > self.indexes.len() {
            source.look(slot, |view| view.narrow_journal())?;
            self.changes_since_narrowing = 0;
        }
        (self.version, self.defined_until) = (Some(news.version), news.head);
        self.milestone += 1;
        Ok(())
    }

    /// Adds the index of a definition, or gives it the new schema.
    pub(super) fn follow(
        &mut self,
        keyspace: &Keyspace,
        (db, scope): (u8, u64),
        definition: &IndexDefinition,
    ) {
        let (id, checksum) = (definition.id, xxh3_64(&definition.schema));
        let former = self.indexes.get(id);
        if former.is_some_and(|live| live.checksum == checksum) {
            return;
        }
        let (schema, (coverage, _)) =
            (Arc::new(schema_of(definition)), Coverage::split(definition));
        let defined = |live| Live {
            db,
            scope,
            checksum,
            coverage,
            ..live
        };
        let found = match former {
            Some(live) => Some((Live::clone(live), None)),
            None => self
                .saved
                .get(&id)
                .and_then(|saved| saved.open(schema.clone())),
        };
        let Some((mut live, walk)) = found else {
            return self.begin(keyspace, defined(Live::new(id, schema)));
        };
        let scans = live.coverage.scans != coverage.scans;
        if !scans && live.build.is_none() && walk.is_none() {
            live.revision += u64::from(live.built_fields != schema.fields.len());
            live.built_fields = schema.fields.len();
        }
        live.revision += u64::from(scans);
        live.index.set_schema(schema);
        live.note_use();
        match scans.then(Walk::default).or(walk) {
            Some(walk) => self.put_unbuilt(defined(live), walk),
            None => self.indexes.put(defined(live)),
        }
    }

    /// Adds or replaces an index that is empty.
    pub(super) fn begin(&mut self, keyspace: &Keyspace, mut live: Live) {
        self.milestone += 1;
        let Some(since) = live.coverage.since else {
            return self.put_unbuilt(live, Walk::default());
        };
        if since < self.position && keyspace.journal_entries(since, 0).is_none() {
            let name = eagle_base::log::user_data(live.index.schema().name.escape_ascii());
            tracing::warn!(
                "The search index {name} now covers all keys with its prefixes: it is not known any more which ones SKIPINITIALSCAN has left out"
            );
            return self.put_unbuilt(live, Walk::default());
        }
        self.go_back_to(since);
        live.built_fields = live.index.schema().fields.len();
        self.indexes.put(live);
    }

    /// Discards the content of a search index, and schedules its rebuild. `life` identifies the index and its current build.
    pub fn discard(&mut self, keyspace: &Keyspace, life: Life) {
        Arc::make_mut(&mut self.saved).retain(|_, saved| saved.life != life);
        if let Some(live) = self.indexes.living(life) {
            self.begin(keyspace, live.emptied());
        }
    }
}
