//! TS.READ, which may wait for samples.
//!
//! Every write to a series signals its key (`keys.rs`). The store reports a series that comes or goes as a whole, as by RENAME or DEL.

use super::keys::refusal;
use crate::command::request::args::Args;
use crate::command::request::blocking::{self, Block, Nothing, Partial, Served};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::session::Awaited;
use eagle_base::clock::steady_ms;
use eagle_core::store::{Kind, key_slot};
use eagle_series::Series;
use eagle_series::cursor::Cursor;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

const MAY_NOT_BLOCK: CommandError = CommandError::new(
    "TSDB: blocking TS.READ (with BLOCK) is not allowed inside MULTI, EVAL, or a deny-blocking context",
);

/// A series has no [`Kind`]. With `loss`, the client is woken whatever the key holds.
const ANY_CHANGE: Awaited = Awaited {
    kind: Kind::String,
    loss: true,
};

struct Wait {
    cursor: Cursor,
    /// A missing key ends the wait only if the series was there.
    has_existed: AtomicBool,
    partial: Arc<Partial>,
}

/// TS.READ key timestamp [BLOCK milliseconds min-count] [MAX_COUNT max-count]
pub(super) fn read(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let (keys, words) = args.rest().split_at(1);
    let pieces = cx.view.series(cx.db(), keys[0]);
    let series = pieces.iter().flatten().next().map(Series::new);
    let cursor =
        Cursor::parse(words, series.as_ref()).map_err(|error| refusal(error, "ts.read"))?;
    let deadline_ms = blocking::deadline(cursor.block_ms.unwrap_or(0), steady_ms())?;
    let has_existed = pieces?.is_some();
    cx.note_lookup(has_existed);
    let wait = Wait {
        cursor,
        has_existed: has_existed.into(),
        partial: Arc::default(),
    };
    if wait.serve(cx, keys[0])? == Served::Done {
        return Ok(Flow::Done);
    } else if !cx.may_block {
        return Err(MAY_NOT_BLOCK);
    }
    let partial = Arc::clone(&wait.partial);
    let block = Block {
        keys,
        awaited: ANY_CHANGE,
        line: None,
        deadline_ms,
        also_locked: &[],
        nothing: Nothing::NullArray,
        serve: Box::new(move |cx, key| {
            cx.effects.none();
            wait.serve(cx, key)
        }),
    };
    Ok(cx.enqueue(args.argv(), block, Some(partial)))
}

impl Wait {
    /// Replies the samples, unless the client waits for more.
    fn serve(&self, cx: &mut Context<'_>, key: &[u8]) -> Result<Served, CommandError> {
        let pieces = cx.view.series(cx.db(), key)?;
        let series = pieces.as_ref().map(Series::new);
        let was_there = self.has_existed.swap(series.is_some(), Relaxed);
        let is_gone = was_there && series.is_none() && !is_migrating(cx, key);
        if self.cursor.block_ms.is_some() && !is_gone && !self.partial.is_due() {
            let count = series
                .as_ref()
                .map_or(0, |series| self.cursor.count(series));
            if count < self.cursor.count_min {
                self.partial.note_found(count);
                return Ok(Served::Waits);
            }
        }
        self.cursor.reply(cx.out, series.as_ref());
        Ok(Served::Done)
    }
}

/// Whether a missing key may have left by MIGRATE. Its client then waits for the slot's new owner, as in XREAD.
fn is_migrating(cx: &Context<'_>, key: &[u8]) -> bool {
    let topology = cx.node.cluster.as_ref().map(|cluster| cluster.topology());
    let slot = key_slot(key);
    topology.is_some_and(|topology| {
        // A waiter may be served only after the migration has ended.
        let has_left = topology.my_primary().is_none() && !topology.is_mine(slot);
        has_left || topology.migrating_to(slot).is_some()
    })
}
