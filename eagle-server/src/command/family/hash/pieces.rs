//! Moving a large hash in pieces.

use crate::command::family::members::{Collection, Following, Member, SCAN_COUNT, Value};
use eagle_base::propagation::request;
use eagle_core::store::{Encoding, HashRef, StoreError, View};

pub(super) struct Fields;

impl Collection for Fields {
    const VERBS: [&'static [u8]; 2] = [b"HSET", b"HDEL"];

    fn following(command: &str) -> Option<Following> {
        match command {
            "hset" | "hmset" | "hsetnx" | "hincrby" => Some(Following::Names(2)),
            "hdel" | "hsetex" | "hpexpireat" | "hpersist" => Some(Following::Names(1)),
            _ => None,
        }
    }

    fn scan<'a>(
        view: &View<'a>,
        db: u8,
        key: &[u8],
        cursor: u64,
        found: &mut Vec<Member<'a>>,
    ) -> Result<Option<u64>, StoreError> {
        Ok(view.hash(db, key)?.map(|hash| {
            hash.scan(cursor, SCAN_COUNT, &mut |name, value| {
                let (name, value) = (name.into(), Value::Field(value));
                found.push(Member { name, value });
            })
        }))
    }

    fn look_up<'a>(
        view: &View<'a>,
        db: u8,
        key: &[u8],
        name: &[u8],
    ) -> Result<Option<Value<'a>>, StoreError> {
        let value = view.hash(db, key)?.and_then(|hash| hash.get(name));
        Ok(value.map(Value::Field))
    }

    /// HSET has cleared the expiry of the fields, so it is set again for those that have one.
    fn complete(
        view: &View<'_>,
        db: u8,
        key: &[u8],
        added: &[Member<'_>],
        out: &mut Vec<u8>,
    ) -> Result<(), StoreError> {
        let is_timed = |hash: &HashRef<'_, '_>| {
            hash.encoding() == Encoding::ListpackEx || hash.expiring_len() > 0
        };
        let Some(hash) = view.hash(db, key)?.filter(is_timed) else {
            return Ok(());
        };
        for Member { name, .. } in added {
            if let Some(Some(at_ms)) = hash.ttl_at(name) {
                let at_ms = at_ms.to_string();
                request(
                    out,
                    &[b"HPEXPIREAT", key, at_ms.as_bytes(), b"FIELDS", b"1", name],
                );
            }
        }
        Ok(())
    }
}
