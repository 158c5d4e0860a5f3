//! XNACK: giving pending entries back to their group, so that any consumer may claim them at once.
//!
//! They go to the hidden consumer [`RELEASED`], with a time of delivery that is their place in the queue. So snapshots
//! and replicas of every version take them, as entries that have waited for decades.

use super::consumer::Visit;
use super::effect::Group;
use super::{c_string, id, no_key_or_group};
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_core::store::{RELEASED, StreamId};

const NO_MODE: CommandError = CommandError::new("ERR mode must be SILENT, FAIL, or FATAL");
const COUNT_RANGE: CommandError = CommandError::new("ERR numids must be a positive integer");
const COUNT_WRONG: CommandError = CommandError::new("ERR number of IDs doesn't match numids");
const NO_IDS: CommandError = CommandError::new("ERR syntax error, expected IDS keyword");
const RETRIES_NEGATIVE: CommandError =
    CommandError::new("ERR Invalid RETRYCOUNT value, must be >= 0");

/// Times of delivery below this one, in 1987, are places in the queue.
const PLACES_MAX: u64 = 1 << 39;

/// XNACK key group SILENT|FAIL|FATAL IDS numids id [id ...] [RETRYCOUNT count] [FORCE] -- gives pending entries back.
/// Returns their number.
pub(super) const XNACK: Command = Command::new(
    "xnack",
    -7,
    xnack,
    Docs::new("stream", "8.8.0", "Give pending entries back to their group, for any consumer to claim")
        .complexity("O(log N) per ID, for N pending entries")
        .syntax("key group mode=<SILENT | FAIL | FATAL> IDS ids=<numids:integer id [id ...]> [RETRYCOUNT count] [FORCE]"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])]);

fn xnack(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, name, db) = (args.word()?, args.word()?, cx.db());
    let stream = cx.view.stream(db, key)?;
    if stream.is_none_or(|stream| stream.group(name).is_none()) {
        return Err(no_key_or_group(key, name, ""));
    }
    let release = Release::parse(args)?;
    let group_name = Group { db, key, name };
    let mut visit = Visit::new(cx, group_name, RELEASED);
    let effects = &mut *cx.effects;
    effects.none();
    let mut count = 0;
    cx.view.edit_stream(db, key, false, |stream| {
        let Some(group) = stream.stream().group(name) else {
            return Ok(());
        };
        let order = stream.order_by_delivery(&group)?;
        let mut place = order.latest_before(PLACES_MAX).unwrap_or(0);
        for &id in &release.ids {
            match (group.pending(id), stream.stream().has(id)) {
                (None, false) => continue,
                (None, true) if !release.force => continue,
                // Nobody can be given it any more. XCLAIM drops such an entry too, and would at the replicas.
                (Some(pending), false) => {
                    stream.remove_pending(&group, &pending)?;
                    group_name.acknowledged(effects, &[id]);
                }
                (pending, true) => {
                    let before = pending.map_or(0, |pending| pending.deliveries);
                    let deliveries = release.deliveries.after(before);
                    let holder = visit.receiver(stream, &group)?;
                    place += 1;
                    stream.set_pending(&group, &holder, id, place, deliveries)?;
                    group_name.delivered(effects, id, RELEASED, place, deliveries, group.last_id());
                }
            }
            count += 1;
        }
        stream.note(count);
        Ok(())
    })?;
    if count > 0 {
        cx.signal_ready(key);
    }
    cx.reply_integer(count as i64)
}

/// What becomes of an entry's count of deliveries.
#[derive(Clone, Copy, Debug)]
enum Deliveries {
    /// SILENT: the last one does not count.
    OneLess,
    /// FAIL.
    Same,
    /// FATAL or RETRYCOUNT.
    Set(u64),
}

impl Deliveries {
    fn after(self, before: u64) -> u64 {
        match self {
            Deliveries::OneLess => before.saturating_sub(1),
            Deliveries::Same => before,
            Deliveries::Set(count) => count,
        }
    }
}

/// The arguments of XNACK behind the group.
struct Release {
    ids: Vec<StreamId>,
    deliveries: Deliveries,
    /// Entries that are not pending become so.
    force: bool,
}

impl Release {
    fn parse(mut args: Args<'_>) -> Result<Release, CommandError> {
        let modes = [
            ("silent", Deliveries::OneLess),
            ("fail", Deliveries::Same),
            ("fatal", Deliveries::Set(i64::MAX as u64)),
        ];
        let mode = modes.into_iter().find(|(word, _)| args.accept(word));
        let (mut deliveries, mut ids, mut force) = (mode.ok_or(NO_MODE)?.1, None, false);
        while let Some(word) = args.peek() {
            let more = args.len() > 1;
            if more && args.accept("ids") {
                let count = parse_integer(args.word()?).ok();
                let count = count.filter(|count| (1..=i32::MAX.into()).contains(count));
                ids = Some(id::take(&mut args, count.ok_or(COUNT_RANGE)?).ok_or(COUNT_WRONG)?);
            } else if more && args.accept("retrycount") {
                deliveries =
                    Deliveries::Set(args.integer_in(0..=i64::MAX, RETRIES_NEGATIVE)? as u64);
            } else if args.accept("force") {
                force = true;
            } else {
                let parts = [b"ERR Unrecognized XNACK option '", c_string(word), b"'"];
                return Err(CommandError::quoting(&parts));
            }
        }
        Ok(Release {
            ids: id::all(ids.ok_or(NO_IDS)?)?,
            deliveries,
            force,
        })
    }
}
