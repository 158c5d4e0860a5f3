//! Idempotent producers: IDMP and IDMPAUTO of XADD, XCFGSET and XIDMPRECORD.
//!
//! Replicas and the append-only file get a plain XADD, and then XIDMPRECORD. So they add the entry whatever they remember at
//! that time, and a replica without the feature lacks only the second request.

use super::id;
use super::reply::IdText;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::effect::Effects;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_core::store::{Message, ProducersRef, Retention, StoreError, StreamEdit, StreamId};
use eagle_rdb::producers::{DURATION_S_MAX, SIZE_MAX};
use std::borrow::Cow;
use xxhash_rust::xxh3::Xxh3Default;

/// The option IDMP or IDMPAUTO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Idempotence<'a> {
    producer: &'a [u8],
    /// `None`: the name follows from the entry's fields.
    name: Option<&'a [u8]>,
}

impl<'a> Idempotence<'a> {
    /// Takes the option into `option` if it comes next. Returns whether it does.
    pub(super) fn accept(
        args: &mut Args<'a>,
        option: &mut Option<Idempotence<'a>>,
    ) -> Result<bool, CommandError> {
        let is_named = args.len() > 2 && args.accept("idmp");
        if !(is_named || args.len() > 1 && args.accept("idmpauto")) {
            return Ok(false);
        }
        let producer = args.word()?;
        let name = is_named.then(|| args.word()).transpose()?;
        let refusal = match (producer, name) {
            _ if option.is_some() => "ERR syntax error, IDMP/IDMPAUTO specified multiple times",
            ([], None) => "ERR syntax error, IDMPAUTO requires a non-empty producer ID",
            ([], _) => "ERR syntax error, IDMP requires a non-empty producer ID",
            (_, Some([])) => "ERR syntax error, IDMP requires a non-empty idempotent ID",
            _ => {
                *option = Some(Idempotence { producer, name });
                return Ok(true);
            }
        };
        Err(CommandError::new(refusal))
    }
}

/// The message of one XADD or XIDMPRECORD.
pub(super) struct Submission<'a> {
    db: u8,
    key: &'a [u8],
    producer: &'a [u8],
    name: Cow<'a, [u8]>,
    now_ms: u64,
    /// For a stream that has none yet.
    retention: Retention,
}

impl<'a> Submission<'a> {
    pub(super) fn new(
        cx: &Context<'_>,
        key: &'a [u8],
        option: Idempotence<'a>,
        fields: &[&[u8]],
    ) -> Submission<'a> {
        Submission {
            db: cx.db(),
            key,
            producer: option.producer,
            name: option
                .name
                .map_or_else(|| name_of(fields).into(), Cow::from),
            now_ms: cx.now_ms,
            retention: configured(cx),
        }
    }

    /// The entry that the stream remembers for the message.
    fn entry(&self, producers: Option<ProducersRef<'_>>) -> Option<StreamId> {
        producers?.entry_of(self.producer, &self.name, self.now_ms)
    }

    /// If the message is a duplicate, counts that and replies the ID of its entry.
    pub(super) fn reply_if_repeated(
        &self,
        cx: &mut Context<'_>,
    ) -> Result<Option<Flow>, CommandError> {
        let Some(stream) = cx.view.stream(self.db, self.key)? else {
            return Ok(None);
        };
        let Some(id) = self.entry(stream.producers()) else {
            return Ok(None);
        };
        // With an effect, a WAIT of this client also covers the first XADD. Redis refuses the effect for a deleted entry.
        match stream.get(id) {
            Some(_) => self.replicate(cx.effects, id),
            None => cx.effects.none(),
        }
        cx.view
            .edit_stream(self.db, self.key, false, |stream| stream.count_duplicate())?;
        cx.reply_bulk(IdText::of(id).as_bytes()).map(Some)
    }

    /// Remembers that the entry `id` was added for the message.
    pub(super) fn remember(
        &self,
        stream: &mut StreamEdit<'_, '_, '_>,
        id: StreamId,
        effects: &mut Effects,
    ) -> Result<(), StoreError> {
        let before = stream.stream().producers();
        if before.is_none_or(|all| all.message_count() == 0) {
            // A replica may have other directives.
            let retention = before.map_or(self.retention, |all| all.retention());
            stream.set_retention(retention)?;
            replicate_retention(effects, self.db, self.key, retention);
        }
        let (producer, name) = (self.producer, &*self.name);
        stream.remember(&Message { producer, name, id }, self.now_ms)?;
        self.replicate(effects, id);
        Ok(())
    }

    fn replicate(&self, effects: &mut Effects, id: StreamId) {
        let id = IdText::of(id);
        effects.instead(
            self.db,
            &[
                b"XIDMPRECORD",
                self.key,
                self.producer,
                &self.name,
                id.as_bytes(),
            ],
        );
    }
}

/// The name that IDMPAUTO gives to a message, whatever the order of its fields. It must be the name that Redis gives, so that
/// a retry is recognised after a failover between the two.
fn name_of(fields: &[&[u8]]) -> Vec<u8> {
    let (mut sums, mut xors) = ([0u64; 2], [0u64; 2]);
    for [name, value] in fields.as_chunks::<2>().0 {
        let mut hasher = Xxh3Default::new();
        for part in [*name, &(name.len() as u64).to_le_bytes(), *value] {
            hasher.update(part);
        }
        let hash = hasher.digest128();
        for (half, word) in [hash as u64, (hash >> 64) as u64].into_iter().enumerate() {
            sums[half] = sums[half].wrapping_add(word);
            xors[half] ^= word;
        }
    }
    let halves = [
        sums[0] ^ xors[1].rotate_left(1),
        sums[1] ^ xors[0].rotate_left(1),
    ];
    halves.map(u64::to_le_bytes).concat()
}

/// The retention that the directives give.
fn configured(cx: &Context<'_>) -> Retention {
    cx.thread.with_config(|config| Retention {
        duration_s: config.encoding.stream_idmp_duration,
        size_max: config.encoding.stream_idmp_maxsize,
    })
}

fn replicate_retention(effects: &mut Effects, db: u8, key: &[u8], retention: Retention) {
    let (mut duration, mut size) = (itoa::Buffer::new(), itoa::Buffer::new());
    let duration = duration.format(retention.duration_s).as_bytes();
    let size = size.format(retention.size_max).as_bytes();
    effects.instead(
        db,
        &[
            b"XCFGSET",
            key,
            b"IDMP-DURATION",
            duration,
            b"IDMP-MAXSIZE",
            size,
        ],
    );
}

/// The fields of XINFO STREAM.
pub(super) fn figures(
    cx: &Context<'_>,
    all: Option<&ProducersRef<'_>>,
) -> [(&'static str, u64); 6] {
    let (producers, messages) = all.map_or((0, 0), |all| all.live_counts(cx.now_ms));
    let retention = all.map_or_else(|| configured(cx), ProducersRef::retention);
    [
        ("idmp-duration", retention.duration_s.into()),
        ("idmp-maxsize", retention.size_max.into()),
        ("pids-tracked", producers),
        ("iids-tracked", messages),
        ("iids-added", all.map_or(0, ProducersRef::added)),
        ("iids-duplicates", all.map_or(0, ProducersRef::duplicates)),
    ]
}

/// XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count] -- sets how long, and how many, messages a stream remembers.
pub(super) const XCFGSET: Command = Command::new(
    "xcfgset",
    -2,
    xcfgset,
    Docs::new(
        "stream",
        "8.6.0",
        "Choose how many messages of idempotent producers a stream remembers, and how long",
    )
    .complexity("O(1)")
    .syntax("key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])]);

fn xcfgset(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const OPTIONS: [(&str, u32, &str); 2] = [
        ("IDMP-DURATION", DURATION_S_MAX, "seconds"),
        ("IDMP-MAXSIZE", SIZE_MAX, "entries"),
    ];
    let (key, db) = (args.word()?, cx.db());
    let stream = cx.view.stream(db, key)?.ok_or(errors::NO_SUCH_KEY)?;
    let mut given = [None; 2];
    while !args.is_empty() {
        let at = OPTIONS
            .iter()
            .position(|(name, ..)| args.len() > 1 && args.accept(name));
        let at = at.ok_or(errors::SYNTAX)?;
        let (name, max, unit) = OPTIONS[at];
        if given[at].is_some() {
            return Err(CommandError::owned(format!(
                "ERR {name} specified multiple times"
            )));
        }
        let refusal = CommandError::owned(format!("ERR {name} must be between 1 and {max} {unit}"));
        given[at] = Some(args.integer_in(1..=max.into(), refusal)? as u32);
    }
    if given == [None; 2] {
        return Err(CommandError::new(
            "ERR At least one parameter must be specified",
        ));
    }
    let old = stream
        .producers()
        .map_or_else(|| configured(cx), |all| all.retention());
    let retention = Retention {
        duration_s: given[0].unwrap_or(old.duration_s),
        size_max: given[1].unwrap_or(old.size_max),
    };
    if cx
        .view
        .edit_stream(db, key, false, |stream| stream.set_retention(retention))?
        == Some(true)
    {
        replicate_retention(cx.effects, db, key, retention);
    }
    cx.reply_ok()
}

/// XIDMPRECORD key producer message id -- remembers that an entry was added for a message.
pub(super) const XIDMPRECORD: Command = Command::new(
    "xidmprecord",
    5,
    xidmprecord,
    Docs::new(
        "stream",
        "8.6.2",
        "Remember which entry a producer's message became",
    )
    .complexity("O(log N) for N remembered messages")
    .syntax("key pid iid stream-id"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])]);

fn xidmprecord(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, producer, name) = (args.word()?, args.word()?, args.word()?);
    let (id, db) = (id::strict(args.word()?, 0)?, cx.db());
    if producer.is_empty() {
        return Err(CommandError::new("ERR producer ID must be non-empty"));
    }
    if name.is_empty() {
        return Err(CommandError::new("ERR idempotent ID must be non-empty"));
    }
    let stream = cx.view.stream(db, key)?.ok_or(errors::NO_SUCH_KEY)?;
    // Another server also sends the messages of deleted entries, and those that it has accepted again after their expiry.
    let is_obeyed = cx.origin().has_run_before();
    if !is_obeyed && !stream.has(id) {
        return Err(CommandError::new("ERR No such message in stream"));
    }
    let name = Some(name);
    let submission = Submission::new(cx, key, Idempotence { producer, name }, &[]);
    let known = submission.entry(stream.producers());
    if !is_obeyed && let Some(known) = known {
        const CONFLICT: CommandError = CommandError::new(
            "ERR IID already exists for this producer with a different stream ID",
        );
        return if known == id {
            cx.reply_ok()
        } else {
            Err(CONFLICT)
        };
    }
    let effects = &mut *cx.effects;
    cx.view
        .edit_stream(db, key, false, |stream| match known == Some(id) {
            true => stream.count_duplicate(),
            false => submission.remember(stream, id, effects),
        })?;
    cx.reply_ok()
}
