//! Sending the keys of a backup to the servers that own them, by RESTORE, in pipelines.
//!
//! Each server has one batch under way while the next is filled, so memory does not grow with the backup.

use super::stored::{Stored, StoredFile};
use crate::admin::client::append_request;
use crate::admin::outcome::{Failure, Progress, fail, percent};
use crate::admin::peer::Peer;
use crate::cluster::{SLOT_COUNT, SlotSet};
use crate::persist::member_expiry;
use crate::persist::rdb::dump;
use crate::persist::rdb::reader::{Key, Reader, Record};
use crate::persist::rdb::writer::Use;
use eagle_core::resp::{Protocol, Reply, Writer};
use eagle_core::store::key_slot;
use std::fs::File;

const BATCH_BYTES: usize = 256 << 10;
const BATCH_REQUESTS: usize = 1000;
/// As much of a key as a message shows.
const NAME_BYTES_MAX: usize = 100;

/// A server that gets keys.
pub struct Target<'a> {
    pub peer: Peer<'a>,
    slots: SlotSet,
    db: u64,
    batch: Writer,
    /// The key of each request in the batch.
    batch_keys: Vec<Vec<u8>>,
    /// The same for the batch under way.
    sent_keys: Vec<Vec<u8>>,
}

impl<'a> Target<'a> {
    pub fn new(peer: Peer<'a>, slots: SlotSet) -> Target<'a> {
        Target {
            peer,
            slots,
            db: 0,
            batch: Writer::new(Protocol::Resp2),
            batch_keys: Vec::new(),
            sent_keys: Vec::new(),
        }
    }

    fn add(&mut self, key: &[u8], words: &[&[u8]]) -> Result<(), Failure> {
        append_request(&mut self.batch, words);
        self.batch_keys
            .push(key[..key.len().min(NAME_BYTES_MAX)].to_vec());
        match self.batch.len() >= BATCH_BYTES || self.batch_keys.len() >= BATCH_REQUESTS {
            true => self.send(),
            false => Ok(()),
        }
    }

    /// Reads the replies to the batch under way, and sends the next.
    fn send(&mut self) -> Result<(), Failure> {
        for key in self.sent_keys.drain(..) {
            if let Reply::Error(refusal) = self.peer.with(|client| client.receive())? {
                let refusal = String::from_utf8_lossy(&refusal);
                let (address, key) = (&self.peer.address, key.escape_ascii());
                return fail(format!(
                    "{address} refuses the key \"{key}\": {refusal}{}",
                    hint(&refusal)
                ));
            }
        }
        self.peer
            .with(|client| client.send(self.batch.as_bytes()))?;
        self.batch.clear();
        std::mem::swap(&mut self.sent_keys, &mut self.batch_keys);
        Ok(())
    }
}

fn hint(refusal: &str) -> &'static str {
    match refusal.split(' ').next().unwrap_or_default() {
        "MOVED" | "ASK" | "READONLY" => " (slots or roles have changed meanwhile)",
        "BUSYKEY" => " (a client has written it meanwhile)",
        _ if refusal.contains("payload version") => {
            " (it is older than the server that the backup is of)"
        }
        _ => "",
    }
}

/// The sending of one backup.
pub struct Feed<'t, 'a> {
    targets: &'t mut [Target<'a>],
    /// The index of each slot's target.
    owners: Vec<usize>,
    /// Keys that are there are overwritten.
    replaces: bool,
    /// The time at the targets, Unix milliseconds.
    now_ms: u64,
    /// The last key that was sent, and a field of it that expires.
    last_key: Option<Vec<u8>>,
    field: Vec<u8>,
    pub sent: u64,
    pub expired: u64,
}

impl<'t, 'a> Feed<'t, 'a> {
    /// The targets must have all slots.
    pub fn new(targets: &'t mut [Target<'a>], replaces: bool, now_ms: u64) -> Feed<'t, 'a> {
        let mut owners = vec![0; SLOT_COUNT.into()];
        for (index, target) in targets.iter().enumerate() {
            target
                .slots
                .iter()
                .for_each(|slot| owners[usize::from(slot)] = index);
        }
        Feed {
            targets,
            owners,
            replaces,
            now_ms,
            last_key: None,
            field: Vec::new(),
            sent: 0,
            expired: 0,
        }
    }

    /// Returns when every key is acknowledged.
    pub fn run(&mut self, stored: &Stored) -> Result<(), Failure> {
        let (keys, mut progress) = (stored.keys(), Progress::begin());
        for file in &stored.files {
            let unreadable =
                |error: &dyn std::fmt::Display| format!("{}: {error}", file.path.display());
            let input = File::open(&file.path).map_err(|error| unreadable(&error))?;
            let mut reader = Reader::begin(input, file.contents.bytes, true)
                .map_err(|error| unreadable(&error))?;
            while let Some(taken) = reader
                .next(|record| self.take(record, file))
                .map_err(|error| unreadable(&error))?
            {
                taken?;
                let done = self.sent + self.expired;
                progress
                    .show(|| format!("Restoring: {}, {done} of {keys} keys", percent(done, keys)));
            }
        }
        // The first round sends the last batches, the second reads their replies.
        for _ in 0..2 {
            self.targets.iter_mut().try_for_each(Target::send)?;
        }
        Ok(())
    }

    fn take(&mut self, record: Record<'_>, file: &StoredFile) -> Result<(), Failure> {
        match record {
            Record::Key(key) => {
                self.last_key = None;
                if !file.slots.contains(key_slot(&key.key)) {
                    return Ok(());
                }
                if key.expires_at_ms.is_some_and(|at_ms| at_ms <= self.now_ms) {
                    self.expired += 1;
                    return Ok(());
                }
                self.restore(&key)?;
                self.sent += 1;
                self.last_key = Some(key.key.into_owned());
            }
            Record::Empty { .. } => self.last_key = None,
            // KeyDB notes the expiry of fields after their hash.
            Record::Note(name, field) if *name == *member_expiry::MEMBER => {
                self.field = field.into_owned()
            }
            Record::Note(name, at_ms) if *name == *member_expiry::TIME => {
                if let Some(key) = &self.last_key {
                    let target = &mut self.targets[self.owners[usize::from(key_slot(key))]];
                    target.add(
                        key,
                        &[b"HPEXPIREAT", key, &at_ms, b"FIELDS", b"1", &self.field],
                    )?;
                }
            }
            Record::Note(..) | Record::Function(_) => {}
        }
        Ok(())
    }

    fn restore(&mut self, key: &Key<'_>) -> Result<(), Failure> {
        let name = &key.key[..];
        let target = &mut self.targets[self.owners[usize::from(key_slot(name))]];
        if target.db != key.db {
            target.db = key.db;
            target.add(name, &[b"SELECT", key.db.to_string().as_bytes()])?;
        }
        let payload = dump::seal([&[key.kind], key.encoded].concat());
        let at_ms = key.expires_at_ms.unwrap_or(0).to_string();
        let mut words: Vec<&[u8]> = vec![b"RESTORE", name, at_ms.as_bytes(), &payload, b"ABSTTL"];
        if self.replaces {
            words.push(b"REPLACE");
        }
        let last_use = match key.last_use {
            Use::Unknown => None,
            Use::Idle(seconds) => Some(("IDLETIME", seconds.to_string())),
            Use::Frequency(count) => Some(("FREQ", count.to_string())),
        };
        if let Some((option, value)) = &last_use {
            words.extend([option.as_bytes(), value.as_bytes()]);
        }
        target.add(name, &words)
    }
}
