//! The defaults that depend on other directives, such as `dialect` and `preset`.

use super::Config;
use super::directive::find;
use super::topic::StringCompression;

impl Config {
    /// Sets the defaults that the values in `given` imply. Only the directives for whose names `is_unset` returns true are changed.
    pub(super) fn take_implied(&mut self, given: &Config, is_unset: impl Fn(&str) -> bool) {
        self.take(given.dialect().defaults, &is_unset);
        self.take_service(given, &is_unset);
        self.take_preset(given, &is_unset);
        self.take_passwords(given, &is_unset);
        if is_unset("string-compression") {
            self.memory.string_compression = self.memory.compression;
        }
        self.follow_string_compression();
    }

    /// `string-compression no` and `undo` apply to all types, so `compression` gets that value too.
    pub fn follow_string_compression(&mut self) {
        let strings = self.memory.string_compression;
        if matches!(strings, StringCompression::No | StringCompression::Undo) {
            self.memory.compression = strings;
        }
    }

    /// Returns the default value of every directive. Defaults that depend on other directives are computed from the values in `self`.
    pub fn implied(&self) -> Config {
        let mut implied = Config::default();
        implied.take_implied(self, |_| true);
        implied.memory.string_compression = self.memory.compression;
        implied
    }

    /// Assigns the values whose names satisfy `is_unset`.
    pub(super) fn take(&mut self, defaults: &[(&str, &str)], is_unset: impl Fn(&str) -> bool) {
        for (name, value) in defaults.iter().filter(|(name, _)| is_unset(name)) {
            let directive = find(name.as_bytes());
            let taken = directive.map(|directive| self.assign(directive, &[value.as_bytes()]));
            debug_assert_eq!(taken, Some(Ok(())), "{name}");
        }
    }
}
