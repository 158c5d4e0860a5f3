//! Reads the keys of one old primary, and reads them again when it reports their changes.

use super::changes::{Changes, Source};
use super::hot_keys::{HotKeys, LARGE_BYTES};
use super::new_primaries::NewPrimaries;
use super::witness::Witness;
use crate::client::{append_request, receive_any_size};
use crate::outcome::{Failure, fail};
use crate::peer::Peer;
use crate::snapshot::shown_key;
use crate::waiting;
use eagle_base::clock::unix_ms;
use eagle_cluster::SlotSet;
use eagle_core::resp::{Protocol, Reply, Writer};
use eagle_core::store::key_slot;
use eagle_rdb::{Value, Versions, dump};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The number of keys that are requested in one pipeline. The old server must buffer the DUMP payloads of all these keys until we read
/// them.
const BATCH_KEYS: usize = 64;
/// How often the reports of changed keys are read while the copier is busy with other work.
const REPORTS_INTERVAL: Duration = Duration::from_millis(200);
/// If the server counts writes in this many copying rounds and has never sent a keyspace event, we assume that events are turned off.
const SILENT_ROUNDS_MAX: u64 = 3;

pub(super) struct OldPrimary<'a> {
    pub peer: Peer<'a>,
    slots: SlotSet,
    /// The databases that had to be scanned when the move began.
    first_databases: BTreeSet<u64>,
    changes: Changes<'a>,
    collected_at: Instant,
    witness: Witness,
    /// The number of copying rounds in which the server has counted writes but has reported no changed key. It becomes `None` once the
    /// server has shown that it reports changes.
    silent_rounds: Option<u64>,
    pub hot_keys: HotKeys,
    /// The database and key of each stream. Streams are copied again at the end, because no server reports all changes of consumer groups.
    streams: BTreeSet<(u64, Vec<u8>)>,
}

/// Evidence that a client has written to an old primary.
pub(super) struct Write {
    /// One of the keys that were reported as changed, if there is any.
    key: Option<Vec<u8>>,
}

impl Write {
    pub fn fail<T>(&self, text: &str) -> Result<T, Failure> {
        match &self.key {
            Some(key) => fail(format!(
                "{text}; {} has changed, for example",
                shown_key(key)
            )),
            None => fail(text),
        }
    }
}

impl<'a> OldPrimary<'a> {
    pub fn begin(mut peer: Peer<'a>, slots: SlotSet) -> Result<OldPrimary<'a>, Failure> {
        let witness = Witness::begin(&mut peer)?;
        let changes = Changes::begin(&mut peer)?;
        Ok(OldPrimary {
            first_databases: peer.databases_to_scan()?,
            silent_rounds: (changes.source == Source::Events).then_some(0),
            peer,
            slots,
            changes,
            collected_at: Instant::now(),
            witness,
            hot_keys: HotKeys::default(),
            streams: BTreeSet::new(),
        })
    }

    /// Returns true if the slot of `key` belongs to this primary. A node may also store keys of other slots, but no client can read those.
    pub fn owns(&self, key: &[u8]) -> bool {
        self.slots.contains(key_slot(key))
    }

    /// The databases that may have keys.
    pub fn databases(&mut self) -> Result<BTreeSet<u64>, Failure> {
        let keyspace = self.peer.section("keyspace")?;
        let listed = keyspace.numbered("db").map(|(db, _)| db);
        Ok(listed.chain(self.first_databases.clone()).collect())
    }

    pub fn lacks_events(&self) -> bool {
        self.silent_rounds > Some(0)
    }

    /// Returns true if it is time to read this server's reports of changed keys again.
    pub fn is_due(&self) -> bool {
        self.collected_at.elapsed() >= REPORTS_INTERVAL
    }

    /// Reads the change reports. Returns how many keys are waiting to be copied.
    pub fn collect(&mut self) -> Result<usize, Failure> {
        self.collected_at = Instant::now();
        self.changes.collect()
    }

    /// Fails if the server's data may have changed in a way that the reports of changed keys do not show.
    pub fn check_complete(&mut self) -> Result<(), Failure> {
        self.changes.check_complete(&mut self.peer)
    }

    pub fn check_replicas(&mut self) -> Result<(), Failure> {
        self.witness.check_replicas(&mut self.peer)
    }

    /// Copies every key that was changed before this call, except for large keys whose copy is delayed. If a client has written since the
    /// last call, it returns a description of that write. Expiry and eviction do not count as writes.
    pub fn copy_changed(&mut self, new: &mut NewPrimaries<'_>) -> Result<Option<Write>, Failure> {
        // After a failure, also check the connection that receives the reports of changed keys. If that connection is lost too, return its
        // error instead.
        self.copy_reported(new)
            .or_else(|failure| self.collect().and(Err(failure)))
    }

    fn copy_reported(&mut self, new: &mut NewPrimaries<'_>) -> Result<Option<Write>, Failure> {
        waiting::go_on()?;
        new.finish()?;
        // Read the server's write counters first, and the reports of changed keys afterwards. In this order, every counted write has its
        // report, unless it is of a kind that the server never reports.
        let before = self.witness.count(&mut self.peer)?;
        let mut databases = new.inspect(&self.slots)?;
        self.collect()?;
        let mut keys = self.changes.take();
        let after = match keys.is_empty() {
            true => None,
            false => Some(self.witness.count(&mut self.peer)?),
        };
        let has_writes = self.witness.has_writes(before, after);
        match after {
            Some(_) => self.silent_rounds = None,
            None => self.note_silence(has_writes, new.is_rehearsal)?,
        }
        let write = has_writes.then(|| Write {
            key: keys.first().cloned(),
        });
        keys.retain(|key| self.owns(key));
        let keys = self.hot_keys.due(keys, Instant::now());
        if !keys.is_empty() {
            // A report of a changed key does not name the database, so copy the key in every database that may have it.
            databases.extend(self.databases()?);
            let mut large = BTreeSet::new();
            for db in databases {
                large.extend(self.copy(db, &keys, new)?);
            }
            large.into_iter().for_each(|key| self.hot_keys.add(key));
            new.finish()?;
        }
        Ok(write)
    }

    /// Counts the copying rounds that had writes but no keyspace notification, and fails if notifications seem to be turned off. It does
    /// not fail if the server has streams, because consumer groups change without notifications. Then only the final comparison can detect
    /// missed changes.
    fn note_silence(&mut self, has_writes: bool, is_rehearsal: bool) -> Result<(), Failure> {
        if let Some(rounds) = &mut self.silent_rounds {
            *rounds += u64::from(has_writes);
            if *rounds >= SILENT_ROUNDS_MAX && self.streams.is_empty() && !is_rehearsal {
                return fail("the changes cannot be followed");
            }
        }
        Ok(())
    }

    /// Copies the given keys, and returns those that have large values.
    pub fn copy<'k>(
        &mut self,
        db: u64,
        keys: &'k [Vec<u8>],
        new: &mut NewPrimaries<'_>,
    ) -> Result<Vec<&'k [u8]>, Failure> {
        let mut large = Vec::new();
        for keys in keys.chunks(BATCH_KEYS) {
            let mut requests = Writer::new(Protocol::Resp2);
            if db != 0 {
                append_request(&mut requests, &["SELECT", &db.to_string()]);
            }
            for key in keys {
                append_request(&mut requests, &[&b"PTTL"[..], key]);
                append_request(&mut requests, &[&b"DUMP"[..], key]);
            }
            self.peer.send(requests.as_bytes())?;
            let asked_ms = unix_ms();
            if db != 0 {
                self.reply("SELECT")?;
            }
            for key in keys {
                let bytes = self.copy_next(db, key, asked_ms, new).map_err(|failure| {
                    failure.and(format!("The key is {} of database {db}.", shown_key(key)))
                })?;
                large.extend((bytes >= LARGE_BYTES).then_some(&key[..]));
            }
            if db != 0 {
                self.peer.call(&["SELECT", "0"])?;
            }
        }
        Ok(large)
    }

    fn reply(&mut self, command: &str) -> Result<Reply, Failure> {
        match self.peer.with(receive_any_size)? {
            Reply::Error(text) => fail(format!(
                "{} refuses {command}: {}",
                self.peer.address,
                text.escape_ascii()
            )),
            reply => Ok(reply),
        }
    }

    /// Copies one key: reads the replies to its PTTL and DUMP, which were sent at `asked_ms`, and writes the key to the new side. Returns
    /// the size of the DUMP payload. If the key changed between the two commands, the server reports that change and the key is copied
    /// again.
    fn copy_next(
        &mut self,
        db: u64,
        key: &[u8],
        asked_ms: u64,
        new: &mut NewPrimaries<'_>,
    ) -> Result<usize, Failure> {
        let (Reply::Integer(ttl_ms @ -1..), Reply::Bulk(payload)) =
            (self.reply("PTTL")?, self.reply("DUMP")?)
        else {
            self.streams.remove(&(db, key.to_vec()));
            return new.remove(db, key).map(|()| 0);
        };
        if let Some(data) = dump::unsupported_data(&payload) {
            return fail(format!("EagleDB does not have {data}"));
        }
        let unreadable = |error: dump::DumpError| format!("its value cannot be read: {error}");
        let encoded = dump::open_of(Versions::Any, &payload).map_err(unreadable)?;
        let value = dump::read_unchecked(&payload).map_err(unreadable)?;
        if let Value::Stream(..) = value {
            self.streams.insert((db, key.to_vec()));
        }
        let ttl_ms = u64::try_from(ttl_ms).ok();
        let expires_at_ms = ttl_ms.map(|ttl_ms| asked_ms.saturating_add(ttl_ms));
        new.put(db, key, expires_at_ms, encoded, &value)?;
        Ok(payload.len())
    }

    pub fn copy_streams(&mut self, new: &mut NewPrimaries<'_>) -> Result<(), Failure> {
        let streams = Vec::from_iter(std::mem::take(&mut self.streams));
        for of_db in streams.chunk_by(|one, other| one.0 == other.0) {
            let keys: Vec<Vec<u8>> = of_db.iter().map(|(_, key)| key.clone()).collect();
            self.copy(of_db[0].0, &keys, new)?;
        }
        new.finish()
    }
}
