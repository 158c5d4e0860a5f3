//! The options of BF.RESERVE and BF.INSERT, and the filter that they create.

use super::{Chain, EXACT_BITS, NON_SCALING, RANDOM_SEED, Refusal, Valkey, WIDE_HASHES};
use crate::call::{after, double, fraction, integer, integer_in, is, is_fraction, within};
use crate::draft::{Draft, words};
use crate::{Call, Error, Found, Kind};

const CAPACITY_MAX: u64 = 1 << 30;
const EXPANSION_MAX: u64 = 32768;
/// Redis takes a higher error rate for this one.
const ERROR_MAX: f64 = 0.25;

const VALKEY_ERROR_RANGE: &str = "ERR (0 < error rate range < 1)";
const VALKEY_CAPACITY_RANGE: &str = "ERR (capacity should be larger than 0)";

#[derive(Clone, Copy)]
pub(super) struct Options {
    /// Whether a new filter has Valkey's family.
    is_valkey: bool,
    capacity: u64,
    error: f64,
    expansion: u64,
    scales: bool,
    pub(super) creates: bool,
    tightening: f64,
    seed: Option<[u8; 32]>,
    scales_to: Option<u64>,
}

impl Options {
    /// A Valkey primary sends the seed of each new filter. So a command from a primary that has no seed is Redis's.
    pub(super) fn new(call: &Call<'_, '_>) -> Options {
        Options {
            is_valkey: call.server.is_valkey() && !call.server.is_following(),
            capacity: 100,
            error: 0.01,
            expansion: 2,
            scales: true,
            creates: true,
            tightening: 0.5,
            seed: None,
            scales_to: None,
        }
    }

    pub(super) fn of_reserve(call: &Call<'_, '_>) -> Result<Options, Error> {
        let (mut options, args) = (Options::new(call), call.args);
        if args.len() > 5 {
            return Err(Error::Arity);
        }
        if options.is_valkey {
            options.set_valkey(b"ERROR", args[0])?;
            options.set_valkey(b"CAPACITY", args[1])?;
            match args[2..] {
                [] => {}
                [word] if is(word, "NONSCALING") => options.scales = false,
                [word, value] if is(word, "EXPANSION") => options.set_valkey(word, value)?,
                _ => return Err("ERR unknown argument received".into()),
            }
            return Ok(options);
        }
        options.error = double(args[0], "ERR bad error rate")?;
        if !is_fraction(options.error) {
            return Err("ERR error rate must be in the range (0.000000, 1.000000)".into());
        }
        let capacity = integer(args[1], "ERR bad capacity")?;
        options.capacity = within(
            capacity,
            1..=CAPACITY_MAX,
            "ERR capacity must be in the range [1, 1073741824]",
        )?;
        options.scales = after(args, "NONSCALING").is_none();
        if let Some(rest) = after(args, "EXPANSION") {
            let expansion = integer(rest.first().ok_or("ERR no expansion")?, "ERR bad expansion")?;
            if expansion != 0 && !options.scales {
                return Err("Nonscaling filters cannot expand".into());
            }
            options.expansion = within(
                expansion,
                0..=EXPANSION_MAX,
                "ERR expansion must be in the range [0, 32768]",
            )?;
        }
        Ok(options)
    }

    /// Returns the options and the items.
    pub(super) fn of_insert<'a>(call: &Call<'_, 'a>) -> Result<(Options, &'a [&'a [u8]]), Error> {
        let (mut options, mut rest) = (Options::new(call), call.args);
        let mut keywords = rest.iter().take_while(|word| !is(word, "ITEMS"));
        options.is_valkey |= keywords.any(|word| is(word, "SEED") || is(word, "TIGHTENING"));
        options.is_valkey |=
            call.server.is_following() && matches!(call.found, Found::Sketch(Kind::ValkeyBloom, _));
        if !options.is_valkey && rest.len() < 2 {
            return Err(Error::Arity);
        }
        while let Some(word) = rest.split_off_first() {
            let keyword = options.keyword(word)?;
            match keyword {
                "ITEMS" if rest.is_empty() => return Err(Error::Arity),
                "ITEMS" => return Ok((options, rest)),
                "NOCREATE" => options.creates = false,
                "NONSCALING" => options.scales = false,
                _ => options.set(keyword, rest.split_off_first().ok_or(Error::Arity)?)?,
            }
        }
        if options.is_valkey {
            Ok((options, rest))
        } else {
            Err(Error::Arity)
        }
    }

    /// The keyword that a word stands for. Redis looks only at the first letters.
    fn keyword(&self, word: &[u8]) -> Result<&'static str, Error> {
        const KEYWORDS: [(&str, usize); 9] = [
            ("ITEMS", 1),
            ("CAPACITY", 1),
            ("ERROR", 2),
            ("EXPANSION", 1),
            ("NOCREATE", 3),
            ("NONSCALING", 1),
            ("TIGHTENING", 0),
            ("SEED", 0),
            ("VALIDATESCALETO", 0),
        ];
        let found = KEYWORDS
            .iter()
            .find(|(keyword, letters)| match self.is_valkey {
                true => is(word, keyword),
                false => {
                    *letters > 0
                        && word
                            .get(..*letters)
                            .is_some_and(|first| is(first, &keyword[..*letters]))
                }
            });
        match found {
            Some((keyword, _)) => Ok(keyword),
            None if self.is_valkey => Err("ERR unknown argument received".into()),
            None => Err("Unknown argument received".into()),
        }
    }

    fn set(&mut self, keyword: &str, value: &[u8]) -> Result<(), Error> {
        match keyword {
            _ if self.is_valkey => self.set_valkey(keyword.as_bytes(), value)?,
            "CAPACITY" => self.capacity = integer_in(value, 1..=CAPACITY_MAX, "Bad capacity")?,
            "ERROR" => self.error = fraction(value, "Bad error rate")?,
            _ => self.expansion = integer_in(value, 0..=EXPANSION_MAX, "Bad expansion")?,
        }
        Ok(())
    }

    fn set_valkey(&mut self, keyword: &[u8], value: &[u8]) -> Result<(), Error> {
        let capacity = || {
            within(
                integer(value, "ERR bad capacity")?,
                1..=u64::MAX,
                VALKEY_CAPACITY_RANGE,
            )
        };
        let ratio =
            |unreadable, outside| double(value, unreadable).and_then(|_| fraction(value, outside));
        match keyword.to_ascii_uppercase().as_slice() {
            b"CAPACITY" => self.capacity = capacity()?,
            b"VALIDATESCALETO" => self.scales_to = Some(capacity()?),
            b"ERROR" => self.error = ratio("ERR bad error rate", VALKEY_ERROR_RANGE)?,
            b"TIGHTENING" => {
                self.tightening = ratio(
                    "ERR bad tightening ratio",
                    "ERR (0 < tightening ratio range < 1)",
                )?
            }
            b"SEED" => self.seed = Some(value.try_into().map_err(|_| "ERR invalid seed")?),
            _ => self.expansion = integer_in(value, 1..=u32::MAX.into(), "ERR bad expansion")?,
        }
        Ok(())
    }

    /// A new filter.
    pub(super) fn create(&mut self, call: &Call<'_, '_>) -> Result<(Chain, Draft<'static>), Error> {
        self.scales &= self.expansion > 0;
        let (mut chain, mut error) = (Chain::default(), self.error);
        if self.is_valkey {
            let seed = self.seed.get_or_insert_with(|| call.server.seed()).to_vec();
            chain.options = RANDOM_SEED;
            chain.expansion = if self.scales { self.expansion } else { 0 };
            chain.valkey = Some(Valkey {
                error,
                tightening: self.tightening,
                seed: words(&seed, 0),
            });
        } else {
            chain.options = EXACT_BITS | WIDE_HASHES | if self.scales { 0 } else { NON_SCALING };
            chain.expansion = self.expansion;
            error = error.min(ERROR_MAX) * if self.scales { 0.5 } else { 1.0 };
        }
        let link = chain.link(chain.header_bytes(), self.capacity, error).ok();
        let link = link.filter(|link| call.has_room_for(link.end()));
        let link = link.ok_or("ERR Insufficient memory to create filter")?;
        let mut draft = chain.draft();
        chain.append(&mut draft, &link);
        match self.scales_to.map(|wanted| {
            (
                wanted.saturating_sub(link.capacity),
                chain.capacity_after(link),
            )
        }) {
            Some(_) if !self.scales => {
                Err("ERR cannot use NONSCALING and VALIDATESCALETO options together".into())
            }
            Some((wanted, (reached, refusal))) if reached < wanted => {
                Err(Error::Text(match refusal {
                    Refusal::NoErrorLeft => {
                        "ERR provided VALIDATESCALETO causes false positive to degrade to 0"
                    }
                    _ => "ERR provided VALIDATESCALETO causes bloom object to exceed memory limit",
                }))
            }
            _ => Ok((chain, draft)),
        }
    }

    /// The arguments of a BF.INSERT that creates the same filter on a replica, if the filter has a seed.
    pub(super) fn for_replicas(&self, items: &[&[u8]]) -> Option<Vec<Vec<u8>>> {
        let seed = self.seed?;
        let scaling = match self.scales {
            true => format!("EXPANSION {}", self.expansion),
            false => "NONSCALING".to_owned(),
        };
        let (capacity, error, tightening) = (self.capacity, self.error, self.tightening);
        let text =
            format!("CAPACITY {capacity} ERROR {error:e} TIGHTENING {tightening:e} {scaling} SEED");
        let words = text.split(' ').map(str::as_bytes).chain([&seed[..]]);
        let words = words
            .chain(items.first().map(|_| &b"ITEMS"[..]))
            .chain(items.iter().copied());
        Some(words.map(<[u8]>::to_vec).collect())
    }
}
