//! Sends each key that `move --by-scan` copies to the new primary that owns the key's slot.

use super::pieces;
use super::side::Side;
use super::witness::check_new;
use crate::backup::feed::Target;
use crate::outcome::{Failure, fail};
use crate::peer::{Info, Peer};
use eagle_cluster::SlotSet;
use eagle_core::store::key_slot;
use eagle_core::text::human_bytes::human_bytes;
use eagle_rdb::Value;
use std::collections::BTreeSet;

/// The default of `proto-max-bulk-len`, for a server that does not show its settings.
const DEFAULT_ARGUMENT_BYTES_MAX: u64 = 512 << 20;
/// The room to leave in a query buffer for the other arguments of a request, and for neighbouring requests.
const QUERY_MARGIN_BYTES: u64 = 512 << 10;

pub(super) struct NewPrimaries<'a> {
    all: Vec<NewPrimary<'a>>,
    /// If true, each key is only checked against the limits of its new primary, and is not sent.
    pub is_rehearsal: bool,
}

struct NewPrimary<'a> {
    target: Target<'a>,
    /// A second connection to the same server, for queries such as INFO. `target` cannot be used for them, because it may have unread
    /// replies and may have selected another database.
    inspector: Peer<'a>,
    /// The server's reply to INFO at the start of the move.
    first: Info,
    /// The milliseconds by which the server's clock is ahead of this machine's clock.
    clock_ahead_ms: i64,
    /// The longest argument that this server accepts.
    argument_bytes_max: u64,
}

impl<'a> NewPrimaries<'a> {
    pub fn of(side: &Side<'a>) -> Result<NewPrimaries<'a>, Failure> {
        let mut all = Vec::new();
        for (mut inspector, primary) in side.connect()?.into_iter().zip(&side.primaries) {
            let bulk = inspector.number_setting("proto-max-bulk-len")?;
            let query = inspector.number_setting("client-query-buffer-limit")?;
            let room = query.map_or(u64::MAX, |bytes| bytes.saturating_sub(QUERY_MARGIN_BYTES));
            all.push(NewPrimary {
                target: Target::new(inspector.another(), primary.slots.clone())?,
                first: inspector.info()?,
                clock_ahead_ms: inspector.clock_ahead_ms()?,
                argument_bytes_max: bulk.unwrap_or(DEFAULT_ARGUMENT_BYTES_MAX).min(room),
                inspector,
            });
        }
        Ok(NewPrimaries {
            all,
            is_rehearsal: false,
        })
    }

    fn owner(&mut self, key: &[u8]) -> &mut NewPrimary<'a> {
        let slot = key_slot(key);
        let owner = (self.all.iter_mut()).find(|primary| primary.target.slots.contains(slot));
        owner.expect("the primaries of a side have all slots")
    }

    /// Stores a key on the new primary that owns its slot, and replaces any existing value. `expires_at_ms` refers to this machine's clock.
    /// `encoded` is the serialized form of `value`, including the type byte.
    pub fn put(
        &mut self,
        db: u64,
        key: &[u8],
        expires_at_ms: Option<u64>,
        encoded: &[u8],
        value: &Value<'_>,
    ) -> Result<(), Failure> {
        let is_rehearsal = self.is_rehearsal;
        let owner = self.owner(key);
        let (target, bytes_max) = (&mut owner.target, owner.argument_bytes_max);
        let at_ms = expires_at_ms.map(|at_ms| {
            let at_ms = at_ms.saturating_add_signed(owner.clock_ahead_ms);
            at_ms.min(i64::MAX as u64)
        });
        let payload = target.whole_payload(encoded)?;
        let bytes = payload.len() as u64;
        if bytes <= bytes_max {
            return match is_rehearsal {
                true => Ok(()),
                false => target.put(db, key, at_ms.unwrap_or(0), &payload),
            };
        }
        drop(payload);
        if let Some(obstacle) = pieces::obstacle(value, bytes_max) {
            return fail(format!(
                "a value of {} is too large for {}, which accepts {} at once, and {obstacle}. Raise proto-max-bulk-len and \
                 client-query-buffer-limit there.",
                human_bytes(bytes),
                target.peer.address,
                human_bytes(bytes_max)
            ));
        }
        match is_rehearsal {
            true => Ok(()),
            false => pieces::send(key, value, at_ms, &mut |words| target.write(db, words)),
        }
    }

    pub fn remove(&mut self, db: u64, key: &[u8]) -> Result<(), Failure> {
        match self.is_rehearsal {
            true => Ok(()),
            false => self.owner(key).target.remove(db, key),
        }
    }

    /// Waits until the new primaries have acknowledged all keys that were sent so far.
    pub fn finish(&mut self) -> Result<(), Failure> {
        (self.all.iter_mut()).try_for_each(|primary| primary.target.finish())
    }

    /// Checks the new primaries that own any of `slots`. Fails if one of them has restarted, changed its role or evicted keys. Returns the
    /// numbers of the databases in which these primaries have keys.
    pub fn inspect(&mut self, slots: &SlotSet) -> Result<BTreeSet<u64>, Failure> {
        let mut databases = BTreeSet::new();
        for primary in &mut self.all {
            if primary.target.slots.intersects(slots) {
                let info = check_new(&mut primary.inspector, &primary.first)?;
                databases.extend(info.numbered("db").map(|(db, _)| db));
            }
        }
        Ok(databases)
    }

    /// Closes the connections that are used for queries such as INFO, so that the next call of `inspect` opens new ones.
    pub fn reconnect(&mut self) {
        (self.all.iter_mut()).for_each(|primary| primary.inspector.close());
    }

    /// Loads function libraries into every new primary. `payload` has the format of a reply to FUNCTION DUMP.
    pub fn add_functions(&mut self, payload: &[u8]) -> Result<(), Failure> {
        let words: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", payload, b"REPLACE"];
        for NewPrimary { inspector, .. } in &mut self.all {
            if let Err(refusal) = inspector.try_call(&words)? {
                let address = &inspector.address;
                return fail(format!("{address} refuses the functions: {refusal}"));
            }
        }
        Ok(())
    }
}
