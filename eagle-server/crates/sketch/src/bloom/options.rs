//! The options of BF.RESERVE and BF.INSERT, and the filter that they create.

use super::{Chain, EXACT_BITS, NON_SCALING, RANDOM_SEED, Refusal, Valkey, WIDE_HASHES};
use crate::call::{
    after, arguments, double, fraction, integer, integer_in, is, is_fraction, within,
};
use crate::draft::{Draft, words};
use crate::{Call, Defaults, Error, Found, Kind, Replicated};

const CAPACITY_MAX: u64 = 1 << 30;
const EXPANSION_MAX: u64 = 32768;
/// Redis takes a higher error rate for this one.
const ERROR_MAX: f64 = 0.25;

const VALKEY_ERROR_RANGE: &str = "ERR (0 < error rate range < 1)";
const VALKEY_CAPACITY_RANGE: &str = "ERR (capacity should be larger than 0)";

/// The seed of Valkey's filters while `bf.bloom-use-random-seed` is off.
const FIXED_SEED: [u8; 32] = *b"\x59\x0f\xf5\x22\xea\x78\x11\xda\xa7\x14\xd8\x09\x3b\x3e\x7b\xd9\x1d\x89\x8a\x73\x3e\x98\x88\x87\x30\x7f\x97\xcd\x28\x07\x33\x83";

#[derive(Clone, Copy)]
pub(super) struct Options {
    /// Whether a new filter has the stored form of valkey-bloom, which includes a seed.
    is_seeded: bool,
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
        let is_seeded = call.server.family().creates_seeded_filters();
        Options::of_family(call, is_seeded && !call.server.is_following())
    }

    fn of_family(call: &Call<'_, '_>, is_seeded: bool) -> Options {
        let all = call.server.defaults();
        let defaults = if is_seeded {
            all.valkey_bloom
        } else {
            all.bloom
        };
        Options {
            is_seeded,
            capacity: defaults.capacity,
            error: defaults.error,
            expansion: defaults.expansion,
            scales: true,
            creates: true,
            tightening: all.valkey_tightening,
            seed: (is_seeded && !all.valkey_has_random_seed).then_some(FIXED_SEED),
            scales_to: None,
        }
    }

    pub(super) fn of_reserve(call: &Call<'_, '_>) -> Result<Options, Error> {
        let (mut options, args) = (Options::new(call), call.args);
        if args.len() > 5 {
            return Err(Error::Arity);
        }
        if options.is_seeded {
            options.set_valkey(b"ERROR", args[0])?;
            options.set_valkey(b"CAPACITY", args[1])?;
            match args[2..] {
                [] => {}
                [word] if is(word, "NONSCALING") => options.scales = false,
                [word, value] if is(word, "EXPANSION") => options.set_valkey(word, value)?,
                _ => return Err("ERROR".into()),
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
        } else if !options.scales {
            // The factor is stored, though never used. Replicas must store the same one, and NONSCALING cannot pass it on.
            options.expansion = Defaults::STANDARD.bloom.expansion;
        }
        Ok(options)
    }

    /// Returns the options and the items.
    pub(super) fn of_insert<'a>(call: &Call<'_, 'a>) -> Result<(Options, &'a [&'a [u8]]), Error> {
        let mut rest = call.args;
        let mut keywords = rest.iter().take_while(|word| !is(word, "ITEMS"));
        let is_seeded = keywords.any(|word| is(word, "SEED") || is(word, "TIGHTENING"))
            || match call.server.is_following() {
                true => matches!(call.found, Found::Sketch(Kind::ValkeyBloom, _)),
                false => call.server.family().creates_seeded_filters(),
            };
        let mut options = Options::of_family(call, is_seeded);
        if !options.is_seeded && rest.len() < 2 {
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
        if options.is_seeded {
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
            .find(|(keyword, letters)| match self.is_seeded {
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
            None if self.is_seeded => Err("ERR unknown argument received".into()),
            None => Err("Unknown argument received".into()),
        }
    }

    fn set(&mut self, keyword: &str, value: &[u8]) -> Result<(), Error> {
        match keyword {
            _ if self.is_seeded => self.set_valkey(keyword.as_bytes(), value)?,
            "CAPACITY" => self.capacity = integer_in(value, 1..=CAPACITY_MAX, "Bad capacity")?,
            "ERROR" => self.error = fraction(value, "Bad error rate")?,
            _ => self.expansion = integer_in(value, 0..=EXPANSION_MAX, "Bad expansion")?,
        }
        Ok(())
    }

    fn set_valkey(&mut self, keyword: &[u8], value: &[u8]) -> Result<(), Error> {
        // Valkey reads numbers as Rust does: a plus sign and leading zeros are allowed.
        let text = str::from_utf8(value).unwrap_or_default();
        let capacity = || match text.parse::<i64>() {
            Ok(0) => Err(VALKEY_CAPACITY_RANGE),
            Ok(capacity @ 1..) => Ok(capacity as u64),
            _ => Err("ERR bad capacity"),
        };
        let ratio = |unreadable: &'static str, outside| match text.parse() {
            Ok(ratio) if is_fraction(ratio) => Ok(ratio),
            Ok(_) => Err(outside),
            Err(_) => Err(unreadable),
        };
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
            _ => {
                let expansion = text.parse::<u32>().ok().filter(|factor| *factor > 0);
                self.expansion = expansion.ok_or("ERR bad expansion")?.into();
                self.scales = true;
            }
        }
        Ok(())
    }

    /// A new filter.
    pub(super) fn create(&mut self, call: &Call<'_, '_>) -> Result<(Chain, Draft<'static>), Error> {
        self.scales &= self.expansion > 0;
        let (mut chain, mut error) = (Chain::default(), self.error);
        if self.is_seeded {
            let seed = self.seed.get_or_insert_with(|| call.server.seed()).to_vec();
            chain.options = if seed == FIXED_SEED { 0 } else { RANDOM_SEED };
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
        if self.is_seeded && !link.is_some_and(|link| chain.may_have(1, link.bytes, call.server)) {
            return Err(Refusal::TooLarge.text(&chain).into());
        }
        let link = link.filter(|link| call.has_room_for(link.end()));
        let link = link.ok_or("ERR Insufficient memory to create filter")?;
        let mut draft = chain.draft();
        chain.append(&mut draft, &link);
        match self.scales_to.map(|wanted| {
            (
                wanted.saturating_sub(link.capacity),
                chain.capacity_left(&draft, call.server),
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

    /// A command that creates the same filter on any server, and adds the items.
    pub(super) fn for_replicas(&self, items: &[&[u8]]) -> Replicated {
        let Options {
            capacity,
            error,
            expansion,
            tightening,
            ..
        } = *self;
        let scaling = match self.scales || expansion == 0 && !self.is_seeded {
            true => format!("EXPANSION {expansion}"),
            false if self.is_seeded || items.is_empty() => "NONSCALING".to_owned(),
            false => format!("EXPANSION {expansion} NONSCALING"),
        };
        if !self.is_seeded && items.is_empty() {
            return Replicated::As(
                "BF.RESERVE",
                arguments(&format!("{error:e} {capacity} {scaling}")),
            );
        }
        let mut options = arguments(&format!("CAPACITY {capacity} ERROR {error:e} {scaling}"));
        if let Some(seed) = self.seed {
            options.extend(arguments(&format!("TIGHTENING {tightening:e} SEED")));
            options.push(seed.to_vec());
        }
        insertion(options, items)
    }
}

/// BF.INSERT with these options and items.
pub(super) fn insertion(mut options: Vec<Vec<u8>>, items: &[&[u8]]) -> Replicated {
    options.extend(items.first().map(|_| b"ITEMS".to_vec()));
    options.extend(items.iter().map(|item| item.to_vec()));
    Replicated::As("BF.INSERT", options)
}
