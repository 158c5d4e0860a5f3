//! Moving a large set in pieces.

use crate::command::family::members::{Collection, Following, Member, SCAN_COUNT, Value};
use eagle_core::store::{StoreError, View};

pub(super) struct Names;

impl Collection for Names {
    const VERBS: [&'static [u8]; 2] = [b"SADD", b"SREM"];

    fn following(command: &str) -> Option<Following> {
        match command {
            "sadd" | "srem" => Some(Following::Names(1)),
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
        Ok(view.set(db, key)?.map(|set| {
            set.scan(cursor, SCAN_COUNT, &mut |name| {
                let (name, value) = (name.to_cow(), Value::None);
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
        let exists = view.set(db, key)?.is_some_and(|set| set.contains(name));
        Ok(exists.then_some(Value::None))
    }
}
