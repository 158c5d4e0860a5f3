//! The values of all directives together, for the code that treats directives alike: files, CONFIG GET and CONFIG SET.

use super::directive::{Directive, Place, find};
use super::kind::{Line, Reject};
use super::{Added, Config, Dialect};

/// The values of all directives.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    pub config: Config,
    pub added: Added,
}

impl Settings {
    /// Sets the defaults that depend on other directives, such as `dialect` and `preset`, whose values are taken from `given`. Only the
    /// directives for whose names `is_unset` returns true are changed.
    pub(super) fn take_implied(&mut self, given: &Settings, is_unset: impl Fn(&str) -> bool) {
        self.take_defaults(given.config.process.dialect, &is_unset);
        self.take_service(given, &is_unset);
        self.take_preset(given, &is_unset);
        if is_unset("string-compression") {
            self.added.memory.string_compression = self.added.memory.compression;
        }
    }

    /// Returns the default value of every directive. Defaults that depend on other directives are computed from the values in `self`.
    #[doc(hidden)]
    pub fn implied(&self) -> Settings {
        let mut implied = Settings::default();
        implied.take_implied(self, |_| true);
        implied.added.memory.string_compression = self.added.memory.compression;
        implied
    }

    /// Applies the dialect's own defaults to the directives whose names satisfy `is_unset`.
    pub(super) fn take_defaults(&mut self, dialect: Dialect, is_unset: impl Fn(&str) -> bool) {
        self.take(dialect.manners().defaults, is_unset);
    }

    /// Assigns the values whose names satisfy `is_unset`.
    pub(super) fn take(&mut self, defaults: &[(&str, &str)], is_unset: impl Fn(&str) -> bool) {
        for (name, value) in defaults.iter().filter(|(name, _)| is_unset(name)) {
            let directive = find(name.as_bytes());
            let taken = directive.map(|directive| self.assign(directive, &[value.as_bytes()]));
            debug_assert_eq!(taken, Some(Ok(())), "{name}");
        }
    }

    /// Parses `words` as the value of a directive. After an error, nothing has changed.
    pub fn assign(&mut self, directive: &Directive, words: &[&[u8]]) -> Result<(), Reject> {
        match directive.place {
            Place::Config(field) => field.assign(&mut self.config, words),
            Place::Added(field) => field.assign(self, words).map(|()| self.update_views()),
        }
    }

    /// Parses `words` from another line, and adds them to the value of a directive.
    pub fn append(&mut self, directive: &Directive, words: &[&[u8]]) -> Result<(), Reject> {
        match directive.place {
            Place::Config(field) => field.append(&mut self.config, words),
            Place::Added(field) => field.append(self, words).map(|()| self.update_views()),
        }
    }

    /// The value of a directive as CONFIG GET shows it.
    pub fn show(&self, directive: &Directive) -> Vec<u8> {
        match directive.place {
            Place::Config(field) => field.show(&self.config),
            Place::Added(field) => field.show(self),
        }
    }

    /// The lines that CONFIG REWRITE writes for a directive, without the name.
    pub fn lines(&self, directive: &Directive, default: &Settings) -> Vec<Line> {
        match directive.place {
            Place::Config(field) => field.lines(&self.config, &default.config),
            Place::Added(field) => field.lines(self, default),
        }
    }

    /// Whether `other` has the same value for a directive.
    pub fn is_same(&self, directive: &Directive, other: &Settings) -> bool {
        match directive.place {
            Place::Config(field) => field.is_same(&self.config, &other.config),
            Place::Added(field) => field.is_same(self, other),
        }
    }
}
