//! Gives each command of a round to the primaries that need it.

use super::follower::Target;
use crate::archive::applier::{POSITION_PREFIX, Refusal};
use crate::archive::times::Trouble;
use crate::archive::{Classify, Effect};
use eagle_archive::cursor::Command;
use eagle_base::propagation::request;
use eagle_cluster::{SLOT_COUNT, SlotSet};
use eagle_core::store::key_slot;
use std::collections::BTreeMap;

/// Writes that treat each key by itself, with the number of words for a key. With forwarding, their keys may be of any slots.
const DIVISIBLE: [(&str, usize); 5] = [
    ("DEL", 1),
    ("UNLINK", 1),
    ("MSET", 2),
    ("JSON.MSET", 3),
    ("TS.MADD", 3),
];

pub(super) struct Router<'r> {
    pub targets: &'r mut [Target],
    pub owners: &'r [usize],
    pub classify: Classify,
    pub repetitions: &'r mut Trouble,
    pub from_ms: u64,
    pub key_positions: Vec<usize>,
}

impl Router<'_> {
    /// `owned` are the track's slots at this point.
    pub fn route(
        &mut self,
        track: u32,
        owned: &SlotSet,
        command: &Command<'_>,
    ) -> Result<(), Refusal> {
        let words: Vec<&[u8]> = command.words.iter().collect();
        self.key_positions.clear();
        let effect = (self.classify)(&words, &mut self.key_positions);
        let receivers = match effect {
            Effect::Unknown => {
                let name = words[0].escape_ascii();
                return Err(
                    format!("the archive has the command '{name}' of a later version").into(),
                );
            }
            Effect::Keys => {
                let mut owners = self
                    .key_positions
                    .iter()
                    .map(|at| self.owner(words[*at], owned));
                let first = owners.next().flatten();
                if owners.any(|other| other != first) {
                    return self.divide(track, owned, command, &words);
                }
                first.map_or(0..0, |owner| owner..owner + 1)
            }
            Effect::None => return Ok(()),
            _ if owned.is_empty() => return Ok(()),
            Effect::Flush if owned.len() < SLOT_COUNT.into() => {
                return Err(Refusal::Diverged("a shard has been flushed".to_owned()));
            }
            Effect::Indexes => 0..1,
            Effect::Flush | Effect::Functions => 0..self.targets.len(),
        };
        for index in receivers {
            self.give(index, track, command, effect)?;
        }
        Ok(())
    }

    /// The target of a key; `None` if the key's writes in this track do not count.
    fn owner(&self, key: &[u8], owned: &SlotSet) -> Option<usize> {
        let slot = key_slot(key);
        // The source may be a standby itself.
        (owned.contains(slot) && !key.starts_with(POSITION_PREFIX.as_bytes()))
            .then(|| self.owners[usize::from(slot)])
    }

    /// Gives each target its own keys of a command.
    fn divide(
        &mut self,
        track: u32,
        owned: &SlotSet,
        command: &Command<'_>,
        words: &[&[u8]],
    ) -> Result<(), Refusal> {
        let name = words[0];
        let Some((_, step)) = DIVISIBLE
            .iter()
            .find(|(it, _)| it.as_bytes().eq_ignore_ascii_case(name))
        else {
            return Err(Refusal::Diverged(format!(
                "{} has joined keys of several shards",
                name.escape_ascii()
            )));
        };
        let mut parts = BTreeMap::new();
        for of_key in words[1..].chunks(*step) {
            if let Some(owner) = self.owner(of_key[0], owned) {
                parts
                    .entry(owner)
                    .or_insert_with(|| vec![name])
                    .extend(of_key);
            }
        }
        for (index, part) in parts {
            let mut encoded = Vec::new();
            request(&mut encoded, &part);
            self.give(
                index,
                track,
                &Command {
                    encoded: &encoded,
                    ..*command
                },
                Effect::Keys,
            )?;
        }
        Ok(())
    }

    /// Adds a command to a target's batch, unless the target has it.
    fn give(
        &mut self,
        index: usize,
        track: u32,
        command: &Command<'_>,
        effect: Effect,
    ) -> Result<(), Refusal> {
        let target = &mut self.targets[index];
        let applied = target.position.applied.get(&track);
        if applied.is_some_and(|end| command.end <= *end)
            || target.position.instant_ms > self.from_ms
        {
            return Ok(());
        }
        let is_repeated = matches!(effect, Effect::Indexes | Effect::Functions);
        if is_repeated {
            target.send()?;
            target.applier.drain()?;
        } else if target.applier.lacks_room_for(command.encoded.len()) && !command.is_attached {
            target.send()?;
        }
        match effect {
            Effect::Indexes => target
                .applier
                .push_words(command.db, &keeping_keys(command)),
            _ => target.applier.push(command.db, command.encoded),
        }
        target.position.applied.insert(track, command.end);
        if is_repeated {
            target.run_repeated(self.repetitions)?;
        }
        Ok(())
    }
}

/// A change of an index that deletes no keys; the source sends its deletions itself. When a second shard repeats a drop, the name may
/// belong to a TEMPORARY index already, which would take its keys with it.
fn keeping_keys<'c>(command: &Command<'c>) -> Vec<&'c [u8]> {
    let mut words: Vec<&[u8]> = command.words.iter().collect();
    if matches!(words[..], [name, _] if name.eq_ignore_ascii_case(b"FT._DROPINDEXIFX")) {
        words.push(b"_FORCEKEEPDOCS");
    }
    words
}
