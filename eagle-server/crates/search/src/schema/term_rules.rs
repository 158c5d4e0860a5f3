//! The settings that decide which terms a text yields. In Redis they are directives. Here an index keeps those that it was created
//! with, so that all its documents agree, on all nodes and after any restart.

use super::stored::Words;
use crate::Error;
use crate::arguments::Arguments;
use std::sync::{PoisonError, RwLock};

/// The values of the directives.
static CONFIGURED: RwLock<TermRules> = RwLock::new(TermRules::DEFAULT);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermRules {
    /// Shorter words are indexed without their stems.
    pub stem_bytes_min: u32,
    /// The same for sounds.
    pub sound_bytes_min: u32,
    /// The distance between the last word of one value of a field, and the first word of the next value. At least 1.
    pub value_distance: u32,
}

impl TermRules {
    pub const DEFAULT: TermRules = TermRules {
        stem_bytes_min: 4,
        sound_bytes_min: 3,
        value_distance: 100,
    };

    /// The options of FT.CREATE, in the order of the fields. Valkey has the first one, and Redis none.
    const OPTIONS: [&str; 3] = ["MINSTEMSIZE", "MINPHONETICSIZE", "MULTITEXTSLOP"];
    const VALUE_MAX: u32 = 1_000_000;

    /// The rules for new indexes, and for those that come from Redis.
    pub fn configured() -> TermRules {
        *CONFIGURED.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn configure(self) {
        *CONFIGURED.write().unwrap_or_else(PoisonError::into_inner) = self;
    }

    /// Removes these options from a request that has the [words of a schema](super::Schema::words) after its command.
    pub fn remove_from(request: &mut Vec<&[u8]>) {
        while request.len() > 3 && Self::position(request[2]).is_some() {
            request.drain(2..4);
        }
    }

    fn position(option: &[u8]) -> Option<usize> {
        Self::OPTIONS
            .iter()
            .position(|name| name.as_bytes() == option)
    }

    fn values(&mut self) -> [&mut u32; 3] {
        [
            &mut self.stem_bytes_min,
            &mut self.sound_bytes_min,
            &mut self.value_distance,
        ]
    }

    /// Reads the value of an option, whose name is in upper case. Returns false for any other option.
    pub(super) fn read(&mut self, option: &[u8], args: &mut Arguments<'_>) -> Result<bool, Error> {
        let Some(at) = Self::position(option) else {
            return Ok(false);
        };
        *self.values()[at] = args.within(Self::OPTIONS[at], 1..=Self::VALUE_MAX)?;
        Ok(true)
    }

    /// Leaves out the defaults, so that earlier versions can read the schema.
    pub(super) fn write(mut self, words: &mut Words) {
        let mut defaults = Self::DEFAULT;
        let values = self.values().into_iter().zip(defaults.values());
        for (name, (value, default)) in Self::OPTIONS.into_iter().zip(values) {
            if value != default {
                words.number(name, value);
            }
        }
    }
}
