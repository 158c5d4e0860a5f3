//! Replaces all data of a standby by those of an instant. The old data are served until the new ones are ready to be sent.

use super::follower::Follower;
use super::position::Position;
use crate::archive::applier::{Applier, POSITION_PREFIX, Refusal};
use crate::archive::replay::replay;
use crate::archive::times::{log, shown};
use crate::backup::{Stored, StoredFile, definitions, libraries};
use crate::layout::slot_ranges;
use crate::outcome::{Failure, counted};
use eagle_archive::timeline::Plan;
use eagle_core::store::key_slot;
use eagle_rdb::dump;
use eagle_rdb::reader::{AnyKey, AnyRecord};

impl Follower<'_> {
    pub fn reload(&mut self, plan: &Plan<'_>, why: &str) -> Result<(), Failure> {
        let instant = shown(plan.instant_ms);
        log(&format!(
            "The standby is loaded as of {instant}, because {why}."
        ));
        let replayed = replay(self.log, plan, None, self.options.work_dir.as_deref())?;

        // The connections may have been idle for long, or have batches in flight that were refused.
        for target in &mut self.targets {
            let Applier { address, key, .. } = &target.applier;
            target.applier = Applier::connect(address, &self.options.access, key.clone())?;
            if Position::parse(target.applier.position()).stage > self.stage {
                return Err("a promotion has begun".to_owned().into());
            }
        }
        self.report.lock().is_reloading = true;
        self.report.send(&self.options.access);
        self.replace(&replayed.stored)
            .map_err(Refusal::into_failure)?;

        let load = rand::random();
        for target in &mut self.targets {
            target.position = Position {
                archive: self.log.state.archive.clone(),
                load,
                stage: self.stage,
                slots: slot_ranges(&target.slots),
                head: self.log.state.head,
                instant_ms: plan.instant_ms,
                places: replayed.places.clone(),
                reach_ms: plan.instant_ms,
                ..Position::default()
            };
            let ran = target.applier.run(target.position.encode());
            ran.map_err(Refusal::into_failure)?;
        }
        let mut report = self.report.lock();
        (report.applied_ms, report.is_reloading) = (plan.instant_ms, false);
        drop(report);
        self.report.send(&self.options.access);
        let keys = counted(replayed.stored.keys(), "key");
        log(&format!("The standby has {keys} as of {instant}."));
        Ok(())
    }

    fn replace(&mut self, stored: &Stored) -> Result<(), Refusal> {
        for target in &mut self.targets {
            target.position = Position {
                load: rand::random(),
                stage: self.stage,
                ..Position::default()
            };
            target.applier.push_words(0, &[b"FLUSHALL", b"ASYNC"]);
            target.applier.push_words(0, &[b"FUNCTION", b"FLUSH"]);
            target.applier.run(target.position.encode())?;
        }
        for file in &stored.files {
            file.read(|record| match record {
                AnyRecord::Key(key) => self.restore(&key, file),
                _ => Ok(()),
            })?;
        }
        let libraries = libraries(stored);
        for target in &mut self.targets {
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
    fn restore(&mut self, key: &AnyKey<'_>, file: &StoredFile) -> Result<(), Refusal> {
        let slot = key_slot(&key.key);
        if !file.slots.contains(slot) || key.key.starts_with(POSITION_PREFIX.as_bytes()) {
            return Ok(());
        }
        let target = &mut self.targets[self.owners[usize::from(slot)]];
        let payload = dump::seal([&[key.kind], key.encoded].concat());
        let at_ms = key.expires_at_ms.unwrap_or(0).to_string();
        let (name, at_ms) = (&key.key[..], at_ms.as_bytes());
        let words = [b"RESTORE", name, at_ms, &payload, b"ABSTTL", b"REPLACE"];
        target.applier.push_words(key.db as u8, &words);
        if target.applier.is_full() {
            // After a batch that is refused, no later one may run.
            target.position.load = target.position.load.wrapping_add(1);
            target.send()?;
        }
        Ok(())
    }
}
