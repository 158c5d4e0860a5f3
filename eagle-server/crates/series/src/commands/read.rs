//! The commands that read one series.

use crate::edit::{self, look};
use crate::labels::labels;
use crate::options::{is, position};
use crate::range::Range;
use crate::{Error, Head, Keys, Result, Sample, Series, TIME_MAX, Words, refusal, reply, rules};
use eagle_core::resp::Writer;
use eagle_core::text::double::DoubleForm;

/// TS.GET
pub fn get(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let ([key] | [key, _]) = words else {
        return Err(Error::Arity);
    };
    let last = look(keys, key, |series| series.last())?;
    let sample = match words.get(1) {
        None => last,
        Some(word) if is(word, "LATEST") => rules::latest(keys, key)?.or(last),
        Some(_) => return Err(refusal!("wrong 3rd argument")),
    };
    match sample {
        Some(sample) => _ = reply::row(out, sample.time, &[sample.value]),
        None => out.array(0),
    }
    Ok(())
}

/// TS.RANGE
pub fn range(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    directed_range(keys, words, out, false)
}

/// TS.REVRANGE
pub fn reverse_range(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    directed_range(keys, words, out, true)
}

fn directed_range(
    keys: &mut impl Keys,
    words: Words<'_>,
    out: &mut Writer,
    is_reverse: bool,
) -> Result<()> {
    let (key, options) = words.split_first().ok_or(Error::Arity)?;
    // An error about the key comes before one about the options.
    let range =
        Range::parse(options, is_reverse).or_else(|error| edit::head(keys, key).and(Err(error)))?;
    let latest = if range.wants_latest {
        rules::latest(keys, key)?
    } else {
        None
    };
    look(keys, key, |series| reply_rows(out, &range, &series, latest))?
}

fn reply_rows(
    out: &mut Writer,
    range: &Range,
    series: &Series<'_>,
    latest: Option<Sample>,
) -> Result<()> {
    let header = out.deferred();
    let rows = range.rows(series, latest, |time, values| reply::row(out, time, values));
    out.finish_array(header, *rows.as_ref().unwrap_or(&0));
    rows.map(drop)
}

/// TS.INFO
pub fn info(keys: &mut impl Keys, words: Words<'_>, out: &mut Writer) -> Result<()> {
    let ([key] | [key, _]) = words else {
        return Err(Error::Arity);
    };
    let head = rules::live(keys, key, edit::head(keys, key)?)?;
    let is_debug = position(&words[1..], "DEBUG").is_some();
    look(keys, key, |series| {
        out.map(if is_debug { 16 } else { 14 });
        describe(out, &series, keys.memory_usage(key));
        describe_rules(out, keys, &head);
        number(out, "ignoreMaxTimeDiff", head.settings.ignored_time);
        double(out, "ignoreMaxValDiff", head.settings.ignored_value);
        if is_debug {
            out.simple("keySelfName");
            out.bulk(keys.shown(key));
            describe_chunks(out, &series);
        }
    })
}

fn number(out: &mut Writer, name: &str, value: u64) {
    out.simple(name);
    out.integer(value as i64);
}

fn double(out: &mut Writer, name: &str, value: f64) {
    out.simple(name);
    out.double_text(DoubleForm::Short.text(value).as_bytes());
}

fn describe(out: &mut Writer, series: &Series<'_>, bytes: u64) {
    let (settings, horizon) = (series.head.settings, series.horizon());
    let (mut samples, mut chunks, mut first) = (0, 0, None);
    for chunk in series.chunks(horizon, TIME_MAX, false) {
        (samples, chunks) = (samples + chunk.coder.count, chunks + 1);
        first = first.or_else(|| {
            chunk
                .samples()
                .enumerate()
                .find(|(_, sample)| sample.time >= horizon)
        });
    }
    let (expired, first) = first.unwrap_or_default();
    number(out, "totalSamples", (samples - expired) as u64);
    number(out, "memoryUsage", bytes);
    number(out, "firstTimestamp", first.time);
    number(out, "lastTimestamp", series.last().unwrap_or_default().time);
    number(out, "retentionTime", settings.retention);
    number(out, "chunkCount", chunks.max(1));
    number(out, "chunkSize", settings.chunk_size.into());
    out.simple("chunkType");
    out.simple(settings.encoding());
    out.simple("duplicatePolicy");
    match settings.policy {
        Some(policy) => out.simple(policy.name()),
        None => out.null(),
    }
    out.simple("labels");
    reply::labels(out, labels(series.labels()));
}

fn describe_rules(out: &mut Writer, keys: &impl Keys, head: &Head) {
    out.simple("sourceKey");
    out.bulk_or_null(head.source.as_ref().map(|source| keys.shown(source)));
    out.simple("rules");
    reply::entries(out, head.rules.len());
    for rule in &head.rules {
        reply::entry(out, keys.shown(&rule.target), 3);
        out.unsigned(rule.grid.duration);
        out.simple(rule.state.aggregator.name().to_uppercase());
        out.unsigned(rule.grid.alignment);
    }
}

fn describe_chunks(out: &mut Writer, series: &Series<'_>) {
    let chunks = series.chunks(series.horizon(), TIME_MAX, false);
    let mut chunks: Vec<_> = chunks
        .map(|chunk| {
            [
                chunk.first_time,
                chunk.coder.time,
                chunk.coder.count as u64,
                chunk.data.len() as u64,
            ]
        })
        .collect();
    if chunks.is_empty() {
        // Clients expect one chunk, whose times are -1.
        chunks.push([u64::MAX, u64::MAX, 0, 0]);
    }
    out.simple("Chunks");
    out.array(chunks.len());
    for [start, end, samples, size] in chunks {
        out.map(5);
        number(out, "startTimestamp", start);
        number(out, "endTimestamp", end);
        number(out, "samples", samples);
        number(out, "size", size);
        double(out, "bytesPerSample", size as f64 / samples.max(1) as f64);
    }
}
