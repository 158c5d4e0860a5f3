//! The commands that create and alter series and rules.

use crate::aggregate::{Aggregator, Grid};
use crate::labels::{LABEL_BYTES_MAX, labels, put_label};
use crate::options::{after, creation, timestamp};
use crate::range::Aggregation;
use crate::{
    DefaultRule, Error, HEAD, Head, Keys, LABELS, Policy, Result, Settings, Words, edit, refusal,
    rules,
};
use eagle_core::resp::Writer;

/// Replicas get every setting, since their defaults may differ.
fn store_new(keys: &mut impl Keys, key: &[u8], settings: Settings, piece: &[u8]) -> Result<()> {
    keys.write(
        key,
        &[
            (LABELS, Some(piece)),
            (HEAD, Some(&Head::new(settings).piece())),
        ],
    )?;
    if keys.is_replicated() {
        let Settings {
            retention,
            chunk_size,
            ignored_time,
            ignored_value,
            ..
        } = settings;
        let (encoding, policy) = (
            settings.encoding(),
            settings.policy.unwrap_or(Policy::Block).name(),
        );
        let options = format!(
            "RETENTION {retention} CHUNK_SIZE {chunk_size} ENCODING {encoding} DUPLICATE_POLICY {policy} \
             IGNORE {ignored_time} {ignored_value:?} LABELS"
        );
        let mut words = vec![b"TS.CREATE", key];
        words.extend(options.split(' ').map(str::as_bytes));
        words.extend(labels(piece).flat_map(|(name, value)| [name, value]));
        keys.replicate(&words);
    }
    Ok(())
}

fn is_free(keys: &impl Keys, key: &[u8]) -> bool {
    matches!(keys.get(key), Ok(None))
}

/// Creates the series for a first sample, with the default rules.
pub(super) fn create_implicitly(
    keys: &mut impl Keys,
    key: &[u8],
    options: Words<'_>,
) -> Result<()> {
    let (settings, piece) = creation(options, keys.defaults())?;
    let piece = piece.unwrap_or_default();
    store_new(keys, key, settings, &piece)?;
    keys.default_rules()
        .iter()
        .try_for_each(|rule| create_default_rule(keys, key, piece.clone(), rule))
}

/// Does nothing if the name of the target is taken, or belongs to another slot of a cluster.
fn create_default_rule(
    keys: &mut impl Keys,
    key: &[u8],
    mut piece: Vec<u8>,
    rule: &DefaultRule,
) -> Result<()> {
    let (name, duration, alignment) = (
        rule.aggregator.to_uppercase(),
        rule.duration.to_string(),
        rule.alignment.to_string(),
    );
    let parts = [
        key,
        name.as_bytes(),
        duration.as_bytes(),
        alignment.as_bytes(),
    ];
    let target = parts[..if rule.alignment == 0 { 3 } else { 4 }].join(&b'_');
    if !keys.reach(key, &target)? || !is_free(keys, &target) {
        return Ok(());
    }
    put_label(&mut piece, b"aggregation", name.as_bytes());
    put_label(&mut piece, b"time_bucket", duration.as_bytes());
    if piece.len() > LABEL_BYTES_MAX {
        return Err(refusal!("the labels of a series may take at most 1 MiB"));
    }
    let settings = Settings {
        retention: rule.retention,
        ignored_time: 0,
        ignored_value: 0.0,
        ..keys.defaults()
    };
    store_new(keys, &target, settings, &piece)?;
    let aggregator =
        Aggregator::parse(name.as_bytes()).ok_or(refusal!("Unknown aggregation type"))?;
    keys.replicate(&[
        b"TS.CREATERULE",
        key,
        &target,
        b"AGGREGATION",
        parts[1],
        parts[2],
        parts[3],
    ]);
    rules::create(
        keys,
        key,
        &target,
        aggregator,
        Grid {
            duration: rule.duration,
            alignment: rule.alignment,
        },
    )
}

/// TS.CREATE
pub fn create(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let (key, options) = words.split_first().ok_or(Error::Arity)?;
    let (settings, piece) = creation(options, keys.defaults())?;
    if !is_free(keys, key) {
        return Err(refusal!("key already exists"));
    }
    store_new(keys, key, settings, &piece.unwrap_or_default())?;
    keys.notify("ts.create", key);
    out.ok();
    Ok(())
}

/// TS.ALTER
pub fn alter(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let (key, options) = words.split_first().ok_or(Error::Arity)?;
    let head = edit::head(keys, key);
    let (settings, piece) = creation(
        options,
        head.as_ref().map(|head| head.settings).unwrap_or_default(),
    )?;
    let mut head = head?;
    head.settings = Settings {
        is_uncompressed: head.settings.is_uncompressed,
        ..settings
    };
    edit::purge(keys, key)?;
    edit::write_head(keys, key, &head)?;
    edit::purge(keys, key)?;
    if let Some(piece) = piece {
        keys.write(key, &[(LABELS, Some(&piece))])?;
    }
    keys.notify("ts.alter", key);
    out.ok();
    Ok(())
}

/// TS.CREATERULE
pub fn create_rule(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let ([source, target, options @ ..], 5 | 6) = (words, words.len()) else {
        return Err(Error::Arity);
    };
    let options = after(options, "AGGREGATION").ok_or(Error::Arity)?;
    let Aggregation {
        aggregators,
        mut grid,
        ..
    } = Aggregation::parse(options)?;
    if let Some(word) = options.get(2) {
        grid.alignment = timestamp(word).ok_or(refusal!("Couldn't parse alignTimestamp"))?;
    }
    let [aggregator] = aggregators[..] else {
        return Err(refusal!("CREATERULE requires exactly one aggregation type"));
    };
    rules::create(keys, source, target, aggregator, grid)?;
    keys.notify("ts.createrule:src", source);
    keys.notify("ts.createrule:dest", target);
    out.ok();
    Ok(())
}

/// TS.DELETERULE
pub fn delete_rule(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let [source, target] = words else {
        return Err(Error::Arity);
    };
    rules::delete(keys, source, target)?;
    keys.notify("ts.deleterule:src", source);
    keys.notify("ts.deleterule:dest", target);
    out.ok();
    Ok(())
}
