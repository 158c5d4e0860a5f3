//! Builds: walks through all keys of a database, for new indexes and added fields. Indexes that wait at the same place share a walk.

use super::live::{Key, Live};
use super::reading::{Reason, Unread};
use super::source::{Interrupt, Source};
use super::state::{STEP_KEYS, State};
use eagle_core::store::SLOTS;
use parking_lot::Mutex;
use std::sync::Arc;

/// The place at which a walk continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Walk {
    pub slot: u16,
    pub position: u64,
    /// The keys passed so far, and those of the database at the last step.
    pub passed: u64,
    pub total: u64,
}

impl Walk {
    pub fn has_slots_left(&self) -> bool {
        usize::from(self.slot) < SLOTS
    }
}

#[derive(Clone)]
pub(super) struct Build {
    pub number: u64,
    /// The ids of the indexes that have joined. Some may have left since. The others are all in one database.
    members: Arc<Vec<u64>>,
    pub walk: Walk,
    /// The next keys of the walk, and its place after them.
    pub walked: Option<(Unread, Walk)>,
    /// Held by the query that helps with the build. The other queries wait without a thread.
    pub helper: Arc<Mutex<()>>,
}

impl State {
    pub fn build_of(&self, live: &Live) -> Option<&Build> {
        let number = live.build?;
        self.builds.iter().find(|build| build.number == number)
    }

    /// The share of an index that is built; 1 only when all is.
    pub fn progress(&self, live: &Live) -> f64 {
        let Some(build) = self.build_of(live) else {
            return 1.0;
        };
        let mut walk = build.walk;
        if let Some((unread, next)) = &build.walked {
            walk.passed += unread.done() as u64;
            walk.total = next.total;
        }
        (walk.passed as f64 / walk.total.max(1) as f64).min(0.99)
    }

    fn members<'s>(&'s self, build: &'s Build) -> impl Iterator<Item = &'s Arc<Live>> {
        let joined = build.members.iter().filter_map(|id| self.indexes.get(*id));
        joined.filter(|live| live.build == Some(build.number))
    }

    /// Adds or replaces an index that must read the keys from `walk` on.
    pub fn put_unbuilt(&mut self, mut live: Live, walk: Walk) {
        let fits = |build: &Build| {
            build.walk == walk
                && build.walked.is_none()
                && self
                    .members(build)
                    .next()
                    .is_none_or(|member| member.db == live.db)
        };
        let at = self.builds.iter().position(fits).unwrap_or_else(|| {
            self.builds.push(Build {
                number: rand::random(),
                members: Arc::default(),
                walk,
                walked: None,
                helper: Arc::default(),
            });
            self.builds.len() - 1
        });
        Arc::make_mut(&mut self.builds[at].members).push(live.id());
        live.build = Some(self.builds[at].number);
        self.indexes.put(live);
    }

    /// Gives the next keys of a walk to its indexes.
    pub fn build(&mut self, source: Source<'_>, number: u64) -> Result<(), Interrupt> {
        let Some(build) = self.builds.iter().find(|build| build.number == number) else {
            return Ok(());
        };
        let Some(db) = self.members(build).next().map(|live| live.db) else {
            self.builds.retain(|build| build.number != number);
            return Ok(());
        };
        let walked = match build.walked.clone() {
            Some(walked) => walked,
            None => self.walk_on(source, db, build)?,
        };
        let at = self.builds.iter().position(|build| build.number == number);
        let at = at.expect("just found");
        // From here on, no index can join and miss these keys.
        self.builds[at].walked = Some(walked.clone());
        // Keys that were just written take their order from the journal, not from the walk.
        self.catch_up(source)?;
        let (mut unread, mut walk) = walked;
        let is_read = self.read(source, &mut unread, Reason::Walked(number))?;
        walk.total = source.keyspace.len(db);
        let build = &mut self.builds[at];
        build.walked = (!is_read).then_some((unread, walk));
        if is_read {
            build.walk = walk;
        }
        if !build.walk.has_slots_left() {
            let build = self.builds.remove(at);
            for id in Vec::from_iter(self.members(&build).map(|live| live.id())) {
                self.indexes.revise(id, |live| {
                    (live.build, live.built_fields) = (None, live.index.schema().fields.len());
                });
            }
            self.milestone += 1;
        }
        Ok(())
    }

    /// The next keys of a walk, and its place after them.
    fn walk_on(
        &self,
        source: Source<'_>,
        db: u8,
        build: &Build,
    ) -> Result<(Unread, Walk), Interrupt> {
        let (mut walk, mut keys) = (build.walk, Vec::<(u64, Key)>::new());
        let passed_max = walk.passed + 16 * STEP_KEYS as u64;
        let visit = |keys: &mut Vec<_>, key: &[u8]| {
            let members = self
                .indexes
                .covering(key)
                .filter(|live| live.build == Some(build.number));
            keys.extend(members.map(|live| (live.id(), key.into())));
        };
        while walk.has_slots_left() && keys.len() < STEP_KEYS && walk.passed < passed_max {
            // The count may be that of an unfinished transaction. That transaction has noted its keys.
            match source.keyspace.slot_len(db, walk.slot) {
                0 => (walk.slot, walk.position) = (walk.slot + 1, 0),
                _ => scan(source, db, &mut walk, |key| visit(&mut keys, key))?,
            }
        }
        self.check_databases(source)
            .map(|()| (Unread::of(keys), walk))
    }
}

/// Visits some keys of the walk's slot, and advances the walk.
pub(super) fn scan(
    source: Source<'_>,
    db: u8,
    walk: &mut Walk,
    mut visit: impl FnMut(&[u8]),
) -> Result<(), Interrupt> {
    const LOCKED_KEYS: usize = 128;
    let next = source.look(walk.slot, |view| {
        view.scan_slot(
            db,
            walk.slot,
            walk.position,
            LOCKED_KEYS,
            &mut |entry, _| {
                walk.passed += 1;
                visit(entry.key());
            },
        )
    })?;
    (walk.slot, walk.position) = next.map_or((walk.slot + 1, 0), |position| (walk.slot, position));
    Ok(())
}
