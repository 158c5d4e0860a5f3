//! Moving a large sorted set in pieces.

use crate::command::family::members::{Collection, Following, Member, SCAN_COUNT, Value};
use eagle_core::store::{StoreError, View};

pub(super) struct Scores;

impl Collection for Scores {
    const VERBS: [&'static [u8]; 2] = [b"ZADD", b"ZREM"];

    fn following(command: &str) -> Option<Following> {
        match command {
            "zadd" | "zincrby" | "zrem" => Some(Following::Names(1)),
            // A member whose score is out of date on the target is sent again anyway.
            "zremrangebyscore" => Some(Following::PassOn),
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
        Ok(view.zset(db, key)?.map(|zset| {
            zset.scan(cursor, SCAN_COUNT, &mut |name, score| {
                let (name, value) = (name.into(), Value::Score(score));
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
        let score = view.zset(db, key)?.and_then(|zset| zset.score(name));
        Ok(score.map(Value::Score))
    }
}
