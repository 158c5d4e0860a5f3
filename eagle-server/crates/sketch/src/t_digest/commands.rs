//! The commands of t-digests.

use super::{COMPRESSION_MAX, Centroid, Digest, Header, Overflow};
use crate::call::{after, double, integer, is, within};
use crate::{Call, Error, Kind, Outcome};

const KIND: Kind = Kind::TDigest;
const COMPRESSION: u64 = 100;
const MISSING: &str = "ERR T-Digest: key does not exist";
const WRONG_KEYWORD: &str = "ERR T-Digest: wrong keyword";

impl From<Overflow> for Error {
    fn from(_: Overflow) -> Error {
        Error::Text("ERR T-Digest: overflow detected")
    }
}

fn compression(word: &[u8]) -> Result<u64, Error> {
    let number = integer(word, "ERR T-Digest: error parsing compression parameter")?;
    within(
        number,
        1..=u64::MAX,
        "ERR T-Digest: compression parameter needs to be a positive integer",
    )?;
    within(
        number,
        1..=COMPRESSION_MAX,
        "ERR T-Digest: allocation failed",
    )
}

fn store(call: &mut Call<'_, '_>, digest: &Digest) -> Outcome<'static> {
    call.out.ok();
    KIND.change(digest.edit())
}

pub fn create<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    if !matches!(call.args.len(), 0 | 2) {
        return Err(Error::Arity);
    }
    if call.found.of(KIND)?.is_some() {
        return Err("ERR T-Digest: key already exists".into());
    }
    let compression = match call.args {
        [] => COMPRESSION,
        [keyword, word] if is(keyword, "COMPRESSION") => compression(word)?,
        _ => return Err(WRONG_KEYWORD.into()),
    };
    store(call, &Digest::new(compression))
}

pub fn reset<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let header = Header::read(call.found.must(KIND, MISSING)?);
    store(call, &Digest::new(header.compression))
}

pub fn add<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call.found.must(KIND, MISSING)?;
    let centroid = |word: &&[u8]| match double(word, "ERR T-Digest: error parsing val parameter")? {
        mean if mean.is_finite() => Ok(Centroid { mean, weight: 1 }),
        _ => Err(Error::Text(
            "ERR T-Digest: val parameter needs to be a finite number",
        )),
    };
    let (added, mut header) = (
        call.args
            .iter()
            .map(centroid)
            .collect::<Result<Vec<_>, _>>()?,
        Header::read(value),
    );
    if header.count() + (added.len() as u64) < header.capacity() {
        added
            .iter()
            .try_for_each(|centroid| header.note(*centroid))?;
        call.out.ok();
        return KIND.change(header.edit(&added));
    }
    let mut digest = Digest::read(value);
    added
        .into_iter()
        .try_for_each(|centroid| digest.add(centroid))?;
    store(call, &digest)
}

pub fn merge<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let target = call.found.of(KIND)?;
    let count = integer(call.args[0], "ERR T-Digest: error parsing numkeys")?;
    let count = within(
        count,
        1..=u64::MAX,
        "ERR T-Digest: numkeys needs to be a positive integer",
    )?;
    let options = call.args[1..].get(count as usize..).ok_or(Error::Arity)?;
    let given =
        after(options, "COMPRESSION").map(|rest| compression(rest.first().ok_or(Error::Arity)?));
    let (given, overrides) = (given.transpose()?, after(options, "OVERRIDE").is_some());
    if !options.is_empty() && given.is_none() && !overrides {
        return Err(WRONG_KEYWORD.into());
    }
    let sources: Result<Vec<_>, _> = call
        .sources
        .iter()
        .map(|found| found.must(KIND, MISSING))
        .collect();
    let (sources, kept) = (sources?, target.filter(|_| !overrides));
    let highest = sources
        .iter()
        .map(|source| Header::read(*source).compression)
        .max();
    let compression = given
        .or(kept.map(|kept| Header::read(kept).compression))
        .or(highest);
    let mut digest = Digest::new(compression.unwrap_or(COMPRESSION));
    for source in kept.into_iter().chain(sources) {
        if digest.header.count() > 1 {
            digest.compress();
        }
        Digest::merged(source)
            .centroids
            .into_iter()
            .try_for_each(|centroid| digest.add(centroid))?;
    }
    store(call, &digest)
}

fn end(call: &mut Call<'_, '_>, of: fn(&Header) -> f64) -> Outcome<'static> {
    let header = Header::read(call.found.must(KIND, MISSING)?);
    call.double(if header.count() == 0 {
        f64::NAN
    } else {
        of(&header)
    });
    Ok(None)
}

pub fn min<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    end(call, |header| header.min)
}

pub fn max<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    end(call, |header| header.max)
}

/// Replies an estimate for each argument.
fn estimates(
    call: &mut Call<'_, '_>,
    estimate: impl Fn(&Digest, &[u8]) -> Result<f64, Error>,
) -> Outcome<'static> {
    let digest = Digest::merged(call.found.must(KIND, MISSING)?);
    call.out.array(call.args.len());
    for word in call.args {
        call.double(estimate(&digest, word)?);
    }
    Ok(None)
}

pub fn quantile<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    estimates(call, |digest, word| {
        match double(word, "ERR T-Digest: error parsing quantile")? {
            fraction @ 0.0..=1.0 => Ok(digest.quantile(fraction)),
            _ => Err("ERR T-Digest: quantile should be in [0,1]".into()),
        }
    })
}

pub fn cdf<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    estimates(call, |digest, word| {
        Ok(digest.cdf(double(word, "ERR T-Digest: error parsing cdf")?))
    })
}

fn values_by_rank(call: &mut Call<'_, '_>, is_reverse: bool) -> Outcome<'static> {
    estimates(call, |digest, word| {
        let rank = integer(word, "ERR T-Digest: error parsing rank")?;
        let (rank, total) = (
            within(
                rank,
                0..=u64::MAX,
                "ERR T-Digest: rank needs to be non negative",
            )?,
            digest.header.weight(),
        );
        Ok(match (rank, is_reverse) {
            _ if total == 0 => f64::NAN,
            (0, false) => digest.header.min,
            (0, true) => digest.header.max,
            (_, false) if rank >= total => f64::INFINITY,
            (_, true) if rank >= total => f64::NEG_INFINITY,
            (_, false) => digest.quantile(rank as f64 / total as f64),
            (_, true) => digest.quantile((total - rank - 1) as f64 / total as f64),
        })
    })
}

pub fn byrank<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    values_by_rank(call, false)
}

pub fn byrevrank<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    values_by_rank(call, true)
}

/// The rank is -1 before the first observation, and -2 in an empty digest. A half is rounded towards the beginning.
fn ranks(call: &mut Call<'_, '_>, is_reverse: bool) -> Outcome<'static> {
    let digest = Digest::merged(call.found.must(KIND, MISSING)?);
    let (total, observed) = (
        digest.header.weight() as f64,
        digest.header.min..=digest.header.max,
    );
    call.out.array(call.args.len());
    for word in call.args {
        let value = double(word, "ERR T-Digest: error parsing value")?;
        let rank = match (observed.contains(&value), digest.cdf(value) * total) {
            _ if total == 0.0 => -2.0,
            (false, _) if (value < digest.header.min) == is_reverse => total,
            (false, _) => -1.0,
            (true, below) if is_reverse => total - below.round(),
            (true, below) if below.fract() <= 0.5 => below.trunc(),
            (true, below) => below.ceil(),
        };
        call.out.integer(rank as i64);
    }
    Ok(None)
}

pub fn rank<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    ranks(call, false)
}

pub fn revrank<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    ranks(call, true)
}

pub fn trimmed_mean<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let value = call.found.must(KIND, MISSING)?;
    let low = double(
        call.args[0],
        "ERR T-Digest: error parsing low_cut_percentile",
    )?;
    let high = double(
        call.args[1],
        "ERR T-Digest: error parsing high_cut_percentile",
    )?;
    if ![low, high].iter().all(|cut| (0.0..=1.0).contains(cut)) {
        return Err(
            "ERR T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]".into(),
        );
    } else if low >= high {
        return Err(
            "ERR T-Digest: low_cut_percentile should be lower than high_cut_percentile".into(),
        );
    }
    call.double(Digest::merged(value).trimmed_mean(low, high));
    Ok(None)
}

/// The memory is that of Redis's module.
pub fn info<'a>(call: &mut Call<'_, 'a>) -> Outcome<'a> {
    let header = Header::read(call.found.must(KIND, MISSING)?);
    call.fields(&[
        ("Compression", header.compression),
        ("Capacity", header.capacity()),
        ("Merged nodes", header.merged),
        ("Unmerged nodes", header.unmerged),
        ("Merged weight", header.merged_weight),
        ("Unmerged weight", header.unmerged_weight),
        ("Observations", header.weight()),
        ("Total compressions", header.compressions),
        ("Memory usage", 80 + 16 * header.capacity()),
    ]);
    Ok(None)
}
