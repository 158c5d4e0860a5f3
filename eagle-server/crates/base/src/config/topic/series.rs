//! The defaults of time series.

use crate::config::directive::topic;
use crate::config::kind::{Int, LONG_MAX, OneOf, Reject, TEXT, Text, ValueSyntax, choices, int};

topic! {
    /// The defaults of time series.
    Series at series;

    /// Milliseconds before its last sample that a new time series keeps; 0 keeps all.
    ts_retention_policy: u64 = 0, "ts-retention-policy", int(0, LONG_MAX), LATER;
    /// What a new time series does with a second value for a timestamp.
    ts_duplicate_policy: DuplicatePolicy = DuplicatePolicy::Block, "ts-duplicate-policy", OneOf, LATER;
    /// The CHUNK_SIZE of a new time series: a multiple of 8.
    ts_chunk_size_bytes: u32 = 4096, "ts-chunk-size-bytes", ChunkSize(int(48, 1 << 20)), LATER;
    /// The ENCODING of the time series that `ts-compaction-policy` creates.
    ts_encoding: ChunkEncoding = ChunkEncoding::Compressed, "ts-encoding", OneOf, LATER;
    /// The first number of IGNORE for a new time series.
    ts_ignore_max_time_diff: u64 = 0, "ts-ignore-max-time-diff", int(0, LONG_MAX), LATER;
    /// The second number of IGNORE for a new time series.
    ts_ignore_max_val_diff: String = "0".to_owned(), "ts-ignore-max-val-diff", DIFFERENCE, LATER;
    /// The rules of a time series that its first sample creates, such as `avg:1M:7d;max:1h:0`.
    ts_compaction_policy: String = String::new(), "ts-compaction-policy", RULES, LATER;
    /// Queries by label run on the threads that serve clients.
    ts_num_threads: u32 = 3, "ts-num-threads", int(1, 16), INERT, LATER;
    ts_libmr_protocol: String = "INTERNAL".to_owned(), "ts-libmr-protocol", TEXT, INERT, LATER;
}

choices! {
    /// The values of `ts-duplicate-policy`.
    pub enum DuplicatePolicy { Block = "block", Last = "last", First = "first", Min = "min", Max = "max", Sum = "sum" }
}

choices! {
    /// The values of `ts-encoding`.
    pub enum ChunkEncoding { Compressed = "compressed", Uncompressed = "uncompressed" }
}

struct ChunkSize(Int);

impl ValueSyntax<u32> for ChunkSize {
    fn read(&self, words: &[&[u8]], current: &u32) -> Result<u32, Reject> {
        let size = Some(self.0.read(words, current)?).filter(|size| size.is_multiple_of(8));
        size.ok_or(Reject("argument must be a multiple of 8".into()))
    }

    fn show(&self, value: &u32) -> Vec<u8> {
        self.0.show(value)
    }
}

const DIFFERENCE: Text = Text {
    check: |text| match text.parse() {
        Ok(0.0..=f64::MAX) => Ok(()),
        _ => Err("argument must be a number that is not negative"),
    },
};

const RULES: Text = Text {
    check: |text| {
        compaction_rules(text).map(drop).ok_or("argument must be up to 1024 rules of the form aggregator:duration:retention[:alignment]")
    },
};

/// The aggregator, duration, retention and alignment of each rule in a value of `ts-compaction-policy`.
pub fn compaction_rules(text: &str) -> Option<Vec<(&'static str, [u64; 3])>> {
    const AGGREGATORS: &str =
        "min max sum avg count first last range std.p std.s var.p var.s twa countnan countall";
    let rule = |rule: &str| {
        let (name, times) = rule.split_once(':')?;
        let name = AGGREGATORS
            .split(' ')
            .find(|known| known.eq_ignore_ascii_case(name))?;
        match times
            .split(':')
            .map(milliseconds)
            .collect::<Option<Vec<_>>>()?[..]
        {
            [duration @ 1..=u64::MAX, retention] => Some((name, [duration, retention, 0])),
            [duration @ 1..=u64::MAX, retention, alignment] => {
                Some((name, [duration, retention, alignment]))
            }
            _ => None,
        }
    };
    let rules: Vec<_> = text
        .split(';')
        .filter(|rule| !rule.is_empty())
        .map(rule)
        .collect::<Option<_>>()?;
    (rules.len() <= 1024).then_some(rules)
}

fn milliseconds(text: &str) -> Option<u64> {
    const UNITS: [(char, i64); 5] = [
        ('m', 1),
        ('s', 1000),
        ('M', 60_000),
        ('h', 3_600_000),
        ('d', 86_400_000),
    ];
    let in_unit = |(unit, factor): (char, i64)| {
        text.strip_suffix(unit)?
            .parse::<i64>()
            .ok()?
            .checked_mul(factor)?
            .try_into()
            .ok()
    };
    if text == "0" {
        Some(0)
    } else {
        UNITS.into_iter().find_map(in_unit)
    }
}
