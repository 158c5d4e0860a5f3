//! Replaces all data of a standby by those of an instant. The old data are served until the new ones are rebuilt, and
//! known to fit.

use super::follower::{Follower, Target};
use super::position::Position;
use crate::archive::applier::{Applier, POSITION_PREFIX, Refusal};
use crate::archive::choice::Point;
use crate::archive::replay::{Replayed, Writes, replay};
use crate::archive::times::{log, shown};
use crate::backup::{
    REHEARSAL_END, Stored, StoredFile, check_standby, definitions, libraries, rehearsal_of,
};
use crate::layout::slot_ranges;
use crate::outcome::{Failure, counted, fail};
use crate::peer::Peer;
use eagle_core::store::key_slot;
use eagle_rdb::dump;
use eagle_rdb::reader::{Key, Record};

impl Follower<'_> {
    /// Rebuilds the data of an instant on this machine.
    pub fn rebuild(
        &mut self,
        point: Point,
        writes: Writes,
        why: &str,
    ) -> Result<Replayed, Failure> {
        log(&format!(
            "The standby is loaded as of {}, because {why}.",
            shown(point.instant_ms)
        ));
        replay(
            self.log,
            point,
            writes,
            (&eagle_cluster::SlotSet::full()).into(),
            self.classify,
            self.options.work_dir.as_deref(),
        )
    }

    /// Fails unless all primaries can take these data.
    pub fn check_fit(&self, replayed: &Replayed) -> Result<(), Failure> {
        let (access, libraries) = (&self.options.access, libraries(&replayed.stored));
        for Target { applier, slots, .. } in &self.targets {
            let Applier { address, key, .. } = applier;
            check_standby(&mut Peer::node(address, access), slots, &replayed.stored)?;
            for (name, code) in &libraries {
                let mut trial = Applier::connect(address, access, key.clone())?;
                trial.push_words(0, &[b"FUNCTION", b"LOAD", b"REPLACE", &rehearsal_of(code)]);
                match trial.run(trial.position().to_vec()) {
                    Err(Refusal::Diverged(why)) if !why.contains(REHEARSAL_END) => {
                        return fail(format!("the functions of {name} cannot be loaded: {why}"));
                    }
                    Err(Refusal::Other(failure)) => return Err(failure),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    pub fn load(&mut self, point: Point, replayed: &Replayed) -> Result<(), Failure> {
        // The connections may have been idle for long.
        self.reconnect()?;
        self.report.lock().is_stopped = false;
        self.report.lock().is_reloading = true;
        self.report.send(&self.options.access);
        self.replace(point, &replayed.stored)
            .map_err(Refusal::into_failure)?;

        let load = rand::random();
        for target in &mut self.targets {
            target.position = Position {
                archive: self.log.state.archive.clone(),
                load,
                stage: self.stage,
                slots: slot_ranges(&target.slots),
                head: self.log.state.head,
                timeline: point.timeline,
                reach_ms: point.instant_ms,
                ..Position::default()
            };
            target
                .position
                .arrive(point.instant_ms, &replayed.places, &self.log.state);
            target.store_position()?;
        }
        let mut report = self.report.lock();
        (report.applied_ms, report.is_reloading) = (point.instant_ms, false);
        drop(report);
        self.report.send(&self.options.access);
        let keys = counted(replayed.stored.keys(), "key");
        log(&format!(
            "The standby has {keys} as of {}.",
            shown(point.instant_ms)
        ));
        Ok(())
    }

    fn replace(&mut self, point: Point, stored: &Stored) -> Result<(), Refusal> {
        for target in &mut self.targets {
            target.position = Position {
                load: rand::random(),
                is_loading: true,
                accepted: Some((self.log.state.archive.clone(), point.timeline)),
                stage: self.stage,
                ..Position::default()
            };
            target.applier.push_words(0, &[b"FLUSHALL", b"ASYNC"]);
            target.applier.push_words(0, &[b"FUNCTION", b"FLUSH"]);
            target.applier.run(target.position.encode())?;
        }
        for file in &stored.files {
            file.read(|record| match record {
                Record::Key(key) => self.restore(&key, file),
                _ => Ok(()),
            })?;
        }
        let libraries = libraries(stored);
        for target in &mut self.targets {
            target.applier.run(target.position.encode())?;
            for code in libraries.values() {
                let load: &[&[u8]] = &[b"FUNCTION", b"LOAD", b"REPLACE", code];
                target.applier.push_words(0, load);
            }
            target.applier.run(target.position.encode())?;
        }
        // A cluster spreads the definitions by itself.
        if let Some(first) = self.targets.first_mut() {
            for (db, request) in definitions(stored) {
                let words: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
                first.applier.push_words(db as u8, &words);
                first.applier.run(first.position.encode())?;
            }
        }
        Ok(())
    }

    /// Keys that have expired are restored too: the stream deletes them, or prolongs their life.
    fn restore(&mut self, key: &Key<'_>, file: &StoredFile) -> Result<(), Refusal> {
        let slot = key_slot(&key.key);
        if !file.slots.contains(slot) || key.key.starts_with(POSITION_PREFIX.as_bytes()) {
            return Ok(());
        }
        let target = &mut self.targets[self.owners[usize::from(slot)]];
        let payload = dump::seal([&[key.kind], key.encoded].concat());
        let at_ms = key.expires_at_ms.unwrap_or(0).to_string();
        let (name, at_ms) = (&key.key[..], at_ms.as_bytes());
        let words = [b"RESTORE", name, at_ms, &payload, b"ABSTTL", b"REPLACE"];
        if target.applier.lacks_room_for(payload.len()) {
            // After a batch that is refused, no later one may run.
            target.position.load = target.position.load.wrapping_add(1);
            target.send()?;
        }
        target.applier.push_words(key.db as u8, &words);
        Ok(())
    }
}
